package hadooprpc

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A handler that blocks the connection's reader goroutine delays other calls only briefly.
func TestBlockedHandlerDoesNotStallConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		s := &Server{}
		s.Handle(testProtocol, 1, ServeAll(AnyUser, func(c *Call) {
			switch c.Method {
			case "waits":
				<-hang
			case "waits, then wants a worker":
				<-hang
				c.Go(func() { c.ReplyBytes(c.Body) })
				return
			}
			c.ReplyBytes(c.Body)
		}))
		ours, theirs := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() { s.ServeConn(theirs) })
		large := string(make([]byte, 100<<10)) // a large body makes the read buffer grow
		methods := []string{"quick", "waits", "waits", "waits, then wants a worker"}
		wg.Go(func() {
			_, err := ours.Write(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...))
			for i := range int32(400) {
				if err == nil {
					_, err = ours.Write(buildCallFrame(t, i, methods[i%4], fmt.Sprint(i, large)))
				}
			}
			if err != nil {
				t.Error(err)
			}
		})
		responded := map[int32]bool{}
		readResponse := func() {
			h, body := readResponseFrame(t, ours)
			id := int32(h.GetCallId())
			require.Contains(t, string(body[:10]), fmt.Sprint(id, "\x00"), "the request stays as it was")
			responded[id] = true
		}
		begun := time.Now()
		for range 100 {
			readResponse()
		}
		require.LessOrEqual(t, time.Since(begun), 2*watchdogInterval)
		for id := range responded {
			require.Zero(t, id%4, "only quick ones are answered")
		}
		synctest.Wait()
		close(hang)
		for range 300 {
			readResponse()
		}
		require.Len(t, responded, 400)

		_, err := ours.Write(buildCallFrame(t, 400, "quick", "400\x00......"))
		require.NoError(t, err)
		readResponse()
		require.NoError(t, ours.Close())
		wg.Wait()
		require.NoError(t, s.Close())
		require.Zero(t, s.Budget.Used())
	})
}
