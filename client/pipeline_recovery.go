package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// Pipeline recovery. DataNodes must never mix the data of two attempts, so each attempt has its own
// generation stamp:
//
//  1. removeFailedDatanode drops the failed DataNode, and copies the replica to a new one if it can
//     (getAdditionalDatanode, TRANSFER_BLOCK); see pipeline_replacement.go.
//  2. fetchNewGenStamp gets a new generation stamp (updateBlockForPipeline).
//  3. openPipeline sets up a pipeline with it; each DataNode truncates its replica to the
//     acknowledged length.
//  4. updatePipeline informs the NameNode. Replicas with an older generation stamp are now stale,
//     so the failed DataNode can safely return.
//  5. resendPackets sends the unacknowledged packets in order.
//
// A failure at any step restarts at step 1 without the DataNode that caused it.

// maxPipelineRecoveries is how many times in a row a pipeline is recovered without any packet being
// acknowledged before the write fails.
const maxPipelineRecoveries = 5

var errTooManyRecoveries = errors.New("client: the pipeline failed repeatedly without progress")

var errNoReplacement = errors.New("client: a failed DataNode of the pipeline was not replaced")

// errDatanodeRestarting ends a pipeline in which a DataNode has announced a restart for an upgrade.
var errDatanodeRestarting = errors.New("client: a DataNode of the pipeline is restarting")

// datanodeRestartTimeout is how long a writer waits for a restarting DataNode, as in HDFS.
const datanodeRestartTimeout = 30 * time.Second

// recoverPipeline replaces a failed write pipeline and resends the unacknowledged packets. If next
// is not nil, it sends that packet after them.
//
// Any acknowledgement resets the retry limit, so a write that makes progress survives any number of
// failures.
func (b *blockWriter) recoverPipeline(cause error, next *packet) error {
	unacked := b.pipe.close()
	bad, acked := b.pipe.chooseFailedNode(), b.pipe.acked
	b.pipe = nil
	if next != nil {
		unacked = append(unacked, next)
	}
	if acked > b.acked {
		b.acked = acked
		b.recoveries, b.delay = 0, 0
	}

	if err := b.settings.ctx.Err(); err != nil {
		returnPacketsToPool(unacked)
		return &dfs.Error{Op: "write", Path: b.settings.path, Kind: dfs.Canceled, Err: err}
	}
	// A striped write drops a failed internal block instead of recovering it.
	if b.ref.ID.IsStriped() || b.settings.imitates == datatransfer.ImitateColinmarc {
		returnPacketsToPool(unacked)
		return cause
	}

	if errors.Is(cause, errDatanodeAvailable) {
		b.takeBackDatanodes()
	}
	return b.rebuildPipelineAndResend(bad, cause, unacked)
}

func returnPacketsToPool(packets []*packet) {
	for _, pkt := range packets {
		pkt.returnToPool()
	}
}

// rebuildPipelineAndResend sets up a new pipeline, dropping failed DataNodes until that succeeds.
// It then resends the given packets with their original sequence numbers. It takes ownership of the
// packets.
func (b *blockWriter) rebuildPipelineAndResend(badNodeIndex int, cause error, packets []*packet) error {
	for {
		// The socket timeout limits the waits for a silent DataNode; see shouldKeepWaiting.
		if !isSilentNodeError(cause) && !errors.Is(cause, errDatanodeAvailable) {
			b.recoveries++
		}
		if b.recoveries > maxPipelineRecoveries {
			returnPacketsToPool(packets)
			return &dfs.Error{
				Op:   "write",
				Path: b.settings.path,
				Kind: dfs.Unavailable,
				Msg: errTooManyRecoveries.Error() + formatMissingBlockCause(cause) + ". " +
					unexplainedFailureAdvice,
				Err: cause,
			}
		}

		setUp := b.trySetupPipeline
		if errors.Is(cause, errDatanodeRestarting) && b.shouldAwaitRestart(badNodeIndex) {
			setUp = b.setUpPipelineAfterRestart
		}
		nextBadIndex, err := setUp(badNodeIndex, cause)
		if nextBadIndex >= 0 && b.settings.ctx.Err() == nil {
			badNodeIndex, cause = nextBadIndex, err
			continue
		}
		if err != nil {
			returnPacketsToPool(packets)
			return err
		}

		if b.stage == datatransfer.StageClose {
			// Do not resend the block's final empty packet. All data was acknowledged, and
			// PIPELINE_CLOSE_RECOVERY already makes the DataNodes finalize their replicas.
			returnPacketsToPool(packets)
			b.abandon()
			return nil
		}

		b.stage = datatransfer.StageStreaming
		cause = b.resendPackets(packets)
		if cause == nil {
			return nil
		}

		// The new pipeline has failed too, but may have acknowledged some of the packets.
		packets = b.pipe.close()
		badNodeIndex = b.pipe.chooseFailedNode()
		if b.pipe.acked > b.acked {
			b.acked = b.pipe.acked
			b.recoveries, b.delay = 0, 0
		}
		b.pipe = nil
	}
}

// trySetupPipeline makes one attempt to set up a pipeline without the DataNode at badNodeIndex. On
// failure, it returns the index of the DataNode now at fault, or -1 if a retry is pointless.
func (b *blockWriter) trySetupPipeline(badNodeIndex int, cause error) (nextBadIndex int, err error) {
	isClosing := b.stage == datatransfer.StageClose && !b.settings.imitates.RecoversLikeHadoop()
	if isClosing && (isBrokenLinkError(cause) || isIsolatedNodeError(cause)) {
		badNodeIndex = -1 // both ends have all data, and no longer need the link
	}
	if err := b.removeFailedDatanode(badNodeIndex, cause); err != nil {
		return -1, err
	}
	if len(b.nodes) < b.minNodes {
		return -1, errNoReplacement
	}

	genStamp, err := b.fetchNewGenStamp()
	if err != nil {
		return -1, err
	}
	if isClosing {
		nextBadIndex, err = b.finalizeEachReplica(genStamp)
	} else {
		nextBadIndex, err = b.openPipeline(genStamp, b.chooseBlockConstructionStage(cause))
	}
	if err != nil {
		return nextBadIndex, err
	}

	// The NameNode comes last. If it recorded the generation stamp before the DataNodes had it, a
	// crash of this client would leave only stale replicas.
	return -1, b.updatePipeline(genStamp)
}

// finalizeEachReplica sends PIPELINE_CLOSE_RECOVERY to each DataNode directly. On failure, it
// returns the index of the DataNode at fault.
func (b *blockWriter) finalizeEachReplica(genStamp dfs.GenStamp) (badNodeIndex int, err error) {
	nodes := b.nodes
	defer func() { b.nodes, b.otherNodes = nodes, nil }()
	for i := range nodes {
		b.nodes, b.otherNodes = nodes[i:i+1], slices.Concat(nodes[:i], nodes[i+1:])
		if _, err := b.openPipeline(genStamp, datatransfer.StageCloseRecovery); err != nil {
			return i, err
		}
		b.pipe.close()
		b.pipe = nil
	}
	return -1, nil
}

// shouldAwaitRestart reports whether to wait for a restarting DataNode instead of dropping it. As
// in HDFS, a writer waits for the only DataNode of a pipeline, and for one on its own machine. But
// it does not wait if two others suffice until it takes the restarting one back.
func (b *blockWriter) shouldAwaitRestart(nodeIndex int) bool {
	others := len(b.nodes) - 1
	othersSuffice := others >= 2 && !b.requiresMoreNodesThan(others)
	if othersSuffice && b.settings.takesBackDatanodes() {
		return false
	}

	ip := net.ParseIP(b.nodes[nodeIndex].Node.IP)
	if len(b.nodes) == 1 || ip.IsLoopback() {
		return true
	}
	local, _ := net.InterfaceAddrs() // after an error, the DataNode counts as remote
	return slices.ContainsFunc(local, func(addr net.Addr) bool {
		network, ok := addr.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// setUpPipelineAfterRestart is like trySetupPipeline, but keeps the DataNode at nodeIndex, and
// retries until that node is back or datanodeRestartTimeout has passed.
func (b *blockWriter) setUpPipelineAfterRestart(nodeIndex int, cause error) (nextBadIndex int, err error) {
	deadline := time.Now().Add(datanodeRestartTimeout)
	delays := backoff.New(100*time.Millisecond, 2*time.Second)
	for {
		if err := backoff.Sleep(b.settings.ctx, delays.NextBackOff()); err != nil {
			return -1, &dfs.Error{Op: "write", Path: b.settings.path, Kind: dfs.Canceled, Err: err}
		}
		nextBadIndex, err = b.trySetupPipeline(-1, cause)
		if nextBadIndex != nodeIndex || time.Now().After(deadline) {
			return nextBadIndex, err
		}
	}
}

// resendPackets sends packets through the new pipeline. It queues all of them even if sending
// fails, so that the next pipeline recovery can resend them in order.
func (b *blockWriter) resendPackets(packets []*packet) error {
	var failure error
	for _, pkt := range packets {
		if err := b.pipe.sendPacket(pkt); err != nil {
			failure = err
		}
	}
	return failure
}

// chooseBlockConstructionStage returns the BlockConstructionStage with which to reopen a block's
// pipeline: append, or recovery from a failure during append, streaming or close.
func (b *blockWriter) chooseBlockConstructionStage(cause error) datatransfer.Stage {
	switch {
	case b.stage == datatransfer.StageSetupAppend && cause == nil:
		return datatransfer.StageSetupAppend
	case b.stage == datatransfer.StageSetupAppend:
		return datatransfer.StageSetupAppendRecovery
	case b.stage == datatransfer.StageClose:
		return datatransfer.StageCloseRecovery
	}
	return datatransfer.StageStreamingRecovery
}

// removeFailedDatanode drops a DataNode from the pipeline, and replaces it if the policy says so.
// If that fails or leaves a single copy, and the DataNode may only be late, it changes nothing.
func (b *blockWriter) removeFailedDatanode(badNodeIndex int, cause error) error {
	if badNodeIndex < 0 {
		return nil
	}

	nodes, failed := b.nodes, b.failed.clone()
	mayBeLate := b.shouldKeepWaiting(cause)
	err := b.replaceDatanode(badNodeIndex, cause)

	isTooShort := err != nil || (len(b.nodes) == 1 && b.canGrow())
	if isTooShort && mayBeLate && b.settings.ctx.Err() == nil {
		b.nodes, b.failed = nodes, failed
		return nil
	}
	return err
}

// replaceDatanode does the work of removeFailedDatanode. It fails if too few DataNodes remain.
func (b *blockWriter) replaceDatanode(badNodeIndex int, cause error) error {
	b.nodes = slices.Clone(b.nodes)
	if acquitted := b.failed.addFailure(b.nodes, badNodeIndex, cause); acquitted != nil {
		b.nodes[badNodeIndex-1] = *acquitted
	} else {
		b.nodes = slices.Delete(b.nodes, badNodeIndex, badNodeIndex+1)
	}

	if len(b.nodes) == 0 {
		var names []string
		for _, node := range b.failed.nodes {
			names = append(names, fmt.Sprintf("%s:%d", node.IP, node.XferPort))
		}
		return &dfs.Error{
			Op:   "write",
			Path: b.settings.path,
			Kind: dfs.Unavailable,
			Err:  b.failed.cause,
			Msg: fmt.Sprintf("All datanodes [%s] are bad. Aborting...", strings.Join(names, ", ")) +
				b.failed.formatCause(),
		}
	}
	return b.fillPipeline()
}

// dialSourceError is the error of a copy whose source has not accepted the client's connection.
type dialSourceError struct{ error }

func (e dialSourceError) Unwrap() error { return e.error }

// isUnreachableSourceError reports whether transferReplica has failed because its source is down.
func isUnreachableSourceError(err error) bool {
	if silent, ok := errors.AsType[*silentNodeError](err); ok {
		return silent.index == 0
	}
	return errors.As(err, new(dialSourceError))
}

// fetchExtendedPipeline asks the NameNode to add up to count DataNodes to a pipeline of the block.
func (b *blockWriter) fetchExtendedPipeline(
	ctx context.Context, nodes []dfs.ReplicaLoc, count uint32, excluded []*dfs.DataNodeInfo,
) (*dfs.LocatedBlock, error) {
	existing := make([]*dfs.DataNodeInfo, len(nodes))
	storages := make([]string, len(nodes))
	for i, loc := range nodes {
		existing[i], storages[i] = loc.Node, loc.Storage
	}

	block := b.ref.Block
	block.Length = b.acked
	req := &hdfspb.GetAdditionalDatanodeRequest{
		Src:                  &b.settings.path,
		Blk:                  hdfsconv.ExtendedBlockToProto(b.ref.PoolID, block),
		Existings:            hdfsconv.DatanodeInfosToProto(existing),
		Excludes:             hdfsconv.DatanodeInfosToProto(excluded),
		NumAdditionalNodes:   &count,
		ClientName:           &b.settings.c.holder,
		ExistingStorageUuids: storages,
		FileId:               new(uint64(b.settings.file)),
		NoWait:               new(!b.settings.imitates.RecoversLikeHadoop() || b.isCopy),
	}

	var resp hdfspb.BlockResponse
	if err := b.settings.c.names.callClientProtocol(ctx, "getAdditionalDatanode", req, &resp); err != nil {
		return nil, err
	}
	return new(hdfsconv.LocatedBlockFromProto(resp.Block)), nil
}

// replicaTransfer is one attempt to copy a replica to a replacement DataNode.
type replicaTransfer struct {
	source, target dfs.ReplicaLoc
	token          *dfs.Token // authorizes the copy
	// The remaining fields describe the alternatives to this attempt.
	isOptional, hasOtherSource bool
	failedTargets              []*dfs.DataNodeInfo
}

// transferReplica asks the source to copy its replica to the target.
func (b *blockWriter) transferReplica(transfer replicaTransfer) error {
	ref, target := b.ref, transfer.target
	ref.Token, ref.Length = transfer.token, b.acked
	watch := b.startTransferWatchdog(transfer)
	defer watch.stop()

	conn, err := b.settings.c.dialDatanode(watch.ctx, &transfer.source.Node.DataNodeID, transfer.token)
	if err != nil {
		return watch.explain(dialSourceError{err})
	}
	defer conn.CloseAndReleaseBuffer()
	defer context.AfterFunc(watch.ctx, func() { _ = conn.Close() })()

	resp, err := conn.Call(&datatransfer.TransferRequest{
		Block:   ref,
		Client:  b.settings.c.holder,
		Targets: []protocol.Target{{Node: target.Node.DataNodeID, Type: target.Type, Storage: target.Storage}},
	})
	if err != nil {
		return watch.explain(err)
	}
	_, err = watch.blame(1, resp.Err())
	return err
}

// fetchNewGenStamp gets a new generation stamp for the block. It also stores the new block token,
// so that a long write can continue after its first token expires.
func (b *blockWriter) fetchNewGenStamp() (dfs.GenStamp, error) {
	var resp hdfspb.BlockResponse
	req := &hdfspb.UpdateBlockForPipelineRequest{
		Block:      hdfsconv.ExtendedBlockToProto(b.ref.PoolID, b.ref.Block),
		ClientName: &b.settings.c.holder,
	}
	err := b.settings.c.names.callClientProtocol(b.settings.ctx, "updateBlockForPipeline", req, &resp)
	if err != nil {
		return 0, err
	}

	b.ref.Token = hdfsconv.TokenFromProto(resp.GetBlock().GetBlockToken())
	return dfs.GenStamp(resp.GetBlock().GetB().GetGenerationStamp()), nil
}

// updatePipeline reports the new pipeline and its generation stamp to the NameNode.
func (b *blockWriter) updatePipeline(genStamp dfs.GenStamp) error {
	old := b.ref.Block
	old.Length = b.acked
	fresh := old
	fresh.GenStamp = genStamp

	req := &hdfspb.UpdatePipelineRequest{
		ClientName: &b.settings.c.holder,
		OldBlock:   hdfsconv.ExtendedBlockToProto(b.ref.PoolID, old),
		NewBlock:   hdfsconv.ExtendedBlockToProto(b.ref.PoolID, fresh),
	}
	for _, loc := range b.nodes {
		req.NewNodes = append(req.NewNodes, hdfsconv.DatanodeIDToProto(&loc.Node.DataNodeID))
		req.StorageIDs = append(req.StorageIDs, loc.Storage)
	}

	err := b.settings.c.names.callClientProtocol(b.settings.ctx, "updatePipeline", req, nil)
	if err == nil {
		b.ref.GenStamp = genStamp
		b.failed.accuser = nil // the accused DataNode's replica is stale now, and cannot return
	}
	return err
}
