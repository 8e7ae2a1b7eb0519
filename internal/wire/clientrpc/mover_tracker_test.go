package clientrpc

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	pb "redoubt/internal/wire/hdfspb"
)

// A client that requests block keys is treated as a mover and sees only policy IDs below 16. Other
// clients are unaffected.
func TestMoverSeesOnlyHadoopStoragePolicies(t *testing.T) {
	addr := serveFakeNameNode(t, &fakeNameNode{})
	ids := func(c *hadooprpc.Conn) (most uint32) {
		var r pb.GetStoragePoliciesResponse
		require.NoError(
			t,
			c.Call(context.Background(), hadooprpc.Target{Protocol: pb.ClientProtocol, Version: 1, Method: "getStoragePolicies"}, &pb.Empty{}, &r),
		)
		for _, p := range r.Policies {
			most = max(most, p.GetPolicyId())
		}
		return most
	}
	mover, other := dialAsUser(t, addr, "root"), dialAsUser(t, addr, "root")
	require.Greater(t, ids(mover), uint32(15))
	require.NoError(
		t,
		mover.Call(
			context.Background(),
			hadooprpc.Target{Protocol: pb.NamenodeProtocol, Version: 1, Method: "getBlockKeys"},
			&pb.Empty{},
			&pb.GetBlockKeysResponse{},
		),
	)
	require.Equal(t, uint32(15), ids(mover))
	require.Greater(t, ids(other), uint32(15))

	unknown, known := dfs.FileStatus{StoragePolicy: 36}, dfs.FileStatus{StoragePolicy: 2}
	hideStoragePolicyFromMover(&unknown)
	hideStoragePolicyFromMover(&known)
	require.Zero(t, unknown.StoragePolicy)
	require.EqualValues(t, 2, known.StoragePolicy)
}

func TestMoverTrackerRemembersRecentMovers(t *testing.T) {
	var m moverTracker
	call := func(i byte) *hadooprpc.Call {
		c := &hadooprpc.Call{}
		c.Caller.ID.Client = [16]byte{i}
		return c
	}
	for i := range byte(maxMovers + 2) {
		m.markCallerAsMover(call(i))
		m.markCallerAsMover(call(i))
	}
	require.Len(t, m.clients, maxMovers)
	require.False(t, m.isMover(call(0)), "no id is nobody's")
	require.False(t, m.isMover(call(1)))
	require.True(t, m.isMover(call(2)))
	require.True(t, m.isMover(call(maxMovers+1)))
}
