package journal

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// newSlowDisk returns a file system on which each sync takes syncLatency of virtual time.
func newSlowDisk(syncLatency time.Duration) vfs.FS {
	fs := faultfs.New(vfs.NewMem())
	fs.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Sync {
			time.Sleep(syncLatency)
		}
		return faultfs.Fault{}
	})
	return fs
}

// On a slow disk, goroutines that propose in a loop all share each sync, instead of splitting into
// two groups that take turns. A lone proposer is not delayed.
func TestProposersShareSyncsOnSlowDisk(t *testing.T) {
	const sync1, rounds = 4 * time.Millisecond, 50
	for _, callers := range []int{1, 8} {
		synctest.Test(t, func(t *testing.T) {
			fs := newSlowDisk(sync1)
			require.NoError(t, Format(fs, []string{"nn"}, cluster, false))
			j, err := Open(background, Options{FS: fs, Dirs: []string{"nn"}, Machine: newListMachine(),
				NoFinalCheckpoint: true, FillChunk: -1, SyncMarkerDelay: -1, CheckpointInterval: -1})
			require.NoError(t, err)
			begun := time.Now()
			var group sync.WaitGroup
			for c := range callers {
				group.Go(func() {
					for i := range rounds {
						if c%2 == 1 && i == 0 {
							time.Sleep(sync1 / 2) // half of the callers start during the other half's sync
						}
						time.Sleep(sync1 / 8) // simulates the caller's work between two proposals
						if _, _, err := j.Propose(background, encodeNumberRecord(uint64(c*rounds+i))); err != nil {
							t.Error(err)
						}
					}
				})
			}
			group.Wait()
			took := time.Since(begun)
			batches := j.Stats().Batches
			require.NoError(t, j.Close())
			require.LessOrEqual(t, batches, uint64(rounds+5), "%d callers", callers)
			require.Less(t, took, rounds*(sync1+sync1/8)+5*sync1, "%d callers", callers)
		})
	}
}

// All goroutines that are ready to propose share one batch, even if syncs take no time. Otherwise
// one proposer and the committer goroutine could keep waking each other and starve the rest.
func TestRunnableProposersShareOneBatch(t *testing.T) {
	const callers, rounds = 64, 100
	// With several threads, the kernel could stall all proposers but one, which would commit alone.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	fs := vfs.NewMem()
	require.NoError(t, Format(fs, []string{"nn"}, cluster, false))
	j, err := Open(background, Options{FS: fs, Dirs: []string{"nn"}, Machine: newListMachine(), NoFinalCheckpoint: true, CheckpointInterval: -1})
	require.NoError(t, err)
	var group sync.WaitGroup
	start := make(chan struct{})
	for c := range callers {
		group.Go(func() {
			<-start
			for i := range rounds {
				if _, _, err := j.Propose(background, encodeNumberRecord(uint64(c*rounds+i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	close(start)
	group.Wait()
	batches := j.Stats().Batches
	require.NoError(t, j.Close())
	t.Log(callers*rounds/batches, "in a batch")
	require.Less(t, batches, uint64(callers*rounds/6))
}

func TestStalledCommitDoesNotDelayTheNextBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &ReplicatedLog{proposals: newProposalQueue(), pacer: newBatchPacer()}
		r.opt.MaxBatch = 10
		require.NoError(t, r.Post([]byte("stalls")))
		r.NextBatch()
		require.NoError(t, r.Post([]byte("waits")))
		time.Sleep(time.Minute)
		begun := time.Now()
		r.NextBatch()
		require.Less(t, time.Since(begun), time.Second)
	})
}

func TestQueuedProposalsCanBeFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &ReplicatedLog{proposals: newProposalQueue()}
		var err error
		go func() { _, _, err = r.Propose(t.Context(), []byte("of an old term")) }()
		synctest.Wait()
		r.FailQueuedProposals(errClosed)
		synctest.Wait()
		require.ErrorIs(t, err, errClosed)
		require.Zero(t, r.proposals.size())
	})
}
