package ha_test

import (
	"context"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// The first two peers take part in a rollback, and only the first has an image.
func TestRollbackFounderNeedsDurableVotesOfItsCluster(t *testing.T) {
	const upgrade = 7
	for _, obstacle := range []string{"none", "failing disk", "failing disk after vote", "other cluster", "JournalNode"} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGroup(t, 3)
			if obstacle == "JournalNode" {
				g.journal = "nn1"
			}
			ctx, cancel := context.WithTimeout(background, 20*testElectionTimeout)
			defer cancel()
			var isElected [2]bool
			var peers sync.WaitGroup
			for i, m := range g.peers[:2] {
				info, disk := cluster, faultfs.New(m.disk)
				if i == 1 && obstacle == "other cluster" {
					info = dfs.ClusterInfo{ClusterID: "CID-b"}
				}
				dirs := journal.RollbackImages{FS: disk, Dirs: []string{"/name"}}
				require.NoError(t, journal.Format(disk, dirs.Dirs, info, false))
				require.NoError(t, dirs.Begin(upgrade))
				if i == 1 && strings.HasSuffix(obstacle, "after vote") {
					require.NoError(t, dirs.Vote(upgrade, journal.RollbackVote{Founder: "nn1"}))
				}
				disk.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
					if i == 1 && strings.HasPrefix(obstacle, "failing disk") && strings.Contains(op.Name, "voted") {
						fault.Err = syscall.EIO
					}
					return fault
				})
				peers.Go(func() { isElected[i], _ = ha.ElectRollbackFounder(ctx, dirs, g.peerOptions(m), i == 0) })
			}
			peers.Wait()
			require.Equal(t, [2]bool{obstacle == "none", false}, isElected, obstacle)
		})
	}
}

// The power fails at every I/O while a peer that has not voted joins the new group. Its next start
// must find its old state, a vote that makes it join again, or a complete new state.
func TestJoiningAfterRollbackSurvivesCrashes(t *testing.T) {
	const upgrade = 7
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, 3)
		founder, joiner, names := g.peers[0], g.peers[1], []string{"/name"}
		state := ha.NewRollbackFounderState(founder.name, journal.RollbackStatus{Upgrade: upgrade})
		require.NoError(t, journal.FormatRaftPeer(founder.disk, names, nil, cluster, state, false))
		machine := new(raftStateMachine)
		opt := g.peerOptions(founder).WithUpgradeStatus(ha.UpgradeStatus{Ended: ha.EndedUpgrades{RolledBack: upgrade}})
		node, err := ha.Open(background, g.journalOptions(founder, machine), opt)
		require.NoError(t, err)
		founder.setNodeAndStateMachine(node, machine)
		for point, isDone := 0, false; !isDone; point++ {
			disk := vfs.NewMem()
			dirs := journal.RollbackImages{FS: disk, Dirs: names}
			require.NoError(t, journal.FormatRaftPeer(disk, names, nil, cluster, "id=nn2\ngroup=OLD\n", false))
			require.NoError(t, dirs.Begin(upgrade))
			disk.StopAfter(disk.Steps() + point)
			_, err := ha.ElectRollbackFounder(background, dirs, g.peerOptions(joiner), false)
			isDone = err == nil
			dirs.FS = disk.CrashClone(vfs.Choice{})
			isIncomplete, err := journal.NeedsFormat(dirs.FS, names, nil)
			require.NoError(t, err)
			hasJoined := ha.HasJoinedAfterRollback(dirs, upgrade)
			require.True(t, hasJoined || !isDone)
			require.False(t, hasJoined && isIncomplete)
			require.False(t, ha.HasJoinedAfterRollback(dirs, upgrade+1))
			if isIncomplete {
				require.Equal(t, journal.RollbackVote{Group: "OLD", Founder: "nn1"}, dirs.Inspect().Vote)
			}
		}
	})
}
