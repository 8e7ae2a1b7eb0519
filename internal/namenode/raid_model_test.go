package namenode

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
)

var (
	raidSeeds = flag.Int("namenode.seeds", 0, "histories of TestRAIDRandomOps; 0: 1, or 8 in the long form")
	raidSeed  = flag.Uint64("namenode.seed", 0, "only this one")
)

// randomWorkload runs a random sequence of client operations and DataNode and NameNode faults.
type randomWorkload struct {
	*raidTestCluster
	rnd          *rand.Rand
	files        []string
	filesCreated int
	log          []string
}

// TestRAIDRandomOps runs random operations under RAID5 with one DataNode down or one replica
// corrupt at a time, lost commands and responses, and NameNode restarts. Every file must be
// readable at every step, and a healthy cluster must tolerate the loss of any node. In the end all
// blocks are in parity groups and no replica is excess.
func TestRAIDRandomOps(t *testing.T) {
	for _, seed := range workloadSeeds() {
		runRandomWorkload(t, seed, func(*randomWorkload) {})
	}
}

// workloadSeeds returns the seeds selected by the flags, at most one with -short.
func workloadSeeds() (seeds []uint64) {
	if *raidSeed != 0 {
		return []uint64{*raidSeed}
	}
	n := cmp.Or(*raidSeeds, long.CaseCount(1, 8))
	if testing.Short() {
		n = min(n, 1)
	}
	for i := range n {
		seeds = append(seeds, uint64(i+1))
	}
	return seeds
}

// runRandomWorkload calls setup and then runs the workload for seed as a subtest.
func runRandomWorkload(t *testing.T, seed uint64, setup func(h *randomWorkload)) {
	t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 7))
		runRAIDTest(t, 5+rnd.IntN(3), func(t *testing.T, r *raidTestCluster) {
			h := &randomWorkload{raidTestCluster: r, rnd: rnd}
			setup(h)
			defer func() {
				if t.Failed() {
					t.Logf("seed %d: %v", seed, h.log)
				}
			}()
			h.run(60)
		}, func(c *Config) {
			c.Blocks.Seed = seed
			c.Files.Parity.ScrubPeriod = 10 * time.Minute
		})
	})
}

func (w *randomWorkload) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (w *randomWorkload) run(actions int) {
	w.checkRedundancy = false
	w.mkdir("root", "/p", 0o777)
	w.intercept = w.dropRandomCommandsAndResults
	for range actions {
		w.runRandomAction()
		for range w.rnd.IntN(8) {
			w.simulateOneSecond()
			w.checkFilesReadable()
		}
	}
	w.intercept = nil
	w.reviveDeadNodes()
	w.lastWrite = time.Now()
	w.logf("the end")
	for _, dir := range []string{"/r", "/p"} { // a rename may have changed a file's policy
		require.NoError(w.t, w.SatisfyStoragePolicy(ctx, asUser("root"), dir))
	}
	var last []dfs.Block
	w.simulateUntil("all is well", func() bool {
		last = last[:0]
		for _, p := range w.files {
			last = append(last, w.fileBlocks(p)...)
		}
		return time.Since(w.lastWrite) > 2*time.Minute && w.replicaCountsMatchStoragePolicy(last)
	})
	w.requireToleratesNodeLoss()
	w.checkFilesReadable()
	for _, p := range w.files {
		_, err := w.Delete(ctx, asUser("root"), p, false)
		require.NoError(w.t, err)
	}
	w.simulateUntil("nothing is left", func() bool { return w.usedBytes() == 0 && len(w.committedParityGroups()) == 0 })
}

// checkFilesReadable reads every closed file.
func (w *randomWorkload) checkFilesReadable() {
	w.t.Helper()
	if w.SafeModeText() != "" {
		return // in safe mode, block locations are still incomplete
	}
	for _, p := range w.files {
		if closed, err := w.IsFileClosed(asUser("root"), p); err == nil && closed {
			w.requireReadable(p)
		}
	}
}

// dropRandomCommandsAndResults is an intercept function that drops some commands and some results.
func (w *randomWorkload) dropRandomCommandsAndResults(d *fakeDataNode, c dfs.Command) bool {
	switch {
	case c.Kind == dfs.CmdRecover:
		w.finishTruncate(c)
		return true
	case c.Kind != dfs.CmdReconstruct:
		return w.rnd.IntN(30) == 0 && c.Kind == dfs.CmdTransfer
	case w.rnd.IntN(6) == 0:
		return true
	case w.rnd.IntN(6) == 0:
		done := w.executeEncodeCommand(d, c)
		require.NoError(w.t, w.ReportParityResult(ctx, done), "reported twice")
		return true
	}
	return false
}

func (w *randomWorkload) finishTruncate(c dfs.Command) {
	if c.NewLength < 0 || int64(len(w.expected[c.Block.ID])) < c.NewLength {
		return
	}
	w.expected[c.Block.ID] = w.expected[c.Block.ID][:c.NewLength:c.NewLength]
	b := dfs.Block{ID: c.Block.ID, GenStamp: c.RecoveryID, Length: c.NewLength}
	req := &control.CommitSyncRequest{PoolID: w.ClusterInfo().PoolID, Block: c.Block, NewStamp: c.RecoveryID, NewLength: c.NewLength, Close: true}
	for _, t := range c.Targets {
		if !w.down[t.Node.UUID] {
			w.storeReplica(w.dataNode(t.Node.UUID), b, w.expected[b.ID])
			req.Targets = append(req.Targets, t)
		}
	}
	w.logf("cut %d to %d on %d", c.Block.ID, c.NewLength, len(req.Targets))
	if err := w.CommitBlockSync(ctx, req); err != nil {
		w.logf("%v", err)
	}
}

func (w *randomWorkload) pickFile() string {
	if len(w.files) == 0 {
		return ""
	}
	return w.files[w.rnd.IntN(len(w.files))]
}

func (w *randomWorkload) runRandomAction() {
	actions := []func(){w.writeRandomFile, w.writeRandomFile, w.writeRandomFile, w.writeRandomFile, w.deleteRandomFile, w.appendToRandomFile, w.truncateRandomFile, w.renameOverRandomFile, w.setRandomStoragePolicy, w.killOrReviveNode, w.killOrReviveNode, w.restartOrFailOver, w.corruptRandomReplica, w.corruptRandomReplica, w.toggleSafeMode}
	actions[w.rnd.IntN(len(actions))]()
}

func (w *randomWorkload) writeRandomFile() {
	dir := []string{"/r", "/r", "/r", "/p"}[w.rnd.IntN(4)]
	w.filesCreated++
	p := fmt.Sprintf("%s/f%d", dir, w.filesCreated)
	lengths := make([]int64, 1+w.rnd.IntN(4))
	for i := range lengths {
		lengths[i] = kib
	}
	lengths[len(lengths)-1] = 1 + w.rnd.Int64N(kib)
	w.logf("write %s %v", p, lengths)
	w.putFile(p, lengths...)
	w.files = append(w.files, p)
}

func (w *randomWorkload) deleteRandomFile() {
	p := w.pickFile()
	if p == "" {
		return
	}
	w.logf("remove %s", p)
	_, err := w.Delete(ctx, asUser("root"), p, false)
	require.NoError(w.t, err)
	w.files = slices.DeleteFunc(w.files, func(s string) bool { return s == p })
}

func (w *randomWorkload) appendToRandomFile() {
	p := w.pickFile()
	if p == "" {
		return
	}
	lb, _, err := w.Append(ctx, asUser("root"), p, "writer", dfs.CreateFlagNewBlock)
	if err != nil {
		w.logf("append %s: %v", p, err)
		return
	}
	w.logf("append %s", p)
	var last *dfs.Block
	if lb != nil {
		last = &lb.Block
	}
	w.addBlocksAndClose(p, last, 1+w.rnd.Int64N(kib))
}

func (w *randomWorkload) truncateRandomFile() {
	p := w.pickFile()
	if p == "" {
		return
	}
	st := w.stat(p)
	length := w.rnd.Int64N(st.Length + 1)
	type truncateResult struct {
		done bool
		err  error
	}
	ch := make(chan truncateResult, 1)
	go func() {
		done, err := w.Truncate(ctx, asUser("root"), p, length, "cutter")
		ch <- truncateResult{done, err}
	}()
	for range 100 {
		synctest.Wait()
		select {
		case a := <-ch:
			w.logf("truncate %s from %d to %d: %v %v", p, st.Length, length, a.done, a.err)
			for i := 0; i < 100 && a.err == nil && !a.done; i++ {
				if closed, err := w.IsFileClosed(asUser("root"), p); err == nil && closed {
					return
				}
				w.simulateOneSecond()
			}
			return
		default:
			w.simulateOneSecond()
		}
	}
	w.t.Fatal("a truncate has no end")
}

func (w *randomWorkload) renameOverRandomFile() {
	p, q := w.pickFile(), w.pickFile()
	if p == q || p == "" {
		return
	}
	err := w.Rename2(ctx, asUser("root"), p, q, dfs.RenameOptions{Overwrite: true})
	w.logf("rename %s to %s: %v", p, q, err)
	if err == nil {
		w.files = slices.DeleteFunc(w.files, func(s string) bool { return s == p })
	}
}

func (w *randomWorkload) setRandomStoragePolicy() {
	dir := []string{"/r", "/p"}[w.rnd.IntN(2)]
	name := []string{"RAID5", "RAID5-2", "RAID5-3", "HOT", "RAID5-16"}[w.rnd.IntN(5)]
	w.logf("policy %s on %s", name, dir)
	require.NoError(w.t, w.SetStoragePolicy(ctx, asUser("root"), dir, name))
	err := w.SatisfyStoragePolicy(ctx, asUser("root"), dir)
	require.True(w.t, err == nil || dfs.Is(err, dfs.SafeMode), err)
}

// killOrReviveNode revives the DataNode that is down or, if there is none, waits for full
// redundancy and kills one.
func (w *randomWorkload) killOrReviveNode() {
	if len(w.down) > 0 {
		w.reviveDeadNodes()
		return
	}
	w.waitUntilHealthy()
	d := w.nodes[w.rnd.IntN(len(w.nodes))]
	w.logf("kill %s", d.id.UUID)
	w.killDataNode(d.id.UUID)
	w.checkFilesReadable()
	for range w.rnd.IntN(30) {
		w.simulateOneSecond()
		w.checkFilesReadable()
	}
}

// corruptRandomReplica flips a byte in a healthy replica and makes its DataNode detect the
// corruption.
func (w *randomWorkload) corruptRandomReplica() {
	w.reviveDeadNodes()
	d := w.nodes[w.rnd.IntN(len(w.nodes))]
	ids := slices.Sorted(maps.Keys(w.disks[d.id.UUID]))
	if len(ids) == 0 {
		return
	}
	k := w.disks[d.id.UUID][ids[w.rnd.IntN(len(ids))]]
	if len(k.data) == 0 {
		return
	}
	w.logf("corrupt %d on %s", k.block.ID, d.id.UUID)
	k.data[w.rnd.IntN(len(k.data))] ^= 1
	w.checkFilesReadable() // files must be readable before the corrupt replica is reported
	d.callEachNameNode(func(n *NameNode) error {
		return n.BadBlocks(ctx, &control.BadBlocksRequest{Reporter: d.id.UUID,
			Blocks: []dfs.BadBlock{{Block: k.block, Nodes: []dfs.DatanodeID{d.id}, Storages: []string{d.disk.UUID}}}})
	})
	w.checkFilesReadable()
	w.simulateUntil("the damage is repaired", func() bool {
		w.checkFilesReadable()
		now, ok := w.disks[d.id.UUID][k.block.ID]
		return !ok || w.isReplicaIntact(now)
	})
}

func (w *randomWorkload) toggleSafeMode() {
	w.logf("safe mode")
	_, err := w.SetSafeMode(ctx, asUser("root"), dfs.SafeModeEnter)
	require.NoError(w.t, err)
	w.raidTestCluster.simulateSeconds(w.rnd.IntN(20))
	_, err = w.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
	require.NoError(w.t, err)
}

// reviveDeadNodes revives the DataNodes that are down, sometimes only after their blocks have been
// restored elsewhere.
func (w *randomWorkload) reviveDeadNodes() {
	for uuid := range w.down {
		if w.rnd.IntN(2) == 0 {
			w.simulateUntil("dead", func() bool {
				w.checkFilesReadable()
				return w.BlockStats().Nodes.Live == len(w.nodes)-1
			})
			w.raidTestCluster.simulateSeconds(3) // let the NameNode process the dead node's blocks
			w.simulateUntil("made again", func() bool {
				w.checkFilesReadable()
				return w.isFullyRedundant()
			})
		}
		w.logf("revive %s", uuid)
		w.reviveDataNode(uuid)
	}
	w.waitUntilHealthy()
}

// waitUntilHealthy waits until the cluster can tolerate the loss of any DataNode.
func (w *randomWorkload) waitUntilHealthy() {
	w.simulateUntil("whole", func() bool {
		w.checkFilesReadable()
		return len(w.down) == 0 && w.isFullyRedundant() && w.BlockStats().Nodes.Live == len(w.nodes)
	})
	w.requireToleratesNodeLoss()
}

func (w *randomWorkload) isFullyRedundant() bool {
	b := w.BlockStats()
	return b.Blocks.LowRedundancy == 0 && b.Blocks.Missing == 0 && b.Parity.Degraded == 0 && b.Blocks.PendingRepair == 0 && b.Parity.Lost == 0
}

func (w *randomWorkload) restartOrFailOver() {
	if w.haCluster != nil {
		w.failOver()
		return
	}
	w.logf("restart the NameNode")
	w.restartAndSendBlockReports()
	w.simulateUntil("out of safe mode", func() bool { return w.SafeModeText() == "" })
}

// replicaCountsMatchStoragePolicy reports whether each block has the redundancy that its policy
// requires and no excess replica.
func (w *randomWorkload) replicaCountsMatchStoragePolicy(blocks []dfs.Block) bool {
	want := map[dfs.BlockID]int{}
	for _, g := range w.committedParityGroups() {
		want[g.Parity.ID] = 1
		for _, m := range g.Members {
			if m.Departed {
				return false // the parity group still includes a deleted data block
			}
			want[m.Block.ID] = 1
		}
	}
	w.NameNode.nsMu.RLock()
	for _, b := range blocks {
		info, _ := w.ns.Block(b.ID)
		if want[b.ID] == 0 {
			want[b.ID] = min(replicationForNewBlock(w.ns.EffectiveStoragePolicy(info.File), info.Replication), len(w.nodes))
		}
	}
	w.NameNode.nsMu.RUnlock()
	have := map[dfs.BlockID]int{}
	for _, disk := range w.disks {
		for id := range disk {
			have[id]++
		}
	}
	for id, n := range want {
		if have[id] != n {
			return false
		}
	}
	return len(have) == len(want)
}
