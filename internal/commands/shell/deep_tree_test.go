package shell

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// bottomlessFS is a file system in which every directory has one subdirectory.
type bottomlessFS struct {
	localFS
	name     string
	listings int
}

func (f *bottomlessFS) uri() string { return "hdfs://deep" }

func (f *bottomlessFS) stat(context.Context, string) (*dfs.FileStatus, error) {
	return &dfs.FileStatus{Type: dfs.TypeDirectory, Name: f.name, Mode: 0o755, Children: 1}, nil
}

func (f *bottomlessFS) list(ctx context.Context, path string) ([]dfs.FileStatus, error) {
	if f.listings++; f.listings > 2500 {
		return nil, io.ErrUnexpectedEOF
	}
	st, err := f.stat(ctx, path)
	return []dfs.FileStatus{*st}, err
}

func TestRecursiveCommandsStopInTooDeepTree(t *testing.T) {
	run := func(name, line string) (code, listings int, errors string) {
		var errOut strings.Builder
		e := &cli.Env{Stdout: io.Discard, Stderr: &errOut, User: "alice", Dir: t.TempDir()}
		e, _, err := e.ParseGenericOptions([]string{"-fs", "hdfs://deep"})
		require.NoError(t, err)
		sh, remote := newShell(e), &bottomlessFS{name: name}
		sh.fileSystems[remote.uri()] = remote
		words := strings.Fields(line)
		code = sh.runCommand(t.Context(), lookupCommand(words[0]), words[1:])
		return code, remote.listings, errOut.String()
	}
	for name, want := range map[string]int{"d": 2000, strings.Repeat("n", 255): 125} {
		for _, line := range []string{"ls -R /t", "find /t", "find /t -depth", "chmod -R 755 /t", "setrep 2 /t"} {
			code, listings, errors := run(name, line)
			require.Equal(t, 1, code, line)
			require.Equal(t, want, listings, line)
			require.Contains(t, errors, "Directory is too deep for a recursive command", line)
		}
	}
	code, _, errors := run("d", "ls "+strings.Repeat("/d", 3000))
	require.Zero(t, code, "an argument may have any depth: %s", errors)
}
