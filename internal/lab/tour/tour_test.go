package tour

import (
	"bytes"
	"crypto/rand"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/internal/commands/cli"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/testbin"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The tour runs with the real executable and its child processes.
func TestTourRunsEndToEnd(t *testing.T) {
	if !long.Enabled() {
		t.Skip("takes half a minute of real time: set REDOUBT_LONG=1")
	}
	bin := filepath.Join(t.TempDir(), "fs")
	testbin.InstallBinaries(t, filepath.Dir(bin), "fs")
	cluster := t.TempDir()
	cmd := exec.Command(bin, "tour", "--keep", cluster)
	cmd.Dir = t.TempDir()
	secret := []byte("password=" + rand.Text())
	require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, ".env"), secret, 0o600))
	text, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", text)
	output := strings.Join(strings.Fields(string(text)), " ") // the tour wraps its lines
	require.Contains(t, output, "No acknowledged data was lost.")
	require.Equal(t, 12, strings.Count(output, "every acknowledged byte is intact"), output)
	for _, word := range []string{"parity blocks", "failed over to another replica", "switches to its spare automatically",
		"reported and replaced", "only parity", "replayed its edit log", "namenode recover --from",
		"were read back from the new one"} {
		require.Contains(t, output, word)
	}
	require.NoError(t, filepath.WalkDir(cluster, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		require.False(t, bytes.Contains(data, secret), "%s holds a file of the user", path)
		return err
	}))
}

// TestTourRejectsBadArguments checks the errors for invalid arguments, which are reported before
// anything starts.
func TestTourRejectsBadArguments(t *testing.T) {
	full := t.TempDir()
	var out, errs bytes.Buffer
	e := &cli.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, User: cli.EffectiveUser(), Dir: full}
	require.Equal(t, cli.ExitUsage, Run(t.Context(), e, []string{"x"}))
	require.Contains(t, errs.String(), `unexpected argument "x"`)
	errs.Reset()
	require.Equal(t, cli.ExitUsage, Run(t.Context(), e, []string{"--keep", filepath.Dir(full)}))
	require.Contains(t, errs.String(), "is not empty")
	require.Empty(t, out.String())
}
