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
	watchdog *watchdog
	timeout  time.Duration
	deadline time.Time // current read deadline
}

// readSource is the replica that a stream reads.
type readSource struct {
	dfs.ReplicaLoc
	isRetried bool // see startReadWatchdog
}

// openBlockReadStream starts reading a block range from a DataNode. It tries cached connections
// first. If they fail, it dials a new one, because they may just have been closed while idle.
func (c *Client) openBlockReadStream(
	ctx context.Context, src readSource, req *datatransfer.ReadRequest,
) (*blockStream, error) {
	node := &src.Node.DataNodeID
	if c.cfg.ShortCircuit.DataTraffic {
		if stream := c.openDomainSocketStream(ctx, src, req); stream != nil {
			return stream, nil
		}
	}

	addr := c.peers.dataTransferAddress(node)
	for conn := c.peers.takeIdleConn(node); conn != nil; conn = c.peers.takeIdleConn(node) {
		stream, err := c.startBlockReadOnConn(ctx, conn, src, addr, req)
		if err == nil {
			return stream, nil
		}

		// Another connection helps only after a plain I/O error, not if the DataNode is silent or
		// has refused the request.
		isIOError := dfs.ErrorKind(err) == dfs.Other && !errors.As(err, new(*dfs.Error))
		if !isIOError || isSilentNodeError(err) {
			return stream, err
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}

	watch := c.startReadWatchdog(ctx, src.isRetried, src.ReplicaLoc)
	conn, err := c.dialDatanode(watch.ctx, node, req.Block.Token)
	watch.stop()
	if err != nil {
		return nil, watch.explain(err)
	}
	return c.startBlockReadOnConn(ctx, conn, src, addr, req)
}

func (c *Client) startBlockReadOnConn(
	ctx context.Context,
	conn *datatransfer.Conn,
	src readSource,
	addr string,
	req *datatransfer.ReadRequest,
) (*blockStream, error) {
	stream := &blockStream{peers: &c.peers, addr: addr, conn: conn, timeout: c.cfg.Read.Timeout}
	stream.watchdog = c.startReadWatchdog(ctx, src.isRetried, src.ReplicaLoc)
	stream.stop = context.AfterFunc(stream.watchdog.ctx, func() { _ = conn.Close() })

	err := stream.extendDeadline()
	if err == nil {
		stream.reader, err = conn.StartRead(req)
	}
	if err != nil {
		stream.abort()
		return nil, stream.watchdog.explain(err)
	}
	stream.watchdog.responses.Add(1)
	return stream, nil
}

// extendDeadline renews the DataNode connection's read deadline. To save system calls, it does so
// at most once per eighth of the timeout.
func (s *blockStream) extendDeadline() error {
	now := time.Now()
	if s.deadline.Sub(now) > s.timeout {
		return nil
	}
	s.deadline = now.Add(s.timeout + s.timeout/8)
	return s.conn.Net.SetReadDeadline(s.deadline)
}

// nextPacket returns the next verified bytes, valid until the next call, or io.EOF at the end.
func (s *blockStream) nextPacket() ([]byte, error) {
	if err := s.extendDeadline(); err != nil {
		return nil, err
	}

	s.watchdog.requests.Add(1)
	data, err := s.reader.Next()
	s.watchdog.responses.Add(1)

	if dfs.Is(err, dfs.Corrupt) {
		// Report the checksum error so the DataNode verifies its replica; wait at most a second.
		if s.conn.Net.SetWriteDeadline(time.Now().Add(time.Second)) == nil {
			_ = s.reader.ReportChecksumError()
		}
	}
	if err != nil && err != io.EOF {
		err = s.watchdog.explain(err)
	}
	return data, err
}

func (s *blockStream) finishAndCacheConn() {
	defer s.watchdog.stop()
	if !s.stop() || s.reader.Finish() != nil {
		s.conn.CloseAndReleaseBuffer()
		return
	}
	s.peers.idle.Put(s.addr, s.conn)
}

// abort ends the stream at any point and closes its connection.
func (s *blockStream) abort() {
	s.stop()
	s.watchdog.stop()
	s.conn.CloseAndReleaseBuffer()
}

// drain discards the rest of the stream, so that the connection can be reused.
func (s *blockStream) drain() {
	for {
		_, err := s.nextPacket()
		if err == io.EOF {
			s.finishAndCacheConn()
			return
		}
		if err != nil {
			s.abort()
			return
		}
	}
}

// CopyReplica writes to w the verified bytes of b's first replica, from offset to b.Length. It does
// not ask the NameNode and does not decrypt, so it can read a replica that belongs to no file, such
// as one that is longer than the length that lease recovery has chosen.
func (a Admin) CopyReplica(ctx context.Context, w io.Writer, b *dfs.LocatedBlock, offset int64) error {
	if len(b.Locs) == 0 {
		return dfs.Errorf(dfs.IllegalArgument, "%s has no location", b.Block)
	}

	req := &datatransfer.ReadRequest{
		Block:  blockRefWithToken(b),
		Client: datatransfer.ExactReplicaClient,
		Offset: offset,
		Length: b.Length - offset,
	}
	stream, err := a.c.openBlockReadStream(ctx, readSource{ReplicaLoc: b.Locs[0]}, req)
	if err != nil {
		return err
	}
	defer stream.abort()

	for {
		data, err := stream.nextPacket()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			_, err = w.Write(data)
		}
		if err != nil {
			return err
		}
	}
}
