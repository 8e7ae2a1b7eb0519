package together

import (
	"expvar"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/colinmarc/hdfs/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"redoubt/client"
	"redoubt/minicluster"
)

// TestGoClientAndMiniclusterShareOneBinary checks that one program can import both colinmarc/hdfs
// and package minicluster, without conflicts between their protobuf message names.
func TestGoClientAndMiniclusterShareOneBinary(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{})
	client, err := hdfs.NewClient(hdfs.ClientOptions{Addresses: []string{cluster.RPCAddr()}, User: cluster.User()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	w, err := client.Create("/greeting")
	if err != nil {
		t.Fatal(err)
	}
	if _, err = fmt.Fprint(w, "hello"); err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if text, err := client.ReadFile("/greeting"); err != nil || string(text) != "hello" {
		t.Fatalf("%q, %v", text, err)
	}
}

// TestPublicClientAPI uses package client from outside the module, to check that every type it
// needs is exported.
func TestPublicClientAPI(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{DataNodes: 2, Settings: map[string]string{"dfs.blocksize": "1m"}})
	c, err := client.Open(client.Config{NameNodes: cluster.RPCAddrs(), User: cluster.User()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	w, err := c.Create(t.Context(), "/greeting", client.CreateOptions{})
	if err == nil {
		_, err = fmt.Fprint(w, "hello")
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	var policy *client.ECPolicy
	if policy, err = c.ECPolicy(t.Context(), "/greeting"); err != nil || policy != nil {
		t.Fatal(policy, err)
	}
	cluster.DataNode(0).Kill()
	if text, err := fs.ReadFile(cluster.FS(), "greeting"); err != nil || string(text) != "hello" {
		t.Fatalf("%q, %v", text, err)
	}
}

// Redoubt must not add names to process-wide registries, where they could collide with those of the
// importing program.
func TestGlobalRegistriesStayUntouched(t *testing.T) {
	check := func(what string, got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, not %q", what, got, want)
		}
	}
	var flags, vars, metrics []string
	flag.VisitAll(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			flags = append(flags, f.Name)
		}
	})
	pflag.VisitAll(func(f *pflag.Flag) { flags = append(flags, f.Name) })
	check("flags", flags)
	expvar.Do(func(v expvar.KeyValue) { vars = append(vars, v.Key) })
	check("expvar", vars, "cmdline", "memstats")
	all, err := prometheus.DefaultGatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if name := m.GetName(); !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
			metrics = append(metrics, name)
		}
	}
	check("metrics", metrics)
	for _, path := range []string{"/", "/healthz", "/metrics", "/jmx", "/console/static/0/app.js", "/webhdfs/v1/", "/debug/pprof/"} {
		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", path, nil)); pattern != "" {
			t.Errorf("http.DefaultServeMux has %s", pattern)
		}
	}
}

// captureProcessState returns the process-wide state that a running cluster could change.
func captureProcessState(t *testing.T) map[string]any {
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	percent := debug.SetGCPercent(100)
	debug.SetGCPercent(percent)
	return map[string]any{
		"directory":             dir,
		"environment":           fmt.Sprint(os.Environ()),
		"processors":            runtime.GOMAXPROCS(0),
		"collector":             percent,
		"memory limit":          debug.SetMemoryLimit(-1),
		"log":                   fmt.Sprint(log.Prefix(), log.Flags(), log.Writer()),
		"slog":                  slog.Default(),
		"http.DefaultClient":    fmt.Sprint(*http.DefaultClient),
		"http.DefaultTransport": http.DefaultTransport,
		"mode of new files":     fileModeUnderCurrentUmask(t),
	}
}

func fileModeUnderCurrentUmask(t *testing.T) os.FileMode {
	f, err := os.OpenFile(t.TempDir()+"/new", os.O_CREATE, 0o777)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return info.Mode()
}

// The process-wide state is the same before, during and after running a cluster.
func TestClusterLeavesProcessStateUnchanged(t *testing.T) {
	before := captureProcessState(t)
	compare := func(when string) {
		for what, now := range captureProcessState(t) {
			if now != before[what] {
				t.Errorf("%s %s: %v, before %v", what, when, now, before[what])
			}
		}
	}
	cluster, err := minicluster.New(t.Context(), minicluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	compare("with a cluster")
	if err := cluster.Close(); err != nil {
		t.Fatal(err)
	}
	compare("after the cluster")
}
