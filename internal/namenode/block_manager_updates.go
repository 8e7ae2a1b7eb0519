package namenode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// updateBlockManagerLocked passes the effects of an applied edit to the block manager. Every
// NameNode calls it for every edit, in log order and before readers see the new state, so all
// NameNodes derive the same block state from the same block reports. Only the NameNode that chose a
// new block's pipeline reserves space on its volumes.
//
// The clock is read only for edits that affect blocks. Reading it for every edit cost followers 2 %
// of their CPU time.
func (n *NameNode) updateBlockManagerLocked(o op.Op, result any) {
	switch r := result.(type) {
	case *op.AddBlockResult:
		if !r.Retried {
			n.blocks.BlockAllocated(n.now(), r.Block, nil)
		}
		if r.Completed.ID != 0 {
			n.blocks.BlockCompleted(n.now(), r.Completed)
		}
	case *op.CreateResult:
		n.notifyBlocksRemovedLocked(r.Removed, r.Groups)
		if o, ok := o.(*op.CreateClosed); ok && !r.Retried {
			n.blocks.BlockCompleted(n.now(), o.Block)
		}
	case *op.DeleteResult:
		n.notifyBlocksRemovedLocked(r.Blocks, r.Groups)
	case *op.SnapshotResult:
		n.notifyBlocksRemovedLocked(r.Blocks, r.Groups)
		n.notifyRollbackLocked(r.Rollback)
		if u, ok := o.(*op.Upgrade); ok && u.Action == op.UpgradeFinalize {
			n.blocks.RecheckUnknownBlocks()
		}
	case *op.RenameResult:
		n.notifyBlocksRemovedLocked(r.Blocks, r.Groups)
	case *op.TruncateResult:
		n.notifyBlocksRemovedLocked(r.Removed, r.Groups)
		if r.GenStamp != 0 {
			n.leases.trackReopenedBlock(n.now(), r.Last)
		}
	case *op.AppendResult:
		if r.Last != nil {
			n.leases.trackReopenedBlock(n.now(), r.Last.Block)
		}
	case *op.BlockChange:
		n.notifyBlockChangedLocked(o, r)
	case *protocol.GroupChange:
		if o.(*op.ParityGroup).Action != op.GroupAllocate {
			n.notifyParityGroupChangedLocked(r)
		}
	case *op.SetAttrResult:
		if o := o.(*op.SetAttr); o.Mask&op.AttrReplication != 0 && r.OK {
			n.notifyReplicationChangedLocked(o.Target)
		}
	}
	for _, b := range n.ns.BlocksToRecheck() {
		n.blocks.BlockCompleted(n.now(), b) // also evaluates the block's redundancy
	}
}

// notifyBlockChangedLocked notifies the block manager of an edit that affects a single block.
func (n *NameNode) notifyBlockChangedLocked(o op.Op, r *op.BlockChange) {
	switch o := o.(type) {
	case *op.AbandonBlock:
		if r.Changed {
			n.blocks.BlocksDeleted(n.now(), []dfs.Block{r.Block})
		}
	case *op.UpdateBlocks:
		switch o.Action {
		case op.BlockPipeline:
			n.blocks.PipelineChanged(n.now(), r.Block)
		case op.BlockComplete:
			n.blocks.BlockCompleted(n.now(), r.Block)
		}
	case *op.CommitSync:
		if o.Unproven && r.Changed {
			n.log.Warn("closed a file without proof of its length, because a DataNode of its pipeline is missing; see fsck",
				"inode", r.File, "block", r.Block.String())
		}
		// After the rollback of an upgrade, a proven recovery leaves a record too.
		if u, ok := n.ns.LookupUnprovenBlock(o.Block.ID); ok && u.RecoveryID == o.Recovery && r.Changed {
			n.blocks.BlockLengthUnproven(n.now(), o.Block.ID, o.Recovery, !o.Remove && o.GenStamp == o.Recovery, o.Awaited)
		}
		if o.Remove && r.Changed {
			n.blocks.BlocksDeleted(n.now(), []dfs.Block{o.Block})
		}
		n.notifyBlocksRemovedLocked(r.Removed, r.Groups)
		n.notifyCompletedBlocksLocked(r.File)
	case *op.Close:
		n.notifyCompletedBlocksLocked(r.File)
	case *op.Concat:
		n.notifyReplicationChangedLocked(r.File)
	}
}

// notifyBlocksRemovedLocked tells the block manager of deleted blocks and their parity groups.
func (n *NameNode) notifyBlocksRemovedLocked(blocks []dfs.Block, groups []dfs.BlockID) {
	if len(blocks) > 0 {
		n.blocks.BlocksDeleted(n.now(), blocks)
	}
	if len(groups) > 0 {
		n.blocks.DataBlocksDeleted(n.now(), groups)
		n.wakeParityEncoder()
	}
}

// notifyParityGroupChangedLocked notifies the block manager of a changed parity group.
func (n *NameNode) notifyParityGroupChangedLocked(c *protocol.GroupChange) {
	n.blocks.ParityGroupChanged(n.now(), c)
	n.wakeParityEncoder()
}

// notifyRollbackLocked notifies the block manager of the blocks that a namespace rollback has
// changed but not deleted.
func (n *NameNode) notifyRollbackLocked(r *op.RollbackResult) {
	if r == nil {
		return
	}
	now := n.now()
	for _, b := range r.Completed {
		n.blocks.BlockCompleted(now, b)
	}
	for _, b := range r.Copies {
		n.blocks.BlockReopened(now, b)
	}
	for _, f := range r.Files {
		n.notifyReplicationChangedLocked(f)
	}
}

// notifyCompletedBlocksLocked notifies the block manager of the file's complete blocks. Only the
// last two can have just become complete.
func (n *NameNode) notifyCompletedBlocksLocked(file dfs.InodeID) {
	if b, ok := n.ns.PenultimateBlock(file); ok && b.State == protocol.BlockCompleted {
		n.blocks.BlockCompleted(n.now(), b.Block)
	}
	if b, ok := n.ns.LastBlock(file); ok && b.State == protocol.BlockCompleted {
		n.blocks.BlockCompleted(n.now(), b.Block)
	}
}

// notifyReplicationChangedLocked makes the block manager recheck the redundancy of file's blocks.
func (n *NameNode) notifyReplicationChangedLocked(file dfs.InodeID) {
	now := n.now()
	for _, b := range n.ns.Blocks(nil, file, 0, dfs.MaxFileLength) {
		n.blocks.RedundancyChanged(now, b.ID)
	}
}
