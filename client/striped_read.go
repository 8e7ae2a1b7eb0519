package client

import (
	"context"

	"redoubt/dfs"
)

const (
	// initialStripedReadAhead is the number of bytes that a striped file reads ahead after Open or
	// Seek. The amount grows as reads stay sequential, so random reads do not fetch whole stripes.
	initialStripedReadAhead = 128 << 10
	batchGrowth             = 8
)

// stripedReadAhead reads a striped file sequentially. Read consumes one batch of stripes while a
// goroutine fetches the next batch.
type stripedReadAhead struct {
	blockGroupReader
	stop context.CancelFunc
	size int64        // number of bytes to read in the next batch of stripes
	cur  *stripeBatch // stripes being consumed by Read; nil before the first read
	// next delivers the prefetched stripes, and is nil if no prefetch is running. During a
	// prefetch, only the prefetching goroutine may use the blockGroupReader.
	next chan stripeReadResult
}

type stripeReadResult struct {
	batch *stripeBatch
	err   error
}

// ECPolicy returns the erasure coding policy of a striped file, or nil for a replicated one.
func (f *File) ECPolicy() *dfs.ECPolicy {
	if f.ec == nil {
		return nil
	}
	return f.ec.ECPolicy
}

// fillBufferFromStripes refills the read buffer of a striped file, up to the end of one cell.
func (f *File) fillBufferFromStripes(sizeHint int64) error {
	if ahead := f.stripeReader; ahead != nil {
		// A short forward Seek may have landed in the stripes being prefetched, so load those.
		// Ignore errors, which might concern only the skipped bytes.
		isInPrefetch := ahead.next != nil &&
			f.pos > ahead.cur.to && f.pos < ahead.cur.to+f.ec.maxBytesPerStripeBatch()
		if isInPrefetch {
			_ = ahead.loadStripesAtOffset(ahead.cur.to)
		}

		// Start afresh unless the position is within the current batch or at its end.
		if ahead.cur == nil || f.pos < ahead.cur.from || f.pos > ahead.cur.to {
			f.closeBlockStream()
		}
	}

	if f.stripeReader == nil {
		f.stripeReader = &stripedReadAhead{
			blockGroupReader: blockGroupReader{f: f},
			size:             max(sizeHint, initialStripedReadAhead),
		}
		f.stripeReader.ctx, f.stripeReader.stop = context.WithCancel(f.ctx)
	}

	if ahead := f.stripeReader; ahead.cur == nil || !ahead.cur.contains(f.pos) {
		if err := ahead.loadStripesAtOffset(f.pos); err != nil {
			return err
		}
	}
	f.buffered = f.stripeReader.cur.cellBuffer(f.pos)
	return nil
}

// loadStripesAtOffset loads the stripes at a file offset. If the file is being read sequentially,
// it also starts prefetching the following stripes.
func (a *stripedReadAhead) loadStripesAtOffset(from int64) (err error) {
	a.cur.recycleBuffers()

	end := a.f.Size()
	isFullSize := a.size >= a.f.ec.maxBytesPerStripeBatch()
	switch {
	case a.next != nil:
		prefetched := <-a.next
		a.cur = prefetched.batch
		err = prefetched.err
		a.next = nil
	case isFullSize:
		a.cur, err = a.readStripeBatch(byteRange{from, end}, end)
	default:
		to := min(from+a.size, end)
		a.cur, err = a.readStripeBatch(byteRange{from, to}, to)
		a.size *= batchGrowth
	}

	if err == nil && isFullSize && a.cur.to < end {
		next, want := make(chan stripeReadResult, 1), byteRange{a.cur.to, end}
		a.next = next
		go func() {
			batch, err := a.readStripeBatch(want, end)
			next <- stripeReadResult{batch, err}
		}()
	}
	return err
}

// shutdown stops a striped file's read-ahead, closes its DataNode streams and frees its buffers.
func (a *stripedReadAhead) shutdown() {
	a.stop()
	if a.next != nil {
		(<-a.next).batch.recycleBuffers()
	}
	a.cur.recycleBuffers()
	a.close()
}

// readStripedAt fills p from offset off of a striped file. The range must lie within the file. On
// error, the first n bytes are valid.
func (f *File) readStripedAt(p []byte, off int64) (n int, err error) {
	reader := blockGroupReader{f: f, ctx: f.ctx}
	defer reader.close()

	for end := off + int64(len(p)); n < len(p); {
		batch, err := reader.readStripeBatch(byteRange{off + int64(n), end}, end)
		if err != nil {
			return n, err
		}
		for at := batch.from; at < batch.to; at = batch.cellEndOffset(at) {
			n += copy(p[n:], batch.cellBuffer(at))
		}
		batch.recycleBuffers()
	}
	return n, nil
}
