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
func (a Admin) VerifyBlockGroup(ctx context.Context, path string, policy *dfs.ECPolicy, group *dfs.LocatedBlock) error {
	ec, err := a.c.newStripeLayout("verified", path, policy)
	if ec == nil {
		return cmp.Or(err, unsupportedFileError("verified", path, "it is not erasure-coded"))
	}
	r := blockGroupReader{f: &File{c: a.c, path: path, ec: ec, needsAllReplicas: true}, ctx: ctx, group: group}
	defer r.close()
	locations := r.chooseInternalBlockLocations()
	if len(r.missingBlockIndices(locations)) > 0 {
		return &dfs.Error{Op: "verify", Path: path, Kind: dfs.Unavailable, Msg: "Block group is under-erasure-coded."}
	}
	for at := int64(0); at < group.Length && err == nil; at += ec.maxBytesPerStripeBatch() {
		err = r.verifyParityOfStripes(byteRange{at, group.Length}, locations)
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
	units, errs := make([][]byte, len(locations)), make([]error, len(locations))
	var wg sync.WaitGroup
	for index, location := range locations {
		part := stored.internalBlockRange(index)
		p := stored.internalBlockBuffer(index, part)
		units[index] = p
		if index >= ec.Data {
			units[index] = computed.internalBlockBuffer(index, part)
		}
		if !part.isEmpty() {
			wg.Go(func() {
				errs[index] = r.readers[index].readRange(r, location, byteRange{part.from, ec.InternalBlockLength(want.to, index)}, p)
			})
		}
	}
	wg.Wait()
	for index, err := range errs {
		if err != nil {
			return fmt.Errorf("internal block %d on %s: %w", index, r.f.c.peers.dataTransferAddress(&r.group.Locs[locations[index]].Node.DataNodeID), err)
		}
	}
	err := ec.code.Encode(units)
	for index := ec.Data; index < len(units) && err == nil; index++ {
		if !bytes.Equal(units[index], stored.internalBlockBuffer(index, stored.internalBlockRange(index))) {
			err = &dfs.Error{Op: "verify", Path: r.f.path, Kind: dfs.Corrupt, Msg: "EC compute result not match."}
		}
	}
	return err
}
