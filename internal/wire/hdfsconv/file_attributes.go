package hdfsconv

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// FileStatusFromProto converts an HdfsFileStatus message.
func FileStatusFromProto(p *hdfspb.HdfsFileStatus) *dfs.FileStatus {
	status := &dfs.FileStatus{
		Type:          dfs.FileType(p.GetFileType()),
		ID:            dfs.InodeID(p.GetFileId()),
		Name:          string(p.GetPath()),
		Length:        int64(p.GetLength()),
		Mode:          ModeFromProto(p.GetPermission()),
		Owner:         p.GetOwner(),
		Group:         p.GetGroup(),
		ModTime:       int64(p.GetModificationTime()),
		AccessTime:    int64(p.GetAccessTime()),
		Replication:   uint16(p.GetBlockReplication()),
		BlockSize:     int64(p.GetBlocksize()),
		Children:      int(p.GetChildrenNum()),
		StoragePolicy: uint8(p.GetStoragePolicy()),
		Flags:         p.GetFlags(),
		Symlink:       string(p.GetSymlink()),
		ECPolicy:      ECPolicyFromProto(p.EcPolicy),
		Encryption:    FileEncryptionFromProto(p.FileEncryptionInfo),
	}
	if p.FileEncryptionInfo != nil {
		status.Flags |= dfs.FlagEncrypted
	}
	return status
}

// ModeFromProto converts a permission, dropping the file type bits that some clients send.
func ModeFromProto(p *hdfspb.FsPermission) dfs.Mode { return dfs.Mode(p.GetPerm()) & dfs.ModeMask }

// ModeToProto converts a permission to a message.
func ModeToProto(m dfs.Mode) *hdfspb.FsPermission {
	return &hdfspb.FsPermission{Perm: new(uint32(m & dfs.ModeMask))}
}

// ACLFromProto converts access control entries. It rejects a type, scope or permission that is out
// of range.
func ACLFromProto(list []*hdfspb.AclEntry) ([]dfs.ACLEntry, error) {
	out := make([]dfs.ACLEntry, len(list))
	for i, entry := range list {
		isOutOfRange := uint32(entry.GetType()) > uint32(dfs.ACLOther) ||
			uint32(entry.GetScope()) > uint32(dfs.ACLDefault) ||
			entry.GetPermissions() > 7
		if isOutOfRange {
			return nil, dfs.Errorf(dfs.IllegalArgument,
				"ACL entry %d has a type, scope or permission out of range", i)
		}

		out[i] = dfs.ACLEntry{
			Type:  dfs.ACLType(entry.GetType()),
			Scope: dfs.ACLScope(entry.GetScope()),
			Perm:  dfs.Access(entry.GetPermissions()),
			Name:  entry.GetName(),
		}
	}
	return out, nil
}

// ACLToProto converts ACL entries. An empty name is omitted, because Hadoop treats "" as a name.
func ACLToProto(acl []dfs.ACLEntry) []*hdfspb.AclEntry {
	out := make([]*hdfspb.AclEntry, len(acl))
	for i, entry := range acl {
		out[i] = &hdfspb.AclEntry{
			Type:        new(hdfspb.AclEntry_Type(entry.Type)),
			Scope:       new(hdfspb.AclEntry_Scope(entry.Scope)),
			Permissions: new(uint32(entry.Perm)),
		}
		if entry.Name != "" {
			out[i].Name = new(entry.Name)
		}
	}
	return out
}

// XAttrFromProto converts an extended attribute. It rejects an empty name or an unknown namespace.
func XAttrFromProto(p *hdfspb.XAttr) (dfs.XAttr, error) {
	if p == nil || p.GetName() == "" || uint32(p.GetNamespace()) > uint32(dfs.XAttrRaw) {
		return dfs.XAttr{}, dfs.Errorf(dfs.IllegalArgument,
			"an extended attribute has no name, or an unknown namespace")
	}
	return dfs.XAttr{Space: dfs.XAttrNamespace(p.GetNamespace()), Name: p.GetName(), Value: p.Value}, nil
}

// XAttrsFromProto converts a list of extended attributes.
func XAttrsFromProto(list []*hdfspb.XAttr) ([]dfs.XAttr, error) {
	out := make([]dfs.XAttr, len(list))
	for i, p := range list {
		x, err := XAttrFromProto(p)
		if err != nil {
			return nil, err
		}
		out[i] = x
	}
	return out, nil
}

// XAttrToProto converts an extended attribute to a message. A nil value is omitted.
func XAttrToProto(x dfs.XAttr) *hdfspb.XAttr {
	return &hdfspb.XAttr{Namespace: new(hdfspb.XAttr_Namespace(x.Space)), Name: new(x.Name), Value: x.Value}
}
