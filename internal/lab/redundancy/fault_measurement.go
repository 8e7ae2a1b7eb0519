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
func (bc *benchCluster) injectAndMeasureFault(ctx context.Context, f result.Fault) (result.FaultResult, error) {
	r := result.FaultResult{Fault: f, Title: f.Title()}
	s := bc.blockStats()
	bc.missing, bc.lost = s.Blocks.Missing, s.Parity.Lost
	var err error
	needsRepair := true
	switch f {
	case result.SlowNode:
		err = bc.measureSlowNode(ctx, &r)
	case result.Corruption:
		err = bc.measureCorruptionRepair(ctx, &r)
	case result.Disk:
		if bc.cfg.Setup.Full {
			err = bc.measureDiskFailure(ctx, &r)
		} else {
			err = bc.measureLossFromFailedDisks(ctx, 1, &r)
		}
	case result.TwoDisks:
		err = bc.measureLossFromFailedDisks(ctx, 2, &r)
	case result.Node, result.TwoNodes, result.FourNodes, result.Rack:
		err = bc.measureNodeFailure(ctx, f, &r)
		needsRepair = bc.cfg.Setup.Full // without --full, the nodes restart before any repair
	}
	if err == nil && needsRepair {
		err = bc.restoreClusterAfterFault(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", f, err)
	}
	return r, err
}

// measureDegradedRead reads all data immediately after a fault. Without --full, most faults need
// only the amount of lost data, so it reads without rate limits and records no throughput.
func (bc *benchCluster) measureDegradedRead(ctx context.Context, r *result.FaultResult) (err error) {
	bc.reportStep("reading with %s", r.Title)
	if !bc.cfg.Setup.Full && (r.Fault != bc.scheme.DegradingFault() || bc.scheme == result.None) {
		bc.scaleAllRates(0)
		defer bc.scaleAllRates(1)
		_, r.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
		return err
	}
	r.Read, r.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
	return err
}

// measureDegradedWrite measures writes while the failed disk or node is still missing.
func (bc *benchCluster) measureDegradedWrite(ctx context.Context, r *result.FaultResult) (err error) {
	bc.reportStep("writing with %s", r.Title)
	r.Write, err = bc.measureTempFileWrites(ctx)
	return err
}

// measureTempFileWrites measures the writing of extra files and then deletes them.
func (bc *benchCluster) measureTempFileWrites(ctx context.Context) (result.Workload, error) {
	have, full := bc.cfg.fileCount(), bc.cfg.fileSize(0)
	var files []int
	for i := range max(len(bc.clients), have/3) {
		files = append(files, have+i)
	}
	load, err := bc.writeFiles(ctx, files, func(int) int64 { return full })
	for _, i := range files {
		if _, err := bc.clients[0].client.Delete(ctx, fileName(i), false); err != nil {
			return load, fmt.Errorf("redundancy: %w", err)
		}
	}
	return load, err
}

// measureRepair measures the time and traffic until redundancy is restored. bytesBefore is what the
// surviving disks stored before the fault. If withReads is true, clients read throughout.
func (bc *benchCluster) measureRepair(ctx context.Context, survivors []*diskSlot, bytesBefore int64, withReads bool, r *result.FaultResult) error {
	bc.reportStep("repairing after %s", r.Title)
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
		r.Rebuilding, _, err = bc.readFiles(ctx, files, readOptions{stop: stop})
		readDone <- err
	}()
	end, settleErr := bc.waitUntilClusterIdle(ctx)
	u := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	close(stop)
	if err := errors.Join(<-readDone, ctx.Err()); err != nil {
		return err
	}
	if settleErr != nil {
		r.Note, end = appendNote(r.Note, settleErr.Error()), time.Now()
	}
	return bc.recordRepairStats(survivors, bytesBefore, u, end.Sub(before.at), settleErr == nil, r)
}

// recordRepairStats fills in r.Repair from the duration and resource usage of a repair.
func (bc *benchCluster) recordRepairStats(
	survivors []*diskSlot,
	bytesBefore int64,
	u resourceUsage,
	took time.Duration,
	finished bool,
	r *result.FaultResult,
) error {
	bytesAfter, err := bc.storedBytesOnDisks(survivors)
	if err != nil {
		return err
	}
	p := &r.Repair
	s := bc.blockStats()
	p.Complete = finished && s.Blocks.Missing <= bc.missing && s.Parity.Lost <= bc.lost
	p.Rebuilt = max(0, bytesAfter-bytesBefore)
	p.Needed = p.Rebuilt > 0
	if p.Rebuilt == 0 {
		return nil
	}
	p.Seconds = max(0, took.Seconds())
	p.Strain, p.CPUPerByte = u.strain, u.cpuSeconds/float64(p.Rebuilt)
	p.NetBytes, p.DiskWritten = u.link.Received, u.disk.BytesWritten
	p.DiskRead = max(0, u.disk.BytesRead-u.client.Received) // don't count concurrent client reads as repair traffic
	p.NetPerByte = float64(p.NetBytes) / float64(p.Rebuilt)
	p.ReadPerByte = float64(p.DiskRead) / float64(p.Rebuilt)
	p.MovedPerByte = p.NetPerByte + p.ReadPerByte
	if p.Seconds > 0 {
		p.Rate = float64(p.Rebuilt) / p.Seconds
		p.BusiestDisk = min(1, u.busiestDisk/p.Seconds)
		p.BusiestLink = min(1, u.busiestLink/p.Seconds)
	}
	if w := max(u.busiestDisk, u.busiestLink); w > 0 {
		p.Limit = float64(p.Rebuilt) / w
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
func (bc *benchCluster) measureDiskFailure(ctx context.Context, r *result.FaultResult) error {
	rng := bc.newVictimSelectionRand(result.Disk)
	if usesRAIDArrays(bc.scheme) {
		return bc.measureRAIDDiskFailure(ctx, rng, r)
	}
	detection, err := bc.failAndRepairRandomDisk(ctx, rng, r, func() error { return bc.readOneByteOfEachBlock(ctx) })
	if err != nil || r.Untested != "" {
		return err
	}
	// The repaired disk no longer holds live data, so fail a different one for the test under load.
	second := result.FaultResult{Title: r.Title}
	_, err = bc.failAndRepairRandomDisk(ctx, rng, &second, func() error { return bc.measureDegradedRead(ctx, &second) })
	if err != nil {
		return err
	}
	r.PredictedBytes = second.PredictedBytes
	r.Read = second.Read
	r.Rebuilding = second.Read
	r.Survived = second.Survived
	r.Untested = second.Untested
	r.Victims = second.Victims
	r.AtRisk = second.AtRisk
	r.Repair.Detect = detection.Seconds()
	if second.Note != "" { // Note is set only if the repair under read load did not finish
		r.Note, r.Repair.Complete = appendNote(r.Note, second.Note), false
	}
	return nil
}

// failAndRepairRandomDisk unplugs a random disk that holds data, measures the repair, and plugs the
// disk back in. It returns how long the failure took to detect.
func (bc *benchCluster) failAndRepairRandomDisk(
	ctx context.Context,
	rng *rand.Rand,
	r *result.FaultResult,
	workload func() error,
) (detection time.Duration, err error) {
	h, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return 0, err
	}
	m, diskIndex, untested := bc.chooseVictimDisk(h, rng)
	r.Untested = untested
	if untested != "" {
		return 0, nil
	}
	out := m.disks[diskIndex]
	if err := bc.recordFailedComponents(r, []*diskSlot{out}, m.diskName(diskIndex)); err != nil || r.Untested != "" {
		return 0, err
	}
	if err := bc.predictLoss(ctx, r, []*diskSlot{out}); err != nil {
		return 0, err
	}
	if detection, err = bc.failAndRepairDisk(ctx, m, diskIndex, r, workload); err != nil {
		return 0, err
	}
	return detection, bc.reinsertFailedDisk(ctx, m, out)
}

// failAndRepairDisk fails a non-RAID disk, measures the repair, and returns the detection time.
// workload runs as soon as the disk has failed.
func (bc *benchCluster) failAndRepairDisk(
	ctx context.Context,
	m *machine,
	diskIndex int,
	r *result.FaultResult,
	workload func() error,
) (detection time.Duration, err error) {
	out := m.disks[diskIndex]
	survivors := slices.DeleteFunc(collectDisks(bc.nodes), func(b *diskSlot) bool { return b == out })
	bytesBefore, err := bc.storedBytesOnDisks(survivors)
	if err != nil {
		return 0, err
	}
	bc.reportStep("a disk is removed")
	before := bc.sampleCounters()
	out.disk.Unplug()
	done := make(chan error, 1)
	var at time.Time
	go func() {
		done <- bc.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
			at = time.Now()
			return bc.blockStats().Nodes.FailedVolumes > 0, "no volume has failed"
		})
	}()
	err = workload()
	if err := errors.Join(err, <-done); err != nil {
		return 0, err
	}
	end, settleErr := bc.waitUntilClusterIdle(ctx)
	if settleErr != nil {
		r.Note, end = settleErr.Error(), time.Now()
	}
	u := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	return at.Sub(before.at), bc.recordRepairStats(survivors, bytesBefore, u, end.Sub(at), settleErr == nil, r)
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
	_, _, err := bc.runWorkload(
		ctx,
		bc.allFileNumbers(),
		nil,
		func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
			f, err := at.client.Open(ctx, fileName(i))
			if err != nil {
				return err
			}
			defer f.Close()
			for off := int64(0); off < bc.cfg.fileSize(i) && err == nil; off += bc.cfg.Setup.BlockBytes {
				_, err = f.ReadAt(make([]byte, 1), off)
			}
			return err
		},
	)
	return err
}

// measureRAIDDiskFailure fails a disk of a RAID-5 array and measures the rebuild.
func (bc *benchCluster) measureRAIDDiskFailure(ctx context.Context, rng *rand.Rand, r *result.FaultResult) error {
	h, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	m, diskIndex, untested := bc.chooseVictimDisk(h, rng)
	r.Untested = untested
	if untested != "" {
		return nil
	}
	if err := bc.recordFailedComponents(r, []*diskSlot{m.disks[diskIndex]}, m.diskName(diskIndex)); err != nil || r.Untested != "" {
		return err
	}
	if err := bc.predictLoss(ctx, r, []*diskSlot{m.disks[diskIndex]}); err != nil {
		return err
	}
	begin := time.Now()
	m.disks[diskIndex].disk.Unplug()
	if err := bc.measureDegradedRead(ctx, r); err != nil {
		return err
	}
	if err := bc.measureDegradedWrite(ctx, r); err != nil {
		return err
	}
	if err := bc.waitUntilRAIDArrayDegraded(ctx, m); err != nil {
		return err
	}
	r.Repair.Detect = time.Since(begin).Seconds()
	fresh, err := bc.replaceFailedRAIDDisk(ctx, m, diskIndex)
	if err != nil {
		return err
	}
	if err := bc.measureRepair(ctx, []*diskSlot{fresh}, 0, false, r); err != nil {
		return err
	}
	diskIndex = (diskIndex + 1) % len(m.disks)
	m.disks[diskIndex].disk.Unplug()
	if err := errors.Join(bc.readOneByteOfEachBlock(ctx), bc.waitUntilRAIDArrayDegraded(ctx, m)); err != nil {
		return err
	}
	second := result.FaultResult{Title: r.Title}
	if fresh, err = bc.replaceFailedRAIDDisk(ctx, m, diskIndex); err != nil {
		return err
	}
	err = bc.measureRepair(ctx, []*diskSlot{fresh}, 0, true, &second)
	r.Rebuilding = second.Rebuilding
	return err
}

// waitUntilRAIDArrayDegraded waits until the DataNode on m reports a degraded array.
func (bc *benchCluster) waitUntilRAIDArrayDegraded(ctx context.Context, m *machine) error {
	return bc.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
		return bc.isNodeDegraded(ctx, m.index), "the array is healthy"
	})
}

// replaceFailedRAIDDisk swaps a failed array disk for a spare, which starts a rebuild.
func (bc *benchCluster) replaceFailedRAIDDisk(ctx context.Context, m *machine, diskIndex int) (*diskSlot, error) {
	old, fresh := m.disks[diskIndex], m.spare[0]
	m.disks[diskIndex], m.spare = fresh, m.spare[1:]
	a := bc.newRAIDAdminClient(m.index)
	defer a.Close()
	if _, err := a.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: old.dir, New: fresh.dir}); err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}
	return fresh, nil
}

func (bc *benchCluster) restartDataNode(ctx context.Context, m *machine) error {
	if err := bc.cluster.DataNodeHandle(m.index).Stop(); err != nil {
		return err
	}
	return bc.cluster.DataNodeHandle(m.index).Start(ctx)
}

// measureSlowNode slows one machine's disks and link tenfold and reads half of the files.
func (bc *benchCluster) measureSlowNode(ctx context.Context, r *result.FaultResult) (err error) {
	var some []int
	for i := 0; i < bc.cfg.fileCount(); i += 2 {
		some = append(some, i)
	}
	h, err := bc.fetchDataDistribution(ctx, some)
	if err != nil {
		return err
	}
	rng := bc.newVictimSelectionRand(result.SlowNode)
	// With several replicas, all reads might avoid the slow node. If so, slow another node instead.
	for range 5 {
		drawn, untested := bc.chooseVictimNodes(result.SlowNode, h, rng)
		if untested != "" {
			r.Untested = cmp.Or(r.Untested, untested)
			return nil
		}
		if err := bc.readWithSlowNode(ctx, drawn[0], some, r); err != nil || r.Untested == "" {
			return err
		}
		delete(h.node, drawn[0])
	}
	return nil
}

// readWithSlowNode measures normal and hedged reads of files while m is slowed down.
func (bc *benchCluster) readWithSlowNode(ctx context.Context, m *machine, fileNumbers []int, r *result.FaultResult) (err error) {
	r.Untested = ""
	if err := bc.recordFailedComponents(r, m.disks, m.name()); err != nil || r.Untested != "" {
		return err
	}
	bc.setMachineSlowdownFactor(m, 10)
	defer bc.setMachineSlowdownFactor(m, 1)
	bc.reportStep("reading with a slow node")
	before := m.link.Counters()
	if r.Read, r.Survived, err = bc.readFiles(ctx, fileNumbers, readOptions{positioned: true}); err != nil {
		return err
	}
	if sent := m.link.Counters().Sub(before).Sent; sent < min(bc.cfg.Setup.BlockBytes, ioSize)/2 {
		r.Untested = "no read reached the slow node"
		return nil
	}
	bc.reportStep("hedged reads with a slow node")
	r.Hedged, _, err = bc.readFiles(ctx, fileNumbers, readOptions{positioned: true, hedged: true})
	return err
}

// setMachineSlowdownFactor slows m's disks and link by factor. A factor of 1 restores normal speed.
func (bc *benchCluster) setMachineSlowdownFactor(m *machine, factor float64) {
	s := &bc.cfg.Setup
	rate := func(all float64) int64 {
		switch {
		case factor == 1:
			return int64(all)
		case all == 0: // a rate of 0 means unlimited
			return 10e6
		}
		return max(1, int64(all/factor))
	}
	m.link.SetLimits(rate(s.LinkRate), secondsToDuration(s.LinkLatency*factor)/2)
	for _, b := range m.disks {
		b.disk.SetLimits(rate(s.DiskRate), secondsToDuration(s.DiskLatency*factor))
	}
}

// restoreClusterAfterFault waits for repairs to finish and rewrites any files that the fault
// destroyed.
func (bc *benchCluster) restoreClusterAfterFault(ctx context.Context) error {
	bc.reportStep("waiting for full redundancy")
	_, err := bc.waitUntilClusterIdle(ctx)
	var late *unsettledError
	if err != nil && !errors.As(err, &late) {
		return err
	}
	s := bc.blockStats()
	if err == nil && s.Blocks.Missing == 0 && s.Blocks.Corrupt == 0 && s.Parity.Lost == 0 {
		return nil
	}
	var mu sync.Mutex
	var lost []int
	_, _, err = bc.runWorkload(
		ctx,
		bc.allFileNumbers(),
		nil,
		func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
			err := bc.readAndVerifyFile(ctx, at.client, i, false, t, took)
			if err != nil {
				mu.Lock()
				lost = append(lost, i)
				mu.Unlock()
			}
			return err
		},
	)
	if err != nil || len(lost) == 0 {
		return err
	}
	if _, err := bc.writeFiles(ctx, lost, bc.cfg.fileSize); err != nil {
		return err
	}
	_, err = bc.waitUntilClusterIdle(ctx)
	return err
}
