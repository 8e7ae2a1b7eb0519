package namenode

import (
	"context"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/version"
)

// Prepare and finalize are one edit each, so they are atomic and reach all NameNodes. For the
// rollback, see rollback_image.go.

// UpgradeState returns the state of the rolling upgrade, as far as this NameNode has applied it.
func (n *NameNode) UpgradeState() namespace.UpgradeState {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.ns.Upgrade()
}

// UpgradeStartTime returns when the rolling upgrade began, in Unix ms, or 0 if there is none.
func (n *NameNode) UpgradeStartTime() int64 { return n.UpgradeState().StartTime }

// FeatureLevel returns the cluster's feature level.
func (n *NameNode) FeatureLevel() feature.Level {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.ns.FeatureLevel()
}

// checkClusterNotTooOld fails if the cluster is below feature.Base. It must not run before the edit
// log has been replayed, because the level may have risen since the fsimage was saved.
func (n *NameNode) checkClusterNotTooOld() error { return n.FeatureLevel().CheckNotTooOld() }

// checkFeatureLevel rejects an edit that the cluster's feature level does not include. The level
// never falls, so the check still holds when the edit is logged.
func (n *NameNode) checkFeatureLevel(o op.Op) error {
	needed := op.RequiredLevel(o)
	if needed == feature.Base {
		return nil
	}
	return n.FeatureLevel().Require(needed, "This "+o.Kind().String()+" operation")
}

// PrepareUpgrade starts a rolling upgrade unless one is in progress, and returns its start time in
// Unix ms. As in HDFS, a standalone NameNode then leaves manual safe mode. The call requires
// superuser privilege.
func (n *NameNode) PrepareUpgrade(ctx context.Context, c *protocol.Caller) (startTime int64, err error) {
	r, err := n.beginSuperuserRequest(c, "startRollingUpgrade")
	if err != nil {
		return 0, err
	}
	defer n.endRequest(r)

	upgrade, err := n.confirmUpgradeState(ctx)
	if err != nil {
		return 0, err
	}
	if upgrade.InProgress() {
		return upgrade.StartTime, n.saveRollbackImages(ctx)
	}

	leavesSafeMode := n.IsStandalone() && !n.safeMode.IsStartupSafeMode() && !n.safeMode.NeedsForceExit()
	if n.safeMode.IsOn() && !leavesSafeMode {
		return 0, n.upgradeSafeModeError("start")
	}

	if err := n.rollbackImage.forgetLostUpgrades(); err != nil {
		return 0, err
	}
	_, err = n.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradePrepare})
	if err != nil && !dfs.Is(err, dfs.Conflict) { // after a conflict, a concurrent call has done it
		return 0, err
	}
	n.log.Info("rolling upgrade started", "feature_level", n.FeatureLevel(), "user", c.User)
	r.addAuditEntry(nil, "startRollingUpgrade", "", "", nil)

	if err := n.saveRollbackImages(ctx); err != nil {
		return 0, err
	}
	if leavesSafeMode {
		return n.UpgradeStartTime(), n.leaveSafeMode(ctx, r, false)
	}
	return n.UpgradeStartTime(), nil
}

// FinalizeUpgrade ends the rolling upgrade, and raises the feature level as far as all servers
// allow. It returns the upgrade's start and end in Unix ms, or zeros if none was in progress. The
// call requires superuser privilege.
func (n *NameNode) FinalizeUpgrade(ctx context.Context, c *protocol.Caller) (start, end int64, err error) {
	r, err := n.beginSuperuserRequest(c, "finalizeRollingUpgrade")
	if err != nil {
		return 0, 0, err
	}
	defer n.endRequest(r)

	upgrade, err := n.confirmUpgradeState(ctx)
	if err != nil || !upgrade.InProgress() {
		return 0, 0, err
	}
	if n.safeMode.IsOn() {
		return 0, 0, n.upgradeSafeModeError("finalize")
	}

	level, oldest, err := n.findCommonFeatureLevel(ctx)
	if err != nil {
		return 0, 0, err
	}

	if err := n.rollbackImage.giveUp(upgrade.TxID); err != nil {
		return 0, 0, err
	}
	result, err := n.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradeFinalize, Level: level})
	if dfs.Is(err, dfs.Conflict) { // a concurrent call has done it
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}

	n.updateLeasesAfterRestorePointOp(ctx, result)
	n.log.Info("rolling upgrade finalized", "feature_level", n.FeatureLevel(), "user", c.User)
	if oldest != "" {
		n.log.Warn("a server with an older release has limited the feature level", "server", oldest)
	}
	r.addAuditEntry(nil, "finalizeRollingUpgrade", "", "", nil)
	return upgrade.StartTime, n.NowMillis(), nil
}

// findCommonFeatureLevel returns the highest level that all NameNodes and live DataNodes support.
// If this NameNode supports more, oldest names a server that does not.
func (n *NameNode) findCommonFeatureLevel(ctx context.Context) (level feature.Level, oldest string, err error) {
	level = n.cfg.MaxFeatureLevel
	if supported, addr := n.blocks.LowestFeatureLevel(); addr != "" && supported < level {
		level, oldest = supported, "DataNode "+addr
	}
	for _, peer := range n.QueryOtherPeers(ctx) {
		if peer.Err != nil {
			err = dfs.Errorf(dfs.Other, "Failed to finalize rolling upgrade. The release of NameNode %s is "+
				"unknown. Start it, or remove it with haadmin -removeMember. Cause: %v", peer.Name, peer.Err)
		} else if peer.Upgrade.MaxLevel < level {
			level, oldest = peer.Upgrade.MaxLevel, "NameNode "+peer.Name
		}
	}

	if level <= n.FeatureLevel() {
		return level, oldest, nil // the level stays, so an absent NameNode does not matter
	}
	return level, oldest, err
}

// confirmUpgradeState returns the current state of the upgrade. It fails on a standby.
func (n *NameNode) confirmUpgradeState(ctx context.Context) (namespace.UpgradeState, error) {
	err := n.ConfirmActive(ctx)
	return n.UpgradeState(), err
}

func (n *NameNode) upgradeSafeModeError(verb string) error {
	return n.safeMode.NewError("", "Failed to "+verb+" rolling upgrade", n.now())
}

func (n *NameNode) proposeUpgradeStep(ctx context.Context, step op.Upgrade) (*op.SnapshotResult, error) {
	step.Time = n.NowMillis()
	n.nsMu.RLock()
	err := n.ns.Precheck(&step)
	n.nsMu.RUnlock()
	if err != nil {
		return nil, err
	}

	result, err := n.Propose(ctx, &step)
	if err != nil {
		return nil, err
	}
	applied, ok := result.(*op.SnapshotResult)
	if !ok {
		return nil, unexpectedResultError("rollingUpgrade")
	}

	if applied.Pending {
		n.wakeDeletedInodeCleanup()
	}
	return applied, nil
}

// UpgradeStatus returns what the other NameNodes need to know about this one for an upgrade.
func (n *NameNode) UpgradeStatus() ha.UpgradeStatus {
	return ha.UpgradeStatus{
		MaxLevel:    n.cfg.MaxFeatureLevel,
		Release:     version.String(),
		Ended:       n.rollbackImage.status.Load().ended,
		SavingImage: n.IsSavingRollbackImage(),
		LacksImage:  n.rollbackImage.lacksImage(),
	}
}

// IsSavingRollbackImage reports whether an upgrade has begun, but cannot be rolled back yet.
func (n *NameNode) IsSavingRollbackImage() bool { return n.rollbackImage.isSaving() }

// peerRollbackImageTimeout limits how long prepare waits for the other NameNodes. One image
// suffices for a rollback.
const peerRollbackImageTimeout = 30 * time.Second

// saveRollbackImages waits until this NameNode and the reachable others have saved their images.
func (n *NameNode) saveRollbackImages(ctx context.Context) error {
	if err := n.rollbackImage.sync(); err != nil {
		return dfs.Errorf(dfs.Other, "The upgrade has begun, but cannot be rolled back. Repair the name "+
			"directories, and prepare again. Cause: %v", err)
	}

	upgrade := n.UpgradeState().TxID
	isBehind := func(peer ha.Member) bool {
		return peer.Err == nil && (peer.Applied < upgrade || peer.Upgrade.SavingImage)
	}
	ctx, cancel := context.WithTimeout(ctx, peerRollbackImageTimeout)
	defer cancel()
	for slices.ContainsFunc(n.QueryOtherPeers(ctx), isBehind) {
		if backoff.Sleep(ctx, 100*time.Millisecond) != nil {
			break
		}
	}
	return nil
}
