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
	Do      string         `json:"do,omitempty"` // request type: "checksum", "lead" (coordinate the job) or "vote"
	Term    int            `json:"term,omitempty"`
	Block   int            `json:"block,omitempty"`
	Sum     uint32         `json:"sum,omitempty"`
	Answers map[int]uint32 `json:"answers,omitempty"`
	Refused string         `json:"refused,omitempty"`
}

// errRefused is returned when a node rejects a request.
var errRefused = errors.New("refused")

func (j *job) newMachine(ctx context.Context, nodeNumber int) (*machine, error) {
	s := &j.cfg.Setup
	m := &machine{j: j, n: nodeNumber, results: map[int]uint32{}, link: j.net.AddNode("", int64(s.LinkRate), secondsToDuration(s.LinkLatency)/2)}
	m.ctx, m.stop = context.WithCancel(context.WithoutCancel(ctx))
	var err error
	if m.port, err = j.listen(ctx, m.link); err != nil {
		return nil, err
	}
	m.hdfs, err = client.Open(
		client.Config{NameNodes: j.cfg.NameNodes, User: j.cfg.User, Dial: m.link.Dial, RetryTimeout: -1, Read: client.ReadConfig{Attempts: 1}},
	)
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
		c, err := m.port.Accept()
		if err != nil {
			return
		}
		m.wg.Go(func() { m.serveConn(c) })
	}
}

// serveConn handles one request, and cancels it if the requester disconnects.
func (m *machine) serveConn(c net.Conn) {
	defer c.Close()
	in := json.NewDecoder(c)
	var q message
	if in.Decode(&q) != nil {
		return
	}
	ctx, stop := context.WithCancel(m.ctx)
	defer stop()
	m.wg.Go(func() {
		_ = in.Decode(&message{}) // this read returns when the requester closes the connection
		stop()
	})
	a, err := m.handleRequest(ctx, &q)
	if err != nil {
		a.Refused = err.Error()
	}
	if ctx.Err() == nil {
		_ = json.NewEncoder(c).Encode(a) // on failure, the requester sees the connection close
	}
}

func (m *machine) handleRequest(ctx context.Context, q *message) (message, error) {
	if !m.checkAndAdoptTerm(q) {
		return message{}, errors.New("there is a newer coordinator")
	}
	switch q.Do {
	case "checksum":
		sum, err := m.processBlock(ctx, q.Block)
		return message{Sum: sum}, err
	case "vote":
		return message{Answers: m.knownBlockChecksums()}, nil
	case "lead":
		checksums, err := m.runCoordinator(ctx, q.Term)
		return message{Answers: checksums}, err
	}
	return message{}, errors.New("no such request")
}

// sendRequest sends q from m to another node and waits for the response.
func (m *machine) sendRequest(ctx context.Context, to *machine, q message) (a message, err error) {
	c, err := m.link.Dial(ctx, to.port.Addr().String())
	if err != nil {
		return a, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err = json.NewEncoder(c).Encode(q); err == nil {
		err = json.NewDecoder(c).Decode(&a)
	}
	if err == nil && a.Refused != "" {
		err = errRefused
	}
	return a, err
}

// processBlock returns a block's checksum. A Byzantine node returns a fake checksum without
// reading. All Byzantine nodes return the same fake, which is the worst case for voting.
func (m *machine) processBlock(ctx context.Context, block int) (sum uint32, err error) {
	a, before := m.j.beginAttempt(m.n, block), m.link.Counters().Received
	if m.byzantine {
		sum = crc32.Checksum([]byte{byte(block), byte(block >> 8)}, protocol.Castagnoli)
	} else {
		sum, err = m.readBlockAndComputeChecksum(ctx, block)
	}
	m.j.endAttempt(a, sum, m.link.Counters().Received-before, err)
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
	done := int64(0)
	middle := m.j.cfg.Setup.BlockBytes / 3
	for {
		n, err := f.Read(buf)
		sum = crc32.Update(sum, protocol.Castagnoli, buf[:n])
		done += int64(n)
		if done >= middle && done-int64(n) < middle {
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
