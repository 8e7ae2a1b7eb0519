package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Storage policy IDs.
const cold, warm, allSSD = 2, 5, 12

// newTieredCluster returns a started cluster whose nodes have one volume of each storage type.
// canMoveLocally sets whether they can move replicas between their volumes.
func newTieredCluster(t *testing.T, nodes int, canMoveLocally bool, racks []string, types ...dfs.StorageType) *testCluster {
	w := newEmptyCluster(t, testConfig)
	w.beforeRegister = func(n *fakeDataNode) {
		n.reg.IsHadoop = !canMoveLocally
		for i := range n.reg.Storages {
			n.reg.Storages[i].Type = types[i%len(types)]
		}
	}
	for i := range nodes {
		rack := ""
		if len(racks) > 0 {
			rack = racks[i%len(racks)]
		}
		w.addNode(rack, len(types))
	}
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	return w
}

func (tc *testCluster) setStoragePolicy(id dfs.BlockID, policy uint8) {
	f := tc.facts[id]
	f.Policy = policy
	tc.facts[id] = f
}

// countByStorageType counts a block's healthy replicas by storage type.
func (tc *testCluster) countByStorageType(b dfs.Block) map[dfs.StorageType]int {
	got := map[dfs.StorageType]int{}
	for _, n := range tc.nodes {
		for _, s := range n.reg.Storages {
			if r, ok := n.disks[s.UUID][b.ID]; ok && r.Block == b {
				got[s.Type]++
			}
		}
	}
	return got
}

// Replicas reach the storage types of every policy, with and without local moves, and no block is
// ever under-replicated.
func TestReplicasMoveToStorageTypesOfPolicy(t *testing.T) {
	const disk, ssd, archive = dfs.StorageDisk, dfs.StorageSSD, dfs.StorageArchive
	for name, c := range map[string]struct {
		policy uint8
		want   map[dfs.StorageType]int
	}{
		"COLD": {cold, map[dfs.StorageType]int{archive: 3}},
		"WARM": {warm, map[dfs.StorageType]int{disk: 1, archive: 2}},
		"SSD":  {allSSD, map[dfs.StorageType]int{ssd: 3}},
		"HOT":  {dfs.PolicyHot, map[dfs.StorageType]int{disk: 3}},
	} {
		for _, fit := range []bool{true, false} {
			for _, racks := range [][]string{nil, {"/a", "/b"}} {
				w := newTieredCluster(t, 6, fit, racks, disk, ssd, archive)
				var blocks []dfs.Block
				for range 20 {
					b := w.createBlock(3)
					w.setStoragePolicy(b.ID, c.policy)
					blocks = append(blocks, b)
				}
				w.waitForRepairs()
				for _, b := range blocks { // changing the storage policy does not by itself move replicas
					require.Equal(t, map[dfs.StorageType]int{disk: 3}, w.countByStorageType(b), name)
					w.m.QueueStoragePolicyMoves(w.now, b.ID, 7)
				}
				for range 100 {
					w.runHeartbeatRound()
					w.checkInvariants()
					for _, b := range blocks {
						require.GreaterOrEqual(t, len(w.nodesWithReplica(b)), 3)
					}
				}
				for _, b := range blocks {
					require.Equal(t, c.want, w.countByStorageType(b), "%s fit %v", name, fit)
					require.Len(t, w.blockLocationUUIDs(b.ID), 3)
					if racks != nil {
						on := map[string]bool{}
						for _, n := range w.nodesWithReplica(b) {
							on[n.reg.Location] = true
						}
						require.Len(t, on, 2)
					}
				}
				require.Equal(t, TicketProgress{}, w.m.MoveProgress(7))
				require.Zero(t, w.m.Stats(w.now).Moves.Waiting)
				require.Zero(t, w.m.Stats(w.now).Moves.Failed)
				w.m.ForgetMoveProgress(7)
				require.Empty(t, w.m.mover.tickets)
			}
		}
	}
}

// An unsatisfiable policy is abandoned and counted, and the replicas stay where they are.
func TestUnsatisfiableStoragePolicyIsAbandoned(t *testing.T) {
	w := newTieredCluster(t, 3, true, nil, dfs.StorageDisk)
	b := w.createBlock(2)
	w.setStoragePolicy(b.ID, cold)
	w.m.QueueStoragePolicyMoves(w.now, b.ID, 1)
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(1))
	w.advanceTime(10 * time.Minute)
	require.Equal(t, TicketProgress{Failed: 1}, w.m.MoveProgress(1))
	require.Len(t, w.nodesWithReplica(b), 2)
	w.checkInvariants()
}

// A failed replica move is retried, on another target or later. The move of a deleted block is
// dropped.
func TestFailedStoragePolicyMoveIsRetried(t *testing.T) {
	w := newTieredCluster(t, 3, true, nil, dfs.StorageDisk, dfs.StorageArchive)
	b, deleted := w.createBlock(1), w.createBlock(1)
	for _, id := range []dfs.BlockID{b.ID, deleted.ID} {
		w.setStoragePolicy(id, cold)
		w.m.QueueStoragePolicyMoves(w.now, id, 1)
	}
	w.deleteBlock(deleted)
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(1))
	from := w.nodesWithReplica(b)[0]
	w.ignoreCommands = true
	var order protocol.Command
	for order.Kind != protocol.CmdMove {
		w.now = w.now.Add(3 * time.Second)
		w.tickUntilIdle()
		for _, c := range w.sendHeartbeat(from) {
			order = c
		}
	}
	require.Equal(t, b, order.Block)
	w.sendIncrementalReport(from, order.Targets[0].Storage, protocol.EventNotCopied, b)
	w.ignoreCommands = false
	w.waitForRepairs()
	require.Equal(t, map[dfs.StorageType]int{dfs.StorageArchive: 1}, w.countByStorageType(b))
	require.Equal(t, TicketProgress{}, w.m.MoveProgress(1))
	w.checkInvariants()
}

// A block under construction is moved only after it is complete.
func TestStoragePolicyMoveWaitsForCompleteBlock(t *testing.T) {
	w := newTieredCluster(t, 4, true, nil, dfs.StorageDisk, dfs.StorageArchive)
	b, targets := w.allocateBlock(2)
	w.setStoragePolicy(b.ID, cold)
	w.m.QueueStoragePolicyMoves(w.now, b.ID, 1)
	w.advanceTime(20 * time.Minute)
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(1))
	for _, target := range targets {
		w.storeAndReportReplica(target, b)
	}
	w.completeBlock(b)
	w.waitForRepairs()
	require.Equal(t, map[dfs.StorageType]int{dfs.StorageArchive: 2}, w.countByStorageType(b))
	require.Equal(t, TicketProgress{}, w.m.MoveProgress(1))
}

// A restarted NameNode considers no storage policy satisfied until all DataNodes have sent block
// reports.
func TestStoragePolicyMoveWaitsForBlockReports(t *testing.T) {
	w := newTieredCluster(t, 3, true, nil, dfs.StorageDisk, dfs.StorageArchive)
	b := w.createBlock(2)
	w.setStoragePolicy(b.ID, cold)
	m, err := New(testConfig, w)
	require.NoError(t, err)
	w.m = m
	w.reported = map[string]map[dfs.BlockID]protocol.Replica{}
	for _, n := range w.nodes {
		w.m.RegisterDataNode(w.now, &n.reg)
	}
	w.m.SetStartupMode(w.now, false)
	w.m.QueueStoragePolicyMoves(w.now, b.ID, 1)
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(1))
	w.waitForRepairs()
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(1))
	for _, n := range w.nodes {
		for v := range n.disks {
			w.sendFullReport(n, v)
		}
	}
	w.waitForRepairs()
	w.waitForRepairs()
	require.Equal(t, map[dfs.StorageType]int{dfs.StorageArchive: 2}, w.countByStorageType(b))
	require.Equal(t, TicketProgress{}, w.m.MoveProgress(1))
}

func TestListingOfMovableBlocks(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	for range 3 {
		w.addNode("", 2)
	}
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	want := map[string]map[dfs.BlockID]bool{}
	for i := range 600 {
		b := w.createBlock(1 + i%2)
		if i%3 == 0 {
			w.deleteBlock(b)
			continue
		}
		for _, n := range w.nodesWithReplica(b) {
			if want[n.reg.Node.UUID] == nil {
				want[n.reg.Node.UUID] = map[dfs.BlockID]bool{}
			}
			want[n.reg.Node.UUID][b.ID] = true
		}
	}
	open, _ := w.allocateBlock(1)
	for uuid, blocks := range want {
		got := map[dfs.BlockID]bool{}
		q, steps := &MovableBlocksQuery{Node: uuid, MinSize: testBlock}, 0
		for {
			list, more, err := w.m.AppendMovableBlocks(nil, q, 50)
			require.NoError(t, err)
			for _, b := range list {
				require.NotEqual(t, open.ID, b.ID)
				require.False(t, got[b.ID])
				got[b.ID] = true
				require.Contains(t, b.Nodes, uuid)
				require.Len(t, b.Nodes, len(w.nodesWithReplica(b.Block)))
				require.Len(t, b.Storages, len(b.Nodes))
				require.Len(t, b.Types, len(b.Nodes))
			}
			steps++
			if !more {
				break
			}
		}
		require.InDelta(t, len(blocks)/50, steps, 1, "only the DataNode's own blocks are visited")
		require.Equal(t, blocks, got)
		list, _, err := w.m.AppendMovableBlocks(nil, &MovableBlocksQuery{Node: uuid, MinSize: testBlock + 1}, 1<<20)
		require.NoError(t, err)
		require.Empty(t, list)
		list, _, err = w.m.AppendMovableBlocks(nil, &MovableBlocksQuery{Node: uuid, Type: dfs.StorageSSD}, 1<<20)
		require.NoError(t, err)
		require.Empty(t, list)
	}
	_, _, err := w.m.AppendMovableBlocks(nil, &MovableBlocksQuery{Node: "nobody"}, 10)
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
}

// When a DataNode reports a replica on another volume, the old location is removed.
func TestReplicaMovedToAnotherVolume(t *testing.T) {
	w := newTieredCluster(t, 1, false, nil, dfs.StorageDisk, dfs.StorageArchive)
	b := w.createBlock(1)
	n := w.nodes[0]
	disk, archive := n.reg.Storages[0].UUID, n.reg.Storages[1].UUID
	n.disks[archive][b.ID] = n.disks[disk][b.ID]
	delete(n.disks[disk], b.ID)
	w.sendIncrementalReport(n, archive, protocol.EventReceived, b)
	delete(w.reported[disk], b.ID)
	w.checkInvariants()
	locs, _ := w.m.LocateReplicas(nil, b.ID, w.m.registry.nodes[n.reg.Node.UUID].addr)
	require.Len(t, locs, 1)
	require.Equal(t, archive, locs[0].Storage)
}

func TestReplicaMoveTargetIsValidated(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(2)
	for _, n := range w.nodes {
		err := w.m.ValidateBalancerMoveTarget(b, n.reg.Node.UUID)
		has := false
		for _, h := range w.nodesWithReplica(b) {
			has = has || h == n
		}
		if has {
			require.True(t, dfs.Is(err, dfs.IllegalState))
		} else {
			require.NoError(t, err)
		}
	}
	older := b
	older.GenStamp--
	require.Error(t, w.m.ValidateBalancerMoveTarget(older, w.nodes[0].reg.Node.UUID))
	require.Error(t, w.m.ValidateBalancerMoveTarget(b, "nobody"))
	open, _ := w.allocateBlock(1)
	for _, n := range w.nodes {
		require.Error(t, w.m.ValidateBalancerMoveTarget(open, n.reg.Node.UUID))
	}
}

func TestMoveWaitsForUnreportedReplicas(t *testing.T) {
	w := newTieredCluster(t, 3, true, nil, dfs.StorageDisk, dfs.StorageArchive)
	b := w.createBlock(1)
	holder := w.nodesWithReplica(b)[0]
	w.stopNodeUntilDeclaredDead(holder)
	w.setStoragePolicy(b.ID, cold)
	w.m.QueueStoragePolicyMoves(w.now, b.ID, 7)
	w.waitForRepairs()
	require.Equal(t, TicketProgress{Waiting: 1}, w.m.MoveProgress(7))

	w.startNode(holder)
	w.waitForRepairs()
	require.Equal(t, map[dfs.StorageType]int{dfs.StorageArchive: 1}, w.countByStorageType(b))
	require.Equal(t, TicketProgress{}, w.m.MoveProgress(7))
}

func TestMoveOfMissingBlockIsAbandoned(t *testing.T) {
	w := newTieredCluster(t, 3, true, nil, dfs.StorageDisk, dfs.StorageArchive)
	b := w.createBlock(1)
	w.stopNodeUntilDeclaredDead(w.nodesWithReplica(b)[0])
	w.m.QueueStoragePolicyMoves(w.now, b.ID, 7)
	w.advanceTime(time.Hour)
	require.Equal(t, TicketProgress{Failed: 1}, w.m.MoveProgress(7))
}
