package killtest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/long"
)

var raidRounds = flag.Int("killtest.raid", 0, "how many times something is killed while files are under RAID5; 0: twice, in the long form only")

// TestKillOneNodeWithRAID5 kills one real process at a time under load, also during parity encoding
// and reconstruction. Every acknowledged byte of the RAID-5 files must stay readable while the
// process is down. The next kill waits for full redundancy.
func TestKillOneNodeWithRAID5(t *testing.T) {
	runRAID5KillTest(t, "$DIR")
}

// TestKillOneNodeWithRAID5FilesOnDiskArrays repeats TestKillOneNodeWithRAID5 with DataNodes whose
// volumes are themselves RAID-5 arrays of three disks.
func TestKillOneNodeWithRAID5FilesOnDiskArrays(t *testing.T) {
	runRAID5KillTest(t, "raid5:$DIR/a,$DIR/b,$DIR/c")
}

func runRAID5KillTest(t *testing.T, volumes string) {
	if *raidRounds == 0 {
		long.SkipUnlessEnabled(t)
	}
	setUpKillTest(t)
	c := startCluster(t, 6, volumes, "redoubt.raid.encode.delay=1s", "redoubt.raid.encode.retry.interval=1s",
		"dfs.namenode.redundancy.interval.seconds=1s")
	k := &faultInjector{t: t, c: c, rng: rand.New(rand.NewPCG(*seed, 7)), admin: c.newClient(t), count: map[string]int{}}
	ctx := context.Background()
	c.waitForNameNode(t)
	c.waitForLiveDataNodes(t, k.admin, 6)
	k.l = startLoad(t, c, "RAID5-2", "RAID5", "HOT")
	for range cmp.Or(*raidRounds, 2) {
		k.l.waitForMoreAckedOps(t, 30)
		k.waitForParityGroups()
		k.killAndRestartOneServer()
	}
	k.l.waitForMoreAckedOps(t, 20)
	k.l.Pause()
	k.waitForHealthyParityGroups()
	k.l.verifyAllFiles(t)
	k.waitForParityGroups()
	t.Logf("in the end: %v", c.parityMetrics(ctx))
}

// waitForParityGroups waits until at least one RAID-5 parity group exists. On a fast machine, the
// workload could otherwise finish before any parity has been computed.
func (f *faultInjector) waitForParityGroups() {
	pollUntil(f.t, time.Minute, "parity groups", func(ctx context.Context) (bool, string) {
		m := f.c.parityMetrics(ctx)
		return m["groups"] > 0, fmt.Sprint(m)
	})
}

// killAndRestartOneServer kills one process under load, reads all files while it is down, restarts
// it and waits for full redundancy.
func (f *faultInjector) killAndRestartOneServer() {
	p := f.c.nameNode
	if i := f.rng.IntN(len(f.c.DataNodes) + 2); i < len(f.c.DataNodes) {
		p = f.c.DataNodes[i]
	}
	f.l.waitForMoreAckedOps(f.t, f.rng.IntN(20)) // kill at a random moment
	p.Kill()
	if p != f.c.nameNode {
		f.l.waitForMoreAckedOps(f.t, 10)
		f.l.Pause()
		require.Empty(f.t, f.l.workload.VerifyReadable(f.t.Context()))
		f.l.Resume()
		if f.rng.IntN(2) == 0 { // sometimes wait until the node's blocks are reconstructed
			f.c.waitForLiveDataNodes(f.t, f.admin, len(f.c.DataNodes)-1)
			f.l.waitForMoreAckedOps(f.t, 20)
		}
	}
	restart(f.t, p)
	f.c.waitForNameNode(f.t)
	f.c.waitForLiveDataNodes(f.t, f.admin, len(f.c.DataNodes))
	f.l.Pause()
	// An open block that has lost one of its two replicas is repaired only once its file is closed,
	// which the verification does. Until then the next kill would be a second failure.
	f.l.verifyAllFiles(f.t)
	f.waitForHealthyParityGroups()
	f.l.Resume()
}

// waitForHealthyParityGroups waits until no group is lost or degraded and no block is
// under-replicated.
func (f *faultInjector) waitForHealthyParityGroups() {
	f.c.waitForNameNode(f.t)
	f.c.waitForLiveDataNodes(f.t, f.admin, len(f.c.DataNodes))
	f.c.waitForFullRedundancy(f.t, f.admin)
	pollUntil(f.t, 3*time.Minute, "whole groups", func(ctx context.Context) (bool, string) {
		m := f.c.parityMetrics(ctx)
		return len(m) > 0 && m["degraded"] == 0 && m["lost"] == 0, fmt.Sprint(m)
	})
}

// parityMetrics returns the NameNode's parity group metrics, or none if it does not respond.
func (c *testCluster) parityMetrics(ctx context.Context) map[string]int64 {
	all, _ := c.nameNode.FetchMetrics(ctx)
	metrics := map[string]int64{}
	for name, value := range all {
		if short, ok := strings.CutPrefix(name, "parity_"); ok {
			metrics[short] = value
		}
	}
	return metrics
}
