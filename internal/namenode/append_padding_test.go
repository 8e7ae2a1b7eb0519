package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

func TestHadoopDataNodeGetsNoPaddedAppend(t *testing.T) {
	r := newTestCluster(t, 3)
	for _, path := range []string{"/before", "/after", "/own"} {
		r.writeFile(path, 100, 50)
	}
	reopen := func(path, holder string) *dfs.LocatedBlock {
		lb, _, err := r.Append(ctx, asUser("root"), path, holder, 0)
		require.NoError(t, err)
		return lb
	}
	padded := reopen("/before", "w")
	require.EqualValues(t, 150, padded.Length)

	d := r.addDataNode()
	_, err := r.Register(ctx, &control.RegisterRequest{
		IsHadoop: true, Node: d.id, Cluster: r.ClusterInfo(), Storages: []dfs.StorageReport{d.disk},
	})
	require.NoError(t, err)
	d.sendHeartbeat()
	d.sendBlockReport()
	countReplacements := func(lb *dfs.LocatedBlock, holder string) int {
		req := &protocol.AdditionalDatanodeRequest{Block: lb.Block, Holder: holder, Count: 1, NoWait: true}
		for _, loc := range lb.Locs {
			req.Existing = append(req.Existing, loc.Node.DataNodeID)
		}
		extended, err := r.AdditionalDatanode(ctx, asUser("root"), req)
		require.NoError(t, err)
		return len(extended.Locs) - len(lb.Locs)
	}
	require.Zero(t, countReplacements(padded, "w"))
	require.Nil(t, reopen("/after", "w"))
	own := reopen("/own", protocol.OwnHolderPrefix)
	require.EqualValues(t, 50, own.Length)
	require.Equal(t, 1, countReplacements(own, protocol.OwnHolderPrefix))
}
