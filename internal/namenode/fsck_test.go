package namenode

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// runFsck returns the results of FsckTree, as paths in visiting order and as a map by path.
func (tc *testCluster) runFsck(user, path string) (order []string, found map[string]*protocol.FileHealth, err error) {
	found = map[string]*protocol.FileHealth{}
	err = tc.FsckTree(ctx, asUser(user), path, func(f *protocol.FileHealth) error {
		order = append(order, f.Path)
		found[f.Path] = f
		return nil
	})
	return order, found, err
}

func TestFsckWalksTreeInOrder(t *testing.T) {
	r := newTestCluster(t, 3)
	for i := range 300 { // enough files to span several batches and pages
		r.mkdir("root", fmt.Sprintf("/d/%03d", i), 0o755)
	}
	r.writeFile("/d/000/f", 10, 20)
	r.createFile("root", "/d/zopen", "writer")
	r.addBlock("/d/zopen", "writer", nil)
	order, found, err := r.runFsck("root", "/")
	require.NoError(t, err)
	require.Len(t, order, 1+1+300+1+1)
	require.Equal(t, []string{"/", "/d", "/d/000", "/d/000/f", "/d/001"}, order[:5])
	require.Equal(t, "/d/zopen", order[len(order)-1])
	f := found["/d/000/f"]
	require.Equal(t, int64(30), f.Length)
	require.Equal(t, dfs.PolicyHot, f.StoragePolicy)
	require.Len(t, f.Blocks, 2)
	for _, b := range f.Blocks {
		require.Equal(t, 3, b.Expected)
		require.Equal(t, 3, b.LiveReplicas())
		require.False(t, b.IsLost() || b.IsAtRisk())
	}
	open := found["/d/zopen"]
	require.True(t, open.Open)
	require.Len(t, open.Blocks, 1)
	require.Len(t, open.Blocks[0].Replicas, 3)
	require.False(t, open.Blocks[0].Complete || open.Blocks[0].IsLost())

	order, _, err = r.runFsck("root", "/d/000/f")
	require.NoError(t, err)
	require.Equal(t, []string{"/d/000/f"}, order)
	_, _, err = r.runFsck("root", "/nothing")
	require.True(t, dfs.Is(err, dfs.NotFound))
	stop := errors.New("enough")
	require.ErrorIs(t, r.FsckTree(ctx, asUser("root"), "/", func(*protocol.FileHealth) error { return stop }), stop)
}

func TestFsckEnforcesPermissions(t *testing.T) {
	r := newTestCluster(t, 3)
	r.mkdir("root", "/closed", 0o700)
	r.mkdir("root", "/open", 0o755)
	r.writeFile("/open/f", 10)
	order, _, err := r.runFsck("bob", "/")
	require.True(t, dfs.Is(err, dfs.Permission))
	require.ErrorContains(t, err, `user=bob, access=READ_EXECUTE, inode="/closed":root:supergroup:drwx------`)
	require.NotContains(t, order, "/open")
	order, _, err = r.runFsck("bob", "/open")
	require.NoError(t, err)
	require.Len(t, order, 2)
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/open/f", 0o600))
	_, _, err = r.runFsck("bob", "/open")
	require.True(t, dfs.Is(err, dfs.Permission))
	_, _, err = r.FsckBlock(asUser("bob"), dfs.FirstBlockID)
	require.True(t, dfs.Is(err, dfs.Permission))
	_, err = r.LostBlocks(asUser("bob"), "/", 0, 10)
	require.True(t, dfs.Is(err, dfs.Permission))
}

// A large file is checked in batches, and every block is visited exactly once.
func TestFsckVisitsEachBlockOnce(t *testing.T) {
	r := newTestCluster(t, 3)
	lengths := make([]int64, 450)
	for i := range lengths {
		lengths[i] = 1 << 20
	}
	lengths[7], lengths[449] = 3, 0 // give two blocks irregular lengths
	blocks := r.writeFile("/big", lengths...)
	_, found, err := r.runFsck("root", "/big")
	require.NoError(t, err)
	require.Len(t, found["/big"].Blocks, len(blocks))
	for i, b := range found["/big"].Blocks {
		require.Equal(t, blocks[i], b.Block)
	}
}

func TestLostBlocksAreListed(t *testing.T) {
	r := newTestCluster(t, 3)
	whole := r.writeFile("/d/whole", 10)[0]
	lostBlock := r.writeFile("/d/gone", 10)[0]
	other := r.writeFile("/e/gone", 20)[0]
	for _, d := range r.nodes {
		d.sendIncrementalReport(3, lostBlock)
		d.sendIncrementalReport(3, other)
	}
	_, found, err := r.runFsck("root", "/")
	require.NoError(t, err)
	require.True(t, found["/d/gone"].Blocks[0].IsLost())
	require.False(t, found["/d/whole"].Blocks[0].IsLost())
	list, err := r.LostBlocks(asUser("root"), "/", 0, 10)
	require.NoError(t, err)
	require.Equal(t, []protocol.LostBlock{{ID: lostBlock.ID, Replication: 3, Path: "/d/gone"}, {ID: other.ID, Replication: 3, Path: "/e/gone"}}, list)
	list, err = r.LostBlocks(asUser("root"), "/d", 0, 10)
	require.NoError(t, err)
	require.Len(t, list, 1)
	list, err = r.LostBlocks(asUser("root"), "/", lostBlock.ID, 10)
	require.NoError(t, err)
	require.Len(t, list, 1)
	list, err = r.LostBlocks(asUser("root"), "/", 0, 1)
	require.NoError(t, err)
	require.Len(t, list, 1)
	_, err = r.LostBlocks(asUser("root"), "/nothing", 0, 1)
	require.True(t, dfs.Is(err, dfs.NotFound))

	b, file, err := r.FsckBlock(asUser("root"), whole.ID)
	require.NoError(t, err)
	require.Equal(t, "/d/whole", file)
	require.Equal(t, 3, b.LiveReplicas())
	_, _, err = r.FsckBlock(asUser("root"), 99)
	require.True(t, dfs.Is(err, dfs.NotFound))
	require.NoError(t, r.BadBlocks(ctx, &control.BadBlocksRequest{Reporter: r.nodes[0].id.UUID,
		Blocks: []protocol.BadBlock{{Block: whole, Nodes: []dfs.DataNodeID{r.nodes[0].id}}}}))
	b, _, err = r.FsckBlock(asUser("root"), whole.ID)
	require.NoError(t, err)
	require.Equal(t, 1, b.CountReplicas(protocol.ReplicaCorrupt))
	require.Equal(t, 2, b.LiveReplicas())
	c := r.ClusterHealth()
	require.Equal(t, 3, c.Datanodes)
	require.Equal(t, 1, c.Racks)
	require.Equal(t, r.ClusterInfo().PoolID, c.PoolID)
}
