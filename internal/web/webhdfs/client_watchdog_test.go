package webhdfs_test

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/simnet"
	"redoubt/internal/web/webhdfs"
)

// fakeMachines each run a NameNode on port 1 and a DataNode on port 2.
type fakeMachines struct {
	network *simnet.Network
	hosts   []*simnet.Host
	client  *webhdfs.Client
}

const fakeClientIP = "10.0.1.1"

// startFakeMachines starts two machines. The second NameNode becomes active after electedAfter.
func startFakeMachines(t *testing.T, electedAfter time.Duration) *fakeMachines {
	m := &fakeMachines{network: simnet.NewNetwork(time.Millisecond, 1, nil)}
	began := time.Now()
	handle := func(w http.ResponseWriter, r *http.Request) {
		free := slices.DeleteFunc([]string{"10.0.0.1:2", "10.0.0.2:2"}, func(addr string) bool {
			return strings.Contains(r.URL.Query().Get("excludedatanodes"), addr)
		})
		switch {
		case strings.HasSuffix(r.Host, ":2"):
			_, _ = io.Copy(io.Discard, r.Body)
		case r.Host == "10.0.0.2:1" && time.Since(began) < electedAfter:
			http.Error(w, `{"RemoteException":{"javaClassName":"org.apache.hadoop.ipc.StandbyException"}}`, http.StatusForbidden)
		case len(free) > 0:
			http.Redirect(w, r, "http://"+free[0]+r.URL.Path, http.StatusTemporaryRedirect)
		}
	}
	server := &http.Server{Handler: http.HandlerFunc(handle)}
	for _, ip := range []string{"10.0.0.1", "10.0.0.2"} {
		host := m.network.NewHost(ip)
		m.hosts = append(m.hosts, host)
		for _, port := range []string{":1", ":2"} {
			l, err := host.Listen(t.Context(), ip+port)
			require.NoError(t, err)
			go func() { _ = server.Serve(l) }()
		}
	}
	own := m.network.NewHost(fakeClientIP)
	m.client = webhdfs.NewClient([]string{"10.0.0.1:1", "10.0.0.2:1"}, "alice", nil)
	m.client.HTTP.Proxy = nil
	m.client.HTTP.DialContext = func(_ context.Context, _, addr string) (net.Conn, error) { return own.Dial(t.Context(), addr) }
	t.Cleanup(func() {
		_ = m.client.Close()
		_ = server.Close()
	})
	return m
}

func (m *fakeMachines) setPartitioned(isPartitioned bool) {
	for _, h := range m.hosts {
		m.network.SetPartitioned(fakeClientIP, h.IP(), isPartitioned)
	}
}

func (m *fakeMachines) read(ctx context.Context) error {
	r, err := m.client.Open(ctx, "/f", 0)
	if err != nil {
		return err
	}
	return r.Close()
}

func (m *fakeMachines) write(ctx context.Context) error {
	w, err := m.client.Upload(ctx, http.MethodPut, "/f", "CREATE", nil)
	if err != nil {
		return err
	}
	_, err = w.Write([]byte("data"))
	return cmp.Or(err, w.Close())
}

func TestClientLeavesFailedMachine(t *testing.T) {
	for mode, limit := range map[simnet.FailureMode]time.Duration{simnet.Reset: 5 * time.Second, simnet.Silent: 15 * time.Second} {
		for _, op := range []func(*fakeMachines, context.Context) error{(*fakeMachines).read, (*fakeMachines).write} {
			for _, isConnected := range []bool{false, true} {
				synctest.Test(t, func(t *testing.T) {
					m := startFakeMachines(t, 2*time.Second)
					if isConnected {
						require.NoError(t, m.read(t.Context()))
					}
					m.hosts[0].Kill(mode)
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					require.NoError(t, op(m, ctx))
				})
			}
		}
	}
}

func TestClientWaitsForSilentServerWithoutSubstitute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMachines(t, time.Hour)
		require.NoError(t, m.read(t.Context()))
		m.setPartitioned(true)
		time.AfterFunc(50*time.Second, func() { m.setPartitioned(false) })
		require.NoError(t, m.write(t.Context()))

		m.setPartitioned(true)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		require.Error(t, m.read(ctx))
		require.NoError(t, ctx.Err())
	})
}

func TestClientWaitsForSlowUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, err := startFakeMachines(t, 0).client.Upload(t.Context(), http.MethodPut, "/f", "CREATE", nil)
		require.NoError(t, err)
		time.Sleep(5 * time.Minute)
		require.NoError(t, w.Close())
	})
}
