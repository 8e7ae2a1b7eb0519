package hadooprpc

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/wire/hdfspb"
)

// Clients cannot use the connection slots reserved for DataNodes. A client beyond the connection
// limit is rejected until an idle connection can be evicted.
func TestClientsCannotLockOutDataNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const client = "test.Client"
		s := &Server{MaxConns: 16, IsPriority: func(_ *Peer, p string) bool { return p != client }}
		s.Handle(testProtocol, 1, ServeAll(AnyUser, newEchoHandler().ServeRPC))
		s.Handle(client, 1, ServeAll(AnyUser, newEchoHandler().ServeRPC))
		var wg sync.WaitGroup
		dial := func() net.Conn {
			time.Sleep(time.Millisecond)
			near, far := net.Pipe()
			wg.Go(func() { s.ServeConn(far) })
			synctest.Wait()
			return near
		}
		open := func(protocol string) net.Conn {
			c := dial()
			name := user
			_, err := c.Write(append([]byte("hrpc\x09\x00\x00"), buildFrame(encodeRequestHeader(t, callIDConnContext, 2, 0),
				mustMarshal(t, &hdfspb.IpcConnectionContext{UserInfo: &hdfspb.UserInformation{EffectiveUser: &name}, Protocol: proto.String(protocol)}))...))
			require.NoError(t, err)
			synctest.Wait()
			return c
		}
		works := func(c net.Conn) {
			_, err := c.Write(buildCallFrame(t, 1, "echo", "x"))
			require.NoError(t, err)
			h, _ := readResponseFrame(t, c)
			require.Equal(t, hdfspb.RpcResponseHeader_SUCCESS, h.GetStatus())
		}
		refused := func(c net.Conn) {
			h, _ := readResponseFrame(t, c)
			require.Equal(t, classRetriable, h.GetExceptionClassName())
			require.Contains(t, h.GetErrorMsg(), "Server too busy: all of its 16 connections are in use")
			require.NoError(t, c.Close())
		}
		datanode := open(testProtocol)
		for range 14 {
			open(client)
		}
		for range 50 {
			dial()
		}
		refused(open(client))
		works(datanode)
		works(open(testProtocol))
		require.EqualValues(t, 51, s.RefusedConns(), "it, and those that said nothing and had to make room")

		time.Sleep(11 * time.Second)
		late := open(client)
		works(datanode)
		require.NoError(t, late.Close())
		require.NoError(t, s.Close())
		wg.Wait()
	})
}
