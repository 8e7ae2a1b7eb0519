package workload

import (
	"context"
	"slices"
)

// RestorePoint holds the states that the files may have in a restore point of the cluster. Creating
// one is like reading all files at once.
type RestorePoint struct {
	reads   map[*file]*activeRead
	markers []string
}

// RecordRestorePoint calls create, which must create a restore point of the cluster, and returns
// what the restore point may contain. Operations may run meanwhile, but no other call of
// RecordRestorePoint.
func (w *Workload) RecordRestorePoint(create func() error) (*RestorePoint, error) {
	w.mu.Lock()
	point := &RestorePoint{reads: map[*file]*activeRead{}, markers: slices.Clone(w.markers)}
	w.mu.Unlock()

	w.oracle.setRecording(point)
	err := create()
	w.oracle.setRecording(nil)

	for _, read := range point.reads {
		_ = w.oracle.endRead(read, nil) // without an observation there is no violation
	}
	return point, err
}

// setRecording makes point record the states of all present and future files. With nil, no more
// files are added.
func (o *oracle) setRecording(point *RestorePoint) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recording = point
	if point != nil {
		for _, f := range o.files {
			point.reads[f] = f.beginRead()
		}
	}
}

// VerifyRollback checks that every path that the workload has ever used is as in point, and expects
// that state from then on. It returns all violations so far. Call it after the cluster was rolled
// back to point, under the same conditions as Verify. No operation may have run since the rollback.
func (w *Workload) VerifyRollback(ctx context.Context, point *RestorePoint) []Violation {
	w.AbandonWriters()
	w.markers = slices.Clone(point.markers)
	w.restricted = nil
	w.contests = nil // their histories do not allow for a rollback

	files := w.oracle.claimAllPaths()
	defer w.oracle.release(files...)
	return w.runVerifier(ctx, func(v *verifier, ctx context.Context) {
		forEachParallel(files, func(f *file) {
			// A path that the restore point does not know must not exist.
			allowed := []state{{}}
			if read := point.reads[f]; read != nil {
				allowed = read.allowed
			}
			v.retryUntilDeadline(ctx, Lost, f.path, func(ctx context.Context) error {
				seen, err := observeFile(ctx, v.client, f.path, readAll)
				if err == nil {
					w.recordViolation(w.oracle.restoreState(f, allowed, *seen))
				}
				return err
			})
		})
	})
}

// claimAllPaths claims all files, including the removed ones, and forgets their pending changes.
func (o *oracle) claimAllPaths() []*file {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files = append(o.files, o.removed...)
	o.removed = nil
	for _, f := range o.files {
		f.claimed = true
		f.pending = nil
	}
	return slices.Clone(o.files)
}

// restoreState sets the state of the claimed file f to what was seen after a rollback. It returns a
// violation if that matches none of the allowed states.
func (o *oracle) restoreState(f *file, allowed []state, seen observation) (violation *Violation) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, candidate := range allowed {
		known := seen
		minLength := candidate.minLength(o.powerLosses)
		if candidate.open && !candidate.truncating {
			// As in HDFS, the block that was open keeps the bytes that were written to it later.
			known.data = seen.data[:min(len(seen.data), minLength)]
			known.size = len(known.data)
		}
		violation = candidate.check(f.path, known, minLength)
		if violation != nil {
			continue
		}

		f.state = candidate.closedWithContent(seen.data)
		f.state.exists = seen.exists
		f.state.replication = 0 // the oracle learns of a new factor only after it has taken effect
		return nil
	}

	violation.Detail = "after the rollback: " + violation.Detail
	return violation
}
