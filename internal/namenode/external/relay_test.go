package external_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/external"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/clientrpc"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// The tests in this file send single requests, so that no client's retries hide a failure.

// fixture is a Listener in front of a cluster of three DataNodes, which it tries in a fixed order.
type fixture struct {
	*namenode.NameNode
	t        *testing.T
	cluster  *minicluster.Cluster
	listener *external.Listener
	addr     string
	data     []byte // the contents of /f, whose only block is file
	file     datatransfer.BlockRef

	mu       sync.Mutex
	dialed   []string
	reported []string // the UUIDs of the replicas reported as corrupt
}

func newFixture(t *testing.T, maxConns int, settings ...string) *fixture {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 3, Settings: settings})
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	f := &fixture{NameNode: c.NameNode(), t: t, cluster: c, addr: port.Addr().String(), data: randomBytes(3 * blockSize)}
	f.listener = external.NewListener(port, external.Config{
		Cluster: f, Superuser: c.User(), Public: external.Address{Host: "public", Port: 1}, MaxConns: maxConns, Dial: f.dialDataNode,
		Log: slog.New(slog.DiscardHandler),
	})
	rpc := new(hadooprpc.Server)
	clientrpc.RegisterUserProtocols(rpc, f.wrap(), clientrpc.Options{})
	f.listener.HandleDataNodeProtocol(rpc)
	var servers sync.WaitGroup
	servers.Go(func() { _ = rpc.Serve(f.listener.RPC()) })
	servers.Go(func() { _ = f.listener.Serve() })
	t.Cleanup(func() {
		f.listener.Close()
		require.NoError(t, rpc.Close())
		servers.Wait()
	})
	require.NoError(t, c.Client().WriteFile(t.Context(), "/f", f.data, client.CreateOptions{}))
	require.NoError(t, c.WaitForRedundancy(t.Context()))
	f.file = blockRef(locateLastBlock(t, c.Client(), "/f"))
	return f
}

func blockRef(b *dfs.LocatedBlock) datatransfer.BlockRef {
	return datatransfer.BlockRef{PoolID: b.PoolID, Block: b.Block, Token: b.Token}
}

func (f *fixture) wrap() clientrpc.NameNode { return f.listener.WrapNameNode(f) }

func (f *fixture) MetaSave(*protocol.Caller, string) error { return errors.ErrUnsupported }

func (f *fixture) LocateBlock(id dfs.BlockID) []dfs.DataNodeID {
	return slices.SortedFunc(slices.Values(f.NameNode.LocateBlock(id)), func(a, b dfs.DataNodeID) int { return strings.Compare(a.UUID, b.UUID) })
}

func (f *fixture) ReportBadBlocks(_ context.Context, _ *protocol.Caller, blocks []protocol.BadBlock) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range blocks {
		f.reported = append(f.reported, b.Nodes[0].UUID)
	}
	return nil
}

func (f *fixture) dialDataNode(ctx context.Context, addr string) (net.Conn, error) {
	f.mu.Lock()
	f.dialed = append(f.dialed, addr)
	f.mu.Unlock()
	return hadooprpc.DialTCP(ctx, addr)
}

func (f *fixture) observed() (dialed, reported []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.dialed), slices.Clone(f.reported)
}

// replica returns the DataNode that the relay tries in the nth place.
func (f *fixture) replica(n int) (uuid string, index int) {
	uuid = f.LocateBlock(f.file.ID)[n].UUID
	return uuid, indexOf(f.t, f.cluster, uuid)
}

func (f *fixture) connect() *datatransfer.Conn {
	nc, err := net.Dial("tcp", f.addr)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = nc.Close() })
	return datatransfer.NewConn(nc)
}

func (f *fixture) call(q datatransfer.Request) *datatransfer.Response {
	resp, err := f.connect().Call(q)
	require.NoError(f.t, err)
	return resp
}

// read reads a range of /f, checks it, and confirms it.
func (f *fixture) read(conn *datatransfer.Conn, offset, length int64) error {
	r, err := conn.StartRead(&datatransfer.ReadRequest{Block: f.file, Client: "test", Offset: offset, Length: length})
	var got []byte
	for err == nil {
		var data []byte
		data, err = r.Next()
		got = append(got, data...)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	require.True(f.t, bytes.Equal(f.data[offset:offset+length], got))
	return r.Finish()
}

// addBlock allocates the first block of a new file, and returns the request that would write it.
func (f *fixture) addBlock(path string) (*datatransfer.WriteRequest, []dfs.ReplicaLoc) {
	caller := &protocol.Caller{User: f.cluster.User()}
	_, err := f.cluster.Client().Create(f.t.Context(), path, client.CreateOptions{})
	require.NoError(f.t, err)
	open, _, err := f.OpenFiles(caller, 0, path, false)
	require.NoError(f.t, err)
	b, err := f.wrap().AddBlock(f.t.Context(), caller, &protocol.AddBlockRequest{Path: path, Holder: open[0].Holder})
	require.NoError(f.t, err)
	q := &datatransfer.WriteRequest{
		Block: blockRef(b), Client: "test", Stage: datatransfer.StageSetupCreate, StorageID: b.Locs[0].Storage,
		Checksum: datatransfer.Checksum{Type: dfs.ChecksumCRC32C, BytesPer: 512},
	}
	for _, loc := range b.Locs[1:] {
		q.Targets = append(q.Targets, protocol.Target{Node: loc.Node.DataNodeID, Storage: loc.Storage})
	}
	return q, b.Locs
}

func (f *fixture) kill(uuid string) { f.cluster.DataNodeHandle(indexOf(f.t, f.cluster, uuid)).Kill() }

func TestReadsShareTheirConnections(t *testing.T) {
	f := newFixture(t, 100)
	conn := f.connect()
	for _, r := range [][2]int64{{0, 3 * blockSize}, {1000, 1}, {3*blockSize - 700, 700}, {513, blockSize}} {
		require.NoError(t, f.read(conn, r[0], r[1]))
	}
	dialed, _ := f.observed()
	require.Less(t, len(dialed), 4)
}

func TestReadBypassesDeadAndSilentDataNodes(t *testing.T) {
	long.SkipIfSampling(t)
	f := newFixture(t, 100)
	_, silent := f.replica(0)
	dead, _ := f.replica(1)
	f.cluster.DataNodeHandle(silent).Pause()
	defer f.cluster.DataNodeHandle(silent).Resume()
	f.kill(dead)
	require.NoError(t, f.read(f.connect(), 0, 3*blockSize))
}

// The silent DataNode is the only one left, so the relay must not give up on it.
func TestReadWaitsForSilentDataNodeWithoutSubstitute(t *testing.T) {
	long.SkipIfSampling(t)
	f := newFixture(t, 100)
	_, silent := f.replica(0)
	second, _ := f.replica(1)
	third, _ := f.replica(2)
	f.kill(second)
	f.kill(third)
	f.cluster.DataNodeHandle(silent).Pause()
	done := make(chan error)
	conn := f.connect()
	go func() { done <- f.read(conn, 0, 1000) }()
	require.Eventually(t, func() bool {
		dialed, _ := f.observed()
		return len(dialed) == 3
	}, time.Minute, 10*time.Millisecond)
	f.cluster.DataNodeHandle(silent).Resume()
	require.NoError(t, <-done)
}

func TestSecondReadBypassesCorruptReplicas(t *testing.T) {
	f := newFixture(t, 100)
	first, i := f.replica(0)
	second, j := f.replica(1)
	_, k := f.replica(2)
	require.NoError(t, f.cluster.CorruptBlock(t.Context(), "/f", 0, i, j))
	require.True(t, dfs.Is(f.read(f.connect(), 0, 3*blockSize), dfs.Corrupt))

	// The client believes that it has read from any one of its locations.
	blamed := []protocol.BadBlock{{Block: f.file.Block, Nodes: f.LocateBlock(f.file.ID)[2:]}}
	require.NoError(t, f.wrap().ReportBadBlocks(t.Context(), nil, blamed))
	require.NoError(t, f.read(f.connect(), 100, 3*blockSize-200))
	_, reported := f.observed()
	require.Equal(t, []string{first, second}, reported)

	require.NoError(t, f.cluster.CorruptBlock(t.Context(), "/f", 0, k))
	require.True(t, dfs.Is(f.read(f.connect(), 0, 3*blockSize), dfs.Corrupt))
}

// Hadoop's client rejects a gap in the sequence numbers.
func TestPacketsStayNumberedAcrossReplicas(t *testing.T) {
	f := newFixture(t, 100)
	_, i := f.replica(0)
	require.NoError(t, f.cluster.CorruptBlock(t.Context(), "/f", 0, i))
	require.Error(t, f.read(f.connect(), 0, 3*blockSize))
	conn := f.connect()
	resp, err := conn.Call(&datatransfer.ReadRequest{Block: f.file, Client: "test", Length: 3 * blockSize})
	require.NoError(t, err)
	require.NoError(t, resp.Err())
	var p datatransfer.Packet
	for seqno := int64(0); !p.Last; seqno++ {
		require.NoError(t, conn.ReadPacket(&p))
		require.Equal(t, seqno, p.Seqno)
	}
}

func TestFailedPipelineSetupNamesOnlyTheDeadMember(t *testing.T) {
	f := newFixture(t, 100)
	q, locs := f.addBlock("/new")
	f.kill(locs[2].Node.UUID)
	resp := f.call(q)
	require.Error(t, resp.Err())
	blamed := slices.IndexFunc(locs, func(l dfs.ReplicaLoc) bool { return l.Node.TransferAddr() == resp.FirstBadLink })
	require.Equal(t, 2, blamed)

	f.kill(locs[0].Node.UUID)
	resp = f.call(q)
	require.Error(t, resp.Err())
	require.Empty(t, resp.FirstBadLink)
}

// hdfs-native finds the replacement by its address, and overstates the length of the block.
func TestReplacementSuitsHDFSNative(t *testing.T) {
	f := newFixture(t, 100)
	q, locs := f.addBlock("/new")
	q.StorageID, q.Targets = locs[1].Storage, nil
	require.NoError(t, f.call(q).Err())
	caller := &protocol.Caller{User: f.cluster.User()}
	open, _, err := f.OpenFiles(caller, 0, "/new", false)
	require.NoError(t, err)
	b, err := f.wrap().AdditionalDatanode(t.Context(), caller, &protocol.AdditionalDatanodeRequest{
		Path: "/new", Holder: open[0].Holder, Block: q.Block.Block, Count: 1,
		Existing: []dfs.DataNodeID{locs[1].Node.DataNodeID}, Exclude: []dfs.DataNodeID{locs[0].Node.DataNodeID},
	})
	require.NoError(t, err)
	added := b.Locs[1].Node
	require.NotContains(t, []string{locs[0].Node.TransferAddr(), locs[1].Node.TransferAddr()}, added.TransferAddr())

	transfer := &datatransfer.TransferRequest{Block: blockRef(b), Client: "test", Targets: []protocol.Target{{Node: added.DataNodeID}}}
	transfer.Block.Length = 1000
	require.NoError(t, f.call(transfer).Err())
}

// hdfs-native shuts down its sending side after the last packet, whose ack a busy disk can delay.
func TestHalfClosedWriterKeepsWaitingForAcks(t *testing.T) {
	long.SkipIfSampling(t)
	f := newFixture(t, 100)
	q, locs := f.addBlock("/new")
	conn := f.connect()
	resp, err := conn.Call(q)
	require.NoError(t, err)
	require.NoError(t, resp.Err())
	first := f.cluster.DataNodeHandle(indexOf(t, f.cluster, locs[0].Node.UUID))
	first.Pause()
	defer first.Resume()
	_, err = conn.Net.Write([]byte{0}) // the DataNode stalls when it reads this
	require.NoError(t, err)
	require.NoError(t, conn.Net.(*net.TCPConn).CloseWrite())

	require.NoError(t, conn.Net.SetReadDeadline(time.Now().Add(7*time.Second))) // above lingerTimeout
	_, err = conn.Net.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestWriteWithoutStorageIDGoesToTheOnlyPossibleDataNode(t *testing.T) {
	f := newFixture(t, 100)
	q, locs := f.addBlock("/new")
	q.StorageID = ""
	require.NoError(t, f.call(q).Err())
	first, _ := f.LookupDataNode(locs[0].Node.UUID)
	dialed, _ := f.observed()
	require.Equal(t, []string{first.TransferAddr()}, dialed)

	q, locs = f.addBlock("/recovered")
	q.StorageID, q.Targets = "", q.Targets[1:]
	require.ErrorContains(t, f.call(q).Err(), "could be meant for 2 DataNodes")
	f.kill(locs[0].Node.UUID)
	require.NoError(t, f.call(q).Err())
}

// askVisibleLength asks the relay for the length of a block, and returns the error.
func (f *fixture) askVisibleLength(b dfs.Block) error {
	req := &hdfspb.GetReplicaVisibleLengthRequest{Block: hdfsconv.ExtendedBlockToProto(f.file.PoolID, b)}
	body, err := req.MarshalVT()
	require.NoError(f.t, err)
	_, err = call(f.t, f.addr, "ann", hdfspb.ClientDatanodeProtocol, "getReplicaVisibleLength", body)
	return err
}

// A reader takes a block for empty if no DataNode has it.
func TestMissingReplicaIsReportedOnlyIfAllDataNodesAgree(t *testing.T) {
	f := newFixture(t, 100)
	newer := f.file.Block
	newer.GenStamp++
	require.ErrorContains(t, f.askVisibleLength(newer), "ReplicaNotFoundException")

	last, _ := f.replica(2)
	f.kill(last)
	err := f.askVisibleLength(newer)
	require.Error(t, err)
	require.NotContains(t, err.Error(), "ReplicaNotFoundException")
}

func TestUnwrittenBlockIsEmptyAlthoughADataNodeIsDown(t *testing.T) {
	f := newFixture(t, 100)
	q, locs := f.addBlock("/new")
	f.kill(locs[0].Node.UUID)

	isOmitted := func() bool { return len(f.LocateBlock(q.Block.ID)) == 2 }
	require.Eventually(t, isOmitted, time.Minute, 10*time.Millisecond)
	require.ErrorContains(t, f.askVisibleLength(q.Block.Block), "ReplicaNotFoundException")

	// No DataNode has the first internal block of this group.
	require.ErrorContains(t, f.askVisibleLength(dfs.Block{ID: 1 << 63}), "ReplicaNotFoundException")
}

func TestClientCannotChooseWhereTheClusterConnects(t *testing.T) {
	f := newFixture(t, 100)
	canary, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer canary.Close()
	port := uint16(canary.Addr().(*net.TCPAddr).Port)
	forge := func(uuid string) dfs.DataNodeID {
		return dfs.DataNodeID{UUID: uuid, IP: "127.0.0.1", Host: "127.0.0.1", XferPort: port, IPCPort: port}
	}

	q, locs := f.addBlock("/new")
	q.Targets[1].Node = forge("unknown")
	require.ErrorContains(t, f.call(q).Err(), "is not registered")
	transfer := &datatransfer.TransferRequest{Block: f.file, Client: "test", Targets: q.Targets[1:]}
	require.ErrorContains(t, f.call(transfer).Err(), "is not registered")
	q.Targets[1].Node = forge(locs[2].Node.UUID)
	require.NoError(t, f.call(q).Err())
	f.call(transfer)
	q.StorageID = canary.Addr().String() + "/storage"
	require.ErrorContains(t, f.call(q).Err(), "is not registered")

	cl := f.cluster.Client()
	require.NoError(t, cl.Admin().EnableECPolicy(t.Context(), "XOR-2-1-1024k"))
	require.NoError(t, cl.WriteFile(t.Context(), "/striped", f.data, client.CreateOptions{ECPolicy: "XOR-2-1-1024k"}))
	var striped *dfs.LocatedBlocks
	require.Eventually(t, func() bool { // the file can be closed before the last DataNode's report
		striped, err = cl.BlockLocations(t.Context(), "/striped", 0, 1)
		return err == nil && len(striped.Last.Locs) == 3
	}, time.Minute, 10*time.Millisecond)
	group := &datatransfer.GroupChecksumRequest{Group: blockRef(striped.Last), Policy: striped.ECPolicy, Length: striped.FileLength}
	for i, uuid := range []string{"unknown", striped.Last.Locs[1].Node.UUID, striped.Last.Locs[2].Node.UUID} {
		group.Locations = append(group.Locations, datatransfer.InternalBlockLocation{Index: i, Node: forge(uuid)})
	}
	require.NoError(t, f.call(group).Err())

	// The canary's first connection must be this one.
	own, err := net.Dial("tcp", canary.Addr().String())
	require.NoError(t, err)
	defer own.Close()
	accepted, err := canary.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	require.Equal(t, own.LocalAddr().String(), accepted.RemoteAddr().String())
}

func TestOperationsOfDataNodesAreRefused(t *testing.T) {
	f := newFixture(t, 100)
	write, _ := f.addBlock("/new")
	copied, transferred := *write, *write
	copied.Client, transferred.Stage = "", datatransfer.StageTransferFinalized
	for _, q := range []datatransfer.Request{
		&copied, &transferred,
		&datatransfer.TransferRequest{Block: f.file, Targets: write.Targets},
		&datatransfer.CopyRequest{Block: f.file},
		&datatransfer.ReplaceRequest{Block: f.file, Source: write.Targets[0].Node},
		&datatransfer.CustomRequest{Body: []byte{1}},
		&datatransfer.ShmRequest{Client: "test"},
	} {
		require.ErrorContains(t, f.call(q).Err(), "is not served on the external port", q.Op())
	}
	dialed, _ := f.observed()
	require.Empty(t, dialed)
}

func TestDataNodesStillCheckBlockTokens(t *testing.T) {
	f := newFixture(t, 100, "dfs.block.access.token.enable=true")
	write, _ := f.addBlock("/new")
	write.Block.Token, f.file.Token = f.file.Token, write.Block.Token
	for _, q := range []datatransfer.Request{
		write,
		&datatransfer.ReadRequest{Block: f.file, Client: "test", Length: 1},
		&datatransfer.ChecksumRequest{Block: f.file},
		&datatransfer.TransferRequest{Block: f.file, Client: "test", Targets: write.Targets},
	} {
		require.Equal(t, datatransfer.StatusErrorToken, f.call(q).Status, q.Op())
	}
}

func TestStalledTransfersAreLimitedAndDelayNoCall(t *testing.T) {
	const maxConns = 8
	f := newFixture(t, maxConns)
	stall := &datatransfer.ReadRequest{Block: f.file, Client: "test", Length: 3 * blockSize}
	for range maxConns - 1 { // one is reserved for new connections
		require.NoError(t, f.call(stall).Err())
	}
	require.ErrorContains(t, f.call(stall).Err(), "too many connections")
	for range 3 * maxConns {
		f.connect() // and send nothing
	}
	cl, err := client.Open(client.Config{NameNodes: []string{f.addr}, User: f.cluster.User()})
	require.NoError(t, err)
	defer cl.Close()
	require.NoError(t, cl.Mkdirs(t.Context(), "/d", client.MkdirsOptions{}))
}

func TestOversizedAndForeignRequestsOnlyEndTheirConnection(t *testing.T) {
	f := newFixture(t, 100)
	oversized, err := datatransfer.AppendRequest(nil, &datatransfer.ReadRequest{Block: f.file, Client: strings.Repeat("x", 100<<10), Length: 1})
	require.NoError(t, err)
	for _, input := range [][]byte{oversized, {0, 27, 81}, {0xde, 0xad, 0xbe, 0xef}, {0x16, 3, 1}} {
		conn := f.connect()
		_, err := conn.Write(input)
		require.NoError(t, err)
		_, err = conn.ReadResponse()
		require.Error(t, err)
	}
	require.NoError(t, f.read(f.connect(), 0, 1))
}

// The fixture accepts no HTTP connections, like a server that cannot keep up with a flood.
func TestConnectionsThatWaitForTheirServerAreLimited(t *testing.T) {
	const maxConns = 8
	f := newFixture(t, maxConns)
	var closed atomic.Int64
	for range 20 * maxConns {
		conn := f.connect()
		_, _ = conn.Write([]byte("G")) // it may have been evicted already
		go func() {
			_, _ = io.Copy(io.Discard, conn.Net)
			closed.Add(1)
		}()
		_ = f.read(f.connect(), 0, 1) // lets the listener catch up
	}
	require.Eventually(t, func() bool { return closed.Load() >= 19*maxConns }, 20*time.Second, 10*time.Millisecond)
}

// The dropped member is alive and first among the locations, but may have been dropped for its disk.
func TestReplacementIsCopiedFromTheWritersPipeline(t *testing.T) {
	f := newFixture(t, 100)
	caller := &protocol.Caller{User: f.cluster.User()}
	w, err := f.cluster.Client().Create(t.Context(), "/open", client.CreateOptions{Replication: 2})
	require.NoError(t, err)
	_, err = w.Write(f.data[:1000])
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	open, _, err := f.OpenFiles(caller, 0, "/open", false)
	require.NoError(t, err)
	last := locateLastBlock(t, f.cluster.Client(), "/open")
	members := f.LocateBlock(last.ID)
	dropped, kept := members[0], members[1]
	storage := last.Locs[slices.IndexFunc(last.Locs, func(l dfs.ReplicaLoc) bool { return l.Node.UUID == kept.UUID })].Storage
	b, err := f.wrap().AdditionalDatanode(t.Context(), caller, &protocol.AdditionalDatanodeRequest{
		Path: "/open", Holder: open[0].Holder, Block: last.Block, Count: 1,
		Existing: []dfs.DataNodeID{kept}, Storages: []string{storage}, Exclude: []dfs.DataNodeID{dropped},
	})
	require.NoError(t, err)
	added := b.Locs[slices.IndexFunc(b.Locs, func(l dfs.ReplicaLoc) bool { return l.Node.UUID != kept.UUID })]
	q := &datatransfer.TransferRequest{Block: blockRef(last), Client: "test", Targets: []protocol.Target{{Node: added.Node.DataNodeID, Storage: added.Storage}}}
	require.NoError(t, f.call(q).Err())
	dialed, _ := f.observed()
	require.Contains(t, dialed, kept.TransferAddr())
	require.NotContains(t, dialed, dropped.TransferAddr())
}

// A client that sends its status early leaves packets on the connection to the DataNode. The relay would
// take them for the next response, whose contents the owner of the file could thus choose.
func TestConnectionOfASplicedReadIsNotReused(t *testing.T) {
	f := newFixture(t, 100)
	conn := f.connect()
	require.NoError(t, f.read(conn, 0, 3*blockSize))
	before, _ := f.observed()
	require.NoError(t, f.read(conn, 0, 1))
	after, _ := f.observed()
	require.Greater(t, len(after), len(before))
}

// writeCorruptFile replaces f.file by a block whose only replica is corrupt.
func (f *fixture) writeCorruptFile(bytesPerChecksum uint32) {
	cfg := client.Config{NameNodes: []string{f.cluster.RPCAddr()}, User: f.cluster.User()}
	cfg.Write.BytesPerChecksum = bytesPerChecksum
	cl, err := client.Open(cfg)
	require.NoError(f.t, err)
	defer cl.Close()
	require.NoError(f.t, cl.WriteFile(f.t.Context(), "/corrupt", f.data, client.CreateOptions{Replication: 1}))
	f.file = blockRef(locateLastBlock(f.t, cl, "/corrupt"))
	_, i := f.replica(0)
	require.NoError(f.t, f.cluster.CorruptBlock(f.t.Context(), "/corrupt", 0, i))
}

func TestLargeChunksAreNotBuffered(t *testing.T) {
	f := newFixture(t, 100)
	f.writeCorruptFile(blockSize)
	for range 2 {
		require.True(t, dfs.Is(f.read(f.connect(), 0, 3*blockSize), dfs.Corrupt))
	}
	_, reported := f.observed()
	require.Empty(t, reported, "the relay has verified the packets")
}

// Hadoop's client reports after its retry. The only location that is left by then is the healthy one.
func TestOnlyTheRelayReportsEvenTheLastReplica(t *testing.T) {
	f := newFixture(t, 100)
	f.writeCorruptFile(512)
	uuid, _ := f.replica(0)
	blamed := []protocol.BadBlock{{Block: f.file.Block, Nodes: f.LocateBlock(f.file.ID)}}
	require.NoError(t, f.wrap().ReportBadBlocks(t.Context(), nil, blamed))
	_, reported := f.observed()
	require.Empty(t, reported)
	for range 2 {
		require.True(t, dfs.Is(f.read(f.connect(), 0, 3*blockSize), dfs.Corrupt))
	}
	_, reported = f.observed()
	require.Equal(t, []string{uuid}, reported)
}

func TestDroppedMemberReturnsOnlyOnceAndIfItResponds(t *testing.T) {
	f := newFixture(t, 100)
	w, err := f.cluster.Client().Create(t.Context(), "/open", client.CreateOptions{})
	require.NoError(t, err)
	defer w.Abort()
	_, err = w.Write([]byte("x"))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	caller := &protocol.Caller{User: f.cluster.User()}
	open, _, err := f.OpenFiles(caller, 0, "/open", false)
	require.NoError(t, err)
	b := locateLastBlock(t, f.cluster.Client(), "/open")
	dropped := b.Locs[0].Node.DataNodeID
	countMembers := func(failed ...dfs.DataNodeID) int {
		pipeline, err := f.wrap().AdditionalDatanode(t.Context(), caller, &protocol.AdditionalDatanodeRequest{
			Path: "/open", Holder: open[0].Holder, Block: b.Block, Count: 1, Exclude: failed, NoWait: true,
			Existing: []dfs.DataNodeID{b.Locs[1].Node.DataNodeID, b.Locs[2].Node.DataNodeID},
		})
		require.NoError(t, err)
		return len(pipeline.Locs)
	}
	require.Equal(t, 3, countMembers(dropped))
	require.Equal(t, 2, countMembers(dropped, dropped))
	f.kill(dropped.UUID)
	require.Equal(t, 2, countMembers(dropped))
}
