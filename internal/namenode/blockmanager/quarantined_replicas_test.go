package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// reportQuarantined reports a quarantined replica on the first DataNode, and returns the answer.
func reportQuarantined(t *testing.T, w *testCluster, b dfs.Block) dfs.ReplicaNeed {
	to := w.nodes[0].target(0)
	needs, err := w.m.ProcessQuarantineReport(w.now, to.Node.UUID, []dfs.QuarantinedReplica{{Block: b, Storage: to.Storage}})
	require.NoError(t, err)
	return needs[0]
}

func TestQuarantinedReplicaIsNeededUntilItsBlockIsVerified(t *testing.T) {
	w := newCluster(t, 2)
	w.genStamp++
	b := w.createBlockOn(w.nodes[1])
	w.advanceTime(time.Minute)
	w.m.forgetVerifications(w.m.replicas.lookupRecord(b.ID))
	missedTruncate := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + 1}
	require.Equal(t, dfs.NeedUnknown, reportQuarantined(t, w, missedTruncate))
	w.runHeartbeatRound()
	require.Equal(t, dfs.NeedReplaced, reportQuarantined(t, w, missedTruncate))

	require.Equal(t, dfs.NeedForeign, reportQuarantined(t, w, dfs.Block{ID: b.ID + 1000}))
	require.Equal(t, dfs.NeedForeign, reportQuarantined(t, w, dfs.Block{ID: b.ID, GenStamp: b.GenStamp + 1000}))
	require.Equal(t, dfs.NeedUnknown, reportQuarantined(t, w, w.allocateBlockOn(w.nodes[1]).Block))
	w.m.SetRepairsPaused(true)
	require.Equal(t, dfs.NeedUnknown, reportQuarantined(t, w, missedTruncate))
	w.m.SetRepairsPaused(false)

	w.m.MarkReplicaCorrupt(w.now, b, "uuid-1", "", false)
	require.Equal(t, dfs.NeedMissing, reportQuarantined(t, w, b))
	require.Equal(t, dfs.NeedUnknown, reportQuarantined(t, w, missedTruncate))
}

func TestQuarantinedLongerReplicaIsLocatedUntilTheLengthIsAccepted(t *testing.T) {
	w := newCluster(t, 1)
	w.genStamp++
	b, source := w.createBlock(1), w.m.src.Source
	w.m.src.Source = sourceWithUnprovenBlock{source, b}
	for _, extra := range []int64{5, 0, 9, 3} { // an upper bound precedes the verified length
		r := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + extra}
		require.Equal(t, extra > 0, reportQuarantined(t, w, r) == dfs.NeedLonger)
		w.sendFullReport(w.nodes[0], w.nodes[0].target(0).Storage)
		if longer := w.m.LocateLongerReplicas(b.ID); extra > 0 {
			require.Equal(t, r, longer[0].Block)
		} else {
			require.Empty(t, longer)
		}
	}
	w.m.src.Source = source
	w.tickUntilIdle()
	require.Empty(t, w.m.LocateLongerReplicas(b.ID))
}

func TestLongerReplicasOfEveryGenerationStampAreLocated(t *testing.T) {
	w := newCluster(t, 1)
	w.genStamp += 2
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	first := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 2, Length: b.Length + 1}
	second := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + 2}
	for _, r := range []dfs.Block{first, second, first} {
		reportQuarantined(t, w, r)
	}
	longer := w.m.LocateLongerReplicas(b.ID)
	require.Len(t, longer, 2)
	require.Equal(t, []dfs.Block{second, first}, []dfs.Block{longer[0].Block, longer[1].Block})
}

// The replica in service is corrupt, or its volume has failed, and the NameNode has yet to hear.
func TestQuarantinedDuplicateIsNotReplacedByTheReplicaThatItsDataNodeHasLost(t *testing.T) {
	w := newCluster(t, 2)
	w.genStamp++
	lone, replicated := w.createBlockOn(w.nodes[0]), w.createBlockOn(w.nodes...)
	w.advanceTime(time.Minute)
	require.Equal(t, dfs.NeedUnknown, reportQuarantined(t, w, lone))
	require.Equal(t, dfs.NeedReplaced, reportQuarantined(t, w, replicated))
	lone.GenStamp--
	require.Equal(t, dfs.NeedReplaced, reportQuarantined(t, w, lone))
}
