package redundancy

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
)

// dataDistribution holds the bytes of user data on each node, and on each disk that is not in a
// RAID array. Parity is excluded, because losing only parity affects no read.
type dataDistribution struct {
	node map[*machine]int64
	disk map[*diskSlot]int64
	file map[*diskSlot]map[string]bool // names of the block files on each disk
}

// fetchDataDistribution asks the NameNode where the replicas of the given files are.
func (bc *benchCluster) fetchDataDistribution(ctx context.Context, fileNumbers []int) (dataDistribution, error) {
	h := dataDistribution{node: map[*machine]int64{}, disk: map[*diskSlot]int64{}, file: map[*diskSlot]map[string]bool{}}
	machines, disks := map[string]*machine{}, map[string]*diskSlot{}
	for _, m := range bc.nodes {
		dn := bc.cluster.DataNode(m.index)
		if dn == nil {
			continue
		}
		machines[dn.DataNode().ID().UUID] = m
		for _, v := range dn.DataNode().Volumes() {
			for _, b := range m.disks {
				if v.Dir == b.dir {
					disks[v.Storage] = b
				}
			}
		}
	}
	for _, i := range fileNumbers {
		located, err := bc.clients[0].client.BlockLocations(ctx, fileName(i), 0, max(1, bc.cfg.fileSize(i)))
		if err != nil {
			return h, fmt.Errorf("redundancy: %w", err)
		}
		for _, b := range located.Blocks {
			for n, at := range b.Locs {
				b := dataBlockAtLocation(&b, n, located.ECPolicy)
				if b.Length == 0 {
					continue
				}
				if m := machines[at.Node.UUID]; m != nil {
					h.node[m] += b.Length
				}
				if d := disks[at.Storage]; d != nil {
					h.disk[d] += b.Length
					if h.file[d] == nil {
						h.file[d] = map[string]bool{}
					}
					h.file[d]["blk_"+strconv.FormatInt(int64(b.ID), 10)] = true
				}
			}
		}
	}
	return h, nil
}

// dataBlockAtLocation returns the block or internal block that the n-th DataNode of b stores. It
// returns the zero Block if that DataNode stores parity.
func dataBlockAtLocation(b *dfs.LocatedBlock, n int, p *dfs.ECPolicy) dfs.Block {
	switch {
	case p == nil:
		return b.Block
	case int(b.Indices[n]) < p.Data:
		return p.InternalBlock(b.Block, int(b.Indices[n]))
	}
	return dfs.Block{}
}

// newVictimSelectionRand returns a deterministic random source for picking the components to fail.
func (bc *benchCluster) newVictimSelectionRand(f result.Fault) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(f)) // writing to a hash never fails
	return rand.New(rand.NewPCG(bc.cfg.Setup.Seed+uint64(bc.round)<<32, h.Sum64()))
}

// chooseVictimNodes randomly picks the machines to fail for fault f, among those with user data. If
// there are too few, untested explains why the fault cannot be tested.
func (bc *benchCluster) chooseVictimNodes(f result.Fault, dist dataDistribution, rng *rand.Rand) (victims []*machine, untested string) {
	var candidates []*machine
	for _, m := range bc.nodes {
		if dist.node[m] > 0 {
			candidates = append(candidates, m)
		}
	}
	if len(candidates) == 0 {
		return nil, "no node holds data of the run"
	}
	first := candidates[rng.IntN(len(candidates))]
	switch f {
	case result.TwoNodes:
		var pairs [][]*machine
		for i, a := range candidates {
			for _, b := range candidates[i+1:] {
				if a.rack != b.rack {
					pairs = append(pairs, []*machine{a, b})
				}
			}
		}
		if len(pairs) == 0 {
			return nil, "no two nodes on different racks hold data of the run"
		}
		return pairs[rng.IntN(len(pairs))], ""
	case result.FourNodes:
		if len(candidates) < 4 {
			return nil, "no four nodes hold data of the run"
		}
		rng.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })
		return candidates[:4], ""
	case result.Rack:
		for _, m := range bc.nodes {
			if m.rack == first.rack {
				victims = append(victims, m)
			}
		}
		return victims, ""
	}
	return []*machine{first}, ""
}

// chooseVictimDisk picks a random disk with user data, or any disk of an array with user data.
func (bc *benchCluster) chooseVictimDisk(dist dataDistribution, rng *rand.Rand) (m *machine, diskIndex int, untested string) {
	type candidate struct {
		m         *machine
		diskIndex int
	}
	var candidates []candidate
	for _, m := range bc.nodes {
		for i, b := range m.disks {
			if dist.disk[b] > 0 || usesRAIDArrays(bc.scheme) && dist.node[m] > 0 {
				candidates = append(candidates, candidate{m, i})
			}
		}
	}
	if len(candidates) == 0 {
		return nil, 0, "no disk holds data of the run"
	}
	s := candidates[rng.IntN(len(candidates))]
	return s.m, s.diskIndex, ""
}

// recordFailedComponents records the disks or nodes to be failed and how many bytes they hold.
func (bc *benchCluster) recordFailedComponents(r *result.FaultResult, disks []*diskSlot, names ...string) (err error) {
	r.Victims = names
	r.AtRisk, err = bc.storedBytesOnDisks(disks)
	if err == nil && r.AtRisk == 0 {
		r.Untested = "the failed components held no data"
	}
	return err
}

func (m *machine) name() string { return "node" + strconv.Itoa(m.index+1) }

func (m *machine) diskName(diskIndex int) string {
	return m.name() + "/disk" + strconv.Itoa(diskIndex+1)
}

func machineNames(all []*machine) (names []string) {
	for _, m := range all {
		names = append(names, m.name())
	}
	return names
}
