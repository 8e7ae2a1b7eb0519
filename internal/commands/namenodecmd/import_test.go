package namenodecmd

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/server"
	"redoubt/internal/protocol"
	"redoubt/internal/site"
	"redoubt/vfs"
)

// copyHadoopSample returns a copy of a name directory that Hadoop wrote.
func copyHadoopSample(t *testing.T, sample string) string {
	dir := filepath.Join(t.TempDir(), "hadoop")
	require.NoError(t, os.CopyFS(dir+"/current", os.DirFS("../../hadoop/format/testdata/"+sample+"/current")))
	return dir
}

// runUntilStarted starts and stops a NameNode. files is 0 if it did not start.
func runUntilStarted(t *testing.T, dir, importValue string, steps ...func(*namenode.NameNode)) (files int64, log string) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	a := New(func(s *server.Server) {
		for _, step := range steps {
			step(s.NameNode())
		}
		files = s.NameNode().NamespaceCounts().Files
		stop()
	})
	output := newOutputBuffer()
	a.Stdout, a.Stderr = io.Discard, output
	a.LookupEnv = func(key string) (string, bool) {
		value, ok := map[string]string{importEnv: importValue}[key]
		return value, ok
	}
	code := a.Run(ctx, []string{"run", "--format-if-empty", nameDirFlag(dir),
		"-Ddfs.namenode.rpc-address=127.0.0.1:0", "-Ddfs.namenode.http-address=127.0.0.1:0"})
	require.Equal(t, files > 0, code == 0, output)
	return files, output.String()
}

func TestImportDropsNothingWithoutTheFlag(t *testing.T) {
	source, target := copyHadoopSample(t, "all-3.4.3"), filepath.Join(t.TempDir(), "name")
	before := listTree(t, source)
	args := []string{"import", source, nameDirFlag(target), "-Ddfs.no.such.setting=1"}

	code, out, errText := runCommand(t, nil, append(args, "--dry-run")...)
	require.Zero(t, code, errText)
	require.Regexp(t, `Open files: +11\n`, out)
	require.Contains(t, out, "Settings that have no effect:\n  dfs.no.such.setting")
	require.Contains(t, out, "symbolic link: /all/links/dangling")

	code, out, errText = runCommand(t, nil, args...)
	require.Equal(t, 1, code)
	require.Contains(t, out, "cache pool: pool-all")
	require.Contains(t, errText, "add --drop-unsupported")
	require.NoDirExists(t, target)

	code, _, errText = runCommand(t, nil, append(args, "--drop-unsupported")...)
	require.Zero(t, code, errText)
	require.Contains(t, errText, "loading inodes")
	require.Equal(t, before, listTree(t, source))
	files, log := runUntilStarted(t, target, "")
	require.NotZero(t, files, log)
}

func TestVariableImportsInPlaceOnce(t *testing.T) {
	dir := copyHadoopSample(t, "random-3.4.3")
	before := listTree(t, dir+"/current")
	files, log := runUntilStarted(t, dir, "")
	require.Zero(t, files)
	require.Contains(t, log, "namenode import "+dir)

	imported, log := runUntilStarted(t, dir, "true")
	require.NotZero(t, imported, log)
	files, log = runUntilStarted(t, dir, "true")
	require.Equal(t, imported, files)
	require.NotContains(t, log, "Imported into")
	require.Equal(t, before, listTree(t, dir+"/current"))

	// Hadoop starts again after a rollback.
	require.NoError(t, os.WriteFile(dir+"/current/edits_inprogress_0000000000000001029", nil, 0o600))
	files, log = runUntilStarted(t, dir, "true")
	require.Zero(t, files)
	require.Contains(t, log, "move "+dir+"/redoubt away and import again")

	require.NoError(t, os.RemoveAll(dir+"/current"))
	files, _ = runUntilStarted(t, dir, "")
	require.Equal(t, imported, files)
	require.FileExists(t, dir+"/current/VERSION")
}

func TestImportOfBadInputWritesNothing(t *testing.T) {
	const (
		image = "fsimage_0000000000000000738"
		edits = "edits_0000000000000000739-0000000000000001027"
	)
	var source, target string
	rewrite := func(name string, change func([]byte) []byte) []byte {
		data, err := os.ReadFile(filepath.Join(source, "current", name))
		require.NoError(t, err)
		data = change(data)
		require.NoError(t, os.WriteFile(filepath.Join(source, "current", name), data, 0o600))
		return data
	}
	writeMD5 := func(data []byte) {
		rewrite(image+".md5", func([]byte) []byte { return fmt.Appendf(nil, "%x *%s\n", md5.Sum(data), image) })
	}
	remove := func(name string) { require.NoError(t, os.Remove(filepath.Join(source, "current", name))) }
	halve := func(b []byte) []byte { return b[:len(b)/2] }
	damage := func(b []byte) []byte {
		copy(b[2000:], bytes.Repeat([]byte{0xfe}, 200))
		return b
	}
	for _, tc := range []struct {
		name, want string
		prepare    func()
	}{
		{"newer layout", `VERSION.*-99`, func() {
			rewrite("VERSION", func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("=-67"), []byte("=-99")) })
		}},
		{"wrong md5", image + `.*(?i:md5)`, func() { writeMD5(nil) }},
		{"missing md5", image + `\.md5`, func() { remove(image + ".md5") }},
		{"truncated image", image + `.*offset \d+`, func() { writeMD5(rewrite(image, halve)) }},
		{"damaged image", image + `.*INODE.*offset \d+`, func() { writeMD5(rewrite(image, damage)) }},
		{"damaged edits", edits + `.*offset \d+`, func() { rewrite(edits, damage) }},
		{"gap", `739.*1027`, func() { remove(edits) }},
		{"unfinished upgrade", `previous.*upgrade`, func() { require.NoError(t, os.Mkdir(source+"/previous", 0o700)) }},
		{"formatted target", `is not empty`, func() { runCommand(t, nil, "format", nameDirFlag(target)) }},
		{"target with other files", `is not empty: it holds thesis`, func() {
			require.NoError(t, os.WriteFile(target+"/thesis", nil, 0o600))
		}},
	} {
		source, target = copyHadoopSample(t, "random-3.4.3"), t.TempDir()
		tc.prepare()
		before := append(listTree(t, source), listTree(t, target)...)
		code, _, errText := runCommand(t, nil, "import", source, nameDirFlag(target))
		require.Equal(t, 1, code, tc.name)
		require.Regexp(t, tc.want, errText, tc.name)
		require.Equal(t, before, append(listTree(t, source), listTree(t, target)...), tc.name)
	}
}

// Start scripts format a name directory that has no subdirectory "current".
func TestFinalizedImportLooksFormattedAndSurvivesFormat(t *testing.T) {
	dir := copyHadoopSample(t, "random-3.4.3")
	hadoopFiles := listTree(t, dir+"/current")
	imported, _ := runUntilStarted(t, dir, "true", func(nn *namenode.NameNode) {
		superuser := &protocol.Caller{User: site.User(func(string) (string, bool) { return "", false })}
		_, err := nn.SetSafeMode(t.Context(), superuser, dfs.SafeModeForceExit)
		require.NoError(t, err)
		_, _, err = nn.FinalizeUpgrade(t.Context(), superuser)
		require.NoError(t, err)
	})
	require.Len(t, listTree(t, dir+"/hadoop.1"), len(hadoopFiles))
	require.FileExists(t, dir+"/current/VERSION")
	require.False(t, format.IsNameDir(vfs.OS(), dir), "Hadoop must not start on it")

	a, output := New(nil), newOutputBuffer()
	a.Stdout, a.Stderr, a.LookupEnv = output, output, os.LookupEnv
	require.Zero(t, a.Run(t.Context(), []string{"format", "--force", "--name-dir", dir}), output)
	require.Contains(t, output.String(), "moved the old namespace to "+dir+"/redoubt/discarded.1")
	require.NoError(t, os.RemoveAll(dir+"/redoubt/current"))
	require.NoError(t, os.Rename(dir+"/redoubt/discarded.1", dir+"/redoubt/current"))
	files, _ := runUntilStarted(t, dir, "")
	require.Equal(t, imported, files)
}
