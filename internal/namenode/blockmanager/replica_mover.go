package blockmanager

import (
	"math"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// replicaMover moves replicas to the storage types of their policy, like HDFS's
// StoragePolicySatisfier. Only QueueStoragePolicyMoves starts a move; a policy change alone does
// not.
type replicaMover struct {
	m       *Manager
	blocks  map[dfs.BlockID]*pendingMove
	queue   fifo.Queue[dfs.BlockID]   // blocks with pending moves, in processing order
	tickets map[uint64]TicketProgress // progress of each satisfyStoragePolicy request, by its ticket number
	nextRun time.Time
	moved   int64
	failed  int64
}

// pendingMove tracks a block with replicas on the wrong storage types.
//
//	QueueStoragePolicyMoves -> queue -> tryScheduleReplicaMove:
//	    needs repair first?   wait, up to 40 times
//	    no free space?        count a failed attempt, up to 3
//	    otherwise             schedule a move; continue when it is reported
type pendingMove struct {
	ticket    uint64
	remaining int       // number of replicas that still had to be moved at the last check
	tries     int       // failed move attempts since the last successful one
	waits     int       // how often other work postponed the move
	next      time.Time // earliest time of the next check
}

// Moves have lower priority than repairs. As in HDFS, they are abandoned after a few failed
// attempts (dfs.storage.policy.satisfier.retry.max.attempts).
const (
	maxMoveAttempts = 3
	moveScanLimit   = 256 // pending moves examined per scheduling round
	maxMoveWaits    = 40  // maximum postponements of a move while its block is being repaired
	moveRetryRounds = 10  // scheduling rounds before an unmovable block is retried
)

// TicketProgress is the progress of one satisfyStoragePolicy request. A ticket is the number that
// identifies the request.
type TicketProgress struct {
	Waiting int64 // blocks still waiting for their replicas to be moved
	Failed  int64 // blocks whose move was abandoned
}

// MoveStats holds the counters of storage policy moves.
type MoveStats struct {
	Waiting int64 // blocks with replicas to be moved
	Done    int64 // replicas that were moved
	Failed  int64 // blocks whose move was abandoned
}

// QueueStoragePolicyMoves queues a block so that its replicas move to the storage types of its
// current policy. MoveProgress counts the block as waiting until the moves finish.
func (m *Manager) QueueStoragePolicyMoves(now time.Time, id dfs.BlockID, ticket uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		m.mover.enqueueBlock(block.ID, ticket)
	}
}

// enqueueBlock queues a block or internal block that may have replicas on the wrong storage types.
func (rm *replicaMover) enqueueBlock(id dfs.BlockID, ticket uint64) {
	m := rm.m
	m.evaluateBlockRedundancy(id)

	if meta, ok := m.src.Block(id); ok && meta.Kind == protocol.BlockOfFile && m.mover.blocks[id] == nil {
		_, b := m.loadPlannerBlock(id)
		if b == nil || !rm.isPolicySatisfied(b) {
			m.mover.blocks[id] = &pendingMove{ticket: ticket, remaining: math.MaxInt}
			progress := m.mover.tickets[ticket]
			progress.Waiting++
			m.mover.tickets[ticket] = progress
			m.mover.queue.Push(id)
		}
	}

	m.replicas.freeBlockRecordIfEmpty(id)
}

// MoveProgress returns the progress of the satisfyStoragePolicy request with the given ticket.
func (m *Manager) MoveProgress(ticket uint64) TicketProgress {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.mover.tickets[ticket]
}

// ForgetMoveProgress discards the progress of a satisfyStoragePolicy request that has finished.
func (m *Manager) ForgetMoveProgress(ticket uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.mover.tickets, ticket)
}

func (rm *replicaMover) moveStats() MoveStats {
	return MoveStats{Waiting: int64(len(rm.blocks)), Done: rm.moved, Failed: rm.failed}
}

func (rm *replicaMover) dequeueBlock(id dfs.BlockID) {
	move := rm.blocks[id]
	if move == nil {
		return
	}

	delete(rm.blocks, id)
	progress := rm.tickets[move.ticket]
	progress.Waiting--
	rm.tickets[move.ticket] = progress
}

// abandonMove dequeues a block whose policy cannot be satisfied, and counts it as failed.
func (rm *replicaMover) abandonMove(id dfs.BlockID, move *pendingMove) {
	rm.failed++
	progress := rm.tickets[move.ticket]
	progress.Failed++
	rm.tickets[move.ticket] = progress
	rm.dequeueBlock(id)
}

// findMisplacedReplicas returns the volumes whose live replicas are on the wrong storage type, and
// the types that the block's policy still needs. Nothing is moved to or from a RAM disk.
func findMisplacedReplicas(b *planner.Block) (surplus []*planner.Volume, missing []dfs.StorageType) {
	surplus, missing = planner.MatchStorageTypes(b.Policy, b.Replication, b.LiveVolumes())
	surplus = slices.DeleteFunc(surplus, func(v *planner.Volume) bool {
		return v.Report.Type == dfs.StorageRAMDisk
	})
	return surplus, slices.DeleteFunc(missing, func(t dfs.StorageType) bool { return t == dfs.StorageRAMDisk })
}

func countMisplacedReplicas(b *planner.Block) int {
	surplus, missing := findMisplacedReplicas(b)
	return min(len(surplus), len(missing))
}

// isPolicySatisfied reports whether b is known to have no replica on a wrong storage type. Safe
// mode can end before any DataNode that stores b has registered, so a block without replicas must
// wait.
func (rm *replicaMover) isPolicySatisfied(b *planner.Block) bool {
	return len(b.Replicas) > 0 && countMisplacedReplicas(b) == 0 &&
		!rm.m.delayed && rm.m.registry.haveAllNodesSentBlockReports()
}

// scheduleMoves schedules a batch of storage policy moves, at most Repair.WorkMultiplier times the
// number of live DataNodes.
func (rm *replicaMover) scheduleMoves(now time.Time) {
	queue := &rm.queue
	work := len(rm.m.registry.live) * rm.m.cfg.Repair.WorkMultiplier
	for toExamine := min(queue.Len(), batchsize.Limit(moveScanLimit)); toExamine > 0 && work > 0; toExamine-- {
		id := queue.Pop()
		move := rm.blocks[id]
		switch {
		case move == nil:
			continue // the block was deleted
		case now.Before(move.next):
		case rm.tryScheduleReplicaMove(now, id, move):
			work--
		}
		if rm.blocks[id] != nil {
			queue.Push(id)
		}
		rm.m.replicas.freeBlockRecordIfEmpty(id)
	}
}

// tryScheduleReplicaMove tries to schedule the move of one replica to the storage type that the
// block's policy requires, and reports whether it did.
func (rm *replicaMover) tryScheduleReplicaMove(now time.Time, id dfs.BlockID, move *pendingMove) bool {
	meta, ok := rm.m.src.Block(id)
	record := rm.m.replicas.lookupRecord(id)
	switch {
	case !ok || meta.Kind != protocol.BlockOfFile:
		rm.dequeueBlock(id)
		return false
	case meta.State != protocol.BlockCompleted || record == nil || record.flags&(flagRepair|flagOpen) != 0:
		return false // the block is being written or transferred
	}

	stripe, b := rm.m.loadPlannerBlock(id)
	left := countMisplacedReplicas(b)
	if left < move.remaining {
		move.tries = 0
	}
	move.remaining = left
	if rm.isPolicySatisfied(b) {
		rm.dequeueBlock(id)
		return false
	}

	move.next = now.Add(moveRetryRounds * rm.m.cfg.Repair.Interval)
	// Repairs and changes of the parity group go first.
	ready := rm.m.registry.haveAllNodesSentBlockReports() && stripe.IsHealthy() && !b.Leaving &&
		record.repairPriority() == planner.PriorityNone && b.Count(planner.Live) == b.Replication &&
		!rm.m.groups.IsChanging(meta.Group)
	switch {
	case (!ready && move.waits == maxMoveWaits) || move.tries == maxMoveAttempts:
		rm.abandonMove(id, move)
		return false
	case !ready:
		move.waits++
		return false
	}

	if rm.scheduleMove(stripe, b) {
		move.next = now
		move.tries++
		return true
	}

	// A source that is merely busy does not count as a failed attempt.
	isBusy := func(at *planner.Volume) bool { return at.Node.Transfers >= rm.m.cfg.Repair.MaxStreams }
	if b.IsReadableFrom(isBusy) {
		move.next = now
	} else {
		move.tries++ // no storage has free space
	}
	return false
}

// scheduleMove schedules the move of one replica. It prefers a storage of the right type on the
// same DataNode, which needs no network transfer.
func (rm *replicaMover) scheduleMove(stripe *planner.Stripe, b *planner.Block) bool {
	m := rm.m
	surplus, missing := findMisplacedReplicas(b)
	missing = slices.Compact(missing)
	cmd := protocol.Command{Kind: protocol.CmdMove, Block: b.Block, NewLength: -1}

	for _, from := range surplus {
		n := from.Node
		hasOther := slices.ContainsFunc(b.Replicas, func(r planner.Replica) bool {
			return r.Node == n && r.Volume != from
		})
		if hasOther || n.IsHadoop || !m.cluster.HasFreeStream(n, m.cfg.Repair.MaxStreams) {
			continue
		}
		for _, storageType := range missing {
			if to := m.cluster.ChooseVolume(n, storageType, b.Length, m.rng.Uint64()); to != nil {
				m.startRepair(n, []*planner.Volume{to}, cmd)
				return true
			}
		}
	}

	// No replica can move within its DataNode, so copy one to another DataNode.
	failures := m.failedRepairs[b.ID].FailedRepairs
	source := stripe.ChooseSource(b, planner.PriorityLowRedundancy, failures, m.rng.Uint64())
	if source == nil {
		return false
	}
	for _, from := range surplus {
		for _, storageType := range missing {
			if to := rm.chooseMoveTarget(stripe, b, from, storageType); to != nil {
				op := m.startRepair(source, []*planner.Volume{to}, cmd)
				op.deleteFrom = m.registry.nodeOf(from.Node)
				return true
			}
		}
	}
	return false
}

// chooseMoveTarget returns a storage of the given type on another DataNode, preferably in the same
// rack. The move must not leave the block or its group on fewer racks or DataNodes.
func (rm *replicaMover) chooseMoveTarget(
	stripe *planner.Stripe, b *planner.Block, from *planner.Volume, storageType dfs.StorageType,
) (best *planner.Volume) {
	cluster := &rm.m.cluster
	var bestScore [4]int
	start := rm.m.rng.IntN(len(cluster.Nodes))

	for i := range cluster.Nodes {
		n := cluster.Nodes[(start+i)%len(cluster.Nodes)]
		if best != nil && i > smallClusterSize && n.Rack != from.Node.Rack {
			continue // by now, only the same rack is worth comparing
		}
		to := cluster.ChooseVolume(n, storageType, b.Length, rm.m.rng.Uint64())
		if to == nil || !stripe.CanMove(b, from, n) {
			continue
		}

		// Compare health, failed repairs, a change of rack, and then load. Lower is better.
		score := [4]int{int(cluster.VolumeHealth(to)), rm.m.failedRepairs[b.ID].ByNode[n], 0, n.Transfers}
		if n.Rack != from.Node.Rack {
			score[2] = 1
		}
		if best == nil || slices.Compare(score[:], bestScore[:]) < 0 {
			best, bestScore = to, score
		}
	}
	return best
}

// ValidateBalancerMoveTarget returns an error if a balancer must not move a replica of b to the
// DataNode.
func (m *Manager) ValidateBalancerMoveTarget(b dfs.Block, uuid string) error {
	m.mu.RLock()
	defer m.mu.RUnlock()

	refuse := func(reason string) error {
		return dfs.Errorf(dfs.IllegalState, "%v can't be moved to DataNode %s: %s", b, uuid, reason)
	}

	n, record := m.registry.nodes[uuid], m.replicas.lookupRecord(b.ID)
	isOnTarget := func(s *storage) bool { return s.node == n }
	meta, ok := m.src.Block(b.ID)
	switch {
	case n == nil || !n.InService():
		return refuse("it is not in service")
	case !ok || record == nil || meta.GenStamp != b.GenStamp:
		return refuse("the block does not exist")
	case meta.State != protocol.BlockCompleted || record.flags&flagOpen != 0:
		return refuse("the block is under construction")
	case m.replicas.hasReplicaOnNode(record, n),
		slices.ContainsFunc(m.listUnprotectedLongerReplicas(b.ID), isOnTarget):
		return refuse("the target already has a replica")
	case meta.Group == 0:
		return nil
	}

	stripe, block := m.loadPlannerBlock(b.ID)
	if block == nil || !stripe.IsHealthy() {
		return refuse("its parity group is degraded")
	}
	if !stripe.CanMove(block, block.Home, &n.Node) {
		return refuse("the target has another block of the same parity group")
	}
	return nil
}
