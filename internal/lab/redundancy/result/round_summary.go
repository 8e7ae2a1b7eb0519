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
			if x := &rounds[i].Schemes[j]; x.Scheme == s {
				all = append(all, x)
			}
		}
	}
	return all
}

func medianOfSchemeRounds(rounds []*SchemeResult) SchemeResult {
	r := SchemeResult{Scheme: rounds[0].Scheme, Title: rounds[0].Title, Guaranteed: rounds[0].Guaranteed, Repeats: len(rounds)}
	var errs []string
	var spaces []Space
	var mixed []float64
	var synced []SyncedWrites
	var small, logs []SmallFileCost
	for _, s := range rounds {
		r.Seconds += s.Seconds
		r.CPU = max(r.CPU, s.CPU)
		if s.Err != "" && !slices.Contains(errs, s.Err) {
			errs = append(errs, s.Err)
		}
		if s.Space.StoredBytes > 0 {
			spaces = append(spaces, s.Space)
		}
		if s.MixedOverhead > 0 {
			mixed = append(mixed, s.MixedOverhead)
		}
		if s.Synced.Seconds > 0 {
			synced = append(synced, s.Synced)
		}
		if s.Logs.Ratio > 0 {
			small, logs = append(small, s.Small), append(logs, s.Logs)
		}
		for _, f := range s.Faults {
			if r.ResultForFault(f.Fault) == nil {
				r.Faults = append(r.Faults, medianOfFaultRounds(f.Fault, rounds))
			}
		}
	}
	r.Err = strings.Join(errs, "; ")
	r.ExpectedLoss = ExpectedLoss{
		Disks: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Disks }),
		Nodes: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Nodes }),
		Racks: meanLoss(rounds, func(l ExpectedLoss) []float64 { return l.Racks }),
	}
	r.Rebuild = medianOfRepairRounds(rounds, func(s *SchemeResult) Repair { return s.Rebuild })
	r.Space = medianOfEachField(spaces)
	r.MixedOverhead = Median(mixed)
	synced = dropOverloadedSamples(synced, func(s SyncedWrites) bool { return s.Strain.Busy })
	r.Synced = medianOfEachField(synced)
	r.Synced.Strain.Busy = len(synced) > 0 && synced[0].Strain.Busy
	r.Small = medianOfEachField(small)
	r.Logs = medianOfEachField(logs)
	r.Write = medianOfWorkloadRounds(rounds, func(s *SchemeResult) *Workload { return &s.Write })
	r.Read = medianOfWorkloadRounds(rounds, func(s *SchemeResult) *Workload { return &s.Read })
	var arrays []Array
	for _, s := range rounds {
		if s.Array != nil {
			arrays = append(arrays, *s.Array)
		}
	}
	if len(arrays) > 0 {
		a := medianOfEachField(dropOverloadedSamples(arrays, func(a Array) bool { return a.Strain.Busy }))
		a.Strain.Busy = !slices.ContainsFunc(arrays, func(a Array) bool { return !a.Strain.Busy })
		r.Array = &a
	}
	return r
}

// meanLoss averages the ExpectedLoss field that get selects over the benchmark rounds. It uses the
// mean because a median could be zero although some rounds can lose data.
func meanLoss(roundResults []*SchemeResult, get func(ExpectedLoss) []float64) []float64 {
	var mean []float64
	rounds := 0.0
	for _, s := range roundResults {
		shares := get(s.ExpectedLoss)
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
	var tested, hit []*SchemeResult
	for _, s := range rounds {
		if f := s.ResultForFault(name); f != nil {
			hit = append(hit, s)
			if f.Untested == "" {
				tested = append(tested, s)
			}
		}
	}
	r := FaultResult{Fault: name, Title: name.Title()}
	if len(tested) == 0 {
		r.Untested = hit[0].ResultForFault(name).Untested
		tested = hit
	}
	var survived []ReadBack
	var atRisk, predicted []float64
	for _, s := range tested {
		f := s.ResultForFault(name)
		if f.Note != "" && !strings.Contains(r.Note, f.Note) {
			r.Note = strings.TrimPrefix(r.Note+"; "+f.Note, "; ")
		}
		r.Victims = append(r.Victims, f.Victims...)
		atRisk = append(atRisk, float64(f.AtRisk))
		predicted = append(predicted, float64(f.PredictedBytes))
		survived = append(survived, f.Survived)
	}
	r.AtRisk = int64(Median(atRisk))
	r.PredictedBytes = int64(Median(predicted))
	r.Survived = medianOfEachField(survived)
	for _, s := range survived { // keep corrupt reads from any round, which a median would hide
		r.Survived.WrongBytes = max(r.Survived.WrongBytes, s.WrongBytes)
	}
	load := func(get func(*FaultResult) *Workload) Workload {
		return medianOfWorkloadRounds(tested, func(s *SchemeResult) *Workload { return get(s.ResultForFault(name)) })
	}
	r.Read = load(func(f *FaultResult) *Workload { return &f.Read })
	r.Write = load(func(f *FaultResult) *Workload { return &f.Write })
	r.Rebuilding = load(func(f *FaultResult) *Workload { return &f.Rebuilding })
	r.Hedged = load(func(f *FaultResult) *Workload { return &f.Hedged })
	r.Repair = medianOfRepairRounds(tested, func(s *SchemeResult) Repair { return s.ResultForFault(name).Repair })
	return r
}

func medianOfWorkloadRounds(rounds []*SchemeResult, get func(*SchemeResult) *Workload) Workload {
	var loads []Workload
	for _, s := range rounds {
		if l := get(s); l.Measured {
			loads = append(loads, *l)
		}
	}
	if len(loads) == 0 {
		return Workload{}
	}
	r := medianOfEachField(dropOverloadedSamples(loads, func(l Workload) bool { return l.Strain.Busy }))
	r.Measured = true
	r.Strain.Busy = !slices.ContainsFunc(loads, func(l Workload) bool { return !l.Strain.Busy })
	return r
}

func medianOfRepairRounds(rounds []*SchemeResult, get func(*SchemeResult) Repair) Repair {
	var every, needed, complete []Repair
	for _, s := range rounds {
		p := get(s)
		every = append(every, p)
		if p.Needed {
			needed = append(needed, p)
			if p.Complete {
				complete = append(complete, p)
			}
		}
	}
	count := every
	switch {
	case len(complete) > 0:
		count = complete
	case len(needed) > 0:
		count = needed
	}
	r := medianOfEachField(dropOverloadedSamples(count, func(p Repair) bool { return p.Strain.Busy }))
	r.Needed = len(needed) > 0
	r.Complete = len(complete) == len(needed) // the repair must have finished in every round that needed one
	r.Strain.Busy = !slices.ContainsFunc(count, func(p Repair) bool { return !p.Strain.Busy })
	return r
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
		switch f := to.Field(i); f.Kind() {
		case reflect.Struct:
			setEachFieldToMedian(f, fields)
		case reflect.Float64:
			for j := range fields {
				numbers[j] = fields[j].Float()
			}
			f.SetFloat(Median(numbers))
		case reflect.Int, reflect.Int64:
			for j := range fields {
				numbers[j] = float64(fields[j].Int())
			}
			f.SetInt(int64(Median(numbers)))
		}
	}
}

// Median returns the median of the values, or 0 if there are none.
func Median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	switch n := len(s); {
	case n == 0:
		return 0
	case n%2 == 1:
		return s[n/2]
	default:
		return (s[n/2-1] + s[n/2]) / 2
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
	type number struct {
		x    float64
		busy bool
	}
	var all []number
	rounds := resultsForScheme(r.Rounds, s)
	if len(rounds) == 0 {
		if one := r.ResultForScheme(s); one != nil {
			rounds = append(rounds, one)
		}
	}
	for _, one := range rounds {
		if x, busy, ok := get(one); ok {
			all = append(all, number{x, busy})
		}
	}
	if len(all) == 0 {
		return Spread{}
	}
	var xs []float64
	for _, n := range dropOverloadedSamples(all, func(n number) bool { return n.busy }) {
		xs = append(xs, n.x)
	}
	return Spread{Median: Median(xs), Low: slices.Min(xs), High: slices.Max(xs), Count: len(xs),
		Busy: !slices.ContainsFunc(all, func(n number) bool { return !n.busy })}
}

// UntestedFaults returns an error message for each fault that hit no data in some round.
func (r *Run) UntestedFaults() (all []string) {
	for _, round := range r.Rounds {
		for _, s := range round.Schemes {
			for _, f := range s.Faults {
				text := s.Title + ", " + f.Title + ": not tested: " + f.Untested
				if f.Untested != "" && !slices.Contains(all, text) {
					all = append(all, text)
				}
			}
		}
	}
	return all
}
