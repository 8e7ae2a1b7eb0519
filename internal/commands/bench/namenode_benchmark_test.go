package bench

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/wire/hadooprpc"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startFakeNameNode starts a NameNode stub that counts calls by method. Every call succeeds, except
// creating a file whose path ends in "13".
func startFakeNameNode(t *testing.T) (addr string, counts func() map[string]int) {
	t.Helper()
	var mu sync.Mutex
	n := map[string]int{}
	s := &hadooprpc.Server{}
	s.Handle(clientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(c *hadooprpc.Call) {
		mu.Lock()
		n[c.Method]++
		if _, ok := c.StateID(); ok && c.Method == "getFileInfo" {
			n["that say what they have seen"]++
		}
		mu.Unlock()
		switch {
		case c.Method == "create" && strings.Contains(string(c.Body), "/f13\x12"):
			c.Fail("java.io.IOException", "unlucky")
		default:
			c.ReplyBytes([]byte{8, 1})
		}
	}))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return l.Addr().String(), func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		return n
	}
}

func TestNameNodeBenchmark(t *testing.T) {
	for _, client := range Clients {
		t.Run(client, func(t *testing.T) { runAndCheckNameNodeBenchmark(t, client) })
	}
}

func runAndCheckNameNodeBenchmark(t *testing.T, client string) {
	addr, counts := startFakeNameNode(t)
	var got []string
	cpu := time.Duration(0)
	err := RunNameNodeBenchmark(context.Background(), NameNodeOptions{
		Addr: addr, User: "u", Conns: 3, Depth: 5, N: 100, Client: client,
		CPU: func() (time.Duration, error) {
			cpu += time.Second
			return cpu, nil
		},
	}, func(r Result) {
		got = append(got, r.Op)
		require.Equal(t, 100, r.N)
		require.Positive(t, r.PerSecond)
		require.LessOrEqual(t, r.P50, r.P99)
		require.LessOrEqual(t, r.P99, r.Max)
		require.Equal(t, 10*time.Millisecond, r.CPU)
		if r.Op == "create" {
			require.Equal(t, 1, r.Errors)
			require.Contains(t, r.FirstError, "unlucky")
		} else {
			require.Zero(t, r.Errors, r.FirstError)
		}
	})
	require.NoError(t, err)
	require.Equal(t, Ops, got)
	require.Equal(t, map[string]int{"mkdirs": 102, "create": 100, "complete": 99, "getFileInfo": 100, "getBlockLocations": 100,
		"getListing": 100, "setPermission": 100, "rename": 100, "delete": 101}, counts())
}

// The benchmark sends reads only to the NameNodes listed in its Readers option. Each read carries
// the client's last seen state ID, as observer NameNodes require.
func TestReadsGoOnlyToConfiguredObservers(t *testing.T) {
	leader, led := startFakeNameNode(t)
	first, one := startFakeNameNode(t)
	second, two := startFakeNameNode(t)
	err := RunNameNodeBenchmark(
		context.Background(),
		NameNodeOptions{Addr: leader, Readers: []string{first, second}, User: "u", N: 13, Ops: []string{"stat", "chmod"}},
		func(Result) {},
	)
	require.NoError(t, err)
	require.Zero(t, led()["getFileInfo"])
	require.Equal(t, 13, led()["setPermission"])
	require.Equal(t, 13, one()["getFileInfo"]+two()["getFileInfo"])
	require.Equal(t, 13, one()["that say what they have seen"]+two()["that say what they have seen"])
}

func TestValidateOptions(t *testing.T) {
	o := NameNodeOptions{}
	require.NoError(t, o.Validate())
	require.True(t, strings.HasPrefix(o.Dir, "/redoubt-bench-"))
	for _, bad := range []NameNodeOptions{{Conns: 5, N: 2}, {Ops: []string{"fly"}}, {Dir: "/"}, {Dir: "x"}, {Depth: -1}, {Client: "x"}} {
		require.Error(t, bad.Validate())
	}
	require.Error(t, RunNameNodeBenchmark(context.Background(), NameNodeOptions{Addr: "127.0.0.1:1", User: "u"}, nil))
}
