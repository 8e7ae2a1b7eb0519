package clientrpc

import (
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
)

// moverTracker remembers which clients are Hadoop balancers or movers: those that have requested
// block keys.
//
// Hadoop's mover exits if it sees a storage policy ID of 16 or more. Redoubt's parity policies have
// such IDs, and a mover must not move their blocks anyway. Movers therefore see these files as
// having no storage policy.
type moverTracker struct {
	nonEmpty atomic.Bool // lets calls skip the lock while no mover is tracked

	mu      sync.Mutex
	clients [][16]byte // RPC client IDs of the movers, oldest first
}

// Hadoop's mover supports only storage policy IDs below moverPolicyIDLimit. maxMovers limits how
// many clients are remembered as movers.
const (
	moverPolicyIDLimit = 16
	maxMovers          = 64
)

func (m *moverTracker) markCallerAsMover(c *hadooprpc.Call) {
	id := c.Caller.ID.Client
	if id == [16]byte{} {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.clients, id) {
		return
	}

	if len(m.clients) == maxMovers {
		m.clients = m.clients[1:]
	}
	m.clients = append(m.clients, id)
	m.nonEmpty.Store(true)
}

func (m *moverTracker) isMover(c *hadooprpc.Call) bool {
	if !m.nonEmpty.Load() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Contains(m.clients, c.Caller.ID.Client)
}

// hideStoragePolicyFromMover clears a storage policy ID that Hadoop's mover cannot handle.
func hideStoragePolicyFromMover(st *dfs.FileStatus) {
	if st.StoragePolicy >= moverPolicyIDLimit {
		st.StoragePolicy = 0
	}
}
