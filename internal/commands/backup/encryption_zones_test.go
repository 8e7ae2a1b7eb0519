package backup

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/security/kms"
)

// A backup of an encryption zone contains only ciphertext, and is restored only where clients can
// decrypt it.
func TestEncryptionZoneIsSavedAsCiphertext(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1, KMS: true})
	ctx := t.Context()
	hdfs := c.Client()
	dir := t.TempDir()
	keys, err := kms.Open(c.KeyProvider(), kms.Options{User: c.User()})
	require.NoError(t, err)
	defer keys.Close()
	for _, name := range []string{"one", "two"} {
		require.NoError(t, keys.CreateKey(ctx, kms.NewKey{Metadata: kms.Metadata{Name: name}}))
		err := hdfs.Mkdirs(ctx, "/"+name, client.MkdirsOptions{})
		require.NoError(t, err)
		require.NoError(t, hdfs.Admin().CreateEncryptionZone(ctx, "/"+name, name))
	}
	w, err := hdfs.Create(ctx, "/one/f", client.CreateOptions{})
	require.NoError(t, err)
	_, err = io.WriteString(w, "the secret")
	require.NoError(t, err)
	require.NoError(t, w.Close())

	for _, l := range []struct {
		line string
		code int
		says string
	}{
		{"create saved", 0, "1 files copied"},
		{"restore saved --path /one --to /back", 0, "1 files restored"},
		{"restore saved --path /one --to /back", 0, "0 files restored"},
		{"restore saved --path /one/f --to /plain", 1, "restore it into an encryption zone"},
		{"restore saved --path /one/f --to /two/f", 1, "encrypted with the key one, but this zone has the key two"},
	} {
		var out bytes.Buffer
		code := Run(ctx, &cli.Env{Stdout: &out, Stderr: &out, User: c.User(), Dir: dir}, append([]string{"-fs", c.URI()}, strings.Fields(l.line)...))
		require.Equal(t, l.code, code, "%s: %s", l.line, &out)
		require.Contains(t, out.String(), l.says, l.line)
	}
	back, err := hdfs.Open(ctx, "/back/f")
	require.NoError(t, err)
	defer back.Close()
	text, err := io.ReadAll(back)
	require.NoError(t, err)
	require.Equal(t, "the secret", string(text))
	for _, refused := range []string{"/plain", "/two/f"} {
		_, err := hdfs.Stat(ctx, refused)
		require.ErrorIs(t, err, os.ErrNotExist, refused)
	}
	require.NoError(t, filepath.WalkDir(dir, func(name string, _ os.DirEntry, err error) error {
		text, _ := os.ReadFile(name)
		require.NotContains(t, string(text), "the secret", name)
		return err
	}))
}
