package killtest

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/test/long"
)

// RS-3-2 must survive the loss of two real DataNode processes: during a write, and again after a
// NameNode kill and the reconstruction of the lost internal blocks.
func TestKillTwoDataNodesWithErasureCoding(t *testing.T) {
	long.SkipUnlessEnabled(t)
	setUpKillTest(t)
	c := startCluster(t, 7, "$DIR", "dfs.namenode.redundancy.interval.seconds=1s")
	ctx := t.Context()
	cl := c.newClient(t)
	policy := dfs.SystemECPolicy(2)
	c.waitForNameNode(t)
	c.waitForLiveDataNodes(t, cl, 7)
	require.NoError(t, cl.Admin().EnableECPolicy(ctx, policy.Name))
	data := make([]byte, 4*policy.StripeSize()+12345)
	_, _ = rand.NewChaCha8([32]byte{byte(*seed)}).Read(data) // ChaCha8.Read never fails
	w, err := cl.Create(ctx, "/f", client.CreateOptions{ECPolicy: policy.Name, BlockSize: 8 << 20})
	require.NoError(t, err)
	killTwo := func() {
		located, err := cl.BlockLocations(ctx, "/f", 0, 1)
		require.NoError(t, err)
		for _, l := range located.Last.Locs[:2] {
			c.DataNodes[slices.IndexFunc(c.DataNodes, func(p *process.Server) bool {
				version, err := os.ReadFile(p.Dir + "/current/VERSION")
				return err == nil && strings.Contains(string(version), l.Storage)
			})].Kill()
		}
	}
	check := func() {
		f, err := cl.Open(ctx, "/f")
		require.NoError(t, err)
		defer f.Close()
		got, err := io.ReadAll(f)
		require.NoError(t, err)
		require.True(t, slices.Equal(data, got), "the file has other bytes")
	}
	_, err = w.Write(data[:len(data)*3/4])
	require.NoError(t, err)
	killTwo()
	_, err = w.Write(data[len(data)*3/4:])
	require.NoError(t, err)
	require.NoError(t, w.Close())
	c.nameNode.Kill()
	restart(t, c.nameNode)
	c.waitForNameNode(t)
	c.waitForLiveDataNodes(t, cl, 5)
	check()
	pollUntil(t, 3*time.Minute, "five units", func(ctx context.Context) (bool, string) {
		located, err := cl.BlockLocations(ctx, "/f", 0, 1)
		return err == nil && len(located.Last.Locs) == 5, fmt.Sprint(located, err)
	})
	killTwo()
	check()
}
