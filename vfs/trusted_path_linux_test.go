package vfs_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"redoubt/vfs"
)

// During path resolution, an attacker replaces an already checked directory with a symbolic link.
// The link must not be followed.
func TestPathWalkResistsSymlinkSwap(t *testing.T) {
	skipUnlessChownIsAllowed(t)
	dir := t.TempDir()
	createDirTreeFromSpec(t, dir, "victim own 0755\nhome other 0755\nhome/data own 0755\nhome/link other -> victim")
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for err == nil {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
				err = unix.Renameat2(unix.AT_FDCWD, dir+"/home/data", unix.AT_FDCWD, dir+"/home/link", unix.RENAME_EXCHANGE)
			}
		}
		<-stop
		stopped <- err
	}()
	made := 0
	// Every attempt fails for as long as the attacker is descheduled with the link in place.
	deadline := time.Now().Add(time.Minute)
	for i := 0; i < 300 || made == 0 && time.Now().Before(deadline); i++ {
		if vfs.OS().MkdirAll(fmt.Sprintf("%s/home/data/%d", dir, i)) == nil {
			made++
		}
	}
	close(stop)
	require.NoError(t, <-stopped)
	require.Positive(t, made)
	left, err := os.ReadDir(dir + "/victim")
	require.NoError(t, err)
	require.Empty(t, left)
}
