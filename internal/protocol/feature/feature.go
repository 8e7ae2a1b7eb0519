// Package feature defines feature levels, which let two releases run in one cluster.
//
// A cluster has one level, stored in its namespace. A server writes and sends only what that level
// includes, even if its software supports more, so the previous release can still read everything.
// The level rises when a rolling upgrade is finalized, and never falls.
//
// docs/contributing/feature-levels.md explains how to add a level.
package feature

import (
	"fmt"

	"redoubt/dfs"
)

// Level identifies a set of disk formats and messages. Each level includes all lower ones.
type Level uint32

const (
	// OldestReadable is the lowest level of an fsimage that can be loaded. A cluster at Base or
	// above may still have such an image, followed by the edit that has raised the level.
	OldestReadable Level = 3
	// WriteAheadLogs adds the write-ahead log of a volume, whose VERSION file names this level.
	WriteAheadLogs Level = 3

	// Base is the lowest level at which a cluster can run: that of release 0.5.0.
	Base Level = 5

	// The next four features change what an edit does. Every running cluster has them, but an edit
	// from before its upgrade must be replayed without them.

	// ClosedLengths adds the length at which an append has reopened a block, and lets lease
	// recovery shorten a block in snapshots.
	ClosedLengths Level = 5
	// RetainedPolicies makes a rename keep the storage policy if the destination has another
	// redundancy scheme.
	RetainedPolicies Level = 5
	// SealedBlocks adds the blocks that must not grow while they are in the history window.
	SealedBlocks Level = 5
	// RollbackRecoveries makes the lease recovery after an upgrade's rollback keep longer replicas.
	RollbackRecoveries Level = 5

	// ArrayTails lets a RAID-5 array commit small writes through its metadata log.
	ArrayTails Level = 7

	// SyncedLengths lets a volume record how far each unfinalized replica has been synced.
	SyncedLengths Level = 8
	// SealedTokenKeys lets a NameNode without HA encrypt the keys that sign delegation tokens.
	SealedTokenKeys Level = 8
	// ArraySpools lets a RAID-5 array keep a copy of unsynced bytes outside the DataNode's process.
	ArraySpools Level = 8

	// InodeGaps makes each epoch, and the rollback of an upgrade, skip inode IDs too.
	InodeGaps Level = 8

	// EventOffsets lets the transaction IDs that inotify shows jump ahead after a loss of edits.
	EventOffsets Level = 8

	// WakeUps lets a DataNode wait at the NameNode for commands that should not await its heartbeat.
	WakeUps Level = 8

	// PassedClaims makes a concat keep the blocks that its source holds for a restore point of an
	// earlier concat's source.
	PassedClaims Level = 8

	// MemberVolumes logs the volumes of each DataNode in a write pipeline.
	MemberVolumes Level = 8

	// Latest is the highest level that this software supports, and the level of a new cluster.
	Latest Level = 8
)

// Require returns a dfs.Unsupported error if a cluster at level l must not use something of the
// level needed. The message begins with what.
func (l Level) Require(needed Level, what string) error {
	if needed <= l {
		return nil
	}
	return dfs.Errorf(dfs.Unsupported, "%s needs feature level %d, but the cluster is at level %d. "+
		"To raise the level, run dfsadmin -rollingUpgrade prepare, upgrade all NameNodes and "+
		"DataNodes, and run dfsadmin -rollingUpgrade finalize.", what, needed, l)
}

// TooOldError returns the dfs.IncorrectVersion error for a cluster that is below Base. The message
// begins with what, and says how to upgrade the cluster.
func TooOldError(what string) error {
	return dfs.Errorf(dfs.IncorrectVersion, "%s is from before release 0.5.0: upgrade the cluster "+
		"with release 0.6.0 first, and finalize that upgrade (see docs/guides/upgrade.md)", what)
}

// CheckNotTooOld returns a TooOldError if a cluster at level l is below Base.
func (l Level) CheckNotTooOld() error {
	if l >= Base {
		return nil
	}
	return TooOldError(fmt.Sprintf("the cluster's feature level %d", l))
}

// CheckSupported returns a dfs.IncorrectVersion error if software that supports the levels up to
// highest is too old for a cluster at level l. The message names the software's server.
func (l Level) CheckSupported(highest Level, server string) error {
	if l <= highest {
		return nil
	}
	return dfs.Errorf(dfs.IncorrectVersion, "the cluster is at feature level %d, but the software of "+
		"%s supports only levels up to %d: install a newer release", l, server, highest)
}
