package server

import (
	"cmp"
	"math"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"

	"redoubt/internal/web"
)

func TestEveryChartLineMatchesMetric(t *testing.T) {
	registry := prometheus.NewRegistry()
	startTestServer(t, func(c *Config) { c.Registry = registry })

	metrics := web.GatherMetrics(registry)
	for _, chart := range charts {
		for _, line := range chart.Lines {
			for _, name := range []string{line.Metric, cmp.Or(line.Per, line.Metric)} {
				assert.False(t, math.IsNaN(metrics.SumSeries(name, line.Labels...)), "%s: %s", chart.Title, line.Label)
			}
		}
	}
}
