package datanode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
)

// recoveryReplica is a replica that takes part in a block recovery, as reported by its DataNode.
type recoveryReplica struct {
	target dfs.Target
	peer   control.DataNode
	info   dfs.Replica
}

// InitRecovery stops the replica's writer and returns the state of the replica.
func (dn *DataNode) InitRecovery(_ context.Context, q *control.InitRecoveryRequest) (*dfs.Replica, error) {
	if q.PoolID != dn.state.cluster.PoolID {
		return nil, dfs.Errorf(dfs.IllegalArgument, "unknown block pool %s", q.PoolID)
	}
	// An open block group has no acknowledged data, so it keeps only what the intact blocks have.
	if r, _ := dn.state.store.Get(q.Block.ID); r.Corrupt && q.Block.ID.IsStriped() {
		if err := dn.verifySurvivingReplica(q.Block.ID); dfs.Is(err, dfs.Corrupt) {
			return nil, dfs.Errorf(dfs.ReplicaNotFound, "no intact replica: %v", err)
		}
	}
	r, err := dn.state.store.InitRecovery(q.Block, q.RecoveryID)
	if err != nil {
		return nil, err
	}
	return &dfs.Replica{Block: r.Block, State: r.State, Cut: r.Cut}, nil
}

// UpdateReplica truncates and finalizes a replica under recovery, and reports it to the NameNodes.
// It returns dfs.Corrupt if the remaining bytes fail verification. It verifies them last, so that
// the intact chunks stay readable if the block turns out to have no better replica.
func (dn *DataNode) UpdateReplica(_ context.Context, q *control.UpdateReplicaRequest) (*control.UpdateReplicaReply, error) {
	if q.PoolID != dn.state.cluster.PoolID {
		return nil, dfs.Errorf(dfs.IllegalArgument, "unknown block pool %s", q.PoolID)
	}
	r, err := dn.state.store.UpdateReplica(q.Block, q.RecoveryID, q.NewLength)
	if err != nil {
		return nil, err
	}
	dn.reportReplicaEvent(dfs.EventReceived, r.Block, r.Storage)
	if err := dn.verifySurvivingReplica(r.Block.ID); err != nil {
		return nil, err
	}
	return &control.UpdateReplicaReply{Storage: r.Storage}, nil
}

// recoverBlock runs a block recovery as the primary DataNode:
//
//  1. InitRecovery on each target stops its writer and fences older recoveries
//  2. chooseRecoveryLength picks a length that covers every acknowledged byte
//  3. UpdateReplica on each target truncates, sets the new generation stamp and verifies; shorter
//     replicas get a copy
//  4. CommitSync the NameNode logs the result
//
// If the recovery is interrupted, the NameNode schedules another with a higher generation stamp,
// which wins in step 1.
func (dn *DataNode) recoverBlock(s *session, cmd dfs.Command) error {
	dn.state.mu.Lock()
	if dn.state.recovering[cmd.Block.ID] >= cmd.RecoveryID {
		dn.state.mu.Unlock()
		return nil // the same recovery is already running
	}
	dn.state.recovering[cmd.Block.ID] = cmd.RecoveryID
	dn.state.mu.Unlock()
	err := dn.runRecovery(s, cmd)
	dn.state.mu.Lock()
	if dn.state.recovering[cmd.Block.ID] == cmd.RecoveryID {
		delete(dn.state.recovering, cmd.Block.ID)
	}
	dn.state.mu.Unlock()
	if err != nil {
		dn.counters.RecoveryFailures.Add(1)
		dn.cfg.Log.Warn("block recovery failed", "block", cmd.Block.String(), "recovery", cmd.RecoveryID, "err", err)
		return err
	}
	dn.counters.Recoveries.Add(1)
	return nil
}

// copyOnTruncate creates the new last block of a truncated file whose old block is in a snapshot,
// by copying a prefix of the old block. It then replicates the new block to the other target
// DataNodes. The NameNode reschedules failed copies.
func (dn *DataNode) copyOnTruncate(s *session, cmd dfs.Command) error {
	b := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: cmd.NewLength}
	made, err := dn.parity.EncodeOrReconstructBlock(dn.ctx, dfs.Command{Kind: dfs.CmdReconstruct, PoolID: cmd.PoolID, Block: b, Sources: cmd.Sources, NewLength: -1}, false)
	if err != nil {
		return err
	}
	dn.reportReplicaEvent(dfs.EventReceived, made.Replica.Block, made.Replica.Storage)
	have := []dfs.Target{{Node: dn.ID(), Storage: made.Replica.Storage}}
	for _, t := range cmd.Targets {
		if t.Node.UUID == dn.ID().UUID {
			continue
		}
		if err := dn.transferReplica(dn.ctx, made.Replica.Block, &t, "", nil); err != nil {
			if own, _ := dn.state.store.Get(b.ID); own.Corrupt {
				return err // the NameNode retries, and the old block is still there
			}
			dn.cfg.Log.Warn("cannot copy a truncated block to a DataNode; the block has one replica fewer", "block", b.String(), "at", transferAddr(&t.Node), "err", err)
			continue
		}
		have = append(have, t)
	}
	return s.nn.CommitBlockSync(dn.ctx, &control.CommitSyncRequest{PoolID: dn.state.cluster.PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID,
		NewLength: cmd.NewLength, Close: true, Targets: have})
}

func (dn *DataNode) runRecovery(s *session, cmd dfs.Command) error {
	if len(cmd.Sources) > 0 && cmd.Stripe == nil {
		return dn.copyOnTruncate(s, cmd)
	}
	var clients []*datanoderpc.Peer
	defer func() {
		for _, c := range clients {
			_ = c.Close() // a close error is harmless: all RPCs have returned
		}
	}()
	peer := func(t *dfs.Target) control.DataNode {
		if t.Node.UUID == dn.ID().UUID {
			return dn
		}
		c := &datanoderpc.Peer{Target: *t, User: dn.rpcUser(), Auth: dn.cfg.ToPeers, Dial: dn.cfg.Dial, DialTimeout: dn.cfg.Timeouts.Dial}
		clients = append(clients, c)
		return c
	}
	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Read)
	defer cancel()
	recoverWith := dn.recoverReplicas
	if cmd.Stripe != nil {
		recoverWith = dn.recoverBlockGroup
	}
	commit := &control.CommitSyncRequest{PoolID: dn.state.cluster.PoolID, Block: cmd.Block, NewStamp: cmd.RecoveryID, Close: true}
	if err := recoverWith(ctx, cmd, peer, commit, dn.cfg.Log); err != nil {
		return err
	}
	return s.nn.CommitBlockSync(ctx, commit)
}

// recoverReplicas truncates a block's replicas to a common length and stores the outcome in commit.
// It changes no replica unless one is at least as long as the length recorded by the NameNode.
func (dn *DataNode) recoverReplicas(ctx context.Context, cmd dfs.Command, clientFor func(*dfs.Target) control.DataNode, commit *control.CommitSyncRequest, log *slog.Logger) error {
	found, unreachable := initReplicaRecoveries(ctx, cmd, clientFor)
	if dfs.Is(unreachable, dfs.RecoveryInProgress) {
		return unreachable
	}
	return dn.updateReplicas(ctx, cmd, found, unreachable, commit, log)
}

// updateReplicas completes recoverReplicas with the replicas that were found. unreachable combines
// the errors of the DataNodes that did not respond.
func (dn *DataNode) updateReplicas(
	ctx context.Context, cmd dfs.Command, found []recoveryReplica, unreachable error,
	commit *control.CommitSyncRequest, log *slog.Logger,
) error {
	length := chooseRecoveryLength(found)
	minLength := cmd.Block.Length
	if cmd.NewLength >= 0 {
		minLength = cmd.NewLength
		length = cmd.NewLength
	}
	hasLength := func(c recoveryReplica) bool { return c.info.Block.Length >= length }
	usable := length >= minLength && slices.ContainsFunc(found, hasLength)
	// Don't rely on a single replica in state RWR (waiting to be recovered): its DataNode has
	// restarted, so its disk may have lost writes.
	unconfirmed := cmd.NewLength < 0 && len(found) == 1 && found[0].info.State == dfs.ReplicaRWR
	switch {
	case unreachable != nil && !usable:
		return fmt.Errorf("no usable replica was found, and some DataNodes did not respond: %w", unreachable)
	case unreachable != nil && unconfirmed:
		return fmt.Errorf("the only replica found may be stale, and some DataNodes did not respond: %w", unreachable)
	case !usable || length == 0 && unconfirmed:
		commit.Delete = true
		commit.NewLength = -1
		return nil
	case length == 0:
		commit.Delete = true
		return nil
	}

	var failed []error
	var short []dfs.Target
	for _, c := range found {
		if !hasLength(c) {
			short = append(short, c.target)
			continue
		}
		reply, err := c.peer.UpdateReplica(ctx, &control.UpdateReplicaRequest{
			PoolID: commit.PoolID, Block: c.info.Block, RecoveryID: cmd.RecoveryID, NewLength: length,
		})
		if err != nil {
			failed = append(failed, fmt.Errorf("update replica at %s: %w", c.target.Node.UUID, err))
			continue
		}
		c.target.Storage = reply.Storage
		commit.Targets = append(commit.Targets, c.target)
	}
	if len(commit.Targets) == 0 {
		mayBeIntact := func(err error) bool { return !dfs.Is(err, dfs.Corrupt) }
		if unreachable != nil || slices.ContainsFunc(failed, mayBeIntact) {
			return errors.Join(append(failed, unreachable)...)
		}
		if volumesAbsent := cmd.Value != 0; volumesAbsent {
			return fmt.Errorf("an absent volume may have an intact replica: %w", errors.Join(failed...))
		}
		// All replicas of this length are corrupt. Use the shorter ones if they suffice. Otherwise
		// commit without targets, which closes the file with a corrupt block.
		// An empty replica suffices only in state RBW, where it proves that no byte was acknowledged.
		rest := slices.DeleteFunc(found, hasLength)
		isRBW := func(c recoveryReplica) bool { return c.info.State == dfs.ReplicaRBW }
		shorter := chooseRecoveryLength(rest)
		if shorter >= minLength && (shorter > 0 || slices.ContainsFunc(rest, isRBW)) {
			log.Error("recovering from shorter replicas, because the longest are corrupt",
				"block", cmd.Block.String(), "err", errors.Join(failed...))
			return dn.updateReplicas(ctx, cmd, rest, nil, commit, log)
		}
	}
	for _, err := range failed {
		log.Warn("replica excluded from recovery", "block", cmd.Block.String(), "err", err)
	}
	commit.NewLength = length
	recovered := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: length}
	commit.Targets = append(commit.Targets, dn.replaceTooShortReplicas(ctx, recovered, short)...)
	return nil
}

// replaceShortReplicasTimeout limits the time that a block recovery spends on replacing replicas
// that are too short, so that the recovery ends before the NameNode retries it.
const replaceShortReplicasTimeout = 5 * time.Second

// replaceTooShortReplicas copies the recovered block b to the DataNodes whose replicas were too
// short for the recovery, and returns the DataNodes that received it. This keeps the block's
// redundancy. Replicas that are not copied here are re-replicated after the file is closed.
func (dn *DataNode) replaceTooShortReplicas(ctx context.Context, b dfs.Block, targets []dfs.Target) (replaced []dfs.Target) {
	if own, _ := dn.state.store.Get(b.ID); own.Block != b || own.Corrupt {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replaceShortReplicasTimeout)
	defer cancel()
	for _, t := range targets {
		if err := dn.transferReplica(ctx, b, &t, "", nil); err != nil {
			dn.cfg.Log.Warn("cannot replace a short replica during block recovery", "block", b.String(), "at", transferAddr(&t.Node), "err", err)
			continue
		}
		replaced = append(replaced, t)
	}
	return replaced
}

// initReplicaRecoveries starts block recovery on each target DataNode and returns the replicas with
// a current generation stamp. The error combines the errors of all DataNodes that failed, any of
// which might hold such a replica. If a newer recovery of the block has begun, the error is
// dfs.RecoveryInProgress.
func initReplicaRecoveries(ctx context.Context, cmd dfs.Command, clientFor func(*dfs.Target) control.DataNode) (found []recoveryReplica, err error) {
	var errs []error
	for i := range cmd.Targets {
		t := &cmd.Targets[i]
		p := clientFor(t)
		info, err := p.InitRecovery(ctx, &control.InitRecoveryRequest{PoolID: cmd.PoolID, Block: cmd.Block, RecoveryID: cmd.RecoveryID})
		switch {
		case dfs.Is(err, dfs.ReplicaNotFound):
		case dfs.Is(err, dfs.RecoveryInProgress):
			return nil, err
		case err != nil:
			errs = append(errs, fmt.Errorf("init recovery at %s: %w", t.Node.UUID, err))
		case info.Block.GenStamp >= cmd.Block.GenStamp && info.State <= dfs.ReplicaRWR:
			found = append(found, recoveryReplica{*t, p, *info})
		}
	}
	return found, errors.Join(errs...)
}

// chooseRecoveryLength returns a block length that covers every acknowledged byte that any of the
// replicas has. All replicas are prefixes of the same stream.
//
// The DataNode of an RBW replica has been running since the writer's last packet, so it has
// received every acknowledged byte, and the shortest such replica is long enough. The length of any
// other replica was read from a disk, which may have lost writes or come back with older contents.
// Of those, only the longest is safe; HDFS takes the shortest. A finalized replica is never
// shortened.
//
//	acked       |=========|
//	replica A   |=========|====|   14 bytes
//	replica B   |=========|==|     12 bytes    A and B are RBW: 12
//	replica C   |====|             old disk    all were restarted (RWR): 14
func chooseRecoveryLength(replicas []recoveryReplica) int64 {
	var longest, finalized, shortestRBW int64
	for _, c := range replicas {
		n := c.info.Block.Length
		longest = max(longest, n)
		switch {
		case c.info.State == dfs.ReplicaFinalized:
			finalized = max(finalized, n)
		case c.info.State == dfs.ReplicaRBW && n > 0 && (shortestRBW == 0 || n < shortestRBW):
			shortestRBW = n
		}
	}
	if shortestRBW == 0 {
		return longest
	}
	return max(shortestRBW, finalized)
}
