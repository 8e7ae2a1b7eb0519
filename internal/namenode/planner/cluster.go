package planner

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Cluster holds the live DataNodes and the settings needed to plan block repairs and replica
// deletions.
type Cluster struct {
	Settings
	Now     time.Time
	Nodes   []*Node        // live DataNodes, in no particular order
	Racks   map[string]int // in-service DataNodes per rack; racks without any are omitted
	MaxLoad float64        // Node.Xceivers above which a DataNode is busy; 0 for no limit

	InServiceNodes int
	ParityNodes    int // DataNodes that accept parity groups
}

// Settings holds the configuration properties that affect block repairs and replica deletions.
type Settings struct {
	Heartbeat      time.Duration // dfs.heartbeat.interval
	Stale          time.Duration // dfs.namenode.stale.datanode.interval
	PendingTimeout time.Duration // dfs.namenode.reconstruction.pending.timeout-sec
	MinReplication int           // dfs.namenode.replication.min
	MaintenanceMin int           // dfs.namenode.maintenance.replication.min
	MaxStreams     int           // dfs.namenode.replication.max-streams
	MaxStreamsHard int           // dfs.namenode.replication.max-streams-hard-limit
	// CountBytes makes a stream stand for StreamBytes in flight, instead of one transfer.
	CountBytes    bool
	MinFreeBlocks int // dfs.namenode.block-placement.min-blocks-for.write
}

// Node is the state of a DataNode. The block manager embeds it in its own record.
type Node struct {
	ID            dfs.DataNodeID
	Rack          string
	Volumes       []*Volume // volumes that have not failed
	Alive         bool
	Admin         dfs.AdminState
	IsHadoop      bool // it lacks RAID-5, repair in place, verification and local moves
	LastHeartbeat time.Time
	Connection    Connection
	RegisteredAt  time.Time
	Xceivers      uint32 // number of open data transfer streams
	Transfers     int    // number of scheduled or running transfers and reconstructions
	TransferBytes int64  // the sum of their weights; see TransferWeight
	Parities      int    // number of RAID-5 parity blocks on the DataNode
	Reporting     bool   // some volume of the DataNode has yet to send its full block report
	// Unsettled is set while the DataNode may still execute deletions that a previous NameNode
	// commanded, so its replicas cannot be relied on.
	Unsettled bool
	// Observed is the health according to heartbeats and Connection; see Cluster.NodeHealth.
	Observed Health
	// IsIsolated is set for a suspect to or from which other DataNodes cannot connect.
	IsIsolated bool
}

// InService reports whether the DataNode is alive and may receive new replicas.
func (n *Node) InService() bool { return n.Alive && n.Admin == dfs.AdminNormal }

// AcceptsParityGroups reports whether blocks of RAID-5 parity groups may be placed on n.
func (n *Node) AcceptsParityGroups() bool { return n.InService() && !n.IsHadoop }

// Volume is a storage of a DataNode. The block manager embeds it in its own record.
type Volume struct {
	Node          *Node
	Report        dfs.StorageReport // the volume's report from the latest heartbeat
	Lost          bool              // the volume has failed, or its DataNode is dead
	Observed      Health            // according to its stalls; see Cluster.VolumeHealth
	FullyReported bool              // the volume has sent a full block report since registration
	// Scheduled counts the blocks assigned to the volume but not yet reported, in the current and
	// the previous interval. Their space is reserved, so as not to overfill the volume.
	Scheduled [2]int64
}

// ToCommandTarget returns the volume as the target of a DataNode command.
func (v *Volume) ToCommandTarget() protocol.Target {
	return protocol.Target{Node: v.Node.ID, Storage: v.Report.UUID, Type: v.Report.Type}
}

// Membership says how a DataNode counts in a Cluster. The zero value is a DataNode out of service.
type Membership struct {
	rack                 string
	inService, hasParity bool
}

// Membership returns how n counts in its Cluster.
func (n *Node) Membership() Membership {
	if !n.InService() {
		return Membership{}
	}
	return Membership{n.Rack, true, n.AcceptsParityGroups()}
}

// CountMember adds a DataNode to the counts of c if delta is 1, and removes it if delta is -1.
func (c *Cluster) CountMember(m Membership, delta int) {
	if !m.inService {
		return
	}
	c.InServiceNodes += delta
	if m.hasParity {
		c.ParityNodes += delta
	}
	c.Racks[m.rack] += delta
	if c.Racks[m.rack] == 0 {
		delete(c.Racks, m.rack)
	}
}

// RecountNodes computes the counts of c from c.Nodes.
func (c *Cluster) RecountNodes() {
	c.Racks = map[string]int{}
	c.InServiceNodes = 0
	c.ParityNodes = 0
	for _, n := range c.Nodes {
		c.CountMember(n.Membership(), 1)
	}
}

const (
	// StreamBytes is the amount of data in flight that counts as one stream.
	StreamBytes = dfs.DefaultBlockSize
	// minTransferWeight is the least that a transfer counts, because it also costs seeks and syncs.
	minTransferWeight = 1 << 20
)

// TransferWeight returns how many bytes the transfer of a block counts against a stream limit.
func TransferWeight(length int64) int64 { return min(max(length, minTransferWeight), StreamBytes) }

// HasFreeStream reports whether n may be given another transfer under a limit on its streams.
// Hadoop's DataNodes start all transfers at once, and an unhealthy DataNode should hold few
// blocks up, so theirs always count as whole streams.
func (c *Cluster) HasFreeStream(n *Node, limit int) bool {
	if c.CountBytes && !n.IsHadoop && c.NodeHealth(n) == Healthy {
		return n.TransferBytes < int64(limit)*StreamBytes
	}
	return n.Transfers < limit
}

// IsStale reports whether n has missed heartbeats for so long that it may be dead. Its replicas
// still count as live, but readers try them last, and they do not make other replicas safe to
// delete.
func (c *Cluster) IsStale(n *Node) bool { return c.Now.Sub(n.LastHeartbeat) > c.Stale }

// hasCurrentReplicaList reports whether the NameNode's list of replicas on v is current enough to
// rely on when deleting other replicas. The volume must have sent a full block report, and must
// not be down. Its DataNode must have had time to report any deletions that a previous NameNode
// commanded.
func (c *Cluster) hasCurrentReplicaList(v *Volume) bool {
	n := v.Node
	settled := !n.Unsettled && c.Now.Sub(n.RegisteredAt) >= 2*c.Heartbeat
	return settled && v.FullyReported && c.VolumeHealth(v) < Down
}

// IsVerifiedReplica reports whether r is live, can be relied on, and needs no verification.
func (c *Cluster) IsVerifiedReplica(r Replica) bool {
	return r.State == Live && c.hasCurrentReplicaList(r.Volume) && !r.NeedsVerification()
}

// CountConfirmedReplicas returns the number of b's live replicas that can be relied on when its
// other redundancy is given up.
func (c *Cluster) CountConfirmedReplicas(b *Block) (count int) {
	for _, r := range b.Replicas {
		if r.State == Live && c.hasCurrentReplicaList(r.Volume) {
			count++
		}
	}
	return count
}

// ChooseVolume returns one of the healthiest volumes of n that have type t and space for a block of
// length bytes, or nil. If random is uniformly distributed, the choice is weighted by free space, so
// that a new disk gets more blocks but not all.
func (c *Cluster) ChooseVolume(n *Node, t dfs.StorageType, length int64, random uint64) *Volume {
	for health := Healthy; health < Failed; health++ {
		if v := c.chooseVolumeOfHealth(n, health, t, length, random); v != nil {
			return v
		}
	}
	return nil
}

func (c *Cluster) chooseVolumeOfHealth(
	n *Node, health Health, t dfs.StorageType, length int64, random uint64,
) *Volume {
	length = max(1, length)
	minFree := length * int64(max(1, c.MinFreeBlocks))
	weight := func(v *Volume) uint64 {
		free := v.Report.Remaining - (v.Scheduled[0]+v.Scheduled[1])*length
		if v.Observed != health || v.Report.Type != t || free < minFree {
			return 0
		}
		return uint64(free)
	}

	var total uint64
	for _, v := range n.Volumes {
		total += weight(v)
	}

	random %= max(1, total)
	for _, v := range n.Volumes {
		if random < weight(v) {
			return v
		}
		random -= weight(v)
	}
	return nil
}

// StoragePolicy returns the storage policy with the given ID, or HOT if there is none.
func StoragePolicy(id uint8) dfs.Policy {
	p, ok := dfs.PolicyByID(id)
	if !ok {
		p, _ = dfs.PolicyByID(dfs.PolicyHot)
	}
	return p
}

// RequiredStorageTypes returns the storage types of count replicas under a storage policy.
func RequiredStorageTypes(policy uint8, count int) []dfs.StorageType {
	creation := StoragePolicy(policy).Creation
	types := make([]dfs.StorageType, max(0, count))
	for i := range types {
		types[i] = creation[min(i, len(creation)-1)]
	}
	return types
}

// MatchStorageTypes compares volumes with the storage types that a policy requires for count
// replicas. It returns the volumes that are not needed, and the types that no volume provides.
func MatchStorageTypes(
	policy uint8, count int, volumes []*Volume,
) (surplus []*Volume, missing []dfs.StorageType) {
	missing = RequiredStorageTypes(policy, count)
	for _, v := range volumes {
		if i := slices.Index(missing, v.Report.Type); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		} else {
			surplus = append(surplus, v)
		}
	}
	return surplus, missing
}
