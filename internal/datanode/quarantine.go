package datanode

import (
	"context"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/batchsize"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

const (
	// quarantineSweepInterval is the least time between two sweeps of the quarantine.
	quarantineSweepInterval = 5 * time.Second
	// quarantineSweepTime limits how long a sweep verifies duplicates, or waits for a response.
	quarantineSweepTime = 30 * time.Second
)

// sweepQuarantinePeriodically sweeps the quarantine until the DataNode stops. It rests for at least
// as long as it has worked, because a disk that returns may bring terabytes of duplicates.
func (dn *DataNode) sweepQuarantinePeriodically() {
	pause := quarantineSweepInterval
	var knownBytes int64
	hasFailed := false
	for backoff.Sleep(dn.ctx, max(pause, dn.cfg.Timeouts.Heartbeat)) == nil {
		begun := time.Now()
		_, err := dn.sweepQuarantine(dn.ctx, blockstore.SweepOptions{Deadline: begun.Add(quarantineSweepTime)})
		if err != nil && !hasFailed && dn.ctx.Err() == nil {
			dn.cfg.Log.Info("cannot sweep the quarantine; retrying", "err", err)
		}
		hasFailed = err != nil

		bytes, _ := dn.state.store.QuarantinedBytes()
		if bytes > knownBytes {
			dn.cfg.Log.Info("keeping quarantined files that may be needed",
				"dir", blockstore.QuarantineDir, "bytes", bytes)
		}
		knownBytes = bytes

		pause = max(quarantineSweepInterval, min(time.Since(begun), quarantineSweepTime))
	}
}

// sweepQuarantine sweeps the quarantine once, and returns the number of bytes freed.
func (dn *DataNode) sweepQuarantine(ctx context.Context, opts blockstore.SweepOptions) (int64, error) {
	opts.Report = dn.sessionsByNewestEpoch()[0].reportQuarantinedReplicas
	result, err := dn.state.store.SweepQuarantine(ctx, opts)

	for _, replica := range result.Restored {
		dn.cfg.Log.Info("restored a missing block from the quarantine", "block", replica.Block.String())
		// It may have replaced a corrupt replica.
		dn.reportReplicaEvent(protocol.EventDeleted, replica.Block, "")
		dn.reportReplica(replica)
	}
	if result.Freed > 0 {
		dn.cfg.Log.Info("deleted quarantined files that are no longer needed", "bytes", result.Freed)
	}
	return result.Freed, err
}

// reportQuarantinedReplicas returns the NameNode's need for each replica. All needs are NeedUnknown
// unless the NameNode is the active one of the latest epoch.
func (s *session) reportQuarantinedReplicas(
	ctx context.Context, replicas []dfs.QuarantinedReplica,
) ([]dfs.ReplicaNeed, error) {
	epoch := s.epochIfNameNodeActive()
	needs := make([]dfs.ReplicaNeed, len(replicas))
	rest := needs
	for batch := range slices.Chunk(replicas, batchsize.Limit(control.MaxQuarantineReport)) {
		ctx, cancel := context.WithTimeout(ctx, quarantineSweepTime)
		reply, err := s.nn.ReportQuarantine(ctx, &control.QuarantineRequest{
			UUID:     s.dn.ID().UUID,
			PoolID:   s.dn.state.cluster.PoolID,
			Replicas: batch,
		})
		cancel()
		if err != nil {
			return nil, err
		}

		if reply.Epoch != 0 && reply.Epoch == s.dn.state.fence.latestEpochAndTxID().Epoch {
			copy(rest[:len(batch)], reply.Needs)
		}
		rest = rest[len(batch):]
	}

	// A quarantined file may be the last replica of a block that the copy of the namespace still has.
	if slices.Contains(needs, dfs.NeedDeleted) {
		if err := s.dn.follower.awaitPass(ctx, s, epoch); err != nil {
			return nil, err
		}
	}
	return needs, nil
}

// PurgeQuarantine deletes all quarantined files that the active NameNode has no need for.
func (dn *DataNode) PurgeQuarantine(
	ctx context.Context, _ *control.PurgeQuarantineRequest,
) (*control.PurgeQuarantineReply, error) {
	if dn.Volumes() == nil {
		return nil, dfs.Errorf(dfs.Unavailable, "the DataNode has not opened its volumes yet")
	}

	freed, err := dn.sweepQuarantine(ctx, blockstore.SweepOptions{Purge: true})
	for _, s := range dn.sessions {
		signalWithoutBlocking(s.heartbeatNow)
	}

	kept, _ := dn.state.store.QuarantinedBytes()
	return &control.PurgeQuarantineReply{Freed: freed, Kept: kept}, err
}
