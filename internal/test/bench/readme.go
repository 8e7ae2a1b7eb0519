//go:build linux

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// faultsFile holds the results behind the tables of docs/concepts/durability.md.
const faultsFile = "interop/testdata/faults.jsonl"

// formatComparison formats the README's table, which ends with faultRows. Its cases are fixed, so
// that losses can't drop out.
func (r results) formatComparison(faultRows [][]string) string {
	formatRow := func(title, name string, m metric, unit string) []string {
		row := []string{title}
		for _, system := range []string{redoubt, hadoop} {
			cell := "not measured"
			if values := r.find(name).values(system, m); values != nil {
				cell = formatNumber(median(values)) + unit
			}
			row = append(row, cell)
		}
		return row
	}
	selectFigure := func(key string) metric {
		return func(s sample) float64 { return float64(s.Figures[key]) }
	}
	rows := [][]string{
		{"**A NameNode with a million files**", "", ""},
		formatRow("Resident memory", restartBenchmark.name, selectFigure("resident"), " MB"),
		formatRow("Restart, replaying 500,000 edits", restartBenchmark.name, selectFigure("replay"), " s"),
		{"**One client, three replicas**", "", ""},
		formatRow("Write 4 KiB files", "java/write/1", rate, "/s"),
		formatRow("Read 4 KiB files", "java/read/1", rate, "/s"),
		formatRow("Write 128 MiB", "java/write-large/1", rate, " MB/s"),
		formatRow("Read 128 MiB", "java/read-large/1", rate, " MB/s"),
		{"**One of three machines fails**", "", ""},
	}
	text := formatMarkdown([]string{"", redoubt, hadoop}, 1, slices.Concat(rows, faultRows))
	if r.hasSmokeTest() {
		return "**" + smokeWarning + "**\n\n" + text
	}
	return text
}

// faultResult is a line of faultsFile.
type faultResult struct {
	Fault      string `json:"fault"`
	DataNodes  int    `json:"dataNodes"`
	Servers    string `json:"servers"`
	Client     string `json:"client"`
	Operations map[string]struct {
		Failed  int `json:"failed"`
		Longest int `json:"longest"` // seconds
	} `json:"operations"`
}

// formatCell names the kinds of operations that failed, or else the longest delay.
func (f faultResult) formatCell() string {
	nouns := map[string]string{"append": "appends", "flush": "open files that were flushed"}
	var failed []string
	longest := 0
	for _, kind := range slices.Sorted(maps.Keys(f.Operations)) {
		if f.Operations[kind].Failed > 0 {
			failed = append(failed, cmp.Or(nouns[kind], kind+" calls"))
		}
		longest = max(longest, f.Operations[kind].Longest)
	}
	if failed != nil {
		return strings.Join(failed, " and ") + " fail"
	}
	return fmt.Sprintf("no errors; waits up to %d s", longest)
}

// loadFaultRows returns what Hadoop's client notices of faults in a cluster with three DataNodes.
func loadFaultRows() ([][]string, error) {
	text, err := os.ReadFile(faultsFile)
	if err != nil {
		return nil, err
	}
	type key struct{ fault, servers string }
	cells := map[key]string{}
	for line := range bytes.Lines(text) {
		var f faultResult
		if err := json.Unmarshal(line, &f); err != nil {
			return nil, fmt.Errorf("%s: %w", faultsFile, err)
		}
		if f.DataNodes == 3 && f.Client == "hadoop" {
			cells[key{f.Fault, f.Servers}] = f.formatCell()
		}
	}
	formatRow := func(title, fault string) []string {
		return []string{title, cmp.Or(cells[key{fault, "redoubt"}], "not measured"),
			cmp.Or(cells[key{fault, "hadoop"}], "not measured")}
	}
	return [][]string{
		formatRow("Its DataNode restarts", "restarted-datanode"),
		formatRow("Its DataNode is killed", "killed-datanode"),
		formatRow("With `best-effort`: its DataNode and NameNode are killed", "killed-machine"),
	}, nil
}
