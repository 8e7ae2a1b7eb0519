package interop

import (
	"flag"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// webContracts lists the Hadoop file system contract suites that apply to WebHDFS, and
// knownHadoopFailures lists the tests that also fail against Hadoop's own servers.
var (
	webContracts        = []string{"Append", "Concat", "Create", "Delete", "GetFileStatus", "Mkdir", "Open", "Rename", "SetTimes"}
	knownHadoopFailures = []string{"testOpenReadDir", "testOpenReadDirWithChild"}
)

// TestWebHDFSContract runs the contract suites with Hadoop's webhdfs:// client against a NameNode
// and DataNodes.
func TestWebHDFSContract(t *testing.T) {
	t.Parallel()
	classes := buildContractTestClassPath(t)
	c := startRedoubt(t, "--datanodes", "2", "-D", "dfs.namenode.fs-limits.min-block-size=0")
	args := append(slices.Clone(jvmFlags), "-Dcontract.fs=webhdfs://"+c.http, "-Dcontract.cluster="+c.uri, "-cp", classes, "org.junit.runner.JUnitCore")
	for _, suite := range webContracts {
		args = append(args, "org.apache.hadoop.fs.contract.hdfs.TestHDFSContract"+suite)
	}
	out, _ := exec.Command("java", args...).CombinedOutput() // ignore the exit status, which knownHadoopFailures make nonzero
	require.Regexp(t, `Tests run: \d\d+,`, string(out))
	var failed []string
	for _, m := range regexp.MustCompile(`(?m)^\d+\) (\S+)\(`).FindAllStringSubmatch(string(out), -1) {
		failed = append(failed, m[1])
	}
	slices.Sort(failed)
	require.Equal(t, knownHadoopFailures, failed, "%s", summarizeJUnitFailures(string(out)))
}

var checkRecorded = flag.Bool("recorded", false, "hold the answers that internal/web/webhdfs has recorded against a real Hadoop: for another version of it")

// TestRecordedWebHDFSResponses checks the responses recorded in
// internal/web/webhdfs/testdata/hadoop.txt against a real Hadoop.
func TestRecordedWebHDFSResponses(t *testing.T) {
	if !*checkRecorded {
		t.Skip("Hadoop takes long to start, and its answers stay the same: -recorded asks it")
	}
	t.Setenv("HADOOP_USER_NAME", "root")
	c := startHadoop(t, 1, "-Ddfs.replication=1", "-Ddfs.permissions.superusergroup=supergroup")
	cmd := exec.Command("go", "test", "-count=1", "./internal/web/webhdfs", "-run", "TestResponsesMatchHadoop", "-hadoop", c.http)
	cmd.Dir = ".."
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// TestWebHDFSFromPython runs popular Python WebHDFS clients against a cluster, both directly and
// through an HttpFS gateway.
func TestWebHDFSFromPython(t *testing.T) {
	py := pipInstall(t, "hdfs==2.7.3", "fsspec", "requests")
	c := startRedoubt(t, "--datanodes", "2")
	gateway := exec.Command(programPath(t, "fs"), "-fs", c.uri, "httpfs", "--listen", "127.0.0.1:0")
	line := waitForOutputLine(t, startProcess(t, gateway), regexp.MustCompile(`^ready: http://\S+`), 30*time.Second)
	at, _, _ := strings.Cut(strings.TrimPrefix(line, "ready: http://"), "/")
	for _, addr := range []string{c.http, at} {
		out, err := exec.Command(py, "testdata/webhdfs.py", addr).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}
