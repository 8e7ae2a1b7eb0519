package datanode

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/batchsize"
	"redoubt/internal/protocol"
	"redoubt/internal/version"
	"redoubt/internal/wire/control"
)

// session is the DataNode's connection to one NameNode, like BPServiceActor in HDFS. The sessions
// run concurrently and share only the store, the deletion tracker and the fence. Every NameNode
// receives all reports, so that any of them can become active.
//
// A session has two goroutines. heartbeatLoop registers and sends heartbeats. reportLoop sends all
// block reports sequentially: a change made after a full report was generated must arrive after
// that report, or the report would undo it.
//
//	heartbeatLoop   register -- heartbeat -- heartbeat -- register ...      every 3 s
//	reportLoop               full -- incremental -- bad blocks ...          on demand
type session struct {
	dn   *DataNode
	addr string
	nn   *control.NameNodeClient
	// heartbeatNow triggers an immediate heartbeat: after a volume failure, when the DataNode must
	// register again, or when another NameNode has become active.
	heartbeatNow chan struct{}
	reportNow    chan struct{} // capacity 1; signals a pending report
	// refill triggers an early heartbeat, whose response replaces the repairs that have finished.
	refill *time.Timer
	probes peerProbes

	// These fields are owned by heartbeatLoop.
	outageLogged                       bool
	heartbeatsSent, lastAckedHeartbeat uint64

	mu sync.Mutex
	// registered is true while the DataNode's registration with this NameNode is valid. No block
	// reports are sent otherwise, because the NameNode would ignore them.
	registered    bool
	epoch         uint64 // the epoch in which the NameNode became active
	clientAddress string // the NameNode's client address, from the handshake
	// needFullReport requests a full block report. The full report is sent before the queued
	// incremental reports, because some of those may be newer.
	needFullReport bool
	reporting      bool      // a block report is in flight
	reportStart    time.Time // when that report began
	reportOutdated bool      // replaceIncrementalWithFullReport was called since then
	// repeatReport requests another full block report once the queued events have been sent.
	repeatReport  bool
	reportRequest uint64 // ID of the latest protocol.CmdReport
	// events are the pending incremental block reports, oldest first. Failed ones are requeued.
	events  []protocol.ReplicaEvent
	changes changeLog
	// Command results that the NameNode has not yet acknowledged.
	results           []protocol.CommandResult
	badBlocks         []queuedBadBlock
	parityResults     []*protocol.ReconstructionResult
	heartbeatInterval time.Duration
	reportInterval    time.Duration // interval between full block reports
}

// maxQueuedEvents limits the incremental block reports queued for an unreachable NameNode. On
// overflow they are replaced by a full block report.
const maxQueuedEvents = 1 << 16

func newSession(dn *DataNode, addr string) *session {
	refill := time.NewTimer(time.Hour)
	refill.Stop()
	return &session{
		refill: refill,
		dn:     dn, addr: addr, heartbeatNow: make(chan struct{}, 1), reportNow: make(chan struct{}, 1), needFullReport: true,
		heartbeatInterval: 3 * time.Second, reportInterval: 6 * time.Hour,
		nn: control.NewNameNodeClient(control.ClientConfig{
			Addr: addr, User: dn.rpcUser(), Auth: dn.cfg.ToNameNodes, Dial: dn.cfg.Dial, DialTimeout: dn.cfg.Timeouts.Dial,
			MinBackoff: 20 * time.Millisecond, MaxBackoff: 3 * time.Second,
		}),
	}
}

func signalWithoutBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// logNameNodeOutageOnce logs a NameNode failure, once per outage.
func (s *session) logNameNodeOutageOnce(msg string, err error) {
	if !s.outageLogged {
		s.dn.cfg.Log.Warn(msg, "namenode", s.addr, "err", err)
	}
	s.outageLogged = true
}

// heartbeatLoop registers and then sends heartbeats until the DataNode stops.
func (s *session) heartbeatLoop() {
	ctx := s.dn.ctx
	for isEarly := false; ctx.Err() == nil; {
		if !s.isRegistered() {
			if err := s.register(ctx); err != nil {
				if isFatalRegistrationError(err) {
					s.dn.stopWithError(err)
					return
				}
				s.logNameNodeOutageOnce("registration failed", err)
				_ = backoff.Sleep(ctx, s.registrationRetryDelay(err))
				continue
			}
			s.outageLogged = false
			s.dn.cfg.Log.Info("registered", "namenode", s.addr, "uuid", s.dn.ID().UUID)
		}
		wait := s.sendHeartbeat(ctx, isEarly)
		isEarly = false
		select {
		case <-ctx.Done():
		case <-s.refill.C:
			isEarly = true
		case <-s.heartbeatNow:
		case <-time.After(wait):
		}
	}
}

// refillDelay is the time from the last of a series of repairs to the early heartbeat. It lets the
// reports of the new replicas arrive first.
const refillDelay = 100 * time.Millisecond

// askForMoreRepairs is called when a repair has succeeded.
func (s *session) askForMoreRepairs() { s.refill.Reset(refillDelay) }

// isFatalRegistrationError reports whether retrying the registration would be useless.
func isFatalRegistrationError(err error) bool {
	switch dfs.ErrorKind(err) {
	case dfs.DisallowedDataNode, dfs.IncorrectVersion:
		return true
	}
	return false
}

// register registers the DataNode with the NameNode, in these steps:
//
//	handshake      check that the cluster matches
//	waitIdle       finish the previous NameNode's deletions, so that the block report reflects them
//	register       send the newest epoch and the highest transaction ID seen
//	fenceOlderNameNodes   durably record the NameNode's epoch before executing its first command
func (s *session) register(ctx context.Context) error {
	hs, err := s.nn.Handshake(ctx, &control.HandshakeRequest{SoftwareVersion: SoftwareVersion})
	if err != nil {
		return err
	}
	if err := s.checkSameCluster(hs.Cluster); err != nil {
		return err
	}
	if err := hs.Data.CheckMatchesDataNode(s.dn.portSecurity.settingsToReportToNameNode()); err != nil {
		return err
	}
	s.mu.Lock()
	s.clientAddress = hs.ClientAddress
	s.mu.Unlock()
	restoreTimeouts := s.dn.state.store.ShortenStallTimeouts() // a deletion may be blocked
	err = s.dn.state.deletions.waitIdle(ctx)
	if restoreTimeouts(); err != nil {
		return err
	}
	served := s.dn.state.fence.latestEpochAndTxID()
	reply, err := s.nn.Register(ctx, &control.RegisterRequest{
		Node:            s.dn.ID(),
		Cluster:         s.dn.state.cluster,
		SoftwareVersion: version.String(),
		Storages:        storageReports(s.dn.Volumes()),
		Process:         s.dn.state.fence.processID,
		ServedEpoch:     served.Epoch,
		TxIDEpoch:       served.TxIDEpoch,
		TxID:            served.TxID,
		SupportsMove:    true,
		Data:            s.dn.portSecurity.settingsToReportToNameNode(),
		SupportsVerify:  true,
		MaxLevel:        s.dn.cfg.MaxFeatureLevel,
		NextReport:      s.dn.lastReport.Load() + 1,
		Incarnation:     s.dn.incarnation.Load(),
	})
	// A standby NameNode (Raft follower) has epoch 0: it gets reports but issues no commands.
	if hs.Epoch != 0 && s.dn.state.fence.isFenced(hs.Epoch) {
		return s.newNameNodeFencedError(hs.Epoch) // the register call above has told the NameNode that it is fenced
	}
	if err != nil {
		return err
	}
	s.dn.portSecurity.updateBlockKeys(s.addr, hs.Cluster.PoolID, reply.Keys, hs.Epoch != 0)
	if err := s.dn.fenceOlderNameNodes(hs.Epoch); err != nil {
		return err
	}
	s.dn.state.mu.Lock()
	self := &s.dn.state.self
	self.IP, self.Host = cmp.Or(self.IP, reply.Node.IP), cmp.Or(self.Host, reply.Node.Host)
	s.dn.state.mu.Unlock()

	s.mu.Lock()
	s.registered = true
	s.needFullReport = true
	s.epoch = hs.Epoch
	if hs.HeartbeatMS > 0 {
		s.heartbeatInterval = time.Duration(hs.HeartbeatMS) * time.Millisecond
	}
	if hs.ReportMS > 0 {
		s.reportInterval = time.Duration(hs.ReportMS) * time.Millisecond
	}
	if t := s.dn.cfg.Timeouts; t.Heartbeat > 0 {
		s.heartbeatInterval = t.Heartbeat
	}
	if every := s.dn.reportInterval.Load(); every > 0 {
		s.reportInterval = time.Duration(every)
	}
	s.mu.Unlock()
	if hs.Epoch != 0 && s.dn.state.fence.isFenced(hs.Epoch) { // another NameNode with a newer epoch appeared meanwhile
		s.unregister()
		return s.newNameNodeFencedError(hs.Epoch)
	}
	signalWithoutBlocking(s.reportNow)
	return nil
}

// checkSameCluster returns a fatal error unless the NameNode has the volumes' cluster and pool.
func (s *session) checkSameCluster(theirs dfs.ClusterInfo) error {
	mine := s.dn.state.cluster
	if theirs.ClusterID != mine.ClusterID {
		return dfs.Errorf(dfs.IncorrectVersion, "NameNode %s belongs to cluster %s, but this DataNode's "+
			"volumes to cluster %s (Incompatible clusterIDs).%s",
			s.addr, theirs.ClusterID, mine.ClusterID, s.dn.clusterMismatchAdvice())
	}
	if theirs.PoolID != mine.PoolID {
		return dfs.Errorf(dfs.IncorrectVersion, "NameNode %s has the block pool %s, but this DataNode "+
			"serves %s. If the NameNode has been formatted again, restart the DataNode: it adds the "+
			"new pool, and keeps the old one's blocks", s.addr, theirs.PoolID, mine.PoolID)
	}
	return nil
}

// sendHeartbeat sends a heartbeat, executes its commands, and returns the delay until the next. An
// early heartbeat has no replica digests, because the NameNode counts the heartbeats for which a
// difference lasts.
func (s *session) sendHeartbeat(ctx context.Context, isEarly bool) time.Duration {
	// A deletion is abandoned when its volume stalls, so look at the volumes afterwards.
	settled := s.epochIfOldCommandsDone()
	volumes, failed := s.dn.checkVolumes()
	if s.lastAckedHeartbeat == s.heartbeatsSent { // otherwise the NameNode may resend old commands
		s.mu.Lock()
		s.changes.forgetReportedChanges()
		s.mu.Unlock()
	}
	s.heartbeatsSent++
	begun := time.Now()
	slow := s.dn.latency.slowPeersAndDisks(begun)
	storages := storageReports(volumes)
	var digests []byte
	if !isEarly {
		digests = s.encodeReplicaDigests(storages)
	}
	served := s.dn.state.fence.latestEpochAndTxID()
	reply, err := s.nn.Heartbeat(ctx, &control.HeartbeatRequest{
		UUID: s.dn.ID().UUID, Storages: storages, Xceivers: uint32(s.dn.tasks.streams.Load()), FailedVolumes: failed,
		Process: s.dn.state.fence.processID, SettledEpoch: settled, Number: s.heartbeatsSent, LastAcked: s.lastAckedHeartbeat,
		SlowPeers: slow.peers, SlowDisks: slow.disks, Arrays: s.dn.RAIDArrayStatuses(), BlockKey: s.dn.portSecurity.currentBlockKeyID(s.addr),
		Digests: digests, TxIDEpoch: served.TxIDEpoch, TxID: served.TxID, Observed: s.takeObservations(volumes),
		Incarnation: s.dn.incarnation.Load(),
	})
	s.dn.counters.Times.Heartbeats.Add(1, time.Since(begun))
	s.mu.Lock()
	interval := s.heartbeatInterval
	s.mu.Unlock()
	if err != nil {
		s.logNameNodeOutageOnce("heartbeat failed", err)
		if dfs.ErrorKind(err) == dfs.UnregisteredDataNode {
			s.unregister()
			return 0
		}
		return min(interval, max(s.nn.TimeUntilRedial(), 100*time.Millisecond))
	}
	s.outageLogged, s.lastAckedHeartbeat = false, s.heartbeatsSent
	if slices.ContainsFunc(reply.Commands, func(c protocol.Command) bool { return c.Kind == protocol.CmdRegister }) {
		// A NameNode that does not know this DataNode may belong to another cluster. Its epoch,
		// feature level and upgrade status mean nothing until the registration has checked that.
		s.unregister()
		return 0
	}
	if err := s.recordNameNodeEpoch(reply); err != nil {
		s.logNameNodeOutageOnce("heartbeat refused", err)
		s.unregister()
		return 0
	}
	if err := s.dn.raiseFeatureLevel(reply); err != nil {
		s.dn.stopWithError(err)
		return 0
	}
	if reply.Upgrade != nil && reply.Upgrade.Imported && len(s.dn.cfg.Arrays) > 0 {
		s.dn.stopWithError(errArrayDuringImport)
		return interval
	}
	s.dn.enableWALIfAllowed(reply)
	s.dn.updateUpgradeTrash(reply.Upgrade)
	s.dn.portSecurity.updateBlockKeys(s.addr, s.dn.state.cluster.PoolID, reply.Keys, reply.Active)
	s.startProbes(reply.PeersToProbe)
	if reply.Active {
		s.dn.isIsolated.Store(reply.IsIsolated)
	}
	s.processCommands(reply.Commands, reply.Active)
	return interval
}

// epochIfOldCommandsDone returns the newest NameNode epoch once all replica deletions requested by
// earlier NameNodes have finished and been reported to this one. Until then it returns 0. A newly
// active NameNode receives the value in heartbeats.
func (s *session) epochIfOldCommandsDone() uint64 {
	epoch := s.dn.state.fence.latestEpochAndTxID().Epoch
	if !s.dn.state.deletions.oldNameNodeDeletionsFinished() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.registered || s.needFullReport || s.reporting || len(s.events) > 0 {
		return 0
	}
	return epoch
}

// processCommands starts executing a NameNode's commands, and reports whether one of them asks the
// DataNode to register again.
func (s *session) processCommands(commands []protocol.Command, fromActive bool) (reregister bool) {
	s.mu.Lock()
	epoch := s.epoch
	s.mu.Unlock()
	for _, c := range commands {
		switch {
		case c.Kind == protocol.CmdRegister:
			s.unregister()
			reregister = true
		case c.Kind == protocol.CmdReport:
			s.mu.Lock()
			s.reportRequest = max(s.reportRequest, c.ID)
			s.mu.Unlock()
			s.requestFullReport()
			s.queueCommandResult(c.ID, nil)
		case fromActive:
			s.dn.state.fence.runUnlessFenced(epoch, func() { s.dn.executeCommand(s, epoch, c) })
		}
	}
	return reregister
}

// epochIfNameNodeActive returns the NameNode's epoch if it claims to be active, and 0 otherwise.
func (s *session) epochIfNameNodeActive() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch
}

func (s *session) isRegistered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.registered
}

func (s *session) unregister() {
	s.mu.Lock()
	s.registered = false
	s.mu.Unlock()
}

func (s *session) requestFullReport() {
	s.mu.Lock()
	s.needFullReport = true
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

// replaceIncrementalWithFullReport drops the queued incremental reports of new replicas and
// requests a full block report instead. The queued reports could be wrong if a failed volume has
// come back with older contents.
//
// The remaining reports follow the full one, and may name a deleted replica that was received again
// since. A second full report corrects that.
func (s *session) replaceIncrementalWithFullReport() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.needFullReport = true
	s.reportOutdated = true
	s.events = dropReportsOfNewReplicas(s.events)
	s.repeatReport = len(s.events) > 0 || s.reporting
}

func dropReportsOfNewReplicas(events []protocol.ReplicaEvent) []protocol.ReplicaEvent {
	return slices.DeleteFunc(slices.Clone(events), func(e protocol.ReplicaEvent) bool {
		return e.Kind == protocol.EventReceived || e.Kind == protocol.EventVerified
	})
}

func (s *session) queueIncrementalReport(e protocol.ReplicaEvent) {
	s.mu.Lock()
	if e.Kind == protocol.EventReceiving || e.Kind == protocol.EventReceived {
		s.changes.addChange(e.Block.ID)
	}
	if len(s.events) >= maxQueuedEvents {
		s.events, s.needFullReport = nil, true
	} else {
		s.events = append(s.events, e)
	}
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

// Limits that keep the command results in one incremental block report below the message size
// limit.
const (
	maxResultsPerReport = 256
	maxResultErrorBytes = 512
)

// queueCommandResult queues the outcome of the NameNode command with the given ID, to be sent after
// the pending block reports. It does nothing if id is 0.
func (s *session) queueCommandResult(id uint64, err error) {
	if id == 0 {
		return
	}
	result := protocol.CommandResult{ID: id}
	if err != nil {
		text := err.Error()
		result.Err = text[:min(len(text), maxResultErrorBytes)]
	}
	s.mu.Lock()
	if len(s.results) < maxQueuedEvents {
		s.results = append(s.results, result)
	}
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

// queueParityResult queues the result of a parity encoding or reconstruction, to be sent to the
// NameNode after all pending block reports.
func (s *session) queueParityResult(f *protocol.ReconstructionResult) {
	s.mu.Lock()
	if len(s.parityResults) < maxQueuedEvents {
		s.parityResults = append(s.parityResults, f)
	}
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

// queuedBadBlock is a bad block report that the NameNode has not yet acknowledged.
type queuedBadBlock struct {
	protocol.BadBlock
	found time.Time
}

func (s *session) queueBadBlockReport(b protocol.BadBlock) {
	s.mu.Lock()
	if len(s.badBlocks) < maxQueuedEvents {
		s.badBlocks = append(s.badBlocks, queuedBadBlock{b, time.Now()})
	}
	s.mu.Unlock()
	signalWithoutBlocking(s.reportNow)
}

// reportLoop sends full block reports, incremental block reports and bad blocks. Using one
// goroutine keeps them in order.
func (s *session) reportLoop() {
	ctx := s.dn.ctx
	next := time.NewTimer(time.Hour)
	defer next.Stop()
	failed := 0 // number of consecutive failed reports
	delays := backoff.New(100*time.Millisecond, 3200*time.Millisecond)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.reportNow:
		case <-next.C:
			s.requestFullReport()
		}
		for s.isRegistered() && ctx.Err() == nil {
			more, err := s.sendNextReport(ctx, next)
			if err != nil {
				if dfs.ErrorKind(err) == dfs.UnregisteredDataNode {
					s.unregister()
					signalWithoutBlocking(s.heartbeatNow)
				} else if ctx.Err() == nil {
					if failed == 0 {
						s.dn.cfg.Log.Warn("block report failed; retrying until the NameNode accepts it", "namenode", s.addr, "err", err)
					}
					_ = backoff.Sleep(ctx, max(s.nn.TimeUntilRedial(), delays.NextBackOff()))
					failed++
				}
				continue
			}
			failed = 0
			delays.Reset()
			if !more {
				break
			}
		}
	}
}

// sendNextReport sends the most urgent pending report; more is false if there was none. A report
// that fails is put back at the front of its queue.
func (s *session) sendNextReport(ctx context.Context, fullReportTimer *time.Timer) (more bool, err error) {
	s.mu.Lock()
	full := s.needFullReport
	events := s.events
	bad := s.badBlocks
	interval := s.reportInterval
	if full {
		s.needFullReport = false
		events = nil
	} else if len(events) > control.MaxEvents {
		events = events[:control.MaxEvents]
	}
	s.events = s.events[len(events):]
	if len(s.events) == 0 {
		s.events = nil // start a new slice, so that new reports don't overwrite those being sent
	}
	isLastBatch := !full && len(s.events) == 0
	var results []protocol.CommandResult
	reported := s.changes.reported // the last change that is reported if this call succeeds
	// Send a command's result only after the block reports it caused.
	if isLastBatch {
		results = s.results[:min(len(s.results), batchsize.Limit(maxResultsPerReport))]
		reported = s.changes.count
		if len(events) == 0 {
			s.changes.reported = reported // a full block report has replaced their events
		}
	}
	s.badBlocks = nil
	s.reporting = full || len(events) > 0
	s.reportStart = time.Now()
	s.reportOutdated = false
	order := control.ReportOrder{Process: s.dn.state.fence.processID, Number: s.dn.lastReport.Add(1)}
	request := s.reportRequest
	s.mu.Unlock()
	uuid := s.dn.ID().UUID
	pool := s.dn.state.cluster.PoolID
	begun := time.Now()
	switch {
	case full:
		head := control.BlockReportRequest{UUID: uuid, PoolID: pool, Order: order, Request: request}
		if err = s.sendFullBlockReport(ctx, head); err == nil {
			s.dn.counters.Times.FullReports.Add(1, time.Since(begun))
			// The jitter spreads out the reports of DataNodes that have started together.
			fullReportTimer.Reset(interval - rand.N(interval/2+1))
			s.dn.readyOnce.Do(func() { close(s.dn.ready) })
		}
	case len(events) > 0 || len(results) > 0:
		err = s.nn.IncrementalReport(ctx, &control.IncrementalRequest{UUID: uuid, PoolID: pool, Events: events, Results: results, Order: order})
		s.dn.counters.Times.Events.Add(1, time.Since(begun))
	case len(bad) > 0:
		req := &control.BadBlocksRequest{Reporter: uuid, Blocks: s.dropObsoleteBadBlockReports(bad), Order: order}
		if err = s.nn.BadBlocks(ctx, req); err == nil {
			bad = nil
		}
	default:
		return s.sendParityResult(ctx)
	}
	s.mu.Lock()
	if err != nil {
		s.needFullReport = s.needFullReport || full
		if s.reportOutdated {
			events = dropReportsOfNewReplicas(events)
		}
		s.events = append(events[:len(events):len(events)], s.events...)
	} else {
		s.results = s.results[len(results):]
		s.changes.reported = reported
		if isLastBatch && s.repeatReport && !s.reportOutdated {
			s.needFullReport, s.repeatReport = true, false
		}
	}
	s.badBlocks = append(bad, s.badBlocks...)
	s.reporting = false
	s.mu.Unlock()
	return true, err
}

// dropObsoleteBadBlockReports drops the bad block reports for local replicas that have since been
// replaced. Sending them would make the NameNode mark the new, healthy replica as corrupt. In the
// remaining reports about local replicas, it fills in this DataNode's ID.
//
// Another DataNode's replica may have been replaced too, once the report is a heartbeat old. An
// active NameNode has the replica verified, but a standby would take it for corrupt from then on.
func (s *session) dropObsoleteBadBlockReports(reports []queuedBadBlock) (remaining []protocol.BadBlock) {
	s.mu.Lock()
	isStandby, maxAge := s.epoch == 0, s.heartbeatInterval
	s.mu.Unlock()
	for _, b := range reports {
		if len(b.Nodes) > 0 && isStandby && time.Since(b.found) > maxAge {
			continue
		}
		if len(b.Nodes) == 0 {
			if r, ok := s.dn.state.store.Get(b.Block.ID); ok && r.State == dfs.ReplicaFinalized && !r.Corrupt {
				continue
			}
			b.Nodes = []dfs.DataNodeID{s.dn.ID()}
		}
		remaining = append(remaining, b.BadBlock)
	}
	return remaining
}

// sendParityResult sends the oldest queued encoding or reconstruction result. A rejected result is
// dropped: the NameNode has restarted since it issued the command, and will schedule a new one.
func (s *session) sendParityResult(ctx context.Context) (more bool, err error) {
	s.mu.Lock()
	if len(s.parityResults) == 0 {
		s.mu.Unlock()
		return false, nil
	}
	if s.needFullReport || len(s.events) > 0 {
		s.mu.Unlock()
		return true, nil // queued since the caller looked; it may report the result's replica
	}
	f := s.parityResults[0]
	s.mu.Unlock()
	err = s.nn.ReportParityResult(ctx, f)
	switch dfs.ErrorKind(err) {
	case dfs.Unavailable, dfs.Canceled, dfs.UnregisteredDataNode, dfs.Retriable:
		return true, err
	}
	if err != nil {
		s.dn.cfg.Log.Info("the NameNode rejected a parity block", "namenode", s.addr, "block", f.Block.String(), "err", err)
	}
	s.mu.Lock()
	s.parityResults = s.parityResults[1:]
	if len(s.parityResults) == 0 {
		s.parityResults = nil
	}
	s.mu.Unlock()
	return true, nil
}

// reportReplicaEvent queues an incremental block report for all NameNodes.
func (dn *DataNode) reportReplicaEvent(kind protocol.EventKind, b dfs.Block, storageID string) {
	for _, s := range dn.sessions {
		s.queueIncrementalReport(protocol.ReplicaEvent{Kind: kind, Storage: storageID, Block: b})
	}
	if kind != protocol.EventReceived {
		return
	}
	// An append gives a corrupt replica a new generation stamp, so report the corruption again.
	if r, ok := dn.state.store.Get(b.ID); ok && r.Corrupt {
		for _, s := range dn.sessions {
			s.queueBadBlockReport(protocol.BadBlock{Block: r.Block, Storages: []string{r.Storage}})
		}
	}
}

// rpcUser returns the user name for outgoing RPCs, which servers may check against ACLs.
func (dn *DataNode) rpcUser() string {
	if dn.cfg.Superuser == "" {
		return "datanode"
	}
	return dn.cfg.Superuser
}

// NameNodeClientAddresses returns the client RPC addresses that the NameNodes have reported. A
// NameNode identifies itself by this address when it redirects a WebHDFS request.
func (dn *DataNode) NameNodeClientAddresses() []string {
	var addrs []string
	for _, s := range dn.sessions {
		s.mu.Lock()
		if s.clientAddress != "" {
			addrs = append(addrs, s.clientAddress)
		}
		s.mu.Unlock()
	}
	return addrs
}
