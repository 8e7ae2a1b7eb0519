package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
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
			r, _ := s.Get(1)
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
		r, _ := s.Get(1)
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
