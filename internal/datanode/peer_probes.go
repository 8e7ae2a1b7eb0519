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
		p := &s.probes
		p.mu.Lock()
		if len(p.doubted) < protocol.MaxObservedPeers && !slices.Contains(p.doubted, addr) {
			p.doubted = append(p.doubted, addr)
		}
		p.mu.Unlock()
	}
}

// watchExchange doubts the DataNode at addr unless end is soon called with nil.
func (dn *DataNode) watchExchange(addr string) (end func(error)) {
	timer := time.AfterFunc(hangThreshold, func() { dn.doubtPeer(addr) })
	return func(err error) {
		if timer.Stop(); err != nil {
			dn.doubtPeer(addr)
		}
	}
}

// startProbes probes the peers in the background, except those that are being probed already.
func (s *session) startProbes(addrs []string) {
	p := &s.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running == nil {
		p.running, p.results = map[string]bool{}, map[string]bool{}
	}
	for _, addr := range addrs {
		if p.running[addr] {
			continue
		}
		p.running[addr] = s.dn.tasks.trySpawn(func() {
			isReachable := s.dn.probePeer(s.dn.ctx, addr)
			p.mu.Lock()
			defer p.mu.Unlock()
			delete(p.running, addr)
			p.results[addr] = isReachable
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

// takeObservations returns the observations for the next heartbeat. If that is lost, the NameNode
// repeats its probes, and the next failure renews a doubt.
func (s *session) takeObservations(volumes []blockstore.VolumeState) (o protocol.Observations) {
	for _, v := range volumes {
		if v.Blocked > 0 {
			o.Stalls = append(o.Stalls, protocol.VolumeStall{Storage: v.Storage, Dir: v.Dir, Duration: v.Blocked})
		}
	}
	p := &s.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	o.DoubtedPeers, p.doubted = p.doubted, nil
	for _, addr := range slices.Sorted(maps.Keys(p.results)) {
		o.Probes = append(o.Probes, protocol.ProbeResult{Peer: addr, IsReachable: p.results[addr]})
	}
	clear(p.results)
	return o
}
