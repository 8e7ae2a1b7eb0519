package ha

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"redoubt/dfs"
)

// A leader can give up leadership in two ways. TransferLeadership hands it to another peer
// directly. Resign serves HDFS's haadmin, which first makes the old leader a standby and only then
// names the new one:
//
//	old leader   Resign: no active | waits for a successor to ask ------> TransferLeadership
//	new leader                                    RequestLeadership --------^   active
//
// Meanwhile the old peer stays the Raft leader, so no election starts. If no peer requests
// leadership within resignGracePeriod, the next candidate gets it. If none can take it, the old
// leader becomes active again.

// resignGracePeriod is how long a resigned leader waits for a peer to request leadership.
const resignGracePeriod = 250 * time.Millisecond

// maxCandidateLag is how many transactions a peer may lag and still be a preferred target of a
// leadership transfer. Clients have to wait while the target catches up.
const maxCandidateLag = 10_000

// resignation is the state of a leader that has resigned but not yet transferred leadership.
type resignation struct {
	term    atomic.Uint64 // the term in which this leader resigned; 0 if it has not
	started chan uint64   // receives the term when the leader resigns; capacity 1
	refused chan uint64   // receives the Raft term if the leader resigned but no peer took over
	claimed chan struct{} // signals that a peer's requested leadership transfer has begun
}

func (r *resignation) init() {
	r.started = make(chan uint64, 1)
	r.refused = make(chan uint64)
	r.claimed = make(chan struct{}, 1)
}

func (r *resignation) isPending() bool { return r.term.Load() > 0 }

// Resign makes this node stop acting as the leader, and returns once it accepts no more proposals
// or reads. Leadership goes to the next peer that calls RequestLeadership, or else to the next one
// by name. If no other peer can lead, Resign fails and this node stays the leader.
func (n *Node) Resign(ctx context.Context) error {
	leader := n.leader.Load()
	if leader == nil {
		return n.notLeaderError()
	}
	if _, err := n.transferCandidates(ctx); err != nil {
		return err
	}

	// Let the proposal in flight be submitted first.
	if err := n.acquireProposeLock(ctx); err != nil {
		return err
	}
	defer func() { <-n.proposeLock }()
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	if !n.leader.CompareAndSwap(leader, nil) {
		return nil // leadership was already lost
	}

	select {
	case <-n.roles.resignation.claimed: // discard a signal left by an earlier resignation
	default:
	}
	n.roles.resignation.term.Store(leader.term)
	leader.cancel()
	n.roles.setRoleLocked(Role{Term: leader.term})
	n.roles.resignation.started <- leader.term
	return nil
}

// transferAfterResignLoop transfers leadership to another peer after each call to Resign. If no
// peer takes over, this node becomes active again.
func (n *Node) transferAfterResignLoop() {
	for {
		var term uint64
		select {
		case term = <-n.roles.resignation.started:
		case <-n.ctx.Done():
			return
		}

		// Wait for a peer to request leadership, or else choose one.
		var err error
		select {
		case <-n.roles.resignation.claimed:
			err = n.awaitLeadershipTransfer()
		case <-time.After(resignGracePeriod):
			err = n.TransferLeadership(n.ctx, "")
		case <-n.ctx.Done():
			return
		}

		// Clear the resigned state, unless this node has resigned again in a later term.
		n.roles.resignation.term.CompareAndSwap(term, 0)
		if err == nil || dfs.Is(err, dfs.Standby) {
			continue
		}

		n.opt.Logger.Warn("no other NameNode took over; this one is active again", "err", err)
		select {
		case n.roles.resignation.refused <- term:
		case <-n.ctx.Done():
			return
		}
	}
}

// awaitLeadershipTransfer returns the result of the leadership transfer that a peer asked for.
func (n *Node) awaitLeadershipTransfer() error {
	if err := n.acquireProposeLock(n.ctx); err != nil {
		return err
	}
	defer func() { <-n.proposeLock }()
	if n.canTransferLeadership() {
		return errors.New("the NameNode that asked to become active could not take over")
	}
	return nil
}

// transferCandidates returns the possible next leaders in the order in which clients fail over: by
// name, starting after this node. Observers and lagging peers come last.
func (n *Node) transferCandidates(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.opt.ElectionTimeout/2)
	defer cancel()

	var reasons, lastResort []string
	members := n.Members(ctx)
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	own := slices.IndexFunc(members, func(m Member) bool { return m.Name == n.opt.Name })
	for i := range members {
		m := &members[(own+1+i)%len(members)]
		switch {
		case m.Name == n.opt.Name || m.Name == n.opt.Journal:
		case m.Err != nil:
			reasons = append(reasons, m.Name+" does not respond")
		case !m.Voter:
			reasons = append(reasons, m.Name+" is not a voter yet")
		case m.Yields || m.Applied+maxCandidateLag < n.AppliedTxID():
			lastResort = append(lastResort, m.Name)
		default:
			names = append(names, m.Name)
		}
	}

	names = append(names, lastResort...)
	if len(names) == 0 {
		if reasons == nil {
			reasons = []string{"there is none"}
		}
		return nil, dfs.Errorf(dfs.IllegalState, "no other NameNode can take over: %s",
			strings.Join(reasons, ", "))
	}
	return names, nil
}

// TransferLeadership transfers leadership to the named peer or, if name is empty, to the first
// candidate that accepts. Proposals wait meanwhile. After an error this node stays the leader.
func (n *Node) TransferLeadership(ctx context.Context, name string) error {
	names := []string{name}
	if name == "" {
		if !n.canTransferLeadership() {
			return n.notLeaderError()
		}
		var err error
		if names, err = n.transferCandidates(ctx); err != nil {
			return err
		}
	}

	if err := n.acquireProposeLock(ctx); err != nil {
		return err
	}
	defer func() { <-n.proposeLock }()

	// Tell transferAfterResignLoop that it need not choose a successor.
	if name != "" && n.roles.resignation.isPending() {
		select {
		case n.roles.resignation.claimed <- struct{}{}:
		default:
		}
	}

	var errs []error
	for _, name := range names {
		if !n.canTransferLeadership() {
			return n.notLeaderError()
		}
		err := n.transferLeadershipTo(ctx, name)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// canTransferLeadership reports whether this node is the Raft leader, and active or resigning.
func (n *Node) canTransferLeadership() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader && (n.leader.Load() != nil || n.roles.resignation.isPending())
}

// transferLeadershipTo transfers leadership to one peer. The caller holds the propose lock.
func (n *Node) transferLeadershipTo(ctx context.Context, name string) error {
	r := n.raft.Load()
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if peerName(s.ID) != name {
			continue
		}
		if s.Suffrage != raft.Voter {
			return dfs.Errorf(dfs.IllegalArgument, "NameNode %s is not a voter yet", name)
		}
		if s.ID == n.id {
			return nil
		}
		if n.lagsSinceFailedTransfer(ctx, s) {
			return dfs.Errorf(dfs.IllegalState,
				"NameNode %s has not caught up since it failed to take over", name)
		}

		delete(n.failedTransfers, s.ID)
		future := failFutureOnShutdown(r.LeadershipTransferToServer(s.ID, s.Address), n.raftDone)
		if err := waitForRaftFuture(ctx, future); err != nil {
			n.failedTransfers[s.ID] = r.LastIndex()
			return fmt.Errorf("ha: NameNode %s stays active, because %s did not take over: %w",
				n.opt.Name, name, err)
		}
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument, "the Raft group has no NameNode %s", name)
}

// lagsSinceFailedTransfer reports whether replication to s may have been stuck since a transfer to
// it failed. Another transfer would then block inside hashicorp/raft v1.8.0, possibly forever, and
// this node would reject all proposals whenever it leads.
func (n *Node) lagsSinceFailedTransfer(ctx context.Context, s raft.Server) bool {
	index, failed := n.failedTransfers[s.ID]
	if !failed {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, n.opt.ElectionTimeout/2)
	defer cancel()
	status, err := n.streams.requestMemberStatus(ctx, s)
	return err != nil || status.Index < min(index, n.raft.Load().LastIndex())
}

// RequestLeadership asks the current leader to transfer leadership to this node, and returns when
// it has done so. During an election it retries for a limited time.
func (n *Node) RequestLeadership(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 8*n.opt.ElectionTimeout)
	defer cancel()

	for n.leader.Load() == nil {
		_, err := n.callLeader(ctx, controlRequest{What: reqTransferLeadership, ID: string(n.id)})
		if err == nil {
			return ctx.Err()
		}
		if errors.Is(err, errNoLeader) {
			select {
			case <-time.After(n.opt.ElectionTimeout / 20):
				continue
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("ha: NameNode %s did not become active: %w", n.opt.Name, err)
	}
	return nil
}
