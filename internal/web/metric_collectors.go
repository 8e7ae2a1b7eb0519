package web

import (
	"sync"

	"redoubt/internal/version"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// NewLazyCollector returns a collector that calls the given function on the first scrape to create
// the real collectors. That saves about a tenth of a server's startup time. Metric names are then
// validated on each scrape instead of at registration.
func NewLazyCollector(create func() []prometheus.Collector) prometheus.Collector {
	return lazyCollector(sync.OnceValue(create))
}

// RuntimeCollector collects the release, the Go runtime and process metrics. All servers in a
// process share it.
var RuntimeCollector = NewLazyCollector(func() []prometheus.Collector {
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "redoubt_build_info",
		Help:        "Always 1; the label is the release of this program.",
		ConstLabels: prometheus.Labels{"version": version.String()},
	})
	build.Set(1)

	return []prometheus.Collector{
		build,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	}
})

type lazyCollector func() []prometheus.Collector

// Describe sends no descriptors, which registers the collector as unchecked.
func (lazyCollector) Describe(chan<- *prometheus.Desc) {}

// Collect collects from all underlying collectors, creating them on first use.
func (l lazyCollector) Collect(ch chan<- prometheus.Metric) {
	for _, c := range l() {
		c.Collect(ch)
	}
}
