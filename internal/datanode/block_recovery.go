package datanode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
)

// recoveryReplica is a replica that takes part in a block recovery, as reported by its DataNode.
type recoveryReplica struct {
	target protocol.Target
	peer   control.DataNode
	info   protocol.Replica
}

// renewIncarnation records that the DataNode may have lost replicas, because it has just started or
// its volumes have changed. See blockrecovery.Member.
func (dn *DataNode) renewIncarnation() { dn.incarnation.Store(rand.Uint64() | 1) }

// InitRecovery stops the replica's writer and returns the state of the replica.
func (dn *DataNode) InitRecovery(
	_ context.Context, req *control.InitRecoveryRequest,
) (*protocol.Replica, error) {
	if req.PoolID != dn.state.cluster.PoolID {
		return nil, dfs.Errorf(dfs.IllegalArgument, "unknown block pool %s", req.PoolID)
	}

	// An open block group has no acknowledged data, so it keeps only what the intact blocks have.
	if replica, _ := dn.state.store.Lookup(req.Block.ID); replica.Corrupt && req.Block.ID.IsStriped() {
		if err := dn.verifySurvivingReplica(req.Block.ID); dfs.Is(err, dfs.Corrupt) {
			return nil, dfs.Errorf(dfs.ReplicaNotFound, "no intact replica: %v", err)
		}
	}

	replica, err := dn.state.store.InitRecovery(req.Block, req.RecoveryID)
	// For the same reason, its recovery does not wait for a volume that is out of service.
	if req.Block.ID.IsStriped() && errors.Is(err, blockstore.ErrVolumeNotLoaded) {
		err = dfs.Errorf(dfs.ReplicaNotFound, "no replica in service: %v", err)
	}
	// The replica's volume may have been left out, which only the NameNode can tell.
	if !req.Block.ID.IsStriped() && dfs.Is(err, dfs.ReplicaNotFound) && !dn.hasReported() {
		err = fmt.Errorf("this DataNode has not reported its volumes yet: %w", blockstore.ErrReplicaUnknown)
	}
	if err != nil {
		return nil, err
	}

	state := blockrecovery.StateAsEvidence(replica.State, replica.Corrupt)
	return &protocol.Replica{Block: replica.Block, State: state, Cut: replica.Cut}, nil
}

// UpdateReplica truncates and finalizes a replica under recovery, and reports it to the NameNodes.
// It returns dfs.Corrupt if the remaining bytes fail verification. It verifies them last, so that
// the intact chunks stay readable if the block turns out to have no better replica.
func (dn *DataNode) UpdateReplica(
	_ context.Context, req *control.UpdateReplicaRequest,
) (*control.UpdateReplicaReply, error) {
	if req.PoolID != dn.state.cluster.PoolID {
		return nil, dfs.Errorf(dfs.IllegalArgument, "unknown block pool %s", req.PoolID)
	}

	replica, err := dn.state.store.UpdateReplica(req.Block, req.RecoveryID, req.NewLength)
	if err != nil {
		return nil, err
	}
	dn.reportReplicaEvent(protocol.EventReceived, replica.Block, replica.Storage)

	err = dn.verifySurvivingReplica(replica.Block.ID)
	if replica.Corrupt && dfs.Is(err, dfs.Other) { // a read has failed before, so waiting will not help
		err = dfs.Errorf(dfs.Corrupt, "%v stays unreadable: %v", replica.Block, err)
	}
	if err != nil {
		return nil, err
	}
	return &control.UpdateReplicaReply{Storage: replica.Storage}, nil
}

// recoverBlock runs a block recovery as the primary DataNode:
//
//  1. InitRecovery on each target stops its writer and fences older recoveries
//  2. blockrecovery.Decide picks a length that covers every acknowledged byte
//  3. UpdateReplica on each target truncates, sets the new generation stamp and verifies; shorter
//     replicas get a copy
//  4. CommitBlockSync makes the NameNode log the result
//
// The targets are called in parallel, and a silent one is left behind as soon as the others
// suffice. If the recovery is interrupted, the NameNode schedules another with a higher generation
// stamp, which wins in step 1.
func (dn *DataNode) recoverBlock(s *session, cmd protocol.Command) error {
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
		dn.cfg.Log.Warn("block recovery failed",
			"block", cmd.Block.String(), "recovery", cmd.RecoveryID, "err", err)
		return err
	}
	dn.counters.Recoveries.Add(1)
	return nil
}

// copyOnTruncate creates the new last block of a truncated file whose old block is in a snapshot or
// a parity group, by copying a prefix of the old block. It then replicates the new block to the
// other target DataNodes. The NameNode reschedules failed copies.
func (dn *DataNode) copyOnTruncate(s *session, cmd protocol.Command) error {
	newBlock := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: cmd.NewLength}
	replica, err := dn.parity.CopyPrefix(dn.ctx, cmd.Sources[0], cmd.Sum, newBlock)
	if err != nil {
		return err
	}
	dn.reportReplicaEvent(protocol.EventReceived, replica.Block, replica.Storage)

	holders := []protocol.Target{{Node: dn.ID(), Storage: replica.Storage}}
	isSelf := func(t protocol.Target) bool { return t.Node.UUID == dn.ID().UUID }
	others := slices.DeleteFunc(slices.Clone(cmd.Targets), isSelf)
	if need := min(cmd.MinReplicas-1, len(others)); need > 0 {
		copied := dn.copyRecoveredBlock(dn.ctx, replica.Block, others, need, true)
		if len(copied) < need {
			return dfs.Errorf(dfs.Unavailable, "cannot replicate the truncated copy %s", newBlock)
		}
		holders = append(holders, copied...)
	} else {
		holders = append(holders, dn.replaceTooShortReplicas(dn.ctx, replica.Block, others)...)
	}

	// The NameNode retries, and the old block is still there.
	if own, _ := dn.state.store.Lookup(newBlock.ID); own.Corrupt {
		return dfs.Errorf(dfs.Corrupt, "the truncated copy %s is corrupt", newBlock)
	}
	return s.nn.CommitBlockSync(dn.ctx, &control.CommitSyncRequest{
		PoolID:    dn.state.cluster.PoolID,
		Block:     cmd.Block,
		NewStamp:  cmd.RecoveryID,
		NewLength: cmd.NewLength,
		Close:     true,
		Targets:   holders,
	})
}

// runRecovery recovers a block or a block group, and commits the result to the NameNode.
func (dn *DataNode) runRecovery(s *session, cmd protocol.Command) error {
	if len(cmd.Sources) > 0 && cmd.Stripe == nil {
		return dn.copyOnTruncate(s, cmd)
	}

	var clients []*datanoderpc.Peer
	defer func() {
		for _, client := range clients {
			_ = client.Close() // a close error is harmless: no result is awaited any more
		}
	}()
	clientFor := func(target *protocol.Target) control.DataNode {
		if target.Node.UUID == dn.ID().UUID {
			return dn
		}
		client := &datanoderpc.Peer{
			Target:      *target,
			User:        dn.rpcUser(),
			Auth:        dn.cfg.ToPeers,
			Dial:        dn.cfg.Dial,
			DialTimeout: dn.cfg.Timeouts.Dial,
		}
		clients = append(clients, client)
		return client
	}

	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Read)
	defer cancel()
	recoverWith := dn.recoverReplicas
	if cmd.Stripe != nil {
		recoverWith = dn.recoverBlockGroup
	}

	commit := &control.CommitSyncRequest{
		PoolID:   dn.state.cluster.PoolID,
		Block:    cmd.Block,
		NewStamp: cmd.RecoveryID,
		Close:    true,
	}
	if err := recoverWith(ctx, cmd, clientFor, commit, dn.cfg.Log); err != nil {
		return err
	}
	return s.nn.CommitBlockSync(dn.ctx, commit)
}

// stragglerTimeout is how long a block recovery waits for the remaining DataNodes once enough have
// responded. A replica that misses the recovery becomes stale, and is replaced.
const stragglerTimeout = 2 * time.Second

// errNoResponse is the result of a call that a block recovery has stopped waiting for.
var errNoResponse = errors.New("no response")

// response is the result of a call to a DataNode.
type response[T any] struct {
	value *T
	err   error
}

// callInParallel makes n calls concurrently and returns their responses. It stops waiting
// stragglerTimeout after the responses so far suffice, or when ctx is done. The other calls are
// then canceled and yield errNoResponse. They may still be running, if they are blocked on a local
// disk.
func callInParallel[T any](
	ctx context.Context,
	n int,
	call func(ctx context.Context, i int) (*T, error),
	suffice func([]response[T]) bool,
) []response[T] {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The calls write only to results, so a late one cannot change the returned responses.
	responses, results := make([]response[T], n), make([]response[T], n)
	done := make(chan int, n)
	for i := range n {
		responses[i].err = errNoResponse
		go func() {
			results[i].value, results[i].err = call(ctx, i)
			done <- i
		}()
	}

	var timeout <-chan time.Time
	for range n {
		select {
		case i := <-done:
			responses[i] = results[i]
			if timeout == nil && suffice(responses) {
				timeout = time.After(stragglerTimeout)
			}
		case <-timeout:
			return responses
		case <-ctx.Done():
			return responses
		}
	}
	return responses
}

// replicaRecovery is the state of the recovery of a replicated block on its primary DataNode.
type replicaRecovery struct {
	cmd      protocol.Command
	evidence blockrecovery.Evidence // collectEvidence takes its Replicas from found
	found    []recoveryReplica
	errs     []error // errors of the members that have not responded, or have a corrupt replica
}

// decide applies the recovery rule to the responses.
func (r *replicaRecovery) decide() blockrecovery.Decision {
	return blockrecovery.Decide(*r.collectEvidence())
}

// collectEvidence returns the evidence of the replicas that are still in the recovery.
func (r *replicaRecovery) collectEvidence() *blockrecovery.Evidence {
	evidence := r.evidence
	evidence.Replicas = nil
	for _, replica := range r.found {
		evidence.Replicas = append(evidence.Replicas, replica.info)
	}
	return &evidence
}

// newReplicaRecovery evaluates the targets' responses to InitRecovery.
func (dn *DataNode) newReplicaRecovery(
	cmd protocol.Command, peers []control.DataNode, responses []response[protocol.Replica],
) *replicaRecovery {
	recovery := &replicaRecovery{
		cmd: cmd,
		evidence: blockrecovery.Evidence{
			Block:    cmd.Block,
			Absent:   cmd.Members.Absent,
			Stale:    cmd.Members.Stale,
			GiveUp:   cmd.Members.GiveUp,
			Unlisted: cmd.Members.Unlisted,
			Flushed:  cmd.Flushed,
		},
	}
	evidence := &recovery.evidence
	if cmd.NewLength >= 0 {
		evidence.Block.Length, evidence.Exact = cmd.NewLength, true
	}

	hasLostNothing := cmd.Incarnation != 0 && cmd.Incarnation == dn.incarnation.Load()
	for i, resp := range responses {
		target := cmd.Targets[i]
		member := blockrecovery.Response{
			IsOverdue:      i >= len(responses)-cmd.Overdue,
			HasLostNothing: hasLostNothing && target.Node.UUID == dn.ID().UUID,
		}
		switch {
		case resp.err == nil:
			member.Replica = resp.value
		case dfs.Is(resp.err, dfs.ReplicaNotFound):
		case member.HasLostNothing && errors.Is(resp.err, blockstore.ErrVolumeNotLoaded):
			// The volume had failed before the pipeline was chosen, so it has no replica.
		default:
			member.IsSilent = true
			recovery.errs = append(recovery.errs,
				fmt.Errorf("init recovery at %s: %w", transferAddr(&target.Node), resp.err))
		}

		if evidence.AddResponse(member) {
			info := evidence.Replicas[len(evidence.Replicas)-1]
			recovery.found = append(recovery.found, recoveryReplica{target, peers[i], info})
		}
	}
	return recovery
}

// recoverReplicas truncates a block's replicas to a common length and stores the outcome in commit.
// It changes no replica unless one has at least the binding length.
func (dn *DataNode) recoverReplicas(
	ctx context.Context,
	cmd protocol.Command,
	clientFor func(*protocol.Target) control.DataNode,
	commit *control.CommitSyncRequest,
	log *slog.Logger,
) error {
	peers := make([]control.DataNode, len(cmd.Targets))
	for i := range peers {
		peers[i] = clientFor(&cmd.Targets[i])
	}

	initRecovery := func(ctx context.Context, i int) (*protocol.Replica, error) {
		return peers[i].InitRecovery(ctx, &control.InitRecoveryRequest{
			PoolID:     cmd.PoolID,
			Block:      cmd.Block,
			RecoveryID: cmd.RecoveryID,
		})
	}
	canDecide := func(responses []response[protocol.Replica]) bool {
		return dn.newReplicaRecovery(cmd, peers, responses).decide().Verdict != blockrecovery.Wait
	}
	responses := callInParallel(ctx, len(peers), initRecovery, canDecide)

	recovery := dn.newReplicaRecovery(cmd, peers, responses)
	isSuperseded := func(err error) bool { return dfs.Is(err, dfs.RecoveryInProgress) }
	if i := slices.IndexFunc(recovery.errs, isSuperseded); i >= 0 {
		return recovery.errs[i] // a recovery with a higher ID has begun
	}
	for i, resp := range responses {
		if errors.Is(resp.err, errNoResponse) {
			dn.doubtPeer(transferAddr(&cmd.Targets[i].Node))
		}
	}

	// An isolated primary would make the other replicas stale. Reaching the bystander shows that
	// the fault lies with the silent members.
	reachesTooFew := len(recovery.found)+recovery.evidence.Empty < cmd.MinReplicas
	if reachesTooFew && (cmd.Bystander == "" || !dn.probePeer(ctx, cmd.Bystander)) {
		cause := errors.New("this DataNode reaches no other member of the pipeline")
		return errors.Join(append([]error{cause}, recovery.errs...)...)
	}

	short, err := recovery.updateReplicas(ctx, commit)
	if err != nil {
		return err
	}
	if recovery.evidence.MayHideLongerReplica() {
		commit.Unproven = true
	}
	for _, err := range recovery.errs {
		log.Warn("replica excluded from recovery", "block", cmd.Block.String(), "err", err)
	}

	return dn.restoreRedundancy(ctx, cmd, commit, short)
}

// updateReplicas decides the length, gives it to the replicas that are long enough, and fills in
// commit. It returns the targets whose replicas are too short.
//
// If all replicas of that length are corrupt, it decides again without them. If the others do not
// suffice, or have missed the writer's bytes, commit has no targets, which closes the file with a
// corrupt block.
func (r *replicaRecovery) updateReplicas(
	ctx context.Context, commit *control.CommitSyncRequest,
) (short []protocol.Target, err error) {
	corruptLength := int64(0)
	for {
		decision := r.decide()
		commit.NewLength, commit.Unproven = decision.Length, decision.Unproven

		isWitness := func(c recoveryReplica) bool { return blockrecovery.IsWitness(c.info, r.cmd.Block) }
		isNothingLeft := decision.Length == 0 && !slices.ContainsFunc(r.found, isWitness)
		onlyCorrupt := corruptLength > 0 && (isNothingLeft || r.collectEvidence().HasMissedWriter())
		switch {
		case decision.Verdict == blockrecovery.Wait,
			onlyCorrupt && decision.Unproven && !r.evidence.GiveUp:
			cause := errors.New("a member of the pipeline that has not responded may have more bytes")
			return nil, errors.Join(append([]error{cause}, r.errs...)...)
		case corruptLength > 0 && (onlyCorrupt || decision.Verdict == blockrecovery.Lost):
			commit.NewLength = corruptLength
			return nil, nil
		case decision.Verdict == blockrecovery.Lost:
			commit.Delete, commit.NewLength = true, -1
			return nil, nil
		case decision.Length == 0:
			commit.Delete = true
			return nil, nil
		}

		// Only the short replicas stay in r.found, for the next round.
		isShort := func(c recoveryReplica) bool { return c.info.Block.Length < decision.Length }
		long := slices.DeleteFunc(slices.Clone(r.found), isShort)
		r.found = slices.DeleteFunc(r.found, func(c recoveryReplica) bool { return !isShort(c) })

		mayBeIntact := false
		for i, resp := range updateReplicasInParallel(ctx, commit, long, decision.Length, 1) {
			target := long[i].target
			if resp.err != nil {
				mayBeIntact = mayBeIntact || !dfs.Is(resp.err, dfs.Corrupt)
				r.errs = append(r.errs,
					fmt.Errorf("update replica at %s: %w", transferAddr(&target.Node), resp.err))
				continue
			}
			target.Storage = resp.value.Storage
			commit.Targets = append(commit.Targets, target)
		}

		if len(commit.Targets) > 0 {
			for _, c := range r.found {
				short = append(short, c.target)
			}
			return short, nil
		}
		if mayBeIntact {
			return nil, errors.Join(r.errs...)
		}
		corruptLength = max(corruptLength, decision.Length)
	}
}

// updateReplicasInParallel calls UpdateReplica for the replicas, of which need must succeed.
func updateReplicasInParallel(
	ctx context.Context, commit *control.CommitSyncRequest,
	replicas []recoveryReplica, length int64, need int,
) []response[control.UpdateReplicaReply] {
	poolID, recoveryID := commit.PoolID, commit.NewStamp
	update := func(ctx context.Context, i int) (*control.UpdateReplicaReply, error) {
		replica := &replicas[i]
		return replica.peer.UpdateReplica(ctx, &control.UpdateReplicaRequest{
			PoolID:     poolID,
			Block:      replica.info.Block,
			RecoveryID: recoveryID,
			NewLength:  length,
		})
	}

	enoughUpdated := func(responses []response[control.UpdateReplicaReply]) bool {
		updated := map[dfs.BlockID]bool{} // a block group may have several replicas of an internal block
		for i, resp := range responses {
			if resp.err == nil {
				updated[replicas[i].info.Block.ID] = true
			}
		}
		return len(updated) >= need
	}

	return callInParallel(ctx, len(replicas), update, enoughUpdated)
}

// replaceShortReplicasTimeout limits the time that a block recovery spends on replacing replicas
// that are too short, so that the recovery ends before the NameNode retries it.
const replaceShortReplicasTimeout = 5 * time.Second

// restoreRedundancy copies a recovered block to the members whose replicas are too short, and adds
// them to commit, which makes all other replicas stale.
//
// The source is the primary's replica. If that is short itself, and only one other is not, the
// primary fetches that first. A failure then fails the recovery, because the other DataNode may be
// gone, and the short replicas may be the last with the bytes from before an append. That ends once
// the members are overdue, or a full disk could keep the file open.
func (dn *DataNode) restoreRedundancy(
	ctx context.Context, cmd protocol.Command, commit *control.CommitSyncRequest, short []protocol.Target,
) error {
	recovered := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: commit.NewLength}
	isSelf := func(t protocol.Target) bool { return t.Node.UUID == dn.ID().UUID }

	if i := slices.IndexFunc(short, isSelf); i >= 0 && len(commit.Targets) == 1 {
		fetchCtx, cancel := context.WithTimeout(ctx, replaceShortReplicasTimeout)
		defer cancel()

		source := transferAddr(&commit.Targets[0].Node)
		switch err := dn.requestTransfer(fetchCtx, source, recovered, short[i]); {
		case err == nil:
			commit.Targets = append(commit.Targets, short[i])
			short = slices.Delete(short, i, i+1)
		case cmd.Overdue < len(cmd.Targets):
			return fmt.Errorf("the replica at %s would be the only one, and cannot be copied: %w", source, err)
		}
	}

	if slices.ContainsFunc(commit.Targets, isSelf) {
		commit.Targets = append(commit.Targets, dn.replaceTooShortReplicas(ctx, recovered, short)...)
	}
	return nil
}

// replaceTooShortReplicas copies the recovered block b to DataNodes that have a short replica or
// none, and returns the DataNodes that received it. This keeps the block's redundancy.
// Replicas that are not copied here are re-replicated after the file is closed.
func (dn *DataNode) replaceTooShortReplicas(
	ctx context.Context, b dfs.Block, targets []protocol.Target,
) []protocol.Target {
	ctx, cancel := context.WithTimeout(ctx, replaceShortReplicasTimeout)
	defer cancel()
	return dn.copyRecoveredBlock(ctx, b, targets, len(targets), false)
}

// copyRecoveredBlock copies b to the targets, and returns those that received it. Once need of them
// have, it waits only briefly for the others. With replaceFinalized, the copy also replaces a
// finalized replica with an older generation stamp, such as an earlier attempt has left.
func (dn *DataNode) copyRecoveredBlock(
	ctx context.Context, b dfs.Block, targets []protocol.Target, need int, replaceFinalized bool,
) (replaced []protocol.Target) {
	if own, _ := dn.state.store.Lookup(b.ID); own.Block != b || own.Corrupt {
		return nil
	}

	transfer := func(ctx context.Context, i int) (*struct{}, error) {
		err := dn.transferReplica(ctx, b, &targets[i], "", nil)
		if replaceFinalized && errors.Is(err, errTargetHasReplica) {
			// On Hadoop's DataNodes, only a transfer on behalf of a client replaces the replica.
			err = dn.transferReplica(ctx, b, &targets[i], "redoubt-truncate", nil)
		}
		return nil, err
	}
	enoughCopied := func(responses []response[struct{}]) bool {
		hasFailed := func(r response[struct{}]) bool { return r.err != nil }
		return len(slices.DeleteFunc(slices.Clone(responses), hasFailed)) >= need
	}
	responses := callInParallel(ctx, len(targets), transfer, enoughCopied)

	for i, target := range targets {
		if err := responses[i].err; err != nil {
			dn.cfg.Log.Warn("cannot copy a recovered block to a DataNode",
				"block", b.String(), "at", transferAddr(&target.Node), "err", err)
			continue
		}
		replaced = append(replaced, target)
	}
	return replaced
}
