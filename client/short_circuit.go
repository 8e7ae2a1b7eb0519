package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/shortcircuit"
)

// localReadSize is the most bytes that a short-circuit read verifies at a time. They fit in the
// processor's cache.
const localReadSize = 128 << 10

var localReadBuffers = sync.Pool{New: func() any { return new([]byte) }}

// ShortCircuitBytes returns how many bytes have been read directly from the files of a local
// DataNode, including read-ahead. It is safe for concurrent use.
func (f *File) ShortCircuitBytes() int64 { return f.shortCircuitBytes.Load() }

// openReplicaStream starts reading a range of a replica, with a short-circuit read if possible.
func (f *File) openReplicaStream(
	ctx context.Context, loc dfs.ReplicaLoc, req *datatransfer.ReadRequest,
) (replicaStream, error) {
	src := readSource{ReplicaLoc: loc, isRetried: !f.needsAllReplicas}
	if f.c.cfg.ShortCircuit.Read && !f.isHedged {
		if replica := f.c.acquireLocalReplica(ctx, &loc.Node.DataNodeID, req.Block); replica != nil {
			stream := &localStream{f: f, ctx: ctx, src: src, rest: *req, replica: replica}
			stream.buf = localReadBuffers.Get().(*[]byte)
			return stream, nil
		}
	}

	stream, err := f.c.openBlockReadStream(ctx, src, req)
	if err != nil {
		return nil, err
	}
	return stream, nil
}

// localStream is a short-circuit read, like BlockReaderLocal in HDFS. After any error, it reads the
// rest from the same DataNode, which alone can distinguish corruption from a concurrent change.
type localStream struct {
	f        *File
	ctx      context.Context
	src      readSource
	rest     datatransfer.ReadRequest // the range that has not been returned yet
	replica  *cachedReplica
	buf      *[]byte
	fallback *blockStream // nil until an error occurs
}

func (s *localStream) nextPacket() ([]byte, error) {
	switch {
	case s.fallback != nil:
		return s.fallback.nextPacket()
	case s.rest.Length <= 0:
		return nil, io.EOF
	case s.ctx.Err() != nil:
		return nil, s.ctx.Err()
	}

	n := min(s.rest.Length, localReadSize)
	data, err := s.replica.ReadRange(s.buf, s.rest.Offset, n)
	if err != nil {
		s.f.c.localReplicas.evict(s.replica)
		if s.fallback, err = s.f.c.openBlockReadStream(s.ctx, s.src, &s.rest); err != nil {
			return nil, treatEOFAsUnexpected(err)
		}
		return s.fallback.nextPacket()
	}

	s.rest.Offset += n
	s.rest.Length -= n
	s.f.shortCircuitBytes.Add(n)
	return data, nil
}

func (s *localStream) drain() {
	if s.fallback != nil {
		s.fallback.drain()
		s.fallback = nil
	}
	s.abort()
}

func (s *localStream) abort() {
	if s.fallback != nil {
		s.fallback.abort()
	}
	s.f.c.localReplicas.release(s.replica)
	localReadBuffers.Put(s.buf)
}

// acquireLocalReplica returns a replica's files, which the caller must release, or nil.
func (c *Client) acquireLocalReplica(
	ctx context.Context, node *dfs.DataNodeID, block datatransfer.BlockRef,
) *cachedReplica {
	key := replicaKey{node: node.UUID, pool: block.PoolID, block: block.Block}
	cached := c.localReplicas.acquire(key)
	if cached != nil {
		return cached
	}

	request := func(conn *datatransfer.Conn, path string) error {
		bounded, cancel := context.WithTimeout(ctx, c.cfg.Read.Timeout)
		defer cancel()
		stop := context.AfterFunc(bounded, func() { _ = conn.Close() }) // aborts the request
		replica, err := shortcircuit.RequestReplica(conn, block)
		if err == nil {
			cached = c.localReplicas.add(key, replica)
		} else if errors.Is(err, shortcircuit.ErrRefused) {
			err = nil
		}

		if stop() && err == nil {
			c.peers.idle.Put(path, conn)
		} else {
			conn.CloseAndReleaseBuffer()
		}
		return err
	}

	c.tryDomainSocket(ctx, node, datatransfer.OpRequestFDs, request)
	return cached
}

// openDomainSocketStream starts READ_BLOCK on the DataNode's domain socket, or returns nil.
func (c *Client) openDomainSocketStream(
	ctx context.Context, src readSource, req *datatransfer.ReadRequest,
) (stream *blockStream) {
	startRead := func(conn *datatransfer.Conn, path string) (err error) {
		stream, err = c.startBlockReadOnConn(ctx, conn, src, path, req)
		if _, isResponse := errors.AsType[*dfs.Error](err); isResponse {
			return nil // the socket works
		}
		return err
	}
	c.tryDomainSocket(ctx, &src.Node.DataNodeID, req.Op(), startRead)
	return stream
}

// socketUse is an operation on a domain socket. A DataNode may serve one and not the other.
type socketUse struct {
	path string
	op   datatransfer.Op
}

// tryDomainSocket passes a connection to run, which takes ownership of it, if the DataNode is local
// and its socket works. If run fails on a cached connection, it is called again with a new one. If
// it fails on that too, op avoids the socket for ShortCircuitConfig.DisableInterval.
func (c *Client) tryDomainSocket(
	ctx context.Context, node *dfs.DataNodeID, op datatransfer.Op,
	run func(conn *datatransfer.Conn, path string) error,
) {
	cfg := &c.cfg.ShortCircuit
	if cfg.SocketPath == "" || !isLocalIP(net.ParseIP(node.IP)) {
		return
	}

	path := shortcircuit.SocketPath(cfg.SocketPath, node.XferPort)
	failedAt, hasFailed := c.socketFailures.Load(socketUse{path, op})
	if hasFailed && time.Since(failedAt.(time.Time)) < cfg.DisableInterval {
		return
	}

	if conn := c.peers.idle.Get(path); conn != nil {
		_ = conn.Net.SetDeadline(time.Time{}) // if the connection is broken, run fails
		if run(conn, path) == nil {
			return
		}
	}

	dialer := net.Dialer{Timeout: c.cfg.DialTimeout}
	netConn, err := dialer.DialContext(ctx, "unix", path)
	if err == nil {
		err = run(datatransfer.NewConn(netConn), path)
	}
	if err != nil && ctx.Err() == nil {
		c.socketFailures.Store(socketUse{path, op}, time.Now())
	}
}

var interfaceAddrs = sync.OnceValues(net.InterfaceAddrs)

func isLocalIP(ip net.IP) bool {
	if ip.IsLoopback() {
		return true
	}

	addrs, _ := interfaceAddrs() // without the list, reads use TCP
	return slices.ContainsFunc(addrs, func(addr net.Addr) bool {
		network, ok := addr.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
