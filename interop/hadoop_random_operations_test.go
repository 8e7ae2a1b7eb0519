package interop

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	randomOperations = flag.Int("random.operations", 5000, "number of random operations to compare with Hadoop")
	randomEpisode    = flag.Int("random.episode", 1, "number of their first episode, which is its seed")
)

// TestRandomOperationsMatchHadoop sends the same random operations to Hadoop's NameNode and to
// Redoubt's. See java/compare/CompareNameNodes.java.
func TestRandomOperationsMatchHadoop(t *testing.T) {
	skipWithoutHadoop(t)
	jars, _ := hadoopJars()
	classes := t.TempDir()
	sources, err := filepath.Glob("java/compare/*.java")
	require.NoError(t, err)
	flags := []string{"-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-d", classes, "-cp", jars + "/*"}
	runToSuccess(t, exec.Command("javac", append(flags, sources...)...))

	cmd := exec.Command("./hadoop", "java", "CompareNameNodes",
		programPath(t, "namenode"), t.TempDir(), strconv.Itoa(*randomEpisode), strconv.Itoa(*randomOperations))
	// The script puts HADOOP_CONF_DIR on the class path.
	cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+classes, "JAVA_OPTS=-Xmx1g -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dfile.encoding=UTF-8")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} // the JVM then stops Redoubt's NameNode
	t.Log(runToSuccess(t, cmd))
}
