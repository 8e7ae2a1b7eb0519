package blockmanager

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/test/property"
)

// Chains of overflow slots grow, shrink and are reused by other blocks without losing a replica.
func TestReplicaSlotsMatchModel(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var table blockTable
		model := map[dfs.BlockID][]replicaSlot{}
		for range 200 {
			id := dfs.FirstBlockID + dfs.BlockID(rapid.IntRange(0, 2).Draw(t, "block"))
			storage := replicaSlot(rapid.IntRange(1, 30).Draw(t, "storage"))
			r := table.getOrCreateRecord(id)
			slot, i := table.findReplicaSlot(r, storage), slices.Index(model[id], storage)
			require.Equal(t, i >= 0, slot != nil)
			switch {
			case storage == 29:
				table.freeRecord(id)
				delete(model, id)
			case slot == nil:
				table.addReplicaSlot(r, storage)
				model[id] = append(model[id], storage)
			default:
				table.removeReplicaSlot(r, slot)
				model[id] = slices.Delete(model[id], i, i+1)
			}
			require.ElementsMatch(t, model[id], table.appendReplicaSlots(nil, table.lookupRecord(id)))
		}
	})
}
