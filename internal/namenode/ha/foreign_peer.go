package ha

import (
	"errors"
	"sync"

	"redoubt/dfs"
)

// foreignPeerError means that a peer belongs to another cluster or has a different shared secret.
type foreignPeerError struct{ text string }

func (e *foreignPeerError) Error() string { return e.text }

// foreignPeerLog remembers the addresses of peers that have another cluster ID or secret, so that
// each is logged once despite retries.
type foreignPeerLog struct {
	mu     sync.Mutex
	logged map[string]string
}

// recordDialResult logs an error if a dial failed because the peer has another cluster ID or
// secret. The same reason is not logged twice in a row for one address.
func (l *foreignPeerLog) recordDialResult(opt *Options, addr string, err error) {
	reason := ""
	if foreign := new(foreignPeerError); errors.As(err, &foreign) {
		reason = foreign.text
	} else if err != nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged[addr] == reason {
		return
	}
	if l.logged == nil {
		l.logged = map[string]string{}
	}
	l.logged[addr] = reason
	if reason != "" {
		opt.Logger.Error("a peer does not belong to this NameNode's Raft group", "peer", addr, "reason", reason)
	}
}

// checkAcceptedByPeers returns an error if most peers reject this node, which could then never lead
// or follow. A rejecting minority is tolerated, as those peers may be the misconfigured ones.
func (n *Node) checkAcceptedByPeers(peers []peerResponse) error {
	var refused []error
	for _, peer := range peers {
		reason := n.describePeerDivergence(&peer)
		if reason != "" {
			refused = append(refused, errors.New(reason))
		} else if errors.As(peer.err, new(*foreignPeerError)) {
			refused = append(refused, peer.err)
		}
	}

	if 2*len(refused) <= len(peers) {
		return nil
	}
	return dfs.Errorf(dfs.IllegalState, "ha: most NameNodes of the Raft group do not know this one: %v",
		errors.Join(refused...))
}
