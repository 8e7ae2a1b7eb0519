package cli

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

// On a terminal, known HDFS error messages are followed by a troubleshooting hint.
func TestKnownErrorsPrintTroubleshootingHint(t *testing.T) {
	const written = "File /f could only be written to "
	for _, c := range []struct{ message, want string }{
		{written + "0 of the 1 minReplication nodes. There are 0 datanode(s) running and no node(s) are excluded in this operation.", ""},
		{written + "4 of the 6 required nodes for RS-6-3-1024k. There are 4 datanode(s) running and no node(s) are excluded in this operation.", "-verifyClusterSetup"},
		{"Policy 'RS-3-2' does not match any enabled erasure coding policies: [RS-6-3-1024k].", "-enablePolicy"},
		{"The policy name rs does not exist", "-listPolicies"},
		{"Token for real user: , can't be found in cache", "cancelled"},
		{"File does not exist: /Token has expired", ""},
		{"`/The policy name rs does not exist': File exists", ""},
		{"`/does not match any enabled erasure coding policies': File exists", ""},
		{"`/could only be written to 4 of the 6 required nodes for': File exists", ""},
	} {
		file, err := os.Create(filepath.Join(t.TempDir(), "screen"))
		require.NoError(t, err)
		(&Env{Stderr: NewTerminalWriter(file)}).PrintHint(errors.New(c.message))
		require.NoError(t, file.Close())
		output, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		require.Contains(t, string(output), c.want, c.message)
		require.Equal(t, c.want == "", len(output) == 0, c.message)
	}
}
