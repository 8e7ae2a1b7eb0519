package fleet

import "math"

// LossEstimate holds a scheme's loss rates for a whole fleet.
type LossEstimate struct {
	// Events is the number of data loss incidents per hour, by kind, regardless of their size.
	Events [numLossKinds]float64
	// Bytes is the fraction of user bytes lost per year, by kind. It does not depend on placement.
	Bytes [numLossKinds]float64
	// MTTDL is the mean time to data loss in hours. Year is the probability of a loss in a year.
	MTTDL, Year float64
	// Degraded is the hours per year in which a redundancy group lacks a block or disk. Critical is
	// the hours per year in which one more failure would lose data.
	Degraded, Critical float64
}

// EstimateFleetDataLoss derives a fleet's loss rates from the per-group rates in loss. Placement
// determines how many groups fail together. With G groups of n units on D disks in R racks, a given
// set of i disks on different racks holds
//
//	g = G * C(n,i) / C(R,i) / (D/R)^i
//
// groups on average. Losing that set loses data with probability 1-exp(-g), so the G groups cause
// as many events as G (1-exp(-g)) / g independent groups would.
func EstimateFleetDataLoss(g RedundancyGroup, p Placement, loss Loss) LossEstimate {
	approximate := ApproximateDataLossRate(g)
	var f LossEstimate
	states := g.approximateMarkovStateRates()
	var events [numLossKinds]float64                // approximate data loss events per hour, by kind
	overlapLosses := make([]float64, len(g.Bursts)) // per outage type: mean losses that involve an earlier failure
	for _, s := range sortedStates(states) {
		state := states[s]
		lost := s.totalLostUnits()
		if lost > 0 {
			f.Degraded += state.share * HoursPerYear
			if lost == len(g.Survive) {
				f.Critical += state.share * HoursPerYear
			}
		}
		p.addIndependentFailureLossRate(&g, s, state, &events)
		p.addReadErrorLossRate(&g, s, state, &events)
		if lost > 0 {
			for i, b := range g.Bursts {
				overlapLosses[i] += p.meanLossesFromCorrelatedFailure(&g, s, state, b)
			}
		}
	}
	if g.Inner != nil {
		degraded := float64(g.Inner.Disks) * g.Inner.Rate * g.Inner.Repair
		f.Degraded += HoursPerYear * degraded * float64(g.Units)
	}
	p.addSiteOutageLossRate(&g, overlapLosses, &events)
	p.addNodeFailureLossRate(&g, &events)
	var total float64
	for k := range events {
		if approximate.Rate[k] > 0 { // correct the approximation with the exact Markov chain result
			events[k] *= loss.Rate[k] / approximate.Rate[k]
		}
		f.Events[k] = events[k]
		total += events[k]
		lostBytes := p.LostShare * p.UserBytes
		if LossKind(k) == Unreadable {
			lostBytes = p.BlockBytes
		}
		f.Bytes[k] = loss.Rate[k] * HoursPerYear * min(1, lostBytes/p.UserBytes)
	}
	f.MTTDL = 1 / total
	f.Year = -math.Expm1(-total * HoursPerYear)
	return f
}

// groupsPerFailedDiskSet returns the mean number of redundancy groups that share one set of failed
// disks or nodes on different racks. Such groups fail together, so effective is the number of
// independent groups that would lose data as often as the whole fleet.
func (p Placement) groupsPerFailedDiskSet(g *RedundancyGroup, s groupState) (groupsPerSet, effective float64) {
	i := float64(s.totalLostUnits())
	if !p.Spread || i == 0 {
		return 1, p.Groups
	}
	// Expected count: total groups * C(group size, i) / C(racks, i) / (disks per rack)^i.
	ln := math.Log(p.Groups) + lnChoose(float64(g.Units), i) - lnChoose(p.Racks, i)
	for c, n := range s.lost {
		if n > 0 {
			ln -= float64(n) * math.Log(p.Sets[c]/p.Racks)
		}
	}
	groupsPerSet = math.Exp(ln)
	return groupsPerSet, p.Groups * -math.Expm1(-groupsPerSet) / groupsPerSet
}

// addIndependentFailureLossRate adds the rate of data loss from one more failure in state s.
func (p Placement) addIndependentFailureLossRate(g *RedundancyGroup, s groupState, state stateFlow, events *[numLossKinds]float64) {
	causes := g.effectiveFailureCauses()
	up := float64(g.Units - s.totalLostUnits())
	for c, cause := range causes {
		to := s
		to.lost[c]++
		flow := state.share * up * cause.Rate * (1 - g.survivalProbability(to.totalLostUnits()))
		if flow > 0 {
			_, effective := p.groupsPerFailedDiskSet(g, to)
			events[Failures] += flow * effective
		}
	}
}

// addReadErrorLossRate adds the rate of data loss from read errors in repairs without redundancy.
// All redundancy groups on the same failed disks count as one loss event.
func (p Placement) addReadErrorLossRate(g *RedundancyGroup, s groupState, state stateFlow, events *[numLossKinds]float64) {
	if state.readErrorLossRate == 0 {
		return
	}
	chance := g.approxReadErrorProbability()
	if len(g.Survive) == 0 || chance == 0 {
		events[Unreadable] += state.readErrorLossRate * p.Groups
		return
	}
	groupsPerSet, effective := p.groupsPerFailedDiskSet(g, s)
	// Mean redundancy groups on the failed disks, if they hold any.
	groups := groupsPerSet / -math.Expm1(-groupsPerSet)
	if !p.Spread {
		groups = 1
	}
	events[Unreadable] += state.readErrorLossRate / chance * effective * -math.Expm1(groups*math.Log1p(-chance))
}

// meanLossesFromCorrelatedFailure returns the expected data loss events when the outage b adds to
// the disks and nodes that have already failed.
func (p Placement) meanLossesFromCorrelatedFailure(g *RedundancyGroup, s groupState, state stateFlow, b Burst) float64 {
	groupsPerSet, effective := p.groupsPerFailedDiskSet(g, s)
	groups := groupsPerSet / -math.Expm1(-groupsPerSet)
	up, tolerated := g.Units-s.totalLostUnits(), len(g.Survive)-s.totalLostUnits()
	var fatal float64
	for hit := tolerated + 1; hit <= up; hit++ {
		fatal += binomialPMF(up, hit, b.Hit)
	}
	return state.share * effective * -math.Expm1(-groups*fatal)
}

// addSiteOutageLossRate adds the rate of data loss from site-wide outages. A redundancy group is
// lost if the outage and earlier failures together destroy more blocks than it tolerates.
func (p Placement) addSiteOutageLossRate(g *RedundancyGroup, overlapLosses []float64, events *[numLossKinds]float64) {
	if !p.Spread {
		return // addNodeFailureLossRate counts site outages for node-local RAID arrays
	}
	nodes := int(p.Nodes)
	for i, b := range p.SiteBursts {
		var lossProbability float64
		for x := 1; x <= nodes; x++ {
			chance := binomialPMF(nodes, x, b.Hit)
			if chance < 1e-18 {
				continue
			}
			enoughRacks := 1 - p.probNodesSpanAtMostRacks(x, len(g.Survive))
			direct := enoughRacks * -math.Expm1(-p.Groups*hypergeometricTail(nodes, x, g.Units, len(g.Survive)))
			noOverlapLoss := math.Exp(-overlapLosses[i] * float64(x) / (p.Nodes * b.Hit))
			lossProbability += chance * (direct + (1-direct)*(1-noOverlapLoss))
		}
		events[BurstLoss] += b.Rate * lossProbability
	}
}

// probNodesSpanAtMostRacks returns the probability that numNodes random nodes lie in at most
// maxRacks racks. Losing them then costs a redundancy group at most maxRacks blocks.
func (p Placement) probNodesSpanAtMostRacks(numNodes, maxRacks int) float64 {
	perRack := p.Nodes / p.Racks
	var ways float64
	for d := 1; d <= maxRacks; d++ {
		sign := 1.0
		for j := 0; j < d; j++ { // inclusion-exclusion: the nodes span exactly d racks
			ways += sign * math.Exp(lnChoose(p.Racks, float64(d))+lnChoose(float64(d), float64(j))+
				lnChoose(float64(d-j)*perRack, float64(numNodes))-lnChoose(p.Nodes, float64(numNodes)))
			sign = -sign
		}
	}
	return min(1, max(0, ways))
}

// hypergeometricTail returns P(X > limit), where X is the number of marked items among n drawn
// from total without replacement.
func hypergeometricTail(total, marked, n, limit int) float64 {
	var sum float64
	for i := limit + 1; i <= min(n, marked); i++ {
		if n-i <= total-marked {
			sum += math.Exp(lnChoose(float64(marked), float64(i)) + lnChoose(float64(total-marked), float64(n-i)) - lnChoose(float64(total), float64(n)))
		}
	}
	return min(1, sum)
}

// addNodeFailureLossRate adds the rate of data loss from RAID arrays that fail with their node.
// Each node failure or outage counts as one event, however many arrays it destroys.
func (p Placement) addNodeFailureLossRate(g *RedundancyGroup, events *[numLossKinds]float64) {
	if g.TotalLossRate == 0 {
		return
	}
	events[TotalLoss] += p.Nodes*p.NodeRate + p.RackEvents
	for _, b := range p.SiteBursts {
		events[TotalLoss] += b.Rate * -math.Expm1(p.Nodes*math.Log1p(-b.Hit))
	}
}
