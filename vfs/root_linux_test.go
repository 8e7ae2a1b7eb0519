package vfs_test

import (
	"path"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/long"
	"redoubt/vfs"
)

func TestMountDoesNotRedirectRoot(t *testing.T) {
	long.SkipUnlessEnabled(t)
	for _, below := range []string{".", "vol"} {
		top := t.TempDir()
		dir := path.Join(top, below)
		root, lock := createRoot(t, vfs.OS(), dir)
		if err := syscall.Mount("tmpfs", top, "tmpfs", 0, ""); err != nil {
			t.Skipf("needs the privilege to mount: %v", err)
		}
		t.Cleanup(func() { _ = syscall.Unmount(top, syscall.MNT_DETACH) })
		useEveryOperation(t, root, dir)
		require.Empty(t, listNames(t, vfs.OS(), top))
		require.ErrorIs(t, lock.CheckPath(), vfs.ErrPathChanged)

		_, mounted := createRoot(t, vfs.OS(), dir)
		require.NoError(t, mounted.Close())
		require.NoError(t, syscall.Unmount(top, 0))
		require.NoError(t, lock.CheckPath())
	}
}
