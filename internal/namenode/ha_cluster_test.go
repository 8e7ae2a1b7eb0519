package namenode

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// haTestCluster runs a testCluster as a Raft group. The testCluster's NameNode field always points
// to the leader, and the followers get reports from the same DataNodes.
type haTestCluster struct {
	r     *testCluster
	net   *simnet.Network
	peers []*haPeer
}

// haPeer is one NameNode with its simulated disk and host.
type haPeer struct {
	name, addr string
	fs         *vfs.Mem
	host       *simnet.Host
	nn         *NameNode // nil while the peer is down
}

// enableHA turns the running NameNode into the first peer of a Raft group of three.
func (tc *testCluster) enableHA() *haTestCluster {
	g := &haTestCluster{r: tc, net: simnet.NewNetwork(50*time.Microsecond, 1, nil)}
	for i := range 3 {
		m := &haPeer{name: fmt.Sprintf("nn%d", i+1), addr: fmt.Sprintf("127.0.0.%d:8485", i+1), fs: vfs.NewMem()}
		g.peers = append(g.peers, m)
	}
	tc.stop()
	g.peers[0].fs = tc.fs
	for i, m := range g.peers {
		m.host = g.net.NewHost(netip.MustParseAddrPort(m.addr).Addr().String())
		cfg := g.peerConfig(m)
		if i > 0 {
			_, err := ha.Bootstrap(ctx, cfg.FS, cfg.NameDirs, nil, *cfg.Group)
			require.NoError(tc.t, err)
		}
		g.startPeer(m)
		g.waitForLeader()
	}
	for !allPeersAreVoters(tc.NameNode) {
		time.Sleep(time.Millisecond)
	}
	tc.haCluster = g
	for _, d := range tc.nodes {
		d.register()
	}
	return g
}

// runHATest runs test in virtual time on a cluster with three NameNodes and the given number of
// DataNodes.
func runHATest(t *testing.T, datanodes int, test func(r *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, datanodes)
		r.enableHA()
		for _, d := range r.nodes {
			d.sendBlockReport()
		}
		test(r)
		r.stop()
	})
}

// allPeersAreVoters reports whether all three peers have joined as voters.
func allPeersAreVoters(n *NameNode) bool {
	list := n.RaftNode().Members(ctx)
	return len(list) == 3 && !slices.ContainsFunc(list, func(m ha.Member) bool { return !m.Voter })
}

func (c *haTestCluster) peerConfig(m *haPeer) Config {
	cfg := c.r.cfg
	cfg.FS = m.fs
	peers := map[string]string{}
	for _, o := range c.peers {
		peers[o.name] = o.addr
	}
	cfg.Group = &ha.Options{Name: m.name, Addr: m.addr, Peers: peers, Net: ha.Network{Listen: m.host.Listen, Dial: m.host.Dial}}
	return cfg
}

func (c *haTestCluster) startPeer(m *haPeer) {
	n, err := Start(ctx, c.peerConfig(m))
	require.NoError(c.r.t, err)
	m.nn = n
}

// waitForLeader waits until a NameNode is active and makes it the testCluster's NameNode.
func (c *haTestCluster) waitForLeader() {
	c.r.t.Helper()
	for range 10_000 {
		for _, m := range c.peers {
			if m.nn != nil && m.nn.State() == dfs.HAActive {
				c.r.NameNode = m.nn
				return
			}
		}
		time.Sleep(time.Millisecond)
	}
	require.Fail(c.r.t, "no NameNode is active")
}

// followers returns the running NameNodes other than the leader.
func (c *haTestCluster) followers() (list []*NameNode) {
	if c == nil {
		return nil
	}
	for _, m := range c.peers {
		if m.nn != nil && m.nn != c.r.NameNode {
			list = append(list, m.nn)
		}
	}
	return list
}

// failOver kills the leader, waits for a new one and restarts the old one from its disk.
func (c *haTestCluster) failOver() {
	i := slices.IndexFunc(c.peers, func(m *haPeer) bool { return m.nn == c.r.NameNode })
	m := c.peers[i]
	m.host.Kill(simnet.Reset)
	m.fs.SyncAll()
	disk := m.fs.CrashClone(vfs.Choice{})
	old := m.nn
	m.nn = nil
	_ = old.Close() // Close may fail: the old leader has lost its network and disk
	c.waitForLeader()
	m.fs, m.host = disk, c.net.NewHost(netip.MustParseAddrPort(m.addr).Addr().String())
	c.startPeer(m)
}

func (c *haTestCluster) close() {
	for _, m := range c.peers {
		if m.nn != nil {
			require.NoError(c.r.t, m.nn.Close())
		}
	}
	c.r.NameNode = nil
}

// waitForFollowers waits until the followers have applied all of the leader's edits.
func (c *haTestCluster) waitForFollowers() { c.waitForPeers(c.followers()...) }

// waitForPeers waits until the peers have applied the leader's last transaction.
func (c *haTestCluster) waitForPeers(peers ...*NameNode) {
	last := c.r.LastTxID()
	for range 10_000 {
		if !slices.ContainsFunc(peers, func(n *NameNode) bool { return n.LastTxID() < last }) {
			synctest.Wait()
			return
		}
		time.Sleep(time.Millisecond)
	}
	require.Fail(c.r.t, "a member does not follow")
}

func (d *fakeDataNode) callEachNameNode(fn func(n *NameNode) error) {
	require.NoError(d.cluster.t, fn(d.cluster.NameNode))
	for _, n := range d.cluster.haCluster.followers() {
		if err := fn(n); !dfs.Is(err, dfs.UnregisteredDataNode) { // an unregistered DataNode re-registers after its next heartbeat
			require.NoError(d.cluster.t, err)
		}
	}
}

// alwaysSettled is a value for the heartbeat field SettledEpoch. It tells any leader that the
// DataNode has finished all commands from earlier leaders.
const alwaysSettled = math.MaxUint64
