package simulate

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/workload"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/test/simnet"
	"redoubt/vfs/faultfs"
)

// SettleBound is the virtual time that a cluster has for its repairs after the faults have ended.
const SettleBound = 5 * time.Minute

const (
	// eventWait is how long a fault waits for its event. In a quiet cluster it then strikes anyway.
	eventWait = time.Second
	// commandWait is how much longer a fault waits if its events are counted from a command.
	commandWait = 2 * time.Second
	// clientWait is how long a step waits for its client's previous operation. Without the wait, a
	// round's faults could be over before its operations begin.
	clientWait = time.Second
	// hangBound is the time after which a part of a run counts as hung.
	hangBound = 30 * time.Minute
)

// Result is the outcome of running a plan.
type Result struct {
	Violations []error  // the broken guarantees; empty if the run passed
	Trace      uint64   // hash of all messages, disk writes and results, and of their times
	Log        []string // the latest lines that the servers and the runner have logged
	Coverage   Coverage
}

// Class returns the class of the first violation, such as "lost", or "" if there is none.
func (r *Result) Class() string {
	if len(r.Violations) == 0 {
		return ""
	}
	class, _, _ := strings.Cut(r.Violations[0].Error(), ":")
	return class
}

// Symptom returns the first words of the first violation, without the paths, names and numbers that
// vary from run to run. It tells apart failures of one class, so that shrinking keeps to one bug.
func (r *Result) Symptom() string {
	if len(r.Violations) == 0 {
		return ""
	}
	const maxWords = 6
	first, _, _ := strings.Cut(r.Violations[0].Error(), ";")
	words := slices.DeleteFunc(strings.Fields(first), func(word string) bool {
		return strings.ContainsAny(word, "0123456789/[]")
	})
	return strings.Join(words[:min(len(words), maxWords)], " ")
}

// Run starts a cluster, plays the rounds of a valid plan, and stops the cluster. It must be called
// in the bubble of deterministic.Run, with the plan's seed.
//
// After each round the cluster must settle. The faults end, but what they have destroyed stays
// lost, and all writers die. Within [SettleBound], every file must be closed, every block must have
// the redundancy that the remaining DataNodes allow, and no orphan replica may remain. All files
// are then read and verified. Only after that is the lost hardware replaced.
//
// The run ends with the first round that has a violation.
func (p *Plan) Run() *Result {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ring := &ringLog{}
	r := &runner{plan: p, log: ring.newLogger(), trace: newTrace(), counter: newCoverageCounter(p.Shape)}
	began := time.Now()
	if err := r.run(ctx); err != nil {
		r.violations = append(r.violations, err)
	}
	result := &Result{
		Violations: r.violations,
		Trace:      r.trace.sum(),
		Log:        ring.snapshot(),
		Coverage:   r.counter.finish(time.Since(began)),
	}
	r.close()
	return result
}

// runner holds the state of one run.
type runner struct {
	plan    *Plan
	log     *slog.Logger
	trace   *trace
	counter *coverageCounter

	cluster   *Cluster
	inspector *Inspector
	workload  *workload.Workload

	lastOp     []chan struct{} // for each client, closed when its latest operation has ended
	faults     sync.WaitGroup  // faults that have not ended
	damage     sync.WaitGroup  // those of them that may still destroy replicas
	violations []error
}

// run plays the plan. It returns an error if the cluster fails to make progress, and leaves the
// violations of safety in r.violations.
func (r *runner) run(ctx context.Context) error {
	if err := r.start(ctx); err != nil {
		return Violation{Check: "startup", Detail: err.Error()}
	}
	defer func() {
		r.collectViolations()
		r.counter.countChecks(r.inspector.Counts())
	}()
	for i, round := range r.plan.Rounds {
		r.log.Info("PLAN: round begins", "round", i+1)
		r.inspector.ForgetFaults()
		for _, step := range round {
			if step.isFault() {
				r.startFault(step)
			} else {
				r.startOp(ctx, step)
			}
			time.Sleep(step.Pause)
		}
		if err := r.settle(ctx); err != nil || r.collectViolations() {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, hangBound)
	defer cancel()
	r.inspector.CheckDigests(ctx)
	// A cluster that has settled must accept new data.
	r.startOp(ctx, Step{Op: workload.Op{Kind: workload.Create, Pick: r.plan.Seed}, Required: true})
	<-r.lastOp[0]
	return nil
}

// collectViolations updates r.violations, and reports whether there are any. The inspector's come
// first, because they are closer to the cause than what a client sees.
func (r *runner) collectViolations() bool {
	r.violations = r.inspector.Violations()
	for _, v := range r.workload.Violations() {
		r.violations = append(r.violations, v)
	}
	return len(r.violations) > 0
}

// start starts the cluster, the inspector and the workload.
func (r *runner) start(ctx context.Context) (err error) {
	if r.cluster, err = Start(ctx, r.clusterConfig()); err != nil {
		return err
	}
	dirs, err := r.createSchemeDirs(ctx)
	if err != nil {
		return err
	}
	r.inspector = NewInspector(r.cluster)
	r.inspector.ExpectTolerance(r.plan.Shape.tolerance())
	r.workload = workload.New(workload.Config{
		Dirs:           dirs,
		BlockSize:      BlockSize,
		BlockTokens:    r.plan.Shape.BlockTokens,
		ClientConfig:   r.clientConfig,
		LeaseSoftLimit: r.plan.Shape.Lease / 2,
		OnAck:          r.checkAck,
	})
	r.cluster.Observe(Observer{
		UnsyncedLoss: func(*Node) { r.workload.RecordPowerLoss() },
		Fault: func(kind FaultKind, victim string) {
			r.log.Info("PLAN: fault takes effect", "kind", kind, "victim", victim)
			r.counter.countFault(kind)
		},
	})
	for range r.plan.Shape.Clients {
		idle := make(chan struct{})
		close(idle)
		r.lastOp = append(r.lastOp, idle)
	}
	return r.workload.Setup(ctx)
}

func (r *runner) clusterConfig() Config {
	cfg := r.plan.Shape.config()
	cfg.Seed = r.plan.Seed
	cfg.Log = r.log
	cfg.NameNode = func(nn *namenode.Config) {
		nn.Leases.Soft = r.plan.Shape.Lease / 2
		nn.Leases.Hard = r.plan.Shape.Lease
		nn.Leases.Retry = 3 * time.Second // shorter than most faults, so that recoveries overlap
		shortenParityTimers(nn)
	}
	cfg.Tap = simnet.Tap{Sent: func(from, to string, bytes int) int {
		r.trace.record(from, to, int64(bytes))
		return 0
	}}
	cfg.Observer.BeforeDiskOp = func(d *Disk, op faultfs.Op) {
		if op.IsMutation() {
			r.trace.record(d.Node.Name, op.Name, op.Off+int64(op.Len))
		}
	}
	return cfg
}

// shortenParityTimers makes a NameNode form parity groups within seconds, and scrub them often.
func shortenParityTimers(nn *namenode.Config) {
	nn.Blocks.Parity = raidgroup.Config{
		Idle: 3 * time.Second, Retry: 2 * time.Second, Hold: 10 * time.Second,
	}
	nn.Files.Parity.ScrubPeriod = time.Minute
}

// clientConfig returns the configuration of client i, and gives the client a host of its own.
func (r *runner) clientConfig(i int) client.Config {
	cfg := client.Config{
		NameNodes:        r.cluster.nameNodeAddrs(),
		User:             User,
		Dial:             r.cluster.Net.NewHost(fmt.Sprintf("10.0.1.%d", 10+i)).Dial,
		RetryTimeout:     30 * time.Second,
		DialTimeout:      3 * time.Second,
		StripeBufferSize: CellSize,
		// The timeouts are shorter than the longest faults, so that clients give up on DataNodes.
		Read:  client.ReadConfig{Timeout: 5 * time.Second},
		Write: client.WriteConfig{Timeout: 5 * time.Second, Heartbeat: 2 * time.Second},
	}
	if !r.plan.Shape.SmallBlocks {
		cfg.Write.SmallBlockSize = -1
	}
	return cfg
}

func (r *runner) createSchemeDirs(ctx context.Context) ([]workload.Dir, error) {
	cl, err := r.cluster.NewClient(r.cluster.Net.NewHost("10.0.1.1"))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	var dirs []workload.Dir
	for _, name := range r.plan.Shape.Schemes {
		scheme, _ := lookUpScheme(name)
		dir, err := scheme.createDir(ctx, cl, r.plan.Shape.DataNodes)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// checkAck checks an acknowledged write against the disks, before any time passes.
func (r *runner) checkAck(ack workload.Ack) {
	if len(ack.Data) > 0 {
		r.counter.recordData(Scheme(ack.Scheme))
	}
	if ack.Durable {
		r.inspector.CheckDurableData(ack.Path, ack.Data)
	}
}

// startOp starts an operation, which runs after the earlier ones of its client.
func (r *runner) startOp(ctx context.Context, step Step) {
	previous := r.lastOp[step.Op.Client]
	done := make(chan struct{})
	r.lastOp[step.Op.Client] = done
	waitForClose(previous, clientWait)
	go func() {
		defer close(done)
		<-previous
		r.log.Info("PLAN: " + step.String())
		result := r.workload.Do(ctx, step.Op)
		r.log.Info("PLAN: op ends", "kind", step.Op.Kind, "client", step.Op.Client,
			"path", result.Path, "outcome", result.Outcome, "err", result.Err)
		r.trace.record(result.Path, string(result.Outcome), int64(step.Op.Client))
		r.counter.countOp(step.Op.Kind, result.Outcome)
		if result.Outcome == workload.OK {
			r.inspector.CheckDurableEdits()
		} else if step.Required {
			r.inspector.withLock(func() {
				r.inspector.reportLocked(checkAvailable, "%s of %s failed: %v",
					step.Op.Kind, result.Path, result.Err)
			})
		}
	}()
}

// startFault waits for a fault's event, injects the fault, and ends it in the background.
func (r *runner) startFault(step Step) {
	info, _ := findFaultInfo(step.Fault.Kind)
	if info.Damage != ReplicaDamage {
		r.damage.Wait() // see damageBudget
	}
	var end func()
	injected := make(chan struct{})
	inject := func() {
		r.log.Info("PLAN: " + step.String())
		end = r.cluster.Inject(step.Fault)
		close(injected)
	}
	if step.AfterCommand {
		r.waitForCommand()
	}
	cancel := r.cluster.AtEvent(step.Event, inject)
	if !waitForClose(injected, eventWait) && cancel() {
		inject()
	}
	<-injected
	if info.DelaysDamage {
		r.damage.Add(1)
	}
	r.faults.Go(func() {
		if info.DelaysDamage {
			defer r.damage.Done()
		}
		time.Sleep(step.Fault.Duration)
		r.log.Info("PLAN: fault ends", "kind", step.Fault.Kind)
		end()
	})
}

// waitForCommand waits until a DataNode executes a command, for at most commandWait.
func (r *runner) waitForCommand() {
	executed := make(chan struct{})
	signal := sync.OnceFunc(func() { close(executed) })
	defer r.cluster.addObserver(Observer{Command: func(*Node, uint64, dfs.Command) { signal() }})()
	waitForClose(executed, commandWait)
}

// settle ends a round as described at [Plan.Run].
func (r *runner) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, hangBound)
	defer cancel()
	r.faults.Wait()
	r.log.Info("PLAN: healing")
	if err := r.cluster.Heal(ctx); err != nil {
		return Violation{Check: "heal", Detail: err.Error()}
	}
	for i, done := range r.lastOp {
		if !waitForClose(done, hangBound) {
			return Violation{Check: "hang", Detail: fmt.Sprintf("an operation of client %d never ends", i)}
		}
	}
	r.workload.AbandonWriters()
	if err := r.waitForRepairs(ctx); err != nil {
		return err
	}
	r.log.Info("PLAN: verifying")
	if len(r.workload.Verify(ctx)) > 0 {
		return nil
	}
	r.log.Info("PLAN: replacing what is lost")
	if err := r.cluster.ReplaceLost(ctx); err != nil {
		return Violation{Check: "replace", Detail: err.Error()}
	}
	return r.waitForRepairs(ctx)
}

// waitForRepairs waits until the cluster is at rest, for at most SettleBound.
func (r *runner) waitForRepairs(ctx context.Context) error {
	began := time.Now()
	for {
		pending := r.inspector.DescribePendingRepairs(ctx)
		elapsed := time.Since(began)
		if len(pending) == 0 {
			r.counter.recordSettleTime(elapsed)
			return nil
		}
		if elapsed >= SettleBound {
			return Violation{Check: "liveness", Detail: strings.Join(pending, "; ")}
		}
		// Reading all disks is expensive, so the interval grows.
		time.Sleep(min(time.Second+elapsed/4, SettleBound-elapsed))
	}
}

// close stops whatever start has started.
func (r *runner) close() {
	if r.inspector != nil {
		r.inspector.Close()
		r.workload.Close()
	}
	if r.cluster != nil {
		_ = r.cluster.Close() // a server reports the faults that it has met, which are no violations
	}
}

// waitForClose waits until ch is closed, and reports whether that happened within the timeout.
func waitForClose(ch <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-ch:
		return true
	case <-time.After(timeout):
		return false
	}
}
