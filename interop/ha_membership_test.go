package interop

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A standalone NameNode is converted to HA without reformatting, and later back to standalone.
// Hadoop's client must find its files after each step.
func TestStandaloneNameNodeConvertsToHAAndBack(t *testing.T) {
	t.Parallel()
	skipWithoutHadoop(t)
	n := &haCluster{cluster: cluster{uri: "hdfs://ns1", dir: t.TempDir()}, nameNodes: make([]*exec.Cmd, 3)}
	n.conf = filepath.Join(n.dir, "conf")
	n.writeConfig(t, 3, nil)
	alone := []string{"-D", "dfs.ha.namenode.id=nn1", "-D", "dfs.ha.namenodes.ns1=nn1"}
	ours := func(name string, args ...string) string {
		out, err := n.newCommand(t, name, args...).CombinedOutput()
		require.NoError(t, err, "%s %v: %s", name, args, out)
		return string(out)
	}
	stop := func(i int) {
		n.signalNameNode(t, i, syscall.SIGTERM)
		_, err := n.nameNodes[i].Process.Wait()
		require.NoError(t, err)
	}
	// This helper writes a file, and checks that the file written before enabling HA is readable.
	file := func(name string) {
		r := n.runHadoopWithHAConf(t, "fs", "-put", "/etc/hostname", name)
		require.Zero(t, r.code, r.err)
		r = n.runHadoopWithHAConf(t, "fs", "-cat", "/alone")
		require.Zero(t, r.code, r.err)
	}

	ours("namenode", append([]string{"format"}, alone...)...)
	n.nameNodes[0] = n.startServer(t, `msg=serving`, "namenode", alone...)
	n.startServer(t, `msg=registered`, "datanode", "-D", "dfs.datanode.data.dir="+filepath.Join(n.dir, "data"))
	file("/alone")
	stop(0)
	n.startNameNode(t, 0)
	for i, id := range []string{"nn2", "nn3"} {
		n.waitForLeader(t)
		ours("namenode", "bootstrapStandby", "-D", "dfs.ha.namenode.id="+id)
		n.startNameNode(t, i+1)
		ours("fs", "haadmin", "-addMember", id)
	}
	file("/three")
	t.Run("Dfsadmin", func(t *testing.T) { compareDFSAdminPerNameNode(t, n) })

	for i, id := range []string{"nn2", "nn3"} {
		ours("fs", "haadmin", "-removeMember", id)
		stop(i + 1)
	}
	stop(0)
	n.nameNodes[0] = n.startServer(t, `msg=serving`, "namenode", alone...)
	ours("fs", "dfsadmin", "-fs", "hdfs://"+n.rpcAddrs[0], "-safemode", "wait") // wait out safe mode, because a non-HA client does not retry
	file("/again")
	require.Equal(t, 3, strings.Count(n.runHadoopWithHAConf(t, "fs", "-ls", "/").out, "\n-"), "files")
}

// runHadoopWithHAConf runs a Hadoop command with the nameservice's configuration.
func (c *haCluster) runHadoopWithHAConf(t testing.TB, tool string, args ...string) commandResult {
	own := []string{"-conf", filepath.Join(c.conf, "hdfs-site.xml"), "-D", "fs.hdfs.impl.disable.cache=true", "-D", "ipc.client.connect.max.retries=0"}
	return getHadoopShell(t).run(t, currentUser(t), toolClass[tool], append(own, args...)...)
}

// compareDFSAdminPerNameNode compares Redoubt's and Hadoop's dfsadmin on the commands that address
// each NameNode separately.
func compareDFSAdminPerNameNode(t *testing.T, n *haCluster) {
	same := func(args ...string) {
		want := n.runHadoopWithHAConf(t, "dfsadmin", args...)
		got, err := n.newCommand(t, "fs", append([]string{"dfsadmin"}, args...)...).Output()
		require.Equal(t, want.code == 0, err == nil, "%v: %s%s", args, want.out, want.err)
		require.Equal(t, want.out, string(got), "%v", args)
		require.Equal(t, !slices.Contains(args, "-setBalancerBandwidth"), strings.Contains(want.out+want.err, n.rpcAddrs[1]), "%v: %s", args, want.out)
	}
	for _, line := range []string{"-refreshNodes", "-refreshServiceAcl", "-refreshUserToGroupsMappings", "-refreshSuperUserGroupsConfiguration", "-refreshCallQueue",
		"-safemode enter", "-safemode get", "-saveNamespace", "-safemode leave", "-restoreFailedStorage check", "-finalizeUpgrade", "-upgrade query", "-metasave meta.txt", "-setBalancerBandwidth 1000000"} {
		same(strings.Fields(line)...)
	}
}
