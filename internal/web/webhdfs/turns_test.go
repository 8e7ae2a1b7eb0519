package webhdfs_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/web"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/netlimit"
)

// turnRecorder is a ResponseWriter, and a Namesystem whose directories have three pages. It records
// each use of them, and whether the request then held its turn.
type turnRecorder struct {
	webhdfs.Namesystem
	*httptest.ResponseRecorder
	turn   *fairqueue.Request
	events []string
}

func recordTurns(t *testing.T, cfg func(*turnRecorder) webhdfs.Config, target string) []string {
	r := &turnRecorder{ResponseRecorder: httptest.NewRecorder()}
	r.turn = &fairqueue.Request{Context: t.Context(), User: fairqueue.New(1, func() int { return 1 }).Join("alice")}
	require.True(t, r.turn.TryAcquire())
	webhdfs.New(cfg(r)).ServeHTTP(r, httptest.NewRequestWithContext(r.turn, http.MethodGet, webhdfs.Prefix+target, nil))
	require.Equal(t, http.StatusOK, r.Code, r.Body)
	return r.events
}

func (r *turnRecorder) record(event string) {
	if turn := r.turn.User.TryAcquire(); turn != 0 {
		r.turn.User.Release(turn)
	} else {
		event += " in turn"
	}
	r.events = append(r.events, event)
}

func (r *turnRecorder) Write(b []byte) (int, error) {
	r.record("write")
	r.turn.Release() // as web.Admission does
	return r.ResponseRecorder.Write(b)
}

func (r *turnRecorder) Listing(_ *protocol.Caller, _, after string, _ bool) (*dfs.Listing, error) {
	r.record("list")
	l := &dfs.Listing{Entries: make([]dfs.ListEntry, 1), Remaining: 2 - len(after)}
	l.Entries[0].Name = after + "x"
	return l, nil
}

func TestListingTakesATurnForEachPage(t *testing.T) {
	events := recordTurns(t, func(r *turnRecorder) webhdfs.Config { return webhdfs.Config{Namesystem: r} }, "/?op=LISTSTATUS")
	require.Equal(t, []string{"list in turn", "write in turn", "list in turn", "write in turn", "list in turn", "write in turn"}, events)
}

func TestProxyHoldsNoTurnWhileItCallsOtherServers(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, NameNode: func(cfg *namenode.Config) { cfg.Files.ListLimit = 1 }})
	for _, path := range []string{"/d/a", "/d/b"} {
		require.NoError(t, c.Client().WriteFile(t.Context(), path, []byte("x"), client.CreateOptions{}))
	}
	clients := webhdfs.NewClientPool(client.Config{NameNodes: c.RPCAddrs()})
	defer clients.Close()
	gateway := func(*turnRecorder) webhdfs.Config { return webhdfs.Config{Clients: clients, Gateway: true} }
	require.Equal(t, []string{"write"}, recordTurns(t, gateway, "/d/a?op=OPEN"))
	require.Equal(t, []string{"write", "write"}, recordTurns(t, gateway, "/d?op=LISTSTATUS"))
}

// With Kerberos, nothing in front of a DataNode's or a gateway's handler admits its requests.
func TestProxyAdmitsItsRequestsPerUser(t *testing.T) {
	clients := webhdfs.NewClientPool(client.Config{NameNodes: []string{"localhost:1"}})
	defer clients.Close()
	server := httptest.NewUnstartedServer(nil)
	limited := netlimit.NewHTTPListener(server.Listener, 8, "", nil)
	server.Listener, server.Config.ConnContext = limited, web.ContextWithConn
	server.Config.Handler = web.NewAdmission(limited.Refuser).Wrap(webhdfs.New(webhdfs.Config{Clients: clients}))
	server.Start()
	defer server.Close()
	for i := range 8 {
		nc, err := net.Dial("tcp", limited.Addr().String())
		require.NoError(t, err)
		defer nc.Close()
		fmt.Fprintf(nc, "PUT %s/f?op=CREATE&user.name=alice HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n", webhdfs.Prefix)
		var status int
		_, err = fmt.Fscanf(nc, "HTTP/1.1 %d", &status)
		require.NoError(t, err)
		assert.Equal(t, []int{http.StatusContinue, http.StatusServiceUnavailable}[i/7], status)
	}
}

// largeDirectory lets another request of the same user arrive while a page is read.
type largeDirectory struct{ *turnRecorder }

func (d largeDirectory) Listing(*protocol.Caller, string, string, bool) (*dfs.Listing, error) {
	go func() {
		turn, _ := d.turn.User.Acquire(d.turn)
		d.events = append(d.events, "other request")
		d.turn.User.Release(turn)
	}()
	synctest.Wait()
	return &dfs.Listing{Entries: make([]dfs.ListEntry, 1000)}, nil
}

func TestQuickRequestOvertakesTheEncodingOfALargePage(t *testing.T) {
	for _, op := range []string{"LISTSTATUS", "LISTSTATUS_BATCH"} {
		synctest.Test(t, func(t *testing.T) {
			events := recordTurns(t, func(r *turnRecorder) webhdfs.Config { return webhdfs.Config{Namesystem: largeDirectory{r}} }, "/?op="+op)
			require.Equal(t, []string{"other request", "write in turn"}, events)
		})
	}
}
