package hadooprpc

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// leaderCheckHandler is a test handler whose method name selects which responses must wait for a
// check of Raft leadership.
type leaderCheckHandler struct{ term atomic.Uint64 }

func (h *leaderCheckHandler) ServeRPC(c *Call) {
	switch c.Method {
	case "read":
		c.RequireLeaderCheck(CheckAll, h.term.Load())
		c.ReplyBytes(c.Body)
	case "change":
		c.RequireLeaderCheck(CheckErrors, h.term.Load())
		c.ReplyBytes(c.Body)
	case "refuse":
		c.RequireLeaderCheck(CheckErrors, h.term.Load())
		c.Fail("java.io.IOException", "no")
	case "standby":
		c.RequireLeaderCheck(CheckErrors, h.term.Load())
		c.Fail(classStandby, "ask another")
	}
}

// A server that has lost Raft leadership sends a StandbyException instead of a possibly stale
// response. Successful writes and standby errors are sent without checking leadership.
func TestDeposedLeaderSendsStandbyException(t *testing.T) {
	d, leaderTerm := new(leaderCheckHandler), uint64(7)
	checks := 0 // counts leader checks; only one connection at a time updates it
	d.term.Store(7)
	addr := startTestServer(t, &Server{ConfirmLeader: func(_ context.Context, term uint64) error {
		checks++
		if term != leaderTerm {
			return errors.New("another server leads")
		}
		return nil
	}}, d)
	call := func(method string) error {
		var got rawMessage
		return dialTestServer(t, addr).Call(t.Context(), echoServerMethod(method), rawMessage("x"), &got)
	}
	var remote *RemoteError
	require.NoError(t, call("read"))
	require.ErrorAs(t, call("refuse"), &remote)
	require.Equal(t, 2, checks)
	require.NoError(t, call("change"))
	require.ErrorAs(t, call("standby"), &remote)
	require.Equal(t, 2, checks)

	d.term.Store(5)
	require.NoError(t, call("change"))
	require.ErrorAs(t, call("standby"), &remote)
	for _, method := range []string{"read", "refuse"} {
		require.ErrorAs(t, call(method), &remote)
		require.Equal(t, classStandby, remote.Class, method)
	}
	require.Equal(t, 4, checks)

	// Concurrent calls with and without a leadership check each get the right response.
	c := dialTestServer(t, addr)
	var group sync.WaitGroup
	for i := range 200 {
		method := []string{"read", "change"}[i%2]
		group.Go(func() {
			var got rawMessage
			err := c.Call(t.Context(), echoServerMethod(method), rawMessage(method), &got)
			assert.Equal(t, method == "read", err != nil)
			assert.Equal(t, method == "change", string(got) == method)
		})
	}
	group.Wait()
}

// A connection can break between the decision to write a batch and the write.
func TestDiscardedResponsesNeedNoLeaderCheck(t *testing.T) {
	b := &batchWriter{confirm: func(uint64) error { return errors.New("another server leads") }}
	b.init(nil, 0, nil)
	b.buf = appendErrorFrame(nil, responseHeader{}, &RemoteError{Class: classIOException})
	b.unconfirmed.add(0, 1)
	b.abortWithError(ErrClosed)
	b.mu.Lock()
	require.NotPanics(t, b.writeBatchLocked)
	b.mu.Unlock()
}
