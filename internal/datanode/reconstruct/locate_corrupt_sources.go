package reconstruct

import (
	"bytes"
	"context"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// maxCorruptSources is the largest number of corrupt internal blocks that comparing data with
// parity can identify in one byte range.
const maxCorruptSources = 3

// locateCorruptSources finds out which source blocks made a reconstruction fail validation. It
// reads all usable internal blocks up to the first range where data and parity disagree. If reading
// a source fails, it returns that source's reader as failed.
//
// One extra block detects corruption, and two are needed to locate one corrupt source. The result
// is only a guess until the whole block validates without the suspected sources.
func (re *Reconstructor) locateCorruptSources(
	ctx context.Context, dec *stripedDecoder, opt readOptions,
) (failed *sourceReader, err error) {
	if dec.canLocateCorruption() {
		_, located, failed, err := re.findInconsistentStripe(ctx, dec, 0, dec.target.Length, opt)
		if located || err != nil {
			return failed, err
		}
	}
	return nil, dfs.Errorf(dfs.Corrupt, "cannot reconstruct %v: %v, "+
		"and its %d readable internal blocks are too few to identify the corrupt one",
		dec.target, errValidationFailed, len(dec.usable))
}

func (d *stripedDecoder) canLocateCorruption() bool { return len(d.usable) >= d.minSources()+2 }

// findInconsistentStripe reads a range of all usable internal blocks until their data and parity
// disagree, and then tries to identify the corrupt blocks. If reading a block fails, it returns
// that block's reader as failed.
func (re *Reconstructor) findInconsistentStripe(
	ctx context.Context,
	dec *stripedDecoder,
	off, end int64,
	opt readOptions,
) (inconsistent, located bool, failed *sourceReader, err error) {
	opt.chain, opt.factors = false, nil
	combiner := re.newSourceCombiner(ctx, dec.usable, off, end, maxPieceSize, opt)
	defer combiner.close()
	buf := getPooledBuffer(combiner.piece)
	defer putPooledBuffer(buf)

	for ; combiner.nextPieceLen() > 0; combiner.advanceToNextPiece() {
		start := time.Now()
		read, _, err := combiner.collectSourcePieces()
		if err == nil {
			err = re.throttleBackgroundReads(ctx, read, time.Since(start), reconstructPauseFactor)
		}
		if err != nil {
			return false, false, combiner.failed, err
		}

		sample := &stripeSample{dec: dec, scratch: buf[:combiner.nextPieceLen()]}
		for i, in := range combiner.from {
			sample.byIndex[in.src.Block.ID.Index()] = combiner.parts[i]
		}
		if !sample.isConsistent(0) {
			return true, dec.canLocateCorruption() && sample.locateCorruption(), nil, nil
		}
	}
	return false, false, nil, nil
}

// reportCorruptSources reports the sources found to be corrupt to the NameNodes.
func (re *Reconstructor) reportCorruptSources(dec *stripedDecoder) {
	for _, src := range dec.corrupt {
		err := fmt.Errorf("datanode: %v matches its own checksums, but not the other internal blocks",
			src.Block)
		re.reportCorruptReplica(src.Block, &src.Targets[0], err)
	}
}

// stripeSample holds the same byte range from each readable internal block of a block group.
type stripeSample struct {
	dec     *stripedDecoder
	byIndex [dfs.MaxBlocksInGroup][]byte // sampled data by block index
	scratch []byte                       // buffer for the weighted sum of the samples
}

// isConsistent reports whether the sampled internal blocks, except those in ignoreMask, satisfy all
// parity equations.
func (s *stripeSample) isConsistent(ignoreMask uint) bool {
	var rest []protocol.BlockSource
	for i, src := range s.dec.usable {
		if ignoreMask>>i&1 == 0 {
			rest = append(rest, src)
		}
	}

	// Each block beyond the first n gives one equation, whose sum must be all zeros.
	n := s.dec.minSources()
	for i := n; i < len(rest); i++ {
		factors, err := s.dec.parityCheckCoefficients(rest[:n], &rest[i])
		if err != nil {
			return false
		}
		raid.Combine(s.scratch, factors, s.byIndex[:])
		if bytes.Count(s.scratch, []byte{0}) < len(s.scratch) {
			return false
		}
	}
	return true
}

// locateCorruption finds out why the sampled data and parity disagree. It tries the simplest causes
// first: one corrupt internal block or two swapped ones, then two corrupt blocks, then three. If
// exactly one cause fits, it excludes the corrupt blocks or undoes the swap, and returns true.
func (s *stripeSample) locateCorruption() bool {
	dec := s.dec
	all := uint(1) << len(dec.usable)
	var swapped, wrong []uint // suspect sets of internal blocks; bit i stands for dec.usable[i]

	for set := range all {
		if bits.OnesCount(set) == 2 && !dec.located {
			dec.swapBlockIndexes(set)
			if s.isConsistent(0) {
				swapped = append(swapped, set)
			}
			dec.swapBlockIndexes(set)
		}
	}

	for size := 1; size <= maxCorruptSources && size < len(dec.usable)-dec.minSources(); size++ {
		for set := range all {
			if bits.OnesCount(set) == size && s.isConsistent(set) {
				wrong = append(wrong, set)
			}
		}
		if len(swapped)+len(wrong) > 0 {
			break
		}
	}

	causes := append(swapped, wrong...)
	if len(causes) != 1 {
		return false
	}

	if len(swapped) > 0 {
		dec.swapBlockIndexes(swapped[0])
	}
	for i, src := range slices.Clone(dec.usable) {
		if causes[0]>>i&1 == 0 {
			continue
		}
		if len(src.Targets) == 1 { // if a block has several replicas, we can't tell which is corrupt
			dec.corrupt = append(dec.corrupt, src)
		}
		if len(wrong) > 0 {
			dec.dropSource(src.Block.ID)
		}
	}
	dec.located = true
	return true
}

// swapBlockIndexes swaps the block indexes of the two internal blocks in pairMask.
func (d *stripedDecoder) swapBlockIndexes(pairMask uint) {
	a := d.usable[bits.TrailingZeros(pairMask)].Block.ID.Index()
	b := d.usable[bits.Len(pairMask)-1].Block.ID.Index()
	d.actualIndex[a], d.actualIndex[b] = d.actualIndex[b], d.actualIndex[a]
}
