package blockstore

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// openTieredStore opens a store with a DISK volume at /v and an ARCHIVE volume at /a.
func openTieredStore(t *testing.T, f vfs.FS) *Store {
	c := testConfig(f, "/v", "/a")
	c.Volumes[1].Type = dfs.StorageArchive
	return openTestStore(t, c)
}

func optionsForMoveToArchive(b dfs.Block) MoveOptions {
	return MoveOptions{Block: b, Type: dfs.StorageArchive}
}

// writeBlockToDiskTier writes a block to the DISK volume, bypassing round-robin selection.
func writeBlockToDiskTier(t *testing.T, s *Store, id, genStamp uint64, data []byte) Replica {
	w, err := s.Create(CreateOptions{Block: testBlock(id, genStamp), Type: dfs.StorageDisk, Expected: int64(len(data))})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 2048))
	x, err := w.Finalize()
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return x
}

func TestMoveChangesStorageType(t *testing.T) {
	f := vfs.NewMem()
	s := openTieredStore(t, f)
	ctx := context.Background()
	for id, n := range map[uint64]int{1: 0, 2: 1, 3: 512, 4: 700, 5: moveBufferSize, 6: 3*moveBufferSize + 100} {
		data := patternBytes(n)
		was := writeBlockToDiskTier(t, s, id, 7, data)
		before, err := s.OpenReader(ctx, ReadOptions{Block: was.Block, Length: int64(n), Verify: true})
		require.NoError(t, err)
		paced := 0
		o := optionsForMoveToArchive(was.Block)
		o.Throttle = func(_ context.Context, n int) error {
			paced += n
			return nil
		}
		x, from, err := s.Move(ctx, o)
		require.NoError(t, err)
		require.Equal(t, n, paced)
		require.Equal(t, was.Storage, from)
		want := was
		want.Storage = s.volumes()[1].storage
		require.Equal(t, want, x)
		got, err := readRange(s, was.Block, 0, int64(n))
		require.NoError(t, err)
		require.Equal(t, data, append([]byte{}, got...))
		buf := make([]byte, (n/512+1)*512)
		if n > 0 { // a reader opened before the replica was moved keeps working
			k, err := before.Read(buf, nil)
			require.NoError(t, err)
			require.Equal(t, data, buf[:k])
		}
		require.NoError(t, before.Close())
		_, err = f.Stat(s.volumes()[0].dataPath(dfs.BlockID(id), inFinalized))
		require.Error(t, err)

		_, _, err = s.Move(ctx, optionsForMoveToArchive(was.Block))
		require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(err), "%v", err)
	}
	require.Zero(t, s.volumes()[0].used.Load())
	require.Zero(t, s.volumes()[0].replicas.Load())
	require.EqualValues(t, 6, s.volumes()[1].replicas.Load())
	require.Zero(t, s.volumes()[1].reservedForWrites.Load())
	require.Len(t, s.Replicas(s.volumes()[1].storage), 6)
	require.Empty(t, s.Replicas(s.volumes()[0].storage))

	used := s.volumes()[1].used.Load()
	require.NoError(t, s.Close())
	s = openTieredStore(t, f)
	require.Equal(t, used, s.volumes()[1].used.Load())
	require.Zero(t, s.Volumes()[1].Quarantined)
	for id := range 6 {
		require.NoError(t, s.Verify(ctx, dfs.BlockID(id+1)))
	}
}

func TestInvalidReplicaMovesAreRefused(t *testing.T) {
	f := vfs.NewMem()
	s := openTieredStore(t, f)
	ctx := context.Background()
	was := writeBlockToDiskTier(t, s, 1, 7, patternBytes(900))
	older := was.Block
	older.GenStamp--
	for name, c := range map[string]struct {
		o    MoveOptions
		kind dfs.Kind
	}{
		"unknown":       {optionsForMoveToArchive(testBlock(9, 1)), dfs.ReplicaNotFound},
		"other stamp":   {optionsForMoveToArchive(older), dfs.IllegalState},
		"same medium":   {MoveOptions{Block: was.Block, Type: dfs.StorageDisk}, dfs.AlreadyExists},
		"same volume":   {MoveOptions{Block: was.Block, Type: dfs.StorageDisk, Storage: was.Storage}, dfs.AlreadyExists},
		"no other disk": {MoveOptions{Block: was.Block, Type: dfs.StorageDisk, Storage: "DS-gone"}, dfs.NoSpace},
		"no such disk":  {MoveOptions{Block: was.Block, Type: dfs.StorageSSD}, dfs.NoSpace},
	} {
		_, _, err := s.Move(ctx, c.o)
		require.Equal(t, c.kind, dfs.ErrorKind(err), "%s: %v", name, err)
	}
	w, err := s.Create(CreateOptions{Block: testBlock(2, 7), Type: dfs.StorageDisk})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, patternBytes(100), 0, 100))
	_, _, err = s.Move(ctx, optionsForMoveToArchive(testBlock(2, 7)))
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err), "%v", err)
	require.NoError(t, w.Close())

	corruptReplicaData(t, f, s, 1, 600)
	_, _, err = s.Move(ctx, optionsForMoveToArchive(was.Block))
	require.Equal(t, dfs.Corrupt, dfs.ErrorKind(err), "damage does not spread: %v", err)
	x, ok := s.findReplica(1)
	require.True(t, ok)
	require.Equal(t, was.Storage, x.Storage)
	left, err := f.ReadDir(s.volumes()[1].tmp)
	require.NoError(t, err)
	require.Empty(t, left)
}

// If a client modifies a replica while it is being moved to another volume, the modification is
// kept and the move is abandoned.
func TestMoveAbortsIfReplicaChanges(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, s *Store, b dfs.Block){
		"append": func(t *testing.T, s *Store, b dfs.Block) {
			w, err := s.Append(b, b.GenStamp, b.Length)
			require.NoError(t, err)
			require.NoError(t, writePackets(w, patternBytes(int(b.Length)+300), int(b.Length), 2048))
			_, err = w.Finalize()
			require.NoError(t, err)
			require.NoError(t, w.Close())
		},
		"truncate": func(t *testing.T, s *Store, b dfs.Block) {
			_, err := s.InitRecovery(b, b.GenStamp+1)
			require.NoError(t, err)
			_, err = s.UpdateReplica(b, b.GenStamp+1, b.Length-10)
			require.NoError(t, err)
		},
		"remove": func(t *testing.T, s *Store, b dfs.Block) { require.NoError(t, s.Invalidate(b).Err) },
	} {
		t.Run(name, func(t *testing.T) {
			s := openTieredStore(t, vfs.NewMem())
			was := writeBlockToDiskTier(t, s, 1, 7, patternBytes(2000))
			o := optionsForMoveToArchive(was.Block)
			o.Throttle = func(context.Context, int) error {
				change(t, s, was.Block)
				return nil
			}
			_, _, err := s.Move(context.Background(), o)
			require.Error(t, err)
			x, ok := s.findReplica(1)
			require.Equal(t, name != "remove", ok)
			if ok {
				require.Equal(t, was.Storage, x.Storage)
				require.NotEqual(t, was.Block.Length, x.Block.Length)
				require.NoError(t, s.Verify(context.Background(), 1))
			}
			require.Zero(t, s.volumes()[1].used.Load())
			require.Zero(t, s.volumes()[1].reservedForWrites.Load())
		})
	}
}

// If a disk error hits any step of moving a replica between volumes, the store still has one
// healthy replica of the block.
func TestMoveSurvivesDiskErrors(t *testing.T) {
	for k := 0; ; k++ {
		f := faultfs.New(vfs.NewMem())
		s := openTieredStore(t, f)
		was := writeBlockToDiskTier(t, s, 1, 7, patternBytes(2000))
		f.SetHook(faultfs.FailAt(f.OpCount()+k, false))
		_, _, err := s.Move(context.Background(), optionsForMoveToArchive(was.Block))
		f.SetHook(nil)
		x, ok := s.findReplica(1)
		require.True(t, ok, "call %d: %v", k, err)
		require.Equal(t, was.Block, x.Block)
		require.NoError(t, s.Verify(context.Background(), 1), "call %d: %v", k, err)
		require.Len(t, append(s.Replicas(s.volumes()[0].storage), s.Replicas(s.volumes()[1].storage)...), 1)
		if err == nil && x.Storage == s.volumes()[1].storage && f.OpCount() > 0 && k > 10 {
			break
		}
		require.Less(t, k, 100)
	}
}

func TestCrashDuringReplicaMove(t *testing.T) {
	runCrashTest(t, []string{"/v", "/a"}, func(o *crashOracle, s *Store) error {
		if err := errors.Join(s.volumes()[0].failureCause(), s.volumes()[1].failureCause()); err != nil {
			return err // power failed during startup
		}
		for id := uint64(1); id <= 2; id++ {
			x, ok := s.findReplica(dfs.BlockID(id))
			if !ok {
				return fmt.Errorf("block %d is gone", id)
			}
			other := s.volumes()[0].storage
			if x.Storage == other {
				other = s.volumes()[1].storage
			}
			o.phase = "move"
			_, _, err := s.Move(context.Background(), MoveOptions{Block: x.Block, Type: dfs.StorageDisk, Storage: other})
			if err := errors.Join(err, s.volumes()[0].failureCause(), s.volumes()[1].failureCause()); err != nil {
				return err // a power failure may show only as a failed volume
			}
			if y, ok := s.findReplica(dfs.BlockID(id)); !ok || y.Storage != other {
				return errors.New("not moved")
			}
		}
		// Append to the moved replica without changing its generation stamp. If a crash could bring
		// back the old copy on the source volume, this appended data might be lost.
		x, _ := s.findReplica(2)
		p := o.getOrCreateBlockExpectation(2)
		o.phase = "append"
		p.finalized, p.sent = false, x.Block.Length+500
		w, err := s.Append(x.Block, x.Block.GenStamp, x.Block.Length)
		if err != nil {
			return err
		}
		defer w.Close()
		if err := o.writeReplicaToLength(w, x.Block.Length+500); err != nil {
			return err
		}
		if err := o.syncReplica(w); err != nil {
			return err
		}
		return o.finalizeReplica(w)
	})
}

func TestMoveKeepsOriginalIfTargetVolumeFails(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.SyncDir} {
		faults := faultfs.New(vfs.NewMem())
		s := openTieredStore(t, faults)
		was := writeBlockToDiskTier(t, s, 1, 7, sourceData[:700])
		faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == kind && (kind == faultfs.SyncDir || op.Off == metaHeaderSize) {
				s.failVolume(s.volumes()[1], syscall.EIO)
			}
			return faultfs.Fault{}
		})
		_, _, err := s.Move(t.Context(), optionsForMoveToArchive(was.Block))
		require.ErrorIs(t, err, syscall.EIO)
		require.Equal(t, []Replica{was}, s.Replicas(was.Storage))
		require.NoError(t, s.Verify(t.Context(), 1))

		// The failed volume may have been closed before the copy could be removed from it.
		faults.SetHook(nil)
		require.NoError(t, s.AddVolume(s.volumes()[1].config))
		count := 0
		for _, v := range s.configuredVolumes() {
			count += len(s.Replicas(v.storage))
		}
		require.Equal(t, 1, count)
		require.NoError(t, s.Verify(t.Context(), 1))
	}
}
