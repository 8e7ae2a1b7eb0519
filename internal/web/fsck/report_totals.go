package fsck

import (
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// totals accumulates the statistics of one fsck run.
type totals struct {
	cluster protocol.ClusterHealth

	dirs                int64
	unavailableFiles    int64 // files that can't be read until DataNodes return
	replicated, striped sectionCounts
	// The embedded pointer refers to the replicated or the striped totals, depending on the file
	// being checked.
	*sectionCounts
	parityCounts
	waiting          map[string]int64 // blocks that wait for repair, by reason
	rackDependent    int64            // parity groups and block groups that depend on one rack
	byPolicy         map[string]policyCount
	policyViolations int64 // blocks on storage types that their policy does not specify
}

// sectionCounts holds the fsck summary's totals for either replicated or erasure-coded files.
type sectionCounts struct {
	sizeCounts
	open                                           sizeCounts // open files that the check skips
	missing, missingSize                           int64
	corrupt, corruptSize                           int64
	corruptFiles                                   int64
	underReplicated, overReplicated, misReplicated int64
	underMin                                       int64
	replicas, expected                             int64
	missingReplicas                                int64
	outOfService                                   adminStateCounts
	atRisk, atRiskFiles                            int64
}

// sizeCounts counts files, bytes and blocks regardless of their health.
type sizeCounts struct {
	files, size, blocks int64
}

// adminStateCounts counts the replicas on DataNodes in decommission or maintenance states.
type adminStateCounts struct {
	decommissioning, decommissioned    int64
	enteringMaintenance, inMaintenance int64
}

// parityCounts holds the statistics on parity groups.
type parityCounts struct {
	grouped     int64
	candidates  int64
	seen        blockIDSet // parity groups already counted
	groups      int64
	degraded    int64 // parity groups missing one block
	lost        int64 // parity groups missing more than one block
	parityBytes int64
}

type policyCount struct {
	blocks    int64
	satisfied bool
}

// blockIDSet is a sparse bitmap of block IDs, which is compact because IDs are sequential.
type blockIDSet map[uint64]uint64

// add inserts id and reports whether it was new.
func (s blockIDSet) add(id dfs.BlockID) bool {
	word, bit := uint64(id)/64, uint64(1)<<(uint64(id)%64)
	if s[word]&bit != 0 {
		return false
	}
	s[word] |= bit
	return true
}

// status returns the verdict of the report. HDFS has no UNAVAILABLE. Its client exits with 255 for
// a word that it does not know, and a script that deletes CORRUPT files does not react to it.
func (t *totals) status() string {
	switch {
	case t.replicated.corruptFiles+t.striped.corruptFiles > 0:
		return "CORRUPT"
	case t.unavailableFiles > 0:
		return "UNAVAILABLE"
	}
	return "HEALTHY"
}

func (t *totals) countBlock(block *protocol.BlockHealth, storagePolicyID uint8) {
	live := block.LiveReplicas()
	decommissioned := block.CountReplicas(protocol.ReplicaDecommissioned)
	decommissioning := block.CountReplicas(protocol.ReplicaDecommissioning)
	entering := block.CountReplicas(protocol.ReplicaEnteringMaintenance)
	maintained := block.CountReplicas(protocol.ReplicaInMaintenance)
	found := live + decommissioned + decommissioning + entering + maintained

	t.replicas += int64(found)
	t.expected += int64(block.Expected)
	t.outOfService.decommissioned += int64(decommissioned)
	t.outOfService.decommissioning += int64(decommissioning)
	t.outOfService.enteringMaintenance += int64(entering)
	t.outOfService.inMaintenance += int64(maintained)

	canUseParity := block.Group != nil && block.Group.Missing <= 1
	tooFewReplicas := block.EC == nil && found < t.cluster.MinReplication && !canUseParity
	if tooFewReplicas || block.EC != nil && block.IsLost() {
		t.underMin++
	}

	// A block group that lacks an internal block needs its copies of the others.
	if live > block.Expected && (block.EC == nil || block.ReadableInternalBlocks(false) >= block.Expected) {
		t.overReplicated++
	}

	if block.EC == nil {
		t.countParityGroup(block, storagePolicyID)
	}
	t.countBlockByStorageTypes(block, storagePolicyID)
}

func (t *totals) countParityGroup(block *protocol.BlockHealth, storagePolicyID uint8) {
	group := block.Group
	if group == nil {
		if policy, ok := dfs.PolicyByID(storagePolicyID); ok && policy.ParityGroupSize() > 0 {
			t.candidates++
		}
		return
	}

	t.grouped++
	if !t.seen.add(group.Parity.ID) {
		return
	}

	t.groups++
	if block.CriticalRack != "" {
		t.rackDependent++
	}
	t.parityBytes += group.Parity.Length
	switch {
	case group.Missing == 1:
		t.degraded++
	case group.Missing > 1:
		t.lost++
	}
}

// countBlockByStorageTypes counts a block by its storage types and policy, for -storagepolicies.
func (t *totals) countBlockByStorageTypes(block *protocol.BlockHealth, storagePolicyID uint8) {
	policy, ok := dfs.PolicyByID(storagePolicyID)
	if !ok || len(block.Replicas) == 0 {
		return
	}

	actual := map[dfs.StorageType]int{}
	readable := 0
	for _, replica := range block.Replicas {
		if replica.Condition.IsReadable() {
			actual[replica.Type]++
			readable++
		}
	}

	wanted := map[dfs.StorageType]int{}
	for i := range readable {
		wanted[policy.Creation[min(i, len(policy.Creation)-1)]]++
	}

	fits := true
	var parts []string
	for typ, replicas := range actual {
		parts = append(parts, typ.String()+":"+strconv.Itoa(replicas))
		fits = fits && wanted[typ] == replicas
	}
	slices.Sort(parts)

	key := strings.Join(parts, ",") + "(" + policy.Name + ")"
	previous := t.byPolicy[key]
	t.byPolicy[key] = policyCount{previous.blocks + 1, fits}
	if !fits {
		t.policyViolations++
	}
}
