package external_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode/server"
	"redoubt/internal/node"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/wire/clientrpc"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// The tests in this file use whole clusters through their external ports.

const blockSize = 1 << 20

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b) // never fails
	return b
}

// startCluster starts a cluster with external ports, whose NameNodes do not notice dead DataNodes.
func startCluster(t *testing.T, cfg minicluster.Config) *minicluster.Cluster {
	cfg.External, cfg.DeadAfter = true, 10*time.Minute
	return minicluster.Start(t, cfg)
}

// openOutside returns a client that can connect to the external ports and nothing else.
func openOutside(t *testing.T, c *minicluster.Cluster) *client.Client {
	ports := c.ExternalAddrs()
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		to, err := net.ResolveTCPAddr("tcp4", addr)
		if err != nil || !slices.Contains(ports, to.String()) {
			t.Errorf("the client tried to connect to %s", addr)
			return nil, net.ErrClosed
		}
		return hadooprpc.DialTCP(ctx, addr)
	}
	cl, err := client.Open(client.Config{NameNodes: ports, User: c.User(), Dial: dial})
	require.NoError(t, err)
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

func requireContents(t *testing.T, cl *client.Client, path string, want []byte) {
	t.Helper()
	f, err := cl.Open(t.Context(), path)
	require.NoError(t, err)
	defer f.Close()
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "%s has %d bytes, and should have %d others", path, len(got), len(want))
}

func locateLastBlock(t *testing.T, cl *client.Client, path string) *dfs.LocatedBlock {
	file, err := cl.BlockLocations(t.Context(), path, 0, dfs.MaxFileLength)
	require.NoError(t, err)
	return file.Last
}

// indexOf returns the minicluster's index of a running DataNode.
func indexOf(t *testing.T, c *minicluster.Cluster, uuid string) int {
	id, ok := c.NameNode().LookupDataNode(uuid)
	require.True(t, ok)
	for i := 0; ; i++ {
		if dn := c.DataNode(i); dn != nil && dn.TransferAddr().String() == id.TransferAddr() {
			return i
		}
	}
}

func TestEveryRedundancySchemeWorksAndSurvivesADataNode(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]client.CreateOptions{
		"replication":    {},
		"RAID-5":         {StoragePolicy: "RAID5-2"},
		"erasure coding": {ECPolicy: "RS-3-2-1024k"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			// The commands to encode and to delete come with heartbeats, which would be 30 s apart.
			settings := []string{"dfs.block.access.token.enable=true", "dfs.heartbeat.interval=500ms"}
			c := startCluster(t, minicluster.Config{Datanodes: 5, Settings: settings})
			cl, data := openOutside(t, c), randomBytes(4*blockSize+1000)
			require.NoError(t, cl.Admin().EnableECPolicy(t.Context(), "RS-3-2-1024k"))
			opt.BlockSize = blockSize
			require.NoError(t, cl.WriteFile(t.Context(), "/small", data[:1000], opt))
			require.NoError(t, cl.WriteFile(t.Context(), "/f", data[:4*blockSize], opt))
			w, err := cl.Append(t.Context(), "/f", client.AppendOptions{NewBlock: opt.ECPolicy != ""})
			require.NoError(t, err)
			_, err = w.Write(data[4*blockSize:])
			require.NoError(t, err)
			if opt.ECPolicy == "" {
				require.NoError(t, w.Flush())
				requireContents(t, cl, "/f", data)
			}
			require.NoError(t, w.Close())
			require.NoError(t, c.WaitForRedundancy(t.Context()))
			want, err := c.Client().Checksum(t.Context(), "/f")
			require.NoError(t, err)

			check := func() {
				requireContents(t, cl, "/f", data)
				requireContents(t, cl, "/small", data[:1000])
				sum, err := cl.Checksum(t.Context(), "/f")
				require.NoError(t, err)
				require.Equal(t, want, sum)
			}
			check()
			file, err := cl.BlockLocations(t.Context(), "/f", 0, 1)
			require.NoError(t, err)
			c.DataNodeHandle(indexOf(t, c, file.Blocks[0].Locs[0].Node.UUID)).Kill()
			check()
		})
	}
}

func TestWriterReplacesAnyDeadMemberOfItsPipeline(t *testing.T) {
	t.Parallel()
	for member := range 3 {
		for _, isAppend := range []bool{false, true} {
			t.Run(fmt.Sprintf("member %d, append %v", member, isAppend), func(t *testing.T) {
				t.Parallel()
				c := startCluster(t, minicluster.Config{Datanodes: 4})
				cl, data := openOutside(t, c), randomBytes(600_000)
				w, err := cl.Create(t.Context(), "/f", client.CreateOptions{})
				require.NoError(t, err)
				_, err = w.Write(data[:300_000])
				require.NoError(t, err)
				require.NoError(t, w.Flush())
				dead := locateLastBlock(t, cl, "/f").Locs[member].Node.UUID
				if isAppend {
					require.NoError(t, w.Close())
				}
				c.DataNodeHandle(indexOf(t, c, dead)).Kill()
				if isAppend {
					w, err = cl.Append(t.Context(), "/f", client.AppendOptions{})
					require.NoError(t, err)
				}
				_, err = w.Write(data[300_000:])
				require.NoError(t, err)
				require.NoError(t, w.Flush())

				// No healthy DataNode was dropped, and the NameNode has the true pipeline.
				pipeline := locateLastBlock(t, c.Client(), "/f").Locs
				require.Len(t, pipeline, 3)
				for _, loc := range pipeline {
					require.NotEqual(t, dead, loc.Node.UUID)
					require.NotContains(t, loc.Storage, "/")
				}
				require.NoError(t, w.Close())
				requireContents(t, cl, "/f", data)
			})
		}
	}
}

func TestWriterAndReaderSurviveTheNameNodeThatRelaysThem(t *testing.T) {
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: 3, External: true})
	cl, data := openOutside(t, c), randomBytes(600_000)
	require.NoError(t, cl.WriteFile(t.Context(), "/old", data, client.CreateOptions{}))
	f, err := cl.Open(t.Context(), "/old")
	require.NoError(t, err)
	defer f.Close()
	w, err := cl.Create(t.Context(), "/new", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write(data[:300_000])
	require.NoError(t, err)
	require.NoError(t, w.Flush())

	c.NameNodeHandle(c.Leader()).Kill()
	_, err = w.Write(data[300_000:])
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	require.Len(t, locateLastBlock(t, cl, "/new").Locs, 3, "there is no spare, so the dropped member must return")
	require.NoError(t, w.Close())
	requireContents(t, cl, "/new", data)
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
}

// containsBlockLocations reports whether a value of type typ can lead to a dfs.ReplicaLoc.
func containsBlockLocations(typ reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[typ] {
		return false
	}
	seen[typ] = true
	var parts []reflect.Type
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice:
		parts = append(parts, typ.Elem())
	case reflect.Struct:
		for f := range typ.Fields() {
			parts = append(parts, f.Type)
		}
	case reflect.Interface:
		for m := range typ.Methods() {
			parts = append(parts, m.Type)
		}
	case reflect.Func:
		parts = slices.AppendSeq(slices.Collect(typ.Ins()), typ.Outs())
	default:
	}
	return typ == reflect.TypeFor[dfs.ReplicaLoc]() || slices.ContainsFunc(parts, func(p reflect.Type) bool { return containsBlockLocations(p, seen) })
}

func TestEveryResponseHasOnlyPublicLocations(t *testing.T) {
	t.Parallel()
	var methods []string
	for m := range reflect.TypeFor[clientrpc.NameNode]().Methods() {
		if containsBlockLocations(m.Type, map[reflect.Type]bool{}) {
			methods = append(methods, m.Name)
		}
	}
	// The other tests cover the writers' methods. UpdateBlockForPipeline returns no locations.
	require.Equal(t, strings.Fields("AddBlock AdditionalDatanode Append BlockLocations Listing LocatedFileInfo ReserveSmallFile "+
		"UpdateBlockForPipeline VisitListing"), methods, "publicNameNode must convert the locations of a new method")

	c := startCluster(t, minicluster.Config{Datanodes: 1})
	require.NoError(t, c.Client().WriteFile(t.Context(), "/d/f", []byte("x"), client.CreateOptions{}))
	admin := control.NewAdminClient(control.ClientConfig{Addr: c.ExternalAddrs()[0], User: c.User()})
	defer admin.Close()
	require.NoError(t, admin.SetPublicAddress(t.Context(), "hdfs.example:1234"))
	for method, request := range map[string]hdfspb.Message{
		"getBlockLocations":  &hdfspb.GetBlockLocationsRequest{Src: new("/d/f"), Offset: new(uint64), Length: new(uint64(1))},
		"getLocatedFileInfo": &hdfspb.GetLocatedFileInfoRequest{Src: new("/d/f")},
		"getListing":         &hdfspb.GetListingRequest{Src: new("/d"), StartAfter: []byte{}, NeedLocation: new(true)},
		"getBatchedListing":  &hdfspb.GetBatchedListingRequest{Paths: []string{"/d"}, StartAfter: []byte{}, NeedLocation: new(true)},
	} {
		body, err := request.MarshalVT()
		require.NoError(t, err)
		for range 3 { // in case the response is cached
			outside, err := call(t, c.ExternalAddrs()[0], c.User(), hdfspb.ClientProtocol, method, body)
			require.NoError(t, err)
			assert.Contains(t, outside, "hdfs.example", method)
			assert.NotContains(t, outside, "\x09127.0.0.1", method)
			inside, err := call(t, c.RPCAddr(), c.User(), hdfspb.ClientProtocol, method, body)
			require.NoError(t, err)
			assert.NotContains(t, inside, "hdfs.example", method)
			assert.Contains(t, inside, "\x09127.0.0.1", method)
		}
	}
}

func call(t *testing.T, addr, user, protocol, method string, body []byte) (string, error) {
	conn, err := hadooprpc.Dial(t.Context(), addr, hadooprpc.Options{User: user, Protocol: protocol})
	require.NoError(t, err)
	defer conn.Close()
	response, err := conn.CallBytes(t.Context(), hadooprpc.Target{Protocol: protocol, Version: 1, Method: method}, body)
	return string(response), err
}

func TestOnlyClientProtocolsAreServed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 1})
	var served []string
	for _, protocols := range []map[string]hadooprpc.Methods{c.NameNodeServer(0).RPCProtocols(), c.DataNode(0).RPCProtocols()} {
		for protocol := range protocols {
			_, err := call(t, c.ExternalAddrs()[0], c.User(), protocol, "noSuchMethod", nil)
			if !strings.Contains(err.Error(), "Unknown protocol") {
				served = append(served, protocol)
			}
		}
	}
	require.ElementsMatch(t, []string{hdfspb.ClientProtocol, hdfspb.GetUserMappingsProtocol, control.AdminProtocol, hdfspb.ClientDatanodeProtocol}, served)
	_, err := call(t, c.ExternalAddrs()[0], c.User(), hdfspb.ClientDatanodeProtocol, "shutdownDatanode", nil)
	require.ErrorContains(t, err, "Unknown method")
}

// syncBuffer is a bytes.Buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func TestNameNodeSeesTheAddressOfAnExternalClient(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs several loopback addresses")
	}
	var audit syncBuffer
	c := startCluster(t, minicluster.Config{Datanodes: 1, Audit: &audit, Settings: []string{
		"dfs.permissions.enabled=false", "hadoop.proxyuser.hue.users=*", "hadoop.proxyuser.hue.hosts=127.0.0.1,127.0.0.7",
	}})
	port := c.ExternalAddrs()[0]
	dialFrom := func(ip string) *net.Dialer { return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}} }
	send := func(from, method, path, body string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+port+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Close = true
		resp, err := (&http.Client{Transport: &http.Transport{DialContext: dialFrom(from).DialContext}}).Do(r)
		require.NoError(t, err)
		defer resp.Body.Close()
		require.Equal(t, port, resp.Request.URL.Host, "the request was redirected")
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(text)
	}
	cl, err := client.Open(client.Config{NameNodes: []string{port}, User: "ann", Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return dialFrom("127.0.0.6").DialContext(ctx, "tcp", port)
	}})
	require.NoError(t, err)
	defer cl.Close()
	require.NoError(t, cl.WriteFile(t.Context(), "/rpc", []byte("x"), client.CreateOptions{}))

	const as = "&user.name=hue&doas=ann"
	code, _ := send("127.0.0.7", "PUT", "/webhdfs/v1/web?op=CREATE"+as, "hello")
	require.Equal(t, http.StatusCreated, code)
	code, _ = send("127.0.0.7", "POST", "/webhdfs/v1/web?op=APPEND"+as, ", world")
	require.Equal(t, http.StatusOK, code)
	_, text := send("127.0.0.8", "GET", "/webhdfs/v1/web?op=OPEN&user.name=ann", "")
	require.Equal(t, "hello, world", text)
	_, text = send("127.0.0.9", "GET", "/webhdfs/v1/web?op=OPEN&user.name=ann", "") // not with the same pooled client
	require.Equal(t, "hello, world", text)
	for _, op := range []string{"OPEN", "GETFILESTATUS"} {
		code, text = send("127.0.0.8", "GET", "/webhdfs/v1/web?op="+op+as, "")
		require.Equal(t, http.StatusForbidden, code)
		require.Contains(t, text, "Unauthorized connection for super-user: hue from IP /127.0.0.8")
	}
	code, text = send("127.0.0.8", "GET", "/", "")
	require.Equal(t, http.StatusOK, code)
	require.Contains(t, text, "<html")

	require.NoError(t, c.StopNameNodes()) // flushes the audit log
	for _, want := range []string{
		"ip=/127.0.0.6\tcmd=create\tsrc=/rpc", "ip=/127.0.0.7\tcmd=create\tsrc=/web", "ip=/127.0.0.7\tcmd=append\tsrc=/web",
		"ip=/127.0.0.8\tcmd=open\tsrc=/web", "ip=/127.0.0.9\tcmd=open\tsrc=/web",
	} {
		assert.Contains(t, audit.String(), want)
	}
	assert.NotRegexp(t, `ip=/127\.0\.0\.1\t[^\n]*src=/(web|rpc)`, audit.String())
}

func TestStalledExternalUploadsLeaveTheHTTPPortFree(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: -1})
	for status := http.StatusContinue; status == http.StatusContinue; {
		conn, err := net.Dial("tcp", c.ExternalAddrs()[0])
		require.NoError(t, err)
		defer conn.Close()
		_, err = fmt.Fprint(conn, "PUT /webhdfs/v1/f?op=CREATE&data=true&user.name=ann HTTP/1.1\r\n"+
			"Host: localhost\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n")
		require.NoError(t, err)
		_, err = fmt.Fscanf(conn, "HTTP/1.1 %d", &status)
		require.NoError(t, err)
		require.Contains(t, []int{http.StatusContinue, http.StatusServiceUnavailable}, status)
	}
	r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+c.NameNodeServer(0).HTTPAddr().String()+"/webhdfs/v1/?op=GETFILESTATUS&user.name=ann", nil)
	require.NoError(t, err)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusOK, resp.StatusCode)
}

func TestHTTPRequestsMayUseThePublicHostName(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: -1})
	get := func() int {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+c.ExternalAddrs()[0]+"/isActive", nil)
		require.NoError(t, err)
		r.Host, r.Close = "hdfs.example.com:1234", true
		resp, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}
	require.Equal(t, http.StatusMisdirectedRequest, get())
	require.NoError(t, c.NameNodeServer(0).SetPublicAddress("HDFS.example.com:1234"))
	require.Equal(t, http.StatusOK, get())
}

func TestServerRefusesProtectionThatThePortCannotProvide(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*server.Config){
		"combined with hadoop.security.authentication=kerberos": func(c *server.Config) {
			c.Security, c.NameNode.Attrs.BlockTokens.Enable = new(node.Security), true
		},
		"combined with dfs.encrypt.data.transfer=true":   func(c *server.Config) { c.NameNode.Files.Defaults.EncryptTransfer = true },
		"combined with dfs.http.policy=HTTPS_ONLY":       func(c *server.Config) { c.Web.Policy = node.HTTPSOnly },
		"has no effect unless redoubt.external.address":  func(c *server.Config) { c.External = server.ExternalConfig{Public: "localhost:1"} },
		`redoubt.external.public.address: "host" is not`: func(c *server.Config) { c.External.Public = "host" },
	} {
		cfg := server.Config{External: server.ExternalConfig{Listen: "127.0.0.1:0"}}
		change(&cfg)
		require.ErrorContains(t, cfg.Validate(), want)
		_, err := server.Start(t.Context(), cfg)
		require.ErrorContains(t, err, want)
	}
}
