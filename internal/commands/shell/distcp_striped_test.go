package shell

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// distcp -pe preserves erasure coding policies; without it, a copy inherits its directory's policy.
// Preserving replication (-pr) must not copy a striped file's nominal replication factor of 1.
func TestDistCpPreservesECPolicies(t *testing.T) {
	const xor = "XOR-2-1-1024k"
	ctx := t.Context()
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 3, HTTPPort: -1})
	c := cluster.Client()
	distcp := func(want int, args ...string) {
		var out bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &out, User: cluster.User(), Dir: "/"}
		require.Equal(t, want, DistCp(ctx, e, append([]string{"-fs", cluster.URI()}, args...)), "%s: %s", args, &out)
	}
	write := func(name string) {
		w, err := c.Create(ctx, name, client.CreateOptions{})
		require.NoError(t, err)
		_, err = io.WriteString(w, name)
		require.NoError(t, err)
		require.NoError(t, w.Close())
	}
	policies := func(root string) (list []string) {
		for _, name := range []string{"", "/older", "/below", "/below/f", "/plain", "/plain/f"} {
			st, err := c.Stat(ctx, root+name)
			require.NoError(t, err)
			list = append(list, st.ECPolicy.String())
		}
		return list
	}
	write("/src/older")
	write("/src/plain/f")
	require.NoError(t, c.Admin().EnableECPolicy(ctx, xor))
	require.NoError(t, c.SetECPolicy(ctx, "/src", xor))
	require.NoError(t, c.SetECPolicy(ctx, "/src/plain", "replication"))
	write("/src/below/f")
	want := []string{xor, "", xor, xor, "", ""}

	distcp(0, "-pe", "/src", "/kept")
	require.Equal(t, want, policies("/kept"))
	distcp(0, "-pr", "/src", "/copy")
	require.Equal(t, make([]string, len(want)), policies("/copy"))
	st, err := c.Stat(ctx, "/copy/below/f")
	require.NoError(t, err)
	require.EqualValues(t, 3, st.Replication)
	distcp(0, "-update", "-updateRoot", "-pe", "/src", "/copy")
	require.Equal(t, want, policies("/copy"))
	distcp(cli.ExitUsage, "-pe", "/src", "file://"+t.TempDir())
}
