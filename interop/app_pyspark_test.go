package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// newPySparkCommand returns a command that runs a PySpark script against a cluster.
func newPySparkCommand(t *testing.T, script string, c cluster, scriptArgs ...string) *exec.Cmd {
	py, err := pythonInterpreter()
	require.NoError(t, err)
	script, err = filepath.Abs(script)
	require.NoError(t, err)
	cmd := exec.Command(py, append([]string{script, c.uri}, scriptArgs...)...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "JAVA_TOOL_OPTIONS="+strings.Join(jvmFlags, " "))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a process group lets the test kill Spark's JVM along with Python
	return cmd
}

// TestStreamingSparkResumesFromCheckpoint kills Spark Structured Streaming during a query, which
// must resume from its checkpoint directory.
func TestStreamingSparkResumesFromCheckpoint(t *testing.T) {
	skipUnlessEngineTestsEnabled(t)
	t.Parallel()
	sparkHome(t)
	c := startRedoubt(t)
	output, err := newPySparkCommand(t, "testdata/streaming.py", c, "dies").Output()
	require.ErrorContains(t, err, "killed", "%s", output)
	output, err = newPySparkCommand(t, "testdata/streaming.py", c).Output()
	require.NoError(t, err, "%s", output)
	require.Regexp(t, `^goes on from batch [1-9]\d* and has each number once\n$`, string(output))
}

// TestHiveDropTableKeepsExternalTableFiles creates a managed and an external table in Hive's
// metastore. Dropping both must delete only the managed table's files.
func TestHiveDropTableKeepsExternalTableFiles(t *testing.T) {
	skipUnlessEngineTestsEnabled(t)
	t.Parallel()
	sparkHome(t)
	c := startRedoubt(t)
	output, err := newPySparkCommand(t, "testdata/hive.py", c).Output()
	require.NoError(t, err)
	require.Equal(t, "(7, 2)\n", string(output))
	require.Regexp(t, `/outside/part-\S+\n$`, c.runRedoubtTool(t, "root", "", "dfs", "-ls", "-C", "/outside").out)
	require.Empty(t, c.runRedoubtTool(t, "root", "", "dfs", "-ls", "/warehouse").out)
}
