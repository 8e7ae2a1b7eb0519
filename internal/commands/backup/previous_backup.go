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
func loadInodeIndex(
	ctx context.Context, backup *storedBackup, isUnmodified func(name string) bool, onError func(error),
) (inodeIndex, error) {
	var index inodeIndex
	addEntry := func(entry *manifestEntry) error {
		inode := previousInode{
			id:         entry.ID,
			length:     uint64(entry.Length),
			modTime:    entry.ModTime,
			crc:        entry.CRC,
			unmodified: isUnmodified(entry.Path),
		}
		if entry.Sum == sumMissing {
			return nil
		}

		if !entry.isDir() {
			if n, err := hex.Decode(inode.sum[:], []byte(entry.Sum)); err != nil || n != len(inode.sum) {
				return &corruptionError{backup.name, "checksum of " + entry.Path}
			}
		}
		if attrs := (extraAttrs{ACL: entry.Extra.ACL, XAttrs: entry.Extra.XAttrs}); !attrs.isEmpty() {
			text, err := json.Marshal(attrs)
			if err != nil {
				return err
			}
			inode.extraJSON = string(text)
		}

		index = append(index, inode)
		return nil
	}
	reportAndSkip := func(err error) error {
		onError(err)
		return nil
	}

	err := backup.forEachEntry(ctx, addEntry, reportAndSkip)
	slices.SortFunc(index, func(a, b previousInode) int { return cmp.Compare(a.id, b.id) })
	return index, err
}

func (ii inodeIndex) find(inodeID uint64) *previousInode {
	i, ok := slices.BinarySearchFunc(ii, inodeID, func(inode previousInode, id uint64) int {
		return cmp.Compare(inode.id, id)
	})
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
	attrs := new(extraAttrs)
	if p.extraJSON != "" && json.Unmarshal([]byte(p.extraJSON), attrs) != nil {
		return nil
	}
	return attrs
}

// newUnmodifiedPathFilter returns a function that reports whether a path is unmodified according to
// the given snapshot diff.
func newUnmodifiedPathFilter(root string, changes []dfs.SnapshotChange) func(name string) bool {
	changed := map[string]bool{}
	for _, c := range changes {
		// A snapshot diff lists a modified file under the path it had before any rename.
		if c.Kind == dfs.SnapshotModified {
			changed[path.Join(root, c.Path)] = true
		}
	}
	return func(name string) bool { return !changed[name] }
}
