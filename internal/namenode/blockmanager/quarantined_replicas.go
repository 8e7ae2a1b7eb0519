package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// A DataNode quarantines a replica that another one displaces, and reports it until it learns that
// the replica is not needed. So a copy may go to any DataNode, whatever its disks hold, and the
// NameNode remembers only the quarantined replicas that are longer, or that the recovery of an open
// block may yet make so.

// quarantinedReplicas holds the longer replicas that are quarantined. A storage can have several of
// one block, with different generation stamps. The zero value is empty.
type quarantinedReplicas struct {
	byBlock map[dfs.BlockID][]longerReplica
}

func (q *quarantinedReplicas) add(r longerReplica) {
	if q.byBlock == nil {
		q.byBlock = map[dfs.BlockID][]longerReplica{}
	}
	q.byBlock[r.ID] = append(q.byBlock[r.ID], r)
}

// removeMatching forgets the replicas of a block for which matches returns true.
func (q *quarantinedReplicas) removeMatching(id dfs.BlockID, matches func(longerReplica) bool) {
	if rest := slices.DeleteFunc(q.byBlock[id], matches); len(rest) > 0 {
		q.byBlock[id] = rest
	} else {
		delete(q.byBlock, id)
	}
}

func (q *quarantinedReplicas) clearStorage(s *storage) {
	for id := range q.byBlock {
		q.removeMatching(id, func(r longerReplica) bool { return r.storage == s })
	}
}

// ProcessQuarantineReport records the longer ones among a DataNode's quarantined replicas, and
// returns what each replica is needed for.
func (m *Manager) ProcessQuarantineReport(
	now time.Time, uuid string, replicas []dfs.QuarantinedReplica,
) ([]dfs.ReplicaNeed, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	n, err := m.registry.liveNode(uuid)
	if err != nil {
		return nil, err
	}

	needs := make([]dfs.ReplicaNeed, len(replicas))
	for i, replica := range replicas {
		s := n.storageByUUID(replica.Storage)
		if s == nil {
			continue
		}

		b := replica.Block
		// The length in an earlier report may have been an upper bound.
		m.quarantined.removeMatching(b.ID, func(earlier longerReplica) bool {
			return earlier.storage == s && earlier.GenStamp == b.GenStamp
		})

		needs[i] = m.evaluateQuarantinedReplica(n, b)
		if m.mayBecomeLongerReplica(b) {
			m.quarantined.add(longerReplica{b, s})
		}
	}
	return needs, nil
}

// mayBecomeLongerReplica reports whether b is a longer replica, or its block has no final length yet.
func (m *Manager) mayBecomeLongerReplica(b dfs.Block) bool {
	return m.src.IsLongerReplica(b) || m.isBlockIncomplete(b.ID)
}

// evaluateQuarantinedReplica returns what a quarantined replica of n is needed for. It has the
// block's live replicas verified if the answer depends on that.
func (m *Manager) evaluateQuarantinedReplica(n *node, replica dfs.Block) dfs.ReplicaNeed {
	meta, exists := m.src.Block(replica.ID)
	stripe, block := m.loadPlannerBlock(replica.ID)
	sequence := replica.ID.SequenceNumber()
	isCurrent := replica.GenStamp == meta.GenStamp && replica.Length == meta.Length

	// A DataNode does not ask about the duplicate of an intact replica. If it asks about a current
	// one, its replica in service is lost, and the report of that may still be on its way.
	isReplacement := func(other planner.Replica) bool {
		return stripe.Cluster.IsVerifiedReplica(other) && (!isCurrent || other.Node != &n.Node)
	}

	switch {
	case m.src.IsLongerReplica(replica):
		return dfs.NeedLonger
	case block != nil && !block.Readable && isCurrent && meta.Group == 0 && !replica.ID.IsStriped():
		// The replica of a group's block may have been refuted, which its checksums do not show.
		return dfs.NeedMissing
	case m.areRepairsAndDeletionsSuspended(), m.now.Sub(m.startTime) < m.cfg.Repair.DeletionDelay:
		return dfs.NeedUnknown
	case replica.GenStamp != 0 && replica.GenStamp != meta.GenStamp &&
		!m.src.IsGenStampAllocated(replica.GenStamp):
		return dfs.NeedForeign
	case !exists && (m.src.NextAllocatedBlockID(sequence) != sequence || m.src.MayBelongToLostFile(replica.ID)):
		return dfs.NeedForeign
	case !exists && m.reserved[replica.ID] == nil && !m.src.RetainsUnknownBlock(replica.ID):
		return dfs.NeedDeleted
	case block == nil, m.sweep.dirtyStorages > 0:
		return dfs.NeedUnknown
	case slices.ContainsFunc(block.Replicas, isReplacement):
		return dfs.NeedReplaced
	}

	m.verifyRemainingReplicas(stripe, block)
	return dfs.NeedUnknown
}
