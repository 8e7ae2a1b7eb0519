package fleet

import (
	"cmp"
	"math"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// Comparison holds the estimates of several schemes on the same cluster. It is not safe for
// concurrent use.
type Comparison struct {
	Cluster   Cluster
	Schemes   []SchemeEstimate
	Namespace NamespaceRisk // the same for all schemes
}

// SchemeEstimate is the estimate of one scheme.
type SchemeEstimate struct {
	Scheme result.Scheme
	Layout result.Layout
	Estimate
	// Unfit says why the cluster cannot support the scheme. Estimate is then zero.
	Unfit string `json:",omitempty"`
	// LossProbabilityWithout holds, for each of the Assumptions in order, what LossProbability
	// would be if that rate were zero.
	LossProbabilityWithout []float64

	corners []Estimate // the cached result of estimateCorners
}

// CompareSchemes estimates the given schemes. dataPerParity is k of RAID-5 across nodes.
func (c Cluster) CompareSchemes(schemes []result.Scheme, dataPerParity int) *Comparison {
	// The NameNode forms narrower parity groups if it has too few DataNodes.
	dataPerParity = min(dataPerParity, max(2, c.Nodes-1))

	comparison := &Comparison{Cluster: c, Namespace: c.EstimateNamespaceRisk()}
	for _, scheme := range schemes {
		row := SchemeEstimate{Scheme: scheme, Layout: scheme.Layout(dataPerParity)}
		var err error
		if row.Estimate, err = c.Estimate(row.Layout); err != nil {
			row.Unfit = err.Error()
		}

		for _, assumption := range Assumptions() {
			without := c
			assumption.scale(&without, 0)
			e, _ := without.Estimate(row.Layout) // it fits unless the row is unfit
			row.LossProbabilityWithout = append(row.LossProbabilityWithout, e.LossProbability)
		}
		comparison.Schemes = append(comparison.Schemes, row)
	}
	return comparison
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
	return slices.DeleteFunc(slices.Clone(c.Schemes), func(s SchemeEstimate) bool {
		return s.Unfit != "" || !match(s)
	})
}

// findLeast returns the first of the schemes with the least cost, or nil if there are none.
func findLeast(schemes []SchemeEstimate, cost func(Estimate) float64) *SchemeEstimate {
	if len(schemes) == 0 {
		return nil
	}
	least := slices.MinFunc(schemes, func(a, b SchemeEstimate) int {
		return cmp.Compare(cost(a.Estimate), cost(b.Estimate))
	})
	return &least
}

// FindBaseline returns the software scheme against which others are weighed: three replicas, or
// else the one with the least expected loss. It returns nil if no software scheme fits.
func (c *Comparison) FindBaseline() *SchemeEstimate {
	return cmp.Or(c.LookUp(result.Three), c.FindBestSoftware(math.Inf(1)))
}

// FindBestSoftware returns the software scheme with the least expected loss among those with at
// most the given storage overhead, or nil if there is none.
func (c *Comparison) FindBestSoftware(overhead float64) *SchemeEstimate {
	const padding = 1.005 // a partial last stripe does not make a scheme more expensive
	return findLeast(c.listFitting(func(s SchemeEstimate) bool {
		return s.Layout.Spare > 0 && s.Layout.ArrayData == 0 && s.Overhead <= padding*overhead
	}), Estimate.LostShare)
}

// UseCase is a need for which Recommend chooses a scheme. It chooses at the assumed failure rates,
// and except for OneMachine only among the schemes that survive a node.
type UseCase int

const (
	BulkData    UseCase = iota // the cheapest scheme that matches the baseline in risk and expected loss
	SyncedData                 // the scheme with the least expected loss that supports hsync
	SlowNetwork                // arrays with two replicas, if they match the baseline
	ScratchData                // the cheapest scheme, if it is cheaper than that for BulkData
	OneMachine                 // an array alone
)

// Advice names the scheme that suits a use case.
type Advice struct {
	UseCase UseCase
	Scheme  result.Scheme
}

// Recommend returns a scheme for each use case that one of the compared schemes can serve.
func (c *Comparison) Recommend() (all []Advice) {
	if baseline := c.FindBaseline(); baseline != nil {
		all = c.recommendAcrossNodes(baseline)
	}
	if c.LookUp(result.RAIDNode) != nil {
		all = append(all, Advice{UseCase: OneMachine, Scheme: result.RAIDNode})
	}
	return all
}

func (c *Comparison) recommendAcrossNodes(baseline *SchemeEstimate) []Advice {
	// RAID-5 at both levels is not advised, because the default benchmark does not measure it.
	isCandidate := func(s SchemeEstimate) bool { return s.Layout.Spare > 0 && s.Scheme != result.RAIDBoth }
	matchesBaseline := func(s SchemeEstimate) bool {
		if !isCandidate(s) {
			return false
		}
		riskier := s.LossProbability > similarFactor*baseline.LossProbability
		losesMore := s.LostShare() > similarFactor*baseline.LostShare()
		if riskier || losesMore {
			return false
		}

		contrast := c.CompareLoss(s.Scheme, baseline.Scheme)
		return contrast.Risk.Order != Higher && contrast.Loss.Order != Higher
	}
	overhead := func(e Estimate) float64 { return e.Overhead }

	bulk := findLeast(c.listFitting(matchesBaseline), overhead)
	advice := []Advice{{UseCase: BulkData, Scheme: bulk.Scheme}}

	syncable := c.listFitting(func(s SchemeEstimate) bool { return isCandidate(s) && !s.Layout.Striped })
	if best := findLeast(syncable, Estimate.LostShare); best != nil {
		advice = append(advice, Advice{UseCase: SyncedData, Scheme: best.Scheme})
	}

	if arrays := c.LookUp(result.RAIDReplicas); arrays != nil && matchesBaseline(*arrays) {
		advice = append(advice, Advice{UseCase: SlowNetwork, Scheme: arrays.Scheme})
	}

	if cheapest := findLeast(c.listFitting(isCandidate), overhead); cheapest.Overhead < bulk.Overhead {
		advice = append(advice, Advice{UseCase: ScratchData, Scheme: cheapest.Scheme})
	}
	return advice
}
