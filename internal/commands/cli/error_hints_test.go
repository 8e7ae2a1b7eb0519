package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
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

func TestOnlyUnreachableDataNodesSuggestExternalPort(t *testing.T) {
	const written = "File /f could only be written to 0 of the 1 minReplication nodes. There are "
	const read = "Could not obtain block: BP-1:blk_1_1 file=/f"
	for _, c := range []struct {
		message, cause string
		want           bool
	}{
		{read, "dial tcp 192.0.2.1:9866: connect: network is unreachable", true},
		{read, "dial tcp 192.0.2.1:9866: i/o timeout", true},
		{read, "client: DataNode 192.0.2.1:9866 does not respond", true},
		{"client: DataNode 192.0.2.1:9866 does not respond", "", true}, // from an append
		{read, "EOF", true},
		{read, "checksum error", false},
		{read, "No live nodes contain current block", false},
		{"Cannot obtain block length for blk_1_1 of /f", "dial tcp4: lookup nn: no such host", true},
		{"Unable to create new block.", "invalid block token", false},
		{written + "1 datanode(s) running and 1 node(s) are excluded in this operation.", "", true},
		{written + "0 datanode(s) running and no node(s) are excluded in this operation.", "", false},
		{"Call to 127.0.0.1:8020 failed on connection exception", "dial tcp 127.0.0.1:8020: connect: connection refused", false},
	} {
		var out strings.Builder
		(&Env{Stderr: &out}).PrintDataNodeHint(&dfs.Error{Msg: c.message, Err: errors.New(c.cause)})
		require.Equal(t, c.want, strings.Contains(out.String(), "redoubt.external.address"), "%s: %s", c.message, c.cause)
	}
}
