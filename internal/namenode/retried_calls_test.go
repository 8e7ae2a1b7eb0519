package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// A call is retried after other clients have changed its path. The retry returns the original
// result and does not undo the other clients' changes.
func TestRetryAfterOtherClientsChangedPath(t *testing.T) {
	r := newTestCluster(t, 1)
	st, err := r.Create(ctx, asUserWithCallID("root", 1), newCreateRequest("/f", "w"))
	require.NoError(t, err)
	_, err = r.Delete(ctx, asUser("root"), "/f", false)
	require.NoError(t, err)
	again, err := r.Create(ctx, asUserWithCallID("root", 1), newCreateRequest("/f", "w"))
	require.NoError(t, err)
	require.Equal(t, st.ID, again.ID)
	require.Equal(t, st.BlockSize, again.BlockSize, "the client can't go on without it")
	require.Equal(t, st.Replication, again.Replication)
	require.False(t, r.exists("/f"))

	make := func() {
		ok, err := r.Mkdirs(ctx, asUserWithCallID("root", 2), "/d", 0o755, true)
		require.NoError(t, err)
		require.True(t, ok)
	}
	make()
	require.NoError(t, r.Rename2(ctx, asUser("root"), "/d", "/e", protocol.RenameOptions{}))
	make()
	require.False(t, r.exists("/d"), "made a second time")

	r.writeFile("/g", 10)
	_, _, err = r.Append(ctx, asUserWithCallID("root", 3), "/g", "w", 0)
	require.NoError(t, err)
	_, err = r.Delete(ctx, asUser("root"), "/g", false)
	require.NoError(t, err)
	_, _, err = r.Append(ctx, asUserWithCallID("root", 3), "/g", "w", 0)
	requireErrorKind(t, err, dfs.NotFound, "Failed to append to file /g: it was deleted concurrently")
}

// An append that is retried after a NameNode restart returns the last block with the locations
// reported since the restart.
func TestAppendRepeatedAfterARestart(t *testing.T) {
	r := newTestCluster(t, 3)
	b := r.writeFile("/f", 10)[0]
	first, _, err := r.Append(ctx, asUserWithCallID("root", 1), "/f", "w", 0)
	require.NoError(t, err)
	require.Len(t, first.Locs, 3)
	r.restart()
	again, _, err := r.Append(ctx, asUserWithCallID("root", 1), "/f", "w", 0)
	require.NoError(t, err)
	require.Equal(t, first.Block, again.Block)
	require.Empty(t, again.Locs, "no DataNode has reported the block")
	for _, d := range r.nodes {
		d.sendBlockReport(b)
	}
	again, _, err = r.Append(ctx, asUserWithCallID("root", 1), "/f", "w", 0)
	require.NoError(t, err)
	require.Equal(t, first.Block, again.Block)
	require.Len(t, again.Locs, 3)
	next := dfs.Block{ID: b.ID, GenStamp: b.GenStamp + 1000, Length: 30}
	lb, err := r.UpdateBlockForPipeline(ctx, asUser("root"), again.Block, "w")
	require.NoError(t, err)
	next.GenStamp = lb.Block.GenStamp
	req := &protocol.UpdatePipelineRequest{Old: again.Block, New: next, Holder: "w"}
	for _, loc := range again.Locs {
		req.Nodes = append(req.Nodes, loc.Node.DataNodeID)
		req.Storages = append(req.Storages, loc.Storage)
	}
	require.NoError(t, r.UpdatePipeline(ctx, asUser("root"), req))
	for _, d := range r.nodes {
		d.sendIncrementalReport(protocol.EventReceived, next)
	}
	done, err := r.Complete(ctx, asUser("root"), "/f", "w", &next, 0)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, []int{3}, r.replicaCounts("/f"))
}

func TestCallThatHadoopExecutedIsNotRepeated(t *testing.T) {
	r := newTestCluster(t, 1)
	caller := asUserWithCallID("root", 1)
	r.mkdir("root", "/d", 0o755)
	imported := op.Head{Time: r.NowMillis(), Call: namespace.ImportedRetryKey(caller.ID)}
	_, err := r.Propose(ctx, &op.Delete{Head: imported, Parent: dfs.RootInodeID, Name: "d"})
	require.NoError(t, err)
	r.mkdir("root", "/d", 0o755)
	deleted, err := r.Delete(ctx, caller, "/d", true)
	require.NoError(t, err)
	require.True(t, deleted)
	require.True(t, r.exists("/d"))
}
