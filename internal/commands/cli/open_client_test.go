package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRetryPolicyRetriesTheFirstCall(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		t.Run(fmt.Sprint(enabled), func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer listener.Close()
			ctx, cancel := context.WithCancel(t.Context())
			go func() { // breaks two connections, and then cancels the call
				defer cancel()
				for range 2 {
					if conn, err := listener.Accept(); err == nil {
						conn.Close()
					}
				}
			}()

			setting := fmt.Sprint("dfs.client.retry.policy.enabled=", enabled)
			e, _, err := (&Env{Stderr: io.Discard}).ParseGenericOptions([]string{"-D", setting, "-ls"})
			require.NoError(t, err)
			c, err := e.OpenClient(listener.Addr().String())
			require.NoError(t, err)
			defer c.Close()
			_, err = c.Stat(ctx, "/")
			require.Error(t, err)
			require.Equal(t, enabled, ctx.Err() != nil, "whether the call was retried: %v", err)
		})
	}
}
