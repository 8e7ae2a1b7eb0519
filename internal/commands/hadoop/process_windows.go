package hadoop

import (
	"errors"
	"os"
	"os/exec"
)

var errNoDaemons = errors.New("daemon mode is not supported on Windows: " +
	"run the server in its own window, without --daemon")

func launchDaemon(*exec.Cmd) (<-chan struct{}, error) { return nil, errNoDaemons }
func isProcessAlive(int) bool                         { return false }
func terminateProcess(int) error                      { return errNoDaemons }
func killProcess(int) error                           { return errNoDaemons }

func execProgram(string, []string) error {
	return errors.New("these links and containers are not supported on Windows")
}

func (in *invocation) signalReady() {}

func (in *invocation) setDaemonUser(*exec.Cmd, string, *os.File) error { return nil }
