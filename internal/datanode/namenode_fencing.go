package datanode

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// fence decides which NameNode may issue commands: the one with the highest epoch seen so far. A
// NameNode takes a new epoch whenever it becomes active. Older NameNodes are rejected, even after
// the DataNode restarts. Otherwise two NameNodes running on copies of one directory would each
// delete the blocks that only the other knows.
//
//	NameNode 7 hangs, and NameNode 8 is started on a copy of its directory
//	this DataNode registers with 8, records "8" on its volumes, and executes its commands
//	7 resumes and sends deletions: they are rejected, even after this DataNode restarts
type fence struct {
	processID uint64 // random; distinguishes DataNodes that run on cloned volumes

	// saveSlot is a semaphore, held while the volumes are written. It guards saved.
	saveSlot chan struct{}
	saved    blockstore.Watermark // the epoch and transaction ID stored on the volumes

	mu sync.Mutex
	// served is the newest NameNode epoch and transaction ID that this DataNode has seen. A new
	// transaction ID is saved to the volumes up to 30 s later. A new epoch is saved first, or the
	// DataNode could execute the new NameNode's command, lose power, and then accept the old one.
	served  blockstore.Watermark
	savedAt time.Time // when the last save began
}

// txIDSaveInterval is the minimum time between saves of the highest transaction ID. The ID only
// serves to detect that a NameNode has lost the tail of its edit log, so it may lag a little.
const txIDSaveInterval = 30 * time.Second

// loadFencingState reads from the volumes the newest NameNode epoch and transaction ID that this
// DataNode saw before it restarted.
func (dn *DataNode) loadFencingState() {
	served, err := dn.state.store.Watermark()
	if err != nil {
		dn.cfg.Log.Warn("cannot read a volume's NameNode record; rewriting it", "err", err)
	}

	fencing := &dn.state.fence
	fencing.mu.Lock()
	defer fencing.mu.Unlock()
	fencing.processID = rand.Uint64() | 1
	fencing.served, fencing.saved = served, served
}

func (f *fence) latestEpochAndTxID() blockstore.Watermark {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.served
}

// isFenced reports whether a NameNode with the given epoch has been superseded by a newer one. A
// NameNode that does not support epochs has epoch 0, so it is accepted only until a NameNode with
// an epoch is seen.
func (f *fence) isFenced(epoch uint64) bool { return epoch < f.latestEpochAndTxID().Epoch }

// runUnlessFenced calls fn to start a NameNode's command, unless a newer NameNode epoch has been
// seen. It holds the lock meanwhile, so no old command starts after a failover.
func (f *fence) runUnlessFenced(epoch uint64, fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if epoch >= f.served.Epoch {
		fn()
	}
}

// newNameNodeFencedError returns the error for a NameNode whose epoch is out of date.
func (s *session) newNameNodeFencedError(epoch uint64) error {
	return dfs.Errorf(dfs.Fenced,
		"NameNode %s has the start epoch %s, but this DataNode has served a newer epoch of the same "+
			"cluster, %s: either two NameNodes run on copies of one directory, or this NameNode runs "+
			"on a restored or older copy; fs status shows what to do",
		s.addr, protocol.FormatEpoch(epoch), protocol.FormatEpoch(s.dn.state.fence.latestEpochAndTxID().Epoch))
}

// fenceOlderNameNodes saves epoch to the volumes, so that the DataNode permanently rejects commands
// from NameNodes with a lower epoch.
func (dn *DataNode) fenceOlderNameNodes(epoch uint64) error {
	fencing := &dn.state.fence
	if epoch <= fencing.latestEpochAndTxID().Epoch {
		return nil
	}

	fencing.saveSlot <- struct{}{}
	defer func() { <-fencing.saveSlot }()
	next := fencing.latestEpochAndTxID()
	if epoch <= next.Epoch { // another session was faster
		return nil
	}

	next.Epoch = epoch
	if err := dn.state.store.SetWatermark(next); err != nil {
		return fmt.Errorf("datanode: can't store the NameNode's start epoch: %w", err)
	}
	fencing.saved = next

	fencing.mu.Lock()
	fencing.served.Epoch = epoch
	fencing.savedAt = time.Now()
	dn.state.deletions.recordNameNodeFailover()
	dn.cfg.OnCommand(epoch, protocol.Command{})
	fencing.mu.Unlock()

	for _, s := range dn.sessions {
		s.triggerHeartbeatIfSuperseded(epoch)
	}
	return nil
}

// triggerHeartbeatIfSuperseded sends a heartbeat early if this session's NameNode was active before
// the one with the given epoch took over. The response shows whether it has become a standby, or
// still claims to be active and must be fenced.
func (s *session) triggerHeartbeatIfSuperseded(epoch uint64) {
	s.mu.Lock()
	isSuperseded := s.reports.IsRegistered() && s.epoch != 0 && s.epoch < epoch
	s.mu.Unlock()
	if isSuperseded {
		signalWithoutBlocking(s.heartbeatNow)
	}
}

// recordHighestNameNodeTxID records the highest transaction ID that a NameNode reported as durable.
// At registration, this ID reveals a NameNode that has lost the tail of its edit log.
func (dn *DataNode) recordHighestNameNodeTxID(epoch uint64, txid dfs.TxID) {
	fencing := &dn.state.fence
	fencing.mu.Lock()
	defer fencing.mu.Unlock()

	if txid < fencing.served.TxID {
		return
	}
	fencing.served.TxIDEpoch, fencing.served.TxID = epoch, txid

	if time.Since(fencing.savedAt) < txIDSaveInterval {
		return
	}
	select {
	case fencing.saveSlot <- struct{}{}: // save in the background: heartbeats must not wait for a disk
		fencing.savedAt = time.Now()
		if !dn.tasks.trySpawn(dn.saveTxIDAndReleaseSlot) {
			<-fencing.saveSlot
		}
	default:
	}
}

// saveFencingState saves, at shutdown, the highest transaction ID that a NameNode has reported.
func (dn *DataNode) saveFencingState() {
	dn.state.fence.saveSlot <- struct{}{}
	dn.saveTxIDAndReleaseSlot()
}

// saveTxIDAndReleaseSlot writes the highest NameNode transaction ID to the volumes. Errors are only
// logged. The caller must have taken fence.saveSlot.
func (dn *DataNode) saveTxIDAndReleaseSlot() {
	fencing := &dn.state.fence
	defer func() { <-fencing.saveSlot }()

	served := fencing.latestEpochAndTxID()
	if served == fencing.saved {
		return
	}
	if err := dn.state.store.SetWatermark(served); err != nil {
		dn.cfg.Log.Warn("cannot store the NameNode's state", "err", err)
		return
	}
	fencing.saved = served
}

// recordNameNodeEpoch records the epoch and durable transaction ID from a heartbeat response. It
// ignores a standby's values, which may lag. It fails if a NameNode with a newer epoch has been
// seen.
func (s *session) recordNameNodeEpoch(reply *control.HeartbeatReply) error {
	if !reply.Active {
		s.mu.Lock()
		s.epoch = 0
		s.mu.Unlock()
		return nil
	}

	if s.dn.state.fence.isFenced(reply.Epoch) {
		return s.newNameNodeFencedError(reply.Epoch)
	}
	if err := s.dn.fenceOlderNameNodes(reply.Epoch); err != nil {
		return err
	}

	s.mu.Lock()
	s.epoch = reply.Epoch
	s.mu.Unlock()
	s.dn.recordHighestNameNodeTxID(reply.Epoch, reply.TxID)
	return nil
}

// registrationRetryDelay returns how long to wait before retrying a registration that failed with
// err. The delay is short only while the NameNode is down, starting or busy. Other causes last, and
// the NameNode may log every attempt.
func (s *session) registrationRetryDelay(err error) time.Duration {
	switch dfs.ErrorKind(err) {
	case dfs.Unavailable, dfs.Retriable, dfs.Standby:
		return max(s.nn.TimeUntilRedial(), 100*time.Millisecond)
	}
	return time.Second
}
