package hadooprpc

import (
	"net"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// In real time, the watchdog would take a descheduled handler for a blocked one.
func TestSequentialCallsNeedNoWorkerAndDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, testSequentialCalls)
}

func testSequentialCalls(t *testing.T) {
	e := newEchoHandler()
	s := &Server{}
	s.Handle(testProtocol, 1, ServeAll(AnyUser, func(c *Call) {
		if c.Method != "onWorker" {
			e.ServeRPC(c)
			return
		}
		c.Go(func() { c.ReplyBytes(strconv.AppendBool(nil, c.onWorker)) })
	}))
	defer s.Close()
	ours, theirs := net.Pipe()
	go s.ServeConn(theirs)
	c, err := NewConn(ours, Options{User: user, Protocol: testProtocol})
	require.NoError(t, err)
	defer c.Close()
	callOnWorker := func() string {
		synctest.Wait()
		got, err := c.CallBytes(t.Context(), echoServerMethod("onWorker"), nil)
		require.NoError(t, err)
		return string(got)
	}
	for range 2 * minLoneCalls {
		_, err := c.CallBytes(t.Context(), echoServerMethod("echo"), nil)
		require.NoError(t, err)
		require.Equal(t, "true", callOnWorker(), "the connection also carries cheap calls")
	}
	for range minLoneCalls {
		callOnWorker()
	}
	require.Equal(t, "false", callOnWorker())

	done := make(chan error)
	go func() {
		_, err := c.CallBytes(t.Context(), echoServerMethod("block"), nil)
		done <- err
	}()
	<-e.blocked
	callOnWorker()
	close(e.release)
	require.NoError(t, <-done)
}
