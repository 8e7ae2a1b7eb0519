package ha

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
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
	// HasEnoughBlockReports is false while blocks are missing only because the NameNode has just
	// started.
	HasEnoughBlockReports() bool
	// SafeModeText returns why safe mode is on, or "" if it is off.
	SafeModeText() string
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
	group   *Options // nil for a standalone NameNode
	tick    time.Duration
	node    *Node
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

// NewController returns a Controller for s. group is nil for a standalone NameNode. A follower
// calls Service.StandbyTick every tick.
func NewController(s Service, group *Options, tick time.Duration, log *slog.Logger) *Controller {
	return &Controller{service: s, group: group, tick: tick, log: log, ready: make(chan struct{}), transitionLock: make(chan struct{}, 1), changed: make(chan struct{})}
}

// IsStandalone reports whether the NameNode runs without HA.
func (m *Controller) IsStandalone() bool { return m.group == nil }

// OpenRaft opens the journal and starts the Raft node. It is the HA counterpart of journal.Open.
func (m *Controller) OpenRaft(ctx context.Context, journalOpts journal.Options) (*Node, error) {
	m.ctx, m.cancel = context.WithCancel(context.WithoutCancel(ctx))
	opt := *m.group
	onRole := opt.OnRole
	opt.OnRole = func(r Role) {
		<-m.ready
		m.handleRoleChange(r)
		if onRole != nil {
			onRole(r)
		}
	}
	node, err := Open(ctx, journalOpts, opt)
	if err != nil {
		m.cancel()
		m.MarkStartupDone()
		return nil, err
	}
	m.node = node
	m.observerMode.Store(opt.Observer)
	m.state = m.State()
	m.workers.Go(m.runStandbyTicker)
	return node, nil
}

// MarkStartupDone lets role changes proceed, once the NameNode's startup has finished or failed.
func (m *Controller) MarkStartupDone() { close(m.ready) }

// handleRoleChange performs the state transition for a new Raft role. Calls are serialized.
func (m *Controller) handleRoleChange(r Role) {
	m.transitionLock <- struct{}{}
	defer func() { <-m.transitionLock }()
	if m.ctx.Err() != nil {
		return
	}
	m.service.StopActive()
	m.recordStateChange()
	m.publishRole(r)
	if r.IsLeader && m.declineLeadershipIfNotReady() {
		return
	}
	for r.IsLeader && m.ctx.Err() == nil {
		epoch, err := m.service.StartActive(m.ctx)
		if err == nil {
			m.log.Info("this NameNode is now active", "term", r.Term, "epoch", dfs.FormatEpoch(epoch))
			m.recordStateChange()
			m.publishRole(r)
			return
		}
		if m.node.Role() != r {
			return // the Raft role has changed again, so stop retrying
		}
		m.log.Warn("this NameNode was elected, but can't become active", "err", err)
		select {
		case <-time.After(activateRetryDelay):
		case <-m.ctx.Done():
		}
	}
}

// activateRetryDelay is how long a leader waits before it retries StartActive.
const activateRetryDelay = 50 * time.Millisecond

// declineLeadershipIfNotReady transfers leadership if this NameNode still lacks block reports and
// would become active in safe mode. It reports whether another peer took over.
func (m *Controller) declineLeadershipIfNotReady() bool {
	if m.declined || m.service.HasEnoughBlockReports() {
		return false
	}
	m.declined = true
	ctx, cancel := context.WithTimeout(m.ctx, electionWait)
	defer cancel()
	err := m.node.TransferLeadership(ctx, "")
	m.log.Info("this NameNode has not received all block reports yet; transferring leadership", "err", err)
	return err == nil
}

// HasOtherLeader reports whether another NameNode is the Raft leader.
func (m *Controller) HasOtherLeader() bool {
	r, _ := m.currentRole()
	return r.Leader != "" && !r.IsLeader
}

// publishRole stores the current role and wakes goroutines that wait for a change.
func (m *Controller) publishRole(r Role) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.role = r
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *Controller) currentRole() (r Role, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.role, m.changed
}

// StopTransitions stops reacting to role changes. An active NameNode stays active until stopped.
func (m *Controller) StopTransitions() {
	if m.IsStandalone() {
		return
	}
	m.cancel()
	m.workers.Wait()
	m.transitionLock <- struct{}{} // wait for a running transition, which ends soon
	<-m.transitionLock
}

// runStandbyTicker calls Service.StandbyTick periodically, so that a standby too detects stale
// DataNodes and counts reported blocks.
func (m *Controller) runStandbyTicker() {
	ticker := time.NewTicker(m.tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			m.service.StandbyTick(m.ctx)
		case <-m.ctx.Done():
			return
		}
	}
}

// RaftNode returns the Raft node, or nil for a standalone NameNode.
func (m *Controller) RaftNode() *Node { return m.node }

// State returns this NameNode's HA state.
func (m *Controller) State() dfs.HAState {
	switch {
	case m.service.CheckActive() == nil:
		return dfs.HAActive
	case m.observerMode.Load():
		return dfs.HAObserver
	}
	return dfs.HAStandby
}

// recordStateChange records the current time if the HA state has changed since the last call.
func (m *Controller) recordStateChange() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.State(); s != m.state {
		m.state, m.lastTransitionMs = s, time.Now().UnixMilli()
	}
}

// LastTransitionMillis returns the time of the last HA state change in Unix milliseconds, or 0 if
// there was none since startup.
func (m *Controller) LastTransitionMillis() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastTransitionMs
}
