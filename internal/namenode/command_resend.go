package namenode

import (
	"sync"

	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// heartbeatResponseCache keeps the commands last sent to each DataNode until it acknowledges them.
// Otherwise a lost command would be repeated only after its deadline, minutes later.
//
//	heartbeat 7, acks 6  ->  delete A      the connection breaks
//	heartbeat 8, acks 6  ->  delete A      nothing new until that is acknowledged
//	heartbeat 9, acks 8  ->  delete B
type heartbeatResponseCache struct {
	mu     sync.Mutex
	byNode map[string]*heartbeatResponse // cached responses, keyed by DataNode UUID
}

// heartbeatResponse is the last heartbeat response sent to a DataNode. Its mutex is held while the
// next response is built.
type heartbeatResponse struct {
	mu sync.Mutex
	// epoch identifies the period in which this NameNode was active when it sent the commands.
	// Commands from an earlier period are not resent.
	epoch    uint64
	number   uint64 // sequence number of the heartbeat
	commands []protocol.Command
}

// LockLastResponse locks and returns the last heartbeat response sent to a DataNode. It returns nil
// if the DataNode's heartbeats have no sequence numbers.
func (c *heartbeatResponseCache) LockLastResponse(req *control.HeartbeatRequest) *heartbeatResponse {
	if req.Number == 0 {
		return nil
	}

	c.mu.Lock()
	last := c.byNode[req.UUID]
	if last == nil {
		if c.byNode == nil {
			c.byNode = map[string]*heartbeatResponse{}
		}
		last = &heartbeatResponse{}
		c.byNode[req.UUID] = last
	}
	c.mu.Unlock()

	last.mu.Lock()
	return last
}

// forgetDataNode drops the cached commands of a registering DataNode, whose full block reports will
// show what remains to be done.
func (c *heartbeatResponseCache) forgetDataNode(uuid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byNode, uuid)
}

// unacknowledgedCommands returns the commands to resend to a DataNode. The late result is true if a
// newer heartbeat has already been answered, so the DataNode will not read this response.
func (r *heartbeatResponse) unacknowledgedCommands(
	req *control.HeartbeatRequest, epoch uint64,
) (commands []protocol.Command, late bool) {
	switch {
	case r == nil || r.epoch != epoch:
		return nil, false
	case req.Number < r.number:
		return nil, true
	case req.Number == r.number || req.LastAcked < r.number:
		return r.commands, false
	}
	return nil, false
}

// RecordCommandsAndUnlock remembers the commands of a heartbeat response and releases the lock.
func (r *heartbeatResponse) RecordCommandsAndUnlock(
	req *control.HeartbeatRequest, epoch uint64, commands []protocol.Command,
) {
	if r == nil {
		return
	}
	if req.Number >= r.number || epoch != r.epoch {
		r.epoch = epoch
		r.number = req.Number
		r.commands = commands
	}
	r.mu.Unlock()
}
