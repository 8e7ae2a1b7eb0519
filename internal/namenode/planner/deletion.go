package planner

import (
	"cmp"
	"slices"
)

// DeletionSafety says whether a replica can be deleted without reducing its block's required
// redundancy.
type DeletionSafety uint8

// A replica may be queued for deletion unless that is Unsafe. The command may be sent to the
// DataNode only once the deletion is Safe.
const (
	Unsafe DeletionSafety = iota // the replica is needed
	// The remaining replicas are on DataNodes that are down or not fully reported.
	Unconfirmed
	Unverified // the replicas that would remain must be verified first
	Safe
)

// CheckDeletion decides whether replica r of b may be deleted. It is called when the replica is
// chosen, and again when the command is sent, because DataNodes may have failed in between.
//
//	the replica is   what must remain
//	healthy          the full redundancy of the whole stripe, against rack failures too
//	corrupt          a healthy replica, or enough blocks to reconstruct one
//
// A corrupt replica is usually intact for the most part, so an unrecoverable block keeps it.
func (s *Stripe) CheckDeletion(b *Block, r Replica) DeletionSafety {
	if r.State.IsCorrupt() {
		return s.checkCorruptReplicaDeletion(b, r)
	}

	c := s.Cluster
	var remaining, reliable []*Volume
	verified := true
	for _, other := range b.Replicas {
		// Ignore the other replicas on r's DataNode: a delete command names no volume, so it could
		// hit them.
		if other.State != Live || other.Node == r.Node {
			continue
		}
		remaining = append(remaining, other.Volume)
		if c.hasCurrentReplicaList(other.Volume) {
			reliable = append(reliable, other.Volume)
		}
		needsChecksums := other.NeedsVerification() && !r.Moved
		needsDigest := other.DigestUnverified && other.Volume == b.Home
		if needsChecksums || needsDigest {
			verified = false
		}
	}

	need := max(1, b.Replication)
	grouped := s.Tolerance() > 0
	// losesRack reports whether the other replicas, of which there are enough, need r's rack.
	losesRack := func(others []*Volume) bool {
		return need > 1 && !spansTwoRacks(others, nil) && r.Node.Rack != others[0].Node.Rack
	}

	hasDoubtfulHome := func(other *Block) bool { return !c.hasCurrentReplicaList(other.Home) }
	switch {
	case len(remaining) < need, s.blocksWithoutOwnNode > 0, grouped && b.Home.Node == r.Node:
		return Unsafe
	case losesRack(remaining), grouped && r.Node.Rack != b.Home.Node.Rack && s.needsSpareReplicas():
		return Unsafe
	case len(reliable) < need, losesRack(reliable), grouped && s.FindBlock(hasDoubtfulHome) != nil:
		return Unconfirmed
	case !verified:
		return Unverified
	}
	return Safe
}

// NeedsVerification reports whether a live replica is known only from a full block report, and its
// DataNode can verify it. Such a replica may have become corrupt while the DataNode was down.
func (r Replica) NeedsVerification() bool { return r.State == Live && !r.Verified && !r.Node.IsHadoop }

func (s *Stripe) checkCorruptReplicaDeletion(b *Block, r Replica) DeletionSafety {
	isDoubtful := func(other *Block) bool { return !other.IsReadableFrom(s.Cluster.hasCurrentReplicaList) }
	isOnSameNode := func(v *Volume) bool { return v.Node == r.Node }
	isKnownIntact := func(other Replica) bool { return other.State == Live && other.Verified }

	switch {
	case r.GenStamp == b.GenStamp && b.IsReadableFrom(isOnSameNode):
		return Unsafe // the delete command would also match this DataNode's healthy replica
	case slices.ContainsFunc(b.Replicas, Replica.NeedsVerification) &&
		!slices.ContainsFunc(b.Replicas, isKnownIntact):
		return Unverified // r may have the only intact copy of some bytes
	case !isDoubtful(b), s.CountBlocks(isDoubtful) <= s.Tolerance():
		return Safe
	case b.Readable, s.IsRecoverable():
		return Unconfirmed
	}
	return Unsafe
}

// chooseReplicasToDelete returns the volumes from which a corrupt or excess replica of b should be
// deleted. want is the number of live replicas that b needs.
func (s *Stripe) chooseReplicasToDelete(b *Block, want int) (chosen []*Volume) {
	live := b.Count(Live)
	for _, r := range b.Replicas {
		// If a lone live replica is corrupt, a stale one has the last intact copy of the older bytes.
		replaced := live >= max(1, want) || (r.Stale && live >= max(2, s.Cluster.MinReplication))
		if r.State == Corrupt && replaced && s.CheckDeletion(b, r) != Unsafe {
			chosen = append(chosen, r.Volume)
		}
	}

	// Until a volume has sent its full block report, the replica count could be wrong.
	if live <= b.Replication || b.IsReadableFrom(func(v *Volume) bool { return !v.FullyReported }) {
		return chosen
	}

	candidates := slices.DeleteFunc(slices.Clone(b.Replicas), func(r Replica) bool {
		return r.State != Live || s.CheckDeletion(b, r) == Unsafe
	})
	kept := b.LiveVolumes()
	for len(kept) > max(1, b.Replication) && len(candidates) > 0 {
		surplus, _ := MatchStorageTypes(b.Policy, len(kept)-1, kept)
		worst := slices.MaxFunc(candidates, func(x, y Replica) int {
			return cmp.Compare(s.deletionScore(b, x, kept, surplus), s.deletionScore(b, y, kept, surplus))
		})
		chosen = append(chosen, worst.Volume)
		candidates = slices.DeleteFunc(candidates, func(r Replica) bool { return r == worst })
		kept = slices.DeleteFunc(kept, func(v *Volume) bool { return v == worst.Volume })
	}
	return chosen
}

// Weights for choosing which excess replica to delete; the replica with the highest sum goes first.
// In a tie, the one on the fuller volume goes first.
const (
	weightSpareRack    = 1024 // the other replicas still span two racks
	weightSurplusType  = 512  // the storage policy does not need the replica's storage type
	weightHinted       = 256  // a balancer has copied the replica elsewhere
	weightDownNode     = 128
	weightOutOfContact = 64 // the DataNode may have failed, even if it is not down yet
	weightRackNeighbor = 4  // per other block of the stripe whose only replica is on the same rack
	weightUnverifiable = 2  // the replica is unverified, and its DataNode cannot verify it
)

// deletionScore rates replica r of b, given the volumes of the live replicas and those of an
// unneeded storage type. The replica with the highest score is the first to be deleted.
func (s *Stripe) deletionScore(b *Block, r Replica, live, surplus []*Volume) (score float64) {
	if b.Replication > 1 && len(s.Cluster.Racks) > 1 && spansTwoRacks(live, r.Volume) {
		score += weightSpareRack
	}
	if slices.ContainsFunc(surplus, func(v *Volume) bool { return v.Report.Type == r.Report.Type }) {
		score += weightSurplusType
	}
	if r.Node == b.DeleteHint {
		score += weightHinted
	}
	if s.Cluster.VolumeHealth(r.Volume) >= Down {
		score += weightDownNode
	}
	if s.Cluster.IsOutOfContact(r.Node) {
		score += weightOutOfContact
	}

	isNeighbor := func(other Replica) bool { return other.State == Live && other.Node.Rack == r.Node.Rack }
	isAloneOnSameRack := func(other *Block) bool {
		return other != b && other.Count(Live) == 1 && slices.ContainsFunc(other.Replicas, isNeighbor)
	}
	score += weightRackNeighbor * float64(s.CountBlocks(isAloneOnSameRack))

	if !r.Verified && r.Node.IsHadoop {
		score += weightUnverifiable
	}
	if r.Report.Capacity > 0 {
		score += 1 - float64(r.Report.Remaining)/float64(r.Report.Capacity)
	}
	return score
}
