package namenode

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/security/token"
)

// AddBlock allocates the next block of an open file and returns it with its pipeline targets.
//
//	... [ complete ][ must be replicated ][ previous: just finished ][ new ]
//
// AddBlock waits briefly until the second-to-last block has minimum replication. It does not wait
// for the last block, since that would stall every writer at every block. But a DataNode must
// confirm that block's length with block tokens, because quotas count it, and for a writer that may
// not have finished the block.
//
// If the new block is refused, such as by a quota, the previous one is committed nevertheless.
func (n *NameNode) AddBlock(
	ctx context.Context, c *protocol.Caller, req *protocol.AddBlockRequest,
) (*dfs.LocatedBlock, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	isReplicated := func() (bool, error) {
		file, err := r.resolveOpenFileLocked(req.Path, req.File, req.Holder)
		if err != nil {
			return false, err
		}
		return n.hasMinReplicationLocked(n.blocksAwaitingMinReplicationLocked(file.ID, req)), nil
	}
	awaitedBlocks := func() []dfs.Block {
		file, err := r.resolveOpenFileLocked(req.Path, req.File, req.Holder)
		if err != nil {
			return nil
		}
		return n.blocksAwaitingMinReplicationLocked(file.ID, req)
	}

	timeout := n.cfg.Files.AddBlockWait
	if traitsOfWriter(req.Holder).mayNameUnfinishedBlock {
		timeout = unfinishedBlockTimeout
	}
	ok, err := n.waitForReplicasAtMost(ctx, timeout, isReplicated, awaitedBlocks)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, &dfs.Error{Kind: dfs.NotReplicatedYet, Path: req.Path, Msg: "Not replicated yet: " + req.Path}
	}

	var targets []protocol.Target
	result, err := n.mutateNamespace(ctx, r, opAddBlock, req.Path, func(r *request) (edit op.Op, err error) {
		if err := r.checkObjectLimitLocked(); err != nil {
			return nil, err
		}
		edit, targets, err = r.prepareAddBlockLocked(req)
		return edit, err
	})
	if err != nil {
		n.commitPreviousBlock(ctx, r, req)
		return nil, err
	}
	added, ok := result.(*op.AddBlockResult)
	if !ok {
		return nil, unexpectedResultError("addBlock")
	}

	if req.Previous != nil {
		n.leases.committed.RecordCommitted(req.Previous.ID, false, r.now)
	}
	return r.attachBlockToken(n.recordNewBlockPipeline(r, added, targets), token.ModeWrite), nil
}

// unfinishedBlockTimeout is how long addBlock waits for the report that a writer with the trait
// mayNameUnfinishedBlock has finished its block. DataNodes send it before their last acknowledgment,
// so a healthy writer seldom waits.
//
// colinmarc/hdfs does not retry, so the wait must outlast a delay of 50 s. It also renews no lease
// during a call, so the wait must end within the default soft limit.
const unfinishedBlockTimeout = 55 * time.Second

// blocksAwaitingMinReplicationLocked returns the blocks that must reach minimum replication before
// the file gets a new block. It returns nil for a retried addBlock call.
func (n *NameNode) blocksAwaitingMinReplicationLocked(file dfs.InodeID, req *protocol.AddBlockRequest) []dfs.Block {
	previous := req.Previous
	last, ok := n.ns.LastBlock(file)
	if !ok || previous == nil || previous.ID != last.ID {
		return nil
	}

	needsConfirmation := n.blockTokens != nil || traitsOfWriter(req.Holder).mayNameUnfinishedBlock
	if needsConfirmation && previous.GenStamp == last.GenStamp {
		return n.collectIncompleteBlocksLocked(nil, file, previous)
	}

	b, ok := n.ns.PenultimateBlock(file)
	if !ok || b.State == protocol.BlockCompleted {
		return nil
	}
	return []dfs.Block{b.Block}
}

// prepareAddBlockLocked validates an addBlock request and returns its edit and target DataNodes.
// Targets are chosen before the edit is written, so that a placement failure adds no block.
func (r *request) prepareAddBlockLocked(req *protocol.AddBlockRequest) (op.Op, []protocol.Target, error) {
	n := r.n
	file, err := r.resolveOpenFileLocked(req.Path, req.File, req.Holder)
	if err != nil {
		return nil, nil, err
	}

	edit := &op.AddBlock{Head: r.newIdempotentOpHeader(0), File: file.ID, Holder: req.Holder}
	if req.Previous != nil {
		edit.Previous = n.removePaddingLocked(file.ID, *req.Previous)
	}
	if err := n.ns.Precheck(edit); err != nil {
		return nil, nil, err
	}
	if req.Previous != nil {
		if err := r.checkPreviousBlockLocked(req, &file); err != nil {
			return nil, nil, err
		}
	}

	if file.Blocks >= n.cfg.Files.MaxBlocks {
		return nil, nil, &dfs.Error{
			Kind: dfs.Other,
			Path: req.Path,
			Msg: "File has reached the limit on maximum number of blocks " +
				"(dfs.namenode.fs-limits.max-blocks-per-file): " +
				strconv.Itoa(file.Blocks) + " >= " + strconv.Itoa(n.cfg.Files.MaxBlocks),
		}
	}

	targets, err := r.chooseBlockTargetsLocked(req, &file)
	if err != nil {
		return nil, nil, err
	}
	for _, target := range targets {
		edit.Pipeline = append(edit.Pipeline, blockrecovery.Member{
			Node:    target.Node.UUID,
			Storage: target.Storage,
			Addr:    target.Node.TransferAddr(),
		})
	}
	n.blocks.DescribeMembers(edit.Pipeline, n.ns.FeatureLevel())
	return edit, targets, nil
}

// checkPreviousBlockLocked returns an error if req.Previous, which must not be nil, cannot end at
// the length that the writer gives.
func (r *request) checkPreviousBlockLocked(req *protocol.AddBlockRequest, file *namespace.Inode) error {
	previous := *req.Previous
	if err := r.checkFinishedBlockLocked(file, req.Holder, previous); err != nil {
		return err
	}

	// Reject an impossible length for the previous block group. Once it was in the edit log, the
	// group could never be completed.
	if previous.ID.IsStriped() && r.n.blocks.IsBlockGroupLengthInvalid(previous) {
		return &dfs.Error{
			Kind: dfs.Other,
			Path: req.Path,
			Msg: fmt.Sprintf("Commit length %d of block group %s in %s is wrong: "+
				"a group can't be empty, or shorter than its internal blocks on the DataNodes",
				previous.Length, previous, req.Path),
		}
	}
	return nil
}

// commitPreviousBlock commits the block that the writer has finished, after addBlock has refused it
// the next one. colinmarc/hdfs and hdfs-native never name that block again, so they could not close
// the file otherwise. The block must pass the same checks as in an addBlock that succeeds.
func (n *NameNode) commitPreviousBlock(ctx context.Context, r *request, req *protocol.AddBlockRequest) {
	if req.Previous == nil {
		return
	}

	// The writer needs the reason for the refusal. If this fails too, the file just stays open.
	result, _ := n.mutateNamespace(ctx, r, opAddBlock, req.Path, func(r *request) (op.Op, error) {
		file, err := r.resolveOpenFileLocked(req.Path, req.File, req.Holder)
		if err != nil {
			return nil, err
		}
		last, ok := n.ns.LastBlock(file.ID)
		if !ok || last.ID != req.Previous.ID || last.State != protocol.BlockUnderConstruction {
			return nil, nil
		}
		if err := r.checkPreviousBlockLocked(req, &file); err != nil {
			return nil, err
		}

		return &op.UpdateBlocks{
			Head:   r.newIdempotentOpHeader(0),
			File:   file.ID,
			Holder: req.Holder,
			Action: op.BlockCommit,
			Block:  n.removePaddingLocked(file.ID, *req.Previous),
		}, nil
	})
	if _, isCommitted := result.(*op.BlockChange); isCommitted {
		n.leases.committed.RecordCommitted(req.Previous.ID, false, r.now)
	}
}

// chooseBlockTargetsLocked returns the DataNodes for a file's next block, or an error if too few
// can take it.
func (r *request) chooseBlockTargetsLocked(
	req *protocol.AddBlockRequest, file *namespace.Inode,
) ([]protocol.Target, error) {
	n := r.n
	policy := n.ns.EffectiveStoragePolicy(file.ID)
	count := replicationForNewBlock(policy, file.Replication)
	minTargets := int(n.cfg.Files.MinReplication)
	requirement := "minReplication nodes"
	if file.EC != nil {
		count = file.EC.TotalUnits()
		minTargets = file.EC.Data
		requirement = "required nodes for " + file.EC.Name
	}

	placement := &blockmanager.PlaceRequest{
		Count:    count,
		MinCount: minTargets,
		Striped:  file.EC != nil,
		Size:     file.BlockSize,
		Policy:   policy,
		Writer:   r.clientAddrForPlacement(req.Flags),
		NoLocal:  req.Flags&protocol.AddBlockNoLocalWrite != 0,
		Exclude:  req.Exclude,
		Favored:  req.Favored,

		OmitMissing: !traitsOfWriter(req.Holder).recoversPipeline,
	}
	targets := n.blocks.ChooseTargets(placement)

	// Rather than write a single copy or an incomplete block group, try the excluded DataNodes that
	// have restarted since.
	hasTooFew := len(targets) < count && (file.EC != nil || len(targets) < max(2, minTargets))
	if len(req.Exclude) > 0 && hasTooFew {
		placement.Exclude = n.omitRestartedNodes(req)
		targets = n.blocks.ChooseTargets(placement)
	}
	if len(targets) >= minTargets {
		return targets, nil
	}

	// This NameNode may have become active before the DataNodes re-registered with it.
	_, live := n.blocks.SafeModeCounts()
	hasJustRestarted := n.restarted && r.now.Sub(n.started) < reportGracePeriod
	expectsMore := (!n.IsStandalone() && live == 0) || hasJustRestarted
	isNewlyActive := r.now.Sub(n.active.activeSince()) < reportGracePeriod
	if expectsMore && isNewlyActive {
		return nil, &dfs.Error{
			Kind: dfs.Retriable,
			Path: req.Path,
			Msg:  "Too few DataNodes have registered yet with this NameNode, which has just become active",
		}
	}

	excluded := "no"
	if len(req.Exclude) > 0 {
		excluded = strconv.Itoa(len(req.Exclude))
	}
	return nil, &dfs.Error{
		Kind: dfs.Other,
		Path: req.Path,
		Msg: fmt.Sprintf("File %s could only be written to %d of the %d %s. "+
			"There are %d datanode(s) running and %s node(s) are excluded in this operation. %s",
			req.Path, len(targets), minTargets, requirement, live, excluded, n.describePlacementFailure(placement)),
	}
}

// recordNewBlockPipeline passes a new block's pipeline to the block manager and returns the located
// block. A retried call gets the original DataNodes, as the client may be writing to them.
func (n *NameNode) recordNewBlockPipeline(
	r *request, added *op.AddBlockResult, targets []protocol.Target,
) *dfs.LocatedBlock {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	stored, needsRecording := n.ns.Block(added.Block.ID)
	if added.Retried {
		// For a retried addBlock, reuse the DataNodes that the original call chose.
		if first := n.blocks.ExpectedLocations(added.Block.ID); len(first) > 0 {
			targets, needsRecording = first, false
		}
	}

	located := &dfs.LocatedBlock{Block: added.Block, PoolID: n.cluster.PoolID, Offset: added.Offset}
	open, _ := n.ns.LookupOpenFile(stored.File)
	if added.Retried && stored.EC == nil && open.Pipeline.IsLogged() {
		// Another NameNode may have served that call. Lease recovery relies on the logged pipeline.
		located.Locs = n.blocks.LocatePipeline(open.Pipeline)
		return located
	}

	if needsRecording {
		n.blocks.BlockAllocated(r.now, added.Block, targets)
		n.blocks.RecordOpeningCall(added.Block.ID, r.c.ID)
		if added.Completed.ID != 0 {
			n.leases.committed.Remove(added.Completed.ID)
		}
	}

	if stored.EC != nil {
		n.blocks.LocateBlockGroup(located, stored.EC, netip.Addr{})
	} else {
		located.Locs = n.blocks.TargetsToLocations(targets)
	}
	return located
}

// AbandonBlock removes a block whose pipeline could not be set up. As in HDFS, a block group is
// kept, and its writer continues with the remaining internal blocks.
func (n *NameNode) AbandonBlock(
	ctx context.Context, c *protocol.Caller, b dfs.Block, path, holder string, file dfs.InodeID,
) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	_, err = n.mutateNamespace(ctx, r, opAbandonBlock, path, func(r *request) (op.Op, error) {
		return r.prepareAbandonBlockLocked(b, path, holder, file)
	})
	return err
}

// prepareAbandonBlockLocked validates an abandonBlock request. It returns no edit for a striped
// file.
func (r *request) prepareAbandonBlockLocked(b dfs.Block, path, holder string, id dfs.InodeID) (op.Op, error) {
	n := r.n
	file, err := r.resolveOpenFileLocked(path, id, holder)
	if err != nil || file.EC != nil {
		return nil, err
	}
	if stored, ok := n.ns.Block(b.ID); ok {
		b.GenStamp = resolveWriterGenStamp(b, stored.Block)
	}

	last, _ := n.ns.LastBlock(file.ID)
	open, _ := n.ns.LookupOpenFile(file.ID)
	if last.ID == b.ID && open.BindingLength > 0 {
		return nil, dfs.Errorf(dfs.Other,
			"Cannot abandon block %s of %s: it has bytes from before the append. "+strayCallAdvice, b, path)
	}

	if last.ID == b.ID && last.Length > 0 {
		// As in HDFS, the writer may still name this block when it closes the file.
		n.discardedBlock.Store(int64(b.ID))
	}
	return &op.AbandonBlock{Head: r.newIdempotentOpHeader(0), File: file.ID, Holder: holder, Block: b}, nil
}

// clientAddrForPlacement returns the client address near which the first replica is placed, or the
// zero address if the client asked to ignore locality.
func (r *request) clientAddrForPlacement(flags uint32) netip.Addr {
	if flags&protocol.AddBlockIgnoreClientLocality != 0 {
		return netip.Addr{}
	}
	return r.c.Addr.Unmap()
}
