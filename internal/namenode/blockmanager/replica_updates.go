package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
)

func isBlockIDInTableRange(id dfs.BlockID) bool { return id.SequenceNumber() != 0 }

// addReplica adds a healthy replica of a complete block, unless it is already known.
func (m *Manager) addReplica(id dfs.BlockID, record *blockRecord, s *storage) {
	if slot := m.replicas.findReplicaSlot(record, s.num); slot != nil {
		m.markReplicaReported(slot, s)
	} else {
		m.addNewReplica(id, record, s)
	}
}

// addNewReplica is addReplica for a block that has no replica on s.
func (m *Manager) addNewReplica(id dfs.BlockID, record *blockRecord, s *storage) {
	m.replicas.addReplicaSlot(record, s.num|s.fullReport.epoch)
	s.blocks++
	s.replicas.add(id)
	s.node.scan.isNeeded = true // a running scan may have passed the block
	s.digest.healthy.Toggle(id)
	m.totalReplicas++
	s.decScheduledBlocks()

	if record.flags&flagGroup != 0 {
		m.adjustNodeParityBlockCount(record, s, 1)
		m.queueGroupCheck(id)
	}
	if record.flags&flagSafe == 0 {
		m.recomputeBlockSafeFlag(id, record, true)
	}
}

// markReplicaReported records that the storage's current full block report lists a replica.
func (m *Manager) markReplicaReported(slot *replicaSlot, s *storage) {
	if *slot&slotEpoch != s.fullReport.epoch {
		*slot = *slot&^slotEpoch | s.fullReport.epoch
		s.fullReport.unconfirmed--
		m.finishReplicaRemovalIfDone(s)
	}
}

// removeReplica removes a replica from its block's record and updates all counters. It never frees
// the record.
func (m *Manager) removeReplica(id dfs.BlockID, record *blockRecord, slot *replicaSlot) {
	s := m.replicas.storageOfReplica(*slot)
	if *slot&slotExcess != 0 {
		m.excess--
	}
	if *slot&slotCorrupt != 0 {
		m.forgetCorruptReplica(id, record, s)
	}
	if *slot&slotEpoch != s.fullReport.epoch {
		s.fullReport.unconfirmed--
	}

	m.replicas.removeReplicaSlot(record, slot)
	s.blocks--
	s.replicas.remove(id)
	s.digest.healthy.Toggle(id)
	m.totalReplicas--
	m.finishReplicaRemovalIfDone(s)

	if record.flags&kindFlags != 0 {
		m.adjustNodeParityBlockCount(record, s, -1)
		m.queueGroupCheck(id)
	}
	if record.flags&flagSafe != 0 {
		m.recomputeBlockSafeFlag(id, record, true)
	}
}

// forgetCorruptReplica drops the entry of a corrupt replica that was deleted or is healthy again.
func (m *Manager) forgetCorruptReplica(id dfs.BlockID, record *blockRecord, s *storage) {
	s.digest.healthy.Toggle(id)
	list := slices.DeleteFunc(m.replicas.corrupt[id], func(b corruptReplica) bool { return b.storage == s })
	if len(list) > 0 {
		m.replicas.corrupt[id] = list
		return
	}

	delete(m.replicas.corrupt, id)
	if id.IsStriped() && record.flags&flagCorrupt != 0 {
		m.replicas.corruptInternalBlocks--
	}
	record.flags &^= flagCorrupt
}

// markReplicaHealthy makes a corrupt replica count again, after it was replaced or verified.
func (m *Manager) markReplicaHealthy(id dfs.BlockID, record *blockRecord, slot *replicaSlot) {
	*slot &^= slotCorrupt
	m.forgetCorruptReplica(id, record, m.replicas.storageOfReplica(*slot))
	m.recomputeBlockSafeFlag(id, record, true)
	m.queueGroupCheck(id)
}

// addCorruptReplica records a corrupt or stale replica, adding a slot if needed.
func (m *Manager) addCorruptReplica(id dfs.BlockID, record *blockRecord, bad corruptReplica) {
	slot := m.replicas.findReplicaSlot(record, bad.storage.num)
	if slot == nil {
		m.addReplica(id, record, bad.storage)
		slot = m.replicas.findReplicaSlot(record, bad.storage.num)
	} else {
		m.markReplicaReported(slot, bad.storage)
	}

	if *slot&slotCorrupt == 0 {
		*slot |= slotCorrupt
		bad.storage.digest.healthy.Toggle(id)
		if id.IsStriped() && record.flags&flagCorrupt == 0 {
			m.replicas.corruptInternalBlocks++
		}
		record.flags |= flagCorrupt
		m.replicas.corrupt[id] = append(m.replicas.corrupt[id], bad)
	} else {
		for i, known := range m.replicas.corrupt[id] {
			if known.storage == bad.storage {
				// The invalidate command must use the reported generation stamp.
				m.replicas.corrupt[id][i].genStamp = bad.genStamp
				m.replicas.corrupt[id][i].length = bad.length
				m.replicas.corrupt[id][i].refuted = known.refuted || bad.refuted
				m.replicas.corrupt[id][i].replaced = false
			}
		}
	}

	if record.flags&flagGroup != 0 {
		m.queueGroupCheck(id)
	}
	m.recomputeBlockSafeFlag(id, record, record.flags&flagSafe != 0)
}

// recomputeBlockSafeFlag recomputes whether a block counts as safe for safe mode. Only complete
// file blocks count. A block without replicas counts if its group can reconstruct it.
func (m *Manager) recomputeBlockSafeFlag(id dfs.BlockID, record *blockRecord, complete bool) {
	if id.IsStriped() && complete {
		return // block groups are counted as a whole, not per internal block
	}

	safe := complete && record.flags&flagNoFile == 0
	if safe && record.flags&flagGroup == 0 {
		safe = m.replicas.countReadableReplicas(record) >= m.cfg.MinReplication
	} else if safe && m.replicas.countReadableReplicas(record) == 0 {
		stripe, _ := m.loadPlannerBlock(id)
		safe = stripe != nil && stripe.IsRecoverable()
	}
	m.setBlockSafeFlag(record, safe)
}

// setBlockSafeFlag sets or clears flagSafe and updates the safe block count.
func (m *Manager) setBlockSafeFlag(record *blockRecord, safe bool) {
	if safe == (record.flags&flagSafe != 0) {
		return
	}
	record.flags ^= flagSafe
	if safe {
		m.safe++
	} else {
		m.safe--
	}
}

// BlocksDeleted invalidates the replicas of blocks that no longer belong to any file.
func (m *Manager) BlocksDeleted(now time.Time, blocks []dfs.Block) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	var blockBuf singleBlockBuffer
	for _, b := range blocks {
		for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
			m.removeBlock(block)
		}
	}
}

// removeBlock invalidates every known replica of a block and frees its record.
func (m *Manager) removeBlock(b dfs.Block) {
	record := m.replicas.lookupRecord(b.ID)
	if record == nil {
		return
	}

	if record.flags&flagOpen != 0 {
		for _, replica := range m.open[b.ID].replicas {
			genStamp := replica.genStamp
			if !replica.reported {
				genStamp = b.GenStamp
				replica.releaseScheduledSpace()
			}
			m.queueInvalidation(replica.storage, b.ID, genStamp, false)
		}
		m.removeOpenBlock(b.ID, record)
	}

	m.mover.dequeueBlock(b.ID)
	m.groups.ForgetBlock(b.ID)
	delete(m.grouped.inPlace, b.ID)
	m.grouped.clearHealthFlags(record)

	// Clear flagGroup first, so that removing each replica does not re-evaluate the block's group.
	record.flags &^= flagGroup
	m.cancelRepair(b.ID, record)
	for record.slots[0] != 0 {
		slot := record.slots[0]
		s, genStamp := m.replicas.storageOfReplica(slot), b.GenStamp
		if bad, ok := m.replicas.findCorruptReplica(b.ID, s); slot&slotCorrupt != 0 && ok {
			genStamp = bad.genStamp
		} else {
			s.digest.deleted.Toggle(b.ID)
		}
		m.queueInvalidation(s, b.ID, genStamp, false)
		m.removeReplica(b.ID, record, &record.slots[0])
	}

	m.setBlockSafeFlag(record, false)
	m.replicas.freeRecord(b.ID)
}
