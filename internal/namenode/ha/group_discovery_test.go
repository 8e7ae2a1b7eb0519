package ha_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// startPeerWithoutData starts a peer without data, like a NameNode with --format-if-empty.
func (g *testGroup) startPeerWithoutData(m *testPeer) (founder bool) {
	founder, err := ha.DiscoverGroup(background, g.peerOptions(m))
	require.NoError(g.t, err)
	if founder {
		require.NoError(g.t, journal.Format(m.disk, []string{"/name"}, cluster, false))
	} else {
		_, err := ha.Bootstrap(background, m.disk, []string{"/name"}, nil, g.peerOptions(m))
		require.NoError(g.t, err)
	}
	require.NoError(g.t, g.startPeer(m))
	return founder
}

// warningLog is a log destination that is safe for concurrent writes.
type warningLog struct {
	sync.Mutex
	strings.Builder
}

func (l *warningLog) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Builder.Write(b)
}

// Three NameNodes without data form one cluster, in any start order. A JournalNode is never the
// peer that formats the cluster.
func TestUnformattedPeersFormOneCluster(t *testing.T) {
	for journal, founder := range map[string]string{"": "nn1", "nn1": "nn2"} {
		t.Run("journal node "+journal, func(t *testing.T) { checkUnformattedPeersFormCluster(t, journal, founder) })
	}
}

func checkUnformattedPeersFormCluster(t *testing.T, journalNodeName, wantFounder string) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.journal = journalNodeName
		r.secret = []byte("a secret of sixteen")
		var alarms warningLog
		r.log = slog.New(slog.NewTextHandler(&alarms, &slog.HandlerOptions{Level: slog.LevelWarn}))
		defer func() {
			require.NotContains(t, alarms.String(), "connection refused", "peers that discover each other are not unknown peers")
		}()
		var wg sync.WaitGroup
		for i, m := range r.peers {
			wg.Go(func() {
				<-time.After(time.Duration(3-i) * time.Second)
				require.Equal(t, m.name == wantFounder, r.startPeerWithoutData(m), m.name)
			})
		}
		wg.Wait()
		r.waitUntil("all vote", func() bool { return r.countVoters() == 3 })
		r.writeNumberedEntries(1, 3)
		require.Equal(t, numberedEntries(1, 3), r.waitForPeersToConverge())
		r.close()
	})
}

// The first peer loses its disk while the others are down. It must not start a second cluster, even
// if another peer also returns without data, and must wait for a peer that has data.
func TestPeerWithLostDiskStartsNoNewCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		r.waitForPeersToConverge()
		for _, m := range r.peers {
			r.killPeer(m, simnet.Reset)
		}
		lost := r.peers[0]
		lost.disk = vfs.NewMem()
		for _, others := range [][]*testPeer{nil, r.peers[1:2]} {
			ctx, cancel := context.WithTimeout(background, 10*time.Second)
			var wg sync.WaitGroup
			for _, m := range others {
				wg.Go(func() {
					_, err := ha.DiscoverGroup(ctx, r.peerOptions(m))
					require.ErrorIs(t, err, context.DeadlineExceeded)
				})
			}
			_, err := ha.DiscoverGroup(ctx, r.peerOptions(lost))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			wg.Wait()
			cancel()
		}
		var wg sync.WaitGroup
		wg.Go(func() { require.False(t, r.startPeerWithoutData(lost)) })
		for _, m := range r.peers[1:] {
			require.NoError(t, r.startPeer(m))
		}
		wg.Wait()
		require.Equal(t, numberedEntries(1, 5), r.waitForPeersToConverge())
		r.close()
	})
}
