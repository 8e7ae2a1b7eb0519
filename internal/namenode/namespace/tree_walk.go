package namespace

import (
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// treeWalk visits the directories of a subtree in steps, so that the caller can release the lock in
// between. Each step sees the tree as it is then. Between steps the walk keeps only IDs and names,
// because slots may be reused. Its memory is linear in the number of inodes that it has reached,
// however deep they lie.
type treeWalk struct {
	root  dfs.InodeID
	stack []pendingDir
	slots []uint32 // buffer for childRange.live
	err   error
	// budget is the work that is left in the current step. A visitor may lower it.
	budget int
}

// pendingDir is a directory that a treeWalk has not finished, with the name to resume after.
type pendingDir struct {
	id     dfs.InodeID // a snapshot inode ID if the directory is visited in a snapshot
	after  string
	policy uint8 // the storage policy that the directory's files inherit
	reason removalReason
	// The inode's name and the length of its path are set only by a SubtreeListing.
	name    string
	pathLen int
}

// dirVisitor is what a treeWalk does in each directory. dir.snapshot is nil for a live directory.
type dirVisitor interface {
	// enterDir is called before each range of a directory's children, and reports whether to visit
	// it. former asks for the children that have left a live directory as well.
	enterDir(s *State, d *pendingDir, dir snapshotInode) (visit, former bool, err error)
	// visitChildren pushes the subdirectories that the walk should enter.
	visitChildren(s *State, d *pendingDir, dir snapshotInode, children *childRange) error
}

// dirVisitCost is the work of entering a directory, in visits of a child.
const dirVisitCost = 4

// Err returns the error that has ended the walk, or nil.
func (w *treeWalk) Err() error { return w.err }

// step visits about limit inodes, and reports whether the walk has ended. It reads a directory in
// ranges of about rangeSize children.
func (w *treeWalk) step(s *State, limit, rangeSize int, visitor dirVisitor) (done bool) {
	for w.budget = limit; w.budget > 0 && len(w.stack) > 0 && w.err == nil; w.budget -= dirVisitCost {
		pending := w.stack[len(w.stack)-1]
		w.stack = w.stack[:len(w.stack)-1]
		dir, ok := w.lookupDir(s, pending.id)
		if !ok {
			continue
		}

		var visit, former bool
		visit, former, w.err = visitor.enterDir(s, &pending, dir)
		if !visit || w.err != nil {
			continue
		}

		withFormer := former || dir.snapshot != nil
		children := s.history.readChildRange(w.slots[:0], dir, pending.after, rangeSize, withFormer)
		w.slots = children.live
		if children.more {
			rest := pending
			rest.after = children.last
			w.stack = append(w.stack, rest)
		}

		w.err = visitor.visitChildren(s, &pending, dir, &children)
		w.budget -= len(children.live) + dirVisitCost*len(children.former)
	}
	return len(w.stack) == 0 || w.err != nil
}

// lookupDir returns a pending directory, unless it has been deleted or has left the subtree.
func (w *treeWalk) lookupDir(s *State, id dfs.InodeID) (dir snapshotInode, ok bool) {
	if id.InSnapshot() {
		dir, ok = s.history.lookupSnapshotInodeByID(id)
		return dir, ok && dir.snapshot != nil
	}
	slot := s.tree.LookupLiveInode(id)
	isInSubtree := s.tree.IsAncestorOrSelf(s.tree.SlotByID(uint64(w.root)), slot)
	return snapshotInode{id: uint64(id), slot: slot}, isInSubtree
}

// describeInode returns the attributes of a live inode, or of one in a snapshot.
func (s *State) describeInode(ino snapshotInode) (attrs Inode) {
	if ino.snapshot == nil {
		s.copyInodeAttrs(&attrs, ino.slot)
	} else {
		s.fillSnapshotInode(&attrs, ino)
	}
	return attrs
}

// childRange holds a directory's present and former children in a range of names.
type childRange struct {
	live   []uint32           // slots of the present children, in any order
	former []snapshotDirEntry // the names under which saved inode states were children
	last   string             // the end of the range, if more is set
	more   bool               // there may be children after last
}

// readChildRange returns the next range of a directory's children after the given name, with about
// limit of each kind at most. It appends the present ones to buf. A child that moves between the two
// kinds keeps its name, so consecutive ranges miss nothing even if the directory changes.
func (t *versionedTree) readChildRange(
	buf []uint32,
	dir snapshotInode,
	after string,
	limit int,
	withFormer bool,
) (page childRange) {
	name := func(slot uint32) string {
		return inode.UnsafeString(t.tree.NameBytes(t.tree.InodeAt(slot)))
	}

	if after == "" && int(t.tree.InodeAt(dir.slot).BlockOrChildCount()) <= limit {
		t.tree.ForEachChild(dir.slot, func(child uint32) bool { // saves sorting the directory
			buf = append(buf, child)
			return true
		})
	} else {
		var rest int
		buf, rest = t.tree.AppendChildPage(buf, dir.slot, after, limit)
		if rest > 0 {
			page.last, page.more = string([]byte(name(buf[len(buf)-1]))), true
		}
	}
	page.live = buf

	if !withFormer || t.snap.childLinks.Len() == 0 {
		return page
	}
	former, isCut := t.listFormerChildren(dir.id, after, page.last, limit)
	page.former = former
	if isCut {
		// Both kinds must end at the same name, after which the next range starts.
		page.last, page.more = former[len(former)-1].name, true
		page.live = slices.DeleteFunc(page.live, func(slot uint32) bool {
			return inode.CompareFileNames(name(slot), page.last) > 0
		})
	}
	return page
}

// listFormerChildren returns a directory's entries in childLinks whose names are in (after, last].
// An empty last means no bound. After limit entries it stops at the next name, and sets isCut.
func (t *versionedTree) listFormerChildren(
	dir uint64,
	after, last string,
	limit int,
) (list []snapshotDirEntry, isCut bool) {
	start := snapshotDirEntry{dir: dir, name: after, id: math.MaxUint64}
	t.snap.childLinks.Ascend(start, func(entry snapshotDirEntry) bool {
		if entry.dir != dir || last != "" && inode.CompareFileNames(entry.name, last) > 0 {
			return false
		}
		isCut = len(list) >= limit && entry.name != list[len(list)-1].name
		if !isCut {
			list = append(list, entry)
		}
		return !isCut
	})
	return list, isCut
}

// childrenInSnapshot returns the children of a range that dir has in its snapshot, in any order.
func (t *versionedTree) childrenInSnapshot(dir snapshotInode, page *childRange) (list []namedChild) {
	for _, slot := range page.live {
		if in := t.tree.InodeAt(slot); t.hasSameParentAndNameInSnapshot(slot, dir.snapshot) {
			list = append(list, namedChild{string(t.tree.NameBytes(in)), in.ID()})
		}
	}
	for _, entry := range page.former {
		if t.wasFormerChild(entry, dir.slot, dir.snapshot) {
			list = append(list, namedChild{entry.name, entry.id})
		}
	}
	return list
}

// SubtreeCheck checks the permissions of a subtree in steps.
type SubtreeCheck struct {
	treeWalk
	rules SubtreeRules
}

// SubtreeRules says what a SubtreeCheck requires. The first error of a function ends the check.
type SubtreeRules struct {
	CheckDir func(dir *Inode) error
	// CheckStickyChild, if set, selects the rules for a delete: it is called for each child of a
	// directory with the sticky bit, and empty directories are exempt from CheckDir.
	CheckStickyChild func(dir, child *Inode) error
}

// StartSubtreeCheck starts to check a directory and the directories below it.
func StartSubtreeCheck(dir dfs.InodeID, rules SubtreeRules) *SubtreeCheck {
	return &SubtreeCheck{treeWalk{root: dir, stack: []pendingDir{{id: dir}}}, rules}
}

// CheckMoreInodes visits about limit more inodes, and reports whether the check has ended. Err then
// returns its result.
func (c *SubtreeCheck) CheckMoreInodes(s *State, limit int) bool { return c.step(s, limit, limit, c) }

func (c *SubtreeCheck) enterDir(s *State, _ *pendingDir, dir snapshotInode) (visit, former bool, err error) {
	attrs := s.describeInode(dir)
	if c.rules.CheckStickyChild == nil {
		return true, false, c.rules.CheckDir(&attrs)
	}

	if attrs.Children == 0 {
		return false, false, nil
	}
	inodes, _ := s.tree.QuotaUsage(dir.slot)
	hasOnlyLeaves := dir.snapshot == nil && inodes == int64(attrs.Children)+1
	return !hasOnlyLeaves || attrs.Mode&dfs.Sticky != 0, false, c.rules.CheckDir(&attrs)
}

func (c *SubtreeCheck) visitChildren(
	s *State,
	_ *pendingDir,
	dir snapshotInode,
	children *childRange,
) error {
	parent := s.describeInode(dir)
	isSticky := c.rules.CheckStickyChild != nil && parent.Mode&dfs.Sticky != 0
	for _, slot := range children.live {
		in := s.tree.InodeAt(slot)
		if isSticky {
			child := new(s.describeInode(snapshotInode{slot: slot}))
			if err := c.rules.CheckStickyChild(&parent, child); err != nil {
				return err
			}
		}
		if in.IsDir() && (dir.snapshot == nil || s.history.hasSameParentAndNameInSnapshot(slot, dir.snapshot)) {
			c.pushChild(dir, in.ID())
		}
	}

	for _, entry := range children.former {
		if s.history.wasFormerChild(entry, dir.slot, dir.snapshot) &&
			s.tree.InodeAt(s.tree.SlotByID(entry.id)).IsDir() {
			c.pushChild(dir, entry.id)
		}
	}
	return nil
}

func (c *SubtreeCheck) pushChild(dir snapshotInode, child uint64) {
	id := dfs.InodeID(child)
	if dir.snapshot != nil {
		id = snapshotInodeID(dir.snapshot.idPrefix, child)
	}
	c.stack = append(c.stack, pendingDir{id: id})
}
