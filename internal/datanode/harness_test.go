package datanode

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/token"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const waitTimeout = 20 * time.Second

var testCluster = dfs.ClusterInfo{ClusterID: "CID-test", PoolID: "BP-1-127.0.0.1-1", NamespaceID: 1}

// virtualHost replaces TCP during runOnVirtualTime, so these tests must not run in parallel.
var virtualHost *simnet.Host

// runOnVirtualTime runs a test on virtual time and an in-memory network. There, a busy machine
// cannot make a timeout expire, and no other process can take a port.
func runOnVirtualTime(t *testing.T, test func(*testing.T)) {
	defer func() { virtualHost = nil }()
	synctest.Test(t, func(t *testing.T) {
		virtualHost = simnet.NewNetwork(0, 1, nil).NewHost("127.0.0.1")
		test(t)
	})
}

func listenOn(addr string) (net.Listener, error) {
	if virtualHost != nil {
		return virtualHost.Listen(context.Background(), addr)
	}
	return net.Listen("tcp", addr)
}

// currentDialer returns the dial function of the running test's network.
func currentDialer() func(context.Context, string) (net.Conn, error) {
	if virtualHost != nil {
		return virtualHost.Dial
	}
	return hadooprpc.DialTCP
}

// fakeNameNode is a NameNode that accepts and records everything that DataNodes send.
type fakeNameNode struct {
	shutdowns atomic.Int32 // calls of ReportShutdown

	addr string
	stop func()

	mu                    sync.Mutex
	changed               chan struct{} // closed and replaced on every state change, to wake waiters
	cluster               dfs.ClusterInfo
	upgrade               *control.UpgradeStatus
	level                 feature.Level // 0 means feature.Latest
	nodes                 map[string]dfs.DataNodeID
	registered            map[string]int    // number of registrations, by DataNode UUID
	processes             map[string]uint64 // the process that has registered last, by DataNode UUID
	reports               map[string]int    // number of full block reports, by DataNode UUID
	replicas              map[string]map[dfs.BlockID]protocol.Replica
	events                []protocol.ReplicaEvent
	results               []protocol.CommandResult
	bad                   []protocol.BadBlock
	lastFullReport        control.BlockReportRequest
	commits               []control.CommitSyncRequest
	commands              map[string][]protocol.Command
	failed                map[string][]string
	parityResults         []protocol.ReconstructionResult
	sources               map[dfs.BlockID]*control.SourcesReply
	moveErrors            map[dfs.BlockID]error
	sourceLookups         int   // number of ReconstructionSources calls
	registerErr           error // error that Register returns
	incrementalErr        error // error that IncrementalReport returns
	failedIncrementals    int
	onReport              func() // called while a full or incremental block report is in flight
	lastRegistration      control.RegisterRequest
	lastHeartbeat         control.HeartbeatRequest
	doubted, peersToProbe []string
	isolated              bool
	names                 *fakeNameDir // nil unless the test is about copies of the namespace
	nameCopyCommand       protocol.NameCopyCommand
	quarantineNeed        dfs.ReplicaNeed
	quarantined           []dfs.QuarantinedReplica // all that have been reported
	blockKeys             *token.BlockKeys         // nil without block tokens

	epoch      uint64
	txID       dfs.TxID
	standby    bool
	heartbeats int
	// settledEpoch is from the DataNode's last heartbeat. It is the active NameNode's epoch once
	// all commands from earlier NameNodes have finished, and 0 until then.
	settledEpoch uint64
}

func startFakeNameNode(t testing.TB, addr string) *fakeNameNode {
	nn := &fakeNameNode{
		cluster:    testCluster,
		changed:    make(chan struct{}),
		nodes:      map[string]dfs.DataNodeID{},
		registered: map[string]int{},
		processes:  map[string]uint64{},
		reports:    map[string]int{},
		replicas:   map[string]map[dfs.BlockID]protocol.Replica{},
		commands:   map[string][]protocol.Command{},
		failed:     map[string][]string{},
		sources:    map[dfs.BlockID]*control.SourcesReply{},
		onReport:   func() {},
		epoch:      1,
	}
	nn.serve(t, addr)
	return nn
}

func (nn *fakeNameNode) serve(t testing.TB, addr string) {
	l, err := listenOn(addr)
	require.NoError(t, err)
	srv := &hadooprpc.Server{}
	control.HandleNameNodeProtocol(srv, nn)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(l)
	}()
	nn.addr = l.Addr().String()
	var once sync.Once
	nn.stop = func() {
		once.Do(func() {
			_ = srv.Close()
			<-done
		})
	}
	t.Cleanup(nn.stop)
}

func (nn *fakeNameNode) updateStateAndWakeWaiters(fn func()) {
	nn.mu.Lock()
	defer nn.mu.Unlock()
	fn()
	close(nn.changed)
	nn.changed = make(chan struct{})
}

// waitUntil blocks until cond, which is called with the lock held, returns true.
func (nn *fakeNameNode) waitUntil(t *testing.T, what string, cond func() bool) {
	t.Helper()
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	for {
		nn.mu.Lock()
		ok, changed := cond(), nn.changed
		nn.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-limit.C:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func (nn *fakeNameNode) Handshake(context.Context, *control.HandshakeRequest) (*control.HandshakeReply, error) {
	nn.mu.Lock()
	defer nn.mu.Unlock()
	reply := &control.HandshakeReply{
		Cluster: nn.cluster, HeartbeatMS: 20, ReportMS: 3_600_000,
		MaxLevel: cmp.Or(nn.level, feature.Latest),
		Data:     control.DataSecurity{BlockTokens: nn.blockKeys != nil},
	}
	if !nn.standby {
		reply.Epoch = nn.epoch
	}
	return reply, nil
}

func (nn *fakeNameNode) Register(_ context.Context, q *control.RegisterRequest) (*control.RegisterReply, error) {
	nn.mu.Lock()
	err := nn.registerErr
	nn.mu.Unlock()
	if err != nil {
		return nil, err
	}
	reply := &control.RegisterReply{Node: q.Node, Location: "/default-rack"}
	nn.updateStateAndWakeWaiters(func() {
		reply.Keys = nn.blockKeys
		nn.nodes[q.Node.UUID] = q.Node
		nn.registered[q.Node.UUID]++
		nn.processes[q.Node.UUID] = q.Process
		nn.lastRegistration = *q
	})
	return reply, nil
}

func (nn *fakeNameNode) Heartbeat(_ context.Context, q *control.HeartbeatRequest) (*control.HeartbeatReply, error) {
	reply := new(control.HeartbeatReply)
	nn.updateStateAndWakeWaiters(func() {
		reply.Active, reply.Epoch = !nn.standby, nn.epoch
		reply.TxID = nn.txID
		if q.NameCopy.CanFollow {
			reply.NameCopy = nn.nameCopyCommand
		}
		reply.Upgrade = cmp.Or(nn.upgrade, &control.UpgradeStatus{})
		reply.Level = cmp.Or(nn.level, feature.Latest)
		nn.heartbeats++
		nn.settledEpoch = q.SettledEpoch
		nn.lastHeartbeat, reply.IsIsolated = *q, nn.isolated
		nn.doubted, reply.PeersToProbe = append(nn.doubted, q.Observed.DoubtedPeers...), nn.peersToProbe
		if nn.registered[q.UUID] == 0 {
			reply.Commands = []protocol.Command{{Kind: protocol.CmdRegister}}
			return
		}
		if q.Process != nn.processes[q.UUID] {
			return // a stopped DataNode's last heartbeat must not take its successor's commands
		}
		nn.failed[q.UUID] = q.FailedVolumes
		reply.Commands = nn.commands[q.UUID]
		nn.commands[q.UUID] = nil
		for i := range reply.Commands {
			reply.Commands[i].LastReport = cmp.Or(reply.Commands[i].LastReport, afterAllReports)
		}
	})
	return reply, nil
}

func (nn *fakeNameNode) BlockReport(_ context.Context, q *control.BlockReportRequest) (*control.BlockReportReply, error) {
	var got []protocol.Replica
	err := control.DecodeReplicas(q.Blocks, q.Count, func(r protocol.Replica) error {
		got = append(got, r)
		return nil
	})
	nn.updateStateAndWakeWaiters(func() {
		nn.onReport()
		if nn.lastFullReport = *q; q.Part == 0 {
			nn.replicas[q.Storage] = map[dfs.BlockID]protocol.Replica{}
		}
		for _, r := range got {
			if nn.replicas[q.Storage][r.Block.ID] = r; r.Corrupt {
				nn.recordCorruptionLocked(q.UUID, q.Storage, r.Block)
			}
		}
		if q.Part == q.Parts-1 {
			nn.reports[q.UUID]++
		}
	})
	return &control.BlockReportReply{}, err
}

func (nn *fakeNameNode) IncrementalReport(_ context.Context, q *control.IncrementalRequest) error {
	var err error
	nn.updateStateAndWakeWaiters(func() {
		nn.onReport()
		if err = nn.incrementalErr; err != nil {
			nn.failedIncrementals++
		} else {
			nn.events = append(nn.events, q.Events...)
			nn.results = append(nn.results, q.Results...)
			for _, e := range q.Events {
				if e.Kind == protocol.EventCorrupt {
					nn.recordCorruptionLocked(q.UUID, e.Storage, e.Block)
				}
			}
		}
	})
	return err
}

func (nn *fakeNameNode) recordCorruptionLocked(uuid, storage string, b dfs.Block) {
	nn.bad = append(nn.bad, protocol.BadBlock{Block: b, Nodes: []dfs.DataNodeID{{UUID: uuid}}, Storages: []string{storage}})
}

func (nn *fakeNameNode) BadBlocks(_ context.Context, q *control.BadBlocksRequest) error {
	nn.updateStateAndWakeWaiters(func() { nn.bad = append(nn.bad, q.Blocks...) })
	return nil
}

func (nn *fakeNameNode) CommitBlockSync(_ context.Context, q *control.CommitSyncRequest) error {
	nn.updateStateAndWakeWaiters(func() { nn.commits = append(nn.commits, *q) })
	return nil
}

func (nn *fakeNameNode) ReportParityResult(_ context.Context, q *protocol.ReconstructionResult) error {
	nn.updateStateAndWakeWaiters(func() { nn.parityResults = append(nn.parityResults, *q) })
	return nil
}

func (nn *fakeNameNode) AwaitCommands(context.Context, *control.AwaitCommandsRequest) (*control.AwaitCommandsReply, error) {
	return &control.AwaitCommandsReply{}, nil
}

func (nn *fakeNameNode) ReportShutdown(context.Context, *control.ShutdownReport) error {
	nn.shutdowns.Add(1)
	return nil
}

func (nn *fakeNameNode) ReportQuarantine(_ context.Context, q *control.QuarantineRequest) (*control.QuarantineReply, error) {
	nn.mu.Lock()
	defer nn.mu.Unlock()
	nn.quarantined = append(nn.quarantined, q.Replicas...)
	needs := slices.Repeat([]dfs.ReplicaNeed{nn.quarantineNeed}, len(q.Replicas))
	return &control.QuarantineReply{Epoch: nn.epoch, Needs: needs}, nil
}

func (nn *fakeNameNode) CheckReplicaMove(_ context.Context, q *control.CheckMoveRequest) (err error) {
	nn.updateStateAndWakeWaiters(func() { err = nn.moveErrors[q.Block.ID] })
	return err
}

func (nn *fakeNameNode) AuthorizeWrite(context.Context, *control.AuthorizeWriteRequest) (*control.AuthorizeWriteReply, error) {
	return new(control.AuthorizeWriteReply), nil
}

func (nn *fakeNameNode) ReconstructionSources(_ context.Context, q *control.SourcesRequest) (*control.SourcesReply, error) {
	var reply *control.SourcesReply
	nn.updateStateAndWakeWaiters(func() {
		nn.sourceLookups++
		reply = nn.sources[q.Block.ID]
	})
	if reply == nil {
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "%v is in no parity group", q.Block)
	}
	return reply, nil
}

func (nn *fakeNameNode) queueCommand(nodeUUID string, c protocol.Command) {
	nn.updateStateAndWakeWaiters(func() { nn.commands[nodeUUID] = append(nn.commands[nodeUUID], c) })
}

// countReceivedReportsLocked counts the incremental block reports of type RECEIVED that match b's
// ID, generation stamp and length.
func (nn *fakeNameNode) countReceivedReportsLocked(b dfs.Block) int {
	n := 0
	for _, e := range nn.events {
		if e.Kind == protocol.EventReceived && e.Block == b {
			n++
		}
	}
	return n
}

// testDataNode is a DataNode under test, with its file system and listeners.
type testDataNode struct {
	*DataNode
	fs       *vfs.Mem
	cfg      Config
	transfer net.Listener
	rpc      *hadooprpc.Server
	wg       sync.WaitGroup
}

// TransferAddr returns the address of the data transfer port.
func (n *testDataNode) TransferAddr() net.Addr { return n.transfer.Addr() }

// Close stops the DataNode and closes its listeners.
func (n *testDataNode) Close() error {
	_ = n.transfer.Close() // ignore the error: the transfer listener may already be closed
	err := errors.Join(n.rpc.Close(), n.DataNode.Close())
	n.wg.Wait()
	return err
}

func newTestDataNodeConfig(fs vfs.FS, nameNodeAddrs ...string) Config {
	return Config{FailedVolumesTolerated: -1,
		FS: fs, NameNodes: nameNodeAddrs, Superuser: "test", Volumes: []blockstore.VolumeConfig{{Dir: "/d1"}, {Dir: "/d2"}},
		Limits:   Limits{ScrubBandwidth: -1},
		Timeouts: Timeouts{Visible: 40 * time.Millisecond, KeepAlive: waitTimeout},
		Striped:  reconstruct.StripedConfig{ReadTimeout: waitTimeout, ChecksumTimeout: waitTimeout},
		Dial:     currentDialer(),
	}
}

func startTestDataNode(t testing.TB, cfg Config) *testDataNode {
	t.Helper()
	transfer, err := listenOn("127.0.0.1:0")
	require.NoError(t, err)
	return startDataNodeOnListener(t, cfg, transfer)
}

func listenerPort(l net.Listener) uint16 { return uint16(l.Addr().(*net.TCPAddr).Port) }

// startDataNodeOnListener starts a DataNode that serves data transfer on the given listener.
func startDataNodeOnListener(t testing.TB, cfg Config, transfer net.Listener) *testDataNode {
	t.Helper()
	rpc, err := listenOn("127.0.0.1:0")
	require.NoError(t, err)
	cfg.Address = dfs.DataNodeID{IP: "127.0.0.1", XferPort: listenerPort(transfer), IPCPort: listenerPort(rpc)}
	dn, err := Start(context.Background(), cfg)
	require.NoError(t, err)
	n := &testDataNode{DataNode: dn, cfg: cfg, transfer: transfer, rpc: &hadooprpc.Server{}}
	n.fs, _ = cfg.FS.(*vfs.Mem)
	datanoderpc.HandleInterDatanodeProtocol(n.rpc, dn)
	n.wg.Go(func() { _ = n.rpc.Serve(rpc) })
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	select {
	case <-dn.Ready():
	case <-dn.Done():
		t.Fatalf("datanode stopped: %v", dn.Err())
	case <-time.After(waitTimeout):
		t.Fatal("datanode not ready")
	}
	waitForFirstHeartbeat(t, dn)
	n.wg.Go(func() {
		for {
			nc, err := transfer.Accept()
			if err != nil {
				return
			}
			dn.Serve(nc)
		}
	})
	return n
}

// waitForFirstHeartbeat waits for the response that enables the volumes' formats. It would otherwise
// change what a test's first writes do, and sync their replicas in the background.
func waitForFirstHeartbeat(t testing.TB, dn *DataNode) {
	t.Helper()
	if virtualHost != nil {
		synctest.Wait()
		return
	}
	hasResponse := func() bool { return dn.upgrade.level.Load() != 0 || dn.Err() != nil }
	require.Eventually(t, hasResponse, waitTimeout, 100*time.Microsecond, "no response to a heartbeat")
}

// restart stops the DataNode and starts a new one on the same volumes.
func (n *testDataNode) restart(t *testing.T) *testDataNode {
	require.NoError(t, n.Close())
	return startTestDataNode(t, n.cfg)
}

// cloneAfterPowerFailure starts another DataNode on a copy of what n has synced.
func (n *testDataNode) cloneAfterPowerFailure(t *testing.T) *testDataNode {
	cfg := n.cfg
	cfg.FS = n.fs.CrashClone(vfs.Choice{})
	return startTestDataNode(t, cfg)
}

func (n *testDataNode) asCommandTarget() protocol.Target { return protocol.Target{Node: n.ID()} }

func startCluster(t *testing.T, numDataNodes int) (*fakeNameNode, []*testDataNode) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	var nodes []*testDataNode
	for range numDataNodes {
		nodes = append(nodes, startTestDataNode(t, newTestDataNodeConfig(vfs.NewMem(), nn.addr)))
	}
	return nn, nodes
}

var lastBlock = struct {
	sync.Mutex
	id dfs.BlockID
}{id: dfs.FirstBlockID}

func newBlockWithUniqueID() dfs.Block {
	lastBlock.Lock()
	defer lastBlock.Unlock()
	lastBlock.id++
	return dfs.Block{ID: lastBlock.id, GenStamp: dfs.FirstGenStamp}
}

// randomBytes returns n deterministic pseudo-random bytes for the seed.
func randomBytes(n int, seed uint64) []byte {
	b, rng := make([]byte, 0, n+7), rand.NewPCG(seed, 7)
	for len(b) < n {
		b = binary.LittleEndian.AppendUint64(b, rng.Uint64())
	}
	return b[:n:n]
}

// testPipeline is the client's end of a write pipeline.
type testPipeline struct {
	t     *testing.T
	c     *datatransfer.Conn
	seqno int64
	off   int64
}

func dialDataNode(t *testing.T, n *testDataNode) *datatransfer.Conn {
	t.Helper()
	nc, err := currentDialer()(t.Context(), n.TransferAddr().String())
	require.NoError(t, err)
	require.NoError(t, nc.SetDeadline(time.Now().Add(waitTimeout)))
	t.Cleanup(func() { _ = nc.Close() })
	return datatransfer.NewConn(nc)
}

func newWriteRequest(b dfs.Block, stage datatransfer.Stage, nodes []*testDataNode) *datatransfer.WriteRequest {
	q := &datatransfer.WriteRequest{
		Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}, Client: "test", Stage: stage,
		PipelineSize: uint32(len(nodes)), Checksum: datatransfer.DefaultChecksum,
	}
	for _, n := range nodes[1:] {
		q.Targets = append(q.Targets, n.asCommandTarget())
	}
	return q
}

// openPipeline sets up a write pipeline and fails the test on error.
func openPipeline(t *testing.T, q *datatransfer.WriteRequest, nodes []*testDataNode) *testPipeline {
	t.Helper()
	p := &testPipeline{t: t, c: dialDataNode(t, nodes[0])}
	resp, err := p.c.Call(q)
	require.NoError(t, err)
	require.NoError(t, resp.Err())
	return p
}

func (p *testPipeline) sendPacket(data []byte, h datatransfer.Header) {
	p.t.Helper()
	h.Offset, h.Seqno = p.off, p.seqno
	_, err := p.c.Write(datatransfer.DefaultChecksum.AppendDataPacket(nil, &h, data))
	require.NoError(p.t, err)
	p.off += int64(len(data))
	p.seqno++
}

func (p *testPipeline) readAck() *datatransfer.Ack {
	p.t.Helper()
	var a datatransfer.Ack
	require.NoError(p.t, p.c.ReadAck(&a))
	return &a
}

// sendAndAwaitAck sends one packet and waits until all nodes have acknowledged it.
func (p *testPipeline) sendAndAwaitAck(data []byte) {
	p.t.Helper()
	p.sendPacket(data, datatransfer.Header{})
	a := p.readAck()
	require.Equal(p.t, p.seqno-1, a.Seqno)
	require.True(p.t, a.AllSuccess(), "%v", a.Replies)
}

// finishBlock sends the last packet and waits until all nodes have finalized the block.
func (p *testPipeline) finishBlock() {
	p.t.Helper()
	p.sendPacket(nil, datatransfer.Header{Last: true})
	a := p.readAck()
	require.True(p.t, a.AllSuccess(), "%v", a.Replies)
	_, err := p.c.ReadClientReadStatus()
	require.ErrorIs(p.t, err, io.EOF, "the datanode closes the connection")
}

// writeBlock writes a whole block through a pipeline.
func writeBlock(t *testing.T, b dfs.Block, data []byte, nodes []*testDataNode) dfs.Block {
	t.Helper()
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	for rest := data; len(rest) > 0; {
		n := min(len(rest), 64512)
		p.sendAndAwaitAck(rest[:n])
		rest = rest[n:]
	}
	p.finishBlock()
	b.Length = int64(len(data))
	return b
}

func tryReadBlock(t *testing.T, n *testDataNode, b dfs.Block, off, length int64, noChecksums bool) ([]byte, error) {
	t.Helper()
	c := dialDataNode(t, n)
	defer c.Close()
	return readBlockOnConn(c, b, off, length, noChecksums)
}

func readBlockOnConn(c *datatransfer.Conn, b dfs.Block, off, length int64, noChecksums bool) ([]byte, error) {
	br, err := c.StartRead(&datatransfer.ReadRequest{
		Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}, Client: "test", Offset: off, Length: length, NoChecksums: noChecksums,
	})
	if err != nil {
		return nil, err
	}
	var got []byte
	for {
		p, err := br.Next()
		if err == io.EOF {
			return got, br.Finish()
		}
		if err != nil {
			return got, err
		}
		got = append(got, p...)
	}
}

func requireBlockData(t *testing.T, n *testDataNode, b dfs.Block, want []byte) {
	t.Helper()
	got, err := tryReadBlock(t, n, b, 0, int64(len(want)), false)
	require.NoError(t, err)
	require.True(t, string(want) == string(got), "block %v differs at %s", b, describeFirstDifference(want, got))
}

func describeFirstDifference(a, b []byte) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("byte %d of %d/%d", i, len(a), len(b))
		}
	}
	return fmt.Sprintf("lengths %d and %d", len(a), len(b))
}

func findReplicaFiles(t *testing.T, fs vfs.FS, id dfs.BlockID) (found []string) {
	t.Helper()
	var walk func(dir string)
	walk = func(dir string) {
		entries, err := fs.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			name := dir + "/" + e.Name
			if e.Dir {
				walk(name)
			} else if e.Name == id.String() || strings.HasPrefix(e.Name, id.String()+"_") {
				found = append(found, name)
			}
		}
	}
	walk("/d1")
	walk("/d2")
	return found
}

// corruptReplica flips a byte in a block's data file.
func corruptReplica(t *testing.T, fs vfs.FS, id dfs.BlockID, off int64) {
	t.Helper()
	for _, name := range findReplicaFiles(t, fs, id) {
		if !strings.HasSuffix(name, id.String()) {
			continue
		}
		f, err := fs.OpenWrite(name)
		require.NoError(t, err)
		var b [1]byte
		_, err = f.ReadAt(b[:], off)
		require.True(t, err == nil || errors.Is(err, io.EOF))
		b[0] ^= 0x40
		_, err = f.WriteAt(b[:], off)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		return
	}
	t.Fatalf("no data file of %v", id)
}

func newMemFS() *vfs.Mem { return vfs.NewMem() }

func visibleLength(t *testing.T, n *testDataNode, b dfs.Block) int64 {
	t.Helper()
	length, err := n.VisibleLength(testCluster.PoolID, b)
	require.NoError(t, err)
	return length
}

// findReplica returns a block's replica, and whether it is present.
func findReplica(s *blockstore.Store, id dfs.BlockID) (blockstore.Replica, bool) {
	r, err := s.Lookup(id)
	return r, err == nil
}
