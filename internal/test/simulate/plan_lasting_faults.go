package simulate

import (
	"slices"
	"strings"
	"time"

	"redoubt/internal/lab/workload"
)

// A third of the plans run with the default timeouts, and have one fault that lasts for minutes,
// for an hour or permanently. A component then fails without exiting, and every operation must
// succeed in time meanwhile.
const (
	// maxRecoveryDelay limits the block recovery of a lease recovery or a truncate.
	maxRecoveryDelay = 15 * time.Second
	// maxDelayAfterFault limits an operation that may run into the fault before it is detected.
	maxDelayAfterFault = 60 * time.Second
	// maxDelayOnceDetected limits later operations. It is less than the time that a client needs to
	// detect a silent DataNode, but allows for two heartbeats, which a block recovery may wait for.
	maxDelayOnceDetected = 9 * time.Second
	// maxDelayOfBrokenLinks limits an operation beside a DataNode that reaches no other. It
	// responds to clients, so each of a file's blocks may have to wait for the DataNodes' own
	// timeouts.
	maxDelayOfBrokenLinks = 5 * time.Minute
)

// silencingFaults make a DataNode silent.
var silencingFaults = []FaultKind{"pause-datanode", "isolate-datanode", "power-datanode"}

// lastingFaultOps are the operations that must succeed beside any single fault.
var lastingFaultOps = []workload.Kind{
	workload.Create, workload.CreateSmall, workload.SetReplication, workload.Overwrite, workload.Append, workload.Write, workload.Close,
	workload.RecoverLease, workload.RecoverLease, workload.Truncate, workload.Truncate,
	workload.Read, workload.Read, workload.ReadAt, workload.Checksum, workload.Rename, workload.Delete,
}

// drawLastingFaultPlan returns a plan with the default timeouts and one long fault.
func (g *planGenerator) drawLastingFaultPlan(seed uint64) *Plan {
	s := &g.shape
	s.DefaultTimers, s.Lease = true, 0
	s.SlowClock, s.FormationCrashes, s.LoseEdits, s.LoseBlock = false, false, false, false
	s.SlowScrub, s.NoScrub, s.ShortDials = false, false, false
	kinds := append([]FaultKind{"stall-disk-datanode"}, silencingFaults...)
	kinds = append(kinds, "partition-transfers")
	if s.tolerance() == 0 {
		kinds = kinds[:1]
	}
	if s.NameDirs > 1 || s.NameNodes > 1 {
		kinds = append(kinds, "stall-disk-namenode")
	}
	s.DataNodes = max(s.DataNodes, s.width()+1)

	fault := Step{Fault: Fault{Kind: randomChoice(g.rng, kinds...), Pick: g.rng.Uint64()}, Event: 1}
	if g.rng.IntN(4) == 0 {
		fault.Permanent = true
	} else if fault.Fault.Duration = randomChoice[time.Duration](g.rng, 2, 2, 2, 3, 5, 12) * time.Minute; g.rng.IntN(40) == 0 {
		fault.Fault.Duration = time.Hour
	}
	if s.NameNodes > 1 { // simulating the heartbeats of a Raft group is expensive
		fault.Fault.Duration = min(fault.Fault.Duration, 3*time.Minute)
	}
	var round Round
	for range 1 + g.rng.IntN(3) {
		round = append(round, g.randomOpStep(workload.Open))
	}
	round[len(round)-1].Pause = randomChoice(g.rng, time.Second, 10*time.Second) // parity groups form
	round = append(round, fault)
	limit := maxDelayAfterFault
	if fault.Fault.Kind == "partition-transfers" {
		limit = maxDelayOfBrokenLinks
	}
	round = g.appendBoundedOps(round, limit)
	round[len(round)-1].Pause = maxDelayAfterFault
	if slices.Contains(silencingFaults, fault.Fault.Kind) {
		round = g.appendBoundedOps(round, maxDelayOnceDetected)
	} else { // a stalled disk or a broken link is detected only once it is used
		round = g.appendBoundedOps(round, limit)
	}
	first := slices.DeleteFunc(g.fileCreationRound(), Step.isFault)
	first[len(first)-1].Pause = 30 * time.Second // until then, appends wait for block reports
	return &Plan{Seed: seed, Shape: *s, Rounds: []Round{first, round}}
}

// appendBoundedOps appends operations that must succeed within the limit.
func (g *planGenerator) appendBoundedOps(round Round, limit time.Duration) Round {
	for range 3 + g.rng.IntN(4) {
		step := g.randomOpStep(randomChoice(g.rng, lastingFaultOps...))
		step.Op.Client = 0 // a concurrent change could make a read fail
		step.Required, step.Within = true, limit
		round = append(round, step)
	}
	return round
}

// chooseRecoveryTimeout returns how long an operation waits for a block recovery. A stalled disk,
// or a primary DataNode that reaches no other, may first have to be detected.
func (p *Plan) chooseRecoveryTimeout() time.Duration {
	isHidden := func(s Step) bool {
		return strings.HasPrefix(string(s.Fault.Kind), "stall-disk") || s.Fault.Kind == "partition-transfers"
	}
	if p.Shape.DefaultTimers && slices.ContainsFunc(slices.Concat(p.Rounds...), isHidden) {
		return maxRecoveryDelay + 30*time.Second
	}
	return maxRecoveryDelay
}
