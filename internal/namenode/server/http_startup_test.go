package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/test/simnet"
	"redoubt/internal/web"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// A NameNode serves HTTP requests while it is still loading its namespace.
func TestHTTPIsServedDuringStartup(t *testing.T) {
	var f switchableHTTPHandler
	f.setHandler(f.startupHandler(new(safemode.StartupProgress)))
	for path, want := range map[string]struct {
		code int
		text string
	}{
		"/": {200, `data-views="overview"`}, "/console/v1/overview": {200, `"Starting":{"elapsedTime":0,"percentComplete":0,"phases":[{"name":"LoadingFsImage"`},
		"/startupProgress": {200, "LoadingEdits"}, "/healthz": {503, "The NameNode is starting"}, "/jmx": {503, "starting"},
	} {
		w := httptest.NewRecorder()
		f.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		require.Equal(t, want.code, w.Code, path)
		require.Contains(t, w.Body.String(), want.text, path)
		access, _ := f.Route(httptest.NewRequest("GET", path, nil))
		require.Equal(t, path == "/healthz", access == web.Public, path)
	}
}

func TestWebHDFSWaitsWhileNamespaceLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f switchableHTTPHandler
		f.setHandler(f.startupHandler(new(safemode.StartupProgress)))
		request := httptest.NewRequest("GET", "/webhdfs/v1/?op=LISTSTATUS", nil)
		access, _ := f.Route(request)
		require.NotEqual(t, web.Public, access)
		w, begun := httptest.NewRecorder(), time.Now()
		f.ServeHTTP(w, request)
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.Contains(t, w.Body.String(), "starting")
		require.Equal(t, safemode.MaxCallWait, time.Since(begun))

		time.AfterFunc(time.Second, func() {
			regular := new(web.Mux)
			regular.HandleTree(webhdfs.Prefix, web.CheckedByHandler, http.NotFoundHandler())
			f.setHandler(regular)
			close(f.replaced)
		})
		w = httptest.NewRecorder()
		f.ServeHTTP(w, request)
		require.Equal(t, http.StatusNotFound, w.Code)
	})
}

func TestWebHDFSWaitsForStartupSafeMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := simnet.NewNetwork(time.Millisecond, 1, nil).NewHost("127.0.0.1")
		cfg := Config{RPC: "127.0.0.1:8020", HTTP: "127.0.0.1:9870", Listen: host.Listen, NameNode: namenode.Config{
			FS: vfs.NewMem(), NameDirs: []string{"/name"}, Superuser: "root", Groups: usergroups.StaticGroups{},
			SafeMode: safemode.Config{MinDatanodes: 1}, Durable: namenode.DurableConfig{FillChunk: -1},
		}}
		_, err := namenode.Format(cfg.NameNode.FS, cfg.NameNode.NameDirs, "", false)
		require.NoError(t, err)
		s, err := Start(t.Context(), cfg)
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		responses := make(chan *httptest.ResponseRecorder, 2)
		for method, op := range map[string]string{"GET": "/?op=LISTSTATUS", "PUT": "/d?op=MKDIRS"} {
			go func() {
				w := httptest.NewRecorder()
				s.front.ServeHTTP(w, httptest.NewRequest(method, webhdfs.Prefix+op+"&user.name=root", nil))
				responses <- w
			}()
		}
		synctest.Wait()
		require.Len(t, responses, 1)
		require.Contains(t, (<-responses).Body.String(), "FileStatuses")
		_, err = s.nn.Register(t.Context(), &control.RegisterRequest{
			Node: dfs.DataNodeID{UUID: "dn", IP: "127.0.0.1", XferPort: 9866}, MaxLevel: feature.Latest,
		})
		require.NoError(t, err)
		require.JSONEq(t, `{"boolean":true}`, (<-responses).Body.String())
	})
}
