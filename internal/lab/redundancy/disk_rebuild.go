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
	m, diskIndex, err := bc.findAverageDisk()
	if err != nil {
		return result.Repair{}, err
	}
	bc.reportStep("rebuilding a disk")
	r := result.FaultResult{Title: result.Disk.Title()}
	victim := m.disks[diskIndex]
	if usesRAIDArrays(bc.scheme) {
		victim.disk.Unplug()
		bc.scaleAllRates(result.RebuildShare)
		defer bc.scaleAllRates(1)
		spare, err := bc.replaceFailedRAIDDisk(ctx, m, diskIndex)
		if err == nil {
			err = bc.measureRepair(ctx, []*diskSlot{spare}, 0, false, &r)
		}
		return r.Repair, err
	}
	bc.scaleAllRates(result.RebuildShare)
	_, err = bc.failAndRepairDisk(ctx, m, diskIndex, &r, func() error { return nil })
	bc.scaleAllRates(1)
	if err != nil {
		return r.Repair, err
	}
	return r.Repair, bc.reinsertFailedDisk(ctx, m, victim)
}

// findAverageDisk returns the nonempty disk whose stored bytes are closest to the mean of all
// disks.
func (bc *benchCluster) findAverageDisk() (m *machine, diskIndex int, err error) {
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
			if distance := math.Abs(float64(stored) - mean); stored > 0 && distance < closest {
				closest = distance
				m, diskIndex = node, i
			}
		}
	}
	return m, diskIndex, nil
}

// scaleAllRates sets every disk and link to factor times its configured rate. A factor of 0 removes
// the limits.
func (bc *benchCluster) scaleAllRates(factor float64) {
	s := &bc.cfg.Setup
	diskRate, linkRate := int64(math.Ceil(s.DiskRate*factor)), int64(math.Ceil(s.LinkRate*factor))
	diskLatency, linkLatency := secondsToDuration(s.DiskLatency), secondsToDuration(s.LinkLatency)/2
	if factor == 0 {
		diskLatency, linkLatency = 0, 0
	}
	for _, m := range bc.nodes {
		m.link.SetLimits(linkRate, linkLatency)
		for _, d := range m.disks {
			d.disk.SetLimits(diskRate, diskLatency)
		}
		for _, d := range m.spare {
			d.disk.SetLimits(diskRate, diskLatency)
		}
	}
	for _, c := range bc.clients {
		c.link.SetLimits(linkRate, linkLatency)
	}
}
