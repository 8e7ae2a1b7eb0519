package interop

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// firstWriteCost is the time and memory needed to set up a new cluster and write its first file.
type firstWriteCost struct {
	took, cpu time.Duration
	memoryMB  int
}

// TestSideBySideFootprintWithHadoop prints the performance page's table, measuring Redoubt and
// Hadoop alternately. It asserts nothing.
func TestSideBySideFootprintWithHadoop(t *testing.T) {
	if *startupRounds == 0 {
		t.Skip("-starts N measures")
	}
	skipWithoutHadoop(t)
	image := t.TempDir()
	for _, command := range [][]string{
		{"mkdir", image + "/program"},
		{"../.ci/programs", runtime.GOOS + "/" + runtime.GOARCH, image + "/bin"},
		{"cp", image + "/bin/fs", image + "/program"},
		{"../deploy/hadoop/setup-home", image + "/home", image + "/bin/fs"},
	} {
		out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	var ours, hadoops []firstWriteCost
	for i := range *startupRounds { // give subtests unique names: Go's "#01" suffix would break URIs
		t.Run(fmt.Sprint("Redoubt", i), func(t *testing.T) { ours = append(ours, measureRedoubtTimeToFirstWrite(t, image+"/home")) })
		t.Run(fmt.Sprint("Hadoop", i), func(t *testing.T) { hadoops = append(hadoops, measureHadoopTimeToFirstWrite(t, image+"/bin/fs")) })
		require.False(t, t.Failed())
	}
	row := func(what, format string, of func(firstWriteCost) float64) {
		for _, all := range [][]firstWriteCost{ours, hadoops} {
			var v []float64
			for _, p := range all {
				v = append(v, of(p))
			}
			slices.Sort(v)
			what += fmt.Sprintf(" | "+format+" ("+format+" to "+format+")", v[len(v)/2], v[0], v[len(v)-1])
		}
		fmt.Println("| " + what + " |")
	}
	row("first put", "%.2f s", func(p firstWriteCost) float64 { return p.took.Seconds() })
	row("the servers' processor time in that", "%.2f s", func(p firstWriteCost) float64 { return p.cpu.Seconds() })
	row("memory", "%.0f MB", func(p firstWriteCost) float64 { return float64(p.memoryMB) })
	jars, java := hadoopInstallSize(t)
	fmt.Printf("| size | %d MB | %d MB: %d of jars, %d of Java |\n", dirSizeMB(t, image+"/program", "^$"), jars+java, jars, java)
}

// measureRedoubtTimeToFirstWrite sets up a cluster as a tutorial would, and writes one file.
func measureRedoubtTimeToFirstWrite(t *testing.T, installDir string) firstWriteCost {
	dir, port := t.TempDir(), findFreePorts(t, 5)
	site := fmt.Sprintf("<configuration><property><name>hadoop.tmp.dir</name><value>%s</value></property>", dir)
	for i, key := range []string{"namenode.rpc-address", "namenode.http-address", "datanode.address", "datanode.http.address", "datanode.ipc.address"} {
		site += fmt.Sprintf("<property><name>dfs.%s</name><value>127.0.0.1:%d</value></property>", key, port+i)
	}
	require.NoError(t, os.WriteFile(dir+"/hdfs-site.xml", []byte(site+"</configuration>"), 0o600))
	hdfs := func(args ...string) {
		cmd := exec.Command(installDir+"/bin/hdfs", args...)
		cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+dir, "HADOOP_PID_DIR="+dir, "HADOOP_LOG_DIR="+dir)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	defer hdfs("stop-dfs.sh")
	begun := time.Now()
	hdfs("namenode", "-format")
	hdfs("start-dfs.sh")
	return measureTimeToFirstWrite(t, installDir+"/../bin/fs", fmt.Sprintf("hdfs://127.0.0.1:%d", port), begun, dir+"/*.pid")
}

func measureHadoopTimeToFirstWrite(t *testing.T, clientBinary string) firstWriteCost {
	dir, begun := t.TempDir(), time.Now()
	return measureTimeToFirstWrite(t, clientBinary, startHadoopInDir(t, dir, 1).uri, begun, dir+"/pids")
}

// measureTimeToFirstWrite writes one file to a new cluster with Redoubt's client. It returns the
// time since the cluster's setup began, and the memory of the servers whose PID files match
// pattern.
func measureTimeToFirstWrite(t *testing.T, clientBinary, uri string, setupStart time.Time, pattern string) (cost firstWriteCost) {
	out, err := exec.Command(clientBinary, "-fs", uri, "-D", "dfs.replication=1", "-put", "doc.go", "/first").CombinedOutput()
	cost.took = time.Since(setupStart)
	require.NoError(t, err, "%s", out)
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	var pids []int
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for field := range strings.FieldsSeq(string(text)) {
			pid, err := strconv.Atoi(field)
			require.NoError(t, err)
			pids, cost.cpu = append(pids, pid), cost.cpu+processCPUTime(t, pid)
		}
	}
	require.Len(t, pids, 2)
	cost.memoryMB = residentMemoryMB(t, pids)
	return cost
}

// hadoopInstallSize returns the size in MB of what Hadoop's servers need: the jars without tests,
// and Java's libraries and modules.
func hadoopInstallSize(t *testing.T) (jarsMB, javaMB int) {
	dir, err := hadoopJars()
	require.NoError(t, err)
	out, err := exec.Command("java", "-XshowSettings:properties", "-version").CombinedOutput()
	require.NoError(t, err)
	home := regexp.MustCompile(`java\.home = (.+)`).FindSubmatch(out)
	require.NotNil(t, home, "%s", out)
	return dirSizeMB(
			t,
			dir,
			`-tests\.jar$|^(junit|hamcrest|mockito|assertj|byte-buddy|objenesis)`,
		), dirSizeMB(
			t,
			string(home[1])+"/lib",
			`^(src\.zip|ct\.sym)$`,
		)
}

// dirSizeMB returns the total size in MB of the files below dir, except those whose names match a
// regular expression.
func dirSizeMB(t *testing.T, dir, excludePattern string) int {
	var sum int64
	skip := regexp.MustCompile(excludePattern)
	require.NoError(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && !skip.MatchString(info.Name()) {
			sum += info.Size()
		}
		return err
	}))
	return int((sum + 5e5) / 1e6)
}
