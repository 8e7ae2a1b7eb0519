package fleet

import "slices"

// This file computes a cluster's data loss by enumerating sequences of overlapping failures, such
// as "a rack, then a disk on another rack". All disks, nodes and racks are alike, so a sequence
// records only the kind of each failure and which failures share a rack. Each failure destroys at
// least one block of a redundancy group, so a sequence is at most one failure longer than the group
// tolerates.

// hourlyLoss holds a cluster's loss rates per hour.
type hourlyLoss struct {
	incidents float64 // failures that lose any data
	share     float64 // fraction of the user data that is lost
}

func (l *hourlyLoss) add(other hourlyLoss) {
	l.incidents += other.incidents
	l.share += other.share
}

// failureSequence is a series of overlapping disk, node or rack failures. Each occurs before the
// redundancy groups hit by all earlier ones have been rebuilt.
type failureSequence struct {
	concurrent float64 // mean number of such failure sequences in the cluster at any time
	repairRate float64 // rate per hour at which a rebuild ends the overlap of the failures
	// hitNodes holds the number of nodes with a failure in each affected rack.
	hitNodes []float64
	groups   []affectedGroups // redundancy groups hit by every failure so far, but still readable
}

// affectedGroups is a set of redundancy groups that have lost equally many blocks, and whose
// remaining blocks are spread over racks in the same way.
type affectedGroups struct {
	share      float64 // fraction of all redundancy groups
	lost       int     // number of lost blocks
	onHitRacks []int   // remaining blocks on each rack that has had a failure
	elsewhere  []int   // blocks on each rack without a failure, in descending order
}

// newHealthySequence returns the sequence without any failure.
func (m *clusterModel) newHealthySequence() *failureSequence {
	healthy := &failureSequence{concurrent: 1}
	for _, s := range m.rackDistributions() {
		healthy.groups = append(healthy.groups, affectedGroups{share: s.share, elsewhere: s.blocks})
	}
	return healthy
}

// withFailureOnRack returns a sequence with one more failure than s, and no groups yet.
func (s *failureSequence) withFailureOnRack(rack int) *failureSequence {
	next := &failureSequence{hitNodes: slices.Clone(s.hitNodes)}
	if rack == len(s.hitNodes) {
		next.hitNodes = append(next.hitNodes, 0)
	}
	next.hitNodes[rack]++
	return next
}

// lossRates returns how often independent failures lose data, and what fraction of it, per hour.
func (m *clusterModel) lossRates() hourlyLoss {
	loss := m.arrayReadErrorLoss()
	loss.add(m.lossFromFurtherFailures(m.newHealthySequence()))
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

// lossFromFurtherFailures returns the hourly data loss from failures that occur before those in s
// are repaired. loss.incidents is for one occurrence of s, whereas loss.share is for the whole
// cluster.
func (m *clusterModel) lossFromFurtherFailures(s *failureSequence) (loss hourlyLoss) {
	for kind := range numFailureKinds {
		if m.failureRate[kind] == 0 {
			continue
		}
		// Try each rack that already has a failure, plus one index that stands for all other racks.
		for rack := range min(len(s.hitNodes)+1, m.Racks) {
			next := m.lossFromFailure(s, kind, rack)
			if kind == rackFailure && len(s.hitNodes) > 0 && !m.survivesRackFailure() {
				next.incidents = 0 // every rack failure already counts as an incident on its own
			}
			loss.add(next)
		}
	}
	return loss
}

// lossFromFailure returns the hourly data loss from one more failure, of the given kind and on the
// given rack, before the failures in s are repaired. It includes any failures that follow.
func (m *clusterModel) lossFromFailure(s *failureSequence, kind failureKind, rack int) hourlyLoss {
	components := m.componentsAtRisk(s, kind, rack)
	if components == 0 {
		return hourlyLoss{}
	}
	next := s.withFailureOnRack(rack)

	// For one such failure, add up the redundancy groups that lose data, the fraction of user data
	// lost, and the bytes to rebuild in the surviving groups.
	var lostGroups, lostShare, rebuildBytes float64
	for _, before := range s.groups {
		for _, after := range before.groupsHitByFailure(kind, rack, components) {
			if after.lost > m.layout.Spare {
				lostGroups += m.groups * after.share
				lostShare += after.share * m.lostFraction(kind, after.lost)
				continue
			}

			next.groups = append(next.groups, after)
			rebuildBytes += m.groups * after.share * float64(after.lost-before.lost) * m.blockBytes
			if after.lost == m.layout.Spare { // a read error during the rebuild loses one block
				data := float64(m.layout.Data)
				unreadable := after.share * probAtLeastOneEvent(data*m.blockBytes*m.errorsPerByte)
				lostGroups += m.groups * unreadable
				lostShare += unreadable / data
			}
		}
	}

	rate := components * m.failureRate[kind]
	fatal := probAtLeastOneEvent(lostGroups)
	loss := hourlyLoss{incidents: rate * fatal, share: s.concurrent * rate * lostShare}
	if len(next.groups) > 0 {
		// Count only the redundancy groups hit by every failure, because the NameNode rebuilds them
		// first. The failures stop overlapping as soon as any one of them is repaired.
		next.repairRate = s.repairRate + 1/m.estimateRebuild(kind, rebuildBytes).Hours
		next.concurrent = s.concurrent * rate / next.repairRate
		later := m.lossFromFurtherFailures(next)
		lossBeforeRepair := later.incidents / (later.incidents + next.repairRate)
		loss.incidents += rate * (1 - fatal) * lossBeforeRepair
		loss.share += later.share
	}
	return loss
}

// componentsAtRisk counts the volumes, nodes or racks whose failure could destroy another block of
// the redundancy groups already hit by s. It counts within the given rack or, if that rack has had
// no failure, within all such racks.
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

	// Assume at least one node per remaining block on this rack, even if the average rack has fewer
	// nodes.
	return max(m.nodesPerRack()-s.hitNodes[rack], blocks/share) / m.sizeInNodes(kind)
}

// groupsHitByFailure returns the redundancy groups of g that lose a block when one of numAtRisk
// volumes, nodes or racks fails on the given rack.
func (g affectedGroups) groupsHitByFailure(kind failureKind, rack int, numAtRisk float64) []affectedGroups {
	if rack < len(g.onHitRacks) {
		blocks := g.onHitRacks[rack]
		if blocks == 0 {
			return nil
		}

		// A volume or node failure destroys one of the redundancy group's blocks on this rack. A
		// rack failure destroys all of them.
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

	// The failure hits a rack that had none before. Racks that hold equally many blocks of the
	// redundancy group are handled as one case.
	var allHit []affectedGroups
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
		allHit = append(allHit, hit.groupsHitByFailure(kind, rack, numAtRisk)...)
	}
	return allHit
}

// lostFraction returns the unreadable fraction of a redundancy group's user data once it has lost
// more blocks than it tolerates. The remaining data blocks of a parity group stay readable; a
// striped block group is lost entirely.
func (m *clusterModel) lostFraction(kind failureKind, lostBlocks int) float64 {
	switch {
	case m.layout.Striped:
		return 1
	case kind == rackFailure && m.hasParityGroupsOnFewRacks():
		return min(1, float64(lostBlocks)/float64(m.layout.Data)) // the parity block is on another rack
	}
	return float64(lostBlocks) / float64(m.layout.NodesPerStripe())
}
