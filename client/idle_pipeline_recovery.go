package client

import (
	"errors"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// A file such as a write-ahead log can stay open and idle for days, and the NameNode repairs only
// complete blocks. Once readers may depend on a file's data, its Writer therefore checks the
// pipeline periodically, and recovers a failed one in the background.
//
// Unlike the recovery that a write starts, this one does not settle for fewer replicas, and its
// error does not end the Writer. If it cannot replace every failed DataNode, the old members keep
// their replicas, and the next check or write tries again. An idle Writer thus outlasts an outage.

// markDataVisibleLocked records that the file was flushed or opened for append, and starts the
// checks of its pipeline.
func (w *Writer) markDataVisibleLocked() {
	if !w.flushedOrAppended.Swap(true) && w.imitates != datatransfer.ImitateColinmarc {
		go w.monitorPipeline()
	}
}

// lockAndAwaitRecovery locks w.mu, and waits until no background recovery uses w.block.
func (w *Writer) lockAndAwaitRecovery() {
	w.mu.Lock()
	w.awaitRecoveryLocked()
}

func (w *Writer) awaitRecoveryLocked() {
	if w.idleRecovery != nil {
		<-w.idleRecovery
		w.idleRecovery = nil
	}
}

// monitorPipeline recovers failed pipelines until the Writer or its client is closed. It backs off
// while the failures continue, because each attempt makes the DataNodes verify their replicas.
func (w *Writer) monitorPipeline() {
	interval := w.c.cfg.Write.Heartbeat
	for delay := interval; ; {
		select {
		case <-time.After(delay):
		case <-w.interrupted:
		case <-w.ctx.Done():
			return
		}

		failed, nodes := w.findFailedPipeline()
		if failed == nil {
			delay = interval
			continue
		}
		delay = min(2*delay, 10*interval)

		// A write waits for the recovery but not for the probe, so a silent DataNode cannot delay
		// the write.
		states := w.c.probeNodes(w.ctx, nodes)
		if !slices.ContainsFunc(states, func(s nodeState) bool { return s != nodeSilent }) {
			continue
		}

		if block, done := w.claimBlockWriter(failed); block != nil {
			err := block.recoverIdlePipeline(slices.Index(states, nodeSilent))
			close(done)
			if dfs.Is(err, dfs.Canceled) {
				return
			}
		}
	}
}

// findFailedPipeline returns the current pipeline and its members, if it has failed and the Writer
// is idle.
func (w *Writer) findFailedPipeline() (*pipeline, []dfs.ReplicaLoc) {
	if !w.mu.TryLock() {
		return nil, nil
	}
	defer w.mu.Unlock()
	if w.err != nil || w.block == nil || w.block.pipe.failureCause() == nil {
		return nil, nil
	}
	return w.block.pipe, slices.Clone(w.block.nodes)
}

// claimBlockWriter returns the current block's writer if it still has the given pipeline and the
// Writer is idle. The caller owns the block's writer until it closes done.
func (w *Writer) claimBlockWriter(pipe *pipeline) (b *blockWriter, done chan struct{}) {
	if !w.mu.TryLock() {
		return nil, nil
	}
	defer w.mu.Unlock()
	if w.err != nil || w.block == nil || w.block.pipe != pipe {
		return nil, nil
	}
	w.idleRecovery = make(chan struct{})
	return w.block, w.idleRecovery
}

// recoverIdlePipeline replaces a failed pipeline. It first drops only the member at silentIndex, or
// none if that is -1, since the failed one may have returned. After an error, b still has the
// failed pipeline and its unacknowledged packets.
//
// The dropped DataNodes are not excluded afterwards, or a rolling restart would use up all of them.
func (b *blockWriter) recoverIdlePipeline(silentIndex int) error {
	unacked := b.pipe.close()

	// Work on a copy, so that a failure leaves b with its old pipeline.
	trial := *b
	trial.pipe, trial.acked = nil, b.pipe.acked
	if !b.settings.imitates.RecoversLikeHadoop() {
		trial.minNodes = min(len(b.nodes), max(2, b.settings.replication))
	}
	trial.nodes, trial.failed = slices.Clone(b.nodes), b.failed.clone()
	if errors.Is(b.pipe.failureCause(), errDatanodeAvailable) {
		trial.takeBackDatanodes()
	}

	bad, err := trial.trySetupPipeline(silentIndex, nil)
	for try := 0; bad >= 0 && try < maxPipelineRecoveries; try++ {
		bad, err = trial.trySetupPipeline(bad, err)
	}
	if err == nil {
		b.ref = trial.ref
		b.nodes = trial.nodes
		b.pipe = trial.pipe
		b.mostNodes = trial.mostNodes
		return b.resendPackets(unacked)
	}

	trial.abandon()
	// A DataNode that has received a copy joins the next attempt, which saves another copy.
	for _, loc := range trial.nodes {
		isSameNode := func(old dfs.ReplicaLoc) bool { return old.Node.UUID == loc.Node.UUID }
		if !slices.ContainsFunc(b.nodes, isSameNode) {
			b.nodes = append(b.nodes, loc)
		}
	}
	return err
}
