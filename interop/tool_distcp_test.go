package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Hadoop's distcp must produce the directory trees in
// internal/commands/shell/testdata/distcp.golden, the reference for Redoubt's distcp. To save time,
// only every eighth case is run.
func TestDistCpMatchesGoldenTrees(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	_, err := exec.Command("./hadoop", "fetch-mapreduce").Output()
	require.NoError(t, err)
	oracle, err := filepath.Abs("hadoop")
	require.NoError(t, err)
	test := exec.Command("go", "test", "-count=1", "-run", "^TestDistCpLayoutMatchesHadoop$", "./internal/commands/shell")
	test.Dir = ".."
	test.Env = append(os.Environ(), "DISTCP_ORACLE="+oracle+" serve", "DISTCP_STEP=8", "HADOOP_CONF_DIR=")
	out, err := test.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// checkDistCpRoundTrip copies existing test files from Hadoop to Redoubt and back, with both distcp
// implementations. Each copy must keep the data, block layout and attributes.
func checkDistCpRoundTrip(t *testing.T, hadoop, redoubt cluster) {
	run := func(r commandResult) string {
		require.Zero(t, r.code, "%s%s", r.out, r.err)
		return r.out
	}
	for _, args := range []string{"-chmod 640 /sums/511", "-chown alice:staff /sums/512", "-setrep 2 /sums/513", "-touch -t 20200229:120000 /sums"} {
		run(hadoop.runHadoopTool(t, "root", "fs", strings.Fields(args)...))
	}
	look := func(c cluster, dir string) string { return listFileAttributesAndChecksums(t, c, dir) }
	want := look(hadoop, "/sums")
	run(redoubt.runRedoubtTool(t, "root", "", "distcp", "-p", hadoop.uri+"/sums", "/there"))
	require.Equal(t, want, look(redoubt, "/there"))
	run(hadoop.runRedoubtTool(t, "root", "", "distcp", "-p", redoubt.uri+"/there", "/back"))
	require.Equal(t, want, look(hadoop, "/back"))
	local := []string{"-Dhadoop.tmp.dir=" + t.TempDir(), "-Dmapreduce.client.completion.pollinterval=20", "-p"}
	run(redoubt.runHadoopTool(t, "root", "distcp", append(local, hadoop.uri+"/sums", redoubt.uri+"/theirs")...))
	require.Equal(t, want, look(redoubt, "/theirs"))
	require.Contains(t, run(redoubt.runRedoubtTool(t, "root", "", "distcp", "-update", "-p", hadoop.uri+"/sums", "/theirs")), "0 files copied")
}

// listFileAttributesAndChecksums returns the attributes and checksums of a directory's files, as
// Hadoop's shell prints them.
func listFileAttributesAndChecksums(t *testing.T, c cluster, dir string) string {
	stat := c.runHadoopTool(t, "root", "fs", "-stat", "%n %F %b %o %r %a %u %g %y", dir+"/*")
	sums := c.runHadoopTool(t, "root", "fs", "-checksum", dir+"/*")
	require.Zero(t, stat.code+sums.code, "%s%s", stat.err, sums.err)
	return stat.out + strings.ReplaceAll(sums.out, dir, "")
}

// checkBackupRoundTrip backs up a directory on a Hadoop cluster and restores it to Redoubt. It then
// does the same from Redoubt to Hadoop, with the backup itself stored on Hadoop.
func checkBackupRoundTrip(t *testing.T, hadoop, redoubt cluster) {
	run := func(c cluster, args ...string) string {
		r := c.runRedoubtTool(t, "root", "", "backup", args...)
		require.Zero(t, r.code, "%s%s", r.out, r.err)
		return r.out
	}
	tool := func(c cluster, line string) string {
		r := c.runHadoopTool(t, "root", strings.Fields(line)[0], strings.Fields(line)[1:]...)
		require.Zero(t, r.code, "%s: %s%s", line, r.out, r.err)
		return r.out
	}
	dir, want := t.TempDir(), listFileAttributesAndChecksums(t, hadoop, "/sums")
	tool(hadoop, "dfsadmin -setQuota 5000 /sums")
	tool(hadoop, "storagepolicies -setStoragePolicy -path /sums -policy ONE_SSD")
	run(hadoop, "create", dir)
	run(redoubt, "restore", "--path", "/sums", "--to", "/restored", dir)
	require.Equal(t, want, listFileAttributesAndChecksums(t, redoubt, "/restored"))
	for _, line := range []string{"fs -count -q ", "storagepolicies -getStoragePolicy -path "} {
		require.Equal(t, tool(hadoop, line+"/sums"), strings.ReplaceAll(tool(redoubt, line+"/restored"), "/restored", "/sums"))
	}
	tool(hadoop, "fs -mv /sums/511 /sums/moved")
	require.Contains(t, run(hadoop, "create", "--delete-snapshot", dir), "; 0 files copied")

	run(redoubt, "create", "--path", "/restored", hadoop.uri+"/backups")
	require.Contains(t, run(redoubt, "verify", hadoop.uri+"/backups"), "; 0 corrupt")
	run(hadoop, "restore", "--to", "/again", hadoop.uri+"/backups")
	require.Equal(t, want, listFileAttributesAndChecksums(t, hadoop, "/again"))
}
