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
// what that may contain. Operations may run meanwhile, but no other call of RecordRestorePoint.
func (w *Workload) RecordRestorePoint(create func() error) (*RestorePoint, error) {
	w.mu.Lock()
	p := &RestorePoint{reads: map[*file]*activeRead{}, markers: slices.Clone(w.markers)}
	w.mu.Unlock()
	w.oracle.setRecording(p)
	err := create()
	w.oracle.setRecording(nil)
	for _, r := range p.reads {
		_ = w.oracle.endRead(r, nil) // without an observation there is no violation
	}
	return p, err
}

// setRecording makes p record the states of all present and future files. Nil adds no more files.
func (o *oracle) setRecording(p *RestorePoint) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recording = p
	if p != nil {
		for _, f := range o.files {
			p.reads[f] = f.beginRead()
		}
	}
}

// VerifyRollback checks that every path that the workload has ever used is as in p, and expects
// that state from then on. It returns all violations so far. Call it after the cluster was rolled
// back to p, under the same conditions as Verify. No operation may have run since the rollback.
func (w *Workload) VerifyRollback(ctx context.Context, p *RestorePoint) []Violation {
	w.AbandonWriters()
	w.markers = slices.Clone(p.markers)
	w.restricted = nil
	w.contests = nil // their histories do not allow for a rollback
	files := w.oracle.claimAllPaths()
	defer w.oracle.release(files...)
	return w.runVerifier(ctx, func(v *verifier, ctx context.Context) {
		forEachParallel(files, func(f *file) {
			allowed := []state{{}}
			if r := p.reads[f]; r != nil {
				allowed = r.allowed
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
func (o *oracle) restoreState(f *file, allowed []state, seen observation) (v *Violation) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range allowed {
		known := seen
		minLength := s.minLength(o.powerLosses)
		if s.open && !s.truncating {
			// As in HDFS, the block that was open keeps the bytes that were written to it later.
			known.data = seen.data[:min(len(seen.data), minLength)]
			known.size = len(known.data)
		}
		if v = s.check(f.path, known, minLength); v != nil {
			continue
		}
		f.state = s.closedWithContent(seen.data)
		f.state.exists = seen.exists
		f.state.replication = 0 // the oracle learns of a new factor only after it has taken effect
		return nil
	}
	v.Detail = "after the rollback: " + v.Detail
	return v
}
