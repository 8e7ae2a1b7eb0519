package namespace

import (
	"slices"
	"strings"

	"redoubt/dfs"
)

// SubtreeListing lists a subtree in steps: parents first, and children in name order. An inode that
// is renamed between two steps may be listed twice or not at all.
type SubtreeListing struct {
	treeWalk
	// path holds the path of the last listed inode, and thus of all directories that are not
	// finished. It is nil if the caller needs no paths.
	path  []byte
	found []ListedInode
}

// A listing may be paused for as long as its client likes, so it must keep little.
const (
	listingRangeSize = 64 // the children that it keeps for each unfinished directory
	pathBytesPerCost = 64 // the bytes of a listed path that count as the visit of a child
)

// ListedInode is an inode of a SubtreeListing.
type ListedInode struct {
	Path  string // abbreviated as by State.ShortPath
	Inode Inode
}

// StartSubtreeListing starts to list an inode and its descendants. If the inode's path is "", the
// listing has no paths.
func StartSubtreeListing(root dfs.InodeID, path string) *SubtreeListing {
	listing := new(SubtreeListing)
	if path != "" {
		listing.path = []byte(path)
	}
	listing.root = root
	listing.stack = []pendingDir{{id: root, pathLen: len(strings.TrimSuffix(path, "/"))}}
	return listing
}

// ListMoreInodes returns up to about limit more inodes, possibly none, and reports whether the
// listing has ended. The list is valid until the next call.
func (l *SubtreeListing) ListMoreInodes(s *State, limit int) (found []ListedInode, done bool) {
	l.found = l.found[:0]
	if len(l.stack) == 1 && isDotSnapshotDirID(l.stack[0].id) {
		l.expandDotSnapshotDir(s)
	}
	done = l.step(s, limit*dirVisitCost, min(limit, listingRangeSize), l)
	return l.found, done
}

// expandDotSnapshotDir lists the listing's root, a virtual directory, and queues its snapshots.
func (l *SubtreeListing) expandDotSnapshotDir(s *State) {
	pending := l.stack[0]
	l.stack = l.stack[:0]
	dir, ok := s.history.lookupSnapshotInodeByID(pending.id)
	if !ok {
		return
	}

	root, _ := s.Inode(pending.id)
	l.found = append(l.found, ListedInode{l.buildPath(&pending), root})
	for _, snapshot := range slices.Backward(sortSnapshotsByName(s.history.snapshotsInVirtualDir(dir))) {
		l.pushChild(&pending, snapshotInodeID(snapshot.idPrefix, dir.id), snapshot.name)
	}
}

// enterDir lists an inode. It is also called for files, which must wait for their turn like
// directories.
func (l *SubtreeListing) enterDir(
	s *State,
	pending *pendingDir,
	dir snapshotInode,
) (visit, former bool, err error) {
	if pending.after == "" {
		path := l.buildPath(pending)
		l.found = append(l.found, ListedInode{path, s.describeInode(dir)})
		l.budget -= len(path) / pathBytesPerCost
	}
	return s.tree.InodeAt(dir.slot).IsDir(), false, nil
}

func (l *SubtreeListing) visitChildren(
	s *State,
	pending *pendingDir,
	dir snapshotInode,
	children *childRange,
) error {
	var list []namedChild
	var prefix uint16
	if dir.snapshot != nil {
		list, prefix = s.history.childrenInSnapshot(dir, children), dir.snapshot.idPrefix
	} else {
		list = make([]namedChild, len(children.live))
		for i, slot := range children.live {
			in := s.tree.InodeAt(slot)
			list[i] = namedChild{string(s.tree.NameBytes(in)), in.ID()}
		}
	}

	// Push in reverse, so that the first name is at the top of the stack.
	slices.SortFunc(list, compareChildNames)
	for _, child := range slices.Backward(list) {
		l.pushChild(pending, snapshotInodeID(prefix, child.id), child.name)
	}
	return nil
}

func (l *SubtreeListing) pushChild(parent *pendingDir, id dfs.InodeID, name string) {
	l.stack = append(l.stack, pendingDir{id: id, name: name, pathLen: parent.pathLen + 1 + len(name)})
}

// buildPath returns the path of the next inode in preorder.
func (l *SubtreeListing) buildPath(pending *pendingDir) string {
	switch {
	case l.path == nil:
		return ""
	case pending.pathLen > maxShownPathLen:
		return reservedInodePath(pending.id)
	case pending.name != "":
		l.path = append(append(l.path[:pending.pathLen-len(pending.name)-1], '/'), pending.name...)
	}
	return string(l.path)
}
