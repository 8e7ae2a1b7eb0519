package namenode

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hdfsrpc"
)

// A NameNode that restarts while a deleted subtree is being freed does not wait for that subtree's
// blocks.
func TestSafeModeDoesNotWaitForDeletedBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Wait for all blocks. With a single block, the default threshold of 99.9 % would round
		// down to 0.
		r := newTestCluster(t, 1, func(c *Config) { c.SafeMode.Threshold = 1 })
		defer r.stop()
		survivor := r.writeFile("/kept", 10)[0]
		r.writeFile("/d/a", 10)
		for i := range 4096 { // create more files than a single delete op frees
			r.mkdir("root", fmt.Sprintf("/d/m%04d", i), 0o755)
		}
		r.writeFile("/d/z", 10)
		_, err := r.Propose(ctx, &op.Delete{Head: op.Head{Time: r.NowMillis()}, Parent: r.stat("/").ID, Name: "d", Target: r.stat("/d").ID, Recursive: true})
		require.NoError(t, err)
		require.Greater(t, r.NamespaceCounts().Blocks, int64(1), "some are still to be freed")
		r.restart()
		synctest.Wait()
		require.EqualValues(t, 1, r.NamespaceCounts().Blocks)
		require.True(t, r.safeMode.IsOn())
		r.nodes[0].sendBlockReport(survivor)
		require.False(t, r.safeMode.IsOn(), r.SafeModeText())
	})
}

func TestSafeModeSuspendsDeletionsAndLeaseRecovery(t *testing.T) {
	for _, superseded := range []bool{false, true} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.beginWrite(-1)
			r.writeFile("/deleted", 10)
			_, err := r.Delete(ctx, asUser("root"), "/deleted", false)
			require.NoError(t, err)
			if superseded {
				_, err = r.Register(ctx, &control.RegisterRequest{
					MaxLevel: feature.Latest,
					Node:     r.nodes[0].id, Cluster: r.ClusterInfo(), ServedEpoch: r.currentEpoch() + 1,
				})
				require.Equal(t, dfs.Fenced, dfs.ErrorKind(err))
				require.True(t, r.setSafeMode(dfs.SafeModeLeave))
			} else {
				require.True(t, r.setSafeMode(dfs.SafeModeEnter))
			}
			r.advanceTime(3 * time.Minute)
			require.Zero(t, r.countCommands(protocol.CmdInvalidate)+r.countCommands(protocol.CmdRecover))
			require.False(t, r.setSafeMode(dfs.SafeModeForceExit))
			require.NoError(t, r.fence.CheckNotSuperseded())
			r.advanceTime(5 * time.Second)
			require.NotZero(t, r.countCommands(protocol.CmdInvalidate))
			require.NotZero(t, r.countCommands(protocol.CmdRecover))
		}, withShortLeases)
	}
}

// setSafeMode runs a dfsadmin -safemode action and reports whether safe mode is on afterwards.
func (tc *testCluster) setSafeMode(action dfs.SafeModeAction) bool {
	synctest.Wait()
	on, err := tc.SetSafeMode(ctx, asUser("root"), action)
	require.NoError(tc.t, err)
	return on
}

func TestForeignReplicaHoldsSafeModeUntilAccepted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		own := r.writeFile("/f", 10)[0]
		foreign := dfs.Block{ID: own.ID + 1, GenStamp: own.GenStamp}
		for _, step := range []dfs.Block{{ID: 1 << 22}, {GenStamp: 1 << 26}, {}, {ID: 1 << 22}} {
			foreign.ID += step.ID
			foreign.GenStamp += step.GenStamp
			r.restart()
			synctest.Wait()
			r.nodes[0].sendBlockReport(own, foreign)
			r.advanceTime(5 * time.Second)
			require.Equal(t, step != dfs.Block{}, r.setSafeMode(dfs.SafeModeLeave), step)
			require.False(t, r.setSafeMode(dfs.SafeModeForceExit))
			r.advanceTime(5 * time.Second)
			require.Greater(t, r.NamespaceCounts().NextBlock, foreign.ID)
			require.Greater(t, r.NamespaceCounts().NextStamp, foreign.GenStamp)
			require.EqualValues(t, 1, r.BlockStats().Blocks.LowRedundancy)
			require.Zero(t, r.countCommands(protocol.CmdInvalidate))
		}
	}, func(c *Config) { c.SafeMode.Threshold = 1 })
}

// Hadoop's client waits for a RetriableException to pass, but not for a SafeModeException.
func TestStartupSafeModeIsRetriableWithHA(t *testing.T) {
	const safeMode = "org.apache.hadoop.hdfs.server.namenode.SafeModeException"
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		listExceptions := func() (list []string) {
			_, write := r.Mkdirs(ctx, asUser("root"), "/d", 0o755, true)
			_, read := r.BlockLocations(asUser("root"), "/f", 0, 1)
			for _, err := range []error{write, read} {
				require.True(t, dfs.Is(err, dfs.SafeMode), "%v", err)
				class, message := hdfsrpc.ToException(err)
				list = append(list, class+": "+message)
			}
			return list
		}
		r.writeFile("/f", 1<<20, 1<<20, 1<<20)
		r.restart()
		for _, exception := range listExceptions() {
			require.Regexp(t, "^"+safeMode, exception)
		}
		r.enableHA()
		for _, exception := range listExceptions() {
			require.Regexp(t, "^org.apache.hadoop.ipc.RetriableException: "+safeMode, exception)
		}
		r.safeMode.Enter()
		require.Regexp(t, "^"+safeMode, listExceptions()[0])
	})
}
