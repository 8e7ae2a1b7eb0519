package planner

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// State classifies a replica, like HDFS's StoredReplicaState.
type State uint8

// The replica states. Replicas in the states from Live through Excess are readable.
const (
	Live            State = iota // healthy, on an in-service DataNode
	Duplicate                    // healthy, but its DataNode has another live replica
	Decommissioning              // healthy, on a decommissioning or decommissioned DataNode
	Maintenance                  // healthy, on a running DataNode that is in or entering maintenance
	Excess                       // healthy and queued for deletion, which can still be undone

	Deleting    // healthy, but the command to delete it has been sent
	Corrupt     // has bad data, or the wrong generation stamp or length
	Invalidated // corrupt, and its deletion is queued or sent
	Offline     // healthy, on a DataNode that is down for maintenance
	Pending     // being created by a transfer or reconstruction
	Awaited     // written by the block's pipeline, but not yet reported as finalized
	Unfinished  // not finalized, and not expected to become live
	Foreign     // has a generation stamp that this namespace never issued; never copied or deleted
	Gone        // on a failed volume or a dead DataNode

	numStates
)

// IsReadable reports whether a replica in this state can be read and copied.
func (s State) IsReadable() bool { return s <= Excess }

// IsCorrupt reports whether the state is Corrupt or Invalidated.
func (s State) IsCorrupt() bool { return s == Corrupt || s == Invalidated }

// IsIncoming reports whether a replica in this state is still being written or copied.
func (s State) IsIncoming() bool { return s == Pending || s == Awaited || s == Unfinished }

// Replica is an existing or incoming replica of a block.
type Replica struct {
	*Volume
	GenStamp dfs.GenStamp // generation stamp; set only for a corrupt replica
	State    State
	Stale    bool // the replica counts as corrupt because of its generation stamp or length
	Verified bool // the replica was written or verified since its DataNode registered
	Moved    bool // the replica is excess because a balancer has copied it elsewhere
	// DigestUnverified is set if the replica has yet to be compared with the SHA-256 digest that
	// its RAID-5 parity group records.
	DigestUnverified bool
}

// Block is a complete block with its replicas, excluding those on failed volumes or dead DataNodes.
type Block struct {
	dfs.Block
	Kind        protocol.BlockKind
	Policy      uint8 // storage policy ID
	Leaving     bool  // the block is being replicated so that it can leave its parity group
	Replication int   // number of replicas that the block needs, unless the stripe is Unprotected
	Replicas    []Replica
	DeleteHint  *Node // if set, the DataNode whose replica a balancer wants deleted

	// Home is the volume of the live replica that counts toward the stripe's fault tolerance, or
	// nil. No two blocks of a stripe have their Home on the same DataNode. Stripe.Analyze sets it
	// and Readable.
	Home     *Volume
	Readable bool // some replica is readable
	counts   [numStates]uint16
}

// Count returns the number of the block's replicas that are in the given state.
func (b *Block) Count(state State) int { return int(b.counts[state]) }

// CountReadable returns the number of the block's readable replicas.
func (b *Block) CountReadable() (count int) {
	for state := Live; state.IsReadable(); state++ {
		count += b.Count(state)
	}
	return count
}

// IsDeleted reports whether the block's file is gone. RAID-5 keeps such a block until the parity
// has been encoded without it.
func (b *Block) IsDeleted() bool { return b.Kind == protocol.BlockOfDeletedFile }

// HasReplicaOn reports whether n has a replica of the block, in any state.
func (b *Block) HasReplicaOn(n *Node) bool {
	return slices.ContainsFunc(b.Replicas, func(r Replica) bool { return r.Node == n })
}

// LiveVolumes returns the volumes of the block's live replicas.
func (b *Block) LiveVolumes() (volumes []*Volume) {
	for _, r := range b.Replicas {
		if r.State == Live {
			volumes = append(volumes, r.Volume)
		}
	}
	return volumes
}

// IsReadableFrom reports whether a volume that satisfies match has a readable replica.
func (b *Block) IsReadableFrom(match func(*Volume) bool) bool {
	return slices.ContainsFunc(b.Replicas, func(r Replica) bool {
		return r.State.IsReadable() && match(r.Volume)
	})
}

// Stripe is a set of blocks that protect each other: a RAID-5 parity group, an erasure-coded block
// group, or a single replicated block. Call Analyze after filling it in, before any other method.
type Stripe struct {
	Cluster *Cluster
	Parity  *protocol.ParityGroup // set for RAID-5; Blocks holds the parity block, then the data blocks
	EC      *protocol.Stripe      // set for erasure coding; Blocks holds the non-empty internal blocks
	Blocks  []Block
	// ReconstructionFails is set if the repair of a lost block keeps failing, as it does while a
	// DataNode that it needs sends heartbeats but no data.
	ReconstructionFails bool

	Lost                 int // number of blocks without a readable replica; set by Analyze
	blocksWithoutOwnNode int // number of blocks with no live replica on a separate DataNode

	// Unprotected is set by Analyze if the parity protects none of the readable blocks, and no
	// reconstruction can change that. Each of them then needs a second replica. That includes the
	// parity, from which the lost blocks are reconstructed if enough DataNodes return.
	Unprotected bool
}

// Tolerance returns how many blocks the stripe can lose without losing data.
func (s *Stripe) Tolerance() int {
	switch {
	case s.EC != nil:
		return s.EC.Policy.Parity
	case s.Parity != nil:
		return 1
	}
	return 0
}

// IsRecoverable reports whether every block is readable or can be reconstructed.
func (s *Stripe) IsRecoverable() bool { return s.Lost <= s.Tolerance() }

// RequiredReplicas returns the number of replicas that b needs now.
func (s *Stripe) RequiredReplicas(b *Block) int {
	if s.Unprotected && b.Readable {
		return max(2, b.Replication)
	}
	return b.Replication
}

// IsHealthy reports whether every block has a live replica on a DataNode of its own, on a volume
// that has sent its full block report.
func (s *Stripe) IsHealthy() bool {
	return s.CountBlocks(func(b *Block) bool { return b.Home == nil || !b.Home.FullyReported }) == 0
}

// CountBlocks returns the number of blocks that satisfy match.
func (s *Stripe) CountBlocks(match func(*Block) bool) (count int) {
	for i := range s.Blocks {
		if match(&s.Blocks[i]) {
			count++
		}
	}
	return count
}

// FindBlock returns the first block that satisfies match, or nil.
func (s *Stripe) FindBlock(match func(*Block) bool) *Block {
	for i := range s.Blocks {
		if match(&s.Blocks[i]) {
			return &s.Blocks[i]
		}
	}
	return nil
}

// BlockByID returns the block with the given ID, or nil.
func (s *Stripe) BlockByID(id dfs.BlockID) *Block {
	return s.FindBlock(func(b *Block) bool { return b.ID == id })
}

// BlockAssignedTo returns the block of the stripe that Analyze assigned to DataNode n, or nil.
func (s *Stripe) BlockAssignedTo(n *Node) *Block {
	return s.FindBlock(func(b *Block) bool { return b.Home != nil && b.Home.Node == n })
}

// Analyze counts the replicas, and gives as many blocks as possible a DataNode of their own. It
// computes a maximum bipartite matching, because a greedy choice would cause needless copies:
//
//	A on nodes 1, 2     B on node 1     C on nodes 2, 3
//	A takes 1; B needs 1, so A moves to 2; C takes 3
func (s *Stripe) Analyze() {
	s.Lost = 0
	s.blocksWithoutOwnNode = 0
	for i := range s.Blocks {
		s.Blocks[i].countReplicas()
		if !s.Blocks[i].Readable {
			s.Lost++
		}
	}

	// Assign DataNodes first to the blocks that are neither deleted nor leaving the parity group.
	for _, departing := range [...]bool{false, true} {
		for i := range s.Blocks {
			b := &s.Blocks[i]
			var visited []*Node
			if (b.Leaving || b.IsDeleted()) == departing && !s.assignDistinctNodeToBlock(b, &visited) {
				s.blocksWithoutOwnNode++
			}
		}
	}

	if s.Tolerance() > 0 {
		s.moveHomesOffCrowdedRacks()
	}
	s.Unprotected = s.Tolerance() > 0 && (!s.IsRecoverable() || s.isStuckAtTolerance())
}

// isStuckAtTolerance reports whether a recoverable stripe needs each of its DataNodes, and cannot
// be extended to another one.
func (s *Stripe) isStuckAtTolerance() bool {
	if s.Lost == s.Tolerance() && s.ReconstructionFails {
		return true
	}
	if s.EC == nil {
		return false // a parity group that has no spare DataNode shrinks
	}

	// A block that is on its way, or on a DataNode that an administrator has taken out of service,
	// is no reason to copy all the others.
	lacksNode := func(b *Block) bool {
		away := b.Count(Decommissioning) + b.Count(Maintenance) + b.Count(Offline)
		return b.Home == nil && away == 0 && (b.Readable || b.Count(Pending)+b.Count(Awaited) == 0)
	}
	if s.CountBlocks(lacksNode) < s.Tolerance() {
		return false
	}

	// The stripe is stuck unless a spare DataNode has space for such a block.
	b := s.FindBlock(lacksNode)
	policy := StoragePolicy(b.Policy)
	types := slices.Concat(policy.Creation[:1], policy.ReplicationFallback)
	return !slices.ContainsFunc(s.Cluster.Nodes, func(n *Node) bool {
		hasSpace := func(t dfs.StorageType) bool { return s.Cluster.ChooseVolume(n, t, b.Length, 0) != nil }
		return n.InService() && s.BlockAssignedTo(n) == nil && slices.ContainsFunc(types, hasSpace)
	})
}

// countReplicas recounts the block's replicas by state. Two live replicas on one DataNode count as
// one.
func (b *Block) countReplicas() {
	b.counts = [numStates]uint16{}
	b.Home = nil
	b.Readable = false
	for i := range b.Replicas {
		r := &b.Replicas[i]
		for _, earlier := range b.Replicas[:i] {
			if r.State == Live && earlier.State == Live && earlier.Node == r.Node {
				r.State = Duplicate
			}
		}
		b.counts[r.State]++
		b.Readable = b.Readable || r.State.IsReadable()
	}
}

// assignDistinctNodeToBlock sets b.Home to a replica on a DataNode that no other block of the
// stripe is assigned to, and reports whether it could. To free a DataNode, it recursively reassigns
// other blocks. visited holds the DataNodes that it has already tried to free.
func (s *Stripe) assignDistinctNodeToBlock(b *Block, visited *[]*Node) bool {
	replicas := b.Replicas
	if len(s.Blocks) > 1 && b.Count(Live) > 1 {
		// Storage types are ignored, or a copy made for a better rack could be deleted again.
		replicas = slices.Clone(replicas)
		slices.SortStableFunc(replicas, func(x, y Replica) int {
			return cmp.Compare(s.deletionScore(b, x, nil, nil), s.deletionScore(b, y, nil, nil))
		})
	}

	for _, r := range replicas {
		if r.State != Live || slices.Contains(*visited, r.Node) {
			continue
		}
		if other := s.BlockAssignedTo(r.Node); other != nil {
			*visited = append(*visited, r.Node)
			if !s.assignDistinctNodeToBlock(other, visited) {
				continue
			}
		}
		b.Home = r.Volume
		return true
	}
	return false
}

// ReconstructCommand returns the command that computes b from the other blocks of its parity group
// or block group. The caller adds the target.
//
// All readable blocks are listed, so that a DataNode can tolerate a failed source and verify the
// result. Internal blocks that are on no healthy volume come last.
func (s *Stripe) ReconstructCommand(b *Block) protocol.Command {
	cmd := protocol.Command{Kind: protocol.CmdReconstruct, Block: b.Block, NewLength: -1, Stripe: s.EC}
	isHealthy := func(v *Volume) bool { return s.Cluster.VolumeHealth(v) == Healthy }
	var lastSources []protocol.BlockSource

	for i := range s.Blocks {
		other := &s.Blocks[i]
		sum := s.LoggedChecksums(other)
		source := protocol.BlockSource{
			Block:  other.Block,
			CRC:    sum.CRC,
			HasCRC: sum.HasCRC,
			Digest: sum.Digest,
		}
		source.Targets = ReadableLocations(other.Replicas, func(v *Volume) bool { return v == other.Home })
		switch {
		case other == b:
			cmd.Sum = sum
		case !other.Readable:
		case s.EC != nil && !other.IsReadableFrom(isHealthy):
			lastSources = append(lastSources, source)
		default:
			cmd.Sources = append(cmd.Sources, source)
		}
	}

	cmd.Sources = append(cmd.Sources, lastSources...)
	return cmd
}

// LoggedChecksums returns the checksums that the edit log records for a block of a parity group,
// and the zero value for any other block.
func (s *Stripe) LoggedChecksums(b *Block) protocol.BlockSum {
	group := s.Parity
	if group == nil {
		return protocol.BlockSum{}
	}

	logged := protocol.ParityMember{
		CRC:      group.CRC,
		Checksum: dfs.ChecksumCRC32C,
		BytesPer: 512,
		Digest:   group.Digest,
	}
	for _, member := range group.Members {
		if member.Block.ID == b.ID {
			logged = member
		}
	}
	return protocol.BlockSum{
		Checksum: logged.Checksum,
		BytesPer: logged.BytesPer,
		CRC:      logged.CRC,
		HasCRC:   true,
		Digest:   logged.Digest,
	}
}

// ReadableLocations returns the locations of the readable replicas, the preferred ones first.
func ReadableLocations(replicas []Replica, isPreferred func(*Volume) bool) (list []protocol.Target) {
	for _, r := range replicas {
		switch {
		case !r.State.IsReadable():
		case isPreferred(r.Volume):
			list = slices.Insert(list, 0, r.ToCommandTarget())
		default:
			list = append(list, r.ToCommandTarget())
		}
	}
	return list
}
