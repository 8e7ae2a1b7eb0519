package namenode

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/security/token"
)

// resolveNewPipelineLocked returns the pipeline to log for an updatePipeline call.
func (r *request) resolveNewPipelineLocked(
	file dfs.InodeID, req *protocol.UpdatePipelineRequest,
) ([]blockrecovery.Member, error) {
	n := r.n
	open, _ := n.ns.LookupOpenFile(file)
	pipeline, err := n.blocks.ResolvePipeline(open.Pipeline, req.Nodes, req.Storages)
	if dfs.Is(err, dfs.UnregisteredDataNode) && r.now.Sub(n.active.activeSince()) < reportGracePeriod {
		return nil, dfs.Errorf(dfs.Retriable, "%v yet with this NameNode, which has just become active", err)
	}
	n.blocks.DescribeMembers(pipeline, n.ns.FeatureLevel())
	return pipeline, err
}

// resolveWriterGenStamp returns the generation stamp by which the namespace knows a writer's block.
// When Hadoop's client retries the creation of a block, it names the empty block by the stamp from
// UpdateBlockForPipeline, which UpdatePipeline has yet to commit.
func resolveWriterGenStamp(named, stored dfs.Block) dfs.GenStamp {
	if named.Length == 0 && stored.Length == 0 {
		return min(named.GenStamp, stored.GenStamp)
	}
	return named.GenStamp
}

// validatePipelineRecoveryLocked returns the metadata of block b, or an error unless b is under
// construction and holder has the file's lease.
func (r *request) validatePipelineRecoveryLocked(b dfs.Block, holder string) (op.BlockInfo, error) {
	stored, ok := r.n.ns.Block(b.ID)
	if !ok {
		return stored, &dfs.Error{Kind: dfs.Other, Msg: b.String() + " does not exist or is not under construction"}
	}

	open, ok := r.n.ns.LookupOpenFile(stored.File)
	if !ok || stored.State == protocol.BlockCompleted {
		return stored, &dfs.Error{Kind: dfs.Other, Msg: b.String() + " does not exist or is not under construction"}
	}
	if open.Holder != holder {
		return stored, &dfs.Error{
			Kind: dfs.LeaseExpired,
			Msg:  "Lease mismatch: " + b.String() + " is accessed by a non lease holder " + holder,
		}
	}
	return stored, r.checkBlockWriteAccessLocked(stored.File)
}

// UpdateBlockForPipeline allocates a new generation stamp for pipeline recovery. The block keeps
// its old stamp until UpdatePipeline, so its replicas stay valid if the client dies in between.
func (n *NameNode) UpdateBlockForPipeline(
	ctx context.Context, c *protocol.Caller, b dfs.Block, holder string,
) (*dfs.LocatedBlock, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	var policy *dfs.ECPolicy
	result, err := n.mutateNamespace(ctx, r, opUpdateBlock.onBlock(b), "", func(r *request) (op.Op, error) {
		stored, err := r.validatePipelineRecoveryLocked(b, holder)
		if err != nil {
			return nil, err
		}
		// With a new stamp, a failed stream could take over the replicas of its successor.
		if b.GenStamp < stored.GenStamp {
			return nil, dfs.Errorf(dfs.Other,
				"Cannot recover the pipeline of %s: the block has become %s. "+strayCallAdvice, b, stored.Block)
		}
		policy = stored.EC
		return n.nextStampOpLocked(r.newIdempotentOpHeader(0), stored.Block), nil
	})
	if err != nil {
		return nil, err
	}
	genStamp, ok := result.(dfs.GenStamp)
	if !ok {
		return nil, unexpectedResultError("updateBlockForPipeline")
	}

	// A lease recovery may have begun just before the edit. The writer must not get a stamp above
	// that recovery's ID, or the DataNodes would reject the recovery.
	n.nsMu.RLock()
	stored, err := r.validatePipelineRecoveryLocked(b, holder)
	padding := n.computePaddingLocked(stored.File, b.ID)
	n.nsMu.RUnlock()
	if err != nil {
		return nil, err
	}

	b.GenStamp = genStamp
	located := &dfs.LocatedBlock{Block: b, PoolID: n.cluster.PoolID}
	for i := 0; policy != nil && i < policy.TotalUnits(); i++ {
		located.Indices = append(located.Indices, byte(i))
	}
	return r.attachPaddedBlockToken(located, token.ModeWrite, padding), nil
}

// UpdatePipeline commits a recovered pipeline. Replicas with an older generation stamp become
// stale: the DataNode that dropped out misses later data and must not be read when it returns.
//
//	block has generation stamp 7, written to A, B, C; C fails
//	UpdateBlockForPipeline   the client gets 9; the block still has 7
//	client                   reconnects to A and B; their replicas get 9
//	UpdatePipeline           the block has 9; C's replica with 7 is stale
func (n *NameNode) UpdatePipeline(
	ctx context.Context, c *protocol.Caller, req *protocol.UpdatePipelineRequest,
) error {
	removeAdvice(req.Storages)
	if err := checkPipeline(req.Nodes, req.Storages); err != nil {
		return err
	}
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	// The report that shows the block to be finished may still be on its way.
	isSafe, err := n.waitForReplicas(ctx,
		func() (bool, error) { return !n.isNeedlessSingleCopyLocked(req), nil },
		func() []dfs.Block { return []dfs.Block{req.New} })
	if err != nil {
		return err
	}

	_, err = n.mutateNamespace(ctx, r, opUpdatePipeline.onBlock(req.Old), "", func(r *request) (op.Op, error) {
		return r.prepareUpdatePipelineLocked(req, isSafe)
	})
	if err != nil || r.cached {
		return err
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if b, ok := n.ns.Block(req.New.ID); ok && b.GenStamp == req.New.GenStamp {
		n.blocks.SetPipeline(r.now, b.Block, req.Nodes, req.Storages)
	}
	return nil
}

// prepareUpdatePipelineLocked validates an updatePipeline request and returns its edit. isSafe is
// false if the writer would needlessly go on with a single DataNode.
func (r *request) prepareUpdatePipelineLocked(req *protocol.UpdatePipelineRequest, isSafe bool) (op.Op, error) {
	n := r.n
	stored, err := r.validatePipelineRecoveryLocked(req.Old, req.Holder)
	if err != nil {
		return nil, err
	}
	if stored.EC != nil && len(req.Nodes) != stored.EC.TotalUnits() {
		return nil, dfs.Errorf(dfs.IllegalArgument,
			"The new pipeline of block group %s has %d entries, but %s needs %d: "+
				"one for each internal block, and an empty one for each that has failed",
			req.Old, len(req.Nodes), stored.EC, stored.EC.TotalUnits())
	}

	pipeline, err := r.resolveNewPipelineLocked(stored.File, req)
	if err != nil {
		return nil, err
	}
	if minNodes := int(n.cfg.Files.MinReplication); stored.EC == nil && len(pipeline) < minNodes {
		return nil, dfs.Errorf(dfs.Other, "The pipeline of %s has only %d DataNode(s) left, but "+
			"dfs.namenode.replication.min is %d. The others may be down or full: run fs status.",
			req.Old, len(pipeline), minNodes)
	}
	if !isSafe {
		return nil, dfs.Errorf(dfs.Other, "The pipeline of %s has only one DataNode left, although "+
			"another could join. To get a full pipeline, recover the lease of %s and reopen the file.",
			req.Old, n.ns.ShortPath(stored.File))
	}

	updated := n.removePaddingLocked(stored.File, req.New)
	if open, _ := n.ns.LookupOpenFile(stored.File); updated.Length < open.BindingLength {
		return nil, dfs.Errorf(dfs.Other, "Update %s (size=%d) to a smaller size block %s (size=%d)",
			stored.Block, stored.Length, updated, updated.Length)
	}
	// logFlushedLengths can log bytes whose acknowledgment never reached the writer, which is
	// about to resend them.
	updated.Length = max(updated.Length, stored.Length)

	return &op.UpdateBlocks{
		Head:     r.newAtMostOnceOpHeader(0),
		File:     stored.File,
		Holder:   req.Holder,
		Action:   op.BlockPipeline,
		Old:      resolveWriterGenStamp(req.Old, stored.Block),
		Block:    updated,
		Pipeline: pipeline,
	}, nil
}

// nextStampOpLocked returns the edit that issues a new generation stamp for the stored block b.
func (n *NameNode) nextStampOpLocked(head op.Head, b dfs.Block) op.Op {
	if n.ns.IsImportedGenStamp(b.GenStamp) {
		return &op.Upgrade{Head: head, Action: op.UpgradeNextImportedStamp}
	}
	return &op.NextStamp{Head: head}
}
