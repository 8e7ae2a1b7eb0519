package hadooprpc

import (
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/fairqueue"
)

func dialAs(t *testing.T, addr, user string) *Conn {
	t.Helper()
	c, err := Dial(t.Context(), addr, Options{User: user, Protocol: testProtocol})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func isDataNode(p *Peer, _ string) bool { return p.User == "datanode" }

func TestOneUserCannotTakeAllWorkers(t *testing.T) {
	const workers = 16
	h := newEchoHandler()
	addr := startTestServer(t, &Server{MaxWorkers: workers, IsPriority: isDataNode}, h)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer close(h.release)
	block := func(user string, sent, served int) {
		for range sent {
			c := dialAs(t, addr, user)
			calls.Go(func() { _, _ = c.CallBytes(t.Context(), echoServerMethod("block"), nil) })
		}
		for range served {
			<-h.blocked
		}
	}
	block("alice", 2*workers, workers-workers/8)
	block("bob", workers/8, workers/8)
	block("datanode", 1, 1)
	require.Empty(t, h.blocked)
}

func TestOneUserCannotTakeAllConnections(t *testing.T) {
	const conns, forClients = 32, 28
	s := &Server{MaxConns: conns, IsPriority: isDataNode}
	addr := startTestServer(t, s, newEchoHandler())
	connect := func(user string) error {
		_, err := dialAs(t, addr, user).CallBytes(t.Context(), echoServerMethod("echo"), nil)
		return err
	}
	for range forClients {
		require.NoError(t, connect("alice"))
	}
	require.Error(t, connect("alice"))
	for range forClients / 2 {
		require.NoError(t, connect("bob"))
	}
	require.Error(t, connect("bob"), "both have the same share")
	for range conns / 2 {
		require.NoError(t, connect("datanode"))
	}
}

// pipeServer is a server whose clients are in-memory pipes. Besides echoHandler's methods, it has
// "long", which steps aside and then blocks.
type pipeServer struct {
	*Server
	*echoHandler
	t *testing.T
}

func runPipeServerTest(t *testing.T, maxWorkers int, test func(*testing.T, *pipeServer)) {
	synctest.Test(t, func(t *testing.T) {
		s := &pipeServer{&Server{MaxWorkers: maxWorkers, MaxConns: 8}, newEchoHandler(), t}
		s.Handle(testProtocol, 1, ServeAll(AnyUser, func(c *Call) {
			if c.Method != "long" {
				s.ServeRPC(c)
				return
			}
			c.Go(func() {
				fairqueue.StepAside(c.Context())
				<-c.Context().Done()
			})
		}))
		defer s.Close()
		test(t, s)
	})
}

func (s *pipeServer) connect() net.Conn { return s.connectAs(user) }

func (s *pipeServer) connectAs(user string) net.Conn {
	ours, theirs := net.Pipe()
	go s.ServeConn(theirs)
	_, err := ours.Write(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(s.t, user)...))
	require.NoError(s.t, err)
	synctest.Wait()
	return ours
}

// send sends calls, and reports whether the server has read them all without delay.
func (s *pipeServer) send(nc net.Conn, count int, method, body string) bool {
	require.NoError(s.t, nc.SetDeadline(time.Now().Add(time.Millisecond)))
	for range count {
		if _, err := nc.Write(buildCallFrame(s.t, 1, method, body)); err != nil {
			return false
		}
		synctest.Wait()
	}
	return true
}

func (s *pipeServer) requireAnswer(nc net.Conn, method string) {
	require.True(s.t, s.send(nc, 1, method, "x"))
	_, body := readResponseFrame(s.t, nc)
	require.Equal(s.t, "\x01x", string(body))
}

// With 8 workers, a user has 7 turns, and 4 calls without a turn.
func TestCallsThatStepAsideLeaveTheirWorkersToQuickCalls(t *testing.T) {
	runPipeServerTest(t, 8, func(t *testing.T, s *pipeServer) {
		nc := s.connect()
		require.True(t, s.send(nc, 4+6, "long", ""))
		s.requireAnswer(nc, "go")
		require.True(t, s.send(nc, 2, "long", ""))
		require.False(t, s.send(nc, 1, "echo", ""), "the calls in progress must be limited")
	})
}

func TestWaitForAWorkerBlocksNoOtherCallAndEndsWithTheConnection(t *testing.T) {
	runPipeServerTest(t, 8, func(t *testing.T, s *pipeServer) {
		require.True(t, s.send(s.connect(), 7, "block", ""))
		nc := s.connect()
		require.True(t, s.send(nc, 4, "block", ""))
		s.requireAnswer(nc, "echo")
		require.Equal(t, 4, s.Traffic().Queued)
		require.NoError(t, nc.Close())
		synctest.Wait()
		require.Zero(t, s.Traffic().Queued)
		require.Len(t, s.blocked, 7, "the calls of the closed connection must not run")

		nc = s.connect()
		require.True(t, s.send(nc, 4, "block", ""))
		s.requireAnswer(nc, "echo")
	})
}

func TestLargeRequestsDoNotPileUpBeforeTheWorkers(t *testing.T) {
	runPipeServerTest(t, 8, func(t *testing.T, s *pipeServer) {
		nc := s.connect()
		require.True(t, s.send(nc, 7+1, "block", strings.Repeat("x", 2*initialBufferSize)))
		require.False(t, s.send(nc, 1, "echo", ""))
		require.Len(t, s.blocked, 7)
	})
}

func TestUnreadResponseHoldsNoWorker(t *testing.T) {
	runPipeServerTest(t, 1, func(t *testing.T, s *pipeServer) {
		require.True(t, s.send(s.connect(), 1, "block", ""))
		close(s.release)
		synctest.Wait()
		s.requireAnswer(s.connect(), "go")
	})
}

func TestEvictionEndsTheCallsOfAConnectionThatIsNotBeingRead(t *testing.T) {
	runPipeServerTest(t, 1, func(t *testing.T, s *pipeServer) {
		require.True(t, s.send(s.connect(), 2, "block", ""))
		time.Sleep(time.Second)
		for range 6 {
			s.connect()
		}
		require.Equal(t, 1, s.Traffic().Queued)
		s.connectAs("bob")
		require.Zero(t, s.Traffic().Queued)
	})
}
