package web

import (
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"runtime/pprof"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// JVMMetrics reports this process's memory, garbage collection, CPU and file descriptors in the JVM
// beans that dashboards read. Goroutines are reported as threads.
type JVMMetrics struct {
	Service string // service name: NameNode or DataNode
	Started time.Time

	mu   sync.Mutex
	last cpuSample
}

// cpuSample is the cumulative CPU time at one moment.
type cpuSample struct {
	at time.Time
	// CPU seconds of this process (own), of all processes (busy), and including idle time (all).
	own, busy, all          float64
	processLoad, systemLoad float64 // CPU load since the previous sample
}

// cpuLoad returns the fraction of the machine's CPUs used since the last sample, by this process
// and by all processes. Both are -1 if unknown.
func (jm *JVMMetrics) cpuLoad(processCPUSeconds float64, machine *procfs.CPUStat) (processLoad, systemLoad float64) {
	jm.mu.Lock()
	defer jm.mu.Unlock()

	// Resample at most once a second, because shorter intervals are noisy.
	now := time.Now()
	if now.Sub(jm.last.at) > time.Second {
		next := cpuSample{at: now, own: processCPUSeconds, processLoad: -1, systemLoad: -1}
		if machine != nil {
			idle := machine.Idle + machine.Iowait
			next.busy = machine.User + machine.Nice + machine.System + machine.IRQ + machine.SoftIRQ + machine.Steal
			next.all = next.busy + idle
			next.systemLoad = (next.busy - jm.last.busy) / max(next.all-jm.last.all, 0.01)
			next.processLoad = (processCPUSeconds - jm.last.own) / max(next.all-jm.last.all, 0.01)
		}
		jm.last = next
	}
	return jm.last.processLoad, jm.last.systemLoad
}

// memoryUsage mirrors java.lang.management.MemoryUsage.
type memoryUsage struct {
	Committed int64 `json:"committed"`
	Init      int64 `json:"init"`
	Max       int64 `json:"max"`
	Used      int64 `json:"used"`
}

// Beans returns the JVM beans. host is this machine's name.
func (jm *JVMMetrics) Beans(values MetricValues, host string) []Bean {
	var gc debug.GCStats
	debug.ReadGCStats(&gc)
	pauseMillis := gc.PauseTotal.Milliseconds()
	pausesOver1s, pausesOver10s := countLongGCPauses()

	samples := readRuntimeMetrics(
		"/memory/classes/heap/objects:bytes",
		"/memory/classes/total:bytes",
		"/memory/classes/heap/released:bytes",
		"/memory/classes/heap/unused:bytes",
		"/memory/classes/heap/free:bytes",
		"/gc/cycles/total:gc-cycles",
		"/sched/goroutines/running:goroutines",
		"/sched/goroutines/runnable:goroutines",
		"/sched/goroutines/not-in-go:goroutines",
		"/sched/goroutines/waiting:goroutines",
		"/sched/threads/total:threads",
	)
	limit := debug.SetMemoryLimit(-1) // -1 reads the memory limit without changing it
	heap := memoryUsage{Used: samples[0], Committed: samples[0] + samples[3] + samples[4], Max: limit}
	nonHeap := samples[1] - samples[2] - heap.Committed
	cycles := samples[5]
	runnable := samples[6] + samples[7] + samples[8]
	waiting := samples[9]
	threads := samples[10]

	toMiB := func(n int64) float64 { return float64(n) / (1 << 20) }
	return []Bean{
		{"Hadoop:service=" + jm.Service + ",name=JvmMetrics", "JvmMetrics", BeanAttrs(
			"tag.Context", "jvm",
			"tag.ProcessName", jm.Service,
			"tag.SessionId", nil,
			"tag.Hostname", host,
			"MemHeapUsedM", toMiB(heap.Used),
			"MemHeapCommittedM", toMiB(heap.Committed),
			"MemHeapMaxM", toMiB(limit),
			"MemMaxM", toMiB(limit),
			"MemNonHeapUsedM", toMiB(nonHeap),
			"MemNonHeapCommittedM", toMiB(nonHeap),
			"MemNonHeapMaxM", -1.0,
			"GcCount", cycles,
			"GcTimeMillis", pauseMillis,
			"GcNumInfoThresholdExceeded", pausesOver1s,
			"GcNumWarnThresholdExceeded", pausesOver10s,
			"GcTotalExtraSleepTime", pauseMillis,
			"GcTimePercentage", 100*gc.PauseTotal/max(time.Since(jm.Started), 1),
			"ThreadsNew", 0,
			"ThreadsRunnable", runnable,
			"ThreadsBlocked", 0,
			"ThreadsWaiting", waiting,
			"ThreadsTimedWaiting", 0,
			"ThreadsTerminated", 0,
		)},
		{"java.lang:type=Memory", "runtime", BeanAttrs(
			"HeapMemoryUsage", heap,
			"NonHeapMemoryUsage", memoryUsage{Used: nonHeap, Committed: nonHeap, Max: -1},
			"ObjectPendingFinalizationCount", 0,
			"Verbose", false,
		)},
		{"java.lang:type=GarbageCollector,name=Go", "runtime", BeanAttrs(
			"Name", "Go",
			"CollectionCount", cycles,
			"CollectionTime", pauseMillis,
		)},
		{"java.lang:type=Threading", "runtime", BeanAttrs(
			"ThreadCount", threads,
			"TotalStartedThreadCount", pprof.Lookup("threadcreate").Count(),
		)},
		{"java.lang:type=Runtime", "runtime", BeanAttrs(
			"Name", fmt.Sprintf("%d@%s", syscall.Getpid(), host),
			"Pid", syscall.Getpid(),
			"VmName", runtime.Compiler,
			"VmVersion", runtime.Version(),
			"StartTime", jm.Started.UnixMilli(),
			"Uptime", time.Since(jm.Started).Milliseconds(),
		)},
		{"java.lang:type=OperatingSystem", "runtime", append(jm.operatingSystemBeanAttrs(values), BeanAttrs(
			"Name", runtime.GOOS,
			"Arch", runtime.GOARCH,
			"AvailableProcessors", runtime.GOMAXPROCS(0),
			"OpenFileDescriptorCount", values.SumSeriesInt("process_open_fds"),
			"MaxFileDescriptorCount", values.SumSeriesInt("process_max_fds"),
			"ProcessCpuTime", math.Round(1e9*readProcessCPUSeconds(values)),
			"CommittedVirtualMemorySize", values.SumSeriesInt("process_virtual_memory_bytes"),
		)...)},
	}
}

// operatingSystemBeanAttrs returns the machine's load and memory, or -1 if /proc is missing.
func (jm *JVMMetrics) operatingSystemBeanAttrs(values MetricValues) []Attr {
	loadAverage := -1.0
	total := int64(-1)
	free := int64(-1)
	swap := int64(-1)
	swapFree := int64(-1)
	var cpu *procfs.CPUStat
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if load, err := fs.LoadAvg(); err == nil {
			loadAverage = load.Load1
		}
		if mem, err := fs.Meminfo(); err == nil {
			sizes := map[*int64]*uint64{
				&total:    mem.MemTotalBytes,
				&free:     mem.MemFreeBytes,
				&swap:     mem.SwapTotalBytes,
				&swapFree: mem.SwapFreeBytes,
			}
			for to, from := range sizes {
				if from != nil {
					*to = int64(*from)
				}
			}
		}
		if stat, err := fs.Stat(); err == nil {
			cpu = &stat.CPUTotal
		}
	}

	processLoad, systemLoad := jm.cpuLoad(readProcessCPUSeconds(values), cpu)
	return BeanAttrs(
		"SystemLoadAverage", loadAverage,
		"TotalPhysicalMemorySize", total,
		"FreePhysicalMemorySize", free,
		"TotalMemorySize", total,
		"FreeMemorySize", free,
		"TotalSwapSpaceSize", swap,
		"FreeSwapSpaceSize", swapFree,
		"SystemCpuLoad", systemLoad,
		"CpuLoad", systemLoad,
		"ProcessCpuLoad", processLoad,
	)
}

// readProcessCPUSeconds returns the CPU time of this process, or 0 if it is unknown.
func readProcessCPUSeconds(values MetricValues) float64 {
	if seconds := values.SumSeries("process_cpu_seconds_total"); !math.IsNaN(seconds) {
		return seconds
	}
	return 0
}

// readRuntimeMetrics returns the values of the named runtime/metrics.
func readRuntimeMetrics(names ...string) []int64 {
	samples, values := make([]metrics.Sample, len(names)), make([]int64, len(names))
	for i, name := range names {
		samples[i].Name = name
	}

	metrics.Read(samples)
	for i := range samples {
		if samples[i].Value.Kind() == metrics.KindUint64 { // a metric that this Go version lacks stays 0
			values[i] = int64(samples[i].Value.Uint64())
		}
	}
	return values
}

// countLongGCPauses returns how many GC pauses lasted at least 1 s, and how many at least 10 s.
func countLongGCPauses() (over1s, over10s uint64) {
	sample := []metrics.Sample{{Name: "/sched/pauses/total/gc:seconds"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindFloat64Histogram {
		return 0, 0
	}

	pauses := sample[0].Value.Float64Histogram()
	for i, count := range pauses.Counts {
		if pauses.Buckets[i] >= 1 {
			over1s += count
		}
		if pauses.Buckets[i] >= 10 {
			over10s += count
		}
	}
	return over1s, over10s
}
