package inode

import (
	"fmt"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// An encryption zone is a directory with the xattr protocol.ZoneXAttr. The op that sets it also
// registers the directory in the cluster settings until the inode is freed. The registration has
// two uses:
//
//   - Zones can be listed without scanning the xattrs of all files.
//   - A path's auth hash covers a registered zone's xattr, so a file that was authorized outside a
//     zone is not created inside one. Older logs may have the xattr without a registration, and
//     replay unchanged.
const zonePrefix = "zone."

func encryptionZoneSettingKey(inodeID uint64) string {
	return fmt.Sprintf("%s%016x", zonePrefix, inodeID)
}

// FindRawXAttr returns the value of the named xattr in the raw namespace.
func FindRawXAttr(list []dfs.XAttr, name string) (value []byte, ok bool) {
	for i := range list {
		if list[i].Space == dfs.XAttrRaw && list[i].Name == name {
			return list[i].Value, true
		}
	}
	return nil, false
}

// IsEncryptionZone reports whether an inode is the root of an encryption zone.
func (tr *Tree) IsEncryptionZone(in *Inode) bool {
	_, ok := tr.encryptionZoneXAttr(in)
	return ok
}

func (tr *Tree) encryptionZoneXAttr(in *Inode) (value []byte, ok bool) {
	if !in.HasFlag(FlagXAttr) || !in.IsDir() {
		return nil, false
	}
	list, _ := tr.features.xattrs.Get(in.id)
	return FindRawXAttr(list, protocol.ZoneXAttr)
}

// RegisterEncryptionZone registers a directory as an encryption zone.
func (tr *Tree) RegisterEncryptionZone(inodeID uint64) {
	tr.SetClusterSetting(encryptionZoneSettingKey(inodeID), "1")
}

// hashEncryptionZoneXAttr returns the hash of an inode's encryption zone xattr, for
// PathPermissionHash. It returns 0 unless the inode is the root of a registered zone.
func (tr *Tree) hashEncryptionZoneXAttr(in *Inode) uint64 {
	value, ok := tr.encryptionZoneXAttr(in)
	if ok {
		_, ok = tr.features.settings.Get(encryptionZoneSettingKey(in.id))
	}
	if !ok {
		return 0
	}
	return HashBytes(MixD, value)
}

// ForEachEncryptionZone calls fn for each registered zone whose inode ID exceeds the given one, in
// order, until fn returns false. A listed zone may since have been deleted or undone by a rollback.
func (tr *Tree) ForEachEncryptionZone(after dfs.InodeID, fn func(dfs.InodeID) bool) {
	tr.features.settings.Ascend(encryptionZoneSettingKey(uint64(after)+1), func(key, _ string) bool {
		number, ok := strings.CutPrefix(key, zonePrefix)
		id, err := strconv.ParseUint(number, 16, 64)
		return ok && err == nil && fn(dfs.InodeID(id))
	})
}
