package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Redoubt's shell cannot get keys from a Java key store. If a Hadoop cluster keeps an encryption
// zone's keys there, the shell must refuse to read or write the zone's files, say why, and leave
// them unchanged.
func TestShellRejectsZoneBackedByJavaKeyStore(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	dir := t.TempDir()
	keys := "jceks://file" + filepath.Join(dir, "keys.jceks")
	out, err := exec.Command("./hadoop", "java", "org.apache.hadoop.crypto.key.KeyShell", "create", "zonekey", "-provider", keys).CombinedOutput()
	require.NoError(t, err, "%s", out)
	c := startHadoop(t, 1, "-Dhadoop.security.key.provider.path="+keys)

	local := filepath.Join(dir, "plain")
	require.NoError(t, os.WriteFile(local, randomBytes(1<<20), 0o644))
	for _, line := range [][]string{
		{"fs", "-mkdir", "-p", "/zone", "/plain"},
		{"crypto", "-createZone", "-keyName", "zonekey", "-path", "/zone"},
		{"fs", "-put", local, "/zone/f"},
		{"fs", "-put", local, "/plain/f"},
	} {
		r := c.runHadoopTool(t, "root", line[0], line[1:]...)
		require.Zero(t, r.code, "%v: %s%s", line, r.out, r.err)
	}
	const path, wantErr = "/zone/f", "is not a key server URI: want kms://"
	for _, line := range [][]string{
		{"-cat", path}, {"-text", path}, {"-head", path}, {"-tail", path}, {"-get", path, filepath.Join(dir, "got")},
		{"-cp", path, "/plain/copy"}, {"-getmerge", "/zone", filepath.Join(dir, "merged")}, {"-cat", "/plain/f", path},
		{"-appendToFile", local, path}, {"-put", local, "/zone/new"},
	} {
		r := c.runRedoubtTool(t, "root", "", "fs", line...)
		require.NotZero(t, r.code, "%v", line)
		require.Contains(t, r.err, wantErr, "%v", line)
		if line[1] == path {
			require.Empty(t, r.out, "%v", line)
		}
	}
	require.NoFileExists(t, filepath.Join(dir, "got"))
	require.Equal(t, 1, c.runRedoubtTool(t, "root", "", "fs", "-test", "-e", "/plain/copy").code)
	require.Equal(
		t,
		c.runHadoopTool(t, "root", "fs", "-checksum", path),
		c.runRedoubtTool(t, "root", "", "fs", "-checksum", path),
		"of the ciphertext, as Hadoop's",
	)
	require.Equal(t, "/zone/.Trash\n/zone/f\n", c.runHadoopTool(t, "root", "fs", "-ls", "-C", "/zone").out)
	require.Equal(t, emptyOpenFilesListing, c.runHadoopTool(t, "root", "dfsadmin", "-listOpenFiles").out, "no lease is left behind")
	for _, line := range [][]string{{"-ls", "-e", "/", "/zone", "/plain"}, {"-count", "-e", "-v", "/", "/plain/f", path}} {
		require.Equal(t, c.runHadoopTool(t, "root", "fs", line...), c.runRedoubtTool(t, "root", "", "fs", line...), "%v", line)
	}
}

const emptyOpenFilesListing = "Client Host         \tClient Name         \tOpen File Path\n"
