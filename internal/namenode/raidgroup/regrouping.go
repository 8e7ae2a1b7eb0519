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
// The I/O is bounded in three ways:
//
//   - A regrouping must free a share of the bytes that it copies.
//   - It must include a fresh group, which a write or a deletion has produced. Its own results are
//     not fresh, so an idle cluster comes to rest even if placement defeats the savings.
//   - A pass over the groups waits for a lull in the changes. If they resume after it, the next pass
//     waits for a longer one, as it does after deletions have gone on for long. Steady churn thus
//     gets one pass a day, over only the worst groups, unless space is short.

const (
	// maxBytesCopiedPerByteFreed is the cost at which a regrouping ceases to be worthwhile.
	maxBytesCopiedPerByteFreed = 24
	// maxBytesCopiedUnderChurn replaces it if changes go on, since they soon undo the savings.
	maxBytesCopiedUnderChurn = 3
	// maxRegroupedGroups limits the groups that are considered, and dissolved, at one time.
	maxRegroupedGroups = 256
	// regroupingPeriods is the least time between two regroupings, and the shortest lull, in
	// multiples of Config.Idle.
	regroupingPeriods = 4
	// churnPerLull is the duration of deletions that lengthens the lull by one unit of time, up to
	// maxLullWaitPeriods.
	churnPerLull = 4
	// maxLullWait is the longest time that a fresh group waits for a lull.
	maxLullWait = 24 * time.Hour
	// maxLullWaitPeriods replaces it while space is short, in multiples of Config.Idle.
	maxLullWaitPeriods = 64
	// usedBytesPerFreeByte is the ratio above which space is short.
	usedBytesPerFreeByte = 4
)

// regrouper tracks the wasteful groups: those that are partial, or whose blocks differ in length.
type regrouper struct {
	// freshSince has a key for each wasteful group's parity block. The time is zero unless the group
	// is fresh.
	freshSince map[dfs.BlockID]time.Time
	// byWaste lists the wasteful groups by the bit length of their wasted bytes. It may also list
	// groups that have ended.
	byWaste [64]fifo.Queue[dfs.BlockID]

	firstFresh                  time.Time     // when the first fresh group since passStart was noticed, or zero
	lastFresh                   time.Time     // when the last one was
	firstDeletion, lastDeletion time.Time     // of data blocks since passStart, or zero
	lull                        time.Duration // the time without fresh groups that the next pass waits for
	passStart                   time.Time     // when the last pass began; later groups do not prolong it
	isInPass                    bool          // the last survey selected groups, and may have left out others
	maxCost                     int64         // the bytes that the pass may copy per byte freed
	lastSurvey                  time.Time

	dissolving []dfs.BlockID // the groups of the current regrouping that still exist
	deadline   time.Time     // when they are given up, unless one of them is dissolved first
	// moved holds the blocks that have been chosen for a regrouping, until they are in a new group.
	moved map[dfs.BlockID]bool
}

func newRegrouper() regrouper {
	return regrouper{freshSince: map[dfs.BlockID]time.Time{}, moved: map[dfs.BlockID]bool{}}
}

func (r *regrouper) forgetBlock(id dfs.BlockID) {
	delete(r.freshSince, id)
	delete(r.moved, id)
}

func (r *regrouper) recordDeletion(now time.Time) {
	r.firstDeletion = cmp.Or(r.firstDeletion, now)
	r.lastDeletion = now
}

// trackGroup remembers a group if it is wasteful. It may be called repeatedly for the same group.
func (r *regrouper) trackGroup(group *protocol.ParityGroup, now time.Time) {
	parity := group.Parity.ID
	if _, known := r.freshSince[parity]; known {
		return
	}

	isFresh := false
	var dataBytes int64
	for _, member := range group.Members {
		isFresh = isFresh || !r.moved[member.Block.ID]
		delete(r.moved, member.Block.ID)
		dataBytes += member.Block.Length
	}
	capacity := group.Parity.Length * int64(group.Data)
	if 10*capacity <= 11*dataBytes { // see haveSimilarBlockLengths
		return
	}

	r.freshSince[parity] = time.Time{}
	if isFresh {
		r.freshSince[parity] = now
		if now.Sub(r.lastFresh) >= maxLullWait {
			r.lull = 0
		}
		r.firstFresh = cmp.Or(r.firstFresh, now)
		r.lastFresh = now
	}

	queue := &r.byWaste[bits.Len64(uint64(capacity-dataBytes))]
	queue.Push(parity)

	// Check two old entries for each new one, so that groups that have ended do not pile up.
	for n := 0; n < 2 && queue.Len() > bucketPruneThreshold; n++ {
		r.rotateQueue(queue)
	}
}

// rotateQueue moves the first group of q to the end and returns it, or drops it if it has ended.
func (r *regrouper) rotateQueue(q *fifo.Queue[dfs.BlockID]) (parity dfs.BlockID, exists bool) {
	parity = q.Pop()
	_, exists = r.freshSince[parity]
	if exists {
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

// startRegroupingIfDue dissolves the groups that are worth forming again.
func (g *Groups) startRegroupingIfDue(numCapableNodes int) {
	r := &g.regrouper
	now := g.cluster.Now
	period := regroupingPeriods * g.cfg.Idle
	hasWork := r.isInPass || !r.firstFresh.IsZero()
	if !hasWork || len(r.dissolving) > 0 || numCapableNodes < 3 || now.Sub(r.lastSurvey) < period {
		return
	}

	used, free := g.sumSpace()
	startsPass := !r.isInPass
	if startsPass && !g.startPassIfDue(used > usedBytesPerFreeByte*free) {
		return
	}

	r.lastSurvey = now
	byK := g.surveyWastefulGroups(free / 2) // the copies must leave space for writers
	for _, k := range slices.Sorted(maps.Keys(byK)) {
		for _, group := range selectGroupsToRegroup(byK[k], min(k, numCapableNodes-1), r.maxCost) {
			g.beginRegrouping(group.parity)
		}
	}
	r.isInPass = len(r.dissolving) > 0

	// Only a pass that a lull has started shows, if changes follow, that the lull was too short.
	if lull := max(r.lull, period); startsPass && r.isInPass && now.Sub(r.lastFresh) >= lull {
		r.lull = 2 * lull
	}
}

// startPassIfDue starts a pass if the changes have paused for long enough, or the fresh groups have
// waited too long for that. It reports whether it did.
func (g *Groups) startPassIfDue(isSpaceShort bool) bool {
	r := &g.regrouper
	now := g.cluster.Now
	period := regroupingPeriods * g.cfg.Idle
	afterChurn := min(r.lastDeletion.Sub(r.firstDeletion)/churnPerLull, maxLullWaitPeriods*g.cfg.Idle)
	isLull := now.Sub(r.lastFresh) >= max(r.lull, period, afterChurn) && g.pool.isIdle(now, period/2)
	waited := now.Sub(r.firstFresh)

	switch {
	case isLull, isSpaceShort && waited >= maxLullWaitPeriods*g.cfg.Idle,
		waited >= maxLullWait && now.Sub(r.lastDeletion) >= maxLullWait:
		r.maxCost = maxBytesCopiedPerByteFreed
		r.firstFresh = time.Time{}
		r.firstDeletion = time.Time{}
		r.lastDeletion = time.Time{}
	case waited >= maxLullWait:
		r.maxCost = maxBytesCopiedUnderChurn
		r.firstFresh = now // the other groups still wait for a lull
	default:
		return false
	}
	r.passStart = now
	return true
}

// sumSpace returns the used and the free bytes of the DataNodes that accept parity groups.
func (g *Groups) sumSpace() (used, free int64) {
	for _, n := range g.cluster.Nodes {
		if !n.AcceptsParityGroups() {
			continue
		}
		for _, v := range n.Volumes {
			used += v.Report.Used
			free += v.Report.Remaining
		}
	}
	return used, free
}

// surveyWastefulGroups returns the most wasteful groups, by the size of a full group. Their data
// blocks have at most maxBytes in total.
func (g *Groups) surveyWastefulGroups(maxBytes int64) map[int][]surveyedGroup {
	r := &g.regrouper
	byK := map[int][]surveyedGroup{}
	budget := maxRegroupedGroups
	for i := range slices.Backward(r.byWaste[:]) {
		for n := r.byWaste[i].Len(); n > 0 && budget > 0; n-- {
			parity, exists := r.rotateQueue(&r.byWaste[i])
			if !exists {
				continue
			}

			budget--
			stripe := g.LoadStripe(parity)
			if stripe == nil || g.changes.byParity[parity] != nil || !stripe.IsHealthy() {
				continue
			}

			since := r.freshSince[parity]
			group := surveyedGroup{parity: parity, isFresh: !since.IsZero() && !since.After(r.passStart)}
			var bytes int64
			for _, member := range stripe.Parity.Members {
				group.lengths = append(group.lengths, member.Block.Length)
				bytes += member.Block.Length
			}
			if bytes <= maxBytes {
				maxBytes -= bytes
				byK[stripe.Parity.Data] = append(byK[stripe.Parity.Data], group)
			}
		}
	}
	return byK
}

// selectGroupsToRegroup returns the groups whose blocks should be sorted into new groups of the
// given size. It compares runs of groups with similar parity lengths, and takes the most profitable
// runs that do not overlap.
func selectGroupsToRegroup(groups []surveyedGroup, size int, maxCost int64) (selected []surveyedGroup) {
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
			if profit := estimateProfit(groups[from:to], size, maxCost); profit > 0 {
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
func estimateProfit(groups []surveyedGroup, size int, maxCost int64) (profit int64) {
	if !slices.ContainsFunc(groups, func(g surveyedGroup) bool { return g.isFresh }) {
		return 0
	}

	var lengths []int64
	var copied int64
	for _, g := range groups {
		profit += slices.Max(g.lengths)
		lengths = append(lengths, g.lengths...)
	}

	// Each new group takes the longest remaining blocks, and its parity is as long as the first.
	slices.Sort(lengths)
	for i, length := range lengths {
		copied += length
		if (len(lengths)-1-i)%size == 0 {
			profit -= length
		}
	}
	return profit - copied/maxCost
}

// beginRegrouping makes all blocks of a group leave it.
func (g *Groups) beginRegrouping(parity dfs.BlockID) {
	r := &g.regrouper
	group, _ := g.log.Group(parity)
	for _, member := range group.Members {
		r.moved[member.Block.ID] = true
		if !g.mustLeaveGroup(member.Block.ID) {
			g.leavers[member.Block.ID] = leavesToRegroup
		}
	}

	r.freshSince[parity] = time.Time{}
	r.dissolving = append(r.dissolving, parity)
	r.deadline = g.cluster.Now.Add(g.cluster.PendingTimeout)
	g.queueGroupChange(parity)
	g.replicas.QueueGroupCheck(parity)
}

// trackRegrouping notes which groups have been dissolved. If none has for too long, as for lack of
// space, the others stay as they are.
func (g *Groups) trackRegrouping() {
	r := &g.regrouper
	before := len(r.dissolving)
	r.dissolving = slices.DeleteFunc(r.dissolving, func(parity dfs.BlockID) bool {
		_, exists := r.freshSince[parity]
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
	r.dissolving = slices.DeleteFunc(r.dissolving, func(parity dfs.BlockID) bool {
		return !g.IsChanging(parity)
	})
}

// abandonRegrouping lets the blocks stay that were to leave a group only to be sorted again.
func (g *Groups) abandonRegrouping(parity dfs.BlockID) {
	group, _ := g.log.Group(parity)
	for _, member := range group.Members {
		delete(g.regrouper.moved, member.Block.ID)
		if g.leavers[member.Block.ID] == leavesToRegroup {
			delete(g.leavers, member.Block.ID)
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
