package datanode

import (
	"net"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/wire/netlimit"
)

// taskTracker tracks the goroutines and connections that Close must end. Closing the connections
// unblocks the goroutines that use them.
type taskTracker struct {
	wg      sync.WaitGroup
	streams atomic.Int64 // number of open connections

	slots       *netlimit.Slots // connection limit, shared by inbound and outbound connections
	socketSlots *netlimit.Slots // limit of the domain socket; see maxSocketConns
	// pinnedSegments is guarded by the lock of DataNode.shmSlots; see newSegmentPinner.
	pinnedSegments int

	mu    sync.Mutex
	conns map[net.Conn]*trackedConn
	// closed is set before Close waits. No goroutines or connections are accepted afterwards.
	closed bool
}

// trackedConn is the state of an open connection.
type trackedConn struct {
	slot          *netlimit.Slot
	isClientWrite bool        // true while a client writes a block on this connection
	block         dfs.BlockID // the block of the latest operation, or 0
}

// spawn runs fn in a goroutine that Close waits for. Call it only from another such goroutine.
func (t *taskTracker) spawn(fn func()) { t.wg.Go(fn) }

// trySpawn is like spawn, but returns false if Close has begun.
func (t *taskTracker) trySpawn(fn func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.wg.Go(fn)
	}
	return !t.closed
}

// addConn registers a connection so that Close can close it. It returns false if Close has begun.
func (t *taskTracker) addConn(nc net.Conn, slot *netlimit.Slot) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		slot.Release()
		return false
	}

	if t.conns == nil {
		t.conns = map[net.Conn]*trackedConn{}
	}
	t.conns[nc] = &trackedConn{slot: slot}
	t.streams.Add(1)
	return true
}

// replaceConn replaces a registered connection with the secured connection that wraps it.
func (t *taskTracker) replaceConn(nc, secured net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns[secured] = t.conns[nc]
	delete(t.conns, nc)
}

// connectionLimitSlot returns nc's reservation under the limit on open connections, or nil.
func (t *taskTracker) connectionLimitSlot(nc net.Conn) *netlimit.Slot {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tracked := t.conns[nc]; tracked != nil {
		return tracked.slot
	}
	return nil
}

// closeConn closes and unregisters a connection.
func (t *taskTracker) closeConn(nc net.Conn) {
	slot := t.connectionLimitSlot(nc)
	if isDomainSocket(nc) {
		slot.DeferEviction(netlimit.Forever) // Close may block; see maxSocketConns
	}
	_ = nc.Close() // the connection may already be closed
	slot.Release()

	t.mu.Lock()
	delete(t.conns, nc)
	t.mu.Unlock()
	t.streams.Add(-1)
}

// setClientWriting records whether a client is writing a block on nc.
func (t *taskTracker) setClientWriting(nc net.Conn, isWriting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tracked := t.conns[nc]; tracked != nil {
		tracked.isClientWrite = isWriting
	}
}

// setBlock records which block the operation on nc reads or writes.
func (t *taskTracker) setBlock(nc net.Conn, id dfs.BlockID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tracked := t.conns[nc]; tracked != nil {
		tracked.block = id
	}
}

// listBlocksOfConns returns the block of each connection's latest operation.
func (t *taskTracker) listBlocksOfConns() map[net.Conn]dfs.BlockID {
	t.mu.Lock()
	defer t.mu.Unlock()
	blocks := make(map[net.Conn]dfs.BlockID, len(t.conns))
	for nc, tracked := range t.conns {
		blocks[nc] = tracked.block
	}
	return blocks
}

// closeConnsOfBlocks closes the connections whose latest operation was on a matching block.
func (t *taskTracker) closeConnsOfBlocks(match func(dfs.BlockID) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nc, tracked := range t.conns {
		if match(tracked.block) {
			_ = nc.Close() // closing makes the peer try another DataNode
		}
	}
}

// hasWriters reports whether a client is writing a block.
func (t *taskTracker) hasWriters() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, tracked := range t.conns {
		if tracked.isClientWrite {
			return true
		}
	}
	return false
}

// evictWriters closes the connections on which clients are writing blocks.
func (t *taskTracker) evictWriters() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nc, tracked := range t.conns {
		if tracked.isClientWrite {
			_ = nc.Close() // closing makes blocked I/O return an error
		}
	}
}

// closeAllConns closes all connections and rejects new ones.
func (t *taskTracker) closeAllConns() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for nc := range t.conns {
		_ = nc.Close() // closing makes blocked I/O return an error
	}
}
