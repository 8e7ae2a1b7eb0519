package redundancy

import (
	"cmp"
	"fmt"

	"redoubt/internal/lab/redundancy/result"
)

// evaluatePerformanceGoals checks benchmark results against every performance goal. For a goal that
// was not measured, it records the reason.
func evaluatePerformanceGoals(r *result.Run) []result.Goal {
	g := goalChecker{r: r}
	k := r.Setup.Parity
	g.checkWriteThroughputGoal(fmt.Sprintf("writing with RAID-5 across nodes (k=%d) relative to writing 3 replicas", k), 1.3)
	g.checkStorageOverhead(k)
	for _, s := range []result.Scheme{result.RAIDCluster, result.RAIDBoth} {
		// A failed node's bandwidth is lost under any scheme, so also check the rate per remaining
		// node.
		g.checkDegradedReadRate(s, result.Node, s.Title()+": reading with a node lost relative to reading healthy, all clients together", 1)
		left := float64(r.Setup.Datanodes-1) / float64(r.Setup.Datanodes)
		g.checkDegradedReadRate(s, result.Node, s.Title()+": reading with a node lost relative to reading healthy, per remaining node", left)
	}
	g.checkDegradedReadRate(result.RAIDNode, result.Disk, result.RAIDNode.Title()+": reading with a disk lost relative to reading healthy", 1)
	for _, x := range []struct {
		s result.Scheme
		f result.Fault
	}{{result.RAIDNode, result.Disk}, {result.RAIDCluster, result.Node}, {result.RAIDCluster, result.Disk},
		{result.RAIDBoth, result.Node}, {result.RAIDBoth, result.Disk},
		{result.RS32, result.Node}, {result.RS63, result.Node}} {
		g.checkRebuildRate(x.s, x.f)
	}
	g.checkRAIDThroughputGoal("one array: large writes, relative to the sum of its disks", func(a *result.Array) float64 { return a.WriteRate })
	g.checkRAIDThroughputGoal("one array: large reads, relative to the sum of its disks", func(a *result.Array) float64 { return a.ReadRate })
	g.checkNoCorruptReads()
	return g.all
}

type goalChecker struct {
	r   *result.Run
	all []result.Goal
}

// addLowerBoundGoal records whether got >= want. A nonempty whyUnmeasured marks the goal as
// unmeasured.
func (g *goalChecker) addLowerBoundGoal(text string, got, want float64, unit, whyUnmeasured string, overloaded bool) {
	c := result.Goal{Text: text, Missing: whyUnmeasured, Want: want, Unit: unit}
	if whyUnmeasured == "" {
		c.Got = got
		c.Met = got >= want
		c.Busy = overloaded
	}
	g.all = append(g.all, c)
}

// schemeResult returns the results of a scheme and, if they are incomplete, the reason.
func (g *goalChecker) schemeResult(s result.Scheme) (*result.SchemeResult, string) {
	x := g.r.ResultForScheme(s)
	switch {
	case x == nil:
		return &result.SchemeResult{}, "not run"
	case x.Err != "":
		return x, "ended early"
	}
	return x, ""
}

// faultResult returns a scheme's results, its result for one fault, and why any are missing.
func (g *goalChecker) faultResult(s result.Scheme, f result.Fault) (*result.SchemeResult, *result.FaultResult, string) {
	x, missing := g.schemeResult(s)
	r := x.ResultForFault(f)
	switch {
	case r != nil && r.Untested != "":
		return x, r, "not tested"
	case r != nil:
		return x, r, "" // a fault's result is valid even if the benchmark failed later
	case missing == "":
		missing = "not run"
	}
	return x, &result.FaultResult{}, missing
}

func (g *goalChecker) checkWriteThroughputGoal(text string, want float64) {
	three, missing := g.schemeResult(result.Three)
	raid, also := g.schemeResult(result.RAIDCluster)
	if three.Write.Rate > 0 && raid.Write.Rate > 0 {
		g.addLowerBoundGoal(text, raid.Write.Rate/three.Write.Rate, want, "x", "", three.Write.Strain.Busy || raid.Write.Strain.Busy)
		return
	}
	g.addLowerBoundGoal(text, 0, want, "x", cmp.Or(missing, also, "not measured"), false)
}

func (g *goalChecker) checkStorageOverhead(dataPerParity int) {
	full := float64(dataPerParity+1) / float64(dataPerParity)
	// With so little data, partially filled parity groups add noticeable overhead.
	c := result.Goal{
		Text:       fmt.Sprintf("space of RAID-5 across nodes (k=%d) after encoding; %.2fx if all groups were full", dataPerParity, full),
		Want:       full * 1.03,
		Unit:       "x",
		UpperBound: true,
	}
	x, missing := g.schemeResult(result.RAIDCluster)
	c.Got = x.Space.Ratio
	if c.Got > 0 {
		c.Met = c.Got <= c.Want
	} else {
		c.Missing = cmp.Or(missing, "not measured")
	}
	g.all = append(g.all, c)
}

// checkDegradedReadRate checks the performance goal that compares read throughput during fault f
// with that of a healthy cluster.
func (g *goalChecker) checkDegradedReadRate(s result.Scheme, f result.Fault, goalText string, baselineFactor float64) {
	x, degraded, missing := g.faultResult(s, f)
	if missing == "" && (x.Read.Rate == 0 || !degraded.Read.Measured) {
		missing = "not measured"
	}
	var got float64
	if missing == "" {
		got = 100 * degraded.Read.Rate / x.Read.Rate / baselineFactor
	}
	g.addLowerBoundGoal(goalText, got, 80, "%", missing, x.Read.Strain.Busy || degraded.Read.Strain.Busy)
}

func (g *goalChecker) checkRebuildRate(s result.Scheme, f result.Fault) {
	_, degraded, missing := g.faultResult(s, f)
	p := degraded.Repair
	switch {
	case missing != "":
	case !p.Needed || p.Rebuilt == 0:
		missing = "nothing was rebuilt"
	case !p.Complete:
		missing = "not complete"
	case p.Limit == 0:
		missing = "no limit" // neither disks nor links were throttled
	}
	var got float64
	if missing == "" {
		got = 100 * p.Rate / p.Limit
	}
	want := 50.0
	if s.Layout(g.r.Setup.Parity).Striped {
		want = 80
	}
	g.addLowerBoundGoal(
		fmt.Sprintf("%s: rebuilding after %s, relative to the limit of the busiest emulated disk or link", s.Title(), f.Title()),
		got,
		want,
		"%",
		missing,
		p.Strain.Busy,
	)
}

func (g *goalChecker) checkRAIDThroughputGoal(text string, rate func(*result.Array) float64) {
	x, missing := g.schemeResult(result.RAIDNode)
	switch a := x.Array; {
	case a == nil:
		g.addLowerBoundGoal(text, 0, 70, "%", cmp.Or(missing, "not measured"), false)
	case a.SumRate == 0:
		g.addLowerBoundGoal(text, 0, 70, "%", "no limit", false)
	default:
		g.addLowerBoundGoal(text, 100*rate(a)/a.SumRate, 70, "%", "", a.Strain.Busy)
	}
}

// checkNoCorruptReads adds the goal that no byte was read incorrectly in any round.
func (g *goalChecker) checkNoCorruptReads() {
	c := result.Goal{Text: "bytes read incorrectly, in all schemes and faults", Unit: "B", UpperBound: true, Missing: "not run"}
	for _, round := range g.r.Rounds {
		for _, s := range round.Schemes {
			for _, f := range s.Faults {
				c.Missing = ""
				c.Got += float64(f.Survived.WrongBytes)
			}
		}
	}
	c.Met = c.Missing == "" && c.Got == 0
	g.all = append(g.all, c)
}
