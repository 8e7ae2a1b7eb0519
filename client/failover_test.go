package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// The client fails over on refused connections and on StandbyException.
func TestNameNodeFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 3, 3, 8192)
		dials := []string{}
		cl, err := Open(Config{NameNodes: []string{"dead:1", "nn:1"}, User: "alice", Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			dials = append(dials, addr)
			if addr == "dead:1" {
				return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("refused")}
			}
			return c.dial(ctx, addr)
		}})
		require.NoError(t, err)
		start := time.Now()
		_, err = cl.ServerDefaults(t.Context())
		require.NoError(t, err)
		require.Zero(t, time.Since(start), "the second NameNode is tried immediately")
		require.Equal(t, []string{"dead:1", "nn:1"}, dials)
		require.NoError(t, cl.Close())
		c.close()
	})
}

// ForEachNameNode reaches every NameNode, even if one is down and another accepts calls but never
// responds.
func TestForEachNameNodeContinuesAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var called []string
		var serving sync.WaitGroup
		var servers []*hadooprpc.Server
		cl, err := Open(
			Config{NameNodes: []string{"nn1:1", "dead:1", "stopped:1", "nn4:1"}, User: "hdfs", Dial: func(_ context.Context, addr string) (net.Conn, error) {
				if addr == "dead:1" {
					return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("refused")}
				}
				near, far := net.Pipe()
				if addr == "stopped:1" {
					serving.Go(func() { _, _ = io.Copy(io.Discard, far) })
					return near, nil
				}
				server := &hadooprpc.Server{}
				server.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(call *hadooprpc.Call) {
					called = append(called, addr+" "+call.Method)
					call.Reply(&hdfspb.Empty{})
				}))
				serving.Go(func() { server.ServeConn(far) })
				servers = append(servers, server)
				return near, nil
			}},
		)
		require.NoError(t, err)
		began := time.Now()
		list := cl.Admin().ForEachNameNode(t.Context(), 10*time.Second, func(ctx context.Context, one *Client) error { return one.Admin().RefreshNodes(ctx) })
		require.Equal(t, 10*time.Second, time.Since(began))
		require.Equal(t, []string{"nn1:1 refreshNodes", "nn4:1 refreshNodes"}, called)
		require.Len(t, list, 4)
		for i, want := range []string{"", "refused", "stopped:1 did not respond within 10s", ""} {
			if want == "" {
				require.NoError(t, list[i].Err)
				continue
			}
			require.ErrorContains(t, list[i].Err, want)
			require.True(t, dfs.Is(list[i].Err, dfs.Unavailable), "%v", list[i].Err)
		}
		require.NoError(t, cl.Close())
		for _, s := range servers {
			require.NoError(t, s.Close())
		}
		serving.Wait()
	})
}

// A call whose connection breaks is resent on a new one with the same client ID and call ID, so
// that the NameNode's retry cache recognizes it.
func TestRetriedRPCKeepsCallID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type sent struct {
			caller protocol.CallID
			retry  int32
		}
		var mu sync.Mutex
		var calls []sent
		var last net.Conn // client side of the latest connection
		server := &hadooprpc.Server{}
		server.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(call *hadooprpc.Call) {
			mu.Lock()
			defer mu.Unlock()
			calls = append(calls, sent{call.Caller.ID, call.Retry})
			if len(calls) < 3 {
				_ = last.Close() // close the connection so that the client never gets the response
			}
			call.Reply(&hdfspb.BoolResponse{Result: new(true)})
		}))
		var serving sync.WaitGroup
		cl, err := Open(Config{NameNodes: []string{"nn:1"}, User: "alice", Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			mu.Lock()
			last = near
			mu.Unlock()
			serving.Go(func() { server.ServeConn(far) })
			return near, nil
		}})
		require.NoError(t, err)
		err = cl.Mkdirs(t.Context(), "/d", MkdirsOptions{NoParents: true})
		require.NoError(t, err)
		require.NoError(t, cl.Close())
		require.NoError(t, server.Close())
		serving.Wait()
		require.Len(t, calls, 3)
		for i, c := range calls {
			require.Equal(t, calls[0].caller, c.caller)
			require.Equal(t, int32(i), c.retry)
		}
	})
}

func TestRetryTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("refused")}
		}
		cl, err := Open(Config{NameNodes: []string{"a:1"}, User: "u", Dial: refuse, RetryTimeout: 5 * time.Second})
		require.NoError(t, err)
		start := time.Now()
		_, err = cl.Stat(t.Context(), "/")
		require.True(t, dfs.Is(err, dfs.Unavailable), "%v", err)
		require.Equal(t, 5*time.Second, time.Since(start))
		require.NoError(t, cl.Close())
		cl, err = Open(Config{NameNodes: []string{"a:1"}, User: "u", Dial: refuse, FailFast: true})
		require.NoError(t, err)
		start = time.Now()
		_, err = cl.Stat(t.Context(), "/")
		require.Error(t, err)
		require.Zero(t, time.Since(start))
		require.NoError(t, cl.Close())
	})
}

// A call is retried during startup safe mode, but not during manual safe mode.
func TestOnlyStartupSafeModeIsRetried(t *testing.T) {
	for status, want := range map[string]retryAction{
		"0 of 1 blocks are reported. It ends automatically once that is reached.":                      actionRetry,
		"The reported blocks 0 needs additional 1 blocks.\nSafe mode will be turned off automatically": actionRetry,
		"It was turned on manually. To turn it off, run fs dfsadmin -safemode leave.":                  actionFail,
		`It was turned on manually. Use "hdfs dfsadmin -safemode leave" to turn safe mode off.`:        actionFail,
	} {
		for _, path := range misleadingPaths {
			require.Equal(t, want, chooseRetryAction(newSafeModeError(dfs.SafeMode, path, status)), "%q: %s", path, status)
		}
	}
}

// misleadingPaths contain the phrases by which errors are recognized.
var misleadingPaths = []string{
	"/f", "/automatically", "/by itself", "/a\n automatically in 9 seconds.", "/a\n\tat b",
	"/a. Name node is in safe mode.\nIt ends automatically in 9 seconds.\n\tat b",
	"/a could only be written to b", "/a does not exist or is not under construction",
}

// newSafeModeError returns the error of a call that the NameNode has refused in safe mode.
func newSafeModeError(kind dfs.Kind, path, status string) error {
	return convertRPCError("mkdirs", &hadooprpc.RemoteError{
		Class:   hdfsrpc.ExceptionClass(kind),
		Message: "Cannot create directory " + path + ". Name node is in safe mode.\n" + status,
	})
}

// fakeNameNodes is a set of fake NameNodes of one nameservice, served over net.Pipe. Each one's
// behavior can be changed while calls are in progress.
type fakeNameNodes struct {
	t       *testing.T
	servers map[string]*hadooprpc.Server
	serving sync.WaitGroup

	mu        sync.Mutex
	behaviors map[string]nameNodeBehavior
	calls     []receivedCall // RPCs received by the NameNodes, except getHAServiceState
	dials     []string
}

type nameNodeBehavior string

const (
	active   nameNodeBehavior = "active"
	standby  nameNodeBehavior = "standby"
	starting nameNodeBehavior = "late"    // the NameNode is active but not ready, and throws RetriableException
	refuses  nameNodeBehavior = "refuses" // the NameNode process is down
	hangs    nameNodeBehavior = "hangs"   // the process is suspended: it accepts connections but never responds
)

type receivedCall struct {
	addr  string
	call  protocol.CallID
	retry int32
	at    time.Duration // when the RPC arrived, relative to the start of the test
}

// runWithFakeNameNodes runs f in virtual time with NameNodes a:1, b:1, ... that behave as listed. A
// goroutine that outlives the client's Close fails the test with a deadlock.
func runWithFakeNameNodes(t *testing.T, failover FailoverConfig, behaviors []nameNodeBehavior, f func(t *testing.T, m *fakeNameNodes, cl *Client)) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeNameNodes{t: t, servers: map[string]*hadooprpc.Server{}, behaviors: map[string]nameNodeBehavior{}}
		cfg := Config{User: "alice", Dial: m.dial, Failover: failover}
		start := time.Now()
		for i, how := range behaviors {
			addr := string(rune('a'+i)) + ":1"
			cfg.NameNodes = append(cfg.NameNodes, addr)
			m.behaviors[addr] = how
			m.servers[addr] = new(hadooprpc.Server)
			m.servers[addr].Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(c *hadooprpc.Call) {
				m.serve(addr, time.Since(start), c)
			}))
		}
		cl, err := Open(cfg)
		require.NoError(t, err)
		f(t, m, cl)
		require.NoError(t, cl.Close())
		for _, s := range m.servers {
			require.NoError(t, s.Close())
		}
		m.serving.Wait()
	})
}

func (n *fakeNameNodes) setBehavior(addr string, how nameNodeBehavior) {
	n.mu.Lock()
	n.behaviors[addr] = how
	n.mu.Unlock()
}

func (n *fakeNameNodes) behavior(addr string) nameNodeBehavior {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.behaviors[addr]
}

func (n *fakeNameNodes) dial(_ context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dials = append(n.dials, addr)
	if n.behaviors[addr] == refuses {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("refused")}
	}
	near, far := net.Pipe()
	n.serving.Go(func() { n.servers[addr].ServeConn(far) })
	return near, nil
}

func (n *fakeNameNodes) serve(addr string, arrivedAt time.Duration, c *hadooprpc.Call) {
	probe := c.Method == "getHAServiceState"
	if !probe {
		n.mu.Lock()
		n.calls = append(n.calls, receivedCall{addr, c.Caller.ID, c.Retry, arrivedAt})
		n.mu.Unlock()
	}
	switch how := n.behavior(addr); {
	case how == hangs:
		c.Go(func() { <-c.Context().Done() })
	case probe:
		state := dfs.HAActive
		if how == standby {
			state = dfs.HAStandby
		}
		c.Reply(&hdfspb.HAServiceStateResponse{State: new(uint32(state))})
	case how == standby:
		c.Fail("org.apache.hadoop.ipc.StandbyException", "Operation category WRITE is not supported in state standby")
	case how == starting:
		c.Fail("org.apache.hadoop.ipc.RetriableException", "org.apache.hadoop.hdfs.server.namenode.SafeModeException: not yet")
	default:
		c.Reply(&hdfspb.BoolResponse{Result: new(true)})
	}
}

// takeContactedNameNodes returns the addresses of the NameNodes that have received RPCs, and clears
// that record. It checks that all those RPCs had the same call ID.
func (n *fakeNameNodes) takeContactedNameNodes() (addrs []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.calls {
		require.Equal(n.t, n.calls[0].call, c.call, "a call keeps its id at every NameNode")
		addrs = append(addrs, c.addr)
	}
	require.True(n.t, slices.IsSortedFunc(n.calls, func(a, b receivedCall) int { return int(a.retry - b.retry) }))
	n.calls = nil
	return addrs
}

func measureMkdirsLatency(t *testing.T, cl *Client) time.Duration {
	t.Helper()
	start := time.Now()
	require.NoError(t, cl.Mkdirs(t.Context(), "/d", MkdirsOptions{NoParents: true}))
	return time.Since(start)
}

// NameNodes are tried in order without delay, and the client stays with the one that succeeds.
func TestFailoverTriesNameNodesInConfiguredOrder(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{refuses, standby, active}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"b:1", "c:1"}, m.takeContactedNameNodes())
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"c:1"}, m.takeContactedNameNodes())
		require.Equal(t, []string{"a:1", "b:1", "c:1"}, m.dials)

		m.setBehavior("c:1", standby) // the active NameNode steps down
		m.setBehavior("a:1", active)
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"c:1", "a:1"}, m.takeContactedNameNodes())
	})
}

// If the NameNode exits between two RPCs, the second RPC fails over without delay.
func TestFailoverWhenNameNodeExitsBetweenCalls(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{active, active}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		measureMkdirsLatency(t, cl)
		m.setBehavior("a:1", refuses)
		require.NoError(t, m.servers["a:1"].Close())
		synctest.Wait() // let the client notice the closed connection
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"a:1", "a:1", "b:1"}, m.dials)
	})
}

// While no NameNode is active, the first failover is immediate and later delays double, with ±50%
// jitter.
func TestFailoverBackoff(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{standby, standby}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		time.AfterFunc(5*time.Second, func() { m.setBehavior("b:1", active) })
		require.Less(t, measureMkdirsLatency(t, cl), 5*time.Second+2*maxBackoff*3/2)
		calls := m.calls
		require.Equal(t, calls[0].at, calls[1].at)
		pause, exact := initialBackoff, 0
		for i := 2; i < len(calls); i++ {
			got := calls[i].at - calls[i-1].at
			require.GreaterOrEqual(t, got, pause/2, "try %d", i)
			require.Less(t, got, pause*3/2, "try %d", i)
			if got == pause {
				exact++
			}
			pause = min(2*pause, maxBackoff)
		}
		require.Zero(t, exact, "the pauses are the same for all clients")
		m.takeContactedNameNodes()
	})
}

// A RetriableException causes a retry on the same NameNode, not a failover.
func TestRetriableErrorDoesNotFailOver(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{starting, active}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		time.AfterFunc(time.Second, func() { m.setBehavior("a:1", active) })
		require.Less(t, measureMkdirsLatency(t, cl), time.Second+maxBackoff*3/2)
		at := m.takeContactedNameNodes()
		require.Greater(t, len(at), 2)
		require.NotContains(t, at, "b:1")
	})
}

// With Failover.Probe set, the first RPC finds the active NameNode although one other NameNode
// hangs and another is down.
func TestProbeFindsActiveNameNode(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{Probe: true}, []nameNodeBehavior{hangs, refuses, standby, active}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"d:1"}, m.takeContactedNameNodes())

		m.setBehavior("d:1", standby)
		m.setBehavior("c:1", active)
		require.Zero(t, measureMkdirsLatency(t, cl))
		require.Equal(t, []string{"d:1", "c:1"}, m.takeContactedNameNodes())
	})
}

// If the NameNode hangs with RPCs pending, the client switches as soon as another NameNode is
// active, and resends the RPCs with their original call IDs.
func TestFailoverFromUnresponsiveNameNode(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{active, standby, standby}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		measureMkdirsLatency(t, cl)
		m.takeContactedNameNodes()
		m.setBehavior("a:1", hangs)
		time.AfterFunc(2500*time.Millisecond, func() { m.setBehavior("c:1", active) })
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() { require.LessOrEqual(t, measureMkdirsLatency(t, cl), 3*time.Second) })
		}
		callers.Wait()
		addrsByCall := map[protocol.CallID][]string{}
		for _, c := range m.calls {
			addrsByCall[c.call] = append(addrsByCall[c.call], c.addr)
		}
		require.Len(t, addrsByCall, 8)
		for _, at := range addrsByCall {
			require.Equal(t, []string{"a:1", "c:1"}, at)
		}
	})
}

// The client keeps waiting for a slow call while no other NameNode is active.
func TestSlowCallDoesNotFailOver(t *testing.T) {
	runWithFakeNameNodes(t, FailoverConfig{}, []nameNodeBehavior{hangs, standby}, func(t *testing.T, m *fakeNameNodes, cl *Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := cl.Mkdirs(ctx, "/d", MkdirsOptions{NoParents: true})
		require.True(t, dfs.Is(err, dfs.Canceled), "%v", err)
		require.Equal(t, []string{"a:1"}, m.takeContactedNameNodes())
	})
}

// The NameNode's machine has vanished, and its name now leads to another.
func TestCallIsRetriedAfterRPCTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 3, 3, 8192)
		defer c.close()
		began := time.Now()
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if time.Since(began) > 0 {
				return c.dial(ctx, addr)
			}
			near, far := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, far) }()
			return near, nil
		}
		cl, err := Open(Config{NameNodes: []string{"nn:1"}, User: "alice", Dial: dial, RPCTimeout: 7 * time.Second})
		require.NoError(t, err)
		defer cl.Close()
		_, err = cl.ServerDefaults(t.Context())
		require.NoError(t, err)
		require.Equal(t, 7*time.Second, time.Since(began).Truncate(time.Second))
	})
}

func TestParseSafeModeEnd(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"It ends automatically in 29 seconds.":                                        29 * time.Second,
		"Safe mode will be turned off automatically in 7 seconds. NamenodeHostName:a": 7 * time.Second,
		"It ends automatically once that is reached.":                                 0,
	} {
		for _, kind := range []dfs.Kind{dfs.SafeMode, dfs.Retriable} {
			for _, path := range misleadingPaths {
				require.Equal(t, want, parseSafeModeEnd(newSafeModeError(kind, path, text)), "%q: %s", path, text)
			}
		}
	}
}
