package webhdfs_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/test/long"
	"redoubt/internal/web/webhdfs"
)

// TestFileTransfers tests large, slow and interrupted transfers on one shared cluster.
func TestFileTransfers(t *testing.T) {
	c := minicluster.Start(
		t,
		minicluster.Config{Datanodes: 2, Replication: 1, NameNode: func(cfg *namenode.Config) { cfg.Files.Defaults.SnapshotTrash = true }},
	)
	base := "http://" + c.HTTPAddr() + webhdfs.Prefix
	me := "&user.name=" + c.User()
	t.Run("large", func(t *testing.T) { testLargeFile(t, c, base, me) })
	t.Run("broken upload", func(t *testing.T) { testInterruptedUpload(t, c, base, me) })
	t.Run("trash", func(t *testing.T) { testSnapshotTrashRoot(t, c) })
	t.Run("gateway", func(t *testing.T) { testGatewayNoRedirectParam(t, c, me) })
	t.Run("console", func(t *testing.T) { testDataNodesAllowConsoleCORS(t, c, base, me) })
	t.Run("foreign pages", func(t *testing.T) { testCrossSiteRequests(t, base, me) })
	t.Run("slow clients", func(t *testing.T) { testSlowClients(t, base, me) })
}

// fetchDataNodeRedirectURL returns the DataNode URL to which the NameNode would redirect a request.
func fetchDataNodeRedirectURL(t *testing.T, method, requestURL string) string {
	req, err := http.NewRequest(method, requestURL+"&noredirect=true", nil)
	require.NoError(t, err)
	reply, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer reply.Body.Close()
	var where struct{ Location string }
	require.NoError(t, json.NewDecoder(reply.Body).Decode(&where))
	require.NotEmpty(t, where.Location)
	return where.Location
}

// testGatewayNoRedirectParam checks that with noredirect a gateway returns its own address for
// every data operation, like Hadoop's HttpFS, and that the operation works there.
func testGatewayNoRedirectParam(t *testing.T, c *minicluster.Cluster, userQuery string) {
	clients := webhdfs.NewClientPool(client.Config{NameNodes: c.RPCAddrs()})
	defer clients.Close()
	server := httptest.NewServer(webhdfs.New(webhdfs.Config{Clients: clients, Gateway: true}))
	defer server.Close()
	for _, step := range []struct{ method, op, body, want string }{
		{"PUT", "CREATE", "one", server.URL + "/webhdfs/v1/gateway"}, {"POST", "APPEND", " two", ""},
		{"GET", "OPEN&offset=1", "", "ne two"}, {"GET", "GETFILECHECKSUM", "", "MD5-of-"},
	} {
		to := fetchDataNodeRedirectURL(t, step.method, server.URL+webhdfs.Prefix+"/gateway?op="+step.op+userQuery)
		require.Contains(t, to, server.URL)
		req, err := http.NewRequest(step.method, to, strings.NewReader(step.body))
		require.NoError(t, err)
		reply, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		text, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		require.NoError(t, err)
		require.Less(t, reply.StatusCode, 300, "%s", text)
		require.Contains(t, string(text), step.want, step.op)
	}
}

func testLargeFile(t *testing.T, c *minicluster.Cluster, baseURL, userQuery string) {
	data := make([]byte, 10<<20+777) // the file must exceed largeChunkThreshold
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	const op = "/large?op=CREATE&blocksize=1048576"
	req, err := http.NewRequest("PUT", fetchDataNodeRedirectURL(t, "PUT", baseURL+op+userQuery), bytes.NewReader(data))
	require.NoError(t, err)
	reply, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	reply.Body.Close()
	require.Equal(t, http.StatusCreated, reply.StatusCode)
	for _, part := range []struct{ offset, length int }{{0, len(data)}, {1, len(data) - 1}, {1<<20 - 1, 2}, {1<<20 - 1, 3 << 20}, {len(data) - 1, 1}, {7, 0}} {
		reply, err := http.Get(fmt.Sprintf("%s/large?op=OPEN&offset=%d&length=%d", baseURL, part.offset, part.length))
		require.NoError(t, err)
		got, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		require.NoError(t, err)
		require.Equal(t, int64(part.length), reply.ContentLength)
		require.True(t, bytes.Equal(data[part.offset:part.offset+part.length], got), "%+v", part)
	}
	f, err := c.Client().Open(t.Context(), "/large") // a slow client makes the server release its DataNode stream between chunks
	require.NoError(t, err)
	defer f.Close()
	got := make([]byte, len(data))
	for at := 0; at < len(data); at += 3 << 20 {
		_, err := io.ReadFull(f, got[at:min(at+3<<20, len(data))])
		require.NoError(t, err)
		f.Unbuffer()
	}
	require.True(t, bytes.Equal(data, got))
}

// testInterruptedUpload checks that an interrupted upload leaves a closed file with the bytes that
// arrived. If the file is small, it must change nothing, because a retry may have overtaken it.
func testInterruptedUpload(t *testing.T, c *minicluster.Cluster, baseURL, userQuery string) {
	startUpload := func(length int) (interrupt func()) {
		query := "/broken?op=CREATE&overwrite=true" + userQuery
		to, err := url.Parse(fetchDataNodeRedirectURL(t, "PUT", baseURL+query))
		require.NoError(t, err)
		conn, err := net.Dial("tcp", to.Host)
		require.NoError(t, err)
		_, err = fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n"+
			"only this", to.RequestURI(), to.Host, length)
		require.NoError(t, err)
		return func() {
			defer conn.Close()
			require.NoError(t, conn.(*net.TCPConn).CloseWrite())
			_, _ = io.Copy(io.Discard, conn) // read until the DataNode closes the connection
		}
	}
	interrupt := startUpload(1000)
	err := c.Client().WriteFile(t.Context(), "/broken", make([]byte, 1000), client.CreateOptions{})
	require.NoError(t, err)
	interrupt()
	retried, err := c.Client().Stat(t.Context(), "/broken")
	require.NoError(t, err)
	require.EqualValues(t, 1000, retried.Length)

	interrupt = startUpload(client.MaxSmallFile + 1)
	interrupt()
	require.Eventually(t, func() bool {
		closed, err := c.Client().IsFileClosed(t.Context(), "/broken")
		return err == nil && closed
	}, time.Minute, 5*time.Millisecond)
	st, err := c.Client().Stat(t.Context(), "/broken")
	require.NoError(t, err)
	require.Equal(t, int64(len("only this")), st.Length)
}

// testSnapshotTrashRoot checks that the trash root is inside a snapshottable directory if the
// cluster is so configured.
func testSnapshotTrashRoot(t *testing.T, c *minicluster.Cluster) {
	files := webhdfs.NewClient([]string{c.HTTPAddr()}, c.User(), nil)
	defer files.Close()
	for _, step := range []string{"MKDIRS", "ALLOWSNAPSHOT"} {
		require.NoError(t, files.CallOpWithoutResult(t.Context(), "PUT", "/kept", step, nil))
	}
	for path, want := range map[string]string{"/kept/a/b": "/kept/.Trash/" + c.User(), "/other/a": "/user/" + c.User() + "/.Trash"} {
		var root string
		require.NoError(t, files.Call(t.Context(), "GET", path, "GETTRASHROOT", nil, "Path", &root))
		require.Equal(t, want, root)
	}
}

// testDataNodesAllowConsoleCORS checks that the NameNode's pages may read and write files at
// DataNodes, and other sites' pages may not.
func testDataNodesAllowConsoleCORS(t *testing.T, c *minicluster.Cluster, baseURL, userQuery string) {
	_, port, err := net.SplitHostPort(c.HTTPAddr())
	require.NoError(t, err)
	at := fetchDataNodeRedirectURL(t, "PUT", baseURL+"/console?op=CREATE"+userQuery)
	ask := func(method, origin string) *http.Response {
		req, err := http.NewRequest(method, at, nil)
		require.NoError(t, err)
		req.Header.Set("Origin", origin)
		req.Header.Set("Sec-Fetch-Site", "same-site")
		if method == "OPTIONS" {
			req.Header.Set("Access-Control-Request-Method", "PUT")
		}
		reply, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		reply.Body.Close()
		return reply
	}
	for _, origin := range []string{"http://127.0.0.1:" + port, "http://localhost:" + port} {
		reply := ask("OPTIONS", origin)
		require.Equal(t, http.StatusNoContent, reply.StatusCode)
		require.Equal(t, origin, reply.Header.Get("Access-Control-Allow-Origin"))
		require.Contains(t, reply.Header.Get("Access-Control-Allow-Methods"), "PUT")
	}
	for _, origin := range []string{"http://evil.example:" + port, "http://127.0.0.1:1", "https://127.0.0.1:" + port, "null", "http://10.1.2.3:" + port} {
		for _, method := range []string{"OPTIONS", "PUT"} {
			reply := ask(method, origin)
			require.Equal(t, http.StatusForbidden, reply.StatusCode, origin)
			require.Empty(t, reply.Header.Get("Access-Control-Allow-Origin"))
		}
	}
	require.Equal(t, http.StatusCreated, ask("PUT", "http://localhost:"+port).StatusCode)
}

// testCrossSiteRequests checks that another site's page can neither read nor write, with any HTTP
// method.
func testCrossSiteRequests(t *testing.T, baseURL, userQuery string) {
	for _, method := range []string{"GET", "POST", "PUT", "DELETE"} {
		req, err := http.NewRequest(method, baseURL+"/large?op=TRUNCATE&newlength=0"+userQuery, strings.NewReader("x"))
		require.NoError(t, err)
		req.Header.Set("Origin", "http://evil.example")
		reply, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		reply.Body.Close()
		require.Equal(t, http.StatusForbidden, reply.StatusCode, method)
	}
	req, err := http.NewRequest("GET", baseURL+"/large?op=GETFILESTATUS", nil)
	require.NoError(t, err)
	req.Host = "evil.example"
	reply, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	reply.Body.Close()
	require.Equal(t, http.StatusMisdirectedRequest, reply.StatusCode)
}

// The active NameNode serves requests, and a standby makes clients fail over, as in HDFS.
func TestStandbyMakesClientsFailOver(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: 1})
	activeCount := 0
	for _, addr := range c.HTTPAddrs() {
		reply, err := http.Get("http://" + addr + webhdfs.Prefix + "/?op=GETFILESTATUS")
		require.NoError(t, err)
		text, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		require.NoError(t, err)
		if reply.StatusCode == http.StatusOK {
			activeCount++
			continue
		}
		require.Equal(t, http.StatusForbidden, reply.StatusCode)
		require.Contains(t, string(text), `"javaClassName":"org.apache.hadoop.ipc.StandbyException"`)
	}
	require.Equal(t, 1, activeCount)
	files := webhdfs.NewClient(c.HTTPAddrs(), c.User(), nil)
	defer files.Close()
	made, err := files.CallBooleanOp(t.Context(), "PUT", "/d", "MKDIRS", nil)
	require.NoError(t, err)
	require.True(t, made)
	w, err := files.Upload(t.Context(), "PUT", "/d/f", "CREATE", nil)
	require.NoError(t, err)
	_, err = io.WriteString(w, "hello")
	require.NoError(t, err)
	require.NoError(t, w.Close())
	r, err := files.Open(context.Background(), "/d/f", 1)
	require.NoError(t, err)
	defer r.Close()
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, "ello", string(text))
	_, err = files.Stat(t.Context(), "/none")
	require.True(t, dfs.Is(err, dfs.NotFound), "%v", err)
}

// testSlowClients checks that very slow readers and writers do not block other clients, and can
// still finish.
func testSlowClients(t *testing.T, baseURL, userQuery string) {
	const clients = 16
	dial := func(method, at string, length int) net.Conn {
		to, err := url.Parse(fetchDataNodeRedirectURL(t, method, at))
		require.NoError(t, err)
		conn, err := net.Dial("tcp", to.Host)
		require.NoError(t, err)
		_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n", method, to.RequestURI(), to.Host, length)
		require.NoError(t, err)
		return conn
	}
	var writers, readers []net.Conn
	for i := range clients {
		writers = append(writers, dial("PUT", fmt.Sprintf("%s/slow/%d?op=CREATE%s", baseURL, i, userQuery), 2))
		_, err := io.WriteString(writers[i], "a")
		require.NoError(t, err)
		readers = append(readers, dial("GET", baseURL+"/large?op=OPEN"+userQuery, 0))
	}
	reply, err := http.Get(baseURL + "/large?op=OPEN&length=5") // other clients are still served
	require.NoError(t, err)
	reply.Body.Close()
	require.Equal(t, http.StatusOK, reply.StatusCode)
	for i := range clients {
		require.NoError(t, readers[i].Close())
		_, err := io.WriteString(writers[i], "b")
		require.NoError(t, err)
		reply, err := http.ReadResponse(bufio.NewReader(writers[i]), nil)
		require.NoError(t, err)
		reply.Body.Close()
		require.Equal(t, http.StatusCreated, reply.StatusCode)
		require.NoError(t, writers[i].Close())
	}
}

// Scripts cut the address out of the raw text, and count missing blocks by the status of OPEN.
func TestOpenRedirectsAsHadoopDoes(t *testing.T) {
	long.SkipIfSampling(t)
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2, Replication: 1})
	require.NoError(t, c.Client().WriteFile(t.Context(), "/a&b", []byte("hello"), client.CreateOptions{}))
	get := func(url string) (int, string) {
		reply, err := http.Get(url)
		require.NoError(t, err)
		defer reply.Body.Close()
		text, err := io.ReadAll(reply.Body)
		require.NoError(t, err)
		return reply.StatusCode, string(text)
	}
	base := "http://" + c.HTTPAddr() + webhdfs.Prefix
	_, text := get(base + "/?op=LISTSTATUS")
	require.Contains(t, text, `"a&b"`)
	_, text = get(base + "/a&b?op=OPEN&noredirect=true")
	location := strings.Split(text, `"`)[3]
	require.True(t, strings.HasSuffix(location, "/a&b?op=OPEN&namenoderpcaddress="+c.RPCAddr()+"&offset=0"), location)
	_, text = get(location)
	require.Equal(t, "hello", text)

	blocks, err := c.Client().BlockLocations(t.Context(), "/a&b", 0, 1)
	require.NoError(t, err)
	holder := slices.Index(c.DataTransferAddrs(), fmt.Sprint("127.0.0.1:", blocks.Blocks[0].Locs[0].Node.XferPort))
	require.NoError(t, c.DataNodeHandle(holder).Stop())
	require.NoError(t, c.NameNodeHandle(0).Restart(t.Context())) // sooner than the DataNode is declared dead
	_, err = c.Client().Admin().SetSafeMode(t.Context(), dfs.SafeModeLeave)
	require.NoError(t, err)
	base = "http://" + c.HTTPAddr() + webhdfs.Prefix
	for _, op := range []string{"OPEN", "OPEN&noredirect=true", "GETFILECHECKSUM"} {
		code, text := get(base + "/a&b?op=" + op)
		require.Equal(t, http.StatusForbidden, code, op)
		require.Contains(t, text, `"javaClassName":"java.io.IOException","message":"No active nodes contain this block"`, op)
	}
}

// RAID-5 files can be written and read over HTTP, also with a DataNode down.
func TestRAID5FilesOverHTTP(t *testing.T) {
	long.SkipIfSampling(t)
	c := minicluster.Start(t, minicluster.Config{Datanodes: 4, Racks: 4, NameNode: func(cfg *namenode.Config) {
		cfg.Files.Defaults.BlockSize = 1 << 20
		cfg.Blocks.Repair.Interval = 100 * time.Millisecond
		cfg.Blocks.Parity = raidgroup.Config{Idle: 100 * time.Millisecond, Retry: 100 * time.Millisecond}
	}})
	files := webhdfs.NewClient([]string{c.HTTPAddr()}, c.User(), nil)
	defer files.Close()
	require.NoError(t, files.CallOpWithoutResult(t.Context(), "PUT", "/r", "MKDIRS", nil))
	require.NoError(t, files.CallOpWithoutResult(t.Context(), "PUT", "/r", "SETSTORAGEPOLICY", url.Values{"storagepolicy": {"RAID5"}}))
	data := bytes.Repeat([]byte("some text, "), 300_000)
	w, err := files.Upload(t.Context(), "PUT", "/r/f", "CREATE", nil)
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	read := func() {
		r, err := files.Open(t.Context(), "/r/f", 7)
		require.NoError(t, err)
		defer r.Close()
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.True(t, bytes.Equal(data[7:], got))
	}
	require.Eventually(t, func() bool { // wait until blocks in parity groups have only one replica
		n, b := c.NameNode().NamespaceCounts(), c.NameNode().BlockStats()
		return n.Groups > 0 && b.Blocks.Replicas == n.Groups+n.Members+2*b.Parity.Candidates
	}, time.Minute, 10*time.Millisecond)
	read()
	require.NoError(t, c.DataNodeHandle(1).Stop())
	read()
	// Hadoop's client excludes unreachable DataNodes by their HTTP port.
	var seen []string
	for range 4 {
		to, err := url.Parse(fetchDataNodeRedirectURL(t, "GET", "http://"+c.HTTPAddr()+webhdfs.Prefix+"/r/f?op=OPEN&excludedatanodes="+strings.Join(seen, ",")))
		require.NoError(t, err)
		require.NotContains(t, seen, to.Host)
		seen = append(seen, to.Host)
	}
}
