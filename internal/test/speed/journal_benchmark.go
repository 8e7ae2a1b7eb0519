package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/vfs"
)

// replayedFiles is the number of files that the replayed edit log adds to those in the fsimage.
const replayedFiles = 1_000_000

// copyImageToNewNameDir creates a name directory that holds only the generated fsimage.
func (s *scaleBenchmark) copyImageToNewNameDir(name string) error {
	return os.CopyFS(filepath.Join(s.dir, name), os.DirFS(s.nameDir()))
}

// openJournal opens the edit log in the name directory of one benchmark step.
func (s *scaleBenchmark) openJournal(ctx context.Context, name string, progress func(journal.Progress)) (*journal.Journal, stateMachine, error) {
	m := newStateMachine()
	dir := filepath.Join(s.dir, name)
	j, err := journal.Open(ctx, journal.Options{FS: vfs.OS(), Dirs: []string{dir}, Machine: m, Lock: m.lock, CheckpointTxns: -1, NoFinalCheckpoint: true, Progress: progress})
	return j, m, err
}

// measureLoadAndReplay times loading the fsimage, then appends to the edit log and times its
// replay.
func (s *scaleBenchmark) measureLoadAndReplay(ctx context.Context) error {
	if err := s.copyImageToNewNameDir("log"); err != nil {
		return err
	}
	w := startStopwatch()
	j, m, err := s.openJournal(ctx, "log", nil)
	if err != nil {
		return err
	}
	s.recordRate(loadedRate, int(m.Counts().Files+m.Counts().Directories), w)
	records, err := s.newEditGeneratorAfterImage().appendToJournal(j)
	if err := errors.Join(err, j.Close()); err != nil {
		return err
	}
	if made := int(m.Counts().Files) - s.files; made != replayedFiles {
		return fmt.Errorf("the log has made %d files and not %d", made, replayedFiles)
	}
	var replay atomic.Pointer[stopwatch]
	j, _, err = s.openJournal(ctx, "log", func(p journal.Progress) {
		if p.Image == "" && replay.Load() == nil {
			w := startStopwatch() // start timing the replay after the first batch of edits
			replay.Store(&w)
		}
	})
	if err != nil {
		return err
	}
	s.recordRate(replayedRate, records, *replay.Load())
	return j.Close()
}

// newEditGeneratorAfterImage returns a generator whose IDs follow those in the fsimage.
func (s *scaleBenchmark) newEditGeneratorAfterImage() *editGenerator {
	mk := newEditGenerator(nil)
	mk.advanceIDsPastExistingFiles(s.files)
	return mk
}

// appendToJournal writes edits to j that create replayedFiles more files, without waiting for each
// sync. It returns the number of edits.
func (g *editGenerator) appendToJournal(j *journal.Journal) (records int, err error) {
	g.apply = func(record []byte) {
		if err == nil {
			err = j.Post(slices.Clone(record))
		}
	}
	records = g.createFiles(replayedFiles)
	return records, err
}

// maxDuration tracks the longest observed duration, in nanoseconds. It is safe for concurrent use.
type maxDuration struct{ atomic.Int64 }

func (m *maxDuration) observe(d time.Duration) {
	for old := m.Load(); int64(d) > old && !m.CompareAndSwap(old, int64(d)); old = m.Load() {
	}
}

func (m *maxDuration) millis() float64 { return float64(m.Load()) / 1e6 }

// backgroundWriters creates empty files from 64 goroutines and tracks the slowest edit.
type backgroundWriters struct {
	j          *journal.Journal
	dirs       []dfs.InodeID
	next       atomic.Int64
	maxLatency maxDuration
}

func (w *backgroundWriters) proposeAndTimeEdit(ctx context.Context, o op.Op) (any, error) {
	begun := time.Now()
	result, _, err := w.j.Propose(ctx, op.Encode(nil, o))
	w.maxLatency.observe(time.Since(begun))
	return result, err
}

// maxLatencyDuring creates files in the background while the given function runs, and returns the
// slowest edit's latency in milliseconds.
func (w *backgroundWriters) maxLatencyDuring(ctx context.Context, work func() error) (float64, error) {
	w.maxLatency.Store(0)
	errs := make(chan error, 64)
	stop := make(chan struct{})
	var group sync.WaitGroup
	for range cap(errs) {
		group.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				i := w.next.Add(1)
				head := op.Head{Time: 1_795_000_000_000 + i}
				result, err := w.proposeAndTimeEdit(ctx, &op.Create{Head: head, Parent: w.dirs[int(i)%len(w.dirs)], Names: []string{fmt.Sprint("new-", i)},
					Mode: 0o644, Owner: "u", Holder: "client", Flags: dfs.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20})
				if err == nil {
					_, err = w.proposeAndTimeEdit(ctx, &op.Close{Head: head, File: result.(*op.CreateResult).Status.ID, Holder: "client"})
				}
				if err != nil {
					errs <- err
					return
				}
			}
		})
	}
	err := work()
	close(stop)
	group.Wait()
	close(errs)
	if err == nil {
		err = <-errs
	}
	return w.maxLatency.millis(), err
}

// measureCheckpoint measures the worst edit latency during each checkpoint, and during an equal
// period without one. It records the medians.
func (s *scaleBenchmark) measureCheckpoint(ctx context.Context) error {
	if err := s.copyImageToNewNameDir("checkpoint"); err != nil {
		return err
	}
	j, _, err := s.openJournal(ctx, "checkpoint", nil)
	if err != nil {
		return err
	}
	w := &backgroundWriters{j: j, dirs: s.newEditGeneratorAfterImage().dirs}
	var took, beside, alone []float64
	for range max(1, min(5, 10_000_000/s.files)) {
		var last time.Duration
		slowest, err := w.maxLatencyDuring(ctx, func() error {
			begun := time.Now()
			_, err := j.Checkpoint(ctx)
			last = time.Since(begun)
			return err
		})
		if err != nil {
			return err
		}
		took, beside = append(took, last.Seconds()), append(beside, slowest)
		if slowest, err = w.maxLatencyDuring(ctx, func() error {
			time.Sleep(last)
			return nil
		}); err != nil {
			return err
		}
		alone = append(alone, slowest)
	}
	s.record(checkpointSec, median(took))
	s.record(maxLatencyDuringCheckpoint, median(beside))
	s.record(maxLatencyWithoutCheckpoint, median(alone))
	return j.Close()
}
