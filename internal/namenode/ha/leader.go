package ha

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/namenode/journal"
)

// Role describes a peer's current role in its Raft group.
type Role struct {
	// IsLeader is set if this peer accepts proposals and has applied all earlier terms' entries.
	IsLeader bool
	Term     uint64
	// Leader and Addr are the name and address of the leader, or empty if none is known.
	Leader, Addr string
}

// roleTracker holds the current Role and delivers its changes to Options.OnRole.
type roleTracker struct {
	n           *Node
	wake        chan struct{} // signals a role change; capacity 1
	resignation resignation

	mu      sync.Mutex
	current Role
	pending []Role
}

func (r *roleTracker) init(n *Node) {
	r.n, r.wake = n, make(chan struct{}, 1)
	r.resignation.init()
}

// setRoleLocked sets the role and queues a notification if it has changed.
func (r *roleTracker) setRoleLocked(role Role) {
	if role == r.current {
		return
	}
	r.current = role
	r.pending = append(r.pending, role)
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *roleTracker) deliverRoleChanges() {
	for {
		r.mu.Lock()
		pending := r.pending
		r.pending = nil
		r.mu.Unlock()

		for _, role := range pending {
			r.n.opt.Logger.Info("Raft state changed",
				"is_leader", role.IsLeader, "term", role.Term, "leader", role.Leader, "address", role.Addr)
			r.n.opt.OnRole(role)
		}
		if len(pending) > 0 {
			continue
		}

		select {
		case <-r.wake:
		case <-r.n.ctx.Done():
			return
		}
	}
}

// Role returns this peer's current role.
func (n *Node) Role() Role {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	return n.roles.current
}

// watchRole handles raft's leadership notifications until the node stops. raft blocks on each one.
func (n *Node) watchRole(r *raft.Raft, notify <-chan bool) {
	observations := make(chan raft.Observation, 16)
	observer := raft.NewObserver(observations, true, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)

	var leader *leadership
	for {
		select {
		case isLeader := <-notify:
			n.endLeadership(leader)
			n.updateFollowerRole(r)
			leader = nil
			if isLeader {
				leader = n.newLeadership(r.CurrentTerm())
				n.startLeadership(r, leader)
			}
		case <-observations:
			n.updateFollowerRole(r)
		case term := <-n.roles.resignation.refused:
			// No peer took over after this leader resigned. Become active again, unless the Raft
			// term has ended.
			if r.State() == raft.Leader && r.CurrentTerm() == term {
				leader = n.newLeadership(term)
				n.startLeadership(r, leader)
			}
		case <-n.conflicts.changed:
			n.endLeadership(leader)
			n.updateFollowerRole(r)
			leader = nil
			if r.State() == raft.Leader {
				leader = n.newLeadership(r.CurrentTerm())
				n.startLeadership(r, leader)
			}
		case <-n.ctx.Done():
			n.endLeadership(leader)
			return
		}
	}
}

// startLeadership begins making this newly elected leader active, in the background.
func (n *Node) startLeadership(r *raft.Raft, leader *leadership) {
	n.workers.Go(func() { n.activateLeadership(r, leader) })
}

// endLeadership ends this node's term as leader, even if it has not become active yet.
func (n *Node) endLeadership(leader *leadership) {
	if leader == nil {
		return
	}
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	leader.cancel()
	n.leader.Store(nil)
}

// updateFollowerRole records which other peer is the leader. See also activateLeadership.
func (n *Node) updateFollowerRole(r *raft.Raft) {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	if n.leader.Load() != nil {
		return
	}

	addr, id := r.LeaderWithID()
	role := Role{Term: r.CurrentTerm()}
	// Do not name a JournalNode as the leader: it is about to transfer leadership to a NameNode.
	if name := peerName(id); id != n.id && name != n.opt.Journal {
		role.Leader, role.Addr = name, string(addr)
	}

	n.electionDelay.setLeaderKnown(id != "")
	n.roles.setRoleLocked(role)
	n.startMonitoringLeader(id, addr)
}

// activateLeadership makes this node active once all entries of earlier terms are applied.
func (n *Node) activateLeadership(r *raft.Raft, leader *leadership) {
	for {
		err := failFutureOnShutdown(r.Barrier(0), n.raftDone).Error()
		if err == nil {
			break
		}
		// A transfer from an earlier term blocks the barrier until its request has timed out.
		blocked := errors.Is(err, raft.ErrLeadershipTransferInProgress)
		if !blocked || backoff.Sleep(leader.ctx, activateRetryDelay) != nil {
			leader.cancel()
			return
		}
	}

	if n.isJournalNode() {
		n.transferLeadershipToNameNode(leader)
		return
	}

	leader.updateTermProbers()
	notLeader := n.notLeaderError()
	n.roles.mu.Lock()
	ready := leader.ctx.Err() == nil && n.HistoryConflictError() == nil
	if ready {
		// Another leader may have answered the retries of the calls that are still queued.
		n.rep.FailQueuedProposals(notLeader)
		n.leader.Store(leader)
		n.roles.setRoleLocked(Role{IsLeader: true, Term: leader.term, Leader: n.opt.Name, Addr: n.opt.Addr})
	}
	n.roles.mu.Unlock()
	if ready {
		leader.updateTermProbers() // pick up membership changes that were applied during activation
	}
}

// handleAppliedMembershipChange reacts to an applied Raft configuration change: it updates the
// voters that the leader probes, and logs the new membership. It runs on the apply goroutine and
// ignores other kinds of entries.
func (n *Node) handleAppliedMembershipChange(entry *journal.Entry) {
	if entry.Kind != journal.KindMembers {
		return
	}
	if leader := n.leader.Load(); leader != nil {
		leader.updateTermProbers()
	}

	r := n.raft.Load()
	if r == nil {
		return
	}
	current := r.GetConfiguration().Configuration()
	isCurrent := string(raft.EncodeConfiguration(current)) == string(entry.Data)
	if isCurrent { // replay also applies old configurations
		n.opt.Logger.Info("Raft membership changed", "peers", fmt.Sprint(describeServers(current)))
		n.warnIfEvenVoters(int(countVoters(current)))
	}
}

// warnIfEvenVoters logs a warning if the number of voters is even. It stays quiet while the group
// is forming and not all configured peers vote yet.
func (n *Node) warnIfEvenVoters(numVoters int) {
	configured := len(n.opt.Peers)
	if _, ok := n.opt.Peers[n.opt.Name]; !ok {
		configured++
	}
	switch {
	case numVoters%2 != 0 || numVoters < configured:
	case numVoters == 2:
		n.opt.Logger.Warn("the Raft group has two voters and tolerates no failure; add a third")
	default:
		n.opt.Logger.Warn("the Raft group has an even number of voters, "+
			"which tolerates no more failures than one voter fewer", "voters", numVoters)
	}
}

func describeServers(c raft.Configuration) (list []string) {
	for _, s := range c.Servers {
		name := peerName(s.ID)
		if s.Suffrage != raft.Voter {
			name += " (non-voter)"
		}
		list = append(list, name)
	}
	return list
}

// batchResult is the outcome of proposing one batch of edits to Raft.
type batchResult struct {
	batch   *journal.ProposedBatch
	outcome any // result of applying the batch to the state machine
	err     error
}

// Propose replicates a record to a majority, applies it, and returns the result of Apply. rec must
// not be modified until Propose returns, or ever again if it returned because ctx ended.
//
// A dfs.Standby error means that this node is not the leader. If the error matches
// ErrOutcomeUnknown or is of kind dfs.Canceled, the record may or may not be applied later.
func (n *Node) Propose(ctx context.Context, rec []byte) (result any, txid dfs.TxID, err error) {
	if n.leader.Load() == nil {
		return nil, 0, n.notLeaderError()
	}
	return n.rep.Propose(ctx, rec)
}

// Post is like Propose, but does not wait for the result; see journal.Journal.Post.
func (n *Node) Post(rec []byte) error { return n.rep.Post(rec) }

// proposeLoop submits one batch at a time to raft, while the next one fills. Each batch costs every
// peer a message and a sync, so a few large batches beat many small ones that would queue for the
// same disks.
//
//	batch 3   filling
//	batch 2   being replicated to a majority
//	batch 1   committed and applied: deliverProposalResults wakes its proposers
func (n *Node) proposeLoop() {
	defer close(n.results)
	for {
		batch := n.rep.NextBatch()
		if batch == nil {
			return
		}

		n.proposeLock <- struct{}{}
		if n.leader.Load() == nil {
			<-n.proposeLock
			batch.Fail(n.notLeaderError())
			continue
		}
		future := failFutureOnShutdown(n.raft.Load().Apply(batch.Data, 0), n.raftDone)
		<-n.proposeLock

		result := batchResult{batch: batch, err: future.Error()}
		if result.err == nil {
			result.outcome = future.Response()
		}
		n.results <- result
	}
}

// deliverProposalResults passes the results of batches to their proposers, in log order.
func (n *Node) deliverProposalResults() {
	for result := range n.results {
		if result.err != nil {
			result.batch.Fail(n.translateApplyError(result.err))
			continue
		}
		result.batch.Complete(result.outcome)
	}
}

// ErrOutcomeUnknown means that this node lost leadership while a proposal was being replicated, so
// the proposal may or may not be committed. A retry with the same client ID and call ID is safe.
var ErrOutcomeUnknown = errors.New("ha: outcome unknown")

// notLeaderError returns the dfs.Standby error of a node that is not the leader.
func (n *Node) notLeaderError() error {
	if err := n.HistoryConflictError(); err != nil {
		return err
	}
	role := n.Role()
	if role.Leader == "" {
		return dfs.Errorf(dfs.Standby, "NameNode %s is not active, and knows of no active one", n.opt.Name)
	}
	return dfs.Errorf(dfs.Standby, "NameNode %s is not active: %s at %s is", n.opt.Name, role.Leader, role.Addr)
}

// translateApplyError converts an error from raft's Apply into the error for a proposer.
func (n *Node) translateApplyError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return n.notLeaderError() // raft has not appended the entry to its log
	}
	return &dfs.Error{
		Kind: dfs.Standby,
		Msg:  fmt.Sprintf("NameNode %s is no longer active, outcome unknown: %v", n.opt.Name, err),
		Err:  ErrOutcomeUnknown,
	}
}
