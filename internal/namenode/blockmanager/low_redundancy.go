package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
)

// RedundancyChanged re-evaluates a block whose replication factor or storage policy has changed.
func (m *Manager) RedundancyChanged(now time.Time, id dfs.BlockID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		m.evaluateBlockRedundancy(block.ID)
		m.replicas.freeBlockRecordIfEmpty(block.ID)
	}
}

// BlockFilter selects the blocks that ListBlocksByHealth returns.
type BlockFilter uint8

// The filters for ListBlocksByHealth.
const (
	FilterMissing BlockFilter = iota // complete blocks with no healthy replica
	// Blocks that lack a healthy replica but can be rebuilt from parity.
	FilterDegraded
	FilterHighestPriority // blocks in the planner.PriorityHighest queue
	FilterDownRisk        // blocks that depend on down DataNodes (see DownRisk)
	FilterRepairing       // blocks that have left their queue, but whose repair has not finished
)

// listScanLimit is the number of records that one ListBlocksByHealth call examines.
const listScanLimit = 1 << 13

// ListBlocksByHealth returns up to limit blocks that match filter, in ID order, after the given ID.
// Each call scans only part of the table, and returns the ID to continue with, or 0 at the end.
// Block groups appear as their internal blocks.
func (m *Manager) ListBlocksByHealth(
	filter BlockFilter, after dfs.BlockID, limit int,
) (list []dfs.BlockID, next dfs.BlockID) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	mask := flagPriority
	want := uint32(planner.PriorityMissing + 1)
	count := m.queues.counts[planner.PriorityMissing]
	switch filter {
	case FilterDegraded:
		mask = flagDegraded
		want = flagDegraded
		count = m.grouped.blocks.degraded + m.grouped.internalBlocks.degraded
	case FilterHighestPriority:
		want = planner.PriorityHighest + 1
		count = m.queues.counts[planner.PriorityHighest]
	case FilterRepairing:
		mask = flagRepair
		want = flagRepair
		count = int64(len(m.repairs))
	case FilterDownRisk:
		risk := m.downScan.countBlocksAtRisk()
		count = risk.Lost + risk.Last + risk.Degraded
	}
	if count == 0 {
		return nil, 0
	}

	cursor := uint64(after.SequenceNumber()) + 1
	for i := 0; i < listScanLimit && len(list) != limit; i++ {
		id, record := m.replicas.nextRecord(&cursor)
		if record == nil {
			return list, 0
		}

		matches := record.flags&mask == want
		switch filter {
		case FilterDownRisk:
			matches = m.isAtRisk(id, record)
		case FilterRepairing:
			matches = matches && m.repairs[id].restoresRedundancy
		}
		if matches {
			list = append(list, id)
		}
	}
	return list, dfs.BlockID(cursor - 1)
}

// lowRedundancyQueues holds the blocks that need repair, by priority, like HDFS's
// LowRedundancyBlocks.
//
// When a block's priority changes, its old entry stays in place and is skipped later, which is
// cheaper than searching for it.
type lowRedundancyQueues struct {
	// levels holds the blocks by repair priority. It may include outdated entries.
	levels [planner.NumPriorities]fifo.Queue[dfs.BlockID]
	// counts holds the number of queued blocks per repair priority.
	counts         [planner.NumPriorities]int64
	missingReplOne int64                        // missing blocks with replication 1
	internalBlocks [planner.NumPriorities]int64 // number of queued internal blocks per priority
	// Number of blocks, by the reason that delays their repair.
	waiting [planner.NumWaitReasons]int64
}

func (q *lowRedundancyQueues) adjustQueuedBlockCount(id dfs.BlockID, level int, delta int64) {
	q.counts[level] += delta
	if id.IsStriped() {
		q.internalBlocks[level] += delta
	}
}

// setPriority moves a block to the queue for the given priority.
func (q *lowRedundancyQueues) setPriority(id dfs.BlockID, record *blockRecord, level int, replOne bool) {
	oldLevel := record.repairPriority()
	if oldLevel != level {
		if oldLevel != planner.PriorityNone {
			q.adjustQueuedBlockCount(id, oldLevel, -1)
		}
		if oldLevel == planner.PriorityMissing && record.flags&flagMissingReplOne != 0 {
			q.missingReplOne--
		}

		record.flags = record.flags&^(flagPriority|flagMissingReplOne) | uint32(level+1)
		if level != planner.PriorityNone {
			q.adjustQueuedBlockCount(id, level, 1)
		}
		if level == planner.PriorityMissing && replOne {
			record.flags |= flagMissingReplOne
			q.missingReplOne++
		}
	}

	if level >= 0 && level < planner.PriorityMissing && record.flags&(flagQueued<<level) == 0 {
		record.flags |= flagQueued << level
		q.levels[level].Push(id)
	}
}

func (q *lowRedundancyQueues) setWaitReason(r *blockRecord, reason planner.WaitReason) {
	q.waiting[r.waitReason()]--
	q.waiting[reason]++
	q.waiting[planner.NotWaiting] = 0
	r.flags = r.flags&^flagWait | uint32(reason)<<waitShift
}

// RepairWaitReason returns why a block or block group has not been restored to full redundancy yet,
// as of its latest evaluation.
func (m *Manager) RepairWaitReason(id dfs.BlockID) (reason planner.WaitReason) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	var blockBuf singleBlockBuffer
	for _, b := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		if r := m.replicas.lookupRecord(b.ID); r != nil {
			reason = max(reason, r.waitReason())
		}
	}
	return m.effectiveWaitReason(reason)
}

// effectiveWaitReason returns planner.WaitSuspended for a block that is queued for repair while
// repairs are suspended or disabled. Otherwise it returns reason unchanged.
func (m *Manager) effectiveWaitReason(reason planner.WaitReason) planner.WaitReason {
	if reason >= planner.WaitQueued && (m.areRepairsAndDeletionsSuspended() || m.cfg.Repair.MaxStreams < 0) {
		return planner.WaitSuspended
	}
	return reason
}
