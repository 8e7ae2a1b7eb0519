package hdfsconv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hdfspb"
)

var (
	block = dfs.Block{ID: 1 << 40, GenStamp: 1001, Length: 77}
	node  = dfs.DataNodeID{UUID: "u", IP: "10.0.0.1", Host: "dn", XferPort: 1, InfoPort: 2, SecurePort: 3, IPCPort: 4}
)

// marshalAndUnmarshal marshals and unmarshals a message, which also detects missing required
// fields.
func marshalAndUnmarshal[T any, M interface {
	*T
	hdfspb.Message
}](t *testing.T, m M) M {
	t.Helper()
	b, err := m.MarshalVT()
	require.NoError(t, err)
	out := M(new(T))
	require.NoError(t, out.UnmarshalVT(b))
	return out
}

// Converting a value to a message and back yields the same value.
func TestConversionsRoundTrip(t *testing.T) {
	require.Equal(t, block, BlockFromProto(marshalAndUnmarshal(t, BlockToProto(block))))
	require.Equal(t, block, ExtendedBlockFromProto(marshalAndUnmarshal(t, ExtendedBlockToProto("BP-1", block))))
	require.Equal(t, node, DatanodeIDFromProto(marshalAndUnmarshal(t, DatanodeIDToProto(&node))))

	located := dfs.LocatedBlock{Block: block, PoolID: "BP-1", Offset: 9, Corrupt: true, Locs: []dfs.ReplicaLoc{
		{Node: &dfs.DataNodeInfo{DataNodeID: node, Location: "/r"}, Storage: "DS-1", Type: dfs.StorageSSD},
	}}
	require.Equal(t, located, LocatedBlockFromProto(marshalAndUnmarshal(t, LocatedBlockToProto(&located))))

	targets := []protocol.Target{{Node: node, Storage: "DS-1", Type: dfs.StorageArchive}, {Node: node, Type: dfs.StorageDisk}}
	require.Equal(t, targets, TargetsFromProto(TargetsToProto(targets)))
	require.Equal(t, []protocol.Target{{Node: node}}, TargetsFromProto([]*hdfspb.DatanodeInfo{DatanodeInfoToProto(&node, "")}, nil, nil), "an old peer's")

	acl := []dfs.ACLEntry{{Type: dfs.ACLGroup, Scope: dfs.ACLDefault, Perm: dfs.Read, Name: "g"}, {Type: dfs.ACLOther, Perm: 7}}
	back, err := ACLFromProto(ACLToProto(acl))
	require.NoError(t, err)
	require.Equal(t, acl, back)

	x := dfs.XAttr{Space: dfs.XAttrTrusted, Name: "n", Value: []byte("v")}
	xs, err := XAttrsFromProto([]*hdfspb.XAttr{marshalAndUnmarshal(t, XAttrToProto(x))})
	require.NoError(t, err)
	require.Equal(t, []dfs.XAttr{x}, xs)

	for i := range dfs.Policies {
		p := &dfs.Policies[i]
		require.Equal(t, fmt.Sprintf("%+v", *p), fmt.Sprintf("%+v", StoragePolicyFromProto(marshalAndUnmarshal(t, StoragePolicyToProto(p)))))
	}
	require.Equal(t, dfs.Mode(0o1755), ModeFromProto(ModeToProto(0o1755)))
}

// Messages from other implementations may omit optional fields or have out-of-range values.
func TestConversionsHandleMissingOrInvalidFields(t *testing.T) {
	info := DatanodeInfoFromProto(
		&hdfspb.DatanodeInfo{Id: DatanodeIDToProto(&node), Capacity: new(uint64(10)), DfsUsed: new(uint64(3)), Remaining: new(uint64(5))},
	)
	require.EqualValues(t, 2, info.NonDFSUsed, "an old server leaves it to be computed")
	require.Equal(t, "/default-rack", DatanodeInfoToProto(&node, "").GetLocation())
	require.Equal(t, "RS-6-3-1024k", FileStatusFromProto(&hdfspb.HdfsFileStatus{EcPolicy: &hdfspb.ErasureCodingPolicy{Id: new(uint32(1))}}).ECPolicy.Name)
	require.Equal(t, "77", FileStatusFromProto(&hdfspb.HdfsFileStatus{EcPolicy: &hdfspb.ErasureCodingPolicy{Id: new(uint32(77))}}).ECPolicy.Name)

	_, err := ACLFromProto([]*hdfspb.AclEntry{{Type: new(hdfspb.AclEntry_Type(9))}})
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
	for _, p := range []*hdfspb.XAttr{nil, {}, {Name: new("n"), Namespace: new(hdfspb.XAttr_Namespace(9))}} {
		_, err := XAttrsFromProto([]*hdfspb.XAttr{p})
		require.True(t, dfs.Is(err, dfs.IllegalArgument))
	}
}

func TestOverlongDataNodeIDIsClipped(t *testing.T) {
	long := strings.Repeat("x", 600_000)
	id := DatanodeIDFromProto(DatanodeIDToProto(&dfs.DataNodeID{UUID: long, IP: long, Host: long}))
	require.Less(t, len(id.UUID+id.IP+id.Host), 1000)
}

func TestBlockWithoutReplicasCountsAsOneLocation(t *testing.T) {
	require.Zero(t, CountLocations(nil))
	require.Equal(t, 4, CountLocations(&dfs.LocatedBlocks{Blocks: []dfs.LocatedBlock{{}, {Locs: make([]dfs.ReplicaLoc, 3)}}}))
}
