package namenodecmd

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/server"
)

// listTree returns the names, modes and sizes of everything below dir.
func listTree(t *testing.T, dir string) (list []string) {
	require.NoError(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil {
			list = append(list, fmt.Sprint(name, info.Mode(), info.Size()))
		}
		return err
	}))
	return list
}

// A name directory that holds another program's files is rejected and left unchanged, even if a
// script answers yes to the confirmation prompt.
func TestNonRedoubtDirectoryIsRefused(t *testing.T) {
	ports := []string{"-Ddfs.namenode.rpc-address=127.0.0.1:0", "-Ddfs.namenode.http-address=127.0.0.1:0", "-Ddfs.datanode.http.address=127.0.0.1:0"}
	all := []string{"run", "run --format-if-empty", "format", "format -nonInteractive", "bootstrapStandby", "checkpoint", "recover"}
	for _, tc := range []struct {
		file, text, says string
		commands         []string
	}{
		{"current/VERSION", "storageType=NAME_NODE\nlayoutVersion=-67\nnamespaceID=1\nclusterID=c\nblockpoolID=b\ncTime=0\n", "was written by a Hadoop NameNode and was left unchanged. To take it over:\n  namenode import ", append(all, "format -force")},
		{"current/VERSION", "storageType=DATA_NODE\nlayoutVersion=-57\n", "it belongs to a DataNode and was left unchanged", all},
		{"thesis/text", "mine", "is not empty: it holds thesis", []string{"run --format-if-empty"}},
	} {
		dir := filepath.Join(t.TempDir(), "volume")
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, tc.file)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, tc.file), []byte(tc.text), 0o644))
		before := listTree(t, dir)
		for _, command := range tc.commands {
			output := newOutputBuffer()
			a := newTestApp(nil, output, output)
			a.Stdin = strings.NewReader("Y\n")
			require.Equal(t, 1, a.Run(t.Context(), append(append(strings.Fields(command), nameDirFlag(dir)), ports...)), "%s: %s", command, output)
			require.Contains(t, output.String(), tc.says, command)
			require.Equal(t, before, listTree(t, dir), command)
		}
	}

	// A directory that holds only lost+found and .gitkeep counts as empty.
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, ".gitkeep"), nil, 0o600))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	a := New(func(*server.Server) { stop() })
	a.Stdout = io.Discard
	a.Stderr = io.Discard
	a.LookupEnv = func(string) (string, bool) { return "", false }
	require.Zero(t, a.Run(ctx, append([]string{"run", "--format-if-empty", nameDirFlag(dir)}, ports...)))
	require.FileExists(t, filepath.Join(dir, "current", "VERSION"))
}
