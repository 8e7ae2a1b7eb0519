package raidgroup

import (
	"fmt"
	"math/rand/v2"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// Config configures the forming of parity groups. The block manager supplies the defaults.
type Config struct {
	// Idle is how long blocks wait for enough others to fill a parity group before a smaller group
	// is formed (redoubt.raid.encode.delay).
	Idle time.Duration
	// Streams limits how many parity blocks a DataNode computes concurrently
	// (redoubt.raid.encode.streams).
	Streams int
	// Retry is the initial delay before a failed parity computation is retried
	// (redoubt.raid.encode.retry.interval).
	Retry time.Duration
}

// Groups decides which blocks form RAID-5 parity groups, and holds the in-memory state for that. It
// has no lock of its own; callers hold the block manager's.
type Groups struct {
	cfg            Config
	cluster        *planner.Cluster // owned by the block manager
	log            Namespace
	replicas       Replicas
	rng            *rand.Rand
	nodes          nodeStates
	groupsExamined int // parity groups examined so far; limits the work per planning call
	stats          Stats

	// State of the blocks that are not in a parity group yet.
	parityNodes parityNodeList
	// needParityNode holds ungrouped blocks for which a new DataNode must be chosen to encode their
	// parity.
	needParityNode []*ungroupedBlockBucket
	reservations   reservationSet
	pool           candidatePool

	// State of the existing parity groups and of their data blocks.
	changes   pendingChanges
	leavers   map[dfs.BlockID]leaveCause
	regrouper regrouper
	// digestVerified maps a data block to the UUIDs of the DataNodes whose replica is known to
	// match the block's content hash. It has an entry only while the block has several replicas.
	digestVerified map[dfs.BlockID][]string

	// State of the parity groups being formed.
	planned   []*issuedPlan               // encoding plans from the last PlanGroupChanges call
	encodings map[dfs.BlockID]*encodeTask // encodings in progress, by parity block ID
}

// New returns a parity group manager that has no groups. seed determines its random choices.
func New(cfg Config, cluster *planner.Cluster, seed uint64, ns Namespace, replicas Replicas) *Groups {
	return &Groups{
		cfg:            cfg,
		cluster:        cluster,
		log:            ns,
		replicas:       replicas,
		rng:            rand.New(rand.NewPCG(seed, 0x7061726974790a)),
		nodes:          nodeStates{},
		reservations:   reservationSet{bound: map[dfs.BlockID]placementReservation{}},
		regrouper:      newRegrouper(),
		changes:        pendingChanges{byParity: map[dfs.BlockID]*pendingChange{}},
		leavers:        map[dfs.BlockID]leaveCause{},
		digestVerified: map[dfs.BlockID][]string{},
		encodings:      map[dfs.BlockID]*encodeTask{},
	}
}

// ResetEncodeBackoff resets a DataNode's retry delay for failed parity computations, when it
// registers.
func (g *Groups) ResetEncodeBackoff(n *planner.Node) { g.nodes.stateOf(n).retry.delay = 0 }

// ParityCapableNodeCount returns the number of in-service DataNodes that support parity groups.
func (g *Groups) ParityCapableNodeCount() int {
	return g.cluster.ParityNodes
}

// requeueBudget limits how many ungrouped blocks one Tick moves to another DataNode's queue.
const requeueBudget = 256

// Tick does one batch of periodic parity group maintenance, and reports whether more is due now.
func (g *Groups) Tick() (more bool) {
	return g.assignNewParityNodes(requeueBudget)
}

// RequiredReplicas returns the number of replicas that a block in a group or under a parity policy
// needs now. A block that leaves its group for a replication policy needs its file's replication
// factor. The planner raises the result if the group has lost more than one block. It is safe for
// concurrent readers.
//
//	waiting for a group   2   protected by replication
//	in a group            1   protected by the parity block
//	leaving its group     2   replicated before the parity is re-encoded without it
func (g *Groups) RequiredReplicas(id dfs.BlockID, meta protocol.BlockMeta) uint16 {
	switch {
	case meta.Group == 0:
		return 2
	case meta.Kind != protocol.BlockOfFile:
		return 1
	case dfs.ParityGroupSize(meta.Policy) == 0:
		return meta.Replication
	case g.mustLeaveGroup(id) || g.isBeingDroppedFromGroup(id, meta.Group):
		return 2
	}
	return 1
}

// ForgetBlock discards all state about a deleted block.
func (g *Groups) ForgetBlock(id dfs.BlockID) {
	delete(g.leavers, id)
	g.regrouper.forgetBlock(id)
	delete(g.digestVerified, id)
	g.setAwaitingGroupFlag(id, false)
	g.releasePlacementReservation(id)
	delete(g.changes.byParity, id)
}

// Stats holds the in-memory counters for parity groups. The totals of existing groups, data blocks
// and parity bytes are in namespace.Counts instead.
type Stats struct {
	Parities   int64 // number of replicas of parity blocks
	Candidates int64 // blocks waiting to join a parity group
	Forming    int64 // parity blocks being computed
	Degraded   int64 // data and parity blocks without a replica, but reconstructible
	Lost       int64 // data blocks that cannot be reconstructed
	Leaving    int64 // data blocks asked to leave their parity group
	// Waiting counts the blocks that cannot be grouped or placed properly until the cluster has
	// more suitable DataNodes.
	Waiting    int64
	WaitReason string
	Rebuilds   int64 // total blocks reconstructed
	Encodings  int64 // total parity blocks computed and committed to the edit log
	Failed     int64 // total failed encodings and reconstructions
	Dissolved  int64 // total parity groups dissolved
}

// ParityReplicaCount returns the number of replicas of parity blocks.
func (g *Groups) ParityReplicaCount() int64 { return g.stats.Parities }

// AdjustParityReplicaCount adds delta to the number of parity replicas on n.
func (g *Groups) AdjustParityReplicaCount(n *planner.Node, delta int) {
	n.Parities += delta
	g.stats.Parities += int64(delta)
}

// Stats returns the parity group counters. The caller supplies the number of blocks for which the
// block manager found no target DataNode. It is safe for concurrent readers.
func (g *Groups) Stats(numWithoutTarget int64) Stats {
	stats := g.stats
	stats.Leaving = int64(len(g.leavers))
	stats.Waiting = numWithoutTarget

	numCapableNodes := g.ParityCapableNodeCount()
	if stats.Candidates > 0 && numCapableNodes < 3 {
		stats.Waiting += stats.Candidates
		stats.WaitReason = fmt.Sprintf("%d blocks stay replicated: "+
			"a parity group needs 3 DataNodes in service, there are %d",
			stats.Candidates, numCapableNodes)
	} else if stats.Waiting > 0 {
		stats.WaitReason = fmt.Sprintf("%d blocks of parity groups are waiting for a DataNode "+
			"that has free space and no block of their group (%d in service)",
			stats.Waiting, numCapableNodes)
	}
	return stats
}
