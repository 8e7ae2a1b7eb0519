package datanode

import (
	"slices"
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
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

// startNodeWithFaultyDisks starts a DataNode on a file system with fault injection.
func startNodeWithFaultyDisks(t *testing.T, nn *fakeNameNode) (*testDataNode, *faultfs.FS) {
	disks := faultfs.New(vfs.NewMem())
	return startTestDataNode(t, newTestDataNodeConfig(disks, nn.addr)), disks
}

// disableWAL makes the DataNodes that start from now on sync each replica's own files, so that a
// single failed sync fails the write.
func (nn *fakeNameNode) disableWAL() {
	nn.updateStateAndWakeWaiters(func() { nn.upgrade = &control.UpgradeStatus{StartTime: 1, Imported: true} })
}

func TestWriteIsNotAckedIfNeitherWALNorFilesCanBeSynced(t *testing.T) {
	for _, h := range []datatransfer.Header{{Sync: true}, {Last: true}} {
		nn, _ := startCluster(t, 0)
		n, disks := startNodeWithFaultyDisks(t, nn)
		disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			holdsData := strings.Contains(op.Name, "/wal_") || strings.Contains(op.Name, "/blk_")
			return op.Kind == faultfs.Sync && holdsData
		}))
		nodes := []*testDataNode{n}
		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
		p := openPipeline(t, q, nodes)
		p.sendAndAwaitAck(randomBytes(1024, 1))
		p.sendPacket(nil, h)
		var ack datatransfer.Ack
		require.False(t, p.c.ReadAck(&ack) == nil && ack.AllSuccess(), "%+v", h)
	}
}

// A write that must be durable gets no success if the sync fails. This also shows, without a race,
// that the acknowledgement waits for the sync: an earlier one could not know of the failure.
func TestWriteIsNotAckedIfItsSyncFails(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Sync, faultfs.SyncDir} {
		nn, other := startCluster(t, 1)
		nn.disableWAL()
		n, disks := startNodeWithFaultyDisks(t, nn)
		var armed atomic.Bool
		disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.Kind == kind && armed.Swap(false)
		}))
		for _, nodes := range [][]*testDataNode{{n}, {other[0], n}, {n, other[0]}} {
			for _, h := range []datatransfer.Header{{Sync: true}, {Last: true}} {
				q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
				p := openPipeline(t, q, nodes)
				p.sendAndAwaitAck(randomBytes(1024, 1))
				armed.Store(true)
				p.sendPacket(nil, h)
				var ack datatransfer.Ack
				err := p.c.ReadAck(&ack)
				require.False(t, err == nil && ack.AllSuccess(), "%s failed for %+v", kind, h)
				require.False(t, armed.Load(), "no %s for %+v", kind, h)
				// Closing the failed replica syncs it, which would use up the next injected error.
				require.NoError(t, p.c.Close())
				isIdle := func() bool { return n.OpenStreamCount() == 0 }
				require.Eventually(t, isIdle, waitTimeout, time.Millisecond)
			}
		}
	}
}

// A replica is reported as deleted even if removing its files fails. Otherwise the NameNode would
// never place a new replica of that block on this DataNode.
func TestFailedReplicaDeletionIsReported(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n, disks := startNodeWithFaultyDisks(t, nn)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), []*testDataNode{n})
	r, _ := n.state.store.Lookup(b.ID)
	disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool { return op.Kind == faultfs.Remove && strings.Contains(op.Name, "blk_") }))
	nn.waitUntilUpToDate(t, n)
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{b}, NewLength: -1})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventDeleted, Storage: r.Storage, Block: b})
}

// If the source DataNode's disk fails during a replica copy, the source must abort instead of
// waiting for a response, because the target is still waiting for packets.
func TestCopyAbortsWhenSourceDiskFails(t *testing.T) {
	nn, targets := startCluster(t, 1)
	n, disks := startNodeWithFaultyDisks(t, nn)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(2<<20, 1), []*testDataNode{n})
	var pulled atomic.Bool
	disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		pulled.CompareAndSwap(false, op.Kind == faultfs.Read && op.Off >= 1<<20)
		return pulled.Load() && op.Kind != faultfs.Usage && op.Kind != faultfs.Close
	}))
	nn.queueCommand(
		n.ID().UUID,
		protocol.Command{Kind: protocol.CmdTransfer, Block: b, NewLength: -1, Targets: []protocol.Target{targets[0].asCommandTarget()}},
	)
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventNotCopied, Block: b})
}

// If a volume can't return its capacity and is left out of a full block report, its replicas are
// reported once it recovers.
func TestVolumeSkippedInBlockReportIsRetried(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n, disks := startNodeWithFaultyDisks(t, nn)
	volumes := n.Volumes()
	nn.updateStateAndWakeWaiters(func() { clear(nn.replicas) })
	var away atomic.Bool
	away.Store(true)
	disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Usage && op.Name == volumes[0].Dir && away.Swap(false)
	}))
	require.NoError(t, n.sessions[0].sendFullBlockReport(t.Context(), control.BlockReportRequest{UUID: n.ID().UUID, PoolID: testCluster.PoolID}))
	nn.waitUntil(t, "a report of each volume", func() bool { return nn.replicas[volumes[0].Storage] != nil })
}

// A NameNode forgets corrupt replicas when it restarts or declares a DataNode dead, so the DataNode
// reports them again after each full block report.
func TestCorruptionIsReportedAgainAfterFullReport(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	n, b := nodes[0], writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	corruptReplica(t, n.fs, b.ID, 10)
	require.Error(t, n.state.store.Verify(t.Context(), b.ID))
	nn.waitUntil(t, "the damage", func() bool { return len(nn.bad) == 1 })
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdRegister})
	nn.waitUntil(t, "the damage again", func() bool { return len(nn.bad) > 1 && nn.bad[1].Block == b })
}

// A bad block report queued for an unreachable NameNode is dropped if the corrupt replica has been
// replaced meanwhile.
func TestCorruptionOfReplacedReplicaIsNotReported(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	repaired := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	corrupt := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 2), nodes)
	n := nodes[0]
	n.onCorruptReplica(blockstore.CorruptReplica{Block: repaired})
	corruptReplica(t, n.fs, corrupt.ID, 10)
	require.Error(t, n.state.store.Verify(t.Context(), corrupt.ID))
	nn.waitUntil(t, "only the damage that is still there", func() bool { return len(nn.bad) == 1 && nn.bad[0].Block == corrupt })
}

// An incremental block report for an unreachable NameNode does not announce a replica whose volume
// has been removed meanwhile.
func TestVolumeRemovalDropsQueuedReports(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n := startTestDataNode(t, newTestDataNodeConfig(newMemFS(), nn.addr, "127.0.0.1:1"))
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), []*testDataNode{n})
	var down blockreport.Session
	down.Register()
	down.Acknowledge(down.NextReport(), 1)
	r, _ := n.state.store.Lookup(b.ID)
	down.AddEvent(protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: r.Storage, Block: b})
	report := down.NextReport()
	queued := func() bool {
		return slices.ContainsFunc(report.BuildEvents(n.lookupReportedReplica), func(e protocol.ReplicaEvent) bool {
			return e.Kind == protocol.EventReceived && e.Block == b
		})
	}
	require.True(t, queued())
	require.NoError(t, n.SetVolumes([]blockstore.VolumeConfig{{Dir: "/d3"}}))
	require.False(t, queued())
}

func TestSmallBlockAndCopyFailIfTheirDiskFails(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.SyncDir} {
		nn, other := startCluster(t, 1)
		nn.disableWAL()
		startFailingNode := func() *testDataNode {
			n, disks := startNodeWithFaultyDisks(t, nn)
			var written, failed atomic.Bool
			disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
				written.CompareAndSwap(false, op.Kind == faultfs.Write && op.Len == 1024)
				return op.Kind == kind && written.Load() && !failed.Swap(true)
			}))
			return n
		}
		data, nodes := randomBytes(1024, 1), []*testDataNode{startFailingNode()}
		resp, _ := sendSmallBlock(t, dialDataNode(t, nodes[0]), newBlockWithUniqueID(), data, nodes)
		require.Error(t, resp.Err(), kind)

		b := storeFinalizedReplica(t, other[0], newBlockWithUniqueID(), data)
		cmd := protocol.Command{Block: b, Targets: []protocol.Target{startFailingNode().asCommandTarget()}}
		require.Error(t, other[0].transferReplicaToTargets(cmd, nil), kind)
	}
}

// On a fast disk, a sync that wrongly follows its acknowledgement would go unnoticed.
func TestAckAndReportWaitForTheSlowestSync(t *testing.T) {
	for slow := range 2 {
		runOnVirtualTime(t, func(t *testing.T) {
			nn, nodes := startCluster(t, 1)
			disk := faultfs.New(newMemFS())
			n := startTestDataNode(t, newTestDataNodeConfig(disk, nn.addr))
			nodes = slices.Insert(nodes, slow, n)
			b := newBlockWithUniqueID()
			p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
			b.Length = 512
			for i, h := range []datatransfer.Header{{Sync: true}, {Last: true}} {
				resume := make(chan struct{})
				disk.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
					if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
						fault.Stall = resume
					}
					return fault
				})
				var reports atomic.Int64
				reports.Store(-1)
				time.AfterFunc(200*time.Millisecond, func() {
					nn.updateStateAndWakeWaiters(func() {
						reports.Store(int64(nn.countReceivedReportsLocked(b)))
					})
					close(resume)
				})
				p.sendPacket(randomBytes(512*(1-i), 1), h)
				require.True(t, p.readAck().AllSuccess())
				require.EqualValues(t, i, reports.Load(), "only the other DataNode has finalized")
			}
		})
	}
}

// A replica in the write-ahead log cannot be deleted while checkpoints fail. The report makes the
// NameNode repeat its command.
func TestUndeletedUnfinalizedReplicaIsReportedAgain(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n, disks := startNodeWithFaultyDisks(t, nn)
	disks.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Rename && strings.Contains(op.Name, "wal_")
	}))
	defer disks.SetHook(nil)
	n.state.store.EnableWAL(0)
	w, err := n.state.store.Create(blockstore.CreateOptions{Block: newBlockWithUniqueID()})
	require.NoError(t, err)
	data, sums := []byte("x"), make([]byte, 4)
	datatransfer.DefaultChecksum.ComputeSums(sums, data)
	require.NoError(t, w.Write(0, data, sums, false))
	require.NoError(t, w.Sync())
	require.NoError(t, w.Close())

	nn.waitUntilUpToDate(t, n)
	require.ErrorIs(t, n.invalidateReplicas(n.sessions[0], newInvalidateCommand(w.Block())), syscall.ENOSPC)
	nn.waitForIncrementalReport(t,
		protocol.ReplicaEvent{Kind: protocol.EventReceiving, Storage: w.Storage(), Block: w.Block()})
}

func TestUnfinalizedReplicaOnStalledDiskIsReportedAgain(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		n, disks := startNodeWithFaultyDisks(t, nn)
		w, err := n.state.store.Create(blockstore.CreateOptions{Block: newBlockWithUniqueID()})
		require.NoError(t, err)
		b, storage := w.Block(), w.Storage()
		nn.waitUntilUpToDate(t, n)

		gate, synced := make(chan struct{}), make(chan error, 1)
		disks.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Stall: gate} })
		go func() { synced <- w.Sync() }()
		defer func() {
			close(gate)
			require.NoError(t, <-synced)
			require.NoError(t, w.Close())
		}()
		synctest.Wait()
		time.Sleep(vfs.DefaultStallTimeout + time.Second)
		require.ErrorIs(t, n.invalidateReplicas(n.sessions[0], newInvalidateCommand(b)), vfs.ErrStalled)
		nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventReceiving, Storage: storage, Block: b})
	})
}

// A replica that was marked corrupt after a read error is verified again, with a backoff.
func TestReplicaIsRecheckedAfterReadError(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		n, disks := startNodeWithFaultyDisks(t, nn)
		b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), randomBytes(1024, 1))
		<-time.After(5 * time.Second)
		disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Read && strings.HasSuffix(op.Name, b.ID.String())
		}))
		require.Error(t, n.state.store.Verify(t.Context(), b.ID))
		<-time.After(6 * recheckInterval)
		require.EqualValues(t, 3, n.counters.BlocksCorrupt.Load(), "the read and two rechecks")

		disks.SetHook(nil)
		<-time.After(2 * recheckInterval)
		r, _ := n.state.store.Lookup(b.ID)
		require.False(t, r.Corrupt)
		nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventVerified, Storage: r.Storage, Block: b})
	})
}
