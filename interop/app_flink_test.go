package interop

import (
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFlinkResumesFromCheckpoint kills a job that writes numbers to files. It must resume from its
// last checkpoint and write each number exactly once.
func TestFlinkResumesFromCheckpoint(t *testing.T) {
	skipUnlessEngineTestsEnabled(t)
	t.Parallel()
	path := buildComputeEngineClassPath(
		t,
		"flink-2.3.0",
		"apps/flink/Numbers.java",
		"org.apache.flink:flink-clients:2.3.0",
		"org.apache.flink:flink-streaming-java:2.3.0",
		"org.apache.flink:flink-connector-files:2.3.0",
		"org.apache.flink:flink-connector-datagen:2.3.0",
		"org.apache.flink:flink-hadoop-fs:2.3.0",
		"org.apache.hadoop:hadoop-client-api:3.4.3",
		"org.apache.hadoop:hadoop-client-runtime:3.4.3",
		"org.slf4j:slf4j-reload4j:1.7.36",
	)
	c := startRedoubt(t)
	run := func(more ...string) (string, error) {
		flink := exec.Command(
			"java",
			append(append(slices.Clone(jvmFlags), "--add-opens=java.base/java.util=ALL-UNNAMED", "-cp", path, "Numbers", c.uri), more...)...)
		flink.Dir = t.TempDir()
		output, err := flink.Output()
		return string(output), err
	}
	output, err := run("dies")
	require.ErrorContains(t, err, "killed", output)
	output, err = run()
	require.NoError(t, err, output)
	require.Regexp(t, `^goes on from chk-\d+\n$`, output)

	got := strings.Fields(c.runRedoubtTool(t, "root", "", "dfs", "-cat", "/numbers/part-*").out)
	want := make([]string, 30000)
	for n := range want {
		want[n] = strconv.Itoa(n)
	}
	slices.Sort(want)
	slices.Sort(got)
	require.Equal(t, want, got)
}
