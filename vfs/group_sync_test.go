package vfs_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// Four concurrent callers share two syncs, and each caller gets the error of the sync that it
// joined.
func TestCallerArrivingDuringSyncWaitsForNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f vfs.SyncGroup
		began := time.Now()
		syncs := 0
		sync1 := func() error {
			syncs++
			time.Sleep(10 * time.Second)
			if syncs == 1 {
				return errors.New("the first")
			}
			return nil
		}
		var all sync.WaitGroup
		ended := make([]time.Duration, 4)
		errs := make([]error, 4)
		for i := range ended {
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				errs[i] = f.Join().Wait(sync1)
				ended[i] = time.Since(began)
			})
		}
		all.Wait()
		require.Equal(t, []time.Duration{10 * time.Second, 20 * time.Second, 20 * time.Second, 20 * time.Second}, ended)
		require.EqualError(t, errs[0], "the first")
		require.NoError(t, errors.Join(errs[1:]...))
	})
}

// syncedFile counts its syncs, which fail with err.
type syncedFile struct {
	vfs.File
	syncs int
	err   error
}

func (f *syncedFile) Sync() error {
	f.syncs++
	return f.err
}

func TestSyncFilesSyncsEachAndReturnsFirstError(t *testing.T) {
	for count := range 50 {
		files := make([]vfs.File, count)
		for i := range files {
			files[i] = new(syncedFile)
		}
		require.NoError(t, vfs.SyncFiles(files...))
		var first error
		for i := count - 1; i >= 0; i-- {
			require.Equal(t, count-i, files[i].(*syncedFile).syncs)
			first = errors.New("sync failed")
			files[i].(*syncedFile).err = first
			require.Same(t, first, vfs.SyncFiles(files...))
		}
	}
}
