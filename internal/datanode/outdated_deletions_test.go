package datanode

import (
	"context"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
)

// afterAllReports is the LastReport of a command from a NameNode that knows everything.
const afterAllReports = math.MaxUint64

func newInvalidateCommand(blocks ...dfs.Block) protocol.Command {
	return protocol.Command{Kind: protocol.CmdInvalidate, Blocks: blocks, LastReport: afterAllReports}
}

// waitUntilUpToDate waits until n will obey nn's deletion of any replica that it has now.
func (nn *fakeNameNode) waitUntilUpToDate(t *testing.T, n *testDataNode) {
	t.Helper()
	for _, s := range n.sessions {
		nn.waitUntil(t, "the last report is acknowledged", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.addr != nn.addr || s.reports.IsUpToDate()
		})
	}
}

func TestDeletionDecidedBeforeTheLastReportIsRefused(t *testing.T) {
	n := startDataNodeWithStandby(t, newMemFS())
	nn, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))
	b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), []byte{1})
	survivesDeletion := func(lastReport uint64) bool {
		nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{b}, LastReport: lastReport, ID: 1})
		s.sendHeartbeat(t.Context(), false)
		require.NoError(t, n.state.deletions.waitIdle(t.Context()))
		sendQueuedReports(t, s)
		_, exists := findReplica(n.state.store, b.ID)
		nn.updateStateAndWakeWaiters(func() { require.Equal(t, exists, nn.results[len(nn.results)-1].Err != "") })
		return exists
	}
	require.True(t, survivesDeletion(afterAllReports), "a report has not been sent")
	require.True(t, survivesDeletion(1), "the command is older than that report")
	require.False(t, survivesDeletion(afterAllReports))
}

func TestReplicaThatChangesWhileItsDeletionWaitsIsKept(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n, disks := startNodeWithFaultyDisks(t, nn)
	_, s := newManualSession(t, n, 5)
	require.NoError(t, s.register(t.Context()))
	sendQueuedReports(t, s)
	first := storeFinalizedReplica(t, n, newBlockWithUniqueID(), []byte{1})
	second := storeFinalizedReplica(t, n, newBlockWithUniqueID(), []byte{1})
	started := make(chan struct{}, 1)
	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	disks.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
		if op.Kind == faultfs.Remove && strings.Contains(op.Name, "blk_") {
			signalWithoutBlocking(started)
			fault.Stall = stalled.Done()
		}
		return fault
	})
	n.executeCommand(s, 5, newInvalidateCommand(first, second))
	<-started
	s.queueIncrementalReport(protocol.ReplicaEvent{Kind: protocol.EventReceived, Block: second})
	resume()
	require.NoError(t, n.state.deletions.waitIdle(t.Context()))
	for b, want := range map[dfs.Block]bool{first: false, second: true} {
		_, exists := findReplica(n.state.store, b.ID)
		require.Equal(t, want, exists)
	}
}
