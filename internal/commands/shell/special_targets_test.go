//go:build unix

package shell

import (
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestCopiesWriteIntoPipe(t *testing.T) {
	dir := t.TempDir()
	writeLocalFileTree(t, dir, map[string]string{"src": "data"})
	require.NoError(t, unix.Mkfifo(dir+"/pipe", 0o600))
	pipe, err := os.OpenFile(dir+"/pipe", os.O_RDWR, 0)
	require.NoError(t, err)
	defer pipe.Close()
	requirePipeUnchanged := func(command string) {
		info, err := os.Lstat(dir + "/pipe")
		require.NoError(t, err)
		require.Equal(t, fs.ModeNamedPipe|0o600, info.Mode(), command)
		require.NoFileExists(t, dir+"/.pipe.crc", command)
	}

	for _, command := range []string{"-get -f", "-get -f -p -crc", "-cp -f", "-put -f -d", "-getmerge"} {
		code, _, errOut := runLocalShell(t, "", append(strings.Fields(command), dir+"/src", dir+"/pipe")...)
		require.Zero(t, code, errOut)
		requirePipeUnchanged(command)

		text, err := io.ReadAll(io.LimitReader(pipe, 4))
		require.NoError(t, err)
		require.Equal(t, "data", string(text), command)
	}

	_, _, errOut := runDistCp(t.Context(), dir+"/src", dir+"/pipe")
	require.Contains(t, errOut, "a device or a pipe")
	requirePipeUnchanged("distcp")
}

func TestGetKeepsLinkToRedirectedOutput(t *testing.T) {
	dir := t.TempDir()
	writeLocalFileTree(t, dir, map[string]string{"src": "data"})
	output, err := os.Create(dir + "/output")
	require.NoError(t, err)
	defer output.Close()
	require.NoError(t, os.Symlink("output", dir+"/stdout"))

	stdout := os.Stdout
	os.Stdout = output
	code, _, errOut := runLocalShell(t, "", "-get", "-f", dir+"/src", dir+"/stdout")
	os.Stdout = stdout
	require.Zero(t, code, errOut)

	text, err := io.ReadAll(output)
	require.NoError(t, err)
	require.Equal(t, "data", string(text))
}

func TestGetmergeWritesIntoExistingFile(t *testing.T) {
	dir := t.TempDir()
	writeLocalFileTree(t, dir, map[string]string{"src": "new", "merged": "older"})
	require.NoError(t, os.Link(dir+"/merged", dir+"/link"))

	code, _, errOut := runLocalShell(t, "", "-getmerge", dir+"/src", dir+"/merged")
	require.Zero(t, code, errOut)
	_, _, errOut = runLocalShell(t, "", "-getmerge", dir+"/link", dir+"/merged")
	require.Contains(t, errOut, "are identical")

	text, err := os.ReadFile(dir + "/link")
	require.NoError(t, err)
	require.Equal(t, "new", string(text))
}
