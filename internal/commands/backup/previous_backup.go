package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"path"
	"slices"

	"redoubt/dfs"
)

// previousInode is an inode's state in the previous backup, kept small to save memory.
type previousInode struct {
	id, length uint64
	modTime    int64
	sum        [32]byte
	crc        uint32
	unmodified bool   // the inode is unchanged, according to the snapshot diff
	extraJSON  string // ACL and extended attributes as JSON
}

// inodeIndex holds the inodes of the previous backup, sorted by ID.
type inodeIndex []previousInode

// loadInodeIndex indexes a backup's manifest by inode ID. It calls isUnmodified with each path and
// records the result. A corrupt manifest file is reported to onError and skipped, so the files that
// it lists are copied again.
func loadInodeIndex(ctx context.Context, p *storedBackup, isUnmodified func(name string) bool, onError func(error)) (inodeIndex, error) {
	var h inodeIndex
	err := p.forEachEntry(ctx, func(e *manifestEntry) error {
		k := previousInode{id: e.ID, length: uint64(e.Length), modTime: e.ModTime, crc: e.CRC, unmodified: isUnmodified(e.Path)}
		if e.Sum == sumMissing {
			return nil
		}
		if !e.isDir() {
			if n, err := hex.Decode(k.sum[:], []byte(e.Sum)); err != nil || n != len(k.sum) {
				return &corruptionError{p.name, "checksum of " + e.Path}
			}
		}
		if x := (extraAttrs{ACL: e.Extra.ACL, XAttrs: e.Extra.XAttrs}); !x.isEmpty() {
			text, err := json.Marshal(x)
			if err != nil {
				return err
			}
			k.extraJSON = string(text)
		}
		h = append(h, k)
		return nil
	}, func(err error) error {
		onError(err)
		return nil
	})
	slices.SortFunc(h, func(a, b previousInode) int { return cmp.Compare(a.id, b.id) })
	return h, err
}

func (ii inodeIndex) find(inodeID uint64) *previousInode {
	i, ok := slices.BinarySearchFunc(ii, inodeID, func(k previousInode, id uint64) int { return cmp.Compare(k.id, id) })
	if !ok {
		return nil
	}
	return &ii[i]
}

// unchangedACLAndXAttrs returns the inode's ACL and extended attributes from the previous backup,
// or nil if they may have changed since.
func (p *previousInode) unchangedACLAndXAttrs() *extraAttrs {
	if p == nil || !p.unmodified {
		return nil
	}
	x := new(extraAttrs)
	if p.extraJSON != "" && json.Unmarshal([]byte(p.extraJSON), x) != nil {
		return nil
	}
	return x
}

// newUnmodifiedPathFilter returns a function that reports whether a path is unmodified according to
// the given snapshot diff.
func newUnmodifiedPathFilter(root string, changes []dfs.SnapshotChange) func(name string) bool {
	changed := map[string]bool{}
	for _, c := range changes {
		// a snapshot diff lists a modified file under the path it had before any rename.
		if c.Kind == dfs.SnapshotModified {
			changed[path.Join(root, c.Path)] = true
		}
	}
	return func(name string) bool { return !changed[name] }
}
