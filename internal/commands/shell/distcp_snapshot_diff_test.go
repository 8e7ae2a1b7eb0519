package shell

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// TestDistCpDiffSyncsTargetToSnapshot changes a source tree randomly, updates its copy with distcp
// -diff, and then reverts the copy with -rdiff. After each step the copy must equal the snapshot.
func TestDistCpDiffSyncsTargetToSnapshot(t *testing.T) {
	ctx := t.Context()
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1})
	c := cluster.Client()
	distcp := func(args ...string) (int, string, string) {
		var out, errOut bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &errOut, User: cluster.User(), Dir: "/"}
		code := DistCp(ctx, e, append([]string{"-fs", cluster.URI(), "-pugpt"}, args...))
		return code, out.String(), errOut.String()
	}
	must := func(args ...string) string {
		code, out, errOut := distcp(args...)
		require.Zero(t, code, "%s\n%s", args, errOut)
		return out
	}
	for _, dir := range []string{"/src", "/dst"} {
		err := c.Mkdirs(ctx, dir, client.MkdirsOptions{})
		require.NoError(t, err)
		require.NoError(t, c.Admin().AllowSnapshot(ctx, dir))
	}
	snapshot := func(dir string, n int) {
		_, err := c.CreateSnapshot(ctx, dir, fmt.Sprint("s", n))
		require.NoError(t, err)
	}
	snapshot("/src", 0)
	snapshot("/dst", 0)
	w := treeMutator{Client: c, root: "/src", rnd: rand.New(rand.NewPCG(1, 2))}
	for n := 1; n <= 12; n++ {
		for range 15 {
			w.applyRandomChange(t)
		}
		snapshot("/src", n)
		must("-update", "-diff", fmt.Sprint("s", n-1), fmt.Sprint("s", n), "/src", "/dst")
		require.Equal(t, dumpHDFSTree(t, c, "/src"), dumpHDFSTree(t, c, "/dst"), "after round %d", n)
		snapshot("/dst", n)
	}
	for n := 12; n > 8; n-- {
		must("-update", "-rdiff", fmt.Sprint("s", n), fmt.Sprint("s", n-1), "/src", "/dst")
		require.Equal(t, dumpHDFSTree(t, c, fmt.Sprint("/src/.snapshot/s", n-1)), dumpHDFSTree(t, c, "/dst"), "back to %d", n-1)
		require.NoError(t, c.DeleteSnapshot(ctx, "/dst", fmt.Sprint("s", n-1)))
		snapshot("/dst", n-1)
	}

	for at := time.Now().UnixMilli(); time.Now().UnixMilli() == at; { // wait for the next millisecond, so that snapshot times differ
	}
	snapshot("/dst", 99)
	for _, line := range []struct {
		args, says string
		code       int
	}{
		{"-update -diff s12 s11 /src /dst", "The target has been modified since snapshot s12", 25},
		{"-update -diff s8 s7 /src /dst", "Snapshot s7 should be newer than s8", 25},
		{"-update -rdiff s8 s99 /src /dst", "Snapshot s8 should be newer than s99", 25},
		{"-update -diff s8 none /src /dst", "Input snapshot is not found", 255},
		{"-update -diff none s8 /src /dst", "Failed to compute snapshot diff on", 25},
		{"-update -diff s8 s9 /src /src /dst", "", 0}, // a source path given twice counts as one source
		{"-update -diff s8 s9 /src /dst /dst", "2 source paths are provided", 25},
		{"-update -diff s8 s9 /src file:///tmp", "Unsupported target file system: file://", 25},
		{"-diff s8 s9 /src /dst", "-diff/-rdiff is valid only with -update option", 255},
		{"-update -delete -diff s8 s9 /src /dst", "-delete and -diff/-rdiff are mutually exclusive", 255},
		{"-update -rdiff s8 s9 -diff s8 s9 /src /dst", "-diff and -rdiff are mutually exclusive", 255},
	} {
		code, _, errOut := distcp(strings.Fields(line.args)...)
		require.Equal(t, line.code, code, "%s\n%s", line.args, errOut)
		require.Contains(t, errOut, line.says, line.args)
	}
}

// treeMutator applies random changes to a tree.
type treeMutator struct {
	*client.Client
	root string
	rnd  *rand.Rand
	n    int
}

// randomPath returns a random directory of the tree if wantDir is set, and otherwise a random file.
// It returns the root if there is none.
func (m *treeMutator) randomPath(t *testing.T, wantDir bool) string {
	found := []string{m.root}
	walkHDFS(t, m.Client, m.root, func(p string, st *dfs.FileStatus) {
		if wantDir == (st.Type == dfs.TypeDirectory) {
			found = append(found, p)
		}
	})
	if !wantDir && len(found) > 1 {
		found = found[1:]
	}
	return found[m.rnd.IntN(len(found))]
}

func (m *treeMutator) applyRandomChange(t *testing.T) {
	ctx := t.Context()
	m.n++
	fresh := func() string { return path.Join(m.randomPath(t, true), fmt.Sprint("n", m.rnd.IntN(12))) }
	old := m.randomPath(t, m.rnd.IntN(2) == 0)
	switch m.rnd.IntN(9) {
	case 0, 1, 2:
		if f, err := m.Create(ctx, fresh(), client.CreateOptions{}); err == nil {
			fmt.Fprint(f, strings.Repeat("x", m.rnd.IntN(9)), m.n)
			require.NoError(t, f.Close())
		}
	case 3:
		_ = m.Mkdirs(ctx, fresh(), client.MkdirsOptions{}) // ignore errors: a file may be in the new directory's path
	case 4:
		if old != m.root && m.rnd.IntN(2) == 0 {
			_, err := m.Delete(ctx, old, true)
			require.NoError(t, err)
		}
	case 5, 6:
		if to := fresh(); old != m.root {
			_ = m.Rename(ctx, old, to, client.RenameOptions{IntoDirectory: true}) // moving a directory into itself fails harmlessly
		}
	case 7:
		if f, err := m.Append(ctx, m.randomPath(t, false), client.AppendOptions{}); err == nil {
			fmt.Fprint(f, m.n)
			require.NoError(t, f.Close())
		}
	case 8:
		if old != m.root {
			require.NoError(t, m.SetPermission(ctx, old, dfs.Mode(0o700+m.rnd.IntN(64))))
		}
	}
}

func walkHDFS(t *testing.T, c *client.Client, dir string, f func(p string, st *dfs.FileStatus)) {
	list, err := c.List(t.Context(), dir)
	require.NoError(t, err)
	for i := range list {
		p := path.Join(dir, list[i].Name)
		f(p, &list[i])
		if list[i].Type == dfs.TypeDirectory {
			walkHDFS(t, c, p, f)
		}
	}
}

// dumpHDFSTree returns one line per path under dir, with its attributes and contents.
func dumpHDFSTree(t *testing.T, c *client.Client, dir string) string {
	var lines []string
	walkHDFS(t, c, dir, func(p string, st *dfs.FileStatus) {
		text := "directory"
		if st.Type == dfs.TypeFile {
			f, err := c.Open(context.Background(), p)
			require.NoError(t, err)
			b, err := io.ReadAll(f)
			require.NoError(t, err)
			require.NoError(t, f.Close())
			text = fmt.Sprintf("%q %d", b, st.ModTime)
		}
		lines = append(lines, fmt.Sprintf("%s %o %s", p[len(dir):], st.Mode, text))
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
