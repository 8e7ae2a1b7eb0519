package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
)

var testPipeline = []blockrecovery.Member{
	{Node: "uuid-1", Storage: "DS-1", Addr: "10.0.0.1:9866"},
	{Node: "uuid-2", Storage: "DS-2", Addr: "10.0.0.2:9866"},
}

var testIncarnations = []blockrecovery.Member{
	{Node: "uuid-1", Storage: "DS-1", Addr: "10.0.0.1:9866", Incarnation: 1<<63 | 1},
	{Node: "uuid-3", Storage: "DS-3", Addr: "10.0.0.3:9866"},
}

var testVolumes = []blockrecovery.Member{
	{Node: "uuid-1", Storage: "DS-1", Addr: "10.0.0.1:9866", Incarnation: 7, Volumes: blockrecovery.VolumeSet("").With("DS-1").With("DS-4")},
	{Node: "uuid-3", Storage: "DS-3", Addr: "10.0.0.3:9866", Incarnation: 9},
}

// beginRecovery creates a file with one open block, and begins to recover it.
func (tn *testNamespace) beginRecovery(path string) (dfs.Block, dfs.GenStamp) {
	file := tn.createOpenFile(path, "w")
	added := tn.mustApply(&op.AddBlock{File: file, Holder: "w", Pipeline: testPipeline})
	id := tn.mustApply(&op.BeginRecovery{File: file, OldHolder: "w"})
	return added.(*op.AddBlockResult).Block, id.(dfs.GenStamp)
}

// buildGoldenRecoveryState has a file under recovery, one with an unproven length, and one whose
// length has been accepted.
func buildGoldenRecoveryState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.beginRecovery("/recovering")
	for _, path := range []string{"/unproven", "/accepted"} {
		b, id := h.beginRecovery(path)
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id, Unproven: true})
		if path == "/accepted" {
			h.mustApply(&op.AcceptLength{Block: b.ID})
		}
	}
	return h
}

func TestPipelinesAndUnprovenLengthsSurviveReplayAndCheckpoint(t *testing.T) {
	h := buildGoldenRecoveryState(t)
	checkGoldenLogReplay(t, goldenRecovery, h)
	s := checkGoldenImageLoads(t, goldenRecovery, h)
	open, _ := s.LookupOpenFile(h.inodeID("/recovering"))
	require.EqualValues(t, testPipeline, open.Pipeline)
	require.NotZero(t, open.RecoveryID)
	require.Empty(t, s.ListUnprovenBlocks(h.inodeID("/accepted")))
	u := s.ListUnprovenBlocks(h.inodeID("/unproven"))[0]
	require.True(t, u.IsLongerReplica(dfs.Block{GenStamp: u.GenStamp, Length: 701}))
	require.False(t, u.IsLongerReplica(dfs.Block{GenStamp: u.GenStamp, Length: 700}))
	require.False(t, u.IsLongerReplica(dfs.Block{GenStamp: u.RecoveryID + 1, Length: 701}), "an append")
}

func TestMembersSurviveReplayAndCheckpoint(t *testing.T) {
	h := newTestNamespace(t)
	h.mustApply(&op.AddBlock{File: h.createOpenFile("/new", "w"), Holder: "w", Pipeline: testIncarnations})
	h.mustApply(&op.Append{File: h.writeFile("/appended", 10), Holder: "w", Pipeline: testPipeline})
	h.mustApply(&op.Truncate{File: h.writeFile("/truncated", 10), Length: 5, Holder: "w", Pipeline: testPipeline})
	for _, path := range []string{"/unproven", "/accepted"} {
		b, id := h.beginRecovery(path)
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id, Unproven: true, Awaited: testIncarnations})
		if path == "/unproven" {
			id-- // the edit is meant for an earlier recovery
		}
		h.mustApply(&op.AcceptLength{Block: b.ID, Recovery: id})
	}
	checkGoldenLogReplay(t, goldenMembers, h)
	s := checkGoldenImageLoads(t, goldenMembers, h)
	for path, want := range map[string][]blockrecovery.Member{"/new": testIncarnations, "/appended": testPipeline, "/truncated": testPipeline} {
		open, _ := s.LookupOpenFile(h.inodeID(path))
		require.EqualValues(t, want, open.Pipeline, path)
	}
	unproven, accepted := s.ListUnprovenBlocks(h.inodeID("/unproven"))[0], s.ListUnprovenBlocks(h.inodeID("/accepted"))[0]
	require.Equal(t, testIncarnations, unproven.Awaited)
	require.False(t, unproven.Accepted)
	require.Empty(t, accepted.Awaited)
	require.True(t, accepted.Accepted)
}

func TestSecondUnprovenRecoveryStillAwaitsTheMembersOfTheFirst(t *testing.T) {
	for _, isAccepted := range []bool{false, true} {
		h := newTestNamespace(t)
		b, id := h.beginRecovery("/f")
		file := h.inodeID("/f")
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id, Unproven: true, Awaited: testPipeline[:1]})
		awaited, length := testPipeline, int64(700)
		if isAccepted {
			h.mustApply(&op.AcceptLength{Block: b.ID, Recovery: id})
			awaited, length = testPipeline[1:], 900
		}
		h.mustApply(&op.Append{File: file, Holder: "w"})
		id = h.mustApply(&op.BeginRecovery{File: file, OldHolder: "w"}).(dfs.GenStamp)
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 900, Close: true, Recovery: id, Unproven: true, Awaited: testPipeline[1:]})
		u, _ := h.s.LookupUnprovenBlock(b.ID)
		require.Equal(t, awaited, u.Awaited)
		require.Equal(t, length, u.Length)
	}
}

// An edit that was logged at a lower feature level must be replayed as it was applied then.
func TestRecoveryAfterRollbackIsRecordedOnlyAtItsFeatureLevel(t *testing.T) {
	for _, level := range []feature.Level{feature.RollbackRecoveries - 1, feature.RollbackRecoveries} {
		h := newTestNamespace(t)
		h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		h.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: level})
		b, id := h.beginRecovery("/before")
		h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		h.mustApply(&op.Upgrade{Action: op.UpgradeRollback})
		h.s = saveAndReloadImage(t, h.s)
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id})
		u, isRecorded := h.s.LookupUnprovenBlock(b.ID)
		require.Equal(t, level == feature.RollbackRecoveries, isRecorded)
		require.Equal(t, isRecorded, u.Accepted)

		h.mustApply(&op.BeginEpoch{Number: h.s.epochs.current.Number + 1}) // the NameNode starts
		b, id = h.beginRecovery("/after")
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id})
		require.Empty(t, h.s.ListUnprovenBlocks(h.inodeID("/after")))
		h.replayAndCompareDigest()
	}
}

func TestRecoveryAfterRollbackKeepsAnEarlierRecord(t *testing.T) {
	for _, isAccepted := range []bool{false, true} {
		h := newTestNamespace(t)
		h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		h.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: feature.RollbackRecoveries})
		b, id := h.beginRecovery("/f")
		file := h.inodeID("/f")
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 700, Close: true, Recovery: id,
			Unproven: true, Awaited: testPipeline})
		if isAccepted {
			h.mustApply(&op.AcceptLength{Block: b.ID, Recovery: id})
		}
		want, _ := h.s.LookupUnprovenBlock(b.ID)
		h.mustApply(&op.Append{File: file, Holder: "w"})
		h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		h.mustApply(&op.Upgrade{Action: op.UpgradeRollback})
		id = h.mustApply(&op.BeginRecovery{File: file, OldHolder: "w"}).(dfs.GenStamp)
		h.mustApply(&op.CommitSync{Block: b, GenStamp: id, Length: 900, Close: true, Recovery: id})
		want.RecoveryID = id
		got, _ := h.s.LookupUnprovenBlock(b.ID)
		require.Equal(t, want, got)
	}
}

func TestOnlyTheLatestRecoveryCanCloseItsFile(t *testing.T) {
	h := newTestNamespace(t)
	b, first := h.beginRecovery("/f")
	file := h.inodeID("/f")
	_, err := h.apply(&op.Close{File: file, Holder: "w", Last: b})
	require.Equal(t, dfs.LeaseExpired, dfs.ErrorKind(err), "the writer is fenced")
	second := h.mustApply(&op.BeginRecovery{File: file, OldHolder: RecoveryHolder}).(dfs.GenStamp)
	_, err = h.apply(&op.CommitSync{Block: b, GenStamp: first, Length: 1, Close: true, Recovery: first})
	require.ErrorContains(t, err, "not the most recent one")
	h.mustApply(&op.CommitSync{Block: b, GenStamp: second, Length: 1, Close: true, Recovery: second})
}
