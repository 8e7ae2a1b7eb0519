package datanode

import (
	"errors"
	"net"
	"time"

	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

// Serve handles the operations on a data transfer connection in the background, like DataXceiver in
// HDFS. It returns false if there are too many connections; the caller must then reject nc. It must
// not be called before Opened is closed.
func (dn *DataNode) Serve(nc net.Conn) bool {
	slots := dn.tasks.slots
	if isDomainSocket(nc) {
		slots = dn.tasks.socketSlots
	}
	slot := slots.Acquire(nc)
	if slot == nil {
		return false
	}
	if !dn.tasks.addConn(nc, slot) {
		_ = nc.Close() // a close error is harmless: the connection was never served
		return true
	}

	started := dn.tasks.trySpawn(func() {
		secured, err := dn.portSecurity.Accept(nc, dn.cfg.Address.XferPort)
		if err != nil {
			dn.tasks.closeConn(nc)
			return
		}
		if secured != nc {
			dn.tasks.replaceConn(nc, secured)
		}
		defer dn.tasks.closeConn(secured)
		dn.serveConn(secured, slot)
	})
	if !started {
		dn.tasks.closeConn(nc)
	}
	return true
}

// readerStallTimeout is how long a reader may stall before it can be disconnected to make room for
// a new connection. The reader can reconnect and resume at the same offset.
const readerStallTimeout = 30 * time.Second

// isReplicationRequest reports whether q comes from a DataNode that is re-replicating or
// reconstructing a block. Some connections are reserved for these, so that clients can't starve
// them.
func isReplicationRequest(q datatransfer.Request) bool {
	switch q := q.(type) {
	case *datatransfer.WriteRequest:
		return q.Client == ""
	case *datatransfer.ReadRequest:
		return q.Client == reconstruct.ReconstructClient
	}
	return false
}

// anyBlock stands for the blocks of a request that may use several local replicas.
const anyBlock = ^dfs.BlockID(0)

// blockOfRequest returns the block whose local replica q reads or writes, anyBlock, or 0.
func blockOfRequest(q datatransfer.Request) dfs.BlockID {
	switch q := q.(type) {
	case *datatransfer.ReadRequest:
		return q.Block.ID
	case *datatransfer.WriteRequest:
		return q.Block.ID
	case *datatransfer.FDsRequest:
		return q.Block.ID
	case *datatransfer.ChecksumRequest:
		return q.Block.ID
	case *datatransfer.ReplaceRequest:
		return q.Block.ID
	case *datatransfer.CopyRequest:
		return q.Block.ID
	case *datatransfer.TransferRequest:
		return q.Block.ID
	case *datatransfer.GroupChecksumRequest, *datatransfer.CustomRequest:
		return anyBlock
	}
	return 0
}

// serveConn handles the operations of one connection until one of them closes it. Readers reuse
// connections. A write closes its connection, and HDFS clients wait for that.
func (dn *DataNode) serveConn(nc net.Conn, slot *netlimit.Slot) {
	conn := datatransfer.NewConn(nc)
	conn.Budget = dn.cfg.Budget
	defer conn.ReleaseBuffer()

	readTimeout := dn.cfg.Timeouts.Read
	for {
		if nc.SetReadDeadline(time.Now().Add(readTimeout)) != nil {
			return
		}
		req, err := conn.ReadOp()
		if err != nil {
			if errors.Is(err, datatransfer.ErrFrame) {
				dn.counters.Malformed.Add(1)
				dn.cfg.Log.Info("malformed operation", "peer", nc.RemoteAddr(), "err", err)
			}
			return
		}

		if !dn.checkBlockToken(conn, req) {
			return
		}

		// Protect the connection from being closed to make room for new ones. A read lifts this
		// protection later if its client stalls.
		if !slot.Admit(isReplicationRequest(req), netlimit.Forever) {
			// Ignore send errors: the connection is about to be closed.
			_ = dn.sendResponse(conn, TooManyStreamsResponse())
			return
		}
		if isShortCircuitOp(req.Op()) {
			slot.DeferEviction(0)
		}
		if req.Op() == datatransfer.OpRequestShm {
			dn.serveRequestShm(conn)
			return
		}

		dn.tasks.setBlock(nc, blockOfRequest(req))
		start := time.Now()
		keepAlive, err := dn.serveOp(conn, req)
		dn.recordOp(conn, req.Op(), start, err)
		if !keepAlive {
			return
		}

		slot.MarkIdle()
		conn.ReleaseBufferIfEmpty()
		readTimeout = dn.cfg.Timeouts.KeepAlive
	}
}

// recordOp passes a finished operation to Config.Observe, and logs its failure.
func (dn *DataNode) recordOp(conn *datatransfer.Conn, op datatransfer.Op, start time.Time, err error) {
	if isDisconnect(err) {
		err = nil
	}
	dn.cfg.Observe(op, time.Since(start), err)
	if err != nil {
		dn.cfg.Log.Info("stream failed", "op", op.String(), "peer", conn.Net.RemoteAddr(), "err", err)
	}
}

// TooManyStreamsResponse returns the error response sent when the DataNode has too many data
// transfer connections.
func TooManyStreamsResponse() *datatransfer.Response {
	return &datatransfer.Response{
		Status:  datatransfer.StatusError,
		Message: "too many connections: the DataNode has reached dfs.datanode.max.transfer.threads",
	}
}

// serveOp handles one operation. keepAlive reports whether the connection can be reused.
func (dn *DataNode) serveOp(conn *datatransfer.Conn, req datatransfer.Request) (keepAlive bool, err error) {
	// The domain socket has no SASL, so it serves no more than clients need.
	if isDomainSocket(conn.Net) && req.Op() != datatransfer.OpReadBlock && !isShortCircuitOp(req.Op()) {
		return false, dn.sendError(conn, dfs.Errorf(dfs.Unsupported, "%v requires TCP", req.Op()))
	}
	if err := resizeSendBuffer(conn.Net, req.Op()); err != nil {
		return false, err
	}

	switch req := req.(type) {
	case *datatransfer.FDsRequest:
		err := dn.serveRequestFDs(conn, req)
		return err == nil, err
	case *datatransfer.ReleaseRequest:
		err := dn.serveReleaseFDs(conn, req)
		return err == nil, err
	case *datatransfer.ReadRequest:
		return dn.serveReadBlock(conn, req)
	case *datatransfer.WriteRequest:
		if req.SmallBlock {
			return dn.serveSmallBlockWrite(conn, req)
		}
		return false, dn.serveWriteBlock(conn, req)
	case *datatransfer.CustomRequest:
		return dn.serveChainedParityRequest(conn, req)
	case *datatransfer.ChecksumRequest:
		return dn.serveBlockChecksum(conn, req)
	case *datatransfer.GroupChecksumRequest:
		return dn.serveBlockGroupChecksum(conn, req)
	case *datatransfer.ReplaceRequest:
		return false, dn.serveReplaceBlock(conn, req)
	case *datatransfer.CopyRequest:
		return false, dn.serveCopyBlock(conn, req)
	case *datatransfer.TransferRequest:
		return dn.serveTransferBlock(conn, req)
	}
	return false, dn.sendResponse(conn, &datatransfer.Response{
		Status:  datatransfer.StatusUnsupported,
		Message: req.Op().String() + " is not supported",
	})
}
