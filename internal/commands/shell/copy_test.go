package shell

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// runOnCluster runs a command line of the shell or distcp, and returns its exit code and output.
func runOnCluster(t *testing.T, c *minicluster.Cluster, input, line string) (int, string) {
	var out bytes.Buffer
	env := &cli.Env{Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out, User: c.User(), Dir: "/"}
	run := Run
	line, isDistCp := strings.CutPrefix(line, "distcp ")
	if isDistCp {
		run = DistCp
	}
	code := run(t.Context(), env, strings.Fields("-fs "+c.URI()+" "+line))
	return code, out.String()
}

func mustRunOnCluster(t *testing.T, c *minicluster.Cluster, input, line string) string {
	t.Helper()
	code, out := runOnCluster(t, c, input, line)
	require.Zero(t, code, "%s: %s", line, out)
	return out
}

func TestOverwritingCopyKeepsTargetAtEveryCrashPoint(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1})
	mustRunOnCluster(t, cluster, "old", "-put - /f")

	open := schemes["hdfs"]
	defer func() { schemes["hdfs"] = open }()
	for at := int64(1); ; at++ {
		schemes["hdfs"] = func(e *cli.Env, authority string) (fileSystem, error) {
			healthy, err := open(e, authority)
			require.NoError(t, err)
			return faultyFS{healthy.(*hdfsFS), &faultPlan{at: at, permanent: true}}, nil
		}
		code, _ := runOnCluster(t, cluster, "new", "-put -f - /f")
		schemes["hdfs"] = open

		content := mustRunOnCluster(t, cluster, "", "-cat /f")
		if code == 0 {
			require.Equal(t, "new", content)
			return
		}
		require.Equal(t, "old", content)
	}
}

func TestOverwritingCopyOverWebHDFSDeletesOnlyIfItMust(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	for _, ignoresOptions := range []bool{false, true} { // Hadoop's HttpFS ignores them
		var hasDeleted atomic.Bool
		proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: cluster.HTTPAddr()})
			if ignoresOptions {
				r.Out.URL.RawQuery = strings.Replace(r.Out.URL.RawQuery, "renameoptions", "ignored", 1)
			}
			if r.In.Method == http.MethodDelete {
				hasDeleted.Store(true)
			}
		}})
		t.Cleanup(proxy.Close)

		mustRunOnCluster(t, cluster, "old", "-put -f - /f")
		mustRunOnCluster(t, cluster, "new", "-put -f - webhdfs://"+proxy.Listener.Addr().String()+"/f")
		require.Equal(t, "new", mustRunOnCluster(t, cluster, "", "-cat /f"))
		require.Equal(t, ignoresOptions, hasDeleted.Load())
	}
}

func TestCopiesHoldFlushedBytesOfOpenFile(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	web, local := "webhdfs://"+cluster.HTTPAddr(), t.TempDir()+"/merged"
	w, err := cluster.Client().Create(t.Context(), "/app/log", client.CreateOptions{})
	require.NoError(t, err)
	defer w.Close()

	flushed := ""
	for _, record := range []string{"first", "second", "third"} {
		_, err := w.Write([]byte(record))
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		flushed += record

		for line, target := range map[string]string{
			"distcp -overwrite /app /a":            "/a/log",
			"distcp -update -skipcrccheck /app /b": "/b/log",
			"distcp -update -append /app /c":       "/c/log",
			"distcp -update " + web + "/app /d":    "/d/log",
			"-cp -f " + web + "/app/log /e":        "/e",
			"-getmerge /app " + local:              "file://" + local,
		} {
			mustRunOnCluster(t, cluster, "", line)
			require.Equal(t, flushed, mustRunOnCluster(t, cluster, "", "-cat "+target), line)
		}
	}
}

func TestCopiesRejectNameThatLeavesLocalTarget(t *testing.T) {
	if runtime.GOOS != "windows" {
		defer func() { staysInLocalDir = filepath.IsLocal }()
		staysInLocalDir = func(name string) bool { return filepath.IsLocal(strings.ReplaceAll(name, `\`, "/")) }
	}
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1})
	for _, name := range []string{`/src/..\file`, `/src/..\dir/f`, "/src/good"} {
		require.NoError(t, cluster.Client().WriteFile(t.Context(), name, nil, client.CreateOptions{}))
	}

	for _, line := range []string{"-get /src $T/new", "-get /src/* $T", "-cp /src $T", "distcp /src $T"} {
		dir := t.TempDir()
		writeLocalFileTree(t, dir, map[string]string{"target/": ""})
		target := "file://" + cli.FromOSPath(dir) + "/target"
		code, out := runOnCluster(t, cluster, "", strings.Replace(line, "$T", target, 1))
		require.NotZero(t, code, line)
		require.Equal(t, 2, strings.Count(out, "Not a valid local file name"), out)

		tree := dumpLocalTree(t, dir)
		require.Contains(t, tree, "good", line)
		require.NotRegexp(t, "file|dir", tree, line)
	}
}
