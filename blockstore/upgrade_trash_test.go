package blockstore

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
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
			require.NoError(t, s.Invalidate(testBlock(id, 1001)).Err)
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

func TestRollbackRestoresTheLastFinalizedVersionOfMissingBlocks(t *testing.T) {
	s, _ := openStoreWithRBW(t, vfs.NewMem())
	v := s.volumes()[0]
	s.KeepForRollback(7, 100)
	require.NoError(t, s.Invalidate(testBlock(1, 1)).Err)
	for _, b := range []dfs.Block{{ID: 2, GenStamp: 9, Length: 10}, {ID: 2, GenStamp: 10, Length: 600}, {ID: 3, GenStamp: 1}} {
		writeReplica(t, s, uint64(b.ID), uint64(b.GenStamp), sourceData[:b.Length])
		require.NoError(t, s.Invalidate(b).Err)
	}
	writeReplica(t, s, 3, 2, sourceData[:100])
	writeBlockFiles(t, v, map[string]string{"upgrade-trash/7/blk_4_1.meta": metaFileOf(1), "upgrade-trash/7/blk_5": dataFileOf(1), "upgrade-trash/notes": ""})

	restored, err := s.EmptyUpgradeTrash(7, 7)
	require.NoError(t, err)
	require.Equal(t, []Replica{{Block: dfs.Block{ID: 2, GenStamp: 10, Length: 600}, Storage: v.storage, Visible: 600}}, restored)
	require.Equal(t, "finalized/blk_2 finalized/blk_2_10.meta finalized/blk_3 finalized/blk_3_2.meta", listBlockFiles(v))
	require.NoError(t, errors.Join(s.Verify(t.Context(), 2), s.Verify(t.Context(), 3)))
	writeReplica(t, s, 6, 1, nil)
}

func TestRollbackFindsReplicaThatTheTrashCouldNotTake(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EMFILE, syscall.EIO} {
		for failAt, hasFailed := 1, true; hasFailed; failAt++ {
			faults := faultfs.New(vfs.NewMem())
			s := openTestStore(t, testConfig(faults, "/v"))
			b := writeReplica(t, s, 1, 1, []byte("data")).Block
			s.KeepForRollback(7, 100)
			count := 0
			faults.SetHook(faultfs.FailOn(cause, func(op faultfs.Op) bool {
				if !strings.Contains(op.Name, upgradeTrashDir) && op.Kind != faultfs.Rename && op.Kind != faultfs.Open {
					return false
				}
				count++
				return count == failAt
			}))
			hasFailed = s.Invalidate(b).Err != nil
			require.True(t, hasFailed || failAt > 5, "too few operations were tried")
			faults.SetHook(nil)

			_, err := s.EmptyUpgradeTrash(0, 7)
			require.NoError(t, err)
			data, err := readRange(s, b, 0, 4)
			require.NoError(t, err, "%v at operation %d", cause, failAt)
			require.Equal(t, "data", string(data))
		}
	}
}

func TestUpgradeTrashStaysUntilItsUpgradeHasEnded(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	for upgrade := range uint64(3) {
		s.KeepForRollback(dfs.TxID(upgrade+1), 100)
		require.NoError(t, s.Invalidate(writeReplica(t, s, upgrade+1, 1, nil).Block).Err)
	}
	for _, c := range []struct {
		finalized, rolledBack dfs.TxID
		want                  dfs.BlockID
	}{{2, 1, 1}, {2, 3, 3}} {
		restored, err := s.EmptyUpgradeTrash(c.finalized, c.rolledBack)
		require.NoError(t, err)
		require.Len(t, restored, 1)
		require.Equal(t, c.want, restored[0].Block.ID)
	}
}
