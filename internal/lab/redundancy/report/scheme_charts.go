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
		all = append(all,
			r.storageOverheadChart(),
			r.readThroughputChart(),
			r.writeCostChart(),
			r.repairTrafficChart(),
			r.repairTimeChart())
	}
	all = append(all, r.degradedTimeChart())
	return slices.DeleteFunc(all, func(c Chart) bool { return c.Name == "" })
}

func (r *Report) storageOverheadChart() Chart {
	workloads := []struct {
		name   string
		get    workloadSelector
		square bool
	}{
		{"writes", selectHealthyWrite, true},
		{"reads", selectHealthyRead, false},
	}

	var points []point
	var schemes []result.Scheme
	for _, s := range r.Run.Schemes {
		schemes = append(schemes, s.Scheme)
		for _, workload := range workloads {
			rate := r.Run.MedianAndRange(s.Scheme, workload.get.toMetric(workloadThroughput))
			if rate.Count > 0 {
				points = append(points, point{
					x:      s.Space.Ratio,
					y:      rate.Median / 1e6,
					low:    rate.Low / 1e6,
					high:   rate.High / 1e6,
					class:  schemeCSSClass(s.Scheme),
					square: workload.square,
					tip: s.Title + ": " + workload.name + " " + formatMedianAndRange(rate, formatRate) +
						" at " + formatRatio(s.Space.Ratio),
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
		"For each scheme two points: bytes on disk per user byte to the right, throughput upward; "+
			"a circle is reading, a square is writing.",
		"bytes on disk per user byte",
		"MB/s, all clients together",
		legend,
		points,
	)
}

// throughputBar returns the bar for a workload, or only a label if it was not measured.
func (r *Report) throughputBar(
	s result.Scheme, get workloadSelector, cssClass, tooltip string, labelSuffix string,
) bar {
	rate := r.Run.MedianAndRange(s, get.toMetric(workloadThroughput))
	if rate.Count == 0 {
		return bar{label: "not measured"}
	}

	median := formatMedianAndRange(result.Spread{Median: rate.Median, Count: 1, Busy: rate.Busy}, formatRate)
	return bar{
		label: strings.TrimSuffix(median+", "+labelSuffix, ", "),
		low:   rate.Low / 1e6,
		high:  rate.High / 1e6,
		parts: []barSegment{{
			value: rate.Median / 1e6,
			class: cssClass,
			tip:   tooltip + ": " + formatMedianAndRange(rate, formatRate),
		}},
	}
}

func (r *Report) readThroughputChart() Chart {
	var groups []barGroup
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		group := barGroup{
			name: s.Title,
			bars: []bar{r.throughputBar(s.Scheme, selectHealthyRead, "s-1", "healthy", "")},
		}

		fault := s.Scheme.DegradingFault()
		if measured := s.ResultForFault(fault); measured != nil {
			labelSuffix := strings.TrimSuffix(measured.Fault.Title(), " lost")
			if r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(fault)).High > 0 {
				labelSuffix += ", some lost"
			}
			if measured.Untested != "" {
				group.bars = append(group.bars, bar{label: measured.Fault.Title() + ": " + untested})
			} else {
				degraded := selectWorkloadDuringFault(fault, selectDegradedRead)
				group.bars = append(group.bars,
					r.throughputBar(s.Scheme, degraded, "s-2", measured.Fault.Title(), labelSuffix))
			}
			if measured.Rebuilding.Measured && measured.Repair.Needed {
				rebuilding := selectWorkloadDuringFault(fault, selectReadDuringRebuild)
				group.bars = append(group.bars, r.throughputBar(s.Scheme, rebuilding, "s-3", "rebuilding", ""))
			}
		}
		groups = append(groups, group)
	}

	return newBarChart(
		"speed",
		"Read throughput: healthy, degraded and rebuilding",
		"For each scheme bars for the throughput of reading: healthy, "+
			"with a node lost (one disk for schemes that can't survive a node), and while that is rebuilt.",
		"MB/s, all clients together",
		[]legendEntry{
			{class: "s-1", text: "healthy"},
			{class: "s-2", text: "node or disk lost"},
			{class: "s-3", text: "rebuilding"},
		},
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
			{
				parts: []barSegment{{s.Write.NetPerByte, "s-1", "network"}},
				label: formatRatio(s.Write.NetPerByte),
			},
			{
				parts: []barSegment{
					{s.Write.DiskWritePerByte, "s-2", "written to disks"},
					{s.Write.DiskReadPerByte, "s-2b", "read from disks"},
				},
				label: formatRatio(disk),
			},
			{
				parts: []barSegment{{s.Space.Ratio, "s-3", "kept"}},
				label: formatRatio(s.Space.Ratio),
			},
		}})
	}

	return newBarChart(
		"cost",
		"Write amplification",
		"For each scheme bars for the bytes that cross the network, that disks write and read, "+
			"and that stay on disk, per byte that a user writes.",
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
func (r *Report) buildRepairChartBars(
	draw func(s result.Scheme, fault result.Fault, repair result.Repair, class string) bar,
) []barGroup {
	var groups []barGroup
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		group := barGroup{name: s.Title}
		for j, fault := range []result.Fault{result.Disk, result.Node} {
			measured := s.ResultForFault(fault)
			if measured == nil {
				continue
			}

			class := []string{"s-1", "s-2"}[j]
			repair := measured.Repair
			lostData := r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(fault)).High > 0
			switch {
			case measured.Untested != "":
				group.bars = append(group.bars, bar{label: fault.Title() + ": " + untested})
			case lostData && !(repair.Needed && repair.Complete):
				group.bars = append(group.bars, bar{label: fault.Title() + ": data lost, no rebuild"})
			case !repair.Needed:
				group.bars = append(group.bars, bar{label: fault.Title() + ": nothing to rebuild"})
			case !repair.Complete:
				group.bars = append(group.bars, bar{label: fault.Title() + ": not complete"})
			default:
				group.bars = append(group.bars, draw(s.Scheme, fault, repair, class))
			}
		}
		groups = append(groups, group)
	}
	return groups
}

func (r *Report) repairTrafficChart() Chart {
	drawTraffic := func(_ result.Scheme, fault result.Fault, repair result.Repair, _ string) bar {
		what := fault.Title()
		if repair.Rebuilt == 0 {
			return bar{label: what + ": nothing to rebuild"}
		}
		return bar{
			parts: []barSegment{
				{repair.NetPerByte, "s-1", what + ": " + formatNumber(repair.NetPerByte) + " over the network"},
				{repair.ReadPerByte, "s-2", what + ": " + formatNumber(repair.ReadPerByte) + " read from disks"},
			},
			label: formatNumber(repair.NetPerByte+repair.ReadPerByte) + ", " + what,
		}
	}

	groups := r.buildRepairChartBars(drawTraffic)
	return newBarChart(
		"moved",
		"Bytes moved per byte rebuilt",
		"For each scheme bars, after the loss of a disk and of a node, "+
			"for the bytes sent over the network and read from disks per byte rebuilt.",
		"bytes per byte rebuilt",
		[]legendEntry{{class: "s-1", text: "over the network"}, {class: "s-2", text: "read from disks"}},
		groups,
	)
}

func (r *Report) repairTimeChart() Chart {
	drawTime := func(scheme result.Scheme, fault result.Fault, repair result.Repair, class string) bar {
		totalTime := func(p *result.Repair) float64 { return p.Detect + p.Seconds }
		spread := r.Run.MedianAndRange(scheme, newRepairMetric(fault, totalTime))
		label := formatSeconds(repair.Detect + repair.Seconds)
		if spread.Busy {
			label += busyMark
		}
		return bar{
			parts: []barSegment{
				{repair.Detect, "s-wait", "detected after " + formatSeconds(repair.Detect)},
				{repair.Seconds, class, "rebuilt in " + formatSeconds(repair.Seconds)},
			},
			low:   spread.Low,
			high:  spread.High,
			label: label,
		}
	}

	groups := r.buildRepairChartBars(drawTime)
	return newBarChart(
		"time",
		"Time to full redundancy",
		"For each scheme bars, after the loss of a disk and of a node, "+
			"for the time to detect it and the time to rebuild.",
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
	var rows []dumbbell
	for _, estimate := range r.listEstimates() {
		disk, node := estimate.DiskRebuild.Hours, estimate.NodeRebuild.Hours
		if disk == 0 {
			continue
		}

		label := formatSeconds(disk*3600) + "; node: data lost"
		if node > 0 {
			label = formatSeconds(disk*3600) + " and " + formatSeconds(node*3600)
		}
		rows = append(rows, dumbbell{
			name:   estimate.Scheme.Title(),
			hollow: disk,
			full:   node,
			class:  schemeCSSClass(estimate.Scheme),
			label:  label,
			tips:   [2]string{"a disk: " + formatSeconds(disk*3600), "a node: " + formatSeconds(node*3600)},
		})
	}

	return newDumbbellChart(
		"danger",
		"Window of vulnerability",
		"For each scheme two points on a log scale: "+
			"the hours from the loss of a disk and of a node until full redundancy is restored.",
		"hours, log scale",
		[]legendEntry{
			{class: "hollow c-ink", text: "a disk is lost", mark: true},
			{class: "c-ink", text: "a node is lost", mark: true},
		},
		rows,
	)
}
