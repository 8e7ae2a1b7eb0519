package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/lab/redundancy/report"
)

const (
	resultsFile = "internal/test/scale/results.json"
	pageFile    = "docs/concepts/performance.md"
	chartFile   = "docs/img/performance-scale.svg"
)

// result holds the figures of one cluster, by STEP.FIGURE. Latencies are in milliseconds.
type result struct {
	Nodes, Files, OpenFiles, NameNodes int
	Figures                            map[string]float64
}

// rows lists the published figures, with their titles.
var rows = [][2]string{
	{"restart.load_seconds", "Time to load the fsimage (s)"},
	{"restart.seconds", "Block reports until safe mode ends (s)"},
	{"restart.us_per_replica", "CPU time of the block reports per replica (µs)"},
	{"restart.bytes_per_file", "Resident memory per file (bytes)"},
	{"idle.cores", "Cores used for heartbeats and periodic work"},
	{"count.us_per_file", "CPU time of an owner's count per file (µs)"},
	{"write.us_per_file", "CPU time to write a file (µs)"},
	{"recover.us_per_file", "CPU time to start a lease recovery (µs)"},
	{"datanode-restart.scanned_blocks", "Blocks evaluated when one DataNode restarts"},
	{"decommission.per_second", "Blocks copied per second to decommission one DataNode"},
	{"rack-loss.repaired_blocks", "Blocks lost with one rack"},
	{"rack-loss.repair_seconds", "Time to repair them (s)"},
	{"rack-loss.live_nodes_stale", "Live DataNodes that go stale meanwhile"},
	{"delete.failures", "Of 5 large deletes, those that fail beside renames"},
	{"idle.read_p99", "Bystander's `stat`, idle: p99 (ms)"},
	{"count.read_max", "Beside a count of all files: slowest (ms)"},
	{"diff.read_max", "Beside a snapshot diff: slowest (ms)"},
	{"delete.read_max", "Beside the large deletes: slowest (ms)"},
	{"flood-counts.read_p99", "Beside 8,000 counts in flight: p99 (ms)"},
	{"flood-listings.read_p99", "Beside 8,000 listings in flight: p99 (ms)"},
	{"flood-changes.read_p99", "Beside 8,000 changes in flight: p99 (ms)"},
	{"flood-stats.read_p99", "Beside 8,000 `stat` calls on 500 connections: p99 (ms)"},
	{"rack-loss.read_mean", "During the loss of a rack: mean (ms)"},
	{"rack-loss.read_max", "During the loss of a rack: slowest (ms)"},
	{"rack-loss.change_mean", "Bystander's changes during the loss of a rack: mean (ms)"},
	{"flood-counts.heartbeat_p99", "Heartbeats beside 8,000 counts: p99 (ms)"},
	{"soak.heap_growth", "Heap after a million calls, relative to half-way"},
	{"soak.descriptors_growth", "The same for descriptors"},
	{"soak.goroutines_growth", "The same for goroutines"},
}

func loadResults() (all []*result, err error) {
	data, err := os.ReadFile(resultsFile)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(data, &all)
	return all, err
}

// recordResult replaces the stored result for r's number of DataNodes, and regenerates the docs.
func recordResult(r *result) error {
	all, err := loadResults()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for name, value := range r.Figures {
		r.Figures[name] = roundToThreeDigits(value)
	}
	all = append(slices.DeleteFunc(all, func(old *result) bool { return old.Nodes == r.Nodes }), r)
	slices.SortFunc(all, func(a, b *result) int { return cmp.Compare(a.Nodes, b.Nodes) })
	files, err := generateDocs(all)
	if err != nil {
		return err
	}
	data, err := json.MarshalIndent(all, "", "\t")
	files[resultsFile] = append(data, '\n')
	for name, data := range files {
		err = errors.Join(err, os.WriteFile(name, data, 0o600))
	}
	return err
}

func roundToThreeDigits(x float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 3, 64), 64) // a formatted number always parses
	return rounded
}

// generateDocs returns the up-to-date contents of the page and the chart, by file name.
func generateDocs(all []*result) (map[string][]byte, error) {
	const begin, end = "<!-- begin generated scale -->\n\n", "\n<!-- end generated scale -->"
	page, err := os.ReadFile(pageFile)
	if err != nil {
		return nil, err
	}
	before, rest, hasBegin := strings.Cut(string(page), begin)
	_, after, hasEnd := strings.Cut(rest, end)
	if !hasBegin || !hasEnd {
		return nil, fmt.Errorf("%s lacks the markers of the section \"scale\"", pageFile)
	}
	files := map[string][]byte{pageFile: []byte(before + begin + formatTable(all) + end + after)}
	if len(all) > 1 {
		files[chartFile] = drawChart(all)
	}
	return files, nil
}

// formatNumber formats x with commas between the thousands.
func formatNumber(x float64) string {
	s := strconv.FormatFloat(x, 'f', -1, 64)
	whole, _, _ := strings.Cut(s, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func formatTable(all []*result) string {
	var b strings.Builder
	addRow := func(title string, cell func(*result) string) {
		b.WriteString("| " + title)
		for _, r := range all {
			b.WriteString(" | " + cell(r))
		}
		b.WriteString(" |\n")
	}
	addRow("DataNodes", func(r *result) string { return formatNumber(float64(r.Nodes)) })
	addRow("---", func(*result) string { return "---:" })
	addRow("Files", func(r *result) string { return formatNumber(float64(r.Files)) })
	addRow("Open files", func(r *result) string { return formatNumber(float64(r.OpenFiles)) })
	for _, row := range rows {
		addRow(row[1], func(r *result) string {
			if value, ok := r.Figures[row[0]]; ok {
				return formatNumber(value)
			}
			return "-"
		})
	}
	return b.String()
}

func drawChart(all []*result) []byte {
	var sizes []float64
	costs := []report.Cost{{Label: "Restart, per replica"}, {Label: "Count, per file"}, {Label: "Writing a file"}}
	for _, r := range all {
		sizes = append(sizes, float64(r.Nodes))
		for i, figure := range []string{"restart.us_per_replica", "count.us_per_file", "write.us_per_file"} {
			costs[i].Values = append(costs[i].Values, r.Figures[figure])
		}
	}
	return report.NewGrowthChart("performance-scale", "DataNodes. The NameNode's CPU time is relative to the smallest cluster's.", sizes, costs).SVG()
}
