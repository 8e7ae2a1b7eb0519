package namenode

import (
	"cmp"
	"context"
	"errors"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
)

// errLockWasReleased makes mutateNamespace prepare a mutation again, because its earlier checks may
// be out of date.
var errLockWasReleased = errors.New("namenode: the namespace lock was released")

// deletableSubtree is a subtree that the caller may delete, unless it has changed in the given
// access epoch or later.
type deletableSubtree struct {
	root  dfs.InodeID
	epoch uint64
}

// checkDeletableLocked checks that the caller may delete everything below an inode. It returns the
// access epoch for the edit, or 0 if the edit needs none.
//
// The check of a large subtree releases the lock. The result is then errLockWasReleased, and the
// request's next call succeeds at once if the subtree is unchanged.
func (r *request) checkDeletableLocked(ctx context.Context, ino *namespace.Inode) (epoch uint64, err error) {
	n := r.n
	if r.who.IsSuperuser || !ino.IsDir() {
		return 0, nil
	}
	if known := r.deletable; known.root == ino.ID && !n.ns.HasAccessChanged(known.root, known.epoch) {
		return known.epoch, nil
	}

	tree := deletableSubtree{ino.ID, n.ns.NextAccessEpoch()}
	check := namespace.StartSubtreeCheck(tree.root, r.who.DeleteRules())
	read := n.beginLongRead(ctx, r.c.User)
	defer read.end()
	if err := cmp.Or(read.finishWalkLocked(n.ns, check.CheckMoreInodes), check.Err()); err != nil {
		return 0, err
	}

	if !read.hasYielded() {
		return tree.epoch, nil
	}
	r.deletable = tree
	return 0, errLockWasReleased
}
