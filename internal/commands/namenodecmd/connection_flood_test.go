//go:build unix

package namenodecmd

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/long"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// Idle connections must not use up the NameNode's file descriptors, or the next edit log roll would
// kill it. The test lowers the descriptor limit, floods both ports and rolls the edit log.
func TestConnectionFloodDoesNotExhaustDescriptors(t *testing.T) {
	long.SkipIfSampling(t)
	dir := "dfs.namenode.name.dir=" + t.TempDir() + "/name"
	self := func(limit string, args ...string) (*exec.Cmd, *outputBuffer) {
		cmd := exec.Command("sh", append([]string{"-c", "ulimit -n " + limit + "; exec \"$0\" \"$@\"", os.Args[0]}, args...)...)
		cmd.Env = append(os.Environ(), asNameNode+"=1", "HADOOP_USER_NAME=root")
		out := newOutputBuffer()
		cmd.Stdout, cmd.Stderr = out, out
		return cmd, out
	}
	format, out := self("64", "format", "-D", dir)
	require.NoError(t, format.Run(), out)
	nn, out := self("64", "run", "-D", dir, "-D", "dfs.namenode.rpc-address=127.0.0.1:0", "-D", "dfs.namenode.http-address=127.0.0.1:0")
	require.NoError(t, nn.Start())
	defer func() { _ = nn.Process.Kill() }() // the NameNode may already have exited
	addr := out.waitForMatch(t, `msg=serving rpc=(\S+) http=(\S+)`)

	c, err := hadooprpc.Dial(t.Context(), addr[1], hadooprpc.Options{User: "root", Protocol: hdfspb.ClientProtocol})
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, callMkdirs(t.Context(), c, "/first")) // send an RPC, since the server may evict unused connections
	var held []net.Conn
	flood := func(addr string) {
		for range 100 {
			nc, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			held = append(held, nc)
		}
	}
	for round := range 3 {
		flood(addr[1])
		flood(addr[2])
		require.NoError(t, callMkdirs(t.Context(), c, "/d"+string(rune('a'+round))))
		require.NoError(t, callRollEdits(t.Context(), c), out)
	}
	out.waitForMatch(t, "the RPC port has reached its connection limit; refusing new connections")
	out.waitForMatch(t, "the HTTP port has reached its connection limit; refusing new connections")
	resp, err := http.Get("http://" + addr[2] + "/healthz")
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusOK, resp.StatusCode)
	resp, err = http.Get("http://" + addr[2] + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Regexp(t, `redoubt_rpc_connections_refused_total [1-9]\d+`, string(metrics))
	require.Regexp(t, `redoubt_http_connections_refused_total [1-9]\d+`, string(metrics))
	require.NoError(t, callRollEdits(t.Context(), c))
	for _, nc := range held {
		require.NoError(t, nc.Close())
	}
	require.NoError(t, nn.Process.Signal(syscall.SIGTERM))
	require.NoError(t, nn.Wait(), out)
}

func clientProtocolTarget(method string) hadooprpc.Target {
	return hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: 1, Method: method}
}

func callRollEdits(ctx context.Context, c *hadooprpc.Conn) error {
	return c.Call(ctx, clientProtocolTarget("rollEdits"), &hdfspb.Empty{}, &hdfspb.Empty{})
}

func callMkdirs(ctx context.Context, c *hadooprpc.Conn, path string) error {
	mode, parent := uint32(0o755), false
	return c.Call(
		ctx,
		clientProtocolTarget("mkdirs"),
		&hdfspb.MkdirsRequest{Src: &path, Masked: &hdfspb.FsPermission{Perm: &mode}, CreateParent: &parent},
		&hdfspb.Empty{},
	)
}
