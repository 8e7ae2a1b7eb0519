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
	all := append(r.benchmarkTables(), r.fleetDurabilityTable(), r.namespaceRiskTable(), r.failureRatesTable())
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
	table := Table{
		Name:  "speed",
		Title: "Throughput during faults",
		Note: "Aggregate throughput of all clients. Reads are measured immediately after the fault, and " +
			"writes after the repair, while the node is still down.",
		Head: []string{
			"scheme", "healthy", "disk lost", "rebuilding", "node lost", "two nodes lost", "write, node lost",
		},
	}

	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		show := func(workload workloadSelector) string {
			return r.formatMetric(s.Scheme, workload.toMetric(workloadThroughput), formatRate)
		}
		table.Rows = append(table.Rows, []string{
			s.Title,
			show(selectHealthyRead),
			show(selectWorkloadDuringFault(result.Disk, selectDegradedRead)),
			show(selectWorkloadDuringFault(result.Disk, selectReadDuringRebuild)),
			r.formatDegradedReadRate(s, result.Node),
			r.formatDegradedReadRate(s, result.TwoNodes),
			show(selectWorkloadDuringFault(result.Node, selectDegradedWrite)),
		})
	}
	return table
}

// formatDegradedReadRate formats the read rate during a fault, or returns "data lost", in which
// case a rate would be meaningless.
func (r *Report) formatDegradedReadRate(s *result.SchemeResult, f result.Fault) string {
	if r.Run.MedianAndRange(s.Scheme, dataLossFractionMetric(f)).High > 0 {
		return "data lost"
	}
	degradedRead := selectWorkloadDuringFault(f, selectDegradedRead)
	return r.formatMetric(s.Scheme, degradedRead.toMetric(workloadThroughput), formatRate)
}

func (r *Report) smallFilesTable() Table {
	table := Table{
		Name:  "small",
		Title: "Small files and appends",
		Head: []string{
			"scheme",
			"small file: space", "small file: blocks", "small file: network",
			"log: space", "log: blocks", "log: network",
		},
		Note: fmt.Sprintf("A small file has %s, a quarter of a cell. "+
			"A log is %d such writes to one file, which is closed after each. ",
			formatBinaryBytes(result.SmallBytes), result.LogPieces) +
			"Space and network are per user byte. Blocks counts the replicas, internal blocks and parity " +
			"blocks that the NameNode tracks per file. The space of an array includes the " +
			"checksum files.",
	}

	network := func(f *result.SmallFileCost) float64 { return f.NetPerByte }
	for _, s := range r.Run.Schemes {
		row := []string{s.Title}
		for _, kind := range []filesSelector{selectSmallFilesCost, selectAppendedLogsCost} {
			row = append(row,
				r.formatMetric(s.Scheme, kind.toMetric(smallFileOverhead), formatRatio),
				r.formatMetric(s.Scheme, kind.toMetric(replicasPerFile), formatCount),
				r.formatMetric(s.Scheme, kind.toMetric(network), formatRatio))
		}
		table.Rows = append(table.Rows, row)
	}
	return table
}

func (r *Report) repairTable() Table {
	table := Table{
		Name:  "repair",
		Title: "Restoring full redundancy",
		Head: []string{
			"scheme", "fault", "detected after", "rebuilt", "time", "rate", "moved per byte", "efficiency",
			"CPU per byte",
		},
		Note: "The detection time is a setting. " +
			"Moved is what went over the network and what was read from disks, per byte rebuilt; " +
			"efficiency is the rate relative to the limit of the busiest emulated disk or link.",
	}

	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		for _, f := range []result.Fault{result.Corruption, result.Disk, result.Node, result.Rack} {
			if measured := s.ResultForFault(f); measured != nil {
				cells := r.formatRepairTableCells(s.Scheme, f, measured)
				table.Rows = append(table.Rows, append([]string{s.Title, f.Title()}, cells...))
			}
		}
	}
	return table
}

// formatRepairTableCells returns the cells of a row of repairTable that follow the scheme and the
// fault.
func (r *Report) formatRepairTableCells(
	scheme result.Scheme, fault result.Fault, measured *result.FaultResult,
) []string {
	// A timing is marked if the host was overloaded, which does not affect a count.
	timing := func(value func(*result.Repair) float64, format func(float64) string) string {
		return r.formatMetric(scheme, newRepairMetric(fault, value), format)
	}
	count := func(value func(*result.Repair) float64, format func(float64) string) string {
		return r.formatMetric(scheme, metricIgnoringHostOverload(newRepairMetric(fault, value)), format)
	}
	detect := func() string { return timing(func(p *result.Repair) float64 { return p.Detect }, formatSeconds) }
	took := func() string { return timing(func(p *result.Repair) float64 { return p.Seconds }, formatSeconds) }

	repair := measured.Repair
	switch {
	case measured.Untested != "":
		return []string{untested, emptyCell, emptyCell, emptyCell, emptyCell, emptyCell, emptyCell}
	case !repair.Needed:
		return []string{emptyCell, "nothing", emptyCell, emptyCell, emptyCell, emptyCell, emptyCell}
	case !repair.Complete:
		return []string{
			formatSeconds(repair.Detect), formatBytes(float64(repair.Rebuilt)), "not complete",
			emptyCell, emptyCell, emptyCell, emptyCell,
		}
	case repair.Rebuilt == 0:
		return []string{detect(), emptyCell, took(), emptyCell, emptyCell, emptyCell, emptyCell}
	}

	limit, cpu := emptyCell, emptyCell
	if repair.Limit > 0 {
		limit = timing(func(p *result.Repair) float64 { return p.Rate / p.Limit }, formatPercent)
	}
	if repair.CPUPerByte > 0 {
		cpu = timing(func(p *result.Repair) float64 { return p.CPUPerByte }, formatNanos)
	}

	return []string{
		detect(),
		count(func(p *result.Repair) float64 { return float64(p.Rebuilt) }, formatBytes),
		took(),
		timing(func(p *result.Repair) float64 { return p.Rate }, formatRate),
		count(func(p *result.Repair) float64 { return p.MovedPerByte }, formatNumber),
		limit,
		cpu,
	}
}

func (r *Report) resourceCostTable() Table {
	table := Table{
		Name:  "costs",
		Title: "Cost per user byte",
		Head: []string{
			"scheme",
			"network, write",
			"disk, write",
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
		moved := func(workload workloadSelector, bytes func(*result.Workload) float64) string {
			return r.formatMetric(s.Scheme, workload.toByteCountMetric(bytes), formatRatio)
		}
		network := func(load *result.Workload) float64 { return load.NetPerByte }
		disk := func(load *result.Workload) float64 { return load.DiskReadPerByte + load.DiskWritePerByte }
		encodeTime := func(s *result.SchemeResult) (float64, bool, bool) {
			return s.Space.EncodeSeconds, false, s.Space.Ratio > 0
		}
		degradedRead := selectWorkloadDuringFault(result.Node, selectDegradedRead)

		table.Rows = append(table.Rows, []string{
			s.Title,
			moved(selectHealthyWrite, network),
			moved(selectHealthyWrite, disk),
			r.formatMetric(s.Scheme, workloadSelector(selectHealthyWrite).cpuMetric(), formatNanos),
			moved(selectHealthyRead, network),
			moved(selectHealthyRead, disk),
			r.formatMetric(s.Scheme, workloadSelector(selectHealthyRead).cpuMetric(), formatNanos),
			r.formatMetric(s.Scheme, degradedRead.cpuMetric(), formatNanos),
			r.formatMetric(s.Scheme, storageOverheadMetric, formatRatio),
			r.formatMetric(s.Scheme, encodeTime, formatSeconds),
		})
	}
	return table
}

func (r *Report) slowNodeTable() Table {
	table := Table{
		Name:  "slow",
		Title: "A slow node, and hedged reads",
		Head:  []string{"scheme", "healthy", "one node slow", "with hedged reads"},
		Note: "One node has a tenth of its rates. " +
			"A hedged read tries a second location when the first does not respond in time.",
	}

	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		if fault := s.ResultForFault(result.SlowNode); fault == nil || fault.Untested != "" {
			continue
		}

		show := func(workload workloadSelector) string {
			return r.formatMetric(s.Scheme, workload.toMetric(workloadThroughput), formatRate)
		}
		table.Rows = append(table.Rows, []string{
			s.Title,
			show(selectHealthyRead),
			show(selectWorkloadDuringFault(result.SlowNode, selectDegradedRead)),
			show(selectWorkloadDuringFault(result.SlowNode, selectHedgedRead)),
		})
	}
	return table
}

// latencyTable shows the read latency percentiles with a slow node.
func (r *Report) latencyTable() Table {
	table := Table{
		Name:  "latency",
		Title: "Read latency with a slow node",
		Head:  []string{"scheme", "reads", "p50", "p90", "p99", "maximum"},
		Note:  "Positional reads of 256 KiB, while one node has a tenth of its rates.",
	}
	readKinds := []struct {
		name string
		get  workloadSelector
	}{
		{"normal", selectWorkloadDuringFault(result.SlowNode, selectDegradedRead)},
		{"hedged", selectWorkloadDuringFault(result.SlowNode, selectHedgedRead)},
	}
	percentiles := []func(*result.Workload) float64{
		func(load *result.Workload) float64 { return load.P50 },
		func(load *result.Workload) float64 { return load.P90 },
		func(load *result.Workload) float64 { return load.P99 },
		func(load *result.Workload) float64 { return load.Max },
	}

	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		if fault := s.ResultForFault(result.SlowNode); fault == nil || fault.Untested != "" {
			continue
		}
		for _, kind := range readKinds {
			row := []string{s.Title, kind.name}
			for _, percentile := range percentiles {
				row = append(row, r.formatMetric(s.Scheme, kind.get.toMetric(percentile), formatSeconds))
			}
			table.Rows = append(table.Rows, row)
		}
	}
	return table
}

func (r *Report) raidArrayTable() Table {
	table := Table{
		Name:  "array",
		Title: "A single array",
		Head:  []string{"scheme", "write", "read", "read, disk lost", "sum of its disks"},
		Note:  "Large reads and writes of one node's array, without network.",
	}
	rates := []func(*result.Array) float64{
		func(a *result.Array) float64 { return a.WriteRate },
		func(a *result.Array) float64 { return a.ReadRate },
		func(a *result.Array) float64 { return a.Degraded },
	}

	for _, s := range r.Run.Schemes {
		if s.Array == nil {
			continue
		}

		row := []string{s.Title}
		for _, rate := range rates {
			rateInRound := func(inRound *result.SchemeResult) (float64, bool, bool) {
				if inRound.Array == nil {
					return 0, false, false
				}
				return rate(inRound.Array), inRound.Array.Strain.Busy, true
			}
			row = append(row, r.formatMetric(s.Scheme, rateInRound, formatRate))
		}
		table.Rows = append(table.Rows, append(row, formatRateOrFallback(s.Array.SumRate, "unlimited")))
	}
	return table
}

func (r *Report) faultNotesTable() Table {
	table := Table{Name: "notes", Title: "Fault log", Head: []string{"scheme", "fault", "details"}}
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
				table.Rows = append(table.Rows, []string{s.Title, f.Fault.Title(), text})
			}
		}
	}
	return table
}
