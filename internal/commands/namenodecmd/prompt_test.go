package namenodecmd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// interruptedInput presses Ctrl-C at the first read, and then blocks as a terminal does.
type interruptedInput struct {
	interrupt context.CancelFunc
	closed    <-chan struct{}
}

func (in interruptedInput) Read([]byte) (int, error) {
	in.interrupt()
	<-in.closed
	return 0, io.EOF
}

// requireInterruptEndsPrompt runs a command that asks a question, and interrupts it there.
func requireInterruptEndsPrompt(t *testing.T, args ...string) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var out strings.Builder
	app := newTestApp(nil, &out, &out)
	app.Stdin = interruptedInput{interrupt, t.Context().Done()}

	require.Equal(t, 1, app.Run(ctx, args), out.String())
	require.Contains(t, out.String(), args[0]+": interrupted")
}

func TestInterruptEndsPrompts(t *testing.T) {
	dir := t.TempDir()
	version := filepath.Join(dir, "current", "VERSION")
	for _, command := range []string{"format", "checkpoint"} {
		code, _, errText := runCommand(t, nil, command, nameDirFlag(dir))
		require.Zero(t, code, errText)
	}

	require.NoError(t, os.Remove(version))
	requireInterruptEndsPrompt(t, "recover", nameDirFlag(dir))
	requireInterruptEndsPrompt(t, "format", nameDirFlag(dir))
	require.NoFileExists(t, version)
}
