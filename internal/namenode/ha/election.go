package ha

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"redoubt/internal/backoff"
)

// A follower keeps an idle connection to the leader. When the leader's process exits, its host
// closes that connection and refuses a new one. This proves the failure, so an election can start
// immediately. A paused or partitioned leader is still detected by the election timeout.

// leaderWatch identifies the leader whose process a follower is monitoring.
type leaderWatch struct {
	mu   sync.Mutex
	id   raft.ServerID
	stop context.CancelFunc
}

// startMonitoringLeader starts monitoring a new leader's process. While no leader is known, the
// previous one stays monitored, because its exit may still require this node to campaign.
func (n *Node) startMonitoringLeader(id raft.ServerID, addr raft.ServerAddress) {
	watch := &n.leaderWatch
	watch.mu.Lock()
	defer watch.mu.Unlock()
	if id == "" || id == watch.id || n.ctx.Err() != nil {
		return
	}

	if watch.stop != nil {
		watch.stop()
	}
	watch.id, watch.stop = id, nil
	if id == n.id {
		return
	}

	ctx, stop := context.WithCancel(n.ctx)
	watch.stop = stop
	n.workers.Go(func() {
		n.monitorLeaderProcess(ctx, id, addr)

		watch.mu.Lock()
		defer watch.mu.Unlock()
		if ctx.Err() == nil { // forget the leader, so that it is watched again if re-elected
			watch.id = ""
		}
		stop()
	})
}

// monitorLeaderProcess holds a connection to the leader until ctx ends, and starts an election if
// the leader's process has exited.
func (n *Node) monitorLeaderProcess(ctx context.Context, id raft.ServerID, addr raft.ServerAddress) {
	const initialDivisor = 100 // retry soon: an exiting process may still accept a connection
	delays := backoff.New(n.opt.ElectionTimeout/initialDivisor, n.opt.ElectionTimeout/4)

	for ctx.Err() == nil {
		conn, err := n.streams.dial(ctx, streamWatch, string(addr))
		if errors.Is(err, syscall.ECONNREFUSED) {
			n.campaignAfterLeaderExit(ctx, id)
			return
		}

		if err == nil {
			n.updateFollowerRole(n.raft.Load())

			// Hold the connection until either side closes it.
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			_, _ = io.Copy(io.Discard, conn)
			stop()
			_ = conn.Close()

			n.forgetExitedLeader(id)
			delays.Reset()
		}

		_ = backoff.Sleep(ctx, delays.NextBackOff())
	}
}

// forgetExitedLeader clears the known leader before raft does, so that clients wait here for the
// next leader. Clients redirected to the dead one would back off for longer than an election.
func (n *Node) forgetExitedLeader(id raft.ServerID) {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	if role := n.roles.current; role.Leader == peerName(id) {
		n.roles.setRoleLocked(Role{Term: role.Term})
	}
}

// campaignAfterLeaderExit starts an election after a delay that depends on this node's rank, so
// that the voters do not split the vote. The peer with the longest log goes first, because others
// may refuse to vote for a shorter one. A node that has just voted waits longer, since that
// candidate is probably winning.
//
//	leader exits   1st: immediately   2nd: ElectionTimeout/8   3rd: ElectionTimeout/4
func (n *Node) campaignAfterLeaderExit(ctx context.Context, oldLeader raft.ServerID) {
	term := n.stable.currentHardState().Term
	rank, canVote := n.countVotersAheadInElection(ctx, oldLeader)
	if !canVote {
		return
	}

	n.opt.Logger.Info("the active NameNode has exited", "name", peerName(oldLeader), "election_rank", rank)
	if backoff.Sleep(ctx, time.Duration(rank)*n.opt.ElectionTimeout/8) != nil {
		return // another peer has become the leader
	}
	if n.hasVotedAfterTerm(ctx, term) && backoff.Sleep(ctx, n.opt.ElectionTimeout/4) != nil {
		return // another peer has become the leader
	}
	n.startElection()
}

// countVotersAheadInElection returns how many reachable voters should campaign before this node.
// Observers campaign last. It also reports whether this node can vote.
func (n *Node) countVotersAheadInElection(
	ctx context.Context, oldLeader raft.ServerID,
) (numAhead int, canVote bool) {
	own := n.handleControlRequest(&controlRequest{What: reqStatus})
	var earlier atomic.Int32
	var wg sync.WaitGroup
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		switch {
		case s.Suffrage != raft.Voter || s.ID == oldLeader:
		case s.ID == n.id:
			canVote = n.stable.currentHardState().State == ""
		default:
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, n.opt.ElectionTimeout/8)
				defer cancel()
				status, err := n.streams.requestMemberStatus(ctx, s)
				if err == nil && status.hasElectionPriorityOver(&own) {
					earlier.Add(1)
				}
			})
		}
	}
	wg.Wait()

	return int(earlier.Load()), canVote
}

// hasElectionPriorityOver reports whether the peer with status r should campaign before the one
// with status other.
func (r *controlResponse) hasElectionPriorityOver(other *controlResponse) bool {
	if r.Yields != other.Yields {
		return other.Yields
	}
	return cmp.Or(
		cmp.Compare(other.LastTerm, r.LastTerm),
		cmp.Compare(other.Index, r.Index),
		cmp.Compare(r.ID, other.ID),
	) < 0
}

// hasVotedAfterTerm reports whether this node has voted in a term later than the given one. If a
// later term has begun without a vote, it waits briefly, because raft persists the term first.
func (n *Node) hasVotedAfterTerm(ctx context.Context, term uint64) bool {
	state := n.stable.currentHardState()
	if state.Term > term && state.VotedTerm < state.Term {
		_ = backoff.Sleep(ctx, n.opt.ElectionTimeout/100)
		state = n.stable.currentHardState()
	}
	return state.VotedTerm > term
}

// startElection makes this node a candidate by sending its own raft instance a TimeoutNow request.
// As in a leadership transfer, peers then vote even if they still believe in the old leader.
func (n *Node) startElection() {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	err := n.transport.TimeoutNow(n.id, raft.ServerAddress(n.opt.Addr), req, new(raft.TimeoutNowResponse))
	if err != nil {
		n.opt.Logger.Debug("cannot start an immediate election", "err", err)
	}
}

// campaignAtStartup avoids waiting for the election timeout when a whole group starts. As soon as a
// majority is reachable and has no leader, the peer with the longest log requests votes. If that
// fails, raft's own timers still apply.
func (n *Node) campaignAtStartup() {
	r := n.raft.Load()
	own := n.handleControlRequest(&controlRequest{What: reqStatus})
	delays := backoff.New(n.opt.ElectionTimeout/100, n.opt.ElectionTimeout)

	for wait := delays.NextBackOff(); wait < n.opt.ElectionTimeout/2; wait = delays.NextBackOff() {
		servers := r.GetConfiguration().Configuration().Servers
		voters := 0
		reachable := 1
		goesFirst := n.stable.currentHardState().State == ""
		for _, s := range servers {
			if s.Suffrage != raft.Voter {
				continue
			}
			voters++
			if s.ID == n.id {
				continue
			}

			ctx, cancel := context.WithTimeout(n.ctx, n.opt.ElectionTimeout/8)
			status, err := n.streams.requestMemberStatus(ctx, s)
			cancel()
			switch {
			case err != nil:
				continue
			case status.Role.Leader != "":
				return
			}
			reachable++
			goesFirst = goesFirst && own.hasElectionPriorityOver(&status)
		}

		if voters == 0 || n.Role().Leader != "" {
			return
		}
		if goesFirst && reachable > voters/2 {
			n.startElection()
			return
		}

		if backoff.Sleep(n.ctx, wait) != nil {
			return
		}
	}
}

// electionDelay holds the state for postponing a peer's candidacy after the leader is lost. An
// observer NameNode uses it so that another peer, if there is one, wins the election.
type electionDelay struct {
	enabled atomic.Bool
	// leaderLostAt is when the leader was lost. It is nil while a leader is known.
	leaderLostAt atomic.Pointer[time.Time]
}

// SetDeferElections sets whether this node waits for another peer to win an election before it
// becomes a candidate itself. A node that defers still votes and accepts leadership transfers.
func (n *Node) SetDeferElections(on bool) { n.electionDelay.enabled.Store(on) }

// electionDeferralPeriod returns how long the other peers have to elect a leader: enough for each
// to detect the loss and campaign twice.
func (n *Node) electionDeferralPeriod() time.Duration { return 3 * n.opt.ElectionTimeout }

// setLeaderKnown records whether a Raft leader is known and, if not, the time when it was lost.
func (d *electionDelay) setLeaderKnown(known bool) {
	if known {
		d.leaderLostAt.Store(nil)
	} else if d.leaderLostAt.Load() == nil {
		now := time.Now()
		d.leaderLostAt.CompareAndSwap(nil, &now)
	}
}

// shouldDelayElection reports whether this node should still leave the election to the other peers.
func (n *Node) shouldDelayElection() bool {
	if !n.electionDelay.enabled.Load() && !n.isJournalNode() {
		return false
	}

	// raft starts an election before it notifies us of the lost leader.
	n.electionDelay.setLeaderKnown(false)
	lost := n.electionDelay.leaderLostAt.Load()
	return lost == nil || time.Since(*lost) < n.electionDeferralPeriod()
}

var errYields = errors.New("ha: this peer defers to the other candidates")
