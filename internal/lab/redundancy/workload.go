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
	m := counterSample{at: time.Now(), cpu: cputime.Self(), watch: bc.lagMonitor, late: bc.lagMonitor.totalLag()}
	for _, d := range bc.nonSpareDisks() {
		m.disk = m.disk.Add(d.Counters())
		m.diskBusy = append(m.diskBusy, d.BusyTime())
	}
	line := func(n *slownet.Node) slownet.Counters {
		out, in := n.BusyTime()
		m.linkBusy = append(m.linkBusy, out, in)
		return n.Counters()
	}
	for _, n := range bc.nodes {
		m.link = m.link.Add(line(n.link))
	}
	for _, c := range bc.clients {
		m.client = m.client.Add(line(c.link))
	}
	return m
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
	u := resourceUsage{
		seconds: s.at.Sub(before.at).Seconds(),
		disk:    s.disk.Sub(before.disk),
		link:    s.link.Sub(before.link),
		client:  s.client.Sub(before.client),
	}
	u.busiestDisk = maxDurationIncreaseSeconds(s.diskBusy, before.diskBusy)
	u.busiestLink = maxDurationIncreaseSeconds(s.linkBusy, before.linkBusy)
	u.cpuSeconds = (s.cpu - before.cpu).Seconds()
	if u.seconds > 0 {
		u.strain = result.HostLoad{CPU: u.cpuSeconds / u.seconds / float64(cpus), Late: (s.late - before.late).Seconds() / u.seconds,
			Stall: s.watch.longestPause(before.at).Seconds()}.WithOverloadFlag()
	}
	return u
}

func maxDurationIncreaseSeconds(now, before []time.Duration) (s float64) {
	for i := range now {
		s = max(s, (now[i] - before[i]).Seconds())
	}
	return s
}

// fileJob processes one file of a workload and calls recordLatency for each read or write.
type fileJob func(ctx context.Context, at *clientMachine, file int, t *workloadCounters, recordLatency func(time.Duration)) error

// steadyStateWindow is the period of a workload until the first client runs out of files.
// Throughput is measured only over this period, in which all clients are busy.
type steadyStateWindow struct {
	once    sync.Once
	seconds float64
	bytes   int64 // bytes completed while all clients were busy
	sent    int64 // bytes sent by clients
}

func (w *steadyStateWindow) finishMeasurement(l *benchCluster, before counterSample, t *workloadCounters) {
	w.once.Do(func() {
		now := l.sampleCounters()
		w.seconds = now.at.Sub(before.at).Seconds()
		w.bytes = t.bytes.Load()
		w.sent = now.client.Sent - before.client.Sent
	})
}

// runWorkload calls do for each file, spreading the files over all clients, and returns the
// measurements. Once the optional stop channel is closed, no further file is started.
func (bc *benchCluster) runWorkload(ctx context.Context, fileNumbers []int, stop <-chan struct{}, do fileJob) (result.Workload, *workloadCounters, error) {
	var (
		t         workloadCounters
		w         steadyStateWindow
		wg        sync.WaitGroup
		mu        sync.Mutex
		latencies []time.Duration
		next      atomic.Int64
	)
	before := bc.sampleCounters()
	for _, at := range bc.clients {
		wg.Go(func() {
			var mine []time.Duration
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(fileNumbers) || isChannelClosed(stop) {
					w.finishMeasurement(bc, before, &t)
					break
				}
				if err := do(ctx, at, fileNumbers[i], &t, func(d time.Duration) { mine = append(mine, d) }); err != nil {
					t.failedFiles.Add(1)
					bc.cfg.Log.Info("redundancy: a file failed", "scheme", bc.scheme, "file", fileNumbers[i], "err", err)
				}
			}
			mu.Lock()
			latencies = append(latencies, mine...)
			mu.Unlock()
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return result.Workload{}, &t, ctx.Err()
	}
	u := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	bc.peakCPU = max(bc.peakCPU, u.strain.CPU)
	r := summarizeWorkload(&t, u, latencies)
	if int(next.Load()) >= 2*len(bc.clients) && w.seconds > 0 {
		done := float64(w.bytes)
		// Writes are counted only at close, so estimate progress from the bytes that clients sent.
		if u.client.Sent > r.Bytes {
			done = float64(r.Bytes) * float64(w.sent) / float64(u.client.Sent)
		}
		r.Rate = done / w.seconds
	}
	return r, &t, nil
}

// summarizeWorkload computes a workload's rate, per-byte costs and latency percentiles.
func summarizeWorkload(t *workloadCounters, u resourceUsage, latencies []time.Duration) result.Workload {
	r := result.Workload{Measured: true, Bytes: t.bytes.Load(), Seconds: u.seconds, Failed: int(t.failedFiles.Load())}
	r.Rate, r.Strain = float64(r.Bytes)/u.seconds, u.strain
	r.BusiestDisk, r.BusiestLink = u.busiestDisk/u.seconds, u.busiestLink/u.seconds
	if r.Bytes > 0 {
		n := float64(r.Bytes)
		r.NetPerByte, r.CPUPerByte = float64(u.link.Received+u.client.Received)/n, u.cpuSeconds/n
		r.DiskReadPerByte = float64(u.disk.BytesRead) / n
		r.DiskWritePerByte = float64(u.disk.BytesWritten) / n
	}
	slices.Sort(latencies)
	if n := len(latencies); n > 0 {
		r.P50 = latencies[n/2].Seconds()
		r.P90 = latencies[n*90/100].Seconds()
		r.P99 = latencies[n*99/100].Seconds()
		r.Max = latencies[n-1].Seconds()
	}
	return r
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

func (bc *benchCluster) readFiles(ctx context.Context, fileNumbers []int, opts readOptions) (result.Workload, result.ReadBack, error) {
	r, t, err := bc.runWorkload(
		ctx,
		fileNumbers,
		opts.stop,
		func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
			c := at.client
			if opts.hedged {
				c = at.hedged
			}
			return bc.readAndVerifyFile(ctx, c, i, opts.positioned, t, took)
		},
	)
	s := result.ReadBack{Files: len(fileNumbers), LostFiles: int(t.lostFiles.Load()), LostBytes: t.lostBytes.Load(), WrongBytes: t.wrongBytes.Load()}
	for _, i := range fileNumbers {
		s.Bytes += bc.cfg.fileSize(i)
	}
	return r, s, err
}

// writeFiles writes the given files from all clients. size returns each file's length.
func (bc *benchCluster) writeFiles(ctx context.Context, fileNumbers []int, size func(int) int64) (result.Workload, error) {
	r, t, err := bc.runWorkload(
		ctx,
		fileNumbers,
		nil,
		func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, took func(time.Duration)) error {
			return bc.writeFile(ctx, at, i, size(i), t, took)
		},
	)
	if err == nil && int(t.failedFiles.Load()) == len(fileNumbers) {
		err = errors.New("redundancy: no file could be written")
	}
	return r, err
}
