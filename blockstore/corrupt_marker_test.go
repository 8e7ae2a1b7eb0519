package blockstore

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// flipByte inverts one byte of a file. A second call restores it.
func flipByte(t *testing.T, disk vfs.FS, name string, offset int64) {
	f, err := disk.OpenWrite(name)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{^b[0]}, offset)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestCorruptionSurvivesARestart(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/v"))
	corruptAfterRestart := func() (ids []dfs.BlockID) {
		require.NoError(t, s.Close())
		s = openTestStore(t, testConfig(disk, "/v"))
		for _, b := range s.CorruptReplicas() {
			ids = append(ids, b.ID)
		}
		return ids
	}
	writeReplica(t, s, 1, 5, sourceData[:2000])
	writeReplica(t, s, 2, 5, sourceData[:2000])
	name := s.volumes()[0].dataPath(1, inFinalized)
	flipByte(t, disk, name, 100)
	require.Error(t, s.Verify(t.Context(), 1))
	s.MarkCorrupt(testBlock(2, 4)) // no effect: the replica has generation stamp 5, not 4
	require.Equal(t, []dfs.BlockID{1}, corruptAfterRestart())
	s.MarkCorrupt(testBlock(2, 5))
	require.ElementsMatch(t, []dfs.BlockID{1, 2}, corruptAfterRestart())

	flipByte(t, disk, name, 100)
	require.NoError(t, s.Verify(t.Context(), 1))
	require.True(t, dfs.Is(s.Verify(t.Context(), 2), dfs.Corrupt), "its checksums don't clear it")
	require.Equal(t, []dfs.BlockID{2}, corruptAfterRestart())

	require.NoError(t, s.Invalidate(testBlock(2, 5)))
	require.Equal(t, 2, s.Volumes()[0].Quarantined)
	writeReplica(t, s, 2, 5, sourceData[:2000])
	require.Empty(t, corruptAfterRestart())
}

func TestPowerFailureDoesNotReviveCorruptReplicaWithoutItsMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		s := openTestStore(t, testConfig(disk, "/v"))
		writeReplica(t, s, 1, 5, sourceData[:2000])
		s.MarkCorrupt(testBlock(1, 5))
		synctest.Wait()
		require.NoError(t, s.Invalidate(testBlock(1, 5)))
		synctest.Wait()
		r, found := openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v")).Get(1)
		require.True(t, !found || r.Corrupt)
	})
}

func TestFailedMarkerUpdateIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(disk, "/v"))
		failMarkersDuring := func(fn func()) {
			synctest.Wait()
			disk.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
				return strings.Contains(op.Name, "/corrupt/")
			}))
			fn()
			synctest.Wait()
			disk.SetHook(nil)
		}
		restart := func() {
			require.NoError(t, s.Close())
			s = openTestStore(t, testConfig(disk, "/v"))
		}
		b := writeReplica(t, s, 1, 5, sourceData[:2000]).Block
		failMarkersDuring(func() { s.MarkCorrupt(b) })
		s.RetryDeletions()
		restart()
		require.Equal(t, []dfs.Block{b}, s.CorruptReplicas())

		failMarkersDuring(func() { require.NoError(t, s.Invalidate(b)) })
		writeReplica(t, s, 1, 5, sourceData[:2000])
		restart()
		require.Empty(t, s.CorruptReplicas())
	})
}

func TestScrubDetectsDeletedFileDespiteFDCache(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/v"))
	b := writeReplica(t, s, 1, 5, sourceData[:2000]).Block
	_, err := readRange(s, b, 0, b.Length)
	require.NoError(t, err)
	require.NoError(t, disk.Remove(s.volumes()[0].dataPath(1, inFinalized)))
	stats, err := s.Scrub(t.Context(), nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Corrupt)
}

// A scrub repairs corruption on any disk of a RAID-5 volume. That includes corrupt parity, which
// normal reads would not notice.
func TestScrubRepairsRAID5Corruption(t *testing.T) {
	for _, member := range []string{"/m0/", "/m1/", "/m2/"} {
		disk := faultfs.New(vfs.NewMem())
		written := map[string]bool{}
		a, err := array.Open(threeDiskRAID5Config(disk))
		require.NoError(t, err)
		s := openTestStore(t, testConfig(a, "/v"))
		disk.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			if op.Kind == faultfs.Create && strings.HasPrefix(op.Name, member+"o/") {
				written[op.Name] = true
			}
			return false
		}))
		writeReplica(t, s, 1, 5, sourceData[:1000])
		require.NoError(t, s.Close())
		require.NoError(t, a.Close())
		disk.SetHook(nil)
		flipped := 0
		for name := range written {
			if e, err := disk.Stat(name); err == nil && e.Size > 0 {
				flipByte(t, disk, name, e.Size-1)
				flipped++
			}
		}
		require.NotZero(t, flipped)

		a, err = array.Open(threeDiskRAID5Config(disk))
		require.NoError(t, err)
		s = openTestStore(t, testConfig(a, "/v"))
		_, err = s.Scrub(t.Context(), nil)
		require.NoError(t, err)
		report, err := a.Verify(t.Context())
		require.NoError(t, err)
		require.Zero(t, report.Repaired, member)
		require.NoError(t, s.Close())
		require.NoError(t, a.Close())
	}
}

func TestFailedDeletionIsRetried(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(disk, "/v"))
	v := s.volumes()[0]
	for id := range uint64(3) {
		writeReplica(t, s, id+1, 5, sourceData[:2000])
	}
	s.MarkCorrupt(testBlock(2, 5))
	disk.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		return (op.Kind == faultfs.Remove || op.Kind == faultfs.Rename) && strings.Contains(op.Name, "blk_")
	}))
	for id := range uint64(3) {
		require.Error(t, s.Invalidate(testBlock(id+1, 5)))
	}
	s.RetryDeletions() // the retried deletion fails again
	disk.SetHook(nil)
	successor := writeReplica(t, s, 3, 6, sourceData[:3000]).Block // the new replica reuses the old data file's name
	s.RetryDeletions()

	list := func(dir string) (names []string) {
		entries, err := disk.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			names = append(names, e.Name)
		}
		return names
	}
	require.Equal(t, []string{"blk_3", "blk_3_6.meta"}, list(v.replicaDirPath(3, inFinalized)))
	require.Equal(t, []string{"blk_2", "blk_2_5.meta"}, list(v.pool+"/aside"))
	require.NoError(t, s.Verify(t.Context(), successor.ID))
	require.Equal(t, 1, s.Volumes()[0].Replicas)
}

func TestCorruptMarkOutlastsScanMoveAndPowerFailure(t *testing.T) {
	disk := vfs.NewMem()
	s := openTieredStore(t, disk)
	b := writeBlockToDiskTier(t, s, 1, 1, sourceData[:100]).Block
	scanned := s.shardForBlock(1).final[1]
	s.MarkCorrupt(b)
	s.markVerifiedReplicaHealthy(1, scanned) // by a scan that began earlier
	_, _, err := s.Move(t.Context(), optionsForMoveToArchive(b))
	require.Equal(t, dfs.Corrupt, dfs.ErrorKind(err))
	require.NoError(t, s.Close())
	s = openTieredStore(t, disk.CrashClone(vfs.Choice{}))
	require.Equal(t, []dfs.Block{b}, s.CorruptReplicas())
}

func TestRetriedDeletionSparesNewReplica(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/v"))
	b := writeReplica(t, s, 1, 1, sourceData[:100]).Block
	faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Remove && strings.Contains(op.Name, "blk_")
	}))
	require.Error(t, s.Invalidate(b))
	faults.SetHook(nil)
	writeReplica(t, s, 1, 1, sourceData[:100])
	s.RetryDeletions()
	require.NoError(t, s.Verify(t.Context(), 1))
}
