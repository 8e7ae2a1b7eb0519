package node

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

// HTTP server errors go to the node's logger, not to that of the embedding program.
func TestHTTPErrorsGoToNodeLog(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var log bytes.Buffer
	h, err := ServeHTTP(l, HTTPConfig{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("broken page") }), MaxConns: 1,
		Log: slog.New(slog.NewTextHandler(&log, nil)), Registry: prometheus.NewRegistry()})
	require.NoError(t, err)
	_, err = http.Get("http://" + l.Addr().String()) // the request fails, so there is no body to close
	require.Error(t, err)
	require.NoError(t, h.Close())
	require.Contains(t, log.String(), "broken page")
}

// The error names the address in use, and the ports opened earlier are released.
func TestPortInUseClosesEarlierPorts(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer busy.Close()
	var p Ports
	first, err := p.Open(t.Context(), "a node's RPC", "127.0.0.1:0")
	require.NoError(t, err)
	_, err = p.Open(t.Context(), "a node's HTTP", busy.Addr().String())
	require.ErrorContains(t, err, "a node's HTTP address "+busy.Addr().String())
	require.ErrorIs(t, first.Close(), net.ErrClosed)
}

func TestTerminationKeepsFirstError(t *testing.T) {
	e, reason := NewTermination(), errors.New("disk full")
	require.NoError(t, e.Err())
	e.Signal(reason)
	e.Signal(nil)
	<-e.Done()
	require.ErrorIs(t, e.Err(), reason)
}
