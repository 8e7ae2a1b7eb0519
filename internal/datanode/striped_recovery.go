package datanode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// This file recovers a block group whose writer has died. The writer streams each internal block
// independently, so they end at different stripes. Striped files don't support flush, so no data
// was guaranteed. A stripe is kept if it was full and k internal blocks have it:
//
//	block 0   |====|====|====|
//	block 1   |====|====|==
//	block 2   |====|=             too short: reconstructed from the others
//	block 3   |====|====|=
//	block 4   |====|====|         RS-3-2: the third longest has two cells, so two stripes are kept

// stripedReplica is one DataNode's recovery response for one internal block.
type stripedReplica struct {
	recoveryReplica
	index int
	err   error
}

// internalBlockState is what a recovery knows about one internal block.
type internalBlockState struct {
	length      int64 // length of the internal block's longest replica, or 0
	unreachable bool  // a DataNode that may hold this internal block did not respond
	finalized   bool  // the writer finalized this internal block
	recovered   bool  // an earlier recovery finalized this block at a stripe boundary
}

// recoverBlockGroup truncates the internal blocks to a common group length and fills in commit.
func (dn *DataNode) recoverBlockGroup(
	ctx context.Context, cmd protocol.Command, clientFor func(*protocol.Target) control.DataNode,
	commit *control.CommitSyncRequest, log *slog.Logger,
) error {
	short, err := truncateBlockGroup(ctx, cmd, clientFor, commit, log)
	if err != nil {
		return err
	}
	dn.replaceShortInternalBlocks(ctx, cmd.Stripe.Policy, short, commit)
	return nil
}

// replaceShortInternalBlocks reconstructs the internal blocks that were too short for a recovery,
// and adds them to commit.Targets. Without them, the file could be closed with no redundancy.
// Blocks that are not replaced here are reconstructed after the file is closed.
func (dn *DataNode) replaceShortInternalBlocks(
	ctx context.Context, p dfs.ECPolicy, short []*stripedReplica, commit *control.CommitSyncRequest,
) {
	group := dfs.Block{ID: commit.Block.ID, GenStamp: commit.NewStamp, Length: commit.NewLength}
	stripe := &protocol.Stripe{Policy: p, Group: group}
	var sources []protocol.BlockSource
	for i, t := range commit.Targets {
		if t.Node.UUID != "" {
			b := p.InternalBlock(group, i)
			sources = append(sources, protocol.BlockSource{Block: b, Targets: []protocol.Target{t}})
		}
	}

	ctx, cancel := context.WithTimeout(ctx, replaceShortReplicasTimeout)
	defer cancel()
	for _, a := range short {
		if commit.Targets[a.index].Node.UUID != "" {
			continue
		}
		b := p.InternalBlock(group, a.index)
		send := func(r *reconstruct.Reader) error {
			return dn.sendReplica(ctx, b, r, datatransfer.StageTransferFinalized, &a.target, "", nil)
		}
		if err := dn.parity.ReadLostInternalBlock(ctx, stripe, b, sources, send); err != nil {
			dn.cfg.Log.Warn("cannot replace a short internal block during block recovery",
				"block", b.String(), "at", transferAddr(&a.target.Node), "err", err)
			continue
		}
		commit.Targets[a.index] = a.target
	}
}

// truncateBlockGroup truncates a block group to its last full stripe and fills in commit. A group
// without a full stripe is deleted, unless unreachable DataNodes might complete one. It returns the
// replicas that reachable DataNodes lack or that are too short.
func truncateBlockGroup(
	ctx context.Context, cmd protocol.Command, clientFor func(*protocol.Target) control.DataNode,
	commit *control.CommitSyncRequest, log *slog.Logger,
) (short []*stripedReplica, err error) {
	p := &cmd.Stripe.Policy
	if !p.Valid() || !cmd.Block.ID.IsStriped() {
		return nil, dfs.Errorf(dfs.IllegalArgument, "%v is not a block group in %q", cmd.Block, p)
	}

	blocks := make([]internalBlockState, p.TotalUnits())
	var replicas []*stripedReplica
	for _, src := range cmd.Sources {
		index := src.Block.ID.Index()
		if src.Block.ID.Group() != cmd.Block.ID || index >= len(blocks) {
			return nil, dfs.Errorf(dfs.IllegalArgument, "%v is not an internal block of block group %v in %s", src.Block, cmd.Block, p)
		}
		blocks[index].unreachable = blocks[index].unreachable || len(src.Targets) == 0
		for _, at := range src.Targets {
			replicas = append(replicas, &stripedReplica{recoveryReplica: recoveryReplica{target: at, peer: clientFor(&at)}, index: index})
		}
	}

	found, errs := initStripedRecovery(ctx, cmd, replicas, blocks)
	if i := slices.IndexFunc(errs, func(err error) bool { return dfs.Is(err, dfs.RecoveryInProgress) }); i >= 0 {
		return nil, errs[i] // a recovery with a higher ID is in progress
	}
	stripes, ok := chooseRecoveredStripeCount(p, blocks)
	if !ok {
		return nil, errors.Join(append([]error{errors.New("the unreachable DataNodes may have stripes that the others are missing")}, errs...)...)
	}
	commit.NewLength = stripes * p.StripeSize()
	if stripes == 0 {
		commit.Delete = true
		return nil, nil
	}

	commit.Targets = make([]protocol.Target, len(blocks))
	length, have := stripes*int64(p.CellSize), 0
	for _, a := range replicas {
		if dfs.Is(a.err, dfs.ReplicaNotFound) || (a.err == nil && a.info.Block.Length < length) {
			short = append(short, a)
		}
	}

	found = slices.DeleteFunc(found, func(a *stripedReplica) bool { return a.info.Block.Length < length })
	long := make([]recoveryReplica, len(found))
	for i, a := range found {
		long[i] = a.recoveryReplica
	}
	for i, answer := range updateReplicasInParallel(ctx, commit, long, length, p.Data) {
		a := found[i]
		a.err = answer.err
		if a.err == nil {
			a.target.Storage = answer.value.Storage
		}
		if a.err != nil {
			errs = append(errs, fmt.Errorf("update internal block %d at %s: %w", a.index, a.target.Node.UUID, a.err))
		} else if commit.Targets[a.index].Node.UUID == "" {
			commit.Targets[a.index] = a.target
			have++
		}
	}

	if have < p.Data {
		return nil, errors.Join(errs...)
	}
	for _, err := range errs {
		log.Warn("internal block excluded from recovery", "block", cmd.Block.String(), "err", err)
	}
	return short, nil
}

// initStripedRecovery starts recovery on every replica of a block group, and records each internal
// block's state in blocks. It returns the usable replicas and the errors of the others.
func initStripedRecovery(
	ctx context.Context,
	cmd protocol.Command,
	replicas []*stripedReplica,
	blocks []internalBlockState,
) (found []*stripedReplica, errs []error) {
	responses := callInParallel(ctx, len(replicas), func(ctx context.Context, i int) (*protocol.Replica, error) {
		unit := dfs.Block{ID: cmd.Block.ID + dfs.BlockID(replicas[i].index), GenStamp: cmd.Block.GenStamp}
		return replicas[i].peer.InitRecovery(ctx, &control.InitRecoveryRequest{PoolID: cmd.PoolID, Block: unit, RecoveryID: cmd.RecoveryID})
	}, func(responses []response[protocol.Replica]) bool {
		answered := slices.DeleteFunc(slices.Clone(responses), func(r response[protocol.Replica]) bool {
			return errors.Is(r.err, errNoResponse)
		})
		return len(answered) >= cmd.Stripe.Policy.Data
	})

	for i, a := range replicas {
		a.err = responses[i].err
		if a.err == nil {
			a.info = *responses[i].value
		}
	}
	for _, a := range replicas {
		u, b := &blocks[a.index], a.info.Block
		switch {
		case dfs.Is(a.err, dfs.ReplicaNotFound):
		case a.err != nil:
			// A DataNode that refuses the call may be back in seconds. A silent one is not awaited,
			// because an open block group has no acknowledged data.
			u.unreachable = u.unreachable || !errors.Is(a.err, errNoResponse) || ctx.Err() != nil
			errs = append(errs, fmt.Errorf("init recovery of internal block %d at %s: %w", a.index, a.target.Node.UUID, a.err))
		case b.GenStamp >= cmd.Block.GenStamp && a.info.State <= dfs.ReplicaRWR:
			found = append(found, a)
			if final := a.info.State == dfs.ReplicaFinalized; b.Length > u.length {
				u.length = b.Length
				u.finalized = final && b.GenStamp == cmd.Block.GenStamp
				u.recovered = final && b.GenStamp > cmd.Block.GenStamp
			}
		}
	}
	return found, errs
}

// chooseRecoveredStripeCount returns how many stripes the group keeps. ok is false if the decision
// must wait for unreachable DataNodes.
//
// A writer often dies together with a DataNode, so the recovery proceeds without unreachable
// DataNodes if they could only add stripes that were still in flight. It waits if the whole group
// would be lost, or if the writer had finalized the group. The wait is bounded: once a DataNode is
// stale, the NameNode's command omits its internal block, provided that k others remain.
func chooseRecoveredStripeCount(p *dfs.ECPolicy, blocks []internalBlockState) (stripes int64, ok bool) {
	cell := int64(p.CellSize)
	longest, finalized := cell, false
	for _, u := range blocks {
		longest, finalized = max(longest, u.length), finalized || u.finalized
	}
	bestCase := slices.Clone(blocks)
	for i := range bestCase {
		if bestCase[i].unreachable {
			bestCase[i].length = (longest + cell - 1) / cell * cell
		}
	}

	stripes = countFullStripes(p, blocks)
	losesOnlyInFlight := stripes > 0 && !finalized
	return stripes, losesOnlyInFlight || stripes >= countFullStripes(p, bestCase)
}

// countFullStripes counts the stripes present on enough internal blocks to be decoded. The last
// stripe counts only if it is provably full.
//
// A partial last stripe can look full, because the writer adds whole parity cells on close. Keeping
// that stripe would append zeros that were never written.
func countFullStripes(p *dfs.ECPolicy, blocks []internalBlockState) int64 {
	cell := int64(p.CellSize)
	lengths := make([]int64, len(blocks))
	for i, u := range blocks {
		lengths[i] = u.length
	}
	slices.Sort(lengths)
	stripes := lengths[len(blocks)-p.Data] / cell
	end := stripes * cell
	continued := slices.ContainsFunc(blocks, func(u internalBlockState) bool {
		return u.length > end || (u.recovered && u.length == end)
	})
	if continued || blocks[p.Data-1].length >= end {
		return stripes
	}
	return stripes - 1
}
