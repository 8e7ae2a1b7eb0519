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
func (n *NameNode) updateBlockManagerLocked(edit op.Op, result any) {
	switch res := result.(type) {
	case *op.AddBlockResult:
		if !res.Retried {
			n.blocks.BlockAllocated(n.now(), res.Block, nil)
		}
		if res.Completed.ID != 0 {
			n.blocks.BlockCompleted(n.now(), res.Completed)
		}
	case *op.CreateResult:
		n.notifyBlocksRemovedLocked(res.Removed, res.Groups)
		if create, ok := edit.(*op.CreateClosed); ok && !res.Retried {
			n.blocks.BlockCompleted(n.now(), create.Block)
		}
	case *op.DeleteResult:
		n.notifyBlocksRemovedLocked(res.Blocks, res.Groups)
	case *op.SnapshotResult:
		n.notifyBlocksRemovedLocked(res.Blocks, res.Groups)
		n.notifyRollbackLocked(res.Rollback)
		if u, ok := edit.(*op.Upgrade); ok && u.Action == op.UpgradeFinalize {
			n.blocks.RecheckUnknownBlocks()
		}
	case *op.RenameResult:
		n.notifyBlocksRemovedLocked(res.Blocks, res.Groups)
	case *op.TruncateResult:
		n.notifyBlocksRemovedLocked(res.Removed, res.Groups)
		if res.GenStamp != 0 {
			n.leases.trackReopenedBlock(n.now(), res.Last)
		}
	case *op.AppendResult:
		if res.Last != nil {
			n.leases.trackReopenedBlock(n.now(), res.Last.Block)
		}
	case *op.BlockChange:
		n.notifyBlockChangedLocked(edit, res)
	case *protocol.GroupChange:
		if edit.(*op.ParityGroup).Action != op.GroupAllocate {
			n.notifyParityGroupChangedLocked(res)
		}
	case *op.SetAttrResult:
		if attrs := edit.(*op.SetAttr); attrs.Mask&op.AttrReplication != 0 && res.OK {
			n.notifyReplicationChangedLocked(attrs.Target)
		}
	}

	for _, b := range n.ns.BlocksToRecheck() {
		n.blocks.BlockCompleted(n.now(), b) // also evaluates the block's redundancy
	}
}

// notifyBlockChangedLocked notifies the block manager of an edit that affects a single block.
func (n *NameNode) notifyBlockChangedLocked(edit op.Op, change *op.BlockChange) {
	switch edit := edit.(type) {
	case *op.AbandonBlock:
		if change.Changed {
			n.blocks.BlocksDeleted(n.now(), []dfs.Block{change.Block})
		}
	case *op.UpdateBlocks:
		switch edit.Action {
		case op.BlockPipeline:
			n.blocks.PipelineChanged(n.now(), change.Block)
		case op.BlockComplete:
			n.blocks.BlockCompleted(n.now(), change.Block)
		}
	case *op.CommitSync:
		if edit.Unproven && change.Changed {
			n.log.Warn("closed a file without proof of its length, "+
				"because a DataNode of its pipeline is missing; see fsck",
				"inode", change.File, "block", change.Block.String())
		}

		// After the rollback of an upgrade, a proven recovery leaves a record too.
		unproven, ok := n.ns.LookupUnprovenBlock(edit.Block.ID)
		if ok && unproven.RecoveryID == edit.Recovery && change.Changed {
			isRecovered := !edit.Remove && edit.GenStamp == edit.Recovery
			n.blocks.BlockLengthUnproven(n.now(), edit.Block.ID, edit.Recovery, isRecovered, edit.Awaited)
		}

		if edit.Remove && change.Changed {
			n.blocks.BlocksDeleted(n.now(), []dfs.Block{edit.Block})
		}
		n.notifyBlocksRemovedLocked(change.Removed, change.Groups)
		n.notifyCompletedBlocksLocked(change.File)
	case *op.Close:
		n.notifyCompletedBlocksLocked(change.File)
	case *op.Concat:
		n.notifyReplicationChangedLocked(change.File)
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
func (n *NameNode) notifyRollbackLocked(rollback *op.RollbackResult) {
	if rollback == nil {
		return
	}

	now := n.now()
	for _, b := range rollback.Completed {
		n.blocks.BlockCompleted(now, b)
	}
	for _, b := range rollback.Copies {
		n.blocks.BlockReopened(now, b)
	}
	for _, file := range rollback.Files {
		n.notifyReplicationChangedLocked(file)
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
