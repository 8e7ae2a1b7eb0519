package redundancy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// fetchPlacement asks the NameNode where the blocks of the data set and their parity are stored.
// All DataNodes must be running.
func (bc *benchCluster) fetchPlacement(ctx context.Context) (*placement, error) {
	setup := &bc.cfg.Setup
	placed := &placement{
		nodes:        setup.Datanodes,
		racks:        setup.Racks,
		disksPerNode: setup.DisksPerNode,
		arrays:       usesRAIDArrays(bc.scheme),
	}
	volumes := bc.volumeLocations()

	nameNode := bc.cluster.NameNode()
	// The locations that a client gets for a block in a parity group include DataNodes that could
	// reconstruct it, so the replicas must come from fsck.
	fetchBlock := func(id dfs.BlockID, userBytes int64) (placedBlock, error) {
		block := placedBlock{userBytes: userBytes}
		health, _, err := nameNode.FsckBlock(&protocol.Caller{User: bc.user}, id)
		if err != nil {
			return block, fmt.Errorf("redundancy: %w", err)
		}
		for _, replica := range health.Replicas {
			block.replicas = append(block.replicas, volumes[replica.Storage])
		}
		return block, nil
	}

	// Lengths of the non-striped blocks not yet matched to a parity group.
	ungrouped := map[dfs.BlockID]int64{}
	for _, file := range bc.allFileNumbers() {
		located, err := bc.clients[0].client.BlockLocations(ctx, fileName(file), 0, bc.cfg.fileSize(file))
		if err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		for _, b := range located.Blocks {
			if located.ECPolicy != nil {
				placed.stripes = append(placed.stripes, stripeFromBlockGroup(&b, located.ECPolicy, volumes))
			} else {
				ungrouped[b.ID] = b.Length
			}
		}
	}

	for _, group := range nameNode.ParityGroups() {
		ids := []dfs.BlockID{group.Parity.ID}
		for _, member := range group.Members {
			ids = append(ids, member.Block.ID)
		}
		parityGroup := stripe{parity: 1}
		for _, id := range ids {
			// Neither the parity block nor a block of a deleted file has user bytes.
			block, err := fetchBlock(id, ungrouped[id])
			if err != nil {
				return nil, err
			}
			delete(ungrouped, id)
			parityGroup.blocks = append(parityGroup.blocks, block)
		}
		placed.stripes = append(placed.stripes, parityGroup)
	}

	for id, length := range ungrouped {
		block, err := fetchBlock(id, length)
		if err != nil {
			return nil, err
		}
		placed.stripes = append(placed.stripes, stripe{blocks: []placedBlock{block}})
	}
	return placed, nil
}

// volumeLocations maps the storage ID of each volume to its disk.
func (bc *benchCluster) volumeLocations() map[string]location {
	volumes := map[string]location{}
	for _, m := range bc.nodes {
		for _, v := range bc.cluster.DataNode(m.index).DataNode().Volumes() {
			disk := slices.IndexFunc(m.disks, func(d *diskSlot) bool { return d.dir == v.Dir })
			// A RAID array spans several disks, so use disk 0.
			volumes[v.Storage] = location{node: m.index, disk: max(0, disk)}
		}
	}
	return volumes
}

// stripeFromBlockGroup returns the sizes and disks of an erasure-coded block group's internal
// blocks. It omits empty internal blocks, which are not stored and cannot be lost.
func stripeFromBlockGroup(
	group *dfs.LocatedBlock,
	policy *dfs.ECPolicy,
	volumes map[string]location,
) stripe {
	placed := stripe{parity: policy.Parity, interleaved: true}
	for index := range policy.Data + policy.Parity {
		length := policy.InternalBlock(group.Block, index).Length
		if length == 0 {
			continue
		}

		var block placedBlock
		if index < policy.Data {
			block.userBytes = length
		}
		for i, replica := range group.Locs {
			if int(group.Indices[i]) == index {
				block.replicas = append(block.replicas, volumes[replica.Storage])
			}
		}
		placed.blocks = append(placed.blocks, block)
	}
	return placed
}

// predictLoss records in res how many bytes the failure of the given disks will make unreadable.
func (bc *benchCluster) predictLoss(ctx context.Context, res *result.FaultResult, disks []*diskSlot) error {
	placed, err := bc.fetchPlacement(ctx)
	if err != nil {
		return err
	}

	var failed []location
	for _, node := range bc.nodes {
		for i, slot := range node.disks {
			if slices.Contains(disks, slot) {
				failed = append(failed, location{node: node.index, disk: i})
			}
		}
	}
	res.PredictedBytes = placed.lostBytes(failed)
	return nil
}

// measureLossFromFailedDisks unplugs the given number of disks on one node, reads all data to see
// how much is lost, and plugs the disks back in.
func (bc *benchCluster) measureLossFromFailedDisks(
	ctx context.Context,
	count int,
	res *result.FaultResult,
) error {
	distribution, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	node, first, untested := bc.chooseVictimDisk(distribution, bc.newVictimSelectionRand(res.Fault))
	if untested != "" {
		res.Untested = untested
		return nil
	}

	var victims []*diskSlot
	var names []string
	for i := range count {
		index := (first + i) % len(node.disks)
		victims = append(victims, node.disks[index])
		names = append(names, node.diskName(index))
	}
	err = errors.Join(bc.recordFailedComponents(res, victims, names...), bc.predictLoss(ctx, res, victims))
	if err != nil {
		return err
	}

	for _, slot := range victims {
		slot.disk.Unplug()
	}
	if err := bc.measureDegradedRead(ctx, res); err != nil {
		return err
	}

	for _, slot := range victims {
		slot.disk.Plug()
	}
	if err := bc.restartDataNode(ctx, node); err != nil || !usesRAIDArrays(bc.scheme) {
		return err
	}
	return bc.replaceEjectedDisk(ctx, node)
}

// replaceEjectedDisk replaces the disk, if any, that the RAID array on machine m has marked as
// failed. An array does not reuse such a disk, because it may have missed writes.
func (bc *benchCluster) replaceEjectedDisk(ctx context.Context, m *machine) error {
	admin := bc.newRAIDAdminClient(m.index)
	defer admin.Close()
	status, err := admin.ArrayStatus(ctx, &control.ArrayStatusRequest{})
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}

	for _, array := range status.Arrays {
		for _, member := range array.Members {
			if member.State == "failed" {
				_, err := bc.replaceFailedRAIDDisk(ctx, m, member.Place)
				return err
			}
		}
	}
	return nil
}
