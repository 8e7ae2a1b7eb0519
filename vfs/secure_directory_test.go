//go:build unix

package vfs_test

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
	"redoubt/vfs"
)

// skipUnlessChownIsAllowed skips a test that needs files of another user. Root in an unprivileged
// container may be unable to create them.
func skipUnlessChownIsAllowed(t *testing.T) {
	if err := os.Chown(t.TempDir(), 54321, 54321); err != nil {
		t.Skipf("needs the privilege to give files to another user: %v", err)
	}
}

func filePerm(t *testing.T, name string) fs.FileMode {
	info, err := os.Stat(name)
	require.NoError(t, err)
	return info.Mode().Perm()
}

// TestFileModesExcludeOtherUsers checks that, as in HDFS, other local users cannot read a node's
// files, which would bypass HDFS permissions.
func TestFileModesExcludeOtherUsers(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	for _, tc := range []struct {
		disk      vfs.FS
		dir, file fs.FileMode
	}{{vfs.OS(), 0o700, 0o600}, {vfs.OSPerm(0o750), 0o750, 0o640}} {
		dir := filepath.Join(t.TempDir(), "parent", "vol")
		require.NoError(t, os.MkdirAll(dir, 0o777))
		require.NoError(t, os.Chmod(dir, 0o777))
		require.NoError(t, os.Chmod(filepath.Join(dir, "..", ".."), 0o755))
		root, err := tc.disk.OpenRoot(dir)
		require.NoError(t, err)
		require.Contains(t, root.Warning, "every user may write to "+filepath.Dir(dir))
		require.Equal(t, tc.dir, filePerm(t, dir), "one that was there")
		require.NoError(t, os.Chmod(filepath.Dir(dir), 0o755))
		root, err = tc.disk.OpenRoot(dir)
		require.NoError(t, err)
		require.NotContains(t, root.Warning, filepath.Dir(dir))
		require.NoError(t, root.MkdirAll(dir+"/current/sub"))
		f, err := root.Create(dir + "/current/sub/a")
		require.NoError(t, err)
		require.NoError(t, f.Close())
		require.NoError(t, root.Publish(dir+"/current/p", func(io.Writer) error { return nil }))
		l, err := root.Lock(dir + "/in_use.lock")
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.Equal(t, tc.dir, filePerm(t, dir+"/current"))
		require.Equal(t, tc.dir, filePerm(t, dir+"/current/sub"))
		for _, name := range []string{"/current/sub/a", "/current/p", "/in_use.lock"} {
			require.Equal(t, tc.file, filePerm(t, dir+name), name)
		}
	}
}

// OpenRoot rejects another user's directory, because its owner could replace everything in it.
func TestOtherUsersDataDirIsRejected(t *testing.T) {
	skipUnlessChownIsAllowed(t)
	dir := filepath.Join(t.TempDir(), "vol")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.Chown(dir, 54321, 54321))
	_, err := vfs.OS().OpenRoot(dir)
	require.ErrorContains(t, err, "it belongs to user 54321")
	inside := filepath.Join(dir, "name")
	require.NoError(t, os.Mkdir(inside, 0o700))
	root, err := vfs.OS().OpenRoot(inside)
	require.NoError(t, err)
	require.Contains(t, root.Warning, dir+" belongs to user 54321")
}

// Lock does not write to a file that may belong to another user.
func TestLockRejectsUntrustedFile(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/precious", []byte("precious"), 0o600))
	require.NoError(t, os.Link(dir+"/precious", dir+"/in_use.lock"))
	_, err := vfs.OS().Lock(dir + "/in_use.lock")
	require.ErrorContains(t, err, "other hard links")
	require.NoError(t, syscall.Mkfifo(dir+"/pipe", 0o600))
	_, err = vfs.OS().Lock(dir + "/pipe")
	require.ErrorContains(t, err, "not a regular file")
	data, err := os.ReadFile(dir + "/precious")
	require.NoError(t, err)
	require.Equal(t, "precious", string(data))
}
