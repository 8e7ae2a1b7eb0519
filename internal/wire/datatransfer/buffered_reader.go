package datatransfer

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/internal/wire/membudget"
)

// ErrFrame is wrapped by every error about malformed input. The connection is unusable afterwards.
var ErrFrame = errors.New("malformed frame")

// Receive buffer sizes in bytes. A connection starts with the smallest buffer and switches to
// larger ones as packets arrive. Only a packet larger than packetBuffer is charged to the memory
// budget.
const (
	messageBuffer       = 4 << 10
	initialPacketBuffer = 64 << 10 // initial packet buffer size, used until it first fills up
	packetBuffer        = 512 << 10
)

// MaxMessage is the maximum size in bytes of an operation or a response, both encoded and decoded.
// It fits a pipeline of dfs.MaxReplication DataNodes.
const MaxMessage = 1 << 20

var (
	messagePool = sync.Pool{New: func() any {
		b := make([]byte, messageBuffer)
		return &b
	}}
	firstPool = sync.Pool{New: func() any {
		b := make([]byte, initialPacketBuffer)
		return &b
	}}
	packetPool = sync.Pool{New: func() any {
		b := make([]byte, packetBuffer)
		return &b
	}}
)

// Reader is the receiving side of a connection. It is not safe for concurrent use. Connection
// errors are returned unchanged, and malformed input yields an error that wraps ErrFrame.
type Reader struct {
	// Budget, if not nil, limits the memory for unusually large packets. Set it before reading.
	Budget *membudget.Budget

	src      io.Reader
	buf      []byte
	pos, end int
	owner    *[]byte // the pooled memory behind buf, kept so that it can be returned
	// backlogged is set once the initial packet buffer has filled up. The sender is then faster
	// than the receiver, which benefits from a larger buffer.
	backlogged bool
}

// NewReader returns a Reader on src. It allocates its buffer on the first read.
func NewReader(src io.Reader) *Reader { return &Reader{src: src} }

// ReleaseBuffer frees the receive buffer. Unread data is lost, and packets returned earlier become
// invalid. The Reader stays usable.
func (r *Reader) ReleaseBuffer() {
	r.returnBufferToPool()
	r.buf = nil
	r.pos = 0
	r.end = 0
	r.backlogged = false
}

// ReleaseBufferIfEmpty frees the buffer if it is empty, so that idle connections use little memory.
func (r *Reader) ReleaseBufferIfEmpty() {
	if r.pos == r.end {
		r.ReleaseBuffer()
	}
}

// Buffered returns the number of bytes received but not yet consumed.
func (r *Reader) Buffered() int { return r.end - r.pos }

// TakeBuffered consumes and returns the buffered bytes, so that the caller can go on reading from
// the source itself. The slice is valid until the next call of a method.
func (r *Reader) TakeBuffered() []byte {
	b := r.buf[r.pos:r.end]
	r.pos = r.end
	return b
}

func (r *Reader) returnBufferToPool() {
	if r.owner == nil {
		return
	}
	switch cap(*r.owner) {
	case messageBuffer:
		messagePool.Put(r.owner)
	case initialPacketBuffer:
		firstPool.Put(r.owner)
	case packetBuffer:
		packetPool.Put(r.owner)
	default:
		r.Budget.Release(cap(*r.owner))
	}
	r.owner = nil
}

// fillAtLeast reads until n unread bytes are buffered. It allocates up to sizeHint bytes in
// advance. Beyond that the buffer grows only as data arrives, so that a forged length cannot waste
// memory. It returns io.EOF if the stream ends with nothing buffered.
func (r *Reader) fillAtLeast(n, sizeHint int) error {
	for r.end-r.pos < n {
		if r.pos == r.end {
			r.pos, r.end = 0, 0
		}
		outOfSpace := r.pos+n > len(r.buf) || r.end == len(r.buf)
		if outOfSpace || r.backlogged && len(r.buf) < sizeHint {
			if err := r.compactOrGrowBuffer(n, sizeHint); err != nil {
				return err
			}
		}

		received, err := r.src.Read(r.buf[r.end:])
		r.end += received
		r.backlogged = r.backlogged || r.end >= initialPacketBuffer
		if received == 0 && err != nil {
			if err == io.EOF && r.end != r.pos {
				return io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// compactOrGrowBuffer makes room for more input by moving unread data or enlarging the buffer.
func (r *Reader) compactOrGrowBuffer(minBytes, sizeHint int) error {
	have := r.end - r.pos
	if !r.backlogged {
		// Keep the buffer small until the sender outpaces the receiver.
		sizeHint = min(sizeHint, initialPacketBuffer)
	}

	if r.pos > 0 && (minBytes <= len(r.buf) || have < len(r.buf)) && len(r.buf) >= sizeHint {
		copy(r.buf, r.buf[r.pos:r.end])
		r.pos, r.end = 0, have
		return nil
	}
	if have < len(r.buf) && len(r.buf) >= sizeHint {
		return nil // grow only when the buffer is full
	}

	var owner *[]byte
	switch size := max(sizeHint, 2*have); {
	case size <= messageBuffer:
		owner = messagePool.Get().(*[]byte)
	case size <= initialPacketBuffer:
		owner = firstPool.Get().(*[]byte)
	case size <= packetBuffer:
		owner = packetPool.Get().(*[]byte)
	default:
		if err := r.Budget.Acquire(size); err != nil {
			return err
		}
		b := make([]byte, size)
		owner = &b
	}

	fresh := *owner
	copy(fresh, r.buf[r.pos:r.end])
	r.returnBufferToPool()
	r.owner = owner
	r.buf = fresh
	r.pos = 0
	r.end = have
	return nil
}

// readDelimitedMessage reads one varint-delimited protobuf message, valid until the next call.
func (r *Reader) readDelimitedMessage() ([]byte, error) {
	// Ask for one more byte at a time, since the length's own size is not known in advance.
	var size int
	for have := 1; ; have++ {
		if err := r.fillAtLeast(have, messageBuffer); err != nil {
			return nil, err
		}
		length, prefixLen := protowire.ConsumeVarint(r.buf[r.pos : r.pos+have])
		if prefixLen > 0 {
			if length > MaxMessage {
				return nil, fmt.Errorf("datatransfer: message of %d bytes: %w", length, ErrFrame)
			}
			size = int(length)
			r.pos += prefixLen
			break
		}
		if have >= protowire.SizeVarint(MaxMessage)+1 {
			return nil, fmt.Errorf("datatransfer: message length: %w", ErrFrame)
		}
	}

	if size > 0 {
		if err := r.fillAtLeast(size, messageBuffer); err != nil {
			return nil, toUnexpectedEOF(err)
		}
	}
	b := r.buf[r.pos : r.pos+size : r.pos+size]
	r.pos += size
	return b, nil
}
