package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// Only a DataNode can establish whether a replica is corrupt. The NameNode asks with
// protocol.CmdVerify in these cases:
//
//   - A client has reported the replica. Clients can be wrong or hostile.
//   - Another replica is about to be deleted as excess or stale, and this one is known only from a
//     full block report. It may have become corrupt while its DataNode was down.
//   - A corrupt replica is about to be deleted, and no other has been verified since it was found.
//   - A stale or excess replica is about to be deleted, and this is the only live one to remain.
//   - The replica is marked as corrupt, but a later block report does not say so.

// Limits on pending replica verifications per DataNode. Verifications before a deletion get the
// lower limit, to leave capacity for checking clients' corruption reports.
const (
	maxDeletionVerifications = 256
	maxVerifications         = 1024
)

// MarkReplicaCorrupt marks a replica as corrupt on a DataNode's report. An empty storage means any
// storage of the DataNode. Reports of unknown replicas or other generation stamps are ignored. If
// refuted is set (the replica contradicts its parity), the DataNode is told to record the
// corruption, so that the mark survives a NameNode restart.
func (m *Manager) MarkReplicaCorrupt(now time.Time, b dfs.Block, uuid, storage string, refuted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	n := m.registry.nodes[uuid]
	if n == nil {
		return
	}

	m.groups.MarkPendingParityCorrupt(&n.Node, b.ID)
	m.markCorrupt(n, b, storage, refuted)
}

// processCorruptReplica handles a block report that lists a replica as corrupt.
func (m *Manager) processCorruptReplica(s *storage, b dfs.Block) {
	m.groups.MarkPendingParityCorrupt(&s.node.Node, b.ID)
	m.markCorrupt(s.node, b, s.Report.UUID, false)
}

func (m *Manager) markCorrupt(n *node, b dfs.Block, volume string, refuted bool) {
	m.removePendingOperation(m.pending.find(protocol.CmdVerify, n, b.ID))

	record := m.replicas.lookupRecord(b.ID)
	meta, ok := m.src.Block(b.ID)
	if m.standby.enabled && (!ok || b.GenStamp > meta.GenStamp) {
		// This standby's edit log has not caught up with the reported block, so the corruption
		// cannot be recorded. Ask for a full block report after a failover.
		n.reportedUnknownBlocks = true
	}
	if record == nil || !ok {
		return
	}

	onVolume := func(s *storage) bool { return volume == "" || volume == s.Report.UUID }
	if meta.State != protocol.BlockCompleted {
		if open := m.open[b.ID]; open != nil {
			for i, replica := range open.replicas {
				if replica.storage.node == n && onVolume(replica.storage) && replica.genStamp == b.GenStamp {
					open.replicas[i].corrupt = true
				}
			}
		}
		return
	}
	if b.GenStamp != meta.GenStamp {
		return
	}

	m.ensureBlockCompleted(b.ID, record, &meta)
	// Forget any reconstruction over the corrupt replica: this corruption report might be about its
	// result.
	delete(m.grouped.inPlace, b.ID)

	for _, s := range n.storages {
		if !onVolume(s) || m.replicas.findReplicaSlot(record, s.num) == nil {
			continue
		}
		known, isKnown := m.replicas.findCorruptReplica(b.ID, s)
		if !isKnown {
			m.forgetVerifications(record)
		}
		if refuted && !known.refuted {
			m.scheduleMarkCorrupt(n, b)
		}
		m.addCorruptReplica(b.ID, record, corruptReplica{storage: s, genStamp: meta.GenStamp, refuted: refuted})
	}
	m.evaluateBlockRedundancy(b.ID)
}

// forgetVerifications makes the next deletion of a block's replica wait for a new verification.
func (m *Manager) forgetVerifications(record *blockRecord) {
	var buf slotBuffer
	for _, slot := range m.replicas.appendReplicaSlots(buf[:0], record) {
		*m.replicas.findReplicaSlot(record, m.replicas.storageOfReplica(slot).num) &^= slotVerified
	}
}

// scheduleMarkCorrupt tells a DataNode to record that its replica of b is corrupt.
func (m *Manager) scheduleMarkCorrupt(n *node, b dfs.Block) {
	if !n.IsHadoop && !m.standby.enabled {
		m.scheduleCommand(n, protocol.Command{Kind: protocol.CmdMarkCorrupt, Block: b, NewLength: -1})
	}
}

// ReportSuspectReplica handles a client's report that a replica is corrupt. The replica counts as
// healthy until its DataNode has verified it.
//
// A Hadoop DataNode cannot be asked to verify. Its replica is marked corrupt immediately in two
// cases: the block has full redundancy, or the client is trusted. A trusted client is one that
// could destroy the file anyway. A report that could mean several internal blocks is left to that
// DataNode's scanner.
func (m *Manager) ReportSuspectReplica(now time.Time, b dfs.Block, uuid string, trusted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	n := m.registry.nodes[uuid]
	if n == nil {
		return
	}

	suspects := m.replicas.findInternalBlocksOnNode(b.ID, n)
	for _, b.ID = range suspects {
		record := m.replicas.lookupRecord(b.ID)
		switch meta, ok := m.src.Block(b.ID); {
		case record == nil || !ok || b.GenStamp != meta.GenStamp:
		case !n.IsHadoop:
			if record.flags&flagOpen != 0 || m.replicas.hasReplicaOnNode(record, n) {
				m.scheduleReplicaVerification(n, b, maxVerifications)
			}
		case len(suspects) == 1 && (trusted || m.hasFullRedundancy(b.ID)):
			m.markCorrupt(n, b, "", false)
		}
	}
}

// hasFullRedundancy reports whether a block is fully redundant and can afford to lose a replica.
func (m *Manager) hasFullRedundancy(id dfs.BlockID) bool {
	stripe, b := m.loadPlannerBlock(id)
	return b != nil && stripe.IsHealthy() && b.Count(planner.Live) >= max(b.Replication, 2-stripe.Tolerance())
}

// requireVerificationOfLoneReplica makes the deletion of b's stale or excess replicas on the chosen
// volumes wait for a new verification, if only one live replica remains. That one may be corrupt,
// or its DataNode may have failed since its last heartbeat.
func (m *Manager) requireVerificationOfLoneReplica(
	b *planner.Block, r *blockRecord, chosen []*planner.Volume,
) {
	isChosen := func(v *planner.Volume) bool { return slices.Contains(chosen, v) }
	deletesIntactData := slices.ContainsFunc(b.Replicas, func(replica planner.Replica) bool {
		return isChosen(replica.Volume) && (replica.Stale || replica.State == planner.Live)
	})
	if !deletesIntactData {
		return
	}

	if kept := slices.DeleteFunc(b.LiveVolumes(), isChosen); len(kept) == 1 {
		*m.replicas.findReplicaSlot(r, m.registry.storageOf(kept[0]).num) &^= slotVerified
	}
}

// verifyRemainingReplicas asks DataNodes to check b's unverified replicas, so that an excess
// replica can then be deleted safely.
func (m *Manager) verifyRemainingReplicas(stripe *planner.Stripe, b *planner.Block) {
	for _, replica := range b.Replicas {
		n := m.registry.nodeOf(replica.Node)
		if replica.NeedsVerification() {
			m.scheduleReplicaVerification(n, b.Block, maxDeletionVerifications)
		}

		needsDigest := replica.DigestUnverified && replica.Volume == b.Home && !n.IsHadoop
		if needsDigest && m.pending.find(protocol.CmdVerifyDigest, n, b.ID) == nil {
			m.scheduleCommand(n, protocol.Command{
				Kind:      protocol.CmdVerifyDigest,
				Block:     b.Block,
				NewLength: -1,
				Sum:       protocol.BlockSum{Digest: stripe.LoggedChecksums(b).Digest},
			})
		}
	}
}

// processDigestVerification handles DataNode n's result for a pending protocol.CmdVerifyDigest
// command, which checks a replica against its recorded hash.
func (m *Manager) processDigestVerification(n *node, res *protocol.ReconstructionResult) {
	switch op := m.pending.find(protocol.CmdVerifyDigest, n, res.Block.ID); {
	case op == nil:
	case res.Digest.IsZero() || !m.resultMatchesBlockMetadata(res):
		// Time out early, so that the verification is retried.
		m.pending.shortenDeadline(op, m.now.Add(m.cfg.Parity.Retry))
	default:
		m.removePendingOperation(op)
		m.groups.MarkDigestVerified(res.Block.ID, n.ID.UUID)
	}
}

// scheduleReplicaVerification asks a DataNode to verify its replica of b, unless that is already
// pending or the DataNode's pending verifications have reached the limit.
func (m *Manager) scheduleReplicaVerification(n *node, b dfs.Block, limit int) {
	if n.verifications < limit && !m.standby.enabled && m.pending.find(protocol.CmdVerify, n, b.ID) == nil {
		n.verifications++
		m.scheduleCommand(n, protocol.Command{
			Kind:      protocol.CmdVerify,
			Block:     b,
			Blocks:    []dfs.Block{b},
			NewLength: -1,
		})
	}
}

// processVerifiedReplica handles a DataNode's report that a replica passed verification. This
// undoes the DataNode's earlier corruption report, such as one after a transient read error.
func (m *Manager) processVerifiedReplica(s *storage, b dfs.Block) {
	m.removePendingOperation(m.pending.find(protocol.CmdVerify, s.node, b.ID))

	record := m.replicas.lookupRecord(b.ID)
	slot := m.replicas.findReplicaSlot(record, s.num)
	meta, ok := m.src.Block(b.ID)

	if open := m.open[b.ID]; open != nil {
		if replica := open.findReplica(s); replica != nil {
			replica.corrupt = false
		}
	}
	if slot == nil || !ok || meta.State != protocol.BlockCompleted {
		return
	}

	if b.GenStamp != meta.GenStamp || b.Length != meta.Length {
		m.processReportedReplica(s, b, dfs.ReplicaFinalized, incrementalReport)
		return
	}

	*slot |= slotVerified

	// A refuted replica stays corrupt, because matching checksums do not show that it agrees with
	// its parity. So does one whose deletion has been sent, because it may vanish at any moment.
	bad, corrupt := m.replicas.findCorruptReplica(b.ID, s)
	if !corrupt || bad.refuted || *slot&slotSent != 0 {
		return
	}

	m.markReplicaHealthy(b.ID, record, slot)
	m.evaluateBlockRedundancy(b.ID)
}

// markReplicaVerified marks the replica on s as verified, because it has just been written.
func (m *Manager) markReplicaVerified(r *blockRecord, s *storage) {
	*m.replicas.findReplicaSlot(r, s.num) |= slotVerified
}
