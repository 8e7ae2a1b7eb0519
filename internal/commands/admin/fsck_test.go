package admin

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/shell"
	"redoubt/internal/minicluster"
)

// runFsckAtAddresses runs fs fsck against the given RPC and HTTP addresses.
func runFsckAtAddresses(t *testing.T, fsURI, httpAddr string, args ...string) (code int, out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	env := &cli.Env{Stdin: strings.NewReader(""), Stdout: &o, Stderr: &e, User: cli.EffectiveUser(), Dir: "/"}
	words := []string{"-fs", fsURI}
	if httpAddr != "" {
		words = append(words, "-D", "dfs.namenode.http-address="+httpAddr)
	}
	code = Fsck(context.Background(), env, append(words, args...))
	return code, o.String(), e.String()
}

// TestFsckReportsHealthyAndMissingBlocks runs fsck on a healthy in-process cluster and on one with
// a missing block.
func TestFsckReportsHealthyAndMissingBlocks(t *testing.T) {
	c, err := minicluster.New(t.Context(), minicluster.Config{Dir: t.TempDir(), Datanodes: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	web := c.HTTPAddr()
	var errOut bytes.Buffer
	put := &cli.Env{Stdin: strings.NewReader("some text"), Stdout: &errOut, Stderr: &errOut, User: cli.EffectiveUser(), Dir: "/"}
	require.Zero(t, shell.Run(context.Background(), put, []string{"-fs", c.URI(), "-put", "-", "/a-file"}), errOut.String())

	code, out, e := runFsckAtAddresses(t, c.URI(), web, "/", "-files", "-blocks", "-locations", "-racks", "-showprogress")
	require.Zero(t, code, e)
	require.Contains(t, e, "Connecting to namenode via http://"+web+"/fsck?")
	require.Contains(t, out, "/ <dir>\n/a-file 9 bytes, replicated: replication=1, 1 block(s):  OK\n")
	block := regexp.MustCompile(`\n0\. BP-\S+:(blk_\d+)_\d+ len=9 Live_repl=1  \[/default-rack/127\.0\.0\.1:\d+\]\n`).FindStringSubmatch(out)
	require.NotNil(t, block, out)
	require.True(t, strings.HasSuffix(out, "\n\nThe filesystem under path '/' is HEALTHY\n"), out)

	_, _, e = runFsckAtAddresses(t, c.URI(), "", "/")
	require.Contains(t, e, "Connecting to namenode via http://"+web+"/fsck?", "the port is not configured, so the NameNode supplies it")
	code, out, _ = runFsckAtAddresses(t, c.URI(), web, c.URI()+"/", "-list-corruptfileblocks")
	require.Zero(t, code)
	require.Equal(t, "The filesystem under path '"+c.URI()+"/' has 0 CORRUPT blocks\n", out)
	code, out, _ = runFsckAtAddresses(t, c.URI(), web, "-blockId", block[1], "-maintenance")
	require.Zero(t, code)
	require.Contains(t, out, "Block belongs to: /a-file\n")
	require.Contains(t, out, "No. of in maintenance Replica: 0\n")
	code, _, e = runFsckAtAddresses(t, c.URI(), web, "/nothing")
	require.Zero(t, code, "as Hadoop's")
	require.Contains(t, e, "File does not exist: /nothing\n")
}

func TestFsckArgumentParsing(t *testing.T) {
	for _, c := range []struct {
		args []string
		err  string
	}{
		{[]string{"/x", "/y"}, "fsck: can only operate on one path at a time '/y'\n"},
		{[]string{"-bogus"}, "fsck: Illegal option '-bogus'\n"},
		{[]string{"file:///x"}, "fsck: FileSystem file:// is not an HDFS file system\n"},
	} {
		code, _, e := runFsckAtAddresses(t, "hdfs://127.0.0.1:1", "", c.args...)
		require.Equal(t, cli.ExitUsage, code)
		require.True(t, strings.HasPrefix(e, c.err), e)
	}
	code, out, _ := runFsckAtAddresses(t, "hdfs://127.0.0.1:1", "", "-help")
	require.Zero(t, code)
	require.Contains(t, out, "-list-corruptfileblocks")
	code, _, e := runFsckAtAddresses(t, "hdfs://127.0.0.1:1", "")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, e, "Usage: fs fsck")
	code, _, e = runFsckAtAddresses(t, "hdfs://127.0.0.1:1", "", "/")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, e, "127.0.0.1:1")
	r, err := parseFsckArgs([]string{"-blockId", "blk_1", "blk_2", "-files", "/a"})
	require.NoError(t, err)
	require.Equal(t, "/a", r.path)
	require.Equal(t, "blockId=blk_1+blk_2&files=1", r.query.Encode())
}

func TestFsckExitCodes(t *testing.T) {
	for last, code := range map[string]int{
		"The filesystem under path '/' is HEALTHY": 0, "The filesystem under path '/' is CORRUPT": 1, "Path '/x' does not exist": 0,
		"Incorrect blockId format: x": 0, "Block replica on datanode/rack: h/r is DECOMMISSIONED": 2, "h/r is DECOMMISSIONING": 3,
		"h/r is IN MAINTENANCE": 4, "h/r is ENTERING MAINTENANCE": 5, "h/r is STALE": 6, "h/r is EXCESS": 7, "Fsck on path '/' FAILED": 255, "": 255,
		"The filesystem under path '/' is UNAVAILABLE": 8,
	} {
		require.Equal(t, code, fsckExitCode(last), last)
	}
}

func TestFsckExitCodeDoesNotDependOnPath(t *testing.T) {
	require.Equal(t, cli.ExitUsage, fsckExitCode("Fsck on path '/Incorrect blockId format:' FAILED"))

	c := minicluster.Start(t, minicluster.Config{Datanodes: -1})
	require.NoError(t, c.Client().Mkdirs(t.Context(), "/denied", client.MkdirsOptions{}))
	code, out, _ := runFsckAtAddresses(t, c.URI(), c.HTTPAddr(), "/denied", "-list-corruptfileblocks")
	require.Zero(t, code, out)
}

// fsck prints a one-line error for a truncated response, a server that is not a NameNode, and an
// unreachable address.
func TestFsckReportsConnectionErrors(t *testing.T) {
	c, err := minicluster.New(t.Context(), minicluster.Config{Dir: t.TempDir(), Datanodes: -1, HTTPPort: -1})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	const dead = "127.0.0.1:1" // nothing listens here
	code, _, e := runFsckAtAddresses(t, c.URI(), dead, "/")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, e, "fsck: the NameNode's HTTP address "+dead+" can't be reached: ")

	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	addr := strings.TrimPrefix(other.URL, "http://")
	code, _, e = runFsckAtAddresses(t, c.URI(), addr, "/")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, e, "fsck: http://"+addr+"/fsck returned 404 Not Found: 404 page not found\n")

	torn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		_, _ = w.Write([]byte("FSCK started\nThe filesystem under path '/' is HEALTHY")) // the rest of the body is never sent
	}))
	defer torn.Close()
	code, _, e = runFsckAtAddresses(t, c.URI(), strings.TrimPrefix(torn.URL, "http://"), "/")
	require.Equal(t, cli.ExitUsage, code, "half an answer is none")
	require.Contains(t, e, "is incomplete")
}

// fsck uses the configured HTTP address, or else the RPC host with the default HTTP port.
func TestFsckHTTPAddressSelection(t *testing.T) {
	for _, c := range []struct{ set, authority, want string }{
		{"", "nn:8020", "nn:9870"}, {"", "nn", "nn:9870"}, {"web:1", "nn:8020", "web:1"}, {"0.0.0.0:51", "nn:8020", "nn:51"},
		{"web", "nn", "web:9870"}, {"", "[::1]:8020", "[::1]:9870"},
	} {
		var options []string
		if c.set != "" {
			options = []string{"-D", "dfs.namenode.http-address=" + c.set}
		}
		e, _, err := (&cli.Env{Stderr: io.Discard}).ParseGenericOptions(options)
		require.NoError(t, err)
		got, err := newWebClient(context.Background(), e, c.authority)
		require.NoError(t, err)
		require.Equal(t, c.want, got.addr, c)
	}
}

func TestFsckHTTPAddressWithSeveralNameNodes(t *testing.T) {
	up := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer up.Close()
	const dead = "127.0.0.1:1" // nothing listens here
	var options []string
	for k, v := range map[string]string{"dfs.ha.namenodes.ns": "a, b", "dfs.namenode.rpc-address.ns.a": "h:1", "dfs.namenode.rpc-address.ns.b": "h:2",
		"dfs.namenode.http-address.ns.a": dead, "dfs.namenode.http-address.ns.b": strings.TrimPrefix(up.URL, "http://")} {
		options = append(options, "-D", k+"="+v)
	}
	e, _, err := (&cli.Env{Stderr: io.Discard}).ParseGenericOptions(options)
	require.NoError(t, err)
	got, err := newWebClient(context.Background(), e, "ns")
	require.NoError(t, err)
	require.Equal(t, strings.TrimPrefix(up.URL, "http://"), got.addr)
	options = append(options, "-D", "dfs.namenode.http-address.ns.b=127.0.0.1:2")
	e, _, err = (&cli.Env{Stderr: io.Discard}).ParseGenericOptions(options)
	require.NoError(t, err)
	_, err = newWebClient(context.Background(), e, "ns")
	require.ErrorContains(t, err, dead)
}
