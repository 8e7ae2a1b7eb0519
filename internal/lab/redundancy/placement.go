package redundancy

import (
	"fmt"
	"math/bits"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// placement records on which disks a cluster stores its blocks. It determines, without injecting a
// fault, how much data any combination of failures would make unreadable.
type placement struct {
	nodes, racks, disksPerNode int // node i is in rack i % racks
	// arrays means that each node's disks form a RAID-5 array, whose replicas are lost when two of
	// its disks fail.
	arrays  bool
	stripes []stripe
}

// location identifies a disk by its node and its index there. The disk index is ignored for a
// replica on a RAID array.
type location struct{ node, disk int }

// stripe is a set of blocks that protect each other: a replicated block, a parity group, or an
// erasure-coded block group.
type stripe struct {
	blocks []placedBlock
	parity int // number of lost blocks that can be reconstructed
	// interleaved means that the user data is spread over all blocks, so that none of it is usable
	// if the stripe cannot be reconstructed. Otherwise the surviving blocks remain readable.
	interleaved bool
}

// placedBlock is a data block, parity block or internal block with its replicas.
type placedBlock struct {
	userBytes int64 // bytes of user data; 0 for a parity block
	replicas  []location
}

// lostBytes returns how many of the stripe's user bytes are unreadable. isLost reports whether the
// replicas on a disk are gone.
func (s *stripe) lostBytes(isLost func(location) bool) int64 {
	var lostBlocks int
	var lost, total int64
	for _, block := range s.blocks {
		total += block.userBytes
		if !slices.ContainsFunc(block.replicas, func(l location) bool { return !isLost(l) }) {
			lostBlocks++
			lost += block.userBytes
		}
	}

	switch {
	case lostBlocks <= s.parity:
		return 0
	case s.interleaved:
		return total
	}
	return lost
}

// lostBytes returns the user bytes that are unreadable when the given disks fail together. A failed
// node or rack is the list of all its disks.
func (p *placement) lostBytes(failed []location) int64 {
	failedOnNode := map[int]int{}
	for _, l := range failed {
		failedOnNode[l.node]++
	}
	isLost := func(l location) bool {
		if p.arrays {
			return failedOnNode[l.node] >= 2
		}
		return slices.Contains(failed, l)
	}

	var lost int64
	for _, s := range p.stripes {
		lost += s.lostBytes(isLost)
	}
	return lost
}

// userBytes returns the amount of user data in the cluster.
func (p *placement) userBytes() int64 {
	var total int64
	for _, s := range p.stripes {
		for _, b := range s.blocks {
			total += b.userBytes
		}
	}
	return total
}

// failureDomains divides a cluster into parts whose replicas are lost together. Each domain is one
// disk, node or rack, or all the disks of one RAID array.
type failureDomains struct {
	components int // disks, nodes or racks in the cluster
	size       int // disks, nodes or racks per failure domain
	// Failures that a domain survives: 1 for a RAID-5 array, otherwise 0.
	tolerated int
	domainOf  func(location) int // returns a number that identifies the domain of a replica
}

// expectedLoss computes the expected share of lost data for every number of failed disks, nodes
// and racks, up to result.MaxFailures.
func (p *placement) expectedLoss() (loss result.ExpectedLoss, err error) {
	nodes := failureDomains{
		components: p.nodes,
		size:       1,
		domainOf:   func(l location) int { return l.node },
	}
	racks := failureDomains{
		components: p.racks,
		size:       1,
		domainOf:   func(l location) int { return l.node % p.racks },
	}
	disks := failureDomains{
		components: p.nodes * p.disksPerNode,
		size:       1,
		domainOf:   func(l location) int { return l.node*p.disksPerNode + l.disk },
	}
	if p.arrays {
		disks.size = p.disksPerNode
		disks.tolerated = 1
		disks.domainOf = nodes.domainOf
	}

	if loss.Disks, err = p.averageLoss(disks); err != nil {
		return loss, err
	}
	if loss.Nodes, err = p.averageLoss(nodes); err != nil {
		return loss, err
	}
	loss.Racks, err = p.averageLoss(racks)
	return loss, err
}

// maxDomainsPerStripe limits the disks, nodes or racks that a stripe may span, because averageLoss
// tries every subset of them. The widest stripe has 17 blocks.
const maxDomainsPerStripe = 22

// averageLoss returns, at index n-1, the mean fraction of user data lost when n disks, nodes or
// racks fail.
//
// There are too many combinations of failures to list, but each stripe depends only on the few
// failure domains that hold it. So averageLoss tries every subset of those domains, weights its
// loss by the probability that exactly that subset fails, and sums over the stripes. The result is
// exact.
func (p *placement) averageLoss(domains failureDomains) ([]float64, error) {
	// lostBySubsets[r][s] is the bytes lost when s of a stripe's r failure domains fail, summed
	// over all such stripes and all choices of the s domains.
	var lostBySubsets [maxDomainsPerStripe + 1][maxDomainsPerStripe + 1]float64
	for _, s := range p.stripes {
		// Number the stripe's failure domains, so that a bit mask can stand for a subset of them.
		bitOf := map[int]int{}
		for _, block := range s.blocks {
			for _, l := range block.replicas {
				if _, ok := bitOf[domains.domainOf(l)]; !ok {
					bitOf[domains.domainOf(l)] = len(bitOf)
				}
			}
		}
		if len(bitOf) > maxDomainsPerStripe {
			return nil, fmt.Errorf("redundancy: a stripe has replicas in %d places, want at most %d",
				len(bitOf), maxDomainsPerStripe)
		}

		for subset := range uint(1) << len(bitOf) {
			lost := s.lostBytes(func(l location) bool { return subset>>bitOf[domains.domainOf(l)]&1 == 1 })
			lostBySubsets[len(bitOf)][bits.OnesCount(subset)] += float64(lost)
		}
	}

	shares := make([]float64, min(domains.components, result.MaxFailures))
	total := float64(p.userBytes())
	for spanned, bySize := range lostBySubsets {
		for size, lost := range bySize {
			if lost == 0 {
				continue
			}
			ways := domains.countFailureCombinations(spanned, size)
			for i := range shares {
				shares[i] += lost / total * ways[i+1] / binomial(domains.components, i+1)
			}
		}
	}
	return shares, nil
}

// countFailureCombinations returns, at index n, the number of ways in which n failed disks, nodes
// or racks destroy exactly one given subset of a stripe's failure domains. The stripe spans
// stripeDomains domains, and the subset has lostDomains.
func (d failureDomains) countFailureCombinations(stripeDomains, lostDomains int) []float64 {
	// Begin with the disks, nodes or racks that the stripe does not use, which may fail in any
	// combination.
	ways := make([]float64, result.MaxFailures+1)
	for n := range ways {
		ways[n] = binomial(d.components-stripeDomains*d.size, n)
	}

	// Add the stripe's failure domains one by one. A lost domain must have more failures than it
	// tolerates, and a surviving one must not.
	for domain := range stripeDomains {
		next := make([]float64, len(ways))
		for failed := 0; failed <= d.size; failed++ {
			if (failed > d.tolerated) != (domain < lostDomains) {
				continue
			}
			for n := failed; n < len(ways); n++ {
				next[n] += ways[n-failed] * binomial(d.size, failed)
			}
		}
		ways = next
	}
	return ways
}

// binomial returns the number of ways to choose k of n items, or 0 if k exceeds n.
func binomial(n, k int) float64 {
	if k > n {
		return 0
	}
	ways := 1.0
	for i := range k {
		ways = ways * float64(n-i) / float64(i+1)
	}
	return ways
}
