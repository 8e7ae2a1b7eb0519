package blockstore

import (
	"context"
	"hash/crc32"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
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

// A corrupt chunk hides none of the chunks after it, wherever it is and however the replica has left
// service. They may be the only copy of flushed bytes.
func TestQuarantinedReplicaExtendsToItsLastIntactChunk(t *testing.T) {
	const size = 3*512 + 100
	for _, dir := range []string{"aside", "rbw"} {
		for corrupt := 1; corrupt < 1<<3; corrupt++ { // a bit for each chunk but the last
			data := dataFileOf(size)
			for chunk := range 3 {
				if corrupt&(1<<chunk) != 0 {
					data = withFlippedByte(data, chunk*512+5)
				}
			}
			s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
				dir + "/blk_1": data + "torn", dir + "/blk_1_6.meta": metaFileOf(size),
			}))
			b := dfs.Block{ID: 1, GenStamp: 6, Length: size}
			require.NoError(t, s.Invalidate(b).Err)
			sweepWithNeed(t, s, dfs.NeedLonger, true)
			require.Equal(t, []dfs.QuarantinedReplica{{Block: b, Storage: s.Volumes()[0].Storage}}, s.QuarantinedReplicas())

			buf := make([]byte, 512)
			for chunk := range 4 {
				r, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Offset: int64(chunk) * 512, Length: 1, Exact: true, Verify: true})
				require.NoError(t, err)
				n, err := r.Read(buf, nil)
				require.Equal(t, corrupt&(1<<chunk) != 0, dfs.Is(err, dfs.Corrupt))
				require.Equal(t, sourceData[chunk*512:][:n], buf[:n])
				require.NoError(t, r.Close())
			}
			sweepWithNeed(t, s, dfs.NeedReplaced, false)
			require.Zero(t, countQuarantinedFiles(s, 0))
		}
	}
}

// A power failure can lose the new checksum of a chunk that has grown, and keep later ones.
func TestSyncedPartOfAQuarantinedChunkStaysReadable(t *testing.T) {
	synced := metaFileOf(700)
	s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
		"aside/blk_1": dataFileOf(2000), "aside/blk_1_6.meta": synced + metaFileOf(2000)[len(synced):],
	}))
	sweepWithNeed(t, s, dfs.NeedLonger, false)
	b := s.QuarantinedReplicas()[0].Block
	require.EqualValues(t, 2000, b.Length)
	r, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: 700, Exact: true, Verify: true})
	require.NoError(t, err)
	defer r.Close()
	data := make([]byte, 2048)
	n, err := r.Read(data, nil)
	require.NoError(t, err)
	require.Equal(t, sourceData[:700], data[:n])
}

// readExactRange returns the error of a verified read of block 1, and checks the bytes otherwise.
func readExactRange(t *testing.T, s *Store, genStamp dfs.GenStamp, start, end int64) error {
	t.Helper()
	r, err := s.OpenReader(t.Context(), ReadOptions{
		Block: dfs.Block{ID: 1, GenStamp: genStamp}, Offset: start, Length: end - start, Exact: true, Verify: true,
	})
	if err != nil {
		return err
	}
	defer r.Close()
	data := make([]byte, 4096)
	n, err := r.Read(data, nil)
	if err == nil {
		require.Equal(t, sourceData[start:end], data[:n])
	}
	return err
}

func TestEachRangeIsReadFromTheBestQuarantinedCopy(t *testing.T) {
	s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
		"aside/blk_1": withFlippedByte(dataFileOf(2000), 600), "aside/blk_1.1": dataFileOf(1536), "aside/blk_1_6.meta": metaFileOf(2000),
	}))
	sweepWithNeed(t, s, dfs.NeedLonger, false)
	require.EqualValues(t, 2000, s.QuarantinedReplicas()[0].Block.Length)
	require.NoError(t, readExactRange(t, s, 6, 0, 1024))
	require.NoError(t, readExactRange(t, s, 6, 1024, 2000))
}

// The .tail file of one replica must neither lengthen another, nor pass off bytes as that one's.
func TestTailFileOfAnotherQuarantinedReplicaIsIgnored(t *testing.T) {
	for _, size := range []int{1800, 4812} {
		other := append(slices.Clone(sourceData[:512]), strings.Repeat("x", size-512)...)
		last := size / 512
		tail := encodePartialChunkChecksum(int64(last), crc32.Checksum(other[last*512:], protocol.Castagnoli))
		s := openTestStore(t, configWithFiles(t, vfs.NewMem(), map[string]string{
			"aside/blk_1": string(other), "aside/blk_1.tail": string(tail[:]),
			"aside/blk_1.1": dataFileOf(2000), "aside/blk_1_6.meta": metaFileOf(2000),
		}))
		requireExactReplica(t, s, 6, 2000)
		r, err := s.findQuarantinedReplica(testBlock(1, 6), dfs.ByteRange{Start: 1536, End: 1700})
		require.NoError(t, err)
		require.Equal(t, s.volumes()[0].quarantinePath("blk_1.1"), r.files.data)
	}
}

func TestQuarantinedReplicaIsMeasuredAgainIfItsEndDecays(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, configWithFiles(t, disk, map[string]string{
		"aside/blk_1": dataFileOf(900), "aside/blk_1_6.meta": metaFileOf(900),
	}))
	requireExactReplica(t, s, 6, 900)
	flipByte(t, disk, s.volumes()[0].quarantinePath("blk_1"), 899)
	require.Error(t, readExactRange(t, s, 6, 0, 900))
	requireExactReplica(t, s, 6, 512)
}

func TestOnlyAnIntactQuarantinedReplicaIsRestored(t *testing.T) {
	corrupt := withFlippedByte(dataFileOf(900), 5)
	for restored, files := range []map[string]string{
		{"aside/blk_1": corrupt},
		{"aside/blk_1": corrupt, "aside/blk_1.1": dataFileOf(900)},
	} {
		files["aside/blk_1_7.meta"] = metaFileOf(900)
		s := openTestStore(t, configWithFiles(t, vfs.NewMem(), files))
		result, err := s.SweepQuarantine(t.Context(), SweepOptions{
			Report: func(_ context.Context, list []dfs.QuarantinedReplica) ([]dfs.ReplicaNeed, error) {
				if list[0].Block.Length != 900 {
					return []dfs.ReplicaNeed{dfs.NeedUnknown}, nil
				}
				return []dfs.ReplicaNeed{dfs.NeedMissing}, nil
			},
		})
		require.NoError(t, err)
		require.Len(t, result.Restored, restored)
		require.Equal(t, len(files), countQuarantinedFiles(s, 0))
	}
}
