//go:build linux

package process

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestMain also runs the child processes, which the tests start by executing the test binary again.
func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case "serve":
		fmt.Println(os.Getpid())
		_, _ = io.Copy(io.Discard, os.Stdin)
	case "crash":
		fmt.Fprintln(os.Stderr, "starting\nport in use")
		os.Exit(3)
	case "pause-child":
		p := &Process{Command: []string{executable(), "serve"}, Log: os.DevNull}
		if p.Start() != nil || p.Pause() != nil {
			os.Exit(1)
		}
		fmt.Println(p.child.cmd.Process.Pid)
		_, _ = io.Copy(io.Discard, os.Stdin)
	default:
		os.Exit(m.Run())
	}
}

func startChild(t *testing.T, role string) *Process {
	p := &Process{Name: "dn1", Command: []string{executable(), role}, Log: filepath.Join(t.TempDir(), "log")}
	require.NoError(t, p.Start())
	t.Cleanup(p.Kill)
	return p
}

// waitForPid returns the process ID that a child prints.
func waitForPid(t *testing.T, p *Process) string {
	var log []byte
	require.Eventually(t, func() bool {
		log, _ = os.ReadFile(p.Log)
		return strings.HasSuffix(string(log), "\n")
	}, time.Minute, 10*time.Millisecond)
	return strings.TrimSpace(string(log))
}

// waitForState waits until a process is in one of the given states of proc(5). A process that is
// gone has the state X.
func waitForState(t *testing.T, pid, states string) {
	t.Helper()
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Skipf("needs Linux's /proc: %v", err)
	}
	require.Eventually(t, func() bool {
		state := "X"
		if stat, err := os.ReadFile("/proc/" + pid + "/stat"); err == nil {
			state = strings.Fields(string(stat))[2]
		}
		return strings.Contains(states, state)
	}, time.Minute, 10*time.Millisecond)
}

func TestPauseResumeAndKill(t *testing.T) {
	p := startChild(t, "serve")
	pid := waitForPid(t, p)
	require.NoError(t, p.Pause())
	waitForState(t, pid, "T")
	assert.True(t, p.IsRunning())
	require.NoError(t, p.Resume())
	waitForState(t, pid, "S")
	p.Kill()
	assert.NoDirExists(t, "/proc/"+pid)
	assert.False(t, p.IsRunning())
	assert.NoError(t, p.Err(), "a process that was killed has not exited by itself")
}

func TestCrashIsReported(t *testing.T) {
	p := startChild(t, "crash")
	<-p.child.exited
	assert.EqualError(t, p.Err(), "dn1 stopped (exit status 3): port in use")
}

func TestPausedChildDiesWithItsParent(t *testing.T) {
	parent := startChild(t, "pause-child")
	pid := waitForPid(t, parent)
	waitForState(t, pid, "T")
	parent.Kill()
	waitForState(t, pid, "XZ")
}
