package hadooprpc

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSequentialCallsNeedNoWorkerAndDoNotBlockOthers(t *testing.T) {
	e := newEchoHandler()
	c := dialTestServer(t, startTestServer(t, &Server{}, HandlerFunc(func(c *Call) {
		if c.Method != "onWorker" {
			e.ServeRPC(c)
			return
		}
		c.Go(func() { c.ReplyBytes(strconv.AppendBool(nil, c.onWorker)) })
	})))
	callOnWorker := func() string {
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
