package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

func TestImportedBlocksStayUsableUntilFinalize(t *testing.T) {
	tn := newTestNamespace(t)
	before, after := tn.writeFile("/before", 100), tn.writeFile("/after", 100)
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport})
	tn.mustApply(&op.BeginEpoch{Number: 1, Block: dfs.FirstBlockID + 100, GenStamp: 5000})
	reopensBlock := func(file dfs.InodeID) bool {
		return tn.mustApply(&op.Append{File: file, Holder: "w"}).(*op.AppendResult).Last != nil
	}
	require.False(t, reopensBlock(before))
	require.True(t, reopensBlock(tn.writeFile("/new", 100)))

	first := tn.s.Upgrade().NextStamp
	for stamp := first; stamp < first+2; stamp++ {
		require.False(t, tn.s.IsGenStampIssued(stamp))
		require.Equal(t, stamp, tn.mustApply(&op.Upgrade{Action: op.UpgradeNextImportedStamp}))
		tn.s = saveAndReloadImage(t, tn.s)
		require.True(t, tn.s.IsImportedGenStamp(stamp))
	}

	tn.mustApply(&op.Upgrade{Action: op.UpgradeFinalize})
	require.True(t, tn.s.IsGenStampIssued(first))
	require.True(t, reopensBlock(after))
	require.Greater(t, tn.mustApply(&op.Upgrade{Action: op.UpgradeNextImportedStamp}), dfs.GenStamp(5000))
	tn.replayAndCompareDigest()
}

func TestConcatKeepsImportedReplicationUntilFinalize(t *testing.T) {
	tn := newTestNamespace(t)
	source := tn.writeFile("/source", 100)
	block, _ := tn.s.LastBlock(source)
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport})
	target := tn.writeFile("/target", 100)
	tn.mustApply(&op.SetAttr{Target: target, Mask: op.AttrReplication, Replication: 1})
	tn.mustApply(&op.Concat{Target: target, Sources: []dfs.InodeID{source}})
	moved, _ := tn.s.Block(block.ID)
	require.EqualValues(t, 3, moved.Replication)

	tn.mustApply(&op.Upgrade{Action: op.UpgradeFinalize})
	require.Contains(t, tn.s.BlocksToRecheck(), block.Block)
	moved, _ = tn.s.Block(block.ID)
	require.EqualValues(t, 1, moved.Replication)
}

// No sequence of operations deletes or changes a complete imported block, or lowers its replication.
func TestRandomChangesLeaveImportedBlocksAlone(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(rt *rapid.T) {
		x := &snapshotModelTest{testNamespace: newTestNamespace(t), rt: rt,
			expected: map[string]treeCopy{}, copiedFrom: map[dfs.BlockID]dfs.BlockID{}}
		for _, path := range []string{"/a/b/a", "/a/b/c", "/b/a", "/b/b"} {
			x.writeFile(path, 1<<20+3)
		}
		actions := x.randomActionsByName()
		actions["setrep"] = func(rt *rapid.T) {
			_, f := x.pickRandomInode("file", isClosedFile)
			x.mustApply(&op.SetAttr{Target: f.ID, Mask: op.AttrReplication,
				Replication: rapid.Uint16Range(1, 4).Draw(rt, "replication")})
		}
		actions["concat"] = func(*rapid.T) {
			_, target := x.pickRandomInode("target", isClosedFile)
			_, source := x.pickRandomInode("source", isClosedFile)
			_, _ = x.apply(&op.Concat{Target: target.ID, Sources: []dfs.InodeID{source.ID}})
		}
		actions["snapshot"](rt)
		rt.Repeat(actions)
		x.finishRecoveriesAndDeletes()
		x.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport})
		var imported []op.BlockInfo
		for id := dfs.FirstBlockID; id < x.s.Upgrade().NextBlock; id++ {
			if b, ok := x.s.Block(id); ok && b.State == protocol.BlockCompleted {
				imported = append(imported, b)
			}
		}
		actions[""] = func(rt *rapid.T) {
			for _, want := range imported {
				got, _ := x.s.Block(want.ID)
				require.Equal(rt, want.Block, got.Block)
				require.Equal(rt, protocol.BlockCompleted, got.State)
				require.GreaterOrEqual(rt, got.Replication, want.Replication)
			}
		}
		rt.Repeat(actions)
	})
}
