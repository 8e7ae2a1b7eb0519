package blockstore

import (
	"errors"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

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

	require.NoError(t, s.Invalidate(testBlock(2, 5)).Err)
	require.Zero(t, s.Volumes()[0].Quarantined)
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
		require.NoError(t, s.Invalidate(testBlock(1, 5)).Err)
		synctest.Wait()
		r, found := openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v")).findReplica(1)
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

		failMarkersDuring(func() { require.NoError(t, s.Invalidate(b).Err) })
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
		require.Error(t, s.Invalidate(testBlock(id+1, 5)).Err)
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
	require.Empty(t, list(v.pool+"/aside"))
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
	require.Error(t, s.Invalidate(b).Err)
	faults.SetHook(nil)
	writeReplica(t, s, 1, 1, sourceData[:100])
	s.RetryDeletions()
	require.NoError(t, s.Verify(t.Context(), 1))
}

// truncateFile cuts a file to the given size behind the store's back.
func truncateFile(t *testing.T, disk vfs.FS, name string, size int64) {
	f, err := disk.OpenWrite(name)
	require.NoError(t, err)
	require.NoError(t, errors.Join(f.Truncate(size), f.Close()))
}

// The client verifies checksums, but only the store can notice that a file ends early.
func TestReaderReportsTruncatedFile(t *testing.T) {
	for _, length := range []int64{1024, 1300} {
		for _, sizes := range [][2]int64{{length - 1, 19}, {511, 19}, {1300, 7 + (length-1)/512*4 + 3}, {1300, 7}, {1300, 3}} {
			s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
			v, b := s.volumes()[0], writeReplica(t, s, 1, 5, sourceData[:1300]).Block
			truncateFile(t, v.fs, v.dataPath(1, inFinalized), sizes[0])
			truncateFile(t, v.fs, v.metaPath(1, 5, inFinalized), sizes[1])
			_, err := readRange(s, b, 0, length)
			require.Equal(t, dfs.Corrupt, dfs.ErrorKind(err), "%d bytes from files of sizes %d: %v", length, sizes, err)
			require.Equal(t, []dfs.Block{b}, s.CorruptReplicas())
		}
	}
}

func TestReaderDoesNotBlameAReplicaThatHasChanged(t *testing.T) {
	recreate := func(genStamp uint64, length int) func(*Store, dfs.Block) error {
		return func(s *Store, b dfs.Block) error {
			err := s.Invalidate(b).Err
			writeBlockToDiskTier(t, s, 1, genStamp, sourceData[:length])
			return err
		}
	}
	for name, c := range map[string]struct {
		change func(*Store, dfs.Block) error
		want   dfs.Kind
	}{
		"deleted": {func(s *Store, b dfs.Block) error { return s.Invalidate(b).Err }, dfs.IllegalState},
		"newer":   {recreate(6, 1024), dfs.IllegalState},
		"shorter": {recreate(5, 1023), dfs.IllegalState},
		"moved": {func(s *Store, b dfs.Block) error {
			_, _, err := s.Move(t.Context(), optionsForMoveToArchive(b))
			return err
		}, dfs.Other},
		"closed": {func(s *Store, _ dfs.Block) error { return s.Close() }, dfs.Other},
	} {
		faults := faultfs.New(vfs.NewMem())
		s := openTieredStore(t, faults)
		b := writeBlockToDiskTier(t, s, 1, 5, sourceData[:1024]).Block
		r, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: 1024})
		require.NoError(t, err)
		require.NoError(t, c.change(s, b))
		faults.SetHook(faultfs.FailOn(syscall.EIO, isOp(faultfs.Read, "blk_1")))
		_, err = r.Read(make([]byte, 1024), nil)
		require.Error(t, err)
		require.Equal(t, c.want, dfs.ErrorKind(err), name)
		require.Empty(t, s.CorruptReplicas(), name)
		require.NoError(t, r.Close())
	}
}

func TestReaderFollowsAReplicaThatIsRenamedWhileItOpens(t *testing.T) {
	for _, file := range []string{"open blk_1", "open blk_1_5.meta", "read blk_1_5.meta 0+7"} {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(faults, "/v"))
		b := writeReplica(t, s, 1, 5, sourceData[:1024]).Block
		faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if faultfs.StripDirsFromTrace(op.String()) == file {
				faults.SetHook(nil)
				_, err := s.RecoverClose(b, 6, 1024)
				require.NoError(t, err)
			}
			return faultfs.Fault{}
		})
		r, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: 1024})
		require.NoError(t, err)
		require.EqualValues(t, 6, r.Replica().Block.GenStamp)
		require.NoError(t, r.Close())
		require.Empty(t, s.CorruptReplicas())
	}
}

func TestMarkerFileFollowsTheReplicasState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(faults, "/v", "/w"))
		v := s.volumes()[0]
		requireMarker := func(want string) {
			t.Helper()
			synctest.Wait()
			require.Equal(t, want, regexp.MustCompile(`corrupt/.*(failed|refuted)`).FindString(listBlockFiles(v)))
		}
		x, err := s.WriteReplica(CreateOptions{Block: testBlock(1, 5), Storage: v.storage}, sourceData[:700], nil)
		require.NoError(t, err)
		flipByte(t, faults, v.dataPath(1, inFinalized), 600)
		_, err = s.Append(x.Block, 6, 700)
		require.Equal(t, dfs.Corrupt, dfs.ErrorKind(err))
		requireMarker("corrupt/1.failed")

		flipByte(t, faults, v.dataPath(1, inFinalized), 600)
		truncateFile(t, faults, v.metaPath(1, 5, inFinalized), 19)
		require.Equal(t, dfs.Corrupt, dfs.ErrorKind(s.Verify(t.Context(), 1)), "it has a checksum too many")
		requireMarker("corrupt/1.failed")
		truncateFile(t, faults, v.metaPath(1, 5, inFinalized), 15)
		require.NoError(t, s.Verify(t.Context(), 1))
		requireMarker("")

		s.MarkCorrupt(x.Block)
		requireMarker("corrupt/1.refuted")
		_, err = s.InitRecovery(x.Block, 6)
		require.NoError(t, err)
		s.scheduleCorruptMarkerUpdate(v, 1)
		requireMarker("corrupt/1.refuted")
		s.failVolume(v, syscall.EIO)
		s.scheduleCorruptMarkerUpdate(v, 1)
		requireMarker("corrupt/1.refuted")

		// The marker does not apply to a newer replica on another volume.
		writeReplica(t, s, 1, 6, sourceData[:700])
		require.NoError(t, s.AddVolume(v.config))
		requireMarker("")
		require.Empty(t, s.CorruptReplicas())
	})
}

func TestRetriedDeletionSparesOnlyTheFilesInUse(t *testing.T) {
	for _, sameVolume := range []bool{false, true} {
		faults := faultfs.New(vfs.NewMem())
		s, _ := openStoreWithRBW(t, faults)
		require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/w"}))
		faults.SetHook(faultfs.FailOn(syscall.ENOSPC, isOp(faultfs.Remove, "")))
		require.Error(t, s.Invalidate(testBlock(1, 1)).Err)
		faults.SetHook(nil)
		v, want := s.volumes()[1], ""
		if sameVolume {
			v, want = s.volumes()[0], "rbw/blk_1 rbw/blk_1.tail rbw/blk_1_2.meta"
		}
		w, err := s.Create(CreateOptions{Block: testBlock(1, 2), Storage: v.storage})
		require.NoError(t, err)
		require.NoError(t, errors.Join(writePackets(w, sourceData[:100], 0, 512), w.Sync(), writePackets(w, sourceData[:200], 100, 512)))
		s.RetryDeletions()
		require.Equal(t, want, listBlockFiles(s.volumes()[0]))
		faults.ResetTrace()
		s.RetryDeletions()
		require.Empty(t, faults.Trace())
	}
}

func TestScrubberVerifiesOneVolumeInOrderAndSavesItsProgress(t *testing.T) {
	s := openTieredStore(t, vfs.NewMem())
	const striped = dfs.StripedBit + 16
	for _, id := range []dfs.BlockID{32, striped, 3, 2} {
		writeBlockToDiskTier(t, s, uint64(id), 1, sourceData[:700])
	}
	_, err := s.WriteReplica(CreateOptions{Block: testBlock(4, 1), Type: dfs.StorageArchive}, nil, nil)
	require.NoError(t, err)
	v := s.volumes()[0]
	scrubber := s.Scrubber(v.storage)
	require.Equal(t, []dfs.BlockID{3, striped, 32}, scrubber.ReplicasCreatedAfter(2))
	corruptReplicaData(t, v.fs, s, 3, 0)
	for id, want := range map[dfs.BlockID]ScrubStats{2: {Replicas: 1, Bytes: 700}, 3: {Replicas: 1, Corrupt: 1}, 9: {}} {
		got, err := scrubber.Verify(t.Context(), id, nil)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}

	for _, want := range []ScrubCursor{{}, {Started: time.UnixMilli(1234), Done: 3, End: 32}, {Started: time.UnixMilli(1234), Done: 3, RunningTime: time.Hour}} {
		if want.Done > 0 {
			require.NoError(t, scrubber.SaveCursor(want))
		}
		got, err := scrubber.LoadCursor()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	text, err := vfs.ReadFile(v.fs, v.pool+"/scrub", 1<<10)
	require.NoError(t, err)
	publishBytes(t, v.fs, v.pool+"/scrub", []byte(strings.Replace(string(text), "done=3", "done=7", 1)))
	_, err = scrubber.LoadCursor()
	require.ErrorContains(t, err, "checksum mismatch")

	s.failVolume(v, syscall.EIO)
	require.ErrorIs(t, scrubber.SaveCursor(ScrubCursor{}), syscall.EIO)
	require.Nil(t, s.Scrubber(v.storage))
}
