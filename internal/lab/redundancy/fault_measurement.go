package redundancy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/wire/control"
)

// injectAndMeasureFault injects a fault, measures its effects, and restores the cluster's health.
func (bc *benchCluster) injectAndMeasureFault(
	ctx context.Context,
	fault result.Fault,
) (result.FaultResult, error) {
	res := result.FaultResult{Fault: fault, Title: fault.Title()}
	stats := bc.blockStats()
	bc.missing, bc.lost = stats.Blocks.Missing, stats.Parity.Lost

	var err error
	needsRepair := true
	switch fault {
	case result.SlowNode:
		err = bc.measureSlowNode(ctx, &res)
	case result.Corruption:
		err = bc.measureCorruptionRepair(ctx, &res)
	case result.Disk:
		if bc.cfg.Setup.Full {
			err = bc.measureDiskFailure(ctx, &res)
		} else {
			err = bc.measureLossFromFailedDisks(ctx, 1, &res)
		}
	case result.TwoDisks:
		err = bc.measureLossFromFailedDisks(ctx, 2, &res)
	case result.Node, result.TwoNodes, result.FourNodes, result.Rack:
		err = bc.measureNodeFailure(ctx, fault, &res)
		needsRepair = bc.cfg.Setup.Full // without --full, the nodes restart before any repair
	}

	if err == nil && needsRepair {
		err = bc.restoreClusterAfterFault(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", fault, err)
	}
	return res, err
}

// measureDegradedRead reads all data immediately after a fault. Without --full, most faults need
// only the amount of lost data, so it reads without rate limits and records no throughput.
func (bc *benchCluster) measureDegradedRead(ctx context.Context, res *result.FaultResult) (err error) {
	bc.reportStep("reading with %s", res.Title)
	if !bc.cfg.Setup.Full && (res.Fault != bc.scheme.DegradingFault() || bc.scheme == result.None) {
		bc.scaleAllRates(0)
		defer bc.scaleAllRates(1)
		_, res.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
		return err
	}
	res.Read, res.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
	return err
}

// measureDegradedWrite measures writes while the failed disk or node is still missing.
func (bc *benchCluster) measureDegradedWrite(ctx context.Context, res *result.FaultResult) (err error) {
	bc.reportStep("writing with %s", res.Title)
	res.Write, err = bc.measureTempFileWrites(ctx)
	return err
}

// measureTempFileWrites measures the writing of extra files and then deletes them.
func (bc *benchCluster) measureTempFileWrites(ctx context.Context) (result.Workload, error) {
	existing, fileSize := bc.cfg.fileCount(), bc.cfg.fileSize(0)
	var files []int
	for i := range max(len(bc.clients), existing/3) {
		files = append(files, existing+i)
	}

	load, err := bc.writeFiles(ctx, files, func(int) int64 { return fileSize })
	for _, i := range files {
		if _, err := bc.clients[0].client.Delete(ctx, fileName(i), false); err != nil {
			return load, fmt.Errorf("redundancy: %w", err)
		}
	}
	return load, err
}

// measureRepair measures the time and traffic until redundancy is restored. bytesBefore is what the
// surviving disks stored before the fault. If withReads is true, clients read throughout.
func (bc *benchCluster) measureRepair(
	ctx context.Context,
	survivors []*diskSlot,
	bytesBefore int64,
	withReads bool,
	res *result.FaultResult,
) error {
	bc.reportStep("repairing after %s", res.Title)
	before := bc.sampleCounters()

	stop, readDone := make(chan struct{}), make(chan error, 1)
	go func() {
		if !withReads {
			readDone <- nil
			return
		}
		var files []int
		for range 50 {
			files = append(files, bc.allFileNumbers()...)
		}
		var err error
		res.Rebuilding, _, err = bc.readFiles(ctx, files, readOptions{stop: stop})
		readDone <- err
	}()

	end, settleErr := bc.waitUntilClusterIdle(ctx)
	usage := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	close(stop)
	if err := errors.Join(<-readDone, ctx.Err()); err != nil {
		return err
	}

	if settleErr != nil {
		res.Note, end = appendNote(res.Note, settleErr.Error()), time.Now()
	}
	return bc.recordRepairStats(survivors, bytesBefore, usage, end.Sub(before.at), settleErr == nil, res)
}

// recordRepairStats fills in res.Repair from the duration and resource usage of a repair.
func (bc *benchCluster) recordRepairStats(
	survivors []*diskSlot,
	bytesBefore int64,
	usage resourceUsage,
	took time.Duration,
	finished bool,
	res *result.FaultResult,
) error {
	bytesAfter, err := bc.storedBytesOnDisks(survivors)
	if err != nil {
		return err
	}

	repair := &res.Repair
	stats := bc.blockStats()
	repair.Complete = finished && stats.Blocks.Missing <= bc.missing && stats.Parity.Lost <= bc.lost
	repair.Rebuilt = max(0, bytesAfter-bytesBefore)
	repair.Needed = repair.Rebuilt > 0
	if repair.Rebuilt == 0 {
		return nil
	}

	repair.Seconds = max(0, took.Seconds())
	repair.Strain, repair.CPUPerByte = usage.strain, usage.cpuSeconds/float64(repair.Rebuilt)
	repair.NetBytes, repair.DiskWritten = usage.link.Received, usage.disk.BytesWritten
	// Don't count concurrent client reads as repair traffic.
	repair.DiskRead = max(0, usage.disk.BytesRead-usage.client.Received)
	repair.NetPerByte = float64(repair.NetBytes) / float64(repair.Rebuilt)
	repair.ReadPerByte = float64(repair.DiskRead) / float64(repair.Rebuilt)
	repair.MovedPerByte = repair.NetPerByte + repair.ReadPerByte

	if repair.Seconds > 0 {
		repair.Rate = float64(repair.Rebuilt) / repair.Seconds
		repair.BusiestDisk = min(1, usage.busiestDisk/repair.Seconds)
		repair.BusiestLink = min(1, usage.busiestLink/repair.Seconds)
	}
	if busiest := max(usage.busiestDisk, usage.busiestLink); busiest > 0 {
		repair.Limit = float64(repair.Rebuilt) / busiest
	}
	return nil
}

func appendNote(notes, note string) string {
	if notes == "" {
		return note
	}
	return notes + "; " + note
}

// measureDiskFailure measures two disk failures: one repaired on an idle cluster, and one repaired
// while clients read. A failed disk of a RAID array is replaced. Otherwise the lost blocks are
// re-replicated or reconstructed on the remaining disks.
func (bc *benchCluster) measureDiskFailure(ctx context.Context, res *result.FaultResult) error {
	rng := bc.newVictimSelectionRand(result.Disk)
	if usesRAIDArrays(bc.scheme) {
		return bc.measureRAIDDiskFailure(ctx, rng, res)
	}

	detection, err := bc.failAndRepairRandomDisk(ctx, rng, res, func() error {
		return bc.readOneByteOfEachBlock(ctx)
	})
	if err != nil || res.Untested != "" {
		return err
	}

	// The repaired disk no longer holds live data, so fail a different one for the test under load.
	second := result.FaultResult{Title: res.Title}
	_, err = bc.failAndRepairRandomDisk(ctx, rng, &second, func() error {
		return bc.measureDegradedRead(ctx, &second)
	})
	if err != nil {
		return err
	}

	res.PredictedBytes = second.PredictedBytes
	res.Read = second.Read
	res.Rebuilding = second.Read
	res.Survived = second.Survived
	res.Untested = second.Untested
	res.Victims = second.Victims
	res.AtRisk = second.AtRisk
	res.Repair.Detect = detection.Seconds()
	if second.Note != "" { // Note is set only if the repair under read load did not finish
		res.Note, res.Repair.Complete = appendNote(res.Note, second.Note), false
	}
	return nil
}

// failAndRepairRandomDisk unplugs a random disk that holds data, measures the repair, and plugs the
// disk back in. It returns how long the failure took to detect.
func (bc *benchCluster) failAndRepairRandomDisk(
	ctx context.Context,
	rng *rand.Rand,
	res *result.FaultResult,
	workload func() error,
) (detection time.Duration, err error) {
	dist, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return 0, err
	}
	node, diskIndex, untested := bc.chooseVictimDisk(dist, rng)
	res.Untested = untested
	if untested != "" {
		return 0, nil
	}

	victim := node.disks[diskIndex]
	err = bc.recordFailedComponents(res, []*diskSlot{victim}, node.diskName(diskIndex))
	if err != nil || res.Untested != "" {
		return 0, err
	}
	if err := bc.predictLoss(ctx, res, []*diskSlot{victim}); err != nil {
		return 0, err
	}

	if detection, err = bc.failAndRepairDisk(ctx, node, diskIndex, res, workload); err != nil {
		return 0, err
	}
	return detection, bc.reinsertFailedDisk(ctx, node, victim)
}

// failAndRepairDisk fails a non-RAID disk, measures the repair, and returns the detection time.
// workload runs as soon as the disk has failed.
func (bc *benchCluster) failAndRepairDisk(
	ctx context.Context,
	node *machine,
	diskIndex int,
	res *result.FaultResult,
	workload func() error,
) (detection time.Duration, err error) {
	victim := node.disks[diskIndex]
	survivors := slices.DeleteFunc(collectDisks(bc.nodes), func(slot *diskSlot) bool {
		return slot == victim
	})
	bytesBefore, err := bc.storedBytesOnDisks(survivors)
	if err != nil {
		return 0, err
	}

	bc.reportStep("a disk is removed")
	before := bc.sampleCounters()
	victim.disk.Unplug()

	// Watch for the detection in the background, so that the workload does not delay its timestamp.
	detected := make(chan error, 1)
	var detectedAt time.Time
	go func() {
		detected <- bc.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
			detectedAt = time.Now()
			return bc.blockStats().Nodes.FailedVolumes > 0, "no volume has failed"
		})
	}()
	err = workload()
	if err := errors.Join(err, <-detected); err != nil {
		return 0, err
	}

	end, settleErr := bc.waitUntilClusterIdle(ctx)
	if settleErr != nil {
		res.Note, end = settleErr.Error(), time.Now()
	}
	usage := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	err = bc.recordRepairStats(survivors, bytesBefore, usage, end.Sub(detectedAt), settleErr == nil, res)
	return detectedAt.Sub(before.at), err
}

func (bc *benchCluster) reinsertFailedDisk(ctx context.Context, m *machine, disk *diskSlot) error {
	bc.reportStep("reinserting the disk")
	disk.disk.Plug()
	if err := bc.restartDataNode(ctx, m); err != nil {
		return err
	}
	return bc.restoreClusterAfterFault(ctx)
}

func (bc *benchCluster) readOneByteOfEachBlock(ctx context.Context) error {
	probeFile := func(
		ctx context.Context, host *clientMachine, i int, _ *workloadCounters, _ func(time.Duration),
	) error {
		file, err := host.client.Open(ctx, fileName(i))
		if err != nil {
			return err
		}
		defer file.Close()

		for off := int64(0); off < bc.cfg.fileSize(i) && err == nil; off += bc.cfg.Setup.BlockBytes {
			_, err = file.ReadAt(make([]byte, 1), off)
		}
		return err
	}

	_, _, err := bc.runWorkload(ctx, bc.allFileNumbers(), nil, probeFile)
	return err
}

// measureRAIDDiskFailure fails a disk of a RAID-5 array and measures the rebuild.
func (bc *benchCluster) measureRAIDDiskFailure(
	ctx context.Context,
	rng *rand.Rand,
	res *result.FaultResult,
) error {
	dist, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	node, diskIndex, untested := bc.chooseVictimDisk(dist, rng)
	res.Untested = untested
	if untested != "" {
		return nil
	}

	err = bc.recordFailedComponents(res, []*diskSlot{node.disks[diskIndex]}, node.diskName(diskIndex))
	if err != nil || res.Untested != "" {
		return err
	}
	if err := bc.predictLoss(ctx, res, []*diskSlot{node.disks[diskIndex]}); err != nil {
		return err
	}

	begin := time.Now()
	node.disks[diskIndex].disk.Unplug()
	if err := bc.measureDegradedRead(ctx, res); err != nil {
		return err
	}
	if err := bc.measureDegradedWrite(ctx, res); err != nil {
		return err
	}
	if err := bc.waitUntilRAIDArrayDegraded(ctx, node); err != nil {
		return err
	}
	res.Repair.Detect = time.Since(begin).Seconds()

	// Rebuild the disk on an idle cluster.
	spare, err := bc.replaceFailedRAIDDisk(ctx, node, diskIndex)
	if err != nil {
		return err
	}
	if err := bc.measureRepair(ctx, []*diskSlot{spare}, 0, false, res); err != nil {
		return err
	}

	// Fail the next disk of the array, and rebuild it while clients read.
	diskIndex = (diskIndex + 1) % len(node.disks)
	node.disks[diskIndex].disk.Unplug()
	err = errors.Join(bc.readOneByteOfEachBlock(ctx), bc.waitUntilRAIDArrayDegraded(ctx, node))
	if err != nil {
		return err
	}
	second := result.FaultResult{Title: res.Title}
	if spare, err = bc.replaceFailedRAIDDisk(ctx, node, diskIndex); err != nil {
		return err
	}
	err = bc.measureRepair(ctx, []*diskSlot{spare}, 0, true, &second)
	res.Rebuilding = second.Rebuilding
	return err
}

// waitUntilRAIDArrayDegraded waits until the DataNode on m reports a degraded array.
func (bc *benchCluster) waitUntilRAIDArrayDegraded(ctx context.Context, m *machine) error {
	return bc.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
		return bc.isNodeDegraded(ctx, m.index), "the array is healthy"
	})
}

// replaceFailedRAIDDisk swaps a failed array disk for a spare, which starts a rebuild.
func (bc *benchCluster) replaceFailedRAIDDisk(
	ctx context.Context,
	node *machine,
	diskIndex int,
) (*diskSlot, error) {
	failed, spare := node.disks[diskIndex], node.spare[0]
	node.disks[diskIndex], node.spare = spare, node.spare[1:]

	admin := bc.newRAIDAdminClient(node.index)
	defer admin.Close()
	_, err := admin.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: failed.dir, New: spare.dir})
	if err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}
	return spare, nil
}

func (bc *benchCluster) restartDataNode(ctx context.Context, m *machine) error {
	if err := bc.cluster.DataNodeHandle(m.index).Stop(); err != nil {
		return err
	}
	return bc.cluster.DataNodeHandle(m.index).Start(ctx)
}

// measureSlowNode slows one machine's disks and link tenfold and reads half of the files.
func (bc *benchCluster) measureSlowNode(ctx context.Context, res *result.FaultResult) (err error) {
	var fileNumbers []int
	for i := 0; i < bc.cfg.fileCount(); i += 2 {
		fileNumbers = append(fileNumbers, i)
	}
	dist, err := bc.fetchDataDistribution(ctx, fileNumbers)
	if err != nil {
		return err
	}

	rng := bc.newVictimSelectionRand(result.SlowNode)
	// With several replicas, all reads might avoid the slow node. If so, slow another node instead.
	for range 5 {
		victims, untested := bc.chooseVictimNodes(result.SlowNode, dist, rng)
		if untested != "" {
			res.Untested = cmp.Or(res.Untested, untested)
			return nil
		}
		err := bc.readWithSlowNode(ctx, victims[0], fileNumbers, res)
		if err != nil || res.Untested == "" {
			return err
		}
		delete(dist.node, victims[0])
	}
	return nil
}

// readWithSlowNode measures normal and hedged reads of files while node is slowed down.
func (bc *benchCluster) readWithSlowNode(
	ctx context.Context,
	node *machine,
	fileNumbers []int,
	res *result.FaultResult,
) (err error) {
	res.Untested = ""
	if err := bc.recordFailedComponents(res, node.disks, node.name()); err != nil || res.Untested != "" {
		return err
	}

	bc.setMachineSlowdownFactor(node, 10)
	defer bc.setMachineSlowdownFactor(node, 1)

	bc.reportStep("reading with a slow node")
	before := node.link.Counters()
	res.Read, res.Survived, err = bc.readFiles(ctx, fileNumbers, readOptions{positioned: true})
	if err != nil {
		return err
	}
	if sent := node.link.Counters().Sub(before).Sent; sent < min(bc.cfg.Setup.BlockBytes, ioSize)/2 {
		res.Untested = "no read reached the slow node"
		return nil
	}

	bc.reportStep("hedged reads with a slow node")
	res.Hedged, _, err = bc.readFiles(ctx, fileNumbers, readOptions{positioned: true, hedged: true})
	return err
}

// setMachineSlowdownFactor slows m's disks and link by factor. A factor of 1 restores normal speed.
func (bc *benchCluster) setMachineSlowdownFactor(m *machine, factor float64) {
	setup := &bc.cfg.Setup
	slowRate := func(fullRate float64) int64 {
		switch {
		case factor == 1:
			return int64(fullRate)
		case fullRate == 0: // a rate of 0 means unlimited
			return 10e6
		}
		return max(1, int64(fullRate/factor))
	}

	m.link.SetLimits(slowRate(setup.LinkRate), secondsToDuration(setup.LinkLatency*factor)/2)
	for _, slot := range m.disks {
		slot.disk.SetLimits(slowRate(setup.DiskRate), secondsToDuration(setup.DiskLatency*factor))
	}
}

// restoreClusterAfterFault waits for repairs to finish and rewrites any files that the fault
// destroyed.
func (bc *benchCluster) restoreClusterAfterFault(ctx context.Context) error {
	bc.reportStep("waiting for full redundancy")
	_, err := bc.waitUntilClusterIdle(ctx)
	var unsettled *unsettledError
	if err != nil && !errors.As(err, &unsettled) {
		return err
	}
	stats := bc.blockStats()
	if err == nil && stats.Blocks.Missing == 0 && stats.Blocks.Corrupt == 0 && stats.Parity.Lost == 0 {
		return nil
	}

	// Find the lost files by reading all of them.
	var mu sync.Mutex
	var lost []int
	recordIfLost := func(
		ctx context.Context, host *clientMachine, i int, counters *workloadCounters, took func(time.Duration),
	) error {
		err := bc.readAndVerifyFile(ctx, host.client, i, false, counters, took)
		if err != nil {
			mu.Lock()
			lost = append(lost, i)
			mu.Unlock()
		}
		return err
	}
	_, _, err = bc.runWorkload(ctx, bc.allFileNumbers(), nil, recordIfLost)
	if err != nil || len(lost) == 0 {
		return err
	}

	if _, err := bc.writeFiles(ctx, lost, bc.cfg.fileSize); err != nil {
		return err
	}
	_, err = bc.waitUntilClusterIdle(ctx)
	return err
}
