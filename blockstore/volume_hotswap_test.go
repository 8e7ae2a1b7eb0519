package blockstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// Removing a volume drops its replicas, and adding it back restores them. A restored replica does
// not replace one that is newer or is being written on another volume.
func TestAddAndRemoveVolume(t *testing.T) {
	m := vfs.NewMem()
	s := openTestStore(t, testConfig(m, "/a", "/b"))
	data := map[dfs.BlockID]int{}
	for id := range uint64(8) {
		data[writeReplica(t, s, id+1, 1, patternBytes(1000+int(id))).Block.ID] = 1000 + int(id)
	}
	b := s.Volumes()[1]
	there := s.Replicas(b.Storage)
	require.Len(t, there, 4)

	w, err := s.Create(CreateOptions{Block: testBlock(50, 1), Storage: b.Storage, Expected: 1000})
	require.NoError(t, err)
	require.NoError(t, s.RemoveVolume("/b"))
	require.Error(t, writePackets(w, patternBytes(1000), 0, 500), "its writer is stopped")
	_ = w.Close()
	require.Len(t, s.Volumes(), 1)
	require.Empty(t, s.Replicas(b.Storage))
	require.NoError(t, s.CheckUsable(), "a removed volume must not count as failed")
	_, err = readRange(s, there[0].Block, 0, 10)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err), "%v", err)
	require.ErrorContains(t, s.RemoveVolume("/b"), "/b is not in service")
	require.ErrorContains(t, s.RemoveVolume("/a"), "/a is the last volume")

	// While the volume is removed, one of its blocks is re-replicated with a newer generation
	// stamp, and a new replica of another is being written.
	newer := writeReplica(t, s, uint64(there[0].Block.ID), 2, patternBytes(77))
	data[newer.Block.ID] = 77
	open50, err := s.Create(CreateOptions{Block: testBlock(uint64(there[1].Block.ID), 1), Temporary: true, Expected: 9})
	require.NoError(t, err)

	require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/b"}))
	require.Equal(t, b.Storage, s.Volumes()[1].Storage)
	require.Len(t, s.Replicas(b.Storage), 3,
		"the volume must return with its replicas, including the unfinalized one")
	require.NoError(t, open50.Close())
	delete(data, there[1].Block.ID)
	for id, n := range data {
		x, ok := s.findReplica(id)
		require.True(t, ok, "%v", id)
		got, err := readRange(s, x.Block, 0, int64(n))
		require.NoError(t, err)
		require.Equal(t, patternBytes(n), got)
	}
	require.ErrorContains(t, s.AddVolume(VolumeConfig{Dir: "/b"}), "/b is in service")

	require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/c"}), "an empty volume must be accepted")
	c := s.Volumes()[2]
	w, err = s.Create(CreateOptions{Block: testBlock(60, 1), Storage: c.Storage, Expected: 10})
	require.NoError(t, err)
	require.Equal(t, c.Storage, w.Storage())
	require.NoError(t, w.Close())
	require.NoError(t, s.Close())
	require.ErrorContains(t, s.AddVolume(VolumeConfig{Dir: "/d"}), "closed")
	require.Len(t, openTestStore(t, testConfig(m, "/a", "/b", "/c")).Volumes(), 3,
		"added volumes must have the same DataNode UUID")
}

// A volume that is in use or belongs to another DataNode or cluster is rejected without side
// effects.
func TestAddVolumeRejectsForeignVolume(t *testing.T) {
	m := vfs.NewMem()
	s := openTestStore(t, testConfig(m, "/a"))
	other := openTestStore(t, testConfig(m, "/x"))
	require.ErrorIs(t, s.AddVolume(VolumeConfig{Dir: "/x"}), vfs.ErrLocked)
	require.NoError(t, other.Close())
	require.ErrorContains(t, s.AddVolume(VolumeConfig{Dir: "/x"}), "/x belongs to DataNode")
	away := testConfig(m, "/y")
	away.Cluster.ClusterID = "CID-2"
	require.NoError(t, openTestStore(t, away).Close())
	require.ErrorContains(t, s.AddVolume(VolumeConfig{Dir: "/y"}), "/y belongs to cluster CID-2")
	require.Len(t, s.Volumes(), 1)
	require.NoError(t, openTestStore(t, testConfig(m, "/x")).Close(),
		"a rejected volume must be unlocked")
	writeReplica(t, s, 1, 1, patternBytes(10))
	r, err := s.OpenReader(context.Background(), ReadOptions{Block: testBlock(1, 1), Length: 10})
	require.NoError(t, err)
	require.NoError(t, r.Close())
}

// Modification times cannot decide between two copies of a replica, because clocks jump.
func TestCorruptDuplicateWithLaterTimeLoses(t *testing.T) {
	for _, atStartup := range []bool{false, true} {
		disk := vfs.NewMem()
		s := openTestStore(t, testConfig(disk, "/a", "/b"))
		away := s.findHealthyVolumeOfReplica(writeReplica(t, s, 1, 5, sourceData[:1000]))
		require.NoError(t, s.RemoveVolume(away.name))
		writeReplica(t, s, 1, 5, sourceData[:1000])
		flipByte(t, disk, away.dataPath(1, inFinalized), 10)
		if atStartup {
			writeBlockFiles(t, away, map[string]string{"corrupt/1" + failedSuffix: ""})
			require.NoError(t, s.Close())
			s = openTestStore(t, testConfig(disk, "/a", "/b"))
		} else {
			require.NoError(t, s.AddVolume(VolumeConfig{Dir: away.name}))
		}
		require.NoError(t, s.Verify(t.Context(), 1))
	}
}

func TestBestOfTwoReplicasWinsOnEitherVolume(t *testing.T) {
	type replica struct {
		genStamp  uint64
		finalized bool
		length    int
	}
	ranked := []replica{{2, false, 10}, {1, false, 50}, {1, true, 30}, {1, false, 30}, {1, true, 20}}
	for i, a := range ranked {
		for j, b := range ranked {
			disk := vfs.NewMem()
			s := openTestStore(t, testConfig(disk, "/a", "/b"))
			require.NoError(t, s.Close())
			for dir, r := range map[string]replica{"/a": a, "/b": b} {
				s = openTestStore(t, testConfig(disk, dir))
				w, err := s.Create(CreateOptions{Block: testBlock(1, r.genStamp)})
				require.NoError(t, err)
				require.NoError(t, writePackets(w, sourceData[:r.length], 0, 512))
				if r.finalized {
					_, err = w.Finalize()
				}
				require.NoError(t, errors.Join(err, w.Close(), s.Close()))
			}
			got, _ := openTestStore(t, testConfig(disk, "/a", "/b")).findReplica(1)
			best := ranked[min(i, j)]
			require.EqualValues(t, best.length, got.Block.Length)
			require.Equal(t, best.finalized, got.State == dfs.ReplicaFinalized)
		}
	}
}

func TestWhichOfTwoEqualReplicasStays(t *testing.T) {
	for _, c := range []struct {
		corrupt string // the volume whose replica is marked as corrupt
		startup string // the volumes at startup; /new is added later if it is missing
		want    string
	}{
		{"", "/old /new", "/new"}, {"/new", "/old /new", "/old"}, {"/old", "/old /new", "/new"},
		{"", "/new /old", "/new"}, {"/new", "/new /old", "/old"}, {"/old", "/new /old", "/new"},
		{"", "/old", "/old"}, {"/new", "/old", "/old"}, {"/old", "/old", "/new"},
	} {
		disk := vfs.NewMem()
		require.NoError(t, openTestStore(t, testConfig(disk, "/old", "/new")).Close())
		for _, dir := range []string{"/old", "/new"} {
			s := openTestStore(t, testConfig(disk, dir))
			if b := writeReplica(t, s, 1, 5, sourceData[:1000]).Block; dir == c.corrupt {
				s.MarkCorrupt(b)
			}
			require.NoError(t, s.Close())
		}
		s := openTestStore(t, testConfig(disk, strings.Fields(c.startup)...))
		if c.startup == "/old" {
			require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/new"}))
		}
		require.Empty(t, s.CorruptReplicas(), "%+v", c)
		for _, v := range s.Volumes() {
			want := []int{0, 2}
			if v.Dir == c.want {
				want = []int{1, 0}
			}
			require.Equal(t, want, []int{v.Replicas, countQuarantinedFiles(s, int(s.findVolume(v.Dir).index))}, "%+v", c)
		}
	}
}

func TestAddedVolumeStopsOnlyTheWriterOfAStaleReplica(t *testing.T) {
	for meta, loser := range map[string]int{"rbw/blk_1_1.meta": 1, "rbw/blk_1_2.meta": 0} {
		s, w := openStoreWithRBW(t, vfs.NewMem())
		require.NoError(t, errors.Join(s.AddVolume(VolumeConfig{Dir: "/w"}), s.RemoveVolume("/w")))
		added := s.volumes()[1]
		writeBlockFiles(t, added, map[string]string{"rbw/blk_1": dataFileOf(1900), meta: metaFileOf(1900)})
		require.NoError(t, s.AddVolume(added.config))
		require.Contains(t, listBlockFiles(s.volumes()[loser]), "aside/blk_1_1.meta")
		x, _ := s.findReplica(1)
		require.NotEqual(t, s.volumes()[loser].storage, x.Storage)
		require.Equal(t, loser == 0, w.Sync() != nil)
	}
}

func TestVolumeTakesNoReplicasWhileItIsLoaded(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/v"))
	var createErr error
	faults.SetHook(func(op faultfs.Op) faultfs.Fault {
		if isOp(faultfs.ReadDir, "/rbw")(op) {
			_, createErr = s.Create(CreateOptions{Block: testBlock(1, 1), Type: dfs.StorageSSD})
		}
		return faultfs.Fault{}
	})
	require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/w", Type: dfs.StorageSSD}))
	require.Equal(t, dfs.NoSpace, dfs.ErrorKind(createErr))
}

func TestFailedVolumeIsLeftAloneUntilItIsAddedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		s, w := openStoreWithRBW(t, faults)
		require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/w"}))
		require.True(t, s.IsVolumeHealthy("/v"))
		require.False(t, s.IsVolumeHealthy("/unknown"))
		s.CheckVolume("/unknown")
		for _, cause := range []error{syscall.EACCES, syscall.EIO} {
			faults.SetHook(faultfs.FailOn(cause, faultfs.MatchOpsUnderDir("/v")))
			require.False(t, s.IsVolumeHealthy("/v"))
			require.NoError(t, s.volumes()[0].failureCause())
			s.CheckVolume("/v")
		}
		require.ErrorIs(t, s.volumes()[0].failureCause(), syscall.EIO)
		require.NoError(t, w.Close())
		synctest.Wait()

		faults.SetHook(nil)
		faults.ResetTrace()
		_, watermarkErr := s.Watermark()
		_, poolsErr := s.ListUnusedPools()
		_, trashErr := s.EmptyUpgradeTrash(7, 0)
		require.NoError(t, errors.Join(watermarkErr, poolsErr, trashErr, s.SetWatermark(Watermark{}), s.DeleteUnusedPool("BP-2", true)))
		require.False(t, slices.ContainsFunc(faults.Trace(), faultfs.MatchOpsUnderDir("/v")))
		require.NoError(t, openTestStore(t, testConfig(faults, "/v")).Close(), "it is unlocked")

		require.Error(t, s.checkAbsenceIsKnown(1))
		require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/v"}))
		require.NoError(t, s.checkAbsenceIsKnown(1))
		require.Len(t, s.Replicas(w.Storage()), 1)
		require.NoError(t, s.RemoveVolume("/v"))
		require.NoError(t, s.checkAbsenceIsKnown(1), "the operator has given it up")
	})
}

func TestNewReplicaAvoidsAVolumeWhoseSpaceIsUnknown(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/v", "/w"))
	faults.SetHook(faultfs.FailOn(syscall.EIO, isOp(faultfs.Usage, "/v")))
	require.Equal(t, s.volumes()[1].storage, writeReplica(t, s, 1, 1, nil).Storage)
	faults.SetHook(faultfs.FailOn(syscall.EIO, isOp(faultfs.Usage, "")))
	_, err := s.Create(CreateOptions{Block: testBlock(2, 1)})
	require.ErrorIs(t, err, syscall.EIO)
}

// The DataNode's heartbeats can report a failed disk before the store has used it again.
func TestReplicaOnDeadVolumeDoesNotBlockItsSuccessor(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTieredStore(t, faults)
	writeBlockToDiskTier(t, s, 1, 1, sourceData[:100])
	faults.SetHook(faultfs.FailOn(syscall.EIO, faultfs.MatchOpsUnderDir("/v")))
	_, err := s.WriteReplica(CreateOptions{Block: testBlock(1, 1), Type: dfs.StorageArchive}, sourceData[:100], nil)
	require.NoError(t, err)
}

func TestReplicaOnVolumeOutOfServiceIsUnknown(t *testing.T) {
	cfg := testConfig(vfs.NewMem(), "/a", "/b")
	s := openTestStore(t, cfg)
	r := writeReplica(t, s, 1, 5, patternBytes(700))
	require.Equal(t, Kept, s.Invalidate(testBlock(1, 4)).Outcome)
	v := s.findHealthyVolumeOfReplica(r)
	requireUnknown := func() {
		t.Helper()
		_, err := s.Lookup(1)
		require.ErrorIs(t, err, ErrReplicaUnknown)
		_, err = s.InitRecovery(r.Block, 6)
		require.ErrorIs(t, err, ErrReplicaUnknown)
		require.Equal(t, DeletionUnknown, s.Invalidate(r.Block).Outcome)
	}
	s.failVolume(v, syscall.EIO)
	requireUnknown()
	require.Equal(t, Deletion{Outcome: Deleted}, s.Invalidate(testBlock(2, 5)))

	require.NoError(t, s.Close())
	cfg.Volumes[v.index].Err = syscall.EIO
	s = openTestStore(t, cfg)
	requireUnknown()
	writeReplica(t, s, 1, 4, nil)
	_, err := s.LookupAsReported(r.Block)
	require.ErrorIs(t, err, ErrReplicaUnknown, "a stale replica says nothing about the current one")

	require.NoError(t, s.AddVolume(v.config))
	require.Equal(t, Deletion{Outcome: Deleted, Replica: r}, s.Invalidate(r.Block))
	_, err = s.Lookup(1)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
}
