package server

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/version"
	"redoubt/internal/web/console"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/control"
)

// consoleViews returns the functions that supply the data of the web console's pages, by name.
func (s *Server) consoleViews(cfg *Config) map[string]console.View {
	all := map[string]console.View{"overview": s.overviewPageData, "datanodes": s.datanodesPageData, "redundancy": s.redundancyPageData, "snapshots": s.snapshotsPageData,
		"activity": s.console.history.View, "log": s.console.log.View, "audit": s.auditPageData}
	if _, member := s.nn.Role(); member {
		all["namenodes"] = s.nameNodesView(cfg)
	}
	if cfg.Inside.Settings != nil {
		all["settings"] = cfg.Inside.SettingsView
	}
	for name, v := range all {
		all[name] = func(r *http.Request) (any, error) {
			// Fail fast during a namespace rollback, which would block the page until it ends.
			if p := s.nn.RollbackTarget(); p != "" {
				return nil, dfs.Errorf(dfs.Unavailable, "A rollback to the restore point %s is running. The NameNode serves no requests until it is complete.", p)
			}
			return v(r)
		}
	}
	return all
}

// consoleState holds the metric history and log tails that the console shows.
type consoleState struct {
	history      *console.MetricHistory
	log          console.LogTail
	audit        console.LogTail
	auditEnabled bool                        // whether an audit log is configured
	kerberos     bool                        // whether Kerberos authentication is enabled
	dataNodeName func(dfs.DatanodeID) string // returns a DataNode's display name; may be nil
	clients      *webhdfs.ClientPool         // HDFS clients used by the console's file browser
}

// captureLogTails keeps the latest lines of the server log and the audit log for the web console.
func (s *Server) captureLogTails(cfg *namenode.Config) {
	s.log = s.console.log.Tee(s.log)
	cfg.Log = s.log
	if cfg.Audit != nil {
		s.console.auditEnabled = true
		cfg.Audit = io.MultiWriter(cfg.Audit, &s.console.audit)
	}
}

func (s *Server) auditPageData(*http.Request) (any, error) {
	return struct {
		On    bool
		Lines []string
	}{s.console.auditEnabled, s.console.audit.Lines()}, nil
}

// overviewPage is the data of the console's front page.
type overviewPage struct {
	Problems  console.Problems
	NowMs     int64
	StartedMs int64
	Address   string
	State     string // HA state under its HDFS name, such as "active"
	SafeMode  string // reason for safe mode; empty if it is off
	Kerberos  bool
	Version   string
	Cluster   dfs.ClusterInfo
	Counts    namespace.Counts
	Blocks    blockmanager.Stats
	Journal   journal.Stats
	Digest    string
	DigestTx  dfs.TxID
	Members   []control.Member
	Start     startupStatus
}

func (s *Server) overviewPageData(*http.Request) (any, error) {
	tx, digest := s.nn.NamespaceDigest()
	o := &overviewPage{NowMs: time.Now().UnixMilli(), StartedMs: s.nn.StartTime().UnixMilli(), Address: s.advertisedAddr(), State: haStateName(s.nn.State()),
		SafeMode: s.nn.SafeModeText(), Version: version.String(), Cluster: s.nn.ClusterInfo(), Counts: s.nn.NamespaceCounts(), Blocks: s.nn.BlockStats(), Journal: s.nn.JournalStats(),
		Digest: fmt.Sprintf("%x", digest), DigestTx: tx, Members: s.peerStatuses(), Start: newStartupStatus(s.nn.StartupPhases(), time.Now())}
	o.Kerberos = s.console.kerberos
	o.Problems = listClusterProblems(s.nn, o)
	return o, nil
}

// peerStatuses returns the status of every HA NameNode, or nil for a standalone one.
func (s *Server) peerStatuses() []control.Member {
	if _, member := s.nn.Role(); !member {
		return nil
	}
	return queryPeerStatuses(s.nn)
}

// listClusterProblems returns the current problems, with suggested remedies.
func listClusterProblems(nn *namenode.NameNode, o *overviewPage) console.Problems {
	list := console.Problems{}
	if err := nn.Err(); err != nil {
		list.Add(console.Critical, "", "Fix the cause, then restart the NameNode.", "The edit log has failed, and the NameNode is stopping: %v", err)
	}
	b := &o.Blocks.Blocks
	p := &o.Blocks.Parity
	n := &o.Blocks.Nodes
	find := "Restore the files from a backup, or delete them."
	if n.Dead > 0 {
		find = "Start the dead DataNodes: they may have a healthy replica."
	}
	list.AddIfCountNonZero(b.Missing, console.Critical, "redundancy", find, "block is missing: no DataNode has a healthy replica", "blocks are missing: no DataNode has a healthy replica")
	addHAProblems(&list, o.Members)
	nn.ForEachDegradedArray(func(node string, a *dfs.ArrayStatus) { list.AddRAIDVolumeProblem("datanodes", node, a) })
	for _, w := range nn.PersistentProblems() {
		list.Add(console.Critical, "", "", "%s", w)
	}
	if o.Journal.CheckpointErr != "" {
		list.Add(console.Critical, "", "The NameNode retries automatically. Until it succeeds, the edit log grows, and startup takes longer.", "The last checkpoint failed: %s", o.Journal.CheckpointErr)
	}
	if o.SafeMode != "" {
		list.Add(console.Warning, "", o.SafeMode, "Safe mode is on: the namespace is read-only")
	}
	list.AddIfCountNonZero(p.Degraded, console.Warning, "redundancy", "", "block has no replica, and is being reconstructed from its parity group", "blocks have no replica, and are being reconstructed from their parity groups")
	s := &o.Blocks.Stripes
	rebuilt := "Missing internal blocks are reconstructed automatically."
	if s.Waiting > 0 {
		rebuilt = "Start or add DataNodes: each internal block of a block group needs its own DataNode."
	}
	list.AddIfCountNonZero(s.Highest, console.Warning, "redundancy", rebuilt, "block group can't lose another internal block", "block groups can't lose another internal block")
	list.AddIfCountNonZero(s.Low-s.Highest, console.Warning, "redundancy", rebuilt, "block group is missing an internal block, or is on too few racks", "block groups are missing an internal block, or are on too few racks")
	last := b.ByPriority[planner.PriorityHighest] - s.Highest
	const copied = "Blocks are re-replicated automatically if enough DataNodes have free space."
	list.AddIfCountNonZero(last-p.Degraded, console.Warning, "redundancy", copied, "block has one replica left", "blocks have one replica left")
	list.AddIfCountNonZero(b.LowRedundancy-s.Low-last, console.Warning, "redundancy", copied, "block is under-replicated or on too few racks", "blocks are under-replicated or on too few racks")
	list.AddIfCountNonZero(b.Corrupt, console.Warning, "redundancy", "A corrupt replica is replaced by a copy of a healthy one, if there is one.", "block has a corrupt replica", "blocks have a corrupt replica")
	list.AddIfCountNonZero(int64(n.Dead), console.Warning, "datanodes", "Their blocks are being re-replicated to other DataNodes. Restarting the dead DataNodes restores redundancy sooner.", "DataNode is dead", "DataNodes are dead")
	const look = "Check the host and the network."
	switch staleRisk := namenode.StaleNodeWarning(&o.Blocks); {
	case staleRisk == "":
		list.AddIfCountNonZero(int64(n.Stale), console.Warning, "datanodes", look, "DataNode is stale, and may soon be marked dead", "DataNodes are stale, and may soon be marked dead")
	case o.Blocks.StaleRisk.Lost > 0:
		list.Add(console.Critical, "redundancy", look, "%s", staleRisk)
	default:
		list.Add(console.Warning, "redundancy", look, "%s", staleRisk)
	}
	list.AddIfCountNonZero(int64(n.FailedVolumes), console.Warning, "datanodes", "Replace the disk. The DataNode's console shows which volume has failed.", "volume has failed", "volumes have failed")
	if c := o.Blocks.Capacity; c > 0 && o.Blocks.Remaining < c/10 {
		list.Add(console.Warning, "datanodes", "Add disks or DataNodes, or delete files. The trash, snapshots and restore points retain deleted files.", "Less than 10%% of the space is free")
	}
	if p.Waiting > 0 {
		list.Add(console.Warning, "redundancy", "", "%s", p.WaitReason)
	}
	return list.Sort()
}

// addHAProblems adds the HA NameNodes' problems to the console's list. They are critical if a
// NameNode is unreachable or there is no leader, and otherwise warnings.
func addHAProblems(problems *console.Problems, peers []control.Member) {
	if len(peers) == 0 {
		return
	}
	level := console.Warning
	if slices.ContainsFunc(peers, func(m control.Member) bool { return m.Problem != "" }) || !slices.ContainsFunc(peers, func(m control.Member) bool { return m.IsLeader }) {
		level = console.Critical
	}
	// Reversed, so that the overall HA problem precedes its causes.
	for _, w := range slices.Backward(control.RaftGroupWarnings(peers)) {
		do := ""
		if strings.Contains(w, " is unreachable: ") {
			do = "Restart it. It catches up automatically."
		}
		problems.Add(level, "namenodes", do, "%s", w)
	}
}

// datanodesPageData returns the data of the web console's DataNodes page: the live and dead nodes'
// storage reports.
func (s *Server) datanodesPageData(*http.Request) (any, error) {
	live, dead := s.nn.StorageReports(dfs.ReportLive), s.nn.StorageReports(dfs.ReportDead)
	names := map[string]string{}
	if name := s.console.dataNodeName; name != nil {
		for _, r := range slices.Concat(live, dead) {
			names[r.Node.UUID] = name(r.Node.DatanodeID)
		}
	}
	return struct {
		NowMs        int64
		StaleAfterMs int64
		Live, Dead   []dfs.DatanodeStorageReport
		Names        map[string]string // display names of the DataNodes, keyed by UUID
	}{time.Now().UnixMilli(), s.nn.DataNodeStaleInterval().Milliseconds(), live, dead, names}, nil
}

// Limits on how many entries a page of the web console lists.
const (
	maxShownMissing   = 100
	maxShownSnapshots = 1000
	maxShownPoints    = 200
	// maxRiskBlocks limits how many low-redundancy blocks the console examines to show what data
	// one more failure would lose.
	maxRiskBlocks = 2000
)

// redundancyPageData returns the data of the web console's redundancy page: missing blocks, why
// repairs are waiting, and the data that one more failure would lose.
func (s *Server) redundancyPageData(*http.Request) (any, error) {
	risks, all := s.nn.BlockHealthView().DataLossRisks(maxRiskBlocks)
	stats := s.nn.BlockStats()
	type waitingBlocks struct {
		Reason string
		Blocks int64
	}
	waiting := []waitingBlocks{}
	for reason := range planner.NumWaitReasons {
		if count := stats.Waiting[reason]; count > 0 {
			waiting = append(waiting, waitingBlocks{reason.Description(), count})
		}
	}
	return struct {
		Counts   namespace.Counts
		Blocks   blockmanager.Stats
		Missing  []namenode.MissingBlock
		Risks    []namenode.DataLossRisk
		AllRisks bool
		Waiting  []waitingBlocks
	}{s.nn.NamespaceCounts(), stats, s.nn.BlockHealthView().MissingBlocks(maxShownMissing), risks, all, waiting}, nil
}

func (s *Server) snapshotsPageData(*http.Request) (any, error) {
	points, held := s.nn.RecentRestorePoints(maxShownPoints)
	return struct {
		NowMs  int64
		Dirs   []namenode.SnapshottableDirInfo
		Points []dfs.RestorePoint
		// Held is the size in bytes of the blocks that are kept only for restore points, the saved
		// namespace states to which an administrator can roll back.
		Held int64
	}{time.Now().UnixMilli(), s.nn.SnapshotSummary(maxShownSnapshots), points, held}, nil
}

// nameNodesView returns the data source of the web console's page that lists the HA NameNodes with
// their roles and web addresses.
func (s *Server) nameNodesView(cfg *Config) console.View {
	return func(r *http.Request) (any, error) {
		consoles := map[string]string{}
		if cfg.Peers != nil {
			for _, p := range cfg.Peers() {
				consoles[p.Name] = p.HTTP
				if r.TLS != nil {
					consoles[p.Name] = p.HTTPS
				}
			}
		}
		role, _ := s.nn.Role()
		return struct {
			Term    uint64
			Members []control.Member
			// Web console host:port of each NameNode that has one, by name.
			Consoles map[string]string
		}{role.Term, queryPeerStatuses(s.nn), consoles}, nil
	}
}
