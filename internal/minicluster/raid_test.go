package minicluster_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
)

const raidBlock = 1 << 20

// startRAIDCluster starts a cluster with one DataNode per rack and short background intervals.
func startRAIDCluster(t *testing.T, dir string, nodes int) (*minicluster.Cluster, *client.Client) {
	t.Helper()
	c := startCluster(t, minicluster.Config{Dir: dir, Datanodes: nodes, Racks: nodes, NameNode: func(cfg *namenode.Config) {
		cfg.Files.Defaults.BlockSize = raidBlock
		cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: 200 * time.Millisecond, Recheck: time.Second, Stale: 2 * time.Second}
		cfg.Blocks.Repair.Interval = 200 * time.Millisecond
		// A block that fits into no parity group can be copied to a third DataNode, to find a group
		// there. If it still joins none, that extra replica is removed after twice PendingTimeout.
		cfg.Blocks.Repair.PendingTimeout = 10 * time.Second
		cfg.Blocks.Parity = raidgroup.Config{Idle: 500 * time.Millisecond, Retry: 500 * time.Millisecond}
	}})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(runFsck(t, c, "/", "files", "blocks", "locations"))
		}
	})
	return c, openClient(t, c)
}

// eventually polls until ok returns true, and fails the test after a minute.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	require.Eventually(t, ok, 60*time.Second, 50*time.Millisecond, what)
}

// parityGroupCounts returns the NameNode's counts of parity groups, data blocks in those groups,
// blocks waiting for a group, and replicas.
func parityGroupCounts(c *minicluster.Cluster) (groups, members, candidates, replicas int64) {
	n, b := c.NameNode().NamespaceCounts(), c.NameNode().BlockStats()
	return n.Groups, n.Members, b.Parity.Candidates, b.Blocks.Replicas
}

func getHTTPPage(t *testing.T, c *minicluster.Cluster, path string) string {
	t.Helper()
	resp, err := http.Get("http://" + c.HTTPAddr() + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(text)
}

func runFsck(t *testing.T, c *minicluster.Cluster, path string, flags ...string) string {
	t.Helper()
	st, err := c.NameNode().FileInfo(&protocol.Caller{User: "anyone"}, "/", true)
	require.NoError(t, err)
	q := url.Values{"ugi": {st.Owner}, "path": {path}}
	for _, f := range flags {
		q.Set(f, "1")
	}
	return getHTTPPage(t, c, "/fsck?"+q.Encode())
}

// TestRAID5FileLifeCycle runs on real DataNodes: RAID5 files are written by two-node pipelines,
// encoded, read with a node down, reconstructed, read after a restart, appended to, truncated and
// deleted.
func TestRAID5FileLifeCycle(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, cl := startRAIDCluster(t, dir, 6)
	err := cl.Mkdirs(t.Context(), "/r", client.MkdirsOptions{})
	require.NoError(t, err)
	require.NoError(t, cl.SetStoragePolicy(t.Context(), "/r", "RAID5"))
	data := map[string][]byte{}
	put := func(name string, size int) {
		data[name] = randomBytes(size)
		writeFile(t, cl, name, data[name])
	}
	check := func() {
		t.Helper()
		for name, want := range data {
			require.True(t, bytes.Equal(want, mustReadFile(t, cl, name)), name)
		}
	}
	for i := range 8 {
		put(fmt.Sprintf("/r/f%d", i), 2*raidBlock)
	}
	eventually(t, "all blocks are grouped, and their second replicas gone", func() bool {
		groups, members, candidates, replicas := parityGroupCounts(c)
		return groups >= 4 && members+candidates == 16 && candidates <= 2 && replicas == groups+members+2*candidates
	})
	groups, members, candidates, _ := parityGroupCounts(c)
	t.Logf("%d groups, %d members, %d alone", groups, members, candidates)
	require.LessOrEqual(t, c.NameNode().NamespaceCounts().ParityBytes, groups*raidBlock)
	check()
	require.Contains(t, runFsck(t, c, "/r", "files", "blocks", "locations"), "parity: policy=RAID5, 2 block(s):  OK")
	require.Contains(t, runFsck(t, c, "/r"), "is HEALTHY")
	eventually(t, "its pages say what the NameNode counts", func() bool { return parityMetricsMatchNameNode(t, c) })

	require.NoError(t, c.DataNodeHandle(2).Stop())
	check() // read before the NameNode detects the failure
	eventually(t, "the node is dead", func() bool { return c.NameNode().BlockStats().Nodes.Dead == 1 })
	check()
	eventually(t, "what it had is made again", func() bool {
		b := c.NameNode().BlockStats()
		groups, members, candidates, replicas := parityGroupCounts(c)
		return b.Parity.Degraded == 0 && b.Blocks.LowRedundancy == 0 && replicas == groups+members+2*candidates
	})
	require.Contains(t, runFsck(t, c, "/"), "Degraded groups:\t\t0")
	check()
	require.NoError(t, c.DataNodeHandle(2).Start(t.Context()))
	eventually(t, "its old replicas are gone", func() bool {
		groups, members, candidates, replicas := parityGroupCounts(c)
		return replicas == groups+members+2*candidates
	})
	require.NoError(t, c.StopNameNodes())
	require.NoError(t, c.StartNameNodes(t.Context()))
	require.NoError(t, c.WaitReady(t.Context()))
	eventually(t, "safe mode is over", func() bool { return c.NameNode().SafeModeText() == "" })
	check()
	appendAndTruncateRAIDFiles(t, cl, data)
	check()
	for name := range data {
		_, err := cl.Delete(t.Context(), name, false)
		require.NoError(t, err)
	}
	eventually(t, "nothing is left", func() bool {
		groups, members, _, replicas := parityGroupCounts(c)
		return groups == 0 && members == 0 && replicas == 0
	})
}

// parityMetricsMatchNameNode reports whether /metrics and /jmx agree with the NameNode's own
// counts. Ungrouped blocks may join a parity group at any time, so the counts can change between
// requests.
func parityMetricsMatchNameNode(t *testing.T, c *minicluster.Cluster) bool {
	t.Helper()
	groups, members, candidates, _ := parityGroupCounts(c)
	metrics := getHTTPPage(t, c, "/metrics")
	beans := getHTTPPage(t, c, "/jmx?get=Hadoop:service=NameNode,name=ParityGroups::Groups")
	for name, want := range map[string]int64{
		"groups": groups, "members": members, "candidates": candidates, "degraded": 0,
		"encodings_total": c.NameNode().BlockStats().Parity.Encodings,
	} {
		if !strings.Contains(metrics, fmt.Sprintf("\nredoubt_namenode_parity_%s %d\n", name, want)) {
			return false
		}
	}
	return strings.Contains(beans, fmt.Sprintf(`"Groups" : %d`, groups))
}

// appendAndTruncateRAIDFiles appends to files whose last block is in a parity group, and truncates
// one file inside such a block.
func appendAndTruncateRAIDFiles(t *testing.T, cl *client.Client, data map[string][]byte) {
	t.Helper()
	w, err := cl.Append(t.Context(), "/r/f0", client.AppendOptions{})
	require.NoError(t, err)
	more := randomBytes(12345)
	_, err = w.Write(more)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	data["/r/f0"] = append(data["/r/f0"], more...)
	for _, length := range []int64{raidBlock + 1000, 77} {
		_, err := cl.Truncate(t.Context(), "/r/f1", length)
		require.NoError(t, err)
		eventually(t, "the cut is done", func() bool {
			st, err := cl.Stat(t.Context(), "/r/f1")
			closed, err2 := cl.IsFileClosed(t.Context(), "/r/f1")
			return err == nil && err2 == nil && closed && st.Length == length
		})
		data["/r/f1"] = data["/r/f1"][:length]
		require.True(t, bytes.Equal(data["/r/f1"], mustReadFile(t, cl, "/r/f1")))
	}
}
