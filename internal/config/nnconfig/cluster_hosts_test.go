package nnconfig_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode"
	_ "redoubt/internal/test/hermetic"
)

// The "namenode format" command, when looking for running servers, queries each one exactly once.
func TestFormatProbesEachServerOnce(t *testing.T) {
	for _, tc := range []struct{ settings, workers, admitted, names, data string }{
		{names: "127.0.0.1:9870", data: "127.0.0.1:9864"},
		{settings: "fs.defaultFS=hdfs://master:9000", workers: "b\na # the first\n", admitted: "a\nc:9866\n", names: "master:9870", data: "a:9864 b:9864 c:9864"},
		{settings: "dfs.namenode.rpc-address=master:1 dfs.namenode.http-address=0.0.0.0:2 dfs.datanode.http.address=0.0.0.0:3 dfs.datanode.address=d:4 dfs.datanode.hostname=e",
			names: "master:2", data: "127.0.0.1:3 d:3 e:3"},
		{settings: "dfs.nameservices=x dfs.ha.namenodes.x=a,b dfs.namenode.rpc-address.x.a=n1:1 dfs.namenode.rpc-address.x.b=n2:1", workers: "a", names: "n1:9870 n2:9870", data: "a:9864"},
		{settings: "dfs.namenode.http-address=127.0.0.1:0 dfs.datanode.http.address=127.0.0.1:0", workers: "a"},
		{settings: "dfs.namenode.http-address=- dfs.datanode.http.address=-", workers: "a"},
	} {
		dir := t.TempDir()
		if tc.workers != "" {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "workers"), []byte(tc.workers), 0o600))
		}
		admitted := namenode.HostsConfig{Include: "hosts", ReadFile: func(string) ([]byte, error) { return []byte(tc.admitted), nil }}
		names, data := nnconfig.ServerHTTPAddresses(mustLoadConf(t, strings.Fields(tc.settings)...), dir, &admitted)
		require.Equal(t, tc.names, strings.Join(names, " "), tc.settings)
		require.Equal(t, tc.data, strings.Join(data, " "), tc.settings)
	}
}
