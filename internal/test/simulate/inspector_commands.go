package simulate

import (
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/wire/control"
)

// The checks in this file follow the calls from DataNodes to NameNodes. They compare a NameNode's
// commands with what it has been told, and a DataNode's claims with its disks.

// session is what one NameNode process has exchanged with one DataNode.
type session struct {
	lastContact time.Time
	// settledTerm is the last Raft term in which the DataNode has ruled out that it still executes
	// deletions of earlier leaders.
	settledTerm uint64
	process     uint64             // ID of the DataNode's process
	reported    map[string]bool    // volumes for which that process has sent a full block report
	unverified  map[dfs.Block]bool // replicas that may have rotted while the DataNode was down
	commands    map[uint64]bool    // IDs of the commands sent, since lost ones are sent again
}

// commandHistory is what the inspector has learned from the calls of all DataNodes.
type commandHistory struct {
	epochOwners map[uint64]*namenode.NameNode
	processes   map[uint64]bool                // the DataNode processes that have called a NameNode
	moved       map[dfs.BlockID]bool           // the blocks of which a replica was moved
	recoveries  map[dfs.Block]protocol.Command // the newest recovery that was sent for each block
	// tooFewRacks holds the blocks of which a replica was to be deleted while the DataNodes in
	// service were on too few racks for the block's group.
	tooFewRacks map[dfs.BlockID]bool
}

func newCommandHistory() commandHistory {
	return commandHistory{
		epochOwners: map[uint64]*namenode.NameNode{},
		processes:   map[uint64]bool{},
		moved:       map[dfs.BlockID]bool{},
		recoveries:  map[dfs.Block]protocol.Command{},
		tooFewRacks: map[dfs.BlockID]bool{},
	}
}

func (in *Inspector) sessionLocked(nameNode, dataNode *Node) *session {
	sessions := in.nodeStateLocked(nameNode).sessions
	if sessions[dataNode] == nil {
		sessions[dataNode] = &session{
			lastContact: in.began,
			settledTerm: in.firstTerm,
			reported:    map[string]bool{},
			unverified:  map[dfs.Block]bool{},
			commands:    map[uint64]bool{},
		}
	}
	return sessions[dataNode]
}

// recordStart forgets what a node's previous process knew.
func (in *Inspector) recordStart(n *Node) {
	in.withLock(func() {
		state := in.nodeStateLocked(n)
		clear(state.sessions)
		clear(state.pendingDeletions)
		clear(state.deleting)
		if state.hasLostState {
			state.epoch = 0 // it may learn the epoch again only after ForgetFaults
		}
		before := state.openAtStart
		state.epochAtStart, state.openAtStart = 0, nil
		if !in.c.isNameNode(n) && !n.hasArray {
			for _, v := range in.volumeViewsLocked(n, currentState) {
				if v.disks[0].isLeftOut.Load() {
					for _, file := range v.listReplicaFiles(v.pool + "/finalized") {
						state.absentReplicas[file.id] = true
					}
				} else {
					state.epochAtStart = max(state.epochAtStart, v.readEpoch())
				}
				state.openAtStart = append(state.openAtStart, v.listReplicaFiles(v.pool+"/rbw")...)
				for id, writes := range v.logged {
					if !slices.ContainsFunc(v.readReplicas(id), func(r diskReplica) bool { return r.finalized }) {
						file := replicaFile{id: id, genStamp: writes[0].genStamp}
						state.openAtStart = append(state.openAtStart, file)
					}
				}
			}
			if len(n.volumes()) < len(n.Disks) { // only the volume that is left out may have the epoch
				state.epoch = min(state.epoch, state.epochAtStart)
			}
		}
		if n.currentIncarnation().followsShutdown { // its witnesses remain witnesses
			state.openAtStart = before
		}
	})
}

// checkRPC checks a call that a NameNode has executed.
func (in *Inspector) checkRPC(call RPC) {
	if in.c.isNameNode(call.Caller) {
		in.withLock(func() { in.checkRaftRPCLocked(call) })
		return
	}
	// Without the overlay, the NameNode's state may have changed since it executed the call.
	if call.Err != nil || !deterministic.Enabled() {
		return
	}
	nn := call.NameNode
	switch req := call.Request.(type) {
	case *control.RegisterRequest:
		role, _ := nn.Role()
		in.withLock(func() { in.checkRegistrationLocked(call, req, role.Term) })
	case *control.HeartbeatRequest:
		in.checkHeartbeat(call, req, call.Response.(*control.HeartbeatReply))
	case *control.BlockReportRequest:
		in.recordBlockReport(call, req)
	case *control.IncrementalRequest:
		in.withLock(func() { in.checkReplicaEventsLocked(call, req.Events) })
	case *control.CommitSyncRequest:
		in.withLock(func() { in.checkRecoveryResultLocked(req) })
	}
}

// checkRegistrationLocked checks that a restarted DataNode knows the highest epoch on its volumes.
func (in *Inspector) checkRegistrationLocked(call RPC, req *control.RegisterRequest, term uint64) {
	n, s := call.Caller, in.sessionLocked(call.Server, call.Caller)
	s.lastContact, s.settledTerm = time.Now(), term
	if s.process != req.Process {
		s.process = req.Process
		clear(s.reported)
	}

	// A start goes on without a volume that has stalled, and that may be the one with the epoch.
	hasFailed := func(report dfs.StorageReport) bool { return report.Failed }
	mayLackVolume := n.currentIncarnation().hadDiskError.Load() || slices.ContainsFunc(req.Storages, hasFailed)
	stored := in.nodeStateLocked(n).epochAtStart
	if req.ServedEpoch < stored && !in.commands.processes[req.Process] && !mayLackVolume {
		in.addViolationLocked(checkEpoch, "%v starts with epoch %s, but a volume has %s",
			n, protocol.FormatEpoch(req.ServedEpoch), protocol.FormatEpoch(stored))
	}
	in.commands.processes[req.Process] = true
}

// recordBlockReport notes the replicas of complete blocks that a DataNode has found at startup.
func (in *Inspector) recordBlockReport(call RPC, req *control.BlockReportRequest) {
	var s *session
	var isFirst bool
	in.withLock(func() {
		s = in.sessionLocked(call.Server, call.Caller)
		isFirst = s.process != 0 && !s.reported[req.Storage]
		s.reported[req.Storage] = true
	})
	if !isFirst {
		return
	}
	// The NameNode has decoded the same report without an error.
	_ = control.DecodeReplicas(req.Blocks, req.Count, func(r protocol.Replica) error {
		b, _, _ := call.NameNode.FsckBlock(fsckCaller, r.Block.ID) // an unknown block is incomplete
		if b.Complete && b.GenStamp == r.Block.GenStamp {
			in.withLock(func() { s.unverified[r.Block] = true })
		}
		return nil
	})
}

// checkReplicaEventsLocked checks that no command has deleted a newer replica than it named.
func (in *Inspector) checkReplicaEventsLocked(call RPC, events []protocol.ReplicaEvent) {
	n, state := call.Caller, in.nodeStateLocked(call.Caller)
	for _, e := range events {
		state.arrayDeletions = cloneWithout(state.arrayDeletions, e.Block.ID)
		if e.DeleteHint != "" {
			in.commands.moved[e.Block.ID] = true
		}
		if e.Kind == protocol.EventReceived || e.Kind == protocol.EventVerified {
			delete(in.sessionLocked(call.Server, n).unverified, e.Block)
		}
		if e.Kind == protocol.EventDeleted && e.Storage != "" && !state.mayHaveLostReplica(e.Block.ID) &&
			state.newerReplicas[e.Block.ID] == e.Block.GenStamp &&
			state.deletedStamps[e.Block.ID] < e.Block.GenStamp {
			in.addViolationLocked(checkDeletion, "%v deletes %v on a command for stamp %d",
				n, e.Block, state.deletedStamps[e.Block.ID])
		}
	}
}

// recordDeletionLocked notes that a DataNode without an array begins to delete its replica of b.
func (in *Inspector) recordDeletionLocked(n *Node, epoch uint64, b dfs.Block) {
	state := in.nodeStateLocked(n)
	state.deletedStamps[b.ID] = max(state.deletedStamps[b.ID], b.GenStamp)
	replicas := in.readReplicasLocked(n, b.ID, currentState)
	switch {
	case len(replicas) != 1 || state.mayHaveLostReplica(b.ID):
	case replicas[0].genStamp > b.GenStamp:
		state.newerReplicas[b.ID] = replicas[0].genStamp
	case replicas[0].finalized && !in.isUnknownToDataNode(n, dfs.Block{ID: b.ID}):
		state.pendingDeletions[replicas[0].metaFile] = epoch
	}
}

// recordRefusal notes that a DataNode is not going to delete its replica of a block after all.
func (in *Inspector) recordRefusal(n *Node, id dfs.BlockID) {
	in.withLock(func() {
		state := in.nodeStateLocked(n)
		state.arrayDeletions = cloneWithout(state.arrayDeletions, id)
		maps.DeleteFunc(state.pendingDeletions, func(file string, _ uint64) bool {
			replica, _ := parseReplicaPath(file)
			return replica.id == id
		})
	})
}

// checkHeartbeat checks a DataNode's claim to be settled, and the commands in the response.
func (in *Inspector) checkHeartbeat(
	call RPC, req *control.HeartbeatRequest, resp *control.HeartbeatReply,
) {
	role, _ := call.NameNode.Role()
	var commands []protocol.Command
	in.withLock(func() {
		s, state := in.sessionLocked(call.Server, call.Caller), in.nodeStateLocked(call.Caller)
		s.lastContact = time.Now()
		in.commands.processes[req.Process] = true
		for _, dir := range req.FailedVolumes { // the NameNode counts no replica there
			maps.DeleteFunc(state.pendingDeletions, func(file string, _ uint64) bool {
				return strings.HasPrefix(file, dir+"/")
			})
		}
		for file, epoch := range state.pendingDeletions {
			if replica, _ := parseReplicaPath(file); epoch < req.SettledEpoch && !state.mayHaveLostReplica(replica.id) {
				in.addViolationLocked(checkEpoch, "%v claims to be settled while it deletes %s",
					call.Caller, file)
			}
		}
		if !resp.Active {
			return
		}
		if req.SettledEpoch >= resp.Epoch {
			s.settledTerm = role.Term
		}
		if owner := in.commands.epochOwners[resp.Epoch]; owner != nil && owner != call.NameNode {
			in.addViolationLocked(checkOneActive, "%v is active in another NameNode's epoch, %s",
				call.Server, protocol.FormatEpoch(resp.Epoch))
		}
		in.commands.epochOwners[resp.Epoch] = call.NameNode
		for _, cmd := range resp.Commands {
			if cmd.Kind == protocol.CmdMove {
				in.commands.moved[cmd.Block.ID] = true
			}
			if !s.commands[cmd.ID] {
				s.commands[cmd.ID] = true
				commands = append(commands, cmd)
			}
		}
	})
	for _, cmd := range commands {
		switch cmd.Kind {
		case protocol.CmdTransfer:
			in.checkTransferCommand(call.NameNode, cmd.Block.ID)
		case protocol.CmdRecover:
			in.checkRecoveryCommand(call.NameNode, cmd)
		case protocol.CmdInvalidate:
			for _, b := range cmd.Blocks {
				in.checkDeletionCommand(call, role.Term, b)
				in.recordRackShortage(call.NameNode, b.ID)
			}
		}
	}
}

// checkTransferCommand checks a block's protection before a copy can hide that it was reduced.
func (in *Inspector) checkTransferCommand(nn *namenode.NameNode, id dfs.BlockID) {
	b, path, _ := nn.FsckBlock(fsckCaller, id) // an unknown block has no path
	if path != "" && nn == in.lastActiveNameNode() {
		g := findParityGroup(nn.ParityGroups(), id)
		in.withLock(func() { in.checkProtectionLocked(&b, g, func(diskReplica) bool { return false }) })
	}
}

// checkDeletionCommand checks that a NameNode deletes an excess replica only if it has reason to
// trust the remaining replicas, and the other blocks of the stripe.
func (in *Inspector) checkDeletionCommand(call RPC, term uint64, deleted dfs.Block) {
	b, path, err := call.NameNode.FsckBlock(fsckCaller, deleted.ID)
	isExcess := func(r protocol.ReplicaHealth) bool {
		return r.Node.IP == call.Caller.IP && r.Condition == protocol.ReplicaExcess &&
			r.Index == deleted.ID.Index()
	}
	if err != nil || path == "" || !b.Complete || b.GenStamp != deleted.GenStamp ||
		!slices.ContainsFunc(b.Replicas, isExcess) {
		return
	}
	stripe, want := listStoredBlocks(&b), b.Expected
	if g := findParityGroup(call.NameNode.ParityGroups(), b.ID); g != nil {
		stripe = listParityGroupBlocks(g)
	}
	if len(stripe) > 1 {
		want = 1
	}
	for _, stored := range stripe {
		health, _, _ := call.NameNode.FsckBlock(fsckCaller, stored.ID) // no block, no replicas
		in.withLock(func() {
			in.counts[checkDeletionCommand]++
			needsVerification := stored.ID == deleted.ID && !in.commands.moved[stored.ID]
			trusted := countFunc(health.Replicas, func(r protocol.ReplicaHealth) bool {
				s := in.sessionLocked(call.Server, findNode(in.c.DataNodes, r.Node.IP))
				return r.Condition.IsLive() && r.Index == stored.ID.Index() &&
					time.Since(s.lastContact) <= in.c.cfg.chooseTimer(staleInterval, defaultStaleInterval) && s.settledTerm == term &&
					!(needsVerification && s.unverified[stored])
			})
			if trusted < min(want, in.tolerance+1) {
				in.addViolationLocked(checkDeletionCommand, "%v relies on stale, unsettled or unverified "+
					"replicas of %v to delete %v on %v", call.Server, stored, deleted, call.Caller)
			}
		})
	}
}

// checkRecoveryCommand checks that a recovery starts from the block's generation stamp. From an
// older one, it would accept stale replicas or give the recovered ones another stamp.
func (in *Inspector) checkRecoveryCommand(nn *namenode.NameNode, cmd protocol.Command) {
	b, _, err := nn.FsckBlock(fsckCaller, cmd.Block.ID)
	in.withLock(func() {
		in.counts[checkRecovery]++
		if cmd.RecoveryID > in.commands.recoveries[cmd.Block].RecoveryID {
			in.commands.recoveries[cmd.Block] = cmd
		}
		if err == nil && cmd.Block.GenStamp < b.GenStamp && b.GenStamp < cmd.RecoveryID {
			in.addViolationLocked(checkRecovery, "recovery %d starts from %v, which has become %v",
				cmd.RecoveryID, cmd.Block, b.Block)
		}
	})
}

// checkRecoveryResultLocked checks that a NameNode has accepted only the newest recovery of a
// block, and that the recovered replicas are durable.
func (in *Inspector) checkRecoveryResultLocked(req *control.CommitSyncRequest) {
	if req.Delete {
		return
	}
	cmd := in.commands.recoveries[req.Block]
	if cmd.RecoveryID > req.NewStamp {
		in.addViolationLocked(checkRecovery, "recovery %d of %v is accepted after %d has begun",
			req.NewStamp, req.Block, cmd.RecoveryID)
	}
	recovered := dfs.Block{ID: req.Block.ID, GenStamp: req.NewStamp, Length: req.NewLength}
	for _, target := range req.Targets {
		if n := findNode(in.c.DataNodes, target.Node.IP); n != nil && !recovered.ID.IsStriped() {
			in.checkDurableReplicaLocked(n, recovered)
			if !req.Unproven { // otherwise checkUnprovenBlocks requires the longer replicas to be kept
				in.checkRecoveredLengthLocked(n, cmd, req.NewLength)
			}
		}
	}
}

// checkRecoveredLengthLocked checks that n, if it has crashed and may have lost writes, has not
// alone decided on a length that all other replicas exceed.
func (in *Inspector) checkRecoveredLengthLocked(n *Node, cmd protocol.Command, length int64) {
	b := cmd.Block
	isReplica := func(f replicaFile) bool { return f.id == b.ID && f.genStamp == b.GenStamp }
	if cmd.NewLength >= 0 || !slices.ContainsFunc(in.nodeStateLocked(n).openAtStart, isReplica) {
		return
	}
	isLonger := func(r diskReplica) bool {
		return r.genStamp == b.GenStamp && int64(len(r.data)) > length && !r.corrupt
	}
	longer := countFunc(cmd.Targets, func(t protocol.Target) bool {
		other := findNode(in.c.DataNodes, t.Node.IP)
		return len(in.nodeStateLocked(other).failedDisks) == 0 &&
			slices.ContainsFunc(in.readReplicasLocked(other, b.ID, currentState), isLonger)
	})
	if longer > 0 && longer == len(cmd.Targets)-1 {
		in.addViolationLocked(checkRecovery, "the restarted %v alone cuts %v to %d bytes", n, b, length)
	}
}
