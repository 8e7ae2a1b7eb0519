//go:build unix

package vfs_test

import (
	"errors"
	"io"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

func forEachFS(t *testing.T, test func(t *testing.T, disk vfs.FS, dir string)) {
	watched := vfs.NewStallDetector(vfs.StallOptions{Timeout: time.Hour}).Watch(vfs.OS())
	for name, disk := range map[string]vfs.FS{"os": vfs.OS(), "volatile": vfs.NoSync(), "watched": watched, "mem": vfs.NewMem()} {
		t.Run(name, func(t *testing.T) { test(t, disk, t.TempDir()+"/vol") })
	}
}

func createRoot(t *testing.T, disk vfs.FS, dir string) (vfs.Root, *vfs.RootLock) {
	require.NoError(t, disk.MkdirAll(dir))
	root, err := disk.OpenRoot(dir)
	require.NoError(t, err)
	lock, err := vfs.LockRoot(root, dir+"/lock")
	require.NoError(t, err)
	require.NoError(t, lock.CheckPath())
	t.Cleanup(func() { lock.Close() })
	return root, lock
}

func listNames(t *testing.T, disk vfs.FS, dir string) (names []string) {
	entries, err := disk.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// useEveryOperation leaves only the file "kept" in dir.
func useEveryOperation(t *testing.T, f vfs.FS, dir string) {
	require.NoError(t, errors.Join(
		f.MkdirAll(dir+"/sub"),
		f.Publish(dir+"/sub/a", func(io.Writer) error { return nil }),
		errorOf(f.Stat(dir+"/sub/a")),
		errorOf(f.Usage(dir+"/sub")),
		f.SyncDir(dir+"/sub"),
		vfs.WriteProbeFile(f, dir+"/sub"),
		f.Rename(dir+"/sub/a", dir+"/kept"),
		errorOf(vfs.ReadFile(f, dir+"/kept", 1)),
		f.Remove(dir+"/sub"),
	))
	file, err := f.OpenWrite(dir + "/kept")
	require.NoError(t, err)
	require.NoError(t, file.Close())
	require.Equal(t, []string{"kept", "lock"}, listNames(t, f, dir))
}

func TestRootKeepsItsDirectoryWhenAnotherTakesItsPath(t *testing.T) {
	forEachFS(t, func(t *testing.T, disk vfs.FS, dir string) {
		routed := vfs.RouteToRoots(disk)
		root, lock := createRoot(t, routed, dir)
		require.NoError(t, errors.Join(disk.Rename(dir, dir+"2"), disk.MkdirAll(dir)))
		useEveryOperation(t, root, dir)
		useEveryOperation(t, routed, dir)
		require.ErrorIs(t, lock.CheckPath(), vfs.ErrPathChanged)
		for _, outside := range []string{dir + "2/kept", dir + "/../vol2/kept"} {
			require.ErrorIs(t, root.Remove(outside), fs.ErrInvalid)
		}
		require.NoError(t, lock.Close())
		require.ErrorIs(t, root.MkdirAll(dir+"/late"), fs.ErrClosed)
		require.ErrorIs(t, routed.MkdirAll(dir+"/late"), fs.ErrClosed)
		require.Empty(t, listNames(t, routed, dir))
		createRoot(t, routed, dir)
		useEveryOperation(t, routed, dir)
	})
}

func TestRemovedRootIsNotRecreated(t *testing.T) {
	forEachFS(t, func(t *testing.T, disk vfs.FS, dir string) {
		root, lock := createRoot(t, disk, dir)
		require.NoError(t, errors.Join(disk.Remove(dir+"/lock"), disk.Remove(dir)))
		require.ErrorIs(t, lock.CheckPath(), fs.ErrNotExist)
		require.ErrorIs(t, root.MkdirAll(dir+"/sub"), fs.ErrNotExist)
	})
}

func TestRootTakesRelativeNames(t *testing.T) {
	for _, dir := range []string{".", "vol", "./a/vol/"} {
		t.Chdir(t.TempDir())
		root, _ := createRoot(t, vfs.NoSync(), dir)
		useEveryOperation(t, root, dir)
	}
}

func TestRootConforms(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		routed, dir := vfs.RouteToRoots(vfs.OS()), t.TempDir()
		root, err := routed.OpenRoot(dir)
		require.NoError(t, err)
		t.Cleanup(func() { root.Close() })
		return routed, dir
	})
}
