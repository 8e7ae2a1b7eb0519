package blockmanager

import (
	"slices"

	"redoubt/internal/namenode/planner"
)

// PlacementObstacles says why DataNodes cannot take a new block. It counts each DataNode once, in
// the first field that applies.
type PlacementObstacles struct {
	Dead         int
	OutOfService int // decommissioning, decommissioned or in maintenance
	NoVolume     int // all volumes have failed, or none is reported yet
	WrongType    int // no volume has a storage type that the policy allows
	Full         int // no such volume has room, besides the blocks that are being written
	Excluded     int // by the writer
	Down         int // ChooseTargets uses these as the last resort
	Stalled      int // and these, whose volumes with room are all down
	Usable       int

	// Needed is the free space that a volume must have, in bytes.
	Needed int64
}

// FindPlacementObstacles applies the conditions that ChooseTargets never relaxes to every DataNode.
// Unlike ChooseTargets, it changes nothing.
func (m *Manager) FindPlacementObstacles(req *PlaceRequest) PlacementObstacles {
	m.mu.RLock()
	defer m.mu.RUnlock()

	obstacles := PlacementObstacles{Needed: req.Size * int64(max(1, m.cluster.MinFreeBlocks))}

	fallbacks := planner.StoragePolicy(req.Policy).CreationFallback
	types := append(planner.RequiredStorageTypes(req.Policy, req.Count), fallbacks...)
	types = slices.Compact(types)

	excluded := map[*node]bool{}
	for _, id := range req.Exclude {
		excluded[m.registry.lookupNode(id)] = true
	}

	for _, n := range m.registry.nodes {
		hasType := func(v *planner.Volume) bool { return slices.Contains(types, v.Report.Type) }
		best := planner.Failed // of the volumes with room
		for _, storageType := range types {
			if v := m.cluster.ChooseVolume(&n.Node, storageType, req.Size, 0); v != nil {
				best = min(best, v.Observed)
			}
		}

		switch {
		case !n.Alive:
			obstacles.Dead++
		case !n.InService():
			obstacles.OutOfService++
		case len(n.Volumes) == 0:
			obstacles.NoVolume++
		case !slices.ContainsFunc(n.Volumes, hasType):
			obstacles.WrongType++
		case best == planner.Failed:
			obstacles.Full++
		case excluded[n]:
			obstacles.Excluded++
		case m.cluster.IsDown(&n.Node):
			obstacles.Down++
		case best == planner.Down:
			obstacles.Stalled++
		default:
			obstacles.Usable++
		}
	}
	return obstacles
}
