package redundancy

import (
	"context"
	"math"

	"redoubt/internal/lab/redundancy/result"
)

// measureDiskRebuild fails a disk of average fullness on the idle cluster, and measures the time
// until its contents are protected again. Meanwhile all disks and links are limited to
// result.RebuildShare of their rates, as a production cluster throttles rebuilds. At the full rates
// a rebuild of so little data would take only a few heartbeats.
func (bc *benchCluster) measureDiskRebuild(ctx context.Context) (result.Repair, error) {
	if bc.scheme == result.None {
		return result.Repair{}, nil
	}
	node, diskIndex, err := bc.findAverageDisk()
	if err != nil {
		return result.Repair{}, err
	}

	bc.reportStep("rebuilding a disk")
	res := result.FaultResult{Title: result.Disk.Title()}
	victim := node.disks[diskIndex]
	if usesRAIDArrays(bc.scheme) {
		victim.disk.Unplug()
		bc.scaleAllRates(result.RebuildShare)
		defer bc.scaleAllRates(1)
		spare, err := bc.replaceFailedRAIDDisk(ctx, node, diskIndex)
		if err == nil {
			err = bc.measureRepair(ctx, []*diskSlot{spare}, 0, false, &res)
		}
		return res.Repair, err
	}

	bc.scaleAllRates(result.RebuildShare)
	_, err = bc.failAndRepairDisk(ctx, node, diskIndex, &res, func() error { return nil })
	bc.scaleAllRates(1)
	if err != nil {
		return res.Repair, err
	}
	return res.Repair, bc.reinsertFailedDisk(ctx, node, victim)
}

// findAverageDisk returns the nonempty disk whose stored bytes are closest to the mean of all
// disks.
func (bc *benchCluster) findAverageDisk() (average *machine, diskIndex int, err error) {
	total, err := bc.storedBytesOnNodes(bc.nodes)
	if err != nil {
		return nil, 0, err
	}
	mean := float64(total) / float64(len(collectDisks(bc.nodes)))

	closest := math.Inf(1)
	for _, node := range bc.nodes {
		for i, disk := range node.disks {
			stored, err := bc.storedBytes(disk)
			if err != nil {
				return nil, 0, err
			}
			distance := math.Abs(float64(stored) - mean)
			if stored > 0 && distance < closest {
				closest = distance
				average, diskIndex = node, i
			}
		}
	}
	return average, diskIndex, nil
}

// scaleAllRates sets every disk and link to factor times its configured rate. A factor of 0 removes
// the limits.
func (bc *benchCluster) scaleAllRates(factor float64) {
	setup := &bc.cfg.Setup
	diskRate, linkRate := int64(math.Ceil(setup.DiskRate*factor)), int64(math.Ceil(setup.LinkRate*factor))
	diskLatency, linkLatency := secondsToDuration(setup.DiskLatency), secondsToDuration(setup.LinkLatency)/2
	if factor == 0 {
		diskLatency, linkLatency = 0, 0
	}

	for _, node := range bc.nodes {
		node.link.SetLimits(linkRate, linkLatency)
		for _, slot := range node.disks {
			slot.disk.SetLimits(diskRate, diskLatency)
		}
		for _, slot := range node.spare {
			slot.disk.SetLimits(diskRate, diskLatency)
		}
	}
	for _, host := range bc.clients {
		host.link.SetLimits(linkRate, linkLatency)
	}
}
