package raidgroup_test

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// parityCluster is a simulated cluster with parity groups and block data. Every interaction between
// NameNode and DataNodes is a separate step: commands wait in inboxes, responses and edits in
// flight can be reordered, and a restarted NameNode knows of none of them.
type parityCluster struct {
	*fakeCluster
	blockData map[dfs.BlockID][]byte
	acked     map[dfs.BlockID]bool
	corrupt   map[string]bool // set of corrupt replicas, keyed by replicaKey
	forged    map[string]bool // replicas with altered data but a matching CRC
	inbox     map[*fakeNode][]protocol.Command
	steps     []pendingStep // messages and edits in flight, oldest first
	cfg       blockmanager.Config
	// repairPending is true from an injected failure until redundancy is restored.
	repairPending     bool
	undetectableUntil time.Time   // a DataNode's death cannot be detected before this time
	rejectEdit        func() bool // reports whether to reject the next edit
	holdTransfers     bool        // makes runFor stop at each DataNode's first transfer command
	afterCommand      func()      // if set, runs after each command that a DataNode executes
	skipsInvariants   bool        // makes runFor and deliverPendingMessage omit checkInvariants
	copiedBytes       int64
	diskBytes         int64 // bytes that the DataNodes have read and written
	trace             []string
}

type pendingStep struct {
	name string
	run  func()
}

var parityTestConfig = blockmanager.Config{
	Seed:     1,
	Liveness: blockmanager.Liveness{MaxPause: time.Hour, Recheck: time.Second, Stale: 10 * time.Second},
	Repair: blockmanager.RepairConfig{
		PendingTimeout:       time.Minute,
		DecommissionInterval: 6 * time.Second,
		SweepInterval:        -1, // the slow sweep would hide a missed event
	},
	Parity: raidgroup.Config{Idle: 10 * time.Second, Retry: 5 * time.Second},
}

func newParityCluster(t require.TestingT, nodes int, racks ...string) *parityCluster {
	w := &parityCluster{fakeCluster: newFakeCluster(t, parityTestConfig), blockData: map[dfs.BlockID][]byte{}, acked: map[dfs.BlockID]bool{},
		corrupt: map[string]bool{}, inbox: map[*fakeNode][]protocol.Command{}, cfg: parityTestConfig}
	for i := range nodes {
		rack := ""
		if len(racks) > 0 {
			rack = racks[i%len(racks)]
		}
		w.addNode(rack)
	}
	w.beforeRegister, w.afterReport = w.executePendingInvalidations, w.reportCorruptReplicas
	w.m.SetStartupMode(w.now, false)
	w.tickUntilIdle()
	return w
}

// executePendingInvalidations executes the replica deletions queued for a DataNode. It is called
// before the DataNode registers, so that its block report lists no replica that is about to vanish.
func (pc *parityCluster) executePendingInvalidations(n *fakeNode) {
	pc.inbox[n] = slices.DeleteFunc(pc.inbox[n], func(c protocol.Command) bool {
		if c.Kind != protocol.CmdInvalidate {
			return false
		}
		for _, b := range c.Blocks {
			for _, disk := range n.disks {
				if disk[b.ID].Block.GenStamp == b.GenStamp {
					pc.tracef("%s removes %d, late", n.reg.Node.UUID, b.ID)
					delete(disk, b.ID)
				}
			}
		}
		return true
	})
}

// reportCorruptReplicas reports a restarted DataNode's corrupt replicas again, as its scrub would.
func (pc *parityCluster) reportCorruptReplicas(n *fakeNode) {
	for id, f := range pc.facts {
		if pc.corrupt[replicaKey(n, id)] {
			pc.m.MarkReplicaCorrupt(pc.now, dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}, n.reg.Node.UUID, "", false)
		}
	}
}

func replicaKey(n *fakeNode, id dfs.BlockID) string { return fmt.Sprint(n.reg.Node.UUID, " ", id) }

func (pc *parityCluster) tracef(format string, args ...any) {
	pc.trace = append(pc.trace, fmt.Sprintf("%s ", pc.now.Format("04:05"))+fmt.Sprintf(format, args...))
}

// hasGoodReplica reports whether a DataNode actually has an intact, current replica.
func (pc *parityCluster) hasGoodReplica(n *fakeNode, id dfs.BlockID) bool {
	f, ok := pc.facts[id]
	if !n.up || !ok || pc.corrupt[replicaKey(n, id)] {
		return false
	}
	for _, disk := range n.disks {
		if r, has := disk[id]; has && r.State == dfs.ReplicaFinalized && r.Block.GenStamp == f.GenStamp && r.Block.Length == f.Length {
			return true
		}
	}
	return false
}

// nodeMasksByBlock returns, for each block, a bit mask of the DataNodes with a good replica.
func (pc *parityCluster) nodeMasksByBlock() map[dfs.BlockID]uint64 {
	all := make(map[dfs.BlockID]uint64, len(pc.facts))
	for i, n := range pc.nodes {
		if !n.up {
			continue
		}
		for _, disk := range n.disks {
			for id, r := range disk {
				f, ok := pc.facts[id]
				if ok && r.State == dfs.ReplicaFinalized && r.Block.GenStamp == f.GenStamp && r.Block.Length == f.Length &&
					(len(pc.corrupt) == 0 || !pc.corrupt[replicaKey(n, id)]) {
					all[id] |= 1 << i
				}
			}
		}
	}
	return all
}

// isBlockReadableWithoutNodes reports whether a block can be read or reconstructed if the DataNodes
// in the bit mask lostNodes are lost.
func (pc *parityCluster) isBlockReadableWithoutNodes(holderMasks map[dfs.BlockID]uint64, id dfs.BlockID, lostNodes uint64) bool {
	if holderMasks[id]&^lostNodes != 0 {
		return true
	}
	g, ok := pc.groups[pc.facts[id].Group]
	if !ok || holderMasks[g.Parity.ID]&^lostNodes == 0 {
		return false
	}
	for _, p := range g.Members {
		if p.Block.ID != id && holderMasks[p.Block.ID]&^lostNodes == 0 {
			return false
		}
	}
	return true
}

// checkInvariants runs after every simulation step. Every acknowledged block must be readable and,
// unless a repair is pending, must survive the loss of any one DataNode. A repair counts as pending
// until every block has a replica again.
func (pc *parityCluster) checkInvariants() {
	masks := pc.nodeMasksByBlock()
	robust := true
	for id := range pc.acked {
		if !pc.isBlockReadableWithoutNodes(masks, id, 0) {
			pc.failWithTrace("%v can't be read", id)
		}
		robust = robust && masks[id] != 0
		for i, n := range pc.nodes {
			if !pc.isBlockReadableWithoutNodes(masks, id, 1<<i) {
				robust = false
				if !pc.repairPending {
					pc.failWithTrace("%v (group %v) would be lost with %s", id, pc.facts[id].Group, n.reg.Node.UUID)
				}
			}
		}
	}
	if robust {
		pc.repairPending = pc.repairPending && (pc.now.Before(pc.undetectableUntil) || pc.hasPendingInvalidations())
	}
}

func (pc *parityCluster) checkInvariantsUnlessSkipped() {
	if !pc.skipsInvariants {
		pc.checkInvariants()
	}
}

// hasPendingInvalidations reports whether any invalidation is scheduled but not yet executed.
func (pc *parityCluster) hasPendingInvalidations() bool {
	for _, list := range pc.inbox {
		if slices.ContainsFunc(list, func(c protocol.Command) bool { return c.Kind == protocol.CmdInvalidate }) {
			return true
		}
	}
	return false
}

func (pc *parityCluster) failWithTrace(format string, args ...any) {
	for _, line := range pc.trace[max(0, len(pc.trace)-200):] {
		fmt.Println(line)
	}
	fmt.Printf(format+"\n", args...)
	require.Fail(pc.t, fmt.Sprintf(format, args...))
}

// writeBlock simulates a client's successful write of a block to all DataNodes of its pipeline. It
// returns the block's ID, or 0 if block placement fails.
func (pc *parityCluster) writeBlock(policy uint8, replication, size int, writer *fakeNode) dfs.BlockID {
	count := replication
	if dfs.ParityGroupSize(policy) > 0 {
		count = 2
	}
	r := &blockmanager.PlaceRequest{Count: count, Size: testBlockSize, Policy: policy}
	if writer != nil {
		r.Writer = netip.MustParseAddr(writer.reg.Node.IP)
	}
	targets := pc.m.ChooseTargets(r)
	pc.lastBlockID++
	pc.lastGenStamp++
	b := dfs.Block{ID: pc.lastBlockID, GenStamp: pc.lastGenStamp, Length: int64(size)}
	if len(targets) < min(2, count) || slices.ContainsFunc(targets, func(t protocol.Target) bool { return !pc.nodeByUUID(t.Node.UUID).up }) {
		return 0
	}
	pc.facts[b.ID] = protocol.BlockMeta{GenStamp: b.GenStamp, Replication: uint16(replication), Policy: policy, State: protocol.BlockUnderConstruction}
	pc.m.BlockAllocated(pc.now, b, targets)
	pc.blockData[b.ID] = make([]byte, size)
	for i := range pc.blockData[b.ID] {
		pc.blockData[b.ID][i] = byte(int(b.ID)*31 + i*7 + i*i + 1)
	}
	for _, t := range targets {
		pc.storeReplica(pc.nodeByUUID(t.Node.UUID), t.Storage, b)
		pc.sendIncrementalReport(pc.nodeByUUID(t.Node.UUID), t.Storage, protocol.EventReceived, b)
	}
	pc.completeBlock(b)
	pc.acked[b.ID] = true
	pc.tracef("write %d len %d policy %d on %v", b.ID, size, policy, targetUUIDs(targets))
	return b.ID
}

func targetUUIDs(targets []protocol.Target) (list []string) {
	for _, t := range targets {
		list = append(list, t.Node.UUID)
	}
	return list
}

func (pc *parityCluster) storeReplica(n *fakeNode, volume string, b dfs.Block) {
	n.disks[volume][b.ID] = protocol.Replica{Block: b}
	pc.diskBytes += b.Length
	delete(pc.corrupt, replicaKey(n, b.ID))
}

// sendIncrementalReport sends an incremental block report for one replica. If the NameNode does not
// know the DataNode, the DataNode registers instead.
func (pc *parityCluster) sendIncrementalReport(n *fakeNode, volume string, kind protocol.EventKind, b dfs.Block) {
	err := pc.m.ProcessIncrementalReport(pc.now, n.reg.Node.UUID, []protocol.ReplicaEvent{{Kind: kind, Storage: volume, Block: b}})
	if err != nil {
		require.True(pc.t, dfs.Is(err, dfs.UnregisteredDataNode))
		pc.startNode(n)
	}
}

func (pc *parityCluster) queueInFlightMessage(name string, run func()) {
	pc.steps = append(pc.steps, pendingStep{name, run})
}

// deliverPendingMessage delivers the i-th message or edit in flight and checks the invariants.
func (pc *parityCluster) deliverPendingMessage(i int) {
	s := pc.steps[i]
	pc.steps = slices.Delete(pc.steps, i, i+1)
	pc.tracef("%s", s.name)
	s.run()
	pc.checkInvariantsUnlessSkipped()
}

// heartbeatAndQueueCommands sends a heartbeat and queues the returned commands in the node's inbox.
func (pc *parityCluster) heartbeatAndQueueCommands(n *fakeNode) {
	pc.inbox[n] = append(pc.inbox[n], pc.sendHeartbeat(n)...)
}

// executeNextCommand executes the first command in a DataNode's inbox.
func (pc *parityCluster) executeNextCommand(n *fakeNode) {
	if len(pc.inbox[n]) == 0 || !n.up {
		return
	}
	c := pc.inbox[n][0]
	pc.inbox[n] = pc.inbox[n][1:]
	switch c.Kind {
	case protocol.CmdInvalidate:
		for _, b := range c.Blocks {
			for v, disk := range n.disks {
				if r, ok := disk[b.ID]; ok && r.Block.GenStamp == b.GenStamp {
					pc.tracef("%s removes %d", n.reg.Node.UUID, b.ID)
					delete(disk, b.ID)
					delete(pc.corrupt, replicaKey(n, b.ID))
					pc.sendIncrementalReport(n, v, protocol.EventDeleted, r.Block)
				}
			}
		}
	case protocol.CmdTransfer:
		pc.executeCopyCommand(n, c)
	case protocol.CmdReconstruct:
		pc.executeEncodeCommand(n, c)
	case protocol.CmdVerify:
		pc.executeVerifyCommand(n, c)
	case protocol.CmdVerifyDigest:
		pc.executeVerifyDigestCommand(n, c)
	case protocol.CmdReport:
		n.reportRequest = uint64(c.Value)
		for v := range n.disks {
			pc.sendFullReport(n, v)
		}
	}
	if pc.afterCommand != nil {
		pc.afterCommand()
	}
	pc.checkInvariantsUnlessSkipped()
}

func (pc *parityCluster) executeCopyCommand(n *fakeNode, c protocol.Command) {
	pc.copiedBytes += c.Block.Length
	pc.diskBytes += c.Block.Length
	for _, t := range c.Targets {
		to := pc.nodeByUUID(t.Node.UUID)
		if !pc.hasGoodReplica(n, c.Block.ID) || !to.up || to.disks[t.Storage][c.Block.ID].Block.ID != 0 ||
			to.freeBytes() < c.Block.Length {
			pc.tracef("%s can't copy %d to %s", n.reg.Node.UUID, c.Block.ID, t.Node.UUID)
			pc.sendIncrementalReport(n, t.Storage, protocol.EventNotCopied, c.Block)
			continue
		}
		pc.tracef("%s copies %d to %s", n.reg.Node.UUID, c.Block.ID, t.Node.UUID)
		pc.storeReplica(to, t.Storage, c.Block)
		pc.sendIncrementalReport(to, t.Storage, protocol.EventReceived, c.Block)
	}
}

// executeEncodeCommand simulates an encoding or reconstruction: it reads the sources, computes the
// block, reports it and responds.
func (pc *parityCluster) executeEncodeCommand(n *fakeNode, c protocol.Command) *protocol.ReconstructionResult {
	r := protocol.ReconstructionResult{UUID: n.reg.Node.UUID, Block: c.Block, Storage: c.Targets[0].Storage}
	var parts [][]byte
	for _, s := range c.Sources {
		place := slices.IndexFunc(s.Targets, func(t protocol.Target) bool { return pc.hasGoodReplica(pc.nodeByUUID(t.Node.UUID), s.Block.ID) })
		if place < 0 {
			r.Err = "no source of " + s.Block.String()
			break
		}
		if pc.nodeByUUID(s.Targets[place].Node.UUID) != n {
			pc.tracef("  reads %d from %s", s.Block.ID, s.Targets[place].Node.UUID)
		}
		pc.diskBytes += s.Block.Length * int64(len(s.Targets)) // it compares all replicas
		data := pc.blockData[s.Block.ID]
		crc := crc32.Checksum(data, protocol.Castagnoli)
		if s.HasCRC {
			require.Equal(pc.t, s.CRC, crc)
		}
		parts = append(parts, data)
		r.Members = append(r.Members, protocol.ParityMember{Block: s.Block, CRC: crc, Checksum: dfs.ChecksumCRC32C, BytesPer: 512,
			Digest: sha256.Sum256(data)})
	}
	if has, ok := n.disks[r.Storage][c.Block.ID]; ok && !pc.corrupt[replicaKey(n, c.Block.ID)] && r.Err == "" && has.Block != c.Block {
		r.Err = "another replica is there"
	}
	if lacking := c.Block.Length - n.freeBytes(); lacking > n.reserve || lacking > 0 && !c.MayUseReserve {
		r.Err = "out of space"
	}
	if r.Err == "" {
		longest := 0
		for _, p := range parts {
			longest = max(longest, len(p))
		}
		full := make([]byte, longest)
		require.NoError(pc.t, raid.Encode(full, parts...))
		out := make([]byte, c.Block.Length)
		copy(out, full)
		r.CRC = crc32.Checksum(out, protocol.Castagnoli)
		r.Digest = sha256.Sum256(out)
		if c.Sum.HasCRC {
			require.Equal(pc.t, c.Sum.CRC, r.CRC, "%v made of %v", c.Block, c.Sources)
		}
		if old, ok := pc.blockData[c.Block.ID]; ok {
			require.Equal(pc.t, old, out, "rebuilt otherwise than it was")
		}
		pc.blockData[c.Block.ID] = out
		pc.tracef("%s makes %d of %d", n.reg.Node.UUID, c.Block.ID, len(parts))
		pc.storeReplica(n, r.Storage, c.Block)
		pc.sendIncrementalReport(n, r.Storage, protocol.EventReceived, c.Block)
	} else {
		pc.tracef("%s can't make %d: %s", n.reg.Node.UUID, c.Block.ID, r.Err)
	}
	m := pc.m
	pc.queueInFlightMessage(fmt.Sprintf("%s's answer about %d", n.reg.Node.UUID, c.Block.ID), func() {
		formed, err := pc.m.ProcessEncodeResult(pc.now, &r)
		if err != nil {
			pc.tracef("  %v", err)
		}
		if formed != nil {
			require.Same(pc.t, m, pc.m)
			pc.tracef("  is to be logged")
			pc.queueInFlightMessage(fmt.Sprintf("log %d", c.Block.ID), func() { pc.commitGroup(m, formed) })
		}
	})
	return &r
}

func (pc *parityCluster) executeVerifyCommand(n *fakeNode, c protocol.Command) {
	for _, b := range c.Blocks {
		for volume, disk := range n.disks {
			switch r, ok := disk[b.ID]; {
			case ok && pc.corrupt[replicaKey(n, b.ID)]:
				pc.m.MarkReplicaCorrupt(pc.now, r.Block, n.reg.Node.UUID, volume, false)
			case ok:
				pc.sendIncrementalReport(n, volume, protocol.EventVerified, r.Block)
			}
		}
	}
}

func (pc *parityCluster) executeVerifyDigestCommand(n *fakeNode, c protocol.Command) {
	data := pc.blockData[c.Block.ID]
	r := protocol.ReconstructionResult{UUID: n.reg.Node.UUID, Block: c.Block, CRC: crc32.Checksum(data, protocol.Castagnoli), Digest: sha256.Sum256(data)}
	if pc.forged[replicaKey(n, c.Block.ID)] {
		pc.corrupt[replicaKey(n, c.Block.ID)] = true
		pc.reportCorruptReplicas(n)
	}
	if !pc.hasGoodReplica(n, c.Block.ID) {
		r = protocol.ReconstructionResult{UUID: r.UUID, Block: c.Block, Err: "no good replica"}
	}
	pc.queueInFlightMessage(fmt.Sprintf("%s has verified %d", r.UUID, c.Block.ID), func() {
		_, err := pc.m.ProcessEncodeResult(pc.now, &r)
		require.NoError(pc.t, err)
	})
}

// commitGroup simulates applying the edit that adds a newly encoded parity group to the namespace.
func (pc *parityCluster) commitGroup(m *blockmanager.Manager, formed *raidgroup.EncodedGroup) {
	if m != pc.m {
		return // the edit was lost in a NameNode restart
	}
	g := formed.Group
	stale := pc.rejectEdit != nil && pc.rejectEdit()
	for _, p := range g.Members {
		f, ok := pc.facts[p.Block.ID]
		if !ok || f.State != protocol.BlockCompleted || f.GenStamp != p.Block.GenStamp || f.Length != p.Block.Length || f.Kind != protocol.BlockOfFile ||
			f.Group != 0 && f.Group != formed.Replaces {
			stale = true
		}
	}
	old, replaces := pc.groups[formed.Replaces]
	if stale || formed.Replaces != 0 && !replaces {
		pc.tracef("  is stale")
		pc.m.AbortParityEncode(pc.now, g.Parity.ID)
		return
	}
	c := &protocol.GroupChange{Group: g}
	if replaces {
		pc.removeGroup(old, g.Members, c)
	}
	for _, p := range g.Members {
		f := pc.facts[p.Block.ID]
		f.Group = g.Parity.ID
		pc.facts[p.Block.ID] = f
	}
	pc.groups[g.Parity.ID] = g
	pc.facts[g.Parity.ID] = protocol.BlockMeta{
		GenStamp: g.Parity.GenStamp,
		Length:   g.Parity.Length,
		State:    protocol.BlockCompleted,
		Kind:     protocol.BlockOfParity,
		Group:    g.Parity.ID,
	}
	pc.notifyGroupChange(m, c)
}

func (pc *parityCluster) notifyGroupChange(m *blockmanager.Manager, c *protocol.GroupChange) {
	pc.queueInFlightMessage(fmt.Sprintf("group %d is reported, left %v", c.Group.Parity.ID, c.Left), func() {
		if m == pc.m {
			pc.m.ParityGroupChanged(pc.now, c)
		}
	})
}

// removeGroup removes a parity group from the fake namespace. The stay argument lists the data
// blocks that move to its replacement.
func (pc *parityCluster) removeGroup(old protocol.ParityGroup, stay []protocol.ParityMember, c *protocol.GroupChange) {
	for _, p := range old.Members {
		if slices.ContainsFunc(stay, func(s protocol.ParityMember) bool { return s.Block.ID == p.Block.ID }) {
			continue
		}
		if p.Departed {
			delete(pc.facts, p.Block.ID)
			c.Removed = append(c.Removed, p.Block)
			continue
		}
		f := pc.facts[p.Block.ID]
		f.Group = 0
		pc.facts[p.Block.ID] = f
		c.Left = append(c.Left, p.Block)
	}
	c.Removed = append(c.Removed, old.Parity)
	delete(pc.facts, old.Parity.ID)
	delete(pc.groups, old.Parity.ID)
}

// schedulePlannedGroupChanges fetches the planned parity group changes and schedules their
// commands.
func (pc *parityCluster) schedulePlannedGroupChanges() {
	m := pc.m
	for _, p := range m.PlanParityGroupChanges(pc.now, 8) {
		pc.tracef("plan %+v", p)
		for i, b := range p.Members {
			require.NotContains(pc.t, p.Members[:i], b, "no block is in a group twice")
		}
		if p.Dissolve {
			if old, ok := pc.groups[p.Replaces]; ok {
				c := &protocol.GroupChange{}
				pc.removeGroup(old, nil, c)
				pc.notifyGroupChange(m, c)
				pc.checkInvariantsUnlessSkipped()
			}
			continue
		}
		pc.lastBlockID++
		pc.lastGenStamp++
		pc.m.ScheduleParityEncode(pc.now, p, dfs.Block{ID: pc.lastBlockID, GenStamp: pc.lastGenStamp})
	}
}

// removeFile simulates deleting a block's file. A block in a parity group is only marked as
// deleted.
func (pc *parityCluster) removeFile(id dfs.BlockID) {
	f := pc.facts[id]
	b := dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
	delete(pc.acked, id)
	pc.tracef("remove %d of group %d", id, f.Group)
	g, grouped := pc.groups[f.Group]
	if !grouped {
		pc.removeBlock(b)
		return
	}
	f.Kind = protocol.BlockOfDeletedFile
	pc.facts[id] = f
	departed := 0
	g.Members = slices.Clone(g.Members)
	for i := range g.Members {
		if g.Members[i].Block.ID == id {
			g.Members[i].Departed = true
		}
		if g.Members[i].Departed {
			departed++
		}
	}
	pc.groups[f.Group] = g
	var deleted []dfs.Block
	if departed == len(g.Members) {
		c := &protocol.GroupChange{}
		pc.removeGroup(g, nil, c)
		deleted = c.Removed
	}
	m := pc.m
	pc.queueInFlightMessage(fmt.Sprintf("touched %d", g.Parity.ID), func() {
		if m == pc.m {
			m.BlocksDeleted(pc.now, deleted)
			m.DataBlocksDeleted(pc.now, []dfs.BlockID{g.Parity.ID})
		}
	})
}

func (pc *parityCluster) setStoragePolicy(id dfs.BlockID, policy uint8) {
	f := pc.facts[id]
	f.Policy = policy
	pc.facts[id] = f
	pc.tracef("policy of %d is %d", id, policy)
	pc.m.QueueStoragePolicyMoves(pc.now, id, 1)
}

// restartNameNode replaces the block manager, and the DataNodes register again.
func (pc *parityCluster) restartNameNode() {
	pc.tracef("the NameNode restarts")
	m, err := blockmanager.New(pc.cfg, pc)
	require.NoError(pc.t, err)
	pc.m = m
	for _, n := range pc.nodes {
		if n.up {
			pc.startNode(n)
		}
	}
	pc.tickUntilIdle()
	pc.m.SetStartupMode(pc.now, false)
	pc.tickUntilIdle()
}

// killNode simulates a DataNode's failure.
func (pc *parityCluster) killNode(n *fakeNode) {
	pc.tracef("%s dies", n.reg.Node.UUID)
	n.up = false
	pc.inbox[n] = nil
	pc.repairPending, pc.undetectableUntil = true, pc.now.Add(pc.cfg.Liveness.Stale+time.Second)
}

// restartNode restarts a DataNode with its old replicas, or with none if wipeDisk is set.
func (pc *parityCluster) restartNode(n *fakeNode, wipeDisk bool) {
	pc.tracef("%s is back, empty %v", n.reg.Node.UUID, wipeDisk)
	if wipeDisk {
		for v := range n.disks {
			n.disks[v] = map[dfs.BlockID]protocol.Replica{}
		}
	}
	pc.startNode(n)
}

// runFor advances time by d while all commands and messages are processed in order.
func (pc *parityCluster) runFor(d time.Duration) {
	for end := pc.now.Add(d); pc.now.Before(end); {
		pc.now = pc.now.Add(3 * time.Second)
		for _, n := range pc.nodes {
			if n.up {
				pc.heartbeatAndQueueCommands(n)
			}
		}
		for _, n := range pc.nodes {
			for n.up && len(pc.inbox[n]) > 0 {
				if pc.holdTransfers && pc.inbox[n][0].Kind == protocol.CmdTransfer {
					break
				}
				pc.executeNextCommand(n)
			}
		}
		for len(pc.steps) > 0 {
			pc.deliverPendingMessage(0)
		}
		pc.tickUntilIdle()
		pc.schedulePlannedGroupChanges()
		pc.checkInvariantsUnlessSkipped()
	}
}

// goodReplicaNodeIndexes returns the indexes of the DataNodes that have a good replica.
func (pc *parityCluster) goodReplicaNodeIndexes(id dfs.BlockID) (list []int) {
	for i, n := range pc.nodes {
		if pc.hasGoodReplica(n, id) {
			list = append(list, i)
		}
	}
	return list
}

// describeGroup formats a group's replica locations and the block manager's statistics.
func (pc *parityCluster) describeGroup(g protocol.ParityGroup) string {
	text := fmt.Sprintf("parity %d on %v", g.Parity.ID, pc.goodReplicaNodeIndexes(g.Parity.ID))
	for _, p := range g.Members {
		text += fmt.Sprintf(", %d on %v departed %v", p.Block.ID, pc.goodReplicaNodeIndexes(p.Block.ID), p.Departed)
	}
	return text + fmt.Sprintf("\n  stats %+v", pc.m.Stats(pc.now))
}

// requireSteadyStateReplicaLayout asserts that each grouped block has one replica, a group's blocks
// are on distinct DataNodes and, if possible, racks, ungrouped blocks are fully replicated, and no
// other replica exists.
func (pc *parityCluster) requireSteadyStateReplicaLayout() {
	racks := map[string]bool{}
	for _, n := range pc.nodes {
		if n.up {
			racks[n.reg.Location] = true
		}
	}
	for _, g := range pc.groups {
		nodes, used := map[int]bool{}, map[string]bool{}
		ids := []dfs.BlockID{g.Parity.ID}
		for _, p := range g.Members {
			if p.Departed {
				pc.failWithTrace("%v is still in %v: %s", p.Block, g.Parity, pc.describeGroup(g))
			}
			ids = append(ids, p.Block.ID)
		}
		for _, id := range ids {
			at := pc.goodReplicaNodeIndexes(id)
			if len(at) != 1 || nodes[at[0]] {
				pc.failWithTrace("%d of group %d stands on %v, others on %v", id, g.Parity.ID, at, nodes)
			}
			nodes[at[0]], used[pc.nodes[at[0]].reg.Location] = true, true
		}
		if len(racks) >= len(ids) {
			require.Len(pc.t, used, len(ids), "racks of group %d", g.Parity.ID)
		}
	}
	for id := range pc.acked {
		if f := pc.facts[id]; f.Group == 0 {
			want := int(f.Replication)
			if dfs.ParityGroupSize(f.Policy) > 0 {
				want = 2
			}
			if at := pc.goodReplicaNodeIndexes(id); len(at) != min(want, len(pc.nodes)) {
				pc.failWithTrace("%d of no group stands on %v\n%+v", id, at, pc.parityStats())
			}
		} else if dfs.ParityGroupSize(f.Policy) == 0 {
			pc.failWithTrace("%d is still in group %d", id, f.Group)
		}
	}
	for _, n := range pc.nodes {
		for _, disk := range n.disks {
			for id := range disk {
				if _, ok := pc.facts[id]; n.up && !ok {
					pc.failWithTrace("%d is rubbish on %s", id, n.reg.Node.UUID)
				}
			}
		}
	}
	st := pc.m.Stats(pc.now)
	require.Zero(pc.t, st.Blocks.LowRedundancy)
	require.Zero(pc.t, st.Blocks.Excess)
	require.Zero(pc.t, st.Parity.Forming)
	require.Zero(pc.t, st.Parity.Degraded)
	require.Zero(pc.t, st.Parity.Lost)
	require.Zero(pc.t, st.Parity.Leaving)
	pc.checkBlockManagerInvariants()
}

// takeNextResult advances time until a DataNode has encoded or reconstructed a block, and returns
// the result, which the NameNode has not seen. It drops all other commands.
func (pc *parityCluster) takeNextResult() *protocol.ReconstructionResult {
	for range 30 {
		pc.now = pc.now.Add(time.Second)
		pc.tickUntilIdle()
		pc.schedulePlannedGroupChanges()
		for _, n := range pc.nodes {
			for _, c := range pc.sendHeartbeat(n) {
				if c.Kind == protocol.CmdReconstruct {
					return pc.executeEncodeCommand(n, c)
				}
			}
		}
	}
	require.Fail(pc.t, "no block was encoded or reconstructed")
	return nil
}
