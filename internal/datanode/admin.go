package datanode

import (
	"cmp"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/dns"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/wire/netlimit"
)

// CheckSuperuser returns an error unless the caller is the superuser. As in Hadoop, the error does
// not name the operation.
func (dn *DataNode) CheckSuperuser(caller *protocol.Caller, _ string) error {
	if superuser := dn.cfg.Superuser; superuser == "" || caller.User != superuser {
		return fmt.Errorf("Access denied for user %s. Superuser privilege is required", caller.User)
	}
	return nil
}

// VisibleLength returns the number of readable bytes of a replica, which covers every acknowledged
// byte of the block b. The error is dfs.ReplicaNotFound if there is no current replica, and
// dfs.Unavailable if the replica may have vanished, or lost or missed writes.
func (dn *DataNode) VisibleLength(poolID string, b dfs.Block) (int64, error) {
	replica, err := dn.state.store.LookupAsReported(b)
	mayHaveLostWrites := blockrecovery.StateAsEvidence(replica.State, replica.Corrupt) == dfs.ReplicaRWR

	// An open block group has no acknowledged bytes, so a doubt about it must fail no reader.
	isDispensable := b.ID.IsStriped() && (err != nil || mayHaveLostWrites)

	hasMissedAppend := replica.State == dfs.ReplicaFinalized && !b.ID.IsStriped() &&
		replica.Block.GenStamp == b.GenStamp && replica.Visible < b.Length

	switch {
	case dfs.Is(err, dfs.ReplicaNotFound) && !isDispensable && dn.mayHaveVanished(b.ID):
		return 0, &dfs.Error{Kind: dfs.Unavailable, Path: b.String(), Err: ErrMayHaveVanished}
	case dfs.Is(err, dfs.ReplicaNotFound), poolID != dn.state.cluster.PoolID, isDispensable:
		return 0, dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %s:%s", poolID, b)
	case err != nil:
		return 0, err
	case mayHaveLostWrites:
		return 0, dfs.Errorf(dfs.Unavailable,
			"Replica %s:%s is waiting to be recovered, so its length is unknown", poolID, b)
	case hasMissedAppend: // Hadoop's client would take the old length for that of the block
		return 0, dfs.Errorf(dfs.Unavailable,
			"Replica %s:%s has only %d of the %d bytes that were flushed", poolID, b, replica.Visible, b.Length)
	}
	return replica.Visible, nil
}

// TriggerBlockReport sends pending incremental block reports immediately, and a full block report
// if full is set. A non-empty nameNode limits the reports to that NameNode.
func (dn *DataNode) TriggerBlockReport(full bool, nameNode string) error {
	found := false
	var dnsErr error
	for _, s := range dn.sessions {
		// Java clients may send a host name even if the user gave an IP address.
		if isSame, err := dns.IsSameServer(dn.ctx, s.addr, cmp.Or(nameNode, s.addr)); !isSame {
			dnsErr = cmp.Or(dnsErr, err)
			continue
		}

		found = true
		if full {
			s.requestFullReport()
			dn.requestDirectoryScan() // the report comes from memory
		}
		signalWithoutBlocking(s.reportNow)
	}

	if !found && dnsErr != nil {
		return dnsErr
	}
	if !found {
		return dfs.Errorf(dfs.IllegalArgument, "%s is not a NameNode of this DataNode", nameNode)
	}
	return nil
}

// PoolID returns the block pool ID. Call it only after the Opened channel is closed.
func (dn *DataNode) PoolID() string { return dn.state.cluster.PoolID }

// NameNodes returns the addresses of the configured NameNodes.
func (dn *DataNode) NameNodes() []string { return dn.cfg.NameNodes }

// Cluster returns the cluster's identity, or the zero value before the first NameNode handshake.
func (dn *DataNode) Cluster() dfs.ClusterInfo {
	select {
	case <-dn.state.opened:
		return dn.state.cluster
	default:
		return dfs.ClusterInfo{}
	}
}

// EvictWriters disconnects all writing clients, which then continue on the other DataNodes of their
// pipelines. Unfinished replicas are kept for pipeline recovery.
func (dn *DataNode) EvictWriters() { dn.tasks.evictWriters() }

// Uptime returns how long the DataNode has been running.
func (dn *DataNode) Uptime() time.Duration { return time.Since(dn.started) }

// BalanceBandwidth returns the balancer's bandwidth limit in bytes per second.
func (dn *DataNode) BalanceBandwidth() int64 { return dn.moves.limit.Get() }

// Shutdown stops the DataNode at an administrator's request. Err then returns ErrShutdown.
func (dn *DataNode) Shutdown() {
	dn.cfg.Log.Info("DataNode is shutting down on request")
	dn.cancel(ErrShutdown)
}

// Counters returns the DataNode's activity counters.
func (dn *DataNode) Counters() *Counters { return &dn.counters }

// ParityCounters returns the counters for parity encoding and reconstruction.
func (dn *DataNode) ParityCounters() *reconstruct.Counters { return dn.parity.Counters() }

// OpenStreamCount returns the number of open data transfer connections, inbound and outbound.
func (dn *DataNode) OpenStreamCount() int64 { return dn.tasks.streams.Load() }

// SetMaxStreams changes the limit on data transfer connections at run time.
func (dn *DataNode) SetMaxStreams(n int) {
	dn.tasks.slots.SetMax(n)
	dn.tasks.socketSlots.SetMax(maxSocketConns(n))
}

// SetEvictedConnCounter sets the counter for evicted connections. To admit a new connection, the
// DataNode may evict (close) one that has not yet sent a request. Call it before Serve.
func (dn *DataNode) SetEvictedConnCounter(r *netlimit.Refuser) { dn.tasks.slots.Refuser = r }

// EvictedConnCount returns how many slow or idle connections were closed to admit new ones.
func (dn *DataNode) EvictedConnCount() int64 {
	return dn.tasks.slots.EvictedCount() + dn.tasks.socketSlots.EvictedCount()
}

// PendingParityTasks returns the number of unfinished parity encoding, block reconstruction and
// scrub tasks.
func (dn *DataNode) PendingParityTasks() int { return dn.parity.PendingJobs() }

// DegradedReadCount returns the number of degraded reads in progress.
func (dn *DataNode) DegradedReadCount() int { return dn.parity.ActiveReaders() }
