package vfs

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestUsageIgnoresPreferredTransferSize(t *testing.T) {
	st := unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bavail: 90}
	require.Equal(t, Usage{Capacity: 100 * 4096, Free: 90 * 4096}, usageFromStatfs(&st))
}
