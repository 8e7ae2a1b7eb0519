package blockmanager

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/raidgroup"
)

// Manager is the block manager, the counterpart of HDFS's BlockManager. It is safe for concurrent
// use; see the package comment for the lock that callers must hold.
type Manager struct {
	cfg Config
	src internalBlockSource

	// mu guards all fields below, including m.groups, whose methods run with mu held and call back
	// into the Manager through groupAdapter.
	mu sync.RWMutex
	softState
	paused    bool // whether manual safe mode suspends repairs and invalidations
	bandwidth balancerBandwidth
	rng       *rand.Rand
	// randState is nextRandom's generator state. Unlike rng, it is safe to use under the read lock.
	randState atomic.Uint64
}

// softState is everything that the Manager derives from the namespace and from the DataNodes'
// reports. Reset replaces it as a whole.
type softState struct {
	registry nodeRegistry
	cluster  planner.Cluster // the live DataNodes, as the planner sees them
	scratch  stripeBuffer    // used only by evaluateBlockRedundancy
	replicas blocksMap
	open     map[dfs.BlockID]*openBlock   // blocks under construction or awaiting pipeline reports
	reserved map[dfs.BlockID]*Reservation // the open blocks that are not in the namespace yet
	// reservedByUser counts the entries of reserved by user name.
	reservedByUser map[string]int
	foreign        foreignReplicas
	longer         foreignReplicas // see longer_replicas.go
	quarantined    quarantinedReplicas
	blockCounters
	pendingWork
	timers
	groups   *raidgroup.Groups
	grouped  groupState
	mover    replicaMover
	standby  standbyState
	downScan downScanner
}

// blockCounters holds the Manager's running counts of blocks, replicas and repairs.
type blockCounters struct {
	// safe is the number of blocks that count toward the threshold for leaving safe mode. It is
	// cached because it is read often.
	safe          int64
	totalReplicas int64 // number of replicas in the block table
	excess        int64 // number of replicas marked as excess
	// The following counters are totals since the NameNode started.
	expired  int64 // DataNodes declared dead
	copied   int64 // completed re-replications
	timeouts int64 // repairs that timed out

	digestMismatches int64
}

// pendingWork holds the outstanding repairs and invalidations.
type pendingWork struct {
	startup bool // whether startup safe mode suspends repairs and invalidations
	delayed bool // see Config.DelaysRepairs
	queues  lowRedundancyQueues
	repairs map[dfs.BlockID]*operation // repairs in progress, by block
	// failedRepairs holds the blocks whose latest repair has recently failed.
	failedRepairs  map[dfs.BlockID]failedRepairs
	failingRepairs FailingRepairs
	pending        operationTable
	sweep          blockSweep
	removals       int64 // total queued invalidations of all nodes
	// internalRemovals counts those of internal blocks.
	internalRemovals int64
	recoveries       int64 // open blocks with a scheduled recovery
}

// timers holds the schedule of the periodic work.
type timers struct {
	startTime             time.Time // first time passed to the Manager, which has no clock
	now                   time.Time // latest time passed to the Manager
	lastTick              time.Time
	nextRound             time.Time
	nextDecommissionCheck time.Time
	nextRoll              time.Time
	round                 repairRound
}

// Validate returns all errors in the configuration, joined.
func (c Config) Validate() error {
	c = c.WithDefaults()
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("blockmanager: "+format, args...))
		}
	}

	need(c.MinReplication > 0, "dfs.namenode.replication.min %d is not positive", c.MinReplication)
	liveness := c.Liveness
	need(liveness.Heartbeat > 0, "dfs.heartbeat.interval %v is not positive", liveness.Heartbeat)
	need(liveness.Recheck >= 0, "dfs.namenode.heartbeat.recheck-interval %v is negative", liveness.Recheck)
	need(liveness.Stale > 0, "dfs.namenode.stale.datanode.interval %v is not positive", liveness.Stale)
	need(liveness.MaxPause >= 0, "the maximum pause %v is negative", liveness.MaxPause)

	need(c.Place.LoadFactor > 0,
		"dfs.namenode.redundancy.considerLoad.factor %v is not positive", c.Place.LoadFactor)
	need(c.Place.StaleRatio >= 0 && c.Place.StaleRatio <= 1,
		"dfs.namenode.write.stale.datanode.ratio %v is not between 0 and 1", c.Place.StaleRatio)

	repair := c.Repair
	need(repair.Interval > 0, "dfs.namenode.redundancy.interval.seconds %v is not positive", repair.Interval)
	need(repair.WorkMultiplier > 0,
		"dfs.namenode.replication.work.multiplier.per.iteration %d is not positive", repair.WorkMultiplier)
	need(repair.MaxStreamsHard >= repair.MaxStreams,
		"dfs.namenode.replication.max-streams-hard-limit %d is below max-streams %d",
		repair.MaxStreamsHard, repair.MaxStreams)
	need(repair.PendingTimeout > 0,
		"dfs.namenode.reconstruction.pending.timeout-sec %v is not positive", repair.PendingTimeout)
	need(repair.InvalidateLimit > 0, "dfs.block.invalidate.limit %d is not positive", repair.InvalidateLimit)
	need(repair.DecommissionInterval > 0,
		"dfs.namenode.decommission.interval %v is not positive", repair.DecommissionInterval)

	parity := c.Parity
	need(parity.Idle > 0, "redoubt.raid.encode.delay %v is not positive", parity.Idle)
	need(parity.Streams > 0, "redoubt.raid.encode.streams %d is not positive", parity.Streams)
	need(parity.Retry > 0, "redoubt.raid.encode.retry.interval %v is not positive", parity.Retry)
	return errors.Join(errs...)
}

// WithDefaults returns c with all defaults filled in.
func (c Config) WithDefaults() Config {
	c.MinReplication = cmp.Or(c.MinReplication, 1)
	c.DefaultReplication = cmp.Or(c.DefaultReplication, dfs.DefaultReplication)
	c.MaintenanceMin = cmp.Or(c.MaintenanceMin, 1)
	c.MaintenanceMin = max(0, c.MaintenanceMin)

	c.Liveness.Heartbeat = cmp.Or(c.Liveness.Heartbeat, 3*time.Second)
	c.Liveness.Recheck = cmp.Or(c.Liveness.Recheck, 5*time.Minute)
	c.Liveness.Stale = cmp.Or(c.Liveness.Stale, 30*time.Second)

	c.Place.LoadFactor = cmp.Or(c.Place.LoadFactor, 2)
	c.Place.MinBlocks = cmp.Or(c.Place.MinBlocks, 1)
	c.Place.StaleRatio = cmp.Or(c.Place.StaleRatio, 0.5)

	repair := &c.Repair
	repair.Interval = cmp.Or(repair.Interval, 3*time.Second)
	repair.hasNoWorkLimit = repair.hasNoWorkLimit || repair.WorkMultiplier == 0
	repair.hasNoStreamLimit = repair.hasNoStreamLimit || (repair.MaxStreams == 0 && repair.MaxStreamsHard == 0)
	repair.WorkMultiplier = cmp.Or(repair.WorkMultiplier, 2)
	repair.MaxStreams = cmp.Or(repair.MaxStreams, 2)
	repair.MaxStreamsHard = cmp.Or(repair.MaxStreamsHard, max(4, repair.MaxStreams))
	repair.PendingTimeout = cmp.Or(repair.PendingTimeout, 5*time.Minute)
	repair.InvalidateLimit = cmp.Or(repair.InvalidateLimit, 1000)
	repair.DecommissionInterval = cmp.Or(repair.DecommissionInterval, 30*time.Second)
	repair.SweepInterval = cmp.Or(repair.SweepInterval, 10*time.Minute)

	c.Parity.Idle = cmp.Or(c.Parity.Idle, 30*time.Second)
	c.Parity.Streams = cmp.Or(c.Parity.Streams, 2)
	c.Parity.Retry = cmp.Or(c.Parity.Retry, 30*time.Second)
	return c
}

// heartbeatExpiry returns the time without a heartbeat after which a DataNode is dead.
func (c *Config) heartbeatExpiry() time.Duration {
	const longest = 10 * 365 * 24 * time.Hour // caps the intervals so that the expiry cannot overflow
	return 2*min(c.Liveness.Recheck, 5*longest) + 10*min(c.Liveness.Heartbeat, longest)
}

// maxPause returns Liveness.MaxPause or its default, which follows a reconfigured expiry.
func (c *Config) maxPause() time.Duration {
	return cmp.Or(c.Liveness.MaxPause, min(15*time.Second, c.heartbeatExpiry()/4))
}

// New returns an empty Manager in startup mode; see SetStartupMode.
func New(cfg Config, src Source) (*Manager, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if src == nil {
		return nil, errors.New("blockmanager: no source of block metadata")
	}

	m := &Manager{
		cfg: cfg.WithDefaults(),
		src: internalBlockSource{src},
		rng: rand.New(rand.NewPCG(cfg.Seed, 0x9e3779b97f4a7c15)),
	}
	m.randState.Store(cfg.Seed)
	m.Reset()
	return m, nil
}

func (c *Config) plannerSettings() planner.Settings {
	return planner.Settings{
		Heartbeat:      c.Liveness.Heartbeat,
		Stale:          c.Liveness.Stale,
		PendingTimeout: c.Repair.PendingTimeout,
		MinReplication: c.MinReplication,
		MaintenanceMin: c.MaintenanceMin,
		MaxStreams:     c.Repair.MaxStreams,
		MaxStreamsHard: c.Repair.MaxStreamsHard,
		CountBytes:     c.Repair.hasNoStreamLimit,
		MinFreeBlocks:  c.Place.MinBlocks,
	}
}

// Reconfigure lets the given function modify the Liveness, Place and Repair settings. If the result
// is invalid, it returns an error and changes nothing.
func (m *Manager) Reconfigure(change func(*Config)) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	cfg := m.cfg
	change(&cfg)
	if err := cfg.Validate(); err != nil {
		return err
	}

	m.cfg = cfg
	m.cluster.Settings = cfg.plannerSettings()
	return nil
}

// LivenessSettings returns the current heartbeat intervals and timeouts.
func (m *Manager) LivenessSettings() Liveness {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cfg.Liveness
}

// Reset discards the soft state, so that every DataNode must register again. A follower calls it
// after installing an fsimage from another NameNode, because its records refer to the old
// namespace.
func (m *Manager) Reset() {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.softState = softState{
		registry: nodeRegistry{
			nodes:  map[string]*node{},
			byAddr: map[string]*node{},
			racks:  map[string]*rack{},
			byHost: map[netip.Addr][]*node{},
			byName: map[string][]*node{},
		},
		cluster:        planner.Cluster{Settings: m.cfg.plannerSettings(), Racks: map[string]int{}},
		replicas:       blocksMap{corrupt: map[dfs.BlockID][]corruptReplica{}},
		open:           map[dfs.BlockID]*openBlock{},
		reserved:       map[dfs.BlockID]*Reservation{},
		reservedByUser: map[string]int{},
		pendingWork: pendingWork{
			startup:       true,
			delayed:       m.cfg.DelaysRepairs,
			repairs:       map[dfs.BlockID]*operation{},
			failedRepairs: map[dfs.BlockID]failedRepairs{},
			pending: operationTable{
				byID:  map[uint64]*operation{},
				byKey: map[operationKey]*operation{},
			},
		},
		grouped: groupState{inPlace: map[dfs.BlockID]*storage{}},
		mover: replicaMover{
			m:       m,
			blocks:  map[dfs.BlockID]*pendingMove{},
			tickets: map[uint64]TicketProgress{},
		},
		standby: standbyState{m: m, enabled: m.standby.enabled},
	}
	m.groups = raidgroup.New(m.cfg.Parity, &m.cluster, m.cfg.Seed, m.src, groupAdapter{m})
}

// advanceClock sets the Manager's current time to now, unless that would move it backwards.
func (m *Manager) advanceClock(now time.Time) {
	if m.startTime.IsZero() {
		m.startTime = now
	}
	if now.After(m.now) {
		m.now = now
		m.cluster.Now = now
	}
}

// areRepairsAndDeletionsSuspended reports whether startup, safe mode or standby suspends repairs
// and deletions.
func (m *Manager) areRepairsAndDeletionsSuspended() bool {
	return m.startup || m.delayed || m.paused || m.standby.enabled
}

// SetStartupMode turns startup mode on or off; it is initially on. In this mode the Manager
// schedules no repairs or invalidations, because most blocks look under-replicated until they are
// reported. When the mode ends, every block's redundancy is checked.
func (m *Manager) SetStartupMode(now time.Time, on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	if m.startup == on {
		return
	}
	m.startup = on
	if on {
		return
	}
	m.startRedundancyScan()
	m.requestReportsOfUnknownBlocks()
}

// EndRepairDelay ends the delay that Config.DelaysRepairs has caused, if there still is one.
func (m *Manager) EndRepairDelay() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.delayed && !m.startup {
		m.startRedundancyScan()
		m.requestReportsOfUnknownBlocks()
	}
	m.delayed = false
}

// RecheckUnknownBlocks requests a full block report from each DataNode on which a replica of an
// unknown block was kept.
func (m *Manager) RecheckUnknownBlocks() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requestReportsOfUnknownBlocks()
}

func (m *Manager) requestReportsOfUnknownBlocks() {
	for _, n := range m.registry.nodes {
		if n.reportedUnknownBlocks {
			n.reportedUnknownBlocks = false
			n.requestFullReport()
		}
	}
}

// SetRepairsPaused suspends or resumes repairs and invalidations, for manual safe mode.
func (m *Manager) SetRepairsPaused(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.paused == on {
		return
	}
	m.paused = on
	if !on {
		m.startRedundancyScan()
	}
}

// SafeModeCounts returns the number of safe blocks and the number of live DataNodes. It is cheap.
func (m *Manager) SafeModeCounts() (blocks int64, nodes int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.safe, len(m.registry.live)
}
