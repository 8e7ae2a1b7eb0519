package fleet

import "slices"

// This file computes a cluster's data loss by enumerating sequences of overlapping failures, such
// as "a rack, then a disk on another rack". Components of one kind are interchangeable, so a
// sequence only records the kind of each failure and which failures share a rack. Each failure
// costs a group at least one block, so the longest sequence has Spare+1 failures.

// hourlyLoss holds a cluster's loss rates per hour.
type hourlyLoss struct {
	incidents float64 // failures that lose any data
	share     float64 // fraction of the user data that is lost
}

func (l *hourlyLoss) add(other hourlyLoss) {
	l.incidents += other.incidents
	l.share += other.share
}

// failureSequence is a sequence of failures, each of which occurs while the groups that all earlier
// ones have hit are still being rebuilt.
type failureSequence struct {
	concurrent float64 // mean number of such sequences in progress in the cluster
	repairRate float64 // rate at which a sequence ends, per hour
	// hitNodes holds, for each rack that has had a failure, the number of its nodes that had one.
	hitNodes []float64
	groups   []affectedGroups // the groups that lost a block to every failure, but are still readable
}

// affectedGroups is a set of redundancy groups to which a failureSequence has done the same harm.
type affectedGroups struct {
	share      float64 // fraction of all groups
	lost       int     // number of lost blocks
	onHitRacks []int   // remaining blocks on each rack that has had a failure
	elsewhere  []int   // blocks on each of the group's other racks, in descending order
}

// lossRates returns the cluster's loss rates.
func (m *clusterModel) lossRates() hourlyLoss {
	healthy := &failureSequence{concurrent: 1}
	for _, s := range m.rackSpreads() {
		healthy.groups = append(healthy.groups, affectedGroups{share: s.share, elsewhere: s.blocks})
	}
	loss := m.arrayReadErrorLoss()
	loss.add(m.lossAfter(healthy))
	return loss
}

// arrayReadErrorLoss returns the loss from read errors while RAID-5 arrays rebuild a disk. Each
// error destroys one replica, which loses data only if there is no other.
func (m *clusterModel) arrayReadErrorLoss() hourlyLoss {
	if m.layout.ArrayData == 0 || m.layout.Spare > 0 {
		return hourlyLoss{}
	}
	rebuilds := float64(m.Nodes) * m.volumesPerNode * m.array.rebuildRate
	readErrors := (m.array.disks - 1) * m.DiskBytes * m.Fill * 8 * m.ReadErrorRate
	return hourlyLoss{
		incidents: rebuilds * probAtLeastOneEvent(readErrors),
		share:     rebuilds * readErrors / m.groups,
	}
}

// lossAfter returns the loss from all failures that can continue s. The incidents are those of one
// sequence while it is in progress; the share is that of all such sequences in the cluster.
func (m *clusterModel) lossAfter(s *failureSequence) (loss hourlyLoss) {
	for kind := range numFailureKinds {
		if m.failureRate[kind] == 0 {
			continue
		}
		// The last index stands for any rack that has had no failure yet.
		for rack := range min(len(s.hitNodes)+1, m.Racks) {
			next := m.lossFromFailure(s, kind, rack)
			if kind == rackFailure && len(s.hitNodes) > 0 && !m.survivesRack() {
				next.incidents = 0 // every rack failure already counts as an incident on its own
			}
			loss.add(next)
		}
	}
	return loss
}

// lossFromFailure is like lossAfter, for one kind of failure on one rack.
func (m *clusterModel) lossFromFailure(s *failureSequence, kind failureKind, rack int) hourlyLoss {
	components := m.componentsAtRisk(s, kind, rack)
	if components == 0 {
		return hourlyLoss{}
	}
	next := &failureSequence{hitNodes: slices.Clone(s.hitNodes)}
	if rack == len(s.hitNodes) {
		next.hitNodes = append(next.hitNodes, 0)
	}
	next.hitNodes[rack]++

	// Per failure: the groups that lose data, the share of the data that they lose, and the bytes
	// to rebuild in the other groups.
	var lostGroups, lostShare, rebuildBytes float64
	for _, before := range s.groups {
		for _, g := range before.afterFailure(kind, rack, components) {
			if g.lost > m.layout.Spare {
				lostGroups += m.groups * g.share
				lostShare += g.share * m.lostFraction(kind, g.lost)
				continue
			}
			next.groups = append(next.groups, g)
			rebuildBytes += m.groups * g.share * float64(g.lost-before.lost) * m.blockBytes
			if g.lost == m.layout.Spare { // a read error during the rebuild loses one block
				data := float64(m.layout.Data)
				unreadable := g.share * probAtLeastOneEvent(data*m.blockBytes*m.errorsPerByte)
				lostGroups += m.groups * unreadable
				lostShare += unreadable / data
			}
		}
	}

	rate := components * m.failureRate[kind]
	fatal := probAtLeastOneEvent(lostGroups)
	loss := hourlyLoss{incidents: rate * fatal, share: s.concurrent * rate * lostShare}
	if len(next.groups) > 0 {
		// The NameNode rebuilds the groups with the most lost blocks first, so only their bytes
		// count. The sequence ends when the blocks of any one of its failures have been rebuilt.
		next.repairRate = s.repairRate + 1/m.estimateRebuild(kind, rebuildBytes).Hours
		next.concurrent = s.concurrent * rate / next.repairRate
		later := m.lossAfter(next)
		lossBeforeRepair := later.incidents / (later.incidents + next.repairRate)
		loss.incidents += rate * (1 - fatal) * lossBeforeRepair
		loss.share += later.share
	}
	return loss
}

// componentsAtRisk returns the number of components on a rack whose failure can cost the groups of
// s another block. For a rack that has had no failure, it counts the components on all such racks.
func (m *clusterModel) componentsAtRisk(s *failureSequence, kind failureKind, rack int) float64 {
	if rack == len(s.hitNodes) {
		return float64(m.Racks-rack) * m.nodesPerRack() / m.sizeInNodes(kind)
	}
	var blocks, share float64
	for _, g := range s.groups {
		blocks += g.share * float64(g.onHitRacks[rack])
		share += g.share
	}
	switch {
	case blocks == 0:
		return 0
	case kind == rackFailure:
		return 1
	}
	// A rack can be larger than average, and it has at least one node for each block on it.
	return max(m.nodesPerRack()-s.hitNodes[rack], blocks/share) / m.sizeInNodes(kind)
}

// afterFailure returns the redundancy groups of g that lose a block when one of numAtRisk volumes,
// nodes or racks fails on the given rack.
func (g affectedGroups) afterFailure(kind failureKind, rack int, numAtRisk float64) []affectedGroups {
	if rack < len(g.onHitRacks) {
		blocks := g.onHitRacks[rack]
		if blocks == 0 {
			return nil
		}
		// A group has one block on each of several volumes or nodes, or several on one rack.
		occupied, lost := blocks, 1
		if kind == rackFailure {
			occupied, lost = 1, blocks
		}
		g.share *= float64(occupied) / numAtRisk
		g.lost += lost
		g.onHitRacks = slices.Clone(g.onHitRacks)
		g.onHitRacks[rack] -= lost
		return []affectedGroups{g}
	}
	// The failure is on one of the group's other racks. Those with equally many blocks are alike.
	var all []affectedGroups
	for i, blocks := range g.elsewhere {
		if i > 0 && blocks == g.elsewhere[i-1] {
			continue
		}
		alike := 1
		for i+alike < len(g.elsewhere) && g.elsewhere[i+alike] == blocks {
			alike++
		}
		hit := affectedGroups{
			share:      g.share * float64(alike),
			lost:       g.lost,
			onHitRacks: append(slices.Clone(g.onHitRacks), blocks),
			elsewhere:  slices.Delete(slices.Clone(g.elsewhere), i, i+1),
		}
		all = append(all, hit.afterFailure(kind, rack, numAtRisk)...)
	}
	return all
}

// lostFraction returns the fraction of a group's user data that is lost with too many lost blocks.
// The remaining data blocks of a parity group stay readable; a striped group is lost entirely.
func (m *clusterModel) lostFraction(kind failureKind, lostBlocks int) float64 {
	switch {
	case m.layout.Striped:
		return 1
	case kind == rackFailure && m.hasParityGroupsOnFewRacks():
		return min(1, float64(lostBlocks)/float64(m.layout.Data)) // the parity block is on another rack
	}
	return float64(lostBlocks) / float64(m.layout.NodesPerStripe())
}
