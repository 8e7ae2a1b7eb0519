package ha

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/journal"
)

// CountSendableEntries returns how many log entries the leader can replicate to a follower. It
// skips an entry that has no data because only a snapshot records it, and fails the test unless
// that entry is the oldest in the log.
func (n *Node) CountSendableEntries(t *testing.T) (count int) {
	last, err := n.log.LastIndex()
	require.NoError(t, err)
	for i := last; i > 1; i-- {
		var l, before raft.Log
		if n.log.GetLog(i, &l) != nil {
			continue
		}
		if l.Type == raft.LogCommand && len(l.Data) == 0 {
			require.Error(t, n.log.GetLog(i-1, &before), "before entry %d", i)
			continue
		}
		count++
	}
	return count
}

// OpenStableStore returns the raft.StableStore of a log. The peer is in the given state.
func OpenStableStore(t *testing.T, log *journal.ReplicatedLog, state string) raft.StableStore {
	s := &stableStore{rep: log, state: hardState{ID: "nn1"}, exit: func(error) {}}
	if text, ok := log.HardState(); ok {
		var err error
		s.state, err = parseHardState(text)
		require.NoError(t, err)
	}
	s.state.State = state
	return s
}

// OpenLogStore returns the raft.LogStore and raft.SnapshotStore of a follower's log.
func OpenLogStore(log *journal.ReplicatedLog) (raft.LogStore, raft.SnapshotStore) {
	s := &logStore{rep: log, onAppend: func() {}, logger: slog.New(slog.DiscardHandler)}
	return s, snapshotStore{s}
}

// Raft returns the node's Raft instance.
func (n *Node) Raft() *raft.Raft { return n.raft.Load() }

// RaftDone returns the channel that fails the futures which raft has abandoned.
func (n *Node) RaftDone() <-chan struct{} { return n.raftDone }

// OtherVoters returns the peers that can confirm the reads of this node, which must be the leader.
func (n *Node) OtherVoters() []raft.ServerID {
	l := n.leader.Load()
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.voters)
}

// RequestAdmission passes the leader a join request, and reports whether the peer is now a voter.
func (n *Node) RequestAdmission(id string, applied uint64, votesElsewhere bool) (bool, error) {
	q := controlRequest{ID: id, Addr: "127.0.0.9:8485", Applied: applied, Voter: votesElsewhere}
	return n.admitPeer(n.ctx, &q)
}

// RequestVote asks this node for its vote in term, for a candidate with a longer log that claims to
// be at addr.
func (n *Node) RequestVote(t *testing.T, candidate *Node, addr string, term uint64) bool {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate.id), Addr: []byte(addr)}
	req := &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogTerm: term - 1, LeadershipTransfer: true}
	var resp raft.RequestVoteResponse
	require.NoError(t, candidate.transport.RequestVote(n.id, raft.ServerAddress(n.opt.Addr), req, &resp))
	return resp.Granted
}

// WithUpgradeStatus returns options for a peer that reports the given status.
func (o Options) WithUpgradeStatus(s UpgradeStatus) Options {
	o.upgradeStatus = func() UpgradeStatus { return s }
	return o
}
