package simulate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/lab/workload"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// Acknowledged bytes of an open block may be missing from their file in two cases only:
//
//   - Faults have destroyed every copy of bytes that were flushed, but not synced. The inspector
//     decides that by reading the disks just before and just after each destructive fault.
//   - Lease recovery has closed the file without a stale DataNode. fsck must then report the length
//     as unproven, and the longer replica once it is back. Synced bytes may be among the missing ones
//     only if a fault has destroyed synced data, without which the operator forces no recovery.

// ackedBlock is the acknowledged part of a file's last block.
type ackedBlock struct {
	dfs.Block       // Length is reduced when faults destroy every copy
	offset    int64 // of the block in its file
	began     time.Time
	// waivers belong to all flushes of the block, because a rollback may return to an earlier one.
	waivers []*workload.Waiver
	holders []*Node // the DataNodes with arrays that had the block
	// wasIntact is set while the effect of a fault is unknown, if a copy existed before it.
	wasIntact bool
	// mayBeDamaged is set if a fault may have destroyed synced bytes of one of the block's replicas.
	mayBeDamaged bool
	// unprovenBy is the ID of the last recovery that has left the length unproven, or 0.
	unprovenBy dfs.GenStamp
	// unprovenLength is the length that this recovery chose. A snapshot may show less.
	unprovenLength int64
	// extendsUnproven is set if the bytes were appended after such a recovery.
	extendsUnproven bool
}

// followsUnprovenRecovery reports whether the bytes were appended after the last unproven recovery
// of the block. That recovery cannot have lost them, and the oracle checks them like any others.
func (b *ackedBlock) followsUnprovenRecovery() bool {
	return b.GenStamp > b.unprovenBy && (b.unprovenBy != 0 || b.extendsUnproven)
}

// openBlockHistory is what the inspector knows about the acknowledged bytes of open blocks.
type openBlockHistory struct {
	acked    map[dfs.BlockID]*ackedBlock
	lastLoss map[*Node]time.Time // when each DataNode last lost its unsynced writes
	hasFault atomic.Bool         // a destructive fault has begun since measureLosses last ran
	// unproven lists the blocks whose length a recovery has ever left unproven.
	unproven []dfs.BlockID
}

// TrackOpenFile begins to watch the bytes of an hflush or hsync. Call it when they are
// acknowledged. It records a violation if fewer than minCopies DataNodes have them.
func (in *Inspector) TrackOpenFile(ack workload.Ack, minCopies int) {
	b := &ackedBlock{began: ack.Began, waivers: []*workload.Waiver{ack.Waiver}}
	// If the file has gone, the oracle does not need the waiver.
	_ = in.lastActiveNameNode().FsckTree(context.Background(), fsckCaller, ack.Path, func(f *protocol.FileHealth) error {
		for _, h := range f.Blocks {
			if h.Offset < int64(len(ack.Data)) {
				b.Block, b.offset = h.Block, h.Offset
				b.extendsUnproven = slices.ContainsFunc(f.Unproven, func(u protocol.UnprovenBlock) bool { return u.ID == h.ID })
			}
		}
		return nil
	})
	if b.ID == 0 {
		return
	}
	b.Length = int64(len(ack.Data)) - b.offset
	in.withLock(func() {
		for _, n := range in.c.DataNodes {
			if in.mayBufferBytesLocked(n, b.Block) {
				b.holders = append(b.holders, n)
			}
			b.mayBeDamaged = b.mayBeDamaged || in.nodeStateLocked(n).damaged
		}
		if earlier := in.open.acked[b.ID]; earlier != nil {
			b.waivers = append(earlier.waivers, ack.Waiver)
			b.mayBeDamaged = b.mayBeDamaged || earlier.mayBeDamaged
			b.extendsUnproven = b.extendsUnproven || earlier.extendsUnproven
		}
		// The NameNode may have accepted the length while the longer replica's volume was away.
		b.extendsUnproven = b.extendsUnproven || slices.Contains(in.open.unproven, b.ID)
		in.open.acked[b.ID] = b
		copies := countFunc(in.c.DataNodes, func(n *Node) bool {
			covers := func(r diskReplica) bool { return r.hasAllBytesOf(b.Block) }
			isUnobservable := slices.Contains(b.holders, n) && in.mayLackSpoolsLocked(n)
			return minCopies == 0 || isUnobservable || in.hasLostWritesLocked(n, b) ||
				slices.ContainsFunc(in.readFlushedReplicasLocked(n, b.ID), covers)
		})
		if copies < minCopies {
			in.addViolationLocked(checkProtection, "%s was acknowledged with %d copies of the open %v",
				ack.Path, copies, b.Block)
		}
		// A fault may have struck while the acknowledgement was on its way.
		if slices.ContainsFunc(in.c.DataNodes, func(n *Node) bool { return in.hasLostWritesLocked(n, b) }) {
			in.waiveDestroyedBytesLocked(b)
		}
	})
}

// mayBufferBytesLocked reports whether n has an array that may hold the flushed bytes of b in memory.
func (in *Inspector) mayBufferBytesLocked(n *Node, b dfs.Block) bool {
	if !n.hasArray || openedDataNode(n) == nil || in.isUnknownToDataNode(n, b) {
		return false
	}

	// An append durably reopens the replicas that it reaches. Some clients leave others out, which
	// keep the block's generation stamp.
	wasLeftOut := func(r diskReplica) bool { return r.finalized && !r.corrupt && int64(len(r.data)) < b.Length }
	return !slices.ContainsFunc(in.readReplicasLocked(n, b.ID, currentState), wasLeftOut)
}

// CheckAckedReplicas checks that the bytes of a flush, sync or close are on every DataNode that the
// NameNode counts for them, which for an open block is its pipeline. The file must be replicated,
// and no fault may have destroyed synced data.
func (in *Inspector) CheckAckedReplicas(ack workload.Ack) {
	var blocks []protocol.BlockHealth
	// The oracle reports a file that has gone.
	_ = in.lastActiveNameNode().FsckTree(context.Background(), fsckCaller, ack.Path, func(f *protocol.FileHealth) error {
		blocks = f.Blocks
		return nil
	})
	in.withLock(func() {
		for _, b := range blocks {
			data := ack.Data[min(b.Offset, int64(len(ack.Data))):]
			if !b.Complete || b.Length > int64(len(data)) {
				b.Length = int64(len(data))
			}
			holds := func(r diskReplica) bool { return r.hasAllBytesOf(b.Block) && r.hasPrefix(b.Block, data[:b.Length]) }
			for _, r := range b.Replicas {
				n := findNode(in.c.DataNodes, r.Node.IP)
				// Flushed bytes may be only in an array's buffer, or lost while the acknowledgment travels.
				isUnobservable := !ack.Durable && (in.mayLackSpoolsLocked(n) || !in.open.lastLoss[n].Before(ack.Began))
				if b.Length == 0 || !r.Condition.IsLive() || isUnobservable {
					continue
				}
				in.counts[checkAckedReplicas]++
				if !slices.ContainsFunc(in.readFlushedReplicasLocked(n, b.ID), holds) {
					in.addViolationLocked(checkAckedReplicas, "%s was acknowledged, but %v lacks the %d bytes of %v: %s",
						ack.Path, n, b.Length, b.Block, in.describeReplicasLocked(&b, currentState))
				}
			}
		}
	})
}

func (in *Inspector) hasLostWritesLocked(n *Node, b *ackedBlock) bool {
	return !in.open.lastLoss[n].Before(b.began)
}

// measureSurvivingBytesLocked returns how many of b's acknowledged bytes the best copy has.
func (in *Inspector) measureSurvivingBytesLocked(b *ackedBlock) (length int64) {
	for _, n := range in.c.DataNodes {
		state := currentState
		if in.hasLostWritesLocked(n, b) {
			state = durableState // after a failed sync, the page cache is no copy
		} else if slices.Contains(b.holders, n) {
			return b.Length // an array's unsynced writes are in the DataNode's memory, and in a spool
		}

		replicas := in.readReplicasLocked(n, b.ID, state)
		if b.unprovenBy != 0 { // a copy of the shortened block may have displaced the longer replica
			for _, v := range in.volumeViewsLocked(n, state) {
				replicas = append(replicas, v.readQuarantinedReplicas(b.ID)...)
			}
		}
		for _, r := range replicas {
			has := int64(len(r.data))
			if b.unprovenBy > b.GenStamp && r.genStamp >= b.unprovenBy {
				has = min(has, b.unprovenLength) // the rest is from a later append
			}
			if r.genStamp >= b.GenStamp {
				length = max(length, has)
			}
		}
		if length >= b.Length {
			return b.Length
		}
	}
	return length
}

func (in *Inspector) waiveDestroyedBytesLocked(b *ackedBlock) {
	in.counts[checkFlushedData]++
	b.Length = in.measureSurvivingBytesLocked(b)
	for _, w := range b.waivers {
		w.WaiveFlushed(int(b.offset + b.Length))
	}
}

// recordDestructiveFault notes which open blocks are intact before a fault destroys data on n.
func (in *Inspector) recordDestructiveFault(n *Node, losesUnsyncedWrites bool) {
	in.withLock(func() {
		for _, b := range in.listAckedBlocksLocked() {
			b.wasIntact = b.wasIntact || in.measureSurvivingBytesLocked(b) == b.Length
		}
		if losesUnsyncedWrites {
			in.open.lastLoss[n] = time.Now()
		}
		in.open.hasFault.Store(true)
	})
}

// recordDamageOfOpenBlocks is called before a fault destroys synced data on n.
func (in *Inspector) recordDamageOfOpenBlocks(n *Node) {
	in.recordDestructiveFault(n, n.hasArray)
	in.withLock(func() {
		for _, b := range in.open.acked {
			b.mayBeDamaged = b.mayBeDamaged || !in.c.isNameNode(n)
		}
	})
}

// recordArrayCrash counts the end of a process as a loss of unsynced writes only if its array may
// lack a spool.
func (in *Inspector) recordArrayCrash(n *Node) {
	mayLoseWrites := false
	in.withLock(func() { mayLoseWrites = in.mayLackSpoolsLocked(n) })
	if mayLoseWrites {
		in.recordDestructiveFault(n, true)
	}
}

// measureLosses waives the bytes that the latest faults have destroyed. It runs before every disk
// operation and message, so that no server can have destroyed them instead.
func (in *Inspector) measureLosses() {
	if !in.open.hasFault.Swap(false) {
		return
	}
	in.withLock(func() {
		for _, b := range in.listAckedBlocksLocked() {
			if b.wasIntact {
				b.wasIntact = false
				in.waiveDestroyedBytesLocked(b)
			}
		}
	})
}

func (in *Inspector) listAckedBlocksLocked() (list []*ackedBlock) {
	for _, id := range slices.Sorted(maps.Keys(in.open.acked)) {
		list = append(list, in.open.acked[id])
	}
	return list
}

// recordRecoveryResult waives the bytes that an unproven recovery may leave out.
func (in *Inspector) recordRecoveryResult(req *control.CommitSyncRequest) {
	in.withLock(func() {
		b := in.open.acked[req.Block.ID]
		if b != nil && req.NewLength < b.Length {
			in.c.log.Info("PLAN: a recovery shortens a block", "block", b.Block, "acknowledged", b.Length, "length", req.NewLength,
				"replicas", describeDiskReplicas(in.readAllReplicasLocked(in.c.DataNodes, b.ID, currentState)))
		}
		if req.Unproven {
			in.open.unproven = append(in.open.unproven, req.Block.ID)
		}
		// After a rollback, another recovery may find only the copies of what the first has left.
		isRepeated := b != nil && req.Block.GenStamp < b.unprovenBy && req.NewLength == b.unprovenLength
		if b != nil && (req.Unproven || isRepeated) {
			b.unprovenBy, b.unprovenLength = req.NewStamp, req.NewLength
			for _, w := range b.waivers {
				length := int(b.offset + max(req.NewLength, 0))
				w.WaiveFlushed(length)
				if b.mayBeDamaged {
					w.WaiveAll(length)
				}
			}
		}
	})
}

// walkFiles calls fn for every file, including those in snapshots.
func walkFiles(ctx context.Context, nn *namenode.NameNode, fn func(*protocol.FileHealth)) error {
	roots, err := listSnapshotRoots(nn)
	for _, root := range append([]string{"/"}, roots...) {
		if err == nil {
			err = nn.FsckTree(ctx, fsckCaller, root, func(f *protocol.FileHealth) error {
				fn(f)
				return nil
			})
		}
	}
	return err
}

// checkUnprovenBlocks returns the unproven blocks of f for which fsck shows every acknowledged byte
// that still exists. It records a violation if fsck conceals that a recovery has left some out.
func (in *Inspector) checkUnprovenBlocks(f *protocol.FileHealth) (settled []dfs.BlockID) {
	in.withLock(func() {
		for _, u := range f.Unproven {
			length := u.Length
			if len(u.Longer) > 0 {
				length = u.Longer[0].Length
			}
			b := in.open.acked[u.ID]
			if b == nil || length >= b.Length || b.followsUnprovenRecovery() {
				delete(in.open.acked, u.ID)
				settled = append(settled, u.ID)
			}
		}
		for _, h := range f.Blocks {
			isReported := slices.ContainsFunc(f.Unproven, func(u protocol.UnprovenBlock) bool { return u.ID == h.ID })
			if b := in.open.acked[h.ID]; b != nil && b.unprovenBy == h.GenStamp && b.unprovenLength < b.Length && !isReported {
				in.addViolationLocked(checkFlushedData, "%s: fsck does not show %v as unproven", f.Path, h.Block)
			}
		}
	})
	return settled
}

// haveAllLostDisks reports whether faults have destroyed or replaced a disk of each DataNode in a
// list of addresses from fsck. An array loses nothing with its first disk.
func (in *Inspector) haveAllLostDisks(addrs string) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	for addr := range strings.SplitSeq(addrs, ", ") {
		ip, _, _ := strings.Cut(addr, ":")
		n := findNode(in.c.DataNodes, ip)
		if n == nil {
			return false
		}
		if lost := in.nodeStateLocked(n).lostDisks; lost == 0 || lost == 1 && n.hasArray {
			return false
		}
	}
	return true
}

// describeUnprovenBlock compares what fsck shows of an unproven block with the disks.
func (in *Inspector) describeUnprovenBlock(path string, u protocol.UnprovenBlock) string {
	in.mu.Lock()
	defer in.mu.Unlock()
	var acked int64
	if b := in.open.acked[u.ID]; b != nil {
		acked = b.Length
	}
	return fmt.Sprintf("%s: %v is unproven, with %d of %d acknowledged bytes and %d longer replicas: %s",
		path, u.ID, u.Length, acked, len(u.Longer),
		describeDiskReplicas(in.readAllReplicasLocked(in.c.DataNodes, u.ID, currentState)))
}
