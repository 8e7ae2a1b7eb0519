package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/datatransfer"
)

// blockGroupReader reads stripes from all internal blocks of a block group in parallel, like
// StripeReader in HDFS. It reconstructs a lost data block from the other internal blocks. Its
// DataNode streams stay open between reads. It is not safe for concurrent use.
type blockGroupReader struct {
	f       *File
	ctx     context.Context
	group   *dfs.LocatedBlock // the block group currently being read
	readers [dfs.MaxBlocksInGroup]internalBlockReader
	// tried holds the UUIDs of the DataNodes that have failed during the current read attempt.
	tried map[string]bool
	cause error // most recent internal block failure
}

// internalBlockReader streams one internal block.
type internalBlockReader struct {
	stream    replicaStream     // open stream to the DataNode, or nil
	block     *dfs.LocatedBlock // the internal block, with the DataNode being read as its only location
	remaining byteRange         // byte range that the stream has yet to deliver
	buffered  []byte            // bytes received from the stream but not yet consumed
}

// readPlan says which ranges of which internal blocks to read, and which to reconstruct.
type readPlan struct {
	need [dfs.MaxBlocksInGroup]byteRange // range to read from each internal block
	// repair is the byte range to reconstruct in the internal blocks listed in lost, by decoding
	// those listed in sources. All three fields are empty if nothing is lost.
	repair        byteRange
	lost, sources []int
}

// errTooFewBlocks indicates that too few internal blocks are readable to reconstruct the data.
var errTooFewBlocks = errors.New("client: too few internal blocks")

// readStripeBatch reads the stripes that cover the given file range. It stops early at the end of
// the block group or at unreadable data. The caller expects to continue reading up to the file
// offset readAheadEnd.
//
// If too few internal blocks are readable, it retries with only the first cell, because the
// corruption might be in a later stripe. If that fails too, it retries the same DataNodes, and then
// backs off and fetches new locations from the NameNode.
func (r *blockGroupReader) readStripeBatch(want byteRange, readAheadEnd int64) (*stripeBatch, error) {
	f := r.f
	group, err := f.locateBlockAtOffset(r.ctx, want.from)
	if err != nil {
		return nil, err
	}

	end := group.Offset + group.Length
	batch := f.ec.newStripeBatch(group.Offset, byteRange{want.from, min(want.to, end)})
	err = r.readStripesToleratingFailures(batch, group, min(readAheadEnd, end))
	if err == errTooFewBlocks {
		batch.to = batch.cellEndOffset(batch.from)
		err = r.readStripesToleratingFailures(batch, group, batch.to)
	}

	delays := backoff.New(initialRefreshBackoff, maxRefreshBackoff)
	began := time.Now()
	roundBegan := began
	var restart restartWait
	for round := 0; err == errTooFewBlocks; round++ {
		if round > 0 { // every DataNode has had its chance
			f.stopVerifyingBlock(group.ID)
		}

		awaitsRestart := restart.isPending(&f.c.cfg.Read, r.cause)
		hasAttemptsLeft := round <= f.c.cfg.Read.Attempts
		if !awaitsRestart && !hasAttemptsLeft && !f.c.shouldOutlastDelay(began, roundBegan, r.cause) {
			err = r.tooManyMissingBlocksError(batch)
			break
		}

		group, err = r.prepareReadRetry(round, batch.from, &delays)
		if err == nil {
			roundBegan = time.Now()
			err = r.readStripesToleratingFailures(batch, group, batch.to)
		}
	}
	if err != nil {
		batch.recycleBuffers()
		return nil, err
	}

	for at := batch.from; f.cipher != nil && at < batch.to; at = batch.cellEndOffset(at) {
		f.decrypt(batch.cellBuffer(at), at)
	}
	return batch, nil
}

// prepareReadRetry forgets which DataNodes failed and, on later attempts, backs off and refreshes
// the block locations. It returns the block group that contains file offset off.
func (r *blockGroupReader) prepareReadRetry(
	attempt int, off int64, delays *backoff.Exponential,
) (*dfs.LocatedBlock, error) {
	r.f.clearFailedDatanodes()
	clear(r.tried)

	if attempt > 1 && backoff.Sleep(r.ctx, delays.NextBackOff()) != nil {
		return nil, r.canceledError()
	}
	if attempt > 0 {
		if err := r.f.refreshBlockLocations(r.ctx, off); err != nil {
			return nil, err
		}
	}
	return r.f.locateBlockAtOffset(r.ctx, off)
}

func (r *blockGroupReader) canceledError() error {
	return &dfs.Error{Op: "read", Path: r.f.path, Kind: dfs.Canceled, Err: r.ctx.Err()}
}

// tooManyMissingBlocksError returns an error naming the unreadable range and missing internal
// blocks.
func (r *blockGroupReader) tooManyMissingBlocksError(batch *stripeBatch) error {
	ec, group := r.f.ec, r.group
	kind, cause := dfs.Unavailable, ""
	if dfs.Is(r.cause, dfs.Corrupt) {
		kind = dfs.Corrupt
	}
	if r.cause != nil {
		cause = formatMissingBlockCause(r.cause)
	}

	msg := fmt.Sprintf(
		"Could not obtain block: %s:%s file=%s: bytes %d to %d are unrecoverable. "+
			"The block group with bytes %d to %d is missing the internal blocks %v, "+
			"and %s tolerates the loss of %d%s",
		group.PoolID, group.Block, r.f.path, batch.from, batch.to-1,
		group.Offset, group.Offset+group.Length-1, r.missingBlockIndices(r.chooseInternalBlockLocations()),
		ec.Name, ec.Parity, cause)
	return &dfs.Error{Op: "read", Path: r.f.path, Kind: kind, Err: r.cause, Msg: msg}
}

// chooseInternalBlockLocations picks a working DataNode for each internal block. It returns their
// indices in the block group's locations, with -1 for an internal block that has none.
func (r *blockGroupReader) chooseInternalBlockLocations() []int {
	locations := slices.Repeat([]int{-1}, r.f.ec.TotalUnits())
	untried := r.f.untriedReplicas(r.group, r.tried)
	for i, index := range r.group.Indices {
		isValid := i < len(r.group.Locs) && int(index) < len(locations)
		if isValid && locations[index] < 0 && slices.Contains(untried, r.group.Locs[i]) {
			locations[index] = i
		}
	}
	return locations
}

// missingBlockIndices returns the indices of the non-empty internal blocks that have no location.
func (r *blockGroupReader) missingBlockIndices(locations []int) (indices []int) {
	for index, loc := range locations {
		if loc < 0 && r.f.ec.InternalBlockLength(r.group.Length, index) > 0 {
			indices = append(indices, index)
		}
	}
	return indices
}

// planInternalBlockReads chooses the byte range still to be read from each internal block. It
// returns errTooFewBlocks if too few internal blocks are readable.
func (r *blockGroupReader) planInternalBlockReads(
	batch *stripeBatch, locations []int, alreadyRead []byteRange,
) (*readPlan, error) {
	ec, plan := r.f.ec, new(readPlan)
	for index := range ec.Data {
		part := batch.internalBlockRange(index)
		if locations[index] >= 0 || part.isWithin(alreadyRead[index]) {
			plan.need[index] = part
		} else {
			plan.lost = append(plan.lost, index)
			plan.repair = plan.repair.union(part)
		}
	}
	if plan.lost == nil {
		return plan, nil
	}

	// Reconstruction needs as many sources as there are data blocks.
	for index := 0; index < ec.TotalUnits() && len(plan.sources) < ec.Data; index++ {
		// An internal block that ends before the range to reconstruct counts as zeros and need not
		// be read.
		part := r.clipRangeToInternalBlock(plan.repair, index)
		isAvailable := locations[index] >= 0 || part.isWithin(alreadyRead[index])
		if isAvailable && !slices.Contains(plan.lost, index) {
			plan.sources = append(plan.sources, index)
			plan.need[index] = plan.need[index].union(part)
		}
	}
	if len(plan.sources) < ec.Data {
		return nil, errTooFewBlocks
	}
	return plan, nil
}

func (r *blockGroupReader) clipRangeToInternalBlock(s byteRange, index int) byteRange {
	return byteRange{s.from, min(s.to, r.f.ec.InternalBlockLength(r.group.Length, index))}
}

// readStripesToleratingFailures reads a batch of stripes. Whenever an internal block fails, it
// switches to other internal blocks, until the read succeeds or too few remain.
func (r *blockGroupReader) readStripesToleratingFailures(
	batch *stripeBatch, group *dfs.LocatedBlock, readAheadEnd int64,
) error {
	if r.group == nil || r.group.ID != group.ID {
		r.close()
		r.tried, r.cause = map[string]bool{}, nil
		for _, uuid := range listSuspectNodes(group.Locs) {
			r.tried[uuid] = true // until prepareReadRetry finds that the others do not suffice
		}
	}
	r.group = group

	var alreadyRead [dfs.MaxBlocksInGroup]byteRange
	for {
		locations := r.chooseInternalBlockLocations()
		plan, err := r.planInternalBlockReads(batch, locations, alreadyRead[:])
		if err != nil {
			return err
		}

		var errs [dfs.MaxBlocksInGroup]error
		var wg sync.WaitGroup
		for index, need := range plan.need {
			if need.isWithin(alreadyRead[index]) {
				continue
			}
			alreadyRead[index] = need
			streamRange := need
			if readAheadEnd > batch.to {
				end := batch.ec.InternalBlockLength(readAheadEnd-batch.groupOffset, index)
				streamRange.to = max(streamRange.to, end)
			}
			wg.Go(func() {
				buf := batch.internalBlockBuffer(index, need)
				errs[index] = r.readers[index].readRange(r, locations[index], streamRange, buf)
			})
		}
		wg.Wait()

		if r.ctx.Err() != nil {
			return r.canceledError()
		}
		if r.recordFailedInternalBlockReads(errs[:], alreadyRead[:]) {
			return r.reconstructLostInternalBlocks(batch, plan)
		}
	}
}

// recordFailedInternalBlockReads excludes the DataNodes whose reads failed from the next attempt,
// and reports corrupt internal blocks to the NameNode. It returns true if all reads succeeded.
func (r *blockGroupReader) recordFailedInternalBlockReads(errs []error, alreadyRead []byteRange) bool {
	allSucceeded := true
	for index, err := range errs {
		if err == nil {
			continue
		}

		allSucceeded = false
		failed := r.readers[index].block
		alreadyRead[index] = byteRange{}
		r.cause = err
		r.tried[failed.Locs[0].Node.UUID] = true
		r.f.markDatanodeFailed(failed.Locs[0].Node.UUID)
		if dfs.Is(err, dfs.Corrupt) {
			// Keep reading even if reporting the corrupt block fails.
			_ = r.f.c.Admin().ReportBadBlocks(r.ctx, failed, failed.Locs)
		}
	}
	return allSucceeded
}

func (r *blockGroupReader) reconstructLostInternalBlocks(batch *stripeBatch, plan *readPlan) error {
	if plan.lost == nil {
		return nil
	}

	buffers := make([][]byte, batch.ec.TotalUnits())
	for _, index := range slices.Concat(plan.lost, plan.sources) {
		buffers[index] = batch.internalBlockBuffer(index, r.clipRangeToInternalBlock(plan.repair, index))
	}
	return batch.ec.code.Reconstruct(buffers, plan.sources, plan.lost)
}

func (r *blockGroupReader) close() {
	for i := range r.readers {
		r.readers[i].close()
	}
}

// readRange fills p from an internal block, starting at streamRange.from. It reuses the open
// DataNode stream if that can deliver those bytes. Otherwise it opens a new stream for all of
// streamRange, which may extend beyond p.
func (br *internalBlockReader) readRange(
	r *blockGroupReader, locationIndex int, streamRange byteRange, p []byte,
) (err error) {
	canReuseStream := br.stream != nil &&
		br.remaining.from == streamRange.from &&
		br.remaining.to >= streamRange.from+int64(len(p))
	if !canReuseStream {
		br.close()
		br.block = internalBlockAtLocation(r.f.ec.ECPolicy, r.group, locationIndex)
		br.remaining = streamRange

		req := &datatransfer.ReadRequest{
			Block:  blockRefWithToken(br.block),
			Client: r.f.c.holder,
			Offset: streamRange.from,
			Length: streamRange.to - streamRange.from,
		}
		r.f.declineChecksumsIfUnverified(req, r.group.ID)
		if br.stream, err = r.f.openReplicaStream(r.ctx, br.block.Locs[0], req); err != nil {
			return err
		}
	}

	for len(p) > 0 {
		if len(br.buffered) == 0 {
			if br.buffered, err = br.stream.nextPacket(); err != nil {
				br.close()
				return treatEOFAsUnexpected(err)
			}
		}
		n := copy(p, br.buffered)
		p, br.buffered = p[n:], br.buffered[n:]
		br.remaining.from += int64(n)
	}

	if br.remaining.isEmpty() {
		br.stream.drain()
		br.stream = nil
	}
	return nil
}

func (br *internalBlockReader) close() {
	if br.stream != nil {
		br.stream.abort()
	}
	br.stream, br.buffered = nil, nil
}
