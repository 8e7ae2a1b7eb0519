// Package feature defines feature levels, which let two releases run in one cluster.
//
// A cluster has one level, stored in its namespace. A server writes and sends only what that level
// includes, even if its software supports more, so the previous release can still read everything.
// The level rises when a rolling upgrade is finalized, and never falls.
//
// docs/contributing/feature-levels.md explains how to add a level.
package feature

import "redoubt/dfs"

// Level identifies a set of disk formats and messages. Each level includes all lower ones.
type Level uint32

const (
	// Base is the lowest level that this software supports: that of release 0.3.0.
	Base Level = 3
	// ArrayReports adds healthy RAID-5 arrays, and the storage ID of each array, to heartbeats. An
	// older NameNode ignores both, so DataNodes send them at every level.
	ArrayReports Level = 4
	// RecoveryMembers adds the pipelines of appends and truncates, the incarnations of a pipeline's
	// members, and the members that an unproven length waits for.
	RecoveryMembers Level = 4
	// ClosedLengths adds the length at which an append has reopened a block, and lets lease recovery
	// shorten a block in snapshots.
	ClosedLengths Level = 5
	// QuarantineReports adds the reports of quarantined replicas. A DataNode keeps what an older
	// NameNode does not answer for, so it sends them at every level.
	QuarantineReports Level = 5
	// RetainedPolicies makes a rename keep the storage policy if the destination has another
	// redundancy scheme.
	RetainedPolicies Level = 5
	// PaddedAppends lets every client continue a block that follows a short one.
	PaddedAppends = ClosedLengths
	// SealedBlocks adds the blocks that must not grow while they are in the history window.
	SealedBlocks Level = 5
	// RollbackRecoveries makes the lease recovery after an upgrade's rollback keep longer replicas.
	RollbackRecoveries Level = 5
	// ArrayTails lets a RAID-5 array commit small writes through its metadata log.
	ArrayTails Level = 7

	// Latest is the highest level that this software supports, and the level of a new cluster.
	Latest Level = 7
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

// TooOldError returns the dfs.IncorrectVersion error for data that is still in a format from before
// release 0.3.0. The message begins with what, and says how to upgrade the data.
func TooOldError(what string) error {
	return dfs.Errorf(dfs.IncorrectVersion, "%s is from before release 0.3.0. The data was left unchanged. "+
		"To upgrade it, build commit 44068d71 and start all servers with that build. Run dfsadmin "+
		"-rollingUpgrade prepare and dfsadmin -rollingUpgrade finalize. Stop the servers with SIGTERM, "+
		"and start and stop them once more, so that both saved checkpoints have the new format. "+
		"See docs/guides/upgrade.md", what)
}

// WithdrawnError returns the dfs.IncorrectVersion error for a record that only unreleased builds
// after 0.5.0 have written. The message begins with what.
func WithdrawnError(what string) error {
	return dfs.Errorf(dfs.IncorrectVersion, "%s was written by a development build after release "+
		"0.5.0, and no release supports it. The data was left unchanged. Start the cluster with a "+
		"build of commit f95951810, and copy its files to a new cluster with fs backup", what)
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
