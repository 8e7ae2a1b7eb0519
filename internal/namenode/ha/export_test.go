package ha

import (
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
