package pages

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// stepTimeout is how long to wait for the output of one documented command.
const stepTimeout = 2 * time.Minute

// endMarker is what a terminal prints after each command.
const endMarker = "--- the command has exited ---"

// terminal is a shell process that runs the commands of one terminal window in the documentation.
type terminal struct {
	shell      *exec.Cmd
	stdin      io.Writer
	output     *os.File
	lines      *bufio.Reader
	screen     *os.File        // the other end of output
	transcript strings.Builder // all that was read from output
	running    bool            // a command has started and has not been seen to exit
}

// openTerminal starts a shell in dir. The shell dies when the test's PID namespace is destroyed.
func openTerminal(t *testing.T, dir string) *terminal {
	shell := exec.Command("bash", "--norc")
	shell.Dir = dir
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdin, err := shell.StdinPipe()
	require.NoError(t, err)
	r, w, err := os.Pipe()
	require.NoError(t, err)
	shell.Stdout = w
	shell.Stderr = w
	require.NoError(t, shell.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL)
		_ = shell.Wait()
		r.Close()
		w.Close()
	})
	term := &terminal{shell: shell, stdin: stdin, output: r, screen: w}
	term.lines = bufio.NewReader(io.TeeReader(r, &term.transcript))
	term.start(t, "trap : INT") // like an interactive shell, survive Ctrl-C
	term.wait(t)
	return term
}

// start sends a command to the shell, followed by code that prints endMarker. Both go on one line,
// because the command might read a second line as its own input.
func (term *terminal) start(t *testing.T, command string) {
	_, err := fmt.Fprintf(term.stdin, "{ %s\n}; echo '%s'\n", command, endMarker)
	require.NoError(t, err)
	term.running = true
}

// wait waits for the running command to exit and returns its output.
func (term *terminal) wait(t *testing.T) string {
	return term.readUntil(t, func(string) bool { return false })
}

// readUntil collects the running command's output until done returns true or the command exits.
func (term *terminal) readUntil(t *testing.T, done func(output string) bool) string {
	require.NoError(t, term.output.SetReadDeadline(time.Now().Add(stepTimeout)))
	output := ""
	for !done(output) {
		line, err := term.lines.ReadString('\n')
		require.NoError(t, err, "output so far:\n%s%s", output, line)
		if rest, exited := strings.CutSuffix(line, endMarker+"\n"); exited {
			term.running = false
			if rest != "" { // the output does not end with a newline
				output += rest + "\n"
			}
			break
		}
		output += line
	}
	return output
}

// readTranscript returns all output so far, including that of commands that are still running.
func (term *terminal) readTranscript(t *testing.T) string {
	const marker = "--- the page has ended ---"
	go fmt.Fprintln(term.screen, marker) // the pipe may be full
	hasEnded := func(string) bool { return strings.Contains(term.transcript.String(), marker) }
	for !hasEnded("") {
		term.readUntil(t, hasEnded)
	}
	transcript, _, _ := strings.Cut(term.transcript.String(), marker)
	return transcript
}

// runStep types the input of s into the terminal and reports whether the output is as documented.
func (term *terminal) runStep(t *testing.T, s step) (output string, ok bool) {
	switch {
	case !s.typed:
		if term.running {
			term.wait(t)
		}
		term.start(t, s.input)
	case !term.running:
		return "no command is running in this terminal", false
	case s.input == "^C":
		require.NoError(t, syscall.Kill(-term.shell.Process.Pid, syscall.SIGINT))
		output = term.wait(t)
		return output, len(s.output) == 0 || s.matches(output)
	default:
		_, err := fmt.Fprintln(term.stdin, s.input)
		require.NoError(t, err)
	}
	if s.mayKeepRunning {
		fixedLength := !slices.Contains(s.output, "...")
		output = term.readUntil(t, func(output string) bool {
			return s.matchesPrefix(output) ||
				fixedLength && strings.Count(removeWarnings(output), "\n") >= len(s.output)
		})
		return output, s.matchesPrefix(output)
	}
	output = term.wait(t)
	return output, s.matches(output)
}
