package ha

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"redoubt/internal/backoff"
)

// The Raft configuration records each peer's address. Containers get new addresses at each start
// and may swap them, so a recorded address may be unused or belong to another peer, whose response
// would then count twice. Two rules prevent this:
//
//   - A connection whose responses count towards a quorum, or as a member's status, names its
//     intended peer. Any other peer refuses it.
//   - If the recorded address fails, the address in Options.Peers is tried.
//
// The peers can therefore elect a leader even if all addresses have changed. The leader then
// updates the configuration; see admitPeer.

// wrongPeerMessage is the error text for a connection that was meant for another Raft peer.
const wrongPeerMessage = "another peer now has this address"

var errWrongPeer = errors.New(wrongPeerMessage)

// isHandshakeForThisPeer reports whether a handshake names this peer, or no peer, as its recipient.
//
// The name is not enough. A peer that has lost its hard state keeps its name, but has forgotten the
// current term: if it answered for its former ID, a deposed leader could regain a majority. A peer
// on old directories likewise lacks the entries that its successor has acknowledged.
func (n *peerNetwork) isHandshakeForThisPeer(hs *handshake) bool {
	if hs.To != "" && hs.To != n.opt.Name {
		return false
	}
	return hs.ID == "" || hs.ID == string(n.id)
}

// encodePeerAddress combines a server ID and address into the key by which raft dials a peer.
func encodePeerAddress(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "\n" + string(addr))
}

// Dial implements raft.StreamLayer. The address must come from encodePeerAddress.
func (s raftStreamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	// raft's shutdown waits for its dials, even those to a dead machine.
	go func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()

	id, addr, _ := strings.Cut(string(to), "\n")
	conn, err := s.dialPeer(ctx, streamRaft, raft.ServerID(id), addr)
	if err != nil {
		return nil, err
	}
	return &progressConn{Conn: conn, timeout: timeout}, nil
}

// dialPeer connects to a peer at addr, its address in the Raft configuration. After a short delay
// it also tries the address in Options.Peers, because an outdated one may never respond.
func (n *peerNetwork) dialPeer(
	ctx context.Context, kind string, id raft.ServerID, addr string,
) (net.Conn, error) {
	hs := handshake{Stream: kind, To: peerName(id), ID: string(id)}
	configured := n.opt.Peers[hs.To]
	if configured == "" || configured == addr {
		return n.connectAndHandshake(ctx, hs, addr)
	}

	// The first dial that succeeds cancels the other.
	recordedCtx, cancelRecorded := context.WithCancel(ctx)
	defer cancelRecorded()
	configuredCtx, cancelConfigured := context.WithCancel(ctx)
	defer cancelConfigured()

	configuredResult := make(chan net.Conn, 1)
	go func() {
		defer close(configuredResult)
		_ = backoff.Sleep(recordedCtx, n.opt.ElectionTimeout/8)
		if configuredCtx.Err() != nil {
			return
		}
		if conn, err := n.connectAndHandshake(configuredCtx, hs, configured); err == nil {
			configuredResult <- conn
			cancelRecorded()
		}
	}()

	conn, err := n.connectAndHandshake(recordedCtx, hs, addr)
	if err == nil {
		cancelConfigured()
	}
	cancelRecorded() // let the dial to the configured address start without further delay

	configuredConn := <-configuredResult
	if configuredConn == nil {
		return conn, err
	}
	if err == nil { // both addresses connected; use the configured one
		_ = conn.Close()
	}
	return configuredConn, nil
}

// clearPeerAddressInRaftConfig removes a server's address from the Raft configuration, as another
// peer now has that address. The server stays a member, reached through Options.Peers.
func (n *Node) clearPeerAddressInRaftConfig(ctx context.Context, s raft.Server) error {
	if err := n.checkServerNotRunning(ctx, s); err != nil {
		return err
	}

	r, placeholder := n.raft.Load(), raft.ServerAddress("unknown for "+s.ID)
	if s.Suffrage == raft.Voter {
		return n.waitMembershipChange(ctx, r.AddVoter(s.ID, placeholder, 0, 0))
	}
	return n.waitMembershipChange(ctx, r.AddNonvoter(s.ID, placeholder, 0, 0))
}
