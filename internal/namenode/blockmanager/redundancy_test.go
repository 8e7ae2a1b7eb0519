package blockmanager

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestBlocksOfDeadNodeAreReReplicated(t *testing.T) {
	w := newCluster(t, 5)
	var blocks []dfs.Block
	for range 300 {
		blocks = append(blocks, w.createBlock(3))
	}
	dead := w.nodes[2]
	w.stopNodeUntilDeclaredDead(dead)
	st := w.m.Stats(w.now)
	require.Equal(t, 4, st.Nodes.Live)
	require.Equal(t, 1, st.Nodes.Dead)
	w.checkInvariants()
	w.advanceTime(10 * time.Minute)
	for _, b := range blocks {
		locs := w.blockLocationUUIDs(b.ID)
		require.Len(t, locs, 3)
		require.NotContains(t, locs, dead.reg.Node.UUID)
	}
	// The dead DataNode returns, so each block has four replicas and one is deleted as excess.
	w.startNode(dead)
	w.advanceTime(10 * time.Minute)
	for _, b := range blocks {
		require.Len(t, w.nodesWithReplica(b), 3)
		require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	}
	require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
	w.checkInvariants()
}

func TestRedundancyScanRunsInBatches(t *testing.T) {
	w := newCluster(t, 2)
	for range 3 * evaluateBudget {
		w.createBlock(2)
	}
	n := w.nodes[0]
	n.up = false
	for w.now = w.now.Add(w.m.cfg.heartbeatExpiry() - time.Second); w.m.Tick(w.now); {
	}
	require.NoError(t, ignoreHeartbeatCommands(w.m.Heartbeat(w.now, &Heartbeat{UUID: "uuid-1", Storages: w.nodes[1].reg.Storages})))
	w.now = w.now.Add(3 * time.Second)
	slices := 0
	for w.m.Tick(w.now) {
		slices++
	}
	require.Greater(t, slices, 2)
	require.Zero(t, w.m.sweep.dirtyStorages)
	require.Equal(t, int64(3*evaluateBudget), w.m.totalReplicas)
	w.checkInvariants()
}

func ignoreHeartbeatCommands(_ []protocol.Command, err error) error { return err }

func TestBlocksOfFailedVolumeAreReReplicated(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	for range 4 {
		w.addNode("", 2)
	}
	w.m.SetStartupMode(w.now, false)
	var blocks []dfs.Block
	for range 200 {
		blocks = append(blocks, w.createBlock(3))
	}
	n := w.nodes[0]
	lost := n.reg.Storages[1].UUID
	require.NotEmpty(t, n.disks[lost], "both volumes are used")
	n.reg.Storages[1].Failed = true
	delete(n.disks, lost)
	w.advanceTime(10 * time.Minute)
	for _, b := range blocks {
		require.Len(t, w.nodesWithReplica(b), 3)
		require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	}
	w.checkInvariants()
	// A volume that is missing from the heartbeat counts as failed too.
	n.reg.Storages = n.reg.Storages[:1]
	w.waitForRepairs()
	require.Equal(t, 7, w.m.Stats(w.now).Nodes.Storages)
}

func TestNameNodePauseDoesNotExpireDataNodes(t *testing.T) {
	for name, tc := range map[string]struct {
		liveness Liveness
		pause    time.Duration
	}{
		"default expiry": {Liveness{}, time.Hour},
		"expiry of 3 s":  {Liveness{Heartbeat: 100 * time.Millisecond, Recheck: time.Second}, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig
			cfg.Liveness = tc.liveness
			w := newEmptyCluster(t, cfg)
			w.addNode("", 1)
			w.tickUntilIdle()
			w.now = w.now.Add(tc.pause)
			w.tickUntilIdle()
			require.Equal(t, 1, w.m.Stats(w.now).Nodes.Live)

			// A NameNode that is always late must still notice a dead DataNode.
			w.nodes[0].up = false
			for range 50 {
				w.now = w.now.Add(tc.pause)
				w.tickUntilIdle()
			}
			require.Equal(t, 0, w.m.Stats(w.now).Nodes.Live)
		})
	}
}

func TestDeletionAfterNameNodePauseWaitsForHeartbeats(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	w.waitForRepairs()
	w.setReplication(b.ID, 1)
	excess, kept := w.nodes[0], w.nodes[1]
	if w.m.registry.nodes["uuid-0"].invalidations.Len() == 0 {
		excess, kept = kept, excess
	}
	w.m.cfg.Liveness.MaxPause = time.Minute
	w.now = w.now.Add(time.Hour)
	w.tickUntilIdle()
	require.False(t, w.receivesCommand(excess, protocol.CmdInvalidate))

	// The DataNode that has been heard from keeps its replica instead.
	require.False(t, w.receivesCommand(kept, protocol.CmdInvalidate))
	require.True(t, w.receivesCommand(excess, protocol.CmdVerify))
	require.True(t, w.receivesCommand(kept, protocol.CmdInvalidate))
}

func TestNewNodeReplacesOldAtSameAddress(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	n := w.nodes[0]
	n.reg.Node.UUID = "another"
	n.disks["new"] = map[dfs.BlockID]protocol.Replica{}
	n.reg.Storages = []dfs.StorageReport{{UUID: "new", Type: dfs.StorageDisk, Remaining: 1 << 40}}
	w.startNode(n)
	require.Nil(t, w.m.Node("uuid-0"))
	require.Len(t, w.m.Nodes(dfs.ReportAll), 2)
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
	w.checkInvariants()
	_, err := w.m.Heartbeat(w.now, &Heartbeat{UUID: "uuid-0"})
	require.True(t, dfs.Is(err, dfs.UnregisteredDataNode))
	require.Error(t, w.m.ProcessIncrementalReport(w.now, "uuid-0", nil))
}

func TestRestartedManagerRebuildsStateFromReports(t *testing.T) {
	w := newCluster(t, 4)
	var blocks []dfs.Block
	for range 100 {
		blocks = append(blocks, w.createBlock(3))
	}
	open, targets := w.allocateBlock(3)
	for _, tg := range targets {
		n := w.nodeByUUID(tg.Node.UUID)
		n.disks[tg.Storage][open.ID] = protocol.Replica{Block: dfs.Block{ID: open.ID, GenStamp: open.GenStamp, Length: 5}, State: dfs.ReplicaRBW}
	}
	lost := w.createBlock(1)
	holder := w.nodesWithReplica(lost)[0]
	delete(holder.disks[holder.reg.Storages[0].UUID], lost.ID)

	m, err := New(testConfig, w)
	require.NoError(t, err)
	w.m = m
	for i, n := range w.nodes {
		safe, nodes := m.SafeModeCounts()
		require.Equal(t, i, nodes)
		require.LessOrEqual(t, safe, int64(100))
		w.startNode(n)
	}
	safe, _ := m.SafeModeCounts()
	require.Equal(t, int64(100), safe)
	require.Len(t, m.ExpectedLocations(open.ID), 3, "open blocks are where they are reported")
	require.Zero(t, m.Stats(w.now).Blocks.Missing)
	m.SetStartupMode(w.now, false)
	w.tickUntilIdle()
	found, next := m.ListBlocksByHealth(FilterMissing, 0, 10)
	require.Equal(t, []dfs.BlockID{lost.ID}, found)
	require.Zero(t, next)
	found, next = m.ListBlocksByHealth(FilterMissing, 0, 1)
	require.Equal(t, []dfs.BlockID{lost.ID}, found)
	require.Equal(t, lost.ID, next)
	found, _ = m.ListBlocksByHealth(FilterMissing, next, 10)
	require.Empty(t, found)
	st := m.Stats(w.now)
	require.Equal(t, []int64{1, 1}, []int64{st.Blocks.Missing, st.Blocks.MissingReplOne})
	require.Zero(t, st.Blocks.LowRedundancy)
	for _, b := range blocks {
		require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	}
	w.checkInvariants()
}

func TestSetReplicationAddsAndDeletesReplicas(t *testing.T) {
	w := newCluster(t, 6, "/a", "/b")
	b := w.createBlock(3)
	w.setReplication(b.ID, 5)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 5)
	w.setReplication(b.ID, 2)
	w.waitForRepairs()
	left := w.nodesWithReplica(b)
	require.Len(t, left, 2)
	require.NotEqual(t, left[0].reg.Location, left[1].reg.Location, "both racks keep one")
	w.checkInvariants()
	// Raising the replication again cancels a replica deletion that has not been sent yet.
	w.ignoreCommands = true
	w.setReplication(b.ID, 1)
	require.Equal(t, int64(1), w.m.Stats(w.now).Blocks.Excess)
	w.setReplication(b.ID, 2)
	require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
	w.ignoreCommands = false
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	w.checkInvariants()
}

func TestAddingSecondRackTriggersReReplication(t *testing.T) {
	w := newCluster(t, 3, "/a")
	b := w.createBlock(3)
	w.addNode("/b", 1)
	w.addNode("/b", 1)
	w.advanceTime(2 * time.Minute)
	racks := map[string]bool{}
	for _, n := range w.nodesWithReplica(b) {
		racks[n.reg.Location] = true
	}
	require.Len(t, racks, 2)
	require.Len(t, w.nodesWithReplica(b), 3)
	w.checkInvariants()
}

func TestCorruptReplicasAreReplaced(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	locs := w.blockLocationUUIDs(b.ID)
	w.m.MarkReplicaCorrupt(w.now, b, locs[0], "", false)
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
	w.checkInvariants()
	// With no fourth DataNode, the corrupt replica is deleted so that its DataNode can take a new
	// copy.
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
	// If all replicas of a block are corrupt, they are kept, returned as locations and counted as
	// corrupt.
	for _, n := range w.blockLocationUUIDs(b.ID) {
		w.m.MarkReplicaCorrupt(w.now, b, n, "", false)
	}
	require.Len(t, w.blockLocationUUIDs(b.ID), 4)
	require.Contains(t, w.blockLocationUUIDs(b.ID), "corrupt")
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3)
	require.Equal(t, int64(1), w.m.Stats(w.now).Blocks.Missing)
	w.m.MarkReplicaCorrupt(w.now, b, "nobody", "", false)
	w.m.MarkReplicaCorrupt(w.now, dfs.Block{ID: 1}, "uuid-0", "", false)
	w.checkInvariants()
}

func TestDecommissionWaitsForReReplication(t *testing.T) {
	w := newCluster(t, 4)
	var blocks []dfs.Block
	for range 100 {
		blocks = append(blocks, w.createBlock(2))
	}
	out := w.nodes[1].reg.Node.UUID
	want := func(state dfs.AdminState) func(dfs.DataNodeID) dfs.AdminState {
		return func(id dfs.DataNodeID) dfs.AdminState {
			if id.UUID == out {
				return state
			}
			return dfs.AdminNormal
		}
	}
	w.m.SetAdminStates(w.now, want(dfs.AdminDecommissioning))
	require.Len(t, w.m.Nodes(dfs.ReportDecommissioning), 1)
	w.runHeartbeatRound()
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node(out).Admin, "its blocks are not elsewhere yet")
	w.advanceTime(10 * time.Minute)
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(out).Admin)
	for _, b := range blocks {
		others := 0
		for _, n := range w.nodesWithReplica(b) {
			if n.reg.Node.UUID != out {
				others++
			}
		}
		require.GreaterOrEqual(t, others, 2)
		locs, _ := w.m.LocateReplicas(nil, b.ID, netip.Addr{})
		for i, l := range locs {
			require.True(t, l.Node.UUID != out || i == len(locs)-1,
				"a DataNode that is out of service must be listed last")
		}
	}
	for range 20 {
		for _, tg := range w.m.ChooseTargets(&PlaceRequest{Count: 4, Size: 1, Policy: dfs.PolicyHot}) {
			require.NotEqual(t, out, tg.Node.UUID)
		}
	}
	w.m.SetAdminStates(w.now, want(dfs.AdminNormal))
	w.advanceTime(10 * time.Minute)
	for _, b := range blocks {
		require.Len(t, w.nodesWithReplica(b), 2)
	}
	w.checkInvariants()
}

func TestNodeEntersAndLeavesMaintenance(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(2)
	solo := w.createBlock(1)
	n := w.nodesWithReplica(solo)[0]
	state := dfs.AdminEnteringMaintenance
	admin := func(id dfs.DataNodeID) dfs.AdminState {
		if id.UUID == n.reg.Node.UUID {
			return state
		}
		return dfs.AdminNormal
	}
	w.m.SetAdminStates(w.now, admin)
	w.advanceTime(3 * time.Minute)
	require.Equal(t, dfs.AdminInMaintenance, w.m.Node(n.reg.Node.UUID).Admin)
	require.Len(t, w.nodesWithReplica(solo), 2, "one replica must stay elsewhere")
	before := len(w.nodesWithReplica(b))
	w.stopNodeUntilDeclaredDead(n)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), before, "it will be back: nothing is copied")
	state = dfs.AdminNormal
	w.m.SetAdminStates(w.now, admin)
	w.waitForRepairs()
	require.Equal(t, 1, w.m.Stats(w.now).Nodes.Dead)
	w.checkInvariants()
}

func TestBlockRecoveryCommandsAreSent(t *testing.T) {
	w := newCluster(t, 3)
	w.ignoreCommands = true
	b, targets := w.allocateBlock(3)
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5000, NewLength: -1}))
	find := func() (string, protocol.Command) {
		for _, n := range w.nodes {
			for _, c := range w.sendHeartbeat(n) {
				require.Equal(t, protocol.CmdRecover, c.Kind)
				return n.reg.Node.UUID, c
			}
		}
		return "", protocol.Command{}
	}
	first, c := find()
	require.Len(t, c.Targets, 3)
	require.Equal(t, dfs.GenStamp(5000), c.RecoveryID)
	require.Equal(t, int64(1), w.m.Stats(w.now).Blocks.PendingRecovery)
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5001, NewLength: -1}))
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5002, NewLength: -1}))
	second, c := find()
	require.NotEqual(t, first, second, "a retried recovery must have another primary")
	require.Equal(t, dfs.GenStamp(5002), c.RecoveryID)
	third, _ := find()
	require.Empty(t, third, "an order that was not fetched is replaced")
	for _, tg := range targets {
		w.nodeByUUID(tg.Node.UUID).up = false
	}
	w.advanceTime(w.m.cfg.heartbeatExpiry() + time.Second)
	require.False(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5003}))
	require.False(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: dfs.Block{ID: 7}}}))
}

func TestRepairLimitsAndTimeouts(t *testing.T) {
	w := newCluster(t, 3)
	w.setRateLimits(RepairConfig{MaxStreams: 2})
	for range 50 {
		b, targets := w.allocateBlock(1)
		w.storeAndReportReplica(targets[0], b)
		w.completeBlock(b)
	}
	w.ignoreCommands = true
	for id := range w.facts {
		w.setReplication(id, 2)
	}
	w.advanceTime(time.Minute)
	require.Equal(t, 3*4, w.m.Stats(w.now).Nodes.PendingTransfers, "four streams a node for blocks in most danger")
	w.checkInvariants()
	w.ignoreCommands = false
	w.advanceTime(6 * time.Minute)
	w.waitForRepairs()
	st := w.m.Stats(w.now)
	require.Zero(t, st.Blocks.LowRedundancy)
	require.Zero(t, st.Blocks.PendingRepair)
	for id := range w.facts {
		require.Len(t, w.blockLocationUUIDs(id), 2)
	}
	w.checkInvariants()
}

func TestNoCommandsAreScheduledWhileRepairsPaused(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(3)
	deleted := w.createBlock(3)
	w.setReplication(b.ID, 4)
	w.m.SetRepairsPaused(true)
	w.deleteBlock(deleted)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3)
	require.Len(t, w.nodesWithReplica(deleted), 3)
	w.m.SetRepairsPaused(false)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 4)
	require.Empty(t, w.nodesWithReplica(deleted))
	w.checkInvariants()
}

func TestBalancerMoveDeletesSourceReplica(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(1)
	from := w.nodesWithReplica(b)[0]
	var to *fakeDataNode
	for _, n := range w.nodes {
		if n != from {
			to = n
		}
	}
	v := to.reg.Storages[0].UUID
	to.disks[v][b.ID] = protocol.Replica{Block: b}
	require.NoError(
		t,
		w.m.ProcessIncrementalReport(
			w.now,
			to.reg.Node.UUID,
			[]protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: v, Block: b, DeleteHint: from.reg.Node.UUID}},
		),
	)
	w.waitForRepairs()
	require.Equal(t, []*fakeDataNode{to}, w.nodesWithReplica(b))
	w.checkInvariants()
}

func TestInvalidationsPerHeartbeatAreLimited(t *testing.T) {
	cfg := testConfig
	cfg.Repair.InvalidateLimit = 10
	w := newEmptyCluster(t, cfg)
	w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	for range 25 {
		w.deleteBlock(w.createBlock(1))
	}
	w.ignoreCommands = true
	for _, want := range []int{10, 10, 5} {
		require.Len(t, requireSingleCommand(t, w.sendHeartbeat(w.nodes[0]), protocol.CmdInvalidate).Blocks, want)
	}
	require.Empty(t, w.sendHeartbeat(w.nodes[0]))
}

// A DatanodeInfo never changes once it is returned, because callers read it without a lock.
func TestPublishedNodeInfoIsImmutable(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	n := w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	b := w.createBlock(1)
	locs, _ := w.m.LocateReplicas(nil, b.ID, netip.Addr{})
	given, before := locs[0].Node, *locs[0].Node
	w.now = w.now.Add(time.Second)
	_, err := w.m.Heartbeat(w.now, &Heartbeat{UUID: n.reg.Node.UUID, Storages: n.reg.Storages, Xceivers: 7, CacheCapacity: 8, CacheUsed: 9})
	require.NoError(t, err)
	for volume := range n.disks {
		w.sendFullReport(n, volume)
	}
	require.Equal(t, before, *given)
	locs, _ = w.m.LocateReplicas(nil, b.ID, netip.Addr{})
	require.EqualValues(t, 9, locs[0].Node.CacheUsed)
	require.Greater(t, locs[0].Node.LastReport, before.LastReport)
}

func TestReturningDataNodeIsNotDecommissionedWhileNeeded(t *testing.T) {
	for _, before := range []dfs.AdminState{dfs.AdminNormal, dfs.AdminDecommissioning} {
		w := newCluster(t, 1)
		w.createBlock(1)
		n := w.nodes[0]
		w.m.SetAdminStates(w.now, func(dfs.DataNodeID) dfs.AdminState { return before })
		w.stopNodeUntilDeclaredDead(n)
		n.reg.Admin = dfs.AdminDecommissioning
		w.m.RegisterDataNode(w.now, &n.reg)
		w.tickUntilIdle()
		require.Equal(t, dfs.AdminDecommissioning, w.m.Node(n.reg.Node.UUID).Admin)
		w.startNode(n)
		w.waitForRepairs()
		require.Equal(t, dfs.AdminDecommissioning, w.m.Node(n.reg.Node.UUID).Admin)
	}
}

func TestDecommissionAwaitsOpenBlockAndItsPendingCopy(t *testing.T) {
	w := newCluster(t, 2)
	b, targets := w.allocateBlock(1)
	uuid := targets[0].Node.UUID
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		if id.UUID == uuid {
			return dfs.AdminDecommissioning
		}
		return dfs.AdminNormal
	})
	w.ignoreCommands = true
	w.waitForRepairs()
	w.storeAndReportReplica(targets[0], b)
	w.completeBlock(b)
	w.waitForRepairs()
	require.Equal(t, dfs.AdminDecommissioning, w.m.registry.nodes[uuid].Admin)
	w.ignoreCommands = false
	w.advanceTime(w.m.cfg.Repair.PendingTimeout + time.Minute)
	require.Equal(t, dfs.AdminDecommissioned, w.m.registry.nodes[uuid].Admin)
}

func TestDecommissioningResumesForBlockThatWasBeingAllocated(t *testing.T) {
	w := newCluster(t, 2)
	targets := w.m.ChooseTargets(&PlaceRequest{Count: 1, Size: testBlock, Policy: dfs.PolicyHot})
	uuid := targets[0].Node.UUID
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		if id.UUID == uuid {
			return dfs.AdminDecommissioning
		}
		return dfs.AdminNormal
	})
	w.waitForRepairs()
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(uuid).Admin)

	b, _ := w.allocateBlock(0)
	w.m.BlockAllocated(w.now, b, targets)
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node(uuid).Admin)
	w.storeAndReportReplica(targets[0], b)
	w.completeBlock(b)
	w.setReplication(b.ID, 1)
	w.advanceTime(10 * time.Minute)
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(uuid).Admin)
}

func TestDecommissioningWaitsForAnIncomingReplica(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(1)
	w.setReplication(b.ID, 2)
	w.now = w.now.Add(w.m.cfg.Repair.Interval)
	w.tickUntilIdle()
	target := w.m.repairs[b.ID].targets[0].node.ID.UUID
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		return map[string]dfs.AdminState{target: dfs.AdminDecommissioning}[id.UUID]
	})
	w.tickUntilIdle()
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node(target).Admin)
	w.waitForRepairs()
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(target).Admin)
}
