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
func (bc *benchCluster) fetchDataDistribution(
	ctx context.Context,
	fileNumbers []int,
) (dataDistribution, error) {
	dist := dataDistribution{
		node: map[*machine]int64{},
		disk: map[*diskSlot]int64{},
		file: map[*diskSlot]map[string]bool{},
	}

	// The NameNode identifies a machine by its DataNode's UUID, and a disk by its storage ID.
	machines, disks := map[string]*machine{}, map[string]*diskSlot{}
	for _, node := range bc.nodes {
		dn := bc.cluster.DataNode(node.index)
		if dn == nil {
			continue
		}
		machines[dn.DataNode().ID().UUID] = node
		for _, volume := range dn.DataNode().Volumes() {
			for _, slot := range node.disks {
				if volume.Dir == slot.dir {
					disks[volume.Storage] = slot
				}
			}
		}
	}

	for _, i := range fileNumbers {
		located, err := bc.clients[0].client.BlockLocations(ctx, fileName(i), 0, max(1, bc.cfg.fileSize(i)))
		if err != nil {
			return dist, fmt.Errorf("redundancy: %w", err)
		}
		for _, locatedBlock := range located.Blocks {
			for n, replica := range locatedBlock.Locs {
				block := dataBlockAtLocation(&locatedBlock, n, located.ECPolicy)
				if block.Length == 0 {
					continue
				}
				if node := machines[replica.Node.UUID]; node != nil {
					dist.node[node] += block.Length
				}
				if disk := disks[replica.Storage]; disk != nil {
					dist.disk[disk] += block.Length
					if dist.file[disk] == nil {
						dist.file[disk] = map[string]bool{}
					}
					dist.file[disk]["blk_"+strconv.FormatInt(int64(block.ID), 10)] = true
				}
			}
		}
	}
	return dist, nil
}

// dataBlockAtLocation returns the block or internal block that the n-th DataNode of block stores.
// It returns the zero Block if that DataNode stores parity.
func dataBlockAtLocation(block *dfs.LocatedBlock, n int, policy *dfs.ECPolicy) dfs.Block {
	switch {
	case policy == nil:
		return block.Block
	case int(block.Indices[n]) < policy.Data:
		return policy.InternalBlock(block.Block, int(block.Indices[n]))
	}
	return dfs.Block{}
}

// newVictimSelectionRand returns a deterministic random source for picking the components to fail.
func (bc *benchCluster) newVictimSelectionRand(f result.Fault) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(f)) // writing to a hash never fails
	return rand.New(rand.NewPCG(bc.cfg.Setup.Seed+uint64(bc.round)<<32, h.Sum64()))
}

// chooseVictimNodes randomly picks the machines to fail for fault, among those with user data. If
// there are too few, untested explains why the fault cannot be tested.
func (bc *benchCluster) chooseVictimNodes(
	fault result.Fault,
	dist dataDistribution,
	rng *rand.Rand,
) (victims []*machine, untested string) {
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
	switch fault {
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
		rng.Shuffle(len(candidates), func(i, j int) {
			candidates[i], candidates[j] = candidates[j], candidates[i]
		})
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
func (bc *benchCluster) chooseVictimDisk(
	dist dataDistribution,
	rng *rand.Rand,
) (m *machine, diskIndex int, untested string) {
	type candidate struct {
		m         *machine
		diskIndex int
	}
	var candidates []candidate
	for _, m := range bc.nodes {
		for i, slot := range m.disks {
			if dist.disk[slot] > 0 || usesRAIDArrays(bc.scheme) && dist.node[m] > 0 {
				candidates = append(candidates, candidate{m, i})
			}
		}
	}
	if len(candidates) == 0 {
		return nil, 0, "no disk holds data of the run"
	}

	chosen := candidates[rng.IntN(len(candidates))]
	return chosen.m, chosen.diskIndex, ""
}

// recordFailedComponents records the disks or nodes to be failed and how many bytes they hold.
func (bc *benchCluster) recordFailedComponents(
	res *result.FaultResult,
	disks []*diskSlot,
	names ...string,
) (err error) {
	res.Victims = names
	res.AtRisk, err = bc.storedBytesOnDisks(disks)
	if err == nil && res.AtRisk == 0 {
		res.Untested = "the failed components held no data"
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
