package workload

import (
	"context"
	"path"
	"slices"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// applyChange runs a namespace operation by calling send, and records its outcome in the oracle.
// updates lists the state that each affected file has if the operation succeeds.
func (r *opRun) applyChange(send func() error, updates ...fileUpdate) error {
	change := r.w.oracle.beginChange(updates...)
	err := send()
	r.w.oracle.endChange(change, classifyError(err))
	r.w.reportExistenceError(updates[0].file.path, err)
	return err
}

func (r *opRun) deleteFile(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, isAnyFile)
	if err != nil {
		return err
	}
	defer r.closeStaleWriter(ctx, f)
	return r.applyChange(func() error { return deletePath(ctx, r.client, f.path) }, fileUpdate{file: f})
}

// deletePath deletes a file. It returns a dfs.NotFound error if there is none.
func deletePath(ctx context.Context, c *client.Client, path string) error {
	deleted, err := c.Delete(ctx, path, false)
	if err == nil && !deleted {
		return dfs.Errorf(dfs.NotFound, "delete found no file at %s", path)
	}
	return err
}

func (r *opRun) renameFile(ctx context.Context) error {
	src, err := r.claimOrCreateFile(ctx, isAnyFile)
	if err != nil {
		return err
	}

	var dst *file
	if r.rng.IntN(3) == 0 {
		dst = r.claimFile(func(f *file) bool { return f.dir == src.dir })
	}
	if dst == nil {
		dst = r.claimNewFile(src.dir)
	}

	dst.replicationUnknown = dst.replicationUnknown || src.replicationUnknown
	opt := client.RenameOptions{Overwrite: dst.state.exists}
	rename := func() error { return r.client.Rename(ctx, src.path, dst.path, opt) }
	err = r.applyChange(rename, fileUpdate{file: src}, fileUpdate{dst, src.state})
	r.closeStaleWriter(ctx, dst)
	if err != nil {
		abandonWriter(src)
		return err
	}

	dst.writer = src.writer // an open writer stays valid across a rename
	src.writer = nil
	return nil
}

func (r *opRun) concatFiles(ctx context.Context) error {
	target, err := r.claimOrCreateFile(ctx, r.canAppend)
	if err != nil {
		return err
	}
	src, err := r.claimOrCreateFile(ctx, func(f *file) bool {
		return f.dir == target.dir && isClosed(f) && len(f.state.data) > 0
	})
	if err != nil {
		return err
	}

	joined := target.state.closedWithContent(slices.Concat(target.state.data, src.state.data))
	concat := func() error { return r.client.Concat(ctx, target.path, []string{src.path}) }
	return r.applyChange(concat, fileUpdate{target, joined}, fileUpdate{file: src})
}

func (d *Dir) hasVariableReplication() bool {
	return !d.Striped && d.Replication > 0 && d.MaxReplication > d.Replication
}

func (r *opRun) setReplication(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, func(f *file) bool { return f.dir.hasVariableReplication() })
	if err != nil {
		return err
	}

	factor := f.dir.Replication + r.rng.IntN(f.dir.MaxReplication-f.dir.Replication+1)
	_, err = r.client.SetReplication(ctx, f.path, uint16(factor))
	r.w.reportExistenceError(f.path, err)
	if err != nil {
		f.replicationUnknown = true
		return err
	}

	updated := f.state
	updated.replication = factor
	r.w.oracle.setState(f, updated)
	return nil
}

func (r *opRun) truncateFile(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, func(f *file) bool {
		return !f.dir.Striped && isClosed(f) && len(f.state.data) > 0
	})
	if err != nil {
		return err
	}

	length := r.rng.IntN(len(f.state.data))
	if r.rng.IntN(5) == 0 {
		length -= length % int(r.w.cfg.BlockSize)
	}

	// Readers may see the old end of the last block until the DataNodes have truncated it.
	after := f.state
	after.synced = length
	after.open = true
	after.truncating = true
	err = r.applyChange(func() error {
		_, err := r.client.Truncate(ctx, f.path, int64(length))
		return err
	}, fileUpdate{f, after})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, r.w.cfg.RecoveryTimeout)
	defer cancel()
	return r.w.awaitRecovery(ctx, r.client, f, r.client.IsFileClosed)
}

func (r *opRun) recoverLease(ctx context.Context) error {
	f := r.claimFile(func(f *file) bool { return f.state.open })
	if f == nil {
		var err error
		if f, err = r.openAndWrite(ctx); err != nil {
			return err
		}
	}

	waitCtx, cancel := context.WithTimeout(ctx, r.w.cfg.RecoveryTimeout)
	defer cancel()
	if err := r.w.awaitRecovery(waitCtx, r.client, f, r.client.RecoverLease); err != nil {
		return err
	}

	if f.writer == nil {
		return nil
	}

	// The old writer is still alive, and must have been fenced.
	defer abandonWriter(f)
	end := r.pickFlushMode(f)
	if !r.w.isAcknowledgement(end) {
		end = endClose
	}
	if r.writeAndFinish(ctx, f.writer, generateData(r.rng, f.path, 1), end) == nil {
		r.w.recordViolation(newViolation(NotLinearizable, f.path,
			"a write was acknowledged after lease recovery had closed the file"))
	}
	return nil
}

// pollFunc reports whether the file at path is closed.
type pollFunc func(ctx context.Context, path string) (bool, error)

// awaitRecovery polls until the claimed file f is closed, and records its final length.
func (w *Workload) awaitRecovery(ctx context.Context, c *client.Client, f *file,
	poll pollFunc) error {
	err := awaitClosed(ctx, f.path, poll)
	var status *dfs.FileStatus
	if err == nil {
		status, err = c.Stat(ctx, f.path)
	}
	if err != nil {
		w.reportExistenceError(f.path, err)
		return err
	}

	if violation := w.oracle.recordRecovery(f, int(status.Length)); violation != nil {
		w.recordViolation(violation)
		return violation
	}
	return nil
}

// awaitClosed polls until the file at path is closed.
func awaitClosed(ctx context.Context, path string, poll pollFunc) error {
	for delay := minPollDelay; ; delay = min(2*delay, maxPollDelay) {
		closed, err := poll(ctx, path)
		if closed || err != nil {
			return err
		}
		if backoff.Sleep(ctx, delay) != nil {
			return dfs.Errorf(dfs.Unavailable, "%s is still open", path)
		}
	}
}

// The delay between polls starts at minPollDelay and doubles up to maxPollDelay.
const (
	minPollDelay = 50 * time.Millisecond
	maxPollDelay = 2 * time.Second
)

const (
	// maxSnapshotFiles is the number of files whose copies in a snapshot are checked. The snapshot
	// also contains the directory's other files, but these may be changing when it is taken.
	maxSnapshotFiles = 3
	// maxSnapshotCopies is the number of tracked files in all snapshots at which the workload
	// deletes a snapshot instead of creating one.
	maxSnapshotCopies = 15
)

func (r *opRun) createSnapshot(ctx context.Context) error {
	files := r.w.oracle.listFiles()
	copies := slices.DeleteFunc(files, func(f *file) bool { return f.snapshot == "" })
	if len(copies) >= maxSnapshotCopies {
		return r.deleteSnapshot(ctx)
	}

	f, err := r.claimOrCreateFile(ctx, isClosed)
	if err != nil {
		return err
	}

	dir := f.dir
	root := path.Join(dir.Path, filesDir)
	name := r.w.newUniqueName()
	var updates []fileUpdate
	for i := 1; f != nil; i++ {
		copyPath := path.Join(root, ".snapshot", name, path.Base(f.path))
		copied := r.addClaim(r.w.oracle.claimNewPath(dir, copyPath, name))
		copied.replicationUnknown = f.replicationUnknown
		// Include the live file, so that nothing modifies it while the snapshot may still be taken.
		updates = append(updates, fileUpdate{copied, f.state}, fileUpdate{f, f.state})
		if i == maxSnapshotFiles {
			break
		}
		f = r.claimFile(func(f *file) bool { return f.dir == dir && isClosed(f) })
	}

	return r.applyChange(func() error {
		_, err := r.client.CreateSnapshot(ctx, root, name)
		return err
	}, updates...)
}

func (r *opRun) deleteSnapshot(ctx context.Context) error {
	files := r.w.oracle.claimSnapshot(r.rng)
	if files == nil {
		return errNoFile
	}

	var updates []fileUpdate
	for _, f := range files {
		updates = append(updates, fileUpdate{file: r.addClaim(f)})
	}
	root := path.Join(files[0].dir.Path, filesDir)
	remove := func() error { return r.client.DeleteSnapshot(ctx, root, files[0].snapshot) }
	return r.applyChange(remove, updates...)
}
