package fleet

import (
	"cmp"
	"fmt"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// Assumption is a kind of failure whose rate the user has to assume.
type Assumption struct {
	Name   string // such as "rack failures"
	Source string // where the rate of DefaultCluster comes from
	// Format returns the rate in the given cluster, with its unit.
	Format func(Cluster) string

	// The rate is plausible from 1/spread to spread times the assumed value.
	spread float64
	scale  func(c *Cluster, factor float64)
}

// UnreadableSectors is the name of the assumption about unrecoverable read errors.
const UnreadableSectors = "unreadable sectors"

// Assumptions returns the kinds of failures in the model.
func Assumptions() []Assumption {
	formatAFR := func(afr float64) string { return fmt.Sprintf("%.3g%% a year", 100*afr) }
	return []Assumption{{
		Name:   "disk failures",
		Source: "Backblaze measured 1.6% in 2024. Schroeder and Gibson (2007) found 2% to 4% to be common.",
		Format: func(c Cluster) string { return formatAFR(c.DiskAFR) },
		spread: 2,
		scale:  func(c *Cluster, factor float64) { c.DiskAFR *= factor },
	}, {
		Name:   "node failures",
		Source: "This is our guess.",
		Format: func(c Cluster) string { return formatAFR(c.NodeAFR) },
		spread: 4,
		scale:  func(c *Cluster, factor float64) { c.NodeAFR *= factor },
	}, {
		Name:   "rack failures",
		Source: "This is our guess.",
		Format: func(c Cluster) string { return formatAFR(c.RackAFR) },
		spread: 4,
		scale:  func(c *Cluster, factor float64) { c.RackAFR *= factor },
	}, {
		Name: UnreadableSectors,
		Source: "Data sheets of hard disks give limits of 1e-14 to 1e-16. " +
			"Gray and van Ingen (2005) saw five errors in 2 PB, or 3e-16.",
		Format: func(c Cluster) string { return fmt.Sprintf("%.3g per bit", c.ReadErrorRate) },
		spread: 10,
		scale:  func(c *Cluster, factor float64) { c.ReadErrorRate *= factor },
	}, {
		Name: "power outages",
		Source: "The frequency is our guess. " +
			"Cidon et al. (2013) report that 0.5% to 1% of the nodes do not return.",
		Format: func(c Cluster) string {
			return fmt.Sprintf("%.2g a year, losing %.3g%% of nodes", c.OutagesPerYear, 100*c.OutageLoss)
		},
		spread: 4,
		scale: func(c *Cluster, factor float64) {
			c.OutagesPerYear *= factor
			// The default loss is the low end of the published range, which spans a factor of 2.
			if factor > 1 {
				c.OutageLoss = min(1, 2*c.OutageLoss)
			}
		},
	}}
}

// FindRange returns c with the assumption at the low and at the high end of its plausible range.
func (a Assumption) FindRange(c Cluster) (low, high Cluster) {
	low, high = c, c
	a.scale(&low, 1/a.spread)
	a.scale(&high, a.spread)
	return low, high
}

// listCorners returns c with every combination of the ends of the plausible ranges. Bit i of an
// index is set if assumption i is at its high end.
func (c Cluster) listCorners() []Cluster {
	corners := []Cluster{c}
	for _, a := range Assumptions() {
		highs := make([]Cluster, len(corners))
		for i := range corners {
			corners[i], highs[i] = a.FindRange(corners[i])
		}
		corners = append(corners, highs...)
	}
	return corners
}

// Order says how a measure of one scheme compares with that of another, over the whole plausible
// range of the assumptions.
type Order int

const (
	Depends Order = iota // lower at some plausible rates, and higher at others
	Lower                // never higher
	Similar              // always within similarFactor
	Higher               // never lower
)

// similarFactor is the ratio up to which two results count as equal. The model is not more exact.
const similarFactor = 1.5

// Ratio is a measure of one scheme divided by that of another. It is 1 if both are zero.
type Ratio struct {
	Assumed   float64 // at the assumed failure rates
	Low, High float64 // the extremes among those rates and the ends of their plausible ranges
	Order     Order
	// DependsOn names the assumptions that reverse the order most often, if Order is Depends. The
	// first matters most.
	DependsOn []string
}

// Contrast compares two schemes by both measures of data loss. Neither measure suffices alone: Risk
// counts one block like a whole cluster, and Loss treats frequent small losses like a rare large
// one.
type Contrast struct {
	Risk Ratio // of the probabilities of any loss
	Loss Ratio // of the expected losses per stored byte
}

// Order returns the order on which both measures agree, or Depends if there is none. A scheme is
// safer than another only if this is Lower, and as safe only if it is Similar.
func (c Contrast) Order() Order {
	if c.Risk.Order != c.Loss.Order {
		return Depends
	}
	return c.Risk.Order
}

// CompareLoss compares scheme a with scheme b at the assumed failure rates, and at every
// combination of the ends of their plausible ranges. Both schemes must fit the cluster.
func (c *Comparison) CompareLoss(a, b result.Scheme) Contrast {
	cornersA, cornersB := c.estimateCorners(a), c.estimateCorners(b)
	compare := func(measure func(Estimate) float64) Ratio {
		divide := func(x, y Estimate) float64 {
			if measure(x) == measure(y) {
				return 1
			}
			return measure(x) / measure(y)
		}
		corners := make([]float64, len(cornersA))
		for i := range corners {
			corners[i] = divide(cornersA[i], cornersB[i])
		}
		return newRatio(divide(c.LookUp(a).Estimate, c.LookUp(b).Estimate), corners)
	}

	return Contrast{
		Risk: compare(func(e Estimate) float64 { return e.LossProbability }),
		Loss: compare(Estimate.LostShare),
	}
}

// estimateCorners returns the estimates of a scheme for the clusters of listCorners.
func (c *Comparison) estimateCorners(s result.Scheme) []Estimate {
	row := c.LookUp(s)
	if row.corners == nil {
		for _, corner := range c.Cluster.listCorners() {
			estimate, err := corner.Estimate(row.Layout)
			if err != nil { // rebuilds cannot keep up with these rates, so everything is lost
				estimate = Estimate{LossProbability: 1, UserBytes: 1, LostBytes: 1}
			}
			row.corners = append(row.corners, estimate)
		}
	}
	return row.corners
}

// newRatio summarizes a ratio from its values at the assumed rates and in the order of listCorners.
func newRatio(assumed float64, corners []float64) Ratio {
	ratio := Ratio{
		Assumed: assumed,
		Low:     min(assumed, slices.Min(corners)),
		High:    max(assumed, slices.Max(corners)),
	}
	switch {
	case ratio.Low >= 1/similarFactor && ratio.High <= similarFactor:
		ratio.Order = Similar
	case ratio.High <= 1:
		ratio.Order = Lower
	case ratio.Low >= 1:
		ratio.Order = Higher
	default:
		ratio.DependsOn = findDecidingAssumptions(corners)
	}
	return ratio
}

// findDecidingAssumptions returns the assumption that most often moves a ratio across 1, followed
// by up to two others that do so at least a third as often.
func findDecidingAssumptions(corners []float64) []string {
	var names []string
	reversals := map[string]int{}
	for bit, assumption := range Assumptions() {
		names = append(names, assumption.Name)
		for i, ratio := range corners {
			otherEnd := corners[i^(1<<bit)] // differs from corner i only in this assumption
			if cmp.Compare(ratio, 1) != cmp.Compare(otherEnd, 1) {
				reversals[assumption.Name]++
			}
		}
	}

	slices.SortStableFunc(names, func(a, b string) int { return reversals[b] - reversals[a] })
	most := reversals[names[0]]
	return slices.DeleteFunc(names[:3], func(name string) bool { return 3*reversals[name] < most })
}
