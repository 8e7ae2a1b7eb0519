package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNNThroughputBenchmark runs Hadoop's NNThroughputBenchmark against Redoubt as a correctness
// test under concurrent load. A wrong response makes the benchmark hang.
func TestNNThroughputBenchmark(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	c := startRedoubt(t, "-D", "dfs.namenode.fs-limits.min-block-size=16")
	conf := writeNNThroughputConf(t)
	for _, op := range []string{"mkdirs -dirs 2000 -dirsPerDir 32", "create -files 2000 -filesPerDir 32 -close", "open -files 2000 -filesPerDir 32",
		"fileStatus -files 2000 -filesPerDir 32", "rename -files 2000 -filesPerDir 32", "delete -files 2000 -filesPerDir 32", "clean"} {
		t.Run(strings.Fields(op)[0], func(t *testing.T) {
			args := append([]string{"java", "org.apache.hadoop.hdfs.server.namenode.NNThroughputBenchmark", "-fs", c.uri, "-op"}, strings.Fields(op)...)
			if !strings.HasPrefix(op, "clean") {
				args = append(args, "-threads", "16")
			}
			bench := exec.Command("./hadoop", args...)
			bench.Env = append(os.Environ(), "HADOOP_CONF_DIR="+conf)
			out, err := bench.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.NotRegexp(t, `Exception`, string(out))
			lines := regexp.MustCompile(`(?m)^.*Ops per sec: *[0-9].*$`).FindAllString(string(out), -1)
			require.NotEmpty(t, lines, "no result in:\n%s", out)
			t.Log(lines)
		})
	}
}

// writeNNThroughputConf returns a new configuration directory that makes NNThroughputBenchmark log
// its results.
func writeNNThroughputConf(t *testing.T) string {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"core-site.xml": "<configuration/>", "hdfs-site.xml": "<configuration/>",
		"log4j.properties": "log4j.rootLogger=WARN,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n" +
			"log4j.appender.out.layout=org.apache.log4j.PatternLayout\nlog4j.appender.out.layout.ConversionPattern=%m%n\n" +
			"log4j.logger.org.apache.hadoop.hdfs.server.namenode.NNThroughputBenchmark=INFO\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir
}

// The benchmark simulates ten DataNodes that register, receive blocks and report them over HDFS's
// DatanodeProtocol. The cluster must have no real DataNodes, because the benchmark identifies a
// block's location by the DataNode's port.
func TestNNThroughputBlockReports(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	// Raise the dead node timeout, because the simulated DataNodes send no heartbeats while the
	// files are being created.
	c := startRedoubt(t, "--datanodes", "0", "-D", "dfs.namenode.fs-limits.min-block-size=16", "-D", "dfs.namenode.heartbeat.recheck-interval=300000")
	for _, op := range []string{"blockReport -datanodes 10 -reports 500 -blocksPerReport 1000 -blocksPerFile 50 -blockSize 16", "all -blockSize 16"} {
		t.Run(strings.Fields(op)[0], func(t *testing.T) {
			args := append([]string{"java", "org.apache.hadoop.hdfs.server.namenode.NNThroughputBenchmark", "-fs", c.uri, "-op"}, strings.Fields(op)...)
			out, err := exec.Command("./hadoop", args...).CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.NotRegexp(t, `Exception`, string(out))
		})
	}
}
