package blockstore

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestShortageDefersReplay(t *testing.T) {
	for _, shortage := range []error{syscall.ENOSPC, syscall.EMFILE} {
		runWALTest(t, func(t *testing.T, f *walFixture) {
			writeReplica(t, f.s, 9, 10, sourceData[:700])
			waitForIdleCheckpoint()
			require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 900))
			f.createAndSync(3, 600)
			for _, choice := range f.mem.Choices(4, 1) {
				disk := f.mem.CrashClone(choice)
				faults := faultfs.New(disk)
				faults.SetHook(faultfs.FailOn(shortage, func(op faultfs.Op) bool {
					return op.Kind == faultfs.Write && strings.Contains(op.Name, "blk_")
				}))
				s := openTestStore(t, testConfig(faults, "/v"))
				s.EnableWAL(0)
				require.Empty(t, s.LoadDeferredReplicas())
				require.NoError(t, s.Verify(t.Context(), 1))
				require.NoError(t, s.Invalidate(testBlock(9, 10)).Err)
				require.NoError(t, disk.SyncDir(f.v.replicaDirPath(9, inFinalized)))
				require.Zero(t, s.Volumes()[0].Free)

				reported := s.Replicas(f.v.storage)
				require.Len(t, reported, 3)
				for i, r := range reported[1:] {
					require.Equal(t, dfs.Block{ID: dfs.BlockID(2 + i), GenStamp: 10, Length: int64(900 - 300*i)}, r.Block)
					require.Equal(t, dfs.ReplicaRWR, r.State)
					require.ErrorIs(t, s.Verify(t.Context(), r.Block.ID), shortage)
					require.ErrorIs(t, s.Invalidate(r.Block).Err, shortage)
					_, err := s.InitRecovery(r.Block, 11)
					require.ErrorIs(t, err, shortage)
				}
				require.NoError(t, f.verifyBlocksAfterCrash(disk.CrashClone(disk.Choices(2, 1)[0])))

				faults.SetHook(nil)
				loaded := s.LoadDeferredReplicas()
				require.Len(t, loaded, 2)
				require.Equal(t, dfs.ReplicaFinalized, loaded[0].State)
				require.EqualValues(t, 600, loaded[1].Block.Length)
				require.NoError(t, s.Verify(t.Context(), 2))
				require.NoError(t, f.verifyBlocksAfterCrash(disk.CrashClone(disk.Choices(2, 1)[0])))
				writeReplica(t, s, 10, 10, sourceData[:700])
			}
		})
	}
}

// A full disk that returns has no other way to gain the space that its replay needs.
func TestQuarantineIsSweptWhileReplayIsDeferred(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 900))
		faults := faultfs.New(f.cloneAfterKill())
		for _, name := range []string{"blk_2", "blk_9"} {
			file, err := faults.Create(f.v.quarantinePath(name))
			require.NoError(t, err)
			require.NoError(t, file.Close())
		}
		faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Write && strings.Contains(op.Name, "blk_")
		}))
		s := openTestStore(t, testConfig(faults, "/v"))
		sweepWithNeed(t, s, dfs.NeedDeleted, false)
		require.Empty(t, s.volumes()[0].quarantine.listFiles(9))
		require.Len(t, s.volumes()[0].quarantine.listFiles(2), 1, "its replica is deferred")
	})
}

// Until the next block report, the NameNode takes the deferred replica for a corrupt one.
func TestDeferredDuplicateIsReportedOnceItIsQuarantined(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		require.NoError(t, f.writeFinalizedBlock(f.s, 2, 10, 900))
		require.NoError(t, f.s.AddVolume(VolumeConfig{Dir: "/w"}))
		faults := faultfs.New(f.cloneAfterKill())
		s := openTestStore(t, testConfig(faults, "/w"))
		newer := writeReplica(t, s, 2, 11, sourceData[:900])
		require.NoError(t, s.Close())
		faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Write && strings.Contains(op.Name, "blk_")
		}))
		s = openTestStore(t, testConfig(faults, "/v", "/w"))
		require.Empty(t, s.LoadDeferredReplicas())
		faults.SetHook(nil)
		require.Contains(t, s.LoadDeferredReplicas(), newer)
	})
}

// descriptorLimit is a file system on which only a few files can be open for writing at a time.
type descriptorLimit struct {
	vfs.FS
	free int
}

type limitedFile struct {
	vfs.File
	limit *descriptorLimit
}

func (l *descriptorLimit) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(l.FS, dir, func(vfs.FS) vfs.FS { return l })
}

func (l *descriptorLimit) OpenWrite(name string) (vfs.File, error) {
	if l.free == 0 {
		return nil, syscall.EMFILE
	}
	f, err := l.FS.OpenWrite(name)
	if err != nil {
		return nil, err
	}
	l.free--
	return limitedFile{f, l}, nil
}

func (f limitedFile) Close() error {
	f.limit.free++
	return f.File.Close()
}

func TestReplayNeedsFewDescriptors(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		for id := range uint64(20) {
			writeReplica(t, f.s, 2+id, 10, sourceData[:700])
		}
		s := openTestStore(t, testConfig(&descriptorLimit{FS: f.cloneAfterKill(), free: 4}, "/v"))
		for id := range dfs.BlockID(21) {
			require.NoError(t, s.Verify(t.Context(), 1+id))
		}
	})
}

func TestLackOfDescriptorsHarmsNeitherVolumeNorReplica(t *testing.T) {
	runWALTest(t, func(t *testing.T, f *walFixture) {
		f.faults.SetHook(faultfs.FailOn(syscall.EMFILE, func(faultfs.Op) bool { return true }))
		require.ErrorIs(t, f.s.Verify(t.Context(), 1), syscall.EMFILE)
		f.faults.SetHook(nil)
		require.NoError(t, f.s.CheckUsable())
		require.Empty(t, f.s.CorruptReplicas())
	})
}
