package importer

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
)

// Hadoop records the past in directories: a diff lists the children that were created and deleted
// after a snapshot. Redoubt records it in the children: a version says where an inode was, and ends
// with the newest snapshot that shows it. A diff's snapshot need not even contain the inode, so
// diffs can't be turned into versions one by one. Instead:
//
//  1. Undo each directory's diffs, newest first. That yields its links: which child it had under
//     which name, between which snapshots.
//  2. Walk down from each snapshottable directory with all of its snapshots at once, dropping at
//     each link those that lie outside it. That yields what each snapshot really contains.
//  3. Make one version for each combination of a link and a diff that some snapshot shows.
//
// An inode is visited once for each path that it has had, not once for each snapshot.
//
// Snapshots are identified by Redoubt's numbers, which are Hadoop's IDs plus one.

// link says that an inode is a child of a directory in the snapshots in (since, until].
type link struct {
	parent, child uint64
	name          string // "" if until is present
	since, until  uint64
}

// present is the end of a link that still exists.
const present = math.MaxUint64

// pastState is the state of an inode in the snapshots after the previous pastState, up to until.
type pastState struct {
	until  uint64
	attrs  *namespace.Attrs // nil for the current attributes
	size   int64
	blocks []dfs.Block
}

// sighting says that the given snapshots, in ascending order, reach an inode through a link.
type sighting struct {
	link
	snapshots []uint64
}

// inodeHistory describes an inode that has diffs, or has left a directory.
type inodeHistory struct {
	states    []pastState // oldest first
	former    []link      // of a directory: its links that no longer exist
	sightings []sighting
}

type snapshotInfo struct {
	namespace.SnapshotRecord
	attrs namespace.Attrs // of its root
}

// snapshotConverter translates the snapshots of an image.
type snapshotConverter struct {
	*converter
	refs      references
	snapshots map[uint64]*snapshotInfo
	numbers   []uint64 // of all snapshots, ascending
	histories map[uint64]*inodeHistory
	arrivals  map[uint64]uint64 // by child, the start of the link that still exists, unless it is 0
}

func snapshotNumber(id int32) uint64 { return uint64(max(int64(id)+1, 0)) }

func (c *converter) loadSnapshots(img *format.Image, refs references) error {
	table, err := img.ReadSnapshots()
	if err != nil {
		return err
	}
	s := &snapshotConverter{
		converter: c,
		refs:      refs,
		snapshots: map[uint64]*snapshotInfo{},
		histories: map[uint64]*inodeHistory{},
		arrivals:  map[uint64]uint64{},
	}
	if err := s.indexSnapshots(table.Snapshots); err != nil {
		return img.LocateError(format.SectionSnapshots, err)
	}

	// Work out what each snapshot contains.
	if err := img.ReadDiffs(s.undoDiffs); err != nil {
		return err
	}
	s.addMissingRootStates()
	if err := s.walkSnapshots(img.NumInodes); err != nil {
		return err
	}

	// Add the result to the namespace.
	if err := s.addSnapshots(&table); err != nil {
		return img.LocateError(format.SectionSnapshots, err)
	}
	if err := s.addHistories(); err != nil {
		return img.LocateError(format.SectionDiffs, err)
	}

	freed, err := c.b.FinishSnapshots()
	if freed > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("skipped %d inodes of the image that no path "+
			"leads to, not even in a snapshot; their blocks are deleted when you finalize", freed))
	}
	return img.LocateError(format.SectionDiffs, err)
}

func (s *snapshotConverter) indexSnapshots(list []format.Snapshot) error {
	for i := range list {
		root, number := &list[i].Root, snapshotNumber(list[i].ID)
		snapshot := &snapshotInfo{SnapshotRecord: namespace.SnapshotRecord{
			Number: number,
			Dir:    uint64(root.ID),
			Name:   string(root.Name),
			Time:   root.ModTime,
		}}
		if s.snapshots[number] != nil || snapshot.Name == "" || s.b.Type(snapshot.Dir) != dfs.TypeDirectory {
			return fmt.Errorf("snapshot %d is listed twice, or has no name or directory", list[i].ID)
		}

		if err := s.convertAttrs(&snapshot.attrs, snapshot.Dir, root); err != nil {
			return err
		}
		if slices.ContainsFunc(root.XAttrs, isDeletionMark) {
			s.Warnings = append(s.Warnings, fmt.Sprintf("snapshot %s of %s awaits ordered deletion, "+
				"which Redoubt does not need: delete it after the import",
				snapshot.Name, s.b.Path(snapshot.Dir)))
		}

		s.snapshots[number] = snapshot
		s.historyOf(snapshot.Dir)
	}

	s.numbers = slices.Sorted(maps.Keys(s.snapshots))
	return nil
}

func isDeletionMark(x dfs.XAttr) bool { return x.FullName() == "system.hdfs.snapshot.deleted" }

// historyOf returns the history of an inode, creating it if necessary.
func (s *snapshotConverter) historyOf(id uint64) *inodeHistory {
	h := s.histories[id]
	if h == nil {
		h = new(inodeHistory)
		s.histories[id] = h
	}
	return h
}

// undoDiffs computes the past states and former links of one inode.
func (s *snapshotConverter) undoDiffs(list *format.DiffList) error {
	id, isDir := uint64(list.Inode), list.Type == format.Directory
	if len(list.Diffs) == 0 {
		return nil
	}

	history := s.historyOf(id)
	inodeType := s.b.Type(id)
	if inodeType == 0 || isDir != (inodeType == dfs.TypeDirectory) || history.states != nil {
		return fmt.Errorf("diffs of inode %d, which is missing, of another type, or listed twice", id)
	}

	// Go back from the present, one diff at a time. What a diff does not set carries over from the
	// newer state.
	state := pastState{until: present, size: s.b.Size(id)}
	changed := map[string]int{}
	for i := range list.Diffs {
		diff := &list.Diffs[i]
		if snapshotNumber(diff.Snapshot) > state.until {
			return fmt.Errorf("the diffs of inode %d are out of order", id)
		}
		state.until = snapshotNumber(diff.Snapshot)

		// The root of a snapshot has the attributes that the snapshot itself records.
		if snapshot := s.snapshots[state.until]; snapshot != nil && snapshot.Dir == id {
			state.attrs = &snapshot.attrs
		} else if diff.Copy != nil {
			state.attrs = new(namespace.Attrs)
			if err := s.convertAttrs(state.attrs, id, diff.Copy); err != nil {
				return fmt.Errorf("inode %d: %w", id, err)
			}
		}

		if isDir {
			if state.attrs != nil {
				s.savedUntil[id] = max(s.savedUntil[id], state.until)
			}
			if err := s.undoChildChanges(id, diff, &state, changed); err != nil {
				return err
			}
		} else {
			state.size = diff.FileSize
			if len(diff.Blocks) > 0 {
				state.blocks = restoreDeletedLengths(diff.Blocks, diff.FileSize)
			}
		}
		history.states = append(history.states, state)
	}

	slices.Reverse(history.states)
	return s.ctx.Err()
}

// addMissingRootStates records the attributes of each snapshot root, even if the directory has
// no diff for that snapshot. Its children are then those of the next state.
func (s *snapshotConverter) addMissingRootStates() {
	for _, number := range s.numbers {
		snapshot := s.snapshots[number]
		history := s.histories[snapshot.Dir]
		i, found := history.findState(number)
		if found {
			continue
		}

		state := pastState{until: number, attrs: &snapshot.attrs, size: s.b.Size(snapshot.Dir)}
		if i < len(history.states) {
			state.size = history.states[i].size
		}
		history.states = slices.Insert(history.states, i, state)
		s.savedUntil[snapshot.Dir] = max(s.savedUntil[snapshot.Dir], number)
	}
}

// findState returns the index of the state that a snapshot shows, and whether it ends there.
func (h *inodeHistory) findState(snapshot uint64) (i int, found bool) {
	return slices.BinarySearchFunc(h.states, snapshot, func(p pastState, n uint64) int {
		return cmp.Compare(p.until, n)
	})
}

// undoChildChanges takes a directory back past one diff. changed maps the names in newer diffs to
// the index of their former link, or to -1 if the directory had no such child before them.
func (s *snapshotConverter) undoChildChanges(
	dir uint64, diff *format.Diff, state *pastState, changed map[string]int,
) error {
	history := s.histories[dir]
	removeChild := func(name string) {
		i, isChanged := changed[name]
		if isChanged && i >= 0 {
			history.former[i].since = state.until
			state.size--
		} else if child := s.b.Child(dir, name); !isChanged && child != 0 {
			s.arrivals[child] = state.until
			state.size--
		}
		changed[name] = -1
	}

	for _, name := range diff.Created {
		removeChild(string(name))
	}

	var invalid error
	err := s.refs.forEach(diff.Deleted, diff.DeletedRefs, func(ref reference) {
		_, name := s.b.Location(ref.inode)
		if name == "" {
			invalid = fmt.Errorf("directory %d: deleted child %d does not exist", dir, ref.inode)
			return
		}

		name = cmp.Or(ref.name, name)
		removeChild(name)
		changed[name] = len(history.former)
		history.former = append(history.former, link{
			parent: dir,
			child:  ref.inode,
			name:   name,
			until:  state.until,
		})
		state.size++
		s.historyOf(ref.inode)
	})
	return cmp.Or(err, invalid)
}

func (s *snapshotConverter) currentLink(parent, child uint64) link {
	return link{parent: parent, child: child, since: s.arrivals[child], until: present}
}

// countUpTo returns how many of the ascending numbers are at most limit.
func countUpTo(numbers []uint64, limit uint64) int {
	n, found := slices.BinarySearch(numbers, limit)
	if found {
		n++
	}
	return n
}

// walkSnapshots records the sightings of all inodes that have a history. For each snapshot, it also
// finds the highest ID among the inodes that appear in it first.
func (s *snapshotConverter) walkSnapshots(numInodes int64) error {
	byDir := map[uint64][]uint64{}
	for _, number := range s.numbers {
		dir := s.snapshots[number].Dir
		byDir[dir] = append(byDir[dir], number)
	}

	var stack []sighting
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		parent, _ := s.b.Location(dir)
		stack = append(stack, sighting{s.currentLink(parent, dir), byDir[dir]})
	}

	count := s.startStep("converting snapshots", numInodes)
	for len(stack) > 0 {
		visit := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		// follow descends through a link with those of the visit's snapshots in which it exists.
		follow := func(l link) {
			first, end := countUpTo(visit.snapshots, l.since), countUpTo(visit.snapshots, l.until)
			if first < end {
				stack = append(stack, sighting{l, visit.snapshots[first:end]})
			}
		}

		oldest := s.snapshots[visit.snapshots[0]]
		oldest.Next = max(oldest.Next, visit.child+1)

		if history := s.histories[visit.child]; history != nil {
			visit.snapshots = s.dropRepeatedSightings(history, visit)
			if len(visit.snapshots) == 0 {
				continue
			}
			history.sightings = append(history.sightings, visit)
			for _, l := range history.former {
				follow(l)
			}
		}

		if s.b.Type(visit.child) == dfs.TypeDirectory {
			s.b.ForEachChild(visit.child, func(child uint64) { follow(s.currentLink(visit.child, child)) })
		}

		if err := count(1); err != nil {
			return err
		}
	}
	return nil
}

// dropRepeatedSightings returns the snapshots of a sighting in which the inode has no other path.
// Only damaged diffs lead to an inode twice, and they may even form a cycle.
func (s *snapshotConverter) dropRepeatedSightings(history *inodeHistory, visit sighting) []uint64 {
	remaining := visit.snapshots
	for _, other := range history.sightings {
		seen := other.snapshots
		if len(remaining) == 0 || seen[0] > remaining[len(remaining)-1] || seen[len(seen)-1] < remaining[0] {
			continue
		}

		remaining = slices.DeleteFunc(slices.Clone(remaining), func(number uint64) bool {
			_, repeated := slices.BinarySearch(seen, number)
			if repeated {
				snapshot := s.snapshots[number]
				_, name := s.b.Location(visit.child)
				s.addLoss("second path of an inode in a snapshot", "%q (inode %d) in snapshot %s of %s",
					cmp.Or(visit.name, name), visit.child, snapshot.Name, s.b.Path(snapshot.Dir))
			}
			return repeated
		})
	}
	return remaining
}

func (s *snapshotConverter) addSnapshots(table *format.SnapshotTable) error {
	records := []namespace.Record{&namespace.SnapshotCounters{Last: uint64(max(table.NextID, 0))}}
	for _, dir := range table.Snapshottable {
		records = append(records, &namespace.SnapshotDirRecord{Dir: uint64(dir)})
	}

	// Next must not decrease from one snapshot to the following one.
	var next uint64
	for _, number := range s.numbers {
		snapshot := s.snapshots[number]
		next = max(next, snapshot.Next)
		snapshot.Next = next
		records = append(records, &snapshot.SnapshotRecord)
	}

	for _, record := range records {
		if err := s.b.AddSnapshotRecord(record); err != nil {
			return err
		}
	}
	return nil
}

// addHistories adds the versions of all inodes, and the times at which they got their paths.
func (s *snapshotConverter) addHistories() error {
	for _, id := range slices.Sorted(maps.Keys(s.histories)) {
		if err := s.addVersions(id, s.histories[id]); err != nil {
			return err
		}
		delete(s.histories, id)
	}

	for id, since := range s.arrivals {
		if since := s.simplifyArrival(id, since); since != 0 {
			move := &namespace.SnapshotMoveRecord{Inode: id, Since: since}
			if err := s.b.AddSnapshotRecord(move); err != nil {
				return err
			}
		}
	}
	return nil
}

// simplifyArrival returns the newest snapshot up to since, or 0 if the inode's ID already shows
// that it is in none of these. That holds for most inodes that were created rather than renamed.
func (s *snapshotConverter) simplifyArrival(id, since uint64) uint64 {
	n := countUpTo(s.numbers, since)
	if n == 0 || id >= s.snapshots[s.numbers[n-1]].Next {
		return 0
	}
	return s.numbers[n-1]
}

// period is a run of snapshots that show an inode through the same link and in the same state.
type period struct {
	link   link
	state  int    // index in inodeHistory.states, or its length for the current state
	newest uint64 // the last of the snapshots
}

// splitIntoPeriods returns the inode's periods, oldest first.
func (h *inodeHistory) splitIntoPeriods() (periods []period) {
	for _, visit := range h.sightings {
		for rest := visit.snapshots; len(rest) > 0; {
			state, _ := h.findState(rest[0])
			n := len(rest)
			if state < len(h.states) {
				n = countUpTo(rest, h.states[state].until)
			}
			periods = append(periods, period{link: visit.link, state: state, newest: rest[n-1]})
			rest = rest[n:]
		}
	}

	// Merge neighbors with the same link and state. CompactFunc keeps the first of each run, so
	// sort the newest first.
	slices.SortFunc(periods, func(a, b period) int { return cmp.Compare(b.newest, a.newest) })
	periods = slices.CompactFunc(periods, func(a, b period) bool {
		return a.link == b.link && a.state == b.state
	})
	slices.Reverse(periods)
	return periods
}

func (s *snapshotConverter) addVersions(id uint64, history *inodeHistory) error {
	current := namespace.Version{Attrs: s.b.Attrs(id), Size: s.b.Size(id)}
	current.Parent, current.Name = s.b.Location(id)

	var previous period
	var since uint64
	for _, p := range history.splitIntoPeriods() {
		if p.link != previous.link {
			since = max(min(p.link.since, p.newest-1), previous.newest)
		}
		previous = p

		// A period that shows the inode as it is now needs no version.
		if p.link.until == present && p.state == len(history.states) {
			continue
		}

		version := current
		version.Since, version.Until = s.simplifyArrival(id, since), p.newest
		if p.link.until != present {
			version.Parent, version.Name = p.link.parent, p.link.name
			if current.Parent != 0 {
				s.arrivals[id] = max(s.arrivals[id], p.newest)
			}
		}
		if p.state < len(history.states) {
			state := history.states[p.state]
			version.Size, version.Blocks = state.size, state.blocks
			if state.attrs != nil {
				version.Attrs = *state.attrs
			}
		}

		if err := s.b.AddVersion(id, &version); err != nil {
			return err
		}
	}
	return nil
}

// restoreDeletedLengths modifies and returns the blocks of a file of the given size in a snapshot.
// Hadoop sometimes deletes a block that a snapshot still lists, and marks it with the largest
// length. To its clients, that missing block then spans the rest of the file.
func restoreDeletedLengths(blocks []dfs.Block, size int64) []dfs.Block {
	for i := range blocks {
		if blocks[i].Length == math.MaxInt64 {
			blocks[i].Length = max(size, 0)
		}
		size -= blocks[i].Length
	}
	return blocks
}
