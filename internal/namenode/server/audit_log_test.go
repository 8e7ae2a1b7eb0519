package server

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

// Full audit logs are rotated, and the oldest backup is deleted.
func TestAuditLogIsBounded(t *testing.T) {
	name := filepath.Join(t.TempDir(), "logs", "hdfs-audit.log")
	w, err := OpenAuditLog(name, nil)
	require.NoError(t, err)
	a := w.(*rotatingAuditFile)
	a.limit = 10
	for i := range 30 {
		_, err := fmt.Fprintf(a, "line %d\n", i+10)
		require.NoError(t, err)
	}
	require.NoError(t, a.Close())
	for file, want := range map[string]string{"": "line 39\n", ".1": "line 38\n", ".8": "line 31\n"} {
		text, err := os.ReadFile(name + file)
		require.NoError(t, err)
		require.Equal(t, want, string(text))
	}
	require.NoFileExists(t, name+".9")

	w, err = OpenAuditLog(name, nil)
	require.NoError(t, err)
	_, err = w.Write([]byte("more\n"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "line 39\nmore\n", string(text))

	w, err = OpenAuditLog("none", nil)
	require.NoError(t, err)
	require.Nil(t, w)
}
