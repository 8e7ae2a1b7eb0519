package crashtest

import (
	"math/rand/v2"
	"slices"
	"time"
)

// faultKind is a kind of fault, by its name on the command line.
type faultKind string

const (
	kill       faultKind = "kill"
	pause      faultKind = "pause"
	partition  faultKind = "partition"
	corruption faultKind = "corruption"
	diskLoss   faultKind = "disk-loss"
	nodeLoss   faultKind = "node-loss"
)

var faultKinds = []faultKind{kill, pause, partition, corruption, diskLoss, nodeLoss}

func (k faultKind) destroysData() bool { return k == corruption || k == diskLoss || k == nodeLoss }

// fault is one planned fault.
type fault struct {
	kind     faultKind
	nameNode bool // whether the victim is a NameNode
	// victim is the index of the server to fail. For NameNodes, index 0 is the one that is active
	// when the round of faults begins.
	victim     int
	begin, end time.Duration // measured from the start of the round of faults
	seed       uint64        // random seed for choosing the disk, files or network links to fail
}

const (
	maxFaultDelay  = 2 * time.Second
	minFaultLength = 500 * time.Millisecond
	// maxFaultLength is the longest that a fault lasts: twice the time without heartbeats after
	// which a DataNode is declared dead.
	maxFaultLength = 7 * time.Second
)

// faultPlanner generates random rounds of overlapping faults. The same options, including the seed,
// always produce the same faults.
type faultPlanner struct {
	*options
	rng    *rand.Rand
	rounds int // rounds planned so far
	// Each round takes its first fault from unusedKinds, so that every kind occurs early.
	unusedKinds []faultKind
}

func newFaultPlanner(o *options) *faultPlanner {
	return &faultPlanner{options: o, rng: rand.New(rand.NewPCG(o.seed, 0))}
}

// planRound returns the next set of overlapping faults, each on a different server. In an HA
// cluster they affect only a minority of the NameNodes.
func (p *faultPlanner) planRound() []fault {
	if len(p.unusedKinds) == 0 {
		for _, i := range p.rng.Perm(len(p.kinds)) {
			p.unusedKinds = append(p.unusedKinds, p.kinds[i])
		}
	}
	kind := p.unusedKinds[0]
	p.unusedKinds = p.unusedKinds[1:]

	var faults []fault
	numVictims := p.failures
	if numVictims == 0 {
		numVictims = 1 + p.rng.IntN(max(1, p.scheme.Spare))
	}
	for _, victim := range p.rng.Perm(p.dataNodes)[:numVictims] {
		faults = append(faults, p.planFault(kind, victim))
		kind = p.kinds[p.rng.IntN(len(p.kinds))]
	}

	// NameNodes get only the faults that destroy no data.
	transient := slices.DeleteFunc(slices.Clone(p.kinds), faultKind.destroysData)
	if len(transient) == 0 {
		return faults
	}
	p.rounds++
	if p.rounds == 1 && slices.Contains(transient, kill) {
		f := p.planFault(kill, 0) // no run passes without replaying the edit log
		f.nameNode = true
		return append(faults, f)
	}

	firstVictim := 0
	if p.rng.IntN(4) == 0 {
		firstVictim = 1 // spare the active NameNode, unless it is the only one
	}
	minority := max(1, (p.nameNodes-1)/2)
	for i := range minority {
		if p.rng.IntN(3) > 0 {
			f := p.planFault(transient[p.rng.IntN(len(transient))], firstVictim+i)
			f.nameNode = true
			faults = append(faults, f)
		}
	}
	return faults
}

// planFault returns a fault with random start and end times. A fault that destroys data starts
// before the other faults of its round, while all blocks are fully redundant. Later, a block
// written during a network partition might have only one replica.
func (p *faultPlanner) planFault(kind faultKind, serverIndex int) fault {
	f := fault{kind: kind, victim: serverIndex, seed: p.rng.Uint64()}
	if !kind.destroysData() {
		f.begin = p.randomDuration(time.Millisecond, maxFaultDelay)
	}
	f.end = f.begin + p.randomDuration(minFaultLength, maxFaultLength)
	return f
}

// randomDuration returns a random duration between low and high, capped at the duration of the
// whole crash test.
func (p *faultPlanner) randomDuration(low, high time.Duration) time.Duration {
	return min(low+time.Duration(p.rng.Int64N(int64(high-low))), p.duration)
}
