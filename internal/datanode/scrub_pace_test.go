package datanode

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// newPacedScrub returns a volume with 100 replicas, for which the default rate is far too low.
func newPacedScrub(t *testing.T, disk vfs.FS, period time.Duration) *volumeScannerFixture {
	f := newScannerFixtureWithVolumes(t, period, blockstore.VolumeConfig{Dir: "/d", FS: disk})
	f.rate, f.isRateSet = 1, false
	f.writeReplicas(100)
	return f
}

func openScrubTestArray(t *testing.T) vfs.FS {
	members := []array.Member{{Dir: "/m0"}, {Dir: "/m1"}, {Dir: "/m2"}, {Dir: "/m3"}}
	a, err := array.Open(array.Config{FS: vfs.NewMem(), Unit: 512, Members: members})
	require.NoError(t, err)
	t.Cleanup(func() { a.Close() })
	return a
}

// newSlowScrub is like newPacedScrub, but opening a replica takes 100 ms.
func newSlowScrub(t *testing.T, period time.Duration) *volumeScannerFixture {
	disk := faultfs.New(vfs.NewMem())
	f := newPacedScrub(t, disk, period)
	disk.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
		if op.Kind == faultfs.Open && strings.HasSuffix(op.Name, ".meta") {
			<-time.After(100 * time.Millisecond)
		}
		return none
	})
	return f
}

// startClient reads a replica four times a second until the test ends.
func (f *volumeScannerFixture) startClient() {
	id := f.store.Scrubber(f.store.Volumes()[0].Storage).ReplicasCreatedAfter(0)[0]
	read := func() {
		r, err := f.store.OpenReader(context.Background(), blockstore.ReadOptions{Block: dfs.Block{ID: id}, Length: 512})
		require.NoError(f.t, err)
		defer r.Close()
		_, err = r.Read(make([]byte, 512), nil)
		require.NoError(f.t, err)
	}
	done := make(chan struct{})
	f.t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for backoff.Sleep(f.t.Context(), 250*time.Millisecond) == nil {
			read()
		}
	}()
}

func TestScrubMeetsItsPeriodDespiteRestartsAndClients(t *testing.T) {
	for _, name := range []string{"idle disk", "busy disk", "idle array", "busy array"} {
		synctest.Test(t, func(t *testing.T) {
			var disk vfs.FS
			if strings.HasSuffix(name, "array") {
				disk = openScrubTestArray(t)
			}
			f := newPacedScrub(t, disk, 100*time.Second)
			if strings.HasPrefix(name, "busy") {
				f.startClient()
			}
			var verified int64
			for range 3 {
				verified += f.scanForDuration(30 * time.Second)
				require.Empty(t, f.overdue, name)
			}
			require.EqualValues(t, 100, verified, name)
		})
	}
}

func TestScrubSlowsDownForClients(t *testing.T) {
	for hasClient, want := range map[bool]int{false: 60, true: 40} {
		synctest.Test(t, func(t *testing.T) {
			f := newPacedScrub(t, nil, 100*time.Second)
			if hasClient {
				f.startClient()
			}
			require.InDelta(t, want, f.scanForDuration(30*time.Second), 3)
		})
	}
}

func TestScrubLeavesDiskTimeToClients(t *testing.T) {
	for _, c := range []struct {
		hasClient bool
		period    time.Duration
		want      int // of the 80 replicas that the disk can read in the time
	}{{false, time.Hour, 80}, {true, time.Hour, 8}, {true, time.Second, 40}} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowScrub(t, c.period)
			f.rate, f.isRateSet = 1<<30, true
			f.store.Scrubber(f.store.Volumes()[0].Storage).TakeClientActivity()
			if c.hasClient {
				f.startClient()
				<-time.After(time.Second)
			}
			require.InDelta(t, c.want, f.scanForDuration(8*time.Second), 2, "%+v", c)
		})
	}
}

func TestSetScrubRateAppliesToEachDiskOfArray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPacedScrub(t, openScrubTestArray(t), time.Hour)
		f.rate, f.isRateSet = scrubTestBlock, true
		var read int
		_, err := f.store.Scrub(t.Context(), func(_ context.Context, n int) error {
			read += n
			return nil
		})
		require.NoError(t, err)
		require.InDelta(t, 4*30*scrubTestBlock/(read/100), f.scanForDuration(30*time.Second), 1)
	})
}

func TestScrubCatchesUpAfterDowntimeWithoutAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPacedScrub(t, nil, 100*time.Second)
		verified := f.scanForDuration(5 * time.Second)
		<-time.After(time.Hour)
		verified += f.scanForDuration(12 * time.Second)
		require.GreaterOrEqual(t, verified, int64(100))
		require.NotContains(t, f.log.String(), "WARN")
	})
}

func TestScrubOfSlowDiskIsOverdueDespiteRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowScrub(t, 5*time.Second)
		f.scanForDuration(3 * time.Second)
		require.Empty(t, f.overdue)
		f.scanForDuration(3 * time.Second)
		require.Equal(t, []string{"/d"}, f.overdue)
	})
}
