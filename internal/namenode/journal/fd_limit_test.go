package journal

import (
	"strings"
	"syscall"
	"testing"

	"redoubt/internal/test/faultfs"

	"github.com/stretchr/testify/require"
)

// When clients have exhausted the file descriptors, a roll or checkpoint must not stop the
// NameNode. The journal continues in the same segment.
func TestRollSurvivesDescriptorExhaustion(t *testing.T) {
	for _, scarce := range []error{syscall.EMFILE, syscall.ENFILE} {
		fs := faultfs.New(newFormattedFS(t, "/a", "/b"))
		m := newListMachine()
		j := mustOpen(t, testOptions(fs, m, "/a", "/b"))
		proposeNumberedRecords(t, j, 1, 5)
		fs.SetHook(faultfs.FailOn(scarce, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Open || op.Kind == faultfs.Create || op.Kind == faultfs.SyncDir
		}))
		_, err := j.Roll(background)
		var put *FDLimitError
		require.ErrorAs(t, err, &put)
		require.ErrorIs(t, err, scarce)
		_, err = j.Checkpoint(background)
		require.ErrorAs(t, err, &put)
		proposeNumberedRecords(t, j, 6, 9)
		for _, d := range j.Stats().Dirs {
			require.True(t, d.Alive, "%+v", d)
		}
		require.Contains(t, strings.Join(listFiles(t, fs, "/a"), " "), "edits_inprogress_0000000000000000001")

		fs.SetHook(nil)
		first, err := j.Roll(background)
		require.NoError(t, err)
		require.EqualValues(t, 10, first)
		proposeNumberedRecords(t, j, 10, 12)
		require.NoError(t, j.Close())
		again := newListMachine()
		j = mustOpen(t, testOptions(fs, again, "/a", "/b"))
		require.Equal(t, m, again)
		require.NoError(t, j.Close())
	}
}
