package journal

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// openWatchedJournal returns a journal, and a function that blocks all operations in some of its
// directories until the given channel is closed.
func openWatchedJournal(t *testing.T, mem *vfs.Mem, dirs ...string) (*Journal, func(chan struct{}, ...string)) {
	faults := faultfs.New(mem)
	opt := testOptions(nil, newListMachine(), dirs...)
	opt.StallWatcher = NewStallWatcher(faults, opt.Dirs, opt.EditsDirs, vfs.DefaultStallTimeout, slog.New(slog.DiscardHandler))
	opt.FS = opt.StallWatcher.FS()
	return mustOpen(t, opt), func(gate chan struct{}, stalled ...string) {
		faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if slices.ContainsFunc(stalled, func(dir string) bool { return faultfs.MatchOpsUnderDir(dir)(op) }) {
				return faultfs.Fault{Stall: gate}
			}
			return faultfs.Fault{}
		})
	}
}

func TestStalledDirIsDroppedAndRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := newFormattedFS(t, "/a", "/b")
		j, stall := openWatchedJournal(t, mem, "/a", "/b")
		proposeNumberedRecords(t, j, 1, 3)
		gate := make(chan struct{})
		stall(gate, "/a")
		began := time.Now()
		proposeNumberedRecords(t, j, 4, 6)
		require.Less(t, time.Since(began), 30*time.Second)
		require.Contains(t, j.Stats().Dirs[0].Err, "stalled")
		_, err := j.Checkpoint(background)
		require.NoError(t, err)

		close(gate)
		synctest.Wait()
		require.True(t, j.Stats().Dirs[0].Alive)
		proposeNumberedRecords(t, j, 7, 9)
		require.NoError(t, j.Close())
		m := newListMachine()
		require.NoError(t, mustOpen(t, testOptions(mem, m, "/a")).Close())
		require.Len(t, m.seen, 9)
	})
}

func TestTimeoutNeverDropsTheLastDir(t *testing.T) {
	for _, inTurn := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			j, stall := openWatchedJournal(t, newFormattedFS(t, "/a", "/b"), "/a", "/b")
			gate := make(chan struct{})
			if inTurn {
				stall(gate, "/a")
			} else {
				stall(gate, "/a", "/b")
			}
			time.AfterFunc(time.Hour, func() { close(gate) })
			proposeNumberedRecords(t, j, 1, 1)
			stall(gate, "/a", "/b")
			proposeNumberedRecords(t, j, 2, 2)
			synctest.Wait()
			require.Equal(t, []DirStats{{Dir: "/a", Alive: true}, {Dir: "/b", Alive: true}}, j.Stats().Dirs)
			require.NoError(t, j.Close())
		})
	}
}

// Whichever operation of the startup stalls, the journal opens with both directories.
func TestStartupWaitsForStalledDir(t *testing.T) {
	for step, reached := int32(1), true; reached; step++ {
		synctest.Test(t, func(t *testing.T) {
			faults := faultfs.New(newFormattedFS(t, "/a", "/b"))
			opt := testOptions(nil, newListMachine(), "/a", "/b")
			opt.StallWatcher = NewStallWatcher(faults, opt.Dirs, nil, vfs.DefaultStallTimeout, slog.New(slog.DiscardHandler))
			opt.FS = opt.StallWatcher.FS()
			gate := make(chan struct{})
			defer time.AfterFunc(50*time.Second, func() { close(gate) }).Stop()
			var steps atomic.Int32
			faults.SetHook(func(op faultfs.Op) faultfs.Fault {
				if faultfs.MatchOpsUnderDir("/b")(op) && steps.Add(1) >= step {
					return faultfs.Fault{Stall: gate}
				}
				return faultfs.Fault{}
			})
			j := mustOpen(t, opt)
			faults.SetHook(nil)
			reached = steps.Load() >= step
			require.Equal(t, []DirStats{{Dir: "/a", Alive: true}, {Dir: "/b", Alive: true}}, j.Stats().Dirs)
			require.NoError(t, j.Close())
		})
	}
}

// A stalled directory is bypassed only if directories in service remain for the images and the log.
func TestStalledDirIsBypassedOnlyWithASubstitute(t *testing.T) {
	for _, c := range []struct {
		dirs            []string
		failed, stalled string
		bypassed        bool
	}{
		{[]string{"/a", "/ab"}, "", "/ab", true},
		{[]string{"/a", "/b"}, "/b", "/a", false},
		{[]string{"/a", "/b", "/c"}, "/b", "/a", true},
		{[]string{"/a", "/edits"}, "", "/a", false},
		{[]string{"/a", "/edits"}, "", "/edits", false},
		{[]string{"/a", "/b", "/edits"}, "", "/a", true},
		{[]string{"/a", "/edits", "/edits2"}, "", "/edits", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk, opt := vfs.NewMem(), testOptions(nil, nil, c.dirs...)
			formatImageAndEditsDirs(t, disk, opt.Dirs, opt.EditsDirs)
			j, stall := openWatchedJournal(t, disk, c.dirs...)
			if c.failed != "" {
				j.stats.recordDirStatus(c.failed, false, vfs.ErrPowerOff)
			}
			gate := make(chan struct{})
			stall(gate, c.stalled)
			time.AfterFunc(time.Hour, func() { close(gate) })
			_, err := j.opt.FS.Stat(c.stalled + "/current")
			require.Equal(t, c.bypassed, err != nil, "%+v", c)
			<-gate
			synctest.Wait()
			require.NoError(t, j.Close())
		})
	}
}
