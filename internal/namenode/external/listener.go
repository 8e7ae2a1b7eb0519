// Package external lets clients that can reach only one port of a NameNode use the whole cluster.
//
// The NameNode tells such clients that every DataNode is at the port's public address. The first byte
// of a connection shows its protocol:
//
//	                     .-- 'h' ---> RPC: the NameNode, with public block locations (locations.go)
//	client ---> Listener +-- 0x00 --> data transfer: relayed to a DataNode (relay*.go)
//	                     `-- A to Z > HTTP: the NameNode's web server, which proxies WebHDFS data
//
// A data transfer request does not name its DataNode, because the client believes that it is
// connected to it. The relay finds the DataNode again:
//
//   - A write has the storage ID of the pipeline's first DataNode, and the storage IDs that external
//     writers get begin with the DataNode's UUID.
//   - Any replica can serve a read or a checksum, so the relay chooses one. Since the client cannot
//     choose another, the relay also bypasses those that are down, silent or corrupt.
//
// Neither needs the state of an earlier connection, so a standby NameNode can relay as well.
package external

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/netlimit"
)

// Cluster is what the relay needs of a NameNode, whether it is active or not. Its methods must be
// safe for concurrent use.
type Cluster interface {
	// LocateBlock returns the DataNodes that can serve a block or an internal block, best first.
	LocateBlock(id dfs.BlockID) []dfs.DataNodeID
	// LookupDataNode returns the registered DataNode with the given UUID.
	LookupDataNode(uuid string) (id dfs.DataNodeID, ok bool)
	ReportBadBlocks(ctx context.Context, c *protocol.Caller, blocks []protocol.BadBlock) error
}

// Config configures a Listener.
type Config struct {
	Cluster Cluster
	// Superuser is the user as whom the relay itself calls the NameNode and the DataNodes.
	Superuser string
	// Public is the address under which clients reach the listener.
	Public Address
	// Peers, if not nil, returns the public addresses of the other NameNodes of an HA cluster.
	Peers func() []Address
	// MaxConns limits the data transfer connections, including those that have sent nothing yet.
	// Each takes up to FDsPerConn file descriptors.
	MaxConns int
	// Dial connects to a DataNode; nil means TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	Log  *slog.Logger
}

// FDsPerConn counts a client's socket, those to DataNodes, and the pipe that splice(2) needs.
const FDsPerConn = 1 + maxIdleConns + 1 + 2

// firstByteTimeout is how long a new connection may stay silent.
const firstByteTimeout = 30 * time.Second

// Listener serves an external port. It is safe for concurrent use.
type Listener struct {
	cfg       Config
	port      net.Listener
	public    atomic.Pointer[Address]
	rpc, http *connQueue
	slots     *netlimit.Slots
	reads     readHistory
	// verifiers is a semaphore for the reads whose checksums the relay verifies.
	verifiers chan struct{}

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	conns  sync.WaitGroup
}

// NewListener returns a Listener that owns port. The caller must serve RPC and HTTP, and call Serve.
func NewListener(port net.Listener, cfg Config) *Listener {
	if cfg.Dial == nil {
		cfg.Dial = hadooprpc.DialTCP
	}

	l := &Listener{
		cfg:       cfg,
		port:      port,
		slots:     netlimit.NewSlots(cfg.MaxConns),
		verifiers: make(chan struct{}, maxVerifiers),
	}
	l.slots.Refuser = &netlimit.Refuser{
		OnReject: netlimit.LogRejections(cfg.Log, "the external port", cfg.MaxConns),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.rpc = newConnQueue(l.ctx, port.Addr())
	l.http = newConnQueue(l.ctx, port.Addr())
	l.public.Store(&cfg.Public)
	return l
}

// PublicAddress returns the address that clients are given for every DataNode.
func (l *Listener) PublicAddress() Address { return *l.public.Load() }

// SetPublicAddress changes the address for later responses.
func (l *Listener) SetPublicAddress(a Address) { l.public.Store(&a) }

// RPC returns the connections that speak Hadoop RPC. Their server should have the protocols of
// WrapNameNode and HandleDataNodeProtocol, and none for DataNodes.
func (l *Listener) RPC() net.Listener { return l.rpc }

// HTTP returns the connections that speak HTTP. If it is closed, they are rejected.
func (l *Listener) HTTP() net.Listener { return l.http }

// LocalAddr is the type of the local address of the connections from RPC and HTTP. A server that has
// other listeners too recognizes external clients by it.
type LocalAddr struct{ net.Addr }

// Serve accepts connections until the port fails, or until Close is called, when it returns nil. By
// then all transfers have ended.
func (l *Listener) Serve() error {
	defer l.conns.Wait()
	defer l.Close()

	delays := backoff.New(time.Millisecond, time.Second)
	for {
		nc, err := l.port.Accept()
		switch {
		case err == nil:
			delays.Reset()
			l.startConn(nc)
		case l.ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("external port: %w", err)
		default: // such as a lack of file descriptors
			_ = backoff.Sleep(l.ctx, delays.NextBackOff()) // if ctx has ended, so does the loop
		}
	}
}

// Close closes the port and aborts the transfers. RPC and HTTP connections belong to their servers.
func (l *Listener) Close() {
	l.cancel()
	_ = l.port.Close() // it may have been closed before
}

// closerFunc is a function that implements io.Closer.
type closerFunc func()

func (f closerFunc) Close() error {
	f()
	return nil
}

// startConn serves a connection in the background, if the limit allows it.
func (l *Listener) startConn(nc net.Conn) {
	ctx, cancel := context.WithCancel(l.ctx)
	slot := l.slots.Acquire(closerFunc(cancel))
	if slot == nil {
		cancel()
		l.slots.Refuser.Refuse(nc)
		return
	}

	l.conns.Go(func() {
		defer slot.Release()
		defer cancel()
		l.routeConn(ctx, nc, slot)
	})
}

// routeConn passes a connection to the server of its protocol. A connection that neither the RPC
// server nor the HTTP server takes is closed when ctx ends.
func (l *Listener) routeConn(ctx context.Context, nc net.Conn, slot *netlimit.Slot) {
	keepOpen := context.AfterFunc(ctx, func() { _ = nc.Close() }) // the other side notices

	head := make([]byte, 1)
	timer := time.AfterFunc(firstByteTimeout, func() { _ = nc.Close() })
	_, err := io.ReadFull(nc, head)
	if !timer.Stop() || err != nil {
		return
	}

	conn := &peekedConn{nc, head}
	var server *connQueue
	switch first := head[0]; {
	case first == 0: // the high byte of datatransfer.Version
		newRelay(ctx, l, conn, slot).serve()
		return
	case first == 'h': // "hrpc"
		server = l.rpc
	case first >= 'A' && first <= 'Z': // an HTTP method
		server = l.http
	default: // TLS, SASL, or no protocol of HDFS
		return
	}

	if keepOpen() {
		server.offer(ctx, conn)
	}
}

// peekedConn is a connection whose first bytes have been read, and are returned again.
type peekedConn struct {
	net.Conn
	head []byte
}

func (c *peekedConn) Read(p []byte) (int, error) {
	if len(c.head) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.head)
	c.head = c.head[n:]
	return n, nil
}

func (c *peekedConn) LocalAddr() net.Addr { return LocalAddr{c.Conn.LocalAddr()} }

// CloseWrite lets a server end its last response without the risk of a TCP reset.
func (c *peekedConn) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(nc net.Conn) error {
	if half, ok := nc.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nc.Close()
}

// connQueue is a net.Listener for connections that another listener has accepted.
type connQueue struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

func newConnQueue(ctx context.Context, addr net.Addr) *connQueue {
	q := &connQueue{addr: addr, conns: make(chan net.Conn)}
	q.ctx, q.cancel = context.WithCancel(ctx)
	return q
}

// offer passes nc to Accept, or closes it if ctx ends or the queue is closed first.
func (q *connQueue) offer(ctx context.Context, nc net.Conn) {
	select {
	case q.conns <- nc:
		return
	case <-ctx.Done():
	case <-q.ctx.Done():
	}
	_ = nc.Close() // nothing was sent
}

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case nc := <-q.conns:
		return nc, nil
	case <-q.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (q *connQueue) Close() error {
	q.cancel()
	return nil
}

func (q *connQueue) Addr() net.Addr { return q.addr }
