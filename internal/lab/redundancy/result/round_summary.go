package result

import (
	"reflect"
	"slices"
	"strings"
)

// SummarizeRounds returns each scheme's median results over the benchmark rounds, in report order.
// It skips measurements from an overloaded host or an incomplete repair, unless no others exist.
func SummarizeRounds(rounds []Round) []SchemeResult {
	var out []SchemeResult
	for _, s := range Schemes() {
		if all := resultsForScheme(rounds, s); len(all) > 0 {
			out = append(out, medianOfSchemeRounds(all))
		}
	}
	return out
}

func resultsForScheme(rounds []Round, s Scheme) (all []*SchemeResult) {
	for i := range rounds {
		for j := range rounds[i].Schemes {
			if measured := &rounds[i].Schemes[j]; measured.Scheme == s {
				all = append(all, measured)
			}
		}
	}
	return all
}

func medianOfSchemeRounds(rounds []*SchemeResult) SchemeResult {
	summary := SchemeResult{
		Scheme:     rounds[0].Scheme,
		Title:      rounds[0].Title,
		Guaranteed: rounds[0].Guaranteed,
		Repeats:    len(rounds),
	}

	// Collect each measurement from the rounds that made it.
	var errs []string
	var spaces []Space
	var mixed []float64
	var small, logs []SmallFileCost
	for _, round := range rounds {
		summary.Seconds += round.Seconds
		summary.CPU = max(summary.CPU, round.CPU)
		if round.Err != "" && !slices.Contains(errs, round.Err) {
			errs = append(errs, round.Err)
		}

		if round.Space.StoredBytes > 0 {
			spaces = append(spaces, round.Space)
		}
		if round.MixedOverhead > 0 {
			mixed = append(mixed, round.MixedOverhead)
		}
		if round.Logs.Ratio > 0 {
			small = append(small, round.Small)
			logs = append(logs, round.Logs)
		}

		for _, f := range round.Faults {
			if summary.ResultForFault(f.Fault) == nil {
				summary.Faults = append(summary.Faults, medianOfFaultRounds(f.Fault, rounds))
			}
		}
	}

	summary.Err = strings.Join(errs, "; ")
	summary.ExpectedLoss = ExpectedLoss{
		Disks: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Disks }),
		Nodes: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Nodes }),
		Racks: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Racks }),
	}
	summary.Rebuild = medianOfRepairRounds(rounds, func(s *SchemeResult) Repair { return s.Rebuild })
	summary.Space = medianOfEachField(spaces)
	summary.MixedOverhead = Median(mixed)
	summary.Small = medianOfEachField(small)
	summary.Logs = medianOfEachField(logs)
	summary.Write = medianOfWorkloadRounds(rounds, func(s *SchemeResult) *Workload { return &s.Write })
	summary.Read = medianOfWorkloadRounds(rounds, func(s *SchemeResult) *Workload { return &s.Read })

	var arrays []Array
	for _, round := range rounds {
		if round.Array != nil {
			arrays = append(arrays, *round.Array)
		}
	}
	if len(arrays) > 0 {
		median := medianOfEachField(dropOverloadedSamples(arrays, func(a Array) bool { return a.Strain.Busy }))
		median.Strain.Busy = !slices.ContainsFunc(arrays, func(a Array) bool { return !a.Strain.Busy })
		summary.Array = &median
	}
	return summary
}

// meanLoss averages the ExpectedLoss field that get selects over the benchmark rounds. It uses the
// mean because a median could be zero although some rounds can lose data.
func meanLoss(roundResults []*SchemeResult, get func(ExpectedLoss) []float64) []float64 {
	var mean []float64
	rounds := 0.0
	for _, round := range roundResults {
		shares := get(round.ExpectedLoss)
		if len(shares) == 0 {
			continue
		}

		if mean == nil {
			mean = make([]float64, len(shares))
		}
		rounds++
		for i, share := range shares {
			mean[i] += (share - mean[i]) / rounds
		}
	}
	return mean
}

// medianOfFaultRounds returns a fault's median results over the benchmark rounds in which it hit
// data.
func medianOfFaultRounds(name Fault, rounds []*SchemeResult) FaultResult {
	var tested, injected []*SchemeResult
	for _, round := range rounds {
		if fault := round.ResultForFault(name); fault != nil {
			injected = append(injected, round)
			if fault.Untested == "" {
				tested = append(tested, round)
			}
		}
	}

	summary := FaultResult{Fault: name, Title: name.Title()}
	if len(tested) == 0 {
		summary.Untested = injected[0].ResultForFault(name).Untested
		tested = injected
	}

	var survived []ReadBack
	var atRisk, predicted []float64
	for _, round := range tested {
		fault := round.ResultForFault(name)
		if fault.Note != "" && !strings.Contains(summary.Note, fault.Note) {
			summary.Note = strings.TrimPrefix(summary.Note+"; "+fault.Note, "; ")
		}
		summary.Victims = append(summary.Victims, fault.Victims...)
		atRisk = append(atRisk, float64(fault.AtRisk))
		predicted = append(predicted, float64(fault.PredictedBytes))
		survived = append(survived, fault.Survived)
	}

	summary.AtRisk = int64(Median(atRisk))
	summary.PredictedBytes = int64(Median(predicted))
	summary.Survived = medianOfEachField(survived)

	// Keep corrupt reads from any round, which a median would hide.
	for _, readBack := range survived {
		summary.Survived.WrongBytes = max(summary.Survived.WrongBytes, readBack.WrongBytes)
	}

	medianWorkload := func(get func(*FaultResult) *Workload) Workload {
		return medianOfWorkloadRounds(tested, func(s *SchemeResult) *Workload {
			return get(s.ResultForFault(name))
		})
	}
	summary.Read = medianWorkload(func(f *FaultResult) *Workload { return &f.Read })
	summary.Write = medianWorkload(func(f *FaultResult) *Workload { return &f.Write })
	summary.Rebuilding = medianWorkload(func(f *FaultResult) *Workload { return &f.Rebuilding })
	summary.Hedged = medianWorkload(func(f *FaultResult) *Workload { return &f.Hedged })
	summary.Repair = medianOfRepairRounds(tested, func(s *SchemeResult) Repair {
		return s.ResultForFault(name).Repair
	})
	return summary
}

func medianOfWorkloadRounds(rounds []*SchemeResult, get func(*SchemeResult) *Workload) Workload {
	var loads []Workload
	for _, round := range rounds {
		if load := get(round); load.Measured {
			loads = append(loads, *load)
		}
	}
	if len(loads) == 0 {
		return Workload{}
	}

	summary := medianOfEachField(dropOverloadedSamples(loads, func(l Workload) bool { return l.Strain.Busy }))
	summary.Measured = true
	summary.Strain.Busy = !slices.ContainsFunc(loads, func(l Workload) bool { return !l.Strain.Busy })
	return summary
}

func medianOfRepairRounds(rounds []*SchemeResult, get func(*SchemeResult) Repair) Repair {
	var every, needed, complete []Repair
	for _, round := range rounds {
		repair := get(round)
		every = append(every, repair)
		if repair.Needed {
			needed = append(needed, repair)
			if repair.Complete {
				complete = append(complete, repair)
			}
		}
	}

	// Prefer the repairs that finished, and then those that had something to do.
	samples := every
	switch {
	case len(complete) > 0:
		samples = complete
	case len(needed) > 0:
		samples = needed
	}

	summary := medianOfEachField(dropOverloadedSamples(samples, func(p Repair) bool { return p.Strain.Busy }))
	summary.Needed = len(needed) > 0
	// The repair must have finished in every round that needed one.
	summary.Complete = len(complete) == len(needed)
	summary.Strain.Busy = !slices.ContainsFunc(samples, func(p Repair) bool { return !p.Strain.Busy })
	return summary
}

// dropOverloadedSamples removes the values measured on an overloaded host, unless all were.
func dropOverloadedSamples[T any](samples []T, isOverloaded func(T) bool) []T {
	if !slices.ContainsFunc(samples, func(x T) bool { return !isOverloaded(x) }) {
		return samples
	}
	return slices.DeleteFunc(slices.Clone(samples), isOverloaded)
}

// medianOfEachField returns a struct in which each numeric field, even if nested, is the median of
// that field across the given structs. Other fields are zero.
func medianOfEachField[T any](all []T) (out T) {
	if len(all) == 0 {
		return out
	}

	values := make([]reflect.Value, len(all))
	for i := range all {
		values[i] = reflect.ValueOf(all[i])
	}
	setEachFieldToMedian(reflect.ValueOf(&out).Elem(), values)
	return out
}

func setEachFieldToMedian(to reflect.Value, from []reflect.Value) {
	for i := range to.NumField() {
		fields := make([]reflect.Value, len(from))
		for j := range from {
			fields[j] = from[j].Field(i)
		}
		numbers := make([]float64, len(from))

		switch field := to.Field(i); field.Kind() {
		case reflect.Struct:
			setEachFieldToMedian(field, fields)
		case reflect.Float64:
			for j := range fields {
				numbers[j] = fields[j].Float()
			}
			field.SetFloat(Median(numbers))
		case reflect.Int, reflect.Int64:
			for j := range fields {
				numbers[j] = float64(fields[j].Int())
			}
			field.SetInt(int64(Median(numbers)))
		}
	}
}

// Median returns the median of the values, or 0 if there are none.
func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	switch n := len(sorted); {
	case n == 0:
		return 0
	case n%2 == 1:
		return sorted[n/2]
	default:
		return (sorted[n/2-1] + sorted[n/2]) / 2
	}
}

// Spread is the median and range of a value over several rounds.
type Spread struct {
	Median, Low, High float64
	Count             int  // number of rounds that contributed a value
	Busy              bool // every round was measured on an overloaded host
}

// MedianAndRange returns the median, minimum and maximum of the metric that get extracts from each
// round of scheme s. Rounds on an overloaded host are used only if there are no others.
func (r *Run) MedianAndRange(s Scheme, get func(*SchemeResult) (x float64, busy, ok bool)) Spread {
	type sample struct {
		value float64
		busy  bool
	}

	rounds := resultsForScheme(r.Rounds, s)
	if len(rounds) == 0 {
		if round := r.ResultForScheme(s); round != nil {
			rounds = append(rounds, round)
		}
	}

	var samples []sample
	for _, round := range rounds {
		if value, busy, ok := get(round); ok {
			samples = append(samples, sample{value, busy})
		}
	}
	if len(samples) == 0 {
		return Spread{}
	}

	var values []float64
	for _, kept := range dropOverloadedSamples(samples, func(x sample) bool { return x.busy }) {
		values = append(values, kept.value)
	}
	return Spread{
		Median: Median(values),
		Low:    slices.Min(values),
		High:   slices.Max(values),
		Count:  len(values),
		Busy:   !slices.ContainsFunc(samples, func(x sample) bool { return !x.busy }),
	}
}

// UntestedFaults returns an error message for each fault that hit no data in some round.
func (r *Run) UntestedFaults() (all []string) {
	for _, round := range r.Rounds {
		for _, scheme := range round.Schemes {
			for _, fault := range scheme.Faults {
				text := scheme.Title + ", " + fault.Title + ": not tested: " + fault.Untested
				if fault.Untested != "" && !slices.Contains(all, text) {
					all = append(all, text)
				}
			}
		}
	}
	return all
}
