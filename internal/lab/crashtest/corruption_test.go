package crashtest

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

func TestCorruptReplicaMustBeReplacedOrRemoved(t *testing.T) {
	disk := t.TempDir()
	data := make([]byte, 100)
	for _, name := range []string{"finalized/a/blk_1", "finalized/a/blk_1_5.meta", "rbw/blk_2"} {
		path := filepath.Join(disk, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, data, 0o644))
	}
	ranges, err := corruptFiles(disk, replicaPattern, rand.New(rand.NewPCG(1, 0)))
	require.NoError(t, err)
	require.Len(t, ranges, 1)
	s := &server{corrupt: ranges}
	assert.ErrorContains(t, s.checkCorruptionRepaired(), "blk_1 is still corrupt")
	require.NoError(t, os.WriteFile(ranges[0].path, data, 0o644))
	assert.NoError(t, s.checkCorruptionRepaired())
	require.NoError(t, os.Remove(ranges[0].path))
	assert.NoError(t, s.checkCorruptionRepaired())
}
