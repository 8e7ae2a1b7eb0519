package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

func TestUpgradeTrashIsRestoredOnlyByRollback(t *testing.T) {
	const upgrade = 7
	for _, rolledBack := range []dfs.TxID{0, upgrade} {
		disk := vfs.NewMem()
		s := openTestStore(t, testConfig(disk, "/d"))
		s.KeepForRollback(upgrade, 2)
		for _, id := range []uint64{1, 2} {
			writeReplica(t, s, id, 1001, []byte("data"))
			require.NoError(t, s.Invalidate(testBlock(id, 1001)))
		}
		require.NoError(t, s.Close())

		s = openTestStore(t, testConfig(disk, "/d"))
		restored, err := s.EmptyUpgradeTrash(upgrade-1, 0)
		require.NoError(t, err)
		require.Empty(t, restored, "the upgrade is in progress")
		restored, err = s.EmptyUpgradeTrash(upgrade-rolledBack, rolledBack)
		require.NoError(t, err)
		left, err := disk.ReadDir(s.volumes()[0].pool + "/" + upgradeTrashDir)
		require.NoError(t, err)
		require.Empty(t, left)
		if rolledBack == 0 {
			require.Empty(t, restored)
			continue
		}
		require.Len(t, restored, 1, "block 2 is newer than the upgrade")
		data, err := readRange(s, testBlock(1, 1001), 0, 4)
		require.NoError(t, err)
		require.Equal(t, "data", string(data))
	}
}
