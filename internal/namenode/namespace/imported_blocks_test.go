package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

func TestImportedBlocksStayUsableUntilFinalize(t *testing.T) {
	tn := newTestNamespace(t)
	before, after := tn.writeFile("/before", 100), tn.writeFile("/after", 100)
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport})
	tn.mustApply(&op.BeginEpoch{Number: 1, Block: dfs.FirstBlockID + 100, Stamp: 5000})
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
