package ha_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/simnet"
)

// A peer with another secret, or with the directories of another cluster, does not start. Its
// directories are unchanged, and the other peers keep running.
func TestPeerWithWrongSecretOrClusterIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.secret = []byte("a secret of sixteen")
		r.startAllPeers()
		r.writeNumberedEntries(1, 3)
		r.waitForPeersToConverge()
		m := r.peers[1]
		r.killPeer(m, simnet.Reset)

		r.secret = []byte("another of sixteen")
		require.ErrorContains(t, r.startPeer(m), "most NameNodes of the Raft group do not know this one: ")
		require.ErrorContains(t, r.startPeer(m), "has a different shared secret")
		r.secret = []byte("a secret of sixteen")

		elsewhere := newTestGroup(t, 2)
		foreignPeer := elsewhere.peers[1]
		elsewhere.peers = elsewhere.peers[1:] // the second NameNode cannot start a group alone
		require.NoError(t, journal.Format(foreignPeer.disk, []string{"/name"}, dfs.ClusterInfo{ClusterID: "CID-b"}, false))
		require.NoError(t, elsewhere.startPeer(foreignPeer))
		elsewhere.proposeUntilCommitted("foreign")
		elsewhere.killPeer(foreignPeer, simnet.Reset)
		own := m.disk
		m.disk = foreignPeer.disk
		require.ErrorContains(t, r.startPeer(m), "belongs to cluster CID-a, not to CID-b")
		m.disk = own

		r.proposeUntilCommitted("word 4")
		require.NoError(t, r.startPeer(m))
		require.Equal(t, numberedEntries(1, 4), r.waitForPeersToConverge())
		r.close()
	})
}

// Node.Members reports how far each peer's clock is from the local one.
func TestMembersReportClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.peers[1].clockOffset = 90 * time.Second
		r.startAllPeers()
		for _, m := range r.peers[0].node.Members(background) {
			require.NoError(t, m.Err)
			want := time.Duration(0)
			if m.Name == "nn2" {
				want = 90 * time.Second
			}
			require.InDelta(t, want, m.Clock, float64(2*time.Millisecond), m.Name)
		}
		r.close()
	})
}

// Unauthenticated idle connections exhaust neither a peer's file descriptors nor its connection
// slots.
func TestIdleConnectionsDoNotLockOutPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.secret = []byte("a secret of sixteen")
		r.startAllPeers()
		r.writeNumberedEntries(1, 3)
		r.killPeer(r.peers[1], simnet.Reset)
		unknownHost := r.net.NewHost("127.0.0.9")
		for _, m := range []*testPeer{r.peers[0], r.peers[2]} {
			first, err := unknownHost.Dial(background, m.addr)
			require.NoError(t, err)
			for range 600 {
				c, err := unknownHost.Dial(background, m.addr)
				require.NoError(t, err)
				defer c.Close()
			}
			synctest.Wait()
			require.NoError(t, first.SetReadDeadline(time.Now().Add(time.Millisecond)))
			_, err = first.Read(make([]byte, 1))
			require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the oldest connection must be closed to admit new ones")
		}
		require.NoError(t, r.startPeer(r.peers[1]))
		r.proposeUntilCommitted("word 4")
		require.Equal(t, numberedEntries(1, 4), r.waitForPeersToConverge())
		r.close()
	})
}
