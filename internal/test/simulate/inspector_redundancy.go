package simulate

import (
	"context"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
)

// The checks in this file notice a loss of redundancy when it happens. A repair would soon hide it,
// and a second fault would rarely strike the same block in time.

// protection describes the failures that a complete block would survive.
type protection struct {
	spares int // number of replicas that can be lost
	racks  int // number of racks that have a replica, at most 2; 0 if the block has parity
}

// ExpectTolerance declares that every file's scheme tolerates the loss of n replicas. Once a block
// has that much redundancy, only a fault may take it away.
func (in *Inspector) ExpectTolerance(n int) {
	in.withLock(func() { in.tolerance = n })
}

// ForgetFaults declares that past faults explain no further loss of redundancy or durability. Call
// it once DescribePendingRepairs returns nil.
func (in *Inspector) ForgetFaults() {
	in.withLock(func() {
		clear(in.protections)
		for _, n := range in.c.allNodes() {
			state := in.nodeStateLocked(n)
			state.damaged, state.hasLostState = false, false
			if in.c.isNameNode(n) {
				_, state.hardState = in.readNameDirsLocked(n)
			}
			clear(state.failedDisks)
			clear(state.failedReplicas)
			clear(state.absentReplicas)
		}
	})
	in.auditFsck()
}

// checkProtectionLocked checks that a block of a file is as well protected as it has been, if the
// replicas for which isGone returns true do not count. g is the block's parity group, or nil.
func (in *Inspector) checkProtectionLocked(
	b *protocol.BlockHealth, g *protocol.ParityGroup, isGone func(diskReplica) bool,
) {
	if in.tolerance == 0 {
		return
	}
	related, _ := listStripe(b, g)
	if !b.Complete || b.Length == 0 || slices.ContainsFunc(related, in.mayBeDamagedLocked) {
		delete(in.protections, b.Block)
		return
	}
	in.counts[checkProtection]++
	listHolders := func(stored dfs.Block) (holders []*Node) {
		for _, r := range in.readAllReplicasLocked(in.c.DataNodes, stored.ID, currentState) {
			// A deletion was checked when it began, even if a stalled disk delays it.
			isDeleting := in.nodeStateLocked(r.node).deleting[r.dataFile]
			if r.matches(stored) && !isGone(r) && !isDeleting && !slices.Contains(holders, r.node) {
				holders = append(holders, r.node)
			}
		}
		return holders
	}
	now := in.measureProtection(b, g, listHolders)
	before, ok := in.protections[b.Block]
	if ok && now == before {
		return
	}
	if ok && (now.spares < before.spares || now.racks == 1 && before.racks == 2) {
		in.addViolationLocked(checkProtection, "without a fault, %v goes from %+v to %+v: %s",
			b.Block, before, now, in.describeReplicasLocked(b, currentState))
	}
	// A power failure may undo a finalization that is still in progress.
	in.protections[b.Block] = in.measureProtection(b, g, func(stored dfs.Block) []*Node {
		return slices.DeleteFunc(listHolders(stored), func(n *Node) bool {
			matches := func(r diskReplica) bool { return r.matches(stored) }
			return !slices.ContainsFunc(in.readReplicasLocked(n, stored.ID, durableState), matches)
		})
	})
}

// checkRackToleranceLocked checks that a block with parity still survives the failure of each rack
// that it survived before a replica of the given block was deleted. isGone selects that replica. g
// is b's parity group, or nil. For replicated blocks, checkProtectionLocked covers racks.
func (in *Inspector) checkRackToleranceLocked(
	b *protocol.BlockHealth, g *protocol.ParityGroup, deleted dfs.BlockID, isGone func(diskReplica) bool,
) {
	stripe, spares := listStripe(b, g)
	if in.tolerance == 0 || !b.Complete || b.Length == 0 || in.commands.tooFewRacks[deleted] ||
		!in.c.hasEnoughRacks(in.c.DataNodes, len(stripe), spares) ||
		slices.ContainsFunc(stripe, in.mayBeDamagedLocked) {
		return
	}
	in.counts[checkRacks]++
	before, after := map[dfs.BlockID][]*Node{}, map[dfs.BlockID][]*Node{}
	for _, stored := range stripe {
		for _, r := range in.readAllReplicasLocked(in.c.DataNodes, stored.ID, currentState) {
			deleting := in.nodeStateLocked(r.node).deleting
			if !r.matches(stored) || deleting[r.dataFile] || deleting[r.metaFile] {
				continue
			}
			isSame := func(durable diskReplica) bool { return durable.matches(stored) }
			if isGone(r) && !slices.ContainsFunc(in.readReplicasLocked(r.node, r.id, durableState), isSame) {
				continue // a copy whose last sync has failed never protected anything
			}
			before[r.id] = append(before[r.id], r.node)
			if !isGone(r) {
				after[r.id] = append(after[r.id], r.node)
			}
		}
	}
	for _, n := range in.c.DataNodes {
		rack := in.c.rackOf(n)
		survives := func(holders map[dfs.BlockID][]*Node) bool {
			return isReadable(b, g, func(stored dfs.Block) bool {
				isElsewhere := func(holder *Node) bool { return in.c.rackOf(holder) != rack }
				return slices.ContainsFunc(holders[stored.ID], isElsewhere)
			})
		}
		if survives(before) && !survives(after) {
			in.addViolationLocked(checkRacks, "after a deletion of %v, %v depends on %s: %v",
				deleted, b.Block, rack, after)
		}
	}
}

// listStripe returns the blocks that protect b, including its own, and how many of them may be
// lost. g is b's parity group, or nil.
func listStripe(b *protocol.BlockHealth, g *protocol.ParityGroup) (blocks []dfs.Block, spares int) {
	switch {
	case g != nil:
		return listParityGroupBlocks(g), 1
	case b.EC != nil:
		return listStoredBlocks(b), b.EC.Parity
	}
	return listStoredBlocks(b), 0
}

// recordRackShortage notes whether a NameNode commands the deletion of a replica while it has too
// few racks in service for the block's group. No scheme promises rack tolerance then.
func (in *Inspector) recordRackShortage(nn *namenode.NameNode, id dfs.BlockID) {
	if in.c.cfg.Racks == 0 {
		return
	}
	var inService []*Node
	for _, d := range nn.Datanodes(dfs.ReportLive) {
		if d.Admin == dfs.AdminNormal {
			inService = append(inService, findNode(in.c.DataNodes, d.IP))
		}
	}
	b, _, _ := nn.FsckBlock(fsckCaller, id) // an unknown block has no spare blocks
	stripe, spares := listStripe(&b, findParityGroup(nn.ParityGroups(), id))
	if spares > 0 && !in.c.hasEnoughRacks(inService, len(stripe), spares) {
		in.withLock(func() { in.commands.tooFewRacks[id] = true })
	}
}

// mayBeDamagedLocked reports whether a disk fault, or an append or recovery that did not finish,
// may have made a replica of b useless.
func (in *Inspector) mayBeDamagedLocked(b dfs.Block) bool {
	isNewer := func(r diskReplica) bool { return r.genStamp > b.GenStamp }
	return slices.ContainsFunc(in.c.DataNodes, func(n *Node) bool {
		state := in.nodeStateLocked(n)
		if n.hasArray {
			return state.damaged || in.mayBeOnFailedArrayLocked(n, b.ID) ||
				slices.ContainsFunc(in.readReplicasLocked(n, b.ID, currentState), isNewer)
		}
		return state.genStamps[b.ID] > b.GenStamp || state.genStamps[b.ID] > 0 && state.mayHaveLostReplica(b.ID)
	})
}

// mayBeOnFailedArrayLocked reports whether a DataNode's array holds a replica that the DataNode
// does not know, after faults that may have taken the whole array out of service.
// readReplicasLocked takes such a replica for a deleted one.
func (in *Inspector) mayBeOnFailedArrayLocked(n *Node, id dfs.BlockID) bool {
	mayHaveFailed := len(in.nodeStateLocked(n).failedDisks) > 1
	return mayHaveFailed && in.isUnknownToDataNode(n, dfs.Block{ID: id}) &&
		len(in.readReplicasLocked(n, id, durableState)) > 0
}

// measureProtection returns a block's protection, but no more than its scheme promises.
func (in *Inspector) measureProtection(
	b *protocol.BlockHealth, g *protocol.ParityGroup, listHolders func(dfs.Block) []*Node,
) protection {
	exists := func(stored dfs.Block) bool { return len(listHolders(stored)) > 0 }
	if b.EC != nil {
		stored := countFunc(listStoredBlocks(b), exists)
		return protection{spares: stored - b.EC.RequiredBlocks(b.Length)}
	}
	holders := listHolders(b.Block)
	p := protection{spares: len(holders) - 1}
	if g == nil {
		p.racks = min(2, in.c.countRacks(holders))
	} else if countFunc(cloneWithout(listParityGroupBlocks(g), b.Block), exists) == len(g.Members) {
		p.spares++
	}
	p.spares = min(p.spares, in.tolerance)
	return p
}

// checkDecommissionedLocked checks that a block no longer depends on the DataNodes that
// the NameNode calls decommissioned, since the operator may now switch them off. A later truncate
// also updates their replicas, and may have to leave out a silent DataNode; the decommissioning is
// not to blame for that one's stale replica.
func (in *Inspector) checkDecommissionedLocked(b *namespaceBlock) {
	in.recordReturnedReplicasLocked(&b.BlockHealth)
	if b.CountReplicas(protocol.ReplicaDecommissioned) == 0 {
		in.seenInService[b.Block] = true
		return
	}
	p, ok := in.protections[b.Block]
	if !ok || b.Group != nil {
		return
	}
	others := in.c.DataNodes
	for _, r := range b.Replicas {
		if r.Condition == protocol.ReplicaDecommissioned {
			others = cloneWithout(others, findNode(others, r.Node.IP))
		}
	}
	countSpares := func(includeAbsent bool) int {
		return in.measureProtection(&b.BlockHealth, nil, func(stored dfs.Block) (holders []*Node) {
			for _, r := range in.readAllReplicasLocked(in.c.DataNodes, stored.ID, currentState) {
				wasAbsent := in.nodeStateLocked(r.node).absentReplicas[stored.ID]
				remains := slices.Contains(others, r.node) || includeAbsent && wasAbsent
				isUsable := r.matches(stored) || r.genStamp < stored.GenStamp && !in.seenInService[b.Block]
				if remains && isUsable {
					holders = append(holders, r.node)
				}
			}
			return holders
		}).spares
	}

	// The NameNode has written off the replicas of an absent volume. They delay a decommissioning
	// only if a block is unreadable without them.
	if countSpares(true) < p.spares || countSpares(false) < min(0, p.spares) {
		in.addViolationLocked(checkProtection, "a decommissioned DataNode is still needed for %v: %s",
			b.Block, in.describeReplicasLocked(&b.BlockHealth, currentState))
	}
}

// recordReturnedReplicasLocked ends the absence of the replicas of b that fsck lists as live.
func (in *Inspector) recordReturnedReplicasLocked(b *protocol.BlockHealth) {
	isLeftOut := func(d *Disk) bool { return d.isLeftOut.Load() }
	for _, r := range b.Replicas {
		n := findNode(in.c.DataNodes, r.Node.IP)
		if n != nil && r.Condition.IsLive() && !slices.ContainsFunc(n.Disks, isLeftOut) {
			delete(in.nodeStateLocked(n).absentReplicas, storedBlockOfReplica(b, r).ID)
		}
	}
}

// recordCorruptReplicaLocked remembers a replica that fsck has rightly shown as corrupt.
func (in *Inspector) recordCorruptReplicaLocked(n *Node, b dfs.Block) {
	for _, r := range in.readReplicasLocked(n, b.ID, currentState) {
		if r.corrupt {
			in.nodeStateLocked(n).knownCorrupt[b] = len(r.data)
		}
	}
}

// checkNoCorruptReplicaCountsLocked checks that an intact replica of b is not being deleted in
// favor of one whose corruption the cluster has known and forgotten.
func (in *Inspector) checkNoCorruptReplicaCountsLocked(b *protocol.BlockHealth, deleted diskReplica) {
	for _, counted := range b.Replicas {
		n := findNode(in.c.DataNodes, counted.Node.IP)
		stored := storedBlockOfReplica(b, counted)
		if n == nil || !counted.Condition.IsLive() || !deleted.matches(stored) {
			continue
		}
		goodBytes, isKnown := in.nodeStateLocked(n).knownCorrupt[stored]
		replicas := in.readReplicasLocked(n, stored.ID, currentState)
		remains := func(r diskReplica) bool { return r.matches(stored) && r.volume != deleted.volume }
		if slices.ContainsFunc(replicas, remains) {
			continue // the replica that counts is on another volume than the corrupt one
		}
		for _, r := range replicas {
			if isKnown && r.corrupt && len(r.data) == goodBytes && r.id == deleted.id {
				in.addViolationLocked(checkDeletion, "a replica known to be corrupt displaces that of "+
					"%v on %v: %v", stored, deleted.volume, r)
			}
		}
	}
}

// auditGenStamps checks that a NameNode counts no replica whose DataNode has never had the block's
// generation stamp. No delay of a report excuses that, so it also holds for open blocks and on a
// standby, which may become active at any time.
func (in *Inspector) auditGenStamps(owner *Node, nn *namenode.NameNode) {
	var blocks []protocol.BlockHealth
	// The walk fails only if the NameNode has stopped.
	_ = nn.FsckTree(context.Background(), fsckCaller, "/", func(f *protocol.FileHealth) error {
		for _, b := range f.Blocks {
			if b.EC == nil || !f.Open { // fsck lists the failed targets of an open block group
				blocks = append(blocks, b)
			}
		}
		return nil
	})
	in.withLock(func() {
		for _, b := range blocks {
			for _, r := range b.Replicas {
				n := findNode(in.c.DataNodes, r.Node.IP)
				if n == nil || !r.Condition.IsReadable() {
					continue
				}
				stored := storedBlockOfReplica(&b, r)
				if had := in.nodeStateLocked(n).genStamps[stored.ID]; had != 0 && had < b.GenStamp {
					in.addViolationLocked(checkFsck, "a stale replica counts: %v lists %v on %v, which "+
						"has only reached stamp %d (complete: %t)",
						owner, stored, n, had, b.Complete)
				}
			}
		}
	})
}

// isExpendable reports whether every block would survive the loss of a DataNode, together with a
// power failure of the others. A block that is being written must not be on that DataNode at all,
// because its writer may be about to get an acknowledgement.
func (in *Inspector) isExpendable(n *Node) (ok bool) {
	nn := in.lastActiveNameNode()
	txid := nn.LastTxID()
	blocks, err := listBlocks(context.Background(), nn)
	groups := nn.ParityGroups()
	if err != nil || nn.LastTxID() != txid {
		return false
	}
	// An unfinalized replica of a complete block has missed the end of its write or recovery. As in
	// HDFS, it does not count, even if it has all the bytes.
	isUnusable := func(r diskReplica) bool { return r.node == n || !r.finalized }
	in.withLock(func() {
		state := in.nodeStateLocked(n)
		ok = len(state.unchecked) == 0 && !slices.ContainsFunc(blocks, func(b namespaceBlock) bool {
			if !b.Complete || b.fileIsOpen {
				return slices.ContainsFunc(b.Replicas, func(r protocol.ReplicaHealth) bool { return r.Node.IP == n.IP }) ||
					in.hasPartOfBlockLocked(n, &b.BlockHealth)
			}
			isSafe := func(stored dfs.Block) bool { return in.hasSafeReplicaLocked(stored, isUnusable) }
			return b.Length > 0 && !isReadable(&b.BlockHealth, findParityGroup(groups, b.ID), isSafe)
		})
		for _, b := range in.open.acked { // the block may have been dropped as unproven
			ok = ok && (b.unprovenBy == 0 || len(in.readReplicasLocked(n, b.ID, currentState)) == 0)
		}
	})
	return ok
}

// hasPartOfBlockLocked reports whether a DataNode's disks have a replica of b, or of any of its
// internal blocks.
func (in *Inspector) hasPartOfBlockLocked(n *Node, b *protocol.BlockHealth) bool {
	parts := 1
	if b.EC != nil {
		parts = b.EC.Data + b.EC.Parity
	}
	for i := range parts {
		if len(in.readReplicasLocked(n, b.ID+dfs.BlockID(i), currentState)) > 0 {
			return true
		}
	}
	return false
}
