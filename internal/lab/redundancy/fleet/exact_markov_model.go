package fleet

// maxCauses is the most failure causes that a RedundancyGroup can have.
const maxCauses = 4

// groupState is a redundancy group's state in the Markov chain. It counts the lost blocks or disks
// by failure cause, and the degraded RAID arrays.
type groupState struct {
	lost     [maxCauses]uint8
	degraded uint8
}

func (s groupState) totalLostUnits() int {
	n := 0
	for _, l := range s.lost {
		n += int(l)
	}
	return n
}

// SolveExactDataLossRate solves the group's Markov chain. For three units with failure rate f and
// repair rate r, the chain is:
//
//	healthy --3f--> 1 lost --2f--> 2 lost --f--> data lost
//	        <--r---        <--2r--
//
// States are counts rather than sets, because units are interchangeable. The only error is
// floating-point rounding, about 1e-14.
func SolveExactDataLossRate(g RedundancyGroup) Loss { return buildMarkovChain(&g).solve() }

// markovChainBuilder builds a group's Markov chain by breadth-first search over its states.
type markovChainBuilder struct {
	g     *RedundancyGroup
	chain markovChain
	index map[groupState]int
	queue []groupState
}

// buildMarkovChain returns the chain of g, starting from the healthy state. Transitions that lose
// data become absorption rates, by kind.
func buildMarkovChain(g *RedundancyGroup) *markovChain {
	b := &markovChainBuilder{g: g, index: map[groupState]int{}}
	b.stateIndex(groupState{})
	for len(b.queue) > 0 {
		s := b.queue[0]
		b.queue = b.queue[1:]
		b.addFailureTransitions(s)
		b.addRAIDArrayTransitions(s)
		b.addRepairTransitions(s)
		b.addCorrelatedFailureTransitions(s)
		from := b.index[s]
		b.chain.absorb[from][TotalLoss] += g.TotalLossRate
		if len(g.Survive) == 0 {
			b.chain.absorb[from][Unreadable] += float64(g.Units-s.totalLostUnits()) * g.Latent
		}
	}
	return &b.chain
}

// stateIndex returns the index of s in the Markov chain. A new state is added and queued for
// exploration.
func (b *markovChainBuilder) stateIndex(s groupState) int {
	i, ok := b.index[s]
	if !ok {
		i = b.chain.addState()
		b.index[s] = i
		b.queue = append(b.queue, s)
	}
	return i
}

func (b *markovChainBuilder) addTransition(from, to groupState, rate float64) {
	if rate > 0 && from != to {
		i, j := b.index[from], b.stateIndex(to)
		b.chain.rate[i][j] += rate
	}
}

// addLostUnitTransition adds a transition to a state with one more lost block or disk. The share of
// such failures that the redundancy group does not survive counts as data loss.
func (b *markovChainBuilder) addLostUnitTransition(from, to groupState, rate float64) {
	s := b.g.survivalProbability(to.totalLostUnits())
	b.addTransition(from, to, rate*s)
	b.chain.absorb[b.index[from]][Failures] += rate * (1 - s)
}

// addFailureTransitions adds a transition per failure cause. RAID array losses are added
// separately.
func (b *markovChainBuilder) addFailureTransitions(s groupState) {
	up, degraded := b.g.Units-s.totalLostUnits(), int(s.degraded)
	for c, cause := range b.g.Causes {
		if c == 0 && b.g.Inner != nil {
			continue
		}
		to := s
		to.lost[c]++
		if up > degraded {
			b.addLostUnitTransition(s, to, float64(up-degraded)*cause.Rate)
		}
		if degraded > 0 {
			to.degraded--
			b.addLostUnitTransition(s, to, float64(degraded)*cause.Rate)
		}
	}
}

// addRAIDArrayTransitions adds the disk failures and rebuilds of blocks stored on RAID arrays. The
// first failed disk degrades an array, and the second destroys it.
func (b *markovChainBuilder) addRAIDArrayTransitions(s groupState) {
	in := b.g.Inner
	if in == nil {
		return
	}
	healthy := b.g.Units - s.totalLostUnits() - int(s.degraded)
	if healthy > 0 {
		to := s
		to.degraded++
		b.addTransition(s, to, float64(healthy*in.Disks)*in.Rate)
	}
	if s.degraded > 0 {
		to := s
		to.degraded--
		b.addTransition(s, to, float64(s.degraded)/in.Repair)
		to.lost[0]++
		b.addLostUnitTransition(s, to, float64(int(s.degraded)*(in.Disks-1))*in.Rate)
	}
}

// addRepairTransitions adds the repair of a lost block or disk. If no redundancy is left, the
// repair must read all survivors, so a read error loses data.
func (b *markovChainBuilder) addRepairTransitions(s groupState) {
	total := s.totalLostUnits()
	for c := range b.g.Causes {
		if s.lost[c] == 0 {
			continue
		}
		rate := float64(s.lost[c]) / b.g.Causes[c].repairTime(total)
		if b.g.Serial {
			rate /= float64(total)
		}
		readError := 0.0
		if total == len(b.g.Survive) {
			readError = b.g.readErrorProbability(s)
		}
		to := s
		to.lost[c]--
		b.addTransition(s, to, rate*(1-readError))
		b.chain.absorb[b.index[s]][Unreadable] += rate * readError
	}
}

// readErrorProbability returns the probability of a read error during a repair in state s. A
// healthy RAID array corrects read errors, so only degraded arrays count.
func (g *RedundancyGroup) readErrorProbability(s groupState) float64 {
	if g.Inner == nil {
		return g.Unreadable
	}
	return g.Unreadable * float64(s.degraded) / float64(g.Units-s.totalLostUnits())
}

// addCorrelatedFailureTransitions adds the simultaneous loss of several blocks or disks.
func (b *markovChainBuilder) addCorrelatedFailureTransitions(s groupState) {
	up, degraded := b.g.Units-s.totalLostUnits(), int(s.degraded)
	last := len(b.g.Causes) - 1
	for _, burst := range b.g.Bursts {
		for degradedHit := 0; degradedHit <= degraded; degradedHit++ {
			for healthyHit := 0; healthyHit <= up-degraded; healthyHit++ {
				if degradedHit+healthyHit == 0 {
					continue
				}
				rate := burst.Rate * binomialPMF(degraded, degradedHit, burst.Hit) * binomialPMF(up-degraded, healthyHit, burst.Hit)
				survival := 1.0
				for i := 1; i <= degradedHit+healthyHit; i++ {
					survival *= b.g.survivalProbability(s.totalLostUnits() + i)
				}
				to := s
				to.degraded -= uint8(degradedHit)
				to.lost[last] += uint8(degradedHit + healthyHit)
				b.addTransition(s, to, rate*survival)
				b.chain.absorb[b.index[s]][BurstLoss] += rate * (1 - survival)
			}
		}
	}
}
