package inotify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	// chunkSize is how many bytes of events are buffered before they are written out as one file.
	chunkSize = 1 << 20
	// maxPendingChunks limits the full event buffers that wait to be written to files, including
	// during edit log replay. Beyond it, events are dropped, which affects only inotify readers.
	maxPendingChunks = 256
	// maxFiles limits the number of event files. Even on an idle cluster, each checkpoint adds one.
	maxFiles = 2000
	// keepAll is the Options.Keep value that never expires events; only AllowDeletingFilesBefore
	// removes them.
	keepAll = 1 << 60
	// maxMemoryOnlyChunks is how many full event buffers a Log retains if it writes no files.
	maxMemoryOnlyChunks = 8
	// maxTxIDGap is the largest gap between TxIDs that is attributed to Raft's own log entries,
	// which have no events. A larger gap means that events were lost.
	maxTxIDGap = 10_000
	// stallRetryInterval is the time between the attempts to write to a directory that has stalled.
	stallRetryInterval = time.Second
)

// Options configures a Log.
type Options struct {
	FS  vfs.FS
	Dir string // directory of the event files, created on demand
	// Keep is the minimum number of past transactions to retain. If 0, no files are written.
	Keep int64
	Log  *slog.Logger
	// Files, if positive, is the maximum number of event files. Keep is then ignored, and the
	// caller expires events with AllowDeletingFilesBefore.
	Files int
	// HasSpace reports whether a file of size bytes may be written, and may delete the oldest files
	// to make room. If nil, writes are always allowed.
	HasSpace func(size int64) bool
}

// Log stores recent inotify events. It is safe for concurrent use, with a single caller of Add.
type Log struct {
	opt Options
	wg  sync.WaitGroup

	mu sync.Mutex
	// first and last are the oldest and newest transactions whose events are available. The range
	// has no gaps, and is stored in event files followed by in-memory chunks.
	first, last     dfs.TxID
	deletableBefore dfs.TxID // files of transactions before this one may be deleted
	files           []txRange
	pending         []*chunk // full chunks that are not yet written to files
	open            chunk
	cached          *chunk        // cache of the most recently read event file
	added           chan struct{} // closed by the next Add; nil if there is no waiter
	cluster         string        // cluster ID; empty before Open
	closed          bool
	writeFailed     bool      // whether writing the last event file failed
	isStalled       bool      // the first pending chunk waits for a stalled directory
	changed         sync.Cond // signaled when a chunk of events is queued or written, and on Close
}

// New returns an empty Log. It writes no files until Open is called.
func New(opt Options) *Log {
	l := &Log{opt: opt}
	if opt.Files > 0 {
		l.opt.Keep = keepAll
	} else {
		l.opt.Files = maxFiles
	}
	l.changed.L = &l.mu
	l.discardBufferedRecordsLocked(0)
	return l
}

// IsEnabled reports whether Enable has ever been called, including before a restart.
func (l *Log) IsEnabled() bool {
	_, err := l.opt.FS.Stat(l.opt.Dir)
	return err == nil
}

// Enable turns on event recording across restarts, by creating the event directory.
func (l *Log) Enable() {
	if err := l.opt.FS.MkdirAll(l.opt.Dir); err != nil {
		l.opt.Log.Warn("cannot create the inotify event directory; "+
			"inotify clients will miss events after a restart", "err", err)
	}
}

// discardBufferedRecordsLocked drops the events held in memory and makes the log continue with
// transaction lastTxID+1.
func (l *Log) discardBufferedRecordsLocked(lastTxID dfs.TxID) {
	l.first, l.last = lastTxID+1, lastTxID
	l.pending = nil
	l.cached = nil
	l.open = chunk{first: lastTxID + 1}
	l.changed.Broadcast() // wake Flush callers waiting for discarded chunks
}

// ResetToImageTxID repositions the log after the fsimage of imageTxID was loaded. It discards later
// events, which edit log replay will regenerate. Earlier events are kept if they reach imageTxID
// without a gap.
func (l *Log) ResetToImageTxID(imageTxID dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardBufferedRecordsLocked(imageTxID)
	if l.cluster != "" {
		l.deleteNonContiguousFilesLocked(imageTxID)
	}
}

// DiscardEventsThroughTxID discards all events up to and including transaction tx, so that readers
// see a gap. Use it when no event can describe a change, such as a namespace rollback.
func (l *Log) DiscardEventsThroughTxID(tx dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardBufferedRecordsLocked(tx)
	l.files = nil // the dropped event files are deleted from disk later
	l.wakeReadersLocked()
}

func (l *Log) wakeReadersLocked() {
	if l.added != nil {
		close(l.added)
		l.added = nil
	}
}

// Add appends the events of transaction tx. Any TxIDs skipped since the last call belong to Raft's
// own log entries, and are recorded as having no events.
func (l *Log) Add(tx dfs.TxID, rec []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if tx <= l.last || tx > l.last+maxTxIDGap {
		l.discardBufferedRecordsLocked(tx - 1)
		l.files = nil
	}

	for l.last+1 < tx {
		l.open.appendRecord(nil)
		l.last++
	}
	l.open.appendRecord(rec)
	l.last = tx

	if len(l.open.data) >= chunkSize {
		l.endChunkLocked()
	}
	if len(rec) > 0 {
		l.wakeReadersLocked()
	}
}

// EndChunk finishes the in-memory chunk of events, so that it can be written to a file. It is
// called at a checkpoint, because an edit log replay regenerates only the events after it.
func (l *Log) EndChunk() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endChunkLocked()
}

func (l *Log) endChunkLocked() {
	if l.open.count == 0 {
		return
	}

	full := l.open
	l.pending = append(l.pending, &full)
	l.open = chunk{first: l.last + 1}

	// If too many chunks are pending, drop the oldest. The files go with them, because the range of
	// available events must have no gap.
	limit := maxPendingChunks
	if l.opt.Keep <= 0 {
		limit = maxMemoryOnlyChunks
	}
	if excess := len(l.pending) - limit; excess > 0 {
		l.pending = slices.Delete(l.pending, 0, excess)
		l.files = nil
		l.first = l.pending[0].first
	}
	l.changed.Broadcast()
}

// Open picks up the event files that precede the loaded fsimage and starts the background writer.
func (l *Log) Open(clusterID string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cluster = clusterID
	if l.opt.Keep <= 0 {
		return
	}
	l.deleteNonContiguousFilesLocked(l.first - 1)
	l.wg.Go(l.writeLoop)
}

// deleteNonContiguousFilesLocked keeps only the event files that lead up to lastTxID without a gap.
// Later files hold transactions that will be replayed or were truncated.
func (l *Log) deleteNonContiguousFilesLocked(lastTxID dfs.TxID) {
	l.files = nil
	entries, err := l.opt.FS.ReadDir(l.opt.Dir)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			l.opt.Log.Warn("cannot read inotify events that clients have not received yet", "err", err)
		}
		return
	}

	for _, entry := range slices.Backward(entries) {
		span, ok := parseChunkFileName(entry.Name)
		if !ok {
			// Remove a temporary file left by a crash. If that fails, the next start tries again.
			if strings.HasPrefix(entry.Name, "."+filePrefix) {
				_ = l.opt.FS.Remove(path.Join(l.opt.Dir, entry.Name))
			}
			continue
		}

		// Check the cluster ID of the newest event file only. Older ones are checked when read.
		if span.last == lastTxID && (len(l.files) > 0 || l.mayBelongToCluster(span)) {
			l.files = append(l.files, span)
			lastTxID = span.first - 1
			continue
		}
		l.removeFile(span)
	}

	slices.Reverse(l.files)
	if len(l.files) > 0 {
		l.first = l.files[0].first
	}
}

// filePath returns the path of the event file for the given transactions.
func (l *Log) filePath(span txRange) string {
	return path.Join(l.opt.Dir, chunkFileName(span.first, span.last))
}

// mayBelongToCluster reports whether an event file is neither corrupt nor another cluster's. An I/O
// error may be transient, so it is no reason to delete the file and all older ones.
func (l *Log) mayBelongToCluster(span txRange) bool {
	_, err := readChunkFile(l.opt.FS, l.filePath(span), span, l.cluster)
	return !dfs.Is(err, dfs.Corrupt)
}

func (l *Log) removeFile(span txRange) {
	if err := l.opt.FS.Remove(l.filePath(span)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.opt.Log.Warn("cannot remove an old inotify event file", "err", err)
	}
}

// writeLoop writes each queued chunk of events to its own file, until the Log is closed.
func (l *Log) writeLoop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		for len(l.pending) == 0 && !l.closed {
			l.isStalled = false
			l.changed.Wait()
		}
		if len(l.pending) == 0 {
			return
		}

		oldest := l.pending[0]
		l.mu.Unlock()
		err := l.writeChunkFile(oldest)
		l.mu.Lock()

		// A stalled directory may return. Dropping the chunk would also drop all earlier events.
		l.isStalled = errors.Is(err, vfs.ErrStalled) && !l.closed
		if l.isStalled {
			l.changed.Broadcast()
			l.waitForChangeLocked(stallRetryInterval)
			continue
		}

		expiredFiles := l.recordChunkWrittenLocked(oldest, err)
		l.changed.Broadcast()
		l.mu.Unlock()
		for _, span := range expiredFiles {
			l.removeFile(span)
		}
		l.mu.Lock()
	}
}

// waitForChangeLocked waits until l.changed is signaled, or for at most the given time.
func (l *Log) waitForChangeLocked(limit time.Duration) {
	timer := time.AfterFunc(limit, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changed.Broadcast()
	})
	defer timer.Stop()
	l.changed.Wait()
}

func (l *Log) writeChunkFile(c *chunk) error {
	if err := l.opt.FS.MkdirAll(l.opt.Dir); err != nil {
		return fmt.Errorf("changes: %w", err)
	}

	file := c.encode(l.cluster)
	if l.opt.HasSpace != nil && !l.opt.HasSpace(int64(len(file))) {
		return errors.New("the remaining disk space is reserved for the edit log and images")
	}
	return l.opt.FS.Publish(l.filePath(txRange{c.first, c.lastTxID()}), func(w io.Writer) error {
		_, err := w.Write(file)
		return err
	})
}

// recordChunkWrittenLocked updates the list of event files after an attempt to write c. It returns
// the files that the caller should delete.
func (l *Log) recordChunkWrittenLocked(c *chunk, writeErr error) (expiredFiles []txRange) {
	if len(l.pending) == 0 || l.pending[0] != c {
		return []txRange{{c.first, c.lastTxID()}} // the log was reset during the write
	}
	l.pending = slices.Delete(l.pending, 0, 1)

	if writeErr != nil {
		if !l.writeFailed {
			l.opt.Log.Warn("cannot write inotify events; inotify clients and the history window may miss some",
				"dir", l.opt.Dir, "err", writeErr)
		}
		l.writeFailed = true
		l.files = nil
		l.first = c.lastTxID() + 1
		return nil
	}

	l.cached = c
	l.writeFailed = false
	l.files = append(l.files, txRange{c.first, c.lastTxID()})

	isExpired := func(file txRange) bool {
		return file.last+dfs.TxID(l.opt.Keep) < l.last || file.last < l.deletableBefore
	}
	for len(l.files) > l.opt.Files || len(l.files) > 1 && isExpired(l.files[0]) {
		expiredFiles = append(expiredFiles, l.files[0])
		l.files = slices.Delete(l.files, 0, 1)
		l.first = l.files[0].first
	}
	return expiredFiles
}

// AllowDeletingFilesBefore allows the event files before the given transaction to be deleted at the
// next write.
func (l *Log) AllowDeletingFilesBefore(before dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deletableBefore = before
}

// Flush waits until the events up to transaction tx are written to files, or the write has failed
// or stalled. EndChunk must have been called after tx was added.
func (l *Log) Flush(tx dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opt.Keep <= 0 || l.cluster == "" {
		return
	}
	for !l.closed && !l.isStalled && len(l.pending) > 0 && l.pending[0].first <= tx {
		l.changed.Wait()
	}
}

// Close writes the queued chunks of events to files and stops the background writer.
func (l *Log) Close() {
	l.mu.Lock()
	l.closed = true
	l.changed.Broadcast()
	l.mu.Unlock()
	l.wg.Wait()
}

// Read passes the encoded events of every transaction with an ID >= from to the callback, until it
// returns false. It returns the range of transactions visited. If some were already discarded,
// first > from. Both results are 0 if the requested transaction does not exist yet.
func (l *Log) Read(from dfs.TxID, each func(tx dfs.TxID, rec []byte) bool) (first, last dfs.TxID) {
	for {
		c, ok := l.findChunkForTxID(max(from, 1), first == 0)
		if !ok && first == 0 {
			return l.emptyReadRange(from)
		}
		if !ok {
			return first, last
		}

		for tx, rec := range c.recordsFrom(from) {
			if first == 0 {
				first = tx
			}
			last = tx
			if !each(tx, rec) {
				return first, last
			}
		}
		from = c.lastTxID() + 1
	}
}

// emptyReadRange returns the TxID range that Read reports when it has no records to return.
func (l *Log) emptyReadRange(from dfs.TxID) (first, last dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from > l.last {
		return 0, 0
	}
	return l.first, l.last
}

// findChunkForTxID returns the chunk that holds tx. If tx was discarded and skipGap is set, it
// returns the oldest chunk instead.
func (l *Log) findChunkForTxID(tx dfs.TxID, skipGap bool) (chunk, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		if tx < l.first && !skipGap {
			return chunk{}, false // the chunk was discarded; the next Read reports the gap
		}

		tx = max(tx, l.first)
		if tx > l.last {
			return chunk{}, false
		}

		if tx >= l.open.first {
			return l.open, true
		}
		for _, c := range l.pending {
			if c.first <= tx && tx <= c.lastTxID() {
				return *c, true
			}
		}
		if l.cached != nil && l.cached.first <= tx && tx <= l.cached.lastTxID() {
			return *l.cached, true
		}
		if c := l.loadChunkFileLocked(tx); c != nil {
			return *c, true
		}
	}
}

// loadChunkFileLocked reads the event file that contains tx, releasing the lock meanwhile. On an
// error it discards that file and all earlier ones, and returns nil.
func (l *Log) loadChunkFileLocked(tx dfs.TxID) *chunk {
	at := slices.IndexFunc(l.files, func(s txRange) bool { return s.first <= tx && tx <= s.last })
	if at < 0 {
		l.first = max(l.first, tx+1) // should not happen; skip tx so that the caller cannot loop forever
		return nil
	}

	span := l.files[at]
	l.mu.Unlock()
	c, err := readChunkFile(l.opt.FS, l.filePath(span), span, l.cluster)
	l.mu.Lock()
	if err == nil {
		l.cached = c
		return c
	}

	// The list of files may have changed while the lock was released.
	if at := slices.Index(l.files, span); at >= 0 {
		// Do not warn about a missing file: it was deleted to free disk space, and that was logged.
		if !errors.Is(err, fs.ErrNotExist) {
			l.opt.Log.Warn("cannot read an inotify event file; inotify clients may miss events", "err", err)
		}
		l.files = slices.Delete(l.files, 0, at+1)
		l.first = span.last + 1
	}
	return nil
}

// LastTxID returns the ID of the newest transaction.
func (l *Log) LastTxID() dfs.TxID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Wait blocks until there is a transaction newer than after, or ctx is done. Transactions without
// events do not wake it.
func (l *Log) Wait(ctx context.Context, after dfs.TxID) error {
	l.mu.Lock()
	if l.last > after {
		l.mu.Unlock()
		return nil
	}

	if l.added == nil {
		l.added = make(chan struct{})
	}
	added := l.added
	l.mu.Unlock()

	select {
	case <-added:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
