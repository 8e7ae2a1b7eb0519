package interop

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// contractTests lists HDFS's subclasses of Hadoop's file system contract suites.
var contractTests = []string{"Append", "BulkDelete", "Concat", "Create", "Delete", "GetFileStatus", "LeaseRecovery", "Mkdir",
	"MultipartUploader", "Open", "PathHandle", "Rename", "RootDirectory", "SafeMode", "Seek", "SetTimes", "Unbuffer", "VectoredRead"}

// TestFileSystemContract runs Hadoop's file system contract suites against Redoubt, through
// Hadoop's client.
func TestFileSystemContract(t *testing.T) {
	t.Parallel()
	c := startRedoubt(t, "-D", "dfs.namenode.fs-limits.min-block-size=0")
	c.runContractSuites(t, buildContractTestClassPath(t), contractTests...)
}

// jvmFlags tunes the JVM for short runs, which don't benefit from the optimizing compiler or a
// parallel collector. It also allows what Hadoop needs, so that the JVM prints no warnings.
var jvmFlags = []string{
	"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g",
	"--add-opens=java.base/java.lang=ALL-UNNAMED",
	"--enable-native-access=ALL-UNNAMED",
	"--sun-misc-unsafe-memory-access=allow",
}

// buildContractTestClassPath compiles the Java class that points Hadoop's file system contract
// suites at a running cluster, and returns the class path for running the suites.
func buildContractTestClassPath(t *testing.T) string {
	classes, jars := compileForJUnit(t, "suites/contract/src/org/apache/hadoop/fs/contract/hdfs/HDFSContract.java")
	require.NoError(t, os.CopyFS(classes, os.DirFS("suites/contract/resources")))
	return classes + ":" + jars + "/*"
}

// runContractSuites runs contract suites against the cluster in one JVM.
func (c cluster) runContractSuites(t *testing.T, classPath string, suites ...string) {
	args := append(slices.Clone(jvmFlags), "-Dcontract.fs="+c.uri, "-cp", classPath, "org.junit.runner.JUnitCore")
	for _, suite := range suites {
		args = append(args, "org.apache.hadoop.fs.contract.hdfs.TestHDFSContract"+suite)
	}
	out, err := exec.Command("java", args...).CombinedOutput()
	require.NoError(t, err, "%s", summarizeJUnitFailures(string(out)))
	t.Log(regexp.MustCompile(`OK \(\d+ tests?\)`).FindString(string(out)))
}

var junitFailurePattern = regexp.MustCompile(`^\d+\) `)

// summarizeJUnitFailures extracts the failures from a JUnit report, without their full stack
// traces.
func summarizeJUnitFailures(report string) string {
	var b strings.Builder
	keep := 0
	for line := range strings.Lines(report) {
		if junitFailurePattern.MatchString(line) {
			keep = 4
		}
		if keep > 0 || strings.HasPrefix(line, "Tests run") {
			b.WriteString(line)
			keep--
		}
	}
	return b.String()
}
