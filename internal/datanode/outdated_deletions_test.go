package datanode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// waitUntilUpToDate waits until n will obey the deletion of any replica that it has now.
func (nn *fakeNameNode) waitUntilUpToDate(t *testing.T, n *testDataNode) {
	t.Helper()
	nn.waitUntil(t, "a heartbeat after the last report", func() bool {
		s := n.sessions[0]
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.changes.known == s.changes.count
	})
}

func TestDeletionDecidedBeforeTheLastReportIsRefused(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	nn, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))
	sendQueuedReports(t, s)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(10, 1), []*testDataNode{n})
	survivesDeletion := func() bool {
		nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{b}})
		s.sendHeartbeat(t.Context(), false)
		require.NoError(t, n.state.deletions.waitIdle(t.Context()))
		_, exists := n.state.store.Get(b.ID)
		return exists
	}
	s.queueIncrementalReport(protocol.ReplicaEvent{Kind: protocol.EventReceived, Block: b})
	require.True(t, survivesDeletion(), "the report has not been sent")

	s.heartbeatsSent++ // its response is lost
	sendQueuedReports(t, s)
	require.True(t, survivesDeletion(), "the command may be from the lost response")
	require.False(t, survivesDeletion())
}

func TestOverflowedChangeLogRefusesAllDeletions(t *testing.T) {
	var l changeLog
	for id := range dfs.BlockID(maxLoggedChanges + 1) {
		l.addChange(id)
	}
	blocks := []dfs.Block{{ID: 1}}
	l.forgetReportedChanges()
	_, changed := l.splitByChange(blocks)
	require.Equal(t, blocks, changed)

	l.reported = maxLoggedChanges
	l.forgetReportedChanges()
	_, changed = l.splitByChange(blocks)
	require.Empty(t, changed)
}
