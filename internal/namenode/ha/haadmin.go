package ha

import (
	"context"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// This file implements the haadmin operations of HDFS, and Redoubt's additions.

// TransferLeadership hands leadership to another peer before an active NameNode stops.
func (co *Controller) TransferLeadership(ctx context.Context) error {
	if co.IsStandalone() || co.State() != dfs.HAActive {
		return nil
	}
	return co.node.TransferLeadership(ctx, "")
}

// TransitionToActive takes over leadership. It returns once this NameNode serves clients.
func (co *Controller) TransitionToActive(ctx context.Context) error {
	if co.IsStandalone() {
		return errHANotEnabled
	}
	if co.observerMode.Load() {
		return dfs.Errorf(dfs.IllegalState, "Cannot transition from 'observer' to 'active'")
	}

	co.pendingTakeovers.Add(1)
	defer co.pendingTakeovers.Add(-1)
	if err := co.node.RequestLeadership(ctx); err != nil {
		return err
	}

	for {
		role, changed := co.currentRole()
		if co.service.CheckActive() == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("namenode: another NameNode was asked to transfer leadership, but %q is active: %w",
				role.Leader, ctx.Err())
		case <-co.ctx.Done():
			return &dfs.Error{Kind: dfs.Unavailable, Err: co.ctx.Err()}
		}
	}
}

// TransitionToStandby gives up leadership and observer mode. Leadership goes to the peer that next
// receives TransitionToActive, as in "haadmin -failover", or else to any other peer. Client calls
// wait during the transfer.
func (co *Controller) TransitionToStandby(ctx context.Context) error {
	if co.IsStandalone() {
		return errHANotEnabled
	}
	co.setObserverMode(false)
	if role, _ := co.currentRole(); !role.IsLeader {
		return nil
	}

	if err := co.node.Resign(ctx); err != nil {
		return err
	}

	for {
		role, changed := co.currentRole()
		if !role.IsLeader {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &dfs.Error{Kind: dfs.Canceled, Err: ctx.Err()}
		case <-co.ctx.Done():
			return &dfs.Error{Kind: dfs.Unavailable, Err: co.ctx.Err()}
		}
	}
}

// maxFailoverLag is how many transactions a NameNode may lag and still become active. The limit
// keeps the catch-up during a failover too short for clients to notice.
const maxFailoverLag = 10_000

// NotReadyReason returns why this NameNode should not become active now, or "" if it may.
func (co *Controller) NotReadyReason(ctx context.Context) string {
	if co.IsStandalone() || co.State() == dfs.HAActive {
		return ""
	}

	// Limit the wait for peers that do not respond.
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()

	var own, newest dfs.TxID
	for _, member := range co.node.Members(ctx) {
		if member.Name == co.group.Name {
			own = member.Applied
			if !member.Voter {
				return "it is not a voter yet, because it has not caught up with the log"
			}
		}
		if member.Err == nil {
			newest = max(newest, member.Applied)
		}
	}
	if own+maxFailoverLag < newest {
		return fmt.Sprintf("it is %d transactions behind", newest-own)
	}

	if reason := co.service.SafeModeText(); reason != "" {
		return "The NameNode is in safemode. " + reason
	}
	return ""
}

// PeerStatuses returns the status that each NameNode of the Raft group reports about itself.
func (co *Controller) PeerStatuses(ctx context.Context) (list []control.Member) {
	if co.IsStandalone() {
		return nil
	}

	for _, member := range co.node.Members(ctx) {
		status := control.Member{
			Name:     member.Name,
			Addr:     member.Addr,
			Votes:    member.Voter,
			IsLeader: member.Role.IsLeader,
			Term:     member.Role.Term,
			Applied:  member.Applied,
			ClockMs:  member.Clock.Milliseconds(),
			Version:  member.Upgrade.Release,

			LacksRollbackImage: member.Upgrade.LacksImage,
		}
		if member.Err != nil {
			status.Problem = member.Err.Error()
		}
		list = append(list, status)
	}
	return list
}

// RemovePeer removes a NameNode from the Raft group.
func (co *Controller) RemovePeer(ctx context.Context, name string) error {
	if co.IsStandalone() {
		return errHANotEnabled
	}
	return co.node.RemovePeer(ctx, name)
}

// RejoinGroup makes this NameNode ask for membership again, after its removal from the Raft group.
func (co *Controller) RejoinGroup() error {
	if co.IsStandalone() {
		return errHANotEnabled
	}
	co.node.RejoinGroup()
	return nil
}

// HistoryConflictError returns an error if this NameNode has stopped serving because its peers
// belong to another Raft group or block pool.
func (co *Controller) HistoryConflictError() error {
	if co.IsStandalone() {
		return nil
	}
	return co.node.HistoryConflictError()
}

// DescribeDivergedPeers describes each configured peer that belongs to another Raft group or block
// pool.
func (co *Controller) DescribeDivergedPeers() []string {
	if co.IsStandalone() {
		return nil
	}
	return co.node.DescribeDivergedPeers()
}

// Role returns this NameNode's Raft role. haEnabled is false for a standalone NameNode.
func (co *Controller) Role() (r Role, haEnabled bool) {
	if co.IsStandalone() {
		return r, false
	}
	r, _ = co.currentRole()
	return r, true
}

// An observer is a standby that serves reads. It votes like any other peer but campaigns last; see
// Node.SetDeferElections. It gets its namespace from the log and its block locations from the
// DataNodes, and leaves everything else to the active NameNode.

// errHANotEnabled is HDFS's error for an HA operation on a standalone NameNode.
var errHANotEnabled = dfs.Errorf(dfs.IllegalState, "HA for namenode is not enabled")

// TransitionToObserver makes a standby an observer. Observer mode lasts until TransitionToStandby
// or a restart, and resumes after any period as the active NameNode.
func (co *Controller) TransitionToObserver(context.Context) error {
	if co.IsStandalone() {
		return errHANotEnabled
	}
	if co.State() == dfs.HAActive {
		return dfs.Errorf(dfs.IllegalState, "Cannot transition from 'active' to 'observer'")
	}
	co.setObserverMode(true)
	return nil
}

func (co *Controller) setObserverMode(on bool) {
	co.observerMode.Store(on)
	co.node.SetDeferElections(on)
	co.recordStateChange()
}
