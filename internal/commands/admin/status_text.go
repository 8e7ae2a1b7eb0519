package admin

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/internal/protocol/health"
)

// The layout of fs status, in columns.
const (
	statusLabelWidth = 12
	statusWidth      = 80
)

// printStatus prints the figures of the cluster, and then its problems.
func printStatus(w io.Writer, s *health.Status) {
	printRow(w, "Health:", strings.ToUpper(string(s.Health)))
	var nameNodes []string
	for _, n := range s.NameNodes {
		nameNodes = append(nameNodes, n.Name+" "+n.State)
	}
	printRow(w, "NameNodes:", strings.Join(nameNodes, ", "))
	if s.ReportedBy != "" {
		d, c, n := &s.DataNodes, &s.Capacity, &s.Namespace
		down := max(d.Down, d.Stale) // a NameNode of 0.5.0 sends only the latter
		printRow(w, "DataNodes:", fmt.Sprint(d.Live, " live", formatIfAny(d.Suspect, "of them suspect"),
			formatIfAny(down, "down"), formatIfAny(d.Dead, "dead"),
			formatIfAny(d.Decommissioning, "decommissioning"), formatIfAny(d.Decommissioned, "decommissioned"),
			formatIfAny(d.EnteringMaintenance, "entering maintenance"), formatIfAny(d.Maintenance, "in maintenance")))
		printRow(w, "Volumes:", fmt.Sprint(d.Volumes, " in service", formatIfAny(d.FailedVolumes, "failed")))
		printRow(w, "Capacity:", fmt.Sprintf("%s used, %s free of %s", formatBytes(c.Used), formatBytes(c.Remaining), formatBytes(c.Total)))
		if c.Quarantined > 0 {
			printRow(w, "Quarantine:", formatBytes(c.Quarantined)+"; fs dfsadmin -purgeQuarantine frees what no file needs")
		}
		printRow(w, "Namespace:", formatCount(n.Files, "file", "files")+", "+
			formatCount(n.Directories, "directory", "directories")+", "+formatCount(n.Blocks, "block", "blocks"))
		printRow(w, "Versions:", formatVersions(s))
		printRow(w, "Repair:", formatRepair(&s.Repair))
	}
	for _, p := range s.Problems {
		fmt.Fprintln(w)
		printRow(w, strings.ToUpper(string(p.Severity)), p.Headline())
		printRow(w, "", p.Remedy)
	}
}

// printRow prints a label, and beside it a text that is wrapped between words.
func printRow(w io.Writer, label, text string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && statusLabelWidth+len(line)+1+len(word) > statusWidth {
			fmt.Fprintf(w, "%-*s%s\n", statusLabelWidth, label, line)
			label, line = "", ""
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	fmt.Fprintf(w, "%-*s%s\n", statusLabelWidth, label, line)
}

// formatIfAny returns ", <n> <what>", or "" if n is 0.
func formatIfAny(n int, what string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d %s", n, what)
}

func formatCount(n int64, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, plural)
}

// formatVersions lists each version with the servers that run it.
func formatVersions(s *health.Status) string {
	servers := map[string][]string{}
	for _, n := range s.NameNodes {
		switch {
		case n.Version == "":
		case len(s.NameNodes) == 1:
			servers[n.Version] = []string{"NameNode"}
		default:
			servers[n.Version] = append(servers[n.Version], n.Name)
		}
	}
	for version, n := range s.DataNodes.Versions {
		servers[version] = append(servers[version], formatCount(int64(n), "DataNode", "DataNodes"))
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(servers)) {
		parts = append(parts, version+" ("+strings.Join(servers[version], ", ")+")")
	}
	if s.Upgrading {
		parts = append(parts, "the upgrade is not finalized")
	}
	return strings.Join(parts, "; ")
}

func formatRepair(r *health.Repair) string {
	switch {
	case r.Remaining == 0 && r.StartsInSeconds > 0:
		return fmt.Sprintf("starts in %v, unless the DataNodes return", time.Duration(r.StartsInSeconds)*time.Second)
	case r.Remaining == 0 && r.Missing == 0:
		return "none needed"
	case r.Remaining == 0:
		return "none possible"
	}
	text := fmt.Sprintf("%s left, %d in progress, %d done in %v",
		formatCount(r.Remaining, "block", "blocks"), r.Running, r.Done, time.Duration(r.Seconds)*time.Second)
	if r.Blocked != "" {
		text += "; blocked: " + r.Blocked
	}
	return text
}
