package namecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"slices"
	"sync"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/protocol"
)

// ErrOtherHistory means that a source is not known to have all edits of the copy.
var ErrOtherHistory = errors.New("the source does not continue the copy of the namespace")

// errGap means that a source has purged the segment with which a copy would continue.
var errGap = errors.New("the edit log has a gap")

// SourceError is a failure to read from a Source. It says nothing against the copy or its disk.
type SourceError struct{ Err error }

func (e *SourceError) Error() string { return e.Err.Error() }
func (e *SourceError) Unwrap() error { return e.Err }

// Copy updates the copy in a directory, of which it must be the only writer. Pull and
// PullNewerImage may run at the same time, but neither beside itself. The other methods are safe
// for concurrent use.
type Copy struct {
	dir        Dir
	checkSpace func(bytes int64) error

	// imageSlot is held while an image is fetched, because all use the same temporary name.
	imageSlot chan struct{}

	mu        sync.Mutex
	described *protocol.NameManifest // the manifest, or nil if there is none yet; immutable
	// newerImage is an image that PullNewerImage has stored, and that the manifest lacks so far.
	newerImage *protocol.NameFile
	isCorrupt  bool // Verify has failed since the files were last replaced
}

// Open opens or begins the copy in dir, and removes the leftovers of an interrupted Pull. If the
// manifest is unreadable, it returns the error of Dir.Describe, and changes nothing.
//
// checkSpace, if not nil, is called before a file grows by the given bytes, and may refuse that.
func Open(dir Dir, checkSpace func(bytes int64) error) (*Copy, error) {
	c := &Copy{dir: dir, checkSpace: checkSpace, imageSlot: make(chan struct{}, 1)}
	if checkSpace == nil {
		c.checkSpace = func(int64) error { return nil }
	}

	var listed []protocol.NameFile
	described, err := dir.Describe()
	switch {
	case err == nil:
		c.described, listed = described, listFiles(described)
		// A killed process may have left the manifest's name unsynced. The previous manifest could
		// then return, and it needs the files that are about to be removed.
		err = dir.FS.SyncDir(dir.Path)
	case errors.Is(err, iofs.ErrNotExist):
		err = dir.create()
	}
	if err != nil {
		return nil, err
	}
	return c, dir.removeFilesExcept(listed)
}

// Describe returns the copy's manifest, which must not be modified, or nil if it has none yet.
func (c *Copy) Describe() *protocol.NameManifest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.described
}

// Pull brings the copy up to from, which src must have listed just before. It writes nothing if
// nothing has changed. It fetches an image only if the copy is new or corrupt, or if the source's
// edit log does not lead on from it.
//
// After an error, the copy has at least the transactions that it had. The error is ErrOtherHistory,
// wraps a *SourceError, or reports a corrupt source or a failure of the copy's own disk. After the
// last of these, the caller must Open the copy again.
func (c *Copy) Pull(ctx context.Context, src Source, from *protocol.NameManifest) error {
	if err := checkListing(from); err != nil {
		return err
	}
	if err := c.checkFilesExist(); err != nil {
		return err
	}
	c.mu.Lock()
	old, isCorrupt := c.described, c.isCorrupt
	c.mu.Unlock()

	p := &pull{Copy: c, ctx: ctx, src: src, from: from}
	switch {
	case old == nil:
		return p.restartFromImage()
	case !from.Continues(old):
		return ErrOtherHistory
	case isCorrupt:
		err := p.restartFromImage()
		if err != nil { // the later edits are still worth having
			_ = p.extendLog(*c.Describe()) // err already reports that the pass has failed
		}
		return err
	}

	err := p.extendLog(*old)
	if isLogUnusable(err) && parseImageTxID(from.Image) >= c.Describe().TxID {
		return p.restartFromImage()
	}
	return err
}

// checkFilesExist marks the copy as corrupt if somebody has removed a part of it. An idle copy would
// otherwise count as current until it is next verified.
func (c *Copy) checkFilesExist() error {
	described := c.Describe()
	if described == nil {
		return nil
	}

	for _, file := range append(listFiles(described), protocol.NameFile{Name: ManifestName}) {
		_, err := c.dir.FS.Stat(path.Join(c.dir.Path, file.Name))
		if errors.Is(err, iofs.ErrNotExist) {
			c.markCorruptIfListed(file.Name)
			return c.dir.create()
		}
	}
	return nil
}

// isLogUnusable reports whether err means that a part of the source's edit log is purged, corrupt or
// unreadable. Only a later image can bridge that part.
func isLogUnusable(err error) bool {
	if failed, ok := errors.AsType[*SourceError](err); ok {
		kind := dfs.ErrorKind(failed.Err)
		return kind != dfs.Unavailable && kind != dfs.Canceled && kind != dfs.Retriable
	}
	return errors.Is(err, errGap) || errors.Is(err, editlog.ErrNotEditLog) || dfs.Is(err, dfs.Corrupt)
}

// HasOlderImage reports whether PullNewerImage would fetch the image of from.
func (c *Copy) HasOlderImage(from *protocol.NameManifest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.described == nil || c.newerImage != nil || !from.Continues(c.described) {
		return false
	}

	// Beyond the copy's last transaction, the next source may have another history than this one.
	txid := parseImageTxID(from.Image)
	return parseImageTxID(c.described.Image) < txid && txid <= c.described.TxID
}

// PullNewerImage fetches the source's image if that is newer than the copy's. The next Pull then
// drops the segments before it, which keeps the copy small and quick to load.
func (c *Copy) PullNewerImage(ctx context.Context, src Source, from *protocol.NameManifest) error {
	if err := checkListing(from); err != nil || !c.HasOlderImage(from) {
		return err
	}
	p := &pull{Copy: c, ctx: ctx, src: src, from: from}
	if err := p.fetchImage(); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.newerImage = new(from.Image)
	return nil
}

// Verify reads the whole copy. If a file is missing, unreadable or corrupt, it returns the error,
// and the next Pull replaces the files.
func (c *Copy) Verify(ctx context.Context) error {
	described := c.Describe()
	if described == nil {
		return nil
	}

	for i, file := range listFiles(described) {
		if err := ctx.Err(); err != nil {
			return err
		}
		var err error
		if i == 0 {
			err = c.dir.verifyImage(file.Name, parseImageTxID(file), described.Cluster)
		} else {
			err = c.dir.verifySegment(described, file)
		}
		if err != nil && c.markCorruptIfListed(file.Name) {
			return err
		}
	}

	if _, err := c.dir.Describe(); err != nil && c.markCorruptIfListed(ManifestName) {
		return err
	}
	return nil
}

// markCorruptIfListed records a bad file, unless a concurrent Pull has dropped it from the copy.
func (c *Copy) markCorruptIfListed(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	isNamed := func(f protocol.NameFile) bool { return f.Name == name }
	isListed := name == ManifestName || slices.ContainsFunc(listFiles(c.described), isNamed)
	c.isCorrupt = c.isCorrupt || isListed
	return isListed
}

// checkListing rejects a listing with other names than those of images and segments. The names
// become paths in the copy's directory.
func checkListing(from *protocol.NameManifest) error {
	txid, isValid := fsimage.ParseImageFileName(from.Image.Name)
	isValid = isValid && txid <= from.TxID
	for i, file := range from.Segments {
		segment, isSegment := editlog.ParseSegmentName(file.Name)
		isInPlace := !segment.InProgress || i == len(from.Segments)-1
		isValid = isValid && isSegment && isInPlace && max(segment.First, segment.Last) <= from.TxID
	}

	if !isValid {
		return dfs.Errorf(dfs.IllegalArgument, "the list of the namespace's files is invalid")
	}
	return nil
}

// pull holds the arguments of one call of Pull or PullNewerImage.
type pull struct {
	*Copy
	ctx  context.Context
	src  Source
	from *protocol.NameManifest
}

// restartFromImage rebuilds the copy from the source's image and the segments after it. The old
// manifest stays in force until the new files have caught up with it.
func (p *pull) restartFromImage() error {
	txid := parseImageTxID(p.from.Image)
	old := p.Describe()
	hasIntactImage := old != nil && old.Image == p.from.Image &&
		p.dir.verifyImage(old.Image.Name, txid, old.Cluster) == nil
	if !hasIntactImage {
		if err := p.fetchImage(); err != nil {
			return err
		}
	}

	fresh := protocol.NameManifest{Cluster: p.from.Cluster, TxID: txid, Image: p.from.Image}
	if err := p.commit(&fresh); err != nil {
		return err
	}
	if err := p.extendLog(fresh); err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.isCorrupt = false
	return nil
}

// extendLog adds the source's later transactions to the files that next lists. It commits each
// segment, so that a long pull keeps its progress.
func (p *pull) extendLog(next protocol.NameManifest) error {
	for _, file := range p.from.Segments {
		segment, last := parseSegment(file), findLastTxID(p.from, file)
		finished, open := splitOpenSegment(next.Segments)
		continuesOpen := open != nil && parseSegment(*open).First == segment.First
		finalizesOpen := continuesOpen && !segment.InProgress && last == next.TxID
		if last <= next.TxID && !finalizesOpen {
			continue
		}
		if segment.First > next.TxID+1 || (open != nil && !continuesOpen) {
			break
		}

		var err error
		switch {
		case continuesOpen && segment.InProgress:
			err = p.appendToOpenSegment(file, open.Size, next.TxID+1)
		case continuesOpen:
			err = p.finalizeOpenSegment(file, *open)
		default:
			err = p.publishSegment(file, p.openSourceFile(file))
		}
		if err != nil {
			return err
		}

		next.Segments, next.TxID = append(slices.Clip(finished), file), last
		if err := p.commit(&next); err != nil {
			return err
		}
	}

	if next.TxID < p.from.TxID {
		return fmt.Errorf("%w after transaction %d", errGap, next.TxID)
	}
	return p.commit(&next) // the floors or the image may have changed
}

// splitOpenSegment returns the finalized segments of a list, and its open one or nil.
func splitOpenSegment(segments []protocol.NameFile) (finalized []protocol.NameFile, open *protocol.NameFile) {
	if last := len(segments) - 1; last >= 0 && parseSegment(segments[last]).InProgress {
		return segments[:last], &segments[last]
	}
	return segments, nil
}

// commit completes next and makes it the manifest. It then removes the files that are no longer
// needed. It writes nothing if next has fewer transactions than the manifest, or nothing new.
func (p *pull) commit(next *protocol.NameManifest) error {
	p.mu.Lock()
	old, newerImage, isCorrupt := p.described, p.newerImage, p.isCorrupt
	p.mu.Unlock()
	if old != nil && next.TxID < old.TxID {
		return nil
	}

	if newerImage != nil && parseImageTxID(*newerImage) > parseImageTxID(next.Image) {
		next.Image = *newerImage
	}
	next.Segments = slices.DeleteFunc(slices.Clone(next.Segments), func(f protocol.NameFile) bool {
		segment := parseSegment(f)
		return !segment.InProgress && segment.Last <= parseImageTxID(next.Image)
	})
	p.copyLogState(next, old)

	isUnchanged := old != nil && next.TxID == old.TxID && slices.Equal(listFiles(next), listFiles(old)) &&
		next.BlockIDFloor == old.BlockIDFloor && next.GenStampFloor == old.GenStampFloor
	if !isUnchanged || isCorrupt {
		if err := p.dir.writeManifest(*next); err != nil {
			return err
		}
	}

	p.mu.Lock()
	p.described = new(*next)
	if p.newerImage == newerImage {
		p.newerImage = nil
	}
	p.mu.Unlock()
	return p.removeSupersededFiles(old, newerImage, next)
}

// copyLogState completes a manifest with what the source says about its log up to next.TxID.
func (p *pull) copyLogState(next, old *protocol.NameManifest) {
	old = cmp.Or(old, new(protocol.NameManifest))
	next.ID = p.dir.Path
	next.Epochs = slices.DeleteFunc(slices.Clone(p.from.Epochs), func(start protocol.EpochStart) bool {
		return start.First > next.TxID
	})
	next.BlockIDFloor = max(old.BlockIDFloor, p.from.BlockIDFloor)
	next.GenStampFloor = max(old.GenStampFloor, p.from.GenStampFloor)

	next.EditedAt = old.EditedAt // a lower bound
	if next.TxID == p.from.TxID {
		next.EditedAt = cmp.Or(p.from.EditedAt, old.EditedAt)
	}
}

// removeSupersededFiles removes the files of the old manifest, and the fetched image, unless the
// next manifest lists them. Both may be nil.
func (p *pull) removeSupersededFiles(
	old *protocol.NameManifest, image *protocol.NameFile, next *protocol.NameManifest,
) error {
	var superseded []protocol.NameFile
	if old != nil {
		superseded = listFiles(old)
	}
	if image != nil {
		superseded = append(superseded, *image)
	}

	for _, file := range superseded {
		if slices.ContainsFunc(listFiles(next), func(f protocol.NameFile) bool { return f.Name == file.Name }) {
			continue
		}
		if err := p.dir.FS.Remove(path.Join(p.dir.Path, file.Name)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// fetchingName is the name of an image until it has been verified.
const fetchingName = "fsimage.fetching"

// fetchImage durably stores the source's image, if it is intact.
func (p *pull) fetchImage() error {
	select {
	case p.imageSlot <- struct{}{}:
		defer func() { <-p.imageSlot }()
	case <-p.ctx.Done():
		return p.ctx.Err()
	}

	image, fs := p.from.Image, p.dir.FS
	if err := p.checkSpace(image.Size); err != nil {
		return err
	}
	temp := path.Join(p.dir.Path, fetchingName)
	err := fs.Publish(temp, func(w io.Writer) error {
		buf := make([]byte, min(image.Size+1, protocol.MaxNameFileRead))
		_, err := io.CopyBuffer(struct{ io.Writer }{w}, io.NewSectionReader(p.openSourceFile(image), 0, image.Size), buf)
		return err
	})
	if err != nil {
		return err
	}

	if err := p.dir.verifyImage(fetchingName, parseImageTxID(image), p.from.Cluster); err != nil {
		return errors.Join(fmt.Errorf("the source's %s is unusable: %w", image.Name, err), fs.Remove(temp))
	}
	if err := fs.Rename(temp, path.Join(p.dir.Path, image.Name)); err != nil {
		return err
	}
	return fs.SyncDir(p.dir.Path)
}

// publishSegment atomically stores the contents of a segment, if they are intact.
func (p *pull) publishSegment(listed protocol.NameFile, contents io.ReaderAt) error {
	reader, err := openSegment(contents, p.from, listed)
	if err == nil {
		err = p.checkSpace(listed.Size)
	}
	if err != nil {
		return err
	}

	return p.dir.FS.Publish(path.Join(p.dir.Path, listed.Name), func(w io.Writer) error {
		if _, err := w.Write(reader.RawHeader()); err != nil {
			return err
		}
		return copyBatches(w, reader, p.from, listed)
	})
}

// finalizeOpenSegment stores the finalized form of the copy's open segment. It prefers the bytes
// that the copy has, because the source's may have decayed since. If those don't fit or are corrupt
// themselves, it takes all from the source.
func (p *pull) finalizeOpenSegment(listed, open protocol.NameFile) error {
	local, err := p.dir.FS.Open(path.Join(p.dir.Path, open.Name))
	if err == nil {
		err = p.publishSegment(listed, SpliceFiles(local, open.Size, p.openSourceFile(listed)))
		_ = local.Close() // it was only read
	}
	if err == nil {
		return nil
	}
	return p.publishSegment(listed, p.openSourceFile(listed))
}

// appendToOpenSegment durably adds the source's bytes from offset on, where transaction next begins.
func (p *pull) appendToOpenSegment(listed protocol.NameFile, offset int64, next dfs.TxID) error {
	if err := p.checkSpace(listed.Size - offset); err != nil {
		return err
	}
	local, err := p.dir.FS.OpenWrite(path.Join(p.dir.Path, listed.Name))
	if errors.Is(err, iofs.ErrNotExist) {
		return p.publishSegment(listed, p.openSourceFile(listed))
	}
	if err != nil {
		return err
	}

	// The header is the copy's own. It seeds the checksums, so only batches of this segment pass.
	reader, err := openSegment(SpliceFiles(local, offset, p.openSourceFile(listed)), p.from, listed)
	if err != nil {
		_ = local.Close() // nothing was written
		return p.publishSegment(listed, p.openSourceFile(listed))
	}

	reader.SkipTo(offset, next)
	err = copyBatches(io.NewOffsetWriter(local, offset), reader, p.from, listed)
	if err == nil {
		err = local.Sync()
	}
	return errors.Join(err, local.Close())
}

// openSegment verifies the header of a segment that described lists, and returns its reader.
func openSegment(
	contents io.ReaderAt, described *protocol.NameManifest, listed protocol.NameFile,
) (*editlog.Reader, error) {
	reader, err := editlog.NewReader(contents, parseSegment(listed), &described.Cluster)
	if err != nil {
		return nil, err
	}

	// The list of epochs is of limited length, so an old segment may precede it.
	epoch := described.FindEpoch(findLastTxID(described, listed))
	if epoch != 0 && epoch != reader.Header().Epoch {
		return nil, dfs.Errorf(dfs.Corrupt, "%s belongs to another history of the cluster", listed.Name)
	}
	return reader, nil
}

// copyBatches writes the remaining batches of a segment to w, each once it has been verified.
func copyBatches(
	w io.Writer, reader *editlog.Reader, described *protocol.NameManifest, listed protocol.NameFile,
) error {
	if err := reader.CopyBatches(w); err != nil {
		return err
	}
	if got, want := reader.NextTx()-1, findLastTxID(described, listed); got != want {
		return dfs.Errorf(dfs.Corrupt, "%s ends with transaction %d instead of %d", listed.Name, got, want)
	}
	return nil
}

// OpenSegment returns a reader of a segment that src has listed in from. It needs no Close.
func OpenSegment(
	ctx context.Context, src Source, from *protocol.NameManifest, listed protocol.NameFile,
) (*editlog.Reader, error) {
	p := &pull{ctx: ctx, src: src, from: from}
	return openSegment(p.openSourceFile(listed), from, listed)
}

// sourceFile reads a file of a pull's source.
type sourceFile struct {
	*pull
	name string
}

func (p *pull) openSourceFile(listed protocol.NameFile) io.ReaderAt {
	return sourceFile{p, listed.Name}
}

// ReadAt implements io.ReaderAt. Its callers stay within the listed size, so a short file is corrupt.
func (f sourceFile) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) {
		data, err := f.src.ReadNameFile(f.ctx, &protocol.NameFileRequest{
			Copy:   f.from.ID,
			Epoch:  f.from.LastEpoch(),
			Name:   f.name,
			Offset: offset + int64(n),
			Length: min(len(b)-n, protocol.MaxNameFileRead),
		})
		if err != nil {
			return n, &SourceError{err}
		}
		if len(data) == 0 {
			return n, dfs.Errorf(dfs.Corrupt, "the source's %s ends after %d bytes", f.name, offset+int64(n))
		}
		n += copy(b[n:], data)
	}
	return n, nil
}

// SpliceFiles returns a file with the bytes of head up to split, and those of tail from there on.
func SpliceFiles(head io.ReaderAt, split int64, tail io.ReaderAt) io.ReaderAt {
	return &splicedFile{head, split, tail}
}

type splicedFile struct {
	head  io.ReaderAt
	split int64
	tail  io.ReaderAt
}

// ReadAt implements io.ReaderAt.
func (f *splicedFile) ReadAt(b []byte, offset int64) (n int, err error) {
	if inHead := int(min(int64(len(b)), max(f.split-offset, 0))); inHead > 0 {
		if n, err = f.head.ReadAt(b[:inHead], offset); n < inHead {
			return n, err
		}
	}
	rest, err := f.tail.ReadAt(b[n:], offset+int64(n))
	return n + rest, err
}
