package killtest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/user"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/test/long"
)

var (
	rounds   = flag.Int("killtest.rounds", 0, "how many times something is killed or pulled; 0: 3 times, or 6 in the long form")
	restarts = flag.Int("killtest.restarts", 0, "how many times fs minicluster is killed; 0: once, or twice in the long form")
	seed     = flag.Uint64("killtest.seed", 0, "seed of the load and of the victims; 0 takes one from the clock")
)

// faultInjector kills servers and removes directories in a cluster under load.
type faultInjector struct {
	t     *testing.T
	c     *testCluster
	l     *load
	rng   *rand.Rand
	admin *client.Client
	round int
	count map[string]int
}

func setUpKillTest(t *testing.T) {
	if testing.Short() {
		t.Skip("a loop over real processes")
	}
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-killtest.seed=%d", *seed)
	t.Parallel() // these tests mostly wait for servers
}

// TestKillMinicluster kills "fs minicluster", a whole cluster in one process, under load and
// restarts it on the same directory. No acknowledged change may be lost.
func TestKillMinicluster(t *testing.T) {
	setUpKillTest(t)
	c := startMinicluster(t, 4)
	super := c.newClient(t)
	c.waitForNameNode(t)
	c.waitForLiveDataNodes(t, super, 4)
	l := startLoad(t, c, "HOT")
	for range cmp.Or(*restarts, long.CaseCount(1, 2)) {
		l.waitForMoreAckedOps(t, 30)
		c.nameNode.Kill()
		c.nameNode.start(t)
	}
	l.waitForMoreAckedOps(t, 30)
	l.Pause()
	c.waitForLiveDataNodes(t, super, 4)
	c.waitForFullRedundancy(t, super)
	l.verifyAllFiles(t)
}

// TestKillUnderLoad kills real processes and removes their volumes and name directories while
// clients run. No acknowledged change may be lost, no data may be corrupted or invented, and the
// cluster must recover by itself.
func TestKillUnderLoad(t *testing.T) {
	setUpKillTest(t)
	c := startCluster(t, 5)
	k := &faultInjector{t: t, c: c, rng: rand.New(rand.NewPCG(*seed, 0)), admin: c.newClient(t), count: map[string]int{}}
	c.waitForNameNode(t)
	c.waitForLiveDataNodes(t, k.admin, 5)
	k.l = startLoad(t, c, "HOT")
	for k.round = range cmp.Or(*rounds, long.CaseCount(3, 6)) {
		k.l.waitForMoreAckedOps(t, 20)
		k.injectRandomFault()
	}
	k.l.waitForMoreAckedOps(t, 20)
	k.l.Pause()
	k.verifyCluster()
	// Verify again after killing all processes simultaneously.
	k.killAllServers()
	k.verifyCluster()
	kinds := slices.Sorted(maps.Keys(k.count))
	for _, kind := range kinds {
		t.Logf("%3d times: %s", k.count[kind], kind)
	}
}

func (k *faultInjector) verifyCluster() {
	k.c.waitForNameNode(k.t)
	k.c.waitForLiveDataNodes(k.t, k.admin, len(k.c.dataNodes))
	k.c.waitForFullRedundancy(k.t, k.admin)
	k.l.verifyAllFiles(k.t)
}

func (k *faultInjector) injectRandomFault() {
	things := []struct {
		weight int
		what   string
		do     func()
	}{
		{6, "NameNode", k.killNameNode}, {6, "datanode", k.killOneDataNode}, {2, "two datanodes", k.killTwoDataNodes}, {1, "all datanodes", k.killAllDataNodes},
		{1, "everything", k.killAllServers}, {2, "volume pulled", k.removeVolume}, {2, "name directory pulled", k.removeNameDir},
	}
	total := 0
	for _, s := range things {
		total += s.weight
	}
	pick := k.rng.IntN(total)
	for _, s := range things {
		pick -= s.weight
		if pick < 0 {
			k.count[s.what]++
			s.do()
			return
		}
	}
}

func (k *faultInjector) killNameNode() {
	k.c.nameNode.Kill()
	k.c.nameNode.start(k.t)
	if k.rng.IntN(3) > 0 { // sometimes don't wait, so the next fault hits during startup
		k.c.waitForNameNode(k.t)
	}
}

func (k *faultInjector) killOneDataNode() { k.killDataNodes(k.rng.Perm(len(k.c.dataNodes))[:1]) }

func (k *faultInjector) killTwoDataNodes() { k.killDataNodes(k.rng.Perm(len(k.c.dataNodes))[:2]) }

func (k *faultInjector) killDataNodes(victims []int) {
	for _, i := range victims {
		k.c.dataNodes[i].Kill()
	}
	if k.rng.IntN(2) == 0 {
		k.l.waitForMoreAckedOps(k.t, 20) // let the workload run without the killed DataNodes
	}
	for _, i := range victims {
		k.c.dataNodes[i].start(k.t)
	}
}

func (k *faultInjector) killAllDataNodes() {
	for _, p := range k.c.dataNodes {
		p.Kill()
	}
	for _, p := range k.c.dataNodes {
		p.start(k.t)
	}
}

func (k *faultInjector) killAllServers() {
	for _, p := range append(k.c.dataNodes[:len(k.c.dataNodes):len(k.c.dataNodes)], k.c.nameNode) {
		p.Kill()
	}
	k.c.nameNode.start(k.t)
	for _, p := range k.c.dataNodes {
		p.start(k.t)
	}
}

// removeVolume removes a volume directory from under a running DataNode. The DataNode must continue
// on its other volume, the lost replicas must be re-replicated automatically, and a restart must
// bring the empty volume back into use.
func (k *faultInjector) removeVolume() {
	k.c.waitForNameNode(k.t)
	k.c.waitForLiveDataNodes(k.t, k.admin, len(k.c.dataNodes))
	i := k.rng.IntN(len(k.c.dataNodes))
	volume := k.c.path(fmt.Sprintf("data%d/%c", i+1, 'a'+k.rng.IntN(2)))
	before, err := k.totalCapacity(context.Background())
	require.NoError(k.t, err)
	require.NoError(k.t, os.Rename(volume, fmt.Sprintf("%s.pulled%d", volume, k.round)))
	k.l.waitForMoreAckedOps(k.t, 10)
	k.l.Pause()
	pollUntil(k.t, time.Minute, "that the volume is reported to the NameNode", func(ctx context.Context) (bool, string) {
		now, err := k.totalCapacity(ctx)
		return err == nil && now < before, fmt.Sprint(now, " of ", before, " bytes, ", err)
	})
	require.True(k.t, k.c.dataNodes[i].IsRunning(), "the datanode goes on with its other volume")
	k.l.verifyAllFiles(k.t) // closes the open files, whose last blocks are not repaired before that
	k.c.waitForFullRedundancy(k.t, k.admin)
	require.True(k.t, k.c.dataNodes[i].IsRunning())
	k.l.Resume()
	k.c.dataNodes[i].Kill()
	k.c.dataNodes[i].start(k.t)
	k.c.waitForLiveDataNodes(k.t, k.admin, len(k.c.dataNodes))
}

// totalCapacity returns the capacity of all live DataNodes, as the NameNode sees it.
func (k *faultInjector) totalCapacity(ctx context.Context) (sum int64, err error) {
	live, err := k.admin.DatanodeReport(ctx, dfs.ReportLive)
	for _, d := range live {
		sum += d.Capacity
	}
	return sum, err
}

// removeNameDir removes one of the running NameNode's two name directories, then kills the
// NameNode. The NameNode must restart from the remaining directory, and must not use outdated state
// when the removed directory reappears.
func (k *faultInjector) removeNameDir() {
	k.c.waitForNameNode(k.t)
	dir := k.c.path(fmt.Sprintf("name%d", 1+k.rng.IntN(2)))
	away := fmt.Sprintf("%s.pulled%d", dir, k.round)
	require.NoError(k.t, os.Rename(dir, away))
	k.l.waitForMoreAckedOps(k.t, 20)
	k.c.nameNode.Kill()
	if k.rng.IntN(2) == 0 {
		require.NoError(k.t, os.Rename(away, dir))
	} else {
		require.NoError(k.t, os.Mkdir(dir, 0o755)) // an empty directory simulates a replaced disk
	}
	k.c.nameNode.start(k.t)
	k.c.waitForNameNode(k.t)
	k.l.waitForMoreAckedOps(k.t, 20)
	// A checkpoint brings both directories back into use.
	k.l.Pause()
	defer k.l.Resume()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := k.admin.SetSafeMode(ctx, dfs.SafeModeEnter)
	require.NoError(k.t, err)
	_, err = k.admin.SaveNamespace(ctx, 0, 0)
	require.NoError(k.t, err)
	_, err = k.admin.SetSafeMode(ctx, dfs.SafeModeLeave)
	require.NoError(k.t, err)
}

func currentUser(t *testing.T) string {
	me, err := user.Current()
	require.NoError(t, err)
	return me.Username
}
