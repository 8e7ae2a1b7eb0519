package blockmanager

import (
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/internal/test/property"
)

func (tc *testCluster) setRateLimits(r RepairConfig) {
	r = Config{Repair: r}.WithDefaults().Repair
	require.NoError(tc.t, tc.m.Reconfigure(func(c *Config) { c.Repair.CopyRateLimits(&r) }))
}

func TestBlockSetMatchesAMap(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var s blockSet
		model := map[dfs.BlockID]bool{}
		for range rapid.IntRange(1, 10).Draw(t, "steps") {
			id := rapid.SampledFrom([]dfs.BlockID{1, 1<<32 - 900, 5 << 32, dfs.StripedBit}).Draw(t, "base")
			id += dfs.BlockID(rapid.IntRange(0, 3000).Draw(t, "offset"))
			stride, add := dfs.BlockID(rapid.IntRange(1, 3).Draw(t, "stride")), rapid.Bool().Draw(t, "add")
			for range rapid.IntRange(1, 2*maxRunLength).Draw(t, "count") {
				if id += stride; add {
					s.add(id)
					model[id] = true
				} else {
					s.remove(id)
					delete(model, id)
				}
			}
		}
		require.True(t, slices.Equal(slices.Sorted(maps.Keys(model)), slices.Collect(s.all)))
		for i, r := range s.runs {
			if i+1 < len(s.runs) && s.runs[i+1].first&^lowHalf == r.first&^lowHalf {
				require.LessOrEqual(t, cap(r.low), max(2*len(r.low)+1, 16), "at most eight bytes per ID")
			}
			require.LessOrEqual(t, cap(r.low), 2*maxRunLength)
		}
	})
}

func TestBlockSetFillsItsRunsWithOrderedIDs(t *testing.T) {
	var s blockSet
	for id := range dfs.BlockID(10 * maxRunLength) {
		s.add(id + 1)
	}
	require.Len(t, s.runs, 10)
	require.Equal(t, maxRunLength, cap(s.runs[9].low))
}

func TestEventsOfOneDataNodeScanOnlyItsBlocks(t *testing.T) {
	for name, event := range map[string]func(*testCluster, *fakeDataNode){
		"restart": (*testCluster).startNode,
		"death":   (*testCluster).stopNodeUntilDeclaredDead,
		"decommissioning": func(w *testCluster, n *fakeDataNode) {
			w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
				if id == n.reg.Node {
					return dfs.AdminDecommissioning
				}
				return dfs.AdminNormal
			})
			w.waitForRepairs()
			require.Equal(t, dfs.AdminDecommissioned, w.m.Node(n.reg.Node.UUID).Admin)
		},
	} {
		w := newCluster(t, 2*smallClusterSize, "/a", "/b", "/c")
		for range 1000 {
			w.createBlock(3)
		}
		n := w.nodes[0]
		own, before := len(n.disks[n.reg.Storages[0].UUID]), w.m.Stats(w.now).ScannedBlocks
		event(w, n)
		w.waitForRepairs()
		scanned := int(w.m.Stats(w.now).ScannedBlocks - before)
		require.True(t, scanned >= own && scanned <= 3*own, "%s: scanned %d blocks for %d", name, scanned, own)
		w.checkInvariants()
	}
}

func TestFrequentEventsDoNotResetAScan(t *testing.T) {
	w := newCluster(t, 3)
	for range 3 * evaluateBudget {
		w.createBlock(1)
	}
	last := w.facts[w.last]
	last.Replication++
	w.facts[w.last] = last
	for range 4 {
		w.m.startRedundancyScan()
		w.m.continueScans()
	}
	require.EqualValues(t, 1, w.m.Stats(w.now).Blocks.LowRedundancy)
}

// Small blocks share a stream unless the operator has set a limit. Either way, a heartbeat replaces
// finished transfers without waiting for the next round.
func TestTransfersAreLimitedByBytesAndRefilled(t *testing.T) {
	const length = 1 << 20
	for limits, want := range map[RepairConfig]int{
		{}:                  4 * planner.StreamBytes / length,
		{MaxStreams: 5}:     5,
		{WorkMultiplier: 7}: 2 * 7,
	} {
		w := newCluster(t, 1)
		w.setRateLimits(limits)
		for range 2000 {
			b, targets := w.allocateBlock(2)
			b.Length = length
			w.storeAndReportReplica(targets[0], b)
			w.completeBlock(b)
		}
		w.addNode("", 1)
		w.runHeartbeatRound()
		require.Len(t, w.sendHeartbeat(w.nodes[0]), want, "%+v", limits)
		refilled := len(w.sendHeartbeat(w.nodes[0]))
		require.Equal(t, limits.WorkMultiplier == 0, refilled >= want/2, "%+v: %d", limits, refilled)
		w.checkInvariants()
	}
}

func TestSlowDataNodeIsAvoidedIfThereIsAChoice(t *testing.T) {
	w := newCluster(t, 3)
	b, slow := w.createBlock(3), w.nodes[0].reg.Node
	w.nodes[1].heartbeat.SlowPeers = []string{slow.TransferAddr()}
	w.runHeartbeatRound()
	isSlow := func(t protocol.Target) bool { return t.Node == slow }
	for range 20 {
		request := &PlaceRequest{Count: 2, Size: testBlock, Policy: dfs.PolicyHot}
		require.False(t, slices.ContainsFunc(w.m.ChooseTargets(request), isSlow))
		request.Count = 3
		require.True(t, slices.ContainsFunc(w.m.ChooseTargets(request), isSlow))
		locs, _ := w.m.LocateReplicas(nil, b.ID, netip.MustParseAddr(slow.IP))
		require.Equal(t, slow.UUID, locs[2].Node.UUID)
	}
	w.nodes[1].heartbeat.SlowPeers = nil
	w.runHeartbeatRound()
	locs, _ := w.m.LocateReplicas(nil, b.ID, netip.MustParseAddr(slow.IP))
	require.Equal(t, slow.UUID, locs[0].Node.UUID)
}
