package namespace

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

func (s *State) validateSetAttrOp(edit *op.SetAttr) (uint32, error) {
	slot, err := s.resolveIfStillAuthorized(edit.Target, edit.Auth)
	if err != nil {
		return 0, err
	}

	node := s.tree.InodeAt(slot)
	switch {
	case edit.Mask&op.AttrModTime != 0 && (edit.ModTime < 0 || edit.ModTime > inode.MaxTime),
		edit.Mask&op.AttrAccessTime != 0 && (edit.AccessTime < 0 || edit.AccessTime > inode.MaxTime):
		return 0, dfs.Errorf(dfs.IllegalArgument, "time is out of range: mtime %d, atime %d",
			edit.ModTime, edit.AccessTime)
	case edit.Mask&op.AttrOwner != 0 && !s.tree.HasRoomForString(edit.Owner),
		edit.Mask&op.AttrGroup != 0 && !s.tree.HasRoomForString(edit.Group):
		return 0, dfs.Errorf(dfs.Other, "too many different user and group names")
	case edit.Mask&(op.AttrNSQuota|op.AttrDSQuota|op.AttrTypeQuota) != 0 && !node.IsDir():
		path := s.tree.FullPath(slot)
		return 0, &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
	case validateStorageTypeQuota(edit) != nil:
		return 0, validateStorageTypeQuota(edit)
	case edit.Mask&op.AttrReplication != 0 && edit.Replication&inode.Striped != 0:
		return 0, validateReplicationFactor(edit.Replication)
	// Of all attribute changes, only raising the replication can exceed a space quota.
	case edit.Mask&op.AttrReplication != 0 && node.IsFile() && !node.IsStriped() &&
		edit.Replication > node.Replication():
		bytesPerReplica := s.tree.SpaceConsumed(slot) / max(int64(node.Replication()), 1)
		growth := inode.QuotaDelta{DS: bytesPerReplica * int64(edit.Replication-node.Replication())}
		if s.tree.HasStorageTypeQuotas() {
			inode.AddFileStorageTypeUsage(&growth.Types, s.tree.InheritedStoragePolicy(slot),
				s.tree.FileBytesPerReplica(slot), edit.Replication)
			inode.AddFileStorageTypeUsage(&growth.Types, s.tree.InheritedStoragePolicy(slot),
				-s.tree.FileBytesPerReplica(slot), node.Replication())
		}
		return slot, s.tree.VerifyQuota(node.Parent(), growth, 0)
	}
	return slot, nil
}

// setAttr changes the attributes and quotas of an inode.
func (s *State) setAttr(edit *op.SetAttr) (any, error) {
	slot, err := s.validateSetAttrOp(edit)
	if err != nil {
		return nil, err
	}

	result := &op.SetAttrResult{OK: true}
	editor := s.tree.EditInode(slot, inode.Update)
	s.setNonQuotaAttrs(editor, edit, result)
	if edit.Mask&op.AttrSaveOldQuota != 0 {
		s.history.saveQuotasBeforeChange(uint64(edit.Target))
	}
	if edit.Mask&(op.AttrNSQuota|op.AttrDSQuota|op.AttrTypeQuota) != 0 {
		s.setQuota(editor, edit)
	}

	s.events.recordMetadataEvents(slot, edit, result.OK)
	return result, nil
}

func (s *State) setNonQuotaAttrs(editor inode.Editor, edit *op.SetAttr, result *op.SetAttrResult) {
	node := s.tree.InodeAt(editor.Slot())
	old := s.tree.InodeMetadata(node)
	updated := old

	// HDFS returns false for directories and striped files, which have no replication factor.
	if edit.Mask&op.AttrReplication != 0 {
		if node.IsFile() && !node.IsStriped() {
			result.OldReplication = node.Replication()
			updated.Layout = updated.Layout&^0xffff | uint64(edit.Replication)
		} else {
			result.OK = false
		}
	}
	if edit.Mask&op.AttrMode != 0 {
		updated.Mode = edit.Mode & dfs.ModeMask
	}
	if edit.Mask&op.AttrOwner != 0 {
		updated.Owner = edit.Owner
	}
	if edit.Mask&op.AttrGroup != 0 {
		updated.Group = edit.Group
	}
	if edit.Mask&op.AttrModTime != 0 {
		updated.ModTime = edit.ModTime
	}
	if edit.Mask&op.AttrAccessTime != 0 {
		updated.AccessTime = edit.AccessTime
	}
	if edit.Mask&op.AttrPolicy != 0 {
		updated.Policy = edit.Policy
		s.markPolicyRetained(editor, false)
	}

	accessChanged := updated.Mode != old.Mode || updated.Owner != old.Owner || updated.Group != old.Group
	if node.IsDir() && accessChanged {
		s.tree.RecordAccessChange(editor.Slot())
	}
	editor.SetMetadata(updated)
	if updated.Owner != old.Owner {
		s.tree.RecordOwnerChange(editor.Slot())
	}
}

// setQuota sets or removes the directory quotas that the SetAttr op selects.
func (s *State) setQuota(editor inode.Editor, edit *op.SetAttr) {
	limits := s.history.currentQuotas(uint64(edit.Target))
	if edit.Mask&op.AttrTypeQuota != 0 {
		limits.types[inode.StorageTypeQuotaIndex(dfs.StorageType(edit.QuotaType))] = max(edit.DSQuota, -1)
		editor.SetStorageTypeQuotas(limits.types)
		return
	}

	if edit.Mask&op.AttrNSQuota != 0 {
		limits.ns = max(edit.NSQuota, -1)
	}
	if edit.Mask&op.AttrDSQuota != 0 {
		limits.ds = max(edit.DSQuota, -1)
	}
	editor.SetQuota(limits.ns, limits.ds)
}

// validateStorageTypeQuota rejects an op that sets a quota for an unsupported storage type, or that
// sets a storage type quota together with another quota.
func validateStorageTypeQuota(edit *op.SetAttr) error {
	storageType := dfs.StorageType(edit.QuotaType)
	setsTypeQuota := edit.Mask&op.AttrTypeQuota != 0
	setsOtherQuota := edit.Mask&(op.AttrNSQuota|op.AttrDSQuota) != 0

	switch {
	case setsOtherQuota && (setsTypeQuota || storageType != 0):
		return dfs.Errorf(dfs.Unsupported, "a quota by storage type cannot be set together with other quotas")
	case setsTypeQuota && !storageType.SupportsQuota():
		return dfs.Errorf(dfs.IllegalArgument, "Don't support Quota for storage type : %s", storageType)
	}
	return nil
}

func (s *State) validateSetXAttrOp(edit *op.SetXAttr) (uint32, error) {
	slot, err := s.resolveIfStillAuthorized(edit.Target, edit.Auth)
	if err != nil {
		return 0, err
	}

	_, found := findXAttr(s.XAttrs(edit.Target), edit.Space, edit.Name)
	switch {
	case edit.Flags&op.XAttrStriped != 0 && ecPolicyFromSetXAttrOp(&s.tree, edit) == nil:
		return 0, dfs.Errorf(dfs.IllegalArgument, "attribute %s names no erasure coding policy", edit.Name)
	case edit.Flags&op.XAttrRemove != 0 && !found:
		return 0, dfs.Errorf(dfs.NoXAttr, "No matching attributes found for remove operation")
	case edit.Flags&op.XAttrRemove != 0:
		// The remaining checks concern only an xattr that is being set.
	case edit.Flags&op.XAttrZone != 0 && edit.Flags&op.XAttrRequireEmptyDir != 0 &&
		s.tree.InodeAt(slot).BlockOrChildCount() > 0:
		return 0, dfs.Errorf(dfs.Other, "Attempt to create an encryption zone for a non-empty directory.")
	case found && edit.Flags&op.XAttrReplace == 0:
		return 0, dfs.Errorf(dfs.Other,
			"XAttr: %s already exists. The REPLACE flag must be specified.", edit.Name)
	case !found && edit.Flags&op.XAttrCreate == 0:
		return 0, dfs.Errorf(dfs.Other,
			"XAttr: %s does not exist. The CREATE flag must be specified.", edit.Name)
	}
	return slot, nil
}

// findXAttr returns the index at which an xattr is, or would be inserted, in a list sorted by
// namespace and name, and whether it is there. The namespace digest depends on this sort order.
func findXAttr(list []dfs.XAttr, space dfs.XAttrNamespace, name string) (int, bool) {
	return slices.BinarySearchFunc(list, dfs.XAttr{Space: space, Name: name}, func(a, b dfs.XAttr) int {
		if a.Space != b.Space {
			return cmp.Compare(a.Space, b.Space)
		}
		return cmp.Compare(a.Name, b.Name)
	})
}

func (s *State) setXAttr(edit *op.SetXAttr) error {
	slot, err := s.validateSetXAttrOp(edit)
	if err != nil {
		return err
	}

	if edit.Space == dfs.XAttrSystem && edit.Name == RetainedPolicyXAttr && edit.Flags&op.XAttrRemove != 0 {
		s.setRetainedPolicy(s.tree.EditInode(slot, inode.Update), dfs.PolicyUnspecified)
		return nil
	}

	list := slices.Clone(s.XAttrs(edit.Target))
	at, found := findXAttr(list, edit.Space, edit.Name)
	// Copy the xattr's name and value, which point into the reused edit record.
	xattr := dfs.XAttr{
		Space: edit.Space,
		Name:  string(append([]byte(nil), edit.Name...)),
		Value: append([]byte{}, edit.Value...),
	}
	switch {
	case edit.Flags&op.XAttrRemove != 0:
		list = slices.Delete(list, at, at+1)
	case found:
		list[at] = xattr
	default:
		list = slices.Insert(list, at, xattr)
	}

	s.tree.EditInode(slot, inode.Update).PutXAttrs(list)
	if edit.Flags&op.XAttrZone != 0 {
		s.tree.RegisterEncryptionZone(uint64(edit.Target))
	}
	if edit.Flags&op.XAttrStriped != 0 {
		s.tree.MarkECPolicyUsed(ecPolicyFromSetXAttrOp(&s.tree, edit).ID)
	}
	s.events.recordXAttrEvent(slot, edit)
	return nil
}

// ForEachInodeWithXAttr calls fn for each inode with the given xattr, until fn returns false.
func (s *State) ForEachInodeWithXAttr(space dfs.XAttrNamespace, name string, fn func(dfs.InodeID) bool) {
	s.tree.ForEachXAttrList(0, func(id uint64, list []dfs.XAttr) bool {
		_, found := findXAttr(list, space, name)
		return !found || fn(dfs.InodeID(id))
	})
}

func (s *State) validateSetACLOp(edit *op.SetACL) (uint32, error) {
	slot, err := s.resolveIfStillAuthorized(edit.Target, edit.Auth)
	if err != nil {
		return 0, err
	}

	isDefault := func(entry dfs.ACLEntry) bool { return entry.Scope == dfs.ACLDefault }
	if !s.tree.InodeAt(slot).IsDir() && slices.ContainsFunc(edit.Entries, isDefault) {
		return 0, dfs.Errorf(dfs.ACL, "Invalid ACL: only directories may have a default ACL. Path: %s",
			s.tree.FullPath(slot))
	}
	return slot, nil
}

// setACL replaces an inode's ACL. It also sets the mode, whose group bits hold the ACL's mask.
func (s *State) setACL(edit *op.SetACL) error {
	slot, err := s.validateSetACLOp(edit)
	if err != nil {
		return err
	}

	metadata := s.tree.InodeMetadata(s.tree.InodeAt(slot))
	metadata.Mode = edit.Mode
	editor := s.tree.EditInode(slot, inode.Update)
	editor.SetMetadata(metadata)
	editor.PutACL(edit.Entries)

	if s.tree.InodeAt(slot).IsDir() {
		s.tree.RecordAccessChange(slot)
	}
	s.events.recordACLEvent(slot, edit)
	return nil
}
