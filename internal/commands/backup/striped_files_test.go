package backup

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// Files and directories are restored with their erasure coding policies. This also works if the
// backup is stored in an erasure-coded directory.
func TestRestoreKeepsECPolicies(t *testing.T) {
	const xor = "XOR-2-1-1024k"
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 3, HTTPPort: -1})
	ctx, r := t.Context(), &testCluster{cluster, cluster.Client(), t.TempDir()}
	require.NoError(t, r.c.Admin().EnableECPolicy(ctx, xor))
	r.writeFile(t, "/d/ec/older", "written before the policy was set")
	r.writeFile(t, "/d/ec/plain/f", "replicas")
	for dir, policy := range map[string]string{"/d/ec": xor, "/d/ec/plain": dfs.ReplicationEC} {
		require.NoError(t, r.c.SetECPolicy(ctx, dir, policy))
	}
	r.writeFile(t, "/d/ec/below/f", strings.Repeat("striped ", 100))
	w, err := r.c.Create(ctx, "/d/alone", client.CreateOptions{ECPolicy: xor})
	require.NoError(t, err)
	_, err = io.WriteString(w, "a policy of its own")
	require.NoError(t, err)
	require.NoError(t, w.Close())

	other := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1})
	require.NoError(t, other.Client().SetECPolicy(ctx, "/", ""))
	store := other.URI() + "/backups"
	r.mustRunBackup(t, "create", "--path", "/d", store)
	r.mustRunBackup(t, "restore", "--path", "/d", "--to", "/again", store)
	require.Equal(t, dumpTree(t, r.c, "/d", ""), dumpTree(t, r.c, "/again", ""))
	for name, want := range map[string]string{"": "", "/alone": xor, "/ec": xor, "/ec/older": "", "/ec/below/f": xor, "/ec/plain": "", "/ec/plain/f": ""} {
		st, err := r.c.Stat(ctx, "/again"+name)
		require.NoError(t, err)
		require.Equal(t, want, st.ECPolicy.String(), name)
	}
}
