package namenode

import (
	"sync"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// heartbeatResponseCache keeps the commands last sent to each DataNode until it acknowledges them.
// Transfers and recoveries are rescheduled after a timeout anyway, but a lost invalidate command
// would be noticed only at the next full block report, hours later.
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
	commands []dfs.Command
}

// LockLastResponse locks and returns the last heartbeat response sent to a DataNode. It returns nil
// if the DataNode's heartbeats have no sequence numbers.
func (a *heartbeatResponseCache) LockLastResponse(req *control.HeartbeatRequest) *heartbeatResponse {
	if req.Number == 0 {
		return nil
	}
	a.mu.Lock()
	last := a.byNode[req.UUID]
	if last == nil {
		if a.byNode == nil {
			a.byNode = map[string]*heartbeatResponse{}
		}
		last = &heartbeatResponse{}
		a.byNode[req.UUID] = last
	}
	a.mu.Unlock()
	last.mu.Lock()
	return last
}

// forgetDataNode discards the state of a DataNode that is registering and will send full block
// reports.
func (a *heartbeatResponseCache) forgetDataNode(uuid string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.byNode, uuid)
}

// unacknowledgedCommands returns the commands that the DataNode has not acknowledged. late reports
// that a newer heartbeat has already been answered, so the DataNode will not read the response to
// this one.
func (l *heartbeatResponse) unacknowledgedCommands(req *control.HeartbeatRequest, epoch uint64) (commands []dfs.Command, late bool) {
	switch {
	case l == nil || l.epoch != epoch:
		return nil, false
	case req.Number < l.number:
		return nil, true
	case req.Number == l.number || req.LastAcked < l.number:
		return l.commands, false
	}
	return nil, false
}

// RecordCommandsAndUnlock remembers the commands of a heartbeat response and releases the lock.
func (l *heartbeatResponse) RecordCommandsAndUnlock(req *control.HeartbeatRequest, epoch uint64, commands []dfs.Command) {
	if l == nil {
		return
	}
	if req.Number >= l.number || epoch != l.epoch {
		l.epoch = epoch
		l.number = req.Number
		l.commands = commands
	}
	l.mu.Unlock()
}
