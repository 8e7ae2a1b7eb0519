package protocol

import "time"

// MaxObservedPeers limits the slow and the doubted peers in a heartbeat. Clients choose the
// addresses to which a DataNode forwards their writes, and must not be able to inflate its
// heartbeats.
const MaxObservedPeers = 16

// Observations is what a DataNode has noticed about its volumes and its peers. The NameNode derives
// the health of all DataNodes from it. A peer is named by the data transfer address to which the
// DataNode has connected, never by an ID that a client has supplied.
type Observations struct {
	Stalls []VolumeStall
	// DoubtedPeers lists the peers with which an exchange has failed or hung since the previous
	// heartbeat. A client can cause that, so it only makes the NameNode order a probe.
	DoubtedPeers []string
	Probes       []ProbeResult // the probes that have ended since the previous heartbeat
}

// VolumeStall describes a volume that makes no progress, but has not failed.
type VolumeStall struct {
	Storage  string
	Dir      string
	Duration time.Duration
}

// ProbeResult is the outcome of an attempt to connect to a peer's data transfer port.
type ProbeResult struct {
	Peer        string
	IsReachable bool
}
