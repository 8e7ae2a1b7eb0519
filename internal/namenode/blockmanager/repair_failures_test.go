package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// runWithIsolatedNode runs the cluster for d while no data can flow to or from one DataNode, which
// still sends heartbeats. It returns the number of repairs that have failed.
func (tc *testCluster) runWithIsolatedNode(isolated *fakeDataNode, d time.Duration) (failed int) {
	isIsolated := func(t protocol.Target) bool { return t.Node.UUID == isolated.reg.Node.UUID }
	tc.ignoreCommands = true
	for end := tc.now.Add(d); tc.now.Before(end); tc.tickUntilIdle() {
		tc.now = tc.now.Add(3 * time.Second)
		for _, n := range tc.nodes {
			if !n.up {
				continue
			}
			for _, c := range tc.sendHeartbeat(n) {
				if len(c.Targets) == 0 || n != isolated && !slices.ContainsFunc(c.Targets, isIsolated) {
					tc.executeCommand(n, c)
					continue
				}
				failed++
				tc.m.ProcessCommandResults(tc.now, n.reg.Node.UUID, []protocol.CommandResult{{ID: c.ID, Err: "refused"}})
			}
		}
	}
	tc.checkInvariants()
	return failed
}

func TestRepairTakesWorsePlacedTargetAfterFailure(t *testing.T) {
	w := newCluster(t, 3, "/a")
	b := w.createBlock(1)
	isolated := w.addNode("/b", 1)
	w.setReplication(b.ID, 2)
	w.runWithIsolatedNode(isolated, 12*time.Second)
	require.Len(t, w.nodesWithReplica(b), 2)
}

func TestRepairTakesAnotherSourceAfterFailure(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(2)
	preferred := w.nodesWithReplica(b)[0]
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		if id.UUID == preferred.reg.Node.UUID {
			return dfs.AdminDecommissioning
		}
		return dfs.AdminNormal
	})
	require.Equal(t, 1, w.runWithIsolatedNode(preferred, 12*time.Second))
	require.Len(t, w.nodesWithReplica(b), 3)
}

func TestReconstructionTakesAnotherTargetAfterFailure(t *testing.T) {
	w := newCluster(t, 4, "/a")
	lost := xor21.InternalBlock(w.createBlockGroup(xor21, 2<<20), 1)
	w.ignoreCommands = true
	isolated, holder := w.addNode("/b", 1), w.nodesWithReplica(lost)[0]
	volume := holder.volumeWithBlock(lost).UUID
	delete(holder.disks[volume], lost.ID)
	w.sendIncrementalReport(holder, volume, protocol.EventDeleted, lost)
	require.Positive(t, w.runWithIsolatedNode(isolated, 12*time.Second))
	require.Len(t, w.nodesWithReplica(lost), 1)
}

func TestRepairWithoutAlternativeBacksOffAndIsReported(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	isolated := w.addNode("", 1)
	w.setReplication(b.ID, 3)
	require.InDelta(t, 26, w.runWithIsolatedNode(isolated, 10*time.Minute), 4,
		"failed repairs must back off, and not recur in all 200 rounds")
	failing := w.m.RepairCounts().Failing
	require.EqualValues(t, 1, failing.Blocks)
	require.Equal(t, isolated.reg.Node.TransferAddr(), failing.Target)

	w.ignoreCommands = false
	w.advanceTime(30 * time.Second)
	require.Len(t, w.nodesWithReplica(b), 3)
	require.Zero(t, w.m.RepairCounts().Failing)
	require.Empty(t, w.m.failedRepairs)
}
