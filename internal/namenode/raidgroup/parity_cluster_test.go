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
	inbox     map[*fakeNode][]dfs.Command
	steps     []pendingStep // messages and edits in flight, oldest first
	cfg       blockmanager.Config
	// repairPending is true from an injected failure until redundancy is restored.
	repairPending     bool
	undetectableUntil time.Time   // a DataNode's death cannot be detected before this time
	rejectEdit        func() bool // reports whether to reject the next edit
	trace             []string
}

type pendingStep struct {
	name string
	run  func()
}

var parityTestConfig = blockmanager.Config{Seed: 1, Liveness: blockmanager.Liveness{MaxPause: time.Hour, Recheck: time.Second, Stale: 10 * time.Second},
	Repair: blockmanager.RepairConfig{PendingTimeout: time.Minute, DecommissionInterval: 6 * time.Second}, Parity: raidgroup.Config{Idle: 10 * time.Second, Retry: 5 * time.Second, Hold: 20 * time.Second}}

func newParityCluster(t require.TestingT, nodes int, racks ...string) *parityCluster {
	w := &parityCluster{fakeCluster: newFakeCluster(t, parityTestConfig), blockData: map[dfs.BlockID][]byte{}, acked: map[dfs.BlockID]bool{},
		corrupt: map[string]bool{}, inbox: map[*fakeNode][]dfs.Command{}, cfg: parityTestConfig}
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

// executePendingInvalidations executes a DataNode's queued invalidations before it registers, so
// that its block report stays accurate.
func (w *parityCluster) executePendingInvalidations(n *fakeNode) {
	w.inbox[n] = slices.DeleteFunc(w.inbox[n], func(c dfs.Command) bool {
		for _, b := range c.Blocks {
			for _, disk := range n.disks {
				if disk[b.ID].Block.GenStamp == b.GenStamp {
					w.tracef("%s removes %d, late", n.reg.Node.UUID, b.ID)
					delete(disk, b.ID)
				}
			}
		}
		return c.Kind == dfs.CmdInvalidate
	})
}

// reportCorruptReplicas reports a restarted DataNode's corrupt replicas again, as its scrub would.
func (w *parityCluster) reportCorruptReplicas(n *fakeNode) {
	for id, f := range w.facts {
		if w.corrupt[replicaKey(n, id)] {
			w.m.MarkReplicaCorrupt(w.now, dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}, n.reg.Node.UUID, "", false)
		}
	}
}

func replicaKey(n *fakeNode, id dfs.BlockID) string { return fmt.Sprint(n.reg.Node.UUID, " ", id) }

func (w *parityCluster) tracef(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%s ", w.now.Format("04:05"))+fmt.Sprintf(format, args...))
}

// hasGoodReplica reports whether a DataNode actually has an intact, current replica.
func (w *parityCluster) hasGoodReplica(n *fakeNode, id dfs.BlockID) bool {
	f, ok := w.facts[id]
	if !n.up || !ok || w.corrupt[replicaKey(n, id)] {
		return false
	}
	for _, disk := range n.disks {
		if r, has := disk[id]; has && r.State == dfs.ReplicaFinalized && r.Block.GenStamp == f.GenStamp && r.Block.Length == f.Length {
			return true
		}
	}
	return false
}

// replicaHolderBitmasks returns, for each block, a bit mask of the DataNodes with a good replica.
func (w *parityCluster) replicaHolderBitmasks() map[dfs.BlockID]uint64 {
	all := make(map[dfs.BlockID]uint64, len(w.facts))
	for i, n := range w.nodes {
		if !n.up {
			continue
		}
		for _, disk := range n.disks {
			for id, r := range disk {
				f, ok := w.facts[id]
				if ok && r.State == dfs.ReplicaFinalized && r.Block.GenStamp == f.GenStamp && r.Block.Length == f.Length && (len(w.corrupt) == 0 || !w.corrupt[replicaKey(n, id)]) {
					all[id] |= 1 << i
				}
			}
		}
	}
	return all
}

// isBlockReadableWithoutNodes reports whether a block can be read or reconstructed if the DataNodes
// in the bit mask lostNodes are lost.
func (w *parityCluster) isBlockReadableWithoutNodes(holderMasks map[dfs.BlockID]uint64, id dfs.BlockID, lostNodes uint64) bool {
	if holderMasks[id]&^lostNodes != 0 {
		return true
	}
	g, ok := w.groups[w.facts[id].Group]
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
func (w *parityCluster) checkInvariants() {
	masks := w.replicaHolderBitmasks()
	robust := true
	for id := range w.acked {
		if !w.isBlockReadableWithoutNodes(masks, id, 0) {
			w.failWithTrace("%v can't be read", id)
		}
		robust = robust && masks[id] != 0
		for i, n := range w.nodes {
			if !w.isBlockReadableWithoutNodes(masks, id, 1<<i) {
				robust = false
				if !w.repairPending {
					w.failWithTrace("%v (group %v) would be lost with %s", id, w.facts[id].Group, n.reg.Node.UUID)
				}
			}
		}
	}
	if robust {
		w.repairPending = w.repairPending && (w.now.Before(w.undetectableUntil) || w.hasPendingInvalidations())
	}
}

// hasPendingInvalidations reports whether any invalidation is scheduled but not yet executed.
func (w *parityCluster) hasPendingInvalidations() bool {
	for _, list := range w.inbox {
		if slices.ContainsFunc(list, func(c dfs.Command) bool { return c.Kind == dfs.CmdInvalidate }) {
			return true
		}
	}
	return false
}

func (w *parityCluster) failWithTrace(format string, args ...any) {
	for _, line := range w.trace[max(0, len(w.trace)-200):] {
		fmt.Println(line)
	}
	fmt.Printf(format+"\n", args...)
	require.Fail(w.t, fmt.Sprintf(format, args...))
}

// writeBlock writes an acknowledged block through a full pipeline. It returns 0 if placement fails.
func (w *parityCluster) writeBlock(policy uint8, replication, size int, writer *fakeNode) dfs.BlockID {
	count := replication
	if dfs.ParityGroupSize(policy) > 0 {
		count = 2
	}
	r := &blockmanager.PlaceRequest{Count: count, Size: testBlockSize, Policy: policy}
	if writer != nil {
		r.Writer = netip.MustParseAddr(writer.reg.Node.IP)
	}
	targets := w.m.ChooseTargets(r)
	w.lastBlockID++
	w.lastGenStamp++
	b := dfs.Block{ID: w.lastBlockID, GenStamp: w.lastGenStamp, Length: int64(size)}
	if len(targets) < min(2, count) || slices.ContainsFunc(targets, func(t dfs.Target) bool { return !w.nodeByUUID(t.Node.UUID).up }) {
		return 0
	}
	w.facts[b.ID] = dfs.BlockMeta{GenStamp: b.GenStamp, Replication: uint16(replication), Policy: policy, State: dfs.BlockUnderConstruction}
	w.m.BlockAllocated(w.now, b, targets)
	w.blockData[b.ID] = make([]byte, size)
	for i := range w.blockData[b.ID] {
		w.blockData[b.ID][i] = byte(int(b.ID)*31 + i*7 + i*i + 1)
	}
	for _, t := range targets {
		w.storeReplica(w.nodeByUUID(t.Node.UUID), t.Storage, b)
		w.sendIncrementalReport(w.nodeByUUID(t.Node.UUID), t.Storage, dfs.EventReceived, b)
	}
	w.completeBlock(b)
	w.acked[b.ID] = true
	w.tracef("write %d len %d policy %d on %v", b.ID, size, policy, targetUUIDs(targets))
	return b.ID
}

func targetUUIDs(targets []dfs.Target) (list []string) {
	for _, t := range targets {
		list = append(list, t.Node.UUID)
	}
	return list
}

func (w *parityCluster) storeReplica(n *fakeNode, volume string, b dfs.Block) {
	n.disks[volume][b.ID] = dfs.Replica{Block: b}
	delete(w.corrupt, replicaKey(n, b.ID))
}

// sendIncrementalReport reports a replica event. An unregistered DataNode registers instead.
func (w *parityCluster) sendIncrementalReport(n *fakeNode, volume string, kind dfs.EventKind, b dfs.Block) {
	err := w.m.ProcessIncrementalReport(w.now, n.reg.Node.UUID, []dfs.ReplicaEvent{{Kind: kind, Storage: volume, Block: b}})
	if err != nil {
		require.True(w.t, dfs.Is(err, dfs.UnregisteredDatanode))
		w.startNode(n)
	}
}

func (w *parityCluster) queueInFlightMessage(name string, run func()) {
	w.steps = append(w.steps, pendingStep{name, run})
}

// deliverPendingMessage delivers the i-th message or edit in flight and checks the invariants.
func (w *parityCluster) deliverPendingMessage(i int) {
	s := w.steps[i]
	w.steps = slices.Delete(w.steps, i, i+1)
	w.tracef("%s", s.name)
	s.run()
	w.checkInvariants()
}

// heartbeatAndQueueCommands sends a heartbeat and queues the returned commands in the node's inbox.
func (w *parityCluster) heartbeatAndQueueCommands(n *fakeNode) {
	w.inbox[n] = append(w.inbox[n], w.sendHeartbeat(n)...)
}

// executeNextCommand executes the first command in a DataNode's inbox.
func (w *parityCluster) executeNextCommand(n *fakeNode) {
	if len(w.inbox[n]) == 0 || !n.up {
		return
	}
	c := w.inbox[n][0]
	w.inbox[n] = w.inbox[n][1:]
	switch c.Kind {
	case dfs.CmdInvalidate:
		for _, b := range c.Blocks {
			for v, disk := range n.disks {
				if r, ok := disk[b.ID]; ok && r.Block.GenStamp == b.GenStamp {
					w.tracef("%s removes %d", n.reg.Node.UUID, b.ID)
					delete(disk, b.ID)
					delete(w.corrupt, replicaKey(n, b.ID))
					w.sendIncrementalReport(n, v, dfs.EventDeleted, r.Block)
				}
			}
		}
	case dfs.CmdTransfer:
		w.executeCopyCommand(n, c)
	case dfs.CmdReconstruct:
		w.executeEncodeCommand(n, c)
	case dfs.CmdVerifyDigest:
		w.executeVerifyDigestCommand(n, c)
	case dfs.CmdReport:
		for v := range n.disks {
			w.sendFullReport(n, v)
		}
	}
	w.checkInvariants()
}

func (w *parityCluster) executeCopyCommand(n *fakeNode, c dfs.Command) {
	for _, t := range c.Targets {
		to := w.nodeByUUID(t.Node.UUID)
		if !w.hasGoodReplica(n, c.Block.ID) || !to.up || to.disks[t.Storage][c.Block.ID].Block.ID != 0 {
			w.tracef("%s can't copy %d to %s", n.reg.Node.UUID, c.Block.ID, t.Node.UUID)
			w.sendIncrementalReport(n, t.Storage, dfs.EventNotCopied, c.Block)
			continue
		}
		w.tracef("%s copies %d to %s", n.reg.Node.UUID, c.Block.ID, t.Node.UUID)
		w.storeReplica(to, t.Storage, c.Block)
		w.sendIncrementalReport(to, t.Storage, dfs.EventReceived, c.Block)
	}
}

// executeEncodeCommand simulates an encoding or reconstruction: it reads the sources, computes the
// block, reports it and responds.
func (w *parityCluster) executeEncodeCommand(n *fakeNode, c dfs.Command) {
	r := dfs.ReconstructionResult{UUID: n.reg.Node.UUID, Block: c.Block, Storage: c.Targets[0].Storage}
	var parts [][]byte
	for _, s := range c.Sources {
		place := slices.IndexFunc(s.Targets, func(t dfs.Target) bool { return w.hasGoodReplica(w.nodeByUUID(t.Node.UUID), s.Block.ID) })
		if place < 0 {
			r.Err = "no source of " + s.Block.String()
			break
		}
		if w.nodeByUUID(s.Targets[place].Node.UUID) != n {
			w.tracef("  reads %d from %s", s.Block.ID, s.Targets[place].Node.UUID)
		}
		data := w.blockData[s.Block.ID]
		crc := crc32.Checksum(data, dfs.Castagnoli)
		if s.HasCRC {
			require.Equal(w.t, s.CRC, crc)
		}
		parts = append(parts, data)
		r.Members = append(r.Members, dfs.ParityMember{Block: s.Block, CRC: crc, Checksum: dfs.ChecksumCRC32C, BytesPer: 512,
			Digest: sha256.Sum256(data)})
	}
	if has, ok := n.disks[r.Storage][c.Block.ID]; ok && !w.corrupt[replicaKey(n, c.Block.ID)] && r.Err == "" && has.Block != c.Block {
		r.Err = "another replica is there"
	}
	if r.Err == "" {
		longest := 0
		for _, p := range parts {
			longest = max(longest, len(p))
		}
		full := make([]byte, longest)
		require.NoError(w.t, raid.Encode(full, parts...))
		out := make([]byte, c.Block.Length)
		copy(out, full)
		r.CRC = crc32.Checksum(out, dfs.Castagnoli)
		r.Digest = sha256.Sum256(out)
		if c.Sum.HasCRC {
			require.Equal(w.t, c.Sum.CRC, r.CRC, "%v made of %v", c.Block, c.Sources)
		}
		if old, ok := w.blockData[c.Block.ID]; ok {
			require.Equal(w.t, old, out, "rebuilt otherwise than it was")
		}
		w.blockData[c.Block.ID] = out
		w.tracef("%s makes %d of %d", n.reg.Node.UUID, c.Block.ID, len(parts))
		w.storeReplica(n, r.Storage, c.Block)
		w.sendIncrementalReport(n, r.Storage, dfs.EventReceived, c.Block)
	} else {
		w.tracef("%s can't make %d: %s", n.reg.Node.UUID, c.Block.ID, r.Err)
	}
	m := w.m
	w.queueInFlightMessage(fmt.Sprintf("%s's answer about %d", n.reg.Node.UUID, c.Block.ID), func() {
		formed, err := w.m.ProcessEncodeResult(w.now, &r)
		if err != nil {
			w.tracef("  %v", err)
		}
		if formed != nil {
			require.Same(w.t, m, w.m)
			w.tracef("  is to be logged")
			w.queueInFlightMessage(fmt.Sprintf("log %d", c.Block.ID), func() { w.commitGroup(m, formed) })
		}
	})
}

func (w *parityCluster) executeVerifyDigestCommand(n *fakeNode, c dfs.Command) {
	data := w.blockData[c.Block.ID]
	r := dfs.ReconstructionResult{UUID: n.reg.Node.UUID, Block: c.Block, CRC: crc32.Checksum(data, dfs.Castagnoli), Digest: sha256.Sum256(data)}
	if w.forged[replicaKey(n, c.Block.ID)] {
		w.corrupt[replicaKey(n, c.Block.ID)] = true
		w.reportCorruptReplicas(n)
	}
	if !w.hasGoodReplica(n, c.Block.ID) {
		r = dfs.ReconstructionResult{UUID: r.UUID, Block: c.Block, Err: "no good replica"}
	}
	w.queueInFlightMessage(fmt.Sprintf("%s has verified %d", r.UUID, c.Block.ID), func() {
		_, err := w.m.ProcessEncodeResult(w.now, &r)
		require.NoError(w.t, err)
	})
}

// commitGroup simulates the namespace's handling of a GroupCommit op.
func (w *parityCluster) commitGroup(m *blockmanager.Manager, formed *raidgroup.EncodedGroup) {
	if m != w.m {
		return // the edit was lost in a NameNode restart
	}
	g := formed.Group
	stale := w.rejectEdit != nil && w.rejectEdit()
	for _, p := range g.Members {
		f, ok := w.facts[p.Block.ID]
		if !ok || f.State != dfs.BlockCompleted || f.GenStamp != p.Block.GenStamp || f.Length != p.Block.Length || f.Kind != dfs.BlockOfFile || f.Group != 0 && f.Group != formed.Replaces {
			stale = true
		}
	}
	old, replaces := w.groups[formed.Replaces]
	if stale || formed.Replaces != 0 && !replaces {
		w.tracef("  is stale")
		w.m.AbortParityEncode(w.now, g.Parity.ID)
		return
	}
	c := &dfs.GroupChange{Group: g}
	if replaces {
		w.removeGroup(old, g.Members, c)
	}
	for _, p := range g.Members {
		f := w.facts[p.Block.ID]
		f.Group = g.Parity.ID
		w.facts[p.Block.ID] = f
	}
	w.groups[g.Parity.ID] = g
	w.facts[g.Parity.ID] = dfs.BlockMeta{GenStamp: g.Parity.GenStamp, Length: g.Parity.Length, State: dfs.BlockCompleted, Kind: dfs.BlockOfParity, Group: g.Parity.ID}
	w.notifyGroupChange(m, c)
}

func (w *parityCluster) notifyGroupChange(m *blockmanager.Manager, c *dfs.GroupChange) {
	w.queueInFlightMessage(fmt.Sprintf("group %d is reported, left %v", c.Group.Parity.ID, c.Left), func() {
		if m == w.m {
			w.m.ParityGroupChanged(w.now, c)
		}
	})
}

// removeGroup removes an old parity group. The data blocks in stay move to the new parity group.
func (w *parityCluster) removeGroup(old dfs.ParityGroup, stay []dfs.ParityMember, c *dfs.GroupChange) {
	for _, p := range old.Members {
		if slices.ContainsFunc(stay, func(s dfs.ParityMember) bool { return s.Block.ID == p.Block.ID }) {
			continue
		}
		if p.Departed {
			delete(w.facts, p.Block.ID)
			c.Removed = append(c.Removed, p.Block)
			continue
		}
		f := w.facts[p.Block.ID]
		f.Group = 0
		w.facts[p.Block.ID] = f
		c.Left = append(c.Left, p.Block)
	}
	c.Removed = append(c.Removed, old.Parity)
	delete(w.facts, old.Parity.ID)
	delete(w.groups, old.Parity.ID)
}

// schedulePlannedGroupChanges fetches the planned parity group changes and schedules their
// commands.
func (w *parityCluster) schedulePlannedGroupChanges() {
	m := w.m
	for _, p := range m.PlanParityGroupChanges(w.now, 8) {
		w.tracef("plan %+v", p)
		for i, b := range p.Members {
			require.NotContains(w.t, p.Members[:i], b, "no block is in a group twice")
		}
		if p.Dissolve {
			if old, ok := w.groups[p.Replaces]; ok {
				c := &dfs.GroupChange{}
				w.removeGroup(old, nil, c)
				w.notifyGroupChange(m, c)
				w.checkInvariants()
			}
			continue
		}
		w.lastBlockID++
		w.lastGenStamp++
		w.m.ScheduleParityEncode(w.now, p, dfs.Block{ID: w.lastBlockID, GenStamp: w.lastGenStamp})
	}
}

// removeFile deletes a block's file. A grouped block is marked as deleted.
func (w *parityCluster) removeFile(id dfs.BlockID) {
	f := w.facts[id]
	b := dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
	delete(w.acked, id)
	w.tracef("remove %d of group %d", id, f.Group)
	g, grouped := w.groups[f.Group]
	if !grouped {
		w.removeBlock(b)
		return
	}
	f.Kind = dfs.BlockOfDeletedFile
	w.facts[id] = f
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
	w.groups[f.Group] = g
	var deleted []dfs.Block
	if departed == len(g.Members) {
		c := &dfs.GroupChange{}
		w.removeGroup(g, nil, c)
		deleted = c.Removed
	}
	m := w.m
	w.queueInFlightMessage(fmt.Sprintf("touched %d", g.Parity.ID), func() {
		if m == w.m {
			m.BlocksDeleted(w.now, deleted)
			m.DataBlocksDeleted(w.now, []dfs.BlockID{g.Parity.ID})
		}
	})
}

func (w *parityCluster) setStoragePolicy(id dfs.BlockID, policy uint8) {
	f := w.facts[id]
	f.Policy = policy
	w.facts[id] = f
	w.tracef("policy of %d is %d", id, policy)
	w.m.QueueStoragePolicyMoves(w.now, id, 1)
}

// restartNameNode replaces the block manager, and the DataNodes register again.
func (w *parityCluster) restartNameNode() {
	w.tracef("the NameNode restarts")
	m, err := blockmanager.New(w.cfg, w)
	require.NoError(w.t, err)
	w.m = m
	for _, n := range w.nodes {
		if n.up {
			w.startNode(n)
		}
	}
	w.tickUntilIdle()
	w.m.SetStartupMode(w.now, false)
	w.tickUntilIdle()
}

// killNode simulates a DataNode's failure.
func (w *parityCluster) killNode(n *fakeNode) {
	w.tracef("%s dies", n.reg.Node.UUID)
	n.up = false
	w.inbox[n] = nil
	w.repairPending, w.undetectableUntil = true, w.now.Add(w.cfg.Liveness.Stale+time.Second)
}

// restartNode restarts a DataNode with its old replicas, or with none if wipeDisk is set.
func (w *parityCluster) restartNode(n *fakeNode, wipeDisk bool) {
	w.tracef("%s is back, empty %v", n.reg.Node.UUID, wipeDisk)
	if wipeDisk {
		for v := range n.disks {
			n.disks[v] = map[dfs.BlockID]dfs.Replica{}
		}
	}
	w.startNode(n)
}

// runFor advances time by d while all commands and messages are processed in order.
func (w *parityCluster) runFor(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(3 * time.Second)
		for _, n := range w.nodes {
			if n.up {
				w.heartbeatAndQueueCommands(n)
			}
		}
		for _, n := range w.nodes {
			for n.up && len(w.inbox[n]) > 0 {
				w.executeNextCommand(n)
			}
		}
		for len(w.steps) > 0 {
			w.deliverPendingMessage(0)
		}
		w.tickUntilIdle()
		w.schedulePlannedGroupChanges()
		w.checkInvariants()
	}
}

// goodReplicaNodeIndexes returns the indexes of the DataNodes that have a good replica.
func (w *parityCluster) goodReplicaNodeIndexes(id dfs.BlockID) (list []int) {
	for i, n := range w.nodes {
		if w.hasGoodReplica(n, id) {
			list = append(list, i)
		}
	}
	return list
}

// describeGroup formats a group's replica locations and the block manager's statistics.
func (w *parityCluster) describeGroup(g dfs.ParityGroup) string {
	text := fmt.Sprintf("parity %d on %v", g.Parity.ID, w.goodReplicaNodeIndexes(g.Parity.ID))
	for _, p := range g.Members {
		text += fmt.Sprintf(", %d on %v departed %v", p.Block.ID, w.goodReplicaNodeIndexes(p.Block.ID), p.Departed)
	}
	return text + fmt.Sprintf("\n  stats %+v", w.m.Stats(w.now))
}

// requireSteadyStateReplicaLayout asserts that each grouped block has one replica, a group's blocks
// are on distinct DataNodes and, if possible, racks, ungrouped blocks are fully replicated, and no
// other replica exists.
func (w *parityCluster) requireSteadyStateReplicaLayout() {
	racks := map[string]bool{}
	for _, n := range w.nodes {
		if n.up {
			racks[n.reg.Location] = true
		}
	}
	for _, g := range w.groups {
		nodes, used := map[int]bool{}, map[string]bool{}
		ids := []dfs.BlockID{g.Parity.ID}
		for _, p := range g.Members {
			if p.Departed {
				w.failWithTrace("%v is still in %v: %s", p.Block, g.Parity, w.describeGroup(g))
			}
			ids = append(ids, p.Block.ID)
		}
		for _, id := range ids {
			at := w.goodReplicaNodeIndexes(id)
			if len(at) != 1 || nodes[at[0]] {
				w.failWithTrace("%d of group %d stands on %v, others on %v", id, g.Parity.ID, at, nodes)
			}
			nodes[at[0]], used[w.nodes[at[0]].reg.Location] = true, true
		}
		if len(racks) >= len(ids) {
			require.Len(w.t, used, len(ids), "racks of group %d", g.Parity.ID)
		}
	}
	for id := range w.acked {
		if f := w.facts[id]; f.Group == 0 {
			want := int(f.Replication)
			if dfs.ParityGroupSize(f.Policy) > 0 {
				want = 2
			}
			if at := w.goodReplicaNodeIndexes(id); len(at) != min(want, len(w.nodes)) {
				w.failWithTrace("%d of no group stands on %v\n%+v", id, at, w.parityStats())
			}
		} else if dfs.ParityGroupSize(f.Policy) == 0 {
			w.failWithTrace("%d is still in group %d", id, f.Group)
		}
	}
	for _, n := range w.nodes {
		for _, disk := range n.disks {
			for id := range disk {
				if _, ok := w.facts[id]; n.up && !ok {
					w.failWithTrace("%d is rubbish on %s", id, n.reg.Node.UUID)
				}
			}
		}
	}
	st := w.m.Stats(w.now)
	require.Zero(w.t, st.Blocks.LowRedundancy)
	require.Zero(w.t, st.Blocks.Excess)
	require.Zero(w.t, st.Parity.Forming)
	require.Zero(w.t, st.Parity.Degraded)
	require.Zero(w.t, st.Parity.Lost)
	require.Zero(w.t, st.Parity.Leaving)
	w.checkBlockManagerInvariants()
}
