package journal

import (
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// writeOldVersionFile writes the VERSION file of release 0.2.0 to /a.
func writeOldVersionFile(t *testing.T, fs vfs.FS) {
	body, _, _ := strings.Cut(string(encodeVersionFile(cluster)), "editsVersion=")
	require.NoError(t, fs.Publish("/a/current/VERSION", func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%schecksum=%08x\n", body, crc32.Checksum([]byte(body), protocol.Castagnoli))
		return err
	}))
}

// An intact directory beside it does not make an old directory count as failed.
func TestDirOfUnsupportedReleaseIsRefusedUnchanged(t *testing.T) {
	for _, dirs := range [][]string{{"/a"}, {"/b", "/a"}} {
		mem, _ := newDiskWithCheckpoints(t, dirs...)
		writeOldVersionFile(t, mem)
		before := readAllFiles(t, mem, "/a")

		opt := testOptions(mem, newListMachine(), dirs...)
		_, openErr := Open(t.Context(), opt)
		_, inspectErr := Inspect(mem, dirs)
		for _, err := range []error{openErr, inspectErr, RejectIncompatibleDirs(mem, dirs, nil)} {
			require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
			require.ErrorContains(t, err, "/a/current/VERSION")
			require.ErrorContains(t, err, "release 0.6.0 first")
		}
		require.Equal(t, before, readAllFiles(t, mem, "/a"))
	}
}
