package webhdfs

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/client"
)

const (
	// chunkSize is the buffer size for copying file data. A client that reads largeChunkThreshold
	// bytes without stalling gets a larger buffer, if fewer than maxLargeBuffers are in use.
	chunkSize           = 64 << 10
	largeChunkSize      = 512 << 10
	largeChunkThreshold = 8 << 20
	maxLargeBuffers     = 128
	// maxStreamSlots limits the concurrent streaming reads from DataNodes, each of which holds 1
	// MiB of buffers. Further clients are served by positional reads, which need little memory.
	maxStreamSlots = 64
	// stripedStreamSlots is the share of maxStreamSlots that one erasure-coded read takes. It needs
	// more buffers than a replicated read, which takes 1.
	stripedStreamSlots = 8
	// stallTimeout is how long a client may take to accept a chunk before the server closes its
	// streaming read from the DataNode, to free the memory for other clients.
	stallTimeout = time.Second
	// clientIOTimeout is how long a client may make no progress before its connection is closed.
	// When the server is at its connection limit, the slowest clients are dropped much sooner.
	clientIOTimeout = time.Hour
)

// limitedCounter counts the uses of a limited resource, like a non-blocking semaphore.
type limitedCounter struct{ atomic.Int32 }

func (c *limitedCounter) tryAcquire(n, limit int32) bool {
	if c.Add(n) <= limit {
		return true
	}
	c.Add(-n)
	return false
}

var streamSlotsInUse, largeBuffersInUse limitedCounter

// buffer is a pooled buffer for copying file data to or from an HTTP client.
type buffer struct{ bytes []byte }

var (
	bufferPool      = sync.Pool{New: func() any { return &buffer{make([]byte, chunkSize)} }}
	largeBufferPool = sync.Pool{New: func() any { return &buffer{make([]byte, largeChunkSize)} }}
)

// getPooledBuffer returns a pooled buffer, a large one if wantLarge is set and one is available.
func getPooledBuffer(wantLarge bool) *buffer {
	if wantLarge && largeBuffersInUse.tryAcquire(1, maxLargeBuffers) {
		return largeBufferPool.Get().(*buffer)
	}
	return bufferPool.Get().(*buffer)
}

func (b *buffer) returnToPool() {
	if len(b.bytes) == chunkSize {
		bufferPool.Put(b)
		return
	}
	largeBufferPool.Put(b)
	largeBuffersInUse.Add(-1)
}

// bodyReader reads a request's body, and fails if a read blocks for clientIOTimeout.
type bodyReader struct{ re *request }

func (r bodyReader) Read(b []byte) (int, error) {
	control := http.NewResponseController(r.re.w)
	_ = control.SetReadDeadline(time.Now().Add(clientIOTimeout)) // test recorders have no deadlines
	return r.re.r.Body.Read(b)
}

// deadlineWriter writes to a client, and fails if a write blocks for clientIOTimeout.
type deadlineWriter struct {
	w       io.Writer
	control *http.ResponseController
}

func (re *request) newDeadlineWriter() deadlineWriter {
	return deadlineWriter{re.w, http.NewResponseController(re.w)}
}

func (w deadlineWriter) Write(b []byte) (int, error) {
	_ = w.control.SetWriteDeadline(time.Now().Add(clientIOTimeout)) // test recorders have no deadlines
	return w.w.Write(b)
}

// clearDeadline keeps the write deadline from affecting the connection's next request.
func (w deadlineWriter) clearDeadline() { _ = w.control.SetWriteDeadline(time.Time{}) }

// readResult is a chunk read from a file.
type readResult struct {
	buf *buffer
	n   int
	err error
}

// readAheadReader reads a byte range of an HDFS file, staying one buffer ahead of the HTTP client.
type readAheadReader struct {
	f               *client.File
	off, end        int64
	hasStream       bool
	bytesSinceStall int64 // bytes read since the client last stalled
}

// copyTo writes the requested byte range to out, reading the next chunk while one is being sent, so
// that disk and network work in parallel. Calling stop cancels the read.
func (r *readAheadReader) copyTo(out io.Writer, stop func()) error {
	// Two credits allow one chunk to be read while the other is being sent.
	credits, results := make(chan struct{}, 2), make(chan readResult, 2)
	credits <- struct{}{}
	credits <- struct{}{}
	go r.readLoop(credits, results)

	var err error
	for chunk := range results {
		_, err = out.Write(chunk.buf.bytes[:chunk.n])
		if err == nil {
			err = chunk.err
		}
		chunk.buf.returnToPool()
		if err != nil {
			break
		}
		credits <- struct{}{}
	}

	stop()
	close(credits)
	for chunk := range results { // wait until readLoop is done with the file
		chunk.buf.returnToPool()
	}
	return err
}

// readLoop reads the file into the results channel, one chunk for each value on the credits
// channel. If the HTTP client stalls, it closes the stream from the DataNode.
func (r *readAheadReader) readLoop(credits <-chan struct{}, results chan<- readResult) {
	defer close(results)
	defer r.releaseDataNodeStream()

	stallTimer := time.NewTimer(stallTimeout)
	defer stallTimer.Stop()
	for r.off < r.end {
		var more bool
		select {
		case _, more = <-credits:
		case <-stallTimer.C:
			r.releaseDataNodeStream()
			_, more = <-credits
		}
		if !more {
			return
		}

		chunk := r.readChunk()
		results <- chunk
		if chunk.err != nil {
			return
		}
		stallTimer.Reset(stallTimeout)
	}
}

// readChunk reads the next chunk of the file. It streams from the DataNode if the range is long and
// maxStreamSlots allows, and otherwise uses a positional read.
func (r *readAheadReader) readChunk() readResult {
	remaining := r.end - r.off
	wantsStream := !r.hasStream && remaining > largeChunkSize
	if wantsStream && streamSlotsInUse.tryAcquire(r.streamSlotsNeeded(), maxStreamSlots) {
		r.hasStream = true
		_, _ = r.f.Seek(r.off, io.SeekStart) // Seek cannot fail for this offset
	}

	chunk := readResult{buf: getPooledBuffer(r.bytesSinceStall >= largeChunkThreshold)}
	dst := chunk.buf.bytes[:min(int64(len(chunk.buf.bytes)), remaining)]
	if r.hasStream {
		chunk.n, chunk.err = io.ReadFull(r.f, dst)
	} else {
		chunk.n, chunk.err = r.f.ReadAt(dst, r.off)
	}

	r.off += int64(chunk.n)
	r.bytesSinceStall += int64(chunk.n)
	return chunk
}

// streamSlotsNeeded returns how much a streaming read of the file counts toward maxStreamSlots.
func (r *readAheadReader) streamSlotsNeeded() int32 {
	if r.f.ECPolicy() != nil {
		return stripedStreamSlots
	}
	return 1
}

// releaseDataNodeStream ends a streaming read, freeing its DataNode connection, its buffers and its
// share of maxStreamSlots.
func (r *readAheadReader) releaseDataNodeStream() {
	r.bytesSinceStall = 0
	if r.hasStream {
		r.f.Unbuffer()
		r.hasStream = false
		streamSlotsInUse.Add(-r.streamSlotsNeeded())
	}
}
