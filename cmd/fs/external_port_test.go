package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/minicluster"
)

// If the public address is wrong, the shell reaches the NameNode but no DataNode. Its error differs with
// the command and the number of DataNodes, and always ends with advice that solves the problem.
func TestUnreachableDataNodesErrorHasRemedy(t *testing.T) {
	local := filepath.Join(t.TempDir(), "local")
	require.NoError(t, os.WriteFile(local, []byte("hello"), 0o644))
	for _, dataNodes := range []int{1, 5} {
		c := minicluster.Start(t, minicluster.Config{Datanodes: dataNodes, External: true, Settings: []string{"redoubt.external.public.address=localhost:1"}})
		addr := c.ExternalAddrs()[0]
		for _, name := range []string{"/sum", "/append"} {
			code, _, errOut := runFSAsUser(t, c.User(), "-put", local, c.URI()+name)
			require.Zero(t, code, errOut)
		}
		runExternal := func(args ...string) (code int, out, errOut string) {
			return runFSAsUser(t, c.User(), append([]string{"-fs", "hdfs://" + addr}, args...)...)
		}
		// -cat is left out, because it waits half a minute for the DataNodes to restart.
		commands := [][]string{{"-put", local, "/new"}, {"-checksum", "/sum"}}
		var remedy string
		for _, args := range append(commands, []string{"-appendToFile", local, "/append"}) {
			code, _, errOut := runExternal(args...)
			require.Equal(t, 1, code, args)
			require.Contains(t, errOut, "set redoubt.external.address", args)
			_, remedy, _ = strings.Cut(errOut, " dfsadmin ")
		}

		code, _, errOut := runFSAsUser(t, c.User(), strings.Fields("dfsadmin "+strings.ReplaceAll(remedy, "HOST:PORT", addr))...)
		require.Zero(t, code, errOut)
		for _, args := range commands {
			code, _, errOut := runExternal(args...)
			require.Zero(t, code, errOut)
		}
	}
}
