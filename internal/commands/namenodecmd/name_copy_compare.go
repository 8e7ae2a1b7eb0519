package namenodecmd

import (
	"cmp"
	"context"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/namecopy"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// This file decides how two histories of a namespace compare: where they part, and what each has
// from there on. No other code ranks them.
//
//	copy             1 ──────── 40  41 create  42 addBlock  43 close       3 changes
//	name directory   1 ──────── 40  41 start   42 start                    no change
//
// Neither the time nor the number of the last transaction says which history is worth more, because
// a NameNode that merely runs logs transactions too. So only *changes* count: the edits that change
// files or directories. A transaction that is no longer in any edit log is presumed to be one.

// comparison says what it means to exchange one history for another.
type comparison struct {
	// shared is the last transaction of both, or 0 if they belong to different clusters.
	shared dfs.TxID
	// gained and lost count the changes that only the new history has, and only the old one.
	gained, lost int64
	// rollbacks is how many more upgrades the new history has rolled back. Unless that is 0, one of
	// the two was given up on purpose, and the other fields are 0.
	rollbacks int64
}

// sign is positive if the new history is worth more than the old one, and negative if it is worth
// less.
func (c comparison) sign() int {
	return cmp.Or(cmp.Compare(c.rollbacks, 0), cmp.Compare(c.gained, c.lost))
}

// historyComparer compares histories whose edit logs it has read. Its zero value has read none.
type historyComparer struct {
	// upkeep has the transactions that are known not to be changes. A position means the same
	// transaction in every history, so one edit log can make up for what another has purged.
	upkeep map[clusterPosition]bool
}

type clusterPosition struct {
	cluster dfs.ClusterInfo
	protocol.LogPosition
}

// compare returns the effect of exchanging the history old for next.
func (h *historyComparer) compare(old, next *protocol.NameManifest) (c comparison) {
	if old.Cluster == next.Cluster {
		c.rollbacks = int64(next.TxID/protocol.RollbackTxIDJump) - int64(old.TxID/protocol.RollbackTxIDJump)
		if c.rollbacks != 0 {
			return c
		}
		c.shared = findLastSharedTxID(old, next)
	}

	c.gained, c.lost = h.countChanges(next, c.shared), h.countChanges(old, c.shared)
	return c
}

// findLastSharedTxID returns where two histories of a cluster part. A history lists only its last
// epochs, and a transaction that precedes them is not known to differ.
func findLastSharedTxID(a, b *protocol.NameManifest) dfs.TxID {
	shared := min(a.TxID, b.TxID)
	for _, start := range slices.Concat(a.Epochs, b.Epochs) {
		epochA, epochB := a.FindEpoch(start.First), b.FindEpoch(start.First)
		if epochA != epochB && epochA != 0 && epochB != 0 {
			shared = min(shared, start.First-1)
		}
	}
	return shared
}

// countChanges returns the number of a history's changes after a transaction.
func (h *historyComparer) countChanges(history *protocol.NameManifest, after dfs.TxID) int64 {
	changes := int64((history.TxID - after) % protocol.RollbackTxIDJump)
	for known := range h.upkeep {
		if known.cluster == history.Cluster && known.TxID > after && history.Includes(known.LogPosition) {
			changes--
		}
	}
	return changes
}

func (h *historyComparer) addUpkeep(cluster dfs.ClusterInfo, epoch uint64, txid dfs.TxID) {
	if h.upkeep == nil {
		h.upkeep = map[clusterPosition]bool{}
	}
	h.upkeep[clusterPosition{cluster, protocol.LogPosition{Epoch: epoch, TxID: txid}}] = true
}

// addStarts notes the first transaction of each epoch, which the NameNode logs when it starts.
func (h *historyComparer) addStarts(history *protocol.NameManifest) {
	for _, start := range history.Epochs {
		h.addUpkeep(history.Cluster, start.Epoch, start.First)
	}
}

// readCopy reads as much of a copy's edit log as is readable.
func (h *historyComparer) readCopy(ctx context.Context, found foundCopy) {
	h.addStarts(found.NameManifest)
	for _, listed := range found.Segments {
		if reader, err := namecopy.OpenSegment(ctx, found.source, found.NameManifest, listed); err == nil {
			h.readSegment(found.Cluster, reader)
		}
	}
}

// readNameDirs is like readCopy for the directories that hold a history. It reports whether they
// prove that the cluster has never stored a block.
func (h *historyComparer) readNameDirs(fs vfs.FS, dirs []string, history *protocol.NameManifest) (isUnused bool) {
	h.addStarts(history)
	for _, dir := range dirs {
		dir = path.Join(dir, "current")
		segments, _ := editlog.ListSegments(fs, dir) // a lost directory has none

		var withoutBlock dfs.TxID
		for _, segment := range segments {
			if reader, err := editlog.OpenReader(fs, dir, segment, &history.Cluster); err == nil {
				withoutBlock += h.readSegment(history.Cluster, reader)
				_ = reader.Close() // it has only read
			}
		}
		isUnused = isUnused || withoutBlock == history.TxID
	}
	return isUnused
}

// readSegment reads a segment up to its end or its first fault. It returns the number of
// transactions that allocate no block.
func (h *historyComparer) readSegment(cluster dfs.ClusterInfo, reader *editlog.Reader) (withoutBlock dfs.TxID) {
	for {
		records, err := reader.Next()
		if err != nil {
			return withoutBlock
		}

		for txid, record := range records.All() {
			edit, err := op.Decode(record)
			if err != nil {
				continue
			}
			if isUpkeep(edit) {
				h.addUpkeep(cluster, reader.Header().Epoch, txid)
			}
			if kind := edit.Kind(); kind != op.KindAddBlock && kind != op.KindCreateClosed {
				withoutBlock++
			}
		}
	}
}

// isUpkeep reports whether an edit changes no file or directory, or only completes an earlier
// change in a way that any NameNode would repeat.
func isUpkeep(edit op.Op) bool {
	switch edit := edit.(type) {
	case *op.BeginEpoch, *op.Cluster, *op.Upgrade, *op.ReserveBlocks, *op.ParityGroup:
		return true
	case *op.ReassignLease, *op.BeginRecovery, *op.NextStamp, *op.CommitSync:
		return true
	case *op.Delete:
		return edit.Reap > 0
	case *op.DirSnapshot:
		return edit.Flags&op.SnapshotPoint != 0 && edit.Action != op.SnapshotRollback
	}
	return false
}
