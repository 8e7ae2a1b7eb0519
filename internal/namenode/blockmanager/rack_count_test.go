package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestRackWithoutDataNodeInServiceDoesNotCount(t *testing.T) {
	w := newCluster(t, 4, "/a", "/a", "/a", "/b")
	old := w.createBlock(2)
	w.createBlockGroup(xor21, 2<<20)
	setRackB := func(state dfs.AdminState) {
		w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
			if id.UUID == "uuid-3" {
				return state
			}
			return dfs.AdminNormal
		})
		w.waitForRepairs()
	}

	setRackB(dfs.AdminDecommissioning)
	fresh := w.createBlock(2)
	w.waitForRepairs()
	require.Equal(t, 1, w.m.RackCount())
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node("uuid-3").Admin)
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy)

	setRackB(dfs.AdminNormal)
	require.Equal(t, 2, w.m.RackCount())
	require.Contains(t, w.blockLocationUUIDs(old.ID), "uuid-3")
	require.Contains(t, w.blockLocationUUIDs(fresh.ID), "uuid-3")
	w.checkInvariants()
}
