package minicluster_test

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/keyserver"
	"redoubt/internal/minicluster"
	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/node"
	"redoubt/internal/test/golden"
	"redoubt/internal/web"
	"redoubt/internal/wire/hadooprpc"
)

// The generated part of the metrics page lies between these two lines.
const (
	beginGenerated = "<!-- Generated: go test ./internal/minicluster -run MetricsDoc -update -->\n"
	endGenerated   = "<!-- End of the generated tables -->\n"
)

// TestMetricsDocIsUpToDate generates the tables of docs/reference/metrics.md from running servers.
func TestMetricsDocIsUpToDate(t *testing.T) {
	t.Parallel()
	const file = "../../docs/reference/metrics.md"
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	head, rest, _ := strings.Cut(string(page), beginGenerated)
	_, tail, ok := strings.Cut(rest, endGenerated)
	require.True(t, ok, "%s lacks the comments around its generated tables", file)

	want := head + beginGenerated + renderMetricTables(t) + "\n" + endGenerated + tail
	got := golden.ReadOrUpdateFile(t, file, []byte(want))
	require.Equal(t, want, string(got), "run the test with -update")
}

// renderMetricTables returns the Markdown sections that list the metrics of all servers.
func renderMetricTables(t *testing.T) string {
	nn, dn, kms := prometheus.NewRegistry(), prometheus.NewRegistry(), prometheus.NewRegistry()
	startClusterWithAllMetrics(t, nn, dn)
	// A DataNode registers the authentication metrics only under Kerberos.
	require.NoError(t, node.RegisterAuthMetrics(dn, &hadooprpc.Server{Auth: &hadooprpc.Auth{}}))
	err := keyserver.Register(new(web.Mux), keyserver.Config{Registry: kms})
	require.NoError(t, err)

	nameNode, dataNode := metricRows(t, nn), metricRows(t, dn)
	common := map[string]string{}
	for name, row := range nameNode {
		if dataNode[name] == row {
			common[name] = row
			delete(nameNode, name)
			delete(dataNode, name)
		}
	}

	const header = "| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n"
	var b strings.Builder
	section := func(title string, rows map[string]string) {
		fmt.Fprintf(&b, "\n## %s\n\n%s", title, header)
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			b.WriteString(rows[name])
		}
	}
	section("NameNode metrics", nameNode)
	section("DataNode metrics", dataNode)
	section("Metrics of both servers", common)
	section("KMS metrics", metricRows(t, kms))
	return b.String()
}

// startClusterWithAllMetrics starts a cluster with every feature that registers its own metrics:
// HA, HTTPS and authentication. Only the first NameNode uses nameNodeReg.
func startClusterWithAllMetrics(t *testing.T, nameNodeReg, dataNodeReg *prometheus.Registry) {
	cfg := minicluster.Config{NameNodes: 3, Datanodes: 1, Log: slog.New(slog.DiscardHandler)}
	require.NoError(t, cfg.ApplyHadoopConf(nil, []string{
		"dfs.http.policy=HTTP_AND_HTTPS",
		"dfs.block.access.token.enable=true",
		"dfs.namenode.delegation.token.always-use=true",
	}))
	cfg.Server = func(s *nameserver.Config) {
		if s.NameNode.Group.Name == "nn1" {
			s.Registry = nameNodeReg
		}
	}
	cfg.DataNode = func(i int, s *dataserver.Config) {
		s.Registry = dataNodeReg
	}
	startCluster(t, cfg)
}

// descPattern parses prometheus.Desc.String, the only access to a descriptor's fields.
var descPattern = regexp.MustCompile(
	`fqName: "(\w+)", help: (".*?[^\\]"), .*variableLabels: \{(.*)\}\}`)

// metricRows returns a table row for each of Redoubt's metrics in reg, by name. It uses both the
// registry's descriptors and its samples, because lazy collectors have no descriptors and labeled
// metrics may have no samples yet.
func metricRows(t *testing.T, reg *prometheus.Registry) map[string]string {
	rows := map[string]string{}
	add := func(name, kind, help string, labels []string) {
		if strings.HasPrefix(name, "redoubt_") {
			list := strings.Join(slices.Sorted(slices.Values(labels)), ", ")
			rows[name] = fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, kind, list, help)
		}
	}
	descs := make(chan *prometheus.Desc)
	go func() {
		reg.Describe(descs)
		close(descs)
	}()
	for d := range descs {
		m := descPattern.FindStringSubmatch(d.String())
		require.NotNil(t, m, d.String())
		help, err := strconv.Unquote(m[2])
		require.NoError(t, err)
		add(m[1], metricTypeFromName(m[1]), help, strings.Split(m[3], ","))
	}
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		var labels []string
		for _, l := range f.Metric[0].Label {
			labels = append(labels, l.GetName())
		}
		add(f.GetName(), strings.ToLower(f.GetType().String()), f.GetHelp(), labels)
	}
	return rows
}

// metricTypeFromName infers a metric's type from its name. It is needed for metrics without
// samples, because a Prometheus descriptor does not include the type.
func metricTypeFromName(name string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case strings.HasSuffix(name, "_seconds") && !strings.HasSuffix(name, "_age_seconds"):
		return "histogram"
	}
	return "gauge"
}
