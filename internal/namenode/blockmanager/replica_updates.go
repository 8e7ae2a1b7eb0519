package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
)

func isBlockIDInTableRange(id dfs.BlockID) bool { return id.SequenceNumber() != 0 }

// addReplica adds a healthy replica of a complete block, unless it is already known.
func (m *Manager) addReplica(id dfs.BlockID, r *blockRecord, s *storage) {
	if sl := m.replicas.findReplicaSlot(r, s.num); sl != nil {
		m.markReplicaReported(sl, s)
	} else {
		m.addNewReplica(id, r, s)
	}
}

// addNewReplica is addReplica for a block that has no replica on s.
func (m *Manager) addNewReplica(id dfs.BlockID, r *blockRecord, s *storage) {
	m.replicas.addReplicaSlot(r, s.num|s.fullReport.epoch)
	s.blocks++
	s.replicas.add(id)
	s.node.scan.isNeeded = true // a running scan may have passed the block
	s.digest.healthy.Toggle(id)
	m.totalReplicas++
	s.decScheduledBlocks()
	if r.flags&flagGroup != 0 {
		m.adjustNodeParityBlockCount(r, s, 1)
		m.queueGroupCheck(id)
	}
	if r.flags&flagSafe == 0 {
		m.recomputeBlockSafeFlag(id, r, true)
	}
}

// markReplicaReported records that the storage's current full block report lists the replica in sl.
func (m *Manager) markReplicaReported(sl *replicaSlot, s *storage) {
	if *sl&slotEpoch != s.fullReport.epoch {
		*sl = *sl&^slotEpoch | s.fullReport.epoch
		s.fullReport.unconfirmed--
		m.finishReplicaRemovalIfDone(s)
	}
}

// removeReplica removes replica sl from block record r and updates all counters. It never frees r.
func (m *Manager) removeReplica(id dfs.BlockID, r *blockRecord, sl *replicaSlot) {
	s := m.replicas.storageOfReplica(*sl)
	if *sl&slotExcess != 0 {
		m.excess--
	}
	if *sl&slotCorrupt != 0 {
		m.forgetCorruptReplica(id, r, s)
	}
	if *sl&slotEpoch != s.fullReport.epoch {
		s.fullReport.unconfirmed--
	}

	m.replicas.removeReplicaSlot(r, sl)
	s.blocks--
	s.replicas.remove(id)
	s.digest.healthy.Toggle(id)
	m.totalReplicas--
	m.finishReplicaRemovalIfDone(s)

	if r.flags&kindFlags != 0 {
		m.adjustNodeParityBlockCount(r, s, -1)
		m.queueGroupCheck(id)
	}
	if r.flags&flagSafe != 0 {
		m.recomputeBlockSafeFlag(id, r, true)
	}
}

// forgetCorruptReplica drops the entry of a corrupt replica that was deleted or is healthy again.
func (m *Manager) forgetCorruptReplica(id dfs.BlockID, r *blockRecord, s *storage) {
	s.digest.healthy.Toggle(id)
	list := slices.DeleteFunc(m.replicas.corrupt[id], func(b corruptReplica) bool { return b.storage == s })
	if len(list) > 0 {
		m.replicas.corrupt[id] = list
		return
	}
	delete(m.replicas.corrupt, id)
	if id.IsStriped() && r.flags&flagCorrupt != 0 {
		m.replicas.corruptInternalBlocks--
	}
	r.flags &^= flagCorrupt
}

// markReplicaHealthy makes a corrupt replica count again, after it was replaced or verified.
func (m *Manager) markReplicaHealthy(id dfs.BlockID, r *blockRecord, sl *replicaSlot) {
	*sl &^= slotCorrupt
	m.forgetCorruptReplica(id, r, m.replicas.storageOfReplica(*sl))
	m.recomputeBlockSafeFlag(id, r, true)
	m.queueGroupCheck(id)
}

// addCorruptReplica records a corrupt or stale replica, adding a slot if needed.
func (m *Manager) addCorruptReplica(id dfs.BlockID, r *blockRecord, b corruptReplica) {
	sl := m.replicas.findReplicaSlot(r, b.storage.num)
	if sl == nil {
		m.addReplica(id, r, b.storage)
		sl = m.replicas.findReplicaSlot(r, b.storage.num)
	} else {
		m.markReplicaReported(sl, b.storage)
	}

	if *sl&slotCorrupt == 0 {
		*sl |= slotCorrupt
		b.storage.digest.healthy.Toggle(id)
		if id.IsStriped() && r.flags&flagCorrupt == 0 {
			m.replicas.corruptInternalBlocks++
		}
		r.flags |= flagCorrupt
		m.replicas.corrupt[id] = append(m.replicas.corrupt[id], b)
	} else {
		for i, known := range m.replicas.corrupt[id] {
			if known.storage == b.storage {
				m.replicas.corrupt[id][i].genStamp = b.genStamp // the invalidate command must use the reported genStamp
				m.replicas.corrupt[id][i].refuted = known.refuted || b.refuted
				m.replicas.corrupt[id][i].replaced = false
			}
		}
	}

	if r.flags&flagGroup != 0 {
		m.queueGroupCheck(id)
	}
	m.recomputeBlockSafeFlag(id, r, r.flags&flagSafe != 0)
}

// recomputeBlockSafeFlag recomputes whether a block counts as safe for safe mode. Only complete
// file blocks count. A block without replicas counts if its group can reconstruct it.
func (m *Manager) recomputeBlockSafeFlag(id dfs.BlockID, r *blockRecord, complete bool) {
	if id.IsStriped() && complete {
		return // block groups are counted as a whole, not per internal block
	}
	safe := complete && r.flags&flagNoFile == 0
	if safe && r.flags&flagGroup == 0 {
		safe = m.replicas.countReadableReplicas(r) >= m.cfg.MinReplication
	} else if safe && m.replicas.countReadableReplicas(r) == 0 {
		s, _ := m.loadPlannerBlock(id)
		safe = s != nil && s.IsRecoverable()
	}
	m.setBlockSafeFlag(r, safe)
}

// setBlockSafeFlag sets or clears flagSafe and updates the safe block count.
func (m *Manager) setBlockSafeFlag(r *blockRecord, safe bool) {
	if safe == (r.flags&flagSafe != 0) {
		return
	}
	r.flags ^= flagSafe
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
		for _, u := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
			m.removeBlock(u)
		}
	}
}

// removeBlock invalidates every known replica of a block and frees its record.
func (m *Manager) removeBlock(b dfs.Block) {
	r := m.replicas.lookupRecord(b.ID)
	if r == nil {
		return
	}

	if r.flags&flagOpen != 0 {
		for _, rep := range m.open[b.ID].replicas {
			stamp := rep.genStamp
			if !rep.reported {
				stamp = b.GenStamp
				rep.releaseScheduledSpace()
			}
			m.queueInvalidation(rep.storage, b.ID, stamp, false)
		}
		m.removeOpenBlock(b.ID, r)
	}

	m.mover.dequeueBlock(b.ID)
	m.groups.ForgetBlock(b.ID)
	delete(m.grouped.inPlace, b.ID)
	m.grouped.clearHealthFlags(r)

	// Clear flagGroup first, so that removing each replica does not re-evaluate the block's group.
	r.flags &^= flagGroup
	m.cancelRepair(b.ID, r)
	for r.slots[0] != 0 {
		sl := r.slots[0]
		s, stamp := m.replicas.storageOfReplica(sl), b.GenStamp
		if bad, ok := m.replicas.findCorruptReplica(b.ID, s); sl&slotCorrupt != 0 && ok {
			stamp = bad.genStamp
		} else {
			s.digest.deleted.Toggle(b.ID)
		}
		m.queueInvalidation(s, b.ID, stamp, false)
		m.removeReplica(b.ID, r, &r.slots[0])
	}

	m.setBlockSafeFlag(r, false)
	m.replicas.freeRecord(b.ID)
}
