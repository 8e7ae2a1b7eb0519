package client

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// deadEnd is a connection through a port forwarder that cannot reach its target.
type deadEnd struct{ net.Conn }

func (deadEnd) Write(p []byte) (int, error) { return len(p), nil }
func (deadEnd) Read([]byte) (int, error)    { return 0, io.EOF }

func TestOnlyNetworkFaultsMakeADataNodeUnreachable(t *testing.T) {
	for _, fault := range []string{"refused", "closed", "silent", "corrupt"} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, 1, 1, 1<<20)
			defer c.close()
			c.failRead = func(int, int) (cut, corrupt bool) { return false, true }
			writer := c.newClient(nil)
			defer writer.Close()
			require.NoError(t, writer.WriteFile(t.Context(), "/f", []byte("data"), CreateOptions{}))

			dial := func(ctx context.Context, addr string) (net.Conn, error) {
				switch {
				case addr == "nn:1" || fault == "corrupt":
					return c.dial(ctx, addr)
				case fault == "refused":
					return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
				case fault == "closed":
					conn, _ := net.Pipe()
					return deadEnd{conn}, nil
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			reader := c.newClient(func(cfg *Config) { cfg.Dial = dial })
			defer reader.Close()
			f, err := reader.Open(t.Context(), "/f")
			require.NoError(t, err)
			defer f.Close()
			_, err = io.ReadAll(f)
			require.ErrorContains(t, err, "Could not obtain block")
			cause, ok := errors.AsType[*UnreachableError](err)
			require.Equal(t, fault != "corrupt", ok, "%s: %v", fault, err)
			if ok {
				require.Equal(t, c.nodes[0].TransferAddr(), cause.Addr)
			}
		})
	}
}
