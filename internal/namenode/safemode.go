package namenode

import (
	"context"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
)

// countCompleteBlocksLocked returns the number of complete file blocks. Only the last two blocks of
// an open file can be incomplete. Deleted blocks count as complete until they are freed.
func (n *NameNode) countCompleteBlocksLocked() int64 {
	return n.ns.Counts().Blocks - n.safeMode.IncompleteBlockCount(n.ns.LastAppliedTxID(), func() (count int64) {
		var after dfs.InodeID
		size := batchsize.Limit(openFilesPageSize)
		for page := n.ns.ListOpenFiles(after, size); len(page) > 0; page = n.ns.ListOpenFiles(after, size) {
			for _, f := range page {
				after = f.ID
				if b, ok := n.ns.PenultimateBlock(f.ID); ok && b.State != protocol.BlockCompleted {
					count++
				}
				if b, ok := n.ns.LastBlock(f.ID); ok && b.State != protocol.BlockCompleted {
					count++
				}
			}
		}
		return count
	})
}

// leaveStartupSafeModeIfReady leaves startup safe mode once enough blocks and DataNodes have been
// reported.
func (n *NameNode) leaveStartupSafeModeIfReady() {
	if !n.safeMode.IsOn() {
		return
	}
	n.fence.KeepSafeModeIfDiverged()
	now := n.now()
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	safe, live := n.blocks.SafeModeCounts()
	startup := n.safeMode.IsStartupSafeMode()
	total := n.countCompleteBlocksLocked()
	n.safeMode.LeaveIfThresholdsMet(safemode.Counts{Safe: safe, Total: total, Live: live, HasOtherActive: n.HasOtherLeader()}, now)
	if startup && !n.safeMode.IsStartupSafeMode() {
		n.log.Info("safe mode is off: enough blocks are reported",
			"blocks", safe, "of", total, "datanodes", live, "after", now.Sub(n.started).Round(time.Millisecond))
		n.blocks.SetStartupMode(now, false)
		n.wakePeriodicTasks()
	}
	if msg := n.safeMode.StatusMessageIfStageChanged(now); msg != "" {
		n.log.Info("safe mode is on, the namespace is read-only: " + msg)
	}
}

// SetSafeMode enters, leaves or queries safe mode, and reports whether it is on afterwards.
func (n *NameNode) SetSafeMode(ctx context.Context, c *protocol.Caller, action dfs.SafeModeAction) (bool, error) {
	if action == dfs.SafeModeGet {
		return n.safeMode.IsOn(), nil
	}
	cmd := map[dfs.SafeModeAction]string{dfs.SafeModeEnter: "safemode_enter", dfs.SafeModeLeave: "safemode_leave",
		dfs.SafeModeForceExit: "safemode_force_exit"}[action]
	if cmd == "" {
		return false, dfs.Errorf(dfs.IllegalArgument, "unexpected safe mode action %d", action)
	}
	r, err := n.beginSuperuserRequest(c, cmd)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	if action == dfs.SafeModeEnter {
		n.safeMode.Enter()
		n.blocks.SetRepairsPaused(true)
		n.log.Warn("safe mode is on: entered manually", "user", r.who.User)
	} else if err := n.leaveSafeMode(ctx, r, action == dfs.SafeModeForceExit); err != nil {
		return n.safeMode.IsOn(), err
	}
	r.addAuditEntry(nil, cmd, "", "", nil)
	return n.safeMode.IsOn(), nil
}

// leaveSafeMode leaves safe mode on an administrator's request. As in HDFS, force is required if
// DataNodes have reported state that this namespace does not know, such as future blocks.
func (n *NameNode) leaveSafeMode(ctx context.Context, r *request, force bool) error {
	needsForce := n.safeMode.NeedsForceExit()
	if needsForce && !force {
		n.log.Error("safe mode can only be left with forceExit", "reason", n.safeMode.StatusMessage(r.now), "user", r.who.User)
		return nil
	}
	// A DataNode that registers late shows a divergence without turning safe mode on.
	if needsForce || force && n.CheckActive() == nil && len(n.fence.DivergenceWarnings()) > 0 {
		if err := n.fence.ForceTakeover(ctx); err != nil {
			return err
		}
	}
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if !n.safeMode.IsOn() {
		return nil
	}
	startup := n.safeMode.IsStartupSafeMode()
	n.safeMode.Leave()
	n.blocks.SetRepairsPaused(false)
	if startup {
		n.blocks.SetStartupMode(r.now, false)
	}
	n.wakePeriodicTasks()
	n.log.Info("safe mode is off: left manually", "user", r.who.User)
	return nil
}

// SafeModeText returns the reason why safe mode is on, or "" if it is off.
func (n *NameNode) SafeModeText() string {
	if !n.safeMode.IsOn() {
		return ""
	}
	return strings.TrimSpace(n.safeMode.StatusMessage(n.now()))
}

// StartupPhases returns the progress of the startup phases, the last of which is safe mode.
func (n *NameNode) StartupPhases() []safemode.Phase { return n.cfg.Durable.Startup.Phases() }
