package workload

import (
	"context"
	"path"
	"slices"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// verifyConcurrency is the number of files that Verify checks at a time.
const verifyConcurrency = 16

// verifier holds the client and retry deadline for one call of Workload.Verify.
type verifier struct {
	w        *Workload
	client   *client.Client
	deadline time.Time // after this, a call that fails is not repeated
}

// Verify abandons open writers, recovers their leases, checks every file and returns all violations
// so far. It retries failed calls for up to Config.Timeout. Call it only after all faults and all
// calls to Do have ended.
func (w *Workload) Verify(ctx context.Context) []Violation {
	w.AbandonWriters()
	return w.runVerifier(ctx, (*verifier).verifyAll)
}

// VerifyReadable is like Verify, but only reads the files that hold acknowledged bytes. It recovers
// no leases, so it can be called while a DataNode is down.
func (w *Workload) VerifyReadable(ctx context.Context) []Violation {
	return w.runVerifier(ctx, (*verifier).readAcknowledgedFiles)
}

func (w *Workload) runVerifier(ctx context.Context,
	verify func(*verifier, context.Context)) []Violation {
	admin, err := w.acquireSession(ctx, adminClient)
	if err == nil {
		v := &verifier{w: w, client: admin.client, deadline: time.Now().Add(w.cfg.Timeout)}
		verify(v, ctx)
		admin.release()
		err = ctx.Err()
	}
	if err != nil {
		w.recordViolation(newViolation(Stuck, "/", "verification did not finish: %v", err))
	}
	return w.Violations()
}

func (v *verifier) readAcknowledgedFiles(ctx context.Context) {
	isEmpty := func(f *file) bool { return max(f.state.synced, f.state.flushed) == 0 }
	forEachParallel(slices.DeleteFunc(v.w.oracle.listFiles(), isEmpty), func(f *file) {
		v.retryUntilDeadline(ctx, Lost, f.path, func(ctx context.Context) error {
			return v.w.readAllAndCheck(ctx, v.client, f)
		})
	})
}

func (v *verifier) verifyAll(ctx context.Context) {
	// No file can be checked until a NameNode responds.
	responds := v.retryUntilDeadline(ctx, Stuck, "/", func(ctx context.Context) error {
		_, err := v.client.Stat(ctx, "/")
		return err
	})
	if !responds {
		return
	}

	// Resolve each operation with an unknown outcome: it took effect if any of its files shows the
	// new state. Checking all files afterward then verifies that it was atomic.
	uncertain := v.w.oracle.listUncertainFiles()
	forEachParallel(uncertain, func(f *file) { v.resolveUnknownOutcome(ctx, f) })
	for _, f := range uncertain {
		v.w.oracle.discardPendingChange(f)
	}

	files := v.w.oracle.listFiles()
	forEachParallel(files, func(f *file) { v.verifyFile(ctx, f) })
	forEachParallel(v.w.contests, func(race *contest) { v.verifyContest(ctx, race) })
	v.w.contests = nil // fully checked; a later Verify skips them
	forEachParallel(v.w.markers, func(marker string) { v.verifyMarkerDirExists(ctx, marker) })
	forEachParallel(v.w.restricted, func(dir string) { v.verifyRestrictedDir(ctx, dir) })
	for _, dir := range v.w.cfg.Dirs {
		v.verifyListing(ctx, path.Join(dir.Path, filesDir), files)
	}
}

// forEachParallel calls fn for every item, several at a time.
func forEachParallel[T any](items []T, fn func(T)) {
	slots := make(chan struct{}, verifyConcurrency)
	var running sync.WaitGroup
	for _, item := range items {
		slots <- struct{}{}
		running.Go(func() {
			fn(item)
			<-slots
		})
	}
	running.Wait()
}

// retryUntilDeadline calls try until it succeeds, and reports whether it did. If try still fails at
// the deadline, that is a violation of the given class.
func (v *verifier) retryUntilDeadline(ctx context.Context, class Class, path string,
	try func(context.Context) error) bool {
	for {
		isLastTry := !time.Now().Before(v.deadline)
		tryCtx, cancel := context.WithTimeout(ctx, v.w.cfg.Timeout)
		err := try(tryCtx)
		cancel()

		switch {
		case err == nil:
			return true
		case isLastTry && ctx.Err() == nil:
			v.w.recordViolation(newViolation(class, path, "after the faults: %v", err))
			return false
		case backoff.Sleep(ctx, maxPollDelay) != nil:
			return false
		}
	}
}

// recoverLease closes the file at path, if there is one, and reports whether it succeeded.
func (v *verifier) recoverLease(ctx context.Context, path string) bool {
	return v.retryUntilDeadline(ctx, Stuck, path, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, v.w.cfg.RecoveryTimeout)
		defer cancel()
		if err := awaitClosed(ctx, path, v.client.RecoverLease); !dfs.Is(err, dfs.NotFound) {
			return err
		}
		return nil
	})
}

// resolveUnknownOutcome reads a file whose last change has an unknown outcome, which lets the
// oracle see whether the change has taken effect.
func (v *verifier) resolveUnknownOutcome(ctx context.Context, f *file) {
	if f.snapshot == "" {
		v.recoverLease(ctx, f.path)
	}
	v.retryUntilDeadline(ctx, Lost, f.path, func(ctx context.Context) error {
		return v.w.readAllAndCheck(ctx, v.client, f)
	})
}

// verifyFile checks the contents and attributes of a file that must exist.
func (v *verifier) verifyFile(ctx context.Context, f *file) {
	closed := f.snapshot != "" || v.recoverLease(ctx, f.path)

	v.retryUntilDeadline(ctx, Stuck, f.path, func(ctx context.Context) error {
		status, err := v.client.Stat(ctx, f.path)
		if dfs.Is(err, dfs.NotFound) {
			return nil // the read below reports the missing file
		}
		if err != nil {
			return err
		}

		want := f.state.replication
		if want != 0 && !f.replicationUnknown && int(status.Replication) != want {
			v.w.recordViolation(newViolation(Lost, f.path, "has replication %d; %d was acknowledged",
				status.Replication, want))
		}
		if closed {
			v.w.recordViolation(v.w.oracle.recordRecovery(f, int(status.Length)))
		}
		return nil
	})

	v.retryUntilDeadline(ctx, Lost, f.path, func(ctx context.Context) error {
		return v.w.readAllAndCheck(ctx, v.client, f)
	})
}

// verifyContest reads both paths of a contest, and checks that these reads and the earlier calls
// are linearizable.
func (v *verifier) verifyContest(ctx context.Context, race *contest) {
	race.markLeasesRevocable()
	for pathIndex := range len(sequentialModel{}.files) {
		if !v.recoverLease(ctx, race.path(pathIndex)) {
			continue
		}
		v.retryUntilDeadline(ctx, Lost, race.path(pathIndex), func(ctx context.Context) error {
			seen, err := observeFile(ctx, v.client, race.path(pathIndex), readAll)
			if err != nil {
				return err
			}

			// Nothing else is running, so the read can enter the history after it has ended.
			c := call{client: numContestants, verb: verbRead, name: pathIndex, data: string(seen.data)}
			_, err = race.runAndRecordCall(c, func(*call) error {
				if !seen.exists {
					return dfs.Errorf(dfs.NotFound, "%s does not exist", race.path(pathIndex))
				}
				return nil
			})
			return err
		})
	}

	v.w.recordViolation(race.check())
}

func (v *verifier) verifyMarkerDirExists(ctx context.Context, marker string) {
	v.retryUntilDeadline(ctx, Stuck, marker, func(ctx context.Context) error {
		_, err := v.client.Stat(ctx, marker)
		if dfs.Is(err, dfs.NotFound) {
			v.w.recordViolation(newViolation(Lost, marker, "does not exist; its creation was acknowledged"))
			return nil
		}
		return err
	})
}

// verifyListing checks that a directory has no file or snapshot that was deleted or never created.
func (v *verifier) verifyListing(ctx context.Context, dir string, files []*file) {
	expect := func(path string, matches func(*file) bool) {
		if !slices.ContainsFunc(files, matches) {
			v.w.recordViolation(newViolation(NotLinearizable, path, "exists, but should not"))
		}
	}

	v.retryUntilDeadline(ctx, Stuck, dir, func(ctx context.Context) error {
		entries, err := v.client.List(ctx, dir)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			name := path.Join(dir, entry.Name)
			expect(name, func(f *file) bool { return f.path == name })
		}

		snapshots, err := v.client.Snapshots(ctx, dir)
		for _, snapshot := range snapshots {
			name := snapshot.Status.Name
			root := path.Join(dir, ".snapshot", name)
			expect(root, func(f *file) bool { return f.snapshot == name })
		}
		return err
	})
}
