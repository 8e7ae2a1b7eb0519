package deploy

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
)

// TestMonitoringQueriesMatchRealSeries checks the Prometheus alert rules and the Grafana dashboard.
// Every time series that they query must exist in a running cluster, because an alert on a missing
// name or label would never fire.
func TestMonitoringQueriesMatchRealSeries(t *testing.T) {
	dir := t.TempDir()
	name := startServer(
		t,
		`ready in .*: hdfs://(\S+) http://(\S+)`,
		"fs",
		"minicluster",
		"--dir",
		filepath.Join(dir, "nn"),
		"--rpc-port",
		"0",
		"--http-port",
		"0",
		"--datanodes",
		"0",
	)
	// Wait until the DataNode has logged both its registration and its HTTP address, which can come
	// in either order.
	data := startServer(
		t,
		`(?s)http=(\S+) .*msg=registered|msg=registered.* http=(\S+) `,
		"datanode",
		"run",
		"--name-node",
		name[1],
		"--data-dir",
		filepath.Join(dir, "dn"),
		"-D",
		"dfs.datanode.address=127.0.0.1:0",
		"-D",
		"dfs.datanode.ipc.address=127.0.0.1:0",
		"-D",
		"dfs.datanode.http.address=127.0.0.1:0",
	)
	promql := parser.NewParser(parser.Options{})
	var known []labels.Labels
	for _, text := range append(scrapeMetrics(t, name[2]), scrapeMetrics(t, data[1]+data[2])...) {
		series, err := promql.ParseMetric(text)
		if err != nil {
			t.Fatalf("/metrics: %s: %v", text, err)
		}
		known = append(known, series)
	}
	check := func(where, query string) {
		expr, err := promql.ParseExpr(query)
		if err != nil {
			t.Errorf("%s: %s: %v", where, query, err)
			return
		}
		parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
			if s, ok := n.(*parser.VectorSelector); ok && !hasMatchingMetricSeries(known, s.LabelMatchers) {
				t.Errorf("%s: no node exports %s", where, s)
			}
			return nil
		})
	}

	rules, errs := rulefmt.ParseFile(deployDir+"/monitoring/alerts.yaml", false, model.UTF8Validation, promql, slog.Default())
	for _, err := range errs {
		t.Error(err)
	}
	if rules == nil || len(rules.Groups) != 1 || len(rules.Groups[0].Rules) < 10 {
		t.Fatal("the rules are not there")
	}
	for _, r := range rules.Groups[0].Rules {
		check(r.Alert, r.Expr)
		if r.Labels["severity"] == "" || r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
			t.Errorf("%s does not say how bad it is, what it is, or what to do", r.Alert)
		}
	}
	for title, queries := range grafanaDashboardQueries(t) {
		for _, q := range queries {
			check(title, q)
		}
	}
}

// hasMatchingMetricSeries reports whether any known series matches a selector. It ignores the job
// and instance labels, which Prometheus adds.
func hasMatchingMetricSeries(known []labels.Labels, want []*labels.Matcher) bool {
next:
	for _, series := range known {
		for _, m := range want {
			if m.Name != "job" && m.Name != "instance" && !m.Matches(series.Get(m.Name)) {
				continue next
			}
		}
		return true
	}
	return false
}

// grafanaDashboardQueries returns the queries of each panel, with Grafana's variables replaced by
// sample values.
func grafanaDashboardQueries(t *testing.T) map[string][]string {
	text, err := os.ReadFile(deployDir + "/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var page struct {
		Panels []struct {
			Title   string
			GridPos struct{ X, Y, W, H int }
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &page); err != nil {
		t.Fatal(err)
	}
	queries := map[string][]string{}
	for _, p := range page.Panels {
		for _, target := range p.Targets {
			queries[p.Title] = append(queries[p.Title], strings.NewReplacer("$__rate_interval", "1m", "$job", "a", "$datanodes", "b").Replace(target.Expr))
		}
		if p.GridPos.X+p.GridPos.W > 24 || len(p.Targets) == 0 {
			t.Errorf("panel %s has no query, or no place", p.Title)
		}
	}
	if len(queries) < 10 {
		t.Fatalf("only %d panels", len(queries))
	}
	return queries
}
