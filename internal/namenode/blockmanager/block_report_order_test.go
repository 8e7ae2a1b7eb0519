package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestBlockIsCreatedLocatedAndDeleted(t *testing.T) {
	w := newCluster(t, 4, "/a", "/b")
	b := w.createBlock(3)
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	require.Equal(t, 3, w.m.CountFinalizedReplicas(b))
	w.checkInvariants()
	w.deleteBlock(b)
	require.Empty(t, w.blockLocationUUIDs(b.ID))
	require.Equal(t, int64(3), w.m.Stats(w.now).Blocks.PendingDeletion)
	w.waitForRepairs()
	require.Empty(t, w.nodesWithReplica(b))
	require.Zero(t, w.m.replicas.used)
	w.checkInvariants()
}

func TestReplicaReportedBeforeCommitIsLive(t *testing.T) {
	w := newCluster(t, 3)
	woken := 0
	w.m.cfg.OnFinalized = func(dfs.BlockID) { woken++ }
	b, targets := w.allocateBlock(3)
	require.Zero(t, w.m.CountFinalizedReplicas(b))
	w.storeAndReportReplica(targets[0], b)
	w.storeAndReportReplica(targets[0], b)
	require.Equal(t, 1, w.m.CountFinalizedReplicas(b))
	require.Equal(t, 2, woken)
	w.completeBlock(b) // the other two replicas have not been reported yet
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy,
		"awaited replicas must count toward redundancy")
	w.storeAndReportReplica(targets[2], b)
	w.storeAndReportReplica(targets[1], b)
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	require.Zero(t, w.m.Stats(w.now).Blocks.UnderConstruction)
	w.checkInvariants()
}

func TestDelayedReceivingBlockReportIsIgnored(t *testing.T) {
	w := newCluster(t, 3)
	b, targets := w.allocateBlock(1)
	w.storeAndReportReplica(targets[0], b)
	n := w.nodeByUUID(targets[0].Node.UUID)
	w.sendIncrementalReport(n, targets[0].Storage, protocol.EventReceiving, b)
	require.Equal(t, 1, w.m.CountFinalizedReplicas(b))
	w.completeBlock(b)
	w.sendIncrementalReport(n, targets[0].Storage, protocol.EventReceiving, b)
	w.sendIncrementalReport(n, targets[0].Storage, protocol.EventReceiving, dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1})
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
	require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
	w.checkInvariants()
}

// The NameNode waits for the stale interval, whether or not a DataNode of the pipeline has reported
// the replica as being written.
func TestUnreportedPipelineReplicasTimeOut(t *testing.T) {
	for _, begun := range []bool{false, true} {
		w := newCluster(t, 5)
		b, targets := w.allocateBlock(3)
		w.storeAndReportReplica(targets[0], b)
		if begun {
			w.sendIncrementalReport(w.nodeByUUID(targets[1].Node.UUID), targets[1].Storage, protocol.EventReceiving, b)
		}
		w.completeBlock(b)

		w.advanceTime(w.m.cfg.Liveness.Stale - 5*time.Second)
		require.Len(t, w.nodesWithReplica(b), 1,
			"no repair may start while pipeline reports are awaited")

		w.advanceTime(w.m.cfg.Liveness.Stale)
		require.Len(t, w.nodesWithReplica(b), 3)
		require.Zero(t, w.m.Stats(w.now).Blocks.UnderConstruction)
		w.checkInvariants()
	}
}

func TestPipelineRecoveryMakesOldReplicaStale(t *testing.T) {
	w := newCluster(t, 4)
	old, targets := w.allocateBlock(3)
	for _, tg := range targets {
		w.sendIncrementalReport(w.nodeByUUID(tg.Node.UUID), tg.Storage, protocol.EventReceiving, old)
	}
	w.genStamp++
	b := old
	b.GenStamp = w.genStamp
	f := w.facts[b.ID]
	f.GenStamp = b.GenStamp
	w.facts[b.ID] = f
	w.m.SetPipeline(w.now, b, []dfs.DataNodeID{targets[0].Node, targets[1].Node}, []string{targets[0].Storage, targets[1].Storage})
	require.Len(t, w.m.ExpectedLocations(b.ID), 2)
	// The DataNode that was dropped from the pipeline returns with its old replica.
	n := w.nodeByUUID(targets[2].Node.UUID)
	n.disks[targets[2].Storage][b.ID] = protocol.Replica{Block: dfs.Block{ID: b.ID, GenStamp: old.GenStamp, Length: 7}, State: dfs.ReplicaRWR}
	w.storeAndReportReplica(targets[0], b)
	w.storeAndReportReplica(targets[1], b)
	w.completeBlock(b)
	w.startNode(n)
	require.NotContains(t, w.blockLocationUUIDs(b.ID), n.reg.Node.UUID)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3, "the stale replica must be replaced")
	for _, o := range w.nodes {
		for _, disk := range o.disks {
			if r, ok := disk[b.ID]; ok {
				require.Equal(t, b, r.Block)
			}
		}
	}
	require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
	w.checkInvariants()
}

func TestReplicaOfWrongLengthIsCorrupt(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(2)
	n := w.nodesWithReplica(b)[0]
	v := n.reg.Storages[0].UUID
	short := b
	short.Length--
	n.disks[v][b.ID] = protocol.Replica{Block: short}
	w.sendFullReport(n, v)
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
	require.Equal(t, int64(1), w.m.Stats(w.now).Blocks.Corrupt)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
	w.checkInvariants()
}

func TestAppendReopensAndCompletesBlock(t *testing.T) {
	w := newCluster(t, 3)
	old := w.createBlock(3)
	f := w.facts[old.ID]
	f.State = protocol.BlockUnderConstruction
	w.facts[old.ID] = f
	w.m.BlockReopened(w.now, old)
	require.Len(t, w.m.ExpectedLocations(old.ID), 3)
	require.Len(t, w.blockLocationUUIDs(old.ID), 3)
	w.checkInvariants()
	targets := w.m.ExpectedLocations(old.ID)
	w.genStamp++
	b := dfs.Block{ID: old.ID, GenStamp: w.genStamp, Length: old.Length + 5}
	f.GenStamp = b.GenStamp
	w.facts[old.ID] = f
	w.m.SetPipeline(w.now, dfs.Block{ID: old.ID, GenStamp: b.GenStamp, Length: old.Length}, []dfs.DataNodeID{targets[0].Node, targets[1].Node}, nil)
	w.storeAndReportReplica(targets[0], b)
	w.storeAndReportReplica(targets[1], b)
	w.completeBlock(b)
	require.Len(t, w.blockLocationUUIDs(old.ID), 2, "the third has the old stamp")
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3)
	w.checkInvariants()
	// The block is reopened for append and closed without new data.
	f = w.facts[b.ID]
	f.State = protocol.BlockUnderConstruction
	w.facts[b.ID] = f
	w.m.BlockReopened(w.now, b)
	w.completeBlock(b)
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	w.checkInvariants()
}

func TestBlockReportWithUnknownBlockIDs(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	n := w.addNode("", 1)
	v := n.reg.Storages[0].UUID
	w.last, w.genStamp = dfs.FirstBlockID+10, dfs.FirstGenStamp+10
	for id, stamp := range map[dfs.BlockID]dfs.GenStamp{w.last - 1: w.genStamp, w.last: w.genStamp + 1, w.last + 1: w.genStamp, 5: w.genStamp, 1 << 62: 1} {
		n.disks[v][id] = protocol.Replica{Block: dfs.Block{ID: id, GenStamp: stamp, Length: 10}}
	}
	w.sendFullReport(n, v)
	require.Equal(t, int64(4), w.m.Stats(w.now).Blocks.Future)
	require.Equal(t, int64(40), w.m.Stats(w.now).Blocks.FutureBytes)
	w.waitForRepairs()
	require.Len(t, n.disks[v], 5, "nothing is removed in start-up mode")
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	require.Len(t, n.disks[v], 4, "what this history never handed out stays")
	require.Zero(t, w.m.replicas.used)
	w.checkInvariants()
}

type retainingSource struct{ Source }

func (retainingSource) RetainsUnknownBlock(dfs.BlockID) bool { return true }

func TestRetainedUnknownBlockIsDeletedOnlyOnceReleased(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	v := n.reg.Storages[0].UUID
	w.last, w.genStamp = dfs.FirstBlockID, dfs.FirstGenStamp
	n.disks[v][w.last] = protocol.Replica{Block: dfs.Block{ID: w.last, GenStamp: w.genStamp, Length: 10}}
	w.m.src.Source = retainingSource{w}
	w.sendFullReport(n, v)
	w.waitForRepairs()
	require.Len(t, n.disks[v], 1)

	w.m.src.Source = w
	w.m.RecheckUnknownBlocks()
	w.waitForRepairs()
	require.Empty(t, n.disks[v])
}

func TestRetainedBlockOutlivesItsFile(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	v := n.reg.Storages[0].UUID
	b := w.createBlock(1)
	w.m.src.Source = retainingSource{w}
	w.deleteBlock(b)
	w.waitForRepairs()
	require.Len(t, n.disks[v], 1)

	w.m.src.Source = w
	w.m.RecheckUnknownBlocks()
	w.waitForRepairs()
	require.Empty(t, n.disks[v])
}

func TestIncrementalReportOfDeletedReplica(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(2)
	n := w.nodesWithReplica(b)[0]
	v := n.reg.Storages[0].UUID
	w.sendIncrementalReport(n, v, protocol.EventDeleted, dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1})
	require.Len(t, w.blockLocationUUIDs(b.ID), 2, "an older one was removed")
	w.reported[v][b.ID] = protocol.Replica{Block: b}
	delete(n.disks[v], b.ID)
	w.sendIncrementalReport(n, v, protocol.EventDeleted, b)
	w.sendIncrementalReport(n, v, protocol.EventDeleted, b)
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	w.checkInvariants()
}

func TestFullReportRemovesUnlistedReplicas(t *testing.T) {
	w := newCluster(t, 3)
	var blocks []dfs.Block
	for range 2000 {
		blocks = append(blocks, w.createBlock(2))
	}
	n := w.nodes[0]
	v := n.reg.Storages[0].UUID
	removed := 0
	for id := range n.disks[v] {
		if removed%2 == 0 {
			delete(n.disks[v], id)
		}
		removed++
	}
	w.sendFullReport(n, v)
	w.checkInvariants()
	require.Equal(t, int64(len(n.disks[v])), w.m.registry.lookupStorage(n.reg.Node.UUID, v).blocks)
	w.advanceTime(10 * time.Minute)
	for _, b := range blocks {
		require.Len(t, w.nodesWithReplica(b), 2)
	}
	w.checkInvariants()
}

func TestFullBlockReportInParts(t *testing.T) {
	w := newCluster(t, 2)
	b1, b2 := w.createBlock(2), w.createBlock(2)
	n := w.nodes[0]
	v := n.reg.Storages[0].UUID
	part := func(id uint64, i int, list ...dfs.Block) bool {
		p := ReportPart{Node: n.reg.Node.UUID, Storage: v, ID: id, Part: i, Parts: 2}
		require.NoError(t, w.m.BeginFullReportPart(p))
		for _, b := range list {
			require.NoError(t, w.m.ProcessFullReportBatch(w.now, p, []protocol.Replica{{Block: b}}))
		}
		done, err := w.m.EndFullReportPart(w.now, p)
		require.NoError(t, err)
		w.checkInvariants()
		return done
	}
	require.False(t, part(100, 1, b2))
	require.False(t, part(100, 1, b2), "repeated")
	w.tickUntilIdle()
	require.Len(t, w.blockLocationUUIDs(b1.ID), 2, "not before all parts")
	require.True(t, part(100, 0, b1))
	require.False(t, part(101, 0, b1), "a report with a missing part must stay incomplete")
	require.False(t, part(102, 0, b1))
	require.True(t, part(102, 1))
	w.tickUntilIdle()
	require.Len(t, w.blockLocationUUIDs(b1.ID), 2)
	require.Len(t, w.blockLocationUUIDs(b2.ID), 1)
	w.checkInvariants()
	// A complete block report overrides an interrupted one.
	w.storeAndReportReplica(w.m.registry.lookupStorage(n.reg.Node.UUID, v).ToCommandTarget(), b2)
	require.False(t, part(104, 0, b2))
	require.False(t, part(105, 0, b1))
	require.True(t, part(105, 1))
	w.tickUntilIdle()
	require.Len(t, w.blockLocationUUIDs(b2.ID), 1)
	require.Error(t, w.m.BeginFullReportPart(ReportPart{Node: n.reg.Node.UUID, Storage: v, ID: 1, Part: 2, Parts: 2}))
	require.Error(t, w.m.BeginFullReportPart(ReportPart{Node: n.reg.Node.UUID, Storage: v, ID: 1, Parts: 1 << 30}))
	require.Error(t, w.m.BeginFullReportPart(ReportPart{Node: "x", Storage: v, Parts: 1}))
	require.Error(t, w.m.BeginFullReportPart(ReportPart{Node: n.reg.Node.UUID, Storage: "x", Parts: 1}))
	require.Error(t, w.m.ProcessFullReportBatch(w.now, ReportPart{Node: n.reg.Node.UUID, Storage: v, ID: 999, Parts: 1}, nil))
}

// After a restart, a replica left by an earlier pipeline is not a location of the block under
// construction.
func TestStaleReplicaIsNotLocatedAfterRestart(t *testing.T) {
	w := newCluster(t, 2)
	b, _ := w.allocateBlock(1)
	old := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: 7}
	m, err := New(testConfig, w)
	require.NoError(t, err)
	w.m = m
	for i, r := range []protocol.Replica{{Block: old, State: dfs.ReplicaRWR}, {Block: b, State: dfs.ReplicaRWR}} {
		n := w.nodes[i]
		volume := n.reg.Storages[0].UUID
		n.disks[volume] = map[dfs.BlockID]protocol.Replica{b.ID: r}
		w.startNode(n)
		require.Len(t, w.m.ExpectedLocations(b.ID), i)
		require.Equal(t, i == 1, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: w.genStamp + 1, NewLength: -1}))
		require.False(t, w.m.CollectRecoveryEvidence(LoggedBlock{Block: b}).HasWitness())
	}
	w.checkInvariants()
}

// A stale replica that was chosen for deletion can have a newer generation stamp when its DataNode
// returns. The invalidate command must carry the newer stamp, or the DataNode ignores the command.
func TestInvalidateUsesCurrentGenStamp(t *testing.T) {
	for _, length := range []int64{100, 70} {
		w := newCluster(t, 4)
		old, targets := w.allocateBlock(3)
		for _, tg := range targets {
			w.sendIncrementalReport(w.nodeByUUID(tg.Node.UUID), tg.Storage, protocol.EventReceiving, old)
		}
		w.genStamp++
		b := old
		b.GenStamp, b.Length = w.genStamp, 100
		f := w.facts[b.ID]
		f.GenStamp = b.GenStamp
		w.facts[b.ID] = f
		w.m.SetPipeline(w.now, b, []dfs.DataNodeID{targets[0].Node, targets[1].Node}, []string{targets[0].Storage, targets[1].Storage})
		w.storeAndReportReplica(targets[0], b)
		w.storeAndReportReplica(targets[1], b)
		n := w.nodeByUUID(targets[2].Node.UUID)
		n.up = false
		w.sendIncrementalReport(n, targets[2].Storage, protocol.EventReceived, dfs.Block{ID: b.ID, GenStamp: old.GenStamp, Length: 100})
		w.completeBlock(b)
		// Long enough to choose the excess replica, too short for a DataNode to expire.
		w.advanceTime(3 * time.Second)
		n.disks[targets[2].Storage][b.ID] = protocol.Replica{Block: dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: length}}
		n.up = true
		w.sendFullReport(n, targets[2].Storage)
		w.waitForRepairs()
		require.Len(t, w.nodesWithReplica(b), 3)
		s := w.m.Stats(w.now).Blocks
		require.Zero(t, s.Corrupt+s.Excess, "length %d: %+v", length, s)
		w.checkInvariants()
	}
}

func TestRegistrationAbandonsFullReportInProgress(t *testing.T) {
	w := newCluster(t, 1)
	old := ReportPart{Node: "uuid-0", Storage: "DS-0-0", ID: 100, Parts: 1}
	require.NoError(t, w.m.BeginFullReportPart(old))
	w.m.RegisterDataNode(w.now, &w.nodes[0].reg)
	next := old
	next.ID++
	for range 2 {
		require.Error(t, w.m.ProcessFullReportBatch(w.now, old, nil))
		done, err := w.m.EndFullReportPart(w.now, old)
		require.NoError(t, err)
		require.False(t, done)
		require.False(t, w.m.registry.lookupStorage(old.Node, old.Storage).FullyReported)
		require.NoError(t, w.m.BeginFullReportPart(next))
	}
}

func TestSweepEndsWithTheNextReportOrVolumeFailure(t *testing.T) {
	for _, fails := range []bool{false, true} {
		w := newCluster(t, 1)
		kept := w.createBlock(1)
		w.createBlock(1)
		p := ReportPart{Node: "uuid-0", Storage: "DS-0-0", ID: 100, Parts: 1}
		require.NoError(t, w.m.BeginFullReportPart(p))
		require.NoError(t, w.m.ProcessFullReportBatch(w.now, p, []protocol.Replica{{Block: kept}}))
		_, err := w.m.EndFullReportPart(w.now, p)
		require.NoError(t, err)
		if fails {
			w.nodes[0].reg.Storages[0].Failed = true
			w.sendHeartbeat(w.nodes[0])
		} else {
			p.ID++
			require.NoError(t, w.m.BeginFullReportPart(p))
		}
		w.m.Tick(w.now)
		require.Zero(t, w.m.sweep.dirtyStorages)
		require.Equal(t, fails, len(w.blockLocationUUIDs(kept.ID)) == 0)
	}
}

func TestOverdueFullReportIsRequested(t *testing.T) {
	delayed := map[string]func(*testCluster, *fakeDataNode){
		"registration": func(w *testCluster, n *fakeDataNode) { w.m.RegisterDataNode(w.now, &n.reg) },
		"part of a report": func(w *testCluster, n *fakeDataNode) {
			part := ReportPart{Node: n.reg.Node.UUID, Storage: n.reg.Storages[0].UUID, ID: 1, Parts: 2}
			require.NoError(w.t, w.m.BeginFullReportPart(part))
		},
	}
	for name, arrive := range delayed {
		for _, role := range []string{"active", "safe mode", "standby"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				w := newCluster(t, 1)
				n := w.nodes[0]
				w.ignoreCommands, n.heartbeat.Lifeline = true, role == "standby"
				w.m.startup = role == "safe mode"
				w.m.SetStandby(w.now, role == "standby")
				listRequests := func(heartbeats int) (numbers []int) {
					for i := range heartbeats {
						w.now = w.now.Add(w.m.cfg.Liveness.Heartbeat)
						if w.receivesCommand(n, protocol.CmdReport) || w.m.TakeStandbyCommands(n.reg.Node.UUID) != nil {
							numbers = append(numbers, i+1)
						}
					}
					return numbers
				}
				require.Empty(t, listRequests(100))
				arrive(w, n)
				require.Equal(t, []int{21, 62}, listRequests(100))
				w.sendFullReport(n, n.reg.Storages[0].UUID)
				require.Empty(t, listRequests(100))
			})
		}
	}
}

// A Hadoop DataNode may delay its first report on purpose.
func TestHadoopDataNodeHasLongerToSendItsFullReport(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	w.ignoreCommands, n.reg.IsHadoop = true, true
	w.m.RegisterDataNode(w.now, &n.reg)
	for heartbeat := 1; heartbeat <= 201; heartbeat++ {
		w.now = w.now.Add(w.m.cfg.Liveness.Heartbeat)
		require.Equal(t, heartbeat == 201, w.receivesCommand(n, protocol.CmdReport), heartbeat)
	}
}
