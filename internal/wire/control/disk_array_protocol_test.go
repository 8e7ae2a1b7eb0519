package control

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
)

func TestArrayVerifyWaitsOnlyWhileDataNodeResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silentFrom := time.Now().Add(time.Hour)
		server := &hadooprpc.Server{}
		defer server.Close()
		server.Handle(ArrayProtocol, ProtocolVersion, hadooprpc.ServeAll(hadooprpc.AnyUser, func(call *hadooprpc.Call) {
			call.Go(func() {
				if call.Method != "arrayStatus" || time.Now().After(silentFrom) {
					<-call.Context().Done()
				}
				call.ReplyBytes(nil)
			})
		}))
		near, far := net.Pipe()
		go server.ServeConn(far)
		c := NewArrayClient(ClientConfig{Dial: func(context.Context, string) (net.Conn, error) { return near, nil }})
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		_, err := c.ArrayVerify(ctx, &ArrayVerifyRequest{})
		require.True(t, dfs.Is(err, dfs.Unavailable), "%v", err)
		require.Equal(t, hadooprpc.DefaultResponseTimeout, time.Since(silentFrom))
	})
}
