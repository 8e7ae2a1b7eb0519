package namenode

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// Restore points are kept while most DataNodes are down and the NameNode restarts. Restore points
// over the space limit are dropped once the DataNodes return.
func TestRestorePointsSurviveDataNodeOutage(t *testing.T) {
	runRAIDTest(t, 0, func(t *testing.T, r *raidTestCluster) {
		r.addSmallDataNodes(4)
		r.putFile("/f", 90*kib, 90*kib)
		r.simulateSeconds(70)
		r.mkdir("root", "/later", 0o755)
		r.simulateSeconds(70)
		r.deletePath("/f")
		r.simulateSeconds(70)
		points := r.listNames("/.points")
		require.Greater(t, len(points), 2)
		r.killDataNodesStartingAt(1)
		r.simulateSeconds(600)
		require.Equal(t, points, r.listNames("/.points"))
		r.restartAndSendBlockReports()
		r.simulateSeconds(600)
		require.Equal(t, points, r.listNames("/.points"), "after a start")

		r.putFile("/g", 90*kib)
		r.simulateSeconds(70)
		r.deletePath("/g")
		r.simulateSeconds(70)
		require.Subset(t, r.listNames("/.points"), points, "no point is dropped while capacity may still return")
		for _, d := range r.nodes[1:] {
			r.reviveDataNode(d.id.UUID)
		}
		r.simulateSeconds(70)
		require.NotSubset(t, r.listNames("/.points"), points)
		require.LessOrEqual(t, r.RestorePointBytes(), int64(4*8<<20/50))
	}, func(cfg *Config) {
		cfg.Files.History = RestorePointConfig{Window: 3 * time.Hour, Step: time.Minute, Space: 2}
		cfg.SafeMode.Threshold = 0.1
	})
}

// A writer and all DataNodes of its pipeline are down for hours. The NameNode must not give up the
// open block's replicas.
func TestOpenBlockSurvivesPipelineOutage(t *testing.T) {
	runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
		r.checkRedundancy = false
		r.simulateSeconds(1800)
		r.createFile("root", "/f", "gone")
		lb := r.addBlock("/f", "gone", nil)
		r.reportReplicasBeingWritten(lb)
		for _, l := range lb.Locs {
			r.killDataNode(l.Node.UUID)
		}
		r.simulateSeconds(3600)
		for _, l := range lb.Locs {
			d := r.dataNode(l.Node.UUID)
			delete(r.down, d.id.UUID)
			d.register()
			d.sendBlockReportInState(dfs.ReplicaRBW, lb.Block)
			synctest.Wait() // a block report makes the NameNode check its leases
		}
		var order protocol.Command
		r.intercept = func(_ *fakeDataNode, c protocol.Command) bool {
			if c.Kind == protocol.CmdRecover {
				order = c
			}
			return false
		}
		r.simulateUntil("the block is recovered", func() bool { return order.RecoveryID != 0 })
		require.NoError(t, r.commitBlockRecovery(order, 1234))
		require.EqualValues(t, 1234, r.stat("/f").Length)
	}, func(cfg *Config) { cfg.Leases.Hard = 5 * time.Minute })
}

// When the rollback history fills a small disk, the oldest history is dropped and the NameNode
// keeps running. The NameNode can also start on a disk that is already full.
func TestRollbackHistoryIsTrimmedWhenDiskFills(t *testing.T) {
	r := newTestCluster(t, 0, func(cfg *Config) { cfg.Files.History = RestorePointConfig{Window: time.Hour} })
	r.fs.SetCapacity(10 << 20)
	r.mkdir("root", "/d", 0o755)
	require.NoError(t, r.SetXAttr(ctx, asUser("root"), "/d", dfs.XAttr{Space: dfs.XAttrUser, Name: "large", Value: make([]byte, 15<<10)}, dfs.XAttrCreate))
	change := func(times int) {
		for i := range times {
			require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d", dfs.Mode(0o700+i%8)))
		}
	}
	change(2000) // generate 30 MB of rollback history

	// The edit log may grow into the space that is kept free for it, until the next file of history
	// is written. So write one after the last edit.
	r.restorePoints.undoLog.EndChunk()
	r.restorePoints.undoLog.Flush(r.LastTxID())
	u, err := r.fs.Usage("/name")
	require.NoError(t, err)
	require.Greater(t, u.Free, u.Capacity/16)
	countRetained := func() int {
		files, err := r.fs.ReadDir("/name/past")
		require.NoError(t, err)
		return len(files)
	}
	require.Greater(t, countRetained(), 5, "the history may use the spare space")
	last := r.LastTxID()
	first, _ := r.restorePoints.undoLog.Read(last-100, func(dfs.TxID, []byte) bool { return false })
	require.Equal(t, last-100, first)

	r.stop()
	u, err = r.fs.Usage("/name")
	require.NoError(t, err)
	r.fs.SetCapacity(u.Capacity - u.Free)
	r.start()
	require.Positive(t, countRetained())
	change(100)
	r.restartAndVerifyState()
}

// Directories are deleted repeatedly, on a disk too small for an fsimage that still contains them
// all. The oldest restore points are dropped, so checkpoints succeed.
func TestRestorePointsAreDroppedToFitCheckpoints(t *testing.T) {
	long.SkipIfSampling(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 0, func(cfg *Config) {
			cfg.Files.History = RestorePointConfig{Window: 24 * time.Hour, Step: time.Minute}
			cfg.Durable.CheckpointTxns = 500
		})
		defer r.stop()
		r.fs.SetCapacity(1 << 20) // the edit log fits only if old restore points are dropped
		rng := rand.New(rand.NewPCG(1, 2))
		for round := range 60 {
			for range 200 {
				r.mkdir(
					"root",
					fmt.Sprintf(
						"/d/%0200x",
						fmt.Sprintf("%016x%016x%016x%016x%016x%016x", rng.Uint64(), rng.Uint64(), rng.Uint64(), rng.Uint64(), rng.Uint64(), rng.Uint64()),
					),
					0o755,
				)
			}
			_, err := r.Delete(ctx, asUser("root"), "/d", true)
			require.NoError(t, err)
			r.advanceTime(time.Minute)
			require.NoError(t, r.Err(), "round %d", round)
		}
		_, err := r.journal.Checkpoint(ctx)
		require.NoError(t, err)
		require.Greater(t, len(r.listNames("/.points")), 1, "some restore points must be retained")
	})
}
