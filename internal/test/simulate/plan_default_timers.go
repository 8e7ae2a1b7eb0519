package simulate

import (
	"slices"
	"strings"
	"time"

	"redoubt/internal/lab/workload"
)

// A third of the plans run with the default timeouts. Each is of one of five types:
//
//   - One fault lasts for minutes, for an hour or permanently. If other servers can take over,
//     every operation must succeed in time meanwhile.
//   - A DataNode crashes permanently beside writers that recover no pipeline. Their operations may
//     fail, but every file must stay readable.
//   - A small cluster meets brief delays, which must fail no operation.
//   - In a small cluster, such delays overlap with crashes.
//   - Of three machines, one at a time fails, which must fail no operation.
const (
	// maxRecoveryDelay limits the block recovery of a lease recovery or a truncate.
	maxRecoveryDelay = 15 * time.Second
	// maxDetectionDelay is the time in which the cluster must notice a fault that it runs into, or
	// the end of that fault.
	maxDetectionDelay = 30 * time.Second
	// maxDelayAfterFault limits an operation that may run into the fault before it is detected.
	maxDelayAfterFault = 60 * time.Second
	// maxDelayOnceDetected limits later operations. It is less than the time that a client needs to
	// detect a silent DataNode, but allows for two heartbeats, which a block recovery may wait for.
	maxDelayOnceDetected = 9 * time.Second
	// maxBriefDelay is the longest pause or stall that must fail no operation, whatever it hits.
	maxBriefDelay = 50 * time.Second
)

// silencingFaults make a DataNode silent at once.
var silencingFaults = []FaultKind{"pause-datanode", "isolate-datanode", "power-datanode", "kill-datanode", "stop-datanode"}

// delayingFaults make servers or disks wait, and do nothing else.
var delayingFaults = []FaultKind{
	"pause-datanode", "pause-all-datanodes", "pause-namenode", "stall-disk-datanode", "stall-disk-namenode",
	"freeze-datanode", "freeze-all-datanodes", "freeze-namenode", "freeze-cluster",
}

// crashingFaults stop processes or machines.
var crashingFaults = []FaultKind{
	"kill-datanode", "kill-namenode", "power-datanode", "power-namenode", "power-all-datanodes", "power-cluster",
	"kill-then-power-datanode", "kill-then-power-namenode", "crash-in-startup-datanode", "crash-in-startup-namenode",
}

// outageFaults can leave a client without the servers that it needs, however many there are.
var outageFaults = []FaultKind{
	"power-all-datanodes", "power-cluster", "crash-in-stripe-write", "power-then-partition", "pause-all-datanodes",
	"freeze-all-datanodes", "freeze-cluster", "disk-full-all-datanodes", "partition-client-namenode", "split-cluster",
	"power-then-absent-volume",
}

// The operations that must succeed beside any single fault.
var (
	readingOps  = []workload.Kind{workload.Read, workload.Read, workload.ReadAt, workload.Checksum}
	changingOps = []workload.Kind{
		workload.Create, workload.CreateSmall, workload.SetReplication, workload.Overwrite, workload.Append, workload.Write, workload.Close,
		workload.RecoverLease, workload.RecoverLease, workload.Truncate, workload.Truncate, workload.Rename, workload.Delete,
	}
)

// drawDefaultTimersPlan returns a plan with the default timeouts. The seed selects its type.
func (g *planGenerator) drawDefaultTimersPlan(seed uint64) *Plan {
	s := &g.shape
	s.DefaultTimers, s.Lease = true, 0
	s.SlowClock, s.FormationCrashes, s.LoseEdits, s.LoseBlock, s.LoseDataNodes = false, false, false, false, 0
	s.SlowScrub, s.NoScrub, s.ShortDials = false, false, false
	isUndersized := seed%undersizedInterval == 0
	var round Round
	switch seed / 3 % 8 {
	case 4:
		round = g.drawCrashWithoutPipelineRecovery(isUndersized)
	case 1, 5:
		g.drawSmallCluster(isUndersized)
		s.ColinmarcCalls = false // its imitation has the timeouts of Redoubt's client, but not the retries
		round = g.drawBriefDelays()
	case 2, 6:
		s.NameNodes, s.DataNodes, s.Clients = 3, 3, 4
		s.Schemes = []Scheme{"replicas-3"}
		if !s.SmallBlocks && g.rng.IntN(2) == 0 { // Hadoop's client needs the setting while a DataNode stays away
			s.HadoopCalls, s.BestEffort = true, true
		}
		round = g.drawMachineFaults()
	case 3, 7:
		g.drawSmallCluster(isUndersized)
		round = g.drawDelaysWithCrashes()
	default:
		s.DataNodes = max(s.DataNodes, s.width()+1)
		if isUndersized {
			g.drawSmallCluster(isUndersized)
		}
		round = g.drawLastingFault()
	}
	first := slices.DeleteFunc(g.fileCreationRound(), Step.isFault)
	first[len(first)-1].Pause = 30 * time.Second // until then, appends wait for block reports
	return &Plan{Seed: seed, Shape: *s, Rounds: []Round{first, round}}
}

// drawSmallCluster changes the cluster to one to three DataNodes, of which usually none is spare.
func (g *planGenerator) drawSmallCluster(isUndersized bool) {
	s := &g.shape
	s.NameNodes, s.Clients = min(s.NameNodes, 3), 4
	g.drawClientLibrary()
	if isUndersized {
		g.drawUndersizedCluster()
		return
	}

	s.DataNodes = randomChoice(g.rng, 1, 2, 3, 3)
	s.Schemes = g.drawSchemes(func(scheme schemeInfo) bool {
		return scheme.width <= s.DataNodes && (scheme.family != familyArray || s.ArrayDisks > 0)
	})
}

// drawOpenFiles returns operations that leave some files open.
func (g *planGenerator) drawOpenFiles() (round Round) {
	for range 1 + g.rng.IntN(3) {
		round = append(round, g.randomOpStep(workload.Open))
	}
	round[len(round)-1].Pause = randomChoice(g.rng, time.Second, 10*time.Second) // parity groups form
	return round
}

// drawDelay returns a brief pause or stall. The durations lie on both sides of the times after
// which a writer suspects a DataNode (10 s), a disk is stalled (20 s) and a DataNode is stale (30 s).
func (g *planGenerator) drawDelay() Step {
	duration := randomChoice(g.rng, 15*time.Second, 25*time.Second, 30*time.Second, 40*time.Second, maxBriefDelay)
	fault := Fault{Kind: randomChoice(g.rng, delayingFaults...), Pick: g.rng.Uint64(), Duration: duration}
	return Step{Fault: fault, Event: 1 + g.rng.IntN(1<<g.rng.IntN(7))}
}

// drawBriefDelays returns a round with two delays, one after the other. Each client begins an
// operation just before or during each delay, and all must succeed.
func (g *planGenerator) drawBriefDelays() (round Round) {
	for range 2 {
		round = append(round, g.drawOpenFiles()...)
		delay := g.drawDelay()
		limit := delay.Fault.Duration + maxDetectionDelay
		kinds := slices.Concat(changingOps, slices.Repeat([]workload.Kind{workload.Write}, 4))
		if g.rng.IntN(4) == 0 { // a concurrent change could make a read fail
			kinds = readingOps
		}
		for client := range g.shape.Clients {
			step := g.randomOpStep(randomChoice(g.rng, kinds...))
			step.Op.Client, step.Required, step.Within = client, true, limit
			if client == 0 {
				round = append(round, step, delay)
				continue
			}
			step.Pause = randomChoice(g.rng, 0, delay.Fault.Duration*2/5)
			round = append(round, step)
		}
		round[len(round)-1].Pause = limit
	}
	round[len(round)-1].Pause = 0
	return round
}

// drawDelaysWithCrashes returns a round in which nodes crash and start while others, or their own
// disks, are delayed.
func (g *planGenerator) drawDelaysWithCrashes() Round {
	round := g.drawOpenFiles()
	if g.shape.appendsWithOldPipeline() {
		round = append(round, g.drawBackupOfOpenFiles()...)
	}
	appendOps := func() {
		for range 1 + g.rng.IntN(2) {
			round = append(round, g.randomOpStep(randomChoice(g.rng, slices.Concat(readingOps, changingOps)...)))
		}
	}
	for range 2 + g.rng.IntN(3) {
		info, _ := findFaultInfo(randomChoice(g.rng, crashingFaults...))
		crash, delay := g.randomFaultStep(info), g.drawDelay()
		crash.Fault.Duration = randomChoice(g.rng, crash.Fault.Duration, crash.Fault.Duration, 40*time.Second)
		delay.Pause = randomChoice(g.rng, 0, time.Second, 12*time.Second, 22*time.Second)
		faults := randomChoice(g.rng, Round{delay, crash}, Round{delay, crash}, Round{crash, delay})
		for _, fault := range faults {
			appendOps()
			round = append(round, fault)
		}
	}
	appendOps()
	return round
}

// drawMachineFaults returns a round in which one machine at a time fails and returns. Files stay
// open across the faults, and every operation must succeed.
func (g *planGenerator) drawMachineFaults() (round Round) {
	kinds := slices.Concat(changingOps, slices.Repeat([]workload.Kind{workload.Append, workload.Write, workload.Write}, 3))
	clients := randomChoice(g.rng, 1, g.shape.Clients)
	if clients == 1 { // a concurrent change could make a read fail
		kinds = append(kinds, readingOps...)
	}
	limit := maxDelayAfterFault
	if g.shape.HadoopCalls { // it may notice a partition only by its timeout, of up to 75 s
		limit += maxDetectionDelay
	}
	appendOps := func(count int, pause time.Duration, kinds ...workload.Kind) {
		for i := range count {
			step := g.randomOpStep(randomChoice(g.rng, kinds...))
			step.Op.Client, step.Required, step.Within = i%clients, true, limit
			round = append(round, step)
		}
		round[len(round)-1].Pause = pause
	}
	for range 3 {
		// The longest outage outlasts the limit of Redoubt's client, which thus cannot wait for its end.
		duration := randomChoice[time.Duration](g.rng, 1, 10, 10, 40, 80) * time.Second
		fault := Fault{Kind: randomChoice(g.rng, machineFaultKinds...).Kind, Pick: g.rng.Uint64(), Duration: duration}
		appendOps(2, time.Second, workload.Open)
		appendOps(clients, 0, kinds...)
		round = append(round, Step{Fault: fault, Event: 1 + g.rng.IntN(1<<g.rng.IntN(9))})
		appendOps(4, duration/2, kinds...)
		appendOps(3, duration/2, kinds...)
		appendOps(2, machineFaultGap, kinds...)
	}
	return round
}

// drawLastingFault returns a round with one long fault, of any kind that destroys nothing synced.
func (g *planGenerator) drawLastingFault() Round {
	// In half of the plans, a server fails without exiting, which only timeouts can reveal.
	kinds := []FaultKind{
		"pause-datanode", "isolate-datanode", "power-datanode", "partition-transfers", "stall-disk-datanode", "stall-disk-namenode",
	}
	if g.rng.IntN(2) == 0 {
		kinds = nil
		for _, info := range faultKinds {
			if info.Damage <= UnsyncedDamage && info.AppliesTo(g.shape.config()) {
				kinds = append(kinds, info.Kind)
			}
		}
	}
	kind := randomChoice(g.rng, kinds...)
	fault := Step{Fault: Fault{Kind: kind, Pick: g.rng.Uint64()}, Event: 1}
	round := g.drawOpenFiles()
	if !g.shape.hasSubstituteFor(kind) { // operations may fail, but the cluster must recover
		fault.Fault.Duration = 2 * time.Minute
		return g.appendBoundedOps(append(round, fault), 0)
	}
	if g.rng.IntN(4) == 0 {
		fault.Permanent = true
	} else if fault.Fault.Duration = randomChoice[time.Duration](g.rng, 2, 2, 2, 3, 5, 12) * time.Minute; g.rng.IntN(40) == 0 {
		fault.Fault.Duration = time.Hour
	}
	if g.shape.NameNodes > 1 { // simulating the heartbeats of a Raft group is expensive
		fault.Fault.Duration = min(fault.Fault.Duration, 3*time.Minute)
	}
	round = g.appendBoundedOps(append(round, fault), maxDelayAfterFault)
	round[len(round)-1].Pause = maxDelayAfterFault
	if slices.Contains(silencingFaults, kind) {
		return g.appendBoundedOps(round, maxDelayOnceDetected)
	}
	return g.appendBoundedOps(round, maxDelayAfterFault) // other faults are detected only once they are met
}

// drawCrashWithoutPipelineRecovery changes the cluster to one whose writers make the calls of
// colinmarc/hdfs. It returns a round in which a DataNode crashes and stays down.
func (g *planGenerator) drawCrashWithoutPipelineRecovery(isUndersized bool) (round Round) {
	s := &g.shape
	s.ColinmarcCalls, s.SmallBlocks = true, false
	s.NameNodes, s.Clients = min(s.NameNodes, 3), 4
	s.DataNodes = randomChoice(g.rng, 3, 3, 4, 5)
	s.Schemes = g.drawSchemes(func(scheme schemeInfo) bool {
		return scheme.width <= s.DataNodes && scheme.tolerance > 0 && scheme.family != familyEC
	})
	if isUndersized {
		s.DataNodes, s.Schemes = 2, []Scheme{"replicas-3"}
	}
	appendOps := func(count int, isRequired bool, kinds ...workload.Kind) {
		for i := range count {
			step := g.randomOpStep(randomChoice(g.rng, kinds...))
			step.Op.Client, step.Required = i%s.Clients, isRequired
			round = append(round, step)
		}
	}

	// The crash strikes idle pipelines, and others while they are set up.
	appendOps(4, false, workload.Open)
	round[len(round)-1].Pause = time.Second
	appendOps(s.Clients, false, workload.Append)
	round = append(round, Step{
		Fault:     Fault{Kind: "kill-datanode", Pick: g.rng.Uint64()},
		Event:     1 + g.rng.IntN(1<<g.rng.IntN(9)),
		Permanent: true,
		Pause:     100 * time.Millisecond,
	})

	// By now the NameNode has seen the connection close. A file that could be closed must
	// therefore take an append, although the DataNode does not count as down yet.
	if isUndersized { // a single copy is accepted only once the other DataNode is stale
		round[len(round)-1].Pause += defaultStaleInterval
	}
	appendOps(4, true, workload.Reopen)
	return round
}

// hasSubstituteFor reports whether the cluster has another server or disk for whatever one fault of
// the given kind can hit. Unless it is undersized, it must have a spare DataNode.
func (s Shape) hasSubstituteFor(kind FaultKind) bool {
	switch {
	case s.isUndersized() || slices.Contains(outageFaults, kind):
		return false
	case kind == "rolling-restart" && slices.ContainsFunc(schemes, s.usesStripedScheme):
		return false // the protocol has no recovery for the stream of an internal block
	case kind == "stall-disk-namenode":
		return hasRedundantNamespace(s.config())
	case kind == "stall-disk-datanode":
		return s.tolerance() > 0 || s.ArrayDisks > 0
	case strings.HasSuffix(string(kind), "-namenode") || kind == "power-between-name-dirs":
		return s.NameNodes > 1
	case kind == "crash-in-block-recovery":
		return s.NameNodes > 1 && s.tolerance() > 0
	}
	return s.tolerance() > 0
}

func (s Shape) usesStripedScheme(scheme schemeInfo) bool {
	return scheme.family == familyEC && slices.Contains(s.Schemes, scheme.name)
}

// appendBoundedOps appends operations that must succeed within the limit. If it is 0, they may fail.
func (g *planGenerator) appendBoundedOps(round Round, limit time.Duration) Round {
	for range 3 + g.rng.IntN(4) {
		step := g.randomOpStep(randomChoice(g.rng, slices.Concat(readingOps, changingOps)...))
		step.Op.Client = 0 // a concurrent change could make a read fail
		step.Required, step.Within = limit > 0, limit
		round = append(round, step)
	}
	return round
}

// chooseRecoveryTimeout returns how long an operation waits for a block recovery. With the default
// timeouts, the recovery may have to sit out a brief delay, or to detect a fault other than silence.
func (p *Plan) chooseRecoveryTimeout() time.Duration {
	timeout := maxRecoveryDelay
	if !p.Shape.DefaultTimers {
		return timeout
	}
	for _, step := range p.listFaults() {
		switch {
		case !step.Permanent && step.Fault.Duration <= maxBriefDelay:
			timeout = max(timeout, step.Fault.Duration+maxDetectionDelay)
		case !slices.Contains(silencingFaults, step.Fault.Kind):
			timeout = max(timeout, maxRecoveryDelay+maxDetectionDelay)
		}
	}
	return timeout
}

// countRequiredCopies returns how many DataNodes must have the bytes of every flush. Beside a single
// fault, a writer that has the default timeouts must find the spare DataNode and use it.
func (p *Plan) countRequiredCopies() int {
	s, faults := p.Shape, p.listFaults()
	if p.hasOnlyMachineFaults() {
		// With this setting, Redoubt's client need not take back a DataNode before it goes on with one.
		// The NameNode makes Hadoop's client do so.
		if s.BestEffort && !s.HadoopCalls {
			return 1
		}
		return 2
	}
	if s.DefaultTimers && s.tolerance() > 0 && s.DataNodes > s.width() && len(faults) == 1 && s.hasSubstituteFor(faults[0].Fault.Kind) {
		return 2
	}
	return 0
}

// hasOnlyMachineFaults reports whether the plan has three machines, and two are always healthy.
func (p *Plan) hasOnlyMachineFaults() bool {
	faults := p.listFaults()
	return len(faults) > 0 && countFunc(faults, Step.isMachineFault) == len(faults)
}
