package array

import (
	"sync"
	"time"
)

const (
	// maxUnrepairedUnits limits the memory of a badUnitCounter. Further units may count repeatedly.
	maxUnrepairedUnits = 1 << 14
	// badUnitEventInterval is the least time between two UnitCorrupt events of a disk.
	badUnitEventInterval = time.Minute
)

// stripeID identifies a stripe, and thus one unit on each disk.
type stripeID struct {
	fileID uint64
	stripe int64
}

// badUnitCounter counts the unreadable and corrupt stripe units of one disk. Reads repair nothing,
// so it remembers the units: one bad sector in a popular file must not look like a dying disk.
type badUnitCounter struct {
	mu         sync.Mutex
	count      int64
	unrepaired map[stripeID]bool
	lastEvent  time.Time
}

// addUnit counts a unit, unless it is known to be bad. It reports whether an event is due.
func (c *badUnitCounter) addUnit(id stripeID) (isEventDue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unrepaired[id] {
		return false
	}

	c.count++
	if c.unrepaired == nil {
		c.unrepaired = map[stripeID]bool{}
	}
	if len(c.unrepaired) < maxUnrepairedUnits {
		c.unrepaired[id] = true
	}

	if time.Since(c.lastEvent) < badUnitEventInterval {
		return false
	}
	c.lastEvent = time.Now()
	return true
}

// markRepaired lets a unit count again if it goes bad once more.
func (c *badUnitCounter) markRepaired(id stripeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unrepaired, id)
}

func (c *badUnitCounter) countUnits() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}

// recordBadUnit counts the unit, if any, that a read of a stripe has reconstructed. No write may
// have overlapped the read, so a prefetched stripe counts only when it is used.
func (a *Array) recordBadUnit(id stripeID, result *stripeReadResult) {
	disk := result.faultyDisk
	result.faultyDisk = nil
	if disk != nil && disk.hasState(Active) && disk.badUnits.addUnit(id) {
		a.emitEvent(Event{Kind: UnitCorrupt, Dir: disk.dir})
	}
}
