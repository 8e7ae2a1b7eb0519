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
func (p *datanodeProcessTracker) rejectDuplicateUUID(
	ctx context.Context, req *control.RegisterRequest, now time.Time,
) error {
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

		// A process that was refused at this address has a UUID of its own now.
		maps.DeleteFunc(p.duplicates, func(other string, refused duplicateProcess) bool {
			return other != uuid && refused.transferAddr == req.Node.TransferAddr()
		})

		process := p.current[uuid]
		process.addr, process.lastHeartbeat = addr, now
		p.watchConnectionLocked(ctx, uuid, process)

		process.reportMu.Lock()
		defer process.reportMu.Unlock()
		return process.admitted.AdmitRegistration(blockreport.Order{Process: req.Process, Number: req.Number})
	}

	refused, known := p.duplicates[uuid]
	if !known || refused.addr != addr {
		refused = duplicateProcess{
			addr:         addr,
			currentAddr:  old.addr,
			transferAddr: req.Node.TransferAddr(),
			firstRefused: now,
		}
		p.log.Error("two DataNode processes have the same UUID; refusing the second one",
			"first", old.addr, "second", addr)
	}
	refused.lastRefused = now
	p.duplicates[uuid] = refused

	kind := dfs.Fenced // retriable, since the process that holds the UUID might have just died
	if old.lastHeartbeat.After(refused.firstRefused) {
		kind = dfs.DisallowedDataNode
	}
	return dfs.Errorf(kind,
		"DataNode %s is alive at %s: two processes have the same UUID; either may run on a copy of the "+
			"other's directories. Give the copy new, empty ones, but keep the old ones until fs fsck / "+
			"is clean: they may hold the only replicas of some files",
		uuid, old.addr)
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
func (p *datanodeProcessTracker) recordHeartbeat(
	ctx context.Context, req *control.HeartbeatRequest, now time.Time,
) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	process := p.current[req.UUID]
	if process == nil {
		return true
	}
	if req.Process != 0 && process.id != req.Process {
		return false
	}

	process.lastHeartbeat = now
	if !req.Lifeline { // Hadoop's lifelines have a connection of their own, which closes when idle
		p.watchConnectionLocked(ctx, req.UUID, process)
	}
	return true
}

// watchConnectionLocked records that process uses the connection of the current call, and reports
// when that connection closes, which ends ctx. It requires p.mu.
func (p *datanodeProcessTracker) watchConnectionLocked(
	ctx context.Context, uuid string, process *datanodeProcess,
) {
	if process.disconnected == ctx.Done() {
		return
	}

	process.disconnected = ctx.Done()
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
	if process := p.current[req.UUID]; process != nil && process.id == req.Process {
		p.log.Info("DataNode is shutting down", "datanode", process.addr)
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
func (p *datanodeProcessTracker) applyReportInOrder(
	uuid string, order blockreport.Order, apply func() error,
) error {
	process := p.lookupProcess(uuid)
	if process == nil || order.Process == 0 {
		return apply()
	}

	process.reportMu.Lock()
	defer process.reportMu.Unlock()
	if err := process.admitted.AdmitReport(order); err != nil {
		return err
	}
	return apply()
}

// lastReport returns the number of a DataNode's last report that has been applied, or 0.
func (p *datanodeProcessTracker) lastReport(uuid string) uint64 {
	process := p.lookupProcess(uuid)
	if process == nil {
		return 0
	}
	process.reportMu.Lock()
	defer process.reportMu.Unlock()
	return process.admitted.Number
}

// duplicateUUIDWarnings returns a warning for each recently rejected process.
func (p *datanodeProcessTracker) duplicateUUIDWarnings(now time.Time) (list []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, refused := range p.duplicates {
		if now.Sub(refused.lastRefused) < duplicateWarningTTL {
			list = append(list, fmt.Sprintf(
				"two DataNode processes have the same UUID: %s is registered, %s is refused",
				refused.currentAddr, refused.addr))
		}
	}
	return list
}
