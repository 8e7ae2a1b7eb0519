package zones

import (
	"bytes"
	"path"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// ResolvedZone is the encryption zone that contains a path. The zero value means no zone.
type ResolvedZone struct {
	Zone
	ID    dfs.InodeID // inode of the zone's root
	depth int         // index of the zone's root in the resolved path
}

// zoneRootedAt returns the zone whose root is dir, if any. A malformed attribute still defines a
// zone, in which no file can be created or read.
func zoneRootedAt(tree *namespace.State, dir *namespace.Inode) (zone ResolvedZone) {
	if value, ok := inode.FindRawXAttr(tree.XAttrs(dir.ID), protocol.ZoneXAttr); ok && dir.IsDir() {
		zone.Zone, _ = ParseZone(value)
		zone.ID = dir.ID.WithoutSnapshot()
	}
	return zone
}

// FindZone returns the innermost encryption zone that contains a path. chain holds the path's
// inodes, from the root down. The search is very cheap if none of them has extended attributes.
func FindZone(tree *namespace.State, chain []namespace.Inode) ResolvedZone {
	for i := len(chain) - 1; i >= 0; i-- {
		switch {
		case !chain[i].HasXAttrs:
		case chain[i].IsDotSnapshotDir():
			i-- // use the directory's state in the snapshot, not its current state
		default:
			if zone := zoneRootedAt(tree, &chain[i]); zone.ID != 0 {
				zone.depth = i
				return zone
			}
		}
	}
	return ResolvedZone{}
}

// ToEncryptionZone converts the zone found on walk to the form that clients receive.
func (z ResolvedZone) ToEncryptionZone(walk *namespace.ResolvedPath) dfs.EncryptionZone {
	return dfs.EncryptionZone{
		ID:       z.ID,
		Path:     walk.PathTo(z.depth),
		Suite:    z.Suite,
		Protocol: z.Protocol,
		Key:      z.Key,
	}
}

// NonSnapshotPath returns the current path of the zone's root, even if walk reaches it through a
// snapshot, as HDFS does. If the root was deleted, it returns the former path.
func (z ResolvedZone) NonSnapshotPath(tree *namespace.State, walk *namespace.ResolvedPath) string {
	var live namespace.ResolvedPath
	if tree.ResolveID(&live, z.ID) {
		return live.PathTo(len(live.Inodes) - 1)
	}

	above, below, found := strings.Cut(walk.PathTo(z.depth)+"/", "/.snapshot/")
	_, below, _ = strings.Cut(below, "/")
	if !found {
		return walk.PathTo(z.depth)
	}
	return path.Join("/", above, below)
}

// FileEncryptionInfo returns the encryption parameters of a file in the zone. It returns nil if
// there is no zone or the file has no key, as when the superuser created it under /.reserved/raw.
func (z ResolvedZone) FileEncryptionInfo(tree *namespace.State, file dfs.InodeID) *dfs.FileEncryption {
	if z.ID == 0 {
		return nil
	}
	value, ok := inode.FindRawXAttr(tree.XAttrs(file), protocol.FileKeyXAttr)
	if !ok {
		return nil
	}

	key, _ := parseFileKey(value) // a malformed key stays empty, so the client fails to decrypt
	return &dfs.FileEncryption{
		Suite:      z.Suite,
		Protocol:   z.Protocol,
		Wrapped:    key.wrapped,
		IV:         key.iv,
		Key:        z.Key,
		KeyVersion: key.version,
	}
}

// AddEncryptionInfoToStatus adds the encrypted flag and file key to status, whose inode ID must be
// set. Under /.reserved/raw the key is omitted, so that clients read the raw bytes.
func (z ResolvedZone) AddEncryptionInfoToStatus(
	tree *namespace.State, status *dfs.FileStatus, viaReservedRaw bool,
) {
	if z.ID == 0 {
		return
	}
	status.Flags |= dfs.FlagEncrypted
	if !viaReservedRaw && status.Type == dfs.TypeFile {
		status.Encryption = z.FileEncryptionInfo(tree, status.ID)
	}
}

// CheckRename returns an error if a rename crosses a zone boundary. It compares the zones of the
// parent directories, because a zone's root moves together with its zone.
func CheckRename(tree *namespace.State, src, dst *namespace.ResolvedPath) error {
	from := FindZone(tree, src.Inodes[:len(src.Names)])
	to := FindZone(tree, dst.Inodes[:len(dst.Names)])
	if from.ID == to.ID {
		return nil
	}

	srcPath := dfs.JoinPath(src.Names...)
	switch {
	case to.ID == 0:
		return dfs.Errorf(dfs.Other, "%s can't be moved from an encryption zone.", srcPath)
	case from.ID == 0:
		return dfs.Errorf(dfs.Other, "%s can't be moved into an encryption zone.", srcPath)
	}
	return dfs.Errorf(dfs.Other, "%s can't be moved from encryption zone %s to encryption zone %s.",
		srcPath, src.PathTo(from.depth), dst.PathTo(to.depth))
}

// CheckXAttrChange validates a user's change to an encryption attribute, and marks edit if it
// creates a zone. Setting these attributes is allowed, because copying /.reserved/raw requires it.
// A change that would lose a file's encryption key is rejected.
func CheckXAttrChange(tree *namespace.State, ino *namespace.Inode, edit *op.SetXAttr) error {
	if edit.Space != dfs.XAttrRaw || edit.Name != protocol.ZoneXAttr && edit.Name != protocol.FileKeyXAttr {
		return nil
	}

	refuse := func(reason string) error {
		return dfs.Errorf(dfs.Other, "The xattr raw.%s %s.", edit.Name, reason)
	}
	oldValue, hadValue := inode.FindRawXAttr(tree.XAttrs(ino.ID), edit.Name)
	switch {
	case edit.Flags&op.XAttrRemove != 0:
		return refuse("can't be removed, because encrypted files can't be read without it")
	case edit.Name == protocol.FileKeyXAttr:
		old, _ := parseFileKey(oldValue)
		key, err := parseFileKey(edit.Value)
		if err != nil || !ino.IsFile() {
			return refuse("is for files, and its value must be in HDFS's format")
		}
		if hadValue && (ino.Length > 0 || ino.UnderConstruction) && !bytes.Equal(old.iv, key.iv) {
			return refuse("can't be replaced by the key of another file")
		}
		return nil
	}

	zone, err := ParseZone(edit.Value)
	if err != nil || !ino.IsDir() {
		return refuse("is for directories, and its value must be in HDFS's format")
	}
	old, err := ParseZone(oldValue)
	if err == nil && ino.Children > 0 && (old.Key != zone.Key || old.Suite != zone.Suite) {
		return refuse("can't name the key " + zone.Key + ", because the zone has files and the key " + old.Key)
	}
	edit.Flags |= op.XAttrZone
	return nil
}

// NewSetXAttrOp returns the edit that stores z as the zone attribute of dir.
func (z Zone) NewSetXAttrOp(head op.Head, dir dfs.InodeID) *op.SetXAttr {
	return &op.SetXAttr{
		Head:   head,
		Target: dir,
		Flags:  op.XAttrCreate | op.XAttrReplace | op.XAttrZone,
		Space:  dfs.XAttrRaw,
		Name:   protocol.ZoneXAttr,
		Value:  z.Marshal(),
	}
}

// ForEachZone calls fn, in ID order, for each zone whose ID exceeds after, until fn returns false.
// The path passed to fn leads to the zone's root and is valid only during that call.
func ForEachZone(
	tree *namespace.State, after dfs.InodeID, fn func(ResolvedZone, *namespace.ResolvedPath) bool,
) {
	var walk namespace.ResolvedPath
	tree.ForEachEncryptionZone(after, func(id dfs.InodeID) bool {
		if !tree.ResolveID(&walk, id) {
			return true
		}
		zone := FindZone(tree, walk.Inodes)
		return zone.ID != id || fn(zone, &walk)
	})
}
