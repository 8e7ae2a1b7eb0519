package client

import (
	"context"
	"errors"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// A writer gives up on a silent DataNode early only if it has a substitute or needs none:
//
//   - It has a substitute if findSubstitute returns a DataNode that responds. That DataNode replaces
//     the silent one, either in the pipeline or when the NameNode repairs the finished block.
//   - It needs none if the DataNodes that respond satisfy the ReplacePolicy, and can lose one more.
//
// Otherwise it leaves the pipeline as it is and waits for the socket timeout, as Hadoop's client
// does. A delay that ends sooner then fails no write, and does not take a block's last redundancy.
//
// A DataNode that responds to the writer but not to other DataNodes is treated alike. Only the
// NameNode can tell which end of a broken link that is, so a writer whose pipeline hangs asks it.
//
// A writer that has lost its block waits for no DataNode, since that cannot save the write.

// startWatchdog watches the DataNodes of the pipeline.
func (b *blockWriter) startWatchdog() *watchdog {
	view := b.copyForWatchdog()
	op := watchedOp{
		locs:         view.nodes,
		needed:       len(b.nodes),
		canBypass:    view.canBypassMember,
		findIsolated: view.findIsolatedNode,
		isFutile:     view.hasLostBlock,
		timeout:      b.settings.c.cfg.Write.ackTimeout(len(b.nodes)),
	}
	if b.group != nil {
		op.locs = slices.Concat(b.nodes, b.group.locs)
		op.canBypass = view.canBypassInternalBlock
	}
	return b.settings.c.startWatchdog(b.settings.ctx, op)
}

// copyForWatchdog returns a copy of b, which a watchdog can read while b changes.
func (b *blockWriter) copyForWatchdog() *blockWriter {
	view := *b
	view.nodes, view.failed = slices.Concat(b.nodes, b.otherNodes), b.failed.clone()
	view.isCopy = true
	return &view
}

// canBypassMember applies the rule to the pipeline of a replicated block.
func (b *blockWriter) canBypassMember(ctx context.Context, suspected suspicion) bool {
	responsive := countResponsive(suspected.states)
	isEmpty := b.stage == datatransfer.StageSetupCreate && !suspected.hasProgressed
	switch {
	case b.stage == datatransfer.StageSetupAppend && b.settings.imitates.AppendsWithOldPipeline():
		return false // such a client has no substitute, so it waits
	case responsive == 0 && !isEmpty:
		return false // a spare would have nobody to get the data from
	case responsive >= 2 && !b.requiresMoreNodesThan(responsive):
		return true
	case isEmpty || b.reservation != nil:
		return b.hasSpare(ctx) // the block is allocated again, with the same exclusions
	case b.settings.imitates.RecoversLikeHadoop() && !b.settings.wantsMoreNodesThan(responsive):
		return false // it would take no substitute, but the NameNode would count an offer as tried
	}

	// Like the recovery, move on from a substitute that is unusable. The time suffices to get past
	// one that is silent too.
	ctx, cancel := context.WithTimeout(ctx, 2*watchdogTimeout)
	defer cancel()

	gap := vacancy{remaining: responsive, mayBeRequired: true, silent: b.nodes[suspected.silent].Node}
	for {
		offered, _, err := b.findSubstitute(ctx, gap)
		isRejected := func(n *dfs.DataNodeInfo) bool { return n.UUID == offered.target.Node.UUID }
		if err != nil || slices.ContainsFunc(gap.excluded, isRejected) {
			return false
		}
		if b.settings.c.probeNode(ctx, offered.target) == nodeResponsive {
			return ctx.Err() == nil // a canceled probe proves nothing
		}
		gap.excluded = append(gap.excluded, offered.target.Node)
	}
}

// findIsolatedNode returns the index of a location that the NameNode suspects, or -1. Hadoop's
// NameNode suspects none.
func (b *blockWriter) findIsolatedNode(ctx context.Context, locs []dfs.ReplicaLoc) int {
	ctx, cancel := context.WithTimeout(ctx, watchdogTimeout)
	defer cancel()

	if b.reservation != nil { // the NameNode does not know the block yet
		return b.findIsolatedNodeOfSmallFile(ctx, locs)
	}
	located, err := b.wholeBlock().fetchExtendedPipeline(ctx, locs, 0, nil)
	if err != nil {
		return -1
	}

	suspects := listSuspectNodes(located.Locs)
	return slices.IndexFunc(locs, func(loc dfs.ReplicaLoc) bool {
		return slices.Contains(suspects, loc.Node.UUID)
	})
}

// canBypassInternalBlock applies the rule to an internal block. If it returns true, it counts the
// block as lost, because the watchdogs of the group's other blocks decide at the same time.
func (b *blockWriter) canBypassInternalBlock(ctx context.Context, suspected suspicion) bool {
	group, states := b.group, suspected.states[len(b.nodes):]
	if group.reserveLoss(b.nodes[0], states, group.ec.Parity-1) {
		return true
	}
	return b.wholeBlock().hasSpare(ctx) && group.reserveLoss(b.nodes[0], states, group.ec.Parity)
}

// reserveLoss records the loss of the internal block at loc, unless more than limit blocks would
// then be lost or unresponsive. It reports whether it did. states corresponds to g.locs.
func (g *blockGroupWriter) reserveLoss(loc dfs.ReplicaLoc, states []nodeState, limit int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	missing := g.ec.TotalUnits()
	for i, other := range g.locs {
		if states[i] == nodeResponsive && other.Node != loc.Node && !slices.Contains(g.lost, other.Node) {
			missing--
		}
	}
	if missing > limit {
		return false
	}

	g.lost = append(g.lost, loc.Node)
	return true
}

// hasSpare reports whether the NameNode offers another DataNode for the block, which is not one of
// the excluded ones and responds.
func (b *blockWriter) hasSpare(ctx context.Context, excluded ...*dfs.DataNodeInfo) bool {
	bounded, cancel := context.WithTimeout(ctx, watchdogTimeout)
	defer cancel()

	excluded = slices.Concat(excluded, b.excluded)
	var spare dfs.ReplicaLoc
	var err error
	if b.reservation != nil {
		spare, err = b.fetchSpareForSmallFile(bounded, excluded)
	} else {
		var offered offer
		offered, err = b.fetchOffer(bounded, slices.Concat(b.failed.nodes, excluded))
		spare = offered.target
	}
	return err == nil && spare.Node != nil && b.settings.c.probeNode(ctx, spare) == nodeResponsive
}

// hasLostBlock reports whether the block is no longer this writer's, because its file was deleted
// or its lease was recovered.
func (b *blockWriter) hasLostBlock(ctx context.Context) bool {
	if b.reservation != nil { // the NameNode does not know the block yet
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, watchdogTimeout)
	defer cancel()
	_, err := b.wholeBlock().fetchExtendedPipeline(ctx, b.nodes, 0, nil)
	return dfs.Is(err, dfs.LeaseExpired) || isBlockGoneError(err)
}

// isBlockGoneError reports whether err says that a block is no longer open. That error has no
// exception class of its own. All that follows the block's name must match, because the path in
// another error may contain the same phrase.
func isBlockGoneError(err error) bool {
	e, ok := errors.AsType[*dfs.Error](err)
	if !ok {
		return false
	}
	_, reason, _ := strings.Cut(e.Msg, " ")
	return reason == "does not exist or is not under construction"
}

// wholeBlock returns b or, for an internal block, a copy of b that describes its block group.
func (b *blockWriter) wholeBlock() *blockWriter {
	if b.group == nil {
		return b
	}
	whole := *b
	whole.nodes, whole.ref.ID = b.group.locs, b.group.id
	return &whole
}

// startTransferWatchdog watches the copy of a replica to a replacement DataNode.
func (b *blockWriter) startTransferWatchdog(transfer replicaTransfer) *watchdog {
	view := b.copyForWatchdog()
	canBypass := func(ctx context.Context, suspected suspicion) bool {
		if suspected.silent == 0 {
			return transfer.isOptional || transfer.hasOtherSource
		}
		if transfer.isOptional {
			return true
		}
		return view.hasSpare(ctx, append(slices.Clip(transfer.failedTargets), transfer.target.Node)...)
	}

	return b.settings.c.startWatchdog(b.settings.ctx, watchedOp{
		locs:         []dfs.ReplicaLoc{transfer.source, transfer.target},
		needed:       2,
		canBypass:    canBypass,
		findIsolated: view.findIsolatedNode,
		isFutile:     view.hasLostBlock,
		timeout:      b.settings.c.cfg.Write.ackTimeout(2),
	})
}

// shouldKeepWaiting reports whether err concerns a silent DataNode, and the block has been delayed
// for less than the socket timeout. It adds the time that the failed operation has waited to the
// delay.
//
// Such a DataNode is kept if it cannot be replaced. That happens if the spare turns out to be
// unusable, or if a peer's shorter timeout has ended the operation.
func (b *blockWriter) shouldKeepWaiting(err error) bool {
	silent, ok := errors.AsType[*silentNodeError](err)
	if ok {
		b.delay += silent.waited
	}
	return ok && b.delay < b.settings.c.cfg.Write.socketTimeout()
}
