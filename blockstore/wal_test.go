package blockstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// walFixture is a store with one volume that uses its log. The log starts with a record of block 1.
type walFixture struct {
	*crashOracle
	t      *testing.T
	mem    *vfs.Mem
	faults *faultfs.FS
	s      *Store
	v      *volume
}

// runWALTest runs a test on virtual time, so that no checkpoint starts unless the test causes it.
func runWALTest(t *testing.T, test func(t *testing.T, f *walFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &walFixture{t: t, mem: vfs.NewMem()}
		f.crashOracle = &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
		f.faults = faultfs.New(f.mem)
		f.s = openTestStore(t, testConfig(f.faults, "/v"))
		f.s.EnableWAL(0)
		f.v = f.s.volumes()[0]
		require.NoError(t, f.writeFinalizedBlock(f.s, 1, 10, 1300))
		f.faults.ResetTrace()
		test(t, f)
	})
}

func (f *walFixture) createAndSync(id uint64, length int64) *Writer {
	w, err := f.createReplica(f.s, id, 10, false)
	require.NoError(f.t, err)
	require.NoError(f.t, f.writeReplicaToLength(w, length))
	require.NoError(f.t, f.syncReplica(w))
	return w
}

// takeSyncCount returns the number of syncs since the last call.
func (f *walFixture) takeSyncCount() int {
	defer f.faults.ResetTrace()
	return strings.Count("\n"+f.faults.TraceText(), "\nsync")
}

func (f *walFixture) requireSurvivesPowerFailure() {
	f.t.Helper()
	for _, c := range f.mem.Choices(4, 1) {
		require.NoError(f.t, f.verifyBlocksAfterCrash(f.mem.CrashClone(c)), "unsynced changes: %v", c)
	}
}

// cloneAfterKill returns the disk with all unsynced changes.
func (f *walFixture) cloneAfterKill() *vfs.Mem { return f.mem.CrashClone(f.mem.Choices(2, 1)[1]) }

func (f *walFixture) readActiveSegment() (name string, contents []byte) {
	name = f.v.walPath(f.v.wal.active.salt)
	contents, err := vfs.ReadFile(f.mem, name, maxWALSegmentSize)
	require.NoError(f.t, err)
	return name, contents
}

func (f *walFixture) listSegmentSizes() (sizes []int64) {
	synctest.Wait()
	entries, err := f.mem.ReadDir(f.v.pool)
	require.NoError(f.t, err)
	for _, e := range entries {
		if _, ok := parseWALFileName(e.Name); ok {
			sizes = append(sizes, e.Size)
		}
	}
	return sizes
}

func publishBytes(t *testing.T, disk vfs.FS, name string, contents []byte) {
	require.NoError(t, disk.Publish(name, func(w io.Writer) error {
		_, err := w.Write(contents)
		return err
	}))
}

func waitForIdleCheckpoint() {
	time.Sleep(3 * walIdleInterval)
	synctest.Wait()
}

func TestWALNeedsOneSharedSync(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 4096))
		require.Equal(t, 1, f.takeSyncCount(), "a small replica")
		w := f.createAndSync(3, 1000)
		require.Equal(t, 1, f.takeSyncCount(), "the first hsync")
		for _, step := range []struct{ length, syncs int64 }{
			{2000, 1}, {2000, 0}, {2001 + maxWALRecordData, 3}, {3000 + maxWALRecordData, 1},
		} {
			require.NoError(t, f.writeReplicaToLength(w, step.length))
			require.NoError(t, f.syncReplica(w))
			require.EqualValues(t, step.syncs, f.takeSyncCount(), "hsync at %d", step.length)
			f.requireSurvivesPowerFailure()
		}

		release := make(chan struct{})
		f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync {
				return faultfs.Fault{Stall: release}
			}
			return faultfs.Fault{}
		})
		var writers sync.WaitGroup
		for id := uint64(10); id < 26; id++ {
			f.blocks[id] = &blockExpectation{sent: 700, synced: 700, finalized: true}
			writers.Go(func() { writeReplica(t, f.s, id, 10, sourceData[:700]) })
			synctest.Wait()
		}
		close(release)
		writers.Wait()
		require.Equal(t, 2, f.takeSyncCount(), "one writer, and 15 that arrive during its sync")
		f.requireSurvivesPowerFailure()
	})
}

// runSegmentReuseWorkload checkpoints the log several times while a replica is being written.
func runSegmentReuseWorkload(o *crashOracle, s *Store) error {
	w, err := o.createReplica(s, 3, 10, false)
	if err != nil {
		return err
	}
	defer w.Close()
	var errs []error // a DataNode continues after an error
	for i := range int64(4) {
		errs = append(errs, o.writeReplicaToLength(w, 400*i+300), o.syncReplica(w))
		errs = append(errs, o.writeReplicaToLength(w, 400*i+400))
		errs = append(errs, o.writeFinalizedBlock(s, uint64(4+i), 10, 1500-300*i))
		if i != 1 {
			o.phase = "checkpoint"
			errs = append(errs, s.volumes()[0].wal.checkpointBlock(3))
		}
	}
	return errors.Join(append(errs, o.finalizeReplica(w))...)
}

// runWALBypassWorkload grows and finalizes a replica with its own syncs, after an hsync through the
// log.
func runWALBypassWorkload(o *crashOracle, s *Store) error {
	w, err := o.createReplica(s, 3, 10, false)
	if err != nil {
		return err
	}
	defer w.Close()
	err = errors.Join(o.writeReplicaToLength(w, 600), o.syncReplica(w))
	w.r.awaitsCheckpoint = true
	err = errors.Join(err, o.writeReplicaToLength(w, 700), o.syncReplica(w))
	return errors.Join(err, o.writeReplicaToLength(w, 1200), o.finalizeReplica(w))
}

// runRecreateWorkload deletes a logged replica and writes a shorter one of the same block.
func runRecreateWorkload(o *crashOracle, s *Store) error {
	if err := o.writeFinalizedBlock(s, 3, 10, 1500); err != nil {
		return err
	}
	o.blocks[3] = &blockExpectation{sent: 1500, mayBeMissing: true}
	if err := s.Invalidate(testBlock(3, 10)).Err; err != nil {
		return err
	}
	return o.writeFinalizedBlock(s, 3, 11, 700)
}

func (o *crashOracle) writeWholeReplica(s *Store, id, genStamp uint64, length int64) error {
	o.phase = "write replica"
	expected := o.getOrCreateBlockExpectation(id)
	expected.sent = max(expected.sent, length)
	opt := CreateOptions{Block: testBlock(id, genStamp)}
	return o.expectFinalizedAfterCrash(s.WriteReplica(opt, sourceData[:length], nil))
}

// runWholeReplicaWorkload calls WriteReplica around a checkpoint. Block 300 needs a new directory.
func runWholeReplicaWorkload(o *crashOracle, s *Store) error {
	return errors.Join(o.writeWholeReplica(s, 3, 10, 1500), o.writeWholeReplica(s, 300, 10, 512),
		s.volumes()[0].wal.checkpointBlock(3), o.writeWholeReplica(s, 4, 10, 1))
}

func TestWriteReplicaNeedsOneSyncAndNoRename(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.writeWholeReplica(f.s, 2, 10, 4000))
		require.NotContains(t, f.faults.TraceText(), "rename")
		require.Equal(t, 1, f.takeSyncCount())
		require.NoError(t, f.s.Verify(t.Context(), 2))
		require.Equal(t, dataAndMetaFileSize(1300)+dataAndMetaFileSize(4000), f.v.used.Load())
		require.Zero(t, f.v.reservedForWrites.Load())

		require.True(t, dfs.Is(f.writeWholeReplica(f.s, 2, 10, 100), dfs.AlreadyExists))
		require.NoError(t, f.writeWholeReplica(f.s, 3, 10, maxWALRecordData+1))
		f.requireSurvivesPowerFailure()
	})
}

func TestWriteReplicaStoresTheWritersChecksums(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		data := bytes.Clone(sourceData[:1024])
		sums := chunkChecksums(data)
		data[0]++ // a bit flips after the DataNode has verified the packet
		_, err := f.s.WriteReplica(CreateOptions{Block: testBlock(2, 10)}, data, sums)
		require.NoError(t, err)
		require.True(t, dfs.Is(f.s.Verify(t.Context(), 2), dfs.Corrupt))
		_, err = f.s.WriteReplica(CreateOptions{Block: testBlock(3, 10)}, data, sums[:4])
		require.ErrorContains(t, err, "4 bytes of checksums")
	})
}

func TestCheckpointDoesNotRedoDiscardedReplica(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.v.wal.recordFailedSync(1)
		f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Write && strings.Contains(op.Name, "blk_2")
		}))
		require.Error(t, f.writeWholeReplica(f.s, 2, 10, 600))
		require.NoError(t, f.s.Invalidate(testBlock(1, 10)).Err, "a full disk blocks deletions")
	})
}

func TestRecordOfFailedWriteReplicaIsDiscarded(t *testing.T) {
	for _, checkpointFails := range []bool{false, true} {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
				return op.Kind == faultfs.Write && strings.HasSuffix(op.Name, metaSuffix) ||
					op.Kind == faultfs.Rename && checkpointFails
			}))
			require.True(t, dfs.Is(f.writeWholeReplica(f.s, 2, 10, 600), dfs.NoSpace))
			f.faults.ResetTrace()
			require.True(t, dfs.Is(f.writeWholeReplica(f.s, 3, 10, 600), dfs.NoSpace))
			require.Zero(t, f.takeSyncCount(), "a full volume has logged another replica")
			require.Equal(t, checkpointFails, f.v.wal.holds(2))
			require.Equal(t, dataAndMetaFileSize(1300), f.v.used.Load())
			f.requireSurvivesPowerFailure()

			f.faults.SetHook(nil)
			f.createAndSync(2, 2000)
			require.NoError(t, f.writeWholeReplica(f.s, 4, 10, 600))
			require.NotContains(t, f.faults.TraceText(), "rbw/blk_4", "the volume takes logged replicas again")
			f.requireSurvivesPowerFailure()
		})
	}
}

func TestCrashWithWAL(t *testing.T) {
	for name, run := range map[string]func(*crashOracle, *Store) error{
		"create": runCreateWorkload, "append": runAppendWorkload, "whole": runWholeReplicaWorkload,
		"pipeline recovery": runPipelineRecoveryWorkload, "block recovery": runBlockRecoveryWorkload,
		"reuse": runSegmentReuseWorkload, "bypass": runWALBypassWorkload, "recreate": runRecreateWorkload,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runCrashTest(t, []string{"/v"}, func(o *crashOracle, s *Store) error {
					s.EnableWAL(0)
					err := run(o, s)
					if err != nil && s.cfg.FS.(*vfs.Mem).Stopped() {
						return vfs.ErrPowerOff // instead of a consequence, such as a failed volume
					}
					return err
				})
			})
		})
	}
}

// One failed operation loses no acknowledged byte, before or after the checkpoint. Only a failed
// sync of a replica's directory fails the volume.
func TestWALSurvivesEachDiskError(t *testing.T) {
	for _, run := range []func(*crashOracle, *Store) error{
		runSegmentReuseWorkload, runWALBypassWorkload, runWholeReplicaWorkload,
	} {
		stride := long.CaseCountForConcurrencyTests(7, 1)
		for i, done := 0, false; !done && !t.Failed(); i += stride {
			runWALTest(t, func(t *testing.T, f *walFixture) {
				target := f.faults.OpCount() + i
				f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
					if op.Index != target {
						return faultfs.Fault{}
					}
					// A sector is written atomically.
					short := op.Len / 8 &^ 511
					return faultfs.Fault{Err: syscall.EIO, DropData: true, ShortWrite: short}
				})
				err := run(f.crashOracle, f.s)
				f.requireSurvivesPowerFailure()
				waitForIdleCheckpoint()
				f.requireSurvivesPowerFailure()
				if cause := f.v.failureCause(); cause != nil {
					require.ErrorContains(t, cause, "syncdir "+f.v.pool+"/")
				}
				done = f.faults.OpCount() <= target
				require.True(t, !done || err == nil, "without a fault: %v", err)
			})
		}
	}
}

func TestFailedCheckpointFailsVolumeAndKeepsWAL(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "blk_") {
				return faultfs.Fault{Err: syscall.EIO, DropData: true}
			}
			return faultfs.Fault{}
		})
		require.ErrorIs(t, f.s.Invalidate(testBlock(1, 10)).Err, syscall.EIO)
		require.ErrorIs(t, f.v.failureCause(), syscall.EIO)
		f.requireSurvivesPowerFailure()

		// The page cache still has the dropped bytes, as it would after a restart of the process.
		f.faults.SetHook(nil)
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/v"}))
		require.Empty(t, f.listSegmentSizes())
		f.requireSurvivesPowerFailure()
	})
}

// The kernel reports a failed write-back only once, perhaps to a writer that bypasses the log.
func TestCheckpointDoesNotRetryDirectorySyncOfWriter(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		name, _ := f.readActiveSegment()
		f.faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.Kind == faultfs.SyncDir
		}))
		require.ErrorIs(t, f.writeFinalizedBlock(f.s, 2, 10, maxWALRecordData+1), syscall.EIO)
		f.faults.SetHook(nil)
		waitForIdleCheckpoint()
		_, err := f.mem.Stat(name)
		require.NoError(t, err, "the record of block 1 was discarded")
		f.requireSurvivesPowerFailure()
	})
}

func TestStalledVolumeWithWALCanBeRemoved(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/w"}))
		release := make(chan struct{})
		f.faults.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Stall: release} })
		require.NoError(t, f.s.RemoveVolume("/v"))
		f.requireSurvivesPowerFailure()
		_, err := f.mem.Lock("/v/" + lockFile)
		close(release)
		require.ErrorIs(t, err, vfs.ErrLocked, "the checkpoint could still change the volume")
		synctest.Wait()
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/v"}))
		require.NoError(t, f.s.Verify(t.Context(), 1))
	})
}

func TestWALRefusesBytesThatFailTheirChecksums(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		w := f.createAndSync(2, 600)
		corruptByte(t, f.mem, f.v.dataPath(2, inRBW), 10)
		f.faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Sync && strings.Contains(op.Name, "blk_")
		}))
		require.ErrorIs(t, f.finalizeReplica(w), syscall.EIO)
		f.requireSurvivesPowerFailure()
	})
}

func TestWritesAndDeletionsDoNotNeedWALSpace(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Write && strings.Contains(op.Name, "wal_")
		}))
		require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 900))
		f.createAndSync(3, 900)
		f.requireSurvivesPowerFailure()
		require.NoError(t, f.s.Invalidate(testBlock(1, 10)).Err)
		_, found := openTestStore(t, testConfig(f.cloneAfterKill(), "/v")).findReplica(1)
		require.False(t, found, "replay has resurrected a deleted replica")
	})
}

func TestWALReplayKeepsFlushedBytesAfterKill(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		w := f.createAndSync(2, 600)
		for _, length := range []int64{700, 2000} {
			require.NoError(t, f.writeReplicaToLength(w, length))
			f.blocks[2].synced = length
			require.NoError(t, f.verifyBlocksAfterCrash(f.cloneAfterKill()))
		}
	})
}

func TestWALIsEmptyWhenIdleAndGoneAfterRemovalOrClose(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		waitForIdleCheckpoint()
		require.Equal(t, []int64{0, 0}, f.listSegmentSizes())
		f.requireSurvivesPowerFailure()

		f.createAndSync(2, 600)
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/w"}))
		require.NoError(t, f.s.RemoveVolume("/v"))
		require.Empty(t, f.listSegmentSizes())
		f.requireSurvivesPowerFailure()

		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/v"}))
		require.NoError(t, f.s.RemoveVolume("/w"))
		f.createAndSync(3, 600)
		require.Len(t, f.listSegmentSizes(), 2)
		require.NoError(t, f.s.Close())
		require.Empty(t, f.listSegmentSizes())
		f.requireSurvivesPowerFailure()
	})
}

func TestDamagedWALLosesOnlyTheDamagedRecord(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 1300))
		name, _ := f.readActiveSegment()
		for at := range int64(walHeaderSize + 1) {
			for _, lost := range []dfs.BlockID{1, 2} {
				// The power failure has kept the replicas' names and sizes, but not their bytes.
				disk := f.cloneAfterKill()
				publishBytes(t, disk, f.v.dataPath(1, inFinalized), make([]byte, 1300))
				publishBytes(t, disk, f.v.dataPath(2, inFinalized), make([]byte, 1300))
				corruptByte(t, disk, name, int64(lost-1)*walPageSize+at)
				s := openTestStore(t, testConfig(disk, "/v"))
				require.NoError(t, s.Verify(t.Context(), 3-lost))
				isLast := lost == 2
				require.Equal(t, isLast, s.Volumes()[0].Quarantined == 0, "a torn tail is no corruption")
				require.Len(t, s.CorruptReplicas(), 1)
				require.Error(t, s.Verify(t.Context(), lost))
			}
		}
	})
}

// After a kill, a replica whose record is damaged is intact, but only in the page cache.
func TestReplicaThatHasLostItsRecordIsSyncedAtStartup(t *testing.T) {
	for page := range int64(3) {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			f.createAndSync(2, 600)
			require.NoError(t, f.writeFinalizedBlock(f.s, 3, 10, 1300))
			name, _ := f.readActiveSegment()
			corruptByte(t, f.mem, name, page*walPageSize+walHeaderSize)
			segment, err := f.mem.OpenWrite(name)
			require.NoError(t, err)
			require.NoError(t, errors.Join(segment.Sync(), segment.Close()))
			f.faults.SetHook(faultfs.FailOn(vfs.ErrPowerOff, faultfs.Op.IsMutation))
			_ = f.s.Close() // fails, like every operation of a killed process
			openTestStore(t, testConfig(f.mem, "/v"))
			f.requireSurvivesPowerFailure()
		})
	}
}

func TestOutdatedWALIsNotReplayed(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		name, old := f.readActiveSegment()

		// After a kill, Hadoop runs on the volume and deletes the replica.
		disk := f.cloneAfterKill()
		version, err := readPropertiesFile(disk, "/v/current/VERSION")
		require.NoError(t, err)
		delete(version, featureLevelProperty)
		publishBytes(t, disk, "/v/current/VERSION", append([]byte("#date\n"), version.encode()...))
		require.NoError(t, disk.Remove(f.v.dataPath(1, inFinalized)))
		require.NoError(t, disk.Remove(f.v.metaPath(1, 10, inFinalized)))
		state := openTestStore(t, testConfig(disk, "/v")).Volumes()[0]
		require.Zero(t, state.Replicas)
		require.Positive(t, state.Quarantined)

		// A discarded segment comes back after an append.
		w, err := f.s.Append(testBlock(1, 10), 11, 1300)
		require.NoError(t, err)
		require.NoError(t, errors.Join(f.writeReplicaToLength(w, 2000), f.finalizeReplica(w)))
		publishBytes(t, f.mem, name, old)
		f.requireSurvivesPowerFailure()
	})
}

// Writers, recoveries and the checkpoints of a small log run concurrently.
func TestWALUnderConcurrentChanges(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/v"))
	s.EnableWAL(8 * walPageSize)
	o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
	require.NoError(t, o.runConcurrentWriters(8, func(own *crashOracle, i int) error {
		for id := uint64(100*i + 1); id < uint64(100*i+20); id++ {
			w, err := own.createReplica(s, id, 10, false)
			if err != nil {
				return err
			}
			err = errors.Join(own.writeReplicaToLength(w, 700), own.syncReplica(w),
				own.writeReplicaToLength(w, 1500), own.finalizeReplica(w))
			if err == nil && id%4 == 0 {
				err = own.expectFinalizedAfterCrash(s.RecoverClose(testBlock(id, 10), 11, 1500))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	require.NoError(t, o.verifyBlocksAfterCrash(disk.CrashClone(vfs.Choice{})))
}

func TestFrozenWALIsReplayed(t *testing.T) {
	salt := walSalt{1, 2, 3, 4, 5, 6, 7, 8}
	data := bytes.Repeat([]byte("redoubt "), 150)
	sum, err := newChunkChecksummer(dfs.ChecksumCRC32C, 512)
	require.NoError(t, err)
	var segment []byte
	for i, rec := range []walRecord{
		{id: 1, finalized: true, data: data, sums: chunkChecksums(data)},
		{id: 2, data: data[:600], sums: chunkChecksums(data[:600])},
		{id: 2, offset: 600, data: data[600:], sums: chunkChecksums(data[512:])},
	} {
		rec.genStamp, rec.sum = 10, sum
		segment = append(segment, make([]byte, i*walPageSize-len(segment))...)
		segment = rec.appendTo(segment, salt, i)
	}
	frozen := golden.ReadOrCreateFrozenFile(t, "testdata/wal-v1.bin", segment)
	require.Equal(t, frozen, segment)

	cfg := testConfig(vfs.NewMem(), "/v")
	require.NoError(t, openTestStore(t, cfg).Close())
	publishBytes(t, cfg.FS, blockPoolDir("/v", cluster.PoolID)+"/wal_0102030405060708", frozen)
	s := openTestStore(t, cfg)
	for id, state := range map[dfs.BlockID]dfs.ReplicaState{1: dfs.ReplicaFinalized, 2: dfs.ReplicaRWR} {
		x, _ := s.findReplica(id)
		require.Equal(t, state, x.State)
		got, err := readRange(s, x.Block, 0, x.Block.Length)
		require.NoError(t, err)
		require.Equal(t, data, got)
	}
}

// BenchmarkDurableWrite writes replicas of 4 KiB, or syncs after every 1,000 bytes, with and without
// the log. The time includes all checkpoints.
func BenchmarkDurableWrite(b *testing.B) {
	for _, kind := range []string{"replica", "hsync"} {
		for _, writers := range []int{1, 16} {
			for _, useWAL := range []bool{false, true} {
				b.Run(fmt.Sprintf("%s/writers=%d/wal=%t", kind, writers, useWAL), func(b *testing.B) {
					s := openTestStore(b, testConfig(vfs.OS(), b.TempDir()))
					if useWAL {
						s.EnableWAL(0)
					}
					b.ResetTimer()
					runDurableWrites(b, s, writers, kind == "hsync")
					require.NoError(b, s.Close())
				})
			}
		}
	}
}

func runDurableWrites(b *testing.B, s *Store, writers int, hsync bool) {
	var next atomic.Uint64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			var w *Writer
			for i, n := 0, next.Add(1); n <= uint64(b.N); i, n = i+1, next.Add(1) {
				if !hsync {
					writeReplica(b, s, n, 1, sourceData[:4096])
					continue
				}
				at := i % 1000 * 1000
				if at == 0 {
					var err error
					w, err = s.Create(CreateOptions{Block: testBlock(n, 1)})
					require.NoError(b, err)
				}
				assert.NoError(b, writePackets(w, sourceData[:at+1000], at-at%512, 2048))
				assert.NoError(b, w.Sync())
			}
		})
	}
	all.Wait()
}

func TestBusyWALIsCheckpointedWithinTenIntervals(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		time.Sleep(walIdleInterval / 2)
		for i := range uint64(maxWALBusyIntervals) {
			require.True(t, f.v.wal.holds(1), "after %d intervals", i)
			writeReplica(t, f.s, 2+i, 10, sourceData[:100])
			time.Sleep(walIdleInterval)
		}
		require.False(t, f.v.wal.holds(1))
	})
}

func TestIdleCheckpointIsRepeatedWhileTheDiskIsFull(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, isOp(faultfs.Rename, "")))
		waitForIdleCheckpoint()
		require.ErrorIs(t, f.s.Invalidate(testBlock(1, 10)).Err, syscall.ENOSPC, "a replay would undo the deletion")
		f.faults.SetHook(nil)
		waitForIdleCheckpoint()
		require.Equal(t, []int64{0, 0}, f.listSegmentSizes())
	})
}

// Replay would overwrite the new replica with the record of the discarded one.
func TestBlockIsNotCreatedWhileTheWALHasItsOldRecord(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool { return op.Kind == faultfs.Rename || isWriteTo("blk_2")(op) }))
		require.Error(t, f.writeWholeReplica(f.s, 2, 10, 600))
		_, err := f.s.Create(CreateOptions{Block: testBlock(2, 10)})
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.Len(t, f.s.Replicas(f.v.storage), 1)
	})
}

// Startup verifies only as many replicas as the log can hold.
func TestWALHoldsALimitedNumberOfReplicas(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool { return op.Kind == faultfs.Rename && strings.Contains(op.Name, "wal_") }))
		const last = maxWALSegmentReplicas/2 + maxWALSegmentReplicas
		for id := uint64(2); id <= last+1; id++ {
			require.NoError(t, f.writeWholeReplica(f.s, id, 10, 1))
			if id == maxWALSegmentReplicas/2 { // the checkpoint switches segments, and then fails
				synctest.Wait()
				f.v.wal.checkpointSlot <- struct{}{}
				defer func() { <-f.v.wal.checkpointSlot }()
			}
		}
		require.True(t, f.v.wal.holds(last))
		require.False(t, f.v.wal.holds(last+1))
	})
}

func TestCreationOfWALIsRetriedAfterAPause(t *testing.T) {
	for _, failing := range []string{"/v/current", "/current/" + cluster.PoolID + "/current"} {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/w/v", Type: dfs.StorageSSD}))
			v := f.s.volumes()[1]
			isLogged := func(id dfs.BlockID) bool {
				_, err := f.s.WriteReplica(CreateOptions{Block: dfs.Block{ID: id}, Type: dfs.StorageSSD}, sourceData[:100], nil)
				require.NoError(t, err)
				return v.wal.holds(id)
			}
			f.faults.SetHook(faultfs.FailOn(syscall.EIO, isOp(faultfs.SyncDir, failing)))
			require.False(t, isLogged(2))
			f.faults.SetHook(nil)
			require.False(t, isLogged(3))
			time.Sleep(walOpenRetryInterval)
			require.True(t, isLogged(4))

			disk := f.mem.CrashClone(vfs.Choice{})
			version, err := readPropertiesFile(disk, "/w/v/current/VERSION")
			require.NoError(t, err)
			require.NotEmpty(t, version[featureLevelProperty])
			require.NoError(t, openTestStore(t, testConfig(disk, "/w/v")).Verify(t.Context(), 4))
		})
	}
}

func TestWALIsNotUsedByCopiesOrWhenDisabled(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/w", Type: dfs.StorageSSD, NoWAL: true}))
		for _, o := range []CreateOptions{
			{Block: testBlock(2, 10), Type: dfs.StorageSSD}, {Block: testBlock(3, 10), Type: dfs.StorageDisk, Temporary: true},
		} {
			_, err := f.s.WriteReplica(o, sourceData[:100], nil)
			require.NoError(t, err)
		}
		require.NotContains(t, f.faults.TraceText(), "wal_")
	})
}

// After a failed sync, the log has the only durable copy of the bytes.
func TestCheckpointFailsVolumeIfItCannotRedoEveryRecord(t *testing.T) {
	for page := range int64(2) {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 900))
			name, _ := f.readActiveSegment()
			corruptByte(t, f.mem, name, page*walPageSize+walHeaderSize)
			failOnce(f.faults, 0)
			require.ErrorContains(t, f.v.wal.checkpointBlock(1), "is corrupt")
			require.Error(t, f.v.failureCause())
		})
	}
}

func TestCheckpointRestoresSyncedBytesThatThePageCacheHasLost(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		w := f.createAndSync(2, 600)
		failOnce(f.faults, 0)
		require.Error(t, f.writeReplicaToLength(w, 700))
		truncateFile(t, f.mem, w.r.dataPath(), 599)
		require.NoError(t, w.Close())
		x, err := f.s.InitRecovery(testBlock(2, 10), 11)
		require.NoError(t, err)
		require.EqualValues(t, 600, x.Block.Length)
		f.requireSurvivesPowerFailure()
	})
}

// The kernel may also have dropped bytes that are not in the log.
func TestFailedSyncOfCheckpointFailsTheWriter(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		w := f.createAndSync(2, 600)
		require.NoError(t, f.writeReplicaToLength(w, 10_000))
		failOnce(f.faults, 0)
		require.NoError(t, f.v.wal.checkpointBlock(2))
		require.ErrorIs(t, w.Sync(), syscall.EIO)
		require.NoError(t, w.Close())
		x, err := f.s.InitRecovery(testBlock(2, 10), 11)
		require.NoError(t, err)
		require.NoError(t, f.expectFinalizedAfterCrash(f.s.UpdateReplica(x.Block, 11, 10_000)))
		f.requireSurvivesPowerFailure()
	})
}

func TestMalformedWALRecordIsIgnored(t *testing.T) {
	salt := walSalt{1, 2, 3, 4, 5, 6, 7, 8}
	sum, err := newChunkChecksummer(dfs.ChecksumCRC32C, 512)
	require.NoError(t, err)
	for name, change := range map[string]func(*walRecord){
		"valid":           func(*walRecord) {},
		"checksum type":   func(r *walRecord) { r.sum.kind = 9 },
		"chunk size":      func(r *walRecord) { r.sum.chunk = 0 },
		"negative offset": func(r *walRecord) { r.offset = -1 },
		"checksum count":  func(r *walRecord) { r.offset = 500 },
	} {
		rec := walRecord{id: 1, sum: sum, data: sourceData[:100], sums: chunkChecksums(sourceData[:100])}
		change(&rec)
		b := rec.appendTo(nil, salt, 0)
		require.Equal(t, name == "valid", len(scanWALSegment(b, salt).records) == 1, name)
		for n := range b {
			require.Empty(t, scanWALSegment(b[:n:n], salt).records)
		}
		b[12]++
		binary.BigEndian.PutUint32(b[8:], computeWALRecordCRC(b))
		require.Empty(t, scanWALSegment(b, salt).records, "an unknown version")
	}
}

func TestBytesThatAreResentAfterATruncationAreSyncedAgain(t *testing.T) {
	for _, bypassesWAL := range []bool{false, true} {
		for _, length := range []int64{1600, 1700} {
			runWALTest(t, func(t *testing.T, f *walFixture) {
				w := f.createAndSync(2, 300)
				w.SetAcked(300)
				w.r.awaitsCheckpoint = bypassesWAL
				require.NoError(t, errors.Join(f.writeReplicaToLength(w, 1600), f.syncReplica(w)))
				w, err := f.s.RecoverWriter(testBlock(2, 10), 11, 300, 1600)
				require.NoError(t, err)
				require.NoError(t, errors.Join(f.writeReplicaToLength(w, length), f.syncReplica(w)))
				f.requireSurvivesPowerFailure()
			})
		}
	}
}

func TestFinalizationAfterHsyncIsDurable(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.finalizeReplica(f.createAndSync(2, 600)))
		f.requireSurvivesPowerFailure()
	})
}

func TestWALSegmentTakesNoRecordsAfterAFailedSyncUntilItIsEmptied(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		failOnce(f.faults, 0)
		require.NoError(t, f.writeWholeReplica(f.s, 2, 10, 600))
		require.NoError(t, f.writeWholeReplica(f.s, 3, 10, 600))
		require.False(t, f.v.wal.holds(3))
		require.NoError(t, f.v.wal.checkpointBlock(1))
		require.Equal(t, []int64{0, 0}, f.listSegmentSizes())
		require.NoError(t, f.writeWholeReplica(f.s, 4, 10, 600))
		require.True(t, f.v.wal.holds(4))
		f.requireSurvivesPowerFailure()
	})
}

func TestWALSegmentIsCheckpointedWhenHalfFullAndNeverOverflows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
		s.EnableWAL(4 * walPageSize)
		const fullRecord = 4*walPageSize - walHeaderSize - 32*checksumSize
		for i, c := range []struct {
			length        int
			logged, stays bool
		}{{fullRecord + 1, false, false}, {fullRecord, true, false}, {1, true, true}, {1, true, true}, {2 * walPageSize, false, false}} {
			id, wal := dfs.BlockID(i+1), s.volumes()[0].wal
			wal.checkpointSlot <- struct{}{} // delays the checkpoint
			_, err := s.WriteReplica(CreateOptions{Block: dfs.Block{ID: id}}, sourceData[:c.length], nil)
			logged := wal.holds(id)
			<-wal.checkpointSlot
			synctest.Wait()
			require.NoError(t, err)
			require.Equal(t, []bool{c.logged, c.stays}, []bool{logged, wal.holds(id)}, "replica %d", id)
		}
	})
}

// The kernel reports a failed write-back only once, so the checkpoint's own sync may succeed.
func TestCheckpointNoticesAFailedSyncOfAWriter(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			f.faults.SetHook(nil)
			file, err := f.mem.Open(op.Name)
			require.NoError(t, err)
			file.(interface{ DropUnsynced() }).DropUnsynced()
			f.v.wal.recordFailedSync(1)
			return faultfs.Fault{}
		})
		require.NoError(t, f.v.wal.checkpointBlock(1))
		f.requireSurvivesPowerFailure()
	})
}

func TestWALStaysIfItsLastCheckpointFails(t *testing.T) {
	for _, volumeFails := range []bool{false, true} {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			if volumeFails {
				f.s.failVolume(f.v, syscall.EIO)
				require.Error(t, f.v.wal.checkpointBlock(1))
			} else {
				f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, isOp(faultfs.Sync, "blk_1")))
			}
			require.Equal(t, volumeFails, f.s.Close() == nil)
			require.Len(t, f.listSegmentSizes(), 2)
			f.requireSurvivesPowerFailure()
		})
	}
}

func TestReplayKeepsTheChecksumsOfBytesBetweenTwoRecords(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		w := f.createAndSync(2, 600)
		for _, length := range []int64{2000, 2100} { // only the second hsync uses the log
			w.r.awaitsCheckpoint = length == 2000
			require.NoError(t, errors.Join(f.writeReplicaToLength(w, length), f.syncReplica(w)))
		}
		f.requireSurvivesPowerFailure()
	})
}

// A startup has quarantined the corrupt segment, and then crashed before it verified the replicas.
func TestLoneWALSegmentCausesVerification(t *testing.T) {
	cfg := configWithFiles(t, vfs.NewMem(), map[string]string{
		"wal_0102030405060708": "", "finalized/blk_1": withFlippedByte(dataFileOf(600), 0), "finalized/blk_1_7.meta": metaFileOf(600),
	})
	require.Len(t, openTestStore(t, cfg).CorruptReplicas(), 1)
}
