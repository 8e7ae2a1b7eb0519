package interop

import (
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// hdfsSuites lists HDFS's own test classes that need only a cluster and a client. Most others use
// the internals of in-process Hadoop servers, or their fake user and group mappings.
var hdfsSuites = []string{"hdfs.TestHFlush", "hdfs.TestDFSMkdirs", "hdfs.TestListFilesInDFS", "hdfs.TestSeekBug", "hdfs.TestFileAppend2",
	"hdfs.TestHDFSFileSystemContract", "hdfs.TestRestartDFS", "hdfs.TestLocalDFS", "hdfs.TestWriteRead",
	"hdfs.TestMultiThreadedHflush", "hdfs.TestFileConcurrentReader", "hdfs.TestClose", "hdfs.TestAppendDifferentChecksum"}

// TestHDFSJUnitSuitesPass runs HDFS's own JUnit tests against Redoubt, by replacing Hadoop's
// MiniDFSCluster with the one in contrib/java. HDFS's suites share one JVM to save startup time.
// Redoubt's own suite gets a separate JVM, to avoid cached connections to earlier clusters.
func TestHDFSJUnitSuitesPass(t *testing.T) {
	t.Parallel()
	classPath := miniDFSClassPath(t)
	runJUnit(t, classPath, strings.Join(hdfsSuites, " "))
	runJUnit(t, classPath, "hdfs.TwoClusters hdfs.Restarts hdfs.TimeLimits")
}

// The lists in the files suite_*_test.go also exclude methods because Redoubt behaves differently:
//
//   - TestRetryCacheWithHA, TestErasureCodingExerciseAPIs and TestDFSInotifyEventInputStream:
//     Redoubt has no centralized cache or symbolic links.
//   - TestHAStateTransitions needs federation, a shared journal or a cluster with no active NameNode.
//   - TestConsistentReadsObserver: Redoubt's observers cannot be made to lag.
//   - TestObserverNode: an observer rejects writes with StandbyException.
//   - TestQuotasWithHA: a standby does not serve stale reads.
//   - TestDFSStripedOutputStreamWithFailure: just after a restart, too few DataNodes cause a
//     RetriableException.
//   - TestSaslDataTransfer and TestSecureNameNode: startup errors are worded differently, and SASL
//     does not require HTTPS.
//   - TestEncryptedTransfer: servers cannot load a Java trusted channel resolver.
//
// testLazyTokenFetchForWebhdfs is excluded because it also fails against Hadoop.

var allSnapshots = flag.Bool("snapshots.all", false, "run all of HDFS's own tests of snapshots: two minutes")

// fewSnapshotSuites and moreSnapshotSuites are HDFS's own snapshot tests. Methods after "!" are
// excluded; docs/reference/differences.md lists the differences.
const (
	fewSnapshotSuites = `TestDisallowModifyROSnapshot TestFileContextSnapshot TestSnapshotFileLength TestSnapshotListing
		TestSnapshotNameWithInvalidCharacters TestGetContentSummaryWithSnapshot TestXAttrWithSnapshot TestAclWithSnapshot!testDeDuplication`
	moreSnapshotSuites = `TestFileWithSnapshotFeature TestINodeFileUnderConstructionWithSnapshot!testGetBlockLocations TestOpenFilesWithSnapshot
		TestRandomOpsWithSnapshots TestRenameWithSnapshots!testRenameUndo_5,testRenameUndo_6 TestSnapRootDescendantDiff
		TestSnapshot!testRenameSnapshotMtime TestSnapshotBlocksMap TestSnapshotDeletion TestSnapshotDiffReport!testDontCaptureAccessTimeOnlyChangeReport
		TestSnapshotManager TestSnapshotRename!testRenameInSameDirWithSnapshotableRoot,testQuotaAndRenameWithSnapshot`
)

// TestHDFSSnapshotSuitesPass runs those of HDFS's snapshot tests that need only a client, in one
// JVM.
func TestHDFSSnapshotSuitesPass(t *testing.T) {
	t.Parallel()
	suites, in := []string{"org.apache.hadoop.hdfs.TestSnapshotCommands"}, fewSnapshotSuites
	if *allSnapshots {
		suites = append(suites, "org.apache.hadoop.hdfs.TestAppendSnapshotTruncate", "org.apache.hadoop.hdfs.server.namenode.TestFSImageWithSnapshot")
		in += " " + moreSnapshotSuites
	}
	for _, name := range strings.Fields(in) {
		suites = append(suites, "org.apache.hadoop.hdfs.server.namenode.snapshot."+name)
	}
	run := newJUnitCommand(t, miniDFSClassPath(t), "org.apache.hadoop.hdfs.SuiteRunner", suites)
	out, err := run.CombinedOutput()
	require.NoError(t, err, "%s", out)
	verdicts := regexp.MustCompile(`(?m)^(ok|beyond) .*$|^.* out of reach.*$`).FindAllString(string(out), -1)
	t.Log(strings.Join(verdicts, "\n"))
}

// TestRAID5PassesHDFSSuites runs some of HDFS's suites with the RAID5 policy on all files and
// immediate parity encoding.
func TestRAID5PassesHDFSSuites(t *testing.T) {
	if !*raid5All {
		t.Skip("takes two minutes: -raid5 runs it")
	}
	t.Parallel()
	flags := "-Dredoubt.flags=--policy RAID5-2 --datanodes 4 -D " + strings.Join(fastEncodingSettings, " -D ")
	out := runJUnit(t, miniDFSClassPath(t), strings.Join(hdfsSuites, " "), flags)
	encodings := 0
	for _, m := range regexp.MustCompile(`parity_encodings_total (\d+)`).FindAllStringSubmatch(out, -1) {
		n, err := strconv.Atoi(m[1])
		require.NoError(t, err)
		encodings += n
	}
	require.Positive(t, encodings, "parities made")
	t.Logf("%d parities made meanwhile", encodings)
}

// miniDFSClassPath returns the class path of HDFS's tests with Redoubt's MiniDFSCluster.
func miniDFSClassPath(t *testing.T) string { return compileTestClasses(t, "suites/minidfs") }

// testHDFSSite is the hdfs-site.xml that Hadoop's tests run with.
const testHDFSSite = `<configuration><property><name>dfs.namenode.fs-limits.min-block-size</name><value>0</value></property></configuration>`

// compileTestClasses compiles the Java sources in dir, and any other files. It returns a class path
// on which the compiled classes precede Hadoop's jars.
func compileTestClasses(t *testing.T, dir string, files ...string) string {
	args := []string{"-sourcepath", "../contrib/java/src/main/java"}
	require.NoError(t, filepath.WalkDir(dir, func(file string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(file, ".java") {
			args = append(args, file)
		}
		return err
	}))
	classes, jars := compileForJUnit(t, append(args, files...)...)
	require.NoError(t, os.WriteFile(filepath.Join(classes, "hdfs-site.xml"), []byte(testHDFSSite), 0o644))
	return classes + ":" + jars + "/*"
}

// compileForJUnit runs javac against Hadoop's jars, and returns the directories of the classes and
// of the jars. The classes also extend JUnit's time limits, so they must come first on a class path.
func compileForJUnit(t *testing.T, javacArgs ...string) (classes, jars string) {
	skipWithoutHadoop(t)
	jars, err := hadoopJars()
	require.NoError(t, err)

	classes = t.TempDir()
	args := []string{"-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-d", classes, "-cp", jars + "/*",
		"suites/junit/src/org/junit/internal/runners/statements/FailOnTimeout.java"}
	out, err := exec.Command("javac", append(args, javacArgs...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)

	require.NoError(t, os.WriteFile(filepath.Join(classes, "log4j.properties"), []byte("log4j.rootLogger=OFF\n"), 0o644))
	return classes, jars
}

// newJUnitCommand returns a java command for JUnit tests that start Redoubt miniclusters.
func newJUnitCommand(t *testing.T, classPath, mainClass string, arguments []string, jvmOptions ...string) *exec.Cmd {
	args := slices.Concat(jvmFlags, []string{"-Dredoubt.fs=" + programPath(t, "fs")}, jvmOptions, []string{"-cp", classPath, mainClass}, arguments)
	run := exec.Command("java", args...)
	run.Dir = t.TempDir() // the tests leave files in their working directory
	return run
}

// runJUnit runs the space-separated suites in one JVM and returns their output.
func runJUnit(t *testing.T, classPath, suites string, jvmOptions ...string) string {
	var classes []string
	for _, suite := range strings.Fields(suites) {
		classes = append(classes, "org.apache.hadoop."+suite)
	}
	run := newJUnitCommand(t, classPath, "org.junit.runner.JUnitCore", classes, jvmOptions...)
	out, err := run.CombinedOutput()
	require.NoError(t, err, "%s", summarizeJUnitFailures(string(out)))
	t.Log(regexp.MustCompile(`OK \(\d+ tests?\)`).FindString(string(out)))
	return string(out)
}
