package client

import (
	"context"
	"errors"
	"io"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// replicaStream is a read of a range of one replica. It must be ended by one call of drain or
// abort. See blockStream for the methods.
type replicaStream interface {
	nextPacket() ([]byte, error)
	drain()
	abort()
}

// blockStream is one READ_BLOCK operation in progress, like BlockReader in HDFS.
type blockStream struct {
	peers    *peerCache
	addr     string // the address or socket path under which conn is cached
	conn     *datatransfer.Conn
	reader   *datatransfer.BlockReader
	stop     func() bool // unregisters the context cancellation callback
	timeout  time.Duration
	deadline time.Time // current read deadline
}

// openBlockReadStream starts reading a block range from a DataNode. It tries cached connections
// first. If they fail, it dials a new one, because they may just have been closed while idle.
func (c *Client) openBlockReadStream(ctx context.Context, node *dfs.DatanodeID, q *datatransfer.ReadRequest) (*blockStream, error) {
	if c.cfg.ShortCircuit.DataTraffic {
		if s := c.openDomainSocketStream(ctx, node, q); s != nil {
			return s, nil
		}
	}
	addr := c.peers.dataTransferAddress(node)
	for conn := c.peers.takeIdleConn(node); conn != nil; conn = c.peers.takeIdleConn(node) {
		s, err := c.startBlockReadOnConn(ctx, conn, addr, q)
		if err == nil || dfs.ErrorKind(err) != dfs.Other || errors.As(err, new(*dfs.Error)) {
			return s, err
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	conn, err := c.dialDatanode(ctx, node, q.Block.Token)
	if err != nil {
		return nil, err
	}
	return c.startBlockReadOnConn(ctx, conn, addr, q)
}

func (c *Client) startBlockReadOnConn(ctx context.Context, conn *datatransfer.Conn, addr string, q *datatransfer.ReadRequest) (*blockStream, error) {
	s := &blockStream{peers: &c.peers, addr: addr, conn: conn, timeout: c.cfg.Read.Timeout}
	s.stop = context.AfterFunc(ctx, func() { _ = conn.Close() })
	err := s.extendDeadline()
	if err == nil {
		s.reader, err = conn.StartRead(q)
	}
	if err != nil {
		s.abort()
		return nil, err
	}
	return s, nil
}

// extendDeadline renews the DataNode connection's read deadline. To save system calls, it does so
// only after half of the timeout has passed.
func (s *blockStream) extendDeadline() error {
	now := time.Now()
	if s.deadline.Sub(now) > s.timeout/2 {
		return nil
	}
	s.deadline = now.Add(s.timeout)
	return s.conn.Net.SetReadDeadline(s.deadline)
}

// nextPacket returns the next verified bytes, valid until the next call, or io.EOF at the end.
func (s *blockStream) nextPacket() ([]byte, error) {
	if err := s.extendDeadline(); err != nil {
		return nil, err
	}
	b, err := s.reader.Next()
	if dfs.Is(err, dfs.Corrupt) {
		// Report the checksum error so the DataNode verifies its replica; wait at most a second.
		if s.conn.Net.SetWriteDeadline(time.Now().Add(time.Second)) == nil {
			_ = s.reader.ReportChecksumError()
		}
	}
	return b, err
}

func (s *blockStream) finishAndCacheConn() {
	if !s.stop() || s.reader.Finish() != nil {
		s.conn.CloseAndReleaseBuffer()
		return
	}
	s.peers.idle.Put(s.addr, s.conn)
}

// abort ends the stream at any point and closes its connection.
func (s *blockStream) abort() {
	s.stop()
	s.conn.CloseAndReleaseBuffer()
}

// drain discards the rest of the stream, so that the connection can be reused.
func (s *blockStream) drain() {
	for {
		if _, err := s.nextPacket(); err == io.EOF {
			s.finishAndCacheConn()
			return
		} else if err != nil {
			s.abort()
			return
		}
	}
}
