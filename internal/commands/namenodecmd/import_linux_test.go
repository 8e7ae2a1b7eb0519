package namenodecmd

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestImportRefusesWhileHadoopRuns(t *testing.T) {
	dir := copyHadoopSample(t, "random-3.4.3")
	lock, err := os.Create(dir + "/in_use.lock")
	require.NoError(t, err)
	defer lock.Close()
	// This lock conflicts like Java's, but also within one process.
	require.NoError(t, unix.FcntlFlock(lock.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	before := listTree(t, dir)
	code, _, errText := runCommand(t, nil, "import", dir, nameDirFlag(dir))
	require.Equal(t, 1, code)
	require.Contains(t, errText, lock.Name())
	require.Equal(t, before, listTree(t, dir))
}
