package planner

// isMisreplicated reports whether b, which must have a live replica, needs a replica on another rack:
//
//	replication       the replicas must span two racks, as must those in an Unprotected stripe
//	RAID-5            each block needs its own rack, if the cluster has that many
//	erasure coding    no rack may have two blocks more than a rack that has a spare DataNode
//
// Of several blocks on one rack, only the last is reported, so that they move one at a time.
func (s *Stripe) isMisreplicated(b *Block) bool {
	racks := s.Cluster.Racks
	switch {
	case len(racks) < 2:
		return false
	case s.Tolerance() == 0 || s.Unprotected:
		return s.lacksSecondRack(b)
	case s.Parity != nil && len(racks) < len(s.Blocks):
		return false
	}

	ownRack := b.Home.Node.Rack
	for i := len(s.Blocks) - 1; &s.Blocks[i] != b; i-- {
		later := &s.Blocks[i]
		if later.Home != nil && later.Home.Node.Rack == ownRack && !later.Leaving && !later.IsDeleted() {
			return false
		}
	}

	neighbors := s.countOtherBlocksOnRack(b, ownRack)
	if neighbors == 0 {
		return false
	}
	for rack, numNodes := range racks {
		if s.countOtherBlocksOnRack(b, rack) < min(neighbors, numNodes) {
			return true
		}
	}
	return false
}

// lacksSecondRack reports whether b's own replicas should span two racks, but do not.
func (s *Stripe) lacksSecondRack(b *Block) bool {
	return len(s.Cluster.Racks) > 1 && s.RequiredReplicas(b) > 1 && !spansTwoRacks(b.LiveVolumes(), nil)
}

// HasEnoughRacks reports whether the DataNodes in service allow a placement of a parity group or
// block group that survives the loss of any rack.
func (s *Stripe) HasEnoughRacks() bool {
	numPlaceable := 0
	for _, numNodes := range s.Cluster.Racks {
		numPlaceable += min(numNodes, s.Tolerance())
		if numPlaceable >= len(s.Blocks) {
			return true
		}
	}
	return false
}

// isOnCrowdedRack reports whether b's home is on a rack that is home to more blocks than the stripe
// can lose.
func (s *Stripe) isOnCrowdedRack(b *Block) bool {
	return b.Home != nil && s.countOtherBlocksOnRack(b, b.Home.Node.Rack) >= s.Tolerance()
}

// needsSpareReplicas reports whether a parity group or block group has yet to move a block off a
// crowded rack. Until then, only its spare replicas let it survive the loss of that rack.
func (s *Stripe) needsSpareReplicas() bool {
	return s.HasEnoughRacks() && s.FindBlock(s.isOnCrowdedRack) != nil
}

// moveHomesOffCrowdedRacks sets the Home of each block on a crowded rack to a rack with room, if
// it has a live replica there already.
func (s *Stripe) moveHomesOffCrowdedRacks() {
	for i := range s.Blocks {
		b := &s.Blocks[i]
		if b.Count(Live) < 2 || !s.HasEnoughRacks() || !s.isOnCrowdedRack(b) {
			continue
		}

		for _, r := range b.Replicas {
			if r.State == Live && s.BlockAssignedTo(r.Node) == nil &&
				s.countOtherBlocksOnRack(b, r.Node.Rack) < s.Tolerance() {
				b.Home = r.Volume
				break
			}
		}
	}
}

// FindCriticalRack returns a rack that has all readable replicas of more blocks than a parity group
// or block group can lose, or "" if there is none.
func (s *Stripe) FindCriticalRack() string {
	for i := range s.Blocks {
		for _, r := range s.Blocks[i].Replicas {
			isElsewhere := func(v *Volume) bool { return v.Node.Rack != r.Node.Rack }
			isOnlyHere := func(b *Block) bool { return b.Readable && !b.IsReadableFrom(isElsewhere) }
			if s.CountBlocks(isOnlyHere) > s.Tolerance() {
				return r.Node.Rack
			}
		}
	}
	return ""
}

// countOtherBlocksOnRack counts the stripe's blocks, other than b, whose assigned DataNode is on
// the rack.
func (s *Stripe) countOtherBlocksOnRack(b *Block, rack string) int {
	return s.CountBlocks(func(other *Block) bool {
		return other != b && other.Home != nil && other.Home.Node.Rack == rack
	})
}

func countVolumesOnRack(volumes []*Volume, rack string) (count int) {
	for _, v := range volumes {
		if v.Node.Rack == rack {
			count++
		}
	}
	return count
}

// spansTwoRacks reports whether the volumes are on more than one rack. It skips the volume passed
// as except, which may be nil.
func spansTwoRacks(volumes []*Volume, except *Volume) bool {
	var first *Volume
	for _, v := range volumes {
		switch {
		case v == except:
		case first == nil:
			first = v
		case v.Node.Rack != first.Node.Rack:
			return true
		}
	}
	return false
}

// CanMove reports whether b's replica may move from the given volume to the given DataNode. The
// stripe must be healthy, and must tolerate the same DataNode and rack failures afterwards.
func (s *Stripe) CanMove(b *Block, from *Volume, to *Node) bool {
	if !s.IsHealthy() || !to.InService() || b.HasReplicaOn(to) || s.isNodeUsedByStripe(to) {
		return false
	}

	switch {
	case s.Tolerance() == 0:
		live := b.LiveVolumes()
		return !spansTwoRacks(live, nil) || spansTwoRacks(append(live, &Volume{Node: to}), from)
	case s.Parity != nil && to.IsHadoop:
		return false
	case s.Parity != nil && len(s.Cluster.Racks) < len(s.Blocks):
		return true // with fewer racks than blocks, no placement survives a rack failure anyway
	}
	return s.countOtherBlocksOnRack(b, to.Rack) <= s.countOtherBlocksOnRack(b, from.Node.Rack)
}
