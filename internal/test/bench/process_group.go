//go:build linux

package main

import (
	"io"
	"os"
	"os/exec"
	"syscall"
)

// processGroup runs programs that, with their descendants, never outlive this process. The group's
// leader is a shell that kills the group when its input is closed, which happens even if this
// process is killed. A parent-death signal would miss the children of scripts and of strace.
type processGroup struct {
	commands []*exec.Cmd // the first is the leader
	input    io.Closer   // the leader's standard input
	// Every member inherits the write end of this pipe, so EOF means that all have exited.
	exitReader, exitWriter *os.File
}

func newProcessGroup() (g *processGroup, err error) {
	leader := exec.Command("sh", "-c", "read line; kill -KILL 0")
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	g = &processGroup{commands: []*exec.Cmd{leader}}
	if g.input, err = leader.StdinPipe(); err != nil {
		return nil, err
	}
	if g.exitReader, g.exitWriter, err = os.Pipe(); err != nil {
		return nil, err
	}
	return g, leader.Start()
}

// start starts cmd as a member of the group.
func (g *processGroup) start(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.commands[0].Process.Pid}
	cmd.ExtraFiles = []*os.File{g.exitWriter}
	if err := cmd.Start(); err != nil {
		return err
	}
	g.commands = append(g.commands, cmd)
	return nil
}

// stop kills one member, and waits until it has exited.
func (g *processGroup) stop(pid int) {
	for _, cmd := range g.commands {
		if cmd.Process.Pid == pid {
			_ = cmd.Process.Kill() // it may have exited
			_ = cmd.Wait()         // reports the signal
		}
	}
}

// kill kills the members without waiting. It may be called concurrently with the other methods.
func (g *processGroup) kill() {
	_ = g.input.Close() // fails only if it is closed already
}

// close kills the members, including any started after kill, and waits until they have exited.
func (g *processGroup) close() {
	defer g.exitReader.Close()
	_ = syscall.Kill(-g.commands[0].Process.Pid, syscall.SIGKILL) // they may all have exited
	_ = g.exitWriter.Close()                                      // nothing was written
	_, _ = io.Copy(io.Discard, g.exitReader)                      // only the EOF matters
	for _, cmd := range g.commands {
		_ = cmd.Wait() // reports the signal
	}
}
