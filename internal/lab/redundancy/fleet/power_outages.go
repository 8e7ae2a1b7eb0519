package fleet

import (
	"math"
)

// outageLoss returns the loss from power outages that destroy more nodes than a group tolerates.
//
// If a share q of all sets of m+1 nodes is fatal, the loss of x nodes destroys a group with the
// probability 1 - (1-q)^C(x, m+1). See Cidon et al., Copysets, USENIX ATC 2013, section 2. Here m
// is the number of lost blocks that a group tolerates.
func (m *clusterModel) outageLoss() (loss hourlyLoss) {
	rate := m.OutagesPerYear / hoursPerYear
	if rate == 0 || m.OutageLoss == 0 {
		return loss
	}

	fatal, width := m.layout.Spare+1, m.layout.NodesPerStripe()
	sequences := 1.0
	for i := range fatal {
		sequences *= float64(m.Nodes - i)
	}
	q := min(1, m.countFatalNodeSequences(m.newHealthySequence())/sequences)

	// Add up the incidents over x, the number of nodes that an outage destroys.
	for x := fatal; x <= m.Nodes; x++ {
		p := binomialPMF(m.Nodes, x, m.OutageLoss)
		if p == 0 && float64(x) > float64(m.Nodes)*m.OutageLoss {
			break // beyond the mean, the remaining terms are zero too
		}
		sets := math.Exp(lnChoose(x, fatal))
		loss.incidents += rate * p * -math.Expm1(sets*math.Log1p(-q))
	}

	// The expected loss depends only on how many of a group's own nodes are destroyed.
	for lost := fatal; lost <= width; lost++ {
		loss.share += rate * binomialPMF(width, lost, m.OutageLoss) * m.lostFraction(nodeFailure, lost)
	}
	return loss
}

// countFatalNodeSequences returns the expected number of ways to extend s by further nodes, in
// order, so that exactly the last node destroys a group.
func (m *clusterModel) countFatalNodeSequences(s *failureSequence) (count float64) {
	for rack := range min(len(s.hitNodes)+1, m.Racks) {
		nodes := m.componentsAtRisk(s, nodeFailure, rack)
		if nodes == 0 {
			continue
		}

		next := s.withFailureOnRack(rack)
		for _, g := range s.groups {
			next.groups = append(next.groups, g.groupsHitByFailure(nodeFailure, rack, nodes)...)
		}
		if len(next.groups) > 0 && next.groups[0].lost <= m.layout.Spare {
			count += nodes * m.countFatalNodeSequences(next)
			continue
		}

		var lostGroups float64
		for _, g := range next.groups {
			lostGroups += m.groups * g.share
		}
		count += nodes * probAtLeastOneEvent(lostGroups)
	}
	return count
}

// binomialPMF returns the probability of exactly k successes in n trials.
func binomialPMF(n, k int, p float64) float64 {
	ln := lnChoose(n, k) + float64(k)*math.Log(p)
	if k < n {
		ln += float64(n-k) * math.Log1p(-p)
	}
	return math.Exp(ln)
}

// lnChoose returns the natural logarithm of the binomial coefficient.
func lnChoose(n, k int) float64 {
	lnFactorial := func(x int) float64 {
		ln, _ := math.Lgamma(float64(x + 1))
		return ln
	}
	return lnFactorial(n) - lnFactorial(k) - lnFactorial(n-k)
}
