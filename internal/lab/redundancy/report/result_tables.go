package report

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/lab/redundancy/result"
)

// Table is one table of a report. The first column is text; the rest are numbers or short words.
type Table struct {
	Name  string // stable identifier, used in links
	Title string
	Note  string // explains how to read the table
	Head  []string
	Rows  [][]string
	// Groups maps the index of a row to the heading of the group of rows that it begins.
	Groups map[int]string
}

const emptyCell = "-" // marks a value that is not measured or not applicable

// Tables returns all tables in report order.
func (r *Report) Tables() []Table {
	all := append(r.benchmarkTables(), r.fleetDurabilityTable(), r.failureRatesTable())
	if r.explainMissingVerdict() == "" { // this table names winners
		all = append(all, newEqualCostTable(r.Fleet))
	}
	return append(all, r.contrastTable(), r.assumptionsTable())
}

func (r *Report) benchmarkTables() (all []Table) {
	all = append([]Table{r.protectionTable(), r.performanceTable()}, r.expectedLossTables()...)
	all = append(all, r.injectedFaultsTable(), r.resourceCostTable())
	if r.Run.Setup.Full {
		all = append(all, r.throughputTable(), r.repairTable(), r.smallFilesTable(), r.slowNodeTable(),
			r.latencyTable(), r.raidArrayTable(), r.faultNotesTable())
	}
	all = slices.DeleteFunc(all, func(t Table) bool { return len(t.Rows) == 0 && t.Groups == nil })
	for i := range all {
		all[i] = addHostOverloadFootnote(all[i])
	}
	return all
}

func storageOverheadMetric(s *result.SchemeResult) (float64, bool, bool) {
	return s.Space.Ratio, false, s.Space.Ratio > 0
}

// describeRepetitions says how often each measurement was taken.
func (r *Report) describeRepetitions() string {
	if len(r.Run.Rounds) < 2 {
		return "Each figure was measured once."
	}
	return "Each round ran on a new cluster. Figures are medians, with the range in parentheses."
}

const untested = "not tested"

func (r *Report) throughputTable() Table {
	t := Table{Name: "speed", Title: "Throughput during faults",
		Note: "Aggregate throughput of all clients. Reads are measured immediately after the fault, and " +
			"writes after the repair, while the node is still down.",
		Head: []string{"scheme", "healthy", "disk lost", "rebuilding", "node lost", "two nodes lost", "write, node lost"}}
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		show := func(l workloadSelector) string {
			return r.formatMetric(s.Scheme, l.toMetric(workloadThroughput), formatRate)
		}
		t.Rows = append(
			t.Rows,
			[]string{
				s.Title,
				show(selectHealthyRead),
				show(selectWorkloadDuringFault(result.Disk, selectDegradedRead)),
				show(selectWorkloadDuringFault(result.Disk, selectReadDuringRebuild)),
				r.formatDegradedReadRate(
					s,
					result.Node,
				),
				r.formatDegradedReadRate(s, result.TwoNodes),
				show(selectWorkloadDuringFault(result.Node, selectDegradedWrite)),
			},
		)
	}
	return t
}

// formatDegradedReadRate formats the read rate during a fault, or returns "data lost", in which
// case a rate would be meaningless.
func (r *Report) formatDegradedReadRate(s *result.SchemeResult, f result.Fault) string {
	if r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(f)).High > 0 {
		return "data lost"
	}
	return r.formatMetric(s.Scheme, selectWorkloadDuringFault(f, selectDegradedRead).toMetric(workloadThroughput), formatRate)
}

func (r *Report) smallFilesTable() Table {
	t := Table{
		Name:  "small",
		Title: "Small files and appends",
		Head:  []string{"scheme", "small file: space", "small file: blocks", "small file: network", "log: space", "log: blocks", "log: network"},
		Note: fmt.Sprintf(
			"A small file has %s, a quarter of a cell. A log is %d such writes to one file, which is closed after each. ",
			formatBinaryBytes(result.SmallBytes),
			result.LogPieces,
		) +
			"Space and network are per user byte. Blocks counts the replicas, internal blocks and parity " +
			"blocks that the NameNode tracks per file. The space of an array includes the " +
			"checksum files.",
	}
	for _, s := range r.Run.Schemes {
		row := []string{s.Title}
		for _, kind := range []filesSelector{selectSmallFilesCost, selectAppendedLogsCost} {
			row = append(
				row,
				r.formatMetric(s.Scheme, kind.toMetric(smallFileOverhead), formatRatio),
				r.formatMetric(s.Scheme, kind.toMetric(replicasPerFile), formatCount),
				r.formatMetric(s.Scheme, kind.toMetric(func(f *result.SmallFileCost) float64 { return f.NetPerByte }), formatRatio),
			)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

func (r *Report) repairTable() Table {
	t := Table{
		Name:  "repair",
		Title: "Restoring full redundancy",
		Head:  []string{"scheme", "fault", "detected after", "rebuilt", "time", "rate", "moved per byte", "efficiency", "CPU per byte"},
		Note:  "The detection time is a setting. Moved is what went over the network and what was read from disks, per byte rebuilt; efficiency is the rate relative to the limit of the busiest emulated disk or link.",
	}
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		for _, f := range []result.Fault{result.Corruption, result.Disk, result.Node, result.Rack} {
			if x := s.ResultForFault(f); x != nil {
				t.Rows = append(t.Rows, append([]string{s.Title, f.Title()}, r.formatRepairTableCells(s.Scheme, f, x)...))
			}
		}
	}
	return t
}

func (r *Report) formatRepairTableCells(s result.Scheme, f result.Fault, x *result.FaultResult) []string {
	p := x.Repair
	detect := func() string {
		return r.formatMetric(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.Detect }), formatSeconds)
	}
	took := func() string {
		return r.formatMetric(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.Seconds }), formatSeconds)
	}
	switch {
	case x.Untested != "":
		return []string{untested, emptyCell, emptyCell, emptyCell, emptyCell, emptyCell, emptyCell}
	case !p.Needed:
		return []string{emptyCell, "nothing", emptyCell, emptyCell, emptyCell, emptyCell, emptyCell}
	case !p.Complete:
		return []string{formatSeconds(p.Detect), formatBytes(float64(p.Rebuilt)), "not complete", emptyCell, emptyCell, emptyCell, emptyCell}
	case p.Rebuilt == 0:
		return []string{detect(), emptyCell, took(), emptyCell, emptyCell, emptyCell, emptyCell}
	}
	limit, cpu := emptyCell, emptyCell
	if p.Limit > 0 {
		limit = r.formatMetric(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.Rate / p.Limit }), formatPercent)
	}
	if p.CPUPerByte > 0 {
		cpu = r.formatMetric(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.CPUPerByte }), formatNanos)
	}
	count := func(value func(*result.Repair) float64, format func(float64) string) string {
		return r.formatMetric(s, metricIgnoringHostOverload(newRepairMetric(f, value)), format)
	}
	return []string{
		detect(),
		count(func(p *result.Repair) float64 { return float64(p.Rebuilt) }, formatBytes),
		took(),
		r.formatMetric(s, newRepairMetric(f, func(p *result.Repair) float64 { return p.Rate }), formatRate),
		count(func(p *result.Repair) float64 { return p.MovedPerByte }, formatNumber),
		limit,
		cpu,
	}
}

func (r *Report) resourceCostTable() Table {
	t := Table{
		Name:  "costs",
		Title: "Cost per user byte",
		Head: []string{
			"scheme",
			"network, write",
			"disk, write",
			"disk, hsync",
			"CPU, write",
			"network, read",
			"disk, read",
			"CPU, read",
			"CPU, read, node lost",
			"stored on disk",
			"encoding time",
		},
		Note: "Per user byte. Network is what entered a DataNode or a client, disk is what was read and " +
			"written; writing counts everything until the data has its final form. CPU is the CPU time " +
			"of the whole process: servers, clients that generate and compare the bytes, emulated disks " +
			"and links.",
	}
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		moved := func(l workloadSelector, bytes func(*result.Workload) float64) string {
			return r.formatMetric(s.Scheme, l.toByteCountMetric(bytes), formatRatio)
		}
		network := func(l *result.Workload) float64 { return l.NetPerByte }
		disk := func(l *result.Workload) float64 { return l.DiskReadPerByte + l.DiskWritePerByte }
		encodeTime := func(s *result.SchemeResult) (float64, bool, bool) {
			return s.Space.EncodeSeconds, false, s.Space.Ratio > 0
		}
		t.Rows = append(
			t.Rows,
			[]string{
				s.Title,
				moved(selectHealthyWrite, network),
				moved(selectHealthyWrite, disk),
				formatIf(s.Synced.Seconds > 0, formatRatio(s.Synced.DiskPerByte)),
				r.formatMetric(s.Scheme, workloadSelector(selectHealthyWrite).cpuMetric(), formatNanos),
				moved(
					selectHealthyRead,
					network,
				),
				moved(selectHealthyRead, disk),
				r.formatMetric(s.Scheme, workloadSelector(selectHealthyRead).cpuMetric(), formatNanos),
				r.formatMetric(s.Scheme, selectWorkloadDuringFault(result.Node, selectDegradedRead).cpuMetric(), formatNanos),
				r.formatMetric(s.Scheme, storageOverheadMetric, formatRatio),
				r.formatMetric(s.Scheme, encodeTime, formatSeconds),
			},
		)
	}
	return t
}

func (r *Report) slowNodeTable() Table {
	t := Table{Name: "slow", Title: "A slow node, and hedged reads", Head: []string{"scheme", "healthy", "one node slow", "with hedged reads"},
		Note: "One node has a tenth of its rates. A hedged read tries a second location when the first does not respond in time."}
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		if x := s.ResultForFault(result.SlowNode); x == nil || x.Untested != "" {
			continue
		}
		show := func(l workloadSelector) string {
			return r.formatMetric(s.Scheme, l.toMetric(workloadThroughput), formatRate)
		}
		t.Rows = append(
			t.Rows,
			[]string{
				s.Title,
				show(selectHealthyRead),
				show(selectWorkloadDuringFault(result.SlowNode, selectDegradedRead)),
				show(selectWorkloadDuringFault(result.SlowNode, selectHedgedRead)),
			},
		)
	}
	return t
}

// latencyTable shows the read latency percentiles with a slow node.
func (r *Report) latencyTable() Table {
	t := Table{Name: "latency", Title: "Read latency with a slow node", Head: []string{"scheme", "reads", "p50", "p90", "p99", "maximum"},
		Note: "Positional reads of 256 KiB, while one node has a tenth of its rates."}
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		if x := s.ResultForFault(result.SlowNode); x == nil || x.Untested != "" {
			continue
		}
		for _, how := range []struct {
			name string
			get  workloadSelector
		}{{"normal", selectWorkloadDuringFault(result.SlowNode, selectDegradedRead)}, {"hedged", selectWorkloadDuringFault(result.SlowNode, selectHedgedRead)}} {
			row := []string{s.Title, how.name}
			for _, value := range []func(*result.Workload) float64{func(l *result.Workload) float64 { return l.P50 }, func(l *result.Workload) float64 { return l.P90 },
				func(l *result.Workload) float64 { return l.P99 }, func(l *result.Workload) float64 { return l.Max }} {
				row = append(row, r.formatMetric(s.Scheme, how.get.toMetric(value), formatSeconds))
			}
			t.Rows = append(t.Rows, row)
		}
	}
	return t
}

func (r *Report) raidArrayTable() Table {
	t := Table{Name: "array", Title: "A single array", Head: []string{"scheme", "write", "read", "read, disk lost", "sum of its disks"},
		Note: "Large reads and writes of one node's array, without network."}
	for _, s := range r.Run.Schemes {
		if s.Array == nil {
			continue
		}
		row := []string{s.Title}
		for _, value := range []func(*result.Array) float64{func(a *result.Array) float64 { return a.WriteRate }, func(a *result.Array) float64 { return a.ReadRate },
			func(a *result.Array) float64 { return a.Degraded }} {
			row = append(row, r.formatMetric(s.Scheme, func(s *result.SchemeResult) (float64, bool, bool) {
				if s.Array == nil {
					return 0, false, false
				}
				return value(s.Array), s.Array.Strain.Busy, true
			}, formatRate))
		}
		t.Rows = append(t.Rows, append(row, formatRateOrFallback(s.Array.SumRate, "unlimited")))
	}
	return t
}

func (r *Report) faultNotesTable() Table {
	t := Table{Name: "notes", Title: "Fault log", Head: []string{"scheme", "fault", "details"}}
	for _, s := range r.Run.Schemes {
		for _, f := range s.Faults {
			text := f.Note
			if f.Untested != "" {
				text = strings.TrimSuffix(untested+": "+f.Untested+"; "+text, "; ")
			}
			if len(f.Victims) > 0 {
				text = strings.TrimPrefix(text+"; hit "+strings.Join(f.Victims, ", "), "; ")
			}
			if text != "" {
				t.Rows = append(t.Rows, []string{s.Title, f.Fault.Title(), text})
			}
		}
	}
	return t
}
