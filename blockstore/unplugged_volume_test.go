package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// A write that is under way when its volume's path changes leaves nothing at that path, where the
// next startup would find an incomplete volume. No further write begins.
func TestVolumeIsNotRedirectedByItsPath(t *testing.T) {
	for _, isReplaced := range []bool{false, true} {
		disk := vfs.NewMem()
		s, w := openStoreWithRBW(t, disk)
		require.NoError(t, disk.Rename("/v", "/hidden"))
		if isReplaced {
			require.NoError(t, disk.MkdirAll("/v"))
		}
		r, err := w.Finalize()
		require.NoError(t, err)
		require.NoError(t, s.volumes()[0].updateCorruptionMarkerFile(9, failedSuffix))
		require.ErrorIs(t, s.Volumes()[0].Err, vfs.ErrPathChanged)
		_, err = s.Create(CreateOptions{Block: testBlock(2, 1)})
		require.ErrorIs(t, err, vfs.ErrPathChanged)
		require.ErrorIs(t, s.volumes()[0].failureCause(), vfs.ErrPathChanged)
		require.NoError(t, s.Close())
		entries, err := disk.ReadDir("/v")
		require.Equal(t, isReplaced, err == nil)
		require.Empty(t, entries)
		_, err = readRange(openTestStore(t, testConfig(disk, "/hidden")), r.Block, 0, r.Block.Length)
		require.NoError(t, err)
	}
}
