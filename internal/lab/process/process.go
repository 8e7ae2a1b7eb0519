// Package process runs NameNodes and DataNodes as child processes, for the commands and tests that
// inject faults into real servers. A child can be killed, paused and cut off from the network, and
// it does not outlive its parent. Cluster chooses the servers' addresses, directories and settings,
// and starts them in order.
package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"redoubt/vfs"
)

// Process is a child process that can be killed and started again. It is not safe for concurrent
// use.
type Process struct {
	Name    string
	Command []string // the program and its arguments
	Log     string   // file to which the output is appended

	child *child // nil before Start and after Kill
}

// child is one execution of a Process.
type child struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed when cmd.ProcessState is set
}

// Start starts the process. It does not wait until the server is ready.
func (p *Process) Start() error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()

	c := &child{cmd: exec.Command(p.Command[0], p.Command[1:]...), exited: make(chan struct{})}
	c.cmd.Stdout, c.cmd.Stderr = log, log
	c.cmd.SysProcAttr = childAttributes()
	// Nothing is written to this pipe. The child reads EOF from it when this process exits.
	if _, err := c.cmd.StdinPipe(); err != nil {
		return err
	}

	started := make(chan error)
	go c.run(started)
	if err := <-started; err != nil {
		return fmt.Errorf("%s: %w", p.Name, err)
	}
	p.child = c
	return nil
}

// run starts the child, sends the result to started, and waits until the child exits.
func (c *child) run(started chan<- error) {
	// Linux sends the parent-death signal when the thread that started the child exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	err := c.cmd.Start()
	started <- err
	if err != nil {
		return
	}

	_ = c.cmd.Wait() // ProcessState holds the result
	close(c.exited)
}

// executable returns the path of the running program.
func executable() string {
	path, err := os.Executable()
	if err != nil {
		return os.Args[0]
	}
	return path
}

// Pid returns the process ID. The process must have been started.
func (p *Process) Pid() int { return p.child.cmd.Process.Pid }

// IsRunning reports whether the process has been started and has not exited. It may be paused.
func (p *Process) IsRunning() bool {
	if p.child == nil {
		return false
	}
	select {
	case <-p.child.exited:
		return false
	default:
		return true
	}
}

// Err returns nil unless the process has exited on its own. The error then includes the last line
// of its log.
func (p *Process) Err() error {
	if p.child == nil || p.IsRunning() {
		return nil
	}

	log, _ := os.ReadFile(p.Log) // without the log, the exit status is still worth reporting
	text := strings.TrimSpace(string(log))
	lastLine := text[strings.LastIndexByte(text, '\n')+1:]
	return fmt.Errorf("%s stopped (%v): %s", p.Name, p.child.cmd.ProcessState, lastLine)
}

// Kill kills the process, as kill -9 does, and waits until it is gone. It does nothing if the
// process is not running.
func (p *Process) Kill() {
	if p.child == nil {
		return
	}
	_ = p.child.cmd.Process.Kill() // the process may have exited already
	<-p.child.exited
	p.child = nil
}

// Terminate sends SIGTERM and waits for the process to exit. It returns an error unless the exit
// code is 0.
func (p *Process) Terminate() error {
	if err := p.signal(terminateSignal); err != nil {
		return err
	}
	<-p.child.exited
	if !p.child.cmd.ProcessState.Success() {
		return p.Err()
	}
	p.child = nil
	return nil
}

// Pause suspends the process with SIGSTOP. It fails on Windows.
func (p *Process) Pause() error { return p.signal(pauseSignal) }

// Resume lets a paused process continue.
func (p *Process) Resume() error { return p.signal(resumeSignal) }

func (p *Process) signal(s os.Signal) error {
	switch {
	case s == nil:
		return errors.ErrUnsupported
	case p.child == nil:
		return fmt.Errorf("%s is not running", p.Name)
	case !p.IsRunning():
		return p.Err()
	}
	return p.child.cmd.Process.Signal(s)
}

// MakeClusterDir creates the directory for a cluster's disks and logs, and returns its absolute
// path. dir must be empty or missing. If it is "", a temporary directory is created whose name
// begins with prefix.
func MakeClusterDir(dir, prefix string) (string, error) {
	if dir == "" {
		return vfs.MkdirTemp("", prefix)
	}

	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := vfs.OS().MkdirAll(filepath.ToSlash(dir)); err != nil {
		return "", err
	}

	entries, err := os.ReadDir(dir)
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s is not empty", dir)
	}
	return dir, err
}
