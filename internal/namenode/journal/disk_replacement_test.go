package journal

import (
	"testing"

	"redoubt/internal/test/faultfs"

	"github.com/stretchr/testify/require"
)

// After a failed name directory's disk is replaced, the directory is restored if the new disk is
// blank, but not if it holds another cluster's files.
func TestOnlyBlankReplacementDiskIsRestored(t *testing.T) {
	mem := newFormattedFS(t, "/a", "/b")
	fs := faultfs.New(mem)
	m := newListMachine()
	var log memoryLog
	opt := testOptions(fs, m, "/a", "/b")
	opt.Logger = log.logger()
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 3)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	proposeNumberedRecords(t, j, 4, 5)
	fs.SetHook(nil)
	for _, name := range listFiles(t, mem, "/b") {
		require.NoError(t, mem.Remove("/b/current/"+name))
	}
	foreign := cluster
	foreign.ClusterID = "CID-foreign"
	b := newNameDir("/b", roleImagesAndLog)
	require.NoError(t, b.writeVersionFile(mem, foreign))
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.False(t, j.Stats().Dirs[1].Alive)
	require.Contains(t, log.String(), "CID-foreign")
	require.Equal(t, []string{"VERSION"}, listFiles(t, mem, "/b"), "another cluster's directory must stay unchanged")
	require.NoError(t, mem.Remove("/b/current/VERSION"))
	_, err = j.Checkpoint(background)
	require.NoError(t, err)
	require.True(t, j.Stats().Dirs[1].Alive)
	proposeNumberedRecords(t, j, 6, 7)
	require.NoError(t, j.Close())
	again := newListMachine()
	j = mustOpen(t, testOptions(mem, again, "/b"))
	require.Equal(t, m, again)
	require.NoError(t, j.Close())
}
