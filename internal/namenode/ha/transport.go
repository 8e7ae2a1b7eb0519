package ha

import (
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// transport wraps raft's NetworkTransport over a peerNetwork.
type transport struct {
	*raft.NetworkTransport
	stable              *stableStore
	log                 *logStore
	diskTimeout         time.Duration // a log write that takes longer counts as a hung disk
	shouldDelayElection func() bool
}

// maxRPCsInFlight disables raft's pipelining, which can stall replication to a peer permanently:
// after a rejection raft reads no more responses, and the next request blocks. The cost is small,
// because new entries are batched into the next request.
const maxRPCsInFlight = 1

const maxIdleConnsPerPeer = 3 // idle connections kept per peer

func newTransport(network *peerNetwork, stable *stableStore, log *logStore) *transport {
	return &transport{
		stable:      stable,
		log:         log,
		diskTimeout: 4 * network.opt.ElectionTimeout,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:          raftStreamLayer{network},
			Logger:          newRaftLogger(network.opt.Logger),
			MaxPool:         maxIdleConnsPerPeer,
			MaxRPCsInFlight: maxRPCsInFlight,
			Timeout:         max(4*network.opt.ElectionTimeout, 2*time.Second),
		}),
	}
}

// progressConn extends the deadline of an RPC while the peer keeps receiving it. raft allows each
// RPC a fixed time, so entries that are too large for a slow link would be resent forever. It is
// used by one RPC at a time.
type progressConn struct {
	net.Conn
	timeout  time.Duration
	deadline time.Time
	sent     int // bytes of the current RPC
}

const (
	// progressBytes is the amount that a peer must accept to extend the deadline.
	progressBytes = 64 << 10
	// maxUndeliveredBytes estimates how much of a written request the kernel may still hold.
	maxUndeliveredBytes = 4 << 20
	// drainBytes is the amount of such data for which the response gets one more timeout.
	drainBytes = 512 << 10
)

// SetDeadline starts an RPC, which will not time out before t.
func (c *progressConn) SetDeadline(t time.Time) error {
	c.deadline, c.sent = t, 0
	return c.Conn.SetDeadline(t)
}

// Write sends p, and extends the deadline after every progressBytes of the RPC.
func (c *progressConn) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, progressBytes) {
		written, err := c.Conn.Write(chunk)
		n += written
		c.sent += written
		if err == nil && c.sent >= progressBytes {
			err = c.extendDeadline()
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (c *progressConn) extendDeadline() error {
	drainTime := c.timeout * time.Duration(min(c.sent, maxUndeliveredBytes)) / drainBytes
	deadline := time.Now().Add(c.timeout + drainTime)
	if deadline.Before(c.deadline) {
		return nil
	}
	c.deadline = deadline
	return c.Conn.SetDeadline(deadline)
}

// SetHeartbeatHandler does nothing, because the handler would race with raft's main goroutine on
// term and state. Heartbeats may then wait for a log sync, which the election timeout allows for.
func (*transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries implements raft.Transport. It fails while the local disk is hung, so that the peers
// elect another leader. Otherwise heartbeats, which need no disk, would keep this node the leader.
func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.log.isDiskStalled(t.diskTimeout) {
		return errors.New("ha: this peer's disk is unresponsive")
	}

	// Never announce a commit index beyond this leader's synced log.
	last, _ := t.log.rep.LastEntry()
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, last)
	return t.NetworkTransport.AppendEntries(id, encodePeerAddress(id, to), req, resp)
}

// InstallSnapshot sends an fsimage. If the peer rejects it as unusable, a fresh one is saved.
func (t *transport) InstallSnapshot(
	id raft.ServerID,
	to raft.ServerAddress,
	req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	err := t.NetworkTransport.InstallSnapshot(id, encodePeerAddress(id, to), req, resp, data)
	var broken net.Error
	if err != nil && !errors.As(err, &broken) && !errors.Is(err, io.EOF) {
		t.log.requestNewImage()
	}
	return err
}

// RequestPreVote implements raft.WithPreVote. It fails while this node must not vote or campaign.
func (t *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if state := t.stable.currentHardState().State; state != "" {
		return fmt.Errorf("ha: this peer is %s and does not request votes", state)
	}
	if t.shouldDelayElection() {
		return errYields
	}

	return retryOnDeadConn(func() error {
		return t.NetworkTransport.RequestPreVote(id, encodePeerAddress(id, to), req, resp)
	})
}

// RequestVote sends a vote request, retrying on dead pooled connections.
func (t *transport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return retryOnDeadConn(func() error {
		return t.NetworkTransport.RequestVote(id, encodePeerAddress(id, to), req, resp)
	})
}

// TimeoutNow tells a peer to start an election immediately.
func (t *transport) TimeoutNow(
	id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return t.NetworkTransport.TimeoutNow(id, encodePeerAddress(id, to), req, resp)
}

// retryOnDeadConn retries call if its connection turns out to be closed. raft pools connections,
// and those to a restarted peer are dead. A lost vote request would split the vote and prolong a
// failover from 0.1 s to between 1 and 3 s.
func retryOnDeadConn(call func() error) (err error) {
	for range maxIdleConnsPerPeer + 1 {
		err = call()
		isDead := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
		if !isDead {
			break
		}
	}
	return err
}

// failFutureOnShutdown makes a raft future fail once shutdown is closed, by setting its ShutdownCh
// field. Otherwise raft would drop the futures of entries still queued for the state machine when
// it stops, and their waiters would block forever.
func failFutureOnShutdown[F raft.Future](f F, shutdown chan struct{}) F {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(shutdown))
		}
	}
	return f
}
