package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/security/kms"
	"redoubt/internal/wire/datatransfer"
)

// OpenOptions configures OpenFile.
type OpenOptions struct {
	// NoVerify returns corrupt data instead of an error. If no replica or parity can supply verified
	// bytes, the block is read without checksums from then on.
	NoVerify bool
}

// File is a file open for reading, like DFSInputStream in HDFS.
//
// Read, Seek and WriteTo share one stream from a DataNode and must not be called concurrently.
// ReadAt sends a separate request over a pooled connection and is safe for concurrent use, also
// with those methods.
type File struct {
	c    *Client
	ctx  context.Context // cancels all reads of this file
	stop context.CancelFunc
	path string
	opt  OpenOptions
	// key and cipher are nil unless the file is encrypted.
	key    *dfs.FileEncryption
	cipher *kms.Cipher
	ec     *stripeLayout // nil unless the file is striped

	// isHedged rules out short-circuit reads, which can't be canceled while a disk stalls.
	isHedged          bool
	shortCircuitBytes atomic.Int64
	// needsAllReplicas is set if no replica can stand in for another, and reads are not retried.
	needsAllReplicas bool

	// mu guards the fields below, which concurrent reads of the file share.
	mu sync.Mutex
	// size is the file's length when it was opened. It does not grow, so the reader has a
	// consistent view of a file that is being written.
	size   int64
	blocks []dfs.LocatedBlock // cached block locations, sorted by file offset
	// failed maps each failed DataNode's UUID to when it failed. Reads avoid it for a minute.
	failed map[string]time.Time
	// unverified lists the blocks and block groups that are read without checksums.
	unverified []dfs.BlockID

	// pos is the file offset of the next Read. It and the fields below are used only by Read, Seek
	// and WriteTo.
	pos             int64
	cur             replicaStream // stream of the current block; nil between blocks
	loc             *dfs.LocatedBlock
	node            *dfs.DataNodeID // the DataNode of the current stream
	buffered        []byte          // bytes received from the DataNode but not yet returned to the caller
	streamRemaining int64           // bytes left in the current stream
	// stripeReader serves sequential reads of a striped file, and prefetches the next stripes.
	stripeReader *stripedReadAhead
}

const (
	// failedNodeExpiry is how long a failed DataNode is avoided.
	failedNodeExpiry = time.Minute
	// locationPrefetchSize is how many bytes of a file one getBlockLocations RPC covers.
	locationPrefetchSize = 10 * dfs.DefaultBlockSize
	// openRetryDelay is how long Open waits before it retries if the DataNodes do not have the
	// file's newly allocated last block yet.
	openRetryDelay = 400 * time.Millisecond
	// maxDrainBytes is how many remaining bytes of an abandoned block read the client will receive
	// and discard in order to reuse the DataNode connection. Beyond that, a new connection is
	// cheaper.
	maxDrainBytes = 64 << 10
	// Backoff before refreshing a block's locations after all its replicas have failed.
	initialRefreshBackoff = time.Second
	maxRefreshBackoff     = 4 * time.Second
)

// Open opens a file for reading. Canceling ctx also cancels its reads.
func (c *Client) Open(ctx context.Context, path string) (*File, error) {
	return c.OpenFile(ctx, path, OpenOptions{})
}

// OpenFile is like Open but takes options.
func (c *Client) OpenFile(ctx context.Context, path string, opt OpenOptions) (*File, error) {
	f := &File{c: c, path: path, opt: opt, failed: map[string]time.Time{}}
	f.ctx, f.stop = context.WithCancel(ctx)

	began := time.Now()
	for try := 0; ; try++ {
		located, err := c.BlockLocations(ctx, path, 0, locationPrefetchSize)
		roundBegan := time.Now()
		if err == nil {
			err = f.initFromLocatedBlocks(located)
		}
		if err == nil {
			f.key = located.Encryption
			if f.cipher, err = c.newCipherForFile(ctx, f.key); err != nil {
				f.stop()
				return nil, err
			}
			return f, nil
		}

		// Retry, because the DataNodes might not have created a newly allocated last block yet.
		lacksLastBlock := located != nil && dfs.Is(err, dfs.Unavailable)
		canRetry := try < c.cfg.Read.Attempts || c.shouldOutlastDelay(began, roundBegan, err)
		if !lacksLastBlock || !canRetry || backoff.Sleep(ctx, openRetryDelay) != nil {
			f.stop()
			return nil, err
		}
	}
}

// Size returns the length in bytes that was visible when the file was opened.
func (f *File) Size() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.size
}

// initFromLocatedBlocks initializes the file's size and blocks from the NameNode's response. The
// NameNode's length excludes a last block under construction, so that block's visible length comes
// from the DataNodes. A block group is readable only once it is complete.
func (f *File) initFromLocatedBlocks(located *dfs.LocatedBlocks) (err error) {
	if err := checkCipherSupported("read", f.path, located.Encryption); err != nil {
		return err
	}
	if f.ec, err = f.c.newStripeLayout("read", f.path, located.ECPolicy); err != nil {
		return err
	}

	blocks := located.Blocks
	size := located.FileLength
	if located.Last != nil && !located.LastComplete && f.ec == nil {
		last := *located.Last
		if len(last.Locs) > 0 {
			length, err := f.fetchVisibleLength(&last)
			if err != nil {
				return err
			}
			last.Length = length
		} else if last.Length > 0 {
			return &dfs.Error{
				Op:   "open",
				Path: f.path,
				Kind: dfs.Unavailable,
				Msg:  "Could not obtain the last block locations.",
			}
		}

		size += last.Length
		isLast := func(b dfs.LocatedBlock) bool { return b.ID == last.ID }
		blocks = slices.DeleteFunc(slices.Clone(blocks), isLast)
		blocks = append(blocks, last)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = max(f.size, size)
	f.cacheBlockLocationsLocked(blocks)
	return nil
}

// cacheBlockLocationsLocked adds the given blocks to the file's location cache, replacing older
// entries for them.
func (f *File) cacheBlockLocationsLocked(blocks []dfs.LocatedBlock) {
	fresh := map[dfs.BlockID]bool{}
	for i := range blocks {
		fresh[blocks[i].ID] = true
	}

	merged := make([]dfs.LocatedBlock, 0, len(f.blocks)+len(blocks))
	for _, b := range f.blocks {
		if !fresh[b.ID] {
			merged = append(merged, b)
		}
	}
	merged = append(merged, blocks...)
	sort.SliceStable(merged, func(i, j int) bool { return merged[i].Offset < merged[j].Offset })
	f.blocks = merged
}

// fetchVisibleLength asks the DataNodes for the visible length of a block under construction. It
// ignores responses below the length known to the NameNode. If no DataNode has the block and the
// NameNode's length is 0, the block is empty.
func (f *File) fetchVisibleLength(block *dfs.LocatedBlock) (int64, error) {
	missing := 0
	var lastErr error
	for _, loc := range block.Locs {
		length, err := f.c.fetchReplicaVisibleLength(f.ctx, loc, block)
		if err == nil && length >= block.Length {
			return length, nil
		}

		if err == nil {
			err = dfs.Errorf(dfs.Unavailable, "DataNode %s has %d bytes of %d", loc.Node.IP, length, block.Length)
		}
		if dfs.Is(err, dfs.ReplicaNotFound) {
			missing++
		}
		if isSilentNodeError(err) {
			f.markDatanodeFailed(loc.Node.UUID) // or the first read would wait for it again
		}
		lastErr = err
	}

	if missing == len(block.Locs) && block.Length == 0 {
		return 0, nil
	}
	return 0, &dfs.Error{
		Op:   "open",
		Path: f.path,
		Kind: dfs.Unavailable,
		Msg:  fmt.Sprintf("Cannot obtain block length for %s of %s", block.Block, f.path),
		Err:  lastErr,
	}
}

// locateBlockAtOffset returns the block that contains offset off, asking the NameNode if necessary.
func (f *File) locateBlockAtOffset(ctx context.Context, off int64) (*dfs.LocatedBlock, error) {
	for range 2 {
		f.mu.Lock()
		i := sort.Search(len(f.blocks), func(i int) bool { return f.blocks[i].Offset+f.blocks[i].Length > off })
		if i < len(f.blocks) && f.blocks[i].Offset <= off {
			b := f.blocks[i]
			f.mu.Unlock()
			return &b, nil
		}
		f.mu.Unlock()

		if err := f.refreshBlockLocations(ctx, off); err != nil {
			return nil, err
		}
	}
	return nil, &dfs.Error{
		Op:   "read",
		Path: f.path,
		Kind: dfs.Other,
		Msg:  fmt.Sprintf("%s has no block at %d: the file changed while it was being read", f.path, off),
	}
}

// refreshBlockLocations fetches the file's block locations from the NameNode again, starting at
// file offset off.
func (f *File) refreshBlockLocations(ctx context.Context, off int64) error {
	located, err := f.c.BlockLocations(ctx, f.path, off, locationPrefetchSize)
	if err != nil {
		return err
	}

	if located.Last != nil && !located.LastComplete {
		// The last block keeps the length that was visible when the file was opened.
		f.mu.Lock()
		for _, b := range f.blocks {
			if b.ID == located.Last.ID {
				located.Last.Length = b.Length
			}
		}
		f.mu.Unlock()

		isLast := func(b dfs.LocatedBlock) bool { return b.ID == located.Last.ID }
		located.Blocks = slices.DeleteFunc(located.Blocks, isLast)
		located.Blocks = append(located.Blocks, *located.Last)
	}

	// Locations are fetched by path, and the path may name another file by now.
	f.mu.Lock()
	defer f.mu.Unlock()
	hasSameFormat := haveSameEncryptionKey(f.key, located.Encryption) && f.ec.matchesECPolicy(located.ECPolicy)
	if f.wasFileReplacedLocked(located.Blocks) || !hasSameFormat {
		return &dfs.Error{
			Op:   "read",
			Path: f.path,
			Kind: dfs.Other,
			Msg:  fmt.Sprintf("Blocklist for %s has changed!", f.path),
		}
	}
	f.cacheBlockLocationsLocked(located.Blocks)
	return nil
}

// wasFileReplacedLocked reports whether newly fetched block locations conflict with the cached
// ones, which means that another file has replaced this one. The read must then fail.
func (f *File) wasFileReplacedLocked(blocks []dfs.LocatedBlock) bool {
	for i := range blocks {
		b := &blocks[i]
		for j := range f.blocks {
			old := &f.blocks[j]
			overlaps := old.Offset < b.Offset+b.Length && b.Offset < old.Offset+old.Length
			if overlaps && old.ID != b.ID {
				return true
			}
		}
	}
	return false
}

func (f *File) newReadBlockRequest(block *dfs.LocatedBlock, off, length int64) *datatransfer.ReadRequest {
	req := &datatransfer.ReadRequest{
		Block:  blockRefWithToken(block),
		Client: f.c.holder,
		Offset: off - block.Offset,
		Length: length,
	}
	f.declineChecksumsIfUnverified(req, block.ID)
	return req
}

// fillReadBuffer refills the read buffer from the DataNodes, or returns io.EOF at the end of the
// file.
func (f *File) fillReadBuffer(sizeHint int64) error {
	for len(f.buffered) == 0 {
		if f.pos >= f.Size() {
			f.closeBlockStream()
			return io.EOF
		}
		if f.ec != nil {
			return f.fillBufferFromStripes(sizeHint)
		}
		if f.cur == nil {
			if err := f.openBlockStream(); err != nil {
				return err
			}
			continue
		}

		data, err := f.cur.nextPacket()
		if err == nil {
			f.decrypt(data, f.pos)
			f.buffered = data
			f.streamRemaining -= int64(len(data))
			continue
		}
		if err == io.EOF {
			f.cur.drain()
			f.cur = nil
			continue
		}

		f.handleBlockStreamFailure(err)
		if f.ctx.Err() != nil {
			return &dfs.Error{Op: "read", Path: f.path, Kind: dfs.Canceled, Err: f.ctx.Err()}
		}
	}
	return nil
}

// openBlockStream starts reading from a DataNode, from the current file position to the end of the
// block that contains it.
func (f *File) openBlockStream() error {
	return f.readWithReplicaFailover(f.pos, func(block *dfs.LocatedBlock, loc *dfs.ReplicaLoc) error {
		length := min(block.Offset+block.Length, f.Size()) - f.pos // the block may have grown since Open
		stream, err := f.openReplicaStream(f.ctx, *loc, f.newReadBlockRequest(block, f.pos, length))
		if err != nil {
			return err
		}

		// Read the first packet now, so that a replica that opens but cannot be read is skipped.
		first, err := stream.nextPacket()
		if err != nil {
			stream.abort()
			return treatEOFAsUnexpected(err)
		}

		f.decrypt(first, f.pos)
		f.cur = stream
		f.node = &loc.Node.DataNodeID
		f.loc = block
		f.buffered = first
		f.streamRemaining = length - int64(len(first))
		return nil
	})
}

func treatEOFAsUnexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// handleBlockStreamFailure closes a failed DataNode stream. The read resumes on another replica,
// just after the last verified byte.
func (f *File) handleBlockStreamFailure(err error) {
	f.cur.abort()
	f.cur, f.buffered = nil, nil
	f.markDatanodeFailed(f.node.UUID)

	if dfs.Is(err, dfs.Corrupt) {
		for i := range f.loc.Locs {
			if f.loc.Locs[i].Node.UUID == f.node.UUID {
				// Keep reading even if reporting the corrupt replica fails.
				_ = f.c.Admin().ReportBadBlocks(f.ctx, f.loc, f.loc.Locs[i:i+1])
			}
		}
	}
}

// closeBlockStream ends the current read from a DataNode. If few bytes remain, it discards them so
// that the connection can be reused.
func (f *File) closeBlockStream() {
	if f.stripeReader != nil {
		f.stripeReader.shutdown()
		f.stripeReader, f.buffered = nil, nil
	}
	if f.cur == nil {
		return
	}

	if f.streamRemaining <= maxDrainBytes {
		f.cur.drain()
	} else {
		f.cur.abort()
	}
	f.cur, f.buffered = nil, nil
}

// Read reads up to len(p) bytes.
func (f *File) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := f.fillReadBuffer(int64(len(p))); err != nil {
		return 0, err
	}

	n := copy(p, f.buffered)
	f.buffered = f.buffered[n:]
	f.pos += int64(n)
	return n, nil
}

// WriteTo writes the rest of the file to w, without copying the received data to an intermediate
// buffer.
func (f *File) WriteTo(w io.Writer) (int64, error) {
	var total int64
	for {
		err := f.fillReadBuffer(math.MaxInt64)
		if err == io.EOF {
			return total, nil
		}
		if err != nil {
			return total, err
		}

		n, err := w.Write(f.buffered)
		f.buffered = f.buffered[n:]
		f.pos += int64(n)
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
}

// Seek sets the offset of the next Read. Reading past the end of the file returns io.EOF.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += f.pos
	case io.SeekEnd:
		offset += f.Size()
	}
	// The upper limit keeps later offset arithmetic from overflowing.
	if offset < 0 || offset > math.MaxInt64/2 {
		return 0, &dfs.Error{
			Op:   "seek",
			Path: f.path,
			Kind: dfs.IllegalArgument,
			Msg:  "Cannot seek to negative offset",
			Err:  fs.ErrInvalid,
		}
	}

	skip := offset - f.pos
	switch {
	case skip >= 0 && skip <= int64(len(f.buffered)):
		f.buffered = f.buffered[skip:]
	case f.ec != nil:
		f.buffered = nil // keep the prefetched stripes, which might contain the new offset
	default:
		f.closeBlockStream()
	}
	f.pos = offset
	return offset, nil
}

// Unbuffer releases the DataNode stream and buffers used by Read, like unbuffer in HDFS. The next
// Read continues at the same offset.
func (f *File) Unbuffer() { f.closeBlockStream() }

// Close cancels all reads. It always returns nil.
func (f *File) Close() error {
	f.closeBlockStream()
	f.stop()
	return nil
}
