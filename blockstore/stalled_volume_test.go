package blockstore

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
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

func stallTestConfig(f vfs.FS) Config {
	c := testConfig(f, "/d1", "/d2")
	for i := range c.Volumes {
		c.Volumes[i].StallTimeout = vfs.DefaultStallTimeout
	}
	return c
}

// stallDir blocks all operations in a directory until resume is called.
func stallDir(faults *faultfs.FS, dir string) (resume func()) {
	gate := make(chan struct{})
	faults.SetHook(func(op faultfs.Op) faultfs.Fault {
		if faultfs.MatchOpsUnderDir(dir)(op) {
			return faultfs.Fault{Stall: gate}
		}
		return faultfs.Fault{}
	})
	return func() {
		close(gate)
		synctest.Wait()
	}
}

func TestReplicaOfFailedVolumeDoesNotCountAsAbsent(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/d1"))
	r := writeReplica(t, s, 1, 1, patternBytes(3000))
	s.failVolume(s.volumes()[0], syscall.EIO)
	_, err := s.InitRecovery(r.Block, 2)
	require.ErrorIs(t, err, syscall.EIO)
	_, err = s.InitRecovery(testBlock(2, 1), 2)
	require.True(t, dfs.Is(err, dfs.ReplicaNotFound), "%v", err)
}

func TestReplicaDoesNotCountAsAbsentWhileItsVolumeFailsOrReturns(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/d1"))
	b := writeReplica(t, s, 1, 1, nil).Block
	for _, change := range []func(){
		func() { s.failVolume(s.volumes()[0], syscall.EIO) },
		func() { require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/d1"})) },
	} {
		_, err := s.awaitReplica(b.ID, func() (Replica, error) {
			change()
			return Replica{}, replicaNotFoundError(b)
		})
		require.ErrorIs(t, err, syscall.EIO)
	}
}

func TestStalledVolumeIsBypassedAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		c := stallTestConfig(faults)
		c.FailedVolumesTolerated = 0
		s := openTestStore(t, c)
		stalled, data := s.Volumes()[0].Storage, patternBytes(3000)
		w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Storage: stalled})
		require.NoError(t, err)
		require.NoError(t, writePackets(w, data, 0, 2048))
		require.NoError(t, w.Sync())

		resume := stallDir(faults, "/d1")
		require.NoError(t, s.SetWatermark(Watermark{Epoch: 7}))
		time.Sleep(vfs.DefaultStallTimeout / 4)
		require.NoError(t, s.Volumes()[0].Err, "neither call has waited for the timeout")
		require.NotEqual(t, stalled, writeReplica(t, s, 2, 1, data).Storage)

		_, err = s.InitRecovery(testBlock(1, 1), 2)
		require.NoError(t, err, "it needs no I/O")
		_, err = s.UpdateReplica(dfs.Block{ID: 1, GenStamp: 1, Length: 3000}, 2, 3000)
		require.ErrorIs(t, err, vfs.ErrStalled)
		synctest.Wait()
		require.True(t, s.Volumes()[0].Stalled)
		require.Empty(t, s.Replicas(stalled))
		require.NoError(t, s.CheckUsable())
		_, err = s.InitRecovery(testBlock(1, 1), 3)
		require.ErrorIs(t, err, vfs.ErrStalled, "the replica must not count as absent")
		_, err = s.InitRecovery(testBlock(9, 1), 3)
		require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
		require.Empty(t, s.ResponsiveStalledVolumes())
		require.ErrorIs(t, s.AddVolume(c.Volumes[0]), vfs.ErrStalled, "a late write could still arrive")

		resume()
		c.Volumes[0].MustExist = true
		require.Equal(t, c.Volumes[:1], s.ResponsiveStalledVolumes())
		require.NoError(t, faults.Rename("/d1", "/unmounted"))
		require.ErrorIs(t, s.AddVolume(c.Volumes[0]), fs.ErrNotExist, "its mount point must not be formatted")
		require.NoError(t, faults.Rename("/unmounted", "/d1"))
		require.NoError(t, s.AddVolume(c.Volumes[0]))
		r, err := s.InitRecovery(testBlock(1, 1), 3)
		require.NoError(t, err)
		r, err = s.UpdateReplica(r.Block, 3, 3000)
		require.NoError(t, err)
		got, err := readRange(s, r.Block, 0, 3000)
		require.NoError(t, err)
		require.Equal(t, data, got)
	})
}

func TestCreateOnHealthyVolumeDoesNotWaitForAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, stallTestConfig(faults))
		healthy := s.Volumes()[1].Storage
		defer stallDir(faults, "/d1")()
		start := time.Now()
		w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Storage: healthy})
		require.NoError(t, err)
		require.Zero(t, time.Since(start))
		require.NoError(t, w.Close())
	})
}

func TestStoreOpensWithoutStalledVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		c := stallTestConfig(faults)
		require.NoError(t, openTestStore(t, c).Close())
		resume := stallDir(faults, "/d1")
		s := openTestStore(t, c)
		require.True(t, s.Volumes()[0].Stalled)
		resume()
		require.NoError(t, s.AddVolume(c.Volumes[0]))
	})
}

func TestOpenWaitsForAVolumeThatItNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		c := stallTestConfig(faults)
		c.FailedVolumesTolerated = 0
		time.AfterFunc(time.Hour, stallDir(faults, "/d1"))
		require.NoError(t, openTestStore(t, c).Volumes()[0].Err)
		time.Sleep(time.Second)
	})
}

// countingArray counts the verifications of an array's files.
type countingArray struct {
	*array.Array
	verified int
}

func (a *countingArray) VerifyFile(ctx context.Context, name string, wait func(context.Context, int) error) error {
	a.verified++
	return a.Array.VerifyFile(ctx, name, wait)
}

func TestScrubVerifiesTheParityOfAWatchedArray(t *testing.T) {
	inner, err := array.Open(threeDiskRAID5Config(vfs.NewMem()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, inner.Close()) })
	a := &countingArray{Array: inner}
	c := testConfig(a, "/")
	c.Volumes[0].StallTimeout = time.Hour
	s := openTestStore(t, c)
	writeReplica(t, s, 1, 1, patternBytes(100))
	_, err = s.Scrub(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, 2, a.verified)
}

func TestBlockReportShowsNewGenStampOnlyOnceItIsDurable(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/a"))
	old := writeBlockToDiskTier(t, s, 1, 10, make([]byte, 100)).Block
	var duringSync Replica
	faults.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.SyncDir {
			duringSync, _ = s.findReportedReplica(old.ID)
		}
		return faultfs.Fault{}
	})
	_, err := s.RecoverClose(old, old.GenStamp+1, old.Length)
	require.NoError(t, err)
	require.Equal(t, old, duringSync.Block)
	after, _ := s.findReportedReplica(old.ID)
	require.Equal(t, old.GenStamp+1, after.Block.GenStamp)
}

func TestStalledVolumeKeepsItsReplicasUntilItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		c := stallTestConfig(faults)
		c.Volumes[0].StallTimeout = 10 * time.Minute
		s := openTestStore(t, c)
		for id, stall := range []time.Duration{9 * time.Minute, 11 * time.Minute} {
			time.Sleep(time.Minute) // until the volume is no longer suspect, and takes the replica
			b := testBlock(uint64(id+1), 1)
			w, err := s.Create(CreateOptions{Block: b, Storage: s.Volumes()[0].Storage})
			require.NoError(t, err)
			resume, written := stallDir(faults, "/d1"), make(chan error)
			go func() { written <- errors.Join(writePackets(w, patternBytes(1000), 0, 1000), w.Sync()) }()
			time.Sleep(stall)
			v := s.Volumes()[0]
			blocked := s.BlockedFor(b.ID)
			resume()
			if err := <-written; stall < c.Volumes[0].StallTimeout {
				require.NoError(t, errors.Join(err, v.Err, w.Close()))
				require.InDelta(t, stall, v.Blocked, float64(2*time.Second))
				require.InDelta(t, stall, blocked, float64(2*time.Second))
				require.Zero(t, s.Volumes()[0].Blocked)
			} else {
				require.ErrorIs(t, v.Err, vfs.ErrStalled)
			}
		}
	})
}

func TestShortStallTimeoutNeedsAnotherVolume(t *testing.T) {
	for _, volumes := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			faults := faultfs.New(vfs.NewMem())
			c := stallTestConfig(faults)
			c.Volumes, c.FailedVolumesTolerated = c.Volumes[:volumes], -1
			c.Volumes[0].StallTimeout = 10 * time.Minute
			s := openTestStore(t, c)
			r, err := s.WriteReplica(CreateOptions{Block: testBlock(1, 1), Storage: s.Volumes()[0].Storage}, nil, nil)
			require.NoError(t, err)
			resume := stallDir(faults, "/d1")
			time.AfterFunc(time.Minute, resume)
			defer s.ShortenStallTimeouts()()
			require.Equal(t, volumes == 2, errors.Is(s.Invalidate(r.Block).Err, vfs.ErrStalled))
			time.Sleep(2 * time.Minute)
		})
	}
}

func TestCheckpointSyncsOpenReplicasTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(faults, "/d1"))
		s.EnableWAL(0)
		const replicas = 10
		for id := range uint64(replicas) {
			w, err := s.Create(CreateOptions{Block: testBlock(id+1, 1)})
			require.NoError(t, err)
			require.NoError(t, errors.Join(writePackets(w, patternBytes(1000), 0, 1000), w.Sync()))
		}
		gate := make(chan struct{})
		var waiting atomic.Int32
		faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind != faultfs.Sync {
				return faultfs.Fault{}
			}
			waiting.Add(1)
			return faultfs.Fault{Stall: gate}
		})
		done := make(chan error)
		go func() { done <- s.volumes()[0].wal.checkpointBlock(1) }()
		synctest.Wait()
		concurrent := waiting.Load()
		close(gate)
		require.NoError(t, <-done)
		require.EqualValues(t, replicas, concurrent)
	})
}

func TestShortStallTimeoutAppliesOnlyWhileOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		c := stallTestConfig(faults)
		c.Volumes[0].StallTimeout = 10 * time.Minute
		resume := stallDir(faults, "/d1")
		start := time.Now()
		s := openTestStore(t, c)
		require.Less(t, time.Since(start), time.Minute)
		require.NoError(t, errors.Join(s.RemoveVolume("/d1"), s.AddVolume(VolumeConfig{Dir: "/d3"})))
		resume()
		require.NoError(t, s.AddVolume(c.Volumes[0]))

		r, err := s.WriteReplica(CreateOptions{Block: testBlock(1, 1), Storage: s.findVolume("/d1").storage}, nil, nil)
		require.NoError(t, err)
		s.ShortenStallTimeouts()()
		resume = stallDir(faults, "/d1")
		done := make(chan error)
		go func() { done <- s.Verify(t.Context(), 1) }()
		time.Sleep(time.Minute)
		blocked := s.BlockedFor(r.Block.ID)
		resume()
		require.NoError(t, <-done)
		require.Positive(t, blocked)
		time.Sleep(time.Minute)
	})
}
