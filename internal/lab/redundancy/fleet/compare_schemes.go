package fleet

import (
	"cmp"
	"math"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// Comparison holds the estimates of several schemes on the same cluster.
type Comparison struct {
	Cluster Cluster
	Schemes []SchemeEstimate
}

// SchemeEstimate is the estimate of one scheme.
type SchemeEstimate struct {
	Scheme result.Scheme
	Layout result.Layout
	Estimate
	// Unfit says why the cluster cannot support the scheme. Estimate is then zero.
	Unfit string `json:",omitempty"`
	// LossProbabilityWithout holds LossProbability if one of the Assumptions were zero, in their order.
	LossProbabilityWithout []float64
}

// Assumption is a kind of failure whose rate the user has to assume.
type Assumption struct {
	Name   string // such as "rack failures"
	Flag   string // the flag of fs redundancy estimate that sets it
	remove func(*Cluster)
}

// Assumptions returns the kinds of failures in the model.
func Assumptions() []Assumption {
	return []Assumption{
		{"disk failures", "--disk-afr", func(c *Cluster) { c.DiskAFR = 0 }},
		{"node failures", "--node-afr", func(c *Cluster) { c.NodeAFR = 0 }},
		{"rack failures", "--rack-afr", func(c *Cluster) { c.RackAFR = 0 }},
		{"unreadable sectors", "--read-errors", func(c *Cluster) { c.ReadErrorRate = 0 }},
		{"power outages", "--outages", func(c *Cluster) { c.OutagesPerYear = 0 }},
	}
}

// CompareSchemes estimates the given schemes. dataPerParity is k of RAID-5 across nodes.
func (c Cluster) CompareSchemes(schemes []result.Scheme, dataPerParity int) *Comparison {
	// The NameNode forms narrower parity groups if it has too few DataNodes.
	dataPerParity = min(dataPerParity, max(2, c.Nodes-1))
	all := &Comparison{Cluster: c}
	for _, s := range schemes {
		row := SchemeEstimate{Scheme: s, Layout: s.Layout(dataPerParity)}
		var err error
		if row.Estimate, err = c.Estimate(row.Layout); err != nil {
			row.Unfit = err.Error()
		}
		for _, a := range Assumptions() {
			without := c
			a.remove(&without)
			e, _ := without.Estimate(row.Layout) // it fits unless the row is unfit
			row.LossProbabilityWithout = append(row.LossProbabilityWithout, e.LossProbability)
		}
		all.Schemes = append(all.Schemes, row)
	}
	return all
}

// LookUp returns the estimate of a scheme, or nil if there is none or the scheme does not fit.
func (c *Comparison) LookUp(s result.Scheme) *SchemeEstimate {
	for i, row := range c.Schemes {
		if row.Scheme == s && row.Unfit == "" {
			return &c.Schemes[i]
		}
	}
	return nil
}

// listFitting returns the schemes that fit the cluster and satisfy match.
func (c *Comparison) listFitting(match func(SchemeEstimate) bool) []SchemeEstimate {
	return slices.DeleteFunc(slices.Clone(c.Schemes), func(s SchemeEstimate) bool { return s.Unfit != "" || !match(s) })
}

// survivesNode reports whether the scheme survives the loss of a node.
func (s SchemeEstimate) survivesNode() bool { return s.Layout.Spare > 0 }

// equalRiskFactor is the ratio up to which two risks count as equal. The model is not more exact.
const equalRiskFactor = 1.5

// findCheapest returns the scheme with the least overhead among those whose risk is at most about
// maxRisk, or "" if there is none.
func findCheapest(schemes []SchemeEstimate, maxRisk float64) (best result.Scheme) {
	overhead := math.Inf(1)
	for _, s := range schemes {
		if s.LossProbability <= equalRiskFactor*maxRisk && s.Overhead < overhead {
			best, overhead = s.Scheme, s.Overhead
		}
	}
	return best
}

func findLeastRisk(schemes []SchemeEstimate) float64 {
	least := 1.0
	for _, s := range schemes {
		least = min(least, s.LossProbability)
	}
	return least
}

// Advice names the scheme that suits a use case.
type Advice struct {
	UseCase string
	Scheme  result.Scheme
	Reason  string
}

// Recommend returns a scheme for each use case that one of the compared schemes can serve.
func (c *Comparison) Recommend() []Advice {
	// RAID-5 at both levels is not advised, because the default benchmark does not measure it.
	durable := c.listFitting(func(s SchemeEstimate) bool { return s.survivesNode() && s.Scheme != result.RAIDBoth })
	large := Advice{"Large files", findCheapest(durable, findLeastRisk(durable)), "the cheapest of the safest"}
	if three := c.LookUp(result.Three); three != nil {
		large.Scheme, large.Reason = findCheapest(durable, three.LossProbability), "the cheapest that is as safe as 3 replicas"
	}
	if large.Scheme == result.Three {
		large.Reason = "since nothing cheaper is as safe"
	}
	all := []Advice{large}
	if syncable := slices.DeleteFunc(slices.Clone(durable), func(s SchemeEstimate) bool { return s.Layout.Striped }); len(syncable) > 0 {
		best := slices.MinFunc(syncable, func(a, b SchemeEstimate) int { return cmp.Compare(a.LostBytes, b.LostBytes) })
		all = append(all, Advice{"Small files, logs", best.Scheme, "the least expected loss with hsync"})
	}
	if hardware, three := c.LookUp(result.RAIDReplicas), c.LookUp(result.Three); hardware != nil && three != nil &&
		hardware.LossProbability <= equalRiskFactor*three.LossProbability {
		all = append(all, Advice{"Slow networks", hardware.Scheme, "as safe as 3, and rebuilds disks locally"})
	}
	all = append(all, Advice{"Data you can recreate", findCheapest(durable, 1), "the cheapest that survives a node"})
	if c.LookUp(result.RAIDNode) != nil {
		all = append(all, Advice{"One machine", result.RAIDNode, "with backups"})
	}
	return slices.DeleteFunc(all, func(a Advice) bool { return a.Scheme == "" })
}

// Decision describes the assumption on which the ranking of the schemes depends most.
type Decision struct {
	Assumption
	// Winner is safer than Loser without this kind of failure, but not with it. Both are empty if no
	// assumption changes the ranking; Assumption then has the largest effect on the safest scheme.
	Winner, Loser result.Scheme
}

// FindDecidingAssumption returns the kind of failure whose removal reverses the order of two schemes
// most clearly, among those that survive a node. It returns false if nothing loses data.
func (c *Comparison) FindDecidingAssumption() (d Decision, ok bool) {
	schemes := c.listFitting(func(s SchemeEstimate) bool {
		return s.survivesNode() && s.LossProbability > 0 && s.Scheme != result.RAIDBoth
	})
	if len(schemes) == 0 {
		return d, false
	}
	slices.SortStableFunc(schemes, func(a, b SchemeEstimate) int { return cmp.Compare(a.LossProbability, b.LossProbability) })
	assumptions := Assumptions()
	safest := schemes[0].LossProbabilityWithout
	d.Assumption = assumptions[slices.Index(safest, slices.Min(safest))]
	margin := 1.0
	for i, a := range assumptions {
		for j, safer := range schemes {
			for _, riskier := range schemes[j+1:] {
				const floor = 1e-30 // keeps the ratio finite
				if ratio := safer.LossProbabilityWithout[i] / max(floor, riskier.LossProbabilityWithout[i]); ratio > margin {
					d, margin = Decision{a, riskier.Scheme, safer.Scheme}, ratio
				}
			}
		}
	}
	return d, true
}
