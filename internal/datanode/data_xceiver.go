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
	c := datatransfer.NewConn(nc)
	c.Budget = dn.cfg.Budget
	defer c.ReleaseBuffer()
	wait := dn.cfg.Timeouts.Read
	for {
		if nc.SetReadDeadline(time.Now().Add(wait)) != nil {
			return
		}
		q, err := c.ReadOp()
		if err != nil {
			if errors.Is(err, datatransfer.ErrFrame) {
				dn.counters.Malformed.Add(1)
				dn.cfg.Log.Info("malformed operation", "peer", nc.RemoteAddr(), "err", err)
			}
			return
		}
		if !dn.checkBlockToken(c, q) {
			return
		}
		// Protect the connection from being closed to make room for new ones. A read lifts this
		// protection later if its client stalls.
		if !slot.Admit(isReplicationRequest(q), netlimit.Forever) {
			_ = dn.sendResponse(c, TooManyStreamsResponse()) // ignore send errors: the connection is about to be closed
			return
		}
		if isShortCircuitOp(q.Op()) {
			slot.DeferEviction(0)
		}
		if q.Op() == datatransfer.OpRequestShm {
			dn.serveRequestShm(c)
			return
		}
		dn.tasks.setBlock(nc, blockOfRequest(q))
		start := time.Now()
		keepAlive, err := dn.serveOp(c, q)
		dn.recordOp(c, q.Op(), start, err)
		if !keepAlive {
			return
		}
		slot.MarkIdle()
		c.ReleaseBufferIfEmpty()
		wait = dn.cfg.Timeouts.KeepAlive
	}
}

// recordOp passes a finished operation to Config.Observe, and logs its failure.
func (dn *DataNode) recordOp(c *datatransfer.Conn, op datatransfer.Op, start time.Time, err error) {
	if isDisconnect(err) {
		err = nil
	}
	dn.cfg.Observe(op, time.Since(start), err)
	if err != nil {
		dn.cfg.Log.Info("stream failed", "op", op.String(), "peer", c.Net.RemoteAddr(), "err", err)
	}
}

// TooManyStreamsResponse returns the error response sent when the DataNode has too many data
// transfer connections.
func TooManyStreamsResponse() *datatransfer.Response {
	return &datatransfer.Response{Status: datatransfer.StatusError, Message: "too many connections: the DataNode has reached dfs.datanode.max.transfer.threads"}
}

// serveOp handles one operation. keepAlive reports whether the connection can be reused.
func (dn *DataNode) serveOp(c *datatransfer.Conn, q datatransfer.Request) (keepAlive bool, err error) {
	// The domain socket has no SASL, so it serves no more than clients need.
	if isDomainSocket(c.Net) && q.Op() != datatransfer.OpReadBlock && !isShortCircuitOp(q.Op()) {
		return false, dn.sendError(c, dfs.Errorf(dfs.Unsupported, "%v requires TCP", q.Op()))
	}
	if err := resizeSendBuffer(c.Net, q.Op()); err != nil {
		return false, err
	}
	switch q := q.(type) {
	case *datatransfer.FDsRequest:
		err := dn.serveRequestFDs(c, q)
		return err == nil, err
	case *datatransfer.ReleaseRequest:
		err := dn.serveReleaseFDs(c, q)
		return err == nil, err
	case *datatransfer.ReadRequest:
		return dn.serveReadBlock(c, q)
	case *datatransfer.WriteRequest:
		if q.SmallBlock {
			return dn.serveSmallBlockWrite(c, q)
		}
		return false, dn.serveWriteBlock(c, q)
	case *datatransfer.CustomRequest:
		return dn.serveChainedParityRequest(c, q)
	case *datatransfer.ChecksumRequest:
		return dn.serveBlockChecksum(c, q)
	case *datatransfer.GroupChecksumRequest:
		return dn.serveBlockGroupChecksum(c, q)
	case *datatransfer.ReplaceRequest:
		return false, dn.serveReplaceBlock(c, q)
	case *datatransfer.CopyRequest:
		return false, dn.serveCopyBlock(c, q)
	case *datatransfer.TransferRequest:
		return dn.serveTransferBlock(c, q)
	}
	return false, dn.sendResponse(c, &datatransfer.Response{Status: datatransfer.StatusUnsupported, Message: q.Op().String() + " is not supported"})
}
