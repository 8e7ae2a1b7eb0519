package interop

import (
	"context"
	"flag"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var regressionList = flag.Bool("suites.regression", false, "run the tests in testdata/hadoop-tests.txt")

// sandbox is the prefix of a command that has only loopback, because Hadoop's tests dial made-up
// addresses, and no capabilities, because they expect local permissions to apply. Clusters that a
// test leaves running end with the command.
var sandbox = []string{
	"unshare", "--map-root-user", "--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc",
	"sh", "-ec", `ip link set lo up; hostname localhost; setpriv --bounding-set=-all "$@"`, "sh",
}

// regressionClusterFlags holds the flags of fs minicluster that some test classes need.
var regressionClusterFlags = map[string]string{
	// The tests give a writer five seconds to leave two stopped DataNodes. Redoubt's NameNode lets it
	// wait for them until they are stale, which by default takes a minicluster just as long.
	"hdfs.TestReplaceDatanodeFailureReplication": "-D dfs.namenode.stale.datanode.interval=3000",
}

// TestHadoopRegressionListPasses runs the listed tests from Hadoop's jars. As in Hadoop's build,
// each class has its own JVM, because many leave static state behind.
func TestHadoopRegressionListPasses(t *testing.T) {
	if !*regressionList {
		t.Skip("starts over a hundred JVMs: -suites.regression runs it")
	}
	if out, err := newSandboxCommand(t.Context(), "true").CombinedOutput(); err != nil {
		t.Skipf("skipping Hadoop's tests: no namespaces are available: %v: %s", err, out)
	}
	t.Parallel()

	classPath, methods := buildRegressionClassPath(t), readRegressionList(t)
	for _, class := range slices.Sorted(maps.Keys(methods)) {
		t.Run(class, func(t *testing.T) { requireMethodsPass(t, classPath, class, methods[class]) })
	}
}

func newSandboxCommand(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, sandbox[0], slices.Concat(sandbox[1:], args)...)
}

// readRegressionList returns the listed methods of each class.
func readRegressionList(t *testing.T) map[string][]string {
	text, err := os.ReadFile("testdata/hadoop-tests.txt")
	require.NoError(t, err)

	methods := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if class, method, _ := strings.Cut(strings.TrimSpace(line), "#"); class != "" {
			methods[class] = append(methods[class], method)
		}
	}
	return methods
}

// buildRegressionClassPath returns a class path with the tests of HDFS and distcp, and with the
// MiniDFSCluster that users get, which lacks the stubs in suites/minidfs.
func buildRegressionClassPath(t *testing.T) string {
	classPath := compileTestClasses(t, "../contrib/java/src/main/java/org/apache/hadoop",
		"suites/minidfs/src/org/apache/hadoop/hdfs/SuiteRunner.java")
	mapReduce, err := exec.Command("./hadoop", "fetch-mapreduce").Output()
	require.NoError(t, err)
	distcp := fetchArtifacts(t, "distcp-tests-3.4.3",
		"org.apache.hadoop:hadoop-distcp:3.4.3:test-jar", "org.hamcrest:hamcrest-library:1.3")
	return classPath + ":" + strings.TrimSpace(string(mapReduce)) + "/*:" + distcp + "/*"
}

// requireMethodsPass runs some methods of a class. None may be missing, skipped or out of reach.
func requireMethodsPass(t *testing.T, classPath, class string, methods []string) {
	// The tests put this path into URIs and socket addresses, so it must be short and plain.
	dir, err := os.MkdirTemp("", "junit")
	require.NoError(t, err)
	defer os.RemoveAll(dir)

	options := []string{"-ea", "-XX:-UsePerfData", "-Dfile.encoding=UTF-8", "-Djava.net.preferIPv4Stack=true"}
	for _, name := range strings.Fields(`java.io.tmpdir user.home test.build.data test.build.dir
		test.cache.data hadoop.home.dir hadoop.log.dir hadoop.tmp.dir`) {
		options = append(options, "-D"+name+"="+dir)
	}
	for _, name := range strings.Fields(`java.io java.lang.reflect java.net java.nio java.util
		java.util.concurrent sun.net.www.protocol.http sun.nio.ch`) {
		options = append(options, "--add-opens=java.base/"+name+"=ALL-UNNAMED")
	}
	if flags, ok := regressionClusterFlags[class]; ok {
		options = append(options, "-Dredoubt.flags="+flags)
	}

	selection := "org.apache.hadoop." + class + "#" + strings.Join(methods, ",")
	java := newJUnitCommand(t, classPath, "org.apache.hadoop.hdfs.SuiteRunner", []string{selection}, options...)

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	run := newSandboxCommand(ctx, java.Args...)
	run.Dir = dir
	out, err := run.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, method := range methods {
		require.Regexp(t, `ok +`+method+`[(\[]`, string(out))
	}
}
