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
func zoneRootedAt(t *namespace.State, dir *namespace.Inode) (f ResolvedZone) {
	if value, ok := inode.FindRawXAttr(t.XAttrs(dir.ID), protocol.ZoneXAttr); ok && dir.IsDir() {
		f.Zone, _ = ParseZone(value)
		f.ID = dir.ID.WithoutSnapshot()
	}
	return f
}

// FindZone returns the innermost encryption zone that contains a path. chain holds the path's
// inodes, from the root down. The search is very cheap if none of them has extended attributes.
func FindZone(t *namespace.State, chain []namespace.Inode) ResolvedZone {
	for i := len(chain) - 1; i >= 0; i-- {
		switch {
		case !chain[i].HasXAttrs:
		case chain[i].IsDotSnapshotDir():
			i-- // use the directory's state in the snapshot, not its current state
		default:
			if f := zoneRootedAt(t, &chain[i]); f.ID != 0 {
				f.depth = i
				return f
			}
		}
	}
	return ResolvedZone{}
}

// ToEncryptionZone converts the zone found on path w to the form that clients receive.
func (z ResolvedZone) ToEncryptionZone(w *namespace.ResolvedPath) dfs.EncryptionZone {
	return dfs.EncryptionZone{ID: z.ID, Path: w.PathTo(z.depth), Suite: z.Suite, Protocol: z.Protocol, Key: z.Key}
}

// NonSnapshotPath returns the current path of the zone's root, even if w reaches it through a
// snapshot, as HDFS does. If the root was deleted, it returns the former path.
func (z ResolvedZone) NonSnapshotPath(t *namespace.State, w *namespace.ResolvedPath) string {
	var live namespace.ResolvedPath
	if t.ResolveID(&live, z.ID) {
		return live.PathTo(len(live.Inodes) - 1)
	}
	above, below, found := strings.Cut(w.PathTo(z.depth)+"/", "/.snapshot/")
	_, below, _ = strings.Cut(below, "/")
	if !found {
		return w.PathTo(z.depth)
	}
	return path.Join("/", above, below)
}

// FileEncryptionInfo returns the encryption parameters of a file in the zone. It returns nil if
// there is no zone or the file has no key, as when the superuser created it under /.reserved/raw.
func (z ResolvedZone) FileEncryptionInfo(t *namespace.State, file dfs.InodeID) *dfs.FileEncryption {
	if z.ID == 0 {
		return nil
	}
	value, ok := inode.FindRawXAttr(t.XAttrs(file), protocol.FileKeyXAttr)
	if !ok {
		return nil
	}
	k, _ := parseFileKey(value) // a malformed key stays empty, so the client fails to decrypt
	return &dfs.FileEncryption{Suite: z.Suite, Protocol: z.Protocol, Wrapped: k.wrapped, IV: k.iv, Key: z.Key, KeyVersion: k.version}
}

// AddEncryptionInfoToStatus adds the encrypted flag and file key to st, whose inode ID must be set.
// Under /.reserved/raw the key is omitted, so that clients read the raw bytes.
func (z ResolvedZone) AddEncryptionInfoToStatus(t *namespace.State, st *dfs.FileStatus, viaReservedRaw bool) {
	if z.ID == 0 {
		return
	}
	st.Flags |= dfs.FlagEncrypted
	if !viaReservedRaw && st.Type == dfs.TypeFile {
		st.Encryption = z.FileEncryptionInfo(t, st.ID)
	}
}

// CheckRename returns an error if a rename crosses a zone boundary. It compares the zones of the
// parent directories, because a zone's root moves together with its zone.
func CheckRename(t *namespace.State, src, dst *namespace.ResolvedPath) error {
	from, to := FindZone(t, src.Inodes[:len(src.Names)]), FindZone(t, dst.Inodes[:len(dst.Names)])
	if from.ID == to.ID {
		return nil
	}
	path := dfs.JoinPath(src.Names...)
	switch {
	case to.ID == 0:
		return dfs.Errorf(dfs.Other, "%s can't be moved from an encryption zone.", path)
	case from.ID == 0:
		return dfs.Errorf(dfs.Other, "%s can't be moved into an encryption zone.", path)
	}
	return dfs.Errorf(dfs.Other, "%s can't be moved from encryption zone %s to encryption zone %s.", path, src.PathTo(from.depth), dst.PathTo(to.depth))
}

// CheckXAttrChange validates a user's change to an encryption attribute, and marks o if it creates
// a zone. Setting these attributes is allowed, because copying /.reserved/raw requires it. A change
// that would lose a file's encryption key is rejected.
func CheckXAttrChange(t *namespace.State, ino *namespace.Inode, o *op.SetXAttr) error {
	if o.Space != dfs.XAttrRaw || o.Name != protocol.ZoneXAttr && o.Name != protocol.FileKeyXAttr {
		return nil
	}
	refuse := func(reason string) error { return dfs.Errorf(dfs.Other, "The xattr raw.%s %s.", o.Name, reason) }
	before, had := inode.FindRawXAttr(t.XAttrs(ino.ID), o.Name)
	switch {
	case o.Flags&op.XAttrRemove != 0:
		return refuse("can't be removed, because encrypted files can't be read without it")
	case o.Name == protocol.FileKeyXAttr:
		old, _ := parseFileKey(before)
		k, err := parseFileKey(o.Value)
		if err != nil || !ino.IsFile() {
			return refuse("is for files, and its value must be in HDFS's format")
		}
		if had && (ino.Length > 0 || ino.UnderConstruction) && !bytes.Equal(old.iv, k.iv) {
			return refuse("can't be replaced by the key of another file")
		}
		return nil
	}
	z, err := ParseZone(o.Value)
	if err != nil || !ino.IsDir() {
		return refuse("is for directories, and its value must be in HDFS's format")
	}
	if old, err := ParseZone(before); err == nil && ino.Children > 0 && (old.Key != z.Key || old.Suite != z.Suite) {
		return refuse("can't name the key " + z.Key + ", because the zone has files and the key " + old.Key)
	}
	o.Flags |= op.XAttrZone
	return nil
}

// NewSetXAttrOp returns the edit that stores z as the zone attribute of dir.
func (z Zone) NewSetXAttrOp(h op.Head, dir dfs.InodeID) *op.SetXAttr {
	return &op.SetXAttr{
		Head:   h,
		Target: dir,
		Flags:  op.XAttrCreate | op.XAttrReplace | op.XAttrZone,
		Space:  dfs.XAttrRaw,
		Name:   protocol.ZoneXAttr,
		Value:  z.Marshal(),
	}
}

// ForEachZone calls fn, in ID order, for each zone whose ID exceeds after, until fn returns false.
// The path passed to fn leads to the zone's root and is valid only during that call.
func ForEachZone(t *namespace.State, after dfs.InodeID, fn func(ResolvedZone, *namespace.ResolvedPath) bool) {
	var w namespace.ResolvedPath
	t.ForEachEncryptionZone(after, func(id dfs.InodeID) bool {
		if !t.ResolveID(&w, id) {
			return true
		}
		f := FindZone(t, w.Inodes)
		return f.ID != id || fn(f, &w)
	})
}
