package webhdfs_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/httpfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/site"
	"redoubt/internal/test/long"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// pendingAppend is a request that appends "new" to the file /log, and has yet to send its body.
type pendingAppend struct {
	conn      net.Conn
	responses *bufio.Reader
}

// beginAppend creates /log with the contents "old", and returns once the server has reopened it.
func beginAppend(t *testing.T, c *minicluster.Cluster, baseURL string) pendingAppend {
	require.NoError(t, c.Client().WriteFile(t.Context(), "/log", []byte("old"), client.CreateOptions{}))
	to, err := url.Parse(baseURL + "/log?op=APPEND&data=true&user.name=" + c.User())
	require.NoError(t, err)
	conn, err := net.Dial("tcp", to.Host)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	_, err = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: 3\r\n"+
		"X-XSRF-HEADER: 1\r\nExpect: 100-continue\r\n\r\n", to.RequestURI(), to.Host)
	require.NoError(t, err)
	a := pendingAppend{conn, bufio.NewReader(conn)}
	a.requireStatus(t, http.StatusContinue)
	return a
}

func (a pendingAppend) requireStatus(t *testing.T, want int) {
	response, err := http.ReadResponse(a.responses, nil)
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, want, response.StatusCode)
}

// awaitClosedPort waits until the request's server has begun to stop.
func (a pendingAppend) awaitClosedPort(t *testing.T) {
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", a.conn.RemoteAddr().String())
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	}, time.Minute, time.Millisecond)
}

func (a pendingAppend) finishRequest(t *testing.T) {
	_, err := io.WriteString(a.conn, "new")
	require.NoError(t, err)
	a.requireStatus(t, http.StatusOK)
}

func requireClosedLog(t *testing.T, c *minicluster.Cluster, want string) {
	closed, err := c.Client().IsFileClosed(t.Context(), "/log")
	require.NoError(t, err)
	require.True(t, closed)
	got, err := fs.ReadFile(c.FS(), "log")
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func callShutdownDatanode(ctx context.Context, c *minicluster.Cluster, forUpgrade bool) error {
	conn, err := hadooprpc.Dial(ctx, c.DataNode(0).RPCAddr().String(), hadooprpc.Options{User: c.User()})
	if err != nil {
		return err
	}
	defer conn.Close()
	method := hadooprpc.Target{Protocol: hdfspb.ClientDatanodeProtocol, Version: 1, Method: "shutdownDatanode"}
	return conn.Call(ctx, method, &hdfspb.ShutdownDatanodeRequest{ForUpgrade: &forUpgrade}, &hdfspb.Empty{})
}

func TestStoppingDataNodeFinishesRequestsAndGetsNoMore(t *testing.T) {
	for _, how := range []string{"stop", "shutdownDatanode", "upgrade"} {
		t.Run(how, func(t *testing.T) {
			c := minicluster.Start(t, minicluster.Config{Datanodes: 2, Replication: 2})
			base := "http://" + c.HTTPAddr() + webhdfs.Prefix
			server, stopped := c.DataNode(0), make(chan error, 1)
			a := beginAppend(t, c, "http://"+server.HTTPAddr().String()+webhdfs.Prefix)
			if how == "stop" {
				go func() { stopped <- c.DataNodeHandle(0).Stop() }()
			} else {
				stopped <- callShutdownDatanode(t.Context(), c, how == "upgrade")
			}

			a.awaitClosedPort(t)
			_, port, err := net.SplitHostPort(server.HTTPAddr().String())
			require.NoError(t, err)
			for range 10 {
				require.NotContains(t, fetchDataNodeRedirectURL(t, "PUT", base+"/f?op=CREATE"), ":"+port+"/")
				require.NotContains(t, fetchDataNodeRedirectURL(t, "GET", base+"/log?op=OPEN"), ":"+port+"/")
			}

			a.finishRequest(t)
			require.NoError(t, <-stopped)
			<-server.Done()
			requireClosedLog(t, c, "oldnew")
		})
	}
}

func TestStoppingDataNodeClosesFileOfUnfinishedRequest(t *testing.T) {
	long.SkipUnlessEnabled(t)
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	beginAppend(t, c, "http://"+c.DataNode(0).HTTPAddr().String()+webhdfs.Prefix)
	require.NoError(t, c.DataNodeHandle(0).Restart(t.Context()))
	requireClosedLog(t, c, "old")
}

func TestStoppingGatewayFinishesRequests(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	out, outWriter := io.Pipe()
	env := &cli.Env{Stdout: outWriter, Stderr: io.Discard, User: c.User(), Dir: t.TempDir(),
		Sources: site.Sources{Set: []string{"fs.defaultFS=" + c.URI()}, LookupEnv: func(string) (string, bool) { return "", false }}}
	exitCode := make(chan int, 1)
	go func() { exitCode <- httpfs.Run(ctx, env, []string{"--listen", "127.0.0.1:0"}) }()
	ready, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)

	a := beginAppend(t, c, strings.Fields(ready)[1])
	stop()
	a.awaitClosedPort(t)
	a.finishRequest(t)
	require.Zero(t, <-exitCode)
	requireClosedLog(t, c, "oldnew")
}

func TestStoppingNameNodeFinishesProxiedRequests(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	a := beginAppend(t, c, "http://"+c.HTTPAddr()+"/console"+webhdfs.Prefix)
	stopped := make(chan error, 1)
	go func() { stopped <- c.NameNodeHandle(0).Stop() }()

	a.awaitClosedPort(t)
	a.finishRequest(t)
	require.NoError(t, <-stopped)
}
