package keyserver

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/web"
	"redoubt/internal/wire/netlimit"
)

func TestOneUserCannotTakeAllConnections(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	limited := netlimit.NewHTTPListener(server.Listener, 16, "", nil)
	server.Listener, server.Config.ConnContext = limited, web.ContextWithConn
	server.Config.Handler = web.NewAdmission(limited.Refuser).Wrap(newTestServer(t))
	server.Start()
	t.Cleanup(server.Close)
	startRequest := func(user string) (status int) {
		nc, err := net.Dial("tcp", limited.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { nc.Close() })
		fmt.Fprintf(nc, "POST %skeys?user.name=%s HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n", Prefix, user)
		_, err = fmt.Fscanf(nc, "HTTP/1.1 %d", &status)
		require.NoError(t, err)
		return status
	}
	for range 14 {
		require.Equal(t, http.StatusContinue, startRequest("maker"))
	}
	require.Equal(t, http.StatusServiceUnavailable, startRequest("maker"))
	require.Equal(t, http.StatusContinue, startRequest("admin"))
}
