package namenode

import (
	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace"
)

// This file traverses a tree of any size incrementally. The caller can release the
// namespace's lock between steps.

// treeWalker visits a subtree in preorder, with children in name order. An inode that is renamed
// between two steps may be visited twice or not at all.
type treeWalker struct {
	root  *visitedInode
	stack []treeWalkDir
}

type treeWalkDir struct {
	id    dfs.InodeID
	path  string // directory path; "" for the root, so "/"+name can be appended
	after string // name of the last child visited
	page  []dfs.FileStatus
	done  bool // whether the directory's last batch of entries has been listed
}

// visitedInode is an inode and its path, as returned by appendNextInodes.
type visitedInode struct {
	Path  string
	Inode namespace.Inode
}

// treeWalkPageSize is the number of directory entries listed at a time.
const treeWalkPageSize = 256

// newTreeWalker returns a walker that starts at ino, whose path is given.
func newTreeWalker(path string, ino *namespace.Inode) *treeWalker {
	return &treeWalker{root: &visitedInode{Path: path, Inode: *ino}}
}

// appendNextInodes appends up to max inodes to dst, and none once the walk is complete. It calls
// enter before it descends into a directory. The caller must hold the namespace lock.
func (w *treeWalker) appendNextInodes(
	dst []visitedInode,
	ns *namespace.State,
	max int,
	enter func(path string, dir *namespace.Inode) error,
) ([]visitedInode, error) {
	visit := func(v visitedInode) error {
		dst = append(dst, v)
		if !v.Inode.IsDir() {
			return nil
		}
		if err := enter(v.Path, &v.Inode); err != nil {
			return err
		}
		d := treeWalkDir{id: v.Inode.ID, path: v.Path}
		if d.path == "/" {
			d.path = ""
		}
		w.stack = append(w.stack, d)
		return nil
	}
	if w.root != nil {
		root := *w.root
		w.root = nil
		if err := visit(root); err != nil {
			return dst, err
		}
	}
	for len(w.stack) > 0 && len(dst) < max {
		d := &w.stack[len(w.stack)-1]
		if len(d.page) == 0 {
			if d.done {
				w.stack = w.stack[:len(w.stack)-1]
				continue
			}
			left := 0
			d.page, left = ns.ListDir(nil, d.id, d.after, batchsize.Limit(treeWalkPageSize))
			d.done = left == 0
			continue
		}
		st := d.page[0]
		d.page, d.after = d.page[1:], st.Name
		if ino, ok := ns.Inode(st.ID); ok {
			if err := visit(visitedInode{Path: d.path + "/" + st.Name, Inode: ino}); err != nil {
				return dst, err
			}
		}
	}
	return dst, nil
}
