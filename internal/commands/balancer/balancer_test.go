package balancer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/config"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
	"redoubt/internal/security/usergroups"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/parallel"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

func TestMain(m *testing.M) {
	parallel.Set(250)
	goleak.VerifyTestMain(m)
}

const blockSize = 1 << 18

// testCluster is a minicluster with some full and some empty DataNodes.
type testCluster struct {
	*minicluster.Cluster
	cl   *client.Client
	user string
	data map[string][]byte
}

// newUnbalancedCluster fills some DataNodes with files of one storage policy, then restarts the
// cluster with additional empty DataNodes.
func newUnbalancedCluster(t *testing.T, policy string, racks, filledNodes, totalNodes int, settled func(*testCluster) bool) *testCluster {
	r := &testCluster{data: map[string][]byte{}}
	cfg := minicluster.Config{Dir: t.TempDir(), Capacity: 64 * blockSize, Racks: racks, NameNode: func(cfg *namenode.Config) {
		cfg.Files.Defaults.BlockSize, cfg.Files.MinBlockSize = blockSize, 1
		cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: 100 * time.Millisecond, Recheck: time.Second, Stale: time.Second}
		// Read user groups from local files. A child process started for the lookup would inherit
		// the directory locks of parallel tests.
		cfg.Groups = usergroups.LocalFileGroups{}
		cfg.Blocks.Repair.Interval = 100 * time.Millisecond
		cfg.Blocks.Parity = raidgroup.Config{Idle: 300 * time.Millisecond, Retry: 300 * time.Millisecond}
	}}
	cfg.Datanodes = filledNodes
	r.start(t, cfg)
	err := r.cl.Mkdirs(t.Context(), "/d", client.MkdirsOptions{})
	require.NoError(t, err)
	require.NoError(t, r.cl.SetStoragePolicy(t.Context(), "/d", policy))
	for i := range 8 {
		name, data := fmt.Sprintf("/d/f%d", i), make([]byte, filledNodes*blockSize)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(data)
		w, err := r.cl.Create(t.Context(), name, client.CreateOptions{Replication: 2})
		require.NoError(t, err)
		_, err = io.Copy(w, bytes.NewReader(data))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		r.data[name] = data
	}
	require.Eventually(t, func() bool { return settled(r) }, 2*time.Minute, 20*time.Millisecond)
	require.NoError(t, r.cl.Close())
	require.NoError(t, r.Close())
	cfg.Datanodes = totalNodes
	r.start(t, cfg)
	t.Cleanup(func() { _, _ = r.cl.Close(), r.Close() })
	return r
}

func (c *testCluster) start(t *testing.T, cfg minicluster.Config) {
	var err error
	c.Cluster, err = minicluster.New(t.Context(), cfg)
	require.NoError(t, err)
	st, err := c.NameNode().FileInfo(&protocol.Caller{User: "anyone"}, "/", true)
	require.NoError(t, err)
	c.user = st.Owner
	c.cl, err = client.Open(client.Config{NameNodes: []string{c.RPCAddr()}, User: c.user})
	require.NoError(t, err)
}

// runCommand runs the balancer command against the cluster and returns its exit code and output.
func (c *testCluster) runCommand(ctx context.Context, args ...string) (code int, out string) {
	var b bytes.Buffer
	e := &cli.Env{Stdout: &b, Stderr: &b, User: c.user}
	code = Run(ctx, e, append([]string{"-fs", c.URI(), "-D", "dfs.balancer.getBlocks.min-block-size=1",
		"-D", "dfs.heartbeat.interval=100ms", "-D", "dfs.namenode.redundancy.interval.seconds=100ms"}, args...))
	return code, b.String()
}

// verifyFiles reads back all files and compares their contents.
func (c *testCluster) verifyFiles(t *testing.T) {
	for name, want := range c.data {
		f, err := c.cl.Open(t.Context(), name)
		require.NoError(t, err)
		got, err := io.ReadAll(f)
		require.NoError(t, err, name)
		require.True(t, bytes.Equal(want, got), name)
		require.NoError(t, f.Close())
	}
	b := c.NameNode().BlockStats().Blocks
	require.Zero(t, b.Missing)
}

// The balancer moves both replicated and RAID-5 blocks to newly added DataNodes, and all data stays
// readable.
func TestBlocksMoveToNewDatanodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy    string
		threshold int
		full, all int
		settled   func(*testCluster) bool
	}{
		{"HOT", 4, 2, 4, func(*testCluster) bool { return true }},
		// The cluster may not become fully balanced. Blocks that share a RAID-5 parity block must
		// stay on different DataNodes, which can rule out the last moves.
		{"RAID5-2", 7, 4, 6, func(r *testCluster) bool {
			return r.NameNode().NamespaceCounts().Members >= 28 && r.NameNode().BlockStats().Blocks.Excess == 0
		}},
	} {
		t.Run(c.policy, func(t *testing.T) {
			t.Parallel()
			r := newUnbalancedCluster(t, c.policy, 2, c.full, c.all, c.settled)
			// A late deletion or parity block can upset the balance just after the balancer has
			// measured it. Another run must then restore it.
			for run := 1; ; run++ {
				code, out := r.runCommand(t.Context(), "-threshold", strconv.Itoa(c.threshold))
				require.Zero(t, code, out)
				require.Contains(t, out, "The cluster is balanced. Exiting...")
				t.Log(out)
				reports, err := r.cl.Admin().StorageReports(t.Context(), dfs.ReportLive)
				require.NoError(t, err)
				p := newBalancingPlan(reports, &options{threshold: float64(c.threshold),
					BalancerSettings: config.BalancerSettings{MaxMove: 1 << 40, Heartbeat: time.Minute}})
				if len(reports) == c.all && p.bytesLeftToMove == 0 {
					break
				}
				require.Less(t, run, 3, "%d DataNodes, %d bytes to move", len(reports), p.bytesLeftToMove)
			}
			r.verifyFiles(t)
			_, err := r.cl.Stat(t.Context(), lockPath)
			require.ErrorIs(t, err, os.ErrNotExist)
		})
	}
}

// The balancer continues when a DataNode stops during the run.
func TestBalancerSurvivesDatanodeFailure(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	r := newUnbalancedCluster(t, "HOT", 0, 3, 5, func(*testCluster) bool { return true })
	stopped := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for r.DataNode(4).DataNode().Counters().MovedBytes.Load() == 0 {
			select {
			case <-ctx.Done():
				stopped <- ctx.Err()
				return
			case <-time.After(time.Millisecond):
			}
		}
		stopped <- r.DataNodeHandle(0).Stop()
	}()
	code, out := r.runCommand(t.Context(), "-threshold", "5", "-bandwidth", "1000000")
	cancel()
	require.NoError(t, <-stopped, out)
	require.Zero(t, code, out)
	t.Log(out)
	r.verifyFiles(t)
	require.Eventually(t, func() bool {
		b := r.NameNode().BlockStats()
		return b.Nodes.Live == 4 && b.Blocks.LowRedundancy == 0
	}, 2*time.Minute, 20*time.Millisecond)
}

// While a balancer is running, a second one fails with the same message as in Hadoop.
func TestSecondBalancerIsRejected(t *testing.T) {
	t.Parallel()
	r := newUnbalancedCluster(t, "HOT", 0, 2, 2, func(*testCluster) bool { return true })
	other, err := client.Open(client.Config{NameNodes: []string{r.RPCAddr()}, User: r.user})
	require.NoError(t, err)
	defer other.Close()
	unlock, err := acquireLock(t.Context(), other)
	require.NoError(t, err)
	code, out := r.runCommand(t.Context())
	require.Equal(t, exitFailed, code)
	require.Contains(t, out, "Another Balancer is running.")
	unlock()
	code, out = r.runCommand(t.Context())
	require.Zero(t, code, out)
	code, out = r.runCommand(t.Context(), "-blockpools", "BP-1")
	require.Zero(t, code, out)
	require.Contains(t, out, "is not in -blockpools")
}

func TestFailedUpgradeQueryIsNotReportedAsUnfinalizedUpgrade(t *testing.T) {
	var unbalanced hdfspb.GetDatanodeStorageReportResponse
	for uuid, used := range map[string]uint64{"empty": 0, "full": 90 << 20} {
		unbalanced.DatanodeStorageReports = append(unbalanced.DatanodeStorageReports, &hdfspb.DatanodeStorageReport{
			DatanodeInfo: hdfsconv.DatanodeInfoToProto(&dfs.DataNodeID{UUID: uuid}, "/rack"),
			StorageReports: []*hdfspb.StorageReport{{
				StorageUuid: &uuid,
				Storage:     &hdfspb.DatanodeStorage{StorageUuid: &uuid},
				Capacity:    new(uint64(100 << 20)),
				DfsUsed:     &used,
				Remaining:   new(100<<20 - used),
			}},
		})
	}

	server := &hadooprpc.Server{}
	server.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(c *hadooprpc.Call) {
		if c.Method == "getDatanodeStorageReport" {
			c.Reply(&unbalanced)
		} else {
			c.Fail("java.io.IOException", c.Method+" failed")
		}
	}))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	defer func() {
		require.NoError(t, server.Close())
		<-ended
	}()

	c, err := client.Open(client.Config{NameNodes: []string{l.Addr().String()}, User: "hdfs"})
	require.NoError(t, err)
	defer c.Close()
	var out bytes.Buffer
	b := &balancer{options: &options{threshold: 10}, e: &cli.Env{Stdout: &out, Stderr: &out}, c: c}
	_, err = b.runIterations(t.Context())
	require.ErrorContains(t, err, "upgradeStatus failed")
	require.Empty(t, out.String())
}
