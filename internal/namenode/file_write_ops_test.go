package namenode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// requireErrorKind asserts that err has the given kind and contains text.
func requireErrorKind(t *testing.T, err error, kind dfs.Kind, text string) {
	t.Helper()
	require.Error(t, err)
	require.Equal(t, kind, dfs.ErrorKind(err), "%v", err)
	require.ErrorContains(t, err, text)
}

func TestWrittenFileSurvivesRestart(t *testing.T) {
	r := newTestCluster(t, 3)
	blocks := r.writeFile("/d/f", 1<<20, 1<<20, 1000)
	require.Equal(t, int64(2<<20+1000), r.stat("/d/f").Length)
	lb, err := r.BlockLocations(asUser("root"), "/d/f", 0, dfs.MaxFileLength)
	require.NoError(t, err)
	require.Len(t, lb.Blocks, 3)
	require.True(t, lb.LastComplete)
	require.False(t, lb.UnderConstruction)
	require.Len(t, lb.Blocks[1].Locs, 3)
	require.Equal(t, int64(1<<20), lb.Blocks[1].Offset)
	require.Equal(t, "dn-1", lb.Blocks[0].Locs[0].Node.UUID, "the caller's own machine comes first")

	// All acknowledged writes survive a restart. The NameNode stays in safe mode until the
	// DataNodes have sent block reports.
	id := r.stat("/d/f").ID
	r.restart()
	require.Equal(t, id, r.stat("/d/f").ID)
	_, err = r.Mkdirs(ctx, asUser("root"), "/x", 0o755, true)
	requireErrorKind(t, err, dfs.SafeMode, "Cannot create directory /x. Name node is in safe mode.")
	for _, d := range r.nodes[:2] {
		d.sendBlockReport(blocks...)
	}
	on, err := r.SetSafeMode(ctx, asUser("bob"), dfs.SafeModeGet)
	require.NoError(t, err)
	require.False(t, on)
	lb, err = r.BlockLocations(asUser("root"), "/d/f", 1<<20, 1)
	require.NoError(t, err)
	require.Len(t, lb.Blocks, 1)
	require.Len(t, lb.Blocks[0].Locs, 2)
}

func TestCompleteWaitsForTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		last := lb.Block
		last.Length = 77
		done := make(chan bool)
		go func() {
			ok, err := r.Complete(ctx, asUser("root"), "/f", "w", &last, 0)
			done <- ok && err == nil
		}()
		synctest.Wait()
		r.dataNode(lb.Locs[0].Node.UUID).sendIncrementalReport(protocol.EventReceived, last)
		require.True(t, <-done)
	})
}

func TestCompleteTimesOutWithoutReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		last := lb.Block
		last.Length = 77
		begun := time.Now()
		ok, err := r.Complete(ctx, asUser("root"), "/f", "w", &last, 0)
		require.NoError(t, err)
		require.False(t, ok)
		require.Equal(t, 2*time.Second, time.Since(begun))

		// A replica of the wrong length does not let the file complete.
		short := last
		short.Length = 76
		r.dataNode(lb.Locs[0].Node.UUID).sendIncrementalReport(protocol.EventReceived, short)
		ok, err = r.Complete(ctx, asUser("root"), "/f", "w", &last, 0)
		require.NoError(t, err)
		require.False(t, ok)

		// addBlock for a third block waits until the first block has a replica.
		r.createFile("root", "/g", "w")
		b1 := r.addBlock("/g", "w", nil).Block
		b1.Length = 1 << 20
		b2 := r.addBlock("/g", "w", &b1).Block
		b2.Length = 1 << 20
		_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/g", Holder: "w", Previous: &b2})
		requireErrorKind(t, err, dfs.NotReplicatedYet, "Not replicated yet: /g")
	})
}

func TestRetriedAddBlockGetsTheSameBlock(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	first := r.addBlock("/f", "w", nil)
	again := r.addBlock("/f", "w", nil)
	require.Equal(t, first.Block, again.Block)
	require.Equal(t, first.Locs, again.Locs)
	b := r.reportFinalizedReplicas(first, 1<<20)
	second := r.addBlock("/f", "w", &b)
	require.NotEqual(t, first.ID, second.ID)
	require.Equal(t, second.Block, r.addBlock("/f", "w", &b).Block)
	require.Equal(t, int64(1<<20), second.Offset)
}

func TestWriterRPCsFindRenamedFileByID(t *testing.T) {
	r := newTestCluster(t, 3)
	st := r.createFile("root", "/a/f", "w")
	require.NoError(t, r.Rename2(ctx, asUser("root"), "/a", "/b", protocol.RenameOptions{}))
	lb, err := r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/a/f", File: st.ID, Holder: "w"})
	require.NoError(t, err)
	b := r.reportFinalizedReplicas(lb, 5)
	require.NoError(t, r.Fsync(ctx, asUser("root"), "/a/f", "w", 5, st.ID))
	done, err := r.Complete(ctx, asUser("root"), "/a/f", "w", &b, st.ID)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, int64(5), r.stat("/b/f").Length)
}

func TestLeaseConflictsReturnErrors(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	_, err := r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/f", Holder: "other"})
	require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err), "%v", err)
	_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/gone", Holder: "w"})
	requireErrorKind(t, err, dfs.NotFound, "File does not exist: /gone (inode 0) [Lease.  Holder: w, pending creates: 1]")
	_, err = r.Complete(ctx, asUser("root"), "/f", "other", nil, 0)
	require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err), "%v", err)

	_, err = r.Create(ctx, asUser("root"), newCreateRequest("/f", "other"))
	requireErrorKind(t, err, dfs.BeingCreated, "Failed to CREATE_FILE /f for other on 10.0.0.1 because this file lease is currently owned by w on 10.0.0.1")
	_, err = r.Create(ctx, asUser("root"), newCreateRequest("/f", "w"))
	requireErrorKind(t, err, dfs.BeingCreated, "Failed to CREATE_FILE /f for w on 10.0.0.1 because w is already the current lease holder.")
	_, _, err = r.Append(ctx, asUser("root"), "/f", "other", 0)
	requireErrorKind(t, err, dfs.BeingCreated, "Failed to APPEND_FILE /f")

	// Create with the OVERWRITE flag replaces a file even while it is open.
	req := newCreateRequest("/f", "other")
	req.Flags |= protocol.CreateFlagOverwrite
	_, err = r.Create(ctx, asUser("root"), req)
	require.NoError(t, err)
	_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/f", Holder: "w"})
	require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err), "%v", err)

	done, err := r.Complete(ctx, asUser("root"), "/f", "other", nil, 0)
	require.NoError(t, err)
	require.True(t, done)
	_, err = r.Create(ctx, asUser("root"), newCreateRequest("/f", "w"))
	requireErrorKind(t, err, dfs.AlreadyExists, "/f for client 10.0.0.1 already exists")
	_, err = r.Create(ctx, asUser("root"), newCreateRequest("/", "w"))
	require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(err))
}

func TestCompleteIsIdempotent(t *testing.T) {
	r := newTestCluster(t, 3)
	blocks := r.writeFile("/f", 10)
	done, err := r.Complete(ctx, asUser("root"), "/f", "writer", &blocks[0], 0)
	require.NoError(t, err)
	require.True(t, done, "a repeated complete of the same file is success")
}

func TestAppendSupportsEachClientsRPCSequence(t *testing.T) {
	r := newTestCluster(t, 3)
	blocks := r.writeFile("/f", 1<<20, 100)
	lb, st, err := r.Append(ctx, asUser("root"), "/f", "w2", 0)
	require.NoError(t, err)
	require.Equal(t, int64(1<<20+100), st.Length)
	require.Equal(t, blocks[1], lb.Block)
	require.Len(t, lb.Locs, 3)

	// Like the Java client: get a new generation stamp, update the pipeline, write more.
	fresh, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w2")
	require.NoError(t, err)
	require.Greater(t, fresh.GenStamp, lb.GenStamp)
	var nodes []dfs.DataNodeID
	var storages []string
	for _, l := range lb.Locs {
		nodes, storages = append(nodes, l.Node.DataNodeID), append(storages, l.Storage)
	}
	next := fresh.Block
	require.NoError(
		t,
		r.UpdatePipeline(ctx, asUser("root"), &protocol.UpdatePipelineRequest{Holder: "w2", Old: lb.Block, New: next, Nodes: nodes, Storages: storages}),
	)
	next.Length = 150
	for _, n := range nodes {
		r.dataNode(n.UUID).sendIncrementalReport(protocol.EventReceived, next)
	}
	done, err := r.Complete(ctx, asUser("root"), "/f", "w2", &next, 0)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, int64(1<<20+150), r.stat("/f").Length)

	// An append that writes nothing completes with the unchanged block.
	lb, _, err = r.Append(ctx, asUser("root"), "/f", "w3", 0)
	require.NoError(t, err)
	require.NotNil(t, lb)
	done, err = r.Complete(ctx, asUser("root"), "/f", "w3", &lb.Block, 0)
	require.NoError(t, err)
	require.True(t, done)

	// Append with NEW_BLOCK returns the last block without locations, for the client to pass to
	// addBlock as the previous block. If the last block is full, Append returns no block.
	lb, _, err = r.Append(ctx, asUser("root"), "/f", "w4", protocol.CreateFlagAppend|protocol.CreateFlagNewBlock)
	require.NoError(t, err)
	require.Equal(t, next.ID, lb.ID)
	require.Empty(t, lb.Locs)
	more := r.reportFinalizedReplicas(r.addBlock("/f", "w4", &lb.Block), 50)
	done, err = r.Complete(ctx, asUser("root"), "/f", "w4", &more, 0)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, int64(1<<20+200), r.stat("/f").Length)
	// The file now has a short block in the middle. Hadoop's client would then miscompute the last
	// block's length, so Append must pad the block to that length.
	lb, _, err = r.Append(ctx, asUser("root"), "/f", "w5", 0)
	require.NoError(t, err)
	require.EqualValues(t, 200, lb.Length)
	more = r.reportFinalizedReplicas(lb, 57)
	more.Length = 207
	done, err = r.Complete(ctx, asUser("root"), "/f", "w5", &more, 0)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, int64(1<<20+207), r.stat("/f").Length)
	r.writeFile("/full", 1<<20)
	lb, _, err = r.Append(ctx, asUser("root"), "/full", "w5", 0)
	require.NoError(t, err)
	require.Nil(t, lb)

	_, _, err = r.Append(ctx, asUser("root"), "/none", "w", 0)
	requireErrorKind(t, err, dfs.NotFound, "Failed to append to non-existent file /none for client 10.0.0.1")
}

// A generation stamp that is allocated but never used does no harm. The Go client requests one at
// the end of each block.
func TestUnusedGenerationStampIsHarmless(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	lb := r.addBlock("/f", "w", nil)
	b := r.reportFinalizedReplicas(lb, 300)
	_, err := r.UpdateBlockForPipeline(ctx, asUser("root"), b, "w")
	require.NoError(t, err)
	lb2 := r.addBlock("/f", "w", &b)
	b2 := r.reportFinalizedReplicas(lb2, 10)
	_, err = r.UpdateBlockForPipeline(ctx, asUser("root"), b2, "w")
	require.NoError(t, err)
	done, err := r.Complete(ctx, asUser("root"), "/f", "w", &b2, 0)
	require.NoError(t, err)
	require.True(t, done)
}

func TestPipelineRecoveryRequiresLease(t *testing.T) {
	r := newTestCluster(t, 4)
	r.createFile("root", "/f", "w")
	lb := r.addBlock("/f", "w", nil)
	_, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "other")
	requireErrorKind(t, err, dfs.LeaseExpired, "is accessed by a non lease holder other")
	_, err = r.UpdateBlockForPipeline(ctx, asUser("root"), dfs.Block{ID: 5}, "w")
	requireErrorKind(t, err, dfs.Other, "does not exist or is not under construction")

	existing := []dfs.DataNodeID{lb.Locs[0].Node.DataNodeID, lb.Locs[1].Node.DataNodeID}
	more, err := r.AdditionalDatanode(ctx, asUser("root"), &protocol.AdditionalDatanodeRequest{Path: "/f", Block: lb.Block, Existing: existing,
		Storages: []string{lb.Locs[0].Storage, lb.Locs[1].Storage}, Exclude: []dfs.DataNodeID{lb.Locs[2].Node.DataNodeID}, Count: 1, Holder: "w"})
	require.NoError(t, err)
	require.Len(t, more.Locs, 3)
	require.Equal(t, existing[0].UUID, more.Locs[0].Node.UUID)
	for _, old := range lb.Locs {
		require.NotEqual(t, old.Node.UUID, more.Locs[2].Node.UUID)
	}

	require.NoError(t, r.AbandonBlock(ctx, asUser("root"), lb.Block, "/f", "w", 0))
	require.NoError(t, r.AbandonBlock(ctx, asUser("root"), lb.Block, "/f", "w", 0),
		"abandonBlock must be idempotent")
	second := r.addBlock("/f", "w", nil)
	require.NotEqual(t, lb.ID, second.ID)
}

func TestAddBlockFailsWithoutDataNodes(t *testing.T) {
	r := newTestCluster(t, 0)
	r.createFile("root", "/f", "w")
	_, err := r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/f", Holder: "w"})
	requireErrorKind(
		t,
		err,
		dfs.Other,
		"File /f could only be written to 0 of the 1 minReplication nodes. There are 0 datanode(s) running and no node(s) are excluded in this operation. "+
			"No DataNode has registered. Start the DataNodes, or read their logs.",
	)
	require.Equal(t, int64(0), r.NamespaceCounts().Blocks, "nothing was logged for it")
}

func TestBlockLocationsOfOpenFile(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	lb, err := r.BlockLocations(asUser("root"), "/f", 0, 100)
	require.NoError(t, err)
	require.True(t, lb.UnderConstruction)
	require.Nil(t, lb.Last)

	first := r.addBlock("/f", "w", nil)
	lb, err = r.BlockLocations(asUser("root"), "/f", 0, 0)
	require.NoError(t, err)
	require.Len(t, lb.Blocks, 1, "colinmarc/hdfs finds synced bytes through this list only")

	b1 := r.reportFinalizedReplicas(first, 1<<20)
	r.addBlock("/f", "w", &b1)
	lb, err = r.BlockLocations(asUser("root"), "/f", 1<<20, 100)
	require.NoError(t, err)
	require.Empty(t, lb.Blocks, "the range begins at the end of the file")
	lb, err = r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
	require.NoError(t, err)
	require.Equal(t, int64(1<<20), lb.FileLength, "the block being written does not count")
	require.Len(t, lb.Blocks, 2)
	require.False(t, lb.LastComplete)
	require.Equal(t, int64(0), lb.Last.Length)
	require.Len(t, lb.Last.Locs, 3)

	require.NoError(t, r.Fsync(ctx, asUser("root"), "/f", "w", 4096, 0))
	require.Equal(t, int64(1<<20+4096), r.stat("/f").Length)
	lb, err = r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
	require.NoError(t, err)
	require.Equal(t, int64(1<<20), lb.FileLength)
	require.Equal(t, int64(4096), lb.Last.Length)

	files, more, err := r.OpenFiles(asUser("root"), 0, "/", false)
	require.NoError(t, err)
	require.False(t, more)
	require.Equal(t, []dfs.OpenFile{{ID: r.stat("/f").ID, Path: "/f", Holder: "w", Machine: "10.0.0.1"}}, files)
	closed, err := r.IsFileClosed(asUser("root"), "/f")
	require.NoError(t, err)
	require.False(t, closed)
}

func TestEditsThatFreeReplicasScheduleTheirDeletion(t *testing.T) {
	root := asUser("root")
	overwrite := newCreateRequest("/f", "w")
	overwrite.Flags |= protocol.CreateFlagOverwrite
	for i, edit := range []func(r *testCluster) (any, error){
		func(r *testCluster) (any, error) { return r.SetReplication(ctx, root, "/f", 2) },
		func(r *testCluster) (any, error) { return r.Truncate(ctx, root, "/f", 0, "w") },
		func(r *testCluster) (any, error) { return r.Create(ctx, root, overwrite) },
	} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.writeFile("/f", 10)
			r.advanceTime(5 * time.Second)
			_, err := edit(r)
			require.NoError(t, err)
			r.advanceTime(5 * time.Second)
			require.NotZero(t, r.countCommands(protocol.CmdInvalidate), i)
		})
	}
}

// closeWithUnfinishedReplica closes /f while only two of its DataNodes have finalized the block.
func (tc *testCluster) closeWithUnfinishedReplica() dfs.Block {
	b := tc.beginWrite(-1).Block
	b.Length = 100
	for _, d := range tc.nodes[:2] {
		d.sendIncrementalReport(protocol.EventReceived, b)
	}

	done, err := tc.Complete(ctx, asUser("root"), "/f", "w", &b, 0)
	require.NoError(tc.t, err)
	require.True(tc.t, done)
	return b
}

func TestAppendWithoutPipelineRecoveryAvoidsUnfinishedReplica(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			b := r.closeWithUnfinishedReplica()
			if restarts {
				r.restartAndLeaveSafeMode()
				r.nodes[0].sendBlockReport(b)
				r.nodes[1].sendBlockReport(b)
				r.nodes[2].sendBlockReportInState(dfs.ReplicaRBW, b)
			}

			reopened, _, err := r.Append(ctx, asUser("root"), "/f", "go-hdfs-1", 0)
			require.NoError(t, err)
			require.Nil(t, reopened)
			require.True(t, r.blocks.AwaitsPipelineReports(b.ID), "the repair must stay due")

			added := r.reportFinalizedReplicas(r.addBlock("/f", "go-hdfs-1", nil), 50)
			done, err := r.Complete(ctx, asUser("root"), "/f", "go-hdfs-1", &added, 0)
			require.NoError(t, err)
			require.True(t, done)
			require.EqualValues(t, 150, r.stat("/f").Length)
		})
	}
}

func TestAppendWithoutPipelineRecoveryWaitsForLastReport(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.closeWithUnfinishedReplica()
		const delay = 100 * time.Millisecond
		time.AfterFunc(delay, func() { r.nodes[2].sendIncrementalReport(protocol.EventReceived, b) })

		began := time.Now()
		reopened, _, err := r.Append(ctx, asUser("root"), "/f", "go-hdfs-1", 0)
		require.NoError(t, err)
		require.Len(t, reopened.Locs, 3)
		require.Equal(t, delay, time.Since(began))
	})
}

func TestAppendWithPipelineRecoveryWaitsForNoReport(t *testing.T) {
	for _, holder := range []string{"DFSClient_NONMAPREDUCE_1", protocol.OwnHolderPrefix} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.closeWithUnfinishedReplica()

			began := time.Now()
			reopened, _, err := r.Append(ctx, asUser("root"), "/f", holder, 0)
			require.NoError(t, err)
			require.Len(t, reopened.Locs, 3)
			require.Zero(t, time.Since(began))
		})
	}
}
