package namenode

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// A manual failover first makes the old leader a standby, then activates the new one. In between,
// client calls to either NameNode wait, and no third NameNode becomes leader.
func TestCallsWaitDuringManualFailover(t *testing.T) {
	runHATest(t, 1, func(r *testCluster) {
		old, others := r.NameNode, r.haCluster.followers()
		last := others[1]
		if others[0].cfg.Group.Name > last.cfg.Group.Name {
			last = others[0]
		}
		term, led := old.ActiveTerm(), old.LastTransitionMillis()
		require.NotZero(t, led, "it was a standby before it led")
		require.Zero(t, last.LastTransitionMillis())
		<-time.After(time.Minute)
		require.NoError(t, old.TransitionToStandby(ctx))
		require.Equal(t, dfs.HAStandby, old.State())
		require.GreaterOrEqual(t, old.LastTransitionMillis(), led+time.Minute.Milliseconds())
		<-time.After(100 * time.Millisecond) // haadmin's delay between transitionToStandby and transitionToActive
		results := make(chan error, 2)
		for _, n := range []*NameNode{old, last} {
			go func() { results <- n.AwaitLeader(ctx) }()
		}
		go func() { results <- old.ConfirmTermForResponses(ctx, term) }()
		begun := time.Now()
		require.NoError(t, last.TransitionToActive(ctx))
		require.Less(t, time.Since(begun), 50*time.Millisecond)
		require.Equal(t, dfs.HAActive, last.State())
		require.GreaterOrEqual(t, last.LastTransitionMillis(), begun.UnixMilli())
		var refused int
		for range 3 {
			if err := <-results; err != nil {
				require.True(t, dfs.Is(err, dfs.Standby), "%v", err)
				refused++
			}
		}
		require.Equal(t, 2, refused, "at the old leader")
		require.Equal(t, term+1, last.ActiveTerm(), "no other NameNode was leader in between")

		// Without a designated successor, the next peer in name order takes over, matching the
		// order in which clients try them.
		r.NameNode = last
		require.NoError(t, last.TransitionToStandby(ctx))
		r.haCluster.waitForLeader()
		names := []string{"nn1", "nn2", "nn3"}
		require.Equal(t, names[(slices.Index(names, last.cfg.Group.Name)+1)%3], r.leaderName())
	})
}

func (tc *testCluster) leaderName() string { return tc.NameNode.cfg.Group.Name }

// A lagging NameNode reports that it is not ready to become active. If an administrator activates
// it anyway while it cannot reach the leader, the leader stays active.
func TestLaggingPeerDoesNotBecomeLeader(t *testing.T) {
	runHATest(t, 1, func(r *testCluster) {
		old, late := r.NameNode, r.haCluster.followers()[0]
		between := func(cut bool) {
			a, _, _ := strings.Cut(old.cfg.Group.Addr, ":")
			b, _, _ := strings.Cut(late.cfg.Group.Addr, ":")
			r.haCluster.net.SetPartitioned(a, b, cut)
			r.haCluster.net.SetPartitioned(b, a, cut)
		}
		require.Empty(t, late.NotReadyReason(ctx))
		between(true)
		var callers sync.WaitGroup
		for i := range 101 {
			callers.Go(func() {
				for j := range 10_000 / 100 {
					r.mkdir("root", fmt.Sprintf("/%d-%d", i, j), 0o755)
				}
			})
		}
		callers.Wait()
		// The lagging peer compares itself with the only peer that it reaches.
		r.haCluster.waitForPeers(r.haCluster.followers()[1])
		require.Regexp(t, `^it is 1\d{4} transactions behind$`, late.NotReadyReason(ctx))
		require.ErrorContains(t, late.TransitionToActive(ctx), "did not become active")
		require.Equal(t, dfs.HAActive, old.State())
		r.mkdir("root", "/after", 0o755)
		between(false)
		r.haCluster.waitForFollowers()
		require.Empty(t, late.NotReadyReason(ctx))
		require.NoError(t, late.TransitionToActive(ctx))
		r.NameNode = late
		require.True(t, r.exists("/after"))
	})
}

// A writer that is waiting for a block report during a leadership transfer is redirected to the new
// leader immediately. A Retriable error would make the writer retry on the old leader.
func TestWaitingWriterIsRedirectedOnFailover(t *testing.T) {
	runHATest(t, 3, func(r *testCluster) {
		f := r.createFile("root", "/f", "writer")
		last := r.addBlock("/f", "writer", nil).Block
		last.Length = 5
		result := make(chan error, 1)
		go func() {
			_, err := r.Complete(ctx, asUser("root"), "/f", "writer", &last, f.ID)
			result <- err
		}()
		synctest.Wait()
		begun := time.Now()
		require.NoError(t, r.TransitionToStandby(ctx))
		err := <-result
		require.True(t, dfs.Is(err, dfs.Standby), "%v", err)
		require.Less(t, time.Since(begun), 100*time.Millisecond)
		r.haCluster.waitForLeader()
	})
}

// A DataNode that has not heard of the failover may still be deleting replicas for the old leader.
func TestNewLeaderDeletesNothingUntilDataNodesSettleInItsEpoch(t *testing.T) {
	runHATest(t, 3, func(r *testCluster) {
		countDeletions := func(settledEpoch uint64) (count int) {
			for range 15 {
				time.Sleep(time.Second)
				for _, d := range r.nodes {
					reply, err := r.Heartbeat(ctx, &control.HeartbeatRequest{
						UUID:         d.id.UUID,
						Storages:     []dfs.StorageReport{d.disk},
						SettledEpoch: settledEpoch,
					})
					require.NoError(r.t, err)
					for _, c := range reply.Commands {
						switch c.Kind {
						case protocol.CmdInvalidate:
							count++
						case protocol.CmdVerify:
							d.sendIncrementalReport(protocol.EventVerified, c.Block)
						}
					}
				}
			}
			return count
		}
		r.writeFile("/f", 10)
		r.advanceTime(5 * time.Second)
		oldEpoch := r.currentEpoch()
		r.haCluster.failOver()
		_, err := r.SetReplication(ctx, asUser("root"), "/f", 2)
		require.NoError(r.t, err)
		require.Zero(r.t, countDeletions(0))
		require.Zero(r.t, countDeletions(oldEpoch))
		require.Equal(r.t, 1, countDeletions(r.currentEpoch()))
	})
}
