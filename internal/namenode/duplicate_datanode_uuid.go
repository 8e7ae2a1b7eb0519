package namenode

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/wire/control"
)

// datanodeProcessTracker tracks which process currently owns each DataNode UUID. Two processes can
// share a UUID if a volume was copied. Their block reports would alternate, and each report would
// make the NameNode forget the other process's replicas. It also keeps each process's reports in
// order, and watches its connection.
type datanodeProcessTracker struct {
	log *slog.Logger
	// takeoverTimeout is the time without heartbeats after which another process may use a
	// DataNode's UUID.
	takeoverTimeout time.Duration
	// recordConnection is called, with mu held, when the connection of a current process changes.
	recordConnection func(uuid string, state planner.Connection)

	mu         sync.Mutex
	current    map[string]*datanodeProcess
	duplicates map[string]duplicateProcess
}

func newDataNodeProcessTracker(
	heartbeat time.Duration, log *slog.Logger, recordConnection func(string, planner.Connection),
) *datanodeProcessTracker {
	return &datanodeProcessTracker{
		log:              log,
		takeoverTimeout:  2*heartbeat + time.Second,
		recordConnection: recordConnection,
		current:          map[string]*datanodeProcess{},
		duplicates:       map[string]duplicateProcess{},
	}
}

type datanodeProcess struct {
	id            uint64
	addr          string
	lastHeartbeat time.Time
	disconnected  <-chan struct{} // closed when the process's connection closes

	reportMu sync.Mutex // held while a report is applied
	admitted blockreport.Order
}

// duplicateProcess is a DataNode process that was rejected because its UUID was already in use.
type duplicateProcess struct {
	addr, currentAddr         string
	transferAddr              string // the refused process's
	firstRefused, lastRefused time.Time
}

// duplicateWarningTTL is how long the NameNode warns about a duplicate DataNode UUID.
const duplicateWarningTTL = 10 * time.Minute

// rejectDuplicateUUID rejects a second process with a DataNode's UUID while the first is alive. A
// restarted DataNode is accepted if it has the same address, if its old connection is closed, or if
// the old process has missed two heartbeats. It also rejects a registration that arrives late.
func (p *datanodeProcessTracker) rejectDuplicateUUID(ctx context.Context, req *control.RegisterRequest, now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	uuid, addr := req.Node.UUID, req.Node.AddrAndUUID()
	old := p.current[uuid]
	isSameProcess := old != nil && old.id == req.Process
	isRival := old != nil && !isSameProcess && req.Process != 0 && old.addr != addr
	isDuplicate := isRival && !old.isDisconnected() && now.Sub(old.lastHeartbeat) <= p.takeoverTimeout

	if !isDuplicate {
		if !isSameProcess {
			p.current[uuid] = &datanodeProcess{id: req.Process}
		}
		maps.DeleteFunc(p.duplicates, func(other string, r duplicateProcess) bool {
			return other != uuid && r.transferAddr == req.Node.TransferAddr() // it has a UUID of its own now
		})

		s := p.current[uuid]
		s.addr, s.lastHeartbeat = addr, now
		p.watchConnectionLocked(ctx, uuid, s)

		s.reportMu.Lock()
		defer s.reportMu.Unlock()
		return s.admitted.AdmitRegistration(blockreport.Order{Process: req.Process, Number: req.Number})
	}

	r, known := p.duplicates[uuid]
	if !known || r.addr != addr {
		r = duplicateProcess{addr: addr, currentAddr: old.addr, transferAddr: req.Node.TransferAddr(), firstRefused: now}
		p.log.Error("two DataNode processes have the same UUID; refusing the second one", "first", old.addr, "second", addr)
	}
	r.lastRefused = now
	p.duplicates[uuid] = r

	kind := dfs.Fenced // retriable, since the process that holds the UUID might have just died
	if old.lastHeartbeat.After(r.firstRefused) {
		kind = dfs.DisallowedDataNode
	}
	return dfs.Errorf(
		kind,
		"DataNode %s is alive at %s: two processes have the same UUID; either may run on a copy of the "+
			"other's directories. Give the copy new, empty ones, but keep the old ones until fs fsck / "+
			"is clean: they may hold the only replicas of some files",
		uuid,
		old.addr,
	)
}

func (p *datanodeProcess) isDisconnected() bool {
	select {
	case <-p.disconnected:
		return true
	default:
		return false
	}
}

// recordHeartbeat notes a heartbeat, or returns false if another process has taken over the UUID.
func (p *datanodeProcessTracker) recordHeartbeat(ctx context.Context, req *control.HeartbeatRequest, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.current[req.UUID]
	if s == nil {
		return true
	}
	if req.Process != 0 && s.id != req.Process {
		return false
	}
	s.lastHeartbeat = now
	if !req.Lifeline { // Hadoop's lifelines have a connection of their own, which closes when idle
		p.watchConnectionLocked(ctx, req.UUID, s)
	}
	return true
}

// watchConnectionLocked makes the connection of a call that of the process s. The call's ctx ends
// when the connection closes.
func (p *datanodeProcessTracker) watchConnectionLocked(ctx context.Context, uuid string, s *datanodeProcess) {
	if s.disconnected == ctx.Done() {
		return
	}
	s.disconnected = ctx.Done()
	p.recordConnection(uuid, planner.Connected)
	context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.current[uuid].isDisconnected() {
			p.recordConnection(uuid, planner.Disconnected)
		}
	})
}

// recordShutdown notes that a process is stopping, unless another has taken over its UUID.
func (p *datanodeProcessTracker) recordShutdown(req *control.ShutdownReport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.current[req.UUID]; s != nil && s.id == req.Process {
		p.log.Info("DataNode is shutting down", "datanode", s.addr)
		p.recordConnection(req.UUID, planner.ShutDown)
	}
}

func (p *datanodeProcessTracker) lookupProcess(uuid string) *datanodeProcess {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current[uuid]
}

// applyReportInOrder calls apply, unless the report is from a former process of the DataNode, or a
// later report or registration has arrived.
func (p *datanodeProcessTracker) applyReportInOrder(uuid string, order blockreport.Order, apply func() error) error {
	s := p.lookupProcess(uuid)
	if s == nil || order.Process == 0 {
		return apply()
	}
	s.reportMu.Lock()
	defer s.reportMu.Unlock()
	if err := s.admitted.AdmitReport(order); err != nil {
		return err
	}
	return apply()
}

// lastReport returns the number of a DataNode's last report that has been applied, or 0.
func (p *datanodeProcessTracker) lastReport(uuid string) uint64 {
	s := p.lookupProcess(uuid)
	if s == nil {
		return 0
	}
	s.reportMu.Lock()
	defer s.reportMu.Unlock()
	return s.admitted.Number
}

// duplicateUUIDWarnings returns a warning for each recently rejected process.
func (p *datanodeProcessTracker) duplicateUUIDWarnings(now time.Time) (list []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.duplicates {
		if now.Sub(r.lastRefused) < duplicateWarningTTL {
			list = append(list, fmt.Sprintf("two DataNode processes have the same UUID: %s is registered, %s is refused", r.currentAddr, r.addr))
		}
	}
	return list
}
