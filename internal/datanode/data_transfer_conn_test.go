package datanode

import (
	"errors"
	"io"
	"io/fs"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestDiskErrorIsNotADisconnect(t *testing.T) {
	reset := &net.OpError{Op: "write", Err: syscall.ECONNRESET}
	disk := &dfs.Error{Err: &fs.PathError{Op: "write", Err: syscall.EIO}}
	require.True(t, isDisconnect(io.EOF))
	require.True(t, isDisconnect(reset))
	require.False(t, isDisconnect(disk))
	require.False(t, isDisconnect(errors.Join(disk, reset)))
}
