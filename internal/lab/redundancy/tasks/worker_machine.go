package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"sync"

	"redoubt/client"
	"redoubt/internal/emulate/slownet"
	"redoubt/internal/protocol"
)

// readSize is the number of bytes that a node reads per call.
const readSize = 64 << 10

// machine is one emulated node of a process group.
type machine struct {
	j         *job
	n         int // one-based node number
	link      *slownet.Node
	port      net.Listener
	hdfs      *client.Client
	byzantine bool

	ctx  context.Context // canceled when the node is killed
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	term    int            // highest coordinator term seen
	results map[int]uint32 // checksums computed so far, kept to hand to a new coordinator
}

// message is a request or response between nodes, sent as one line of JSON.
type message struct {
	// Do is the request type: "checksum", "lead" (coordinate the job) or "vote".
	Do      string         `json:"do,omitempty"`
	Term    int            `json:"term,omitempty"`
	Block   int            `json:"block,omitempty"`
	Sum     uint32         `json:"sum,omitempty"`
	Answers map[int]uint32 `json:"answers,omitempty"`
	Refused string         `json:"refused,omitempty"`
}

// errRefused is returned when a node rejects a request.
var errRefused = errors.New("refused")

func (j *job) newMachine(ctx context.Context, nodeNumber int) (*machine, error) {
	setup := &j.cfg.Setup
	m := &machine{
		j:       j,
		n:       nodeNumber,
		results: map[int]uint32{},
		link:    j.net.AddNode("", int64(setup.LinkRate), secondsToDuration(setup.LinkLatency)/2),
	}
	m.ctx, m.stop = context.WithCancel(context.WithoutCancel(ctx))

	var err error
	if m.port, err = j.listen(ctx, m.link); err != nil {
		return nil, err
	}
	m.hdfs, err = client.Open(client.Config{
		NameNodes:    j.cfg.NameNodes,
		User:         j.cfg.User,
		Dial:         m.link.Dial,
		RetryTimeout: -1,
		Read:         client.ReadConfig{Attempts: 1},
	})
	if err != nil {
		return nil, errors.Join(err, m.port.Close())
	}

	m.wg.Go(m.serve)
	return m, nil
}

// kill stops a node abruptly, like a power failure, without waiting for it.
func (m *machine) kill() {
	m.stop()
	m.link.Kill()
}

func (m *machine) close() {
	m.kill()
	m.wg.Wait()
	_ = m.hdfs.Close() // read-only client: nothing to flush
}

func (m *machine) serve() {
	for {
		conn, err := m.port.Accept()
		if err != nil {
			return
		}
		m.wg.Go(func() { m.serveConn(conn) })
	}
}

// serveConn handles one request, and cancels it if the requester disconnects.
func (m *machine) serveConn(conn net.Conn) {
	defer conn.Close()
	decoder := json.NewDecoder(conn)
	var req message
	if decoder.Decode(&req) != nil {
		return
	}

	ctx, stop := context.WithCancel(m.ctx)
	defer stop()
	m.wg.Go(func() {
		_ = decoder.Decode(&message{}) // this read returns when the requester closes the connection
		stop()
	})

	resp, err := m.handleRequest(ctx, &req)
	if err != nil {
		resp.Refused = err.Error()
	}
	if ctx.Err() == nil {
		_ = json.NewEncoder(conn).Encode(resp) // on failure, the requester sees the connection close
	}
}

func (m *machine) handleRequest(ctx context.Context, req *message) (message, error) {
	if !m.checkAndAdoptTerm(req) {
		return message{}, errors.New("there is a newer coordinator")
	}

	switch req.Do {
	case "checksum":
		sum, err := m.processBlock(ctx, req.Block)
		return message{Sum: sum}, err
	case "vote":
		return message{Answers: m.knownBlockChecksums()}, nil
	case "lead":
		checksums, err := m.runCoordinator(ctx, req.Term)
		return message{Answers: checksums}, err
	}
	return message{}, errors.New("no such request")
}

// sendRequest sends req from m to another node and waits for the response.
func (m *machine) sendRequest(ctx context.Context, to *machine, req message) (resp message, err error) {
	conn, err := m.link.Dial(ctx, to.port.Addr().String())
	if err != nil {
		return resp, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	if err = json.NewEncoder(conn).Encode(req); err == nil {
		err = json.NewDecoder(conn).Decode(&resp)
	}
	if err == nil && resp.Refused != "" {
		err = errRefused
	}
	return resp, err
}

// processBlock returns a block's checksum. A Byzantine node returns a fake checksum without
// reading. All Byzantine nodes return the same fake, which is the worst case for voting.
func (m *machine) processBlock(ctx context.Context, block int) (sum uint32, err error) {
	current := m.j.beginAttempt(m.n, block)
	receivedBefore := m.link.Counters().Received
	if m.byzantine {
		sum = crc32.Checksum([]byte{byte(block), byte(block >> 8)}, protocol.Castagnoli)
	} else {
		sum, err = m.readBlockAndComputeChecksum(ctx, block)
	}
	m.j.endAttempt(current, sum, m.link.Counters().Received-receivedBefore, err)

	if err == nil {
		m.mu.Lock()
		m.results[block] = sum
		m.mu.Unlock()
	}
	return sum, err
}

func (m *machine) readBlockAndComputeChecksum(ctx context.Context, block int) (sum uint32, err error) {
	f, err := m.hdfs.Open(ctx, blockPath(block))
	if err != nil {
		return 0, err
	}
	defer f.Close()

	buf := make([]byte, readSize)
	bytesRead := int64(0)
	crashOffset := m.j.cfg.Setup.BlockBytes / 3
	for {
		n, err := f.Read(buf)
		sum = crc32.Update(sum, protocol.Castagnoli, buf[:n])
		bytesRead += int64(n)
		if bytesRead >= crashOffset && bytesRead-int64(n) < crashOffset {
			m.j.maybeInjectCrash(m)
		}

		if err == io.EOF {
			return sum, ctx.Err()
		}
		if err != nil {
			return 0, err
		}
	}
}

// knownBlockChecksums returns a copy of the node's results so far, keyed by block number.
func (m *machine) knownBlockChecksums() map[int]uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.results)
}
