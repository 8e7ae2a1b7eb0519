package journal

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/property"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"redoubt/internal/test/long"
)

// The journal's state matches a reference list of numbers across random rolls, checkpoints,
// restarts, power failures, directory failures and disk replacements.
func TestJournalMatchesListModel(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(t *rapid.T) {
		dirs := []string{"/a", "/b"}
		mem := vfs.NewMem()
		require.NoError(t, Format(mem, dirs, cluster, false))
		fs := faultfs.New(mem)
		var model []uint64
		var j *Journal
		var m *listMachine
		openIt := func() {
			m = newListMachine()
			opt := testOptions(fs, m, dirs...)
			opt.Retain = rapid.IntRange(1, 3).Draw(t, "retain")
			var err error
			j, err = Open(background, opt)
			require.NoError(t, err)
			require.Equal(t, model, m.list)
		}
		openIt()
		sick := ""
		t.Repeat(map[string]func(*rapid.T){
			"propose": func(t *rapid.T) {
				for range rapid.IntRange(1, 5).Draw(t, "n") {
					n := rapid.Uint64Range(0, 50).Draw(t, "number")
					_, _, err := j.Propose(background, encodeNumberRecord(n))
					if !m.seen[n] || !errors.Is(err, errDuplicate) {
						require.NoError(t, err)
						model = append(model, n)
					}
				}
			},
			"roll": func(t *rapid.T) {
				_, err := j.Roll(background)
				require.NoError(t, err)
			},
			"checkpoint": func(t *rapid.T) {
				_, err := j.Checkpoint(background)
				require.NoError(t, err)
			},
			"restart": func(t *rapid.T) {
				if sick != "" {
					return
				}
				require.NoError(t, j.Close())
				openIt()
			},
			"power cut": func(t *rapid.T) {
				if sick != "" {
					return
				}
				choices := mem.Choices(8, rapid.Uint64().Draw(t, "seed"))
				clone := mem.CrashClone(rapid.SampledFrom(choices).Draw(t, "choice"))
				_ = j.Close() // simulates a dead process; its disk is not used again
				mem = clone
				fs = faultfs.New(mem)
				openIt()
			},
			"fall sick": func(t *rapid.T) {
				if sick == "" {
					sick = rapid.SampledFrom(dirs).Draw(t, "dir")
					fs.SetHook(newIOErrorHook(matchWritesUnderDir(sick)))
				}
			},
			"heal": func(t *rapid.T) {
				if sick == "" {
					return
				}
				fs.SetHook(nil)
				sick = ""
				n := uint64(1000 + len(model)) // one more edit makes the journal notice any failed directory
				_, _, err := j.Propose(background, encodeNumberRecord(n))
				require.NoError(t, err)
				model = append(model, n)
				_, err = j.Checkpoint(background)
				require.NoError(t, err)
				for _, d := range j.Stats().Dirs {
					require.True(t, d.Alive, "%+v", d)
				}
			},
			"swap a disk": func(t *rapid.T) {
				if sick != "" {
					return
				}
				require.NoError(t, j.Close())
				dir := rapid.SampledFrom(dirs).Draw(t, "dir")
				entries, err := mem.ReadDir(dir + "/current")
				require.NoError(t, err)
				for _, e := range entries {
					require.NoError(t, mem.Remove(dir+"/current/"+e.Name))
				}
				openIt()
			},
			"": func(t *rapid.T) { require.Equal(t, model, m.list) },
		})
		_ = j.Close()
	})
}

func TestCheckpointIsTriggeredByTxnCountOrTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFormattedFS(t, "/a")
		opt := testOptions(fs, newListMachine(), "/a")
		opt.CheckpointTxns, opt.CheckpointInterval = 10, time.Hour
		j := mustOpen(t, opt)
		proposeNumberedRecords(t, j, 1, 9)
		synctest.Wait()
		require.Zero(t, j.Stats().Checkpoints)
		proposeNumberedRecords(t, j, 10, 10)
		synctest.Wait()
		require.EqualValues(t, 10, j.Stats().Checkpoint.TxID, "CheckpointTxns triggers a checkpoint")
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		require.EqualValues(t, 1, j.Stats().Checkpoints, "an unchanged state gets no periodic checkpoint")
		proposeNumberedRecords(t, j, 11, 12)
		time.Sleep(time.Hour)
		synctest.Wait()
		require.EqualValues(t, 12, j.Stats().Checkpoint.TxID, "CheckpointInterval triggers a checkpoint")
		proposeNumberedRecords(t, j, 13, 18)
		require.NoError(t, j.Close())
		opt.CheckpointTxns, opt.Machine = 5, newListMachine()
		j = mustOpen(t, opt)
		synctest.Wait()
		require.EqualValues(t, 18, j.Stats().Checkpoint.TxID, "a long log triggers a checkpoint at startup")
		require.NoError(t, j.Close())
	})
}

// An idle journal appends an empty batch to show that the previous one was synced. Corruption of
// that previous batch is then not mistaken for a torn write.
func TestIdleJournalWritesSyncMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFormattedFS(t, "/a")
		opt := testOptions(fs, newListMachine(), "/a")
		opt.SyncMarkerDelay = time.Second
		j := mustOpen(t, opt)
		proposeNumberedRecords(t, j, 1, 1)
		const segment = "/a/current/edits_inprogress_0000000000000000001"
		before := cloneDiskAfterKill(fs)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		after := cloneDiskAfterKill(fs)
		proposeNumberedRecords(t, j, 2, 3)
		require.NoError(t, j.Close())

		corruptByte(t, before, segment, 512+50)
		_, err := Open(background, testOptions(before, newListMachine(), "/a"))
		require.ErrorContains(t, err, "torn tail of 57 bytes at offset 512", "the watermark knows better")
		require.ErrorContains(t, err, "/a/current/watermark records that transaction 1 was durable")
		corruptWatermark(t, before)
		again := mustOpen(t, testOptions(before, newListMachine(), "/a"))
		require.Zero(t, again.Stats().LastTx, "alone, it is indistinguishable from a torn batch")
		require.NoError(t, again.Close())
		corruptByte(t, after, segment, 512+50)
		corruptWatermark(t, after)
		_, err = Open(background, testOptions(after, newListMachine(), "/a"))
		require.True(t, dfs.Is(err, dfs.Corrupt), "the sync marker proves that the corrupt batch was durable")
		m := newListMachine()
		again = mustOpen(t, testOptions(fs, m, "/a"))
		require.Equal(t, numbersUpTo(3), m.list)
		require.NoError(t, again.Close())
	})
}

func TestCloseLeaksNoGoroutines(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent()) // ignore goroutines that the crash tests left running
	fs := newFormattedFS(t, "/a", "/b")
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b"))
	proposeNumberedRecords(t, j, 1, 10)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	_, err = Open(background, testOptions(fs, newListMachine(), "/missing"))
	require.Error(t, err)
}

// Operations that arrive during a slow sync are committed in a single batch.
func TestProposalsAreBatchedDuringSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(newFormattedFS(t, "/a"))
		j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
		proposeNumberedRecords(t, j, 1, 1)
		stall := make(chan struct{})
		fs.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind != faultfs.Sync {
				return faultfs.Fault{}
			}
			return faultfs.Fault{Stall: stall}
		})
		results := make(chan error, 99)
		for n := uint64(2); n <= 100; n++ {
			go func() {
				_, _, err := j.Propose(background, encodeNumberRecord(n))
				results <- err
			}()
			if n == 2 {
				synctest.Wait() // wait until the committer is blocked on the disk
			}
		}
		synctest.Wait()
		require.Empty(t, results, "nothing is answered before it is durable")
		close(stall)
		for range 99 {
			require.NoError(t, <-results)
		}
		require.EqualValues(t, 3, j.Stats().Batches)
		require.Equal(t, 98, j.Stats().MaxBatch)
		require.NoError(t, j.Close())
	})
}

// When the proposal queue is full, a proposer blocks until there is space or its context is
// canceled.
func TestFullQueueBlocksProposers(t *testing.T) {
	q := newProposalQueue()
	var ps []*proposal
	for i := range maxWaiting {
		ps = append(ps, &proposal{rec: encodeNumberRecord(uint64(i))})
		require.NoError(t, q.push(background, ps[i]))
	}
	synctest.Test(t, func(t *testing.T) {
		q := newProposalQueue()
		for _, p := range ps {
			require.NoError(t, q.push(background, p))
		}
		ctx, cancel := context.WithCancel(background)
		errs := make(chan error, 2)
		go func() { errs <- q.push(ctx, &proposal{}) }()
		synctest.Wait()
		require.Empty(t, errs)
		cancel()
		require.Error(t, <-errs)
		go func() { errs <- q.push(background, &proposal{}) }()
		synctest.Wait()
		require.Empty(t, errs)
		got, _, _ := q.takeBatch(nil, 10)
		require.Len(t, got, 10)
		require.NoError(t, <-errs)
		go func() {
			for range 20 {
				if err := q.push(background, &proposal{}); err != nil {
					errs <- err
					return
				}
			}
		}()
		synctest.Wait()
		q.close(fmt.Errorf("over"))
		require.ErrorContains(t, <-errs, "over")
	})
}
