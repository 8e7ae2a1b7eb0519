package namenode

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// switchToArchiveStorage changes the storage type of the given DataNodes to ARCHIVE.
func (r *raidTestCluster) switchToArchiveStorage(nodes []*fakeDataNode) (uuids []string) {
	for _, d := range nodes {
		d.disk.Type = dfs.StorageArchive
		d.register()
		r.registerAndSendBlockReport(d)
		uuids = append(uuids, d.id.UUID)
	}
	return uuids
}

// hasSatisfierXAttr reports whether p has a pending satisfyStoragePolicy request.
func (r *raidTestCluster) hasSatisfierXAttr(p string) bool {
	st := r.stat(p)
	if st == nil {
		return false
	}
	r.nsMu.RLock()
	defer r.nsMu.RUnlock()
	return slices.ContainsFunc(r.ns.XAttrs(st.ID), func(x dfs.XAttr) bool { return x.Space == dfs.XAttrSystem && x.Name == "hdfs.sps" })
}

// A satisfyStoragePolicy request completes despite restarts, failed transfers and concurrent
// writes, appends and deletes. No block is ever under-replicated. The request's xattr is never
// visible to users and is removed at the end.
func TestSatisfyStoragePolicySurvivesRestarts(t *testing.T) {
	runRAIDTest(t, 8, func(t *testing.T, r *raidTestCluster) {
		cold := r.switchToArchiveStorage(r.nodes[4:])
		r.mkdir("root", "/cold", 0o777)
		files := map[string][]dfs.Block{}
		for _, p := range []string{"/cold/a", "/cold/b", "/cold/gone"} {
			files[p] = r.putFile(p, kib, kib)
		}
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/cold", "COLD"))
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/cold"))
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/cold"),
			"a repeated request must succeed")
		require.True(t, r.hasSatisfierXAttr("/cold"))
		seen, err := r.ListXAttrs(asUser("root"), "/cold")
		require.NoError(t, err)
		require.Empty(t, seen)
		require.Error(t, r.RemoveXAttr(ctx, asUser("root"), "/cold", dfs.XAttr{Space: dfs.XAttrSystem, Name: "hdfs.sps"}))

		r.restartAndSendBlockReports()
		require.True(t, r.hasSatisfierXAttr("/cold"))
		failed := map[dfs.BlockID]bool{} // the first move of each block fails
		r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
			if c.Kind != protocol.CmdMove || failed[c.Block.ID] {
				return false
			}
			failed[c.Block.ID] = true
			require.NoError(t, r.IncrementalReport(ctx, &control.IncrementalRequest{UUID: d.id.UUID, PoolID: r.ClusterInfo().PoolID,
				Events: []protocol.ReplicaEvent{{Kind: protocol.EventNotCopied, Storage: c.Targets[0].Storage, Block: c.Block}}}))
			return true
		}
		moved := func(blocks []dfs.Block) bool {
			done := true
			for _, b := range blocks {
				at := r.nodesWithReplica(b)
				require.GreaterOrEqual(t, len(at), 3)
				done = done && len(at) == 3 && !slices.ContainsFunc(at, func(u string) bool { return !slices.Contains(cold, u) })
			}
			return done
		}
		r.simulateSeconds(2)
		ok, err := r.Delete(ctx, asUser("root"), "/cold/gone", false)
		require.NoError(t, err)
		require.True(t, ok)
		lb, _, err := r.Append(ctx, asUser("root"), "/cold/b", "writer", protocol.CreateFlagNewBlock)
		require.NoError(t, err)
		files["/cold/b"] = append(files["/cold/b"], r.addBlocksAndClose("/cold/b", &lb.Block, kib)...)
		r.simulateUntil("all is on the archive", func() bool {
			return moved(files["/cold/a"]) && moved(files["/cold/b"]) && !r.hasSatisfierXAttr("/cold")
		})
		require.GreaterOrEqual(t, len(failed), 3)
		r.requireReadable("/cold/a")
		r.requireReadable("/cold/b")
		require.Positive(t, r.BlockStats().Moves.Done)
		require.Zero(t, r.BlockStats().Moves.Waiting)
		require.Zero(t, r.satisfier.pendingCount())
		r.restartAndSendBlockReports()
		require.Zero(t, r.satisfier.pendingCount())
	}, func(c *Config) { c.SafeMode.Threshold = 1 })
}

// A satisfyStoragePolicy request that needs a storage type the cluster lacks is abandoned after a
// few attempts, and the failure is logged and counted. A request for a deleted subtree is dropped.
func TestUnsatisfiablePolicyIsAbandoned(t *testing.T) {
	runRAIDTest(t, 4, func(t *testing.T, r *raidTestCluster) {
		for _, p := range []string{"/cold", "/gone", "/empty"} {
			r.mkdir("root", p, 0o777)
			require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), p, "COLD"))
		}
		r.switchToArchiveStorage(r.nodes[3:]) // only one ARCHIVE DataNode, too few for three replicas
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/cold", "HOT"))
		blocks := r.putFile("/cold/f", kib)
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/cold", "COLD"))
		r.createFile("root", "/empty/f", "writer")
		_, err := r.Complete(ctx, asUser("root"), "/empty/f", "writer", nil, 0)
		require.NoError(t, err)
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/empty/f"))
		require.False(t, r.hasSatisfierXAttr("/empty/f"), "it has no blocks")
		for _, p := range []string{"/cold", "/gone"} {
			require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), p))
		}
		ok, err := r.Delete(ctx, asUser("root"), "/gone", true)
		require.NoError(t, err)
		require.True(t, ok)
		r.simulateUntil("the tree is given up", func() bool { return !r.hasSatisfierXAttr("/cold") && r.satisfier.pendingCount() == 0 })
		require.Len(t, r.nodesWithReplica(blocks[0]), 3)
		require.EqualValues(t, 1, r.BlockStats().Moves.Failed)
		r.requireReadable("/cold/f")
	})
}

func TestGetBlocksForBalancer(t *testing.T) {
	runRAIDTest(t, 3, func(t *testing.T, r *raidTestCluster) {
		r.mkdir("root", "/plain", 0o777)
		old := r.putFile("/plain/old", kib, 2*kib, 3*kib)
		require.NoError(t, r.SetTimes(ctx, asUser("root"), "/plain/old", 1000, 1000))
		fresh := r.putFile("/plain/fresh", kib)
		d := r.nodes[0]
		ids := func(q dfs.GetBlocksRequest) (list []dfs.BlockID) {
			q.Node = d.id
			held, err := r.DatanodeBlocks(ctx, asUser("root"), &q)
			require.NoError(t, err)
			for _, b := range held {
				require.Len(t, b.Nodes, 3)
				list = append(list, b.ID)
			}
			return list
		}
		require.ElementsMatch(t, []dfs.BlockID{old[0].ID, old[1].ID, old[2].ID, fresh[0].ID}, ids(dfs.GetBlocksRequest{Size: 1 << 30}))
		require.ElementsMatch(t, []dfs.BlockID{old[1].ID, old[2].ID}, ids(dfs.GetBlocksRequest{Size: 1 << 30, MinSize: 2 * kib}))
		require.Empty(t, ids(dfs.GetBlocksRequest{Size: 1 << 30, Type: dfs.StorageSSD}))
		require.Len(t, ids(dfs.GetBlocksRequest{Size: 1}), 1)
		for range 20 { // repeat because GetBlocks starts at a random block
			got := ids(dfs.GetBlocksRequest{Size: 1 << 30, Interval: 60_000})
			require.Len(t, got, 4)
			require.Equal(t, fresh[0].ID, got[3])
			require.NotContains(t, ids(dfs.GetBlocksRequest{Size: 6 * kib, Interval: 60_000}), fresh[0].ID)
		}
		_, err := r.DatanodeBlocks(ctx, asUser("bob"), &dfs.GetBlocksRequest{Node: d.id, Size: 1})
		require.True(t, dfs.Is(err, dfs.Permission))
		for _, q := range []dfs.GetBlocksRequest{{Node: d.id}, {Node: d.id, Size: 1, MinSize: -1}} {
			_, err = r.DatanodeBlocks(ctx, asUser("root"), &q)
			require.True(t, dfs.Is(err, dfs.RuntimeIllegal))
		}
		_, err = r.DatanodeBlocks(ctx, asUser("root"), &dfs.GetBlocksRequest{Node: dfs.DataNodeID{UUID: "nobody"}, Size: 1})
		require.EqualError(t, err, "Datanode nobody not found.")
		_, err = r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeEnter)
		require.NoError(t, err)
		_, err = r.DatanodeBlocks(ctx, asUser("root"), &dfs.GetBlocksRequest{Node: d.id, Size: 1})
		require.True(t, dfs.Is(err, dfs.SafeMode))
	})
}
