package namenode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

func (tc *testCluster) mustCreateSnapshot(dir, name string) {
	tc.t.Helper()
	require.NoError(tc.t, tc.AllowSnapshot(ctx, asUser("root"), dir))
	made, err := tc.CreateSnapshot(ctx, asUser("root"), dir, name)
	require.NoError(tc.t, err)
	require.Equal(tc.t, snapshotPath(dir, name), made)
}

// replicaCounts returns the number of locations of each block of a file.
func (tc *testCluster) replicaCounts(p string) (counts []int) {
	tc.t.Helper()
	l, err := tc.BlockLocations(asUser("root"), p, 0, dfs.MaxFileLength)
	require.NoError(tc.t, err)
	for i := range l.Blocks {
		counts = append(counts, len(l.Blocks[i].Locs))
	}
	return counts
}

// countInvalidations returns the number of replica deletions sent to the DataNodes.
func (tc *testCluster) countInvalidations() (n int) {
	for _, d := range tc.nodes {
		d.sendHeartbeat()
		for _, c := range d.commands {
			if c.Kind == protocol.CmdInvalidate {
				n += len(c.Blocks)
			}
		}
	}
	return n
}

// A deleted file's blocks are kept while a snapshot contains the file. The blocks are re-replicated
// as usual, and deleted along with the snapshot.
func TestSnapshotRetainsDeletedFileBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 4)
		defer r.stop()
		blocks := r.writeFile("/a/d/f", 1<<20, 100)
		r.mustCreateSnapshot("/a", "s")
		r.writeFile("/a/d/new", 7)
		_, err := r.Delete(ctx, asUser("root"), "/a/d", true)
		require.NoError(t, err)
		require.Equal(t, []string{"f"}, r.listNames("/a/.snapshot/s/d"))
		require.Equal(t, []int{3, 3}, r.replicaCounts("/a/.snapshot/s/d/f"))
		r.advanceTime(10 * time.Second)
		require.Equal(t, 3, r.countInvalidations(), "only those of the file that the snapshot doesn't have")

		r.restartAndVerifyState()
		for _, d := range r.nodes {
			d.sendBlockReport(blocks...)
		}
		r.advanceTime(time.Minute)
		r.readNamespace(func(ns *namespace.State) { require.EqualValues(t, 2, ns.Counts().Blocks) })
		require.Equal(t, []int{3, 3}, r.replicaCounts("/a/.snapshot/s/d/f"))

		_, file, err := r.FsckBlock(asUser("root"), blocks[1].ID)
		require.NoError(t, err)
		require.Equal(t, "/a/.snapshot/s/d/f", file)

		before := r.countInvalidations()
		require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/a", "s"))
		r.advanceTime(10 * time.Second)
		require.Greater(t, r.countInvalidations(), before+5)
		r.readNamespace(func(ns *namespace.State) { require.Zero(t, ns.Counts().Blocks) })
	})
}

func TestSnapshotLimitsAreEnforced(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) { c.Files.Snapshots.MaxPerDir, c.Files.Snapshots.MaxTotal = 2, 3 })
	r.mkdir("root", "/a", 0o755)
	r.mkdir("root", "/b", 0o755)
	r.mustCreateSnapshot("/a", "1")
	r.mustCreateSnapshot("/a", "2")
	_, err := r.CreateSnapshot(ctx, asUser("root"), "/a", "3")
	requireErrorKind(t, err, dfs.Snapshot, "Failed to create snapshot: there are already 2 snapshot(s) and the per directory snapshot limit is 2")
	r.mustCreateSnapshot("/b", "1")
	_, err = r.CreateSnapshot(ctx, asUser("root"), "/b", "2")
	requireErrorKind(t, err, dfs.Snapshot, "Failed to create snapshot: there are already 3 snapshot(s) and the file system snapshot limit is 3")
	name, err := r.CreateSnapshot(ctx, asUser("root"), "/a", "")
	require.Error(t, err, name)
}

// Writing continues after a snapshot. With CaptureOpenFiles the snapshot keeps the length known to
// the NameNode; otherwise the file grows in the snapshot until it is closed.
func TestSnapshotOfAnOpenFile(t *testing.T) {
	for _, capture := range []bool{false, true} {
		r := newTestCluster(t, 3, func(c *Config) { c.Files.Snapshots.CaptureOpenFiles = capture })
		r.createFile("root", "/a/f", "w")
		first := r.reportFinalizedReplicas(r.addBlock("/a/f", "w", nil), 1<<20)
		second := r.addBlock("/a/f", "w", &first)
		r.mustCreateSnapshot("/a", "s")
		last := r.reportFinalizedReplicas(second, 99)
		done, err := r.Complete(ctx, asUser("root"), "/a/f", "w", &last, 0)
		require.NoError(t, err)
		require.True(t, done)
		r.writeFile("/a/g", 5)
		r.mustCreateSnapshot("/a", "t")
		a, _, err := r.Append(ctx, asUser("root"), "/a/f", "w", 0)
		require.NoError(t, err)
		require.NotNil(t, a)
		want := int64(1<<20 + 99)
		if capture {
			want = 1 << 20
		}
		require.Equal(t, want, r.stat("/a/.snapshot/s/f").Length)
		require.Equal(t, int64(1<<20+99), r.stat("/a/.snapshot/t/f").Length)
		require.Nil(t, r.stat("/a/.snapshot/s/g"))
		l, err := r.BlockLocations(asUser("root"), "/a/.snapshot/t/f", 0, dfs.MaxFileLength)
		require.NoError(t, err)
		require.False(t, l.UnderConstruction)
		require.True(t, l.LastComplete)
		r.stop()
	}
}

// Reads in a snapshot use the permissions captured in it, and mutations are rejected.
func TestSnapshotReadsUseCapturedPermissions(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/a/f", 5)
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/a/f", 0o600))
	r.mustCreateSnapshot("/a", "s")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/a/f", 0o644))
	_, err := r.BlockLocations(asUser("alice"), "/a/f", 0, 10)
	require.NoError(t, err)
	_, err = r.BlockLocations(asUser("alice"), "/a/.snapshot/s/f", 0, 10)
	requireErrorKind(t, err, dfs.Permission, `inode="/a/.snapshot/s/f"`)
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/a", 0o700))
	_, err = r.FileInfo(asUser("alice"), "/a/f", true)
	requireErrorKind(t, err, dfs.Permission, `inode="/a"`)
	_, err = r.FileInfo(asUser("alice"), "/a/.snapshot/s/f", true)
	require.NoError(t, err, "what /a was like then counts: HDFS's TestAclWithSnapshot")
	r.mustCreateSnapshot("/a", "closed")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/a", 0o755))
	_, err = r.FileInfo(asUser("alice"), "/a/.snapshot/closed/f", true)
	requireErrorKind(t, err, dfs.Permission, `access=EXECUTE, inode="/a":root:supergroup:drwx------`)
	require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/a", "closed"))

	require.NoError(t, r.SetOwner(ctx, asUser("root"), "/a", "alice", ""))
	_, err = r.CreateSnapshot(ctx, asUser("alice"), "/a", "mine")
	require.NoError(t, err)
	dirs, err := r.SnapshottableDirs(asUser("alice"))
	require.NoError(t, err)
	require.Len(t, dirs, 1)
	dirs, err = r.SnapshottableDirs(asUser("bob"))
	require.NoError(t, err)
	require.Empty(t, dirs)
	list, err := r.SnapshotListing(asUser("alice"), "/a")
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t, "mine", list[0].Status.Name, "by name")
}

// Truncating inside a snapshotted block makes a DataNode copy the remaining bytes to a new block.
// The copy command is sent again after a NameNode restart.
func TestTruncateCopiesSnapshottedBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		blocks := r.writeFile("/a/f", 1<<20, 1000)
		r.mustCreateSnapshot("/a", "s")
		done, err := r.Truncate(ctx, asUser("root"), "/a/f", 500, "w")
		require.NoError(t, err)
		require.False(t, done)
		r.restartAndVerifyState()
		for _, d := range r.nodes {
			d.sendBlockReport(blocks...)
		}
		file := r.stat("/a/f")
		var last dfs.Block
		r.readNamespace(func(ns *namespace.State) {
			b, ok := ns.LastBlock(file.ID)
			require.True(t, ok)
			last = b.Block
		})
		synctest.Wait() // let the lease check that follows safe mode finish first
		r.leases.checkLeases(ctx, r.now())
		r.sendHeartbeats()
		who, order := r.findRecoveryCommand(last.ID)
		require.NotNil(t, who)
		require.Len(t, order.Sources, 1)
		require.Equal(t, blocks[0], order.Sources[0].Block)
		require.Equal(t, int64(500), order.NewLength)

		made := dfs.Block{ID: last.ID, GenStamp: order.RecoveryID, Length: 500}
		who.sendIncrementalReport(protocol.EventReceived, made)
		require.NoError(t, r.CommitBlockSync(ctx, &control.CommitSyncRequest{PoolID: r.ClusterInfo().PoolID, Block: order.Block, NewStamp: order.RecoveryID,
			NewLength: 500, Close: true, Targets: []protocol.Target{{Node: who.id, Storage: who.disk.UUID}}}))
		require.Equal(t, int64(500), r.stat("/a/f").Length)
		closed, err := r.IsFileClosed(asUser("root"), "/a/f")
		require.NoError(t, err)
		require.True(t, closed)
		require.Equal(t, int64(1<<20+1000), r.stat("/a/.snapshot/s/f").Length)
		require.Equal(t, []int{3, 3}, r.replicaCounts("/a/.snapshot/s/f"))
		require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/a", "s"))
		r.readNamespace(func(ns *namespace.State) { require.EqualValues(t, 1, ns.Counts().Blocks) })
	})
}

// Trash in a snapshottable directory is emptied like trash in a home directory.
func TestTrashInASnapshottableDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(4*time.Minute, 2*time.Minute), func(c *Config) { c.Files.Defaults.SnapshotTrash = true })
		defer r.stop()
		r.mkdir("root", "/user", 0o755)
		r.writeFile("/a/.Trash/ann/Current/a/f", 10)
		r.mustCreateSnapshot("/a", "s")
		r.advanceTime(2*time.Minute + 2*time.Second)
		require.Equal(t, []string{"000101000200"}, r.listNames("/a/.Trash/ann"))
		r.advanceTime(6 * time.Minute)
		require.Empty(t, r.listNames("/a/.Trash/ann"))
		require.Equal(t, []string{"f"}, r.listNames("/a/.snapshot/s/.Trash/ann/Current/a"))
	})
}

// TestFsckIncludesSnapshots walks snapshots like fsck -includeSnapshots.
func TestFsckIncludesSnapshots(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/a/d/f", 10, 20)
	r.mustCreateSnapshot("/a", "s")
	_, err := r.Delete(ctx, asUser("root"), "/a/d", true)
	require.NoError(t, err)
	order, found, err := r.runFsck("root", "/a/.snapshot")
	require.NoError(t, err)
	require.Equal(t, []string{"/a/.snapshot", "/a/.snapshot/s", "/a/.snapshot/s/d", "/a/.snapshot/s/d/f"}, order)
	require.Len(t, found["/a/.snapshot/s/d/f"].Blocks, 2)
	require.Equal(t, 3, found["/a/.snapshot/s/d/f"].Blocks[0].LiveReplicas())
}

// Lowering a file's replication removes no replicas while a snapshot has the higher factor.
func TestSnapshotKeepsHigherReplicationFactor(t *testing.T) {
	r := newTestCluster(t, 3)
	blocks := r.writeFile("/a/f", 10)
	r.mustCreateSnapshot("/a", "s")
	ok, err := r.SetReplication(ctx, asUser("root"), "/a/f", 1)
	require.NoError(t, err)
	require.True(t, ok)
	f, ok := blockSource{r.NameNode}.Block(blocks[0].ID)
	require.True(t, ok)
	require.EqualValues(t, 3, f.Replication)
	require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/a", "s"))
	f, _ = blockSource{r.NameNode}.Block(blocks[0].ID)
	require.EqualValues(t, 1, f.Replication)
	require.EqualValues(t, 2, r.BlockStats().Blocks.Excess)
}

func TestTruncatedBlockKeepsReplicationFactorOfSnapshot(t *testing.T) {
	r := newTestCluster(t, 3)
	b := r.writeFile("/a/f", 10)[0]
	r.mustCreateSnapshot("/a", "three")
	_, err := r.SetReplication(ctx, asUser("root"), "/a/f", 1)
	require.NoError(t, err)
	r.mustCreateSnapshot("/a", "one")
	_, err = r.Truncate(ctx, asUser("root"), "/a/f", 0, "t")
	require.NoError(t, err)
	f, _ := blockSource{r.NameNode}.Block(b.ID)
	require.EqualValues(t, 3, f.Replication)
	require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/a", "three"))
	require.EqualValues(t, 2, r.BlockStats().Blocks.Excess)
}

// Deleting an open file completes the committed blocks that a snapshot keeps. The block manager
// must learn that, or it would never repair them.
func TestCommittedBlockOfDeletedFileIsCompleted(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/a/f", "w")
	first := r.reportFinalizedReplicas(r.addBlock("/a/f", "w", nil), 1<<20)
	second := r.addBlock("/a/f", "w", &first)
	abandon := &op.AbandonBlock{File: r.stat("/a/f").ID, Holder: "w", Block: second.Block}
	_, err := r.Propose(ctx, abandon)
	require.NoError(t, err)
	r.mustCreateSnapshot("/a", "s")
	require.EqualValues(t, 1, r.BlockStats().Blocks.UnderConstruction)
	_, err = r.Delete(ctx, asUser("root"), "/a/f", true)
	require.NoError(t, err)
	require.Zero(t, r.BlockStats().Blocks.UnderConstruction)
	require.EqualValues(t, 1, r.BlockStats().Blocks.Safe)
}

// A retried createSnapshot without a name returns the name that the first call generated.
func TestRetriedCreateSnapshotReturnsSameName(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/a", 0o755)
	require.NoError(t, r.AllowSnapshot(ctx, asUser("root"), "/a"))
	first, err := r.CreateSnapshot(ctx, asUserWithCallID("root", 1), "/a", "")
	require.NoError(t, err)
	r.restart()
	again, err := r.CreateSnapshot(ctx, asUserWithCallID("root", 1), "/a", "another")
	require.NoError(t, err)
	require.Equal(t, first, again)
	list, err := r.SnapshotListing(asUser("root"), "/a")
	require.NoError(t, err)
	require.Len(t, list, 1)
}

// When an open file that is in a snapshot is deleted, its last block is recovered as if the writer
// had died.
func TestOpenFileDeletedUnderSnapshotIsRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		synctest.Wait() // the block reports trigger a lease check, which could start a recovery
		r.createFile("root", "/a/f", "w")
		first := r.reportFinalizedReplicas(r.addBlock("/a/f", "w", nil), 1<<20)
		second := r.addBlock("/a/f", "w", &first)
		r.mustCreateSnapshot("/a", "s")
		b := second.Block
		b.Length = 70
		require.NoError(t, r.Fsync(ctx, asUser("root"), "/a/f", "w", 70, 0))
		_, err := r.Delete(ctx, asUser("root"), "/a/f", true)
		require.NoError(t, err)
		_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/a/f", Holder: "w", Previous: &b})
		require.Error(t, err, "its writer goes on")
		r.sendHeartbeats()
		who, order := r.findRecoveryCommand(b.ID)
		require.NotNil(t, who)
		who.sendIncrementalReport(protocol.EventReceived, dfs.Block{ID: b.ID, GenStamp: order.RecoveryID, Length: 70})
		require.NoError(t, r.CommitBlockSync(ctx, &control.CommitSyncRequest{PoolID: r.ClusterInfo().PoolID, Block: order.Block, NewStamp: order.RecoveryID,
			NewLength: 70, Close: true, Targets: []protocol.Target{{Node: who.id, Storage: who.disk.UUID}}}))
		require.Equal(t, int64(1<<20+70), r.stat("/a/.snapshot/s/f").Length)
		require.Equal(t, []int{3, 1}, r.replicaCounts("/a/.snapshot/s/f"))
		r.readNamespace(func(ns *namespace.State) { require.Empty(t, ns.ListOpenFiles(0, 10)) })
	})
}

// An open file in a snapshot is deleted, and the NameNode restarts before the block recovery is
// sent. The recovery runs after the restart.
func TestDeletedOpenFileIsRecoveredAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, func(c *Config) { c.Leases.Hard = 10 * time.Second })
		defer r.stop()
		r.createFile("root", "/a/f", "w")
		b := r.addBlock("/a/f", "w", nil).Block
		require.NoError(t, r.Fsync(ctx, asUser("root"), "/a/f", "w", 70, 0))
		r.mustCreateSnapshot("/a", "s")
		b.Length = 70
		_, err := r.Delete(ctx, asUser("root"), "/a/f", true)
		require.NoError(t, err)
		r.restart()
		for _, d := range r.nodes {
			d.sendIncrementalReport(protocol.EventReceiving, b)
		}
		r.advanceTime(20 * time.Second)
		who, _ := r.findRecoveryCommand(b.ID)
		require.NotNil(t, who)
	})
}

// A file is truncated to the end of a short block in its middle, and then appended to. The short
// block must not grow, because that would change a snapshot's content.
func TestAppendDoesNotExtendSnapshottedBlock(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/a/f", 100)
	r.writeFile("/a/g", 7)
	require.NoError(t, r.Concat(ctx, asUser("root"), "/a/f", []string{"/a/g"}))
	r.mustCreateSnapshot("/a", "s")
	done, err := r.Truncate(ctx, asUser("root"), "/a/f", 100, "w")
	require.NoError(t, err)
	require.True(t, done)
	last, st, err := r.Append(ctx, asUser("root"), "/a/f", "w", 0)
	require.NoError(t, err)
	require.Nil(t, last, "the writer asks for a new one")
	require.EqualValues(t, 100, st.Length)
}

func TestFsckListsNoBlockForSnapshotOfEmptyOpenFile(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/a/f", "w")
	r.addBlock("/a/f", "w", nil)
	r.mustCreateSnapshot("/a", "s")
	err := r.FsckTree(ctx, asUser("root"), "/a/.snapshot/s/f", func(f *protocol.FileHealth) error {
		require.Empty(t, f.Blocks)
		return nil
	})
	require.NoError(t, err)
}
