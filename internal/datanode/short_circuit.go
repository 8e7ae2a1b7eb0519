package datanode

import (
	"errors"
	"fmt"
	"net"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
	"redoubt/internal/wire/shortcircuit"
)

// This file serves short-circuit reads; package shortcircuit describes the protocol. All that a
// client holds in the DataNode belongs to a connection, which counts toward maxSocketConns. So
// local clients can't fill the DataNode's descriptor table. Unless it belongs to a pinned segment,
// a connection can be evicted whenever it waits for the client.

const shortCircuitDisabled = "dfs.client.read.shortcircuit is not enabled on this DataNode"

// Send buffer sizes of a domain socket connection, in bytes.
//
// Descriptors that a client has not received yet count toward a kernel limit for the DataNode's
// user. A small buffer holds only a few. They outlive our end of the connection, so a client with
// enough connections can still reach that limit; that makes nothing fail but passing descriptors.
const (
	descriptorSendBuffer = 2 << 10
	dataSendBuffer       = 128 << 10
)

// resizeSendBuffer prepares a domain socket connection for op. It ignores other connections.
func resizeSendBuffer(nc net.Conn, op datatransfer.Op) error {
	socket, ok := nc.(*net.UnixConn)
	switch {
	case ok && op == datatransfer.OpRequestFDs:
		return socket.SetWriteBuffer(descriptorSendBuffer)
	case ok && op == datatransfer.OpReadBlock:
		return socket.SetWriteBuffer(dataSendBuffer)
	}
	return nil
}

// maxSocketConns returns the domain socket's connection limit, given that of the TCP port.
//
// The limits are separate because a local client can make reading or closing its connection block a
// thread, by sending the descriptor of a socket with SO_LINGER. The TCP port must never wait to
// evict such a connection, and the blocked threads must stay below the Go runtime's limit.
func maxSocketConns(streams int) int { return min(max(streams/4, 2), 2048) }

// newSlotRegistry returns nil if short-circuit reads are disabled.
func newSlotRegistry(cfg ShortCircuitConfig) (*shortcircuit.Registry, error) {
	if !cfg.Read || !cfg.UsesSocket() {
		return nil, nil
	}
	registry, err := shortcircuit.NewRegistry(cfg.SharedMemoryDirs)
	if err != nil {
		return nil, fmt.Errorf("datanode: dfs.datanode.shared.file.descriptor.paths: %w", err)
	}
	return registry, nil
}

// localReaders returns the slot registry, or a nil interface if there is none.
func (dn *DataNode) localReaders() blockstore.LocalReaders {
	if dn.shmSlots == nil {
		return nil
	}
	return dn.shmSlots
}

func isDomainSocket(nc net.Conn) bool {
	_, ok := nc.(*net.UnixConn)
	return ok
}

// serveRequestFDs handles REQUEST_SHORT_CIRCUIT_FDS.
func (dn *DataNode) serveRequestFDs(conn *datatransfer.Conn, req *datatransfer.FDsRequest) error {
	if !isDomainSocket(conn.Net) {
		const message = "You cannot pass file descriptors over anything but a UNIX domain socket."
		return dn.sendError(conn, dfs.Errorf(dfs.IllegalArgument, message))
	}
	if dn.shmSlots == nil {
		return dn.sendError(conn, dfs.Errorf(dfs.Unsupported, shortCircuitDisabled))
	}

	if req.Slot != nil {
		if err := dn.shmSlots.Register(*req.Slot, req.Block.ID); err != nil {
			return dn.sendError(conn, err)
		}
	}

	// Eviction would not free the descriptors of a request that is waiting for a disk.
	connSlot := dn.tasks.connectionLimitSlot(conn.Net)
	connSlot.DeferEviction(netlimit.Forever)
	files, err := dn.openSharedFiles(req)
	connSlot.DeferEviction(0)
	if err != nil {
		dn.shmSlots.Abandon(req.Slot)
		dn.counters.ShortCircuitRefusals.Add(1)
		// After any other error response, Hadoop's client would use TCP for all blocks for ten
		// minutes. Even a missing replica is normal here, in a degraded read.
		return dn.sendResponse(conn, &datatransfer.Response{
			Status:        datatransfer.StatusUnsupported,
			Message:       errorMessage(err),
			ReplicaFormat: datatransfer.ReplicaFormat,
		})
	}
	defer files.Close()

	dn.parity.RecordClientActivity(time.Now())
	dn.counters.ShortCircuitOpens.Add(1)
	err = dn.sendSharedFiles(conn, files, req.Receipt)
	if err != nil {
		dn.shmSlots.Abandon(req.Slot)
	}
	return err
}

func (dn *DataNode) openSharedFiles(req *datatransfer.FDsRequest) (*blockstore.SharedFiles, error) {
	if req.MaxFormat < datatransfer.ReplicaFormat {
		return nil, fmt.Errorf("Your client is too old to read this block!  Its format version "+
			"is %d, but the highest format version you can read is %d",
			datatransfer.ReplicaFormat, req.MaxFormat)
	}
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return nil, err
	}

	files, err := dn.state.store.OpenSharedFiles(req.Block.Block)
	if dfs.Is(err, dfs.ReplicaNotFound) {
		return nil, fmt.Errorf("No data exists for block %s:%v", req.Block.PoolID, req.Block.Block)
	}
	return files, err
}

// sendSharedFiles sends the response and the descriptors, and waits for the receipt if one is due.
func (dn *DataNode) sendSharedFiles(
	conn *datatransfer.Conn, files *blockstore.SharedFiles, wantReceipt bool,
) error {
	err := dn.sendResponse(conn, &datatransfer.Response{ReplicaFormat: datatransfer.ReplicaFormat})
	if err != nil {
		return err
	}

	socket := conn.Net.(*net.UnixConn)
	if !wantReceipt {
		return shortcircuit.SendFiles(socket, 0, files.Data, files.Meta)
	}

	if err := shortcircuit.SendFiles(socket, 1, files.Data, files.Meta); err != nil {
		return err
	}
	if err := socket.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return err
	}
	_, err = conn.ReadByte()
	return err
}

// serveReleaseFDs handles RELEASE_SHORT_CIRCUIT_FDS.
func (dn *DataNode) serveReleaseFDs(conn *datatransfer.Conn, req *datatransfer.ReleaseRequest) error {
	if dn.shmSlots == nil {
		return dn.sendShmError(conn, datatransfer.StatusUnsupported, shortCircuitDisabled)
	}
	if err := dn.shmSlots.Release(req.Slot); err != nil {
		return dn.sendShmError(conn, datatransfer.StatusErrorInvalid, err.Error())
	}
	return dn.sendShmResponse(conn, &datatransfer.ShmResponse{})
}

// serveRequestShm handles REQUEST_SHORT_CIRCUIT_SHM. It returns when the connection has closed.
func (dn *DataNode) serveRequestShm(conn *datatransfer.Conn) {
	start := time.Now()
	segment, err := dn.sendNewSegment(conn)
	dn.recordOp(conn, datatransfer.OpRequestShm, start, err)
	if segment == nil {
		return
	}
	defer dn.shmSlots.RemoveSegment(segment)

	if err != nil || conn.Net.SetReadDeadline(time.Time{}) != nil {
		return
	}

	// The connection carries no data, so block placement must not count it as load.
	dn.tasks.streams.Add(-1)
	defer dn.tasks.streams.Add(1)
	_, _ = conn.ReadByte() // any outcome ends the segment
}

// sendNewSegment returns the segment that it has created, if any, even if sending fails.
func (dn *DataNode) sendNewSegment(conn *datatransfer.Conn) (*shortcircuit.Segment, error) {
	socket, ok := conn.Net.(*net.UnixConn)
	if !ok {
		return nil, dn.sendShmError(conn, datatransfer.StatusErrorInvalid, fmt.Sprintf(
			"Bad request from %v: must request a shared memory segment over a UNIX domain socket.",
			conn.Net.RemoteAddr()))
	}
	if dn.shmSlots == nil {
		return nil, dn.sendShmError(conn, datatransfer.StatusUnsupported, shortCircuitDisabled)
	}

	segment, file, err := dn.shmSlots.CreateSegment(socket, dn.newSegmentPinner(socket))
	if err != nil {
		err = dfs.Errorf(dfs.Other, "cannot create a shared memory segment: %v", err)
		return nil, errors.Join(err, dn.sendShmError(conn, datatransfer.StatusError, err.Error()))
	}
	defer file.Close()

	raw, err := file.SyscallConn()
	if err != nil {
		return segment, err
	}
	if err := dn.sendShmResponse(conn, &datatransfer.ShmResponse{ID: &segment.ID}); err != nil {
		return segment, err
	}
	return segment, shortcircuit.SendFiles(socket, 0, raw)
}

// newSegmentPinner returns the callback that protects a segment's connection from eviction while
// the segment has registered slots. The connection itself always looks idle. Only half of the
// connections can be pinned, so that there is room for the requests that release slots.
func (dn *DataNode) newSegmentPinner(nc net.Conn) func(slots int) {
	tasks := &dn.tasks
	connSlot := tasks.connectionLimitSlot(nc)
	isPinned := false
	return func(slots int) {
		if isPinned {
			tasks.pinnedSegments--
		}
		isPinned = slots > 0 && tasks.pinnedSegments < tasks.socketSlots.Max()/2
		if isPinned {
			tasks.pinnedSegments++
			connSlot.DeferEviction(netlimit.Forever)
		} else {
			connSlot.DeferEviction(0)
		}
	}
}

func (dn *DataNode) sendShmError(conn *datatransfer.Conn, status datatransfer.Status, text string) error {
	return dn.sendShmResponse(conn, &datatransfer.ShmResponse{Status: status, Message: text})
}

func (dn *DataNode) sendShmResponse(conn *datatransfer.Conn, resp *datatransfer.ShmResponse) error {
	if err := conn.Net.SetWriteDeadline(time.Now().Add(dn.cfg.Timeouts.Write)); err != nil {
		return err
	}
	return conn.SendShmResponse(resp)
}

func isShortCircuitOp(op datatransfer.Op) bool {
	return op == datatransfer.OpRequestFDs || op == datatransfer.OpReleaseFDs ||
		op == datatransfer.OpRequestShm
}
