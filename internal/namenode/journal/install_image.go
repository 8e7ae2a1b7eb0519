package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// A follower that lags beyond the leader's log receives an image instead (Raft's InstallSnapshot).
// The bytes go to a hidden file, which is used only after all its checksums are verified:
//
//  1. The image is published in every image directory.
//  2. The watermarks record that a new epoch starts after it (logWriter.recordTruncation), which
//     voids the old log even where TxIDs coincide.
//  3. The old log is removed and a new segment is started.
//  4. Restore loads the state.
//
// A crash after step 1 leaves an image whose entry is not in the old log. Recovery detects that
// (errLogDiverged) and completes the remaining steps.

// IncomingImage is an image being received from the leader. The peer's own files are untouched
// until Install, so an aborted transfer leaves only a hidden file.
type IncomingImage struct {
	r    *ReplicatedLog
	dir  string
	temp string // path of the temporary file that receives the image
	file vfs.File
	size int64

	synced  int64      // bytes that are durable, or covered by the running sync
	syncing chan error // result of the running sync; nil if there is none
}

// ReceiveImage starts receiving an image from another peer.
func (r *ReplicatedLog) ReceiveImage() (*IncomingImage, error) {
	active, _ := r.activeAndFailedDirs()
	d := findDirWithRole(active, dirRole.holdsImages)
	if d == nil {
		return nil, errors.New("journal: no name directory for images is left")
	}

	image := &IncomingImage{r: r, dir: d.cur, temp: vfs.TempFileName(path.Join(d.cur, "fsimage_"), 1)}
	_ = r.opt.FS.Remove(image.temp) // remove the temporary file of an aborted transfer, if any
	var err error
	if image.file, err = r.opt.FS.Create(image.temp); err != nil {
		return nil, fmt.Errorf("journal: receive an image: %w", err)
	}
	return image, nil
}

// imageSyncBytes is how many bytes of an fsimage are received between background syncs. A single
// sync at the end would stall the disk for about a second.
const imageSyncBytes = 8 << 20

// Write appends b to the image.
func (in *IncomingImage) Write(b []byte) (int, error) {
	n, err := in.file.WriteAt(b, in.size)
	in.size += int64(n)
	if err == nil && in.size-in.synced >= imageSyncBytes {
		err = in.waitForSync()
		in.synced, in.syncing = in.size, make(chan error, 1)
		go func() { in.syncing <- in.file.Sync() }()
	}
	return n, err
}

// waitForSync waits for the background sync, if one is running.
func (in *IncomingImage) waitForSync() error {
	if in.syncing == nil {
		return nil
	}
	err := <-in.syncing
	in.syncing = nil
	return err
}

// Size returns the number of bytes received.
func (in *IncomingImage) Size() int64 { return in.size }

// Cancel aborts the transfer and removes the temporary file.
func (in *IncomingImage) Cancel() error {
	return errors.Join(in.waitForSync(), in.file.Close(), in.r.opt.FS.Remove(in.temp))
}

// Install makes the received fsimage this peer's newest one and continues the log from it. The
// image must have been taken at the given Raft index and term. After a non-fatal error, the peer's
// state is unchanged.
func (in *IncomingImage) Install(index, term uint64) error {
	r := in.r
	err := in.waitForSync()
	if err == nil {
		err = in.file.Sync()
	}
	if closeErr := in.file.Close(); err == nil {
		err = closeErr
	}

	var pos RaftPosition
	if err == nil {
		pos, err = in.verify()
	}
	if err == nil && (pos.Index != index || pos.Term != term) {
		err = dfs.Errorf(dfs.Corrupt, "journal: the image is for entry %d in term %d, "+
			"but was sent as entry %d in term %d", pos.Index, pos.Term, index, term)
	}
	if err == nil && pos.Index <= r.AppliedPosition().Index {
		err = dfs.Errorf(dfs.IllegalState, "journal: the image of entry %d is out of date: "+
			"entry %d is already applied", pos.Index, r.AppliedPosition().Index)
	}
	if err != nil {
		_ = r.opt.FS.Remove(in.temp) // best-effort cleanup; the original error is returned
		return err
	}

	name := fsimage.ImageFileName(pos.TxID)
	if err := renameTempFileAndSyncDir(r.opt.FS, in.dir, path.Base(in.temp), name); err != nil {
		return err
	}
	if err := in.copyToOtherDirs(name); err != nil {
		return err
	}

	r.checkpoints.lastImageTxID.Store(uint64(pos.TxID))
	if entry, err := r.Entry(index); err == nil && entry.Term == term {
		return nil // the log agrees with the fsimage, so its later entries stay valid
	}

	return r.runOnLogWriter(func() error {
		if err := r.log.startNewLogAfterImage(pos.TxID); err != nil {
			r.stopWithFatalError(err)
			return err
		}
		r.entries.resetTo(&pos)
		return nil
	})
}

// verify checks all of the image's checksums and returns its position.
func (in *IncomingImage) verify() (RaftPosition, error) {
	img, err := fsimage.Open(in.r.opt.FS, in.dir, path.Base(in.temp), &in.r.cluster)
	if err != nil {
		return RaftPosition{}, err
	}
	defer img.Close()
	if err := img.Verify(); err != nil {
		return RaftPosition{}, err
	}
	return readImageRaftPosition(img)
}

// copyToOtherDirs copies the fsimage to the other image directories. A directory in which the copy
// fails is taken out of service.
func (in *IncomingImage) copyToOtherDirs(name string) error {
	dirs, _ := in.r.activeAndFailedDirs()
	for _, d := range dirs {
		if !d.role.holdsImages() || d.cur == in.dir {
			continue
		}
		if err := copyFile(in.r.opt.FS, in.dir, d.cur, name); err != nil {
			dropErr := in.r.runOnLogWriter(func() error {
				in.r.dropDir(d, err)
				return nil
			})
			if dropErr != nil {
				return dropErr
			}
		}
	}
	return nil
}

// startNewLogAfterImage discards the log and starts a new one after an installed image.
func (w *logWriter) startNewLogAfterImage(last dfs.TxID) error {
	if err := w.s.fatalError(); err != nil {
		return err
	}
	if err := w.recordTruncation(last); err != nil {
		return err
	}

	for _, d := range w.s.dirs {
		if d.imageOnlyActive {
			if _, err := fsimage.PurgeOldImages(w.s.opt.FS, d.cur, 1); err != nil {
				w.s.dropDir(d, err)
			}
		}
	}

	discardOldFiles := func(d *nameDir) error {
		err := discardLogSegments(w.s.opt.FS, d.cur, last)
		if d.role.holdsImages() { // purge the older fsimages, whose edit log has been discarded
			_, purgeErr := fsimage.PurgeOldImages(w.s.opt.FS, d.cur, 1)
			err = errors.Join(err, purgeErr)
		}
		return err
	}
	err := w.forEachLogDir(discardOldFiles, nil)
	if err == nil {
		err = w.forEachLogDir(w.startSegment, nil)
	}
	return err
}

// discardLogSegments deletes the finalized log segments that end at or before the given TxID, and
// quarantines all others.
func discardLogSegments(fs vfs.FS, dir string, last dfs.TxID) error {
	segs, err := editlog.ListSegments(fs, dir)
	for _, seg := range segs {
		if seg.InProgress || seg.Last > last {
			err = errors.Join(err, quarantineFile(fs, dir, seg.Name, staleSuffix))
		} else {
			err = errors.Join(err, removeFile(fs, dir, seg.Name))
		}
	}
	return err
}

// Restore loads the newest image into the state machine, after Install.
func (r *ReplicatedLog) Restore() error {
	active, _ := r.activeAndFailedDirs()
	var errs []error
	for _, d := range active {
		if !d.role.holdsImages() {
			continue
		}
		images, err := fsimage.ListImages(r.opt.FS, d.cur)
		if err == nil && len(images) == 0 {
			err = fmt.Errorf("%s has no fsimage", d.cur)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}

		loader := &recovery{fs: r.opt.FS, machine: r.opt.Machine, lock: r.opt.Lock, cluster: r.cluster}
		if err := loader.loadImageCopy(&imageCopy{Image: images[0], dir: d}); err != nil {
			errs = append(errs, err)
			continue
		}

		pos := loader.raft.pos
		r.opt.Lock.Lock()
		r.applied.Store(&pos)
		r.opt.Lock.Unlock()
		r.entries.markApplied(pos.Index)
		r.stats.recordAppliedTxID(pos.TxID)
		r.applyNotifier.notify()
		return nil
	}

	if len(errs) == 0 {
		errs = append(errs, errNoImageDir)
	}
	err := fmt.Errorf("journal: the image that was received can't be loaded: %w", errors.Join(errs...))
	r.stopWithFatalError(err)
	return err
}

// OutgoingImage is an image opened for sending to another peer.
type OutgoingImage struct {
	io.Reader
	io.Closer
	Position RaftPosition
	Size     int64
}

// NewestImage opens the newest fsimage so that it can be sent to a follower. It returns ErrNoEntry
// if no image has been saved since the Raft group was formed.
func (r *ReplicatedLog) NewestImage() (*OutgoingImage, error) {
	active, _ := r.activeAndFailedDirs()
	err := ErrNoEntry
	for _, d := range active {
		if !d.role.holdsImages() {
			continue
		}
		images, listErr := fsimage.ListImages(r.opt.FS, d.cur)
		if listErr != nil || len(images) == 0 {
			continue
		}

		outgoing, openErr := r.openOutgoingImage(d.cur, images[0])
		if openErr != nil {
			err = openErr
			continue
		}
		if outgoing.Position.Index != 0 {
			return outgoing, nil
		}
		_ = outgoing.Close() // an fsimage saved before the Raft group existed cannot be sent
	}
	return nil, err
}

func (r *ReplicatedLog) openOutgoingImage(dir string, image fsimage.Image) (*OutgoingImage, error) {
	img, err := fsimage.Open(r.opt.FS, dir, image.Name, &r.cluster)
	if err != nil {
		return nil, err
	}
	defer img.Close()

	pos, err := readImageRaftPosition(img)
	if err != nil {
		return nil, err
	}

	file, err := r.opt.FS.Open(path.Join(dir, image.Name))
	if err != nil {
		return nil, err
	}
	return &OutgoingImage{
		Reader:   io.NewSectionReader(file, 0, img.Size()),
		Closer:   file,
		Position: pos,
		Size:     img.Size(),
	}, nil
}

// SaveFreshImage saves a new fsimage to send to followers when the log entries or image that they
// need are unreadable. It first quarantines each directory's newest image if that is corrupt.
func (r *ReplicatedLog) SaveFreshImage(ctx context.Context) error {
	active, _ := r.activeAndFailedDirs()
	for _, d := range active {
		if !d.role.holdsImages() {
			continue
		}
		images, err := fsimage.ListImages(r.opt.FS, d.cur)
		if err != nil || len(images) == 0 {
			continue // the checkpoint will report the directory's problem
		}

		err = verifyImage(r.opt.FS, d.cur, images[0].Name, r.cluster)
		if !dfs.Is(err, dfs.Corrupt) && !errors.Is(err, fsimage.ErrNotImage) {
			continue
		}

		newName, renameErr := fsimage.Quarantine(r.opt.FS, d.cur, images[0].Name)
		r.opt.Logger.Error("quarantined a corrupt image",
			"dir", d.path, "as", newName, "err", errors.Join(err, renameErr))
		r.checkpoints.lastImageTxID.Store(noImageTxID)
	}

	_, err := r.Checkpoint(ctx)
	return err
}

// noImageTxID is stored as the last image's TxID to force a checkpoint of an unchanged state.
const noImageTxID = ^uint64(0)
