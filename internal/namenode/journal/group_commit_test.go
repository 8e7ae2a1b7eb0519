package journal

import (
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
)

func TestLoneCallerCommitsOnItsOwnGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, m := faultfs.New(newFormattedFS(t, "/a")), newListMachine()
		j := mustOpen(t, testOptions(disk, m, "/a"))
		defer j.Close()
		var callers sync.WaitGroup
		var last uint64
		propose := func(count int) {
			for range count {
				last++
				n := last
				callers.Go(func() { proposeNumberedRecords(t, j, n, n) })
				synctest.Wait()
			}
		}
		propose(minLoneBatches)

		var syncsByCaller atomic.Int32
		release := make(chan struct{})
		disk.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(string(debug.Stack()), ".Propose(") {
				syncsByCaller.Add(1)
			}
			return faultfs.Fault{Stall: release}
		})
		before := j.Stats().Batches
		propose(10)
		close(release)
		callers.Wait()
		require.EqualValues(t, 1, syncsByCaller.Load())
		require.Equal(t, before+2, j.Stats().Batches, "the later callers share one batch")
		require.Equal(t, numbersUpTo(last), m.list)
	})
}
