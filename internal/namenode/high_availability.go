package namenode

import (
	"context"
	"slices"

	"redoubt/dfs"
)

// setDataNodeCommandsEnabled sets whether the block manager schedules commands for DataNodes. It
// does nothing on a standalone NameNode, which always schedules them.
func (n *NameNode) setDataNodeCommandsEnabled(enabled bool) {
	if n.IsStandalone() {
		return
	}
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	n.blocks.SetStandby(n.now(), !enabled)
}

// IsServingAsObserver reports whether this NameNode serves reads while another one is active.
func (n *NameNode) IsServingAsObserver() bool { return n.IsObserver() && n.active.period.Load() == nil }

// checkObserverKnowsBlockLocations returns an ActiveOnly error if this NameNode is an observer and
// knows no location for one of the blocks. The client must then ask the active NameNode.
func (r *request) checkObserverKnowsBlockLocations(path string, located *dfs.LocatedBlocks) error {
	if located == nil || !r.n.IsServingAsObserver() {
		return nil
	}

	unlocated := located.Last != nil && !located.LastComplete && len(located.Last.Locs) == 0
	for i := range located.Blocks {
		unlocated = unlocated || !hasReadableLocations(&located.Blocks[i], located.ECPolicy)
	}
	if !unlocated {
		return nil
	}
	return &dfs.Error{Kind: dfs.ActiveOnly, Path: path, Msg: "Zero blocklocations for " + path}
}

// hasReadableLocations reports whether b has enough locations to be read: one replica, or k
// internal blocks of a block group.
func hasReadableLocations(b *dfs.LocatedBlock, policy *dfs.ECPolicy) bool {
	if policy == nil {
		return len(b.Locs) > 0
	}
	return len(slices.Compact(slices.Clone(b.Indices))) >= policy.RequiredBlocks(b.Length)
}

// StartActive starts the active services and returns the new epoch.
func (n *NameNode) StartActive(ctx context.Context) (epoch uint64, err error) {
	err = n.startActive(ctx)
	return n.currentEpoch(), err
}

// CheckActive returns a Standby error unless the NameNode accepts mutations.
func (n *NameNode) CheckActive() error { return n.active.checkAcceptsMutations() }

// HasEnoughBlockReports reports whether enough blocks have been reported to leave startup safe
// mode.
func (n *NameNode) HasEnoughBlockReports() bool {
	n.leaveStartupSafeModeIfReady()
	return !n.safeMode.IsStartupSafeMode() || n.NamespaceCounts().Blocks == 0
}

// StandbyTick runs the periodic work of a standby. It does nothing on the active NameNode.
func (n *NameNode) StandbyTick(ctx context.Context) {
	if n.active.period.Load() == nil {
		n.tickBlockManager(ctx)
	}
}
