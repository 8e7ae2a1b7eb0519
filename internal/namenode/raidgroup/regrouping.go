package raidgroup

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// Blocks that arrive slowly are grouped with whatever is at hand, and deletions leave gaps. Such
// groups are dissolved, and their blocks are sorted by length again, if that frees enough space:
//
//	before   900 20 9 5 | 850 30 8 4     parity 1750
//	after    900 850 30 20 | 9 8 5 4     parity 909
//
// A block has two replicas on two racks before it leaves its group, so it is protected throughout.
//
// The I/O is bounded in two ways. A regrouping must free a share of the bytes that it copies. It
// must also include a fresh group, which a write or a deletion has produced. Its own results are not
// fresh, so an idle cluster comes to rest even if placement keeps the savings from materializing.

const (
	// maxBytesCopiedPerByteFreed is the cost at which a regrouping ceases to be worthwhile.
	maxBytesCopiedPerByteFreed = 24
	// maxRegroupedGroups limits the groups that are considered, and dissolved, at one time.
	maxRegroupedGroups = 256
	// regroupingPeriods is the least time between two regroupings, in multiples of Config.Idle.
	regroupingPeriods = 4
	// maxBusyPeriods is how many such times a regrouping waits for the writers to pause.
	maxBusyPeriods = 16
)

// regrouper tracks the wasteful groups: those that are partial, or whose blocks differ in length.
type regrouper struct {
	isFresh map[dfs.BlockID]bool // has a key for each wasteful group's parity block
	// byWaste lists the wasteful groups by the bit length of their wasted bytes. It may also list
	// groups that have ended.
	byWaste    [64]fifo.Queue[dfs.BlockID]
	lastFresh  time.Time // when the last fresh group was noticed
	lastSurvey time.Time

	dissolving []dfs.BlockID // the groups of the current regrouping that still exist
	deadline   time.Time     // when they are given up, unless one of them is dissolved first
	// moved holds the blocks that have been chosen for a regrouping, until they are in a new group.
	moved map[dfs.BlockID]bool
}

func newRegrouper() regrouper {
	return regrouper{isFresh: map[dfs.BlockID]bool{}, moved: map[dfs.BlockID]bool{}}
}

func (r *regrouper) forgetBlock(id dfs.BlockID) {
	delete(r.isFresh, id)
	delete(r.moved, id)
}

// trackGroup remembers a group if it is wasteful. It may be called repeatedly for the same group.
func (r *regrouper) trackGroup(group *protocol.ParityGroup, now time.Time) {
	parity := group.Parity.ID
	if _, known := r.isFresh[parity]; known {
		return
	}
	isFresh, dataBytes := false, int64(0)
	for _, m := range group.Members {
		isFresh = isFresh || !r.moved[m.Block.ID]
		delete(r.moved, m.Block.ID)
		dataBytes += m.Block.Length
	}
	capacity := group.Parity.Length * int64(group.Data)
	if 10*capacity <= 11*dataBytes { // see haveSimilarBlockLengths
		return
	}
	r.isFresh[parity] = isFresh
	if isFresh {
		r.lastFresh = now
	}
	q := &r.byWaste[bits.Len64(uint64(capacity-dataBytes))]
	q.Push(parity)
	for n := 0; n < 2 && q.Len() > bucketPruneThreshold; n++ {
		r.rotateQueue(q)
	}
}

// rotateQueue moves the first group of q to the end and returns it, or drops it if it has ended.
func (r *regrouper) rotateQueue(q *fifo.Queue[dfs.BlockID]) (parity dfs.BlockID, exists bool) {
	parity = q.Pop()
	if _, exists = r.isFresh[parity]; exists {
		q.Push(parity)
	}
	return parity, exists
}

// surveyedGroup is a wasteful group.
type surveyedGroup struct {
	parity  dfs.BlockID
	lengths []int64 // of the data blocks
	isFresh bool
}

// startRegroupingIfDue dissolves the groups that are worth forming again. It waits for a pause in
// the arrival of fresh groups, but not indefinitely.
func (g *Groups) startRegroupingIfDue(numCapableNodes int) {
	r, now, period := &g.regrouper, g.cluster.Now, regroupingPeriods*g.cfg.Idle
	if r.lastSurvey.IsZero() {
		r.lastSurvey = now.Add(-time.Nanosecond)
	}
	isBusy := now.Sub(r.lastFresh) < g.cfg.Idle || !g.pool.isIdle(now, period/2)
	if !r.lastFresh.After(r.lastSurvey) || len(r.dissolving) > 0 || numCapableNodes < 3 ||
		now.Sub(r.lastSurvey) < period || isBusy && now.Sub(r.lastSurvey) < maxBusyPeriods*period {
		return
	}
	r.lastSurvey = now
	byK := g.surveyWastefulGroups()
	for _, k := range slices.Sorted(maps.Keys(byK)) {
		for _, group := range selectGroupsToRegroup(byK[k], min(k, numCapableNodes-1)) {
			g.beginRegrouping(group.parity)
		}
	}
	if len(r.dissolving) > 0 {
		r.lastFresh = now.Add(time.Nanosecond) // the survey may have left out some groups
	}
}

// surveyWastefulGroups returns the most wasteful groups, by the size of a full group.
func (g *Groups) surveyWastefulGroups() map[int][]surveyedGroup {
	r, byK, budget := &g.regrouper, map[int][]surveyedGroup{}, maxRegroupedGroups
	for i := range slices.Backward(r.byWaste[:]) {
		for n := r.byWaste[i].Len(); n > 0 && budget > 0; n-- {
			parity, exists := r.rotateQueue(&r.byWaste[i])
			if !exists {
				continue
			}
			budget--
			s := g.LoadStripe(parity)
			if s == nil || g.changes.byParity[parity] != nil || !s.IsHealthy() {
				continue
			}
			group := surveyedGroup{parity: parity, isFresh: r.isFresh[parity]}
			for _, m := range s.Parity.Members {
				group.lengths = append(group.lengths, m.Block.Length)
			}
			byK[s.Parity.Data] = append(byK[s.Parity.Data], group)
		}
	}
	return byK
}

// selectGroupsToRegroup returns the groups whose blocks should be sorted into new groups of the
// given size. It compares runs of groups with similar parity lengths, and takes the most profitable
// runs that do not overlap.
func selectGroupsToRegroup(groups []surveyedGroup, size int) (selected []surveyedGroup) {
	slices.SortStableFunc(groups, func(a, b surveyedGroup) int {
		return cmp.Compare(slices.Max(b.lengths), slices.Max(a.lengths))
	})
	type run struct {
		from, to int
		profit   int64
	}
	var runs []run
	for width := 2; width < 2*len(groups); width *= 2 {
		for from := 0; from+width/2 < len(groups); from += width / 2 {
			to := min(from+width, len(groups))
			if profit := estimateProfit(groups[from:to], size); profit > 0 {
				runs = append(runs, run{from, to, profit})
			}
		}
	}
	slices.SortStableFunc(runs, func(a, b run) int { return cmp.Compare(b.profit, a.profit) })
	isTaken := make([]bool, len(groups))
	for _, r := range runs {
		if !slices.Contains(isTaken[r.from:r.to], true) {
			selected = append(selected, groups[r.from:r.to]...)
			for i := r.from; i < r.to; i++ {
				isTaken[i] = true
			}
		}
	}
	return selected
}

// estimateProfit returns the parity bytes that regrouping would free, less an allowance for the
// bytes that it would copy. It returns 0 if no group is fresh.
func estimateProfit(groups []surveyedGroup, size int) (profit int64) {
	if !slices.ContainsFunc(groups, func(g surveyedGroup) bool { return g.isFresh }) {
		return 0
	}
	var lengths []int64
	var copied int64
	for _, g := range groups {
		profit += slices.Max(g.lengths)
		lengths = append(lengths, g.lengths...)
	}
	slices.Sort(lengths)
	for i, length := range lengths {
		copied += length
		if (len(lengths)-1-i)%size == 0 {
			profit -= length
		}
	}
	return profit - copied/maxBytesCopiedPerByteFreed
}

// beginRegrouping makes all blocks of a group leave it.
func (g *Groups) beginRegrouping(parity dfs.BlockID) {
	r := &g.regrouper
	group, _ := g.log.Group(parity)
	for _, m := range group.Members {
		r.moved[m.Block.ID] = true
		if !g.mustLeaveGroup(m.Block.ID) {
			g.leavers[m.Block.ID] = leavesToRegroup
		}
	}
	r.isFresh[parity] = false
	r.dissolving = append(r.dissolving, parity)
	r.deadline = g.cluster.Now.Add(g.cluster.PendingTimeout)
	g.queueGroupChange(parity)
	g.replicas.QueueGroupCheck(parity)
}

// trackRegrouping notes which groups have been dissolved. If none has for too long, as for lack of
// space, the others stay as they are.
func (g *Groups) trackRegrouping() {
	r, before := &g.regrouper, len(g.regrouper.dissolving)
	r.dissolving = slices.DeleteFunc(r.dissolving, func(parity dfs.BlockID) bool {
		_, exists := r.isFresh[parity]
		return !exists
	})
	if len(r.dissolving) < before {
		r.deadline = g.cluster.Now.Add(g.cluster.PendingTimeout)
	}
	if g.cluster.Now.Before(r.deadline) {
		return
	}
	for _, parity := range r.dissolving {
		if !g.IsChanging(parity) {
			g.abandonRegrouping(parity)
		}
	}
	r.dissolving = slices.DeleteFunc(r.dissolving, func(parity dfs.BlockID) bool { return !g.IsChanging(parity) })
}

// abandonRegrouping lets the blocks stay that were to leave a group only to be sorted again.
func (g *Groups) abandonRegrouping(parity dfs.BlockID) {
	group, _ := g.log.Group(parity)
	for _, m := range group.Members {
		delete(g.regrouper.moved, m.Block.ID)
		if g.leavers[m.Block.ID] == leavesToRegroup {
			delete(g.leavers, m.Block.ID)
		}
	}
	g.replicas.QueueGroupCheck(parity)
}

// spansRacks reports whether a block has live replicas on two racks.
func spansRacks(b *planner.Block) bool {
	first := slices.IndexFunc(b.Replicas, func(r planner.Replica) bool { return r.State == planner.Live })
	return slices.ContainsFunc(b.Replicas, func(r planner.Replica) bool {
		return r.State == planner.Live && r.Node.Rack != b.Replicas[first].Node.Rack
	})
}
