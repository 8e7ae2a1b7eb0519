package datanode

import (
	"net"
	"sync/atomic"
	"time"
)

// Counters holds a DataNode's activity counters. Other packages must only read them.
type Counters struct {
	ReadBytes      atomic.Int64 // bytes sent to readers
	WriteBytes     atomic.Int64 // bytes received and stored
	CopiedBytes    atomic.Int64 // bytes copied to other DataNodes
	MovedBytes     atomic.Int64 // bytes moved for the balancer and storage policies
	ScrubbedBytes  atomic.Int64 // bytes read by the scrubber
	BlocksWritten  atomic.Int64 // replicas received completely
	BlocksRemoved  atomic.Int64 // replicas deleted on the NameNode's command
	BlocksCorrupt  atomic.Int64
	VolumeFailures atomic.Int64

	Malformed        atomic.Int64 // connections that violated the protocol
	BadPackets       atomic.Int64 // packets that failed checksum verification
	MirrorFailures   atomic.Int64 // write pipelines whose downstream DataNode failed
	Recoveries       atomic.Int64 // completed block recoveries
	RecoveryFailures atomic.Int64
	Commands         atomic.Int64 // commands received from NameNodes

	BlocksCopied   atomic.Int64 // replicas copied to other DataNodes
	BlocksScrubbed atomic.Int64 // replicas read by the scrubber
	VolumeFailedAt atomic.Int64 // time of the last volume failure in Unix ms, or 0

	ShortCircuitOpens    atomic.Int64 // replicas whose files were passed to a client
	ShortCircuitRefusals atomic.Int64 // replicas whose files could not be passed

	Clients ClientCounters
	Times   Timings
}

// ClientCounters counts client writes (not replica copies) and the traffic of local clients.
type ClientCounters struct {
	Writes                                                   atomic.Int64
	LocalReads, LocalWrites, LocalReadBytes, LocalWriteBytes atomic.Int64
}

// Timings holds the latencies of RPCs, disk writes and network writes.
type Timings struct {
	Heartbeats, FullReports, Events Timing // durations of RPCs to NameNodes
	Stores, Syncs                   Timing // durations of packet writes and replica syncs
	Sends                           Timing // network writes, each of one or more packets
}

// Timing accumulates the count and total duration of operations. It is safe for concurrent use.
type Timing struct{ count, nanos atomic.Int64 }

// Add records n operations with the given total duration.
func (t *Timing) Add(n int, took time.Duration) {
	t.count.Add(int64(n))
	t.nanos.Add(int64(took))
}

// Get returns the number of operations and their mean duration.
func (t *Timing) Get() (n int64, mean time.Duration) {
	n = t.count.Load()
	return n, time.Duration(t.nanos.Load() / max(n, 1))
}

// isLocalConn reports whether c's peer is on this machine or, as with WebHDFS, in this process.
func isLocalConn(c net.Conn) bool {
	remote, isRemoteTCP := c.RemoteAddr().(*net.TCPAddr)
	local, isLocalTCP := c.LocalAddr().(*net.TCPAddr)
	return !isRemoteTCP || !isLocalTCP || remote.IP.Equal(local.IP)
}
