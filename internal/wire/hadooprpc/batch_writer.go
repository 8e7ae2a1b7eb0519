package hadooprpc

import (
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"redoubt/internal/wire/membudget"
)

const maxRetainedReadBuffer = 256 << 10 // read buffers above this size are not reused

// writeBufferPool holds empty write buffers. A connection borrows one only while it has frames to
// write, so idle connections use no buffer memory.
var writeBufferPool = sync.Pool{New: func() any { return new([]byte) }}

const maxPooledWriteBuffer = 2 * maxUnsent // write buffers above this size are not pooled

// batchWriter collects frames and writes them with few system calls. It has no goroutine of its
// own: a caller that adds a frame while no write is in progress writes it immediately, so a lone
// frame never waits. Frames added during a write go out together in the next one.
//
//	caller 1   adds a frame and writes it     ----- write ----->
//	caller 2       adds a frame                     sent with caller 3's
//	caller 3           adds a frame                 ----- write ----->
//
// With 64 calls in flight, one write carries dozens of frames. A dedicated writer goroutine would
// add two context switches to each call.
type batchWriter struct {
	nc      net.Conn
	timeout time.Duration // timeout of each write; 0 means none
	onError func(error)   // error callback; called at most once, without holding mu
	// confirm, if set, checks that this server is still the Raft leader. It is called before
	// sending responses that a deposed leader must not send.
	confirm func(term uint64) error
	// wrapped applies SASL integrity or privacy, if negotiated. Only the goroutine that is
	// currently writing uses it.
	wrapped *frameWrapper
	// budget is charged for large responses. It is set, under mu, before the first call.
	budget membudget.Share

	mu      sync.Mutex
	drained sync.Cond // signaled after each write
	// buf holds the frames waiting to be written, and pooled points to its memory in
	// writeBufferPool. unconfirmed lists the frames that must wait for a Raft leadership check.
	// spareOffsets is a reusable slice for the next such list.
	buf          []byte
	pooled       *[]byte
	unconfirmed  unconfirmedFrames
	spareOffsets []int
	budgeted     int  // bytes of buf that are charged to the budget
	writing      bool // a write is in progress and will pick up new frames
	// flushPaused is set by pauseFlushing, and makes frames queue up unwritten until
	// resumeFlushing.
	flushPaused bool
	err         error
	deadline    time.Time // the last write deadline set
	flushers    sync.WaitGroup
}

func (b *batchWriter) init(nc net.Conn, timeout time.Duration, onError func(error)) {
	b.nc = nc
	b.timeout = timeout
	b.onError = onError
	b.drained.L = &b.mu
}

// growBufferLocked returns buf with capacity for n more bytes.
func (b *batchWriter) growBufferLocked(n int) []byte {
	if b.pooled == nil {
		b.pooled = writeBufferPool.Get().(*[]byte)
		b.buf = append(*b.pooled, b.buf...)
	}
	return slices.Grow(b.buf, n)
}

// flushLocked writes the pending frames unless another goroutine will. It releases mu while
// writing. If yieldFirst is set, it first lets other runnable goroutines add frames.
func (b *batchWriter) flushLocked(yieldFirst bool) {
	if b.writing || b.flushPaused || len(b.buf) == 0 || b.err != nil {
		return
	}

	b.writing = true
	if yieldFirst {
		b.mu.Unlock()
		runtime.Gosched()
		b.mu.Lock()
	}

	b.writeBatchLocked()

	// Frames queued during the write go out in the background, so that the caller can return.
	b.writing = len(b.buf) > 0 && b.err == nil
	if b.writing {
		b.flushers.Add(1)
		go b.writePendingFrames()
	}
}

func (b *batchWriter) writePendingFrames() {
	defer b.flushers.Done()

	b.mu.Lock()
	for len(b.buf) > 0 && b.err == nil {
		b.writeBatchLocked()
	}
	b.writing = false
	b.drained.Broadcast()
	b.mu.Unlock()
}

// writeBatchLocked writes the pending frames, releasing mu during the write.
func (b *batchWriter) writeBatchLocked() {
	if b.err != nil {
		return // the frames were discarded while flushLocked yielded
	}

	// Take the batch, so that other goroutines can queue the next one during the write.
	frames := b.buf
	pooled := b.pooled
	unconfirmed := b.unconfirmed
	budget, budgeted := b.budget, b.budgeted
	b.buf, b.pooled = nil, nil
	b.budgeted = 0
	b.unconfirmed = unconfirmedFrames{offsets: b.spareOffsets[:0]}
	b.spareOffsets = nil

	// Renew the write deadline only after a quarter of the timeout, not for every write.
	renewDeadline := false
	if b.timeout > 0 {
		if now := time.Now(); now.Add(b.timeout * 3 / 4).After(b.deadline) {
			b.deadline, renewDeadline = now.Add(b.timeout), true
		}
	}
	deadline := b.deadline
	b.mu.Unlock()

	if renewDeadline {
		_ = b.nc.SetWriteDeadline(deadline) // ignore the error: the write below would report it too
	}
	if len(unconfirmed.offsets) > 0 && b.confirm != nil {
		if err := b.confirm(unconfirmed.term); err != nil {
			frames = unconfirmed.replaceWithStandbyErrors(frames, err)
		}
	}
	wire, err := b.wrapped.wrapFrames(frames)
	if err == nil {
		_, err = b.nc.Write(wire)
	}

	budget.Release(budgeted)
	if pooled != nil && cap(frames) <= maxPooledWriteBuffer {
		*pooled = frames[:0]
		writeBufferPool.Put(pooled)
	}

	b.mu.Lock()
	b.spareOffsets = unconfirmed.offsets
	if err != nil && b.err == nil {
		b.err = err
		b.discardFramesLocked()
		b.mu.Unlock()
		b.onError(err)
		b.mu.Lock()
	}
	b.drained.Broadcast()
}

// pauseFlushing makes frames queue up unwritten until resumeFlushing is called.
func (b *batchWriter) pauseFlushing() {
	b.mu.Lock()
	b.flushPaused = true
	b.mu.Unlock()
}

// resumeFlushing writes the frames queued since pauseFlushing. It then blocks until at most
// maxQueuedBytes are unsent, which slows down a peer that does not read.
func (b *batchWriter) resumeFlushing(maxQueuedBytes int) {
	b.mu.Lock()
	b.flushPaused = false
	b.flushLocked(false)
	for len(b.buf) > maxQueuedBytes && b.writing && b.err == nil {
		b.drained.Wait()
	}
	b.mu.Unlock()
}

// abortWithError discards the pending frames and makes all later writes no-ops.
func (b *batchWriter) abortWithError(err error) {
	b.mu.Lock()
	if b.err == nil {
		b.err = err
		b.discardFramesLocked()
	}
	b.drained.Broadcast()
	b.mu.Unlock()
}

// discardFramesLocked drops the pending frames.
func (b *batchWriter) discardFramesLocked() {
	b.budget.Release(b.budgeted)
	b.buf, b.budgeted = nil, 0
}

// pendingBytes returns the number of bytes waiting to be written.
func (b *batchWriter) pendingBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.buf)
}
