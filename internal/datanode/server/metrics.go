package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/blockstore/array"
	"redoubt/internal/datanode"
	"redoubt/internal/web"
	"redoubt/internal/wire/datatransfer"
)

// metrics holds a DataNode's Prometheus metrics. Operations are recorded when they finish; the
// other values are read at scrape time.
type metrics struct {
	reg      *prometheus.Registry
	ops      *prometheus.HistogramVec
	failures *prometheus.CounterVec
	arrays   *prometheus.CounterVec
}

func newMetrics(reg *prometheus.Registry) (*metrics, error) {
	m := &metrics{
		reg: reg,
		ops: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "redoubt",
			Subsystem: "datanode",
			Name:      "op_seconds",
			Help:      "Duration of data transfer operations.",
			Buckets:   prometheus.ExponentialBuckets(0.0001, 4, 10),
		}, []string{"op"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "redoubt",
			Subsystem: "datanode",
			Name:      "op_failures_total",
			Help:      "Data transfer operations that failed. Reads that the client aborted are excluded.",
		}, []string{"op"}),
		arrays: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "redoubt",
			Subsystem: "datanode",
			Name:      "array_events_total",
			Help:      "Events in RAID-5 volumes, such as disk failures and rebuilds.",
		}, []string{"event"}),
	}

	// Without any series, a chart of these metrics would be empty instead of zero.
	m.ops.WithLabelValues(datatransfer.OpReadBlock.String())
	m.failures.WithLabelValues(datatransfer.OpReadBlock.String())
	return m, m.register(m.ops, m.failures, m.arrays, web.RuntimeCollector)
}

func (m *metrics) register(list ...prometheus.Collector) error {
	var errs []error
	for _, c := range list {
		if err := m.reg.Register(c); err != nil {
			errs = append(errs, fmt.Errorf("datanode: metrics: %w", err))
		}
	}
	return errors.Join(errs...)
}

func (m *metrics) observeOp(op datatransfer.Op, took time.Duration, err error) {
	m.ops.WithLabelValues(op.String()).Observe(took.Seconds())
	if err != nil {
		m.failures.WithLabelValues(op.String()).Inc()
	}
}

func (m *metrics) observeRAIDArrayEvent(e array.EventKind) { m.arrays.WithLabelValues(string(e)).Inc() }

// counterMetrics maps metric names to the DataNode's own counters.
var counterMetrics = []struct {
	name, help string
	value      func(*datanode.Counters) int64
}{
	{
		"read_bytes_total",
		"Block data sent to readers, in bytes.",
		func(c *datanode.Counters) int64 { return c.ReadBytes.Load() },
	},
	{
		"written_bytes_total",
		"Block data received and stored, in bytes.",
		func(c *datanode.Counters) int64 { return c.WriteBytes.Load() },
	},
	{
		"copied_bytes_total",
		"Block data sent to other DataNodes for re-replication, in bytes.",
		func(c *datanode.Counters) int64 { return c.CopiedBytes.Load() },
	},
	{
		"moved_bytes_total",
		"Block data sent, received or moved between volumes for the balancer and storage policies, in bytes.",
		func(c *datanode.Counters) int64 { return c.MovedBytes.Load() },
	},
	{
		"malformed_operations_total",
		"Connections that sent a malformed operation.",
		func(c *datanode.Counters) int64 { return c.Malformed.Load() },
	},
	{
		"bad_packets_total",
		"Received packets that failed checksum verification.",
		func(c *datanode.Counters) int64 { return c.BadPackets.Load() },
	},
	{
		"mirror_failures_total",
		"Write pipelines whose downstream DataNode failed.",
		func(c *datanode.Counters) int64 { return c.MirrorFailures.Load() },
	},
	{
		"blocks_written_total",
		"Replicas written.",
		func(c *datanode.Counters) int64 { return c.BlocksWritten.Load() },
	},
	{
		"blocks_removed_total",
		"Replicas deleted at the NameNode's command.",
		func(c *datanode.Counters) int64 { return c.BlocksRemoved.Load() },
	},
	{
		"blocks_corrupt_total",
		"Replicas found corrupt.",
		func(c *datanode.Counters) int64 { return c.BlocksCorrupt.Load() },
	},
	{
		"volume_failures_total",
		"Volumes that failed.",
		func(c *datanode.Counters) int64 { return c.VolumeFailures.Load() },
	},
	{
		"block_recoveries_total",
		"Block recoveries completed.",
		func(c *datanode.Counters) int64 { return c.Recoveries.Load() },
	},
	{
		"block_recovery_failures_total",
		"Block recoveries that failed.",
		func(c *datanode.Counters) int64 { return c.RecoveryFailures.Load() },
	},
	{
		"scrubbed_bytes_total",
		"Bytes read by the block scanner.",
		func(c *datanode.Counters) int64 { return c.ScrubbedBytes.Load() },
	},
	{
		"short_circuit_opens_total",
		"Replicas whose files were passed to a local client.",
		func(c *datanode.Counters) int64 { return c.ShortCircuitOpens.Load() },
	},
	{
		"short_circuit_refusals_total",
		"Replicas whose files could not be passed to a local client.",
		func(c *datanode.Counters) int64 { return c.ShortCircuitRefusals.Load() },
	},
	{
		"commands_total",
		"Commands received from NameNodes.",
		func(c *datanode.Counters) int64 { return c.Commands.Load() },
	},
}

// registerCollectors registers the metrics that are read from dn at scrape time.
func (m *metrics) registerCollectors(dn *datanode.DataNode) error {
	lazy := web.NewLazyCollector(func() []prometheus.Collector {
		return newDataNodeMetricCollectors(dn)
	})
	// Register the RAID array and authentication collectors directly, not lazily, so that the
	// registry knows their metrics even when they have no samples. The list in
	// docs/reference/metrics.md depends on that.
	return m.register(lazy, newRAIDArrayCollector(dn), newAuthFailureCollector(dn))
}

func newDataNodeMetricCollectors(dn *datanode.DataNode) []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		opts := prometheus.GaugeOpts{Namespace: "redoubt", Subsystem: "datanode", Name: name, Help: help}
		return prometheus.NewGaugeFunc(opts, value)
	}
	counter := func(name, help string, value func() float64) prometheus.Collector {
		opts := prometheus.CounterOpts{Namespace: "redoubt", Subsystem: "datanode", Name: name, Help: help}
		return prometheus.NewCounterFunc(opts, value)
	}

	list := []prometheus.Collector{
		gauge("streams", "Open data transfer connections.",
			func() float64 { return float64(dn.OpenStreamCount()) }),
		gauge("parity_work", "Parity encodings, reconstructions and group scrubs that are queued or running.",
			func() float64 { return float64(dn.PendingParityTasks()) }),
		gauge("degraded_streams", "Degraded reads in progress.",
			func() float64 { return float64(dn.DegradedReadCount()) }),
		&volumeCollector{dn},
	}

	for _, c := range counterMetrics {
		value := func() float64 { return float64(c.value(dn.Counters())) }
		list = append(list, counter(c.name, c.help, value))
	}
	for _, c := range parityCounters {
		value := func() float64 { return c.value(dn.ParityCounters()) }
		list = append(list, counter(c.name, c.help, value))
	}
	return list
}

// volumeCollector is a Prometheus collector for the state of the volumes.
type volumeCollector struct{ dn *datanode.DataNode }

var volumeDescs = map[string]*prometheus.Desc{
	"capacity": prometheus.NewDesc("redoubt_datanode_volume_capacity_bytes",
		"Capacity of a volume.", []string{"dir"}, nil),
	"used": prometheus.NewDesc("redoubt_datanode_volume_used_bytes",
		"Space that replicas and their checksums use on a volume (DFS used).", []string{"dir"}, nil),
	"free": prometheus.NewDesc("redoubt_datanode_volume_free_bytes",
		"Space available for replicas on a volume (DFS remaining).", []string{"dir"}, nil),
	"replicas": prometheus.NewDesc("redoubt_datanode_volume_replicas",
		"Replicas on a volume.", []string{"dir"}, nil),
	"quarantined": prometheus.NewDesc("redoubt_datanode_volume_quarantined_bytes",
		"Space that quarantined files use on a volume.", []string{"dir"}, nil),
	"failed": prometheus.NewDesc("redoubt_datanode_volume_failed",
		"1 if the volume has failed.", []string{"dir"}, nil),
}

// Describe implements prometheus.Collector.
func (c *volumeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range volumeDescs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *volumeCollector) Collect(ch chan<- prometheus.Metric) {
	for _, volume := range c.dn.Volumes() {
		gauge := func(name string, value float64) {
			ch <- prometheus.MustNewConstMetric(volumeDescs[name], prometheus.GaugeValue, value, volume.Dir)
		}
		failed := 0.0
		if volume.Err != nil {
			failed = 1
		}
		gauge("failed", failed)
		gauge("capacity", float64(volume.Capacity))
		gauge("used", float64(volume.Used))
		gauge("free", float64(volume.Free))
		gauge("quarantined", float64(volume.Quarantined))
		gauge("replicas", float64(volume.Replicas))
	}
}

// raidArrayCollector is a Prometheus collector for the state of a DataNode's RAID arrays.
type raidArrayCollector struct {
	dn               *datanode.DataNode
	members, rebuild *prometheus.Desc
}

func newRAIDArrayCollector(dn *datanode.DataNode) *raidArrayCollector {
	return &raidArrayCollector{
		dn: dn,
		members: prometheus.NewDesc("redoubt_datanode_array_members",
			"Disks of a RAID-5 volume, by state: active, failed or rebuilding.",
			[]string{"array", "state"}, nil),
		rebuild: prometheus.NewDesc("redoubt_datanode_array_rebuild_bytes",
			"Progress of the running rebuild of a RAID-5 volume, by part: done or total.",
			[]string{"array", "part"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *raidArrayCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.members
	ch <- c.rebuild
}

// Collect implements prometheus.Collector.
func (c *raidArrayCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, arrayID, label string, value float64) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, arrayID, label)
	}

	for _, status := range c.dn.RAIDArrayStatuses() {
		countByState := map[string]int{
			array.Active.String():     0,
			array.Failed.String():     0,
			array.Rebuilding.String(): 0,
		}
		for _, member := range status.Members {
			countByState[member.State]++
		}
		for state, count := range countByState {
			gauge(c.members, status.ID, state, float64(count))
		}

		if status.Rebuild.Dir != "" {
			gauge(c.rebuild, status.ID, "done", float64(status.Rebuild.Bytes))
			gauge(c.rebuild, status.ID, "total", float64(status.Rebuild.TotalBytes))
		}
	}
}

// authFailureCollector exports the number of rejected block tokens and SASL handshakes, by cause.
type authFailureCollector struct {
	dn   *datanode.DataNode
	desc *prometheus.Desc
}

func newAuthFailureCollector(dn *datanode.DataNode) *authFailureCollector {
	return &authFailureCollector{
		dn: dn,
		desc: prometheus.NewDesc("redoubt_datanode_access_refused_total",
			"Block tokens and SASL handshakes that were refused.", []string{"cause"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *authFailureCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *authFailureCollector) Collect(ch chan<- prometheus.Metric) {
	for cause, n := range c.dn.TokenChecker().Rejections() {
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, float64(n), cause)
	}
}
