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
func (l *benchCluster) injectAndMeasureFault(ctx context.Context, f result.Fault) (result.FaultResult, error) {
	r := result.FaultResult{Fault: f, Title: f.Title()}
	s := l.blockStats()
	l.missing, l.lost = s.Blocks.Missing, s.Parity.Lost
	var err error
	needsRepair := true
	switch f {
	case result.SlowNode:
		err = l.measureSlowNode(ctx, &r)
	case result.Corruption:
		err = l.measureCorruptionRepair(ctx, &r)
	case result.Disk:
		if l.cfg.Setup.Full {
			err = l.measureDiskFailure(ctx, &r)
		} else {
			err = l.observeDiskLoss(ctx, 1, &r)
		}
	case result.TwoDisks:
		err = l.observeDiskLoss(ctx, 2, &r)
	case result.Node, result.TwoNodes, result.FourNodes, result.Rack:
		err = l.measureNodeFailure(ctx, f, &r)
		needsRepair = l.cfg.Setup.Full // a short run restarts the nodes before any repair
	}
	if err == nil && needsRepair {
		err = l.restoreClusterAfterFault(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", f, err)
	}
	return r, err
}

// measureDegradedRead reads all data immediately after a fault. A short run needs only the amount
// of lost data, so it reads without rate limits and records no throughput.
func (l *benchCluster) measureDegradedRead(ctx context.Context, r *result.FaultResult) (err error) {
	l.reportStep("reading with %s", r.Title)
	if !l.cfg.Setup.Full {
		l.scaleAllRates(0)
		defer l.scaleAllRates(1)
		_, r.Survived, err = l.readFiles(ctx, l.allFileNumbers(), readOptions{})
		return err
	}
	r.Read, r.Survived, err = l.readFiles(ctx, l.allFileNumbers(), readOptions{})
	return err
}

// measureDegradedWrite measures writes while the failed disk or node is still missing.
func (l *benchCluster) measureDegradedWrite(ctx context.Context, r *result.FaultResult) (err error) {
	l.reportStep("writing with %s", r.Title)
	r.Write, err = l.measureTempFileWrites(ctx)
	return err
}

// measureTempFileWrites measures the writing of extra files and then deletes them.
func (l *benchCluster) measureTempFileWrites(ctx context.Context) (result.Workload, error) {
	have, full := l.cfg.fileCount(), l.cfg.fileSize(0)
	var files []int
	for i := range max(len(l.clients), have/3) {
		files = append(files, have+i)
	}
	load, err := l.writeFiles(ctx, files, func(int) int64 { return full })
	for _, i := range files {
		if _, err := l.clients[0].client.Delete(ctx, fileName(i), false); err != nil {
			return load, fmt.Errorf("redundancy: %w", err)
		}
	}
	return load, err
}

// measureRepair measures the time and traffic until redundancy is restored. bytesBefore is what the
// surviving disks stored before the fault. If withReads is true, clients read throughout.
func (l *benchCluster) measureRepair(ctx context.Context, survivors []*diskSlot, bytesBefore int64, withReads bool, r *result.FaultResult) error {
	l.reportStep("repairing after %s", r.Title)
	before := l.sampleCounters()
	stop, readDone := make(chan struct{}), make(chan error, 1)
	go func() {
		if !withReads {
			readDone <- nil
			return
		}
		var files []int
		for range 50 {
			files = append(files, l.allFileNumbers()...)
		}
		var err error
		r.Rebuilding, _, err = l.readFiles(ctx, files, readOptions{stop: stop})
		readDone <- err
	}()
	end, settleErr := l.waitUntilClusterIdle(ctx)
	u := l.sampleCounters().usageSince(before, l.cfg.Setup.CPUs)
	close(stop)
	if err := errors.Join(<-readDone, ctx.Err()); err != nil {
		return err
	}
	if settleErr != nil {
		r.Note, end = appendNote(r.Note, settleErr.Error()), time.Now()
	}
	return l.recordRepairStats(survivors, bytesBefore, u, end.Sub(before.at), settleErr == nil, r)
}

// recordRepairStats fills in r.Repair from the duration and resource usage of a repair.
func (l *benchCluster) recordRepairStats(survivors []*diskSlot, bytesBefore int64, u resourceUsage, took time.Duration, finished bool, r *result.FaultResult) error {
	bytesAfter, err := l.storedBytesOnDisks(survivors)
	if err != nil {
		return err
	}
	p := &r.Repair
	s := l.blockStats()
	p.Complete = finished && s.Blocks.Missing <= l.missing && s.Parity.Lost <= l.lost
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
func (l *benchCluster) measureDiskFailure(ctx context.Context, r *result.FaultResult) error {
	rng := l.newVictimSelectionRand(result.Disk)
	if usesRAIDArrays(l.scheme) {
		return l.measureRAIDDiskFailure(ctx, rng, r)
	}
	detection, err := l.failAndRepairRandomDisk(ctx, rng, r, func() error { return l.readOneByteOfEachBlock(ctx) })
	if err != nil || r.Untested != "" {
		return err
	}
	// The repaired disk no longer holds live data, so fail a different one for the test under load.
	second := result.FaultResult{Title: r.Title}
	_, err = l.failAndRepairRandomDisk(ctx, rng, &second, func() error { return l.measureDegradedRead(ctx, &second) })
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

// failAndRepairRandomDisk calls failAndRepairDisk for a random disk with data, and reinserts it.
func (l *benchCluster) failAndRepairRandomDisk(ctx context.Context, rng *rand.Rand, r *result.FaultResult, workload func() error) (detection time.Duration, err error) {
	h, err := l.fetchDataDistribution(ctx, l.allFileNumbers())
	if err != nil {
		return 0, err
	}
	m, diskIndex, untested := l.chooseVictimDisk(h, rng)
	r.Untested = untested
	if untested != "" {
		return 0, nil
	}
	out := m.disks[diskIndex]
	if err := l.recordFailedComponents(r, []*diskSlot{out}, m.diskName(diskIndex)); err != nil || r.Untested != "" {
		return 0, err
	}
	if err := l.predictLoss(ctx, r, []*diskSlot{out}); err != nil {
		return 0, err
	}
	if detection, err = l.failAndRepairDisk(ctx, m, diskIndex, r, workload); err != nil {
		return 0, err
	}
	return detection, l.reinsertFailedDisk(ctx, m, out)
}

// failAndRepairDisk fails a non-RAID disk, measures the repair, and returns the detection time.
// workload runs as soon as the disk has failed.
func (l *benchCluster) failAndRepairDisk(ctx context.Context, m *machine, diskIndex int, r *result.FaultResult, workload func() error) (detection time.Duration, err error) {
	out := m.disks[diskIndex]
	survivors := slices.DeleteFunc(collectDisks(l.nodes), func(b *diskSlot) bool { return b == out })
	bytesBefore, err := l.storedBytesOnDisks(survivors)
	if err != nil {
		return 0, err
	}
	l.reportStep("a disk is removed")
	before := l.sampleCounters()
	out.disk.Unplug()
	done := make(chan error, 1)
	var at time.Time
	go func() {
		done <- l.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
			at = time.Now()
			return l.blockStats().Nodes.FailedVolumes > 0, "no volume has failed"
		})
	}()
	err = workload()
	if err := errors.Join(err, <-done); err != nil {
		return 0, err
	}
	end, settleErr := l.waitUntilClusterIdle(ctx)
	if settleErr != nil {
		r.Note, end = settleErr.Error(), time.Now()
	}
	u := l.sampleCounters().usageSince(before, l.cfg.Setup.CPUs)
	return at.Sub(before.at), l.recordRepairStats(survivors, bytesBefore, u, end.Sub(at), settleErr == nil, r)
}

func (l *benchCluster) reinsertFailedDisk(ctx context.Context, m *machine, disk *diskSlot) error {
	l.reportStep("reinserting the disk")
	disk.disk.Plug()
	if err := l.restartDataNode(ctx, m); err != nil {
		return err
	}
	return l.restoreClusterAfterFault(ctx)
}

func (l *benchCluster) readOneByteOfEachBlock(ctx context.Context) error {
	_, _, err := l.runWorkload(ctx, l.allFileNumbers(), nil, func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
		f, err := at.client.Open(ctx, fileName(i))
		if err != nil {
			return err
		}
		defer f.Close()
		for off := int64(0); off < l.cfg.fileSize(i) && err == nil; off += l.cfg.Setup.BlockBytes {
			_, err = f.ReadAt(make([]byte, 1), off)
		}
		return err
	})
	return err
}

// measureRAIDDiskFailure is measureDiskFailure for a disk in a RAID-5 array.
func (l *benchCluster) measureRAIDDiskFailure(ctx context.Context, rng *rand.Rand, r *result.FaultResult) error {
	h, err := l.fetchDataDistribution(ctx, l.allFileNumbers())
	if err != nil {
		return err
	}
	m, diskIndex, untested := l.chooseVictimDisk(h, rng)
	r.Untested = untested
	if untested != "" {
		return nil
	}
	if err := l.recordFailedComponents(r, []*diskSlot{m.disks[diskIndex]}, m.diskName(diskIndex)); err != nil || r.Untested != "" {
		return err
	}
	if err := l.predictLoss(ctx, r, []*diskSlot{m.disks[diskIndex]}); err != nil {
		return err
	}
	begin := time.Now()
	m.disks[diskIndex].disk.Unplug()
	if err := l.measureDegradedRead(ctx, r); err != nil {
		return err
	}
	if err := l.measureDegradedWrite(ctx, r); err != nil {
		return err
	}
	if err := l.waitUntilRAIDArrayDegraded(ctx, m); err != nil {
		return err
	}
	r.Repair.Detect = time.Since(begin).Seconds()
	fresh, err := l.replaceFailedRAIDDisk(ctx, m, diskIndex)
	if err != nil {
		return err
	}
	if err := l.measureRepair(ctx, []*diskSlot{fresh}, 0, false, r); err != nil {
		return err
	}
	diskIndex = (diskIndex + 1) % len(m.disks)
	m.disks[diskIndex].disk.Unplug()
	if err := errors.Join(l.readOneByteOfEachBlock(ctx), l.waitUntilRAIDArrayDegraded(ctx, m)); err != nil {
		return err
	}
	second := result.FaultResult{Title: r.Title}
	if fresh, err = l.replaceFailedRAIDDisk(ctx, m, diskIndex); err != nil {
		return err
	}
	err = l.measureRepair(ctx, []*diskSlot{fresh}, 0, true, &second)
	r.Rebuilding = second.Rebuilding
	return err
}

// waitUntilRAIDArrayDegraded waits until the DataNode on m reports a degraded array.
func (l *benchCluster) waitUntilRAIDArrayDegraded(ctx context.Context, m *machine) error {
	return l.waitFor(ctx, "the lost disk to be detected", func() (bool, string) {
		return l.isNodeDegraded(ctx, m.index), "the array is healthy"
	})
}

// replaceFailedRAIDDisk swaps a failed array disk for a spare, which starts a rebuild.
func (l *benchCluster) replaceFailedRAIDDisk(ctx context.Context, m *machine, diskIndex int) (*diskSlot, error) {
	old, fresh := m.disks[diskIndex], m.spare[0]
	m.disks[diskIndex], m.spare = fresh, m.spare[1:]
	a := l.newRAIDAdminClient(m.index)
	defer a.Close()
	if _, err := a.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: old.dir, New: fresh.dir}); err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}
	return fresh, nil
}

func (l *benchCluster) restartDataNode(ctx context.Context, m *machine) error {
	if err := l.cluster.DataNodeHandle(m.index).Stop(); err != nil {
		return err
	}
	return l.cluster.DataNodeHandle(m.index).Start(ctx)
}

// measureSlowNode slows one machine's disks and link tenfold and reads half of the files.
func (l *benchCluster) measureSlowNode(ctx context.Context, r *result.FaultResult) (err error) {
	var some []int
	for i := 0; i < l.cfg.fileCount(); i += 2 {
		some = append(some, i)
	}
	h, err := l.fetchDataDistribution(ctx, some)
	if err != nil {
		return err
	}
	rng := l.newVictimSelectionRand(result.SlowNode)
	// With several replicas, all reads might avoid the slow node. If so, slow another node instead.
	for range 5 {
		drawn, untested := l.chooseVictimNodes(result.SlowNode, h, rng)
		if untested != "" {
			r.Untested = cmp.Or(r.Untested, untested)
			return nil
		}
		if err := l.readWithSlowNode(ctx, drawn[0], some, r); err != nil || r.Untested == "" {
			return err
		}
		delete(h.node, drawn[0])
	}
	return nil
}

// readWithSlowNode measures normal and hedged reads of files while m is slowed down.
func (l *benchCluster) readWithSlowNode(ctx context.Context, m *machine, fileNumbers []int, r *result.FaultResult) (err error) {
	r.Untested = ""
	if err := l.recordFailedComponents(r, m.disks, m.name()); err != nil || r.Untested != "" {
		return err
	}
	l.setMachineSlowdownFactor(m, 10)
	defer l.setMachineSlowdownFactor(m, 1)
	l.reportStep("reading with a slow node")
	before := m.link.Counters()
	if r.Read, r.Survived, err = l.readFiles(ctx, fileNumbers, readOptions{positioned: true}); err != nil {
		return err
	}
	if sent := m.link.Counters().Sub(before).Sent; sent < min(l.cfg.Setup.BlockBytes, ioSize)/2 {
		r.Untested = "no read reached the slow node"
		return nil
	}
	l.reportStep("hedged reads with a slow node")
	r.Hedged, _, err = l.readFiles(ctx, fileNumbers, readOptions{positioned: true, hedged: true})
	return err
}

// setMachineSlowdownFactor slows m's disks and link by factor. A factor of 1 restores normal speed.
func (l *benchCluster) setMachineSlowdownFactor(m *machine, factor float64) {
	s := &l.cfg.Setup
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
func (l *benchCluster) restoreClusterAfterFault(ctx context.Context) error {
	l.reportStep("waiting for full redundancy")
	_, err := l.waitUntilClusterIdle(ctx)
	var late *unsettledError
	if err != nil && !errors.As(err, &late) {
		return err
	}
	s := l.blockStats()
	if err == nil && s.Blocks.Missing == 0 && s.Blocks.Corrupt == 0 && s.Parity.Lost == 0 {
		return nil
	}
	var mu sync.Mutex
	var lost []int
	_, _, err = l.runWorkload(ctx, l.allFileNumbers(), nil, func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
		err := l.readAndVerifyFile(ctx, at.client, i, false, t, took)
		if err != nil {
			mu.Lock()
			lost = append(lost, i)
			mu.Unlock()
		}
		return err
	})
	if err != nil || len(lost) == 0 {
		return err
	}
	if _, err := l.writeFiles(ctx, lost, l.cfg.fileSize); err != nil {
		return err
	}
	_, err = l.waitUntilClusterIdle(ctx)
	return err
}
