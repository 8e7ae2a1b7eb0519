package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// The advice for an unformatted directory is to format it, so its name must not lead there.
func TestDirectoryNameDoesNotMakeErrorUnformatted(t *testing.T) {
	dir := &nameDir{path: "/is not formatted"}
	require.True(t, IsUnformattedError(dir.interruptedFormatError()))
	require.False(t, IsUnformattedError(dfs.Errorf(dfs.IllegalState, "%s is in use", dir.path)))
}
