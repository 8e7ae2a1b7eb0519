package namenode

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// SnapshotDiff returns the differences below path between two snapshots of that directory or of an
// ancestor. An empty snapshot name means the current state; changes during the call may then be
// reported or not.
func (n *NameNode) SnapshotDiff(
	ctx context.Context, c *protocol.Caller, path, from, to string,
) (diff *protocol.SnapshotDiff, err error) {
	read := n.beginLongRead(ctx, c.User)
	defer read.end()

	computeDiff := func(r *request, dir *namespace.Inode) error {
		if !dir.IsDir() {
			return &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
		}
		if n.cfg.Files.Snapshots.DiffRootOnly && !n.ns.IsSnapshottable(dir.ID) {
			return &dfs.Error{
				Kind: dfs.Snapshot,
				Path: path,
				Msg:  "Directory is not a snapshottable directory: " + path,
			}
		}

		// A diff reveals the entries of every directory of the two trees that it compares.
		for _, snapshot := range []string{from, to} {
			names := slices.Concat(r.walk.Names, []string{".snapshot", snapshot})
			err := n.ns.ResolvePath(&r.dstWalk, names)
			if err := r.checkTraverseLocked(&r.dstWalk, err, false); err != nil {
				return err
			}

			tree := r.lookupInSnapshotLocked(snapshot)
			if tree == 0 || r.who.IsSuperuser {
				continue
			}
			rules := namespace.SubtreeRules{CheckDir: r.who.DirCheck(dfs.Read)}
			check := namespace.StartSubtreeCheck(tree, rules)
			if err := cmp.Or(read.finishWalkLocked(n.ns, check.CheckMoreInodes), check.Err()); err != nil {
				return err
			}
		}

		diff, err = n.ns.SnapshotDiff(dir.ID, from, to, read.pauseDiffLocked)
		return err
	}

	err = n.withInodeUnderReadLock(c, "computeSnapshotDiff", path, permission.RequiredAccess{}, computeDiff)
	return diff, err
}

// lookupInSnapshotLocked returns the ID that the resolved directory has in a snapshot, or 0 if it
// is not in one of that name. The empty name stands for the current tree.
func (r *request) lookupInSnapshotLocked(snapshot string) dfs.InodeID {
	if snapshot == "" {
		return r.walk.Last().ID
	}
	return r.n.ns.InodeIDInSnapshot(r.walk.Last().ID, snapshot)
}

// SnapshotDiffPage returns the page of SnapshotDiff that starts at the given change. Only the first
// page computes the diff. The startPath of HDFS's cursor is not needed.
func (n *NameNode) SnapshotDiffPage(
	ctx context.Context, c *protocol.Caller, path, from, to, _ string, index int,
) (*dfs.SnapshotDiffPage, error) {
	key := pagedDiffKey{c.User, path, from, to}
	diff := n.pagedDiffs.take(key)
	var err error
	if diff == nil || index <= 0 {
		diff, err = n.SnapshotDiff(ctx, c, path, from, to)
	} else {
		// The diff is cached, but each page still checks the path and is audited.
		noWork := func(*request, *namespace.Inode) error { return nil }
		err = n.withInodeUnderReadLock(c, "computeSnapshotDiff", path, permission.RequiredAccess{}, noWork)
	}
	if err != nil {
		return nil, err
	}

	page := diff.Page(index)
	if page.Index >= 0 {
		n.pagedDiffs.put(key, diff)
	}
	return page, nil
}

// pagedDiffCache keeps snapshot diffs until their next pages are requested.
type pagedDiffCache struct {
	mu    sync.Mutex
	diffs []pagedDiff // oldest first
}

type pagedDiffKey struct{ user, path, from, to string }

type pagedDiff struct {
	key    pagedDiffKey
	diff   *protocol.SnapshotDiff
	expiry *time.Timer
}

const (
	maxPagedDiffs = 8
	pagedDiffTTL  = time.Minute
)

// take removes and returns a diff, or returns nil.
func (c *pagedDiffCache) take(key pagedDiffKey) *protocol.SnapshotDiff {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.removeLocked(slices.IndexFunc(c.diffs, func(d pagedDiff) bool { return d.key == key }))
}

func (c *pagedDiffCache) removeLocked(i int) *protocol.SnapshotDiff {
	if i < 0 {
		return nil
	}
	d := c.diffs[i]
	d.expiry.Stop()
	c.diffs = slices.Delete(c.diffs, i, i+1)
	return d.diff
}

// put adds a diff. If the cache is full, it drops the user's oldest one, or else the oldest of all.
func (c *pagedDiffCache) put(key pagedDiffKey, diff *protocol.SnapshotDiff) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.diffs) == maxPagedDiffs {
		isSameUser := func(d pagedDiff) bool { return d.key.user == key.user }
		c.removeLocked(max(0, slices.IndexFunc(c.diffs, isSameUser)))
	}
	c.diffs = append(c.diffs, pagedDiff{key, diff, time.AfterFunc(pagedDiffTTL, func() { c.take(key) })})
}
