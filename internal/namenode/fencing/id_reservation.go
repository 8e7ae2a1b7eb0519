package fencing

import (
	"context"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// reserveIDs durably records, outside the edit log, that IDs up to reserveAhead above the counters
// may be issued. Whatever happens to the log, the next start begins above them:
//
//	issued ..........|<------------- reserveAhead ------------->|  next start begins here or later
//	                 current counters                           floor in the watermark
//
// Otherwise a log that lost its tail would reuse the IDs of lost blocks, and DataNodes would serve
// one file's bytes for another.
func (f *Fence) reserveIDs(ctx context.Context) error {
	f.Lock.Lock()
	counts := f.Tree.Counts()
	f.Lock.Unlock()

	floors := journal.Floors{
		BlockID:  uint64(counts.NextBlock) + reserveAhead,
		GenStamp: uint64(counts.NextStamp) + reserveAhead,
	}
	if err := f.Journal.SetFloors(context.WithoutCancel(ctx), floors); err != nil {
		return err
	}
	f.reserved.block.Store(floors.BlockID)
	f.reserved.stamp.Store(floors.GenStamp)
	return nil
}

// reserveIDsIfNearLimit durably reserves more block IDs and generation stamps if a newly issued one
// is close to the reserved limit. A zero argument is ignored.
func (f *Fence) reserveIDsIfNearLimit(ctx context.Context, block dfs.BlockID, genStamp dfs.GenStamp) error {
	if !f.reserved.isNearLimit(block.SequenceNumber(), genStamp, reserveAhead/4) {
		return nil
	}
	return f.reserveIDs(ctx)
}

// RenewIDReservation durably reserves more block IDs and generation stamps once half of the
// reserved range is used, so that no mutation has to wait for it.
func (f *Fence) RenewIDReservation(ctx context.Context) {
	f.Lock.Lock()
	counts := f.Tree.Counts()
	f.Lock.Unlock()

	if !f.reserved.isNearLimit(counts.NextBlock, counts.NextStamp, reserveAhead/2) {
		return
	}
	if err := f.reserveIDs(ctx); err != nil {
		f.Log.Warn("cannot reserve ids in advance", "err", err)
	}
}

// advanceIDCounterPast returns max(next, seen+1), where seen is an ID that a diverged NameNode has
// issued. It returns next unchanged if the jump would exceed maxIDJump.
func advanceIDCounterPast[T ~uint64](next, seen T) T {
	if seen >= next && seen-next < maxIDJump {
		return seen + 1
	}
	return next
}

// EnsureIDsReserved durably reserves the block ID and generation stamp in an edit's result, so that
// a restart cannot reissue them. Call it before sending the result to a client.
func (f *Fence) EnsureIDsReserved(ctx context.Context, result any) error {
	switch issued := result.(type) {
	case *op.AddBlockResult:
		return f.reserveIDsIfNearLimit(ctx, issued.Block.ID, issued.Block.GenStamp)
	case op.BlockRange:
		return f.reserveIDsIfNearLimit(ctx,
			issued.First.ID+dfs.BlockID(issued.Count), issued.First.GenStamp+dfs.GenStamp(issued.Count))
	case dfs.GenStamp:
		return f.reserveIDsIfNearLimit(ctx, 0, issued)
	case *op.TruncateResult:
		if issued.Source.ID != 0 {
			return f.reserveIDsIfNearLimit(ctx, issued.Last.ID, issued.GenStamp)
		}
		return f.reserveIDsIfNearLimit(ctx, 0, issued.GenStamp)
	case *protocol.GroupChange:
		return f.reserveIDsIfNearLimit(ctx, issued.Parity.ID, issued.Parity.GenStamp)
	}
	return nil
}

// reserveAhead is how many block IDs and generation stamps are durably reserved at a time. A
// reservation is renewed in the background when half of it is used, and synchronously when three
// quarters are. The last quarter is more than any batch of edits can use.
const reserveAhead = 1 << 17

// idReservation holds the limits up to which block IDs and generation stamps may be issued.
type idReservation struct{ block, stamp atomic.Uint64 }

// isNearLimit reports whether a block ID or generation stamp is within margin of its reserved
// limit.
func (r *idReservation) isNearLimit(block dfs.BlockID, genStamp dfs.GenStamp, margin uint64) bool {
	return uint64(block)+margin > r.block.Load() || uint64(genStamp)+margin > r.stamp.Load()
}
