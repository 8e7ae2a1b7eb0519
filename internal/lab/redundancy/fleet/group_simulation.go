package fleet

import (
	"cmp"
	"math"
	"math/rand/v2"
)

// SimConfig configures SimulateDataLossRate.
type SimConfig struct {
	Cycles int    // failure-to-repair (or loss) cycles to simulate; default 200,000
	Seed   uint64 // random seed, for reproducible results
	// Unbiased disables importance sampling. By default, the simulation makes rare data losses
	// observable by raising the failure probability of a degraded redundancy group, and weights the
	// results to compensate.
	Unbiased bool
}

// SimResult is the outcome of a simulation.
type SimResult struct {
	Loss
	Error       float64 // half-width of MTTDL's 95 % confidence interval, in hours
	Cycles      int
	Losses      int     // raw number of simulated data losses, without sampling weights
	DeviceYears float64 // device years simulated without importance sampling
}

// redundancyGroupSimulator simulates the failures and repairs of one redundancy group. It shares no
// code with the Markov chain solver, so that each can check the other.
type redundancyGroupSimulator struct {
	g        *RedundancyGroup
	rng      *rand.Rand
	unbiased bool

	lostCause   []int8 // per block or disk: the index of its failure cause; -1 if healthy
	failedDisks []int  // number of failed disks in each RAID array
	weight      float64
	transitions []transition

	burstProb [][][]float64 // [o][n][k]: probability that outage o destroys k of n live blocks
	perClass  []float64     // failure rate per class; scratch space for pickTransition
	classes   []int
}

// transition is a possible next event in the simulation.
type transition struct {
	rate   float64
	repair bool
	class  int      // kind of failure; importance sampling picks each kind equally often
	kind   LossKind // set if the transition loses data
	unit   int      // index of the block or disk; for a correlated failure, the number lost
	action transitionAction
}

type transitionAction int

const (
	loseUnit transitionAction = iota // a replica, block or disk fails
	loseDisk
	repairUnit
	repairDisk
	repairHitsReadError
	loseGroup
	latentError
	burstHit // a correlated failure destroys several blocks or disks at once
)

// Failure classes for importance sampling. Values below diskClass index RedundancyGroup.Causes.
const (
	diskClass      = maxCauses // a RAID array's first disk failure; diskClass+1 is its second
	readErrorClass = diskClass + 2
	latentClass    = diskClass + 3
	totalLossClass = diskClass + 4
	// Correlated failures start here, with one class per number of blocks lost.
	burstClass = diskClass + 5
)

// SimulateDataLossRate estimates g's loss rate by simulating cycles from one healthy state to the
// next. MTTDL is the mean cycle length divided by the probability that a cycle ends in data loss.
//
// Losses are too rare to observe directly. Half of the cycles use the true probabilities and yield
// the length. The other half use balanced failure biasing, which makes failures as likely as
// repairs and all failure classes equally likely. Weighting those cycles by their likelihood ratio
// yields the loss probability.
func SimulateDataLossRate(g RedundancyGroup, cfg SimConfig) SimResult {
	cfg.Cycles = cmp.Or(cfg.Cycles, 200_000)
	s := newRedundancyGroupSimulator(&g, cfg.Seed)
	var length, lossWeight sampleStats
	var byKind [numLossKinds]float64
	losses, n := 0, max(2, cfg.Cycles/2)
	s.unbiased = true
	for range n {
		t, kind := s.simulateFailureCycle()
		length.add(t)
		if cfg.Unbiased {
			w := 0.0
			if kind >= 0 {
				w, losses = 1, losses+1
				byKind[kind]++
			}
			lossWeight.add(w)
		}
	}
	s.unbiased = false
	if !cfg.Unbiased {
		for range n {
			_, kind := s.simulateFailureCycle()
			w := 0.0
			if kind >= 0 {
				w, losses = s.weight, losses+1
				byKind[kind] += w
			}
			lossWeight.add(w)
		}
	}

	r := SimResult{Cycles: n, Losses: losses}
	r.MTTDL = length.mean() / lossWeight.mean()
	for k := range byKind {
		r.Rate[k] = byKind[k] / float64(n) / length.mean()
	}
	a, b := length.relativeError(), lossWeight.relativeError()
	r.Error = 1.96 * r.MTTDL * math.Sqrt(a*a+b*b)
	disks := float64(s.g.Units)
	if s.g.Inner != nil {
		disks *= float64(s.g.Inner.Disks)
	}
	r.DeviceYears = length.sum * disks / HoursPerYear
	return r
}

func newRedundancyGroupSimulator(g *RedundancyGroup, seed uint64) *redundancyGroupSimulator {
	s := &redundancyGroupSimulator{g: g, rng: rand.New(rand.NewPCG(seed, 0x5e0d)), lostCause: make([]int8, g.Units), failedDisks: make([]int, g.Units)}
	for _, b := range g.Bursts {
		table := make([][]float64, g.Units+1)
		for up := range table {
			table[up] = make([]float64, up+1)
			for hit := range table[up] {
				table[up][hit] = binomialPMF(up, hit, b.Hit)
			}
		}
		s.burstProb = append(s.burstProb, table)
	}
	s.perClass = make([]float64, burstClass+(len(g.Bursts)+1)*(g.Units+1))
	return s
}

// simulateFailureCycle simulates failures and repairs until the redundancy group is healthy again
// or loses data. It returns the time taken and the kind of loss, or -1 for none. To reduce
// variance, it uses mean rather than random times between events.
func (s *redundancyGroupSimulator) simulateFailureCycle() (hours float64, kind LossKind) {
	for i := range s.lostCause {
		s.lostCause[i], s.failedDisks[i] = -1, 0
	}
	s.weight = 1
	for {
		s.listTransitions()
		var total float64
		for _, m := range s.transitions {
			total += m.rate
		}
		if total == 0 {
			return math.Inf(1), -1
		}
		hours += 1 / total
		m := s.pickTransition(total)
		if kind := s.applyTransition(m); kind >= 0 {
			return hours, kind
		}
		if s.isHealthy() {
			return hours, -1
		}
	}
}

func (s *redundancyGroupSimulator) isHealthy() bool {
	for i := range s.lostCause {
		if s.lostCause[i] >= 0 || s.failedDisks[i] > 0 {
			return false
		}
	}
	return true
}

func (s *redundancyGroupSimulator) countLostAndDegraded() (n, degraded int) {
	for i := range s.lostCause {
		if s.lostCause[i] >= 0 {
			n++
		} else if s.failedDisks[i] > 0 {
			degraded++
		}
	}
	return n, degraded
}

// listTransitions collects all possible next events in s.transitions.
func (s *redundancyGroupSimulator) listTransitions() {
	g, out := s.g, s.transitions[:0]
	lost, degraded := s.countLostAndDegraded()
	add := func(m transition) {
		if m.rate > 0 {
			out = append(out, m)
		}
	}
	for u := range s.lostCause {
		if c := s.lostCause[u]; c >= 0 {
			rate, readError := 1/g.Causes[c].repairTime(lost), 0.0
			if g.Serial {
				rate /= float64(lost)
			}
			if lost == len(g.Survive) {
				readError = g.Unreadable
				if g.Inner != nil {
					readError *= float64(degraded) / float64(g.Units-lost)
				}
			}
			add(transition{rate: rate * (1 - readError), repair: true, unit: u, action: repairUnit})
			add(transition{rate: rate * readError, class: readErrorClass, kind: Unreadable, unit: u, action: repairHitsReadError})
			continue
		}
		for c, cause := range g.Causes {
			if c > 0 || g.Inner == nil {
				add(transition{rate: cause.Rate, class: c, unit: u, action: loseUnit})
			}
		}
		if in := g.Inner; in != nil {
			// A second disk failure destroys the RAID array, which counts as Causes[0].
			add(transition{rate: float64(in.Disks-s.failedDisks[u]) * in.Rate, class: diskClass + min(1, s.failedDisks[u]), unit: u, action: loseDisk})
			if s.failedDisks[u] > 0 {
				add(transition{rate: 1 / in.Repair, repair: true, unit: u, action: repairDisk})
			}
		}
		if len(g.Survive) == 0 {
			add(transition{rate: g.Latent, class: latentClass, kind: Unreadable, action: latentError})
		}
	}
	add(transition{rate: g.TotalLossRate, class: totalLossClass, action: loseGroup})
	up := g.Units - lost
	for i, b := range g.Bursts {
		for hit := 1; hit <= up; hit++ {
			add(transition{rate: b.Rate * s.burstProb[i][up][hit], class: burstClass + i*g.Units + hit, unit: hit, action: burstHit})
		}
	}
	s.transitions = out
}

// pickTransition randomly picks the next failure or repair. With importance sampling, it multiplies
// the sample's weight by the event's true probability divided by the probability used.
func (s *redundancyGroupSimulator) pickTransition(totalRate float64) transition {
	if s.unbiased {
		return s.sampleTransitionByRate(totalRate, func(*transition) bool { return true })
	}
	var failing, repairing float64
	perClass, classes := s.perClass, s.classes[:0]
	for i := range s.transitions {
		m := &s.transitions[i]
		if m.repair {
			repairing += m.rate
			continue
		}
		failing += m.rate
		if perClass[m.class] == 0 {
			classes = append(classes, m.class)
		}
		perClass[m.class] += m.rate
	}
	s.classes = classes
	defer func() {
		for _, c := range s.classes {
			s.perClass[c] = 0
		}
	}()
	fail := 0.5
	switch {
	case repairing == 0:
		fail = 1
	case failing == 0:
		fail = 0
	default:
		fail = max(fail, failing/totalRate)
	}
	if s.rng.Float64() >= fail {
		s.weight *= repairing / totalRate / (1 - fail)
		return s.sampleTransitionByRate(repairing, func(m *transition) bool { return m.repair })
	}
	class := classes[s.rng.IntN(len(classes))]
	s.weight *= perClass[class] / totalRate / (fail / float64(len(classes)))
	return s.sampleTransitionByRate(perClass[class], func(m *transition) bool { return !m.repair && m.class == class })
}

func (s *redundancyGroupSimulator) sampleTransitionByRate(totalRate float64, eligible func(*transition) bool) transition {
	x := s.rng.Float64() * totalRate
	var last transition
	for i := range s.transitions {
		if m := &s.transitions[i]; eligible(m) {
			last = *m
			x -= m.rate
			if x < 0 {
				break
			}
		}
	}
	return last
}

// applyTransition applies the failure or repair m to the simulated redundancy group. It returns the
// kind of data loss that results, or -1 for none.
func (s *redundancyGroupSimulator) applyTransition(m transition) LossKind {
	switch m.action {
	case repairUnit:
		s.lostCause[m.unit], s.failedDisks[m.unit] = -1, 0
	case repairDisk:
		s.failedDisks[m.unit]--
	case repairHitsReadError, latentError:
		return m.kind
	case loseGroup:
		return TotalLoss
	case loseDisk:
		s.failedDisks[m.unit]++
		if s.failedDisks[m.unit] == 2 {
			return s.markUnitsLost([]int{m.unit}, 0, Failures)
		}
	case loseUnit:
		return s.markUnitsLost([]int{m.unit}, m.class, Failures)
	case burstHit:
		var live []int
		for u, c := range s.lostCause {
			if c < 0 {
				live = append(live, u)
			}
		}
		s.rng.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
		return s.markUnitsLost(live[:m.unit], len(s.g.Causes)-1, BurstLoss)
	}
	return -1
}

func (s *redundancyGroupSimulator) markUnitsLost(units []int, cause int, kind LossKind) LossKind {
	lost, _ := s.countLostAndDegraded()
	for _, u := range units {
		lost++
		if p := s.g.survivalProbability(lost); p < 1 && s.rng.Float64() >= p {
			return kind
		}
		s.lostCause[u], s.failedDisks[u] = int8(cause), 0
	}
	return -1
}

// sampleStats accumulates the count, sum and sum of squares of samples.
type sampleStats struct{ n, sum, squares float64 }

func (s *sampleStats) add(x float64) {
	s.n++
	s.sum += x
	s.squares += x * x
}

func (s *sampleStats) mean() float64 { return s.sum / s.n }

// relativeError returns the standard error of the mean, divided by the mean.
func (s *sampleStats) relativeError() float64 {
	mean := s.mean()
	return math.Sqrt(max(0, s.squares/s.n-mean*mean)/s.n) / mean
}
