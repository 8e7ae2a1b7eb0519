package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

func (tc *testCluster) executeVerifyCommand(n *fakeDataNode, blocks []dfs.Block) {
	for _, b := range blocks {
		for volume, disk := range n.disks {
			r, ok := disk[b.ID]
			switch {
			case ok && n.corrupt[b.ID]:
				tc.m.MarkReplicaCorrupt(tc.now, r.Block, n.reg.Node.UUID, volume, false)
			case ok:
				tc.sendIncrementalReport(n, volume, protocol.EventVerified, r.Block)
			}
		}
	}
}

func TestReturnedReplicaIsVerifiedBeforeAnotherIsDeleted(t *testing.T) {
	for _, striped := range []bool{false, true} {
		for _, corrupt := range []bool{false, true} {
			w := newCluster(t, 4)
			b, want := w.createBlock(2), 2
			if striped {
				b, want = xor21.InternalBlock(w.createBlockGroup(xor21, 2<<20), 1), 1
			}
			returning := w.nodesWithReplica(b)[0]
			w.stopNodeUntilDeclaredDead(returning)
			w.waitForRepairs()
			returning.corrupt = map[dfs.BlockID]bool{b.ID: corrupt}
			returning.reg.Storages[0].Remaining = 1 << 40 // ample free space, so that this replica is not chosen as excess
			w.startNode(returning)
			w.waitForRepairs()
			require.Len(t, w.nodesWithReplica(b), want)
			require.Equal(t, !corrupt, slices.Contains(w.nodesWithReplica(b), returning), "striped: %v", striped)
			w.checkInvariants()
		}
	}
}

func TestReturnedReplicaIsVerifiedBeforeStaleOneIsDeleted(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		w := newCluster(t, 2)
		w.genStamp++ // the stale replica needs a generation stamp that was issued
		b := w.createBlock(2)
		returning, other := w.nodesWithReplica(b)[0], w.nodesWithReplica(b)[1]
		disk := other.disks[other.volumeWithBlock(b).UUID]
		w.stopNodeUntilDeclaredDead(returning)
		w.revertReplica(other, b, earlierStates["older, being written"])
		stale := disk[b.ID]
		returning.corrupt = map[dfs.BlockID]bool{b.ID: corrupt}
		w.startNode(returning)
		w.advanceTime(time.Minute)
		require.Equal(t, corrupt, disk[b.ID] == stale)
	}
}

// With three DataNodes, the live replica is copied first. With two, there is no room for a copy.
func TestStaleReplicaIsKeptWhileTheOnlyLiveOneMayBeCorrupt(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		w := newCluster(t, nodes)
		w.genStamp++ // the stale replica needs a generation stamp that was issued
		b := w.createBlock(2)
		live, other := w.nodesWithReplica(b)[0], w.nodesWithReplica(b)[1]
		disk := other.disks[other.volumeWithBlock(b).UUID]
		live.corrupt = map[dfs.BlockID]bool{b.ID: true}
		w.revertReplica(other, b, earlierStates["older, being written"])
		stale := disk[b.ID]
		w.startNode(other)
		w.ignoreCommands = true
		for range 20 {
			w.tickUntilIdle()
			w.now = w.now.Add(3 * time.Second)
			for _, n := range w.nodes {
				for _, c := range w.sendHeartbeat(n) {
					if c.Kind != protocol.CmdTransfer { // the copy of a corrupt replica fails
						w.executeCommand(n, c)
					}
				}
			}
		}
		require.Equal(t, stale, disk[b.ID], "%d DataNodes", nodes)
	}
}

func TestUnverifiableReplicaIsChosenAsExcess(t *testing.T) {
	w := newCluster(t, 4)
	for _, b := range []dfs.Block{w.createBlock(2), xor21.InternalBlock(w.createBlockGroup(xor21, 2<<20), 1)} {
		returning := w.nodesWithReplica(b)[0]
		w.stopNodeUntilDeclaredDead(returning)
		w.waitForRepairs()
		returning.reg.Storages[0].Remaining = 1 << 40
		returning.reg.IsHadoop = true
		w.startNode(returning)
		w.waitForRepairs()
		require.NotContains(t, w.nodesWithReplica(b), returning)
	}
}

func TestLostVerificationIsRequestedAgain(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	for _, n := range w.nodes {
		w.startNode(n)
	}
	w.setReplication(b.ID, 1)
	w.ignoreCommands = true
	w.waitForRepairs()
	w.ignoreCommands = false
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	w.advanceTime(w.m.cfg.Repair.PendingTimeout)
	require.Len(t, w.nodesWithReplica(b), 1)
}

func TestClientBadBlockReportIsVerified(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	w.nodes[0].corrupt = map[dfs.BlockID]bool{b.ID: true}
	for _, n := range w.nodes {
		w.m.ReportSuspectReplica(w.now, b, n.reg.Node.UUID, true)
	}
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	for _, n := range w.nodes {
		require.True(t, w.receivesCommand(n, protocol.CmdVerify))
	}
	require.Equal(t, []string{"uuid-1", "uuid-2"}, w.blockLocationUUIDs(b.ID))
	w.checkInvariants()
}

func TestClientBadBlockReportForHadoopDataNode(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	w.beforeRegister = func(n *fakeDataNode) { n.reg.IsHadoop = true }
	for range 3 {
		w.addNode("", 1)
	}
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	b := w.createBlock(3)
	single := w.createBlock(1)
	group := w.createBlockGroup(xor21, 2<<20)
	report := func(b dfs.Block, trusted bool) (corrupt int) {
		for _, n := range w.nodes {
			w.m.ReportSuspectReplica(w.now, b, n.reg.Node.UUID, trusted)
		}
		for _, r := range w.m.AppendReplicaHealth(nil, b.ID) {
			if r.Condition == protocol.ReplicaCorrupt {
				corrupt++
			}
		}
		return corrupt
	}
	require.Zero(t, report(dfs.Block{ID: b.ID}, true), "generation stamp 0")
	require.Equal(t, 1, report(b, false))
	require.Equal(t, 1, report(group, false))
	require.Zero(t, report(single, false))
	require.Equal(t, 3, report(b, true))
}

func TestVerificationDoesNotClearProvenCorruption(t *testing.T) {
	for _, refuted := range []bool{false, true} {
		w := newCluster(t, 1)
		n, b := w.nodes[0], w.createBlock(1)
		w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", refuted)
		require.Equal(t, refuted, w.receivesCommand(n, protocol.CmdMarkCorrupt))
		w.startNode(n)
		require.Equal(t, refuted, w.receivesCommand(n, protocol.CmdMarkCorrupt), "after a restart")
		w.executeVerifyCommand(n, []dfs.Block{b})
		require.Equal(t, refuted, slices.Contains(w.blockLocationUUIDs(b.ID), "corrupt"))
		w.checkInvariants()
	}
}

func TestCorruptionOfAnOpenBlockIsRemembered(t *testing.T) {
	w := newCluster(t, 2)
	b, targets := w.allocateBlock(2)
	for _, target := range targets {
		w.storeAndReportReplica(target, b)
	}
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	w.completeBlock(b)
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
	w.checkInvariants()
}

func TestFailoverRequestsReportIfStandbyMissedCorruption(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	w.m.MarkReplicaCorrupt(w.now, dfs.Block{ID: w.last + 1, GenStamp: w.genStamp + 1}, "uuid-0", "", false)
	w.m.SetStandby(w.now.Add(time.Second), false)
	require.True(t, w.receivesCommand(w.nodes[0], protocol.CmdReport))
}

// A DataNode forgets a passing read error when it restarts. A standby cannot have the replica
// verified, so it keeps the mark until it becomes active.
func TestStandbyCountsIntactReplicaAgainAfterFailover(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	w.m.SetStandby(w.now, true)
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	w.startNode(w.nodes[0])
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))

	w.m.SetStandby(w.now, false)
	w.waitForRepairs()
	require.ElementsMatch(t, []string{"uuid-0", "uuid-1"}, w.blockLocationUUIDs(b.ID))
	w.checkInvariants()
}

// A replica can rot during a restart that is too short for its DataNode to be declared dead.
func TestReplicaIsVerifiedAgainAfterDataNodeRestart(t *testing.T) {
	for i := range 2 {
		w := newCluster(t, 2)
		b := w.createBlock(2)
		restarted, healthy := w.nodes[i], w.nodes[1-i]
		restarted.corrupt = map[dfs.BlockID]bool{b.ID: true}
		restarted.reg.Storages[0].Remaining = 1 << 40 // so the healthy replica is chosen as excess
		w.startNode(restarted)
		w.waitForRepairs()
		w.setReplication(b.ID, 1)
		w.waitForRepairs()
		require.Equal(t, []string{healthy.reg.Node.UUID}, w.blockLocationUUIDs(b.ID))
		w.checkInvariants()
	}
}

// An append without data neither reads nor writes the replicas.
func TestReopeningABlockDoesNotVerifyItsReplicas(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	restarted := w.nodes[0]
	restarted.corrupt = map[dfs.BlockID]bool{b.ID: true}
	restarted.reg.Storages[0].Remaining = 1 << 40 // so the healthy replica is chosen as excess
	w.startNode(restarted)
	meta := w.facts[b.ID]
	meta.State = protocol.BlockUnderConstruction
	w.facts[b.ID] = meta
	w.m.BlockReopened(w.now, b)
	w.completeBlock(b)
	w.setReplication(b.ID, 1)
	w.waitForRepairs()
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
}

func TestVerdictAppliesOnlyToTheReplicaThatWasChecked(t *testing.T) {
	w := newCluster(t, 1)
	w.genStamp++
	n, b := w.nodes[0], w.createBlock(1)
	older, shorter := b, b
	older.GenStamp--
	shorter.Length--
	w.m.MarkReplicaCorrupt(w.now, older, "uuid-0", "", false)
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "another volume", false)
	require.NotContains(t, w.blockLocationUUIDs(b.ID), "corrupt")

	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	for _, other := range []dfs.Block{older, shorter} {
		w.sendIncrementalReport(n, "DS-0-0", protocol.EventVerified, other)
		require.Contains(t, w.blockLocationUUIDs(b.ID), "corrupt")
	}
}

func TestRepeatedReportsDoNotClearCorruption(t *testing.T) {
	w := newCluster(t, 1)
	n, b := w.nodes[0], w.createBlock(1)
	for _, refuted := range []bool{false, true, false} {
		w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", refuted)
		w.sendFullReport(n, "DS-0-0")
		w.sendIncrementalReport(n, "DS-0-0", protocol.EventReceived, b)
		require.Contains(t, w.blockLocationUUIDs(b.ID), "corrupt")
	}
	w.executeVerifyCommand(n, []dfs.Block{b})
	require.Contains(t, w.blockLocationUUIDs(b.ID), "corrupt")
}

func TestReplicaDoesNotCountOnceItsDeletionIsSent(t *testing.T) {
	w := newCluster(t, 2)
	n, b := w.nodes[0], w.createBlock(2)
	w.ignoreCommands = true
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	w.setReplication(b.ID, 1)
	require.Empty(t, w.sendHeartbeat(n), "the other replica may have decayed since it was written")
	requireSingleCommand(t, w.sendHeartbeat(w.nodes[1]), protocol.CmdVerify)
	w.executeVerifyCommand(w.nodes[1], []dfs.Block{b})
	requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdInvalidate)
	w.executeVerifyCommand(n, []dfs.Block{b})
	w.setReplication(b.ID, 2)
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
	require.Len(t, w.m.replicas.corrupt[b.ID], 1)
}

func TestReplicaReportedCorruptDuringItsReconstructionIsVerified(t *testing.T) {
	w := newCluster(t, 3)
	b := xor21.InternalBlock(w.createBlockGroup(xor21, 2<<20), 0)
	holder := w.nodesWithReplica(b)[0]
	w.m.MarkReplicaCorrupt(w.now, b, holder.reg.Node.UUID, "", false)
	w.runHeartbeatRound()
	w.m.MarkReplicaCorrupt(w.now, b, holder.reg.Node.UUID, "", false)
	require.True(t, w.receivesCommand(holder, protocol.CmdReconstruct))
	require.True(t, w.receivesCommand(holder, protocol.CmdVerify))
	require.Equal(t, planner.Live, w.m.appendReplicas(nil, b.ID)[0].State)
}

// newClusterWithCorruptReplica returns a cluster of two DataNodes that can verify. The first has
// reported its replica of the block as corrupt.
func newClusterWithCorruptReplica(t *testing.T) (w *testCluster, b dfs.Block, volume string) {
	w = newEmptyCluster(t, testConfig)
	volume = w.addNode("", 1).reg.Storages[0].UUID
	w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	b = w.createBlock(2)
	w.sendIncrementalReport(w.nodes[0], volume, protocol.EventCorrupt, b)
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
	return w, b, volume
}

func TestFullReportMarksCorruptReplica(t *testing.T) {
	w, b, volume := newClusterWithCorruptReplica(t)
	w.nodes[0].disks[volume][b.ID] = protocol.Replica{Block: b, Corrupt: true}
	w.m.Reset()
	for _, n := range w.nodes {
		w.startNode(n)
	}
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
	w.sendFullReport(w.nodes[0], volume)
	require.Empty(t, w.sendHeartbeat(w.nodes[0]), "there is no doubt, so nothing is verified")
}

// The DataNode may have restarted before it could report that the replica was fine after all.
func TestCorruptReplicaThatAFullReportListsAsHealthyIsVerified(t *testing.T) {
	for _, isStandby := range []bool{false, true} {
		w, b, volume := newClusterWithCorruptReplica(t)
		w.nodes[0].heartbeat.Settled, w.nodes[1].heartbeat.Settled = true, true
		w.m.SetStandby(w.now, isStandby)
		w.sendFullReport(w.nodes[0], volume)
		w.m.SetStandby(w.now, false)
		w.ignoreCommands = true
		if isStandby {
			w.executeCommand(w.nodes[0], requireSingleCommand(t, w.sendHeartbeat(w.nodes[0]), protocol.CmdReport))
		}
		w.runHeartbeatRound()
		require.NotNil(t, w.m.pending.find(protocol.CmdVerify, w.m.registry.nodes["uuid-0"], b.ID))
		w.m.markReplicaExcess(b.ID, &w.m.replicas.lookupRecord(b.ID).slots[slices.IndexFunc(
			w.m.replicas.lookupRecord(b.ID).slots[:], func(sl replicaSlot) bool { return sl&slotCorrupt != 0 })])
		require.Empty(t, w.sendHeartbeat(w.nodes[0]), "the deletion waits for the verdict")
		w.sendIncrementalReport(w.nodes[0], volume, protocol.EventVerified, b)
		require.Len(t, w.blockLocationUUIDs(b.ID), 2)
		w.checkInvariants()
	}
}

func TestMarkOfAnOpenBlocksReplicaLastsUntilItsDataNodeWithdrawsIt(t *testing.T) {
	for later, want := range map[string][]string{
		"received": {"uuid-0", "corrupt"}, "verified": {"uuid-0"}, "full report": {"uuid-0"}, "Hadoop's full report": {"uuid-0", "corrupt"},
	} {
		w := newCluster(t, 1)
		w.m.registry.live[0].IsHadoop = later == "Hadoop's full report"
		b, targets := w.allocateBlock(1)
		n, volume := w.nodes[0], targets[0].Storage
		w.storeAndReportReplica(targets[0], b)
		w.sendIncrementalReport(n, volume, protocol.EventCorrupt, b)
		switch later {
		case "received":
			w.sendIncrementalReport(n, volume, protocol.EventReceived, b)
		case "verified":
			w.sendIncrementalReport(n, volume, protocol.EventVerified, b)
		default:
			w.sendFullReport(n, volume)
		}
		w.completeBlock(b)
		require.ElementsMatch(t, want, w.blockLocationUUIDs(b.ID), later)
	}
}

func TestOnlyANewReplicaCountsAsVerified(t *testing.T) {
	for kind, want := range map[protocol.EventKind]bool{protocol.EventReceived: true, protocol.EventFinalized: false} {
		w := newMultiVolumeCluster(t, 1, 2)
		b := w.createBlock(1)
		for _, s := range w.m.registry.live[0].storages {
			if s.blocks == 0 {
				w.sendIncrementalReport(w.nodes[0], s.Report.UUID, kind, b)
				break
			}
		}
		replicas := w.m.appendReplicas(nil, b.ID)
		require.Len(t, replicas, 1, "a DataNode has one replica of a block")
		require.Equal(t, want, replicas[0].Verified)
	}
}
