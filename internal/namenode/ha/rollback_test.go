package ha

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/journal"
)

const testUpgrade = 100

func newBallot(canFound bool, founder string) rollbackBallot {
	return rollbackBallot{Upgrade: testUpgrade, CanFound: canFound, RollbackVote: journal.RollbackVote{Founder: founder}}
}

func TestRollbackSteps(t *testing.T) {
	leader := Role{IsLeader: true}
	ended := func(e EndedUpgrades) UpgradeStatus { return UpgradeStatus{Ended: e} }
	states := map[string]controlResponse{
		"down":       {},
		"image":      {Rollback: newBallot(true, "")},
		"bare":       {Rollback: newBallot(false, "")},
		"for-nn1":    {Rollback: newBallot(true, "nn1")},
		"for-nn2":    {Rollback: newBallot(true, "nn2")},
		"for-nn3":    {Rollback: newBallot(true, "nn3")},
		"corrupt":    {Rollback: newBallot(false, "nn1")},
		"other":      {Rollback: rollbackBallot{Upgrade: testUpgrade + 1, CanFound: true}},
		"standby":    {Upgrade: ended(EndedUpgrades{Finalized: testUpgrade - 1, RolledBack: testUpgrade - 2})},
		"active":     {Role: leader, Upgrade: ended(EndedUpgrades{RolledBack: testUpgrade - 1})},
		"finalized":  {Upgrade: ended(EndedUpgrades{Finalized: testUpgrade})},
		"new":        {Upgrade: ended(EndedUpgrades{RolledBack: testUpgrade, Finalized: testUpgrade + 1})},
		"new-active": {Role: leader, Upgrade: ended(EndedUpgrades{RolledBack: testUpgrade, Finalized: testUpgrade + 1})},
	}
	for _, c := range []struct {
		peers  string // the states of nn1, which decides, and of the others
		step   rollbackStep
		detail string
	}{
		{"image", stepVote, "nn1"},
		{"image down", stepWait, "2 of the 2"},
		{"image down down", stepWait, "2 of the 3"},
		{"image standby other", stepWait, "2 of the 3"},
		{"image image down down", stepWait, "3 of the 4"},
		{"image image down", stepVote, "nn1"},
		{"bare image image", stepVote, "nn2"},
		{"bare bare down", stepWait, "none of"},
		{"image image for-nn3", stepVote, "nn3"},
		{"image for-nn3 for-nn2", stepVote, "nn2"},
		{"image for-nn1 for-nn1", stepVote, "nn1"},
		{"for-nn1 image image", stepWait, "voted for nn1"},
		{"for-nn1 for-nn2 down", stepWait, "voted for nn1"},
		{"for-nn2 for-nn1 for-nn1", stepWait, "voted for nn2"},
		{"corrupt for-nn1 for-nn1", stepWait, "voted for nn1"},
		{"for-nn1 for-nn1 down down", stepWait, "voted for nn1"},
		{"for-nn1 for-nn1 down", stepFound, ""},
		{"for-nn1 for-nn1 new", stepWait, "no leader"},
		{"image image new", stepWait, "no leader"},
		{"for-nn1 for-nn1 new-active", stepJoin, "nn3"},
		{"image image active", stepRefuse, "nn3 is active"},
		{"for-nn2 down active", stepWait, "voted for nn2"},
		{"for-nn1 for-nn1 finalized", stepRefuse, "nn3 has finalized"},
		{"image new-active finalized", stepRefuse, "nn3 has finalized"},
	} {
		var all []peerResponse
		for i, state := range strings.Fields(c.peers) {
			require.Contains(t, states, state)
			all = append(all, peerResponse{name: fmt.Sprint("nn", i+1), controlResponse: states[state]})
		}
		step, detail := chooseRollbackStep("nn1", all[0].Rollback, all[1:])
		require.Equal(t, c.step, step, c.peers)
		require.Contains(t, detail, c.detail, c.peers)
	}
}

// The peers take their steps in every order. In each step, every other peer's response may be lost,
// or date from before its vote, and any image may be unreadable.
func TestRollbackHasAtMostOneFounder(t *testing.T) {
	const maxPeers = 4
	type state [maxPeers]struct {
		vote      string
		isFounder bool
	}
	for size := 1; size <= maxPeers; size++ {
		seen, queue, founded := map[state]bool{{}: true}, []state{{}}, 0
		for ; len(queue) > 0; queue = queue[1:] {
			now, founders := queue[0], 0
			for self := range size {
				if now[self].isFounder {
					founders++
				}
				for view := range 1 << (2 * size) { // two bits for each peer
					var own rollbackBallot
					var peers []peerResponse
					for i := range size {
						r, bits := peerResponse{name: fmt.Sprint(i)}, view>>(2*i)&3
						r.Rollback = newBallot(bits&1 == 0, now[i].vote)
						switch {
						case i == self:
							own = r.Rollback
							continue
						case bits == 2:
							r.Rollback.Founder = ""
						case bits == 3:
							r.Rollback, r.err = rollbackBallot{}, syscall.ETIMEDOUT
						}
						peers = append(peers, r)
					}
					next := now
					switch step, detail := chooseRollbackStep(fmt.Sprint(self), own, peers); step {
					case stepVote:
						require.Empty(t, now[self].vote)
						next[self].vote = detail
					case stepFound:
						next[self].isFounder = true
					}
					if !seen[next] {
						seen[next], queue = true, append(queue, next)
					}
				}
			}
			require.LessOrEqual(t, founders, 1, "%v", now)
			founded += founders
		}
		require.Positive(t, founded)
	}
}

func TestOnlyARollbackReplacesAGroup(t *testing.T) {
	first := newGroupID()
	second := newSuccessorID(first, testUpgrade)
	third := newSuccessorID(second, 2*testUpgrade)
	require.NotEqual(t, second, newSuccessorID(first, testUpgrade))
	var none EndedUpgrades
	require.True(t, isReplacedBy(first, EndedUpgrades{Finalized: testUpgrade - 1}, second))
	require.True(t, isReplacedBy(second, none, third))
	require.False(t, isReplacedBy(first, EndedUpgrades{Finalized: testUpgrade}, second))
	require.False(t, isReplacedBy(second, none, first))
	require.False(t, isReplacedBy(second, none, second))
	require.False(t, isReplacedBy(newGroupID(), none, second), "a group that was restored from a backup")
	require.False(t, isReplacedBy("", none, newSuccessorID("", testUpgrade)))

	waiting := controlResponse{Rollback: newBallot(true, "")}
	require.True(t, waiting.willJoin(second))
	require.False(t, waiting.willJoin(third))
	require.False(t, new(controlResponse).willJoin(first))
}
