package simulate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
)

// fsckCaller is the superuser identity with which the Inspector queries NameNodes.
var fsckCaller = &protocol.Caller{User: User}

// listStoredBlocks returns the blocks that DataNodes store for b: b itself, or the internal blocks
// of a block group that are not empty.
func listStoredBlocks(b *protocol.BlockHealth) (blocks []dfs.Block) {
	if b.EC == nil {
		return []dfs.Block{b.Block}
	}
	for i := range b.EC.TotalUnits() {
		if internal := b.EC.InternalBlock(b.Block, i); internal.Length > 0 {
			blocks = append(blocks, internal)
		}
	}
	return blocks
}

// listParityGroupBlocks returns the data blocks of g, followed by its parity block.
func listParityGroupBlocks(g *protocol.ParityGroup) (blocks []dfs.Block) {
	for _, m := range g.Members {
		blocks = append(blocks, m.Block)
	}
	return append(blocks, g.Parity)
}

// findParityGroup returns the parity group that has the given data block or parity block, or nil.
func findParityGroup(groups []protocol.ParityGroup, id dfs.BlockID) *protocol.ParityGroup {
	for i, g := range groups {
		isBlock := func(m protocol.ParityMember) bool { return m.Block.ID == id }
		if g.Parity.ID == id || slices.ContainsFunc(g.Members, isBlock) {
			return &groups[i]
		}
	}
	return nil
}

// countFunc returns the number of elements that satisfy f.
func countFunc[E any](list []E, f func(E) bool) (n int) {
	for _, e := range list {
		if f(e) {
			n++
		}
	}
	return n
}

// isReadable reports whether b can be read or reconstructed. The callback reports whether a block
// or internal block is available. g is b's parity group, or nil.
func isReadable(b *protocol.BlockHealth, g *protocol.ParityGroup, has func(dfs.Block) bool) bool {
	switch {
	case b.EC != nil:
		return countFunc(listStoredBlocks(b), has) >= b.EC.RequiredBlocks(b.Length)
	case has(b.Block):
		return true
	}
	return g != nil && countFunc(listParityGroupBlocks(g), has) >= len(g.Members)
}

// splitIntoStoredBlocks stripes the given data over the internal data blocks of b, and returns each
// one's contents. If b is not erasure-coded, it gets all of the data.
func splitIntoStoredBlocks(b *protocol.BlockHealth, data []byte) map[dfs.BlockID][]byte {
	if b.EC == nil {
		return map[dfs.BlockID][]byte{b.ID: data}
	}
	contents := map[dfs.BlockID][]byte{}
	for i, cell := range slices.Collect(slices.Chunk(data, b.EC.CellSize)) {
		id := b.ID + dfs.BlockID(i%b.EC.Data)
		contents[id] = append(contents[id], cell...)
	}
	return contents
}

// CheckDurableData checks that a file would still begin with the given bytes if every machine lost
// power now. It also checks that each DataNode of the pipeline has synced them. Call it when an
// hsync or a close is acknowledged.
func (in *Inspector) CheckDurableData(path string, data []byte) {
	nn := in.lastActiveNameNode()
	var blocks []protocol.BlockHealth
	err := nn.FsckTree(context.Background(), fsckCaller, path, func(f *protocol.FileHealth) error {
		blocks = f.Blocks
		return nil
	})
	groups := nn.ParityGroups()
	in.withLock(func() {
		in.counts[checkDurableData]++
		rest := data
		for _, b := range blocks {
			if len(rest) == 0 {
				break
			}
			// The NameNode may not know the length of the last block, which may also have grown.
			if !b.Complete || b.Length > int64(len(rest)) && b.EC == nil {
				b.Length = int64(len(rest))
			}
			part := rest[:min(b.Length, int64(len(rest)))]
			in.checkDurableBlockLocked(path, &b, findParityGroup(groups, b.ID), part)
			rest = rest[len(part):]
		}
		if len(rest) > 0 {
			in.addViolationLocked(checkDurableData, "%s: the last %d of %d acknowledged bytes are in no "+
				"block (fsck error: %v)", path, len(rest), len(data), err)
		}
	})
}

// checkDurableBlockLocked checks that one block of a file durably holds the acknowledged data.
func (in *Inspector) checkDurableBlockLocked(
	path string, b *protocol.BlockHealth, g *protocol.ParityGroup, data []byte,
) {
	if !b.Complete {
		in.synced[b.ID] = b.Block
	}
	contents := splitIntoStoredBlocks(b, data)
	holds := func(n *Node, stored dfs.Block, state diskState) bool {
		return slices.ContainsFunc(in.readReplicasLocked(n, stored.ID, state),
			func(r diskReplica) bool {
				return r.hasAllBytesOf(stored) && r.hasPrefix(stored, contents[stored.ID])
			})
	}
	// The DataNodes that the NameNode lists are the likeliest to have the data.
	var nodes []*Node
	for _, r := range b.Replicas {
		n := findNode(in.c.DataNodes, r.Node.IP)
		if n == nil || !r.Condition.IsReadable() {
			continue
		}
		nodes = append(nodes, n)
		stored := storedBlockOfReplica(b, r)
		// If a fault destroys an open replica's last checksum, the unsynced .tail file still has it.
		isExcused := !b.Complete && in.nodeStateLocked(n).damaged
		if !holds(n, stored, durableState) && in.hasUnsyncedReplicaLocked(n, stored) && !isExcused {
			in.addViolationLocked(checkDurableData, "%s was acknowledged, but %s has not synced the %d "+
				"bytes of %v", path, n.Name, stored.Length, stored)
		}
	}
	nodes = append(nodes, in.c.DataNodes...)
	isDurable := func(stored dfs.Block) bool {
		return slices.ContainsFunc(nodes, func(n *Node) bool {
			return holds(n, stored, durableState)
		})
	}
	if !isReadable(b, g, isDurable) {
		in.addViolationLocked(checkDurableData, "%s was acknowledged, but a power failure would lose "+
			"the %d bytes of %v: %s", path, len(data), b.Block, in.describeReplicasLocked(b, durableState))
	}
}

// storedBlockOfReplica returns the block or internal block of which r is a replica.
func storedBlockOfReplica(b *protocol.BlockHealth, r protocol.ReplicaHealth) dfs.Block {
	if b.EC != nil {
		return b.EC.InternalBlock(b.Block, r.Index)
	}
	return b.Block
}

// hasUnsyncedReplicaLocked reports whether a DataNode has the bytes of b, but would not have them
// after a power failure. It returns false for a replica that a fault has destroyed.
func (in *Inspector) hasUnsyncedReplicaLocked(n *Node, b dfs.Block) bool {
	covers := func(r diskReplica) bool { return r.hasAllBytesOf(b) }
	hasLostRecord := func(d *Disk) bool { return d.hasLostLogRecord(b.ID) }
	if b.Length == 0 || slices.ContainsFunc(n.Disks, hasLostRecord) {
		return false
	}
	if !in.hasArrays() {
		// Read the current contents before the durable ones, because a sync may be in progress.
		return slices.ContainsFunc(in.readReplicasLocked(n, b.ID, currentState), covers) &&
			!slices.ContainsFunc(in.readReplicasLocked(n, b.ID, durableState), covers)
	}
	// A RAID-5 array buffers unsynced data in memory, so ask the DataNode. Skip nodes with injected
	// corruption, which the DataNode may not have detected.
	dn := openedDataNode(n)
	if dn == nil || in.nodeStateLocked(n).damaged {
		return false
	}
	visible, _ := dn.VisibleLength(in.cluster.PoolID, b)
	return visible >= b.Length &&
		!slices.ContainsFunc(in.readReplicasLocked(n, b.ID, durableState), covers)
}

// describeReplicasLocked formats the replicas of a block or block group for error messages.
func (in *Inspector) describeReplicasLocked(b *protocol.BlockHealth, state diskState) string {
	var parts []string
	for _, stored := range listStoredBlocks(b) {
		replicas := in.readAllReplicasLocked(in.c.DataNodes, stored.ID, state)
		parts = append(parts, fmt.Sprintf("%v: %s", stored.ID, describeDiskReplicas(replicas)))
	}
	return strings.Join(parts, "; ")
}

func describeDiskReplicas(replicas []diskReplica) string {
	parts := make([]string, len(replicas))
	for i, r := range replicas {
		parts[i] = r.String()
	}
	return "[" + strings.Join(parts, "; ") + "]"
}

// checkNewReplicas checks that a DataNode's newly finalized replicas are durable once the NameNode
// lists them as live. It is called when a NameNode responds to the DataNode.
//
// Finalization cannot be observed inside a RAID-5 array, so CheckDurableData and auditFsck check
// the replicas there.
func (in *Inspector) checkNewReplicas(n *Node) {
	var ids []dfs.BlockID
	in.withLock(func() { ids = slices.Sorted(maps.Keys(in.nodeStateLocked(n).unchecked)) })
	for _, id := range ids {
		b, path, err := in.lastActiveNameNode().FsckBlock(fsckCaller, id)
		var mayHaveFailed bool
		in.withLock(func() { mayHaveFailed = in.mayBeFailedTargetLocked(n, &b) })
		if b.Complete && mayHaveFailed && isFileOpen(in.lastActiveNameNode(), path) {
			continue // fsck may still list failed targets; see auditFsck
		}
		in.withLock(func() {
			i := slices.IndexFunc(b.Replicas, func(r protocol.ReplicaHealth) bool {
				return r.Node.IP == n.IP && r.Index == id.Index() && r.Condition.IsReadable()
			})
			if err != nil || b.Complete && i >= 0 {
				delete(in.nodeStateLocked(n).unchecked, id)
			}
			if b.Complete && i >= 0 {
				in.checkDurableReplicaLocked(n, storedBlockOfReplica(&b, b.Replicas[i]))
			}
		})
	}
}

// mayBeFailedTargetLocked reports whether the writer of b may have gone on without n's replica, and
// yet left n in the pipeline. The writer of a block group does that, and so does colinmarc/hdfs.
func (in *Inspector) mayBeFailedTargetLocked(n *Node, b *protocol.BlockHealth) bool {
	isUnfinalized := func(r diskReplica) bool { return !r.finalized }
	return b.EC != nil || slices.ContainsFunc(in.readReplicasLocked(n, b.ID, currentState), isUnfinalized)
}

// isFileOpen reports whether a file exists and is under construction.
func isFileOpen(nn *namenode.NameNode, path string) (open bool) {
	err := nn.FsckTree(context.Background(), fsckCaller, path, func(f *protocol.FileHealth) error {
		open = f.Open
		return nil
	})
	return err == nil && open
}

// checkDurableReplicaLocked records a violation if a power failure would lose n's replica of b.
func (in *Inspector) checkDurableReplicaLocked(n *Node, b dfs.Block) {
	in.counts[checkDurableReplica]++
	if in.hasUnsyncedReplicaLocked(n, b) && !slices.Contains(in.nodeStateLocked(n).arrayDeletions, b.ID) {
		in.addViolationLocked(checkDurableReplica, "the NameNode counts %v on %s, but a power failure "+
			"would leave %s of %s", b, n.Name,
			describeDiskReplicas(in.readReplicasLocked(n, b.ID, durableState)),
			describeDiskReplicas(in.readReplicasLocked(n, b.ID, currentState)))
	}
}

// checkFileRemoval records a violation if op deletes or quarantines a replica that is still needed.
func (in *Inspector) checkFileRemoval(d *Disk, op faultfs.Op) {
	isQuarantine := op.Kind == faultfs.Rename && strings.Contains(op.To, "/aside/")
	if op.Kind != faultfs.Remove && !isQuarantine {
		return
	}
	file, ok := parseReplicaPath(op.Name)
	if !ok {
		return
	}
	in.checkDeletion(d.Node, file.id, isQuarantine, func(r diskReplica) bool {
		return r.dataFile == op.Name || r.metaFile == op.Name
	})
	in.withLock(func() { in.nodeStateLocked(d.Node).deleting[op.Name] = true })
}

// checkCommand runs before a DataNode executes cmd, and checks that its fencing epoch is durable.
// On RAID-5 arrays, whose file removals cannot be observed, it also checks that deletions are safe.
func (in *Inspector) checkCommand(n *Node, epoch uint64, cmd protocol.Command) {
	in.withLock(func() {
		if cmd.Kind == protocol.CmdRecover && cmd.Stripe == nil && len(cmd.Sources) > 0 {
			in.copies[cmd.Block] = true
		}

		// A truncate removes acknowledged bytes.
		isTruncate := cmd.Kind == protocol.CmdRecover && cmd.NewLength >= 0
		if b := in.open.acked[cmd.Block.ID]; b != nil && isTruncate {
			b.Length = min(b.Length, cmd.NewLength)
		}
		if b, ok := in.synced[cmd.Block.ID]; ok && isTruncate {
			b.Length = min(b.Length, cmd.NewLength)
			in.synced[b.ID] = b
		}

		state := in.nodeStateLocked(n)
		if cmd.Kind == protocol.CmdInvalidate {
			for _, b := range cmd.Blocks {
				if n.hasArray {
					state.arrayDeletions = append(state.arrayDeletions, b.ID)
				} else {
					in.recordDeletionLocked(n, epoch, b)
				}
			}
		}

		// A volume that has failed at the start, even for lack of space, may be the only one with
		// the epoch.
		hadDiskError := len(state.failedDisks) > 0 || n.currentIncarnation().hadDiskError.Load()
		switch {
		case epoch > state.epoch:
			state.epoch = epoch
			in.checkDurableEpochLocked(n)
		case cmd.Kind == protocol.CmdNone && !hadDiskError:
			in.addViolationLocked(checkEpoch, "%v had forgotten epoch %s", n, protocol.FormatEpoch(state.epoch))
		}
	})
	if cmd.Kind != protocol.CmdInvalidate || !in.hasArrays() {
		return
	}
	for _, b := range cmd.Blocks {
		in.checkDeletion(n, b.ID, false, func(r diskReplica) bool { return r.genStamp <= b.GenStamp })
	}
}

// checkDurableEpochLocked checks that a DataNode's highest epoch would survive a power failure.
func (in *Inspector) checkDurableEpochLocked(n *Node) {
	state := in.nodeStateLocked(n)
	if state.hasLostState || state.epoch == 0 {
		return
	}
	in.counts[checkEpoch]++
	var durable uint64
	for _, v := range in.volumeViewsLocked(n, durableState) {
		durable = max(durable, v.readEpoch())
	}
	if durable < state.epoch {
		in.addViolationLocked(checkEpoch, "%s has accepted epoch %s, but would have %s after a power "+
			"failure", n.Name, protocol.FormatEpoch(state.epoch), protocol.FormatEpoch(durable))
	}
}

// checkDeletion records a violation if deleting replicas would leave a block without enough durable
// data to be read. isDeleted selects which of n's replicas of the given block are being deleted.
func (in *Inspector) checkDeletion(n *Node, id dfs.BlockID, isQuarantine bool, isDeleted func(diskReplica) bool) {
	nn := in.lastActiveNameNode()
	g := findParityGroup(nn.ParityGroups(), id)
	var affected []protocol.BlockHealth
	if g != nil {
		for _, m := range g.Members {
			if !m.Departed {
				affected = append(affected, protocol.BlockHealth{Block: m.Block, Complete: true})
			}
		}
	} else if b, path, err := nn.FsckBlock(fsckCaller, id); err == nil && path != "" {
		affected = append(affected, b)
	}
	isGone := func(r diskReplica) bool { return r.node == n && r.id == id && isDeleted(r) }
	in.withLock(func() {
		for _, b := range affected {
			in.checkProtectionLocked(&b, g, isGone)
			in.checkRackToleranceLocked(&b, g, id, isGone)
			for _, r := range in.readReplicasLocked(n, id, currentState) {
				if isGone(r) {
					in.checkNoCorruptReplicaCountsLocked(&b, r)
				}
			}
			if synced := in.synced[b.ID]; !b.Complete && synced.GenStamp == b.GenStamp {
				b.Length = max(b.Length, synced.Length)
			}
			// A rollback reopens a block that an unproven recovery has shortened. Its longer replica may
			// still go to the quarantine, and checkUnprovenBlocks requires fsck to show it there.
			if acked := in.open.acked[b.ID]; isQuarantine && acked != nil && b.GenStamp < acked.unprovenBy {
				b.Length = min(b.Length, max(acked.unprovenLength, 0))
			}
			if b.Length == 0 || !b.Complete && in.copies[b.Block] { // the original still has the bytes
				continue
			}
			in.counts[checkDeletion]++
			before := func(stored dfs.Block) bool { return in.hasSafeReplicaLocked(stored, nil) }
			after := func(stored dfs.Block) bool { return in.hasSafeReplicaLocked(stored, isGone) }
			if !isReadable(&b, g, after) && isReadable(&b, g, before) {
				in.addViolationLocked(checkDeletion, "%s deletes %v, without which %v is unreadable: %s",
					n.Name, id, b.Block, in.describeReplicasLocked(&b, currentState))
			}
		}
	})
}

// hasSafeReplicaLocked reports whether b has a good replica that is durable and not being deleted.
// If ignore is not nil, the replicas for which it returns true do not count.
func (in *Inspector) hasSafeReplicaLocked(b dfs.Block, ignore func(diskReplica) bool) bool {
	for _, n := range in.c.DataNodes {
		deleting := in.nodeStateLocked(n).deleting
		remains := func(r diskReplica) bool {
			return r.hasAllBytesOf(b) && !deleting[r.dataFile] && !deleting[r.metaFile] &&
				(ignore == nil || !ignore(r))
		}
		if slices.ContainsFunc(in.readReplicasLocked(n, b.ID, currentState), remains) &&
			!in.hasUnsyncedReplicaLocked(n, b) {
			return true
		}
	}
	return false
}

// maxFsckLag is how long fsck may list a replica as live after its DataNode has died, or has found
// it missing, stale or corrupt. It allows for the stale interval, a restart with its block report,
// and a slow disk or network. Undetected corruption is allowed two more scrub periods.
const maxFsckLag = 45 * time.Second

// miscountedReplica is a missing or corrupt replica that a NameNode counts as live.
type miscountedReplica struct {
	nameNode    *namenode.NameNode
	node        *Node
	block       dfs.Block
	down, stale bool // how fsck shows the DataNode
	noticed     bool // whether the DataNode is dead or knows that the replica is bad
}

// auditFsck checks that the replicas that fsck lists as live are intact on the DataNodes' disks.
func (in *Inspector) auditFsck() {
	nn := in.lastActiveNameNode()
	isActive := nn == in.c.NameNode()
	blocks, err := listBlocks(context.Background(), nn)
	groups := nn.ParityGroups()
	isGone := func(diskReplica) bool { return false }
	in.withLock(func() {
		previous := in.miscounts
		in.miscounts = map[miscountedReplica]time.Time{}
		if !isActive || err != nil { // a snapshot may have been deleted during the walk
			return
		}
		for _, b := range blocks {
			if b.path != "" {
				in.checkProtectionLocked(&b.BlockHealth, findParityGroup(groups, b.ID), isGone)
				in.checkDecommissionedLocked(&b)
			}
			for _, r := range b.Replicas {
				n := findNode(in.c.DataNodes, r.Node.IP)
				stored := storedBlockOfReplica(&b.BlockHealth, r)
				if n != nil && !r.Condition.IsReadable() {
					in.recordCorruptReplicaLocked(n, stored)
				}
				if n == nil || !b.Complete || !r.Condition.IsReadable() {
					continue
				}
				isStale := r.Condition == protocol.ReplicaStaleNode
				in.auditReplicaLocked(miscountedReplica{nameNode: nn, node: n, block: stored, down: r.NodeDown, stale: isStale}, previous)
				// For a committed block, fsck lists all targets, including failed ones that never
				// finalize their replicas.
				if !b.fileIsOpen || !in.mayBeFailedTargetLocked(n, &b.BlockHealth) {
					in.checkDurableReplicaLocked(n, stored)
				}
			}
		}
	})
}

// auditReplicaLocked records a violation if fsck has listed a bad replica as live for too long. The
// map holds the time at which earlier audits first found each such replica.
func (in *Inspector) auditReplicaLocked(m miscountedReplica, firstSeen map[miscountedReplica]time.Time) {
	in.counts[checkFsck]++
	replicas := in.readReplicasLocked(m.node, m.block.ID, currentState)
	isGood := func(r diskReplica) bool { return r.matches(m.block) && !r.marked }
	isMarked := func(r diskReplica) bool { return r.marked }
	if m.node.IsAlive() && slices.ContainsFunc(replicas, isGood) {
		return
	}
	m.noticed = !m.node.IsAlive() || in.isUnknownToDataNode(m.node, m.block) ||
		slices.ContainsFunc(replicas, isMarked)
	bound := maxFsckLag
	if m.down { // as in HDFS, its replicas count until it is dead
		bound += in.c.cfg.chooseTimer(0, defaultDeadInterval)
	}
	if !m.noticed {
		if in.c.cfg.ScrubPeriod == 0 {
			return
		}
		bound += 2 * in.c.cfg.ScrubPeriod
	}
	since, ok := firstSeen[m]
	if !ok {
		since = time.Now()
	}
	in.miscounts[m] = since
	if time.Since(since) > bound {
		in.addViolationLocked(checkFsck, "fsck has counted %v on %s for more than %v (alive: %t): %s",
			m.block, m.node.Name, bound, m.node.IsAlive(), describeDiskReplicas(replicas))
	}
}

// namespaceBlock is a block of a file or of a parity group.
type namespaceBlock struct {
	protocol.BlockHealth
	path string // path of the block's file; "" if only a parity group refers to the block
	file dfs.InodeID
	// replication is the number of replicas required while the block is in no parity group.
	replication int
	// appendReplication is the file's replication factor if this is a last block that waits for
	// appends instead of a parity group. It keeps the replicas that Hadoop's client has added.
	appendReplication int
	// onlyInSnapshot is set if only snapshots refer to the block. Its replication factor may then
	// be higher than fsck shows, if it was raised after the snapshot.
	onlyInSnapshot bool
	fileIsOpen     bool
}

// listBlocks returns the blocks of all files, snapshots and parity groups.
func listBlocks(ctx context.Context, nn *namenode.NameNode) ([]namespaceBlock, error) {
	roots, err := listSnapshotRoots(nn)
	if err != nil {
		return nil, err
	}
	var blocks []namespaceBlock
	index := map[dfs.BlockID]int{}
	highest := map[dfs.InodeID]int{}       // each file's highest replication factor in any snapshot
	highestFactor := map[dfs.InodeID]int{} // as it was set, even if the file has parity
	add := func(b namespaceBlock) {
		if i, ok := index[b.ID]; ok {
			blocks[i].replication = max(blocks[i].replication, b.replication)
			return
		}
		index[b.ID] = len(blocks)
		blocks = append(blocks, b)
	}
	for _, root := range append([]string{"/"}, roots...) {
		err := nn.FsckTree(ctx, fsckCaller, root, func(f *protocol.FileHealth) error {
			replication := int(f.Replication)
			if policy, _ := dfs.PolicyByID(f.StoragePolicy); policy.ParityGroupSize() > 0 {
				replication = 2
			}
			file := f.ID.WithoutSnapshot()
			highest[file] = max(highest[file], replication)
			highestFactor[file] = max(highestFactor[file], int(f.Replication))
			for _, b := range f.Blocks {
				if root != "/" { // a snapshot may see an older version of the block
					b, _, _ = nn.FsckBlock(fsckCaller, b.ID)
				}
				add(namespaceBlock{
					BlockHealth: b, path: f.Path, file: file, replication: replication,
					onlyInSnapshot: root != "/", fileIsOpen: f.Open,
				})
			}
			if n := len(f.Blocks); root == "/" && n > 0 && f.Length%f.BlockSize > f.Blocks[n-1].Length {
				blocks[index[f.Blocks[n-1].ID]].appendReplication = int(f.Replication)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	// As in HDFS, a snapshot's replication factor also applies to blocks that were added later.
	for i, b := range blocks {
		if !b.onlyInSnapshot {
			blocks[i].replication = max(b.replication, highest[b.file])
		}
		if b.appendReplication > 0 {
			blocks[i].appendReplication = highestFactor[b.file]
		}
	}
	for _, g := range nn.ParityGroups() {
		for _, block := range listParityGroupBlocks(&g) {
			if _, ok := index[block.ID]; ok {
				continue
			}
			if b, _, err := nn.FsckBlock(fsckCaller, block.ID); err == nil {
				add(namespaceBlock{BlockHealth: b})
			}
		}
	}
	return blocks, nil
}

// listSnapshotRoots returns the paths of all snapshots.
func listSnapshotRoots(nn *namenode.NameNode) (roots []string, err error) {
	dirs, err := nn.SnapshottableDirs(fsckCaller)
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		snapshots, err := nn.SnapshotListing(fsckCaller, dir.Path())
		if err != nil {
			return nil, err
		}
		for _, s := range snapshots {
			roots = append(roots, dir.Path()+"/.snapshot/"+s.Status.Name)
		}
	}
	return roots, nil
}
