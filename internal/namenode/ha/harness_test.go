package ha_test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

var (
	background = context.Background()
	cluster    = dfs.ClusterInfo{ClusterID: "CID-a", PoolID: "BP-a", NamespaceID: 1}
)

// raftStateMachine is a fake state machine that appends strings to a list. Applying a string again
// returns its existing position, like a retry cache.
type raftStateMachine struct {
	sync.RWMutex
	words  []string
	at     map[string]int
	digest dfs.Digest
}

func (m *raftStateMachine) Apply(_ dfs.TxID, rec []byte) (any, error) {
	word := string(rec)
	if at, ok := m.at[word]; ok {
		return at, nil
	}
	m.appendEntry(word)
	return len(m.words), nil
}

func (m *raftStateMachine) appendEntry(entry string) {
	if m.at == nil {
		m.at = map[string]int{}
	}
	m.words = append(m.words, entry)
	m.at[entry] = len(m.words)
	h := fnv.New128a()
	fmt.Fprint(h, len(m.words), entry)
	for i, b := range h.Sum(nil) {
		m.digest[i] ^= b
	}
}

func (m *raftStateMachine) Digest() dfs.Digest { return m.digest }

func (m *raftStateMachine) Snapshot() journal.Snapshot {
	return &fakeFSMSnapshot{words: slices.Clone(m.words), digest: m.digest}
}

func (m *raftStateMachine) Restore(src dfs.SectionSource) error {
	m.words = nil
	m.at = nil
	m.digest = dfs.Digest{}
	return src.Chunks("words", func(b []byte) error {
		for word := range strings.Lines(string(b)) {
			m.appendEntry(strings.TrimSuffix(word, "\n"))
		}
		return nil
	})
}

func (m *raftStateMachine) copyEntries() []string {
	m.RLock()
	defer m.RUnlock()
	return slices.Clone(m.words)
}

type fakeFSMSnapshot struct {
	words  []string
	digest dfs.Digest
}

func (f *fakeFSMSnapshot) Digest() dfs.Digest { return f.digest }
func (f *fakeFSMSnapshot) Release()           {}
func (f *fakeFSMSnapshot) Sections() []dfs.Section {
	return []dfs.Section{{Name: "words", Write: func(emit func([]byte) error) error {
		return emit([]byte(strings.Join(f.words, "\n")))
	}}}
}

// testPeer is one Raft peer of a test, with its simulated disk and host.
type testPeer struct {
	name        string
	addr        string
	disk        *vfs.Mem
	host        *simnet.Host
	faults      *faultfs.FS // file system wrapper that injects faults into the peer's disk I/O
	clockOffset time.Duration

	mu    sync.Mutex // guards the fields that the test's client goroutines read
	state *raftStateMachine
	node  *ha.Node
}

// nodeAndStateMachine returns the peer's Raft node and state machine, or nils if the peer is down.
func (p *testPeer) nodeAndStateMachine() (*ha.Node, *raftStateMachine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.node, p.state
}

func (p *testPeer) setNodeAndStateMachine(node *ha.Node, state *raftStateMachine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.node, p.state = node, state
}

// testGroup is a Raft group in one process, running in virtual time.
type testGroup struct {
	t               testing.TB
	net             *simnet.Network
	secret          []byte
	electionTimeout time.Duration // passed as Options.ElectionTimeout
	log             *slog.Logger
	journal         string // name of the JournalNode, passed as Options.Journal
	peers           []*testPeer
	onDisk          func(faultfs.Op) // called before each disk operation of any peer; may be nil
}

const testElectionTimeout = 200 * time.Millisecond

func newTestGroup(t testing.TB, numPeers int) *testGroup {
	r := &testGroup{t: t, electionTimeout: testElectionTimeout, net: simnet.NewNetwork(50*time.Microsecond, 1, nil)}
	for i := range numPeers {
		ip := fmt.Sprintf("127.0.0.%d", i+1)
		m := &testPeer{name: fmt.Sprintf("nn%d", i+1), addr: ip + ":8485", disk: vfs.NewMem(), host: r.net.NewHost(ip)}
		r.peers = append(r.peers, m)
	}
	t.Cleanup(func() { // a failed test must not leak goroutines
		for _, m := range r.peers {
			if m.node != nil {
				_ = m.node.Close()
			}
		}
	})
	return r
}

func (g *testGroup) peerOptions(m *testPeer) ha.Options {
	peers := map[string]string{}
	for _, o := range g.peers {
		peers[o.name] = o.addr
	}
	opt := ha.Options{
		Name:            m.name,
		Addr:            m.addr,
		Peers:           peers,
		ElectionTimeout: g.electionTimeout,
		Secret:          g.secret,
		Journal:         g.journal,
		Logger:          g.log,
		ClockOffset:     func() time.Duration { return m.clockOffset },
		Net:             ha.Network{Listen: m.host.Listen, Dial: m.host.Dial},
	}
	if os.Getenv("HA_LOG") != "" {
		opt.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("member", m.name)
	}
	return opt
}

func (g *testGroup) journalOptions(m *testPeer, state *raftStateMachine) journal.Options {
	m.faults = faultfs.New(m.disk)
	if g.onDisk != nil {
		m.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			g.onDisk(op)
			return faultfs.Fault{}
		})
	}
	return journal.Options{
		FS: m.faults, Dirs: []string{"/name"}, Machine: state, Lock: &state.RWMutex, DigestEvery: 5,
		CheckpointTxns: -1, CheckpointInterval: -1, NoFinalCheckpoint: true, FillChunk: 4096,
	}
}

// startPeer starts m's Raft node from the data on its simulated disk.
func (g *testGroup) startPeer(m *testPeer) error {
	state := new(raftStateMachine)
	node, err := ha.Open(background, g.journalOptions(m, state), g.peerOptions(m))
	if err != nil {
		return fmt.Errorf("%s: %w", m.name, err)
	}
	m.setNodeAndStateMachine(node, state)
	return nil
}

// startAllPeers formats and starts the first peer, and then joins the others to its Raft group.
func (g *testGroup) startAllPeers() {
	g.t.Helper()
	var journalNode sync.WaitGroup
	for _, m := range g.peers {
		if m.name == g.journal { // the JournalNode starts first, as in Hadoop
			journalNode.Go(func() { g.bootstrapPeer(m) })
		}
	}
	for i, m := range g.peers {
		switch {
		case i == 0:
			require.NoError(g.t, journal.Format(m.disk, []string{"/name"}, cluster, false))
		case m.name == g.journal:
			journalNode.Wait()
		default:
			got, err := ha.Bootstrap(background, m.disk, []string{"/name"}, nil, g.peerOptions(m))
			require.NoError(g.t, err)
			require.Equal(g.t, cluster, got)
		}
		require.NoError(g.t, g.startPeer(m))
		g.waitUntil("a leader", func() bool { return g.leader() != nil })
	}
	g.waitUntil("all vote", func() bool { return g.countVoters() == len(g.peers) })
}

func (g *testGroup) countVoters() (n int) {
	l := g.leader()
	if l == nil {
		return 0
	}
	for _, m := range l.node.Members(background) {
		if m.Voter {
			n++
		}
	}
	return n
}

// waitUntil advances virtual time until cond returns true.
func (g *testGroup) waitUntil(what string, cond func() bool) {
	g.t.Helper()
	for range 10_000 {
		if cond() {
			return
		}
		<-time.After(testElectionTimeout / 50)
	}
	require.Fail(g.t, "never: "+what)
}

func (g *testGroup) leader() *testPeer {
	for _, m := range g.peers {
		if node, _ := m.nodeAndStateMachine(); node != nil && node.Role().IsLeader {
			if m.name == g.journal {
				g.t.Errorf("the journal node %s leads", m.name)
			}
			return m
		}
	}
	return nil
}

// proposeUntilCommitted proposes a string to the current leader, retrying like a client until it is
// committed.
func (g *testGroup) proposeUntilCommitted(entry string) {
	g.t.Helper()
	g.waitUntil("written: "+entry, func() bool {
		l := g.leader()
		if l == nil {
			return false
		}
		_, _, err := l.node.Propose(background, []byte(entry))
		if err != nil && !dfs.Is(err, dfs.Standby) && !dfs.Is(err, dfs.Canceled) {
			require.NoError(g.t, err)
		}
		return err == nil
	})
}

// killPeer kills a peer's process. Its disk keeps everything that was written.
func (g *testGroup) killPeer(m *testPeer, mode simnet.FailureMode) {
	m.disk.SyncAll()
	g.crashPeer(m, mode, vfs.Choice{})
}

// crashPeer simulates a power failure of m. The choice argument selects which unsynced data
// survives.
func (g *testGroup) crashPeer(m *testPeer, mode simnet.FailureMode, choice vfs.Choice) {
	m.host.Kill(mode)
	m.disk = m.disk.CrashClone(choice)
	node, _ := m.nodeAndStateMachine()
	m.setNodeAndStateMachine(nil, nil)
	_ = node.Close() // waits for the disconnected peer's goroutines to exit
	m.host = g.net.NewHost(strings.TrimSuffix(m.addr, ":8485"))
}

// restartPeersToClearEntryCaches restarts the running peers, so that none has old entries in
// memory.
func (g *testGroup) restartPeersToClearEntryCaches() {
	var up []*testPeer
	for _, m := range g.peers {
		if m.node != nil {
			up = append(up, m)
			g.killPeer(m, simnet.Reset)
		}
	}
	for _, m := range up {
		require.NoError(g.t, g.startPeer(m))
	}
	g.waitUntil("a leader", func() bool { return g.leader() != nil })
}

// waitForPeersToConverge waits until all running peers have the same state, and returns it.
func (g *testGroup) waitForPeersToConverge() []string {
	g.t.Helper()
	var want []string
	g.waitUntil("the same state everywhere", func() bool {
		isFirst := true
		for _, m := range g.peers {
			if m.node == nil {
				continue
			}
			got := m.state.copyEntries()
			if isFirst {
				want, isFirst = got, false
			}
			if !slices.Equal(want, got) {
				return false
			}
		}
		return true
	})
	return want
}

func (g *testGroup) close() {
	var errs []error
	for _, m := range g.peers {
		if m.node != nil {
			errs = append(errs, m.node.Close())
		}
	}
	require.NoError(g.t, errors.Join(errs...))
}

// runGroupTest runs a test on virtual time with three peers, which have applied one entry.
func runGroupTest(t *testing.T, test func(t *testing.T, g *testGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, 3)
		g.startAllPeers()
		g.proposeUntilCommitted("before")
		g.waitForPeersToConverge()
		require.Same(t, g.peers[0], g.leader())
		test(t, g)
	})
}

// openLog returns the bootstrapped log of a peer that does not run Raft, and its last index.
func (g *testGroup) openLog(m *testPeer) (*journal.ReplicatedLog, uint64) {
	require.NoError(g.t, journal.Format(m.disk, []string{"/name"}, cluster, false))
	log, err := journal.OpenReplicatedLog(background, g.journalOptions(m, new(raftStateMachine)))
	require.NoError(g.t, err)
	g.t.Cleanup(func() { _ = log.Close() }) // it repeats injected errors
	require.NoError(g.t, log.Bootstrap(1, nil, 1))
	return log, log.AppliedPosition().Index
}
