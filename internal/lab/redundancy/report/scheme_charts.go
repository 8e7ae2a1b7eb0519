package report

import (
	"slices"
	"strings"

	"redoubt/internal/lab/redundancy/result"
)

// schemeCSSClass returns the class that selects a scheme's color.
func schemeCSSClass(s result.Scheme) string { return "c-" + string(s) }

func schemeLegend(schemes []result.Scheme) []legendEntry {
	var all []legendEntry
	for _, s := range schemes {
		all = append(all, legendEntry{class: schemeCSSClass(s), text: s.Title(), mark: true})
	}
	return all
}

// Charts returns all charts that have data, in report order.
func (r *Report) Charts() []Chart {
	all := []Chart{r.durabilityCostChart()}
	if r.Run.Setup.Full && len(r.Run.Schemes) > 0 {
		all = append(all, r.storageOverheadChart(), r.readThroughputChart(), r.writeCostChart(), r.repairTrafficChart(), r.repairTimeChart())
	}
	all = append(all, r.degradedTimeChart())
	return slices.DeleteFunc(all, func(c Chart) bool { return c.Name == "" })
}

func (r *Report) storageOverheadChart() Chart {
	var points []point
	var schemes []result.Scheme
	for _, s := range r.Run.Schemes {
		schemes = append(schemes, s.Scheme)
		for _, what := range []struct {
			name   string
			get    workloadSelector
			square bool
		}{{"writes", selectHealthyWrite, true}, {"reads", selectHealthyRead, false}} {
			if x := r.Run.MedianAndRange(s.Scheme, what.get.toMetric(workloadThroughput)); x.Count > 0 {
				points = append(points, point{
					x: s.Space.Ratio, y: x.Median / 1e6, low: x.Low / 1e6, high: x.High / 1e6,
					class: schemeCSSClass(s.Scheme), square: what.square,
					tip: s.Title + ": " + what.name + " " + formatMedianAndRange(x, formatRate) + " at " + formatRatio(s.Space.Ratio),
				})
			}
		}
	}
	legend := append(
		schemeLegend(schemes),
		legendEntry{class: "c-ink", text: "read", mark: true},
		legendEntry{class: "c-ink", text: "write", mark: true, square: true},
	)
	return newScatterChart(
		"space",
		"Storage overhead against throughput",
		"For each scheme two points: bytes on disk per user byte to the right, throughput upward; a circle is reading, a square is writing.",
		"bytes on disk per user byte",
		"MB/s, all clients together",
		legend,
		points,
	)
}

// throughputBar returns the bar for a workload, or only a label if it was not measured.
func (r *Report) throughputBar(s result.Scheme, get workloadSelector, cssClass, tooltip string, labelSuffix string) bar {
	x := r.Run.MedianAndRange(s, get.toMetric(workloadThroughput))
	if x.Count == 0 {
		return bar{label: "not measured"}
	}
	return bar{
		label: strings.TrimSuffix(formatMedianAndRange(result.Spread{Median: x.Median, Count: 1, Busy: x.Busy}, formatRate)+", "+labelSuffix, ", "),
		low:   x.Low / 1e6,
		high:  x.High / 1e6,
		parts: []barSegment{{value: x.Median / 1e6, class: cssClass, tip: tooltip + ": " + formatMedianAndRange(x, formatRate)}},
	}
}

func (r *Report) readThroughputChart() Chart {
	var groups []barGroup
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		g := barGroup{name: s.Title, bars: []bar{r.throughputBar(s.Scheme, selectHealthyRead, "s-1", "healthy", "")}}
		fault := s.Scheme.DegradingFault()
		if x := s.ResultForFault(fault); x != nil {
			more := strings.TrimSuffix(x.Fault.Title(), " lost")
			if r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(fault)).High > 0 {
				more += ", some lost"
			}
			if x.Untested != "" {
				g.bars = append(g.bars, bar{label: x.Fault.Title() + ": " + untested})
			} else {
				g.bars = append(g.bars, r.throughputBar(s.Scheme, selectWorkloadDuringFault(fault, selectDegradedRead), "s-2", x.Fault.Title(), more))
			}
			if x.Rebuilding.Measured && x.Repair.Needed {
				g.bars = append(g.bars, r.throughputBar(s.Scheme, selectWorkloadDuringFault(fault, selectReadDuringRebuild), "s-3", "rebuilding", ""))
			}
		}
		groups = append(groups, g)
	}
	return newBarChart(
		"speed",
		"Read throughput: healthy, degraded and rebuilding",
		"For each scheme bars for the throughput of reading: healthy, with a node lost (one disk for schemes that can't survive a node), and while that is rebuilt.",
		"MB/s, all clients together",
		[]legendEntry{{class: "s-1", text: "healthy"}, {class: "s-2", text: "node or disk lost"}, {class: "s-3", text: "rebuilding"}},
		groups,
	)
}

func (r *Report) writeCostChart() Chart {
	var groups []barGroup
	for _, s := range r.Run.Schemes {
		if !s.Write.Measured {
			continue
		}
		disk := s.Write.DiskReadPerByte + s.Write.DiskWritePerByte
		groups = append(groups, barGroup{name: s.Title, bars: []bar{
			{parts: []barSegment{{s.Write.NetPerByte, "s-1", "network"}}, label: formatRatio(s.Write.NetPerByte)},
			{
				parts: []barSegment{{s.Write.DiskWritePerByte, "s-2", "written to disks"}, {s.Write.DiskReadPerByte, "s-2b", "read from disks"}},
				label: formatRatio(disk),
			},
			{parts: []barSegment{{s.Space.Ratio, "s-3", "kept"}}, label: formatRatio(s.Space.Ratio)},
		}})
	}
	return newBarChart(
		"cost",
		"Write amplification",
		"For each scheme bars for the bytes that cross the network, that disks write and read, and that stay on disk, per byte that a user writes.",
		"bytes per user byte",
		[]legendEntry{
			{class: "s-1", text: "network"},
			{class: "s-2", text: "disk writes"},
			{class: "s-2b", text: "disk reads"},
			{class: "s-3", text: "stored on disk"},
		},
		groups,
	)
}

// buildRepairChartBars returns each scheme's bars for the repairs after a disk and a node failure.
func (r *Report) buildRepairChartBars(draw func(s result.Scheme, f result.Fault, p result.Repair, class string) bar) []barGroup {
	var groups []barGroup
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		g := barGroup{name: s.Title}
		for j, f := range []result.Fault{result.Disk, result.Node} {
			x := s.ResultForFault(f)
			if x == nil {
				continue
			}
			class := []string{"s-1", "s-2"}[j]
			switch p := x.Repair; {
			case x.Untested != "":
				g.bars = append(g.bars, bar{label: f.Title() + ": " + untested})
			case r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(f)).High > 0 && !(p.Needed && p.Complete):
				g.bars = append(g.bars, bar{label: f.Title() + ": data lost, no rebuild"})
			case !p.Needed:
				g.bars = append(g.bars, bar{label: f.Title() + ": nothing to rebuild"})
			case !p.Complete:
				g.bars = append(g.bars, bar{label: f.Title() + ": not complete"})
			default:
				g.bars = append(g.bars, draw(s.Scheme, f, p, class))
			}
		}
		groups = append(groups, g)
	}
	return groups
}

func (r *Report) repairTrafficChart() Chart {
	groups := r.buildRepairChartBars(func(_ result.Scheme, f result.Fault, p result.Repair, _ string) bar {
		what := f.Title()
		if p.Rebuilt == 0 {
			return bar{label: what + ": nothing to rebuild"}
		}
		return bar{
			parts: []barSegment{
				{p.NetPerByte, "s-1", what + ": " + formatNumber(p.NetPerByte) + " over the network"},
				{p.ReadPerByte, "s-2", what + ": " + formatNumber(p.ReadPerByte) + " read from disks"},
			},
			label: formatNumber(p.NetPerByte+p.ReadPerByte) + ", " + what,
		}
	})
	return newBarChart(
		"moved",
		"Bytes moved per byte rebuilt",
		"For each scheme bars, after the loss of a disk and of a node, for the bytes sent over the network and read from disks per byte rebuilt.",
		"bytes per byte rebuilt",
		[]legendEntry{{class: "s-1", text: "over the network"}, {class: "s-2", text: "read from disks"}},
		groups,
	)
}

func (r *Report) repairTimeChart() Chart {
	groups := r.buildRepairChartBars(func(s result.Scheme, f result.Fault, p result.Repair, class string) bar {
		x := r.Run.MedianAndRange(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.Detect + p.Seconds }))
		label := formatSeconds(p.Detect + p.Seconds)
		if x.Busy {
			label += busyMark
		}
		return bar{
			parts: []barSegment{
				{p.Detect, "s-wait", "detected after " + formatSeconds(p.Detect)},
				{p.Seconds, class, "rebuilt in " + formatSeconds(p.Seconds)},
			},
			low:   x.Low,
			high:  x.High,
			label: label,
		}
	})
	return newBarChart(
		"time",
		"Time to full redundancy",
		"For each scheme bars, after the loss of a disk and of a node, for the time to detect it and the time to rebuild.",
		"seconds, on the emulated disks and links",
		[]legendEntry{
			{class: "s-wait", text: "until detected (a setting)"},
			{class: "s-1", text: "rebuild, disk lost"},
			{class: "s-2", text: "rebuild, node lost"},
		},
		groups,
	)
}

func (r *Report) degradedTimeChart() Chart {
	var lines []dumbbell
	for _, e := range r.listEstimates() {
		disk, node := e.DiskRebuild.Hours, e.NodeRebuild.Hours
		if disk == 0 {
			continue
		}
		label := formatSeconds(disk*3600) + "; node: data lost"
		if node > 0 {
			label = formatSeconds(disk*3600) + " and " + formatSeconds(node*3600)
		}
		lines = append(lines, dumbbell{e.Scheme.Title(), disk, node, schemeCSSClass(e.Scheme), label,
			[2]string{"a disk: " + formatSeconds(disk*3600), "a node: " + formatSeconds(node*3600)}})
	}
	return newDumbbellChart(
		"danger",
		"Window of vulnerability",
		"For each scheme two points on a log scale: the hours from the loss of a disk and of a node until full redundancy is restored.",
		"hours, log scale",
		[]legendEntry{{class: "hollow c-ink", text: "a disk is lost", mark: true}, {class: "c-ink", text: "a node is lost", mark: true}},
		lines,
	)
}
