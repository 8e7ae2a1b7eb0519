package interop

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var startupRounds = flag.Int(
	"starts",
	0,
	"measure so many starts of Redoubt and of Hadoop, in TestStartupTimeComparedWithHadoop and TestSideBySideFootprintWithHadoop; 0: none",
)

// startupCost is the measured cost of starting a test cluster.
type startupCost struct {
	ready, secondStart time.Duration
	cpu                time.Duration // CPU time until the cluster is ready; unaffected by other load
	memoryMB           int
}

// TestStartupTimeComparedWithHadoop prints the startup time and memory of a minicluster and of
// Hadoop's MiniDFSCluster. It asserts nothing.
func TestStartupTimeComparedWithHadoop(t *testing.T) {
	if *startupRounds == 0 {
		t.Skip("-starts N measures")
	}
	skipWithoutHadoop(t)
	jars, err := hadoopJars()
	require.NoError(t, err)
	classes := t.TempDir()
	out, err := exec.Command("javac", "-nowarn", "-d", classes, "-cp", jars+"/*", "java/StartMiniDFS.java").CombinedOutput()
	require.NoError(t, err, "%s", out)
	var ours, hadoops []startupCost
	for range *startupRounds {
		first := measureClusterStartup(t, exec.Command(programPath(t, "fs"), "minicluster", "--temp", "--datanodes", "3"))
		first.secondStart = measureClusterStartup(t, exec.Command(programPath(t, "fs"), "minicluster", "--temp", "--datanodes", "3")).ready
		ours = append(ours, first)
		hadoops = append(
			hadoops,
			measureClusterStartup(
				t,
				exec.Command("java", "--add-opens", "java.base/java.lang=ALL-UNNAMED", "-cp", classes+":"+jars+"/*", "StartMiniDFS", t.TempDir()),
			),
		)
	}
	row := func(what, unit string, of func(startupCost) int) {
		line := "| " + what
		for _, all := range [][]startupCost{ours, hadoops} {
			var v []int
			for _, s := range all {
				v = append(v, of(s))
			}
			slices.Sort(v)
			line += fmt.Sprintf(" | %d %s (%d to %d)", v[len(v)/2], unit, v[0], v[len(v)-1])
		}
		fmt.Println(line + " |")
	}
	row("first cluster, from the start of its process", "ms", func(b startupCost) int { return int(b.ready.Milliseconds()) })
	row("the processor time in that", "ms", func(b startupCost) int { return int(b.cpu.Milliseconds()) })
	row("next cluster", "ms", func(b startupCost) int { return int(b.secondStart.Milliseconds()) })
	row("memory when ready", "MB", func(b startupCost) int { return b.memoryMB })
}

// measureClusterStartup runs a program until it reports that its cluster is ready, and then stops
// it. Some programs also start a second cluster, to measure a warm JVM.
func measureClusterStartup(t *testing.T, cmd *exec.Cmd) (cost startupCost) {
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	pipe, err := cmd.StdoutPipe()
	require.NoError(t, err)
	out := bufio.NewReader(pipe)
	ready := func() (ms int) {
		for {
			line, err := out.ReadString('\n')
			require.NoError(t, err)
			if _, err := fmt.Sscanf(line, "ready in %d", &ms); err == nil {
				return ms
			}
		}
	}
	begun := time.Now()
	require.NoError(t, cmd.Start())
	ready()
	cost.ready = time.Since(begun)
	cost.cpu = processCPUTime(t, cmd.Process.Pid)
	cost.memoryMB = residentMemoryMB(t, []int{cmd.Process.Pid})
	if strings.HasSuffix(cmd.Path, "java") {
		_, err = in.Write([]byte("\n"))
		require.NoError(t, err)
		cost.secondStart = time.Duration(ready()) * time.Millisecond
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM)) // on SIGTERM the cluster removes its data
	_ = cmd.Wait()                                          // ignore the exit status: a JVM reports an error on SIGTERM
	return cost
}

// processCPUTime returns the CPU time that a process has used so far.
func processCPUTime(t *testing.T, pid int) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(t, err)
	_, after, _ := strings.Cut(string(text), ") ")
	f := strings.Fields(after) // the fields of /proc/PID/stat after the command name
	user, err := strconv.Atoi(f[11])
	require.NoError(t, err)
	system, err := strconv.Atoi(f[12])
	require.NoError(t, err)
	return time.Duration(user+system) * 10 * time.Millisecond // a tick is 10 ms on Linux
}
