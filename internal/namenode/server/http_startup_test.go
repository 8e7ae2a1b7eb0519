package server

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/safemode"
	"redoubt/internal/web"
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
		"/webhdfs/v1/?op=LISTSTATUS": {503, "starting"},
	} {
		w := httptest.NewRecorder()
		f.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		require.Equal(t, want.code, w.Code, path)
		require.Contains(t, w.Body.String(), want.text, path)
		access, _ := f.Route(httptest.NewRequest("GET", path, nil))
		require.Equal(t, path == "/healthz", access == web.Public, path)
	}
}
