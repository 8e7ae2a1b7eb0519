package ha

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/protocol"
)

// This file maps Raft roles to HDFS's HA states. The leader becomes the active NameNode, and the
// followers become standbys and observers. A standalone NameNode is always active.

// Service is the NameNode, as seen by the HA state transitions. It corresponds to HDFS's HAContext.
type Service interface {
	// StartActive makes this NameNode active, in a new epoch.
	StartActive(ctx context.Context) (epoch uint64, err error)
	// StopActive makes this NameNode a standby. It already is one if StartActive failed.
	StopActive()
	// CheckActive returns nil if this NameNode serves clients, and otherwise the standby error.
	CheckActive() error
	// StandbyTick runs periodic work while another NameNode is active.
	StandbyTick(ctx context.Context)
	// HasEnoughBlockReports reports whether enough blocks are reported to leave startup safe mode.
	HasEnoughBlockReports() bool
	// SafeModeText returns why safe mode is on, or "" if it is off.
	SafeModeText() string
	// UpgradeStatus returns what to tell peers that ask. It may be called during startup.
	UpgradeStatus() UpgradeStatus
}

// Controller moves a NameNode between the HA states as its Raft role changes, replacing HDFS's
// ZKFC.
//
//	Raft:      follower -----> leader ----------------------> follower
//	Service:                   StartActive                    StopActive
//
// Every peer receives DataNode reports and applies every edit. A new leader therefore knows the
// block locations and needs no safe mode.
type Controller struct {
	service Service
	log     *slog.Logger
	group   *Options // Raft options; nil for a standalone NameNode
	tick    time.Duration
	node    *Node
	// recoveredIndex is the last Raft entry that startup has applied.
	recoveredIndex uint64
	// ready is closed when the NameNode's startup has finished or failed. Role changes wait for it.
	ready chan struct{}
	// transitionLock is held during an HA state transition. It is a channel of capacity 1.
	transitionLock chan struct{}
	ctx            context.Context // canceled when the NameNode stops
	cancel         context.CancelFunc
	workers        sync.WaitGroup
	// observerMode is set if this NameNode should serve reads while it is not the leader.
	observerMode atomic.Bool
	// pendingTakeovers counts the running TransitionToActive calls, during which client calls wait.
	pendingTakeovers atomic.Int32

	// declined is set once this peer has tried to give up leadership for lack of block reports. It
	// tries only once, as every peer may lack block reports. Guarded by transitionLock.
	declined bool

	mu               sync.Mutex
	role             Role
	state            dfs.HAState   // the HA state last seen by recordStateChange
	lastTransitionMs int64         // Unix ms of the last state change; 0 if there was none
	changed          chan struct{} // closed and replaced on a role change and on becoming active
}

// NewController returns a Controller that manages the HA state of service. The Raft options in
// group are nil for a standalone NameNode. tick is the interval at which a follower calls
// service.StandbyTick.
func NewController(service Service, group *Options, tick time.Duration, log *slog.Logger) *Controller {
	return &Controller{
		service:        service,
		group:          group,
		tick:           tick,
		log:            log,
		ready:          make(chan struct{}),
		transitionLock: make(chan struct{}, 1),
		changed:        make(chan struct{}),
	}
}

// IsStandalone reports whether the NameNode runs without HA.
func (co *Controller) IsStandalone() bool { return co.group == nil }

// OpenRaft opens the journal and starts the Raft node. It is the HA counterpart of journal.Open.
func (co *Controller) OpenRaft(ctx context.Context, journalOpts journal.Options) (*Node, error) {
	co.ctx, co.cancel = context.WithCancel(context.WithoutCancel(ctx))

	opt := *co.group
	opt.upgradeStatus = co.service.UpgradeStatus
	onRole := opt.OnRole
	opt.OnRole = func(role Role) {
		<-co.ready
		co.handleRoleChange(role)
		if onRole != nil {
			onRole(role)
		}
	}

	node, err := Open(ctx, journalOpts, opt)
	if err != nil {
		co.cancel()
		co.MarkStartupDone()
		return nil, err
	}

	co.node = node
	co.recoveredIndex = node.rep.AppliedPosition().Index
	co.observerMode.Store(opt.Observer)
	co.state = co.State()
	co.workers.Go(co.runStandbyTicker)
	return node, nil
}

// MarkStartupDone lets role changes proceed, once the NameNode's startup has finished or failed.
func (co *Controller) MarkStartupDone() { close(co.ready) }

// handleRoleChange performs the state transition for a new Raft role. Calls are serialized.
func (co *Controller) handleRoleChange(role Role) {
	co.transitionLock <- struct{}{}
	defer func() { <-co.transitionLock }()
	if co.ctx.Err() != nil {
		return
	}

	co.service.StopActive()
	co.recordStateChange()
	co.publishRole(role)
	if role.IsLeader && co.declineLeadershipIfNotReady() {
		return
	}

	for role.IsLeader && co.ctx.Err() == nil {
		epoch, err := co.service.StartActive(co.ctx)
		if err == nil {
			co.log.Info("this NameNode is now active", "term", role.Term, "epoch", protocol.FormatEpoch(epoch))
			co.recordStateChange()
			co.publishRole(role)
			return
		}

		if co.node.Role() != role {
			return // the Raft role has changed again, so stop retrying
		}
		co.log.Warn("this NameNode was elected, but can't become active", "err", err)
		select {
		case <-time.After(activateRetryDelay):
		case <-co.ctx.Done():
		}
	}
}

// activateRetryDelay is how long a leader waits before it retries StartActive.
const activateRetryDelay = 50 * time.Millisecond

// declineLeadershipIfNotReady transfers leadership if this NameNode still lacks block reports and
// would become active in safe mode. It reports whether another peer took over.
func (co *Controller) declineLeadershipIfNotReady() bool {
	if co.declined || co.service.HasEnoughBlockReports() {
		return false
	}
	co.declined = true

	ctx, cancel := context.WithTimeout(co.ctx, electionWait)
	defer cancel()
	err := co.node.TransferLeadership(ctx, "")
	co.log.Info("this NameNode has not received all block reports yet; transferring leadership", "err", err)
	return err == nil
}

// HasOtherLeader reports whether another NameNode is the Raft leader.
func (co *Controller) HasOtherLeader() bool {
	r, _ := co.currentRole()
	return r.Leader != "" && !r.IsLeader
}

// HasUnappliedLogTail reports whether this peer has yet to learn if the entries that it logged just
// before a crash are committed.
func (co *Controller) HasUnappliedLogTail() bool {
	if co.IsStandalone() {
		return false
	}
	last, _ := co.node.rep.LastEntry()
	return last > co.recoveredIndex && co.node.rep.AppliedPosition().Index == co.recoveredIndex
}

// publishRole stores the current role and wakes goroutines that wait for a change.
func (co *Controller) publishRole(r Role) {
	co.mu.Lock()
	defer co.mu.Unlock()
	co.role = r
	close(co.changed)
	co.changed = make(chan struct{})
}

func (co *Controller) currentRole() (r Role, changed <-chan struct{}) {
	co.mu.Lock()
	defer co.mu.Unlock()
	return co.role, co.changed
}

// StopTransitions stops reacting to role changes. An active NameNode stays active until stopped.
func (co *Controller) StopTransitions() {
	if co.IsStandalone() {
		return
	}
	co.cancel()
	co.workers.Wait()
	co.transitionLock <- struct{}{} // wait for a running transition, which ends soon
	<-co.transitionLock
}

// runStandbyTicker calls Service.StandbyTick periodically. This lets a standby NameNode detect
// stale DataNodes and count reported blocks.
func (co *Controller) runStandbyTicker() {
	ticker := time.NewTicker(co.tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			co.service.StandbyTick(co.ctx)
		case <-co.ctx.Done():
			return
		}
	}
}

// RaftNode returns the Raft node, or nil for a standalone NameNode.
func (co *Controller) RaftNode() *Node { return co.node }

// State returns this NameNode's HA state.
func (co *Controller) State() dfs.HAState {
	switch {
	case co.service.CheckActive() == nil:
		return dfs.HAActive
	case co.observerMode.Load():
		return dfs.HAObserver
	}
	return dfs.HAStandby
}

// recordStateChange records the current time if the HA state has changed since the last call.
func (co *Controller) recordStateChange() {
	co.mu.Lock()
	defer co.mu.Unlock()
	if state := co.State(); state != co.state {
		co.state, co.lastTransitionMs = state, time.Now().UnixMilli()
	}
}

// LastTransitionMillis returns the time of the last HA state change in Unix milliseconds, or 0 if
// there was none since startup.
func (co *Controller) LastTransitionMillis() int64 {
	co.mu.Lock()
	defer co.mu.Unlock()
	return co.lastTransitionMs
}
