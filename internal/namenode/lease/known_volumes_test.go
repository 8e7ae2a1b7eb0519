package lease

import (
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
	"redoubt/vfs/faultfs"
)

func TestKnownVolumesAreAwaitedAfterPowerFailure(t *testing.T) {
	fs := vfs.NewMem()
	reload := func() *KnownVolumes { return LoadKnownVolumes(fs.CrashClone(vfs.Choice{}), "/") }
	a, both := map[string]bool{"a": true}, map[string]bool{"a": true, "b": true}
	v := LoadKnownVolumes(fs, "/")
	require.NoError(t, v.Add("a", "", false))
	require.False(t, reload().IsSubsetOf(both), "an open file may be on an unlisted volume")
	require.NoError(t, v.Add("a", "", true))
	require.True(t, reload().IsSubsetOf(a))
	require.NoError(t, v.Add("b", "", false))
	require.False(t, reload().IsSubsetOf(a))
	require.True(t, reload().IsSubsetOf(both))

	restarted := reload()
	for id := range both {
		require.False(t, restarted.HaveAllReturned())
		require.NoError(t, restarted.Add(id, "", false))
	}
	require.True(t, restarted.HaveAllReturned())

	require.NoError(t, v.RemoveUnreported(func() map[string]bool { return a }))
	require.True(t, reload().IsSubsetOf(a))
	require.False(t, reload().IsSubsetOf(nil))
}

func TestIncompleteVolumeListIsNotTrusted(t *testing.T) {
	disk := vfs.NewMem()
	fs := faultfs.New(disk)
	a := map[string]bool{"a": true}
	v := LoadKnownVolumes(fs, "/")
	require.NoError(t, v.Add("a", "", true))
	isWrite := func(op faultfs.Op) bool { return op.Kind == faultfs.Write }
	fs.SetHook(faultfs.FailOn(syscall.ENOSPC, isWrite))
	require.ErrorIs(t, v.Add("b", "", false), syscall.ENOSPC)
	require.False(t, LoadKnownVolumes(disk.CrashClone(vfs.Choice{}), "/").IsSubsetOf(a))

	fs.SetHook(nil)
	require.NoError(t, fs.Publish(v.name, func(w io.Writer) error {
		_, err := io.WriteString(w, strings.Replace(v.encodeLocked(), "volume=b\n", "", 1))
		return err
	}))
	require.False(t, LoadKnownVolumes(fs, "/").IsSubsetOf(a))
}

func TestDataNodeIsAbsentOnlyIfAllItsVolumesAre(t *testing.T) {
	fs := vfs.NewMem()
	v := LoadKnownVolumes(fs, "/")
	for id, addr := range map[string]string{"a1": "a:1", "a2": "a:1", "b1": "b:1", "b2": "b:1"} {
		require.NoError(t, v.Add(id, "old:1", false))
		require.NoError(t, v.Add(id, addr, false))
	}
	present, absent := LoadKnownVolumes(fs, "/").CountDataNodes(map[string]bool{"a2": true})
	require.Equal(t, 1, present)
	require.Equal(t, 1, absent)
}
