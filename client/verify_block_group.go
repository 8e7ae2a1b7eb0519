package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"

	"redoubt/dfs"
)

// VerifyBlockGroup reads all internal blocks of a block group and checks that the parity matches
// the data. The group and the policy come from BlockLocations. The error has kind dfs.Unavailable
// if an internal block is missing, and dfs.Corrupt on a mismatch.
func (a Admin) VerifyBlockGroup(
	ctx context.Context, path string, policy *dfs.ECPolicy, group *dfs.LocatedBlock,
) error {
	ec, err := a.c.newStripeLayout("verified", path, policy)
	if ec == nil {
		return cmp.Or(err, unsupportedFileError("verified", path, "it is not erasure-coded"))
	}

	reader := blockGroupReader{
		f:     &File{c: a.c, path: path, ec: ec, needsAllReplicas: true},
		ctx:   ctx,
		group: group,
	}
	defer reader.close()

	locations := reader.chooseInternalBlockLocations()
	if len(reader.missingBlockIndices(locations)) > 0 {
		return &dfs.Error{
			Op:   "verify",
			Path: path,
			Kind: dfs.Unavailable,
			Msg:  "Block group is under-erasure-coded.",
		}
	}

	for at := int64(0); at < group.Length && err == nil; at += ec.maxBytesPerStripeBatch() {
		err = reader.verifyParityOfStripes(byteRange{at, group.Length}, locations)
	}
	return err
}

// verifyParityOfStripes reads as many stripes of the given range as fit in one buffer, and checks
// that their parity matches their data.
func (r *blockGroupReader) verifyParityOfStripes(want byteRange, locations []int) error {
	ec := r.f.ec
	stored, computed := ec.newStripeBatch(0, want), ec.newStripeBatch(0, want)
	defer stored.recycleBuffers()
	defer computed.recycleBuffers()

	// blocks holds the stored data and, after Encode, the parity computed from it.
	blocks, errs := make([][]byte, len(locations)), make([]error, len(locations))
	var wg sync.WaitGroup
	for index, location := range locations {
		part := stored.internalBlockRange(index)
		buf := stored.internalBlockBuffer(index, part)
		blocks[index] = buf
		if index >= ec.Data {
			blocks[index] = computed.internalBlockBuffer(index, part)
		}
		if !part.isEmpty() {
			wg.Go(func() {
				streamRange := byteRange{part.from, ec.InternalBlockLength(want.to, index)}
				errs[index] = r.readers[index].readRange(r, location, streamRange, buf)
			})
		}
	}
	wg.Wait()

	for index, err := range errs {
		if err != nil {
			addr := r.f.c.peers.dataTransferAddress(&r.group.Locs[locations[index]].Node.DataNodeID)
			return fmt.Errorf("internal block %d on %s: %w", index, addr, err)
		}
	}

	err := ec.code.Encode(blocks)
	for index := ec.Data; index < len(blocks) && err == nil; index++ {
		if !bytes.Equal(blocks[index], stored.internalBlockBuffer(index, stored.internalBlockRange(index))) {
			err = &dfs.Error{
				Op:   "verify",
				Path: r.f.path,
				Kind: dfs.Corrupt,
				Msg:  "EC compute result not match.",
			}
		}
	}
	return err
}
