package datanode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

func TestFullBlockReportIsSentAfterRestart(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	n := nodes[0]
	n.cfg.Limits.ReportReplicas = 3 // split the block report into several parts
	want := map[dfs.BlockID]dfs.Block{}
	for i := range 10 {
		b := writeBlock(t, newBlockWithUniqueID(), randomBytes(100+i, 1), nodes)
		want[b.ID] = b
	}
	open := newBlockWithUniqueID()
	p := openPipeline(t, newWriteRequest(open, datatransfer.StageSetupCreate, nodes), nodes)
	p.sendAndAwaitAck(make([]byte, 600))
	uuid := n.ID().UUID
	n = n.restart(t)
	require.Equal(t, uuid, n.ID().UUID, "the identity is on disk")
	got := map[dfs.BlockID]protocol.Replica{}
	nn.mu.Lock()
	defer nn.mu.Unlock()
	for _, v := range n.Volumes() {
		for id, r := range nn.replicas[v.Storage] {
			got[id] = r
		}
	}
	require.Len(t, got, 11)
	for id, b := range want {
		require.Equal(t, protocol.Replica{Block: b, State: dfs.ReplicaFinalized}, got[id])
	}
	require.Equal(t, dfs.ReplicaRBW, got[open.ID].State, "a clean shutdown loses no write")
	require.Equal(t, int64(600), got[open.ID].Block.Length)
}

// After a NameNode restart, the DataNode registers again and sends a full block report that
// includes the changes made meanwhile.
func TestReregistersAfterNameNodeRestart(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 1)
		uuid := nodes[0].ID().UUID
		nn.stop()
		b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes) // writes work without a NameNode
		fresh := startFakeNameNode(t, nn.addr)
		fresh.waitUntil(t, "registration and report", func() bool { return fresh.registered[uuid] == 1 && fresh.reports[uuid] >= 1 })
		fresh.waitUntil(t, "the block", func() bool {
			for _, rs := range fresh.replicas {
				if _, ok := rs[b.ID]; ok {
					return true
				}
			}
			return false
		})
	})
}

// A DataNode finishes pending replica deletions before it registers again. Otherwise the NameNode
// would count a replica that is about to be deleted, and might delete another one as excess.
func TestRegistrationWaitsForPendingReplicaDeletions(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 1)
		n := nodes[0]
		uuid := n.ID().UUID
		b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
		end := n.state.deletions.beginCommand() // simulates a pending replica deletion
		nn.stop()
		fresh := startFakeNameNode(t, nn.addr)
		waits := func() bool {
			n.state.deletions.mu.Lock()
			defer n.state.deletions.mu.Unlock()
			return n.state.deletions.idle != nil
		}
		require.Eventually(t, waits, waitTimeout, time.Millisecond)
		fresh.updateStateAndWakeWaiters(func() { require.Zero(t, fresh.registered[uuid]) })
		require.NoError(t, n.state.store.Invalidate(b).Err)
		n.reportReplicaEvent(protocol.EventDeleted, b, "")
		end()
		fresh.waitUntil(t, "registration and report", func() bool { return fresh.registered[uuid] == 1 && fresh.reports[uuid] >= 1 })
		fresh.updateStateAndWakeWaiters(func() {
			for _, replicas := range fresh.replicas {
				require.NotContains(t, replicas, b.ID)
			}
		})
	})
}

// logMatchCounter is a log writer that counts the occurrences of a substring.
type logMatchCounter struct {
	substr string
	n      *atomic.Int32
}

func (c logMatchCounter) Write(b []byte) (int, error) {
	c.n.Add(int32(bytes.Count(b, []byte(c.substr))))
	return len(b), nil
}

// Block reports that the NameNode rejects are sent again, and the failure is logged once.
func TestRejectedBlockReportsAreResent(t *testing.T) {
	long.SkipIfSampling(t)
	nn := startFakeNameNode(t, "127.0.0.1:0")
	cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
	var logCount atomic.Int32
	cfg.Log = slog.New(slog.NewTextHandler(logMatchCounter{"block report failed", &logCount}, nil))
	nodes := []*testDataNode{startTestDataNode(t, cfg)}
	nn.updateStateAndWakeWaiters(func() { nn.incrementalErr = errors.New("not now") })
	var want []dfs.Block
	for i := range 5 {
		want = append(want, writeBlock(t, newBlockWithUniqueID(), randomBytes(100+i, 1), nodes))
	}
	nn.waitUntil(t, "some tries", func() bool { return nn.failedIncrementals > 3 })
	nn.updateStateAndWakeWaiters(func() { nn.incrementalErr = nil })
	nn.waitUntilUpToDate(t, nodes[0])
	require.EqualValues(t, 1, logCount.Load())
	var got []dfs.Block
	for _, e := range nn.events {
		if e.Kind == protocol.EventReceived {
			got = append(got, e.Block)
		}
	}
	require.Equal(t, want, got)
}

func TestNameNodeCommandsAreExecuted(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	n := nodes[0]
	uuid := n.ID().UUID
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	nn.waitUntilUpToDate(t, n)
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CmdInvalidate, PoolID: "BP-foreign", Blocks: []dfs.Block{b}})
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CommandKind(99)})
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CmdReport})
	nn.waitUntil(t, "second report", func() bool { return nn.reports[uuid] >= 4 })
	requireBlockData(t, n, b, randomBytes(1000, 1))
	nn.waitUntilUpToDate(t, n)
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CmdInvalidate, PoolID: testCluster.PoolID, Blocks: []dfs.Block{b}})
	nn.waitUntil(t, "DELETED", func() bool {
		return len(nn.events) > 0 && nn.events[len(nn.events)-1].Kind == protocol.EventDeleted && nn.events[len(nn.events)-1].Block.ID == b.ID
	})
	require.Empty(t, findReplicaFiles(t, n.fs, b.ID))
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CmdRegister})
	nn.waitUntil(t, "second registration", func() bool { return nn.registered[uuid] == 2 })
	nn.queueCommand(uuid, protocol.Command{Kind: protocol.CmdShutdown})
	<-n.Done()
	require.ErrorIs(t, n.Err(), ErrShutdown)
}

func TestRequestedShutdownIsNotLoggedAsError(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	for name, test := range map[string]struct {
		stop       func(*testDataNode)
		wantErrors int32
	}{
		"by an administrator": {stop: func(n *testDataNode) { n.Shutdown() }},
		"for an upgrade":      {stop: func(n *testDataNode) { n.ShutdownForUpgrade() }},
		"by the NameNode": {stop: func(n *testDataNode) {
			nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdShutdown})
		}},
		"after a failure": {stop: func(n *testDataNode) { n.Fail(errors.New("broken")) }, wantErrors: 1},
	} {
		var loggedErrors atomic.Int32
		cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
		cfg.Log = slog.New(slog.NewTextHandler(logMatchCounter{"level=ERROR", &loggedErrors}, nil))
		n := startTestDataNode(t, cfg)

		test.stop(n)
		<-n.Done()
		require.Equal(t, test.wantErrors, loggedErrors.Load(), name)
	}
}

func TestCommandResultsAreRetriedUntilAcknowledged(t *testing.T) {
	long.SkipIfSampling(t)
	nn, nodes := startCluster(t, 1)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	older := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1}
	for i, c := range []struct {
		cmd   protocol.Command
		fails bool
	}{
		{protocol.Command{Kind: protocol.CmdVerify, Blocks: []dfs.Block{b}}, false},
		{protocol.Command{Kind: protocol.CmdReport}, false},
		{protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{older}}, true},
		{protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{b}}, false},
		{protocol.Command{Kind: protocol.CmdTransfer, Block: b, Targets: []protocol.Target{commandTargetForNode(nodes[0])}}, true},
		{protocol.Command{Kind: protocol.CmdScrubGroup, Block: b}, false},
		{protocol.Command{Kind: 99}, true},
	} {
		nn.waitUntilUpToDate(t, nodes[0])
		nn.updateStateAndWakeWaiters(func() {
			nn.incrementalErr = dfs.Errorf(dfs.Retriable, "not now")
			nn.failedIncrementals = 0
		})
		c.cmd.ID = uint64(i + 1)
		nn.queueCommand(nodes[0].ID().UUID, c.cmd)
		nn.waitUntil(t, "a rejected report", func() bool { return nn.failedIncrementals > 0 })
		nn.updateStateAndWakeWaiters(func() { nn.incrementalErr = nil })
		nn.waitUntil(t, "the result", func() bool { return len(nn.results) > i })
		var got protocol.CommandResult
		nn.updateStateAndWakeWaiters(func() { got = nn.results[i] })
		require.Equal(t, c.cmd.ID, got.ID)
		require.Equal(t, c.fails, got.Err != "", "command %d: %s", i, got.Err)
	}
}

// A failed append can leave an unfinished replica with a generation stamp that the NameNode does
// not know. When that makes a deletion fail, the DataNode reports the stamp.
func TestRefusedDeletionReportsNewerUnfinishedReplica(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	old := newBlockWithUniqueID()
	newer := dfs.Block{ID: old.ID, GenStamp: old.GenStamp + 1}
	w, err := nodes[0].state.store.Create(blockstore.CreateOptions{Block: newer})
	require.NoError(t, err)
	require.NoError(t, w.Close())

	nn.queueCommand(nodes[0].ID().UUID, protocol.Command{Kind: protocol.CmdInvalidate, PoolID: testCluster.PoolID, Blocks: []dfs.Block{old}})

	nn.waitUntil(t, "the newer stamp", func() bool {
		return len(nn.events) > 0 && nn.events[0].Kind == protocol.EventReceiving && nn.events[0].Block == newer
	})
}

// A DataNode whose volumes belong to another cluster neither serves nor registers, and reports the
// reason.
func TestVolumesOfAnotherClusterAreRejected(t *testing.T) {
	_, nodes := startCluster(t, 1)
	n := nodes[0]
	require.NoError(t, n.Close())
	other := startFakeNameNode(t, "127.0.0.1:0")
	other.cluster.ClusterID, other.cluster.PoolID = "CID-other", "BP-other"
	n.cfg.NameNodes = []string{other.addr}
	dn, err := Start(t.Context(), n.cfg)
	require.NoError(t, err)
	defer dn.Close()
	<-dn.Done()
	require.ErrorContains(t, dn.Err(), "CID-other")
	require.Empty(t, other.registered)

	// A NameNode of another cluster starts on the same address while the DataNode runs.
	nn := startFakeNameNode(t, "127.0.0.1:0")
	m := startTestDataNode(t, newTestDataNodeConfig(newMemFS(), nn.addr))
	nn.updateStateAndWakeWaiters(func() {
		nn.cluster.ClusterID = "CID-changed"
		clear(nn.registered)
	})
	<-m.Done()
	require.ErrorContains(t, m.Err(), "CID-changed")
}

func TestStopsWhenRegistrationIsRefused(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	nn.registerErr = dfs.Errorf(dfs.DisallowedDataNode, "Datanode denied communication with namenode")
	dn, err := Start(t.Context(), newTestDataNodeConfig(newMemFS(), nn.addr))
	require.NoError(t, err)
	defer dn.Close()
	<-dn.Done()
	require.ErrorContains(t, dn.Err(), "denied communication")
}

// A corrupt replica is reported to the NameNode, no matter how the corruption was detected.
func TestCorruptReplicaIsReportedToNameNode(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	n := nodes[0]
	data := randomBytes(200_000, 1)
	reported := func(b dfs.Block) func() bool {
		return func() bool {
			for _, bad := range nn.bad {
				if bad.Block.ID == b.ID && bad.Nodes[0].UUID == n.ID().UUID && bad.Storages[0] != "" {
					return true
				}
			}
			return false
		}
	}
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
	corruptReplica(t, n.fs, b.ID, 150_000)
	c := dialDataNode(t, n)
	_, err := readBlockOnConn(c, b, 0, 200_000, false)
	require.True(t, dfs.Is(err, dfs.Corrupt), "the client must detect the corruption: %v", err)
	c = dialDataNode(t, n)
	br, err := c.StartRead(&datatransfer.ReadRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}, Length: 10})
	require.NoError(t, err)
	_, err = br.Next()
	require.NoError(t, err)
	require.NoError(t, br.ReportChecksumError())
	nn.waitUntil(t, "report after the reader's complaint", reported(b))

	b = writeBlock(t, newBlockWithUniqueID(), data, nodes)
	corruptReplica(t, n.fs, b.ID, 150_000)
	_, err = tryReadBlock(t, n, b, 0, 200_000, true)
	require.True(t, dfs.Is(err, dfs.Corrupt), "without checksums the datanode itself must check, and say so: %v", err)
	nn.waitUntil(t, "report after its own check", reported(b))

	b = writeBlock(t, newBlockWithUniqueID(), data, nodes)
	corruptReplica(t, n.fs, b.ID, 150_000)
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdVerify, Blocks: []dfs.Block{newBlockWithUniqueID(), b}, NewLength: -1})
	nn.waitUntil(t, "report after a client's complaint at the NameNode", reported(b))

	b = writeBlock(t, newBlockWithUniqueID(), data, nodes)
	corruptReplica(t, n.fs, b.ID, 150_000)
	n.cfg.Limits.ScrubBandwidth = 1 << 40
	n = n.restart(t)
	nn.waitUntil(t, "report of the scrub", reported(b))
}

func TestKeepsServingAfterVolumeFailure(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	good, bad := newMemFS(), newMemFS()
	cfg := newTestDataNodeConfig(good, nn.addr)
	cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1"}, {Dir: "/d2", FS: bad}}
	n := startTestDataNode(t, cfg)
	bad.StopAfter(0)
	written := 0
	for range 10 { // some writes go to the bad volume and fail
		b := newBlockWithUniqueID()
		p := &testPipeline{t: t, c: dialDataNode(t, n)}
		resp, err := p.c.Call(newWriteRequest(b, datatransfer.StageSetupCreate, []*testDataNode{n}))
		if err == nil && resp.Err() == nil {
			p.sendAndAwaitAck([]byte("x"))
			p.finishBlock()
			written++
		}
	}
	require.Positive(t, written)
	nn.waitUntil(t, "failed volume in a heartbeat", func() bool { return len(nn.failed[n.ID().UUID]) == 1 && nn.failed[n.ID().UUID][0] == "/d2" })
	require.NoError(t, n.Err())

	good.StopAfter(0)
	resp, err := dialDataNode(t, n).Call(newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, []*testDataNode{n}))
	require.True(t, err != nil || resp.Err() != nil)
	<-n.Done()
	require.Error(t, n.Err(), "nothing is left to serve")
}

// A removed disk is detected even without reads or writes.
func TestRemovedDiskIsDetectedWhileIdle(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	good, bad := newMemFS(), newMemFS()
	cfg := newTestDataNodeConfig(good, nn.addr)
	cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1"}, {Dir: "/d2", FS: bad}}
	n := startTestDataNode(t, cfg)
	bad.StopAfter(0)
	_ = bad.SyncDir("/") // any operation triggers the injected disk failure
	nn.waitUntil(t, "failed volume in a heartbeat", func() bool { return len(nn.failed[n.ID().UUID]) == 1 && nn.failed[n.ID().UUID][0] == "/d2" })
	require.NoError(t, n.Err())
	good.StopAfter(0)
	_ = good.SyncDir("/")
	<-n.Done()
	require.ErrorContains(t, n.Err(), "no volume is left")
}

func TestWriteToFullDiskFails(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	mem := newMemFS()
	n := startTestDataNode(t, newTestDataNodeConfig(mem, nn.addr))
	mem.SetCapacity(1 << 20)
	b := newBlockWithUniqueID()
	b.Length = 128 << 20
	resp, err := dialDataNode(t, n).Call(newWriteRequest(b, datatransfer.StageSetupCreate, []*testDataNode{n}))
	require.NoError(t, err)
	require.Error(t, resp.Err())
	require.Empty(t, resp.FirstBadLink)
}

func TestBlockChecksumRequestsAreServed(t *testing.T) {
	_, nodes := startCluster(t, 1)
	data := randomBytes(100_000, 1)
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
	c := dialDataNode(t, nodes[0])
	ref := datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}
	resp, err := c.Call(&datatransfer.ChecksumRequest{Block: ref})
	require.NoError(t, err)
	require.Len(t, resp.Checksum.Sum, 16)
	require.Equal(t, uint32(512), resp.Checksum.BytesPerCRC)
	require.Equal(t, dfs.ChecksumCRC32C, resp.Checksum.Type)
	resp, err = c.Call(&datatransfer.ChecksumRequest{Block: ref, Kind: datatransfer.ChecksumComposite})
	require.NoError(t, err)
	whole := make([]byte, 4)
	datatransfer.Checksum{Type: dfs.ChecksumCRC32C, BytesPer: 1 << 20}.ComputeSums(whole, data)
	require.Equal(t, whole, resp.Checksum.Sum)
	ref.ID = newBlockWithUniqueID().ID
	_, err = c.Call(&datatransfer.ChecksumRequest{Block: ref})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF, "no answer at all: a known client would digest an error")
}

// Clients that send garbage or disconnect midway don't affect other clients.
func TestMalformedRequestsDoNotAffectOtherClients(t *testing.T) {
	_, nodes := startCluster(t, 2)
	n := nodes[0]
	rng := rand.New(rand.NewPCG(1, 1))
	good, err := datatransfer.AppendRequest(nil, newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes))
	require.NoError(t, err)
	for i := range 200 {
		nc, err := net.Dial("tcp", n.TransferAddr().String())
		require.NoError(t, err)
		msg := bytes.Clone(good[:rng.IntN(len(good)+1)])
		if i%2 == 0 {
			msg = make([]byte, rng.IntN(3000))
			for j := range msg {
				msg[j] = byte(rng.Uint32())
			}
			copy(msg, []byte{0, 28, []byte{80, 81, 85, 86, 83, 127, 1, 90}[i/2%8]}[:min(3, len(msg))])
		}
		_, _ = nc.Write(msg) // ignore the error: the DataNode may have closed the connection
		require.NoError(t, nc.Close())
	}
	data := randomBytes(10_000, 1)
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
	requireBlockData(t, nodes[1], b, data)
	for _, op := range []byte{87, 88, 89} { // their required fields are missing
		c := dialDataNode(t, n)
		_, err := c.Write([]byte{0, 28, op, 0})
		require.NoError(t, err)
		_, err = c.ReadResponse()
		require.Error(t, err)
	}
	for _, op := range []byte{82, 127} {
		c := dialDataNode(t, n)
		_, err := c.Write([]byte{0, 28, op, 0})
		require.NoError(t, err)
		resp, err := c.ReadResponse()
		require.NoError(t, err)
		require.Equal(t, datatransfer.StatusUnsupported, resp.Status)
	}
}

func TestValidateReportsAllConfigErrors(t *testing.T) {
	err := (&Config{NameNodes: []string{"nohost"}, Address: dfs.DataNodeID{IP: "name"}, Timeouts: Timeouts{Read: -1}, Reserved: -1}).Validate()
	for _, part := range []string{"no file system", "no volumes", "nohost", "literal", "read timeout", "reserved"} {
		require.ErrorContains(t, err, part)
	}
}

func TestValidateReportsErrorsInFixedOrder(t *testing.T) {
	cfg := Config{Timeouts: Timeouts{Read: -1, Write: -1, Dial: -1}, Limits: Limits{Streams: -1, Rebuilds: -1}}
	first := cfg.Validate()
	for range 20 {
		require.EqualError(t, cfg.Validate(), first.Error())
	}
}

// Close returns promptly even if no NameNode was ever reached.
func TestCloseReturnsWhenNameNodeIsUnreachable(t *testing.T) {
	dn, err := Start(context.Background(), newTestDataNodeConfig(vfs.NewMem(), "127.0.0.1:1"))
	require.NoError(t, err)
	require.Nil(t, dn.Volumes())
	start := time.Now()
	require.NoError(t, dn.Close())
	require.NoError(t, dn.Err())
	require.Less(t, time.Since(start), 5*time.Second)
}

func TestRefusedDeletionReportsNewerFinalizedReplica(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	old := newBlockWithUniqueID()
	newer := dfs.Block{ID: old.ID, GenStamp: old.GenStamp + 1}
	w, err := nodes[0].state.store.Create(blockstore.CreateOptions{Block: newer})
	require.NoError(t, err)
	_, err = w.Finalize()
	require.NoError(t, err)

	nn.queueCommand(nodes[0].ID().UUID, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{old}})

	nn.waitUntil(t, "the newer stamp", func() bool {
		return len(nn.events) > 0 && nn.events[0].Kind == protocol.EventFinalized && nn.events[0].Block == newer
	})
}

// sendQueuedReports sends the reports of a session from newManualSession until none is left.
func sendQueuedReports(t *testing.T, s *session) {
	t.Helper()
	for more := true; more; {
		var err error
		more, err = s.sendNextReport(t.Context(), time.NewTimer(time.Hour))
		require.NoError(t, err)
	}
}

func TestFullReportOmitsNoReplicaThatIsDisplacedMeanwhile(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	store := n.state.store
	old := newBlockWithUniqueID()
	w, err := store.Create(blockstore.CreateOptions{Block: old, Storage: store.Volumes()[1].Storage})
	require.NoError(t, err)
	require.NoError(t, w.Close())

	// The copy arrives while the first volume is being reported.
	nn, s := newManualSession(t, n, 5)
	nn.updateStateAndWakeWaiters(func() {
		nn.onReport = sync.OnceFunc(func() {
			newer := dfs.Block{ID: old.ID, GenStamp: old.GenStamp + 1}
			_, err := store.WriteReplica(blockstore.CreateOptions{Block: newer, Temporary: true}, randomBytes(10, 1), nil)
			assert.NoError(t, err)
		})
	})
	require.NoError(t, s.register(t.Context()))
	sendQueuedReports(t, s)

	nn.updateStateAndWakeWaiters(func() {
		if assert.Len(t, nn.quarantined, 1) {
			assert.Equal(t, old.GenStamp, nn.quarantined[0].Block.GenStamp)
		}
	})
}

func TestReportsAreRepeatedInOrderAfterFailures(t *testing.T) {
	nn, s := newManualSession(t, startDataNodeWithStandby(t, newMemFS()), 5)
	require.NoError(t, s.register(t.Context()))
	s.queueIncrementalReport(protocol.ReplicaEvent{Block: newBlockWithUniqueID()})
	s.queueCommandResult(1, nil)
	s.queueBadBlockReport(protocol.BadBlock{Block: newBlockWithUniqueID()})
	s.queueParityResult(new(protocol.ReconstructionResult))
	up, down := s.nn, newSession(s.dn, "127.0.0.1:1").nn
	defer func() { require.NoError(t, down.Close()) }()
	for _, want := range [][]int{
		{2, 0, 0, 0, 0},
		{2, 1, 1, 0, 0},
		{2, 1, 1, 1, 0},
		{2, 1, 1, 1, 1},
	} {
		for _, s.nn = range []*control.NameNodeClient{down, up} {
			_, err := s.sendNextReport(t.Context(), time.NewTimer(time.Hour))
			require.Equal(t, s.nn == up, err == nil, err)
		}
		nn.updateStateAndWakeWaiters(func() {
			require.Equal(t, want, []int{
				len(nn.replicas), len(nn.events), len(nn.results), len(nn.bad), len(nn.parityResults),
			})
		})
	}
}

func TestFullReportNamesTheRequestThatItAnswers(t *testing.T) {
	nn, s := newManualSession(t, startDataNodeWithStandby(t, newMemFS()), 5)
	require.NoError(t, s.register(t.Context()))
	s.processCommands([]protocol.Command{{Kind: protocol.CmdReport, Value: 7}}, false)
	sendQueuedReports(t, s)
	nn.updateStateAndWakeWaiters(func() {
		require.EqualValues(t, 7, nn.lastFullReport.Request)
		require.Equal(t, nn.lastRegistration.Process, nn.lastFullReport.Order.Process)
		require.Greater(t, nn.lastFullReport.Order.Number, nn.lastRegistration.Number)
	})
}

func TestFullReportIsRepeatedPeriodically(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	nodes[0].SetReportInterval(time.Millisecond)
	nn.waitUntil(t, "many reports", func() bool { return nn.reports[nodes[0].ID().UUID] > 10 })
}

func TestStandbyGetsNoOldReportOfAnotherNodesReplica(t *testing.T) {
	report := protocol.BadBlock{Nodes: []dfs.DataNodeID{{UUID: "other"}}}
	queue := []blockreport.Suspect{{BadBlock: report, Found: time.Now().Add(-2 * time.Hour)}, {BadBlock: report, Found: time.Now()}}
	standby, active := &session{heartbeatInterval: time.Hour}, &session{heartbeatInterval: time.Hour, epoch: 1}
	require.Len(t, standby.dropOldSuspects(queue), 1)
	require.Len(t, active.dropOldSuspects(queue), 2)
}

func TestOnlyIntactFinalizedReplicasAreReportedAsVerified(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n := startTestDataNode(t, newTestDataNodeConfig(newMemFS(), nn.addr, "127.0.0.1:1"))
	store := func() dfs.Block { return storeFinalizedReplica(t, n, newBlockWithUniqueID(), []byte{1}) }
	intact, corrupt, marked, open, absent := store(), store(), store(), store(), newBlockWithUniqueID()
	corruptReplica(t, n.fs, corrupt.ID, 0)
	n.executeCommand(n.sessions[0], 0, protocol.Command{Kind: protocol.CmdMarkCorrupt, Block: marked})
	w, err := n.state.store.Append(open, open.GenStamp+1, 1)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	for range 2 {
		n.verifyReplicas([]dfs.Block{corrupt, marked, open, absent, intact})
	}
	nn.waitUntilUpToDate(t, n)
	nn.updateStateAndWakeWaiters(func() {
		for _, e := range nn.events {
			require.True(t, e.Kind != protocol.EventVerified || e.Block == intact, e)
		}
	})
	r, _ := n.state.store.Lookup(intact.ID)
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: absent})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventVerified, Block: intact, Storage: r.Storage})
}

func TestRepeatedDeletionIsReportedAgain(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	b := newBlockWithUniqueID()
	require.NoError(t, nodes[0].invalidateReplicas(nodes[0].sessions[0], newInvalidateCommand(b)))
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: b})
}

// vanishingConn is a connection to a machine that may vanish without closing it.
type vanishingConn struct {
	net.Conn
	hasVanished *atomic.Bool
}

func (c vanishingConn) Write(p []byte) (int, error) {
	if c.hasVanished.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestFindsNameNodeAtNewAddressWithinAMinute(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		old, moved := startFakeNameNode(t, "127.0.0.1:0"), startFakeNameNode(t, "127.0.0.1:0")
		var hasMoved atomic.Bool
		cfg := newTestDataNodeConfig(newMemFS(), "namenode:8020")
		cfg.Timeouts.Heartbeat = 3 * time.Second
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			if hasMoved.Load() {
				return dial(ctx, moved.addr)
			}
			c, err := dial(ctx, old.addr)
			return vanishingConn{c, &hasMoved}, err
		}
		n := startTestDataNode(t, cfg)
		n.state.mu.Lock()
		n.state.self.Host = "supplied-by-the-namenode"
		n.state.mu.Unlock()
		hasMoved.Store(true)
		time.Sleep(time.Minute)
		synctest.Wait()
		moved.mu.Lock()
		defer moved.mu.Unlock()
		require.Equal(t, 1, moved.registered[n.ID().UUID])
		require.Empty(t, moved.lastRegistration.Node.Host, "the DataNode may have moved too")
	})
}

func TestShutdownIsReportedToEveryNameNode(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		a, b := startFakeNameNode(t, "127.0.0.1:0"), startFakeNameNode(t, "127.0.0.1:0")
		cfg := newTestDataNodeConfig(newMemFS(), a.addr)
		cfg.NameNodes = append(cfg.NameNodes, b.addr)
		n := startTestDataNode(t, cfg)
		time.Sleep(time.Second)
		require.NoError(t, n.Close())
		require.EqualValues(t, 1, a.shutdowns.Load())
		require.EqualValues(t, 1, b.shutdowns.Load())
	})
}
