//go:build linux

package main

import "fmt"

// formatComparison formats the README's table. Its cases are fixed, so that losses can't drop out.
func (r results) formatComparison() string {
	formatRow := func(title, name string, m metric, unit string) []string {
		row := []string{title}
		for _, system := range []string{redoubt, hadoop} {
			cell := "not measured"
			if values := r.find(name).values(system, m); values != nil {
				cell = formatNumber(median(values)) + unit
			}
			row = append(row, cell)
		}

		ratio := "-"
		if ratios := r.find(name).ratios(hadoop, m); ratios != nil {
			ratio = fmt.Sprintf("%.2fx", median(ratios))
		}
		return append(row, ratio)
	}
	selectFigure := func(key string) metric {
		return func(s sample) float64 { return float64(s.Figures[key]) }
	}
	rows := [][]string{
		{"**A NameNode with a million files**", "", "", ""},
		formatRow("Resident memory", restartBenchmark.name, selectFigure("resident"), " MB"),
		formatRow("Live heap", restartBenchmark.name, selectFigure("heap"), " MB"),
		formatRow("Restart, replaying 500,000 changes", restartBenchmark.name, selectFigure("replay"), " s"),
		{"**One client, three replicas**", "", "", ""},
		formatRow("Write 4 KiB files", "java/write/1", rate, "/s"),
		formatRow("Read 4 KiB files", "java/read/1", rate, "/s"),
		formatRow("Write 128 MiB", "java/write-large/1", rate, " MB/s"),
		formatRow("Read 128 MiB", "java/read-large/1", rate, " MB/s"),
	}
	text := formatMarkdown([]string{"", redoubt, hadoop, "Ratio"}, 1, rows)
	if r.hasSmokeTest() {
		return "**" + smokeWarning + "**\n\n" + text
	}
	return text
}
