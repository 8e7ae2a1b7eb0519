package datanode

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// executeCommand runs a command from the active NameNode in the background, unless Close has begun.
// It must not delay the next heartbeat, or the NameNode would declare the DataNode dead. Commands
// for another block pool are ignored.
func (dn *DataNode) executeCommand(s *session, epoch uint64, cmd protocol.Command) {
	if cmd.PoolID != "" && cmd.PoolID != dn.state.cluster.PoolID {
		dn.cfg.Log.Warn("command for another block pool", "pool", cmd.PoolID, "kind", cmd.Kind)
		return
	}

	var refusal error
	if cmd.Kind == protocol.CmdInvalidate {
		// Drop the outdated deletions now, so that OnCommand sees only those that may happen.
		isRefused := func(b dfs.Block) bool { return s.refusesDeletion(b.ID, cmd.LastReport) }
		allowed := slices.DeleteFunc(slices.Clone(cmd.Blocks), isRefused)
		if len(allowed) < len(cmd.Blocks) {
			cmd.Blocks, refusal = allowed, errOutdatedDeletion
		}
	}

	dn.cfg.OnCommand(epoch, cmd)
	dn.counters.Commands.Add(1)

	finish := func(err error) { s.queueCommandResult(cmd.ID, err) }
	switch cmd.Kind {
	case protocol.CmdTransfer:
		dn.startRepair(s, cmd, func() error { return dn.transferReplicaToTargets(cmd, dn.transferThrottle) })
	case protocol.CmdMove:
		dn.startRepair(s, cmd, func() error { return dn.executeMoveReplicaCommand(cmd) })
	case protocol.CmdInvalidate:
		end := dn.state.deletions.beginCommand()
		dn.tasks.trySpawn(func() {
			defer end()
			if err := dn.awaitNameCopy(s, epoch, cmd); err != nil {
				finish(err)
				return
			}
			finish(cmp.Or(dn.invalidateReplicas(s, cmd), refusal))
		})
	case protocol.CmdVerify:
		dn.tasks.trySpawn(func() {
			dn.verifyReplicas(cmd.Blocks)
			finish(nil)
		})
	case protocol.CmdMarkCorrupt:
		// Mark the replica now, before a later command can replace it.
		dn.state.store.MarkCorrupt(cmd.Block)
		finish(nil)
	case protocol.CmdRecover:
		dn.tasks.trySpawn(func() { finish(dn.recoverBlock(s, cmd)) })
	case protocol.CmdReconstruct:
		dn.parity.SubmitReconstructCommand(cmd, func(result *protocol.ReconstructionResult) {
			s.queueParityResult(result)
			if result.Err == "" {
				s.askForMoreRepairs()
			}
		})
	case protocol.CmdVerifyDigest:
		dn.parity.VerifyDigest(cmd, s.queueParityResult)
	case protocol.CmdScrubGroup:
		dn.parity.SubmitScrub(cmd, finish)
	case protocol.CmdBandwidth:
		if cmd.Value > 0 { // as in HDFS, a bandwidth of 0 changes nothing
			dn.moves.limit.Set(cmd.Value)
		}
		finish(nil)
	case protocol.CmdShutdown:
		dn.Shutdown()
	case protocol.CmdNone:
	default:
		dn.cfg.Log.Warn("unknown command", "kind", cmd.Kind)
		finish(fmt.Errorf("unknown command %d", cmd.Kind))
	}
}

const (
	// maxRunningRepairs is the number of transfers and moves that run at a time. The NameNode may
	// send many more, if their blocks are small. They wait, so that the disks also serve clients.
	maxRunningRepairs = 8
	// maxRepairWait is how long the others wait at most, because the running ones may be stuck.
	maxRepairWait = 10 * time.Second
)

// startRepair runs a transfer or a move in the background, and reports its result.
func (dn *DataNode) startRepair(s *session, cmd protocol.Command, run func() error) {
	dn.tasks.trySpawn(func() {
		select {
		case dn.repairSlots <- struct{}{}:
			defer func() { <-dn.repairSlots }()
		case <-time.After(maxRepairWait):
		case <-dn.ctx.Done():
			return
		}

		err := run()
		s.queueCommandResult(cmd.ID, err)
		if err == nil {
			s.askForMoreRepairs()
		}
	})
}

// reportUndeletedReplica reports a replica that remains after a command to delete it as block b,
// if the NameNode could not otherwise repeat the command. A failed append or recovery can raise the
// generation stamp without a report, and no digest covers an unfinalized replica.
func (dn *DataNode) reportUndeletedReplica(kept blockstore.Replica, b dfs.Block) {
	isNewer := kept.Block.GenStamp > b.GenStamp
	isUnfinalized := kept.State != dfs.ReplicaFinalized && !kept.Corrupt
	if kept.State != dfs.ReplicaTemporary && (isNewer || isUnfinalized) {
		dn.reportReplicaEvent(protocol.EventFinalized, kept.Block, kept.Storage)
	}
}

// awaitNameCopy holds a command to delete replicas until the copy of the namespace has the edits
// behind it. If it returns an error, the command is refused.
func (dn *DataNode) awaitNameCopy(s *session, epoch uint64, cmd protocol.Command) error {
	err := dn.follower.awaitPass(dn.ctx, s, epoch)
	if err == nil {
		return nil
	}

	// The NameNode has forgotten the replicas of a deleted block, so only a report makes it ask
	// again. The digests would reveal only the healthy, finalized ones, and ever more slowly.
	for _, b := range cmd.Blocks {
		dn.cfg.OnRefusal(b.ID)
		if kept, err := dn.state.store.LookupAsReported(dfs.Block{ID: b.ID}); err == nil {
			dn.reportReplicaEvent(protocol.EventFinalized, kept.Block, kept.Storage)
		}
	}
	return err
}

// invalidateReplicas deletes replicas on the NameNode's command and reports them as deleted. It
// returns an error if any of them remains.
func (dn *DataNode) invalidateReplicas(s *session, cmd protocol.Command) (failure error) {
	for _, b := range cmd.Blocks {
		if err := dn.ctx.Err(); err != nil {
			return err
		}
		deleted, err := dn.invalidateReplica(s, b, cmd.LastReport)
		if !deleted {
			dn.cfg.OnRefusal(b.ID)
		}
		if err != nil {
			failure = err
		}
	}
	return failure
}

// invalidateReplica deletes one replica, for a command that was decided after the given report. It
// is no error if no such replica is in service.
func (dn *DataNode) invalidateReplica(s *session, b dfs.Block, lastReport uint64) (deleted bool, err error) {
	if s.refusesDeletion(b.ID, lastReport) { // the earlier deletions may have taken long
		return false, errOutdatedDeletion
	}

	deletion := dn.state.store.Invalidate(b)
	if deletion.Replica.Storage == "" {
		// The NameNode must stop counting the replica. If the replica returns with a volume, a full
		// block report shows it.
		dn.reportReplicaEvent(protocol.EventDeleted, b, "")
		return false, nil
	}

	if deletion.Err != nil && !errors.Is(deletion.Err, vfs.ErrStalled) {
		dn.cfg.Log.Warn("cannot delete replica", "block", b.String(), "err", deletion.Err)
	}
	switch deletion.Outcome {
	case blockstore.Deleted:
		dn.counters.BlocksRemoved.Add(1)
		dn.reportReplicaEvent(protocol.EventDeleted, deletion.Replica.Block, deletion.Replica.Storage)
		return true, nil
	case blockstore.Kept:
		dn.reportUndeletedReplica(deletion.Replica, b)
	}
	return false, deletion.Err
}

// deletionRetryInterval is the time between two attempts to remove the files of a deleted replica.
const deletionRetryInterval = 30 * time.Second

// retryFailedReplicaDeletions periodically retries failed file deletions until the DataNode stops.
func (dn *DataNode) retryFailedReplicaDeletions() {
	for backoff.Sleep(dn.ctx, deletionRetryInterval) == nil {
		dn.state.store.RetryDeletions()
	}
}
