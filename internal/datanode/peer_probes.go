package datanode

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/internal/protocol"
)

// A DataNode does not judge its peers. It tells each NameNode with which of them an exchange has
// failed or hangs, and probes those that the NameNode names in return; see protocol.Observations.

const (
	// hangThreshold is the time after which a wait for a peer is a reason to doubt it.
	hangThreshold = 3 * time.Second
	// probeTimeout is shorter than the default heartbeat interval, so that each heartbeat has a
	// result. It covers one retransmission of the first packet.
	probeTimeout = 2 * time.Second
)

// peerProbes holds what a session will report about peers. It is safe for concurrent use.
type peerProbes struct {
	mu      sync.Mutex
	doubted []string
	running map[string]bool
	results map[string]bool // whether each peer was reachable
}

// doubtPeer records that an exchange with the DataNode at addr has failed or hangs.
func (dn *DataNode) doubtPeer(addr string) {
	for _, s := range dn.sessions {
		probes := &s.probes
		probes.mu.Lock()
		if len(probes.doubted) < protocol.MaxObservedPeers && !slices.Contains(probes.doubted, addr) {
			probes.doubted = append(probes.doubted, addr)
		}
		probes.mu.Unlock()
	}
}

// watchExchange doubts the DataNode at addr unless end is soon called with nil.
func (dn *DataNode) watchExchange(addr string) (end func(error)) {
	timer := time.AfterFunc(hangThreshold, func() { dn.doubtPeer(addr) })
	return func(err error) {
		timer.Stop()
		if err != nil {
			dn.doubtPeer(addr)
		}
	}
}

// startProbes probes the peers in the background, except those that are being probed already.
func (s *session) startProbes(addrs []string) {
	probes := &s.probes
	probes.mu.Lock()
	defer probes.mu.Unlock()
	if probes.running == nil {
		probes.running, probes.results = map[string]bool{}, map[string]bool{}
	}

	for _, addr := range addrs {
		if probes.running[addr] {
			continue
		}
		probes.running[addr] = s.dn.tasks.trySpawn(func() {
			isReachable := s.dn.probePeer(s.dn.ctx, addr)

			probes.mu.Lock()
			defer probes.mu.Unlock()
			delete(probes.running, addr)
			probes.results[addr] = isReachable
		})
	}
}

// probePeer reports whether the data transfer port at addr accepts a connection. That does not
// depend on how busy the peer or its disks are.
func (dn *DataNode) probePeer(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nc, err := dn.cfg.Dial(ctx, addr)
	if err == nil {
		_ = nc.Close() // nothing was sent
	}
	return err == nil
}

// takeObservations returns the observations for the next heartbeat. If it is lost, the NameNode
// repeats its probes, and the next failure renews a doubt.
func (s *session) takeObservations(volumes []blockstore.VolumeState) (observed protocol.Observations) {
	for _, volume := range volumes {
		if volume.Blocked > 0 {
			observed.Stalls = append(observed.Stalls, protocol.VolumeStall{
				Storage:  volume.Storage,
				Dir:      volume.Dir,
				Duration: volume.Blocked,
			})
		}
	}

	probes := &s.probes
	probes.mu.Lock()
	defer probes.mu.Unlock()
	observed.DoubtedPeers, probes.doubted = probes.doubted, nil
	for _, addr := range slices.Sorted(maps.Keys(probes.results)) {
		result := protocol.ProbeResult{Peer: addr, IsReachable: probes.results[addr]}
		observed.Probes = append(observed.Probes, result)
	}
	clear(probes.results)
	return observed
}
