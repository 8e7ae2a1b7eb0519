package blockstore

import (
	"fmt"
	"maps"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// recoveries are the ways to recover block 1 with generation stamp 2 and the given length.
var recoveries = map[string]func(s *Store, length int64) error{
	"block": func(s *Store, length int64) error { return recoverReplicaToLength(s, 2, length) },
	"streaming": func(s *Store, length int64) error {
		_, err := s.RecoverWriter(testBlock(1, 1), 2, length, 1000)
		return err
	},
	"append": func(s *Store, length int64) error {
		_, err := s.RecoverAppend(testBlock(1, 1), 2, length)
		return err
	},
	"close": func(s *Store, length int64) error {
		_, err := s.RecoverClose(testBlock(1, 1), 2, length)
		return err
	},
}

// openStoreWithRBW returns a store in which block 1 has 1000 bytes. The first 700 are synced and
// acknowledged.
func openStoreWithRBW(t *testing.T, disk vfs.FS) (*Store, *Writer) {
	s := openTestStore(t, testConfig(disk, "/v"))
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, sourceData[:700], 0, 512))
	require.NoError(t, w.Sync())
	w.SetAcked(700)
	require.NoError(t, writePackets(w, sourceData[:1000], 700, 512))
	return s, w
}

func TestRecoveryGivesCorruptChunkNoNewChecksum(t *testing.T) {
	for name, recoverTo := range recoveries {
		for _, synced := range []bool{false, true} {
			disk := vfs.NewMem()
			s, w := openStoreWithRBW(t, disk)
			if synced {
				require.NoError(t, w.Sync())
			}
			corruptByte(t, disk, w.r.dataPath(), 600)
			require.Equal(t, dfs.Corrupt, dfs.ErrorKind(recoverTo(s, 700)), name)
			r, _ := s.findReplica(1)
			require.True(t, r.Corrupt, name)
		}
	}
}

func TestRecoveryFencesOldWriterAndIsDurable(t *testing.T) {
	for name, recoverTo := range recoveries {
		disk := vfs.NewMem()
		s, w := openStoreWithRBW(t, disk)
		require.NoError(t, recoverTo(s, 700), name)
		require.Error(t, writePackets(w, sourceData[:1000], 700, 512), name)
		_, err := w.Finalize()
		require.Error(t, err, name)

		s = openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v"))
		r, _ := s.findReplica(1)
		require.Equal(t, dfs.Block{ID: 1, GenStamp: 2, Length: 700}, r.Block, name)
		require.Equal(t, name == "block" || name == "close", r.State == dfs.ReplicaFinalized, name)
	}
}

func TestDelayedRecoveryIsRefused(t *testing.T) {
	for name, recoverTo := range recoveries {
		s, _ := openStoreWithRBW(t, vfs.NewMem())
		r, err := s.InitRecovery(testBlock(1, 1), 3)
		require.NoError(t, err)
		require.Equal(t, dfs.RecoveryInProgress, dfs.ErrorKind(recoverTo(s, 700)), name)
		_, err = s.UpdateReplica(r.Block, 3, 700)
		require.NoError(t, err)
		require.Error(t, recoverTo(s, 700), name)
	}
}

func TestPipelineRecoveryDropsNoAckedByte(t *testing.T) {
	s, _ := openStoreWithRBW(t, vfs.NewMem())
	for _, name := range []string{"append", "close"} {
		require.Equal(t, dfs.IllegalState, dfs.ErrorKind(recoveries[name](s, 699)), name)
	}
}

func TestBlockRecoveryFreezesReplica(t *testing.T) {
	s, w := openStoreWithRBW(t, vfs.NewMem())
	_, err := s.InitRecovery(testBlock(1, 2), 3)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err), "the replica is stale")
	b := dfs.Block{ID: 1, GenStamp: 1, Length: 1000}
	for _, recoveryID := range []dfs.GenStamp{2, 3} {
		r, err := s.InitRecovery(b, recoveryID)
		require.NoError(t, err)
		require.Equal(t, []any{b, dfs.ReplicaRBW}, []any{r.Block, r.State})
		require.EqualValues(t, 700, r.Visible)
		require.Error(t, writePackets(w, sourceData[:1024], 1000, 512))
		require.Error(t, w.Sync())
		w.SetAcked(1000)
	}
	update := func(b dfs.Block, recoveryID dfs.GenStamp, length int64) error {
		_, err := s.UpdateReplica(b, recoveryID, length)
		return err
	}
	require.Error(t, update(b, 4, 800), "that recovery has not begun")
	require.Error(t, update(b, 3, -1))
	require.Error(t, update(dfs.Block{ID: 1, GenStamp: 1, Length: 900}, 3, 800))
	require.NoError(t, update(b, 3, 800))
	require.Error(t, update(b, 2, 800))
	require.Error(t, update(b, 4, 800))
	require.Error(t, update(b, 3, 700))
}

func TestRefusedTakeoverLeavesWriterRunning(t *testing.T) {
	s, w := openStoreWithRBW(t, vfs.NewMem())
	_, err := s.Append(testBlock(1, 1), 2, 1000)
	require.Error(t, err)
	require.Error(t, recoveries["streaming"](s, 701))
	require.Error(t, recoveries["append"](s, 1001))
	require.Error(t, recoveries["close"](s, 1001))
	require.Error(t, writePackets(w, sourceData[:1100], 1024, 512), "it would leave a hole")
	require.NoError(t, w.Sync())

	s = openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	w, err = s.Create(CreateOptions{Block: testBlock(1, 1), Temporary: true})
	require.NoError(t, err)
	for name, recoverTo := range recoveries {
		require.Error(t, recoverTo(s, 0), name)
	}
	require.NoError(t, w.Sync())
}

// failOnce fails the mutation that follows the given number of others. It returns whether it has.
func failOnce(faults *faultfs.FS, step int64) (hasFailed func() bool) {
	var count atomic.Int64
	faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
		if op.IsMutation() && op.Kind != faultfs.Remove && count.Add(1) == step+1 {
			fault.Err, fault.DropData = syscall.EIO, true
		}
		return fault
	})
	return func() bool { return count.Load() > step }
}

func TestRecoveryReportsEachDiskErrorAndCanBeRepeated(t *testing.T) {
	for name, recoverTo := range recoveries {
		for _, length := range []int64{700, 1000} {
			for step, failed := int64(0), true; failed; step++ {
				at := fmt.Sprintf("%s recovery to %d bytes, step %d", name, length, step)
				disk := vfs.NewMem()
				faults := faultfs.New(disk)
				s, w := openStoreWithRBW(t, faults)
				if length == 1000 {
					_, err := w.Finalize()
					require.NoError(t, err)
				}
				hasFailed := failOnce(faults, step)
				err := recoverTo(s, length)
				failed = hasFailed()
				require.Equal(t, failed, err != nil, at)
				faults.SetHook(nil)
				b := testBlock(1, 2)
				if failed {
					b.GenStamp++
					require.NoError(t, recoverReplicaToLength(s, b.GenStamp, length), at)
				}
				s = openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v"))
				got, err := readRange(s, b, 0, length)
				require.NoError(t, err, at)
				require.Equal(t, sourceData[:length], got, at)
			}
		}
	}
}

func TestRecoverySyncsWhatTheWriterDidNot(t *testing.T) {
	for _, name := range []string{"block", "close"} {
		for _, restart := range []bool{false, true} {
			disk := vfs.NewMem()
			s := openTestStore(t, testConfig(disk, "/v"))
			w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
			require.NoError(t, err)
			require.NoError(t, writePackets(w, sourceData[:1000], 0, 512))
			require.NoError(t, w.Close())
			if restart {
				require.NoError(t, s.Close())
				s = openTestStore(t, testConfig(disk, "/v"))
			}
			require.NoError(t, recoveries[name](s, 1000))
			s = openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/v"))
			_, err = readRange(s, testBlock(1, 2), 0, 1000)
			require.NoError(t, err, name)
		}
	}
}

// A DataNode that waits for a dead client's next packet must be woken.
func TestTakeoverSignalsOldWriter(t *testing.T) {
	takeovers := maps.Clone(recoveries)
	takeovers["deletion"] = func(s *Store, _ int64) error { return s.Invalidate(testBlock(1, 1)).Err }
	for name, takeOver := range takeovers {
		s, w := openStoreWithRBW(t, vfs.NewMem())
		require.NoError(t, takeOver(s, 700))
		select {
		case <-w.Stopped():
		default:
			t.Errorf("%s has not stopped the writer", name)
		}
	}
}

func TestClosingOldWriterDoesNotDisturbItsSuccessor(t *testing.T) {
	s, old := openStoreWithRBW(t, vfs.NewMem())
	for genStamp := range dfs.GenStamp(2) { // the second recovery reopens a finalized replica
		b := dfs.Block{ID: 1, GenStamp: 1 + genStamp, Length: 1 << 20}
		w, err := s.RecoverWriter(b, b.GenStamp+1, 700, 1000)
		require.NoError(t, err)
		require.NoError(t, old.Close())
		require.NoError(t, writePackets(w, sourceData[:1000], 700, 512))
		_, err = w.Finalize()
		require.NoError(t, err)
		old = w
	}
	require.NoError(t, s.Verify(t.Context(), 1))
}
