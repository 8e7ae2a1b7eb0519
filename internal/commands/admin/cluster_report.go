package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/control"
)

// printClusterReport runs dfsadmin -report: it prints the cluster totals, then the DataNodes.
func printClusterReport(ctx context.Context, a *adminSession, args []string) error {
	s, err := a.c.FsStats(ctx)
	if err != nil {
		return err
	}
	on, err := a.c.Admin().SetSafeMode(ctx, dfs.SafeModeGet)
	if err != nil {
		return err
	}
	if on {
		fmt.Fprintln(a.out, "Safe mode is ON")
	}
	if err := a.printNameNodeWarnings(ctx); err != nil {
		return err
	}
	if err := a.printRaftGroupStatus(ctx); err != nil {
		return err
	}
	present := s.Used + s.Remaining
	size := func(name string, n int64) { fmt.Fprintf(a.out, "%s: %d (%s)\n", name, n, formatBytes(n)) }
	size("Configured Capacity", s.Capacity)
	size("Present Capacity", present)
	size("DFS Remaining", s.Remaining)
	size("DFS Used", s.Used)
	used := 0.0
	if present != 0 {
		used = float64(s.Used) / float64(present)
	}
	fmt.Fprintf(a.out, "DFS Used%%: %.2f%%\n", 100*used)
	if reply, err := a.fetchRestorePoints(ctx); err == nil && len(reply.Points) > 0 { // ignore errors, so that -report also works for non-superusers
		fmt.Fprintf(a.out, "Retained only by %d restore points: %d (%s)\n", len(reply.Points), reply.Held, formatBytes(reply.Held))
	}
	if err := a.printBlockStats(ctx); err != nil {
		return err
	}
	fmt.Fprint(a.out, "\n-------------------------------------------------\n")
	return a.printDatanodeReports(ctx, args)
}

// printRaftGroupStatus prints the role and lag of each NameNode if the cluster has a Raft group.
func (a *adminSession) printRaftGroupStatus(ctx context.Context) error {
	for _, addr := range a.nodes {
		if len(a.nodes) == 1 {
			return nil
		}
		if list, err := fetchRaftMembers(ctx, a.Env, addr); err == nil && len(list) > 0 {
			fmt.Fprintf(a.out, "NameNodes (%d):\n", len(list))
			err = printRaftMembers(a.out, list)
			fmt.Fprintln(a.out)
			return err
		}
	}
	return nil
}

// printNameNodeWarnings prints each NameNode's warnings, without repeating those that they share.
// It skips Apache Hadoop NameNodes.
func (a *adminSession) printNameNodeWarnings(ctx context.Context) error {
	printed := map[string]bool{}
	for _, addr := range a.nodes {
		warnings, err := a.fetchNameNodeWarnings(ctx, addr)
		switch {
		case dfs.Is(err, dfs.Unavailable) && len(a.nodes) > 1:
			fmt.Fprintf(a.out, "WARNING: NameNode %s is unreachable: %s\n", addr, cli.ErrorMessage(err))
		case err != nil && !isUnknownRPCError(err):
			return err
		}
		for _, w := range warnings {
			if !printed[w] {
				printed[w] = true
				fmt.Fprintf(a.out, "WARNING: %s\n", w)
			}
		}
	}
	return nil
}

// fetchNameNodeWarnings returns the current warnings of the NameNode at addr.
func (a *adminSession) fetchNameNodeWarnings(ctx context.Context, addr string) ([]string, error) {
	return cli.CallNameNode(a.Env, addr, func(c *control.AdminClient) ([]string, error) {
		if len(a.nodes) == 1 {
			return c.Warnings(ctx)
		}
		return queryWithTimeout(ctx, c.Warnings)
	})
}

// isUnknownRPCError reports whether err means that the server does not implement the protocol or
// method.
func isUnknownRPCError(err error) bool {
	return dfs.Is(err, dfs.NoSuchProtocol) || dfs.Is(err, dfs.NoSuchMethod)
}

func (a *adminSession) printBlockStats(ctx context.Context) error {
	r, err := a.c.Admin().ReplicatedBlockStats(ctx)
	if err != nil {
		return err
	}
	g, err := a.c.Admin().BlockGroupStats(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.out, "Replicated Blocks:\n\tUnder replicated blocks: %d\n\tBlocks with corrupt replicas: %d\n\tMissing blocks: %d\n"+
		"\tMissing blocks (with replication factor 1): %d\n", r.LowRedundancy, r.Corrupt, r.Missing, r.MissingReplOne)
	a.printPendingBlockCounts(r)
	fmt.Fprintf(a.out, "Erasure Coded Block Groups: \n\tLow redundancy block groups: %d\n\tBlock groups with corrupt internal blocks: %d\n"+
		"\tMissing block groups: %d\n", g.LowRedundancy, g.Corrupt, g.Missing)
	a.printPendingBlockCounts(g)
	return nil
}

func (a *adminSession) printPendingBlockCounts(s client.BlockStats) {
	fmt.Fprintf(a.out, "\tLow redundancy blocks with highest priority to recover: %d\n\tPending deletion blocks: %d\n", s.HighestPriority, s.PendingDeletion)
}

// printDatanodeReports prints the DataNodes in each category that args selects, such as -live or
// -dead. By default it prints all nonempty categories except slow nodes.
func (a *adminSession) printDatanodeReports(ctx context.Context, args []string) error {
	sections := []struct {
		flag, title string
		kind        dfs.DataNodeReportType
	}{
		{"-live", "Live datanodes", dfs.ReportLive},
		{"-dead", "Dead datanodes", dfs.ReportDead},
		{"-decommissioning", "Decommissioning datanodes", dfs.ReportDecommissioning},
		{"-enteringmaintenance", "Entering maintenance datanodes", dfs.ReportEnteringMaintenance},
		{"-inmaintenance", "In maintenance datanodes", dfs.ReportInMaintenance},
		{"-slownodes", "Slow datanodes", 0},
	}
	chosen := false
	for _, s := range sections {
		chosen = chosen || slices.Contains(args, s.flag)
	}
	for _, s := range sections {
		requested := slices.Contains(args, s.flag)
		if chosen && !requested || s.kind == 0 && !requested {
			continue
		}
		var nodes []dfs.DataNodeInfo
		var err error
		if s.kind == 0 {
			nodes, err = a.c.Admin().SlowDataNodes(ctx)
		} else {
			nodes, err = a.c.Admin().DataNodeReport(ctx, s.kind)
		}
		if err != nil {
			return err
		}
		if len(nodes) == 0 && !requested {
			continue
		}
		fmt.Fprintf(a.out, "%s (%d):\n\n", s.title, len(nodes))
		for i := range nodes {
			a.printDatanodeReport(&nodes[i])
		}
	}
	return nil
}

// printDatanodeReport prints one DataNode's section of dfsadmin -report, in Hadoop's format.
func (a *adminSession) printDatanodeReport(n *dfs.DataNodeInfo) {
	p := func(format string, args ...any) { fmt.Fprintf(a.out, format, args...) }
	name := fmt.Sprintf("%s:%d", n.IP, n.XferPort)
	if n.Host != "" && n.Host != n.IP {
		name += " (" + n.Host + ")"
	}
	p("Name: %s\nHostname: %s\n", name, n.Host)
	if n.Location != "/default-rack" && n.Location != "" {
		p("Rack: %s\n", n.Location)
	}
	p(
		"Decommission Status : %s\n",
		[...]string{"Normal", "Decommission in progress", "Decommissioned", "Entering Maintenance", "In Maintenance"}[min(int(n.Admin), 4)],
	)
	size := func(name string, v int64) { p("%s: %d (%s)\n", name, v, formatBytes(v)) }
	percent := func(part, whole int64, empty float64) float64 {
		if whole <= 0 {
			return empty
		}
		return 100 * float64(part) / float64(whole)
	}
	size("Configured Capacity", n.Capacity)
	size("DFS Used", n.Used)
	size("Non DFS Used", n.NonDFSUsed)
	size("DFS Remaining", n.Remaining)
	p("DFS Used%%: %.2f%%\nDFS Remaining%%: %.2f%%\n", percent(n.Used, n.Capacity, 100), percent(n.Remaining, n.Capacity, 0))
	size("Configured Cache Capacity", n.CacheCapacity)
	size("Cache Used", n.CacheUsed)
	left := n.CacheCapacity - n.CacheUsed
	size("Cache Remaining", left)
	p("Cache Used%%: %.2f%%\nCache Remaining%%: %.2f%%\n", percent(n.CacheUsed, n.CacheCapacity, 100), percent(left, n.CacheCapacity, 0))
	p("Xceivers: %d\nLast contact: %s\n", n.Xceivers, a.formatJavaDate(n.LastUpdate))
	last := "Never"
	if n.LastReport != 0 {
		last = a.formatJavaDate(n.LastReport)
	}
	p("Last Block Report: %s\nNum of Blocks: %d\n\n\n", last, n.Blocks)
}

// formatJavaDate formats a Unix time in milliseconds like Java's Date.toString.
func (a *adminSession) formatJavaDate(ms int64) string {
	return time.UnixMilli(ms).In(a.zone).Format("Mon Jan 02 15:04:05 MST 2006")
}

// formatBytes formats a byte count with a binary unit and two decimals.
func formatBytes(n int64) string { return cli.FormatBinarySize(n, "B", 2) }
