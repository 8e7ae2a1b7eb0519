package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func recoverReplicaToLength(s *Store, recovery dfs.GenStamp, length int64) error {
	x, err := s.InitRecovery(testBlock(1, 1), recovery)
	if err == nil {
		_, err = s.UpdateReplica(x.Block, recovery, length)
	}
	return err
}

// The disk fills up at each step of a replica truncation. Once space is free again, the next block
// recovery must succeed without a restart, and its result must survive a power failure.
func TestRecoveryAfterEachFailedOperation(t *testing.T) {
	data := patternBytes(3000)
	for _, failures := range []int{1, 1000} {
		for step := 0; ; step++ {
			name := fmt.Sprintf("%d failures from step %d", failures, step)
			m := vfs.NewMem()
			f := faultfs.New(m)
			s := openTestStore(t, testConfig(f, "/v"))
			writeReplica(t, s, 1, 1, data)
			first, failed := f.OpCount()+step, 0
			f.SetHook(func(op faultfs.Op) faultfs.Fault {
				if op.Index < first || !op.IsMutation() || failed == failures {
					return faultfs.Fault{}
				}
				failed++
				return faultfs.Fault{Err: syscall.ENOSPC, DropData: true}
			})
			if recoverReplicaToLength(s, 2, 700) == nil && failed == 0 {
				require.Positive(t, step)
				break
			}
			f.SetHook(nil)
			require.NoError(t, recoverReplicaToLength(s, 3, 700), name)
			require.Equal(t, dataAndMetaFileSize(700), s.Volumes()[0].Used, name)
			for _, choice := range m.Choices(4, 1) {
				got, err := readRange(openTestStore(t, testConfig(m.CrashClone(choice), "/v")), testBlock(1, 3), 0, 700)
				require.NoError(t, err, name)
				require.Equal(t, data[:700], got, name)
			}
		}
	}
}

// After a failed fsync the kernel can mark unwritten pages as clean, so reloading a replica must
// rewrite its data rather than just sync again.
func TestReplicaReloadRewritesDataAfterFailedFsync(t *testing.T) {
	f := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(f, "/v"))
	data := patternBytes(3000)
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data[:1024], 0, 1024))
	require.NoError(t, w.Sync())
	require.NoError(t, writePackets(w, data, 1024, 1024))
	f.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool { return op.Kind == faultfs.Sync }))
	require.Error(t, w.Sync())
	f.SetHook(nil)
	require.Error(t, w.Sync(), "the writer's sync is never retried")

	f.ResetTrace()
	require.NoError(t, w.Close())
	name := s.volumes()[0].dataPath(1, inRBW)
	require.True(t, slices.ContainsFunc(f.Trace(), func(op faultfs.Op) bool {
		return op.Kind == faultfs.Write && op.Name == name
	}), f.TraceText())
	require.NoError(t, recoverReplicaToLength(s, 2, 3000))
}

// After a failed sync, a replica is unusable for as long as its disk is full. Deleting it must
// still work, or the DataNode could never store a new replica of that block.
func TestReplicaThatCannotBeReloadedCanBeDeleted(t *testing.T) {
	f := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(f, "/v"))
	data := patternBytes(3000)
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 1024))
	f.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Write || op.Kind == faultfs.Sync
	}))
	require.Error(t, w.Sync())
	w.Close()
	require.Error(t, recoverReplicaToLength(s, 2, 3000))
	reported := s.Replicas(w.Storage())
	require.Len(t, reported, 1)
	require.Equal(t, dfs.ReplicaRWR, reported[0].State)

	require.NoError(t, s.Invalidate(testBlock(1, 1)).Err)

	entries, err := f.ReadDir(s.volumes()[0].replicaDirPath(1, inRBW))
	require.NoError(t, err)
	require.Empty(t, entries)
	f.SetHook(nil)
	writeReplica(t, s, 1, 3, data)
}

// No block report lists a failed copy, so the NameNode would never have its files deleted.
func TestFailedCopyLeavesNoFiles(t *testing.T) {
	for _, shadow := range []bool{false, true} {
		for step := 0; ; step++ {
			f := faultfs.New(vfs.NewMem())
			s := openTestStore(t, testConfig(f, "/v"))
			first := f.OpCount() + step
			f.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
				return op.Index >= first && op.IsMutation()
			}))
			w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Temporary: true, Shadow: shadow})
			if err == nil {
				if err = writePackets(w, patternBytes(1000), 0, 1024); err == nil {
					_, err = w.Finalize()
				}
				require.NoError(t, w.Close())
			}
			f.SetHook(nil)
			if err == nil {
				break
			}
			s.RetryDeletions()
			for _, dir := range []replicaDir{inTmp, inFinalized} {
				entries, _ := f.ReadDir(s.volumes()[0].replicaDirPath(1, dir)) // it may not exist
				require.Empty(t, entries, "step %d, shadow %v", step, shadow)
			}
		}
	}
}

func TestReplicaThatWasUnreadableAtStartupIsNotForgotten(t *testing.T) {
	f := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(f, "/v"))
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, patternBytes(3000), 0, 1024))
	require.NoError(t, w.Close())
	require.NoError(t, s.Close())

	f.SetHook(faultfs.FailOn(&fs.PathError{Op: "read", Err: syscall.EIO}, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Read && strings.Contains(op.Name, "/rbw/")
	}))
	s = openTestStore(t, testConfig(f, "/v"))
	require.Len(t, s.Replicas(w.Storage()), 1)
	require.EqualValues(t, 3000, s.Replicas(w.Storage())[0].Block.Length)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(recoverReplicaToLength(s, 2, 3000)))
	f.SetHook(nil)
	require.NoError(t, recoverReplicaToLength(s, 3, 3000))
}

func TestReadErrorAtStartupDoesNotShortenReplica(t *testing.T) {
	for step := int64(1); ; step++ {
		faults := faultfs.New(vfs.NewMem())
		s, w := openStoreWithRBW(t, faults)
		require.NoError(t, errors.Join(w.Close(), s.Close()))
		var count atomic.Int64
		faults.SetHook(faultfs.FailOn(&fs.PathError{Err: syscall.EIO}, func(op faultfs.Op) bool {
			return strings.Contains(op.Name, "/rbw/") && count.Add(1) == step
		}))
		s = openTestStore(t, testConfig(faults, "/v"))
		faults.SetHook(nil)
		require.NoError(t, recoverReplicaToLength(s, 2, 1000), "step %d", step)
		if count.Load() < step {
			return
		}
	}
}

func TestFlushedBytesAreRecoveredDurablyAfterFailedSync(t *testing.T) {
	for step, failed := int64(0), true; failed; step++ {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		s, w := openStoreWithRBW(t, faults)
		require.NoError(t, writePackets(w, sourceData[:2048], 1000, 512))
		hasFailed := failOnce(faults, step)
		_, err := w.Finalize()
		failed = hasFailed()
		require.Equal(t, failed, err != nil)
		faults.SetHook(nil)
		require.NoError(t, w.Close())
		require.NoError(t, recoverReplicaToLength(s, 2, 2048), "step %d", step)
		s = openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v"))
		_, err = readRange(s, testBlock(1, 2), 0, 2048)
		require.NoError(t, err, "step %d", step)
	}
}

// If the sync before a truncation fails, the reloaded replica still has the bytes that were to be
// cut. A block recovery may keep them, so they must be rewritten too.
func TestReloadRewritesBytesThatAFailedTruncationLeft(t *testing.T) {
	m := vfs.NewMem()
	f := faultfs.New(m)
	s := openTestStore(t, testConfig(f, "/v"))
	data := patternBytes(10_000) // several pages, because the last one is written again anyway
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data[:1024], 0, 1024))
	require.NoError(t, w.Sync())
	require.NoError(t, writePackets(w, data, 1024, 1024))
	require.NoError(t, w.Close())
	f.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Sync && path.Base(op.Name) == "blk_1" {
			return faultfs.Fault{Err: syscall.ENOSPC, DropData: true}
		}
		return faultfs.Fault{}
	})
	require.Error(t, recoverReplicaToLength(s, 2, 1024))
	f.SetHook(nil)
	require.NoError(t, recoverReplicaToLength(s, 3, 10_000))
	for _, choice := range m.Choices(4, 1) {
		restarted := openTestStore(t, testConfig(m.CrashClone(choice), "/v"))
		got, err := readRange(restarted, testBlock(1, 3), 0, 10_000)
		require.NoError(t, err)
		require.Equal(t, data, got)
	}
}

func TestReplicaStaysRBWOnlyIfItsFirstWriteFails(t *testing.T) {
	for stored, want := range map[int]dfs.ReplicaState{0: dfs.ReplicaRBW, 1024: dfs.ReplicaRWR} {
		f := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(f, "/v"))
		data := patternBytes(2048)
		w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
		require.NoError(t, err)
		require.NoError(t, writePackets(w, data[:stored], 0, 1024))
		isWriteOrItsUndo := func(op faultfs.Op) bool { return op.Kind == faultfs.Write || op.Kind == faultfs.Truncate }
		f.SetHook(faultfs.FailOn(syscall.ENOSPC, isWriteOrItsUndo))
		require.Error(t, writePackets(w, data, stored, 1024))
		f.SetHook(nil)
		require.NoError(t, w.Close())
		r, err := s.InitRecovery(testBlock(1, 1), 2)
		require.NoError(t, err)
		require.Equal(t, want, r.State)
		require.EqualValues(t, stored, r.Block.Length)
	}
}

func TestCorruptReplicaThatCannotBeReloadedCanBeDeleted(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s, w := openStoreWithRBW(t, faults)
	corruptByte(t, faults, w.r.dataPath(), 600)
	require.Equal(t, dfs.Corrupt, dfs.ErrorKind(recoveries["streaming"](s, 700)))
	full := &fs.PathError{Err: syscall.ENOSPC}
	faults.SetHook(faultfs.FailOn(full, func(op faultfs.Op) bool { return op.Kind == faultfs.SyncDir || op.Kind == faultfs.Size }))
	require.Error(t, recoverReplicaToLength(s, 3, 512))
	require.NoError(t, s.Invalidate(testBlock(1, 3)).Err)
	require.NotContains(t, listBlockFiles(s.volumes()[0]), "blk_1")
}

func TestReplicaIsUnusableUntilItsFailedWriterHasClosed(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s, w := openStoreWithRBW(t, faults)
	failOnce(faults, 0)
	require.ErrorIs(t, w.Sync(), syscall.EIO)
	_, err := readRange(s, testBlock(1, 1), 0, 1001) // it must not wait for the writer
	require.ErrorIs(t, err, syscall.EIO)
	require.ErrorIs(t, recoverReplicaToLength(s, 2, 1000), syscall.EIO)
	require.NoError(t, w.Close())
	x, _ := s.findReplica(1)
	require.Equal(t, Replica{Block: dfs.Block{ID: 1, GenStamp: 1, Length: 1000}, State: dfs.ReplicaRWR, Storage: w.Storage(), Visible: 700}, x)
}

func TestFailedGenStampChangeKeepsReplicaFinalizedOnlyIfItsNameIsDurable(t *testing.T) {
	for kind, want := range map[faultfs.Kind][]any{
		faultfs.Rename: {dfs.ReplicaFinalized, dfs.GenStamp(1)}, faultfs.SyncDir: {dfs.ReplicaRWR, dfs.GenStamp(2)},
	} {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(faults, "/v"))
		writeReplica(t, s, 1, 1, sourceData[:1000])
		faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool { return op.Kind == kind && strings.Contains(op.Name, "subdir") }))
		require.Error(t, recoveries["close"](s, 1000))
		x, _ := s.findReportedReplica(1)
		require.Equal(t, want, []any{x.State, x.Block.GenStamp})
	}
}

func TestReplicaWhoseFilesHaveVanishedCanBeDeleted(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
		v, b := s.volumes()[0], writeReplica(t, s, 1, 1, sourceData[:100]).Block
		if corrupt {
			s.MarkCorrupt(b)
		}
		require.NoError(t, v.fs.Remove(v.metaPath(1, 1, inFinalized)))
		require.NoError(t, s.Invalidate(b).Err)
		require.Empty(t, s.Replicas(v.storage))
		require.NotContains(t, listBlockFiles(v), "blk_1")
	}
}

// An empty RBW replica would tell block recovery that no byte was acknowledged.
func TestReplicaThatHasLostAllItsBytesIsReloadedAsRWR(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s, w := openStoreWithRBW(t, faults)
	failOnce(faults, 0)
	require.Error(t, w.Sync())
	corruptByte(t, faults, w.r.dataPath(), 0)
	require.NoError(t, w.Close())
	x, _ := s.findReplica(1)
	require.Equal(t, Replica{Block: testBlock(1, 1), State: dfs.ReplicaRWR, Storage: w.Storage()}, x)
	require.Equal(t, dataAndMetaFileSize(0), s.Volumes()[0].Used)
}

func TestInterruptedTruncationKeepsTheOldGenerationStamp(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	s := openTestStore(t, testConfig(faults, "/v"))
	b := writeReplica(t, s, 1, 10, patternBytes(2000)).Block
	_, err := s.InitRecovery(b, 11)
	require.NoError(t, err)
	faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool { return op.Kind == faultfs.Write }))
	_, err = s.UpdateReplica(b, 11, 300)
	require.ErrorIs(t, err, syscall.EIO)

	r, ok := openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v")).findReplica(b.ID)
	require.True(t, ok)
	require.Equal(t, b, r.Block)
}
