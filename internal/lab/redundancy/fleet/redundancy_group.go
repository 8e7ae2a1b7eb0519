package fleet

import "math"

// HoursPerYear assumes a year of 365 days, as the published figures do.
const HoursPerYear = 8760

// RedundancyGroup models a set of units (replicas, blocks or disks) that protect the same data.
type RedundancyGroup struct {
	Units int
	// Survive[i-1] is the probability that the data is readable with i units lost, given that it
	// was with i-1. Its length is the most losses that can be tolerated. It is [1] for RAID-5 and
	// [1 1] for three replicas; for locally repairable codes it ends in a fraction.
	Survive []float64
	Causes  []FailureCause
	// Serial means that lost blocks or disks are repaired one at a time rather than in parallel.
	Serial bool
	// Unreadable is the probability that a repair with no redundancy left hits a read error.
	Unreadable float64
	// Latent is the rate at which latent sector errors destroy data once no redundancy is left.
	Latent float64
	// TotalLossRate is the rate of losing the whole group, as when a RAID array's node fails.
	TotalLossRate float64
	Bursts        []Burst
	// Inner, if set, stores each block on a RAID array that tolerates one disk failure. Causes[0]
	// then stands for the loss of an array, and its Rate is ignored.
	Inner *InnerArray
}

// FailureCause is one way in which a replica, block or disk can fail.
type FailureCause struct {
	Name string
	Rate float64 // failures per hour of one replica, block or disk
	// Repair holds the repair time in hours with one block or disk of the group lost, with two, and
	// so on. The last entry applies to all higher counts.
	Repair []float64
}

func (c FailureCause) repairTime(numLost int) float64 { return c.Repair[min(numLost, len(c.Repair))-1] }

// causeIndex returns the index of the named cause, or of the last cause if there is no match.
func (g *RedundancyGroup) causeIndex(name string) int {
	for i, c := range g.Causes {
		if c.Name == name {
			return i
		}
	}
	return len(g.Causes) - 1
}

// Burst is a correlated failure that destroys each block or disk with probability Hit. Their repair
// takes as long as for the group's last FailureCause.
type Burst struct {
	Rate float64
	Hit  float64
}

// InnerArray describes the RAID array that stores a block. A second disk failure loses the block.
type InnerArray struct {
	Disks  int
	Rate   float64 // failure rate per disk
	Repair float64 // repair time in hours
}

// survivalProbability returns the probability that the data survives the failure that brings the
// number of lost blocks or disks to lost.
func (g *RedundancyGroup) survivalProbability(lost int) float64 {
	if lost > len(g.Survive) {
		return 0
	}
	return g.Survive[lost-1]
}

// LossKind classifies how data was lost.
type LossKind int

// The kinds of loss.
const (
	Failures   LossKind = iota // more independent failures than the redundancy scheme tolerates
	Unreadable                 // a read error when no redundancy was left
	BurstLoss                  // a correlated failure exceeded what the scheme tolerates
	TotalLoss                  // the node that held all of a redundancy group's disks failed
	numLossKinds
)

func (k LossKind) String() string {
	return [...]string{"failures", "unreadable", "burst", "ruin"}[k]
}

// Loss holds the data loss rates of one redundancy group.
type Loss struct {
	MTTDL float64               // mean time to data loss in hours; +Inf if never
	Rate  [numLossKinds]float64 // losses per hour, by kind; their sum is 1/MTTDL
}

// newLoss returns the Loss with the given rates by kind.
func newLoss(rate [numLossKinds]float64) Loss {
	var sum float64
	for _, r := range rate {
		sum += r
	}
	return Loss{MTTDL: 1 / sum, Rate: rate}
}

// MTTDLYears returns the mean time to data loss in years.
func (l Loss) MTTDLYears() float64 { return l.MTTDL / HoursPerYear }

// binomialPMF returns the probability of exactly hit successes in n trials of probability p.
func binomialPMF(n, hit int, p float64) float64 {
	switch {
	case hit < 0 || hit > n:
		return 0
	case p <= 0:
		return boolToFloat(hit == 0)
	case p >= 1:
		return boolToFloat(hit == n)
	}
	return math.Exp(lnChoose(float64(n), float64(hit)) + float64(hit)*math.Log(p) + float64(n-hit)*math.Log1p(-p))
}

// lnChoose returns the natural logarithm of n choose k, or -Inf if k is out of range.
func lnChoose(n, k float64) float64 {
	if k < 0 || k > n {
		return math.Inf(-1)
	}
	a, _ := math.Lgamma(n + 1)
	b, _ := math.Lgamma(k + 1)
	c, _ := math.Lgamma(n - k + 1)
	return a - b - c
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
