package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// fakeCluster is a minimal in-memory HDFS with one NameNode, one file at a time, several DataNodes
// and injectable faults. It uses net.Pipe, so it works under synctest.
type fakeCluster struct {
	t   *testing.T
	rpc hadooprpc.Server
	wg  sync.WaitGroup

	mu        sync.Mutex
	nodes     []dfs.DataNodeInfo
	replicas  []map[dfs.BlockID][]byte // replica contents, by DataNode index
	down      map[int]bool             // DataNodes that refuse connections
	blocks    []dfs.Block
	locations map[dfs.BlockID][]int
	open      bool
	length    int64
	genStamp  dfs.GenStamp
	calls     map[string]int
	bad       []dfs.BlockID // blocks reported as corrupt
	repl      int
	size      int64 // block size of the file, in bytes
	conns     []net.Conn
	// ec, if set, makes the file striped. Then locations[group][i] is the DataNode that stores
	// internal block i, or -1 if none does.
	ec *dfs.ECPolicy
	// editFileInfo, if set, alters the file metadata in the fake NameNode's responses, to simulate
	// files that Redoubt's own NameNode would not create.
	editFileInfo func(*hdfspb.HdfsFileStatus, *hdfspb.LocatedBlocks)

	// failAck, if set, is called for each packet written, to inject faults. It returns the pipeline
	// position of the DataNode that fails (-1 for none), and whether to drop the connection.
	failAck func(block dfs.BlockID, seqno int64, nodes []int) (bad int, cut bool)
	// failRead is called before each packet of a read, and may drop the connection or corrupt the
	// packet.
	failRead func(node int, packet int) (cut, corrupt bool)
}

const fakeChunk = 512

func newFakeCluster(t *testing.T, numNodes, replication int, blockSize int64) *fakeCluster {
	c := &fakeCluster{
		t:         t,
		repl:      replication,
		size:      blockSize,
		genStamp:  dfs.FirstGenStamp,
		down:      map[int]bool{},
		locations: map[dfs.BlockID][]int{},
		calls:     map[string]int{},
	}
	for i := range numNodes {
		c.nodes = append(
			c.nodes,
			dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{UUID: string(rune('a' + i)), IP: "10.0.0.1", Host: "dn", XferPort: uint16(1000 + i)}, Location: "/r"},
		)
		c.replicas = append(c.replicas, map[dfs.BlockID][]byte{})
	}
	c.rpc.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, c.serveRPC))
	return c
}

// newClient returns a client of the cluster that is closed when the test ends.
func (c *fakeCluster) newClient(configure func(*Config)) *Client {
	cfg := Config{NameNodes: []string{"nn:1"}, User: "alice", Dial: c.dial, Write: WriteConfig{PacketSize: 2048, SmallBlockSize: -1}}
	if configure != nil {
		configure(&cfg)
	}
	cl, err := Open(cfg)
	require.NoError(c.t, err)
	return cl
}

// close stops the servers and waits for them.
func (c *fakeCluster) close() {
	c.mu.Lock()
	for _, n := range c.conns {
		_ = n.Close()
	}
	c.mu.Unlock()
	_ = c.rpc.Close()
	c.wg.Wait()
}

func (c *fakeCluster) dial(_ context.Context, addr string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	near, far := net.Pipe()
	if addr == "nn:1" {
		c.wg.Add(1)
		go func() {
			defer c.wg.Done()
			c.rpc.ServeConn(far)
		}()
		return near, nil
	}
	for i, n := range c.nodes {
		if addr == net.JoinHostPort(n.IP, itoa(int(n.XferPort))) {
			if c.down[i] {
				break
			}
			c.conns = append(c.conns, far)
			c.wg.Add(1)
			go func() {
				defer c.wg.Done()
				c.serveDataTransfer(i, far)
			}()
			return near, nil
		}
	}
	return nil, errors.New("connection refused: " + addr)
}

func itoa(n int) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return itoa(n/10) + string(rune('0'+n%10))
}

func (c *fakeCluster) locatedBlockProto(b dfs.Block, offset int64) *hdfspb.LocatedBlock {
	lb := dfs.LocatedBlock{Block: b, PoolID: "BP", Offset: offset}
	for index, i := range c.locations[b.ID] {
		if i < 0 {
			continue
		}
		if c.ec != nil {
			lb.Indices = append(lb.Indices, byte(index))
		}
		lb.Locs = append(lb.Locs, dfs.ReplicaLoc{Node: &c.nodes[i], Storage: "s", Type: dfs.StorageDisk})
	}
	return hdfsconv.LocatedBlockToProto(&lb)
}

func (c *fakeCluster) fileStatusProto() *hdfspb.HdfsFileStatus {
	return &hdfspb.HdfsFileStatus{
		FileType:         new(hdfspb.HdfsFileStatus_FileType(2)),
		Path:             []byte{},
		Length:           new(uint64(c.length)),
		Permission:       hdfsconv.ModeToProto(0o644),
		Owner:            new("a"),
		Group:            new("g"),
		ModificationTime: new(uint64(0)),
		AccessTime:       new(uint64(0)),
		BlockReplication: new(uint32(c.repl)),
		Blocksize:        new(uint64(c.size)),
		FileId:           new(uint64(17000)),
		EcPolicy:         hdfsconv.ECPolicyToProto(c.ec),
	}
}

// protoResponse is a response message of the fake NameNode.
type protoResponse interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

func (c *fakeCluster) serveRPC(call *hadooprpc.Call) {
	c.mu.Lock()
	resp, err := c.handleNameNodeCall(call)
	c.mu.Unlock()
	if err != nil {
		var remote *hadooprpc.RemoteError
		if !errors.As(err, &remote) {
			remote = &hadooprpc.RemoteError{Class: "java.io.IOException", Message: err.Error()}
		}
		call.Fail(remote.Class, remote.Message)
		return
	}
	call.Reply(resp)
}

// handleNameNodeCall implements the NameNode RPCs needed to read and write one file.
func (c *fakeCluster) handleNameNodeCall(call *hadooprpc.Call) (protoResponse, error) {
	c.calls[call.Method]++
	switch call.Method {
	case "getServerDefaults":
		return &hdfspb.GetServerDefaultsResponse{ServerDefaults: &hdfspb.FsServerDefaults{
			BlockSize: new(uint64(c.size)), BytesPerChecksum: new(uint32(fakeChunk)), WritePacketSize: new(uint32(2048)), Replication: new(uint32(c.repl)),
			FileBufferSize: new(uint32(4096)), ChecksumType: new(hdfspb.ChecksumType(2)),
		}}, nil
	case "getFileInfo":
		st := c.fileStatusProto()
		if c.editFileInfo != nil {
			c.editFileInfo(st, &hdfspb.LocatedBlocks{})
		}
		return &hdfspb.FileStatusResponse{Fs: st}, nil
	case "create":
		var req hdfspb.CreateRequest
		if err := req.UnmarshalVT(call.Body); err != nil {
			return nil, err
		}
		if c.length > 0 && req.GetCreateFlag()&protocol.CreateFlagOverwrite == 0 {
			return nil, &hadooprpc.RemoteError{Class: "org.apache.hadoop.fs.FileAlreadyExistsException", Message: "/f already exists"}
		}
		c.blocks = nil
		c.length = 0
		c.open = true
		if c.editFileInfo != nil {
			st := c.fileStatusProto()
			c.editFileInfo(st, &hdfspb.LocatedBlocks{})
			return &hdfspb.FileStatusResponse{Fs: st}, nil
		}
		return &hdfspb.FileStatusResponse{Fs: c.fileStatusProto()}, nil
	case "addBlock":
		return c.addBlock(call)
	case "abandonBlock":
		c.blocks = c.blocks[:len(c.blocks)-1]
		return emptyRequest, nil
	case "updateBlockForPipeline":
		c.genStamp++
		b := c.blocks[len(c.blocks)-1]
		b.GenStamp = c.genStamp
		return &hdfspb.BlockResponse{Block: c.locatedBlockProto(b, 0)}, nil
	case "updatePipeline":
		var req hdfspb.UpdatePipelineRequest
		if err := req.UnmarshalVT(call.Body); err != nil {
			return nil, err
		}
		last := &c.blocks[len(c.blocks)-1]
		last.GenStamp = dfs.GenStamp(req.NewBlock.GetGenerationStamp())
		c.locations[last.ID] = nil
		for _, n := range req.NewNodes {
			c.locations[last.ID] = append(c.locations[last.ID], c.datanodeIndexByUUID(n.GetDatanodeUuid()))
		}
		return emptyRequest, nil
	case "getAdditionalDatanode":
		return c.getAdditionalDatanode(call)
	case "complete":
		var req hdfspb.CompleteRequest
		if err := req.UnmarshalVT(call.Body); err != nil {
			return nil, err
		}
		c.commitBlock(req.Last)
		c.open = false
		return &hdfspb.BoolResponse{Result: new(true)}, nil
	case "getBlockLocations":
		out := &hdfspb.LocatedBlocks{
			FileLength:          new(uint64(c.length)),
			UnderConstruction:   new(c.open),
			IsLastBlockComplete: new(true),
			EcPolicy:            hdfsconv.ECPolicyToProto(c.ec),
		}
		at := int64(0)
		for _, b := range c.blocks {
			out.Blocks = append(out.Blocks, c.locatedBlockProto(b, at))
			at += b.Length
		}
		if c.editFileInfo != nil {
			c.editFileInfo(c.fileStatusProto(), out)
		}
		return &hdfspb.GetBlockLocationsResponse{Locations: out}, nil
	case "reportBadBlocks":
		var req hdfspb.ReportBadBlocksRequest
		if err := req.UnmarshalVT(call.Body); err != nil {
			return nil, err
		}
		c.bad = append(c.bad, dfs.BlockID(req.Blocks[0].B.GetBlockId()))
		return emptyRequest, nil
	case "fsync", "renewLease":
		return emptyRequest, nil
	}
	return nil, &hadooprpc.RemoteError{Class: "org.apache.hadoop.ipc.RpcNoSuchMethodException", Message: call.Method}
}

func (c *fakeCluster) datanodeIndexByUUID(uuid string) int {
	return slices.IndexFunc(c.nodes, func(n dfs.DataNodeInfo) bool { return n.UUID == uuid })
}

func (c *fakeCluster) commitBlock(last *hdfspb.ExtendedBlock) {
	if last == nil {
		return
	}
	b := &c.blocks[len(c.blocks)-1]
	require.EqualValues(c.t, b.ID, last.GetBlockId())
	require.EqualValues(c.t, b.GenStamp, last.GetGenerationStamp())
	b.Length = int64(last.GetNumBytes())
	c.length = 0
	for _, b := range c.blocks {
		c.length += b.Length
	}
}

func (c *fakeCluster) addBlock(call *hadooprpc.Call) (protoResponse, error) {
	var req hdfspb.AddBlockRequest
	if err := req.UnmarshalVT(call.Body); err != nil {
		return nil, err
	}
	c.commitBlock(req.Previous)
	c.genStamp++
	b := dfs.Block{ID: dfs.FirstBlockID + dfs.BlockID(c.calls["addBlock"]), GenStamp: c.genStamp}
	if c.ec != nil {
		b.ID = dfs.StripedBit | b.ID*dfs.MaxBlocksInGroup
	}
	c.locations[b.ID] = nil
	for i, n := range c.nodes {
		excluded := slices.ContainsFunc(req.ExcludeNodes, func(d *hdfspb.DatanodeInfo) bool { return d.Id.GetDatanodeUuid() == n.UUID })
		if !excluded && len(c.locations[b.ID]) < c.repl {
			c.locations[b.ID] = append(c.locations[b.ID], i)
		}
	}
	if len(c.locations[b.ID]) == 0 {
		return nil, &hadooprpc.RemoteError{Class: "java.io.IOException", Message: "File /f could only be written to 0 of the 1 minReplication nodes"}
	}
	c.blocks = append(c.blocks, b)
	return &hdfspb.BlockResponse{Block: c.locatedBlockProto(b, c.length)}, nil
}

func (c *fakeCluster) getAdditionalDatanode(call *hadooprpc.Call) (protoResponse, error) {
	var req hdfspb.GetAdditionalDatanodeRequest
	if err := req.UnmarshalVT(call.Body); err != nil {
		return nil, err
	}
	b := c.blocks[len(c.blocks)-1]
	var nodes []int
	used := map[string]bool{}
	for _, d := range req.Existings {
		used[d.Id.GetDatanodeUuid()] = true
		nodes = append(nodes, c.datanodeIndexByUUID(d.Id.GetDatanodeUuid()))
	}
	for _, d := range req.Excludes {
		used[d.Id.GetDatanodeUuid()] = true
	}
	for i, n := range c.nodes {
		if !used[n.UUID] {
			nodes = append(nodes, i)
			break
		}
	}
	c.locations[b.ID] = nodes
	return &hdfspb.BlockResponse{Block: c.locatedBlockProto(b, 0)}, nil
}

// serveDataTransfer serves one data transfer connection as DataNode nodeIndex.
func (c *fakeCluster) serveDataTransfer(nodeIndex int, nc net.Conn) {
	defer nc.Close()
	conn := datatransfer.NewConn(nc)
	defer conn.ReleaseBuffer()
	for {
		op, err := conn.ReadOp()
		if err != nil {
			return
		}
		switch q := op.(type) {
		case *datatransfer.WriteRequest:
			c.serveWriteBlock(nodeIndex, conn, q)
			return
		case *datatransfer.ReadRequest:
			if !c.serveReadBlock(nodeIndex, conn, q) {
				return
			}
		case *datatransfer.TransferRequest:
			c.mu.Lock()
			to := c.datanodeIndexByUUID(q.Targets[0].Node.UUID)
			c.replicas[to][q.Block.ID] = slices.Clone(c.replicas[nodeIndex][q.Block.ID])
			c.mu.Unlock()
			_ = conn.SendResponse(&datatransfer.Response{})
			return
		}
	}
}

// serveWriteBlock receives a block on behalf of all DataNodes in the pipeline and sends their
// acknowledgements.
func (c *fakeCluster) serveWriteBlock(nodeIndex int, conn *datatransfer.Conn, q *datatransfer.WriteRequest) {
	c.mu.Lock()
	nodes := []int{nodeIndex}
	link := ""
	for _, t := range q.Targets {
		n := c.datanodeIndexByUUID(t.Node.UUID)
		if c.down[n] && link == "" {
			link = net.JoinHostPort(t.Node.IP, itoa(int(t.Node.XferPort)))
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		if q.Stage == datatransfer.StageSetupCreate {
			c.replicas[n][q.Block.ID] = nil
		} else if r := c.replicas[n][q.Block.ID]; int64(len(r)) >= q.MinBytes {
			c.replicas[n][q.Block.ID] = r[:q.MinBytes] // truncate to the acknowledged length
		} else {
			c.t.Errorf("node %d has %d bytes of a block, %d were acknowledged", n, len(r), q.MinBytes)
		}
	}
	c.mu.Unlock()
	// If the whole block is sent along with the request, read it before responding, because
	// net.Pipe is unbuffered.
	var whole []datatransfer.Packet
	if q.SmallBlock {
		whole = make([]datatransfer.Packet, 2)
		if conn.ReadSmallBlock(&whole[0], &whole[1]) != nil {
			return
		}
	}
	if link != "" {
		_ = conn.SendResponse(&datatransfer.Response{Status: datatransfer.StatusError, FirstBadLink: link})
		return
	}
	if conn.SendResponse(&datatransfer.Response{}) != nil || q.Stage == datatransfer.StageCloseRecovery {
		return
	}
	var p datatransfer.Packet
	for {
		if len(whole) > 0 {
			p, whole = whole[0], whole[1:]
		} else if err := conn.ReadPacket(&p); err != nil {
			return
		}
		ack := datatransfer.Ack{Seqno: p.Seqno, Replies: make([]datatransfer.Status, len(nodes))}
		if !p.IsHeartbeat() {
			if !c.storePacket(nodes, q, &p, &ack) {
				return
			}
		}
		if _, err := conn.Write(datatransfer.AppendAck(nil, &ack)); err != nil || p.Last || ack.FirstFailedNode() >= 0 {
			return
		}
	}
}

// storePacket stores a packet on the pipeline's DataNodes, stopping at one with an injected fault.
func (c *fakeCluster) storePacket(nodes []int, q *datatransfer.WriteRequest, p *datatransfer.Packet, ack *datatransfer.Ack) bool {
	require.Equal(c.t, -1, q.Checksum.Verify(p.Checksums, p.Data))
	bad, cut := -1, false
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failAck != nil {
		bad, cut = c.failAck(q.Block.ID, p.Seqno, nodes)
	}
	for at, n := range nodes {
		if at == bad {
			ack.Replies[at] = datatransfer.StatusError
			break
		}
		r := c.replicas[n][q.Block.ID]
		if p.Offset > int64(len(r)) {
			c.t.Errorf("packet at %d of a replica of %d bytes", p.Offset, len(r))
			return false
		}
		c.replicas[n][q.Block.ID] = append(r[:p.Offset:p.Offset], p.Data...)
	}
	return !cut
}

// serveReadBlock sends a replica and reports whether the connection can be reused.
func (c *fakeCluster) serveReadBlock(nodeIndex int, conn *datatransfer.Conn, q *datatransfer.ReadRequest) bool {
	c.mu.Lock()
	data := slices.Clone(c.replicas[nodeIndex][q.Block.ID])
	fail := c.failRead
	c.mu.Unlock()
	sum := datatransfer.DefaultChecksum
	from := q.Offset / fakeChunk * fakeChunk
	if conn.SendResponse(&datatransfer.Response{Read: &datatransfer.ReadInfo{Checksum: sum, ChunkOffset: from}}) != nil {
		return false
	}
	end := min((q.Offset+q.Length+fakeChunk-1)/fakeChunk*fakeChunk, int64(len(data)))
	for k := 0; ; k++ {
		n := min(end-from, 1024)
		h := datatransfer.Header{Offset: from, Seqno: int64(k), Last: n <= 0}
		var frame []byte
		if n > 0 {
			frame = sum.AppendDataPacket(nil, &h, data[from:from+n])
		} else {
			frame, _, _ = datatransfer.AppendPacket(nil, &h, 0)
		}
		if fail != nil {
			cut, corrupt := fail(nodeIndex, k)
			if cut {
				return false
			}
			if corrupt {
				frame[len(frame)-1] ^= 1
			}
		}
		if _, err := conn.Write(frame); err != nil {
			return false
		}
		if n <= 0 {
			break
		}
		from += n
	}
	_, err := conn.ReadClientReadStatus()
	return err == nil
}

// fileContents returns the file's data, and checks that all replicas of each block agree.
func (c *fakeCluster) fileContents() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []byte
	for _, b := range c.blocks {
		for _, n := range c.locations[b.ID] {
			require.Len(c.t, c.replicas[n][b.ID], int(b.Length), "block %v on node %d", b, n)
			require.Equal(c.t, c.replicas[c.locations[b.ID][0]][b.ID], c.replicas[n][b.ID])
		}
		out = append(out, c.replicas[c.locations[b.ID][0]][b.ID]...)
	}
	return out
}
