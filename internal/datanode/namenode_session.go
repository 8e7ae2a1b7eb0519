package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/protocol/health"
	"redoubt/internal/remedy"
	"redoubt/internal/version"
	"redoubt/internal/wire/control"
)

// session is the DataNode's connection to one NameNode, like BPServiceActor in HDFS. The sessions
// run concurrently and share only the store, the deletion tracker and the fence. Every NameNode
// receives all reports, so that any of them can become active.
//
// A blockreport.Session decides what to send, and two goroutines do the I/O. heartbeatLoop
// registers and sends heartbeats. reportLoop sends the block reports, one at a time.
//
//	heartbeatLoop   register -- heartbeat -- heartbeat -- register ...      every 3 s
//	reportLoop               full -- incremental -- bad blocks ...          on demand
type session struct {
	dn   *DataNode
	addr string
	nn   *control.NameNodeClient
	// nameCopies is the follower's client. It is set when the store is opened.
	nameCopies *control.NameCopyClient
	// heartbeatNow triggers an immediate heartbeat: after a volume failure, when the DataNode must
	// register again, or when another NameNode has become active.
	heartbeatNow chan struct{}
	reportNow    chan struct{} // capacity 1; signals a pending report
	// refill triggers an early heartbeat, whose response replaces the repairs that have finished.
	refill *time.Timer
	// mayAwaitCommands has capacity 1; see allowWakeUp.
	mayAwaitCommands chan struct{}
	probes           peerProbes

	// These fields are owned by heartbeatLoop.
	outageLogged                       bool
	heartbeatsSent, lastAckedHeartbeat uint64

	mu                sync.Mutex
	reports           blockreport.Session
	reportStart       time.Time // when the report in flight began; zero if there is none
	lastResponse      time.Time // when a heartbeat last succeeded
	epoch             uint64    // the epoch in which the NameNode became active
	clientAddress     string    // the NameNode's client address, from the handshake
	heartbeatInterval time.Duration
	reportInterval    time.Duration // interval between full block reports
}

// nameNodeTimeout is how long a silent NameNode is waited for, before its name is resolved again.
// It outlasts a pause of 50 s, which must fail no call, plus one heartbeat interval, since the call of
// wakeUpLoop is waiting all the time. It still finds a new address within a minute.
const nameNodeTimeout = 55 * time.Second

func newSession(dn *DataNode, addr string) *session {
	refill := time.NewTimer(time.Hour)
	refill.Stop()

	s := &session{
		dn:                dn,
		addr:              addr,
		heartbeatNow:      make(chan struct{}, 1),
		reportNow:         make(chan struct{}, 1),
		refill:            refill,
		mayAwaitCommands:  make(chan struct{}, 1),
		heartbeatInterval: 3 * time.Second,
		reportInterval:    6 * time.Hour,
	}
	s.nn = control.NewNameNodeClient(s.newClientConfig())
	return s
}

func (s *session) newClientConfig() control.ClientConfig {
	return control.ClientConfig{
		Addr:            s.addr,
		User:            s.dn.rpcUser(),
		Auth:            s.dn.cfg.ToNameNodes,
		Dial:            s.dn.cfg.Dial,
		DialTimeout:     s.dn.cfg.Timeouts.Dial,
		MinBackoff:      20 * time.Millisecond,
		MaxBackoff:      time.Second,
		ResponseTimeout: nameNodeTimeout,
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
	var due time.Time // of the next regular heartbeat
	for isEarly := false; ctx.Err() == nil; {
		if !s.isRegistered() {
			if err := s.register(ctx); err != nil {
				if isFatalRegistrationError(err) {
					s.dn.stopWithError(err)
					return
				}
				if !errors.Is(err, errOtherCluster) { // that has a message of its own
					s.logNameNodeOutageOnce("registration failed", err)
				}
				_ = backoff.Sleep(ctx, s.registrationRetryDelay(err))
				continue
			}
			s.outageLogged = false
			s.dn.cfg.Log.Info("registered", "namenode", s.addr, "uuid", s.dn.ID().UUID)
		}

		// Early heartbeats must not put off the regular ones, since only those have replica digests.
		wait := s.sendHeartbeat(ctx, isEarly)
		if !isEarly || wait < time.Until(due) {
			due = time.Now().Add(wait)
		}

		isEarly = false
		select {
		case <-ctx.Done():
		case <-s.refill.C:
			isEarly = time.Now().Before(due)
		case <-s.heartbeatNow:
		case <-time.After(time.Until(due)):
		}
	}
}

// refillDelay is the time from the last of a series of repairs to the early heartbeat. It lets the
// reports of the new replicas arrive first.
const refillDelay = 100 * time.Millisecond

// askForMoreRepairs is called when a repair has succeeded.
func (s *session) askForMoreRepairs() { s.refill.Reset(refillDelay) }

// TriggerHeartbeat makes the DataNode ask its NameNodes for commands now.
func (dn *DataNode) TriggerHeartbeat() {
	for _, s := range dn.sessions {
		s.refill.Reset(0)
	}
}

// isFatalRegistrationError reports whether retrying the registration would be useless.
func isFatalRegistrationError(err error) bool {
	switch dfs.ErrorKind(err) {
	case dfs.DisallowedDataNode, dfs.IncorrectVersion:
		return true
	}
	return false
}

func (s *session) handshake(ctx context.Context) (*control.HandshakeReply, error) {
	return s.nn.Handshake(ctx, &control.HandshakeRequest{SoftwareVersion: SoftwareVersion, Node: s.dn.cfg.Address})
}

// register registers the DataNode with the NameNode, in these steps:
//
//  1. The handshake checks that the cluster matches.
//  2. The previous NameNode's deletions finish, so that the block report reflects them.
//  3. The request carries the newest epoch and the highest transaction ID seen.
//  4. The NameNode's epoch is recorded durably, before its first command is executed.
func (s *session) register(ctx context.Context) error {
	handshake, err := s.handshake(ctx)
	if err != nil {
		return err
	}
	if err := s.checkSameCluster(ctx, handshake); err != nil {
		return err
	}
	if err := handshake.Data.CheckMatchesDataNode(s.dn.portSecurity.settingsToReportToNameNode()); err != nil {
		return err
	}

	s.mu.Lock()
	s.clientAddress = handshake.ClientAddress
	s.mu.Unlock()

	restoreTimeouts := s.dn.state.store.ShortenStallTimeouts() // a deletion may be blocked
	err = s.dn.state.deletions.waitIdle(ctx)
	restoreTimeouts()
	if err != nil {
		return err
	}

	served := s.dn.state.fence.latestEpochAndTxID()
	// An address that a NameNode has supplied is not sent back, because it may have changed since.
	node := s.dn.cfg.Address
	node.UUID = s.dn.ID().UUID
	reply, err := s.nn.Register(ctx, &control.RegisterRequest{
		Node:            node,
		Cluster:         s.dn.state.cluster,
		SoftwareVersion: version.String(),
		Storages:        storageReports(s.dn.Volumes()),
		Process:         s.dn.state.fence.processID,
		ServedEpoch:     served.Epoch,
		TxIDEpoch:       served.TxIDEpoch,
		TxID:            served.TxID,
		Data:            s.dn.portSecurity.settingsToReportToNameNode(),
		MaxLevel:        s.dn.cfg.MaxFeatureLevel,
		Number:          s.dn.lastReport.Add(1),
		Incarnation:     s.dn.incarnation.Load(),
		UptimeMillis:    max(1, s.dn.Uptime().Milliseconds()),
	})

	// A standby NameNode (Raft follower) has epoch 0: it gets reports but issues no commands.
	if handshake.Epoch != 0 && s.dn.state.fence.isFenced(handshake.Epoch) {
		// The register call above has told the NameNode that it is fenced.
		return s.newNameNodeFencedError(handshake.Epoch)
	}
	if dfs.Is(err, dfs.IncorrectVersion) {
		// Another NameNode may have taken the address since the handshake.
		again, handshakeErr := s.handshake(ctx)
		if handshakeErr != nil {
			return handshakeErr
		}
		return cmp.Or(s.checkSameCluster(ctx, again), err)
	}
	if err != nil {
		return err
	}

	s.dn.vanished.add(reply.Vanished...)
	if reply.WithholdsEpoch {
		handshake.Epoch = 0
	}
	s.dn.portSecurity.updateBlockKeys(s.addr, handshake.Cluster.PoolID, reply.Keys, handshake.Epoch != 0)
	if err := s.dn.fenceOlderNameNodes(handshake.Epoch); err != nil {
		return err
	}

	s.dn.state.mu.Lock()
	self := &s.dn.state.self
	self.IP, self.Host = cmp.Or(node.IP, reply.Node.IP), cmp.Or(node.Host, reply.Node.Host)
	s.dn.state.mu.Unlock()

	s.mu.Lock()
	s.reports.Register()
	s.epoch = handshake.Epoch
	if handshake.HeartbeatMS > 0 {
		s.heartbeatInterval = time.Duration(handshake.HeartbeatMS) * time.Millisecond
	}
	if handshake.ReportMS > 0 {
		s.reportInterval = time.Duration(handshake.ReportMS) * time.Millisecond
	}

	// The DataNode's own settings override the NameNode's.
	if configured := s.dn.cfg.Timeouts.Heartbeat; configured > 0 {
		s.heartbeatInterval = configured
	}
	if interval := s.dn.reportInterval.Load(); interval > 0 {
		s.reportInterval = time.Duration(interval)
	}
	s.mu.Unlock()

	// Another NameNode with a newer epoch may have appeared meanwhile.
	if handshake.Epoch != 0 && s.dn.state.fence.isFenced(handshake.Epoch) {
		s.unregister()
		return s.newNameNodeFencedError(handshake.Epoch)
	}
	signalWithoutBlocking(s.reportNow)
	return nil
}

// sendHeartbeat sends a heartbeat, acts on the response, and returns the delay until the next one.
func (s *session) sendHeartbeat(ctx context.Context, isEarly bool) time.Duration {
	// A deletion is abandoned when its volume stalls, so look at the volumes after the deletions.
	settledEpoch := s.epochIfOldCommandsDone()
	volumes, failedDirs := s.dn.checkVolumes()

	s.heartbeatsSent++
	begun := time.Now()
	req := s.newHeartbeatRequest(volumes, begun, isEarly)
	req.SettledEpoch, req.FailedVolumes = settledEpoch, failedDirs
	reply, err := s.nn.Heartbeat(ctx, req)
	s.dn.counters.Times.Heartbeats.Add(1, time.Since(begun))

	s.mu.Lock()
	interval := s.heartbeatInterval
	if err == nil {
		s.lastResponse = time.Now()
	}
	s.mu.Unlock()

	if err != nil {
		s.logNameNodeOutageOnce("heartbeat failed", err)
		if dfs.ErrorKind(err) == dfs.UnregisteredDataNode {
			s.unregister()
			return 0
		}
		return min(interval, max(s.nn.TimeUntilRedial(), 100*time.Millisecond))
	}

	s.outageLogged = false
	s.lastAckedHeartbeat = s.heartbeatsSent
	delay := s.handleHeartbeatReply(req, reply, interval)

	// A scanner saves its cursor at once, and the response says which formats the volumes may use.
	s.dn.startVolumeScanners(volumes)
	return delay
}

// newHeartbeatRequest returns a heartbeat with the DataNode's present state, except SettledEpoch
// and FailedVolumes. It consumes the session's observations of peers.
func (s *session) newHeartbeatRequest(
	volumes []blockstore.VolumeState, now time.Time, isEarly bool,
) *control.HeartbeatRequest {
	dn := s.dn
	slow := dn.latency.slowPeersAndDisks(now)
	storages := storageReports(volumes)

	// An early heartbeat has no replica digests, because the NameNode counts the heartbeats for
	// which a difference lasts.
	var digests []byte
	if !isEarly {
		digests = s.encodeReplicaDigests(storages)
	}

	served := dn.state.fence.latestEpochAndTxID()
	quarantined, purgeable := dn.state.store.QuarantinedBytes()
	return &control.HeartbeatRequest{
		UUID:          dn.ID().UUID,
		Process:       dn.state.fence.processID,
		Number:        s.heartbeatsSent,
		LastAcked:     s.lastAckedHeartbeat,
		TxIDEpoch:     served.TxIDEpoch,
		TxID:          served.TxID,
		Storages:      storages,
		Digests:       digests,
		Xceivers:      uint32(dn.tasks.streams.Load()),
		SlowPeers:     slow.peers,
		SlowDisks:     slow.disks,
		Arrays:        dn.RAIDArrayStatuses(),
		BlockKey:      dn.portSecurity.currentBlockKeyID(s.addr),
		Observed:      s.takeObservations(volumes),
		Incarnation:   dn.incarnation.Load(),
		ChangedPaths:  dn.ListChangedPaths(volumes),
		Quarantined:   quarantined,
		Purgeable:     purgeable,
		OverdueScrubs: dn.listOverdueScrubs(),
		NameCopy:      dn.follower.takeReport(),
	}
}

// handleHeartbeatReply adopts the state in a heartbeat response and starts its commands. It returns
// the delay until the next heartbeat, which is 0 if the DataNode must register again.
func (s *session) handleHeartbeatReply(
	req *control.HeartbeatRequest, reply *control.HeartbeatReply, interval time.Duration,
) time.Duration {
	// A NameNode that does not know this DataNode may belong to another cluster. Its epoch,
	// feature level and upgrade status mean nothing until the registration has checked that.
	isRegister := func(cmd protocol.Command) bool { return cmd.Kind == protocol.CmdRegister }
	if slices.ContainsFunc(reply.Commands, isRegister) {
		s.unregister()
		return 0
	}

	// The epoch comes next, so that nothing is adopted from a fenced NameNode.
	if err := s.recordNameNodeEpoch(reply); err != nil {
		s.logNameNodeOutageOnce("heartbeat refused", err)
		s.unregister()
		return 0
	}

	// Stop if this DataNode cannot serve the cluster in its present state.
	dn := s.dn
	if err := dn.raiseFeatureLevel(reply); err != nil {
		dn.stopWithError(err)
		return 0
	}
	mayRollBackToHadoop := reply.Upgrade != nil && reply.Upgrade.Imported
	if mayRollBackToHadoop && len(dn.cfg.Arrays) > 0 {
		finalize := dn.Shell().Format(remedy.Run("To finalize it, run:", health.FinalizeUpgrade()))
		dn.stopWithError(fmt.Errorf("%w. %s", errArrayDuringImport, finalize))
		return interval
	}

	dn.enableVolumeFormatsIfAllowed(reply)
	dn.enableArrayTailsIfAllowed()
	dn.updateUpgradeTrash(reply.Upgrade)
	dn.portSecurity.updateBlockKeys(s.addr, dn.state.cluster.PoolID, reply.Keys, reply.Active)
	s.startProbes(reply.PeersToProbe)
	s.allowWakeUp(reply)
	dn.follower.acceptCommand(receivedCommand{reply.NameCopy, s, req.NameCopy}, reply.Active)
	if reply.Active {
		dn.isIsolated.Store(reply.IsIsolated)
		dn.state.store.ReserveSpaceForParity(reply.LongestParity)
	}

	// The commands come last: a deletion needs the upgrade trash and the follower's command, and a
	// transfer the block keys.
	s.processCommands(reply.Commands, reply.Active)
	return interval
}

// isResponseOverdue reports whether no heartbeat has succeeded for two intervals.
func (s *session) isResponseOverdue() bool { return s.isResponseOverdueBy(0) }

// isResponseOverdueBy reports whether a response has been overdue for longer than margin.
func (s *session) isResponseOverdueBy(margin time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastResponse) > 2*s.heartbeatInterval+margin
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
	if !s.reports.IsUpToDate() {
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

	for _, cmd := range commands {
		switch {
		case cmd.Kind == protocol.CmdRegister:
			s.unregister()
			reregister = true
		case cmd.Kind == protocol.CmdReport:
			s.updateReports(func(r *blockreport.Session) { r.AcceptRequest(uint64(cmd.Value)) })
			s.queueCommandResult(cmd.ID, nil)
		case fromActive:
			s.dn.state.fence.runUnlessFenced(epoch, func() { s.dn.executeCommand(s, epoch, cmd) })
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
	return s.reports.IsRegistered()
}

func (s *session) unregister() {
	s.mu.Lock()
	s.reports.Unregister()
	s.mu.Unlock()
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
