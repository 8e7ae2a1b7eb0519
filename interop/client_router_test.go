package interop

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRouterFederatesTwoClusters puts Hadoop's federation router in front of two Redoubt clusters.
// Its mount points differ from the paths that they map to.
func TestRouterFederatesTwoClusters(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	jars, err := exec.Command("./hadoop", "fetch-router").Output()
	require.NoError(t, err)
	port := findFreePorts(t, 3)
	hostname, err := os.Hostname() // the router uses the host name in redirects
	require.NoError(t, err)
	const admin = "router"
	settings := []string{"--datanodes", "1", "-D", "dfs.replication=1",
		"-D", fmt.Sprintf("redoubt.webhdfs.routers=%s:%d", hostname, port),
		"-D", "hadoop.user.group.static.mapping.overrides=alice=supergroup;" + admin + "=supergroup",
		"-D", "dfs.namenode.ip-proxy-users=" + admin}
	a := startRedoubt(t, settings...)
	b := startRedoubt(t, settings...)

	cmd := exec.Command("./hadoop", "java", "java/Federation.java", t.TempDir(), fmt.Sprint(port),
		strings.TrimPrefix(a.uri, "hdfs://"), a.http, strings.TrimPrefix(b.uri, "hdfs://"), b.http)
	classPath := t.TempDir()
	for _, dir := range []string{"webapps/router", "webapps/static"} {
		require.NoError(t, os.MkdirAll(filepath.Join(classPath, dir), 0o755))
	}
	// Pass the router's jars in HADOOP_CONF_DIR, which ./hadoop puts at the front of the class
	// path.
	cmd.Env = append(os.Environ(), "HADOOP_USER_NAME="+admin,
		"HADOOP_CONF_DIR="+classPath+":"+strings.TrimSpace(string(jars))+"/*")
	waitForOutputLine(t, startProcess(t, cmd), regexp.MustCompile(`^ready$`), 3*time.Minute)

	request := func(method, server, path, op, body string, status int) string {
		t.Helper()
		url := fmt.Sprintf("http://%s/webhdfs/v1%s?user.name=alice&op=%s", server, path, op)
		req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, status, resp.StatusCode, "%s: %s", resp.Request.URL, text)
		return string(text)
	}
	routerHTTP := fmt.Sprintf("127.0.0.1:%d", port+1)
	router := cluster{uri: fmt.Sprintf("hdfs://127.0.0.1:%d", port)}
	for mount, target := range map[string]cluster{"/a": a, "/b": b} {
		file := mount + "/dir/f"
		request("PUT", routerHTTP, file, "CREATE", mount, http.StatusCreated)
		request("POST", routerHTTP, file, "APPEND", " more", http.StatusOK)
		require.Equal(t, mount+" more", request("GET", routerHTTP, file, "OPEN", "", http.StatusOK))
		require.JSONEq(t, request("GET", target.http, "/data/dir/f", "GETFILECHECKSUM", "", http.StatusOK),
			request("GET", routerHTTP, file, "GETFILECHECKSUM", "", http.StatusOK))
		request("GET", target.http, mount, "GETFILESTATUS", "", http.StatusNotFound)

		require.Equal(t, commandResult{}, router.runRedoubtTool(t, admin, "by RPC", "dfs", "-put", "-", mount+"/g"))
		require.Equal(t, "by RPC", request("GET", target.http, "/data/g", "OPEN", "", http.StatusOK))
	}
}
