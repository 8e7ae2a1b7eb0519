package blockstore

import (
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

var failSyncAndRemove = faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
	return op.Kind == faultfs.Sync || op.Kind == faultfs.Remove
})

func TestTempFileOfFailedWriteIsRemovedWithoutRestart(t *testing.T) {
	for name, write := range map[string]func(s *Store, v *volume, meta string) error{
		"watermark": func(s *Store, _ *volume, _ string) error {
			return s.SetWatermark(Watermark{Epoch: 2})
		},
		"upgrade trash": func(_ *Store, v *volume, meta string) error {
			return v.moveReplicaFiles(v.dataPath(1, inFinalized), meta, v.tmp)
		},
		"copy": func(_ *Store, v *volume, meta string) error {
			return v.replaceFileWithCopy(meta, strings.NewReader("x"), 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := faultfs.New(vfs.NewMem())
			s := openTestStore(t, testConfig(disk, "/v"))
			writeReplica(t, s, 1, 1, patternBytes(1300))
			require.NoError(t, s.SetWatermark(Watermark{Epoch: 1}))
			v := s.volumes()[0]
			meta := v.metaPath(1, 1, inFinalized)
			list := func() (names []string) {
				for _, dir := range []string{"/v/current", v.tmp, path.Dir(meta)} {
					entries, err := disk.ReadDir(dir)
					require.NoError(t, err)
					for _, e := range entries {
						names = append(names, e.Name)
					}
				}
				return names
			}
			before := list()

			disk.SetHook(failSyncAndRemove)
			require.Error(t, write(s, v, meta))
			s.RetryDeletions()
			require.Len(t, list(), len(before)+1)
			disk.SetHook(nil)
			s.RetryDeletions()
			require.Equal(t, before, list())

			disk.ResetTrace()
			s.RetryDeletions()
			require.Empty(t, disk.Trace(), "nothing is left to retry")
		})
	}
}

func TestTempFileInUseIsNotRemoved(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(disk, "/v"))
	disk.SetHook(failSyncAndRemove)
	require.Error(t, s.SetWatermark(Watermark{Epoch: 1}))
	disk.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Rename {
			s.RetryDeletions()
		}
		return faultfs.Fault{}
	})
	require.NoError(t, s.SetWatermark(Watermark{Epoch: 2}))
	disk.SetHook(nil)
}
