package datanode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/replicadigest"
	"redoubt/internal/wire/control"
)

// sendFullBlockReport reports all replicas on all healthy volumes. head has the fields that
// describe the DataNode and its session.
func (s *session) sendFullBlockReport(ctx context.Context, head control.BlockReportRequest) error {
	head.ReportID = rand.Uint64()
	volumes, _ := s.dn.checkVolumes() // a failed volume is skipped, and reported once it recovers
	for _, v := range volumes {
		if v.Err != nil {
			continue
		}
		head.Storage = v.Storage
		if err := s.sendVolumeBlockReport(ctx, head); err != nil {
			return fmt.Errorf("full block report of %s: %w", v.Storage, err)
		}
	}
	return nil
}

// sendVolumeBlockReport reports all replicas of one volume, in several parts if there are many. The
// NameNode removes unreported replicas only after the last part.
func (s *session) sendVolumeBlockReport(ctx context.Context, head control.BlockReportRequest) error {
	replicas := s.dn.state.store.Replicas(head.Storage)
	partSize := int(s.dn.reportPartSize.Load())
	parts := max(1, (len(replicas)+partSize-1)/partSize)
	var buf []byte
	for part := range parts {
		batch := replicas[part*partSize : min(len(replicas), (part+1)*partSize)]
		buf = encodeReplicasForBlockReport(buf[:0], batch)
		req := head
		req.Part, req.Parts, req.Count, req.Blocks = part, parts, len(batch), buf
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
	// Report corrupt replicas separately, as a block report cannot mark them. Otherwise the
	// NameNode could count one as healthy and delete a good replica as excess.
	for _, r := range replicas {
		if r.Corrupt {
			s.queueBadBlockReport(protocol.BadBlock{Block: r.Block, Storages: []string{head.Storage}})
		}
	}
	return nil
}

func encodeReplicasForBlockReport(dst []byte, replicas []blockstore.Replica) []byte {
	var prev dfs.BlockID
	for _, r := range replicas {
		dst = control.AppendReplica(dst, prev, protocol.Replica{Block: r.Block, State: r.State})
		prev = r.Block.ID
	}
	return dst
}

// reportReplica queues an incremental block report of a finalized or unfinished replica.
func (dn *DataNode) reportReplica(r blockstore.Replica) {
	kind := protocol.EventReceived
	if r.State != dfs.ReplicaFinalized {
		kind = protocol.EventReceiving
	}
	dn.reportReplicaEvent(kind, r.Block, r.Storage)
}

// encodeReplicaDigests returns the volumes' digests for a heartbeat. It returns nil while reports
// or deletions are behind: the digests would differ, and a full block report would add to the load.
func (s *session) encodeReplicaDigests(storages []dfs.StorageReport) []byte {
	s.mu.Lock()
	behind := s.needFullReport || len(s.events) > control.MaxEvents ||
		s.reporting && time.Since(s.reportStart) > s.heartbeatInterval
	s.mu.Unlock()
	if behind || !s.dn.state.deletions.isIdle() {
		return nil
	}
	digests := make([]byte, 0, len(storages)*replicadigest.Size)
	for _, storage := range storages {
		digests = s.dn.state.store.AppendReplicaDigest(digests, storage.UUID)
	}
	return digests
}
