package external

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

const (
	// stallTimeout ends an operation that makes no progress. It exceeds the timeouts of clients and
	// DataNodes, which thus decide as they would on a direct connection.
	stallTimeout = 10 * time.Minute
	// evictionDelay is how long a read may stall before a new connection can take its slot.
	evictionDelay = 30 * time.Second
	// idleTimeout is how long a connection may be idle between operations, as on a DataNode.
	idleTimeout = 4 * time.Second
	// lingerTimeout is how long one direction of a connection may outlast the other.
	lingerTimeout = 5 * time.Second
	// maxRequestSize is the limit in bytes of an operation's request. It fits some 200 DataNodes.
	maxRequestSize = 60 << 10
	// maxIdleConns limits the idle connections to DataNodes for one connection of a client.
	maxIdleConns = 3
	// groupChecksumDelay replaces hedgeDelay for a request that may have to reconstruct a block.
	groupChecksumDelay = 20 * time.Second
)

var errTooManyTransfers = dfs.Errorf(dfs.Unavailable,
	"too many connections: the NameNode's external port has reached its limit")

// relay serves one data transfer connection. It decodes each request and response, and copies the
// packets between the sockets, with splice(2) on Linux.
type relay struct {
	*Listener
	ctx    context.Context // ends when the connection is closed or evicted
	slot   *netlimit.Slot
	client *datatransfer.Conn
	input  io.LimitedReader      // the source of client.Reader
	idle   datatransfer.ConnPool // to DataNodes, each after a response that the relay has read in full
}

func newRelay(ctx context.Context, l *Listener, conn *peekedConn, slot *netlimit.Slot) *relay {
	r := &relay{
		Listener: l,
		ctx:      ctx,
		slot:     slot,
		input:    io.LimitedReader{R: conn},
		idle:     datatransfer.ConnPool{Limit: maxIdleConns},
	}
	r.client = &datatransfer.Conn{Net: conn.Conn, Reader: datatransfer.NewReader(&r.input)}
	return r
}

// serve relays operations until one of them ends the connection.
func (r *relay) serve() {
	defer r.drainClient()
	defer r.idle.Close()
	defer r.client.ReleaseBuffer()

	clientHost, _, _ := net.SplitHostPort(r.client.Net.RemoteAddr().String()) // "" is as good a key
	for timeout := firstByteTimeout; ; timeout = idleTimeout {
		r.input.N = maxRequestSize
		if r.client.Net.SetReadDeadline(time.Now().Add(timeout)) != nil {
			return
		}
		req, err := r.client.ReadOp()
		if err != nil || r.client.Net.SetReadDeadline(time.Time{}) != nil {
			return
		}

		if !r.slot.AdmitUser(clientHost, false, evictionDelay) {
			r.slots.Refuser.RecordRejection(r.client.Net.RemoteAddr())
			r.sendError(errTooManyTransfers)
			return
		}
		if !r.relayOp(req) {
			return
		}

		r.slot.MarkIdle()
		r.client.ReleaseBufferIfEmpty()
	}
}

// drainClient reads what the client still sends. Closing a socket with unread data would reset the
// connection, and could destroy the response that says which DataNode has failed.
func (r *relay) drainClient() {
	r.slot.MarkIdle()
	if closeWrite(r.client.Net) == nil && r.client.Net.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, r.client.Net) // the connection is closed next
	}
}

// relayOp relays one operation, and reports whether the connection can take another.
func (r *relay) relayOp(req datatransfer.Request) (keepAlive bool) {
	switch req := req.(type) {
	case *datatransfer.ReadRequest:
		return r.relayRead(req)
	case *datatransfer.WriteRequest:
		r.relayWrite(req)
		return false
	case *datatransfer.TransferRequest:
		return r.relayTransfer(req)
	case *datatransfer.ChecksumRequest:
		return r.relayCall(req, r.cfg.Cluster.LocateBlock(req.Block.ID), hedgeDelay)
	case *datatransfer.GroupChecksumRequest:
		return r.relayGroupChecksum(req)
	}
	r.refuse(req.Op().String())
	return false
}

// refuse responds to a request that only DataNodes and the balancer send.
func (r *relay) refuse(what string) {
	r.sendResponse(&datatransfer.Response{
		Status:  datatransfer.StatusUnsupported,
		Message: what + " is not served on the external port",
	})
}

func (r *relay) relayGroupChecksum(req *datatransfer.GroupChecksumRequest) (keepAlive bool) {
	var nodes []dfs.DataNodeID
	var registered []datatransfer.InternalBlockLocation
	for _, loc := range req.Locations {
		if node, err := r.lookupDataNode(loc.Node.UUID); err == nil {
			loc.Node = node
			nodes = append(nodes, node)
			registered = append(registered, loc)
		}
	}

	req.Locations = registered
	return r.relayCall(req, nodes[:min(len(nodes), req.Policy.TotalUnits())], groupChecksumDelay)
}

// relayCall relays an operation that ends with its response to any of the given DataNodes. If none
// responds, neither does the relay, because colinmarc/hdfs takes any response for a checksum.
func (r *relay) relayCall(
	req datatransfer.Request, nodes []dfs.DataNodeID, delay time.Duration,
) (keepAlive bool) {
	up, err := r.callAny(req, nodes, delay)
	if err != nil {
		if refusal, ok := errors.AsType[*refusalError](err); ok {
			r.sendResponse(refusal.resp)
		}
		return false
	}
	r.idle.Put(up.node.TransferAddr(), up.Conn)
	return r.sendResponse(up.resp)
}

// upstream is a connection to a DataNode that has accepted a request.
type upstream struct {
	*datatransfer.Conn
	node dfs.DataNodeID
	resp *datatransfer.Response
}

// refusalError is a DataNode's error response.
type refusalError struct{ resp *datatransfer.Response }

func (e *refusalError) Error() string { return e.resp.Err().Error() }

// callAny sends req to the DataNodes until one accepts it; see askAny. If none does, callAny prefers
// the error that makes the client fetch a new block token, and then any other *refusalError.
func (r *relay) callAny(
	req datatransfer.Request, nodes []dfs.DataNodeID, delay time.Duration,
) (*upstream, error) {
	ctx, cancel := context.WithTimeout(r.ctx, stallTimeout)
	defer cancel()
	call := func(ctx context.Context, node dfs.DataNodeID) (*upstream, error) {
		return r.callDataNode(ctx, node, req)
	}
	up, errs := askAny(ctx, r.Listener, nodes, delay, call)

	var best *refusalError
	for _, err := range errs {
		refusal, ok := errors.AsType[*refusalError](err)
		if ok && (best == nil || refusal.resp.Status == datatransfer.StatusErrorToken) {
			best = refusal
		}
	}
	if best != nil {
		return nil, best
	}
	return up, errors.Join(errs...)
}

// callDataNode sends req to a DataNode, on an idle connection if there is one that still works.
func (r *relay) callDataNode(
	ctx context.Context, node dfs.DataNodeID, req datatransfer.Request,
) (*upstream, error) {
	conn := r.idle.Get(node.TransferAddr())
	isReused := conn != nil
	if !isReused {
		nc, err := r.cfg.Dial(ctx, node.TransferAddr())
		if err != nil {
			return nil, err
		}
		conn = datatransfer.NewConn(nc)
	}

	keepOpen := context.AfterFunc(ctx, func() { _ = conn.Close() }) // closing aborts the call
	var resp *datatransfer.Response
	err := conn.Net.SetDeadline(time.Time{})
	if err == nil {
		resp, err = conn.Call(req)
	}
	if !keepOpen() {
		err = ctx.Err()
	}
	if err == nil && resp.Status == datatransfer.StatusSuccess {
		return &upstream{conn, node, resp}, nil
	}

	conn.CloseAndReleaseBuffer()
	switch {
	case err == nil:
		return nil, &refusalError{resp}
	case isReused && ctx.Err() == nil: // the DataNode may have closed the idle connection
		return r.callDataNode(ctx, node, req)
	}
	return nil, fmt.Errorf("DataNode %s: %w", node.TransferAddr(), err)
}

// sendResponse sends a response to the client, and reports whether it could.
func (r *relay) sendResponse(resp *datatransfer.Response) bool {
	if r.client.Net.SetWriteDeadline(time.Now().Add(stallTimeout)) != nil {
		return false
	}
	return r.client.SendResponse(resp) == nil
}

// sendError sends the response of a *refusalError, or else one with the error's text.
func (r *relay) sendError(err error) {
	if refusal, ok := errors.AsType[*refusalError](err); ok {
		r.sendResponse(refusal.resp)
		return
	}
	r.sendResponse(&datatransfer.Response{Status: datatransfer.StatusError, Message: err.Error()})
}
