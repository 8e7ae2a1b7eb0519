package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/remedy"
)

// Node is a NameNode's edit log as one peer of a Raft group. It has the same methods as
// *journal.Journal; proposals succeed only while it is the leader. It is safe for concurrent use.
type Node struct {
	opt           Options
	id            raft.ServerID // Raft server ID: the name and a random suffix
	rep           *journal.ReplicatedLog
	stable        stableStore
	log           logStore
	streams       *peerNetwork
	transport     *transport
	leaderWatch   leaderWatch
	electionDelay electionDelay
	commitFetcher commitFetcher
	conflicts     divergedPeerTracker
	rejoin        chan struct{} // wakes the loop that rejoins the Raft group; capacity 1
	raft          atomic.Pointer[raft.Raft]
	fail          func(error) // stops the node permanently, and tells its owner why

	// leader is the state of the current term. It is nil unless this node is the active leader.
	leader  atomic.Pointer[leadership]
	results chan batchResult // results of proposed batches, in log order
	// proposeLock is held during a proposal or leadership transfer. It is a channel of capacity 1.
	proposeLock chan struct{}
	// failedTransfers holds, for each peer whose last leadership transfer failed, the last log
	// index at that time. It is guarded by proposeLock.
	failedTransfers map[raft.ServerID]uint64
	roles           roleTracker

	ctx      context.Context // cancelled when the node stops communicating
	cancel   context.CancelFunc
	raftDone chan struct{} // closed when raft has shut down
	workers  sync.WaitGroup
	shutdown shutdownState
}

// shutdownState tracks the two steps of stopping a node: disconnecting, then freeing resources.
type shutdownState struct {
	disconnect, close sync.Once
	err               error
}

// Open recovers a peer from its directories and joins the Raft group. The directories of a
// standalone NameNode become the first peer of a new group, for which Open may have to wait until
// peers respond (group_formation.go). Other directories are prepared by Bootstrap.
func Open(ctx context.Context, journalOpts journal.Options, opt Options) (*Node, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}

	n := &Node{
		opt:         opt.withDefaults(),
		results:     make(chan batchResult, 16),
		proposeLock: make(chan struct{}, 1),
		raftDone:    make(chan struct{}),
	}
	n.failedTransfers = map[raft.ServerID]uint64{}
	n.ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	n.roles.init(n)
	n.commitFetcher.wake = make(chan struct{}, 1)
	n.conflicts.changed = make(chan struct{}, 1)
	n.conflicts.peers = map[string]historyConflict{}
	n.rejoin = make(chan struct{}, 1)
	n.SetDeferElections(opt.Observer)

	onFatal := journalOpts.OnFatal
	n.fail = func(err error) {
		n.rep.RejectProposals(err)
		n.disconnectFromPeers()
		if onFatal != nil {
			onFatal(err)
		}
	}
	journalOpts.OnFatal = n.fail

	var err error
	if n.rep, err = n.openReplicatedLog(ctx, journalOpts); err != nil {
		n.cancel()
		return nil, err
	}
	if err := n.start(ctx); err != nil {
		n.disconnectFromPeers()
		if n.streams != nil {
			n.streams.close()
		}
		n.workers.Wait()
		return nil, errors.Join(err, n.rep.Close())
	}
	return n, nil
}

func (n *Node) start(ctx context.Context) (err error) {
	n.log.rep, n.log.imageRequests = n.rep, make(chan struct{}, 1)
	n.log.onAppend, n.log.logger = n.refetchCommitIndexIfEntryArrived, n.opt.Logger
	n.stable.rep, n.stable.exit = n.rep, n.log.exitRaftGoroutine

	n.opt.lookUpPeers(ctx)
	if err := n.initServerID(ctx); err != nil {
		return err
	}
	if err := n.checkServerIDNotInUse(ctx); err != nil {
		return err
	}
	if n.conflicts.prober, err = newPeerDialer(&n.opt, historyID{}); err != nil {
		return err
	}

	// Query the peers with a short timeout, so that one that is down does not delay the start.
	peers := n.conflicts.prober.broadcastRequest(ctx, n.opt.ElectionTimeout/4, controlRequest{What: reqStatus})
	if err := cmp.Or(n.checkGroupNotReplaced(peers), n.checkAcceptedByPeers(peers)); err != nil {
		return err
	}

	n.streams, err = listenForPeers(ctx, &n.opt, n.id, n.historyID, n.serveNonRaftConnection)
	if err != nil {
		return err
	}
	n.transport = newTransport(n.streams, &n.stable, &n.log)
	n.transport.shouldDelayElection = n.shouldDelayElection

	notify := make(chan bool)
	r, err := raft.NewRaft(n.raftConfig(notify), raftStateMachine{n}, &n.log, &n.stable,
		snapshotStore{&n.log}, n.transport)
	if err != nil {
		_ = n.transport.Close()
		return fmt.Errorf("ha: %w", err)
	}
	n.log.raft.Store(r)
	n.raft.Store(r)

	n.updateHistoryConflicts(peers)
	n.workers.Go(n.watchForDivergedPeers)
	n.workers.Go(func() { n.watchRole(r, notify) })
	n.workers.Go(n.roles.deliverRoleChanges)
	n.workers.Go(n.proposeLoop)
	n.workers.Go(n.deliverProposalResults)
	n.workers.Go(n.transferAfterResignLoop)
	n.workers.Go(n.joinGroupLoop)
	n.workers.Go(n.commitFetchLoop)
	n.workers.Go(n.saveImageOnDemandLoop)
	n.workers.Go(n.campaignAtStartup)
	return nil
}

func (n *Node) raftConfig(notify chan<- bool) *raft.Config {
	config := raft.DefaultConfig()
	config.Logger = newRaftLogger(n.opt.Logger)
	config.LocalID = n.id
	config.NotifyCh = notify
	config.HeartbeatTimeout = n.opt.ElectionTimeout
	config.ElectionTimeout = n.opt.ElectionTimeout
	config.LeaderLeaseTimeout = n.opt.ElectionTimeout
	config.CommitTimeout = n.opt.CommitTimeout
	config.MaxAppendEntries = 16 // keeps messages small, as one entry can be megabytes
	config.SnapshotInterval, config.SnapshotThreshold = math.MaxInt64/4, math.MaxUint64
	config.NoSnapshotRestoreOnStart = true
	config.ShutdownOnRemove = false
	config.NoLegacyTelemetry = true
	return config
}

// initServerID determines this node's Raft identity. A node that has lost its hard state may have
// voted in any term and acknowledged any entry, so it must rejoin under a new server ID.
//
//	hard state          log of a group     this node
//	founding            any                founds the group that its hard state names
//	normal, or lost     no                 founds a group with new IDs, if its peers consent
//	lost                of itself only     likewise
//	lost                of several peers   joins with a new ID
//	any other                              keeps its ID
func (n *Node) initServerID(ctx context.Context) error {
	applied := n.rep.AppliedPosition()
	// The current term is never below the log's, or a deposed leader could overwrite its
	// successor's entries.
	_, logTerm := n.rep.LastEntry()
	logTerm = max(logTerm, applied.Term)

	text, ok := n.rep.HardState()
	state, err := parseHardState(text)
	isLost := !ok || err != nil
	isOnlyVoter := func() bool {
		return applied.Voters == 1 &&
			peerName(toSnapshotMeta(applied, 0).Configuration.Servers[0].ID) == n.opt.Name
	}

	switch {
	case applied.Index == 0 && (isLost || state.State == ""), isLost && isOnlyVoter():
		return n.foundGroup(ctx, newFounderState(n.opt.Name, newGroupID()), logTerm, false)
	case isLost:
		n.opt.Logger.Warn("this NameNode has lost its Raft hard state, and waits for the active NameNode", "err", err,
			remedy.LogKey, remedy.Format(remedy.Run("If the others are permanently lost, stop it and run:",
				n.opt.Program.Command("recover", "--choice", "leave-group"))))
		state = hardState{ID: newServerID(n.opt.Name), State: stateJoining}
	case peerName(raft.ServerID(state.ID)) != n.opt.Name:
		return dfs.Errorf(dfs.IllegalState, "ha: the directories belong to NameNode %s, but this one is %s",
			peerName(raft.ServerID(state.ID)), n.opt.Name)
	case state.State == stateFounding:
		return n.foundGroup(ctx, state, logTerm, true)
	default:
		n.stable.state = state
		n.stable.cached.Store(new(state))
	}

	state.Term = max(state.Term, logTerm)
	n.id = raft.ServerID(state.ID)
	return n.stable.updateHardState(func(stored *hardState) { *stored = state })
}

// newServerID returns a random Raft server ID for the named peer.
func newServerID(name string) string { return fmt.Sprintf("%s~%08x", name, rand.Uint32()) }

// peerName returns the name part of a Raft server ID.
func peerName(id raft.ServerID) string {
	name, _, _ := strings.Cut(string(id), "~")
	return name
}

// disconnectFromPeers stops all communication and starts raft's shutdown without waiting for it.
func (n *Node) disconnectFromPeers() {
	n.shutdown.disconnect.Do(func() {
		n.cancel()
		if s := n.streams; s != nil {
			s.closeListenerAndConns()
		}

		r := n.raft.Load()
		if r == nil {
			close(n.raftDone)
			return
		}

		// The futures that raft abandons must fail before Close, because its caller may wait for them.
		stopped := r.Shutdown()
		go func() {
			_ = stopped.Error() // it only waits, and never fails
			close(n.raftDone)
		}()
	})
}

// Close transfers any leadership, stops the node and unlocks its directories. It is idempotent.
func (n *Node) Close() error {
	n.shutdown.close.Do(func() {
		if n.leader.Load() != nil {
			ctx, cancel := context.WithTimeout(n.ctx, n.opt.ElectionTimeout)
			// If the leadership transfer fails, the peers hold an election.
			_ = n.TransferLeadership(ctx, "")
			cancel()
		}

		n.rep.RejectProposals(errClosing)
		n.disconnectFromPeers()
		<-n.raftDone
		n.streams.close()
		n.workers.Wait()
		n.shutdown.err = n.rep.Close()
	})
	return n.shutdown.err
}

var errClosing error = dfs.Errorf(dfs.Unavailable, "ha: closing")

// Cluster returns the identity of the cluster.
func (n *Node) Cluster() dfs.ClusterInfo { return n.rep.Cluster() }

// Stats returns a snapshot of the journal's counters.
func (n *Node) Stats() journal.Stats { return n.rep.Stats() }

// FullDirs returns the name directories whose disks are full, and whether all are.
func (n *Node) FullDirs() (dirs []string, all bool) { return n.rep.FullDirs() }

// Roll finalizes the current log segment and starts a new one, on this node only.
func (n *Node) Roll(ctx context.Context) (dfs.TxID, error) { return n.rep.Roll(ctx) }

// Checkpoint saves an fsimage of this node's current state and returns its transaction ID.
func (n *Node) Checkpoint(ctx context.Context) (dfs.TxID, error) { return n.rep.Checkpoint(ctx) }

// Epoch exists to match journal.Journal and always returns 0. Under Raft, each leader derives its
// fencing epoch from the log.
func (n *Node) Epoch() uint64 { return 0 }

// AppliedTxID returns the last transaction that this node has applied.
func (n *Node) AppliedTxID() dfs.TxID { return n.rep.AppliedPosition().TxID }

// WaitApplied waits until this node has applied transaction txid.
func (n *Node) WaitApplied(ctx context.Context, txid dfs.TxID) error {
	if n.AppliedTxID() < txid && n.LeaderTerm() == 0 {
		n.requestCommitIndex()
	}
	return n.rep.WaitApplied(ctx, txid)
}

// ConfirmLeadership waits until this node is certain to have every edit acknowledged before the
// call, like a Raft read index. It returns a dfs.Standby error if this node is not the leader.
func (n *Node) ConfirmLeadership(ctx context.Context) error {
	return n.ConfirmTerm(ctx, n.LeaderTerm())
}

// LeaderTerm returns the term in which this node is the active leader, or 0 if it is not.
func (n *Node) LeaderTerm() uint64 {
	if l := n.leader.Load(); l != nil {
		return l.term
	}
	return 0
}

// ConfirmTerm is like ConfirmLeadership, but also fails if the current Raft term is not the given
// one.
func (n *Node) ConfirmTerm(ctx context.Context, term uint64) error {
	l := n.leader.Load()
	if l == nil || l.term != term {
		return n.notLeaderError()
	}
	return l.confirmLeadership(ctx)
}

// Floors returns the highest block ID and generation stamp that may have been issued.
func (n *Node) Floors() journal.Floors { return n.rep.Floors() }

// TokenSecrets returns the secrets of this peer's own name directories.
func (n *Node) TokenSecrets() []journal.TokenSecret { return n.rep.TokenSecrets() }

// SetFloors raises the reserved block ID and generation stamp limits on all peers, through Raft.
func (n *Node) SetFloors(ctx context.Context, floors journal.Floors) error {
	if n.leader.Load() == nil {
		return n.notLeaderError()
	}

	if err := n.acquireProposeLock(ctx); err != nil {
		return err
	}
	entry := encodeControlEntry(journal.KindFloors, journal.EncodeIDFloors(floors))
	future := failFutureOnShutdown(n.raft.Load().Apply(entry, 0), n.raftDone)
	<-n.proposeLock
	if err := waitForRaftFuture(ctx, future); err != nil {
		return n.translateApplyError(err)
	}
	return nil
}

// acquireProposeLock waits for exclusive use of raft for a proposal or a leadership transfer. The
// caller releases it by receiving from n.proposeLock.
func (n *Node) acquireProposeLock(ctx context.Context) error {
	select {
	case n.proposeLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("ha: NameNode %s is busy: %w", n.opt.Name, ctx.Err())
	}
}

// waitForRaftFuture waits until the raft future completes or ctx ends.
func waitForRaftFuture(ctx context.Context, f raft.Future) error {
	if ctx.Done() == nil {
		return f.Error()
	}
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
