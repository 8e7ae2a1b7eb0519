package admin

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

func TestVerifyECChecksParity(t *testing.T) {
	const xor = "XOR-2-1-1024k"
	ctx := t.Context()
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 3, HTTPPort: -1})
	c := cluster.Client()
	verify := func(want int, args ...string) string {
		var out bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &out, User: cluster.User(), Dir: "/"}
		require.Equal(t, want, Debug(ctx, e, append([]string{"-fs", cluster.URI(), "verifyEC", "-file"}, args...)), "%s: %s", args, &out)
		return out.String()
	}
	require.NoError(t, c.Admin().EnableECPolicy(ctx, xor))
	w, err := c.Create(ctx, "/f", client.CreateOptions{ECPolicy: xor, BlockSize: 1 << 20})
	require.NoError(t, err)
	require.Equal(t, "File /f is not closed.\n", verify(1, "/f"))
	_, err = w.Write(make([]byte, 3<<20+1))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, cluster.WaitForRedundancy(ctx))
	l, err := c.BlockLocations(ctx, "/f", 0, 4<<20)
	require.NoError(t, err)
	first := "Checking EC block group: " + l.Blocks[0].ID.String() + "\n"
	second := "Checking EC block group: " + l.Blocks[1].ID.String() + "\n"

	require.Equal(t, first+"Status: OK\n"+second+"Status: OK\n\nAll EC block group status: OK\n", verify(0, "/f"))
	require.Equal(t, second+"Status: OK\n", verify(0, "/f", "-blockId", l.Blocks[1].ID.String()))
	require.Contains(t, verify(1, "/f", "-blockId", "blk_1"), "has no block group blk_1")
	require.Equal(t, "File / is not a regular file.\n", verify(1, "/"))
	require.Equal(t, "File /g does not exist.\n", verify(1, "/g"))
	cluster.DataNodeHandle(0).Kill()
	require.NotContains(t, verify(1, "/f"), second)
	require.Contains(t, verify(1, "/f", "-skipFailureBlocks"), second+"Status: ERROR, message: ")
}
