package namenode

import (
	"context"
	"strconv"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// SoftwareVersion is the version reported to DataNodes and clients.
const SoftwareVersion = protocol.SoftwareVersion

// ClusterInfo returns the identity of the cluster.
func (n *NameNode) ClusterInfo() dfs.ClusterInfo { return n.cluster }

// ServerDefaults returns the defaults that clients use for settings they have not configured.
func (n *NameNode) ServerDefaults() dfs.ServerDefaults {
	defaults := n.cfg.Files.Defaults
	defaults.MinReplication = n.cfg.Files.MinReplication
	return defaults
}

// FsStats returns the cluster's capacity, usage and block health counters.
func (n *NameNode) FsStats() dfs.FsStats {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	stats := n.blocks.StatsWithoutNodeCounts()
	return dfs.FsStats{
		Capacity:        stats.Capacity,
		Used:            stats.Used,
		Remaining:       stats.Remaining,
		UnderReplicated: stats.Blocks.LowRedundancy,
		Corrupt:         stats.Blocks.Corrupt,
		Missing:         stats.Blocks.Missing,
		MissingReplOne:  stats.Blocks.MissingReplOne,
		BlocksInFuture:  stats.Blocks.FutureBytes,
		PendingDeletion: stats.Blocks.PendingDeletion,
		HighestPriority: stats.Blocks.ByPriority[planner.PriorityHighest],
		Groups:          stats.Stripes.GroupStats,
	}
}

// beginSuperuserRequest starts a request that only a superuser may make. cmd names the operation in
// the audit log.
func (n *NameNode) beginSuperuserRequest(c *protocol.Caller, cmd string) (*request, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	if err := r.requireSuperuser(cmd); err != nil {
		r.addAuditEntry(err, cmd, "", "", nil)
		n.endRequest(r)
		return nil, err
	}
	return r, nil
}

// DatanodeReport returns the DataNodes of the given report type. It requires superuser privilege.
func (n *NameNode) DatanodeReport(c *protocol.Caller, typ dfs.DataNodeReportType) ([]dfs.DataNodeInfo, error) {
	r, err := n.beginSuperuserRequest(c, "datanodeReport")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	nodes := n.Datanodes(typ)
	r.addAuditEntry(nil, "datanodeReport", "", "", nil)
	return nodes, nil
}

// Datanodes is DatanodeReport without authorization and auditing, for in-process callers.
func (n *NameNode) Datanodes(typ dfs.DataNodeReportType) []dfs.DataNodeInfo {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	var nodes []dfs.DataNodeInfo
	for _, d := range n.blocks.Nodes(typ) {
		nodes = append(nodes, *d)
	}
	if typ == dfs.ReportDead {
		nodes = append(nodes, n.listUnregisteredHosts()...)
	}
	return nodes
}

// DatanodeStorageReport returns the DataNodes of the given report type with their storages. It
// requires superuser privilege.
func (n *NameNode) DatanodeStorageReport(
	c *protocol.Caller, typ dfs.DataNodeReportType,
) ([]dfs.DataNodeStorageReport, error) {
	r, err := n.beginSuperuserRequest(c, "getDatanodeStorageReport")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	r.addAuditEntry(nil, "getDatanodeStorageReport", "", "", nil)
	return n.StorageReports(typ), nil
}

// SaveNamespace saves a checkpoint and reports whether it did. It requires safe mode. If timeWindow
// or txGap is positive, the checkpoint is skipped when the previous one is both younger than
// timeWindow seconds and at most txGap transactions behind.
func (n *NameNode) SaveNamespace(ctx context.Context, c *protocol.Caller, timeWindow, txGap int64) (bool, error) {
	r, err := n.beginSuperuserRequest(c, "saveNamespace")
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)

	if !n.safeMode.IsOn() {
		return false, &dfs.Error{
			Kind: dfs.Other,
			Msg:  "Safe mode should be turned ON in order to create namespace image.",
		}
	}
	if timeWindow > 0 || txGap > 0 {
		stats := n.journal.Stats()
		last := stats.Checkpoint
		isRecent := !last.At.IsZero() && r.now.Sub(last.At) < time.Duration(timeWindow)*time.Second
		if isRecent && int64(stats.LastTx-last.TxID) <= txGap {
			return false, nil
		}
	}

	_, err = n.journal.Checkpoint(ctx)
	r.addAuditEntry(err, "saveNamespace", "", "", nil)
	return err == nil, err
}

// RollEdits starts a new edit log segment and returns its first transaction ID.
func (n *NameNode) RollEdits(ctx context.Context, c *protocol.Caller) (dfs.TxID, error) {
	r, err := n.beginSuperuserRequest(c, "rollEditLog")
	if err != nil {
		return 0, err
	}
	defer n.endRequest(r)

	if n.safeMode.IsOn() {
		return 0, n.safeMode.NewError("", "Log not rolled", r.now)
	}

	txid, err := n.journal.Roll(ctx)
	r.addAuditEntry(err, "rollEditLog", "", "", nil)
	return txid, err
}

// RefreshNodes reloads the include and exclude files, which determine the DataNodes that may
// register and those to decommission.
func (n *NameNode) RefreshNodes(ctx context.Context, c *protocol.Caller) error {
	r, err := n.beginSuperuserRequest(c, "refreshNodes")
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	if err := n.reloadHostFiles(); err != nil {
		return err
	}
	n.refreshAdminStates(r.now)
	n.blocks.ForgetAbsentVolumes()
	n.warnOfUnusedExcludes()

	r.addAuditEntry(nil, "refreshNodes", "", "", nil)
	n.wakeBlockManager()
	return nil
}

// BlockDeletionStart returns the time after which replica deletions are sent to DataNodes.
func (n *NameNode) BlockDeletionStart() time.Time {
	return n.StartTime().Add(n.cfg.Blocks.Repair.DeletionDelay)
}

// OpenFiles returns one page of the open files under path, in inode order, starting after the given
// inode. If blockingOnly is set, it returns only files that delay a DataNode's decommissioning.
func (n *NameNode) OpenFiles(
	c *protocol.Caller, after dfs.InodeID, path string, blockingOnly bool,
) (files []dfs.OpenFile, more bool, err error) {
	r, err := n.beginSuperuserRequest(c, "listOpenFiles")
	if err != nil {
		return nil, false, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	var blocking map[dfs.InodeID]bool
	if blockingOnly {
		blocking = n.findFilesDelayingDecommissionLocked()
	}
	subtree := n.lookupSubtreeLocked(path)
	r.addAuditEntry(nil, "listOpenFiles", path, "", nil)

	for {
		page := n.ns.ListOpenFiles(after, openFilesPageSize)
		for _, open := range page {
			after = open.ID
			if (blockingOnly && !blocking[open.ID]) || !n.ns.IsWithin(open.ID, subtree) {
				continue
			}
			if len(files) == openFilesPageSize {
				return files, true, nil
			}
			files = append(files, dfs.OpenFile{
				ID:      open.ID,
				Path:    n.ns.ShortPath(open.ID),
				Holder:  open.Holder,
				Machine: open.Machine,
			})
		}

		if len(page) < openFilesPageSize {
			return files, false, nil
		}
	}
}

// findFilesDelayingDecommissionLocked returns the files that have blocks under construction on
// DataNodes that are leaving service.
func (n *NameNode) findFilesDelayingDecommissionLocked() map[dfs.InodeID]bool {
	files := map[dfs.InodeID]bool{}
	for _, id := range n.blocks.OpenBlocksOnLeavingNodes() {
		if b, ok := n.ns.Block(id.Group()); ok {
			files[b.File] = true
		}
	}
	return files
}

// maxCorruptFiles is the page size of CorruptFiles, like
// dfs.namenode.max-corrupt-file-blocks-returned in HDFS.
const maxCorruptFiles = 100

// CorruptFiles returns the files under path that have a block without a healthy replica. To get the
// next page, pass the returned cursor as the cookie argument.
func (n *NameNode) CorruptFiles(
	c *protocol.Caller, path, cookie string,
) (paths []string, next string, err error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, "", err
	}
	defer n.endRequest(r)

	// With authentication, require a superuser: the result can name files that other users have no
	// right to list.
	if c.Auth != nil {
		if err := r.requireSuperuser("listCorruptFileBlocks"); err != nil {
			return nil, "", err
		}
	}

	var after uint64
	if cookie != "" {
		if after, err = strconv.ParseUint(cookie, 10, 64); err != nil {
			return nil, "", dfs.Errorf(dfs.IllegalArgument, "cookie %q is not a number", cookie)
		}
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	subtree := n.lookupSubtreeLocked(path)
	n.health.forEachLostBlockLocked(dfs.BlockID(after), func(b *op.BlockInfo) bool {
		after = uint64(b.ID)
		if n.ns.IsWithin(b.File, subtree) {
			paths = append(paths, n.ns.ShortPath(b.File))
		}
		return len(paths) < maxCorruptFiles
	})
	return paths, strconv.FormatUint(after, 10), nil
}

// Groups returns the groups that user is mapped to.
func (n *NameNode) Groups(user string) ([]string, error) {
	if err := checkNameLength("user", user); err != nil {
		return nil, err
	}
	return n.groups.Lookup(user, n.now())
}

// RefreshGroups clears the user-to-groups cache and reloads the static mapping. Any user may call
// it, as in HDFS without service authorization.
func (n *NameNode) RefreshGroups(*protocol.Caller) error {
	return n.reloadSettings(func(c *Config) error {
		n.groups.Refresh(c.Groups)
		return nil
	}, "hadoop.user.group.static.mapping.overrides")
}

// CheckSuperuser returns an error unless the caller is a superuser.
func (n *NameNode) CheckSuperuser(c *protocol.Caller, cmd string) error {
	r, err := n.beginSuperuserRequest(c, cmd)
	if err != nil {
		return err
	}
	n.endRequest(r)
	return nil
}
