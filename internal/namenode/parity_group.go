package namenode

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// A parity group is created in five steps. Changing a group takes the same steps, because a parity
// block is never updated in place but replaced:
//
//	the block manager plans it       soft state: planned again after a restart
//	Allocate is logged               reserves a parity block ID, so none is used twice
//	a DataNode encodes the parity    stored next to the replicas that it will replace
//	Commit is logged                 the parity block becomes valid
//	the block manager is notified    it invalidates the replicas that are now excess
//
// A failure between two steps leaves an orphaned parity block. Its DataNode reports it, and it is
// deleted like any unknown block.

// plansPerRound is how many planned parity group changes are executed concurrently, so that their
// edits share one sync of the edit log.
const plansPerRound = 32

// ParityConfig configures the maintenance of existing RAID-5 parity groups. Config.Blocks.Parity
// configures how groups are formed.
type ParityConfig struct {
	// ScrubPeriod is the time in which every parity group is verified once
	// (redoubt.raid.scrub.period). A negative value disables scrubbing.
	ScrubPeriod time.Duration
}

// applyPlannedParityGroupChanges creates, changes and dissolves parity groups as the block manager
// has planned.
func (n *NameNode) applyPlannedParityGroupChanges(ctx context.Context) {
	for !n.safeMode.IsOn() && n.failed.Load() == nil {
		n.nsMu.RLock()
		plans := n.blocks.PlanParityGroupChanges(n.now(), plansPerRound)
		n.nsMu.RUnlock()

		var wg sync.WaitGroup
		var done atomic.Int32
		for _, plan := range plans {
			wg.Go(func() {
				ok, err := n.executeParityGroupPlan(ctx, plan)
				if ok {
					done.Add(1)
				}
				if err != nil && !dfs.Is(err, dfs.Conflict) {
					n.log.Warn("cannot log a parity group change", "parity", plan.Replaces, "err", err)
				}
			})
		}
		wg.Wait()

		select {
		case <-n.active.becameStandbyChan():
			return
		default:
		}
		// Wait for the next tick if no parity group changes remain or all failed.
		if len(plans) < plansPerRound || done.Load() == 0 {
			return
		}
	}
}

// executeParityGroupPlan starts a planned change of a parity group. To dissolve the group, it
// writes an edit. Otherwise it allocates a parity block and has a DataNode compute it. It returns
// false if the plan is outdated.
func (n *NameNode) executeParityGroupPlan(ctx context.Context, plan raidgroup.Plan) (bool, error) {
	head := op.Head{Time: n.NowMillis()}
	if plan.Dissolve {
		_, err := n.proposeParityGroupOp(ctx, &op.ParityGroup{
			Head:   head,
			Action: op.GroupDissolve,
			Parity: dfs.Block{ID: plan.Replaces},
		})
		if err == nil {
			n.log.Debug("parity group dissolved", "parity", plan.Replaces)
		}
		return err == nil, err
	}

	change, err := n.proposeParityGroupOp(ctx, &op.ParityGroup{Head: head, Action: op.GroupAllocate})
	if err != nil {
		return false, err
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	ok := n.blocks.ScheduleParityEncode(n.now(), plan, change.Parity)
	if !ok {
		n.log.Debug("a planned parity group is no longer valid",
			"parity", change.Parity.String(), "replaces", plan.Replaces)
	}
	return ok, nil
}

func (n *NameNode) proposeParityGroupOp(
	ctx context.Context, o *op.ParityGroup,
) (*protocol.GroupChange, error) {
	result, err := n.Propose(ctx, o)
	if err != nil {
		return nil, err
	}
	change, ok := result.(*protocol.GroupChange)
	if !ok {
		return nil, unexpectedResultError("parityGroup")
	}
	return change, nil
}

// ReportParityResult processes a DataNode's result of encoding or reconstructing a block, and
// commits a newly encoded parity group. The block manager verifies locations and checksums, and
// Apply verifies that the data blocks are unchanged.
func (n *NameNode) ReportParityResult(ctx context.Context, req *protocol.ReconstructionResult) error {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return err
	}

	if req.Err != "" {
		n.log.Warn("parity encoding or reconstruction failed",
			"block", req.Block.String(), "datanode", req.UUID, "err", req.Err)
	}
	defer n.wakeParityEncoder() // the DataNode is now free to encode another parity group

	now := n.now()
	n.nsMu.RLock()
	formed, err := n.blocks.ProcessEncodeResult(now, req)
	n.nsMu.RUnlock()
	if err != nil && req.Err == "" {
		n.log.Warn("discarding a new parity block", "datanode", req.UUID, "err", err)
	}
	if formed == nil {
		return nil
	}

	group := &formed.Group
	if n.safeMode.IsOn() {
		err = dfs.Errorf(dfs.SafeMode, "safe mode is on")
	} else {
		_, err = n.proposeParityGroupOp(ctx, &op.ParityGroup{
			Head:     op.Head{Time: n.NowMillis()},
			Action:   op.GroupCommit,
			Parity:   group.Parity,
			CRC:      group.CRC,
			Data:     uint8(group.Data),
			Replaces: formed.Replaces,
			Members:  group.Members,
			Digest:   group.Digest,
		})
		if err == nil {
			n.log.Debug("parity group logged", "parity", group.Parity.String(),
				"data_blocks", len(group.Members), "of", group.Data, "replaces", formed.Replaces)
			return nil
		}
	}

	// The commit was refused or has failed.
	n.nsMu.RLock()
	n.blocks.AbortParityEncode(n.now(), group.Parity.ID)
	n.nsMu.RUnlock()
	if dfs.Is(err, dfs.Conflict) || dfs.Is(err, dfs.SafeMode) {
		n.log.Debug("a parity group changed while its parity was being encoded",
			"parity", group.Parity.String(), "err", err)
		return nil
	}
	n.log.Error("cannot log a parity group",
		"parity", group.Parity.String(), "datanode", req.UUID, "err", err)
	return err
}

// ReconstructionSources returns the blocks from which a DataNode can reconstruct a block of a
// parity group.
func (n *NameNode) ReconstructionSources(
	ctx context.Context, req *control.SourcesRequest,
) (*control.SourcesReply, error) {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return nil, err
	}

	reply, err := n.findReconstructionSources(req)
	if err != nil && !n.IsUpToDate(ctx) {
		// A standby might not know the parity group yet. Return a Standby error, so that the
		// DataNode asks another NameNode.
		return nil, &dfs.Error{
			Kind: dfs.Standby,
			Msg:  "this NameNode is not active, and cannot look up the parity group of " + req.Block.String(),
		}
	}
	return reply, err
}

func (n *NameNode) findReconstructionSources(req *control.SourcesRequest) (*control.SourcesReply, error) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	block, ok := n.ns.Block(req.Block.ID)
	if !ok || block.Group == 0 || (req.Block.GenStamp != 0 && req.Block.GenStamp != block.GenStamp) {
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "%s is in no parity group", req.Block)
	}

	sources, sum, ok := n.blocks.ReconstructionSources(block.ID)
	if !ok {
		return nil, dfs.Errorf(dfs.ReplicaNotFound,
			"%s cannot be reconstructed now: other blocks of its parity group are missing too", req.Block)
	}
	return &control.SourcesReply{Block: block.Block, Sum: sum, Sources: sources}, nil
}

// replicationForNewBlock returns the pipeline length for a new block: the file's replication
// factor, or 2 under a RAID-5 policy, where parity later replaces the second replica.
func replicationForNewBlock(policy uint8, replication uint16) int {
	if p, ok := dfs.PolicyByID(policy); ok && p.ParityGroupSize() > 0 {
		return 2
	}
	return int(replication)
}

// rejectTruncateOfLostGroupMemberLocked returns an error if truncating the file to length would cut
// a block of a parity group that can be neither read nor reconstructed. The file would stay open
// until the block returns, and could not even be truncated to the start of that block.
func (n *NameNode) rejectTruncateOfLostGroupMemberLocked(file dfs.InodeID, length int64) error {
	for _, b := range n.ns.Blocks(nil, file, length, 1) {
		isCut := b.Offset < length && length < b.Offset+b.Length
		if isCut && b.Group != 0 && !n.blocks.CanCopyOrReconstruct(b.ID) {
			return dfs.Errorf(dfs.Retriable, "Cannot truncate inside %s, which is missing. "+
				"Try again once its DataNodes are back, or truncate to %d bytes to drop it.", b.Block, b.Offset)
		}
	}
	return nil
}

// ParityGroups returns all parity groups in unspecified order. It holds the namespace read lock
// throughout, so it is meant for tools and tests on small clusters.
func (n *NameNode) ParityGroups() []protocol.ParityGroup {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	var all []protocol.ParityGroup
	n.ns.ForEachParityGroup(func(g protocol.ParityGroup) bool {
		// Copy the slice, which is valid only during the callback.
		g.Members = append([]protocol.ParityMember(nil), g.Members...)
		all = append(all, g)
		return true
	})
	return all
}
