package fleet

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// MTTDL returns the textbook mean time to data loss of n units that tolerate the loss of any m and
// are repaired in parallel:
//
//	MTTF^(m+1) * m! / ( n (n-1) ... (n-m) * MTTR^m )
//
// With serial repair, the factor m! is dropped. The formula is the leading order for MTTR << MTTF.
// All times are in hours. (Patterson, Gibson and Katz 1988 for m = 1; the general form is
// folklore.)
func MTTDL(n, m int, mttf, mttr float64, serialRepair bool) float64 {
	ln := float64(m+1)*math.Log(mttf) - float64(m)*math.Log(mttr)
	for i := range m + 1 {
		ln -= math.Log(float64(n - i))
		if !serialRepair && i > 0 {
			ln += math.Log(float64(i))
		}
	}
	return math.Exp(ln)
}

// ReadErrorProbability returns the probability of at least one error when reading the given bytes
// at a bit error rate of ber: 1 - exp(-8 * bytes * ber).
func ReadErrorProbability(bytes, ber float64) float64 { return -math.Expm1(-8 * bytes * ber) }

// stateFlow holds the approximate share of time spent in a Markov state, and its data loss rates.
type stateFlow struct {
	share             float64 // fraction of time spent in the state
	entryRate         float64 // entries into the state per hour
	failureLossRate   float64 // data losses per hour from a further failure
	readErrorLossRate float64 // data losses per hour from read errors
	burstLossRate     float64 // data losses per hour from correlated failures
}

// ApproximateDataLossRate returns g's loss rate in closed form, to leading order in repair time
// over lifetime. The fraction of time in a state is the product of rate times repair time over the
// failures that lead to it, summed over their orders. With a single cause this equals MTTDL. The
// result is too low by a small multiple of units * repair / lifetime.
func ApproximateDataLossRate(g RedundancyGroup) Loss {
	var rate [numLossKinds]float64
	all := g.approximateMarkovStateRates()
	for _, s := range sortedStates(all) {
		p := all[s]
		rate[Failures] += p.failureLossRate
		rate[Unreadable] += p.readErrorLossRate
		rate[BurstLoss] += p.burstLossRate
	}
	rate[TotalLoss] = g.TotalLossRate
	return newLoss(rate)
}

// approximateMarkovStateRates estimates each Markov state's time share and data loss rates.
func (g *RedundancyGroup) approximateMarkovStateRates() map[groupState]stateFlow {
	causes := g.effectiveFailureCauses()
	all := map[groupState]stateFlow{{}: {share: 1}}
	level := []groupState{{}}
	for lost := 0; lost <= len(g.Survive); lost++ {
		for _, s := range level {
			p := all[s]
			if lost > 0 {
				repairRate := 0.0 // repairs per hour, summed over all lost blocks or disks
				for c, cause := range causes {
					r := float64(s.lost[c])
					if g.Serial {
						r /= float64(lost)
					}
					if s.lost[c] > 0 {
						repairRate += r / cause.repairTime(lost)
					}
				}
				p.share = p.entryRate / repairRate
				if lost == len(g.Survive) {
					p.readErrorLossRate = p.share * repairRate * g.approxReadErrorProbability()
				}
			} else if len(g.Survive) == 0 {
				p.readErrorLossRate = float64(g.Units) * g.Latent
			}
			g.propagateRatesToNextStates(s, &p, causes, all)
			all[s] = p
		}
		level = level[:0]
		for _, s := range sortedStates(all) {
			if s.totalLostUnits() == lost+1 {
				level = append(level, s)
			}
		}
	}
	return all
}

// sortedStates returns the states in a fixed order, so that floating-point sums are reproducible.
func sortedStates(all map[groupState]stateFlow) []groupState {
	return slices.SortedFunc(maps.Keys(all), func(a, b groupState) int {
		return cmp.Or(slices.Compare(a.lost[:], b.lost[:]), cmp.Compare(a.degraded, b.degraded))
	})
}

// propagateRatesToNextStates adds the rates of leaving Markov state s to its successor states.
func (g *RedundancyGroup) propagateRatesToNextStates(s groupState, p *stateFlow, causes []FailureCause, all map[groupState]stateFlow) {
	up := g.Units - s.totalLostUnits()
	for c, cause := range causes {
		flow := p.share * float64(up) * cause.Rate
		survival := g.survivalProbability(s.totalLostUnits() + 1)
		p.failureLossRate += flow * (1 - survival)
		to := s
		to.lost[c]++
		if survival > 0 {
			q := all[to]
			q.entryRate += flow * survival
			all[to] = q
		}
	}
	for _, b := range g.Bursts {
		survival := 1.0
		for hit := 1; hit <= up; hit++ {
			survival *= g.survivalProbability(s.totalLostUnits() + hit)
			flow := p.share * b.Rate * binomialPMF(up, hit, b.Hit)
			p.burstLossRate += flow * (1 - survival)
			if survival > 0 {
				to := s
				to.lost[len(causes)-1] += uint8(hit)
				q := all[to]
				q.entryRate += flow * survival
				all[to] = q
			}
		}
	}
}

// effectiveFailureCauses returns g.Causes, with the RAID array failure rate filled in if needed.
func (g *RedundancyGroup) effectiveFailureCauses() []FailureCause {
	if g.Inner == nil {
		return g.Causes
	}
	causes := append([]FailureCause(nil), g.Causes...)
	in := *g.Inner
	causes[0].Rate = 1 / MTTDL(in.Disks, 1, 1/in.Rate, in.Repair, false)
	return causes
}

// approxReadErrorProbability returns the chance of a read error in a repair with no redundancy
// left.
func (g *RedundancyGroup) approxReadErrorProbability() float64 {
	if g.Inner == nil {
		return g.Unreadable
	}
	return g.Unreadable * float64(g.Inner.Disks) * g.Inner.Rate * g.Inner.Repair
}
