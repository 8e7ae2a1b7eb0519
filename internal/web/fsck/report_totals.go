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
type adminStateCounts struct{ decommissioning, decommissioned, enteringMaintenance, inMaintenance int64 }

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

func (t *totals) countBlock(b *protocol.BlockHealth, storagePolicyID uint8) {
	live := b.LiveReplicas()
	decommissioned := b.CountReplicas(protocol.ReplicaDecommissioned)
	decommissioning := b.CountReplicas(protocol.ReplicaDecommissioning)
	entering, maintained := b.CountReplicas(protocol.ReplicaEnteringMaintenance), b.CountReplicas(protocol.ReplicaInMaintenance)
	found := live + decommissioned + decommissioning + entering + maintained
	t.replicas += int64(found)
	t.expected += int64(b.Expected)
	t.outOfService.decommissioned += int64(decommissioned)
	t.outOfService.decommissioning += int64(decommissioning)
	t.outOfService.enteringMaintenance += int64(entering)
	t.outOfService.inMaintenance += int64(maintained)
	if b.EC != nil && b.IsLost() || b.EC == nil && found < t.cluster.MinReplication && (b.Group == nil || b.Group.Missing > 1) {
		t.underMin++
	}
	// A block group that lacks an internal block needs its copies of the others.
	if live > b.Expected && (b.EC == nil || b.ReadableInternalBlocks(false) >= b.Expected) {
		t.overReplicated++
	}
	if b.EC == nil {
		t.countParityGroup(b, storagePolicyID)
	}
	t.countBlockByStorageTypes(b, storagePolicyID)
}

func (t *totals) countParityGroup(b *protocol.BlockHealth, storagePolicyID uint8) {
	g := b.Group
	if g == nil {
		if p, ok := dfs.PolicyByID(storagePolicyID); ok && p.ParityGroupSize() > 0 {
			t.candidates++
		}
		return
	}
	t.grouped++
	if !t.seen.add(g.Parity.ID) {
		return
	}
	t.groups++
	if b.CriticalRack != "" {
		t.rackDependent++
	}
	t.parityBytes += g.Parity.Length
	switch {
	case g.Missing == 1:
		t.degraded++
	case g.Missing > 1:
		t.lost++
	}
}

// countBlockByStorageTypes counts a block by its storage types and policy, for -storagepolicies.
func (t *totals) countBlockByStorageTypes(b *protocol.BlockHealth, storagePolicyID uint8) {
	p, ok := dfs.PolicyByID(storagePolicyID)
	if !ok || len(b.Replicas) == 0 {
		return
	}
	count := map[dfs.StorageType]int{}
	n := 0
	for _, r := range b.Replicas {
		if r.Condition.IsReadable() {
			count[r.Type]++
			n++
		}
	}
	fits := true
	wanted := map[dfs.StorageType]int{}
	for i := range n {
		wanted[p.Creation[min(i, len(p.Creation)-1)]]++
	}
	var parts []string
	for typ, k := range count {
		parts = append(parts, typ.String()+":"+strconv.Itoa(k))
		fits = fits && wanted[typ] == k
	}
	slices.Sort(parts)
	key := strings.Join(parts, ",") + "(" + p.Name + ")"
	c := t.byPolicy[key]
	t.byPolicy[key] = policyCount{c.blocks + 1, fits}
	if !fits {
		t.policyViolations++
	}
}
