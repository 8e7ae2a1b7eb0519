package hadoopview

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
)

// pathIndex finds the path of an inode's parent. It is all that the Delimited output keeps in
// memory: about 14 bytes for each inode, and the name of each directory.
type pathIndex struct {
	parents   *parentTable // indexes of dirs
	dirs      []directory  // those that have children
	ancestors []int32      // scratch space
}

type directory struct {
	id        dfs.InodeID
	name      string
	parent    int32
	visited   bool
	reachable bool // from the root; false if the directory exists only in snapshots
}

func buildPathIndex(ctx context.Context, img Image) (*pathIndex, error) {
	index := new(pathIndex)
	names := map[dfs.InodeID]string{}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return index.readParents(ctx, img) })
	group.Go(func() error {
		return img.ReadDirectories(func(in *format.Inode) error {
			names[in.ID] = string(in.Name)
			return ctx.Err()
		})
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}

	for i := range index.dirs {
		index.linkAncestors(int32(i), names)
	}
	return index, nil
}

func (p *pathIndex) readParents(ctx context.Context, img Image) error {
	var referred []dfs.InodeID
	err := img.ReadReferences(func(r *format.Reference) error {
		referred = append(referred, r.Inode)
		return ctx.Err()
	})
	if err != nil {
		return err
	}

	listChildren := func(add func(int32, []dfs.InodeID)) error {
		p.dirs = p.dirs[:0]
		limit := min(max(img.Describe().NumInodes, img.Describe().Size), math.MaxInt32)
		return img.ReadDirEntries(func(entry *format.DirEntry) error {
			for _, ref := range entry.RefChildren {
				if int64(ref) >= int64(len(referred)) {
					return fmt.Errorf("directory %d lists the unknown reference %d", entry.Parent, ref)
				}
				entry.Children = append(entry.Children, referred[ref])
			}

			limit -= int64(len(entry.Children))
			if limit < 0 {
				return errors.New("the directories have more children than there are inodes")
			}
			add(int32(len(p.dirs)), entry.Children)
			p.dirs = append(p.dirs, directory{id: entry.Parent})
			return ctx.Err()
		})
	}
	p.parents, err = buildParentTable(img.Describe().NumInodes, listChildren)
	if err != nil {
		return err
	}
	if id, ok := p.parents.findDuplicate(); ok {
		return fmt.Errorf("%s, section %s: inode %d has two parents",
			img.Describe().Path, format.SectionDirEntries, id)
	}
	return nil
}

// linkAncestors completes dirs[i] and its ancestors. A cycle is unreachable.
func (p *pathIndex) linkAncestors(i int32, names map[dfs.InodeID]string) {
	p.ancestors = p.ancestors[:0]
	for !p.dirs[i].visited {
		dir := &p.dirs[i]
		dir.visited = true
		dir.reachable = dir.id == format.RootID

		name, exists := names[dir.id]
		parent, hasParent := p.parents.findParent(dir.id)
		if dir.reachable || !exists || !hasParent {
			break
		}
		dir.name, dir.parent = name, parent
		p.ancestors = append(p.ancestors, i)
		i = parent
	}

	// The walk stopped at dirs[i], which decides whether the directories below it are reachable.
	for _, descendant := range p.ancestors {
		p.dirs[descendant].reachable = p.dirs[i].reachable
	}
}

// appendPath appends the path of an inode, and reports whether it has one in the current tree.
func (p *pathIndex) appendPath(b []byte, inode *format.Inode) ([]byte, bool) {
	if inode.ID == format.RootID {
		return append(b, '/'), true
	}
	i, ok := p.parents.findParent(inode.ID)
	if !ok || !p.dirs[i].reachable {
		return b, false
	}

	p.ancestors = p.ancestors[:0]
	for ; p.dirs[i].id != format.RootID; i = p.dirs[i].parent {
		p.ancestors = append(p.ancestors, i)
	}
	for _, i := range slices.Backward(p.ancestors) {
		b = append(append(b, '/'), p.dirs[i].name...)
	}
	return append(append(b, '/'), inode.Name...), true
}
