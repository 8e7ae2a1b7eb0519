package simulate

import (
	"bytes"
	"context"
	"crypto/subtle"
	"fmt"
	"hash/crc32"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// DescribePendingRepairs reads the disks and returns a message for each repair that the cluster
// still has to make, or nil if there is none. Poll it after the faults have ended.
//
// Every file must be closed. Each block must have correct parity, and as many of its required
// replicas and racks as the DataNodes in service allow. No DataNode may have a corrupt, stale,
// excess or orphaned replica, and fsck must list exactly the replicas on the disks. Of a group that the
// running DataNodes cannot reconstruct, every remaining block must be replicated.
func (in *Inspector) DescribePendingRepairs(ctx context.Context) []string {
	nn := in.c.NameNode()
	if nn == nil {
		return []string{"no NameNode is active"}
	}
	if text := nn.SafeModeText(); text != "" {
		return []string{text}
	}
	blocks, err := listBlocks(ctx, nn)
	if err != nil {
		return []string{"fsck: " + err.Error()}
	}
	groups := nn.ParityGroups()
	s := &repairChecker{in: in, ctx: ctx, known: map[dfs.BlockID]bool{}}
	s.checkNodeStates(nn)
	s.reportOpenFiles(nn)
	in.withLock(func() {
		in.counts[checkRedundancy]++
		for _, b := range blocks {
			s.checkBlockRedundancy(&b, findParityGroup(groups, b.ID))
		}
		for _, g := range groups {
			s.checkParityGroupHealth(&g)
		}
		s.reportOrphanReplicas()
		if len(s.pending) == 0 {
			s.checkArrayParity()
		}
	})
	if len(s.pending) == 0 {
		s.surveyStandbys(nn)
	}
	return s.pending
}

// CheckStatusAgreesWithFsck checks that fs status counts every replicated block that fsck finds
// under-replicated. Call it once no block has been completed for longer than the stale interval,
// because a replica counts as expected for that long.
func (in *Inspector) CheckStatusAgreesWithFsck(ctx context.Context) {
	nn := in.c.NameNode()
	if nn == nil {
		return
	}

	// Ask for the status first, since a repair may finish in between.
	counted := nn.ClusterStatus(ctx).Repair.Remaining
	blocks, _ := listBlocks(ctx, nn) // DescribePendingRepairs reports an error
	underReplicated := map[dfs.BlockID]string{}
	for _, b := range blocks {
		if b.Complete && b.EC == nil && b.Group == nil && b.LiveReplicas() < b.Expected {
			underReplicated[b.ID] = b.path
		}
	}

	if counted < int64(len(underReplicated)) {
		in.withLock(func() {
			in.addViolationLocked(checkFsck, "fs status counts %d under-replicated blocks, but fsck finds %v",
				counted, underReplicated)
		})
	}
}

// repairChecker collects the result of DescribePendingRepairs. Its methods require the inspector's
// lock, except those that take a NameNode.
type repairChecker struct {
	in        *Inspector
	ctx       context.Context
	running   []*Node              // DataNodes that run and have a working volume
	inService []*Node              // those that are neither decommissioning nor in maintenance
	known     map[dfs.BlockID]bool // the blocks that DataNodes may store
	pending   []string
}

func (s *repairChecker) addPending(format string, args ...any) {
	s.pending = append(s.pending, fmt.Sprintf(format, args...))
}

// checkNodeStates records which DataNodes are usable, and reports NameNodes that lag the active
// one.
func (s *repairChecker) checkNodeStates(active *namenode.NameNode) {
	live := active.Datanodes(dfs.ReportLive)
	for _, n := range s.in.c.DataNodes {
		dn := openedDataNode(n)
		if dn == nil || n == s.in.silent || countFunc(n.Disks, (*Disk).IsLost) == len(n.Disks) {
			continue
		}
		s.running = append(s.running, n)
		i := slices.IndexFunc(live, func(d dfs.DataNodeInfo) bool { return d.IP == n.IP })
		if i < 0 {
			s.addPending("%s runs, but is not live", n.Name)
		} else if live[i].Admin == dfs.AdminNormal {
			s.inService = append(s.inService, n)
		}
	}
	for _, n := range s.in.c.NameNodes {
		if nn := n.NameNode(); nn != nil && nn.LastTxID() < active.LastTxID() {
			s.addPending("%s is at transaction %d of %d", n.Name, nn.LastTxID(), active.LastTxID())
		}
	}
}

// surveyStandbys checks that the other NameNodes also count exactly the intact replicas.
func (s *repairChecker) surveyStandbys(active *namenode.NameNode) {
	for _, n := range s.in.c.NameNodes {
		nn := n.NameNode()
		if nn == nil || nn == active {
			continue
		}
		blocks, err := listBlocks(s.ctx, nn)
		if err != nil {
			s.addPending("fsck on %v: %v", n, err)
		}
		s.in.withLock(func() {
			for _, b := range blocks {
				if b.Complete {
					b.path = "standby " + n.Name + ": " + b.path
					s.checkFsckMatchesDisks(&b)
				}
			}
		})
	}
}

// reportOpenFiles adds a pending repair for each file that is open although all its blocks are
// complete.
func (s *repairChecker) reportOpenFiles(nn *namenode.NameNode) {
	isOpen := func(b protocol.BlockHealth) bool { return !b.Complete }
	err := nn.FsckTree(s.ctx, fsckCaller, "/", func(f *protocol.FileHealth) error {
		if f.Open && !slices.ContainsFunc(f.Blocks, isOpen) {
			s.addPending("%s is open", f.Path)
		}
		return nil
	})
	if err != nil {
		s.addPending("fsck: %v", err)
	}
}

// readReplicas returns the replicas of a block on the running DataNodes.
func (s *repairChecker) readReplicas(id dfs.BlockID) []diskReplica {
	return s.in.readAllReplicasLocked(s.running, id, currentState)
}

// readGoodData returns the contents of an intact replica of b, or nil if there is none.
func (s *repairChecker) readGoodData(b dfs.Block) []byte {
	for _, r := range s.readReplicas(b.ID) {
		if r.matches(b) && !r.marked {
			return r.data
		}
	}
	return nil
}

func (s *repairChecker) hasGoodReplica(b dfs.Block) bool { return s.readGoodData(b) != nil }

// checkReplicasIntact returns the in-service DataNodes that have an intact replica of b. It adds a
// pending repair for each corrupt, stale, differing or duplicate replica.
func (s *repairChecker) checkReplicasIntact(label string, b dfs.Block) (holders []*Node) {
	good := s.readGoodData(b)
	if good == nil {
		return nil // a bad replica is kept until a DataNode is free to replace it
	}
	for _, r := range s.in.readAllReplicasLocked(s.inService, b.ID, currentState) {
		switch {
		case !r.matches(b) || r.marked:
			s.addPending("%s: %v has %d bytes, but %v", label, b, b.Length, r)
		case !bytes.Equal(r.data, good):
			s.addPending("%s: %v on %v differs from another replica", label, b, r.volume)
		case slices.Contains(holders, r.node):
			s.addPending("%s: %v is twice on %s", label, b, r.node.Name)
		default:
			holders = append(holders, r.node)
		}
	}
	return holders
}

// checkRackSpread adds a pending repair if the DataNodes that hold b span fewer racks than wanted,
// unless no wider spread is possible.
func (s *repairChecker) checkRackSpread(label string, b dfs.Block, holders []*Node, wantRacks int) {
	wantRacks = min(wantRacks, len(holders), s.in.c.countRacks(s.inService))
	if n := s.in.c.countRacks(holders); n < wantRacks {
		s.addPending("%s: %v is on %v, in %d racks instead of %d",
			label, b, listNodeNames(holders), n, wantRacks)
	}
}

func listNodeNames(nodes []*Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// checkBlockRedundancy records the repairs that a block or block group still needs. g is the
// block's parity group, or nil.
func (s *repairChecker) checkBlockRedundancy(b *namespaceBlock, g *protocol.ParityGroup) {
	s.known[b.ID] = true
	for _, stored := range listStoredBlocks(&b.BlockHealth) {
		s.known[stored.ID] = true
	}
	if !b.Complete {
		s.reportUnrecoveredBlock(b)
		return
	}
	s.checkFsckMatchesDisks(b)
	switch {
	case b.Length == 0 || g != nil:
	case !isReadable(&b.BlockHealth, nil, s.hasGoodReplica):
		s.checkSurvivorsAreReplicated(b.path, listStoredBlocks(&b.BlockHealth))
	case b.EC != nil:
		s.checkSurvivesAnyDataNode(b)
		s.checkStripedBlockGroup(b)
	default:
		holders := s.checkReplicasIntact(b.path, b.Block)
		want := min(max(b.replication, min(len(holders), b.appendReplication)), len(s.inService))
		if len(holders) < want || len(holders) > want && !b.onlyInSnapshot {
			s.addPending("%s: %v is on %v instead of %d DataNodes",
				b.path, b.Block, listNodeNames(holders), want)
		}
		s.checkRackSpread(b.path, b.Block, holders, 2)
	}
}

// reportUnrecoveredBlock adds a pending repair for a block under construction. It skips a block
// that cannot be recovered because no replica has the length that the NameNode recorded.
func (s *repairChecker) reportUnrecoveredBlock(b *namespaceBlock) {
	if b.EC != nil {
		for i := range b.EC.TotalUnits() {
			s.known[b.ID+dfs.BlockID(i)] = true
		}
	}
	covers := func(r diskReplica) bool { return r.hasAllBytesOf(b.Block) }
	if b.EC != nil || b.Length == 0 || slices.ContainsFunc(s.readReplicas(b.ID), covers) {
		s.addPending("%s: %v is under construction: %s",
			b.path, b.Block, s.in.describeReplicasLocked(&b.BlockHealth, currentState))
	}
}

// checkFsckMatchesDisks checks that fsck lists exactly the intact replicas of b as live.
func (s *repairChecker) checkFsckMatchesDisks(b *namespaceBlock) {
	for _, stored := range listStoredBlocks(&b.BlockHealth) {
		var counted, found []string
		for _, r := range b.Replicas {
			if r.Condition.IsReadable() && storedBlockOfReplica(&b.BlockHealth, r) == stored {
				counted = append(counted, r.Node.Host)
			}
		}
		for _, r := range s.readReplicas(stored.ID) {
			if r.matches(stored) && !r.marked {
				found = append(found, r.node.Name)
			}
		}
		slices.Sort(counted)
		slices.Sort(found)
		if !slices.Equal(counted, found) {
			s.addPending("%s: fsck counts %v on %v, but the disks have %s",
				b.path, stored, counted, describeDiskReplicas(s.readReplicas(stored.ID)))
		}
	}
}

// checkStripedBlockGroup checks that the internal blocks of b are on distinct DataNodes, in as many
// racks as possible, and that the parity is correct.
func (s *repairChecker) checkStripedBlockGroup(b *namespaceBlock) {
	stored := listStoredBlocks(&b.BlockHealth)
	holders := s.checkOnDistinctNodes(b.path, b.Block, stored)
	s.checkRackSpread(b.path, b.Block, holders, len(stored))

	units := make([][]byte, b.EC.TotalUnits())
	for i := range units {
		internal := b.EC.InternalBlock(b.Block, i)
		if i >= b.EC.Data {
			units[i] = make([]byte, internal.Length)
		} else if units[i] = s.readGoodData(internal); len(units[i]) != int(internal.Length) {
			return // the cluster has no DataNode for this block, or it is still being repaired
		}
	}
	code, err := raid.NewCode(b.EC.Codec, b.EC.Data, b.EC.Parity)
	if err == nil {
		err = code.Encode(units)
	}
	if err != nil {
		s.addPending("%s: encode %v: %v", b.path, b.Block, err)
		return
	}
	for i := b.EC.Data; i < len(units); i++ {
		parity := s.readGoodData(b.EC.InternalBlock(b.Block, i))
		if parity != nil && !bytes.Equal(parity, units[i]) {
			s.addPending("%s: internal block %d of %v has wrong parity", b.path, i, b.Block)
		}
	}
}

// checkOnDistinctNodes checks that each block of a block group or parity group has one replica, on
// its own DataNode if there are enough. It returns the in-service DataNodes that hold the blocks.
func (s *repairChecker) checkOnDistinctNodes(label string, group dfs.Block, blocks []dfs.Block) []*Node {
	var candidates [][]*Node
	var placement [][]string
	for _, b := range blocks {
		nodes := s.checkReplicasIntact(label, b)
		placement = append(placement, listNodeNames(nodes))
		candidates = append(candidates, nodes)
	}
	// A group that cannot have its full redundancy keeps every intact replica.
	if slices.ContainsFunc(candidates, func(nodes []*Node) bool { return len(nodes) > 1 }) && len(s.inService) >= len(blocks) {
		s.addPending("%s: the blocks of %v have excess replicas: %v", label, group, placement)
	}
	holders := chooseDistinctNodes(nil, candidates)
	if want := min(len(blocks), len(s.inService)); len(holders) < want {
		s.addPending("%s: the blocks of %v are on %v instead of %d distinct DataNodes",
			label, group, placement, want)
	}
	return holders
}

// chooseDistinctNodes extends chosen by as many distinct nodes as possible, at most one from each
// list of candidates.
func chooseDistinctNodes(chosen []*Node, candidates [][]*Node) []*Node {
	if len(candidates) == 0 {
		return chosen
	}
	var best []*Node
	for _, n := range candidates[0] {
		if slices.Contains(chosen, n) {
			continue
		}
		nodes := chooseDistinctNodes(append(slices.Clip(chosen), n), candidates[1:])
		if len(nodes) > len(best) {
			best = nodes
		}
	}
	if best == nil {
		return chooseDistinctNodes(chosen, candidates[1:])
	}
	return best
}

// checkParityGroupHealth checks the placement and contents of g. A group with more blocks than
// there are DataNodes counts as a pending repair until the NameNode dissolves it.
func (s *repairChecker) checkParityGroupHealth(g *protocol.ParityGroup) {
	const owner = "parity group"
	blocks := listParityGroupBlocks(g)
	if countFunc(blocks, s.hasGoodReplica) < len(g.Members) {
		s.checkSurvivorsAreReplicated("broken "+owner, blocks)
		return
	}
	holders := s.checkOnDistinctNodes(owner, g.Parity, blocks)
	if len(holders) < len(blocks) {
		if len(s.inService) > 1 {
			s.addPending("%s %v would not survive the loss of a DataNode", owner, g.Parity)
		}
		return
	}
	if s.in.c.countRacks(s.inService) >= len(blocks) {
		s.checkRackSpread(owner, g.Parity, holders, len(blocks))
	}
	sum := make([]byte, g.Parity.Length)
	for _, m := range g.Members {
		data := s.readGoodData(m.Block)
		if crc32.Checksum(data, protocol.Castagnoli) != m.CRC {
			s.addPending("%s %v: %v does not have its logged checksum", owner, g.Parity, m.Block)
		}
		subtle.XORBytes(sum, sum, data)
	}
	if !bytes.Equal(sum, s.readGoodData(g.Parity)) {
		s.addPending("%s %v has wrong parity", owner, g.Parity)
	}
}

// checkSurvivorsAreReplicated checks that the intact blocks of a group that has lost too many
// others are replicated, since parity no longer protects them.
func (s *repairChecker) checkSurvivorsAreReplicated(label string, blocks []dfs.Block) {
	for _, b := range blocks {
		if holders := s.checkReplicasIntact(label, b); s.hasGoodReplica(b) && len(holders) < min(2, len(s.inService)) {
			s.addPending("%s: the surviving %v is only on %v", label, b, listNodeNames(holders))
		}
	}
}

// checkSurvivesAnyDataNode checks that a readable block group would survive the loss of any one
// DataNode. If there are fewer DataNodes than internal blocks, that may take replication.
func (s *repairChecker) checkSurvivesAnyDataNode(b *namespaceBlock) {
	for _, n := range s.inService {
		isElsewhere := func(stored dfs.Block) bool {
			return slices.ContainsFunc(s.readReplicas(stored.ID), func(r diskReplica) bool { return r.node != n && r.matches(stored) })
		}
		if len(s.inService) > 1 && !isReadable(&b.BlockHealth, nil, isElsewhere) {
			s.addPending("%s: %v would not survive the loss of %v", b.path, b.Block, n)
		}
	}
}

// reportOrphanReplicas adds a pending repair for each replica file of a block not in the namespace.
func (s *repairChecker) reportOrphanReplicas() {
	for _, n := range s.running {
		for _, v := range s.in.volumeViewsLocked(n, currentState) {
			files := v.listReplicaFiles(v.pool + "/finalized")
			for _, file := range append(files, v.listReplicaFiles(v.pool+"/rbw")...) {
				// A deleted file stays on a RAID-5 array's disks until the array's next sync.
				isRemoved := v.array != nil && s.in.isUnknownToDataNode(n, dfs.Block{ID: file.id})
				if !s.known[file.id] && !isRemoved {
					s.addPending("%s has the orphan %s", n.Name, file.path)
				}
			}
		}
	}
}

// checkArrayParity verifies the parity of all finalized replicas on RAID-5 arrays.
func (s *repairChecker) checkArrayParity() {
	for _, n := range s.running {
		for _, v := range s.in.volumeViewsLocked(n, currentState) {
			if v.array == nil {
				continue
			}
			status := v.array.Status()
			if status.Degraded && !slices.ContainsFunc(v.disks, (*Disk).IsLost) {
				s.addPending("the array of %s is degraded: %+v", n.Name, status.Members)
			}
			if status.Degraded {
				continue
			}
			for _, file := range v.listReplicaFiles(v.pool + "/finalized") {
				if s.in.isUnknownToDataNode(n, dfs.Block{ID: file.id}) {
					continue
				}
				if err := v.array.VerifyFile(s.ctx, file.path, nil); err != nil {
					s.addPending("the array of %s: %v", n.Name, err)
				}
			}
			// Verification ran on copies of the disks, so the originals are still corrupt. Only a
			// scrub finds units that no client reads.
			if repaired := v.array.Status().Repaired; repaired > 0 && s.in.c.cfg.ScrubPeriod > 0 {
				s.addPending("the array of %s has %d corrupt stripe units", n.Name, repaired)
			}
		}
	}
}
