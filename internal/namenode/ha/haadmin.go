package ha

import (
	"context"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// This file implements the haadmin operations of HDFS, and Redoubt's additions.

// TransferLeadership hands leadership to another peer before an active NameNode stops.
func (m *Controller) TransferLeadership(ctx context.Context) error {
	if m.IsStandalone() || m.State() != dfs.HAActive {
		return nil
	}
	return m.node.TransferLeadership(ctx, "")
}

// TransitionToActive takes over leadership. It returns once this NameNode serves clients.
func (m *Controller) TransitionToActive(ctx context.Context) error {
	if m.IsStandalone() {
		return errHANotEnabled
	}
	if m.observerMode.Load() {
		return dfs.Errorf(dfs.IllegalState, "Cannot transition from 'observer' to 'active'")
	}
	m.pendingTakeovers.Add(1)
	defer m.pendingTakeovers.Add(-1)
	if err := m.node.RequestLeadership(ctx); err != nil {
		return err
	}
	for {
		r, changed := m.currentRole()
		if m.service.CheckActive() == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("namenode: another NameNode was asked to transfer leadership, but %q is active: %w", r.Leader, ctx.Err())
		case <-m.ctx.Done():
			return &dfs.Error{Kind: dfs.Unavailable, Err: m.ctx.Err()}
		}
	}
}

// TransitionToStandby gives up leadership and observer mode. The successor is the peer told to
// become active next, as in haadmin -failover, or else any other. Client calls wait meanwhile.
func (m *Controller) TransitionToStandby(ctx context.Context) error {
	if m.IsStandalone() {
		return errHANotEnabled
	}
	m.setObserverMode(false)
	if r, _ := m.currentRole(); !r.IsLeader {
		return nil
	}
	if err := m.node.Resign(ctx); err != nil {
		return err
	}
	for {
		r, changed := m.currentRole()
		if !r.IsLeader {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &dfs.Error{Kind: dfs.Canceled, Err: ctx.Err()}
		case <-m.ctx.Done():
			return &dfs.Error{Kind: dfs.Unavailable, Err: m.ctx.Err()}
		}
	}
}

// maxFailoverLag is how many transactions a NameNode may lag and still become active. The limit
// keeps the catch-up during a failover too short for clients to notice.
const maxFailoverLag = 10_000

// NotReadyReason returns why this NameNode should not become active now, or "" if it may.
func (m *Controller) NotReadyReason(ctx context.Context) string {
	if m.IsStandalone() || m.State() == dfs.HAActive {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, electionWait) // ignore unresponsive peers
	defer cancel()
	var own, newest dfs.TxID
	for _, x := range m.node.Members(ctx) {
		if x.Name == m.group.Name {
			own = x.Applied
			if !x.Voter {
				return "it is not a voter yet, because it has not caught up with the log"
			}
		}
		if x.Err == nil {
			newest = max(newest, x.Applied)
		}
	}
	if own+maxFailoverLag < newest {
		return fmt.Sprintf("it is %d transactions behind", newest-own)
	}
	if reason := m.service.SafeModeText(); reason != "" {
		return "The NameNode is in safemode. " + reason
	}
	return ""
}

// PeerStatuses returns the status that each NameNode of the Raft group reports about itself.
func (m *Controller) PeerStatuses(ctx context.Context) (list []control.Member) {
	if m.IsStandalone() {
		return nil
	}
	for _, x := range m.node.Members(ctx) {
		c := control.Member{Name: x.Name, Addr: x.Addr, Votes: x.Voter, IsLeader: x.Role.IsLeader, Term: x.Role.Term, Applied: x.Applied, ClockMs: x.Clock.Milliseconds()}
		if x.Err != nil {
			c.Problem = x.Err.Error()
		}
		list = append(list, c)
	}
	return list
}

// RemovePeer removes a NameNode from the Raft group.
func (m *Controller) RemovePeer(ctx context.Context, name string) error {
	if m.IsStandalone() {
		return errHANotEnabled
	}
	return m.node.RemovePeer(ctx, name)
}

// RejoinGroup makes this NameNode ask for membership again, after its removal from the Raft group.
func (m *Controller) RejoinGroup() error {
	if m.IsStandalone() {
		return errHANotEnabled
	}
	m.node.RejoinGroup()
	return nil
}

// HistoryConflictError returns an error if this NameNode has stopped serving because its peers
// belong to another Raft group or block pool.
func (m *Controller) HistoryConflictError() error {
	if m.IsStandalone() {
		return nil
	}
	return m.node.HistoryConflictError()
}

// DescribeDivergedPeers describes each configured peer that belongs to another Raft group or block
// pool.
func (m *Controller) DescribeDivergedPeers() []string {
	if m.IsStandalone() {
		return nil
	}
	return m.node.DescribeDivergedPeers()
}

// Role returns this NameNode's Raft role. haEnabled is false for a standalone NameNode.
func (m *Controller) Role() (r Role, haEnabled bool) {
	if m.IsStandalone() {
		return r, false
	}
	r, _ = m.currentRole()
	return r, true
}

// An observer is a standby that serves reads. It votes like any other peer but campaigns last; see
// Node.SetDeferElections. It gets its namespace from the log and its block locations from the
// DataNodes, and leaves everything else to the active NameNode.

// errHANotEnabled is HDFS's error for an HA operation on a standalone NameNode.
var errHANotEnabled = dfs.Errorf(dfs.IllegalState, "HA for namenode is not enabled")

// TransitionToObserver makes a standby an observer. Observer mode lasts until TransitionToStandby
// or a restart, and resumes after any period as the active NameNode.
func (m *Controller) TransitionToObserver(context.Context) error {
	if m.IsStandalone() {
		return errHANotEnabled
	}
	if m.State() == dfs.HAActive {
		return dfs.Errorf(dfs.IllegalState, "Cannot transition from 'active' to 'observer'")
	}
	m.setObserverMode(true)
	return nil
}

func (m *Controller) setObserverMode(on bool) {
	m.observerMode.Store(on)
	m.node.SetDeferElections(on)
	m.recordStateChange()
}
