package namenode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/feature"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/version"
)

// Each step of a rolling upgrade is one edit, so it is atomic and reaches all NameNodes. That
// includes the rollback: no log is truncated, and DataNodes have nothing to restore.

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
func (n *NameNode) PrepareUpgrade(ctx context.Context, c *dfs.Caller) (startTime int64, err error) {
	r, err := n.beginSuperuserRequest(c, "startRollingUpgrade")
	if err != nil {
		return 0, err
	}
	defer n.endRequest(r)
	u, err := n.confirmUpgradeState(ctx)
	if err != nil || u.InProgress() {
		return u.StartTime, err
	}
	leavesSafeMode := n.IsStandalone() && !n.safeMode.IsStartupSafeMode() && !n.safeMode.NeedsForceExit()
	if n.safeMode.IsOn() && !leavesSafeMode {
		return 0, n.upgradeSafeModeError("start")
	}
	for _, peer := range n.QueryOtherPeers(ctx) {
		switch {
		case peer.Err != nil:
		case peer.Upgrade.MaxLevel == 0:
			return 0, dfs.Errorf(dfs.Other, "NameNode %s runs a release without rolling upgrades. "+
				"Restart it with release 0.2.0 or later first.", peer.Name)
		case peer.Upgrade.WantsRollback: // its request must not apply to the new upgrade
			return 0, dfs.Errorf(dfs.Retriable, "NameNode %s is still starting with "+
				"-rollingUpgrade rollback. Try again in a few seconds.", peer.Name)
		}
	}
	_, err = n.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradePrepare})
	if err != nil && !dfs.Is(err, dfs.Conflict) { // after a conflict, a concurrent call has done it
		return 0, err
	}
	n.log.Info("rolling upgrade started", "feature_level", n.FeatureLevel(), "user", c.User)
	r.addAuditEntry(nil, "startRollingUpgrade", "", "", nil)
	if leavesSafeMode {
		return n.UpgradeStartTime(), n.leaveSafeMode(ctx, r, false)
	}
	return n.UpgradeStartTime(), nil
}

// FinalizeUpgrade ends the rolling upgrade, and raises the feature level as far as all servers
// allow. It returns the upgrade's start and end in Unix ms, or zeros if none was in progress. The
// call requires superuser privilege.
func (n *NameNode) FinalizeUpgrade(ctx context.Context, c *dfs.Caller) (start, end int64, err error) {
	r, err := n.beginSuperuserRequest(c, "finalizeRollingUpgrade")
	if err != nil {
		return 0, 0, err
	}
	defer n.endRequest(r)
	u, err := n.confirmUpgradeState(ctx)
	if err != nil || !u.InProgress() {
		return 0, 0, err
	}
	if n.safeMode.IsOn() {
		return 0, 0, n.upgradeSafeModeError("finalize")
	}
	level, oldest, err := n.findCommonFeatureLevel(ctx)
	if err != nil {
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
	return u.StartTime, n.NowMillis(), nil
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

// confirmUpgradeState returns the current state of the upgrade. It fails on a standby, and during a
// rollback.
func (n *NameNode) confirmUpgradeState(ctx context.Context) (namespace.UpgradeState, error) {
	err := n.ConfirmActive(ctx)
	u := n.UpgradeState()
	if err == nil && u.RollingBack {
		err = rollingBackError()
	}
	return u, err
}

func rollingBackError() error {
	return dfs.Errorf(dfs.Retriable, "The rolling upgrade is being rolled back. "+
		"The NameNode is waiting for DataNodes to recover open files.")
}

func (n *NameNode) upgradeSafeModeError(verb string) error {
	return dfs.Errorf(dfs.SafeMode, "Failed to %s rolling upgrade. Name node is in safe mode.\n%s",
		verb, n.SafeModeText())
}

func (n *NameNode) proposeUpgradeStep(ctx context.Context, o op.Upgrade) (*op.SnapshotResult, error) {
	o.Time = n.NowMillis()
	n.nsMu.RLock()
	err := n.ns.Precheck(&o)
	n.nsMu.RUnlock()
	if err != nil {
		return nil, err
	}
	result, err := n.Propose(ctx, &o)
	if err != nil {
		return nil, err
	}
	r, ok := result.(*op.SnapshotResult)
	if !ok {
		return nil, unexpectedResultError("rollingUpgrade")
	}
	if r.Pending {
		n.wakeDeletedInodeCleanup()
	}
	return r, nil
}

// UpgradeStatus returns what the other NameNodes need to know about this one for an upgrade.
func (n *NameNode) UpgradeStatus() ha.UpgradeStatus {
	s := ha.UpgradeStatus{
		MaxLevel:      n.cfg.MaxFeatureLevel,
		WantsRollback: n.wantsRollback.Load(),
		Active:        n.CheckActive() == nil,
		Release:       version.String(),
	}
	if s.Active {
		u := n.UpgradeState()
		s.Upgrading = u.InProgress() && !u.RollingBack
	}
	return s
}

// checkRollbackPossible rejects Config.RollBackUpgrade for an imported namespace.
func (n *NameNode) checkRollbackPossible() error {
	if n.cfg.RollBackUpgrade && n.UpgradeState().Imported {
		return dfs.Errorf(dfs.IllegalArgument, "this upgrade began with an import from Hadoop. To roll "+
			"it back, stop Redoubt and start Hadoop on its own name directories; see the migration guide")
	}
	return nil
}

// rollBackUpgradeIfRequested runs before this NameNode serves clients. It rolls the upgrade back if
// any NameNode asks for that, because the operator cannot choose which of them is elected.
func (n *NameNode) rollBackUpgradeIfRequested(ctx context.Context) error {
	u := n.UpgradeState()
	wantsRollback := func(peer ha.Member) bool { return peer.Upgrade.WantsRollback }
	switch {
	case !u.InProgress() || u.Imported:
		if n.wantsRollback.Load() {
			n.log.Warn("there is no rolling upgrade to roll back; starting normally")
		}
	case u.RollingBack:
	case n.wantsRollback.Load() || slices.ContainsFunc(n.QueryOtherPeers(ctx), wantsRollback):
		if _, err := n.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradeBeginRollback}); err != nil {
			return fmt.Errorf("namenode: roll back the upgrade: %w", err)
		}
	}
	n.wantsRollback.Store(false)
	if err := n.finishUpgradeRollback(ctx); err != nil && !dfs.Is(err, dfs.Retriable) {
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	}
	return nil
}

// finishUpgradeRollback applies a rollback that has been decided, if there is one. It fails with
// dfs.Retriable if open files must be recovered first, and arranges for that.
func (n *NameNode) finishUpgradeRollback(ctx context.Context) error {
	u := n.UpgradeState()
	if !u.RollingBack {
		return nil
	}
	if err := n.takeOverAllLeases(ctx); err != nil {
		return err
	}
	undo := undoPointName(time.Now())
	if _, err := n.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradeRollback, Undo: undo}); err != nil {
		return err
	}
	n.active.recoveries.Reset() // the rollback may have moved or deleted their blocks
	n.log.Warn("rolled the upgrade back; a restore point keeps the discarded changes until it is deleted",
		"time", time.UnixMilli(u.StartTime), "point", undo)
	return nil
}

// takeOverAllLeases makes checkLeases recover and close every open file.
func (n *NameNode) takeOverAllLeases(ctx context.Context) error {
	for after := dfs.InodeID(0); ; {
		n.nsMu.RLock()
		page := n.ns.ListOpenFiles(after, batchsize.Limit(openFilesPageSize))
		n.nsMu.RUnlock()
		if len(page) == 0 {
			return nil
		}
		var batch errgroup.Group // concurrent edits share a sync
		for _, f := range page {
			after = f.ID
			if f.Holder == recoveryHolder {
				continue
			}
			batch.Go(func() error {
				_, err := n.Propose(ctx, &op.ReassignLease{
					Head: op.Head{Time: n.NowMillis()}, File: f.ID, OldHolder: f.Holder, Holder: recoveryHolder,
				})
				if dfs.Is(err, dfs.LeaseExpired) || dfs.Is(err, dfs.NotFound) {
					return nil // the file has been closed or deleted
				}
				return err
			})
		}
		if err := batch.Wait(); err != nil {
			return err
		}
	}
}

// expireRollbackRequest makes a standby forget Config.RollBackUpgrade once another NameNode is
// active. Otherwise a later failover would discard changes that clients have made since.
func (n *NameNode) expireRollbackRequest(ctx context.Context) {
	if !n.wantsRollback.Load() {
		return
	}
	for _, peer := range n.QueryOtherPeers(ctx) {
		if peer.Upgrade.Active {
			n.wantsRollback.Store(false)
		}
		if peer.Upgrade.Upgrading {
			n.log.Error("the upgrade is NOT rolled back, because another NameNode is already active. "+
				"Stop all NameNodes, and start each with -rollingUpgrade rollback", "active", peer.Name)
		}
	}
}
