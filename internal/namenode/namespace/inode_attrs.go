package namespace

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

func (s *State) validateSetAttrOp(o *op.SetAttr) (uint32, error) {
	i, err := s.resolveIfStillAuthorized(o.Target, o.Auth)
	if err != nil {
		return 0, err
	}
	in := s.tree.InodeAt(i)
	switch {
	case o.Mask&op.AttrModTime != 0 && (o.ModTime < 0 || o.ModTime > inode.MaxTime),
		o.Mask&op.AttrAccessTime != 0 && (o.AccessTime < 0 || o.AccessTime > inode.MaxTime):
		return 0, dfs.Errorf(dfs.IllegalArgument, "time is out of range: mtime %d, atime %d", o.ModTime, o.AccessTime)
	case o.Mask&op.AttrOwner != 0 && !s.tree.HasRoomForString(o.Owner) || o.Mask&op.AttrGroup != 0 && !s.tree.HasRoomForString(o.Group):
		return 0, dfs.Errorf(dfs.Other, "too many different user and group names")
	case o.Mask&(op.AttrNSQuota|op.AttrDSQuota|op.AttrTypeQuota) != 0 && !in.IsDir():
		path := s.tree.FullPath(i)
		return 0, &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
	case validateStorageTypeQuota(o) != nil:
		return 0, validateStorageTypeQuota(o)
	case o.Mask&op.AttrReplication != 0 && o.Replication&inode.Striped != 0:
		return 0, validateReplicationFactor(o.Replication)
	// Of all attribute changes, only raising the replication can exceed a space quota.
	case o.Mask&op.AttrReplication != 0 && in.IsFile() && !in.IsStriped() && o.Replication > in.Replication():
		g := inode.QuotaDelta{DS: s.tree.SpaceConsumed(i) / max(int64(in.Replication()), 1) * int64(o.Replication-in.Replication())}
		if s.tree.HasStorageTypeQuotas() {
			inode.AddFileStorageTypeUsage(&g.Types, s.tree.InheritedStoragePolicy(i), s.tree.FileBytesPerReplica(i), o.Replication)
			inode.AddFileStorageTypeUsage(&g.Types, s.tree.InheritedStoragePolicy(i), -s.tree.FileBytesPerReplica(i), in.Replication())
		}
		return i, s.tree.VerifyQuota(in.Parent(), g, 0)
	}
	return i, nil
}

// setAttr changes the attributes and quotas of an inode.
func (s *State) setAttr(o *op.SetAttr) (any, error) {
	i, err := s.validateSetAttrOp(o)
	if err != nil {
		return nil, err
	}
	r := &op.SetAttrResult{OK: true}
	e := s.tree.EditInode(i, inode.Update)
	s.setNonQuotaAttrs(e, o, r)
	if o.Mask&op.AttrSaveOldQuota != 0 {
		s.history.saveQuotasBeforeChange(uint64(o.Target))
	}
	if o.Mask&(op.AttrNSQuota|op.AttrDSQuota|op.AttrTypeQuota) != 0 {
		s.setQuota(e, o)
	}
	s.events.recordMetadataEvents(i, o, r.OK)
	return r, nil
}

func (s *State) setNonQuotaAttrs(e inode.Editor, o *op.SetAttr, r *op.SetAttrResult) {
	in := s.tree.InodeAt(e.Slot())
	old := s.tree.InodeMetadata(in)
	m := old
	// HDFS returns false for directories and striped files, which have no replication factor.
	if o.Mask&op.AttrReplication != 0 {
		if in.IsFile() && !in.IsStriped() {
			r.OldReplication = in.Replication()
			m.Layout = m.Layout&^0xffff | uint64(o.Replication)
		} else {
			r.OK = false
		}
	}
	if o.Mask&op.AttrMode != 0 {
		m.Mode = o.Mode & dfs.ModeMask
	}
	if o.Mask&op.AttrOwner != 0 {
		m.Owner = o.Owner
	}
	if o.Mask&op.AttrGroup != 0 {
		m.Group = o.Group
	}
	if o.Mask&op.AttrModTime != 0 {
		m.ModTime = o.ModTime
	}
	if o.Mask&op.AttrAccessTime != 0 {
		m.AccessTime = o.AccessTime
	}
	if o.Mask&op.AttrPolicy != 0 {
		m.Policy = o.Policy
		s.markPolicyRetained(e, false)
	}
	if in.IsDir() && (m.Mode != old.Mode || m.Owner != old.Owner || m.Group != old.Group) {
		s.tree.RecordAccessChange(e.Slot())
	}
	e.SetMetadata(m)
	if m.Owner != old.Owner {
		s.tree.RecordOwnerChange(e.Slot())
	}
}

// setQuota sets or removes the directory quotas that the SetAttr op selects.
func (s *State) setQuota(e inode.Editor, o *op.SetAttr) {
	limits := s.history.currentQuotas(uint64(o.Target))
	if o.Mask&op.AttrTypeQuota != 0 {
		limits.types[inode.StorageTypeQuotaIndex(dfs.StorageType(o.QuotaType))] = max(o.DSQuota, -1)
		e.SetStorageTypeQuotas(limits.types)
		return
	}
	if o.Mask&op.AttrNSQuota != 0 {
		limits.ns = max(o.NSQuota, -1)
	}
	if o.Mask&op.AttrDSQuota != 0 {
		limits.ds = max(o.DSQuota, -1)
	}
	e.SetQuota(limits.ns, limits.ds)
}

// validateStorageTypeQuota rejects an op that sets a quota for an unsupported storage type, or that
// sets a storage type quota together with another quota.
func validateStorageTypeQuota(o *op.SetAttr) error {
	switch t := dfs.StorageType(o.QuotaType); {
	case o.Mask&op.AttrTypeQuota == 0 && o.Mask&(op.AttrNSQuota|op.AttrDSQuota) != 0 && t != 0,
		o.Mask&op.AttrTypeQuota != 0 && o.Mask&(op.AttrNSQuota|op.AttrDSQuota) != 0:
		return dfs.Errorf(dfs.Unsupported, "a quota by storage type cannot be set together with other quotas")
	case o.Mask&op.AttrTypeQuota != 0 && !t.SupportsQuota():
		return dfs.Errorf(dfs.IllegalArgument, "Don't support Quota for storage type : %s", t)
	}
	return nil
}

func (s *State) validateSetXAttrOp(o *op.SetXAttr) (uint32, error) {
	i, err := s.resolveIfStillAuthorized(o.Target, o.Auth)
	if err != nil {
		return 0, err
	}
	_, found := findXAttr(s.XAttrs(o.Target), o.Space, o.Name)
	switch {
	case o.Flags&op.XAttrStriped != 0 && ecPolicyFromSetXAttrOp(&s.tree, o) == nil:
		return 0, dfs.Errorf(dfs.IllegalArgument, "attribute %s names no erasure coding policy", o.Name)
	case o.Flags&op.XAttrRemove != 0 && !found:
		return 0, dfs.Errorf(dfs.NoXAttr, "No matching attributes found for remove operation")
	case o.Flags&op.XAttrRemove != 0:
	case o.Flags&op.XAttrZone != 0 && o.Flags&op.XAttrRequireEmptyDir != 0 && s.tree.InodeAt(i).BlockOrChildCount() > 0:
		return 0, dfs.Errorf(dfs.Other, "Attempt to create an encryption zone for a non-empty directory.")
	case found && o.Flags&op.XAttrReplace == 0:
		return 0, dfs.Errorf(dfs.Other, "XAttr: %s already exists. The REPLACE flag must be specified.", o.Name)
	case !found && o.Flags&op.XAttrCreate == 0:
		return 0, dfs.Errorf(dfs.Other, "XAttr: %s does not exist. The CREATE flag must be specified.", o.Name)
	}
	return i, nil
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

func (s *State) setXAttr(o *op.SetXAttr) error {
	i, err := s.validateSetXAttrOp(o)
	if err != nil {
		return err
	}
	if o.Space == dfs.XAttrSystem && o.Name == RetainedPolicyXAttr && o.Flags&op.XAttrRemove != 0 {
		s.setRetainedPolicy(s.tree.EditInode(i, inode.Update), dfs.PolicyUnspecified)
		return nil
	}
	list := slices.Clone(s.XAttrs(o.Target))
	at, found := findXAttr(list, o.Space, o.Name)
	// Copy the xattr's name and value, which point into the reused edit record.
	x := dfs.XAttr{Space: o.Space, Name: string(append([]byte(nil), o.Name...)), Value: append([]byte{}, o.Value...)}
	switch {
	case o.Flags&op.XAttrRemove != 0:
		list = slices.Delete(list, at, at+1)
	case found:
		list[at] = x
	default:
		list = slices.Insert(list, at, x)
	}
	s.tree.EditInode(i, inode.Update).PutXAttrs(list)
	if o.Flags&op.XAttrZone != 0 {
		s.tree.RegisterEncryptionZone(uint64(o.Target))
	}
	if o.Flags&op.XAttrStriped != 0 {
		s.tree.MarkECPolicyUsed(ecPolicyFromSetXAttrOp(&s.tree, o).ID)
	}
	s.events.recordXAttrEvent(i, o)
	return nil
}

// ForEachInodeWithXAttr calls fn for each inode with the given xattr, until fn returns false.
func (s *State) ForEachInodeWithXAttr(space dfs.XAttrNamespace, name string, fn func(dfs.InodeID) bool) {
	s.tree.ForEachXAttrList(0, func(id uint64, list []dfs.XAttr) bool {
		_, found := findXAttr(list, space, name)
		return !found || fn(dfs.InodeID(id))
	})
}

func (s *State) validateSetACLOp(o *op.SetACL) (uint32, error) {
	i, err := s.resolveIfStillAuthorized(o.Target, o.Auth)
	if err != nil {
		return 0, err
	}
	if in := s.tree.InodeAt(i); !in.IsDir() && slices.ContainsFunc(o.Entries, func(e dfs.ACLEntry) bool { return e.Scope == dfs.ACLDefault }) {
		return 0, dfs.Errorf(dfs.ACL, "Invalid ACL: only directories may have a default ACL. Path: %s", s.tree.FullPath(i))
	}
	return i, nil
}

// setACL replaces an inode's ACL. It also sets the mode, whose group bits hold the ACL's mask.
func (s *State) setACL(o *op.SetACL) error {
	i, err := s.validateSetACLOp(o)
	if err != nil {
		return err
	}
	m := s.tree.InodeMetadata(s.tree.InodeAt(i))
	m.Mode = o.Mode
	e := s.tree.EditInode(i, inode.Update)
	e.SetMetadata(m)
	e.PutACL(o.Entries)
	if s.tree.InodeAt(i).IsDir() {
		s.tree.RecordAccessChange(i)
	}
	s.events.recordACLEvent(i, o)
	return nil
}
