package server

import (
	"cmp"
	"math"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/namenode"
	"redoubt/internal/web"
	"redoubt/vfs"
)

func TestEveryChartLineMatchesMetric(t *testing.T) {
	registry := prometheus.NewRegistry()
	cfg := Config{RPC: "127.0.0.1:0", Registry: registry, NameNode: namenode.Config{FS: vfs.NewMem(), NameDirs: []string{"/name"}, Superuser: "root"}}
	_, err := namenode.Format(cfg.NameNode.FS, cfg.NameNode.NameDirs, "", false)
	require.NoError(t, err)
	s, err := Start(t.Context(), cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()

	// The series of an RPC appear with its first call.
	c, err := client.Open(client.Config{NameNodes: []string{s.RPCAddr().String()}, User: "root"})
	require.NoError(t, err)
	defer c.Close()
	_, err = c.ECPolicies(t.Context())
	require.NoError(t, err)

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		metrics := web.GatherMetrics(registry)
		for _, chart := range consoleCharts {
			for _, line := range chart.Lines {
				for _, name := range []string{line.Metric, cmp.Or(line.Per, line.Metric)} {
					assert.False(t, math.IsNaN(metrics.SumSeries(name, line.Labels...)), "%s: %s", chart.Title, line.Label)
				}
			}
		}
	}, time.Minute, 10*time.Millisecond)
}
