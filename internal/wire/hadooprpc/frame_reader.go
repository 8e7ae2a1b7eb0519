package hadooprpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"redoubt/internal/wire/membudget"
)

const initialBufferSize = 16 << 10 // size of a new read buffer

// frameReader splits a stream into frames.
//
//	buf  | used | frame | frame | part of a fra|  free  |
//	     0      r                              w        len
//
// The buffer grows only when it is full of received data, so a false length costs no memory. Its
// size beyond initialBufferSize is charged to a budget that all connections share. Frames point
// into the buffer and are valid until the next fill.
type frameReader struct {
	src    io.Reader
	max    int // maximum frame size
	budget *membudget.Budget
	// hasPriority lets the connection use the part of the memory budget reserved for priority
	// requests.
	hasPriority bool
	buf         []byte
	r, w        int
	// wrapped removes the SASL layer. It is nil unless integrity or privacy was negotiated.
	wrapped *frameUnwrapper
}

func newFrameReader(src io.Reader, maxFrameSize int) frameReader {
	return frameReader{src: src, max: maxFrameSize, buf: make([]byte, initialBufferSize)}
}

// httpMagicAsFrameLen is the bytes "HTTP" read as a frame length, which means the peer is a web
// server.
const httpMagicAsFrameLen = 'H'<<24 | 'T'<<16 | 'T'<<8 | 'P'

// nextFrameSize returns the next frame's size, including its 4-byte length prefix. It returns 4 if
// the prefix has not fully arrived.
func (f *frameReader) nextFrameSize() int {
	if f.w-f.r < 4 {
		return 4
	}
	return 4 + int(binary.BigEndian.Uint32(f.buf[f.r:]))
}

// nextFrame returns the next frame if it is completely buffered.
func (f *frameReader) nextFrame() (frame []byte, ok bool, err error) {
	if f.wrapped != nil {
		return f.wrapped.nextFrame(f)
	}
	return f.nextRawFrame()
}

// readFrame blocks until the next frame has arrived, and returns it.
func (f *frameReader) readFrame() ([]byte, error) {
	for {
		if frame, ok, err := f.nextFrame(); ok || err != nil {
			return frame, err
		}
		if err := f.fillBuffer(); err != nil {
			return nil, err
		}
	}
}

// nextRawFrame is like nextFrame, without SASL unwrapping.
func (f *frameReader) nextRawFrame() (frame []byte, ok bool, err error) {
	size := f.nextFrameSize()
	if size-4 == httpMagicAsFrameLen {
		return nil, false, errors.New("that port belongs to a web server. " +
			"NameNodes serve RPC on another port, usually 8020")
	}
	if size-4 > f.max {
		return nil, false, f.newOversizedFrameError(int64(size - 4))
	}
	if size == 4 && f.w-f.r >= 4 {
		return nil, false, fmt.Errorf("%w: empty", errFrame)
	}
	if f.w-f.r < size {
		return nil, false, nil
	}

	frame = f.buf[f.r+4 : f.r+size : f.r+size]
	f.r += size
	return frame, true, nil
}

func (f *frameReader) newOversizedFrameError(length int64) error {
	return fmt.Errorf("%w: it has %d bytes, but the limit is %d", errOversizedFrame, length, f.max)
}

// hasCompleteFrame reports whether the next frame is completely buffered.
func (f *frameReader) hasCompleteFrame() bool { return f.w-f.r >= 4 && f.w-f.r >= f.nextFrameSize() }

// consumeBufferedBytes consumes and returns the next n bytes, or nil if fewer are buffered.
func (f *frameReader) consumeBufferedBytes(n int) []byte {
	if f.w-f.r < n {
		return nil
	}
	b := f.buf[f.r : f.r+n]
	f.r += n
	return b
}

// largeFrameBytesReceived returns the bytes received so far of the current incomplete frame. It
// returns 0 unless that frame is larger than initialBufferSize.
func (f *frameReader) largeFrameBytesReceived() int {
	if f.wrapped != nil && f.wrapped.budgeted > initialBufferSize {
		return f.wrapped.budgeted + f.w - f.r
	}
	if have := f.w - f.r; have >= 4 && f.nextFrameSize() > initialBufferSize {
		return have
	}
	return 0
}

// chargeMemoryBudget takes n bytes from the memory budget, or returns an error.
func (f *frameReader) chargeMemoryBudget(n int) error {
	return chargeBudget(f.budget, n, f.hasPriority)
}

// allocBuffer allocates a new read buffer, and charges the added size to the memory budget.
func (f *frameReader) allocBuffer(size int) ([]byte, error) {
	if err := f.chargeMemoryBudget(size - len(f.buf)); err != nil {
		return nil, err
	}
	return make([]byte, size), nil
}

// switchToNewBuffer moves the unread bytes to a new buffer, so that further reads do not overwrite
// the frame returned last. The goroutine that still uses that frame must return the old buffer's
// size to the memory budget.
func (f *frameReader) switchToNewBuffer() {
	rest := f.buf[f.r:f.w]
	size := max(len(rest), initialBufferSize)
	f.budget.ForceAcquire(size - initialBufferSize)
	f.buf = make([]byte, size)
	f.r, f.w = 0, copy(f.buf, rest)
}

// returnMemoryToBudget gives up the buffer's memory. The reader must not be used afterwards.
func (f *frameReader) returnMemoryToBudget() {
	f.budget.Release(len(f.buf) - initialBufferSize)
	if f.wrapped != nil {
		f.budget.Release(f.wrapped.budgeted)
	}
	f.buf = nil
	f.r = 0
	f.w = 0
	f.wrapped = nil
}

// fillBuffer reads from the connection once. If the stream ends, it returns io.EOF between frames
// and io.ErrUnexpectedEOF inside one. The buffer grows only as data arrives, because a frame's
// declared length could be forged.
func (f *frameReader) fillBuffer() error {
	switch {
	case f.r == f.w:
		f.r, f.w = 0, 0
		shouldShrink := len(f.buf) > maxRetainedReadBuffer ||
			len(f.buf) > initialBufferSize && f.budget.IsOverHalfUsed()
		if shouldShrink {
			f.budget.Release(len(f.buf) - initialBufferSize)
			f.buf = make([]byte, initialBufferSize)
		}
	case len(f.buf)-f.w < len(f.buf)/4 || len(f.buf)-f.r < f.nextFrameSize():
		if err := f.compactOrGrowBuffer(); err != nil {
			return err
		}
	}

	n, err := f.src.Read(f.buf[f.w:])
	f.w += n
	if n > 0 {
		return nil
	}
	if err == io.EOF && f.r != f.w {
		return io.ErrUnexpectedEOF
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// compactOrGrowBuffer makes room for more input by moving unread data or enlarging the buffer.
func (f *frameReader) compactOrGrowBuffer() (err error) {
	dst := f.buf
	switch {
	case f.w-f.r == len(f.buf):
		// The buffer is full of unread data. Double it, but not beyond the size of the frame.
		size := 2 * len(f.buf)
		if frameSize := f.nextFrameSize(); frameSize > len(f.buf) && size > frameSize {
			size = max(frameSize, initialBufferSize)
		}
		dst, err = f.allocBuffer(size)
		if err != nil {
			return err
		}
	case f.r == 0:
		return nil
	}

	f.w = copy(dst, f.buf[f.r:f.w])
	f.r, f.buf = 0, dst
	return nil
}
