package client

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// maxIdleConns limits a client's cached connections. Without it, a busy client of a large cluster
// would exceed the usual limit of 1,024 open files.
const maxIdleConns = 256

// peerCache opens connections to DataNodes and caches idle ones, like PeerCache in HDFS.
type peerCache struct {
	cfg  *Config
	idle datatransfer.ConnPool
}

// dataTransferAddress returns a DataNode's data transfer address.
func (p *peerCache) dataTransferAddress(n *dfs.DataNodeID) string {
	host := n.IP
	if p.cfg.UseHostNames && n.Host != "" {
		host = n.Host
	}
	// Other HDFS clients just append the port, so a NameNode may send an IPv6 address in brackets.
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(n.XferPort)))
}

// dial opens a new connection to a DataNode. If the handshake function is not nil, it is run to
// secure the connection. As in Hadoop's client, the socket timeout limits both.
func (p *peerCache) dial(ctx context.Context, n *dfs.DataNodeID, handshake func(net.Conn) (net.Conn, error)) (*datatransfer.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, max(p.cfg.DialTimeout, p.cfg.Read.Timeout))
	defer cancel()
	nc, err := p.dialUntilDone(ctx, p.dataTransferAddress(n))
	if err != nil {
		return nil, err
	}
	if handshake == nil {
		return datatransfer.NewConn(nc), nil
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // closing the connection aborts the handshake
	secured, err := handshake(nc)
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		_ = nc.Close() // no data was sent, so a close error is harmless
		return nil, err
	}
	return datatransfer.NewConn(secured), nil
}

// dialUntilDone repeats the attempts that run out of time, until ctx is done. A single attempt would
// miss the end of an outage, because TCP doubles the interval between its retransmissions.
func (p *peerCache) dialUntilDone(ctx context.Context, addr string) (net.Conn, error) {
	for {
		began := time.Now()
		attempt, cancel := context.WithTimeout(ctx, p.cfg.DialTimeout)
		nc, err := p.cfg.Dial(attempt, addr)
		cancel()
		if !isTimeout(err) || ctx.Err() != nil || time.Since(began) < p.cfg.DialTimeout/2 {
			return nc, err
		}
	}
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// takeIdleConn returns a cached connection to a DataNode, or nil.
func (p *peerCache) takeIdleConn(n *dfs.DataNodeID) *datatransfer.Conn {
	return p.idle.Get(p.dataTransferAddress(n))
}

// putIdleConn caches a connection that is ready for another operation.
func (p *peerCache) putIdleConn(n *dfs.DataNodeID, c *datatransfer.Conn) {
	p.idle.Put(p.dataTransferAddress(n), c)
}
