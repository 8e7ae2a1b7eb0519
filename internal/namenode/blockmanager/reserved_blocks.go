package blockmanager

import (
	"maps"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

const (
	// maxReservations limits the blocks that clients can store without a quota counting them.
	maxReservations = 4096
	// maxUserReservations keeps one user from taking them all.
	maxUserReservations = maxReservations / 4
)

// Reservation describes a block that a client writes before its file exists. Until the block is
// complete or released, its replicas are tracked like those of a block under construction.
type Reservation struct {
	Block   dfs.Block // with its final length
	User    string
	File    protocol.CreateRequest
	Expires time.Time
	state   reservationState
}

type reservationState uint8

const (
	reservationOpen      reservationState = iota
	reservationClaimed                    // a call is creating the file
	reservationAbandoned                  // no further edit will be proposed for the block
)

// ReserveBlock records a reservation and its pipeline. It returns false on a standby, and if there
// are too many, in all or of the user.
func (m *Manager) ReserveBlock(res Reservation, targets []protocol.Target) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.standby.enabled || len(m.reserved) >= maxReservations ||
		m.reservedByUser[res.User] >= maxUserReservations {
		return false
	}

	m.reservedByUser[res.User]++
	m.reserved[res.Block.ID] = &res

	open := m.getOrCreateOpenBlock(res.Block.ID, protocol.BlockMeta{})
	for _, target := range targets {
		if s := m.registry.lookupStorage(target.Node.UUID, target.Storage); s != nil {
			open.addReplica(openReplica{storage: s, target: true, small: true})
		}
	}
	return true
}

// LookupReservation returns the reservation of a block.
func (m *Manager) LookupReservation(id dfs.BlockID) (Reservation, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if res := m.reserved[id]; res != nil {
		return *res, true
	}
	return Reservation{}, false
}

// ClaimReservation reports whether the caller may create a reserved block's file, which is true at
// most once. The reservation then no longer expires, so the caller must call AbandonReservation.
func (m *Manager) ClaimReservation(id dfs.BlockID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	res := m.reserved[id]
	if res == nil || res.state != reservationOpen {
		return false
	}
	res.state = reservationClaimed
	return true
}

// AbandonReservation ends a claim. It does nothing if the block has become part of a file.
func (m *Manager) AbandonReservation(id dfs.BlockID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if res := m.reserved[id]; res != nil {
		res.state = reservationAbandoned
	}
}

// ExpireReservations abandons the overdue reservations, and returns all abandoned ones.
func (m *Manager) ExpireReservations(now time.Time) (abandoned []dfs.BlockID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, res := range m.reserved {
		if res.state == reservationOpen && now.After(res.Expires) {
			res.state = reservationAbandoned
		}
		if res.state == reservationAbandoned {
			abandoned = append(abandoned, id)
		}
	}
	slices.Sort(abandoned)
	return abandoned
}

// ReleaseReservations deletes the replicas of those blocks that are still only reserved.
func (m *Manager) ReleaseReservations(ids []dfs.BlockID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		if res := m.reserved[id]; res != nil {
			m.removeReservation(id)
			m.removeBlock(res.Block)
		}
	}
}

// removeReservation forgets the reservation of a block, if it has one.
func (m *Manager) removeReservation(id dfs.BlockID) {
	res := m.reserved[id]
	if res == nil {
		return
	}

	delete(m.reserved, id)
	m.reservedByUser[res.User]--
	if m.reservedByUser[res.User] == 0 {
		delete(m.reservedByUser, res.User)
	}
}

// deferReservedReplicas ends a deposed leader's reservations. It keeps the reports of their
// replicas as any standby does, because the next leader may yet commit the files.
func (ss *standbyState) deferReservedReplicas() {
	m := ss.m
	for _, id := range slices.Sorted(maps.Keys(m.reserved)) {
		open := m.open[id]
		for _, replica := range open.replicas {
			if replica.reported && !replica.storage.Lost {
				b := dfs.Block{ID: id, GenStamp: replica.genStamp, Length: replica.length}
				ss.deferReplicaReport(replica.storage, b, replica.state)
			}
		}
		open.deleteReplicas(func(openReplica) bool { return true })
		m.removeBlock(m.reserved[id].Block)
	}

	clear(m.reserved)
	clear(m.reservedByUser)
}
