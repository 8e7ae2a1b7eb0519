package ha

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A follower learns that an entry is committed only from the leader's next message. On an idle
// cluster that takes raft up to 40 ms, and an observer read that waits for the client's own write
// would wait as long. So the follower fetches the commit index itself, and feeds it to raft as an
// empty AppendEntries request from the leader.

// commitFetcher fetches the leader's commit index while a caller is waiting for it.
type commitFetcher struct {
	wake chan struct{} // wakes the commit index fetcher; capacity 1
	// missing is the leader's commit index if this follower lacks that entry, and otherwise 0.
	missing atomic.Uint64
}

func (n *Node) requestCommitIndex() {
	select {
	case n.commitFetcher.wake <- struct{}{}:
	default: // a fetch is already pending
	}
}

// refetchCommitIndexIfEntryArrived fetches the commit index again if a committed entry that this
// follower lacked has now arrived. It runs after each append to the Raft log.
func (n *Node) refetchCommitIndexIfEntryArrived() {
	if missing := n.commitFetcher.missing.Load(); missing != 0 {
		if last, _ := n.rep.LastEntry(); last >= missing {
			n.requestCommitIndex()
		}
	}
}

// commitFetchLoop fetches the commit index on demand, keeping one connection per leader.
func (n *Node) commitFetchLoop() {
	r := n.raft.Load()
	for {
		select {
		case <-n.commitFetcher.wake:
		case <-n.ctx.Done():
			return
		}

		addr, id := r.LeaderWithID()
		if addr == "" || id == n.id {
			continue // no leader to ask; the next one will send its commit index
		}

		ctx, cancel := context.WithTimeout(n.ctx, n.opt.ElectionTimeout)
		conn, err := n.streams.dial(ctx, streamCommit, string(addr))
		cancel()
		if err != nil {
			continue
		}

		// The request that woke this loop has not been served yet, so repeat it now that the
		// connection is open.
		n.requestCommitIndex()

		stop := context.AfterFunc(n.ctx, func() { _ = conn.Close() })
		n.fetchCommitIndexFrom(r, conn, addr, id)
		stop()
		_ = conn.Close()
	}
}

// fetchCommitIndexFrom fetches the commit index from one leader until leadership changes.
func (n *Node) fetchCommitIndexFrom(r *raft.Raft, conn net.Conn, addr raft.ServerAddress, id raft.ServerID) {
	var buf [24]byte
	for {
		select {
		case <-n.commitFetcher.wake:
		case <-n.ctx.Done():
			return
		}

		if current, _ := r.LeaderWithID(); current != addr {
			n.requestCommitIndex()
			return
		}

		_ = conn.SetDeadline(time.Now().Add(n.opt.ElectionTimeout))
		if _, err := conn.Write(buf[:1]); err != nil {
			return
		}
		if _, err := io.ReadFull(conn, buf[:]); err != nil {
			return
		}
		term := binary.BigEndian.Uint64(buf[:])
		index := binary.BigEndian.Uint64(buf[8:])
		entryTerm := binary.BigEndian.Uint64(buf[16:])

		n.commitFetcher.missing.Store(index)
		if last, _ := n.rep.LastEntry(); last < index {
			continue // the committed entry has not reached this follower yet
		}
		n.commitFetcher.missing.Store(0)

		// Pass the commit index to the local raft instance in the leader's name.
		req := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(id),
				Addr:            n.transport.EncodePeer(id, addr),
			},
			Term:              term,
			PrevLogEntry:      index,
			PrevLogTerm:       entryTerm,
			LeaderCommitIndex: index,
		}
		err := n.transport.AppendEntries(n.id, raft.ServerAddress(n.opt.Addr), req, new(raft.AppendEntriesResponse))
		if err != nil {
			n.opt.Logger.Debug("cannot pass the commit index to Raft", "err", err)
		}
	}
}

// serveCommitIndex is the server side of fetchCommitIndexFrom. It returns the current term, and the
// index and term of the last applied entry.
func (n *Node) serveCommitIndex(conn net.Conn) {
	var buf [24]byte
	for {
		if _, err := io.ReadFull(conn, buf[:1]); err != nil {
			return
		}

		term, applied := n.LeaderTerm(), n.rep.AppliedPosition()
		if term == 0 {
			return
		}

		binary.BigEndian.PutUint64(buf[:], term)
		binary.BigEndian.PutUint64(buf[8:], applied.Index)
		binary.BigEndian.PutUint64(buf[16:], applied.Term)
		if _, err := conn.Write(buf[:]); err != nil {
			return
		}
	}
}
