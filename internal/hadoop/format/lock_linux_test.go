package format

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"redoubt/vfs"
)

func TestInspectRejectsDirectoryInUse(t *testing.T) {
	for _, lock := range []string{"/n/in_use.lock", "/a/ns/in_use.lock"} {
		root := t.TempDir()
		fsys := newCluster(t, files{lock: []byte("42@host")}).write(t, vfs.OS(), root)
		names, journals := []string{root + "/n/current"}, []string{root + "/a"}
		s, err := Inspect(fsys, names, journals)
		require.NoError(t, err, "a lock file that nobody holds")

		// This kind of fcntl lock looks like another process's, even to its own.
		file, err := os.OpenFile(root+lock, os.O_RDWR, 0)
		require.NoError(t, err)
		require.NoError(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
		_, err = Inspect(fsys, names, journals)
		require.ErrorContains(t, err, lock+` is locked by "42@host"`)
		require.ErrorContains(t, s.CheckUnchanged(), "still running")
		require.NoError(t, file.Close())
	}
}
