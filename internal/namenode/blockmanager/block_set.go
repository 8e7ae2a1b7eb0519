package blockmanager

import (
	"slices"
	"sort"

	"redoubt/dfs"
)

// blockSet is a sorted set of block IDs. It takes four to five bytes per ID, and up to eight after
// removals. The last run of each high half may have more room. The zero value is empty.
//
// The IDs are kept in short runs that share their high halves. A Roaring bitmap, with its runs of
// 65,536 IDs, would need a container for nearly every replica of a volume in a large cluster.
type blockSet struct{ runs []idRun }

// idRun is a nonempty, sorted part of a blockSet.
type idRun struct {
	first dfs.BlockID // a lower bound, with the high half of all IDs
	low   []uint32
}

const (
	maxRunLength             = 1024
	lowHalf      dfs.BlockID = 1<<32 - 1
)

// search returns the run whose range contains id, or -1 if id precedes all runs, and the position
// of the first ID in it that is not less.
func (s *blockSet) search(id dfs.BlockID) (run, at int, found bool) {
	run = len(s.runs) - 1
	if run >= 0 && id < s.runs[run].first {
		run = sort.Search(run, func(i int) bool { return s.runs[i].first > id }) - 1
	}
	if run < 0 {
		return run, 0, false
	}

	r := &s.runs[run]
	if id > r.idAt(len(r.low)-1) { // IDs often arrive in order
		return run, len(r.low), false
	}
	at, found = slices.BinarySearch(r.low, uint32(id))
	return run, at, found
}

func (r *idRun) idAt(i int) dfs.BlockID { return r.first&^lowHalf | dfs.BlockID(r.low[i]) }

func (s *blockSet) add(id dfs.BlockID) {
	run, at, found := s.search(id)
	if found {
		return
	}

	// If the run has another high half, the ID goes to the front of the next run, or of a new one.
	if run < 0 || s.runs[run].first&^lowHalf != id&^lowHalf {
		run++
		if run < len(s.runs) && s.runs[run].first&^lowHalf == id&^lowHalf {
			s.runs[run].first = id &^ lowHalf
		} else {
			s.runs = slices.Insert(s.runs, run, idRun{first: id &^ lowHalf})
		}
		at = 0
	}

	if run == len(s.runs)-1 && at == maxRunLength {
		// IDs that arrive in order fill one run after another, which needs no copying.
		s.runs = append(s.runs, idRun{id, append(make([]uint32, 0, maxRunLength), uint32(id))})
		return
	}

	r := &s.runs[run]
	if len(r.low) == cap(r.low) {
		r.low = append(make([]uint32, 0, len(r.low)+len(r.low)/4+4), r.low...)
	}
	r.low = slices.Insert(r.low, at, uint32(id))

	if len(r.low) > maxRunLength {
		half := len(r.low) / 2
		upper := idRun{r.idAt(half), slices.Clone(r.low[half:])}
		r.low = slices.Clone(r.low[:half])
		s.runs = slices.Insert(s.runs, run+1, upper)
	}
}

func (s *blockSet) remove(id dfs.BlockID) {
	run, at, found := s.search(id)
	if !found {
		return
	}

	r := &s.runs[run]
	r.low = slices.Delete(r.low, at, at+1)
	switch {
	case len(r.low) == 0:
		s.runs = slices.Delete(s.runs, run, run+1)
	case len(r.low) < cap(r.low)/2 && cap(r.low) > 16:
		r.low = slices.Clone(r.low)
	}
}

// next returns the smallest ID above the given one, or 0 if there is none.
func (s *blockSet) next(after dfs.BlockID) dfs.BlockID {
	run, at, found := s.search(after)
	if found {
		at++
	}

	switch {
	case run >= 0 && at < len(s.runs[run].low):
		return s.runs[run].idAt(at)
	case run+1 < len(s.runs):
		return s.runs[run+1].idAt(0)
	}
	return 0
}

// all yields the IDs in order. The set may change meanwhile.
func (s *blockSet) all(yield func(dfs.BlockID) bool) {
	for id := s.next(0); id != 0 && yield(id); id = s.next(id) {
	}
}

// pick returns one of the IDs, depending on a random number, or 0 if the set is empty.
func (s *blockSet) pick(random uint64) dfs.BlockID {
	if s.isEmpty() {
		return 0
	}
	r := &s.runs[random%uint64(len(s.runs))]
	return r.idAt(int(random >> 32 % uint64(len(r.low))))
}

func (s *blockSet) isEmpty() bool { return len(s.runs) == 0 }

// replicaCursor is a position in the replicas of a list of storages.
type replicaCursor struct {
	storages []*storage // the current storage and the remaining ones
	after    dfs.BlockID
}

// next returns the next replica's block, or 0 at the end.
func (c *replicaCursor) next() dfs.BlockID {
	for len(c.storages) > 0 {
		c.after = c.storages[0].replicas.next(c.after)
		if c.after != 0 {
			break
		}
		c.storages = c.storages[1:]
	}
	return c.after
}
