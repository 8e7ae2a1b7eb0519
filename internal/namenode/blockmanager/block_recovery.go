package blockmanager

import (
	"cmp"
	"math"
	"slices"
	"time"

	"redoubt/dfs"
)

// This file has the queries about blocks under construction, and block recovery.

// CountFinalizedReplicas returns the number of live DataNodes with a finalized replica of exactly
// b's generation stamp and length.
//
// A block group counts as Config.MinReplication replicas if enough internal blocks for a read are
// finalized, and otherwise as none. It also counts as none if a finalized internal block is longer
// than b's length implies, because the parity would cover the extra bytes and reads would decode
// wrong data.
func (m *Manager) CountFinalizedReplicas(b dfs.Block) int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !b.ID.IsStriped() {
		count, _ := m.countFinalizedReplicasOfOneBlock(b)
		return count
	}
	internalBlocks := 0
	for _, u := range m.src.expandToInternalBlocks(nil, b) {
		count, longer := m.countFinalizedReplicasOfOneBlock(u)
		if longer {
			return 0
		}
		if u.Length > 0 {
			internalBlocks += min(count, 1)
		}
	}
	if f, _ := m.src.Block(b.ID); f.EC == nil || internalBlocks < max(1, f.EC.RequiredBlocks(b.Length)) {
		return 0
	}
	return m.cfg.MinReplication
}

// countFinalizedReplicasOfOneBlock counts the finalized replicas of a replicated or internal block.
// It also reports whether any replica has b's generation stamp but is longer than b.
func (m *Manager) countFinalizedReplicasOfOneBlock(b dfs.Block) (count int, longer bool) {
	r := m.replicas.lookupRecord(b.ID)
	if r == nil {
		return 0, false
	}
	count = m.replicas.countReadableReplicas(r)
	if o := m.open[b.ID]; o != nil {
		for _, p := range o.replicas {
			if !p.reported || p.state != dfs.ReplicaFinalized || p.genStamp != b.GenStamp || p.storage.Lost {
				continue
			}
			longer = longer || p.length > b.Length
			if p.length == b.Length && p.storage.node.Alive {
				count++
			}
		}
	}
	return count, longer
}

// lookupOpenBlocks returns the openBlock of a replicated block, or those of a block group's
// internal blocks.
func (m *Manager) lookupOpenBlocks(id dfs.BlockID) (list []*openBlock) {
	var blockBuf singleBlockBuffer
	for _, u := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		if o := m.open[u.ID]; o != nil {
			list = append(list, o)
		}
	}
	return list
}

// upToDateOpenReplicas returns the replicas that can hold an open block's current data: the
// pipeline targets, and replicas reported with the block's generation stamp or a later one. The
// pipeline targets are unknown after a restart or failover.
//
// The potentially longest replica comes first, because readers take the block's length from it.
// Replicas that are being written keep their pipeline order.
func (m *Manager) upToDateOpenReplicas(o *openBlock) []openReplica {
	f, _ := m.src.Block(o.id)
	var current, fallback []openReplica
	for _, p := range o.replicas {
		switch {
		case p.storage.Lost:
		case p.fallback && !p.target:
			fallback = append(fallback, p)
		case p.target || p.genStamp >= f.GenStamp:
			current = append(current, p)
		}
	}
	if len(current) == 0 {
		current = fallback
	}
	slices.SortStableFunc(current, func(a, b openReplica) int { return cmp.Compare(b.maxLength(), a.maxLength()) })
	return current
}

// maxLength returns an upper bound for the replica's length. DataNodes do not report the progress
// of a replica that is being written.
func (r *openReplica) maxLength() int64 {
	switch {
	case r.missing:
		return -1
	case !r.reported || r.state == dfs.ReplicaRBW || r.state == dfs.ReplicaRUR:
		return math.MaxInt64
	}
	return r.length
}

func (m *Manager) upToDateReplicaStorages(o *openBlock) []*storage {
	var list []*storage
	for _, p := range m.upToDateOpenReplicas(o) {
		list = append(list, p.storage)
	}
	return list
}

// OpenReplicas counts, by state, the reported replicas of an open block on live DataNodes.
type OpenReplicas struct {
	Finalized int
	Writing   int // replicas being written or under recovery
	Untrusted int // replicas found unfinished on disk when a DataNode restarted (RWR), or corrupt
}

// CountOpenReplicas counts the replicas, or internal blocks, of a block under construction.
func (m *Manager) CountOpenReplicas(id dfs.BlockID) (count OpenReplicas) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, o := range m.lookupOpenBlocks(id) {
		for _, p := range m.upToDateOpenReplicas(o) {
			switch {
			case !p.reported || !p.storage.node.Alive:
			case p.state == dfs.ReplicaRWR || p.corrupt:
				count.Untrusted++
			case p.state == dfs.ReplicaFinalized:
				count.Finalized++
			default:
				count.Writing++
			}
		}
	}
	return count
}

// FullyReportedVolumeIDs returns the IDs of live DataNodes' storages that have sent a full block
// report.
func (m *Manager) FullyReportedVolumeIDs() map[string]bool {
	return m.collectReportedVolumeIDs(func(*node) bool { return true })
}

// UpToDateVolumeIDs is like FullyReportedVolumeIDs, but omits the DataNodes that may not yet have
// told this NameNode of replicas that they created before it became active.
func (m *Manager) UpToDateVolumeIDs() map[string]bool {
	return m.collectReportedVolumeIDs(func(n *node) bool { return !n.Unsettled })
}

func (m *Manager) collectReportedVolumeIDs(include func(*node) bool) map[string]bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	ids := map[string]bool{}
	for _, n := range m.registry.live {
		for _, s := range n.storages {
			if s.FullyReported && !s.Lost && include(n) {
				ids[s.location().Storage] = true
			}
		}
	}
	return ids
}

// ExpectedLocations returns the locations of an open block; for a block group, in index order.
func (m *Manager) ExpectedLocations(id dfs.BlockID) (list []dfs.Target) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, o := range m.lookupOpenBlocks(id) {
		list = append(list, storagesToTargets(m.upToDateReplicaStorages(o))...)
	}
	return list
}

// HasAbsentPipelineNode reports whether a DataNode of the block's write pipeline is dead or has not
// sent its full block reports. Such a DataNode could hold a longer replica than the known ones.
// Absent DataNodes are ignored after twice the heartbeat expiry time, unless they may have the only
// copy of acknowledged data.
func (m *Manager) HasAbsentPipelineNode(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.ContainsFunc(m.lookupOpenBlocks(id), func(o *openBlock) bool {
		return slices.ContainsFunc(o.replicas, func(p openReplica) bool {
			n := p.storage.node
			if m.now.Sub(n.silentSince) > 2*m.cfg.heartbeatExpiry() && !m.dependsOnAbsentNodes(o) {
				return false
			}
			return m.registry.nodes[n.ID.UUID] == n && // ignore a DataNode whose address now belongs to another DataNode
				(!n.Alive || slices.ContainsFunc(n.storages, func(s *storage) bool { return !s.FullyReported }))
		})
	})
}

// dependsOnAbsentNodes reports whether an open block may have acknowledged bytes that no live
// DataNode has. An open block group has none. Otherwise, either the edit log shows such bytes, or
// the write had begun and no DataNode of its pipeline, all of which received them, is left.
func (m *Manager) dependsOnAbsentNodes(o *openBlock) bool {
	if o.id.IsStriped() {
		return false
	}
	f, _ := m.src.Block(o.id)
	begun, reachable := false, o.lostGenStamp >= f.GenStamp
	for _, p := range o.replicas {
		begun = begun || p.reported || p.missing
		reachable = reachable || (p.target || p.genStamp >= f.GenStamp) && p.storage.node.Alive
	}
	return f.Length > 0 || begun && !reachable
}

// IsPipelineAlive reports whether all DataNodes of the block's pipeline are known and alive, so
// that no data can exist elsewhere. After a restart it always returns false.
func (m *Manager) IsPipelineAlive(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	targets := 0
	for _, o := range m.lookupOpenBlocks(id) {
		for _, p := range o.replicas {
			if !p.target {
				continue
			}
			targets++
			if p.storage.Lost || !p.storage.node.Alive {
				return false
			}
		}
	}
	return targets > 0
}

// storagesWithHealthyReplica returns the storages that have a healthy replica of a complete block.
func storagesWithHealthyReplica(t *blocksMap, id dfs.BlockID) (list []*storage) {
	r := t.lookupRecord(id)
	if r == nil {
		return nil
	}
	var buf slotBuffer
	for _, sl := range t.appendReplicaSlots(buf[:0], r) {
		if s, state := t.classifyReplica(sl); state.IsReadable() {
			list = append(list, s)
		}
	}
	return list
}

// StartBlockRecovery sends a block recovery command to a primary DataNode, a different one on each
// attempt. It returns false if no live DataNode has a replica, or if live DataNodes have too few
// internal blocks to decode a block group.
func (m *Manager) StartBlockRecovery(now time.Time, rec Recovery) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	if rec.Block.ID.IsStriped() && m.isBlockIncomplete(rec.Block.ID) {
		m.getOrCreateOpenBlock(rec.Block.ID, dfs.BlockMeta{}) // a block group's recovery state is kept with internal block 0
	}
	o := m.open[rec.Block.ID]
	if o == nil || o.complete {
		return false
	}
	c := dfs.Command{Kind: dfs.CmdRecover, Block: rec.Block, RecoveryID: rec.ID, NewLength: rec.NewLength}
	if rec.VolumesAbsent {
		c.Value = 1
	}
	var live []*storage
	switch {
	case rec.Block.ID.IsStriped():
		live = m.prepareStripedRecovery(&c)
	case rec.Source.ID != 0:
		live = storagesWithHealthyReplica(&m.replicas, rec.Source.ID)
	default:
		live = storagesOnLiveNodes(m.upToDateReplicaStorages(o))
	}
	if len(live) == 0 {
		return false
	}
	c.Targets = storagesToTargets(live)
	// Prefer a non-Hadoop primary: a Hadoop DataNode truncates to the shortest replica, even a
	// stale one, and retries forever if a block group has too few internal blocks.
	notWriting := func(s *storage) bool { return o.findReplica(s).maxLength() != math.MaxInt64 }
	own := slices.DeleteFunc(slices.Clone(live), isOnHadoopDataNode)
	switch {
	case rec.Source.ID != 0, c.Stripe == nil && !slices.ContainsFunc(live, notWriting):
	case len(own) > 0:
		live = own
	case c.Stripe == nil && rec.NewLength < 0:
		live = o.excludeShortRWRReplicas(live)
		c.Targets = storagesToTargets(live)
	}
	primary := o.chooseRecoveryPrimary(live)
	if rec.Source.ID != 0 {
		c.Sources = []dfs.BlockSource{{Block: rec.Source, Targets: c.Targets}}
		c.Targets = m.chooseTruncateCopyTargets(rec.Block, primary)
	}
	m.removePendingOperation(m.pending.find(dfs.CmdRecover, o.primary, o.id))
	o.recoveryID, o.primary = rec.ID, primary
	m.scheduleCommand(primary, c)
	return true
}

// excludeShortRWRReplicas drops replicas waiting to be recovered (RWR) that are shorter than the
// longest replica. The storages must be sorted by replica length, longest first.
func (b *openBlock) excludeShortRWRReplicas(live []*storage) []*storage {
	longest := b.findReplica(live[0]).maxLength()
	return slices.DeleteFunc(live, func(s *storage) bool {
		p := b.findReplica(s)
		return p.reported && p.state == dfs.ReplicaRWR && p.length < longest
	})
}

func isOnHadoopDataNode(s *storage) bool { return s.node.IsHadoop }

// storagesOnLiveNodes filters the list in place, keeping the storages on live DataNodes.
func storagesOnLiveNodes(list []*storage) []*storage {
	return slices.DeleteFunc(list, func(s *storage) bool { return !s.node.Alive })
}

// prepareStripedRecovery adds a block group's policy and internal blocks to a recovery command, and
// returns their storages. It returns nil if too few internal blocks are available to decode a
// stripe, since absent DataNodes might have the rest.
func (m *Manager) prepareStripedRecovery(c *dfs.Command) (live []*storage) {
	for _, o := range m.lookupOpenBlocks(c.Block.ID) {
		if storages := storagesOnLiveNodes(m.upToDateReplicaStorages(o)); len(storages) > 0 {
			c.Sources = append(c.Sources, dfs.BlockSource{Block: dfs.Block{ID: o.id, GenStamp: c.Block.GenStamp}, Targets: storagesToTargets(storages)})
			live = append(live, storages...)
		}
	}
	f, _ := m.src.Block(c.Block.ID)
	if f.EC == nil || len(c.Sources) < f.EC.Data {
		return nil
	}
	c.Stripe = &dfs.Stripe{Policy: *f.EC, Group: c.Block}
	return live
}

// chooseRecoveryPrimary chooses the primary DataNode of a block recovery. The first attempt uses
// the DataNode with the latest heartbeat or, if all replicas are RWR, the longest replica. Later
// attempts rotate, so that a failing DataNode is not asked repeatedly.
func (b *openBlock) chooseRecoveryPrimary(live []*storage) *node {
	if i := slices.IndexFunc(live, func(s *storage) bool { return s.node == b.primary }); i >= 0 {
		return live[(i+1)%len(live)].node
	}
	primary := live[0].node
	if p := b.findReplica(live[0]); p != nil && p.reported && p.state == dfs.ReplicaRWR {
		return primary
	}
	for _, s := range live {
		if s.node.LastHeartbeat.After(primary.LastHeartbeat) {
			primary = s.node
		}
	}
	return primary
}

// chooseTruncateCopyTargets chooses the targets of a copy-on-truncate block, primary DataNode
// first. The copy gets full replication immediately, because the file is closed right afterwards.
func (m *Manager) chooseTruncateCopyTargets(b dfs.Block, primary *node) (targets []dfs.Target) {
	f, _ := m.src.Block(b.ID)
	want := int(f.Replication)
	if dfs.ParityGroupSize(f.Policy) > 0 {
		want = 2 // a RAID-5 block has two replicas until parity protects it
	}
	p := m.newPlacement(b.Length, f.Policy)
	p.writer, p.exclude = primary, []*node{primary}
	if len(primary.storages) > 0 {
		p.chosen = append(p.chosen, primary.storages[0])
		targets = append(targets, primary.storages[0].ToCommandTarget())
	}
	for _, s := range p.chooseTargets(want - 1) {
		targets = append(targets, s.ToCommandTarget())
	}
	return targets
}
