package report

import (
	"strings"

	"redoubt/internal/lab/redundancy/result"
)

// metric extracts one value from a scheme's result for one round. busy reports whether the host was
// overloaded during the measurement, and ok whether the value exists.
type metric func(*result.SchemeResult) (x float64, busy, ok bool)

// workloadSelector picks one workload from a scheme's result, or returns nil if it is absent.
type workloadSelector func(*result.SchemeResult) *result.Workload

func selectHealthyWrite(s *result.SchemeResult) *result.Workload { return &s.Write }
func selectHealthyRead(s *result.SchemeResult) *result.Workload  { return &s.Read }

// selectWorkloadDuringFault returns a function that picks read or write results measured during
// fault f. The function returns nil if f affected no data.
func selectWorkloadDuringFault(
	f result.Fault, get func(*result.FaultResult) *result.Workload,
) workloadSelector {
	return func(s *result.SchemeResult) *result.Workload {
		fault := s.ResultForFault(f)
		if fault == nil || fault.Untested != "" {
			return nil
		}
		return get(fault)
	}
}

func selectDegradedRead(f *result.FaultResult) *result.Workload      { return &f.Read }
func selectDegradedWrite(f *result.FaultResult) *result.Workload     { return &f.Write }
func selectReadDuringRebuild(f *result.FaultResult) *result.Workload { return &f.Rebuilding }
func selectHedgedRead(f *result.FaultResult) *result.Workload        { return &f.Hedged }

// toMetric returns a metric that reads one value from the selected workload's results.
func (get workloadSelector) toMetric(value func(*result.Workload) float64) metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		load := get(s)
		if load == nil || !load.Measured {
			return 0, false, false
		}
		return value(load), load.Strain.Busy, true
	}
}

func workloadThroughput(load *result.Workload) float64 { return load.Rate }

// toByteCountMetric is like toMetric for byte counts, which host overload does not affect.
func (get workloadSelector) toByteCountMetric(value func(*result.Workload) float64) metric {
	return metricIgnoringHostOverload(get.toMetric(value))
}

func metricIgnoringHostOverload(get metric) metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		x, _, ok := get(s)
		return x, false, ok
	}
}

// cpuMetric returns the workload's CPU time per byte, which is absent if the OS does not report it.
func (get workloadSelector) cpuMetric() metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		load := get(s)
		if load == nil || !load.Measured || load.CPUPerByte == 0 {
			return 0, false, false
		}
		return load.CPUPerByte, load.Strain.Busy, true
	}
}

// filesSelector picks a scheme's result for either small files or appended logs.
type filesSelector func(*result.SchemeResult) *result.SmallFileCost

func selectSmallFilesCost(s *result.SchemeResult) *result.SmallFileCost   { return &s.Small }
func selectAppendedLogsCost(s *result.SchemeResult) *result.SmallFileCost { return &s.Logs }

func smallFileOverhead(f *result.SmallFileCost) float64 { return f.Ratio }
func replicasPerFile(f *result.SmallFileCost) float64   { return f.Replicas }

func (get filesSelector) toMetric(value func(*result.SmallFileCost) float64) metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		return value(get(s)), false, get(s).Ratio > 0
	}
}

// newRepairMetric returns a metric for the repair after fault f. An incomplete repair has no value.
func newRepairMetric(f result.Fault, value func(*result.Repair) float64) metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		fault := s.ResultForFault(f)
		if fault == nil || fault.Untested != "" || !fault.Repair.Needed || !fault.Repair.Complete {
			return 0, false, false
		}
		return value(&fault.Repair), fault.Repair.Strain.Busy, true
	}
}

// dataLossFractionMetric returns the metric for the share of user bytes unreadable during f.
func dataLossFractionMetric(f result.Fault) metric {
	return func(s *result.SchemeResult) (float64, bool, bool) {
		fault := s.ResultForFault(f)
		if fault == nil || fault.Untested != "" || fault.Survived.Bytes == 0 {
			return 0, false, false
		}
		return float64(fault.Survived.LostBytes) / float64(fault.Survived.Bytes), false, true
	}
}

// formatMetric formats a metric's median and range, with an asterisk if the host was overloaded.
func (r *Report) formatMetric(s result.Scheme, get metric, format func(float64) string) string {
	return formatMedianAndRange(r.Run.MedianAndRange(s, get), format)
}

const busyMark = "*"

func formatMedianAndRange(spread result.Spread, format func(float64) string) string {
	if spread.Count == 0 {
		return emptyCell
	}

	text := format(spread.Median)
	if spread.Busy {
		text += busyMark
	}
	low, high := format(spread.Low), format(spread.High)
	if spread.Count == 1 || low == high {
		return text
	}

	// Omit the unit from the range if all three values have the same one.
	lowNumber, lowUnit, _ := strings.Cut(low, " ")
	_, highUnit, _ := strings.Cut(high, " ")
	_, unit, _ := strings.Cut(format(spread.Median), " ")
	if lowUnit == highUnit && lowUnit == unit {
		highNumber, _, _ := strings.Cut(high, " ")
		return text + " (" + lowNumber + "-" + highNumber + ")"
	}
	return text + " (" + low + "-" + high + ")"
}

// addHostOverloadFootnote adds a footnote to t if any cell was measured on an overloaded host.
func addHostOverloadFootnote(t Table) Table {
	for _, row := range t.Rows {
		for _, cell := range row {
			if strings.Contains(cell, busyMark) {
				t.Note = strings.TrimSpace(t.Note + " " + busyNote)
				return t
			}
		}
	}
	return t
}

const busyNote = "* marks timings that are unreliable because this machine was busy."

// countCellsMeasuredUnderOverload counts the numeric cells marked for host overload, and the total.
func (r *Report) countCellsMeasuredUnderOverload() (overloaded, total int) {
	for _, t := range r.benchmarkTables() {
		for _, row := range t.Rows {
			for _, cell := range row[1:] {
				if strings.ContainsAny(cell, "0123456789") {
					total++
				}
				if strings.Contains(cell, busyMark) {
					overloaded++
				}
			}
		}
	}
	return overloaded, total
}
