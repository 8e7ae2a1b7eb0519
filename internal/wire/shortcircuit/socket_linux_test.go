package shortcircuit

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// newSocketDir returns a path to a temporary directory that does not lead through /tmp.
func newSocketDir(t *testing.T) string {
	t.Setenv("REDOUBT_TRUST_LOCAL_USERS", "")
	dir, err := os.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	require.NoError(t, dir.Chmod(0o700))
	return fmt.Sprintf("/proc/self/fd/%d", dir.Fd())
}

func TestListenRejectsBadPaths(t *testing.T) {
	dir := newSocketDir(t)
	mkdir := func(name string, mode fs.FileMode, uid, gid int) string {
		require.NoError(t, os.Mkdir(dir+name, 0o700))
		require.NoError(t, os.Chmod(dir+name, mode))
		require.NoError(t, os.Chown(dir+name, uid, gid))
		return dir + name
	}
	sticky := mkdir("/sticky", 0o777|fs.ModeSticky, -1, -1)
	require.NoError(t, os.Symlink(sticky, dir+"/link"))
	require.NoError(t, os.WriteFile(dir+"/file", []byte("data"), 0o600))
	cases := map[string]string{
		"dn":                     "absolute path",
		dir + "/":                "slash",
		strings.Repeat("/x", 54): "want at most 107",
		sticky + "/private/dn":   "/sticky is world-writable",
		dir + "/link/dn":         "/link is world-writable",
		dir + "/file":            "not a socket",
		dir + "/file/dn":         "not a directory",
	}
	if os.Chown(t.TempDir(), 7, 7) == nil { // only a privileged user can give files away
		cases[mkdir("/group", 0o770, 0, 7)+"/dn"] = "group-writable"
		cases[mkdir("/other", 0o755, 7, 0)+"/dn"] = "belongs to user 7"
		require.NoError(t, PrepareDir(mkdir("/wheel", 0o770, 0, 0)+"/dn"))
	}
	for path, want := range cases {
		_, err := Listen(path)
		require.ErrorContains(t, err, want, path)
	}
	require.NoDirExists(t, sticky+"/private")

	t.Setenv("REDOUBT_TRUST_LOCAL_USERS", "1")
	require.NoError(t, PrepareDir(sticky+"/dn"))
}

func TestListenReplacesOnlyStaleSockets(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	dir := newSocketDir(t) + "/new"
	path := dir + "/dn"
	require.NoError(t, PrepareDir(path))
	require.NoError(t, syscall.Mknod(path, syscall.S_IFSOCK|0o600, 0)) // as a crash leaves it
	l, err := Listen(path)
	require.NoError(t, err)
	for name, want := range map[string]fs.FileMode{dir: 0o755, path: 0o666} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm())
	}
	_, err = Listen(path)
	require.ErrorContains(t, err, "another process listens")
	require.NoError(t, l.Close())
	require.NoFileExists(t, path)
}
