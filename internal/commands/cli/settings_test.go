package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Deprecated setting names work both with -D and in files. A setting that is invalid or has no
// effect causes an error or a warning.
func TestShellSettingsAreValidated(t *testing.T) {
	var errOut bytes.Buffer
	options := func(args ...string) (*Env, error) {
		errOut.Reset()
		e, _, err := (&Env{Stderr: &errOut}).ParseGenericOptions(append(args, "-ls"))
		return e, err
	}
	e, err := options("-D", "dfs.block.size=2m", "-fs", "hdfs://h:1", "-D", "dfs.client.use.datanode.hostname=true")
	require.NoError(t, err)
	files, err := e.Config.FileCreationSettings()
	require.NoError(t, err)
	require.Equal(t, int64(2<<20), files.BlockSize)
	require.Empty(t, errOut.String())

	_, err = options("-D", "dfs.replicaton=1", "-D", "dfs.datanode.du.reserved=1", "-D", "dfs.datanode.socket.write.timeout=1", "-D", "yarn.x=1")
	require.NoError(t, err)
	require.Equal(t, `fs: warning: -D dfs.datanode.du.reserved, dfs.datanode.socket.write.timeout: applies only to the DataNode
fs: warning: -D dfs.replicaton: unknown property; did you mean dfs.replication?
fs: warning: -D yarn.x: unknown property
`, errOut.String())

	_, err = options("-D", "dfs.trustedchannel.resolver.class=Mine")
	require.EqualError(
		t,
		err,
		`-D: dfs.trustedchannel.resolver.class = "Mine": want org.apache.hadoop.hdfs.protocol.datatransfer.TrustedChannelResolver: dfs.data.transfer.protection applies to all peers`,
	)
	_, err = options("-D", "dfs.http.policy=HTTPS_ONLY")
	require.NoError(t, err, "servers' business")

	file := filepath.Join(t.TempDir(), "site.xml")
	require.NoError(
		t,
		os.WriteFile(file, []byte(`<configuration><property><name>hadoop.security.authentication</name><value>ldap</value></property></configuration>`), 0o600),
	)
	_, err = options("-conf", file)
	require.ErrorContains(t, err, file+`:1: hadoop.security.authentication = "ldap": want`)
}
