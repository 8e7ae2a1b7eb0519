package interop

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// publishedSuites lists the tests of other projects that start a MiniDFSCluster. Each entry has
// every such class of one published test JAR, except Twill's, whose others need YARN.
var publishedSuites = []struct {
	name      string
	artifacts []string // the test JAR first, then what it needs besides Hadoop and JUnit
	classes   []string
	dataDir   string // a directory of the test JAR that the tests expect in target/test-classes
	passed    int
}{
	{
		name: "flink-1.18.1",
		artifacts: []string{
			"org.apache.flink:flink-hadoop-fs:1.18.1:test-jar", "org.apache.flink:flink-hadoop-fs:1.18.1",
			"org.apache.flink:flink-core:1.18.1:test-jar", "org.apache.flink:flink-core:1.18.1",
			"org.apache.flink:flink-test-utils-junit:1.18.1", "org.apache.flink:flink-shaded-guava:31.1-jre-17.0",
			"org.assertj:assertj-core:3.23.1", "net.bytebuddy:byte-buddy:1.12.10",
		},
		classes: []string{
			"org.apache.flink.runtime.fs.hdfs.HdfsBehaviorTest",
			"org.apache.flink.runtime.fs.hdfs.HadoopRecoverableWriterTest",
			"org.apache.flink.runtime.fs.hdfs.HadoopViewFileSystemTruncateTest",
		},
		passed: 32,
	},
	{
		name:      "commons-vfs-2.9.0", // the test JAR of 2.10.0 has no HDFS tests
		artifacts: []string{"org.apache.commons:commons-vfs2:2.9.0:test-jar", "org.apache.commons:commons-vfs2:2.9.0"},
		classes: []string{
			"org.apache.commons.vfs2.provider.hdfs.HdfsFileProviderTest",
			"org.apache.commons.vfs2.provider.hdfs.HdfsFileProviderTestCase",
		},
		dataDir: "test-data",
		passed:  106,
	},
	{
		name: "tez-0.10.5",
		artifacts: []string{
			"org.apache.tez:tez-api:0.10.5:test-jar", "org.apache.tez:tez-api:0.10.5",
			"org.apache.hadoop:hadoop-yarn-api:3.4.3", "org.apache.hadoop:hadoop-yarn-common:3.4.3",
			"com.google.protobuf:protobuf-java:3.24.4",
		},
		classes: []string{"org.apache.tez.common.TestTezCommonUtils"},
		passed:  18,
	},
	{
		name: "twill-0.14.0",
		artifacts: []string{
			"org.apache.twill:twill-yarn:0.14.0:test-jar", "org.apache.twill:twill-yarn:0.14.0",
			"org.apache.twill:twill-common:0.14.0", "org.apache.twill:twill-api:0.14.0",
		},
		classes: []string{"org.apache.twill.filesystem.FileContextLocationTest"},
		passed:  9,
	},
}

// fetchArtifacts downloads artifacts without their dependencies and returns their directory.
func fetchArtifacts(t *testing.T, name string, artifacts ...string) string {
	dir, err := exec.Command("./hadoop", append([]string{"fetch-only", name}, artifacts...)...).Output()
	if err != nil {
		t.Skipf("%s can't be had here: %v", name, err)
	}
	return strings.TrimSpace(string(dir))
}

// extractTestData copies a directory of the test JAR in jars to where Maven would put it.
func extractTestData(t *testing.T, jars, name, workDir string) {
	files, err := filepath.Glob(filepath.Join(jars, "*-tests.jar"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	jar, err := zip.OpenReader(files[0])
	require.NoError(t, err)
	defer jar.Close()
	data, err := fs.Sub(jar, name)
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(filepath.Join(workDir, "target", "test-classes", name), data))
}

// TestPublishedSuitesPass runs other projects' test JARs unchanged, with the MiniDFSCluster of
// contrib/java ahead of Hadoop's on the class path.
func TestPublishedSuitesPass(t *testing.T) {
	t.Parallel()
	const sources = "../contrib/java/src/main/java"
	classes, hadoop := compileForJUnit(t, "-sourcepath", sources, sources+"/org/apache/hadoop/hdfs/MiniDFSCluster.java")
	junit := fetchArtifacts(t, "junit-console-6.1.3", "org.junit.platform:junit-platform-console-standalone:6.1.3")

	for _, suite := range publishedSuites {
		t.Run(suite.name, func(t *testing.T) {
			jars := fetchArtifacts(t, "tests-of-"+suite.name, suite.artifacts...)
			args := []string{"execute", "--disable-banner", "--disable-ansi-colors"}
			for _, class := range suite.classes {
				args = append(args, "--select-class", class)
			}
			classPath := strings.Join([]string{classes, junit + "/*", jars + "/*", hadoop + "/*"}, ":")
			run := newJUnitCommand(t, classPath, "org.junit.platform.console.ConsoleLauncher", args)
			if suite.dataDir != "" {
				extractTestData(t, jars, suite.dataDir, run.Dir)
			}
			out, err := run.CombinedOutput()
			require.NoError(t, err, "%s", out)
			// The count reveals tests that were skipped because an assumption failed.
			require.Regexp(t, fmt.Sprintf(`\[ +%d tests successful`, suite.passed), string(out))
		})
	}
}
