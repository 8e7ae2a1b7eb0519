package array

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
	"redoubt/vfs/faultfs"
)

// requireDurableFile checks a file of a three-disk array after a power failure and the loss of
// each disk in turn.
func requireDurableFile(t *testing.T, m *vfs.Mem, name string, want []byte) {
	t.Helper()
	for _, lost := range []string{"/m0", "/m1", "/m2"} {
		crashed := m.CrashClone(vfs.Choice{})
		require.NoError(t, simulateDiskLoss(crashed, lost))
		a := mustOpen(t, configWithDisksOnOneFS(crashed, 3))
		require.Equal(t, want, mustReadFile(t, a, name), "without %s", lost)
		require.NoError(t, a.Close())
	}
}

// When one disk is full, a log batch is written again. A duplicate would end the other disks' logs.
func TestRetriedLogBatchIsNotDuplicated(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	x := faultfs.New(m)
	a := mustOpen(t, configWithDisksOnOneFS(x, 3))
	var failed atomic.Bool
	x.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		isLogWrite := op.Kind == faultfs.Write && strings.HasPrefix(op.Name, "/m0/meta/log.")
		return isLogWrite && !failed.Swap(true)
	}))
	require.NoError(t, a.MkdirAll("/d"))
	require.True(t, failed.Load())
	mustWriteFile(t, a, "/b", randomBytes(2, 3000))
	requireDurableFile(t, m, "/b", randomBytes(2, 3000))
}
