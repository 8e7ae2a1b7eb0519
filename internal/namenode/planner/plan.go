package planner

import (
	"math/rand/v2"

	"redoubt/internal/protocol"
)

// The repair priorities, most urgent first, as in HDFS's LowRedundancyBlocks.
const (
	PriorityNone              = -1 // the block needs no further repair
	PriorityHighest           = 0  // one more failure could lose the block
	PriorityVeryLowRedundancy = 1  // less than a third of the redundancy is left
	PriorityLowRedundancy     = 2
	PriorityMisreplicated     = 3 // the block has enough replicas, but on too few racks
	// PriorityConversion is for a block that gets replicas in order to leave a parity group that
	// still protects it. It does not count as under-replicated.
	PriorityConversion = 4
	PriorityMissing    = 5 // the block can be neither read nor reconstructed
	NumPriorities      = 6
)

// WaitReason says why a block does not have its full redundancy yet.
type WaitReason uint8

// The reasons why a block's repair is not finished. WaitReason.Description explains each of them.
const (
	NotWaiting WaitReason = iota
	WaitInProgress
	WaitPipeline
	WaitNoSource
	WaitSuspended
	WaitQueued
	// The following reasons arise while choosing source and target DataNodes, which needs
	// Options.Repair.
	WaitStreamLimit
	WaitBlockReport
	WaitDeletion
	WaitNoTarget
	NumWaitReasons
)

var waitReasonTexts = [NumWaitReasons]struct{ label, description string }{
	NotWaiting:      {"none", ""},
	WaitInProgress:  {"in_progress", "a transfer or reconstruction is in progress"},
	WaitPipeline:    {"pipeline", "a DataNode of the write pipeline has not reported its replica yet"},
	WaitNoSource:    {"no_source", "the live DataNodes have no data to repair from"},
	WaitSuspended:   {"suspended", "repairs are suspended by startup, safe mode, standby state or max-streams=0"},
	WaitQueued:      {"queued", "the repair is queued"},
	WaitStreamLimit: {"stream_limit", "the DataNodes are at their limit of replication streams"},
	WaitBlockReport: {"block_report", "the target DataNode has not sent its block report yet"},
	WaitDeletion:    {"deletion", "the target DataNode must delete an unusable replica first"},
	WaitNoTarget:    {"no_target", "no other suitable DataNode is in service and has free space"},
}

// String returns the reason as a metric label, such as "no_target".
func (w WaitReason) String() string { return waitReasonTexts[w].label }

// Description returns the reason as a phrase for operators, or "" for NotWaiting.
func (w WaitReason) Description() string { return waitReasonTexts[w].description }

// Options selects which actions, such as repairs and replica deletions, may be planned for a block.
type Options struct {
	// Repair allows transfers and reconstructions. The block manager sets it when the block reaches
	// the front of its low-redundancy queue.
	Repair     bool
	NoDeletion bool   // choose no replica for deletion, as in safe mode
	Seed       uint64 // seeds the choice among equally good DataNodes
	Failures   FailedRepairs
}

// Plan holds the state of a block and the actions to take for it now.
type Plan struct {
	Priority int        // the block's repair priority before the plan is executed
	Wait     WaitReason // why the block will still lack redundancy once the plan is started

	// Restore lists the volumes whose replica is queued for deletion but is needed again. If there
	// are any, the plan has no other action, and the caller must ask for a new plan after keeping
	// them.
	Restore []*Volume
	Delete  []*Volume // replicas to queue for deletion
	Targets []*Volume // volumes that get a new replica
	Source  *Node     // DataNode that copies the block; if nil, the single target reconstructs it
	// ShrinkGroup is set if the block is in a RAID-5 parity group and no spare DataNode can hold
	// it. If it is a data block, it must leave the group and be replicated. If it is the parity
	// block, all data blocks must.
	ShrinkGroup bool
}

// Plan returns the next actions for b, which must be an element of s.Blocks. The result depends
// only on the current state, so duplicate, late or reordered events do no harm.
func (s *Stripe) Plan(b *Block, opts Options) Plan {
	want := s.expectedLiveReplicas(b)
	plan := Plan{Priority: s.repairPriority(b, want)}

	for _, r := range b.Replicas {
		if r.State == Excess && s.CheckDeletion(b, r) == Unsafe {
			plan.Restore = append(plan.Restore, r.Volume)
		}
	}
	if plan.Restore == nil && !opts.NoDeletion {
		plan.Delete = s.chooseReplicasToDelete(b, want)
	}

	switch {
	case plan.Priority != PriorityNone && !b.Readable && !s.IsRecoverable():
		plan.Wait = WaitNoSource
	case b.Count(Pending) > 0:
		plan.Wait = WaitInProgress
	case plan.Priority == PriorityNone:
		if b.Count(Awaited) > 0 && b.Count(Live) < want {
			plan.Wait = WaitPipeline
		}
	case !opts.Repair || plan.Restore != nil:
		plan.Wait = WaitQueued
	default:
		r := repair{s: s, b: b, plan: plan, opts: opts, rng: rand.New(rand.NewPCG(opts.Seed, 0))}
		return r.choosePlan(max(1, want-b.Count(Live)-b.Count(Awaited)))
	}
	return plan
}

// expectedLiveReplicas returns how many live replicas b needs. As in HDFS, replicas in maintenance
// are not replaced as long as MaintenanceMin replicas, or enough internal blocks for a read,
// remain.
func (s *Stripe) expectedLiveReplicas(b *Block) int {
	required := s.RequiredReplicas(b)
	away := b.Count(Maintenance) + b.Count(Offline)
	switch {
	case away == 0:
		return required
	case s.EC == nil || required > 1:
		return max(required-away, min(required, s.Cluster.MaintenanceMin))
	case b.Count(Live) == 0 && s.blocksWithoutOwnNode <= s.Tolerance():
		return 0
	}
	return required
}

// repairPriority returns how urgently b needs repair, as one of the Priority constants. want is the
// number of live replicas that b needs.
func (s *Stripe) repairPriority(b *Block, want int) int {
	live := b.Count(Live)
	incoming := b.Count(Pending) + b.Count(Awaited)
	switch {
	case want == 0, !b.Readable && b.IsDeleted():
		return PriorityNone
	case !b.Readable && !s.IsRecoverable():
		return s.priorityOfLostBlock(b)
	case live+incoming < want:
		if b.Leaving && s.blocksWithoutOwnNode == 0 {
			return PriorityConversion
		}
	case incoming > 0 || b.IsDeleted():
		return PriorityNone
	case b.Leaving: // it will have only its own replicas, so its place in the group does not matter
		if s.lacksSecondRack(b) {
			return PriorityMisreplicated
		}
		return PriorityNone
	case b.Home == nil && s.IsRecoverable(): // b shares its DataNode with another block of the stripe
	case s.isMisreplicated(b):
		return PriorityMisreplicated
	default:
		return PriorityNone
	}

	// The block lacks redundancy. The less it has left, the more urgent its repair is.
	spareBlocks := max(0, s.Tolerance()-s.blocksWithoutOwnNode)
	switch {
	case live <= 1 && spareBlocks == 0:
		return PriorityHighest
	case 3*(live+spareBlocks) < want+s.Tolerance():
		return PriorityVeryLowRedundancy
	}
	return PriorityLowRedundancy
}

// priorityOfLostBlock returns the repair priority of a block that cannot be read or reconstructed.
// So that users see a meaningful count of missing blocks, an erasure-coded block group counts as
// missing only once, and RAID-5 parity blocks and deleted blocks not at all.
func (s *Stripe) priorityOfLostBlock(b *Block) int {
	switch {
	case s.EC != nil:
		if b != s.FindBlock(func(other *Block) bool { return !other.Readable }) {
			return PriorityNone
		}
	case b.Kind != protocol.BlockOfFile:
		return PriorityNone
	case b.Count(Offline) > 0:
		return PriorityHighest
	}
	return PriorityMissing
}

// HasLowRedundancy reports whether a block of the stripe has no live replica on a separate
// DataNode, or should move to another rack. Blocks that the write pipeline has yet to report are
// ignored. In an unrecoverable stripe, only the replicas of the readable blocks count.
func (s *Stripe) HasLowRedundancy() bool {
	return s.FindBlock(func(b *Block) bool {
		if !s.IsRecoverable() {
			return b.Readable && b.Count(Live) < s.expectedLiveReplicas(b)
		}
		if b.Home == nil {
			return b.Count(Awaited)+b.Count(Unfinished) == 0
		}
		return s.isMisreplicated(b)
	}) != nil
}
