//go:build unix

package vfs

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestDiskWithFewFreeInodesIsFull(t *testing.T) {
	for name, c := range map[string]struct {
		st   unix.Statfs_t
		free int64
	}{
		"no count":             {unix.Statfs_t{}, 900},
		"none left":            {unix.Statfs_t{Files: 2000}, 0},
		"small disk, few left": {unix.Statfs_t{Files: 2000, Ffree: 200}, 0},
		"small disk":           {unix.Statfs_t{Files: 2000, Ffree: 300}, 900},
		"large disk, few left": {unix.Statfs_t{Files: 1e8, Ffree: 4000}, 0},
		"large disk":           {unix.Statfs_t{Files: 1e8, Ffree: 5000}, 900},
	} {
		c.st.Bsize = 10
		c.st.Blocks = 100
		c.st.Bavail = 90
		require.Equal(t, Usage{Capacity: 1000, Free: c.free}, usageFromStatfs(&c.st), name)
	}
}
