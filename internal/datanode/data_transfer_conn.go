package datanode

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// checkBlockPoolID rejects blocks of another block pool. Clusters use the same block IDs, so a
// client with a wrong address would otherwise read another file's data.
func (dn *DataNode) checkBlockPoolID(b datatransfer.BlockRef) error {
	if b.PoolID != dn.state.cluster.PoolID {
		return dfs.Errorf(dfs.IllegalArgument, "unknown block pool %s: this DataNode serves %s",
			b.PoolID, dn.state.cluster.PoolID)
	}
	return nil
}

// sendResponse sends resp on c, and fails if that takes longer than the configured write timeout.
func (dn *DataNode) sendResponse(c *datatransfer.Conn, resp *datatransfer.Response) error {
	if err := c.Net.SetWriteDeadline(time.Now().Add(dn.cfg.Timeouts.Write)); err != nil {
		return err
	}
	return c.SendResponse(resp)
}

func (dn *DataNode) sendError(c *datatransfer.Conn, err error) error {
	return dn.sendResponse(c, &datatransfer.Response{Status: errorToStatus(err), Message: errorMessage(err)})
}

func errorMessage(err error) string {
	var e *dfs.Error
	if errors.As(err, &e) {
		return e.Message()
	}
	return err.Error()
}

func errorToStatus(err error) datatransfer.Status {
	switch dfs.ErrorKind(err) {
	case dfs.Corrupt:
		return datatransfer.StatusErrorChecksum
	case dfs.AlreadyExists:
		return datatransfer.StatusErrorExists
	case dfs.Unsupported:
		return datatransfer.StatusUnsupported
	}
	return datatransfer.StatusError
}

// isDisconnect reports whether err only means that the peer closed the connection. Readers do that
// when they have enough data, so it is neither logged nor counted as a failure.
func isDisconnect(err error) bool {
	if _, isOwn := errors.AsType[*dfs.Error](err); isOwn {
		return false // a disk error wraps a syscall.Errno, which is a net.Error too
	}
	var ne net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) || errors.As(err, &ne)
}

// repairDialTimeout limits the time to connect for a copy or a reconstruction. It is short, because
// the NameNode chooses other DataNodes only once the attempt has failed.
const repairDialTimeout = 10 * time.Second

// dialForRepair is like dial, with the timeout of a repair.
func (dn *DataNode) dialForRepair(ctx context.Context, addr string) (net.Conn, error) {
	return dn.dial(ctx, addr, min(repairDialTimeout, dn.cfg.Timeouts.Dial))
}

// dial opens a connection to another DataNode, secures it, and registers it so that Close can
// interrupt it. Close it with tasks.closeConn.
func (dn *DataNode) dial(ctx context.Context, addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	endExchange := dn.watchExchange(addr)
	nc, err := dn.cfg.Dial(ctx, addr)
	if err == nil {
		nc, err = dn.portSecurity.clientSASLHandshake(ctx, nc, addr)
	}
	endExchange(err)
	if err != nil {
		return nil, err
	}

	if !dn.tasks.addConn(nc, dn.tasks.slots.AcquireOutbound(nc)) {
		_ = nc.Close() // a close error is harmless: the connection was never used
		return nil, dfs.Errorf(dfs.Canceled, "DataNode is closing")
	}
	return nc, nil
}
