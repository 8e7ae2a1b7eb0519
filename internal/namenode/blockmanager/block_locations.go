package blockmanager

import (
	"cmp"
	"net/netip"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// randomLiveNodeOnHost returns a random live DataNode with the given IP address, or nil.
func (m *Manager) randomLiveNodeOnHost(addr netip.Addr) *node {
	list := m.registry.byHost[addr]
	for range list {
		if n := list[m.nextRandom()%uint64(len(list))]; n.Alive {
			return n
		}
	}

	for _, n := range list {
		if n.Alive {
			return n
		}
	}
	return nil
}

// nextRandom returns a pseudo-random number (SplitMix64). It is safe for concurrent use, so callers
// need only the Manager's read lock.
func (m *Manager) nextRandom() uint64 {
	z := m.randState.Add(0x9e3779b97f4a7c15)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// LocateReplicas appends a block's locations to dst, nearest to reader first. If all replicas are
// corrupt, it returns those and sets corrupt. A striped id means one internal block; see
// LocateBlockGroup.
//
//	first     the reader's host, then its rack, then others; ties in random order
//	last      suspect, down and out-of-service ones, and a node that can reconstruct the block
//	          from its parity group
func (m *Manager) LocateReplicas(
	dst []dfs.ReplicaLoc, id dfs.BlockID, reader netip.Addr,
) (locs []dfs.ReplicaLoc, corrupt bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	record := m.replicas.lookupRecord(id)
	if record == nil {
		return m.appendReconstructingDataNode(dst, len(dst), id), false
	}
	if record.flags&flagOpen != 0 {
		if o := m.open[id]; !o.complete {
			locs = m.appendOpenBlockLocations(dst, o)
			m.sortLocationsByHealth(locs[len(dst):])
			return locs, false
		}
	}

	from := len(dst)
	var readerNodes []*node
	var readerRack *rack
	if reader.IsValid() {
		readerNodes = m.registry.byHost[reader.Unmap()]
		if len(readerNodes) > 0 {
			readerRack = readerNodes[0].rack
		}
	}

	var buf slotBuffer
	var keyBuf [len(buf)]uint64
	keys := keyBuf[:0]
	slots := m.replicas.appendReplicaSlots(buf[:0], record)
	corruptCount := 0
	for pass := 0; pass < 2 && len(dst) == from; pass++ {
		for _, slot := range slots {
			s, state := m.replicas.classifyReplica(slot)
			switch {
			case state.IsCorrupt():
				corruptCount++
			case state == planner.Excess && pass == 0: // returned only if there is no other replica
			case state.IsReadable():
				key := m.replicaSortKeyForReader(s, readerNodes, readerRack)
				dst, keys = insertLocationSorted(dst, keys, from, m.locateForReader(s), key)
			}
		}
	}

	// As in HDFS, DataNodes in maintenance are omitted, but only if a healthy one can stand in.
	if len(keys) > 0 && isHealthyAndInService(keys[0]) && !isHealthyAndInService(keys[len(keys)-1]) {
		isInMaintenance := func(l dfs.ReplicaLoc) bool { return l.Node.Admin == dfs.AdminInMaintenance }
		dst = dst[:from+len(slices.DeleteFunc(dst[from:], isInMaintenance))]
	}
	if record.flags&flagGroup != 0 {
		dst = m.appendReconstructingDataNode(dst, from, id)
	}
	if len(dst) > from || corruptCount == 0 {
		return dst, false
	}

	// Only corrupt replicas are left.
	for _, slot := range slots {
		if s, state := m.replicas.classifyReplica(slot); state.IsCorrupt() {
			dst = append(dst, s.location())
		}
	}
	return dst, true
}

// appendOpenBlockLocations appends the live locations of a block under construction or, if there
// are none, those on DataNodes that are dead or have yet to report. Readers take a block without
// locations for empty, and would silently miss its flushed bytes.
func (m *Manager) appendOpenBlockLocations(dst []dfs.ReplicaLoc, open *openBlock) []dfs.ReplicaLoc {
	storages := slices.DeleteFunc(m.upToDateReplicaStorages(open), func(s *storage) bool { return !s.node.Alive })
	if len(storages) == 0 && !open.id.IsStriped() {
		for _, replica := range open.replicas {
			if n := replica.storage.node; !n.Alive || n.Reporting {
				storages = append(storages, replica.storage)
			}
		}
	}

	for _, s := range storages {
		dst = append(dst, m.locateForReader(s))
	}
	return dst
}

// replicaSortKeyForReader returns the key by which a replica is sorted for a reader. Bit 63 is set
// if the node is out of service. Bits 60 and 61 hold the volume's health, and bits 56 and 57 the
// network distance. The low bits are random, to spread readers over equivalent replicas.
func (m *Manager) replicaSortKeyForReader(s *storage, readerNodes []*node, readerRack *rack) uint64 {
	n := s.node
	key := m.nextRandom()>>8 | uint64(m.rateVolume(&s.Volume, !m.cfg.Place.ReadStale))<<60
	if n.Admin != dfs.AdminNormal {
		key |= 1 << 63
	}

	switch {
	case len(readerNodes) > 0 && readerNodes[0].addr == n.addr:
	case readerRack != nil && readerRack == n.rack:
		key |= 1 << 56
	default:
		key |= 2 << 56
	}
	return key
}

// isHealthyAndInService interprets a result of replicaSortKeyForReader.
func isHealthyAndInService(sortKey uint64) bool { return sortKey>>60 == uint64(planner.Healthy) }

// insertLocationSorted inserts loc into dst[from:] and key into the parallel slice keys, keeping
// both in ascending key order.
func insertLocationSorted(
	dst []dfs.ReplicaLoc, keys []uint64, from int, loc dfs.ReplicaLoc, key uint64,
) ([]dfs.ReplicaLoc, []uint64) {
	dst, keys = append(dst, loc), append(keys, key)
	for i := len(keys) - 1; i > 0 && keys[i] < keys[i-1]; i-- {
		keys[i], keys[i-1] = keys[i-1], keys[i]
		dst[from+i], dst[from+i-1] = dst[from+i-1], dst[from+i]
	}
	return dst, keys
}

// appendReconstructingDataNode appends a DataNode that can serve a degraded read of the block, by
// reconstructing it from the other blocks of its RAID-5 parity group. A DataNode that is already
// listed is not added again.
func (m *Manager) appendReconstructingDataNode(
	dst []dfs.ReplicaLoc, from int, id dfs.BlockID,
) []dfs.ReplicaLoc {
	volume := m.groups.DegradedReadVolume(id)
	if volume == nil {
		return dst
	}

	s := m.registry.storageOf(volume)
	if m.hasForeignReplica(s.node, id) {
		return dst // it would serve that replica instead
	}
	for _, l := range dst[from:] {
		if l.Node == s.node.info {
			return dst
		}
	}

	dst = append(dst, m.locateForReader(s))
	m.sortLocationsByHealth(dst[from:])
	return dst
}

// rateVolume returns the health of a volume for a client's read or write. HDFS has settings by
// which missed heartbeats don't count; heedsHeartbeats is then false.
func (m *Manager) rateVolume(v *planner.Volume, heedsHeartbeats bool) planner.Health {
	if heedsHeartbeats {
		return m.cluster.VolumeHealth(v)
	}
	return max(v.Observed, v.Node.Observed)
}

// locateForReader returns the location of a replica on s, marked as suspect unless s is healthy.
func (m *Manager) locateForReader(s *storage) dfs.ReplicaLoc {
	l := s.location()
	l.Suspect = m.rateVolume(&s.Volume, !m.cfg.Place.ReadStale) != planner.Healthy
	return l
}

// sortLocationsByHealth reorders the locations for a reader.
func (m *Manager) sortLocationsByHealth(locs []dfs.ReplicaLoc) {
	rate := func(l dfs.ReplicaLoc) planner.Health {
		if s := m.registry.lookupStorage(l.Node.UUID, l.Storage); s != nil {
			return m.rateVolume(&s.Volume, !m.cfg.Place.ReadStale)
		}
		return planner.Failed
	}
	slices.SortStableFunc(locs, func(a, b dfs.ReplicaLoc) int { return cmp.Compare(rate(a), rate(b)) })
}

// LocateOpenBlock returns the expected locations of a replicated block under construction, in the
// order in which a reader should try them.
func (m *Manager) LocateOpenBlock(id dfs.BlockID) []dfs.ReplicaLoc {
	locs := m.TargetsToLocations(m.ExpectedLocations(id))
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.sortLocationsByHealth(locs)
	return locs
}

// TargetsToLocations converts placement targets to the replica locations that are sent to clients.
// It omits unregistered DataNodes.
func (m *Manager) TargetsToLocations(targets []protocol.Target) []dfs.ReplicaLoc {
	locs := make([]dfs.ReplicaLoc, 0, len(targets))
	for _, t := range targets {
		if node := m.Node(t.Node.UUID); node != nil {
			locs = append(locs, dfs.ReplicaLoc{Node: node, Storage: t.Storage, Type: t.Type})
		}
	}
	return locs
}
