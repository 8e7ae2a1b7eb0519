package admin

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/security/kms"
)

// TestCryptoRejectsInvalidUse checks how the "fs crypto" command reports user errors. Its
// successful use is tested in the keys package.
func TestCryptoRejectsInvalidUse(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1, KMS: true})
	keys, err := kms.Open(c.KeyProvider(), kms.Options{User: c.User()})
	require.NoError(t, err)
	defer keys.Close()
	require.NoError(t, keys.CreateKey(t.Context(), kms.NewKey{Metadata: kms.Metadata{Name: "k"}}))
	for _, dir := range []string{"/zone", "/full/dir"} {
		err := c.Client().Mkdirs(t.Context(), dir, client.MkdirsOptions{Mode: new(dfs.Mode(0o777))})
		require.NoError(t, err)
	}
	require.NoError(t, c.Client().Admin().CreateEncryptionZone(t.Context(), "/zone", "k"))
	for _, l := range []struct{ user, line, says string }{
		{c.User(), "-createZone -path /full/dir", "-keyName"},
		{c.User(), "-createZone -keyName k", "-path"},
		{c.User(), "-createZone -keyName none -path /full/dir", "Key none doesn't exist"},
		{c.User(), "-createZone -keyName k -path /none", "cannot find /none"},
		{c.User(), "-createZone -keyName k -path /full", "non-empty directory"},
		{c.User(), "-createZone -keyName k -path /zone", "is already an encryption zone"},
		{c.User(), "-provisionTrash -path /full", "is not an encryption zone"},
		{c.User(), "-reencryptZone -start -path /full", "is not the root of an encryption zone"},
		{c.User(), "-reencryptZone -cancel -path /zone", "is not under re-encryption"},
		{"alice", "-createZone -keyName k -path /full/dir", "Superuser privilege is required"},
		{"alice", "-listZones", "Superuser privilege is required"},
		{"alice", "-reencryptZone -start -path /zone", "Superuser privilege is required"},
	} {
		var out bytes.Buffer
		code := Crypto(t.Context(), &cli.Env{Stdout: &out, Stderr: &out, User: l.user}, append([]string{"-fs", c.URI()}, strings.Fields(l.line)...))
		require.NotZero(t, code, l.line)
		assert.Contains(t, out.String(), l.says, l.line)
	}
}
