package vfs

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// This file models a power failure. Each file and directory has two states: the live state that the
// running process sees, and the stable state that is certain to survive. Every change updates the
// live state and is added to a list of pending effects. A sync applies pending effects to the
// stable state.
//
//	        write, create, rename ...            Sync, SyncDir
//	live -------------------------> pending --------------------> stable
//	                                   |
//	           power failure: each effect is independently lost, kept or torn
//
// A power failure can therefore reorder changes: a later write may survive while an earlier one is
// lost, even in the same file. Real file systems rarely do this, but do not rule it out. Code that
// survives all of these outcomes also survives on ext4, XFS and NTFS.
//
// The model makes only two guarantees: sector writes are atomic, and so are renames within one
// directory.

const sectorSize = 512 // bytes that a disk writes atomically

type effectKind uint8

const (
	effectWrite effectKind = iota
	effectTruncate
	effectAdd
	effectRemove
	effectRename
)

// unsyncedChange is a change to a file or directory that has not been synced yet.
type unsyncedChange struct {
	kind   effectKind
	node   *memInode
	off    int64 // offset of a write, or size of a truncate
	data   []byte
	dir    *memInode // directory and name of an add, remove or rename
	name   string
	toDir  *memInode // destination directory of a rename
	toName string
	added  bool // whether a rename's new name is already durable
}

func (m *Mem) recordUnsyncedChangeLocked(e *unsyncedChange) { m.pending = append(m.pending, e) }

func (c *unsyncedChange) isDataChange() bool {
	return c.kind == effectWrite || c.kind == effectTruncate
}

// canBePartiallyApplied reports whether a power failure may apply the change partially. That is
// true of a multi-sector write, and of a cross-directory rename, after which both names may exist.
func (c *unsyncedChange) canBePartiallyApplied() bool {
	switch c.kind {
	case effectWrite:
		return len(c.data) > 0 && c.off/sectorSize != (c.off+int64(len(c.data))-1)/sectorSize
	case effectRename:
		return c.dir != c.toDir
	}
	return false
}

// syncFileLocked makes a file's unsynced changes durable. Instead of copying the changed pages, it
// lets the file's durable contents refer to them, copy-on-write.
func (m *Mem) syncFileLocked(file *memInode) {
	m.pending = slices.DeleteFunc(m.pending, func(change *unsyncedChange) bool {
		if !change.isDataChange() || change.node != file {
			return false
		}

		if file.stable.size != file.live.size || len(file.stable.pages) != len(file.live.pages) {
			file.stable.truncate(file.live.size)
		}
		if change.kind == effectTruncate {
			file.stable.sharePagesCopyOnWrite(&file.live, min(change.off, file.live.size), file.live.size)
		} else {
			file.stable.sharePagesCopyOnWrite(&file.live, change.off, change.off+int64(len(change.data)))
		}
		return true
	})
}

// dropUnsyncedChangesLocked discards a file's unsynced changes. The process still sees them, but
// they will not survive a power failure.
func (m *Mem) dropUnsyncedChangesLocked(n *memInode) {
	m.pending = slices.DeleteFunc(m.pending, func(e *unsyncedChange) bool {
		return e.isDataChange() && e.node == n
	})
}

type dirName struct {
	dir  *memInode
	name string
}

// syncDirLocked makes the entries of dir durable. After "rename x/a y/b", syncing y makes the
// new name durable, but the old name's removal stays unsynced until x is synced.
func (m *Mem) syncDirLocked(dir *memInode) error {
	if err := m.countIOStepLocked(); err != nil {
		return err
	}

	outcomes := m.dirSyncEffectsLocked(dir)
	remaining := m.pending[:0]
	for i, change := range m.pending {
		switch outcomes[i] {
		case syncWhole:
			change.applyToDirEntries(func(n *memInode) map[string]*memInode { return n.durable })
		case syncNewNameOnly:
			change.toDir.durable[change.toName] = change.node
			change.added = true // the rename's new name is durable; removing the old one is not
			remaining = append(remaining, change)
		default:
			remaining = append(remaining, change)
		}
	}

	clear(m.pending[len(remaining):])
	m.pending = remaining
	return nil
}

// The effects that a directory sync can have on an unsynced change.
const (
	syncNothing     = iota
	syncNewNameOnly // only the new name of a rename becomes durable
	syncWhole
)

// dirSyncEffectsLocked returns, for each unsynced change, whether syncing dir makes it
// durable. If a change to a directory entry becomes durable, so do all earlier changes to that
// entry. Otherwise a crash could bring back an older state.
func (m *Mem) dirSyncEffectsLocked(dir *memInode) []int {
	durableNames := map[dirName]bool{}
	outcomes := make([]int, len(m.pending))
	for i := len(m.pending) - 1; i >= 0; i-- {
		change := m.pending[i]
		switch {
		case change.isDataChange():
		case change.dir == dir || durableNames[dirName{change.dir, change.name}]:
			outcomes[i] = syncWhole
		case change.kind == effectRename &&
			(change.toDir == dir || durableNames[dirName{change.toDir, change.toName}]):
			switch {
			case change.toDir == change.dir:
				outcomes[i] = syncWhole
			case !change.added:
				outcomes[i] = syncNewNameOnly
			}
		}

		if outcomes[i] == syncNothing {
			continue
		}
		if change.kind == effectRename {
			durableNames[dirName{change.toDir, change.toName}] = true
		}
		if outcomes[i] == syncWhole {
			durableNames[dirName{change.dir, change.name}] = true
		}
	}
	return outcomes
}

// applyToDirEntries applies a file's creation, removal or rename to the affected directories. The
// function entriesOf returns the map of entries to update for a directory.
func (c *unsyncedChange) applyToDirEntries(entriesOf func(dir *memInode) map[string]*memInode) {
	switch c.kind {
	case effectAdd:
		entriesOf(c.dir)[c.name] = c.node
	case effectRemove, effectRename:
		if c.kind == effectRename && !c.added {
			entriesOf(c.toDir)[c.toName] = c.node
		}
		if names := entriesOf(c.dir); names[c.name] == c.node {
			delete(names, c.name)
		}
	}
}

// SyncAll makes everything durable, as a clean shutdown of the machine would.
func (m *Mem) SyncAll() {
	m.mu.Lock()
	defer m.mu.Unlock()

	for len(m.pending) > 0 {
		if e := m.pending[0]; e.isDataChange() {
			m.syncFileLocked(e.node)
		} else {
			e.applyToDirEntries(func(n *memInode) map[string]*memInode { return n.durable })
			m.pending = m.pending[1:]
		}
	}
	m.pending = nil
}

// ReclaimRemovedFiles makes the removals of files durable and frees their memory, as a real file
// system does before it reuses their space. It syncs nothing else. Without it, removed files are
// kept for CrashClone, so the capacity does not limit the memory in use.
func (m *Mem) ReclaimRemovedFiles() {
	m.mu.Lock()
	defer m.mu.Unlock()

	removed := map[*memInode]bool{}
	for _, e := range m.pending {
		if e.kind == effectRemove && !e.node.dir && e.node.links == 0 {
			removed[e.node] = true
		}
	}

	m.pending = slices.DeleteFunc(m.pending, func(e *unsyncedChange) bool {
		// After an unsynced rename, the durable name is not the one that was removed.
		if removed[e.node] && !e.isDataChange() && e.dir.durable[e.name] == e.node {
			delete(e.dir.durable, e.name)
		}
		return removed[e.node]
	})
}

// Fate is what happens to one unsynced change in a power failure.
type Fate uint8

const (
	Lost Fate = iota
	Kept
	// Torn means that a change survives in part: only some sectors of a write, or a cross-directory
	// rename's new name without the removal of the old one.
	Torn
)

// Choice is one outcome of a simulated power failure. Fates says whether each unsynced change,
// oldest first, is lost, kept or torn; unlisted changes are lost. Seed selects the sectors that
// survive in torn writes.
type Choice struct {
	Fates []Fate
	Seed  uint64
}

// String returns one letter per unsynced change: - for lost, k for kept, t for torn.
func (c Choice) String() string {
	var b strings.Builder
	for _, f := range c.Fates {
		b.WriteByte("-kt"[f])
	}
	return b.String()
}

// Choices returns up to limit distinct outcomes of a power failure at this moment. In the first,
// all unsynced changes are lost, and in the second, all are kept. Systematic outcomes follow,
// shuffled by seed. With few changes, they keep every possible subset. With more, they keep each
// prefix of the changes, lose a single change, or keep a single change. They also tear each change
// that can be applied partially. Random outcomes fill the rest.
func (m *Mem) Choices(limit int, seed uint64) []Choice {
	m.mu.Lock()
	tearable := make([]bool, len(m.pending))
	for i, e := range m.pending {
		tearable[i] = e.canBePartiallyApplied()
	}
	m.mu.Unlock()

	rng := rand.New(rand.NewPCG(seed, 0x7265646f756274))
	list := []Choice{{Fates: uniformCrashOutcome(len(tearable), Lost)}}
	seen := map[string]bool{list[0].String(): true}
	add := func(choice Choice) {
		if key := choice.String(); len(list) < limit && (!seen[key] || strings.Contains(key, "t")) {
			seen[key] = true
			list = append(list, choice)
		}
	}

	add(Choice{Fates: uniformCrashOutcome(len(tearable), Kept)})
	if len(tearable) == 0 {
		return list
	}

	systematic := systematicCrashOutcomes(tearable, rng)
	rng.Shuffle(len(systematic), func(i, j int) {
		systematic[i], systematic[j] = systematic[j], systematic[i]
	})
	for _, c := range systematic {
		add(c)
	}
	for range 4 * limit {
		add(randomCrashOutcome(tearable, rng))
	}
	return list
}

func uniformCrashOutcome(n int, f Fate) []Fate {
	list := make([]Fate, n)
	for i := range list {
		list[i] = f
	}
	return list
}

// systematicCrashOutcomes returns the power failure outcomes most likely to expose bugs. Losing or
// keeping a single unsynced change exposes a missing sync. Keeping only the first few changes
// exposes writes made in the wrong order.
func systematicCrashOutcomes(tearable []bool, rng *rand.Rand) (list []Choice) {
	count := len(tearable)
	addException := func(others Fate, i int, f Fate) {
		c := Choice{Fates: uniformCrashOutcome(count, others), Seed: rng.Uint64()}
		c.Fates[i] = f
		list = append(list, c)
	}

	if count <= 6 {
		for mask := range 1 << count {
			c := Choice{Fates: uniformCrashOutcome(count, Lost)}
			for i := range count {
				if mask>>i&1 == 1 {
					c.Fates[i] = Kept
				}
			}
			list = append(list, c)
		}
	}

	for i, tears := range tearable {
		if count > 6 {
			addException(Kept, i, Lost)
			addException(Lost, i, Kept)
			prefix := Choice{Fates: uniformCrashOutcome(count, Lost)}
			copy(prefix.Fates, uniformCrashOutcome(i, Kept))
			list = append(list, prefix)
		}
		if tears {
			addException(Kept, i, Torn)
			addException(Lost, i, Torn)
			torn := Choice{Fates: uniformCrashOutcome(count, Lost), Seed: rng.Uint64()}
			copy(torn.Fates, uniformCrashOutcome(i, Kept))
			torn.Fates[i] = Torn
			list = append(list, torn)
		}
	}
	return list
}

func randomCrashOutcome(tearable []bool, rng *rand.Rand) Choice {
	choice := Choice{Fates: uniformCrashOutcome(len(tearable), Lost), Seed: rng.Uint64()}
	keepPercent := rng.IntN(101)
	for i, tears := range tearable {
		switch {
		case tears && rng.IntN(4) == 0:
			choice.Fates[i] = Torn
		case rng.IntN(100) < keepPercent:
			choice.Fates[i] = Kept
		}
	}
	return choice
}

// CrashClone returns a copy of the disk as a power failure at this moment would leave it; choice
// selects the unsynced changes that survive. The original is unaffected. In the copy everything is
// durable, nothing is locked, and Steps restarts from 0.
func (m *Mem) CrashClone(choice Choice) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()

	clone := NewMem()
	clone.capacity, clone.temp = m.capacity, m.temp
	copies := map[*memInode]*memInode{}
	clone.root = copyDurableInode(m.root, copies)

	rng := rand.New(rand.NewPCG(choice.Seed, 1))
	for i, change := range m.pending {
		if i >= len(choice.Fates) || choice.Fates[i] == Lost {
			continue
		}
		change.applyToCrashClone(choice.Fates[i] == Torn, copies, rng)
	}

	clone.markTreeDurable(clone.root, map[*memInode]bool{})
	return clone
}

// copyDurableInode copies the durable state of a file or directory tree. copies maps each inode to
// its copy, so that an inode is copied only once.
func copyDurableInode(inode *memInode, copies map[*memInode]*memInode) *memInode {
	if copied := copies[inode]; copied != nil {
		return copied
	}

	copied := &memInode{dir: inode.dir, link: inode.link, mod: inode.mod}
	copies[inode] = copied
	if !inode.dir {
		copied.live = inode.stable.clone()
		return copied
	}

	copied.entries = make(map[string]*memInode, len(inode.durable))
	for name, child := range inode.durable {
		copied.entries[name] = copyDurableInode(child, copies)
	}
	return copied
}

// applyToCrashClone applies an unsynced change to the copy of the disk that CrashClone is building.
// If torn is set, it applies only part of the change.
func (c *unsyncedChange) applyToCrashClone(torn bool, copies map[*memInode]*memInode, rng *rand.Rand) {
	inode := copyDurableInode(c.node, copies)
	switch {
	case c.kind == effectTruncate:
		inode.live.truncate(c.off)
	case c.kind == effectWrite && torn:
		for at := int64(0); at < int64(len(c.data)); {
			end := min(int64(len(c.data)), (c.off+at)/sectorSize*sectorSize+sectorSize-c.off)
			if rng.IntN(2) == 0 {
				inode.live.writeAt(c.data[at:end], c.off+at)
			}
			at = end
		}
	case c.kind == effectWrite:
		inode.live.writeAt(c.data, c.off)
	case c.kind == effectRename && torn:
		if !c.added {
			copyDurableInode(c.toDir, copies).entries[c.toName] = inode
		}
	default:
		moved := *c
		moved.node = inode
		moved.applyToDirEntries(func(dir *memInode) map[string]*memInode {
			return copyDurableInode(dir, copies).entries
		})
	}
}

// markTreeDurable marks everything under inode as synced, in a disk that CrashClone has just
// copied. It also recomputes the link counts and the disk usage.
func (m *Mem) markTreeDurable(inode *memInode, seen map[*memInode]bool) {
	inode.links++
	if seen[inode] {
		return
	}
	seen[inode] = true

	if !inode.dir {
		inode.live.markPagesShared()
		inode.stable = inode.live.clone()
		m.used += inode.live.size
		return
	}

	inode.durable = make(map[string]*memInode, len(inode.entries))
	for name, child := range inode.entries {
		inode.durable[name] = child
		m.markTreeDurable(child, seen)
	}
}
