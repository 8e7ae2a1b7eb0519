package interop

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDistCpAppliesSnapshotDiff updates a copy with Hadoop's distcp -diff, which copies the
// differences between two snapshots and replays renames and deletes.
func TestDistCpAppliesSnapshotDiff(t *testing.T) {
	skipWithoutHadoop(t)
	t.Setenv("HADOOP_USER_NAME", "root")
	c := startRedoubt(t, "--datanodes", "1")
	run := func(tool string, args ...string) string {
		r := c.runHadoopTool(t, "root", tool, args...)
		require.Zero(t, r.code, "%s %s\n%s%s", tool, args, r.out, r.err)
		return r.out
	}
	fs := func(lines ...string) {
		for _, line := range lines {
			run("fs", strings.Fields("-Ddfs.replication=1 "+line)...)
		}
	}
	distcp := func(args ...string) {
		run("distcp", append([]string{"-Dhadoop.tmp.dir=" + t.TempDir(), "-Dmapreduce.client.completion.pollinterval=20", "-update"}, args...)...)
	}
	fs("-mkdir -p /src/x /src/y /dst", "-put doc.go /src/x/renamed", "-put doc.go /src/x/deleted", "-put doc.go /src/x/longer", "-put doc.go /src/x/moved")
	run("dfsadmin", "-allowSnapshot", "/src")
	run("dfsadmin", "-allowSnapshot", "/dst")
	fs("-createSnapshot /src one")
	distcp("/src/.snapshot/one", "/dst")
	fs("-createSnapshot /dst one",
		"-mv /src/x/renamed /src/y/name", "-rm -skipTrash /src/x/deleted", "-appendToFile doc.go /src/x/longer", "-mkdir /src/new",
		"-put doc.go /src/new/file", "-mv /src/y /src/z", "-mv /src/x/moved /src/new/moved", "-createSnapshot /src two")
	distcp("-diff", "one", "two", "/src", "/dst")
	tree := func(dir string) string {
		return strings.ReplaceAll(run("fs", "-ls", "-C", "-R", dir)+run("fs", "-checksum", dir+"/*/*"), dir, "")
	}
	require.Contains(t, tree("/src"), "/z/name\n")
	require.Equal(t, tree("/src"), tree("/dst"))

	// Redoubt's distcp applies the same snapshot diff, and reverts it with -rdiff.
	for _, args := range []string{"-update /src/.snapshot/one /ours", "-update -diff one two /src /ours", "-update -rdiff two one /src /ours"} {
		r := c.runRedoubtTool(t, "root", "", "distcp", strings.Fields(args)...)
		require.Zero(t, r.code, "%s: %s", args, r.err)
		if strings.Contains(args, "-diff") {
			require.Equal(t, tree("/src"), tree("/ours"))
		} else {
			require.Equal(t, tree("/src/.snapshot/one"), tree("/ours"))
		}
		if !strings.Contains(args, "-rdiff") {
			run("dfsadmin", "-allowSnapshot", "/ours")
			fs("-createSnapshot /ours " + map[bool]string{true: "two", false: "one"}[strings.Contains(args, "-diff")])
		}
	}
}
