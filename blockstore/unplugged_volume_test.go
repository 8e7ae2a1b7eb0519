package blockstore

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

// If a volume's directory vanishes during a write, finalizing the replica must not re-create it.
// The next startup would otherwise find an incomplete volume there.
func TestUnpluggedVolumeIsNotRecreated(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	v := &volume{fs: vfs.OS(), dir: dir, pool: dir + "/current/BP-1/current"}
	v.setFanOut(32)
	require.Error(t, v.createFinalizedDirIfMissing(dfs.FirstBlockID))
	require.NoDirExists(t, dir)
	require.NoError(t, v.fs.MkdirAll(v.pool+"/finalized"))
	require.NoError(t, v.createFinalizedDirIfMissing(dfs.FirstBlockID))
	require.DirExists(t, v.replicaDirPath(dfs.FirstBlockID, inFinalized))
}
