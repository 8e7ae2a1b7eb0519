package vfstest_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

func TestOSConformance(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return vfs.OS(), t.TempDir() })
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return vfs.NoSync(), t.TempDir() })
}

func TestMemConformance(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		m := vfs.NewMem()
		require.NoError(t, m.MkdirAll("/some/dir"))
		return m, "/some/dir"
	})
}

// The file system returned by Mem.CrashClone also passes the conformance suite.
func TestCrashCloneConformance(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		m := vfs.NewMem()
		require.NoError(t, m.MkdirAll("/some/dir"))
		return m.CrashClone(vfs.Choice{}), "/some/dir"
	})
}

func TestFaultFSConformance(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return faultfs.New(vfs.NewMem()), "/" })
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return faultfs.New(vfs.OS()), t.TempDir() })
}

func TestSymlinkConformance(t *testing.T) {
	t.Run("OS", func(t *testing.T) {
		vfstest.RunSymlinkTests(t, func(t *testing.T) (vfs.FS, string, vfstest.Linker) { return vfs.OS(), t.TempDir(), os.Symlink })
	})
	t.Run("Mem", func(t *testing.T) {
		vfstest.RunSymlinkTests(t, func(*testing.T) (vfs.FS, string, vfstest.Linker) {
			m := vfs.NewMem()
			return m, "/", m.Symlink
		})
	})
	t.Run("FaultFS", func(t *testing.T) {
		vfstest.RunSymlinkTests(t, func(*testing.T) (vfs.FS, string, vfstest.Linker) {
			m := vfs.NewMem()
			return faultfs.New(m), "/", m.Symlink
		})
	})
}
