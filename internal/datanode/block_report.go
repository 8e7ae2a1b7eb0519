package datanode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/protocol/replicadigest"
	"redoubt/internal/wire/control"
)

// This file does the I/O of the block report protocol. Package blockreport has its rules.

// updateReports changes the state of the protocol, and wakes reportLoop.
func (s *session) updateReports(update func(*blockreport.Session)) {
	s.mu.Lock()
	update(&s.reports)
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

func (s *session) requestFullReport() { s.updateReports((*blockreport.Session).RequestFullReport) }

func (s *session) queueIncrementalReport(e protocol.ReplicaEvent) {
	s.updateReports(func(r *blockreport.Session) { r.AddEvent(e) })
}

// reportReplicaEvent has a replica's present state reported to all NameNodes.
func (dn *DataNode) reportReplicaEvent(kind protocol.EventKind, b dfs.Block, storageID string) {
	for _, s := range dn.sessions {
		s.queueIncrementalReport(protocol.ReplicaEvent{Kind: kind, Storage: storageID, Block: b})
	}
}

// reportReplica is reportReplicaEvent for a replica that has just been written.
func (dn *DataNode) reportReplica(r blockstore.Replica) {
	kind := protocol.EventReceived
	if r.State != dfs.ReplicaFinalized {
		kind = protocol.EventReceiving
	}
	dn.reportReplicaEvent(kind, r.Block, r.Storage)
}

// maxResultErrorBytes keeps the command results of a report below the size limit of a message.
const maxResultErrorBytes = 512

// queueCommandResult queues the outcome of the NameNode command with the given ID. It does nothing
// if id is 0.
func (s *session) queueCommandResult(id uint64, err error) {
	if id == 0 {
		return
	}

	result := protocol.CommandResult{ID: id}
	if err != nil {
		text := err.Error()
		result.Err = text[:min(len(text), maxResultErrorBytes)]
	}
	s.updateReports(func(r *blockreport.Session) { r.AddResult(result) })
}

func (s *session) queueParityResult(result *protocol.ReconstructionResult) {
	s.updateReports(func(r *blockreport.Session) { r.AddParityResult(result) })
}

func (s *session) queueBadBlockReport(b protocol.BadBlock) {
	s.updateReports(func(r *blockreport.Session) {
		r.AddSuspect(blockreport.Suspect{BadBlock: b, Found: time.Now()})
	})
}

var errOutdatedDeletion = errors.New("a replica has changed since its deletion was decided")

// refusesDeletion reports whether a replica exists, and must survive a command that was decided
// after the given report.
func (s *session) refusesDeletion(id dfs.BlockID, lastReport uint64) (refuses bool) {
	if s.dn.lookupReportedReplica(id).Storage != "" {
		s.updateReports(func(r *blockreport.Session) { refuses = r.RefusesDeletion(id, lastReport) })
	}
	return refuses
}

// reportLoop sends reports until the DataNode stops.
func (s *session) reportLoop() {
	ctx := s.dn.ctx
	fullReportTimer := time.NewTimer(time.Hour)
	defer fullReportTimer.Stop()
	failures := 0 // number of consecutive failed reports
	delays := backoff.New(100*time.Millisecond, 3200*time.Millisecond)

	for {
		select {
		case <-ctx.Done():
			return
		case <-s.reportNow:
		case <-fullReportTimer.C:
			s.requestFullReport()
		}

		for s.isRegistered() && ctx.Err() == nil {
			more, err := s.sendNextReport(ctx, fullReportTimer)
			if err != nil {
				if dfs.ErrorKind(err) == dfs.UnregisteredDataNode {
					s.unregister()
					signalWithoutBlocking(s.heartbeatNow)
				} else if ctx.Err() == nil {
					if failures == 0 {
						s.dn.cfg.Log.Warn("block report failed; retrying until the NameNode accepts it",
							"namenode", s.addr, "err", err)
					}
					_ = backoff.Sleep(ctx, max(s.nn.TimeUntilRedial(), delays.NextBackOff()))
					failures++
				}
				continue
			}

			failures = 0
			delays.Reset()
			if !more {
				break
			}
		}
	}
}

// sendNextReport sends the most urgent pending report; more is false if there was none.
func (s *session) sendNextReport(ctx context.Context, fullReportTimer *time.Timer) (more bool, err error) {
	begun := time.Now()
	s.mu.Lock()
	report, interval := s.reports.NextReport(), s.reportInterval
	if report.Kind == blockreport.None {
		s.mu.Unlock()
		return false, nil
	}
	s.reportStart = begun
	order := blockreport.Order{Process: s.dn.state.fence.processID, Number: s.dn.lastReport.Add(1)}
	s.mu.Unlock()

	uuid, poolID := s.dn.ID().UUID, s.dn.state.cluster.PoolID
	switch report.Kind {
	case blockreport.Full:
		head := control.BlockReportRequest{UUID: uuid, PoolID: poolID, Order: order, Request: report.Request}
		if err = s.sendFullBlockReport(ctx, head); err == nil {
			s.dn.counters.Times.FullReports.Add(1, time.Since(begun))
			// The jitter spreads out the reports of DataNodes that have started together.
			fullReportTimer.Reset(interval - rand.N(interval/2+1))
			s.dn.readyOnce.Do(func() { close(s.dn.ready) })
		}
	case blockreport.Incremental:
		events := report.BuildEvents(s.dn.lookupReportedReplica)
		err = s.nn.IncrementalReport(ctx, &control.IncrementalRequest{
			UUID:    uuid,
			PoolID:  poolID,
			Events:  events,
			Results: report.Results,
			Order:   order,
		})
		s.dn.counters.Times.Events.Add(1, time.Since(begun))
	case blockreport.BadBlocks:
		err = s.nn.BadBlocks(ctx, &control.BadBlocksRequest{
			Reporter: uuid,
			Blocks:   s.dropOldSuspects(report.Suspects),
			Order:    order,
		})
	case blockreport.Parity:
		err = s.sendParityResult(ctx, report.ParityResult)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.reportStart = time.Time{}
	if err == nil {
		s.reports.Acknowledge(report, order.Number)
	}
	return true, err
}

// lookupReportedReplica returns a block's replica as a full block report would list it.
func (dn *DataNode) lookupReportedReplica(id dfs.BlockID) blockreport.Replica {
	r, err := dn.state.store.LookupAsReported(dfs.Block{ID: id})
	if err != nil {
		return blockreport.Replica{}
	}
	return blockreport.Replica{Replica: toReportedReplica(r), Storage: r.Storage}
}

// dropOldSuspects returns the suspects that are worth reporting. One that is a heartbeat old may
// have been replaced. An active NameNode has it verified, but a standby would take it for corrupt.
func (s *session) dropOldSuspects(suspects []blockreport.Suspect) (remaining []protocol.BadBlock) {
	s.mu.Lock()
	isActive, maxAge := s.epoch != 0, s.heartbeatInterval
	s.mu.Unlock()

	for _, suspect := range suspects {
		if isActive || time.Since(suspect.Found) <= maxAge {
			remaining = append(remaining, suspect.BadBlock)
		}
	}
	return remaining
}

// sendParityResult sends the result of an encoding or a reconstruction. A rejection is no error:
// the NameNode has restarted since it issued the command, and will schedule a new one.
func (s *session) sendParityResult(ctx context.Context, result *protocol.ReconstructionResult) error {
	err := s.nn.ReportParityResult(ctx, result)
	switch dfs.ErrorKind(err) {
	case dfs.Unavailable, dfs.Canceled, dfs.UnregisteredDataNode, dfs.Retriable:
		return err
	}
	if err != nil {
		s.dn.cfg.Log.Info("the NameNode rejected a parity block",
			"namenode", s.addr, "block", result.Block.String(), "err", err)
	}
	return nil
}

// sendFullBlockReport reports all replicas on all healthy volumes. head has the fields that
// describe the DataNode and its session.
func (s *session) sendFullBlockReport(ctx context.Context, head control.BlockReportRequest) error {
	head.ReportID = rand.Uint64()
	volumes, _ := s.dn.checkVolumes() // a failed volume is skipped, and reported once it recovers
	for _, volume := range volumes {
		if volume.Err != nil {
			continue
		}
		head.Storage = volume.Storage
		if err := s.sendVolumeBlockReport(ctx, head); err != nil {
			return fmt.Errorf("full block report of %s: %w", volume.Storage, err)
		}
	}
	return nil
}

// sendVolumeBlockReport reports all replicas of one volume, in several parts if there are many. The
// NameNode removes unreported replicas only after the last part.
func (s *session) sendVolumeBlockReport(ctx context.Context, head control.BlockReportRequest) error {
	// Once it has the report, the NameNode expects no further longer replica. The quarantine is listed
	// second, so that a replica that a copy displaces meanwhile is in at least one of the lists.
	replicas := s.dn.state.store.Replicas(head.Storage)
	isElsewhere := func(r dfs.QuarantinedReplica) bool { return r.Storage != head.Storage }
	quarantined := slices.DeleteFunc(s.dn.state.store.QuarantinedReplicas(), isElsewhere)
	if _, err := s.reportQuarantinedReplicas(ctx, quarantined); err != nil {
		return err
	}

	partSize := int(s.dn.reportPartSize.Load())
	parts := max(1, (len(replicas)+partSize-1)/partSize)

	var buf []byte
	for part := range parts {
		batch := replicas[part*partSize : min(len(replicas), (part+1)*partSize)]
		buf = encodeReplicasForBlockReport(buf[:0], batch)
		req := head
		req.Part, req.Parts = part, parts
		req.Count, req.Blocks = len(batch), buf
		reply, err := s.nn.BlockReport(ctx, &req)
		if err != nil {
			return err
		}

		if !s.isRegistered() {
			return dfs.Errorf(dfs.UnregisteredDataNode, "NameNode %s is no longer served", s.addr)
		}
		if s.processCommands(reply.Commands, true) {
			signalWithoutBlocking(s.heartbeatNow)
		}
	}
	return nil
}

func toReportedReplica(r blockstore.Replica) protocol.Replica {
	return protocol.Replica{Block: r.Block, State: r.State, Corrupt: r.Corrupt}
}

func encodeReplicasForBlockReport(dst []byte, replicas []blockstore.Replica) []byte {
	var prev dfs.BlockID
	for _, r := range replicas {
		dst = control.AppendReplica(dst, prev, toReportedReplica(r))
		prev = r.Block.ID
	}
	return dst
}

// encodeReplicaDigests returns the volumes' digests for a heartbeat. It returns nil while reports
// or deletions are behind: the digests would differ, and a full block report would add to the load.
func (s *session) encodeReplicaDigests(storages []dfs.StorageReport) []byte {
	s.mu.Lock()
	isBehind := s.reports.HasBacklog() ||
		(!s.reportStart.IsZero() && time.Since(s.reportStart) > s.heartbeatInterval)
	s.mu.Unlock()
	if isBehind || !s.dn.state.deletions.isIdle() {
		return nil
	}

	digests := make([]byte, 0, len(storages)*replicadigest.Size)
	for _, storage := range storages {
		digests = s.dn.state.store.AppendReplicaDigest(digests, storage.UUID)
	}
	return digests
}
