package datanode

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/protocol"
)

// This file detects slow DataNodes and slow disks. A failing disk or a degraded link causes no
// errors, but slows down every pipeline that uses it.

const (
	// outlierInterval is how often slow nodes and disks are recomputed.
	outlierInterval = 30 * time.Second
	// Estimating the latency of a peer or disk takes at least minLatencySamples packets. An
	// estimate that is not updated for latencyExpiry is discarded.
	minLatencySamples = 50
	latencyExpiry     = 10 * time.Minute
	// Outlier detection needs at least minOutlierPopulation DataNodes or disks. A latency up to
	// minSlowLatency never counts as slow.
	minOutlierPopulation = 3
	minSlowLatency       = 5 * time.Millisecond
	// A writer chooses the size of its packets, so a larger one counts as several of this size.
	referencePacketSize = 64 << 10
	// maxLatencyMeters limits the peers that are measured at a time.
	maxLatencyMeters = 1024
)

// latencyTracker measures the per-packet latency of each downstream DataNode and each volume.
type latencyTracker struct {
	mu          sync.Mutex
	peers       map[string]*latencyMeter // latency of each peer, by data transfer address
	disks       map[string]*latencyMeter // latency of each disk, by storage ID
	evaluatedAt time.Time
	slow        slowReport
}

// slowReport lists the addresses of the slow DataNodes and the IDs of the slow storages.
type slowReport struct{ peers, disks []string }

// latencyMeter accumulates the packet latencies of one peer or disk, until the next periodic check
// for slow nodes averages them.
type latencyMeter struct {
	packets, nanos atomic.Int64
	mean           time.Duration // mean packet latency in the last interval with enough samples
	hasMean        bool
	updatedAt      time.Time // time of the last latency estimate, or else of the first check
}

func (m *latencyMeter) add(packets int, took time.Duration) {
	if m != nil && packets > 0 {
		m.packets.Add(int64(packets))
		m.nanos.Add(int64(took))
	}
}

func (t *latencyTracker) latencyMeterForPeer(addr string) *latencyMeter {
	return t.getOrCreateMeter(&t.peers, addr)
}

func (t *latencyTracker) latencyMeterForDisk(storageID string) *latencyMeter {
	return t.getOrCreateMeter(&t.disks, storageID)
}

// getOrCreateMeter returns nil, which measures nothing, if there are too many meters.
func (t *latencyTracker) getOrCreateMeter(meters *map[string]*latencyMeter, id string) *latencyMeter {
	t.mu.Lock()
	defer t.mu.Unlock()
	meter := (*meters)[id]
	if meter == nil && len(*meters) < maxLatencyMeters {
		if *meters == nil {
			*meters = map[string]*latencyMeter{}
		}
		meter = new(latencyMeter)
		(*meters)[id] = meter
	}
	return meter
}

// slowPeersAndDisks returns the slow DataNodes and disks, recomputed once per outlierInterval.
func (t *latencyTracker) slowPeersAndDisks(now time.Time) slowReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.evaluatedAt) >= outlierInterval {
		t.evaluatedAt = now
		t.slow = slowReport{findLatencyOutliers(now, t.peers), findLatencyOutliers(now, t.disks)}
	}
	return t.slow
}

// findLatencyOutliers returns the IDs whose latency exceeds both three times the median and the
// median plus three median absolute deviations, like OutlierDetector in HDFS. It returns only the
// worst few, slowest first.
func findLatencyOutliers(now time.Time, meters map[string]*latencyMeter) (slow []string) {
	// Update the estimates, and collect the current ones.
	var latencies []time.Duration
	for id, meter := range meters {
		if packets := meter.packets.Load(); packets >= minLatencySamples {
			meter.packets.Add(-packets)
			meter.mean = time.Duration(meter.nanos.Swap(0) / packets)
			meter.hasMean, meter.updatedAt = true, now
		}
		switch {
		case meter.updatedAt.IsZero():
			meter.updatedAt = now
		case now.Sub(meter.updatedAt) > latencyExpiry:
			delete(meters, id) // forget a peer or disk that has had no recent latency samples
		case meter.hasMean:
			latencies = append(latencies, meter.mean)
		}
	}
	if len(latencies) < minOutlierPopulation {
		return nil
	}

	// The factor 1.4826 scales a median absolute deviation to a standard deviation.
	medianLatency := median(latencies)
	for i := range latencies {
		latencies[i] = (latencies[i] - medianLatency).Abs()
	}
	limit := max(minSlowLatency, 3*medianLatency, medianLatency+3*median(latencies)*14826/10000)

	for id, meter := range meters {
		if meter.mean > limit {
			slow = append(slow, id)
		}
	}

	slices.SortFunc(slow, func(a, b string) int {
		return cmp.Or(cmp.Compare(meters[b].mean, meters[a].mean), cmp.Compare(a, b))
	})
	return slow[:min(len(slow), protocol.MaxObservedPeers)]
}

// median sorts d and returns its median.
func median(d []time.Duration) time.Duration {
	slices.Sort(d)
	return (d[(len(d)-1)/2] + d[len(d)/2]) / 2
}
