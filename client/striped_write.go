package client

import (
	"errors"
	"fmt"

	"redoubt/dfs"
)

// ErrStripedFlush is returned by Flush and Sync on a striped file. The Writer remains usable.
//
// A flush is impossible for three reasons: a stripe has parity only once it is full, lease recovery
// truncates to the last full stripe, and a block group cannot be read before it is complete.
// Hadoop's client silently ignores hflush and hsync on such files.
var ErrStripedFlush = errors.New("client: a striped file can't be flushed")

// stripeWriter is the part of a Writer that writes a striped file. The caller fills one batch while
// a goroutine sends the previous one.
type stripeWriter struct {
	w             *Writer
	ec            *stripeLayout
	groupCapacity int64        // data bytes in a full block group; a whole number of stripes
	written       int64        // bytes written to the current block group
	filling       *stripeBatch // stripes being filled by Write; nil between batches
	// sent delivers the result of the goroutine that is sending stripes to the DataNodes, and is
	// nil if none is running. While that goroutine runs, only it may use the fields below,
	// Writer.last, Writer.latestBlock and Writer.recentFailures.
	sent chan error

	group *blockGroupWriter // writer of the current block group; nil between groups
}

// newStripeWriter returns a stripeWriter, nil for a replicated file, or an error if the client
// cannot write with this policy.
func newStripeWriter(w *Writer, policy *dfs.ECPolicy) (*stripeWriter, error) {
	ec, err := w.c.newStripeLayout("written", w.path, policy)
	if ec == nil {
		return nil, err
	}
	if ec.CellSize%int(w.sum.BytesPer) != 0 {
		reason := fmt.Sprintf("Invalid values: dfs.bytes-per-checksum (=%d) must divide cell size (=%d).",
			w.sum.BytesPer, ec.CellSize)
		return nil, unsupportedFileError("written", w.path, reason)
	}

	// Round the block size down to whole cells, because internal blocks hold only whole cells.
	cellsPerBlock := max(1, w.blockSize/int64(ec.CellSize))
	return &stripeWriter{w: w, ec: ec, groupCapacity: cellsPerBlock * ec.StripeSize()}, nil
}

// write buffers p and sends the buffered stripes in the background whenever the buffer is full. An
// error therefore concerns data that was written earlier.
func (s *stripeWriter) write(p []byte) (done int, err error) {
	for done < len(p) && err == nil {
		if s.filling == nil {
			s.filling = s.ec.newStripeBatch(0, byteRange{s.written, s.groupCapacity})
		}
		n := copy(s.filling.cellBuffer(s.written), p[done:])
		done += n
		s.written += int64(n)
		if s.written == s.filling.to {
			err = s.sendStripeBatchAsync(s.written == s.groupCapacity)
		}
	}
	return done, err
}

// sendStripeBatchAsync sends the buffered stripes to the DataNodes in the background, after waiting
// for the previous send. If endGroup is set, it also finishes the block group.
func (s *stripeWriter) sendStripeBatchAsync(endGroup bool) error {
	if err := s.waitForInFlightStripes(); err != nil {
		return err
	}

	batch, sent := s.filling, make(chan error, 1)
	batch.to = s.written
	s.filling = nil
	s.sent = sent
	if endGroup {
		s.written = 0
	}

	go func() {
		err := s.writeToBlockGroup(batch, endGroup)
		batch.recycleBuffers()
		sent <- err
	}()
	return nil
}

func (s *stripeWriter) waitForInFlightStripes() (err error) {
	if s.sent != nil {
		err, s.sent = <-s.sent, nil
	}
	return err
}

// writeToBlockGroup writes buffered stripes to the current block group, allocating one if needed.
func (s *stripeWriter) writeToBlockGroup(batch *stripeBatch, endGroup bool) error {
	if s.group == nil {
		if err := s.allocateBlockGroup(); err != nil {
			return err
		}
	}

	group := s.group
	if err := group.encodeAndWriteStripes(batch, endGroup); err != nil || !endGroup {
		return err
	}

	s.w.recentFailures.add(group.failed...)
	s.w.last, s.group = &group.block, nil
	return nil
}

// allocateBlockGroup allocates the next block group.
func (s *stripeWriter) allocateBlockGroup() error {
	located, err := s.w.addBlockAvoidingFailures(nil, s.ec.TotalUnits())
	if err != nil {
		return err
	}
	if !located.ID.IsStriped() || located.Indices == nil {
		return &dfs.Error{
			Op:   "addBlock",
			Path: s.w.path,
			Kind: dfs.Other,
			Msg:  "the NameNode returned a replicated block for the striped file " + s.w.path,
		}
	}

	s.w.latestBlock = &blockWriter{ref: blockRefWithToken(located)}
	s.group = newBlockGroupWriter(&s.w.writeSettings, s.ec, located)
	return nil
}

// finishLastBlockGroup ends the last block group and waits until its DataNodes have stored it.
func (s *stripeWriter) finishLastBlockGroup() error {
	if s.written > 0 {
		if s.filling == nil {
			s.filling = s.ec.newStripeBatch(0, byteRange{s.written, s.written})
		}
		if err := s.sendStripeBatchAsync(true); err != nil {
			return err
		}
	}
	return s.waitForInFlightStripes()
}

// close frees the buffers and closes the pipelines. Cancel the Writer's context first.
func (s *stripeWriter) close() {
	_ = s.waitForInFlightStripes() // ignore the error: the write was aborted, or Close has reported it
	s.filling.recycleBuffers()
	if s.group != nil {
		s.group.abandon()
	}
}
