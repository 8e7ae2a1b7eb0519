package datanode

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
)

const (
	// maxVerifiers limits how many replicas are verified on demand at the same time.
	maxVerifiers = 4
	// maxSuspects limits how many replicas can await verification after readers' checksum errors.
	maxSuspects = 64
	// maxSurvivorBytes is the length of the longest replica that verifySurvivingReplica reads.
	// Reading more could make every attempt of a recovery time out.
	maxSurvivorBytes = 1 << 30
	// recheckInterval is the time between two searches for replicas that have become usable again.
	recheckInterval = 10 * time.Second
	// maxRecheckIntervals limits the time between two verifications of a corrupt replica.
	maxRecheckIntervals = 1 << 13
)

// verifySurvivingReplica verifies a replica with which a write or a recovery is about to continue.
// The replicas that are left behind become stale, so the block would be lost if it were corrupt.
func (dn *DataNode) verifySurvivingReplica(id dfs.BlockID) error {
	if r, _ := dn.state.store.Lookup(id); r.Visible > maxSurvivorBytes {
		return nil
	}
	return dn.state.store.Verify(dn.ctx, id)
}

// verifyReplicas verifies replicas sequentially and reports each result to all NameNodes.
func (dn *DataNode) verifyReplicas(blocks []dfs.Block) {
	for _, b := range dn.claimBlocksForVerification(blocks) {
		dn.verifyAndReportReplica(b)
	}
}

// scheduleRecheck has a corrupt replica verified again, unless that is already scheduled.
func (dn *DataNode) scheduleRecheck(id dfs.BlockID) {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	if _, ok := dn.state.rechecks[id]; !ok {
		dn.state.rechecks[id] = 0
	}
}

// recheckUnusableReplicas returns replicas to service after a transient read error or a shortage
// of resources, until the DataNode stops.
func (dn *DataNode) recheckUnusableReplicas() {
	for backoff.Sleep(dn.ctx, recheckInterval) == nil {
		due := dn.findDueRechecks()
		loaded := dn.state.store.LoadDeferredReplicas()
		for _, replica := range loaded {
			if replica.State == dfs.ReplicaFinalized { // the NameNodes took it for corrupt
				due = append(due, replica.Block)
			}
		}

		if len(loaded) > 0 {
			dn.cfg.Log.Info("recovered the replicas that were unavailable since startup", "count", len(loaded))
			for _, s := range dn.sessions {
				s.requestFullReport()
			}
		}

		dn.verifyReplicas(due)
	}
}

// findDueRechecks advances the rechecks by one interval. It returns the replicas that have been
// corrupt for 2, 4, 8, ... intervals, and forgets those that are healthy or gone.
func (dn *DataNode) findDueRechecks() (due []dfs.Block) {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(dn.state.rechecks)) {
		replica, _ := dn.state.store.Lookup(id)
		if !replica.Corrupt {
			delete(dn.state.rechecks, id)
			continue
		}

		dn.state.rechecks[id]++
		intervals := dn.state.rechecks[id]
		isPowerOfTwo := intervals > 1 && bits.OnesCount(uint(intervals)) == 1
		if isPowerOfTwo || intervals%maxRecheckIntervals == 0 {
			due = append(due, replica.Block)
		}
	}
	return due
}

// verifySuspectReplica verifies a replica in the background after a reader's checksum error.
func (dn *DataNode) verifySuspectReplica(id dfs.BlockID) {
	select {
	case dn.state.suspects <- struct{}{}:
	default:
		return
	}

	dn.tasks.trySpawn(func() {
		defer func() { <-dn.state.suspects }()
		if r, err := dn.state.store.Lookup(id); err == nil {
			dn.verifyReplicas([]dfs.Block{r.Block})
		}
	})
}

// claimBlocksForVerification marks blocks as being verified, and returns those not marked before.
func (dn *DataNode) claimBlocksForVerification(blocks []dfs.Block) []dfs.Block {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	var claimed []dfs.Block
	for _, b := range blocks {
		if !dn.state.verifying[b.ID] {
			dn.state.verifying[b.ID] = true
			claimed = append(claimed, b)
		}
	}
	return claimed
}

// verifyAndReportReplica verifies a replica's checksums. A corrupt replica is reported to the
// NameNodes through the block store's callback, onCorruptReplica.
func (dn *DataNode) verifyAndReportReplica(b dfs.Block) {
	select {
	case dn.state.verifiers <- struct{}{}:
	case <-dn.ctx.Done():
		return
	}

	before, _ := dn.state.store.Lookup(b.ID)
	err := dn.state.store.Verify(dn.ctx, b.ID)
	<-dn.state.verifiers

	dn.state.mu.Lock()
	delete(dn.state.verifying, b.ID)
	dn.state.mu.Unlock()

	after, lookupErr := dn.state.store.Lookup(b.ID)
	unchanged := after.Block == before.Block && after.Storage == before.Storage
	switch {
	case dn.ctx.Err() != nil:
	case lookupErr != nil:
		dn.reportReplicaEvent(protocol.EventDeleted, b, "")
	case err != nil:
		dn.cfg.Log.Info("replica failed verification", "block", b.String(), "err", err)
	case unchanged && after.State == dfs.ReplicaFinalized && !after.Corrupt:
		dn.reportReplicaEvent(protocol.EventVerified, after.Block, after.Storage)
	}
}
