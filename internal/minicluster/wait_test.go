package minicluster

import (
	"context"
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/test/long"
)

// startImpatientCluster starts a cluster with the file /f that soon gives up on unreachable nodes.
func startImpatientCluster(t *testing.T, cfg Config) *Cluster {
	t.Parallel()
	cfg.limits = waitLimits{stall: time.Minute, outage: 50 * time.Millisecond}
	c := Start(t, cfg)
	w, err := c.Client().Create(t.Context(), "/f", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("hello"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return c
}

func TestWaitForRedundancyReportsBlockedRepair(t *testing.T) {
	long.SkipIfSampling(t)
	for name, fault := range map[string]func(*Node){"killed": (*Node).Kill, "paused": (*Node).Pause} {
		t.Run(name, func(t *testing.T) {
			c := startImpatientCluster(t, Config{Datanodes: 3, DeadAfter: time.Second})
			require.NoError(t, c.WaitForRedundancy(t.Context()))
			fault(c.DataNodeHandle(0))
			require.EqualError(t, c.WaitForRedundancy(t.Context()),
				"minicluster: repairs are blocked: no other suitable DataNode is in service and has free space (blocks: 1)")
			require.NoError(t, c.DataNodeHandle(0).Restart(t.Context()))
			require.NoError(t, c.WaitForRedundancy(t.Context()))
		})
	}
}

func TestWaitForRedundancyReportsSafeMode(t *testing.T) {
	long.SkipIfSampling(t)
	c := startImpatientCluster(t, Config{
		Datanodes: 1, DeadAfter: 2 * time.Second, Settings: []string{"dfs.namenode.safemode.threshold-pct=1"},
	})
	require.NoError(t, c.DataNodeHandle(0).Stop())
	require.NoError(t, c.NameNodeHandle(0).Restart(t.Context()))
	require.ErrorContains(t, c.WaitForRedundancy(t.Context()), "nothing is repaired in safe mode: 0 of 1 blocks")
}

func TestWaitForRedundancyReportsOpenFiles(t *testing.T) {
	c := startImpatientCluster(t, Config{Datanodes: 1})
	w, err := c.Client().Create(t.Context(), "/open", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("hello"))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	require.ErrorContains(t, c.WaitForRedundancy(ctx), "files are open for writing")
	require.NoError(t, w.Close())
	require.NoError(t, c.WaitForRedundancy(t.Context()))
}

func TestCallsReportUnreachableNameNode(t *testing.T) {
	for name, fault := range map[string]func(*Node){
		"killed": (*Node).Kill, "paused": (*Node).Pause, "disconnected": func(n *Node) { n.Link().Disconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			c := startImpatientCluster(t, Config{Datanodes: 1})
			fault(c.NameNodeHandle(0))
			const reason = "the NameNode is stopped or unreachable"
			require.ErrorContains(t, c.WaitForRedundancy(t.Context()), reason)
			require.ErrorContains(t, c.CorruptBlock(t.Context(), "/f", 0), reason)
			_, err := fs.ReadFile(c.FS(), "f")
			require.ErrorContains(t, err, reason)
			require.ErrorContains(t, c.DataNodeHandle(0).Restart(t.Context()),
				"DataNode 1 is running, but cannot register until a NameNode is reachable")
			require.NotNil(t, c.DataNode(0))
		})
	}
}

func TestStartReportsMissingQuorum(t *testing.T) {
	long.SkipIfSampling(t)
	c := startImpatientCluster(t, Config{NameNodes: 3, Datanodes: 1})
	for i := range 3 {
		c.NameNodeHandle(i).Kill()
	}
	require.EqualError(t, c.NameNodeHandle(0).Start(t.Context()),
		"minicluster: NameNode nn1 is running, but no NameNode can become active, because 2 of 3 are stopped or unreachable")
	require.NoError(t, c.NameNodeHandle(1).Start(t.Context()))
	require.GreaterOrEqual(t, c.Leader(), 0)
}

func TestWaitEndsWithoutProgress(t *testing.T) {
	for name, test := range map[string]struct {
		find     func(seconds int64) *obstacle
		deadline time.Duration
		took     time.Duration
		want     string
	}{
		"stuck": {
			find: func(int64) *obstacle { return &obstacle{reason: "stuck"} },
			took: time.Minute, want: "minicluster: no progress for 1m0s: stuck",
		},
		"going in circles": {
			find: func(s int64) *obstacle { return &obstacle{reason: fmt.Sprint("step ", s%2), left: s % 4} },
			took: 61 * time.Second, want: "minicluster: no progress for 1m0s: step 1",
		},
		"slow": {
			find: func(s int64) *obstacle {
				if s == 100 {
					return nil
				}
				return &obstacle{reason: "slow", left: 2 - s/50}
			},
			took: 100 * time.Second,
		},
		"the caller's deadline": {
			find:     func(int64) *obstacle { return &obstacle{reason: "stuck"} },
			deadline: 70 * time.Second, took: 70 * time.Second, want: "minicluster: stuck: context deadline exceeded",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, ctx, start := &Cluster{cfg: Config{limits: defaultWaitLimits}}, t.Context(), time.Now()
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}
				err := c.waitUntilClear(ctx, func() *obstacle { return test.find(int64(time.Since(start).Seconds())) })
				if test.want == "" {
					require.NoError(t, err)
				} else {
					require.EqualError(t, err, test.want)
				}
				require.Equal(t, test.took, time.Since(start))
			})
		})
	}
}

// stuckServer is a server whose Close returns only when the channel is closed.
type stuckServer chan struct{}

func (s stuckServer) Close() error {
	<-s
	return nil
}

func (s stuckServer) Done() <-chan struct{} { return s }
func (s stuckServer) Err() error            { return nil }

func TestStopReportsStuckShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := &Cluster{cfg: Config{limits: defaultWaitLimits}}, make(stuckServer)
		n := c.newNode("DataNode 1", 0)
		n.server = s
		require.ErrorContains(t, n.Stop(), "DataNode 1 is still shutting down after 1m0s")
		require.ErrorContains(t, n.Start(t.Context()), "DataNode 1 is still shutting down")
		close(s)
		require.NoError(t, n.Stop())
	})
}
