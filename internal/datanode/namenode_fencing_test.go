package datanode

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// startDataNodeWithStandby starts a DataNode that has seen no active NameNode.
func startDataNodeWithStandby(t *testing.T, fs vfs.FS) *testDataNode {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	nn.updateStateAndWakeWaiters(func() { nn.standby = true })
	return startTestDataNode(t, newTestDataNodeConfig(fs, nn.addr))
}

// newManualSession returns an active NameNode, and a session with it whose steps the test runs.
func newManualSession(t *testing.T, n *testDataNode, epoch uint64) (*fakeNameNode, *session) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	nn.updateStateAndWakeWaiters(func() { nn.epoch = epoch })
	s := newSession(n.DataNode, nn.addr)
	t.Cleanup(func() { require.NoError(t, s.nn.Close()) })
	return nn, s
}

// obeysDeletion reports whether n deletes a replica when nn's next heartbeat response says so.
func obeysDeletion(t *testing.T, n *testDataNode, nn *fakeNameNode, s *session) bool {
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(10, 1), []*testDataNode{n})
	sendQueuedReports(t, s)
	cmd := protocol.Command{Kind: protocol.CmdInvalidate, PoolID: testCluster.PoolID, Blocks: []dfs.Block{b}}
	nn.queueCommand(n.ID().UUID, cmd)
	s.sendHeartbeat(t.Context(), false)
	require.NoError(t, n.state.deletions.waitIdle(t.Context()))
	_, exists := findReplica(n.state.store, b.ID)
	return !exists
}

func TestOldNameNodeStaysFencedAfterPowerFailure(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	nn, older := newManualSession(t, n, 5)
	require.NoError(t, older.register(t.Context()))
	require.True(t, obeysDeletion(t, n, nn, older))
	_, newer := newManualSession(t, n, 6)
	require.NoError(t, newer.register(t.Context()))
	require.False(t, obeysDeletion(t, n, nn, older))
	require.False(t, older.isRegistered())

	_, older = newManualSession(t, n.cloneAfterPowerFailure(t), 5)
	require.Equal(t, dfs.Fenced, dfs.ErrorKind(older.register(t.Context())))
}

func TestNameNodeIsNotObeyedUntilItsEpochIsDurable(t *testing.T) {
	faults := faultfs.New(newMemFS())
	n := startDataNodeWithStandby(t, faults)
	nn, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))

	isWatermark := func(op faultfs.Op) bool { return strings.Contains(op.Name, "served") }
	faults.SetHook(faultfs.FailOn(syscall.ENOSPC, isWatermark))
	nn.updateStateAndWakeWaiters(func() { nn.epoch = 6 })
	require.False(t, obeysDeletion(t, n, nn, s))
	require.ErrorIs(t, s.register(t.Context()), syscall.ENOSPC)

	faults.SetHook(nil)
	require.NoError(t, s.register(t.Context()))
	require.True(t, obeysDeletion(t, n, nn, s))
}

func TestDataNodeThatCannotStoreTheEpochRegistersOncePerSecond(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		n, disks := startNodeWithFaultyDisks(t, nn)
		isWatermark := func(op faultfs.Op) bool { return strings.Contains(op.Name, "served") }
		disks.SetHook(faultfs.FailOn(syscall.EIO, isWatermark))
		nn.updateStateAndWakeWaiters(func() { nn.epoch += 10 })

		uuid := n.ID().UUID
		nn.waitUntil(t, "a failed registration", func() bool { return nn.registered[uuid] >= 2 })
		began := time.Now()
		nn.waitUntil(t, "three more", func() bool { return nn.registered[uuid] >= 5 })
		require.GreaterOrEqual(t, time.Since(began), 3*time.Second)
	})
}

// The transaction ID tells a NameNode whether it has lost the end of its edit log.
func TestRegistrationReportsHighestTxIDAfterRestart(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	for _, seen := range []control.HeartbeatReply{
		{Epoch: 5, TxID: 100}, {Epoch: 6, TxID: 120}, {Epoch: 6, TxID: 110},
	} {
		nn, s := newManualSession(t, n, seen.Epoch)
		nn.updateStateAndWakeWaiters(func() { nn.txID = seen.TxID })
		require.NoError(t, s.register(t.Context()))
		s.sendHeartbeat(t.Context(), false)
	}
	nn, s := newManualSession(t, n.restart(t), 7)
	for _, served := range []uint64{6, 7} {
		require.NoError(t, s.register(t.Context()))
		var got control.RegisterRequest
		nn.updateStateAndWakeWaiters(func() { got = nn.lastRegistration })
		require.Equal(t, served, got.ServedEpoch)
		require.EqualValues(t, 6, got.TxIDEpoch)
		require.EqualValues(t, 120, got.TxID)
	}
}

func TestDataNodeIsNotSettledUntilItsReportsAreAcknowledged(t *testing.T) {
	nn, s := newManualSession(t, startDataNodeWithStandby(t, newMemFS()), 5)
	var settledInFlight atomic.Uint64
	nn.updateStateAndWakeWaiters(func() {
		nn.onReport = func() { settledInFlight.Or(s.epochIfOldCommandsDone()) }
	})
	sendReport := func(response error) {
		t.Helper()
		nn.updateStateAndWakeWaiters(func() { nn.incrementalErr = response })
		require.Zero(t, s.epochIfOldCommandsDone(), "a report is queued")
		_, err := s.sendNextReport(t.Context(), time.NewTimer(time.Hour))
		require.Equal(t, response == nil, err == nil, err)
		require.Zero(t, settledInFlight.Load(), "a report is in flight")
	}
	require.NoError(t, s.register(t.Context()))
	sendReport(nil)
	require.EqualValues(t, 5, s.epochIfOldCommandsDone())

	s.queueIncrementalReport(protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: newBlockWithUniqueID()})
	sendReport(errors.New("injected error"))
	sendReport(nil)
	require.EqualValues(t, 5, s.epochIfOldCommandsDone())
	s.unregister()
	require.Zero(t, s.epochIfOldCommandsDone())
}

func TestRegistrationSavesEpochWithHighestTxID(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	nn, s := newManualSession(t, n, 5)
	requireSaved := func(want blockstore.Watermark) {
		t.Helper()
		n.state.fence.saveSlot <- struct{}{} // wait for a save in the background
		<-n.state.fence.saveSlot
		saved, err := n.state.store.Watermark()
		require.NoError(t, err)
		require.Equal(t, want, saved)
	}
	nn.updateStateAndWakeWaiters(func() { nn.txID = 100 })
	require.NoError(t, s.register(t.Context()))
	requireSaved(blockstore.Watermark{Epoch: 5})
	n.state.fence.savedAt = time.Now().Add(-txIDSaveInterval)
	s.sendHeartbeat(t.Context(), false)
	requireSaved(blockstore.Watermark{Epoch: 5, TxIDEpoch: 5, TxID: 100})
	for _, epoch := range []uint64{7, 6, 0} {
		require.NoError(t, n.fenceOlderNameNodes(epoch))
		requireSaved(blockstore.Watermark{Epoch: 7, TxIDEpoch: 5, TxID: 100})
	}
}

func TestFirstHeartbeatToANewLeaderCarriesTheOldWatermark(t *testing.T) {
	nn, s := newManualSession(t, startDataNodeWithStandby(t, newMemFS()), 5)
	require.NoError(t, s.register(t.Context()))
	nn.updateStateAndWakeWaiters(func() { nn.txID = 100 })
	s.sendHeartbeat(t.Context(), false)
	nn.updateStateAndWakeWaiters(func() { nn.epoch, nn.txID = 6, 200 })
	s.sendHeartbeat(t.Context(), false)
	var got control.HeartbeatRequest
	nn.updateStateAndWakeWaiters(func() { got = nn.lastHeartbeat })
	require.EqualValues(t, 5, got.TxIDEpoch)
	require.EqualValues(t, 100, got.TxID)
}

func TestNameNodeThatStepsDownIsNotObeyed(t *testing.T) {
	for _, epoch := range []uint64{0, 5} {
		n := startDataNodeWithStandby(t, newMemFS())
		nn, s := newManualSession(t, n, epoch)
		require.NoError(t, s.register(t.Context()))
		require.True(t, obeysDeletion(t, n, nn, s))
		nn.updateStateAndWakeWaiters(func() { nn.standby, nn.epoch, nn.txID = true, 9, 100 })
		require.False(t, obeysDeletion(t, n, nn, s))
		require.Zero(t, s.epochIfNameNodeActive())
		want := blockstore.Watermark{Epoch: epoch, TxIDEpoch: epoch}
		require.Equal(t, want, n.state.fence.latestEpochAndTxID())
	}
}

func TestResponseInFlightDuringFailoverIsNotObeyed(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	_, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))
	require.NoError(t, n.fenceOlderNameNodes(6))
	for _, kind := range []protocol.CommandKind{protocol.CmdInvalidate, protocol.CmdRecover, protocol.CmdTransfer} {
		s.processCommands([]protocol.Command{{Kind: kind}}, true)
	}
	require.Zero(t, n.counters.Commands.Load())
	for _, epoch := range []uint64{0, 5} {
		err := s.recordNameNodeEpoch(&control.HeartbeatReply{Active: true, Epoch: epoch, TxID: 9})
		require.Equal(t, dfs.Fenced, dfs.ErrorKind(err))
	}
	require.Zero(t, n.state.fence.latestEpochAndTxID().TxID)
}

func TestDataNodeIsNotSettledWhileAnOldDeletionRuns(t *testing.T) {
	faults := faultfs.New(newMemFS())
	n := startDataNodeWithStandby(t, faults)
	_, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))
	sendQueuedReports(t, s)
	b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), []byte{1})
	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	started := make(chan struct{}, 1)
	faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
		if op.Kind == faultfs.Remove && strings.Contains(op.Name, "blk_") {
			signalWithoutBlocking(started)
			fault.Stall = stalled.Done()
		}
		return fault
	})
	s.processCommands([]protocol.Command{newInvalidateCommand(b)}, true)
	require.False(t, n.state.deletions.isIdle())
	<-started
	require.NoError(t, n.fenceOlderNameNodes(5))
	require.EqualValues(t, 5, s.epochIfOldCommandsDone())
	for _, epoch := range []uint64{6, 7} {
		require.NoError(t, n.fenceOlderNameNodes(epoch))
		end := n.state.deletions.beginCommand()
		require.Zero(t, s.epochIfOldCommandsDone())
		end()
		require.Zero(t, s.epochIfOldCommandsDone())
	}
	resume()
	require.NoError(t, n.state.deletions.waitIdle(t.Context()))
	require.EqualValues(t, 7, s.epochIfOldCommandsDone())
}

func TestWaitForDeletionsOutlastsAllOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var deletions deletionTracker
		for range 2 {
			start := time.Now()
			time.AfterFunc(time.Second, deletions.beginCommand())
			deletions.recordNameNodeFailover()
			time.AfterFunc(time.Minute, deletions.beginCommand())
			require.NoError(t, deletions.waitIdle(t.Context()))
			require.Equal(t, time.Minute, time.Since(start))
		}
	})
}

func TestPromotedStandbyIsObeyedWithoutRegistration(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	require.NoError(t, n.fenceOlderNameNodes(5))
	nn, s := newManualSession(t, n, 0)
	require.NoError(t, s.register(t.Context()))
	nn.updateStateAndWakeWaiters(func() { nn.epoch = 6 })
	require.True(t, obeysDeletion(t, n, nn, s))
}

// Another cluster's NameNode has taken over the address, with an older or a newer epoch.
func TestHeartbeatOfAnotherClusterChangesNothing(t *testing.T) {
	for _, foreignEpoch := range []uint64{4, 6} {
		n := startDataNodeWithStandby(t, newMemFS())
		nn, s := newManualSession(t, n, 5)
		require.NoError(t, s.register(t.Context()))
		nn.updateStateAndWakeWaiters(func() {
			nn.cluster.ClusterID, nn.epoch = "CID-other", foreignEpoch
			clear(nn.registered)
		})
		s.sendHeartbeat(t.Context(), false)
		require.False(t, s.outageLogged, "the first message must be the one about the cluster")
		require.EqualValues(t, 5, n.state.fence.latestEpochAndTxID().Epoch)
		require.False(t, s.isRegistered())
		require.ErrorContains(t, s.register(t.Context()), "belongs to cluster CID-other")
	}
}

func TestEpochThatWaitsForTheDiskDoesNotReplaceANewerOne(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		n := startDataNodeWithStandby(t, newMemFS())
		n.state.fence.saveSlot <- struct{}{} // a save is running
		errs := make(chan error, 2)
		for _, epoch := range []uint64{7, 6} {
			go func() { errs <- n.fenceOlderNameNodes(epoch) }()
			synctest.Wait()
		}
		<-n.state.fence.saveSlot
		require.NoError(t, errors.Join(<-errs, <-errs))
		require.True(t, n.state.fence.isFenced(6))
	})
}
