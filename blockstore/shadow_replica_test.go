package blockstore

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func createReplacementReplica(s *Store, id, genStamp uint64, replaceHealthy bool) (*Writer, error) {
	return s.Create(CreateOptions{Block: testBlock(id, genStamp), Shadow: true, Replace: replaceHealthy})
}

// corruptReplicaData flips a bit in a finalized replica's data file.
func corruptReplicaData(t *testing.T, f vfs.FS, s *Store, id dfs.BlockID, off int64) {
	file, err := f.OpenWrite(s.volumes()[0].dataPath(id, inFinalized))
	require.NoError(t, err)
	var b [1]byte
	_, err = file.ReadAt(b[:], off)
	require.NoError(t, err)
	b[0] ^= 1
	_, err = file.WriteAt(b[:], off)
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

// A replacement replica is invisible until it is finalized. It then supersedes the block's existing
// replica, if that replica may be replaced.
func TestFinalizedReplacementSupersedesOldReplica(t *testing.T) {
	f := vfs.NewMem()
	s := openTestStore(t, testConfig(f, "/v"))
	data := patternBytes(3000)
	good := writeReplica(t, s, 1, 10, data)
	writeReplica(t, s, 2, 10, data)
	writeReplica(t, s, 3, 9, data[:700])
	corruptReplicaData(t, f, s, 2, 1000)
	require.Error(t, s.Verify(context.Background(), 2))
	used := s.Volumes()[0].Used

	for _, c := range []struct {
		id              uint64
		replace         bool
		ok              bool
		reported        int // expected number of replicas in the block report before Finalize
		wantQuarantined int // expected number of quarantined files after Finalize
	}{{1, false, false, 3, 0}, {2, false, true, 3, 2}, {3, false, true, 3, 4}, {4, false, true, 3, 4}, {1, true, true, 4, 6}} {
		w, err := createReplacementReplica(s, c.id, 10, c.replace)
		require.NoError(t, err)
		require.Equal(t, dfs.BlockID(c.id), w.Block().ID)
		_, err = createReplacementReplica(s, c.id, 10, c.replace)
		require.True(t, dfs.Is(err, dfs.AlreadyExists),
			"a block can have only one shadow replica at a time")
		require.NoError(t, writePackets(w, data, 0, 2048))
		require.Len(t, s.Replicas(s.Volumes()[0].Storage), c.reported)
		x, err := w.Finalize()
		if !c.ok {
			require.True(t, dfs.Is(err, dfs.AlreadyExists))
			require.NoError(t, w.Close())
			continue
		}
		require.NoError(t, err)
		require.NoError(t, w.Close())
		want := Replica{Block: testBlock(c.id, 10), State: dfs.ReplicaFinalized, Storage: good.Storage, Visible: 3000}
		want.Block.Length = 3000
		require.Equal(t, want, x)
		got, err := readRange(s, x.Block, 0, 3000)
		require.NoError(t, err)
		require.Equal(t, data, got)
		require.NoError(t, s.Verify(context.Background(), x.Block.ID))
		require.Equal(t, c.wantQuarantined, countQuarantinedFiles(s, 0))
	}
	require.Greater(t, s.Volumes()[0].Used, used)
	require.Equal(t, 4, s.Volumes()[0].Replicas)
	require.Equal(t, 4*dataAndMetaFileSize(3000), s.volumes()[0].used.Load())
	require.Zero(t, s.volumes()[0].reservedForWrites.Load())

	w, err := createReplacementReplica(s, 5, 10, false)
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 2048))
	open5, err := s.Create(CreateOptions{Block: testBlock(5, 10)})
	require.NoError(t, err)
	_, err = w.Finalize()
	require.True(t, dfs.Is(err, dfs.AlreadyExists), "a writer has the block")
	require.NoError(t, w.Close())
	require.NoError(t, open5.Close())
	entries, err := f.ReadDir(s.volumes()[0].tmp)
	require.NoError(t, err)
	require.Empty(t, entries)
}

// A reconstructed replica is written, both for a new block and in place of an existing replica. The
// test simulates a power failure at every I/O.
func TestCrashWhileReplacingReplica(t *testing.T) {
	runCrashTest(t, []string{"/v"}, func(o *crashOracle, s *Store) error {
		for _, c := range []struct {
			id uint64
			n  int64
		}{{3, 1500}, {1, 1300}} {
			w, err := createReplacementReplica(s, c.id, 10, true)
			if err != nil {
				return err
			}
			// Until the new replica is finalized, a crash may leave the block with no replica.
			o.getOrCreateBlockExpectation(c.id).mayBeMissing = true
			if err := errors.Join(o.writeReplicaToLength(w, c.n), o.finalizeReplica(w), w.Close()); err != nil {
				return err
			}
		}
		return nil
	})
}

// If a striped write abandons an internal block, a reconstructed copy may replace the unfinalized
// replica. The files are named after the negative block ID, as in HDFS.
func TestAbandonedInternalBlockIsReplaced(t *testing.T) {
	f := vfs.NewMem()
	s := openTestStore(t, testConfig(f, "/v"))
	const group = uint64(dfs.StripedBit) + 16
	data := patternBytes(3000)
	done := writeReplica(t, s, group, 10, data)
	for i := range uint64(3) {
		w, err := s.Create(CreateOptions{Block: testBlock(group+1+i, 9+i)})
		require.NoError(t, err)
		require.NoError(t, errors.Join(writePackets(w, data[:600], 0, 2048), w.Close()))
	}
	entries, err := f.ReadDir(s.volumes()[0].pool + "/finalized/subdir0/subdir0")
	require.NoError(t, err)
	require.Equal(t, []string{"blk_-9223372036854775792", "blk_-9223372036854775792_10.meta"}, []string{entries[0].Name, entries[1].Name})

	require.NoError(t, s.Close())
	s = openTestStore(t, testConfig(f, "/v"))
	require.Len(t, s.Replicas(done.Storage), 4)
	require.Contains(t, s.Replicas(done.Storage), done)
	for i := range uint64(3) {
		w, err := createReplacementReplica(s, group+1+i, 10, false)
		require.NoError(t, err)
		require.NoError(t, writePackets(w, data, 0, 2048))
		_, err = w.Finalize()
		require.Equal(t, i == 2, dfs.Is(err, dfs.AlreadyExists),
			"only a newer unfinalized replica must refuse replacement: %v", err)
		require.NoError(t, w.Close())
	}
	got, err := readRange(s, testBlock(group+1, 10), 0, 3000)
	require.NoError(t, err)
	require.Equal(t, data, got)
	require.NoError(t, s.Invalidate(done.Block).Err)
	require.Len(t, s.Replicas(done.Storage), 3)
	for _, name := range []string{"blk_-0", "blk_-01", "blk_+1", "blk_-", "blk_", "blk_9223372036854775824"} {
		require.Zero(t, parseBlockFileName(name), name)
	}
}

func TestShadowReplicaIsNotReportedBeforeItIsDurable(t *testing.T) {
	f := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(f, "/v"))
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Shadow: true})
	require.NoError(t, err)
	var early []Replica
	f.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.SyncDir {
			early = append(early, s.Replicas(w.Storage())...)
		}
		return faultfs.Fault{}
	})
	_, err = w.Finalize()
	require.NoError(t, err)
	require.Empty(t, early)
	require.Len(t, s.Replicas(w.Storage()), 1)
}

func TestCopyReportsEachDiskError(t *testing.T) {
	for _, c := range []struct {
		shadow bool
		finish func(*Writer) (Replica, error)
	}{{true, (*Writer).Finalize}, {false, (*Writer).Finalize}, {false, (*Writer).ToRBW}} {
		for step, failed := int64(0), true; failed; step++ {
			faults := faultfs.New(vfs.NewMem())
			s := openTestStore(t, testConfig(faults, "/v"))
			w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Temporary: true, Shadow: c.shadow})
			require.NoError(t, err)
			hasFailed := failOnce(faults, step)
			writeErr := writePackets(w, sourceData[:1000], 0, 1024)
			require.Equal(t, hasFailed(), writeErr != nil)
			_, err = c.finish(w)
			failed = hasFailed()
			require.Equal(t, failed, err != nil, faults.TraceText())
		}
	}
}

func TestDelayedCopyDoesNotReplaceReplicaInUse(t *testing.T) {
	s, _ := openStoreWithRBW(t, vfs.NewMem())
	replace := func(genStamp uint64) error {
		w, err := createReplacementReplica(s, 1, genStamp, true)
		require.NoError(t, err)
		_, err = w.Finalize()
		return errors.Join(err, w.Close())
	}
	create := func(genStamp uint64, temporary bool) error {
		_, err := s.Create(CreateOptions{Block: testBlock(1, genStamp), Temporary: temporary, Replace: true})
		return err
	}
	require.Error(t, replace(2), "a replica that is being written must not be replaced")
	require.Error(t, create(2, false))
	require.Error(t, create(1, true))
	_, err := s.InitRecovery(testBlock(1, 1), 3)
	require.NoError(t, err)
	require.Error(t, replace(2), "under a newer recovery")
	require.Error(t, create(2, true))
	require.NoError(t, replace(3))
	require.Error(t, replace(2), "newer")
	require.Error(t, create(4, false))
}

// Unlike an abandoned one, a finalized internal block has the protection of any other replica.
func TestInternalBlockThatIsNotAbandonedStays(t *testing.T) {
	const id = uint64(dfs.StripedBit) + 16
	for _, finalized := range []bool{false, true} {
		s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
		old, err := s.Create(CreateOptions{Block: testBlock(id, 10), Temporary: true})
		require.NoError(t, err)
		if finalized {
			_, err = old.Finalize()
			require.NoError(t, err)
		}
		w, err := createReplacementReplica(s, id, 10, false)
		require.NoError(t, err)
		_, err = w.Finalize()
		require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(err))
	}
}
