package blockstore

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// sweepWithNeed sweeps the quarantine for a NameNode that always gives the same answer.
func sweepWithNeed(t *testing.T, s *Store, need dfs.ReplicaNeed, purge bool) SweepResult {
	t.Helper()
	result, err := s.SweepQuarantine(t.Context(), SweepOptions{
		Purge: purge,
		Report: func(_ context.Context, list []dfs.QuarantinedReplica) ([]dfs.ReplicaNeed, error) {
			return slices.Repeat([]dfs.ReplicaNeed{need}, len(list)), nil
		},
	})
	require.NoError(t, err)
	return result
}

func countQuarantinedFiles(s *Store, volume int) int {
	entries, _ := s.volumes()[volume].fs.ReadDir(s.volumes()[volume].quarantinePath(""))
	return len(entries)
}

// requireExactReplica checks that a replica of block 1 is reported, and has n bytes of sourceData.
func requireExactReplica(t *testing.T, s *Store, genStamp dfs.GenStamp, n int64) {
	t.Helper()
	b := dfs.Block{ID: 1, GenStamp: genStamp, Length: n}
	sweepWithNeed(t, s, dfs.NeedLonger, true)
	require.Contains(t, s.QuarantinedReplicas(), dfs.QuarantinedReplica{Block: b, Storage: s.Volumes()[0].Storage})
	r, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: n, Exact: true, Verify: true})
	require.NoError(t, err)
	defer r.Close()
	data := make([]byte, 4096)
	got, err := r.Read(data, nil)
	require.NoError(t, err)
	require.Equal(t, sourceData[:n], data[:got])
}

func TestFateOfQuarantinedFiles(t *testing.T) {
	type files = map[string]string
	needs := []dfs.ReplicaNeed{
		dfs.NeedUnknown, dfs.NeedLonger, dfs.NeedForeign, dfs.NeedReplaced, dfs.NeedDeleted,
	}
	for name, c := range map[string]struct {
		files files // beside a finalized replica with generation stamp 7 and 900 bytes
		want  string
	}{
		"duplicate":    {files{"aside/blk_1": dataFileOf(900), "aside/blk_1_7.meta": metaFileOf(900)}, "gone gone gone gone gone"},
		"shorter":      {files{"aside/blk_1.3": dataFileOf(10), "aside/blk_1_7.meta.1": metaFileOf(10)}, "gone gone gone gone gone"},
		"longer":       {files{"aside/blk_1": dataFileOf(901), "aside/blk_1_7.meta": metaFileOf(901)}, "kept kept purged gone gone"},
		"older":        {files{"aside/blk_1": dataFileOf(10), "aside/blk_1_6.meta": metaFileOf(10)}, "kept kept purged gone gone"},
		"no meta file": {files{"aside/blk_1": dataFileOf(900)}, "kept kept purged purged gone"},
		"no data file": {files{"aside/blk_1_7.meta": metaFileOf(900)}, "kept kept purged purged gone"},
		"empty":        {files{"aside/blk_1": ""}, "gone gone gone gone gone"},
		"log":          {files{"aside/wal_12": "x"}, "purged purged purged purged purged"},
		"duplicate and older": {files{
			"aside/blk_1": dataFileOf(900), "aside/blk_1_7.meta": metaFileOf(900),
			"aside/blk_1.1": dataFileOf(10), "aside/blk_1_6.meta": metaFileOf(10),
		}, "kept kept purged gone gone"},
	} {
		var got []string
		for _, need := range needs {
			s := openTestStore(t, configWithFiles(t, vfs.NewMem(), c.files))
			writeReplica(t, s, 1, 7, sourceData[:900])
			before := s.Volumes()[0].Quarantined
			freed := sweepWithNeed(t, s, need, false).Freed
			all, purgeable := s.QuarantinedBytes()
			require.Equal(t, before, freed+all, name)
			require.Equal(t, purgeable, sweepWithNeed(t, s, need, true).Freed, name)
			switch {
			case countQuarantinedFiles(s, 0) > 0:
				got = append(got, "kept")
			case purgeable > 0:
				got = append(got, "purged")
			default:
				got = append(got, "gone")
			}
		}
		require.Equal(t, c.want, strings.Join(got, " "), name)
	}
}

func TestDuplicateReplacesReplicaThatFailsVerification(t *testing.T) {
	s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
		"aside/blk_1": dataFileOf(900), "aside/blk_1_7.meta": metaFileOf(900),
		"finalized/blk_1": withFlippedByte(dataFileOf(900), 5), "finalized/blk_1_7.meta": metaFileOf(900),
	}))
	require.Zero(t, sweepWithNeed(t, s, dfs.NeedUnknown, true))
	require.Len(t, sweepWithNeed(t, s, dfs.NeedMissing, false).Restored, 1)
	require.NoError(t, s.Verify(t.Context(), 1))
	sweepWithNeed(t, s, dfs.NeedUnknown, false)
	require.Zero(t, countQuarantinedFiles(s, 0))
}

// Release 0.4.0 has left such files too: their numbers do not show which belong together.
func TestQuarantinedFilesArePairedByTheirContents(t *testing.T) {
	s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
		"aside/blk_1": strings.Repeat("x", 3000), "aside/blk_1.1": dataFileOf(900) + "torn", "aside/blk_1_6.meta": metaFileOf(900),
	}))
	requireExactReplica(t, s, 6, 900)
}

// The copy is longer, as after an append, and still lacks the displaced bytes.
func TestReplicaSurvivesItsDisplacementDespiteAnyError(t *testing.T) {
	for step := int64(0); ; step++ {
		faults := faultfs.New(vfs.NewMem())
		s, old := openStoreWithRBW(t, faults)
		store := func() error {
			_, err := s.WriteReplica(CreateOptions{Block: testBlock(1, 2), Temporary: true}, make([]byte, 2000), nil)
			return err
		}
		hasFailed := failOnce(faults, step)
		err := store()
		faults.SetHook(nil)
		if err != nil {
			require.ErrorIs(t, err, syscall.EIO)
			require.NoError(t, store())
		}
		require.NoError(t, old.Close())
		requireExactReplica(t, s, 1, 1000)
		require.NoError(t, s.Close())
		requireExactReplica(t, openTestStore(t, s.cfg), 1, 1000)
		if !hasFailed() {
			return
		}
	}
}

func TestExactReadNeverReturnsANewerReplica(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	writeReplica(t, s, 1, 7, sourceData[:900])
	_, err := s.OpenReader(t.Context(), ReadOptions{Block: testBlock(1, 6), Length: 10, Exact: true})
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
}

func TestCorruptReplicaIsQuarantinedIfARollbackMayNeedIt(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	b := writeReplica(t, s, 1, 7, sourceData[:900]).Block
	s.MarkCorrupt(b)
	s.KeepForRollback(5, 2)
	require.NoError(t, s.Invalidate(b).Err)
	require.Equal(t, 2, countQuarantinedFiles(s, 0))
}
