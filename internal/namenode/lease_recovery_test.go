package namenode

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/health"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// sendHeartbeats sends a heartbeat from every DataNode.
func (tc *testCluster) sendHeartbeats() {
	for _, d := range tc.nodes {
		d.sendHeartbeat()
	}
}

// advanceTime advances virtual time by d, sending heartbeats every second.
func (tc *testCluster) advanceTime(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(time.Second)
		tc.sendHeartbeats()
		synctest.Wait()
	}
}

// findRecoveryCommand returns the latest recovery command for a block and the DataNode that
// received it.
func (tc *testCluster) findRecoveryCommand(id dfs.BlockID) (primary *fakeDataNode, cmd protocol.Command) {
	for _, d := range tc.nodes {
		for _, c := range d.commands {
			if c.Kind == protocol.CmdRecover && c.Block.ID == id && (primary == nil || c.RecoveryID > cmd.RecoveryID) {
				primary, cmd = d, c
			}
		}
	}
	return primary, cmd
}

// commitBlockRecovery finishes a block recovery as its primary DataNode would.
func (tc *testCluster) commitBlockRecovery(cmd protocol.Command, length int64) error {
	b := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: length}
	for _, t := range cmd.Targets {
		tc.dataNode(t.Node.UUID).sendIncrementalReport(protocol.EventReceived, b)
	}
	return tc.CommitBlockSync(ctx, &control.CommitSyncRequest{PoolID: tc.ClusterInfo().PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID,
		NewLength: length, Close: true, Targets: cmd.Targets})
}

func (tc *testCluster) reportReplicasBeingWritten(lb *dfs.LocatedBlock) {
	for _, l := range lb.Locs {
		tc.dataNode(l.Node.UUID).sendIncrementalReport(protocol.EventReceiving, lb.Block)
	}
}

func TestSoftLimitLetsAnotherWriterTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		r.advanceTime(59 * time.Second)
		_, _, err := r.Append(ctx, asUser("root"), "/f", "other", 0)
		require.Equal(t, dfs.BeingCreated, dfs.ErrorKind(err), "%v", err)

		require.NoError(t, r.RenewLease(asUser("root"), "w"))
		r.advanceTime(59 * time.Second)
		_, _, err = r.Append(ctx, asUser("root"), "/f", "other", 0)
		require.Equal(t, dfs.BeingCreated, dfs.ErrorKind(err), "the lease was renewed")

		r.advanceTime(2 * time.Second)
		_, _, err = r.Append(ctx, asUser("root"), "/f", "other", 0)
		requireErrorKind(t, err, dfs.RecoveryInProgress, "because lease recovery is in progress. Try again later.")
		_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/f", Holder: "w"})
		require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err), "the silent writer has lost the file")
		r.advanceTime(3 * time.Second)
		who, order := r.findRecoveryCommand(lb.ID)
		require.NotNil(t, who)
		require.Len(t, order.Targets, 3)
		require.Equal(t, lb.Block, order.Block)
		require.NoError(t, r.commitBlockRecovery(order, 1234))
		require.Equal(t, int64(1234), r.stat("/f").Length)
		closed, err := r.IsFileClosed(asUser("root"), "/f")
		require.NoError(t, err)
		require.True(t, closed)
		require.NoError(t, r.commitBlockRecovery(order, 1234), "reported twice")

		got, _, err := r.Append(ctx, asUser("root"), "/f", "other", 0)
		require.NoError(t, err)
		require.Equal(t, dfs.Block{ID: lb.ID, GenStamp: order.RecoveryID, Length: 1234}, got.Block)
	})
}

func TestHardLimitClosesFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/empty", "w")
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		r.advanceTime(20*time.Minute - 5*time.Second)
		closed, _ := r.IsFileClosed(asUser("root"), "/empty")
		require.False(t, closed)
		r.advanceTime(15 * time.Second)
		closed, _ = r.IsFileClosed(asUser("root"), "/empty")
		require.True(t, closed)
		_, order := r.findRecoveryCommand(lb.ID)
		require.NotZero(t, order.RecoveryID)

		// A stalled recovery is scheduled again with a newer generation stamp, and the old
		// recovery's result is rejected.
		r.advanceTime(30 * time.Second)
		_, again := r.findRecoveryCommand(lb.ID)
		require.Greater(t, again.RecoveryID, order.RecoveryID)
		require.Error(t, r.commitBlockRecovery(order, 1))
		require.NoError(t, r.commitBlockRecovery(again, 99))
		require.Equal(t, int64(99), r.stat("/f").Length)
		require.Empty(t, r.leases.renewals.SoftExpiredHolders(time.Now().Add(24*time.Hour)),
			"holders without open files must not be tracked")
	})
}

func TestRecoverLeaseClosesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		closed, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(lb.ID)
		closed, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed)
		_, same := r.findRecoveryCommand(lb.ID)
		require.Equal(t, order.RecoveryID, same.RecoveryID, "asking again does not start again")
		require.NoError(t, r.commitBlockRecovery(order, 7))
		closed, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.True(t, closed)

		// A file whose blocks are all complete is closed immediately.
		r.createFile("root", "/empty", "w")
		closed, err = r.RecoverLease(ctx, asUser("root"), "/empty", "other")
		require.NoError(t, err)
		require.True(t, closed)
	})
}

func TestRecoveryOfBlockWithoutReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		_, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(lb.ID)
		require.NotZero(t, order.RecoveryID, "the datanodes it was sent to are asked")
		require.NoError(
			t,
			r.CommitBlockSync(
				ctx,
				&control.CommitSyncRequest{
					PoolID:    r.ClusterInfo().PoolID,
					Block:     order.Block,
					NewStamp:  order.RecoveryID,
					NewLength: -1,
					Close:     true,
					Delete:    true,
				},
			),
		)
		st := r.stat("/f")
		require.Equal(t, int64(0), st.Length)
		closed, err := r.IsFileClosed(asUser("root"), "/f")
		require.NoError(t, err)
		require.True(t, closed)
		require.Equal(t, int64(0), r.NamespaceCounts().Blocks)
	})
}

// Lease recovery also completes the penultimate block, so that the block manager monitors its
// redundancy.
func TestRecoveryCompletesPenultimateBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		first := r.addBlock("/f", "w", nil)
		prev := first.Block
		prev.Length = 10
		last := r.addBlock("/f", "w", &prev)
		closed, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed, "the file must stay open while its first block is unreported")
		r.reportFinalizedReplicas(first, 10)
		_, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(last.ID)
		require.NoError(
			t,
			r.CommitBlockSync(
				ctx,
				&control.CommitSyncRequest{
					PoolID:    r.ClusterInfo().PoolID,
					Block:     order.Block,
					NewStamp:  order.RecoveryID,
					NewLength: -1,
					Close:     true,
					Delete:    true,
				},
			),
		)
		require.Equal(t, int64(10), r.stat("/f").Length)
		require.Equal(t, int64(0), r.BlockStats().Blocks.UnderConstruction)
		require.Equal(t, int64(1), r.BlockStats().Blocks.Safe)
	})
}

// After a restart the NameNode does not know the locations of a block under construction until its
// DataNodes report. It must not treat the block as lost.
func TestRestartDoesNotDropAnOpenBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		r.restart()
		require.False(t, r.safeMode.IsOn())
		r.advanceTime(61 * time.Second)
		closed, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed)
		require.Equal(t, int64(1), r.NamespaceCounts().Blocks)
		r.reportReplicasBeingWritten(lb)
		closed, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(lb.ID)
		require.NoError(t, r.commitBlockRecovery(order, 42))
		require.Equal(t, int64(42), r.stat("/f").Length)
	})
}

func TestTruncateShortensFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		blocks := r.writeFile("/f", 1<<20, 1<<20)
		done, err := r.Truncate(ctx, asUser("root"), "/f", 1<<20, "t")
		require.NoError(t, err)
		require.True(t, done, "at a block's end")
		done, err = r.Truncate(ctx, asUser("root"), "/f", 1000, "t")
		require.NoError(t, err)
		require.False(t, done)
		lb, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
		require.NoError(t, err)
		require.Equal(t, int64(1000), lb.FileLength, "what was cut off can't be read any more")
		require.True(t, lb.LastComplete)
		require.Equal(t, int64(1<<20), r.stat("/f").Length, "clients wait for the new length to learn that it is done")
		require.Len(t, lb.Blocks[0].Locs, 3)
		_, _, err = r.Append(ctx, asUser("root"), "/f", "w", 0)
		require.Equal(t, dfs.RecoveryInProgress, dfs.ErrorKind(err), "%v", err)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(blocks[0].ID)
		require.Equal(t, int64(1000), order.NewLength)
		require.NoError(t, r.commitBlockRecovery(order, 1000))
		require.Equal(t, int64(1000), r.stat("/f").Length)
		closed, err := r.IsFileClosed(asUser("root"), "/f")
		require.NoError(t, err)
		require.True(t, closed)
	})
}

// The NameNode does not wait for a DataNode that missed a truncate: the block is under-replicated
// immediately.
func TestBlockIsUnderReplicatedIfNodeMissesTruncate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		b := r.writeFile("/f", 1<<20)[0]
		_, err := r.Truncate(ctx, asUser("root"), "/f", 1000, "t")
		require.NoError(t, err)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(b.ID)
		order.Targets = order.Targets[:2]
		require.NoError(t, r.commitBlockRecovery(order, 1000))
		st := r.BlockStats().Blocks
		require.Equal(t, []int64{0, 1}, []int64{st.UnderConstruction, st.LowRedundancy})
	})
}

// A truncate reaches the same length after a retried call, a DataNode failure or a NameNode
// restart.
func TestTruncateSurvivesRetriesAndFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		b := r.writeFile("/f", 1<<20)[0]
		for range 2 {
			done, err := r.Truncate(ctx, asUserWithCallID("root", 7), "/f", 1000, "t")
			require.NoError(t, err)
			require.False(t, done)
		}
		r.advanceTime(3 * time.Second)
		_, first := r.findRecoveryCommand(b.ID)
		require.Equal(t, int64(1000), first.NewLength)
		r.advanceTime(13 * time.Second) // let the recovery time out, as if its primary had failed
		_, second := r.findRecoveryCommand(b.ID)
		require.Greater(t, second.RecoveryID, first.RecoveryID)
		require.Equal(t, int64(1000), second.NewLength)
		r.restart()
		for _, d := range r.nodes {
			d.sendBlockReport(b)
		}
		r.advanceTime(5 * time.Second)
		_, third := r.findRecoveryCommand(b.ID)
		require.Greater(t, third.RecoveryID, second.RecoveryID)
		require.Equal(t, int64(1000), third.NewLength)
		done, err := r.Truncate(ctx, asUserWithCallID("root", 7), "/f", 1000, "t")
		require.NoError(t, err)
		require.False(t, done)
		require.NoError(t, r.commitBlockRecovery(third, 1000))
		require.Equal(t, int64(1000), r.stat("/f").Length)
		closed, err := r.IsFileClosed(asUser("root"), "/f")
		require.NoError(t, err)
		require.True(t, closed)
	})
}

// A block under construction that no DataNode has reported yet is neither truncated nor declared
// lost.
func TestUnreportedOpenBlockIsNotTreatedAsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		r.restart()
		_, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
		requireErrorKind(t, err, dfs.SafeMode, "Zero blocklocations for /f. Name node is in safe mode.")
		r.dataNode(lb.Locs[0].Node.UUID).sendIncrementalReport(protocol.EventReceiving, lb.Block)
		found, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
		require.NoError(t, err)
		require.Len(t, found.Last.Locs, 3, "a reader must ask the members that have not reported too")
		_, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		r.advanceTime(3 * time.Second)
		_, order := r.findRecoveryCommand(lb.ID)
		require.Len(t, order.Targets, 3, "a member can respond before it has sent its block report")
	})
}

// A newly allocated block whose targets the block manager has yet to learn holds no data, so reading
// the file must succeed.
func TestFileIsReadableRightAfterAddBlock(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	pipeline := []blockrecovery.Member{{Node: r.nodes[0].id.UUID, Storage: r.nodes[0].disk.UUID}}
	r.blocks.DescribeMembers(pipeline, r.FeatureLevel())
	_, err := r.Propose(ctx, &op.AddBlock{File: r.stat("/f").ID, Holder: "w", Pipeline: pipeline})
	require.NoError(t, err)
	found, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
	require.NoError(t, err)
	require.Zero(t, found.FileLength)
	require.Len(t, found.Last.Locs, 1)

	// A block reopened for append stays readable, because its replicas keep their locations.
	blocks := r.writeFile("/g", 100)
	_, err = r.Propose(ctx, &op.Append{File: r.stat("/g").ID, Holder: "w"})
	require.NoError(t, err)
	found, err = r.BlockLocations(asUser("root"), "/g", 0, dfs.MaxFileLength)
	require.NoError(t, err)
	require.Len(t, r.blocks.ExpectedLocations(blocks[0].ID), 3)
	require.Equal(t, blocks[0].ID, found.Last.ID)
	require.Len(t, found.Last.Locs, 3)
}

func TestAppendWaitsForReportsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		b := r.writeFile("/f", 1000)[0]
		r.restart()
		r.nodes[0].sendBlockReport(b)
		r.nodes[1].sendBlockReport(b)
		appended := make(chan error)
		go func() {
			_, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
			appended <- err
		}()
		synctest.Wait()
		r.nodes[2].sendBlockReport(b)
		require.NoError(t, <-appended)
	})
}

// After a restart, an append waits until the last block's DataNodes have reported. Otherwise the
// appended data could reach only one replica.
func TestAppendAfterRestartAwaitsBlockReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		b := r.writeFile("/f", 1000)[0]
		r.restart()
		for i, d := range r.nodes {
			d.sendBlockReport(b)
			lb, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
			if i < 2 {
				requireErrorKind(t, err, dfs.Retriable, "append: lastBlock="+b.String()+" of src=/f is not sufficiently replicated yet.")
				continue
			}
			require.NoError(t, err)
			require.Len(t, lb.Locs, 3)
		}
	})
}

func TestAppendAfterRestartAwaitsNoRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		b := r.writeFile("/f", 1000)[0]
		r.restart()
		r.nodes[0].sendBlockReport(b)
		r.nodes[1].sendBlockReport(b)
		r.nodes[2].sendBlockReport()
		_, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
		require.NoError(t, err)
	})
}

// A writer keeps its open file across a NameNode restart as long as it renews its lease. Once
// renewals stop, the NameNode closes the file.
func TestLeasesSurviveRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/alive", "alive")
		r.createFile("root", "/dead", "dead")
		r.restart()
		r.advanceTime(time.Second)
		for range 4 {
			require.NoError(t, r.RenewLease(asUser("root"), "alive"))
			r.advanceTime(30 * time.Second)
		}
		_, err := r.Create(ctx, asUser("root"), newCreateRequest("/alive", "thief"))
		require.True(t, dfs.Is(err, dfs.BeingCreated), "%v", err)
		for range int(r.NameNode.cfg.Leases.Hard/(30*time.Second)) + 1 {
			require.NoError(t, r.RenewLease(asUser("root"), "alive"))
			r.advanceTime(30 * time.Second)
		}
		closed, err := r.IsFileClosed(asUser("root"), "/dead")
		require.NoError(t, err)
		require.True(t, closed)
		closed, err = r.IsFileClosed(asUser("root"), "/alive")
		require.NoError(t, err)
		require.False(t, closed)
	})
}

// If a writer updates its pipeline just before lease recovery revokes its lease, the block recovery
// must start from the new generation stamp.
func TestRecoveryUsesGenStampOfLastPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		file := r.createFile("root", "/f", "w").ID
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		r.nsMu.RLock()
		plan, err := r.leases.planLeaseReleaseLocked(file)
		r.nsMu.RUnlock()
		require.NoError(t, err)

		updated, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
		require.NoError(t, err)
		req := &protocol.UpdatePipelineRequest{Holder: "w", Old: lb.Block, New: updated.Block}
		for _, loc := range lb.Locs {
			req.Nodes = append(req.Nodes, loc.Node.DataNodeID)
			req.Storages = append(req.Storages, loc.Storage)
		}
		require.NoError(t, r.UpdatePipeline(ctx, asUser("root"), req))
		lb.GenStamp = updated.GenStamp
		r.reportReplicasBeingWritten(lb)

		_, err = r.leases.executeLeaseRelease(ctx, file, "w", plan)
		require.NoError(t, err)
		r.advanceTime(5 * time.Second)
		primary, cmd := r.findRecoveryCommand(lb.ID)
		require.NotNil(t, primary)
		require.Equal(t, updated.GenStamp, cmd.Block.GenStamp)
	})
}

// If the writer adds a block after lease recovery has planned to close the file, the same call must
// recover that block. Some clients call recoverLease only once.
func TestLeaseReleaseIsPlannedAgainAfterNewBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		file := r.createFile("root", "/f", "w").ID
		r.nsMu.RLock()
		plan, err := r.leases.planLeaseReleaseLocked(file)
		r.nsMu.RUnlock()
		require.NoError(t, err)
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)

		closed, err := r.leases.executeLeaseRelease(ctx, file, "w", plan)
		require.NoError(t, err)
		require.False(t, closed)
		r.advanceTime(5 * time.Second) // the command is sent with a heartbeat response
		primary, _ := r.findRecoveryCommand(lb.ID)
		require.NotNil(t, primary)
	})
}

// The lease monitor may begin another recovery while a client's is about to close the file. The
// client then polls again, and must get no error.
func TestOvertakenLeaseRecoveryIsNoError(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		file := r.createFile("root", "/f", "w").ID
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		closed, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		require.False(t, closed)
		overtaken := r.leases.abandonLastBlock(r.lookupBlock(lb.ID), r.findRecoveryID()-1, false)
		closed, err = r.leases.executeLeaseRelease(ctx, file, "w", overtaken)
		require.NoError(t, err)
		require.False(t, closed)
	})
}

// Lease recovery drops a block that has no replica yet. If that was the file's only block, the
// writer's first sync must still fail, or it would be acknowledged although its bytes are lost.
func TestFsyncOfFileWithoutBlocksRequiresLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		root := asUser("root")
		file := r.createFile("root", "/f", "w").ID
		require.NoError(t, r.Fsync(ctx, root, "/f", "w", -1, file))
		require.Error(t, r.Fsync(ctx, root, "/f", "other", -1, file))

		closed, err := r.RecoverLease(ctx, root, "/f", "other")
		require.NoError(t, err)
		require.True(t, closed)
		require.Error(t, r.Fsync(ctx, root, "/f", "w", 100, file))
	})
}

// If the result of a recovery were logged after a second one has begun, that one would give every
// replica the wrong generation stamp.
func TestResultOfSupersededRecoveryIsRefused(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		require.False(t, r.recoverLease())
		_, first := r.findRecoveryCommand(lb.ID)
		_, err := r.Propose(ctx, &op.BeginRecovery{File: r.stat("/f").ID, OldHolder: recoveryHolder})
		require.NoError(t, err)
		require.ErrorContains(t, r.commitBlockRecovery(first, 10), "not the most recent one")
		r.advanceTime(time.Minute)
		_, last := r.findRecoveryCommand(lb.ID)
		require.NoError(t, r.commitBlockRecovery(last, 10))
	})
}

func TestInterruptedRecoveryOfCommittedBlockIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		r.reportReplicasBeingWritten(lb)
		lb.Length = 1234
		next := r.addBlock("/f", "w", &lb.Block)
		require.NoError(t, r.AbandonBlock(ctx, asUser("root"), next.Block, "/f", "w", 0))
		r.advanceTime(20 * time.Second)
		_, err := r.RecoverLease(ctx, asUser("root"), "/f", "other")
		require.NoError(t, err)
		r.sendHeartbeats()
		_, first := r.findRecoveryCommand(lb.ID)
		require.Len(t, first.Targets, 3)
		for _, d := range r.nodes {
			d.sendIncrementalReport(protocol.EventReceived, dfs.Block{ID: lb.ID, GenStamp: first.RecoveryID, Length: 1234})
		}

		r.advanceTime(time.Minute)
		_, last := r.findRecoveryCommand(lb.ID)
		require.Greater(t, last.RecoveryID, first.RecoveryID)
		require.NoError(t, r.commitBlockRecovery(last, 1234))
	})
}

// The block manager learns the targets of a new block only after its edit has been applied.
func TestLeaseReleaseKeepsBlockThatWriterHasJustBegun(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		d, file := r.nodes[0], r.createFile("root", "/f", "w").ID
		pipeline := []blockrecovery.Member{{Node: d.id.UUID, Storage: d.disk.UUID}}
		added, err := r.Propose(ctx, &op.AddBlock{File: file, Holder: "w", Pipeline: pipeline})
		require.NoError(t, err)
		require.False(t, r.recoverLease())
		primary, _ := r.findRecoveryCommand(added.(*op.AddBlockResult).Block.ID)
		require.Same(t, d, primary)
	})
}

// One member of the pipeline has lost its replica, and the others never return.
func TestShortHardLimitDoesNotDropUnreportedBlock(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		r.nodes = r.nodes[:1]
		r.restart()
		r.nodes[0].sendBlockReport()
		r.advanceTime(29 * time.Second)
		require.Zero(t, r.countCommands(protocol.CmdRecover))
		r.advanceTime(5 * time.Second)
		_, cmd := r.findRecoveryCommand(lb.ID)
		require.Equal(t, protocol.RecoveryMembers{Stale: 2}, cmd.Members)
	}, func(c *Config) { c.Leases.Soft, c.Leases.Hard = time.Second, 5*time.Second })
}

func TestFlushedBlockIsKeptWhileItsWholePipelineIsAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 5, withShortLeases)
		defer r.stop()
		lb := r.beginWrite(-1)
		r.restart()
		r.nodes = slices.DeleteFunc(r.nodes, func(d *fakeDataNode) bool {
			return slices.ContainsFunc(lb.Locs, func(l dfs.ReplicaLoc) bool { return l.Node.UUID == d.id.UUID })
		})
		for _, d := range r.nodes {
			d.sendBlockReport()
		}
		r.advanceTime(25 * time.Minute)
		require.False(t, r.recoverLease())
		require.Zero(t, r.countCommands(protocol.CmdRecover))
		require.EqualValues(t, 1, r.NamespaceCounts().Blocks)
		isWaiting := func(p health.Problem) bool { return p.Code == health.BlocksRecoveryWaiting }
		require.True(t, slices.ContainsFunc(r.Problems(nil), isWaiting))

		_, err := r.ForceLeaseRecovery(ctx, asUser("alice"), "/f")
		require.Equal(t, dfs.Permission, dfs.ErrorKind(err))
		closed, err := r.ForceLeaseRecovery(ctx, asUser("root"), "/f")
		require.NoError(t, err)
		require.True(t, closed)
		for range 2 { // the decision is in the edit log, and then in the image
			unproven, err := r.ListUnprovenBlocks(asUser("root"), "/f")
			require.NoError(t, err)
			require.Len(t, unproven, 1)
			require.Equal(t, lb.ID, unproven[0].ID)
			require.Len(t, unproven[0].Awaited, 3)
			r.restart()
		}
	})
}

func withShortLeases(c *Config) { c.Leases.Soft, c.Leases.Hard = time.Minute, 2*time.Minute }

// beginWrite creates /f with a block that is being written, of which synced bytes are binding.
func (tc *testCluster) beginWrite(synced int64) *dfs.LocatedBlock {
	if synced > 0 {
		tc.writeFile("/f", synced)
		lb, _, err := tc.Append(ctx, asUser("root"), "/f", "w", 0)
		require.NoError(tc.t, err)
		return lb
	}
	tc.createFile("root", "/f", "w")
	lb := tc.addBlock("/f", "w", nil)
	tc.reportReplicasBeingWritten(lb)
	require.NoError(tc.t, tc.Fsync(ctx, asUser("root"), "/f", "w", synced, 0))
	return lb
}

// recoverLease revokes the lease of /f, delivers the commands and reports whether /f is closed.
func (tc *testCluster) recoverLease() bool {
	synctest.Wait()
	closed, err := tc.RecoverLease(ctx, asUser("root"), "/f", "other")
	require.NoError(tc.t, err)
	tc.sendHeartbeats()
	return closed
}

func TestRecoveryNeverShortensSyncedBlock(t *testing.T) {
	for _, length := range []int64{-1, 0, 99, 100} {
		for _, absent := range []bool{false, true} {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				lb := r.beginWrite(100)
				if absent {
					r.restart()
					r.nodes[0].sendIncrementalReport(protocol.EventReceiving, lb.Block)
				}
				require.False(t, r.recoverLease())
				_, cmd := r.findRecoveryCommand(lb.ID)
				req := &control.CommitSyncRequest{
					PoolID: lb.PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID,
					NewLength: length, Close: true, Delete: length <= 0, Targets: cmd.Targets,
				}
				if absent && length < 100 {
					require.ErrorContains(t, r.CommitBlockSync(ctx, req), "not abandoning")
					r.advanceTime(time.Minute)
					require.Greater(t, r.countCommands(protocol.CmdRecover), 1)
					return
				}
				require.NoError(t, r.CommitBlockSync(ctx, req))
				require.True(t, r.recoverLease())
				require.EqualValues(t, 100, r.stat("/f").Length)
				require.Error(t, r.commitBlockRecovery(cmd, 101))
				cmd.RecoveryID++
				require.Error(t, r.commitBlockRecovery(cmd, 100))
			})
		}
	}
}

func TestSyncedBlockIsLostOnlyOnceEveryMemberHasReported(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(1)
		r.restart()
		for _, d := range r.nodes {
			r.advanceTime(5 * time.Minute)
			require.False(t, r.recoverLease())
			require.Zero(t, r.countCommands(protocol.CmdRecover))
			d.sendBlockReport()
		}
		require.False(t, r.recoverLease())
		_, cmd := r.findRecoveryCommand(lb.ID)
		require.NoError(t, r.CommitBlockSync(ctx, &control.CommitSyncRequest{
			PoolID: lb.PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID, NewLength: -1, Close: true, Delete: true,
		}))
		require.True(t, r.recoverLease())
		require.EqualValues(t, 1, r.stat("/f").Length, "the loss stays visible")
	}, withShortLeases)
}

func TestFlushedBlockOutlastsItsDeadPipeline(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWrite(-1)
		time.Sleep(25 * time.Minute)
		require.False(t, r.recoverLease())
	}, withShortLeases)
}

func TestRecoveryWithoutWitnessWaitsForEveryMember(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		r.restart()
		for _, d := range r.nodes {
			r.advanceTime(3 * time.Minute)
			require.False(t, r.recoverLease())
			require.Zero(t, r.countCommands(protocol.CmdRecover))
			_, err := r.BlockReport(ctx, &control.BlockReportRequest{
				UUID: d.id.UUID, PoolID: lb.PoolID, Storage: d.disk.UUID, Parts: 1, Count: 1,
				Blocks: control.AppendReplica(nil, 0, protocol.Replica{Block: lb.Block, State: dfs.ReplicaRWR}),
			})
			require.NoError(t, err)
		}
		require.False(t, r.recoverLease())
		require.NotZero(t, r.countCommands(protocol.CmdRecover))
	}, withShortLeases)
}

func TestRecoveryOfEarlierEpochCannotCommit(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		require.False(t, r.recoverLease())
		_, cmd := r.findRecoveryCommand(lb.ID)
		r.StopActive()
		require.Error(t, r.commitBlockRecovery(cmd, 10))
		require.NoError(t, r.startActive(ctx))
		require.Error(t, r.commitBlockRecovery(cmd, 10))
	})
}

func TestCommittedBlockOfIdleWriterIsCompletedAfterRestart(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		lb.Length = 10
		r.addBlock("/f", "w", &lb.Block)
		r.restart()
		for _, want := range []protocol.BlockState{protocol.BlockCommitted, protocol.BlockCompleted} {
			r.advanceTime(15 * time.Second)
			r.nsMu.RLock()
			b, _ := r.ns.Block(lb.ID)
			r.nsMu.RUnlock()
			require.Equal(t, want, b.State)
			if want == protocol.BlockCommitted {
				r.reportFinalizedReplicas(lb, 10)
			}
		}
		require.EqualValues(t, 1, r.BlockStats().Blocks.Safe)
	})
}

func TestCommittedBlockUnderRecoveryIsNotCompleted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		lb.Length = 10
		next := r.addBlock("/f", "w", &lb.Block)
		require.NoError(t, r.AbandonBlock(ctx, asUser("root"), next.Block, "/f", "w", 0))
		r.advanceTime(20 * time.Second)
		require.False(t, r.recoverLease())
		r.reportFinalizedReplicas(lb, 10)
		r.advanceTime(time.Minute)
		require.False(t, r.recoverLease(), "the recovery may still change the generation stamps")
	})
}

func TestNoRecoveryStartsUnlessTheWriterIsFenced(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWrite(-1)
		file := r.stat("/f").ID
		r.nsMu.RLock()
		plan, err := r.leases.planLeaseReleaseLocked(file)
		r.nsMu.RUnlock()
		require.NoError(t, err)
		plan.(*op.BeginRecovery).OldHolder = "the previous writer"
		_, err = r.leases.executeLeaseRelease(ctx, file, "w", plan)
		require.Error(t, err)
		r.advanceTime(5 * time.Second)
		require.Zero(t, r.countCommands(protocol.CmdRecover))
	})
}

func TestRecoveryCommandLeavesOutStaleMembers(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		r.nodes = r.nodes[:2]
		r.advanceTime(40 * time.Second)
		require.False(t, r.recoverLease())
		_, cmd := r.findRecoveryCommand(lb.ID)
		require.Len(t, cmd.Targets, 2)
		require.Equal(t, 1, cmd.Members.Stale)
	})
}

func TestRecoveryAsksTheDataNodesOfTheLastPipeline(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb, d := r.beginWrite(-1), r.nodes[0]
		_, err := r.SetReplication(ctx, asUser("root"), "/f", 2) // allows a pipeline of one
		require.NoError(t, err)
		updated, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
		require.NoError(t, err)
		require.NoError(t, r.UpdatePipeline(ctx, asUser("root"), &protocol.UpdatePipelineRequest{
			Holder: "w", Old: lb.Block, New: updated.Block,
			Nodes: []dfs.DataNodeID{d.id}, Storages: []string{d.disk.UUID},
		}))
		require.False(t, r.recoverLease())
		primary, cmd := r.findRecoveryCommand(lb.ID)
		require.Same(t, d, primary)
		require.Len(t, cmd.Targets, 1)
		_, err = r.UpdateBlockForPipeline(ctx, asUser("root"), updated.Block, "w")
		require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err))
	})
}

func TestOpenBlockGroupIsDroppedOnlyIfNoDataNodeCanCompleteIt(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		require.NoError(t, r.SetECPolicy(ctx, asUser("root"), "/", ""))
		r.createFile("root", "/f", "w")
		r.addBlock("/f", "w", nil)
		r.restart()
		for _, d := range r.nodes {
			require.False(t, r.recoverLease())
			d.sendBlockReport()
		}
		require.True(t, r.recoverLease())
		require.Zero(t, r.NamespaceCounts().Blocks)
	}, func(c *Config) { c.Files.Erasure.Default = "XOR-2-1-1024k" })
}

func TestRecoveredBlockGroupIsDroppedOnlyIfEmpty(t *testing.T) {
	for length, blocks := range map[int64]int64{0: 0, 2 << 20: 1} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			require.NoError(t, r.SetECPolicy(ctx, asUser("root"), "/", ""))
			r.createFile("root", "/f", "w")
			lb := r.addBlock("/f", "w", nil)
			require.False(t, r.recoverLease())
			_, cmd := r.findRecoveryCommand(lb.ID)
			for i, target := range cmd.Targets[:2] {
				b := dfs.Block{ID: lb.ID + dfs.BlockID(i), GenStamp: cmd.RecoveryID, Length: length / 2}
				r.dataNode(target.Node.UUID).sendIncrementalReport(protocol.EventReceived, b)
			}
			cmd.Targets[2] = protocol.Target{} // it has missed the recovery
			require.NoError(t, r.CommitBlockSync(ctx, &control.CommitSyncRequest{
				PoolID: lb.PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID,
				NewLength: length, Close: true, Targets: cmd.Targets,
			}))
			require.True(t, r.recoverLease())
			require.Equal(t, length, r.stat("/f").Length)
			require.Equal(t, blocks, r.NamespaceCounts().Blocks)
			r.advanceTime(10 * time.Second)
			require.EqualValues(t, blocks, r.countCommands(protocol.CmdReconstruct))
		}, func(c *Config) { c.Files.Erasure.Default = "XOR-2-1-1024k" })
	}
}

// raceEdits starts second once the edit of first is proposed, but before it is applied. It returns
// their errors. The name directories must be on faults.
func raceEdits(faults *faultfs.FS, first, second func() error) (firstErr, secondErr error) {
	resume := make(chan struct{})
	faults.SetHook(faultfs.FailOn(nil, func(op faultfs.Op) bool {
		if op.IsMutation() {
			<-resume
		}
		return false
	}))
	var calls sync.WaitGroup
	calls.Go(func() { firstErr = first() })
	synctest.Wait()
	calls.Go(func() { secondErr = second() })
	synctest.Wait()
	close(resume)
	calls.Wait()
	return firstErr, secondErr
}

func (tc *testCluster) requestLeaseRecovery() error {
	_, err := tc.RecoverLease(ctx, asUser("root"), "/f", "other")
	return err
}

func TestFencedWriterGetsNoGenStampAboveTheRecoveryID(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		recoveryErr, writerErr := raceEdits(faults, r.requestLeaseRecovery, func() error {
			_, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
			return err
		})
		require.NoError(t, recoveryErr)
		requireErrorKind(t, writerErr, dfs.LeaseExpired, "Lease mismatch")
	}, func(c *Config) { c.FS = faults })
}

func TestConcurrentLeaseRecoveriesBothSucceed(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWrite(-1)
		firstErr, secondErr := raceEdits(faults, r.requestLeaseRecovery, r.requestLeaseRecovery)
		require.NoError(t, firstErr)
		require.NoError(t, secondErr)
	}, func(c *Config) { c.FS = faults })
}

// The file is replaced while another client takes its lease. The path exists all the time.
func TestLeaseRecoveryOfReplacedFileResolvesPathAgain(t *testing.T) {
	for _, isAppend := range []bool{false, true} {
		faults := faultfs.New(vfs.NewMem())
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.beginWrite(-1)
			time.Sleep(2 * time.Minute) // the lease passes its soft limit
			overwrite := func() error {
				req := newCreateRequest("/f", "next")
				req.Flags |= protocol.CreateFlagOverwrite
				_, err := r.Create(ctx, asUser("root"), req)
				return err
			}
			createErr, err := raceEdits(faults, overwrite, func() error {
				if !isAppend {
					return r.requestLeaseRecovery()
				}
				_, _, err := r.Append(ctx, asUser("root"), "/f", "other", 0)
				return err
			})
			require.NoError(t, createErr)
			if isAppend {
				requireErrorKind(t, err, dfs.BeingCreated, "owned by next")
			} else {
				require.NoError(t, err)
			}
		}, func(c *Config) { c.FS = faults })
	}
}

// The NameNode plans these edits from a state that may have changed when they are applied.
func TestOvertakenEditsOfLeaseManagerAreRejected(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b, file := r.beginWrite(-1).Block, r.stat("/f").ID
		b.Length = 100
		_, err := r.Propose(ctx, &op.Close{File: file, Last: b})
		requireErrorKind(t, err, dfs.Conflict, "is being written")

		_, err = r.Propose(ctx, &op.UpdateBlocks{File: file, Holder: "w", Action: op.BlockCommit, Block: b})
		require.NoError(t, err)
		_, err = r.Propose(ctx, &op.BeginRecovery{File: file, OldHolder: "w"})
		require.NoError(t, err)
		_, err = r.Propose(ctx, &op.UpdateBlocks{File: file, Action: op.BlockComplete, Block: b})
		requireErrorKind(t, err, dfs.Conflict, "is under recovery")
	})
}

// Lease recovery would find no replica of that length, and close the file with a missing block.
func TestDelayedFsyncDoesNotSetTheLengthOfTheNextBlock(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		call := func(number int32) *protocol.Caller {
			return &protocol.Caller{User: "root", ID: protocol.CallID{Client: [16]byte{1}, Call: number}}
		}
		first := r.beginWrite(-1).Block
		first.Length = 100
		req := &protocol.AddBlockRequest{Path: "/f", Holder: "w", Previous: &first}
		_, err := r.AddBlock(ctx, call(0), req) // the call numbers have just wrapped around
		require.NoError(t, err)
		require.NoError(t, r.Fsync(ctx, call(math.MaxInt32), "/f", "w", 90, 0))
		require.EqualValues(t, 100, r.stat("/f").Length)
		require.NoError(t, r.Fsync(ctx, call(1), "/f", "w", 10, 0))
		require.EqualValues(t, 110, r.stat("/f").Length)
	})
}

// commitLastBlock creates /f with one committed block of ten bytes, which no DataNode has reported.
func (tc *testCluster) commitLastBlock() *dfs.LocatedBlock {
	tc.createFile("root", "/f", "w")
	lb := tc.addBlock("/f", "w", nil)
	lb.Length = 10
	next := tc.addBlock("/f", "w", &lb.Block)
	require.NoError(tc.t, tc.AbandonBlock(ctx, asUser("root"), next.Block, "/f", "w", 0))
	return lb
}

func (tc *testCluster) lookupBlock(id dfs.BlockID) (b op.BlockInfo) {
	tc.readNamespace(func(ns *namespace.State) { b, _ = ns.Block(id) })
	return b
}

// findRecoveryID returns the ID of the latest recovery of /f in the edit log.
func (tc *testCluster) findRecoveryID() dfs.GenStamp {
	var open namespace.OpenFile
	file := tc.stat("/f").ID
	tc.readNamespace(func(ns *namespace.State) { open, _ = ns.LookupOpenFile(file) })
	return open.RecoveryID
}

// forceLeaseRecovery is like recoverLease, but gives up on the DataNodes that do not respond.
func (tc *testCluster) forceLeaseRecovery(path string) bool {
	_, err := tc.ForceLeaseRecovery(ctx, asUser("root"), path)
	require.NoError(tc.t, err)
	synctest.Wait() // the lease monitor may have taken the recovery over
	closed, err := tc.IsFileClosed(asUser("root"), path)
	require.NoError(tc.t, err)
	tc.sendHeartbeats()
	return closed
}

// newCommitRequest returns the result of the recovery cmd, in which all targets have taken part.
func (tc *testCluster) newCommitRequest(cmd protocol.Command, length int64) *control.CommitSyncRequest {
	return &control.CommitSyncRequest{
		PoolID: tc.ClusterInfo().PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID, NewLength: length, Close: true, Targets: cmd.Targets,
	}
}

func TestCommittedLastBlockIsRecoveredOnlyToFinalizeItsReplicas(t *testing.T) {
	type events = []protocol.EventKind
	for name, c := range map[string]struct {
		reports         events
		waits, recovers bool
	}{
		"one is finalized":  {events{protocol.EventReceiving, protocol.EventReceived}, false, false},
		"none is finalized": {events{protocol.EventReceiving}, true, true},
		"none is reported":  {nil, true, false},
	} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			lb := r.commitLastBlock()
			for i, kind := range c.reports {
				r.nodes[i].sendIncrementalReport(kind, lb.Block)
			}
			require.Equal(t, !c.waits, r.recoverLease(), name)
			r.advanceTime(9 * time.Second)
			require.Equal(t, !c.waits, r.recoverLease(), name)
			require.Zero(t, r.findRecoveryID(), name)
			r.advanceTime(time.Second)
			require.Equal(t, !c.recovers, r.recoverLease(), name)
			require.Equal(t, c.recovers, r.countCommands(protocol.CmdRecover) > 0, name)
			require.EqualValues(t, 10, r.stat("/f").Length, name)
		})
	}
}

func TestRecoveryWaitsForTheReplicasOfThePenultimateBlock(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		first := r.beginWrite(-1)
		first.Length = 10
		r.addBlock("/f", "w", &first.Block)
		require.False(t, r.recoverLease())
		require.Zero(t, r.findRecoveryID())
		r.advanceTime(10 * time.Second)
		require.False(t, r.recoverLease())
		require.NotZero(t, r.countCommands(protocol.CmdRecover))

		r.reportFinalizedReplicas(first, 10)
		r.advanceTime(5 * time.Second)
		require.Equal(t, protocol.BlockCompleted, r.lookupBlock(first.ID).State, "only the last block is under recovery")
	})
}

func TestCommittedLastBlockIsCompletedLateAndNotInSafeMode(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.commitLastBlock()
		r.restart()
		r.reportFinalizedReplicas(lb, 10)
		r.advanceTime(9 * time.Second)
		require.True(t, r.setSafeMode(dfs.SafeModeEnter))
		r.advanceTime(10 * time.Second)
		require.Equal(t, protocol.BlockCommitted, r.lookupBlock(lb.ID).State)
		require.False(t, r.setSafeMode(dfs.SafeModeLeave))
		r.advanceTime(5 * time.Second)
		require.Equal(t, protocol.BlockCompleted, r.lookupBlock(lb.ID).State)
		require.True(t, r.recoverLease())
	})
}

func TestRecoveryThatWaitsForAMemberLogsNoFurtherEdits(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWrite(-1)
		r.restart()
		require.False(t, r.recoverLease())
		first := r.findRecoveryID()
		r.advanceTime(time.Minute)
		require.False(t, r.recoverLease())
		require.Equal(t, first, r.findRecoveryID())
	})
}

func TestRecoveryGoesToAnotherMemberIfTheWitnessTakesNoCommand(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		witness := r.nodes[2]
		r.nodes = r.nodes[:2]
		for _, d := range r.nodes {
			d.sendBlockReportInState(dfs.ReplicaRWR, lb.Block)
		}
		require.False(t, r.recoverLease())
		require.Zero(t, r.countCommands(protocol.CmdRecover))

		r.advanceTime(15 * time.Second) // the witness is not stale yet
		primary, cmd := r.findRecoveryCommand(lb.ID)
		require.NotNil(t, primary)
		isWitness := func(target protocol.Target) bool { return target.Node.UUID == witness.id.UUID }
		require.True(t, slices.ContainsFunc(cmd.Targets, isWitness))
		require.Zero(t, cmd.Overdue)
	})
}

func TestRecoveryBacksOffUnlessItsWitnessBecomesStale(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		for _, d := range r.nodes[:2] {
			d.sendBlockReportInState(dfs.ReplicaRWR, lb.Block)
		}
		require.False(t, r.recoverLease())
		r.advanceTime(200 * time.Second)
		last := r.findRecoveryID()
		r.advanceTime(50 * time.Second)
		require.Equal(t, last, r.findRecoveryID())

		r.nodes = r.nodes[:2]
		r.advanceTime(45 * time.Second)
		require.Equal(t, last+1, r.findRecoveryID())
	})
}

func TestOvertakenRecoveryIsNotScheduled(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWrite(-1)
		synctest.Wait()
		file := r.stat("/f").ID
		first, err := r.Propose(ctx, &op.BeginRecovery{File: file, OldHolder: "w"})
		require.NoError(t, err)
		_, err = r.Propose(ctx, &op.BeginRecovery{File: file, OldHolder: recoveryHolder})
		require.NoError(t, err)
		_, err = r.leases.continueLeaseRecovery(ctx, file, first.(dfs.GenStamp))
		require.NoError(t, err)
		r.sendHeartbeats()
		require.Zero(t, r.countCommands(protocol.CmdRecover))
	})
}

func TestResultOfSupersededRecoveryChangesNoLocations(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		file := r.createFile("root", "/f", "w").ID
		lb := r.addBlock("/f", "w", nil)
		require.False(t, r.recoverLease())
		_, cmd := r.findRecoveryCommand(lb.ID)
		_, err := r.Propose(ctx, &op.BeginRecovery{File: file, OldHolder: recoveryHolder})
		require.NoError(t, err)
		cmd.Targets = cmd.Targets[:1]
		require.Error(t, r.CommitBlockSync(ctx, r.newCommitRequest(cmd, 10)))
		require.Len(t, r.blocks.ExpectedLocations(lb.ID), 3)
	})
}

func TestLeaseRecoveryThatLosesToTheWritersCloseSucceeds(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.reportFinalizedReplicas(r.beginWrite(-1), 10)
		var closed bool
		writerErr, recoveryErr := raceEdits(faults, func() error {
			_, err := r.Complete(ctx, asUser("root"), "/f", "w", &b, 0)
			return err
		}, func() (err error) {
			closed, err = r.RecoverLease(ctx, asUser("root"), "/f", "other")
			return err
		})
		require.NoError(t, writerErr)
		require.NoError(t, recoveryErr)
		require.True(t, closed)
	}, func(c *Config) { c.FS = faults })
}

func TestRecoveryOfDeletedBlockCanOnlyDeleteIt(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		req := r.newCommitRequest(protocol.Command{Block: dfs.Block{ID: dfs.FirstBlockID}, RecoveryID: 2000}, 10)
		require.ErrorContains(t, r.CommitBlockSync(ctx, req), "is unknown")
		req.Delete = true
		require.NoError(t, r.CommitBlockSync(ctx, req))
	})
}

func TestRequestToDeleteABlockWhileMembersAreAbsent(t *testing.T) {
	for name, c := range map[string]struct {
		synced            int64
		giveUp, isRefused bool
	}{
		"an empty block": {0, false, false},
		"a synced block": {1, false, true},
		"given up":       {1, true, false},
	} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			lb := r.beginWrite(c.synced)
			r.restart()
			r.nodes[0].sendIncrementalReport(protocol.EventReceiving, lb.Block)
			require.False(t, r.recoverLease())
			if c.giveUp {
				require.False(t, r.forceLeaseRecovery("/f"))
			}
			_, cmd := r.findRecoveryCommand(lb.ID)
			req := r.newCommitRequest(cmd, c.synced)
			req.Delete = true
			require.Equal(t, c.isRefused, r.CommitBlockSync(ctx, req) != nil, name)
			require.Equal(t, c.synced, r.stat("/f").Length, name)
			require.Equal(t, c.synced, r.NamespaceCounts().Blocks, name)
		})
	}
}

// The block reports show a witness, but the primary DataNode may find none.
func TestLengthIsUnprovenOnlyIfThePrimarySaysSoAndAMemberIsMissing(t *testing.T) {
	for _, c := range []struct {
		unproven     bool
		missed, want int
	}{{true, 0, 0}, {true, 1, 1}, {false, 1, 0}} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			lb := r.beginWrite(-1)
			require.False(t, r.recoverLease())
			_, cmd := r.findRecoveryCommand(lb.ID)
			req := r.newCommitRequest(cmd, 10)
			req.Unproven, req.Targets = c.unproven, cmd.Targets[c.missed:]
			require.NoError(t, r.CommitBlockSync(ctx, req))
			require.ElementsMatch(t, req.Targets, r.blocks.ExpectedLocations(lb.ID), "their reports are awaited")
			unproven, err := r.ListUnprovenBlocks(asUser("root"), "/f")
			require.NoError(t, err)
			require.Len(t, unproven, c.want)
			for _, b := range unproven {
				require.Equal(t, []string{cmd.Targets[0].Node.TransferAddr()}, b.Awaited)
			}
		})
	}
}

// An imported file has no pipeline in the edit log.
func TestGivingUpOnAnUnknownPipelineLeavesTheLengthUnproven(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		_, err := r.Propose(ctx, &op.AddBlock{File: r.createFile("root", "/f", "w").ID, Holder: "w"})
		require.NoError(t, err)
		require.False(t, r.recoverLease())
		require.True(t, r.forceLeaseRecovery("/f"))
		require.Contains(t, r.findUnprovenRemedy(), "resolveLength")
	})
}

// A truncate schedules its recovery after its edit, so the retry of that recovery can overtake it.
func TestDelayedTruncateDoesNotDisturbAnAppend(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.writeFile("/f", 100)[0]
		_, err := r.Truncate(ctx, asUser("root"), "/f", 30, "t")
		require.NoError(t, err)
		r.sendHeartbeats()
		_, cmd := r.findRecoveryCommand(b.ID)
		require.NoError(t, r.commitBlockRecovery(cmd, 30))
		_, _, err = r.Append(ctx, asUser("root"), "/f", "w", 0)
		require.NoError(t, err)

		r.leases.scheduleTruncateRecovery(&op.TruncateResult{File: r.stat("/f").ID, Last: b, GenStamp: cmd.RecoveryID, NewLength: 30})
		r.sendHeartbeats()
		require.Equal(t, 1, r.countCommands(protocol.CmdRecover))
	})
}

// interruptedLeaseHost calls interrupt after the first edit that the leaseManager proposes.
type interruptedLeaseHost struct {
	leaseHost
	once      sync.Once
	interrupt func()
}

func (h *interruptedLeaseHost) Propose(ctx context.Context, o op.Op) (any, error) {
	defer h.once.Do(h.interrupt)
	return h.leaseHost.Propose(ctx, o)
}

// The lease monitor lists a holder's files once, and then logs an edit for each.
func TestLeaseMonitorSparesAFileThatWasReopenedMeanwhile(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		files := map[string]dfs.InodeID{}
		for _, path := range []string{"/a", "/b"} {
			files[path] = r.createFile("root", path, "expired").ID
		}
		synctest.Wait()
		r.leases.host = &interruptedLeaseHost{leaseHost: r.leases.host, interrupt: func() {
			for path, id := range files {
				_, err := r.Propose(ctx, &op.Close{File: id})
				require.NoError(t, err)
				_, _, err = r.Append(ctx, asUser("root"), path, "next", 0)
				require.NoError(t, err)
			}
		}}
		r.leases.releaseLeasesOfHolder(ctx, "expired")
		r.readNamespace(func(ns *namespace.State) { require.Equal(t, 2, ns.LeaseCount("next")) })
	})
}

func TestOperatorCanGiveUpOnAnOpenBlockGroup(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		require.NoError(t, r.SetECPolicy(ctx, asUser("root"), "/", ""))
		r.createFile("root", "/f", "w")
		r.addBlock("/f", "w", nil)
		r.restart()
		require.False(t, r.recoverLease())
		require.True(t, r.forceLeaseRecovery("/f"))
	}, func(c *Config) { c.Files.Erasure.Default = "XOR-2-1-1024k" })
}

// The operator's decision concerned a block that needed no recovery after all.
func TestGivingUpDoesNotApplyOnceTheBlockIsReopened(t *testing.T) {
	for name, reopen := range map[string]func(*testCluster) error{
		"append": func(r *testCluster) error {
			_, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
			return err
		},
		"truncate": func(r *testCluster) error {
			_, err := r.Truncate(ctx, asUser("root"), "/f", 5, "w")
			return err
		},
	} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			lb := r.commitLastBlock()
			require.False(t, r.forceLeaseRecovery("/f"))
			r.reportFinalizedReplicas(lb, 10)
			closed, err := r.Complete(ctx, asUser("root"), "/f", "w", &lb.Block, 0)
			require.NoError(t, err)
			require.True(t, closed)
			require.NoError(t, reopen(r))
			r.nodes = nil
			r.advanceTime(time.Minute)
			require.False(t, r.recoverLease(), name)
		})
	}
}

func TestHadoopDataNodeReportsATruncatedCopyUnderTheIDOfItsSource(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		source := r.writeFile("/d/f", 100)[0]
		r.mustCreateSnapshot("/d", "s")
		_, err := r.Truncate(ctx, asUser("root"), "/d/f", 30, "t")
		require.NoError(t, err)
		r.sendHeartbeats()
		require.EqualValues(t, 100, r.stat("/d/f").Length)
		_, cmd := r.findRecoveryCommand(source.ID + 1)
		cmd.Block = source
		require.NoError(t, r.CommitBlockSync(ctx, r.newCommitRequest(cmd, 30)))
		require.EqualValues(t, 30, r.stat("/d/f").Length)
		require.Equal(t, source, r.lookupBlock(source.ID).Block)
	})
}
