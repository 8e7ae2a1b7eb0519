package redundancy

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/commands/bench/cputime"
	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/emulate/slownet"
	"redoubt/internal/lab/redundancy/result"
)

// counterSample holds the counters of all disks and links at one instant.
type counterSample struct {
	at       time.Time
	cpu      time.Duration
	disk     slowfs.Counters
	diskBusy []time.Duration  // busy time of each disk
	link     slownet.Counters // counters of the DataNodes' links only
	client   slownet.Counters
	linkBusy []time.Duration // outbound and inbound busy time per link, DataNodes first
	watch    *lagMonitor
	late     time.Duration // cumulative scheduling lag
}

func (bc *benchCluster) sampleCounters() counterSample {
	sample := counterSample{
		at:    time.Now(),
		cpu:   cputime.Self(),
		watch: bc.lagMonitor,
		late:  bc.lagMonitor.totalLag(),
	}
	for _, d := range bc.nonSpareDisks() {
		sample.disk = sample.disk.Add(d.Counters())
		sample.diskBusy = append(sample.diskBusy, d.BusyTime())
	}

	// sampleLink records the busy times of a link in the sample, and returns the link's counters.
	sampleLink := func(n *slownet.Node) slownet.Counters {
		out, in := n.BusyTime()
		sample.linkBusy = append(sample.linkBusy, out, in)
		return n.Counters()
	}
	for _, n := range bc.nodes {
		sample.link = sample.link.Add(sampleLink(n.link))
	}
	for _, c := range bc.clients {
		sample.client = sample.client.Add(sampleLink(c.link))
	}

	return sample
}

// resourceUsage is the difference between two counter samples.
type resourceUsage struct {
	seconds     float64
	disk        slowfs.Counters
	link        slownet.Counters
	client      slownet.Counters
	busiestDisk float64 // busy time of the busiest disk, in seconds
	busiestLink float64 // busy time of the busiest link, in seconds
	cpuSeconds  float64
	strain      result.HostLoad
}

func (s counterSample) usageSince(before counterSample, cpus int) resourceUsage {
	usage := resourceUsage{
		seconds: s.at.Sub(before.at).Seconds(),
		disk:    s.disk.Sub(before.disk),
		link:    s.link.Sub(before.link),
		client:  s.client.Sub(before.client),
	}
	usage.busiestDisk = maxDurationIncreaseSeconds(s.diskBusy, before.diskBusy)
	usage.busiestLink = maxDurationIncreaseSeconds(s.linkBusy, before.linkBusy)
	usage.cpuSeconds = (s.cpu - before.cpu).Seconds()

	if usage.seconds > 0 {
		usage.strain = result.HostLoad{
			CPU:   usage.cpuSeconds / usage.seconds / float64(cpus),
			Late:  (s.late - before.late).Seconds() / usage.seconds,
			Stall: s.watch.longestPause(before.at).Seconds(),
		}.WithOverloadFlag()
	}
	return usage
}

func maxDurationIncreaseSeconds(now, before []time.Duration) (seconds float64) {
	for i := range now {
		seconds = max(seconds, (now[i] - before[i]).Seconds())
	}
	return seconds
}

// fileJob processes one file of a workload and calls recordLatency for each read or write.
type fileJob func(
	ctx context.Context, host *clientMachine, file int, counters *workloadCounters,
	recordLatency func(time.Duration),
) error

// steadyStateWindow is the period of a workload until the first client runs out of files.
// Throughput is measured only over this period, in which all clients are busy.
type steadyStateWindow struct {
	once    sync.Once
	seconds float64
	bytes   int64 // bytes completed while all clients were busy
	sent    int64 // bytes sent by clients
}

// finishMeasurement ends the window. Only the first call has an effect.
func (w *steadyStateWindow) finishMeasurement(
	bc *benchCluster, before counterSample, counters *workloadCounters,
) {
	w.once.Do(func() {
		now := bc.sampleCounters()
		w.seconds = now.at.Sub(before.at).Seconds()
		w.bytes = counters.bytes.Load()
		w.sent = now.client.Sent - before.client.Sent
	})
}

// runWorkload calls do for each file, spreading the files over all clients, and returns the
// measurements. Once the optional stop channel is closed, no further file is started.
func (bc *benchCluster) runWorkload(
	ctx context.Context, fileNumbers []int, stop <-chan struct{}, do fileJob,
) (result.Workload, *workloadCounters, error) {
	var (
		counters  workloadCounters
		window    steadyStateWindow
		wg        sync.WaitGroup
		mu        sync.Mutex
		latencies []time.Duration
		next      atomic.Int64
	)

	before := bc.sampleCounters()
	for _, host := range bc.clients {
		wg.Go(func() {
			var clientLatencies []time.Duration
			recordLatency := func(d time.Duration) { clientLatencies = append(clientLatencies, d) }
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(fileNumbers) || isChannelClosed(stop) {
					window.finishMeasurement(bc, before, &counters)
					break
				}
				if err := do(ctx, host, fileNumbers[i], &counters, recordLatency); err != nil {
					counters.failedFiles.Add(1)
					bc.cfg.Log.Info("redundancy: a file failed",
						"scheme", bc.scheme, "file", fileNumbers[i], "err", err)
				}
			}

			mu.Lock()
			latencies = append(latencies, clientLatencies...)
			mu.Unlock()
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return result.Workload{}, &counters, ctx.Err()
	}

	usage := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	bc.peakCPU = max(bc.peakCPU, usage.strain.CPU)
	load := summarizeWorkload(&counters, usage, latencies)

	// Prefer the rate of the steady state, if there was one, to that of the whole workload.
	if int(next.Load()) >= 2*len(bc.clients) && window.seconds > 0 {
		done := float64(window.bytes)
		// Writes are counted only at close, so estimate progress from the bytes that clients sent.
		if usage.client.Sent > load.Bytes {
			done = float64(load.Bytes) * float64(window.sent) / float64(usage.client.Sent)
		}
		load.Rate = done / window.seconds
	}
	return load, &counters, nil
}

// summarizeWorkload computes a workload's rate, per-byte costs and latency percentiles.
func summarizeWorkload(
	counters *workloadCounters, usage resourceUsage, latencies []time.Duration,
) result.Workload {
	load := result.Workload{
		Measured: true,
		Bytes:    counters.bytes.Load(),
		Seconds:  usage.seconds,
		Failed:   int(counters.failedFiles.Load()),
	}
	load.Rate = float64(load.Bytes) / usage.seconds
	load.Strain = usage.strain
	load.BusiestDisk = usage.busiestDisk / usage.seconds
	load.BusiestLink = usage.busiestLink / usage.seconds

	if load.Bytes > 0 {
		n := float64(load.Bytes)
		load.NetPerByte = float64(usage.link.Received+usage.client.Received) / n
		load.CPUPerByte = usage.cpuSeconds / n
		load.DiskReadPerByte = float64(usage.disk.BytesRead) / n
		load.DiskWritePerByte = float64(usage.disk.BytesWritten) / n
	}

	slices.Sort(latencies)
	if n := len(latencies); n > 0 {
		load.P50 = latencies[n/2].Seconds()
		load.P90 = latencies[n*90/100].Seconds()
		load.P99 = latencies[n*99/100].Seconds()
		load.Max = latencies[n-1].Seconds()
	}
	return load
}

func isChannelClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// allFileNumbers returns the numbers of all files in the data set.
func (bc *benchCluster) allFileNumbers() []int {
	files := make([]int, bc.cfg.fileCount())
	for i := range files {
		files[i] = i
	}
	return files
}

// readOptions selects how readFiles reads.
type readOptions struct {
	positioned bool
	hedged     bool
	stop       <-chan struct{}
}

// readFiles reads and verifies the given files from all clients. It returns the measurements, and
// how much of the data was lost or wrong.
func (bc *benchCluster) readFiles(
	ctx context.Context, fileNumbers []int, opts readOptions,
) (result.Workload, result.ReadBack, error) {
	read := func(
		ctx context.Context, host *clientMachine, file int, counters *workloadCounters,
		recordLatency func(time.Duration),
	) error {
		reader := host.client
		if opts.hedged {
			reader = host.hedged
		}
		return bc.readAndVerifyFile(ctx, reader, file, opts.positioned, counters, recordLatency)
	}
	load, counters, err := bc.runWorkload(ctx, fileNumbers, opts.stop, read)

	readBack := result.ReadBack{
		Files:      len(fileNumbers),
		LostFiles:  int(counters.lostFiles.Load()),
		LostBytes:  counters.lostBytes.Load(),
		WrongBytes: counters.wrongBytes.Load(),
	}
	for _, i := range fileNumbers {
		readBack.Bytes += bc.cfg.fileSize(i)
	}
	return load, readBack, err
}

// writeFiles writes the given files from all clients. size returns each file's length.
func (bc *benchCluster) writeFiles(
	ctx context.Context, fileNumbers []int, size func(int) int64,
) (result.Workload, error) {
	write := func(
		ctx context.Context, host *clientMachine, file int, counters *workloadCounters,
		recordLatency func(time.Duration),
	) error {
		return bc.writeFile(ctx, host, file, size(file), counters, recordLatency)
	}

	load, counters, err := bc.runWorkload(ctx, fileNumbers, nil, write)
	if err == nil && int(counters.failedFiles.Load()) == len(fileNumbers) {
		err = errors.New("redundancy: no file could be written")
	}
	return load, err
}
