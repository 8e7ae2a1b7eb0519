package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// placement chooses targets like HDFS's BlockPlacementPolicyDefault. If a rule cannot be met, it
// takes the next best location:
//
//	1st   the writer's node, or one on its rack
//	2nd   another rack, because a whole rack can fail
//	3rd   the rack of the 2nd, to save a cross-rack transfer
//	more  anywhere, at most maxPerRack on one rack
//
// The first, strict pass skips busy DataNodes. If too few remain, a second pass allows them, and a
// third allows suspects. Down volumes are the last resort of a write that would otherwise fail, and
// so is a pipeline through an isolated DataNode.
type placement struct {
	m          *Manager
	blockSize  int64 // bytes reserved for each block scheduled to a storage
	policy     uint8
	writer     *node // the writer's DataNode; nil if unknown or there is none
	noLocal    bool  // avoid the writer's node if possible
	exclude    []*node
	chosen     []*storage // storages of the existing replicas and of the targets chosen so far
	favored    []string
	types      []dfs.StorageType // storage types that the remaining targets must have
	strict     bool              // whether this pass skips busy DataNodes
	worst      planner.Health    // the worst health that this pass accepts
	allowDown  bool              // whether the last resorts may be used
	isStriped  bool              // whether the writer connects to each target itself
	maxLoad    float64           // load above which a DataNode counts as busy; 0 for no limit
	maxPerRack int
	// fellBack is set once the policy's fallback storage types are in use.
	fellBack bool
	// eligible reports whether a DataNode may hold the block. If it is nil, every DataNode may.
	eligible func(*planner.Node) bool
	grouped  bool // whether the block will join a RAID-5 parity group
}

// newPlacement returns a placement for a block of the given size and storage policy.
func (m *Manager) newPlacement(size int64, policy uint8) *placement {
	return &placement{m: m, blockSize: size, policy: policy}
}

// ChooseTargets returns up to req.Count storages for new replicas, in pipeline order.
func (m *Manager) ChooseTargets(req *PlaceRequest) []protocol.Target {
	m.mu.Lock()
	defer m.mu.Unlock()

	// A writer would wait for a DataNode that is down, and then most likely go on without it.
	if targets := m.chooseTargetsForRequest(req, false); len(targets) >= max(1, req.MinCount) {
		return targets
	}
	return m.chooseTargetsForRequest(req, true)
}

func (m *Manager) chooseTargetsForRequest(req *PlaceRequest, allowDown bool) []protocol.Target {
	p := m.newPlacement(req.Size, req.Policy)
	p.allowDown, p.eligible = allowDown, req.eligible
	p.favored, p.noLocal = req.Favored, req.NoLocal
	if req.Writer.IsValid() {
		p.writer = m.randomLiveNodeOnHost(req.Writer.Unmap())
	}

	for _, id := range req.Exclude {
		if n := m.registry.lookupNode(id); n != nil {
			p.exclude = append(p.exclude, n)
		}
	}
	if req.NoHadoop {
		p.eligible = func(n *planner.Node) bool {
			return !n.IsHadoop && (req.eligible == nil || req.eligible(n))
		}
	}
	for _, id := range req.Existing {
		p.addExistingReplica(id)
	}

	if req.Striped {
		return storagesToTargets(p.chooseStripedTargets(req.Count))
	}

	var chosen []*storage
	groupSize := dfs.ParityGroupSize(req.Policy)
	mayPlaceForParity := groupSize > 0 && req.Count > 1 && len(req.Existing) == 0 && len(req.Favored) == 0
	if mayPlaceForParity && p.chooseDataAndParityNodes(groupSize) {
		chosen = p.chosen
	} else {
		chosen = p.chooseTargets(req.Count)
	}

	if req.OmitMissing {
		isMissing := func(s *storage) bool { return m.isMissing(s.Node) }
		if present := slices.DeleteFunc(slices.Clone(chosen), isMissing); len(present) >= max(2, req.MinCount) {
			chosen = present
		}
	}

	start := p.writer
	if len(req.Existing) > 0 && len(p.chosen) > 0 {
		start = p.chosen[0].node
	}
	sortPipelineByDistance(start, chosen)
	return storagesToTargets(chosen)
}

// addExistingReplica makes the placement count a replica on the given DataNode.
func (p *placement) addExistingReplica(id dfs.DataNodeID) {
	if n := p.m.registry.lookupNode(id); n != nil {
		p.exclude = append(p.exclude, n)
		if len(n.storages) > 0 {
			p.chosen = append(p.chosen, n.storages[0])
		}
	}
}

// chooseStripedTargets chooses one DataNode for each internal block of a block group, spreading
// them evenly over the racks.
func (p *placement) chooseStripedTargets(count int) []*storage {
	p.isStriped = true
	perRack := max(1, count/max(1, len(p.m.cluster.Racks)))
	p.eligible = func(n *planner.Node) bool {
		sameRack := 0
		for _, s := range p.chosen {
			if s.node.Rack == n.Rack {
				sameRack++
			}
		}
		return sameRack < perRack
	}

	// Raise the limit per rack only when it leaves no DataNode to choose.
	for ; perRack <= count && len(p.chosen) < count; perRack++ {
		p.fellBack = false
		p.chooseTargets(count - len(p.chosen))
	}
	return p.chosen
}

// chooseDataAndParityNodes chooses the two DataNodes that a new RAID-5 block is written to, and
// reports whether it found them. For the parity it prefers a DataNode whose next parity group still
// has fewer than groupSize data blocks. For the data it prefers the writer's DataNode, unless that
// already holds a block of the same parity group.
func (p *placement) chooseDataAndParityNodes(groupSize int) bool {
	groups := p.m.groups
	p.grouped = true
	defer func() { p.grouped, p.eligible = false, nil }()

	var writer *planner.Node
	if p.writer != nil {
		writer = &p.writer.Node
	}

	for _, strict := range []bool{true, false} {
		p.strict = strict
		for _, parityNode := range groups.RankParityNodes(groupSize, writer, strict) {
			p.chosen, p.eligible = p.chosen[:0], nil
			p.types = planner.RequiredStorageTypes(p.policy, 2)
			p.computeLoadAndRackLimits(2)
			if !p.tryNodeAsTarget(p.m.registry.nodes[parityNode.ID.UUID]) {
				continue
			}

			p.eligible = groups.DataBlockNodeFilter(parityNode, groupSize)
			if (p.writer != nil && p.tryNodeAsTarget(p.writer)) || p.chooseRandomTarget(nil, nil) {
				groups.ReservePlacement(parityNode, &p.chosen[1].node.Node, groupSize)
				return true
			}
		}
	}

	p.chosen = p.chosen[:0]
	return false
}

// chooseTargets chooses up to count more storages and returns them.
func (p *placement) chooseTargets(count int) []*storage {
	before := len(p.chosen)
	var existing []*planner.Volume
	for _, s := range p.chosen {
		existing = append(existing, &s.Volume)
	}

	_, p.types = planner.MatchStorageTypes(p.policy, before+count, existing)
	if len(p.types) > count {
		p.types = p.types[:count]
	}
	p.computeLoadAndRackLimits(before + count)

	worstByPass := []planner.Health{planner.Healthy, planner.Healthy, planner.Suspect, planner.Down}
	for {
		for pass, worst := range worstByPass {
			if worst == planner.Down && !p.allowDown {
				break
			}
			p.strict, p.worst = pass == 0, worst
			p.addTargetsUntilEnough(before + count)
			if len(p.chosen) == before+count {
				return p.chosen[before:]
			}
		}

		if p.fellBack || !p.useFallbackStorageTypes() {
			return p.chosen[before:]
		}
		p.fellBack = true
	}
}

// busyThreshold returns the number of open streams above which a DataNode is avoided as a target,
// or 0 if there is no limit.
func (m *Manager) busyThreshold() float64 {
	if m.cfg.Place.IgnoreLoad {
		return 0
	}
	streams := float64(m.registry.totals.inServiceStreams)
	return m.cfg.Place.LoadFactor * streams / float64(max(1, m.cluster.InServiceNodes))
}

// computeLoadAndRackLimits computes the load above which a node is busy, and the maximum replicas
// per rack.
func (p *placement) computeLoadAndRackLimits(total int) {
	m := p.m
	p.maxLoad = m.busyThreshold()

	// As in HDFS, a rack gets an even share of the replicas plus one, and never all of them.
	p.maxPerRack = total
	if len(m.cluster.Racks) > 1 && total > 1 {
		p.maxPerRack = (total-1)/len(m.cluster.Racks) + 2
		if p.maxPerRack == total {
			p.maxPerRack--
		}
	}
}

// addTargetsUntilEnough chooses replica targets, favored nodes first, until the block has the given
// total or no suitable DataNode is left.
func (p *placement) addTargetsUntilEnough(total int) {
	for _, name := range p.favored {
		if len(p.chosen) < total {
			if n := p.m.registry.liveNodeByName(name); n != nil {
				p.tryNodeAsTarget(n)
			}
		}
	}

	for len(p.chosen) < total && p.chooseNextTarget() {
	}
}

// chooseNextTarget chooses the next replica's storage by HDFS's rack placement rules, and reports
// whether it found one.
func (p *placement) chooseNextTarget() bool {
	switch len(p.chosen) {
	case 0:
		if !p.noLocal && p.writer != nil && p.tryNodeAsTarget(p.writer) {
			return true
		}
		if p.writer != nil && p.chooseRandomTarget(p.writer.rack, nil) {
			return true
		}
		return p.chooseRandomTarget(nil, nil)
	case 1:
		return p.chooseRandomTarget(nil, p.chosen[0].node.rack) || p.chooseRandomTarget(nil, nil)
	case 2:
		first, second := p.chosen[0].node.rack, p.chosen[1].node.rack
		if first == second {
			return p.chooseRandomTarget(nil, first) || p.chooseRandomTarget(nil, nil)
		}
		return p.chooseRandomTarget(second, nil) || p.chooseRandomTarget(nil, nil)
	}
	return p.chooseRandomTarget(nil, nil)
}

// randomTries is how many random DataNodes placement tries before it scans all of them. Even if
// half are unsuitable, only one placement in 64 needs the slow scan.
const randomTries = 6

// chooseRandomTarget chooses a storage on a random DataNode, optionally in or outside a rack.
func (p *placement) chooseRandomTarget(in, notIn *rack) bool {
	nodes := p.m.registry.live
	if in != nil {
		nodes = in.nodes
	}
	if len(nodes) == 0 {
		return false
	}

	if len(nodes) > randomTries {
		for range randomTries {
			if n := nodes[p.m.rng.IntN(len(nodes))]; n.rack != notIn && p.tryNodeAsTarget(n) {
				return true
			}
		}
	}

	start := p.m.rng.IntN(len(nodes))
	for i := range nodes {
		n := nodes[(start+i)%len(nodes)]
		if n.rack != notIn && p.tryNodeAsTarget(n) {
			return true
		}
	}
	return false
}

// tryNodeAsTarget adds a storage of the DataNode as a target if it is suitable, and reports whether
// it did.
func (p *placement) tryNodeAsTarget(n *node) bool {
	if !n.InService() || slices.Contains(p.exclude, n) {
		return false
	}
	cannotJoinGroup := p.grouped && n.IsHadoop
	isAvoidedWriter := p.strict && p.noLocal && n == p.writer
	if cannotJoinGroup || isAvoidedWriter || (p.eligible != nil && !p.eligible(&n.Node)) {
		return false
	}

	inRack := 0
	for _, s := range p.chosen {
		if s.node == n {
			return false
		}
		if s.node.rack == n.rack {
			inRack++
		}
	}
	if inRack >= p.maxPerRack && p.strict {
		return false
	}

	isBusy := p.maxLoad > 0 && float64(n.Xceivers) > p.maxLoad
	if (p.strict && isBusy) || (p.worst < planner.Down && p.wouldBreakPipeline(n)) {
		return false
	}

	for i, storageType := range p.types {
		if i > 0 && storageType == p.types[i-1] {
			continue
		}
		volume := p.m.cluster.ChooseVolume(&n.Node, storageType, p.blockSize, p.m.rng.Uint64())
		if volume != nil && p.m.rateVolumeForWrite(volume) <= p.worst {
			p.chosen = append(p.chosen, n.storages[slices.Index(n.Volumes, volume)])
			p.types = slices.Delete(p.types, i, i+1)
			return true
		}
	}
	return false
}

// wouldBreakPipeline reports whether n is isolated, and would have to exchange data with another
// target. It can still store a block that only the writer sends it.
func (p *placement) wouldBreakPipeline(n *node) bool {
	return n.IsIsolated && !p.isStriped && len(p.chosen)+len(p.types) > 1
}

// rateVolumeForWrite returns the health of a target. Stale DataNodes are not avoided if they
// make up more than StaleRatio of the cluster.
func (m *Manager) rateVolumeForWrite(v *planner.Volume) planner.Health {
	areFewStale := float64(m.downScan.staleNodes) <= m.cfg.Place.StaleRatio*float64(len(m.registry.live))
	return m.rateVolume(v, !m.cfg.Place.WriteStale && areFewStale)
}

// useFallbackStorageTypes replaces the unavailable storage types with the policy's fallback types,
// and reports whether any changed.
func (p *placement) useFallbackStorageTypes() bool {
	fallbacks := planner.StoragePolicy(p.policy).CreationFallback
	changed := false
	for i, t := range p.types {
		for _, alt := range fallbacks {
			if alt != t {
				p.types[i], changed = alt, true
				break
			}
		}
	}
	return changed
}

// sortPipelineByDistance orders the storages so that each hop, beginning at start, is as short as
// possible.
func sortPipelineByDistance(start *node, list []*storage) {
	for i := range list {
		best := i
		for j := i + 1; j < len(list); j++ {
			if start != nil && networkDistance(start, list[j].node) < networkDistance(start, list[best].node) {
				best = j
			}
		}

		s := list[best]
		copy(list[i+1:best+1], list[i:best])
		list[i] = s
		start = s.node
	}
}

// networkDistance returns 0 for the same node, 1 for the same host, 2 for the same rack, else 4.
func networkDistance(a, b *node) int {
	switch {
	case a == b:
		return 0
	case a.addr.IsValid() && a.addr == b.addr:
		return 1
	case a.rack == b.rack:
		return 2
	}
	return 4
}
