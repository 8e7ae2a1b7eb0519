package hadooprpc

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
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
