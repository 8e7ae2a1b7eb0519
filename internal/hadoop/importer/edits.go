package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/tokens"
	"redoubt/internal/protocol"
)

// readEdits calls fn for each edit after the image.
func (c *converter) readEdits(step string, fn func(*format.Edit) error) error {
	count := c.startStep(step, int64(c.Source.LastTxID-c.Source.ImageTxID))
	return c.Source.ReadEdits(func(e *format.Edit) error {
		err := fn(e)
		if err != nil && e.Path != "" {
			return fmt.Errorf("%s: %w", e.Path, err)
		}
		return cmp.Or(err, count(1))
	})
}

// reserveInodeID keeps the namespace from using an edit's inode ID for a hidden inode.
func (c *converter) reserveInodeID(e *format.Edit) error {
	return c.b.ReserveIDs(uint64(e.Inode), 0, 0)
}

// replayEdit applies an edit, like FSEditLogLoader in HDFS.
func (c *converter) replayEdit(e *format.Edit) error {
	if e.Time > 0 && e.Code != format.OpTimes {
		c.now = inode.ClampTimestamp(e.Time)
	}

	switch e.Code {
	case format.OpStartSegment, format.OpEndSegment, format.OpModifyCachePool,
		format.OpRollingUpgradeStart, format.OpRollingUpgradeFinalize:
	case format.OpSetGenStampV1, format.OpSetGenStampV2, format.OpAllocateBlockID:
		return c.b.ReserveIDs(0, e.BlockID, e.GenStamp)
	case format.OpUpdateMasterKey:
		c.b.SetClusterSetting(tokens.RetiredKeySetting(e.Key.ID, e.Key.Expiry, e.Key.Secret))
	case format.OpGetDelegationToken, format.OpRenewDelegationToken:
		c.b.SetClusterSetting(tokens.TokenSetting(&e.Token.Delegation, e.Token.Expiry))
	case format.OpCancelDelegationToken:
		key, _ := tokens.TokenSetting(&e.Token.Delegation, 0)
		c.b.SetClusterSetting(key, "")
	case format.OpAddCachePool:
		c.pools[e.Pool.Name] = true
	case format.OpRemoveCachePool:
		delete(c.pools, e.Pool.Name)
		maps.DeleteFunc(c.directives, func(_ int64, d directive) bool { return d.pool == e.Pool.Name })
	case format.OpAddCacheDirective, format.OpModifyCacheDirective:
		c.putDirective(e.Directive)
	case format.OpRemoveCacheDirective:
		delete(c.directives, e.Directive.ID)
	case format.OpAddECPolicy:
		c.replayAddECPolicy(e.ECPolicy)
	case format.OpEnableECPolicy:
		return c.setECPolicyState(e.Name, dfs.ECEnabled)
	case format.OpDisableECPolicy:
		return c.setECPolicyState(e.Name, dfs.ECDisabled)
	case format.OpRemoveECPolicy:
		return c.setECPolicyState(e.Name, dfs.ECRemoved)
	case format.OpAdd, format.OpMkdir, format.OpSymlink:
		return c.replayCreate(e)
	default:
		return c.replayInodeEdit(e)
	}
	return nil
}

// replayAddECPolicy adds a policy under the next free ID, unless it exists.
func (c *converter) replayAddECPolicy(policy format.ECPolicy) {
	name := dfs.ECPolicyName(policy.Codec, policy.Data, policy.Parity, policy.CellSize)
	if c.ecPolicies[name] != 0 || c.b.State().ECPolicies().ByName([]byte(name)) != nil {
		return
	}

	policy.ID, policy.State = dfs.FirstUserECPolicy, dfs.ECDisabled
	for _, id := range c.ecPolicies {
		policy.ID = max(policy.ID, id+1)
	}
	c.addECPolicy(policy)
}

func (c *converter) setECPolicyState(name string, state dfs.ECState) error {
	if p := c.b.State().ECPolicies().ByName([]byte(name)); p != nil {
		return c.b.PutECPolicy(op.ECPolicyRecord{ID: p.ID, State: state})
	}
	if c.ecPolicies[name] == 0 {
		return fmt.Errorf("there is no erasure coding policy %s", name)
	}
	return nil // the policy is unsupported, and already reported
}

// resolve returns the ID of the live inode at a path.
func (c *converter) resolve(name string) (uint64, error) {
	names := strings.FieldsFunc(c.expandReservedPath(name), func(r rune) bool { return r == '/' })
	err := c.b.State().ResolvePath(&c.path, names)
	if err != nil || c.path.Last() == nil || c.path.IsInSnapshot() {
		return 0, fmt.Errorf("%s does not exist", name)
	}
	return uint64(c.path.Last().ID), nil
}

// expandReservedPath returns the ordinary form of a path under /.reserved. Hadoop logs the path of
// a snapshot operation as the client sent it.
func (c *converter) expandReservedPath(name string) string {
	if rest, ok := strings.CutPrefix(name, "/.reserved/raw"); ok {
		name = rest
	}

	rest, ok := strings.CutPrefix(name, "/.reserved/.inodes/")
	if !ok {
		return name
	}

	number, below, _ := strings.Cut(rest, "/")
	id, _ := strconv.ParseUint(number, 10, 64) // no inode has the ID 0
	if dir, live := c.b.State().Path(dfs.InodeID(id)); live {
		return path.Join(dir, below)
	}
	return name
}

// resolveParent returns the ID of a path's parent, and its last component.
func (c *converter) resolveParent(name string) (dir uint64, base string, err error) {
	parent, base := path.Split(strings.TrimRight(name, "/"))
	dir, err = c.resolve(parent)
	return dir, base, err
}

// rememberCall lets the client of an edit retry its call after the switch.
func (c *converter) rememberCall(e *format.Edit, kind op.Kind, result any) {
	c.b.RememberCall(op.Head{Time: c.now, Call: e.Call}, kind, result)
}

func (c *converter) replayCreate(e *format.Edit) error {
	dir, name, err := c.resolveParent(e.Path)
	if err != nil {
		return err
	}

	id := uint64(e.Inode)
	in := format.Inode{
		Type:          format.File,
		Owner:         e.Owner,
		Group:         e.Group,
		Mode:          e.Mode,
		XAttrs:        e.XAttrs,
		ModTime:       e.Time,
		AccessTime:    e.AccessTime,
		NameQuota:     -1,
		SpaceQuota:    -1,
		Replication:   e.Replication,
		BlockSize:     e.BlockSize,
		StoragePolicy: e.StoragePolicy,
		Striped:       e.ECPolicyID != 0,
		ECPolicy:      e.ECPolicyID,
	}
	switch e.Code {
	case format.OpMkdir:
		in.Type, in.AccessTime = format.Directory, 0
	case format.OpSymlink:
		// An empty file stands in for the link until collectLosses removes it.
		c.symlinks[id] = e.Dst
	}

	var attrs namespace.Attrs
	if err := cmp.Or(c.convertAttrs(&attrs, id, &in), setACL(&attrs, e.ACL)); err != nil {
		return err
	}

	old := c.b.Child(dir, name)
	if e.Overwrite && c.b.Type(old) == dfs.TypeFile {
		c.advanceDirTime(dir, attrs.ModTime)
		if err := c.b.Delete(old, attrs.ModTime); err != nil {
			return err
		}
	}

	c.adoptChildTime(dir, attrs.ModTime)
	if e.Code != format.OpAdd {
		return c.b.Create(dir, name, id, &attrs, nil)
	}

	// OpAdd leaves the file open for its writer.
	writer := namespace.Writer{Holder: e.ClientName, Machine: e.ClientMachine}
	if err := c.b.Create(dir, name, id, &attrs, &writer); err != nil {
		return err
	}
	c.rememberCall(e, op.KindCreate, &op.CreateResult{Status: dfs.FileStatus{ID: e.Inode}})
	return c.b.SetBlocks(id, e.Blocks)
}

// setACL sets a complete ACL, including the entries of the mode. An empty one removes the ACL.
func setACL(attrs *namespace.Attrs, acl []dfs.ACLEntry) error {
	if len(acl) == 0 {
		for _, entry := range attrs.ACL {
			if entry.Scope == dfs.ACLAccess && entry.Type == dfs.ACLGroup && entry.Name == "" {
				attrs.Mode = attrs.Mode&^0o070 | dfs.Mode(entry.Perm)<<3 // these bits were the mask
			}
		}
		attrs.ACL = nil
		return nil
	}

	if access, _ := protocol.SplitACLByScope(acl); len(access) < 3 {
		return errors.New("the ACL lacks the entry for the owner, the group or others")
	}
	attrs.Mode, attrs.ACL = permission.SplitModeFromACL(attrs.Mode, acl)
	return nil
}

var snapshotActions = map[format.OpCode]uint8{
	format.OpAllowSnapshot:    op.SnapshotAllow,
	format.OpDisallowSnapshot: op.SnapshotDisallow,
	format.OpCreateSnapshot:   op.SnapshotCreate,
	format.OpDeleteSnapshot:   op.SnapshotDelete,
	format.OpRenameSnapshot:   op.SnapshotRename,
}

// replayInodeEdit applies an edit to the existing inode at e.Path.
func (c *converter) replayInodeEdit(e *format.Edit) error {
	id, err := c.resolve(e.Path)
	if err != nil {
		return err
	}
	if action, ok := snapshotActions[e.Code]; ok {
		return c.replaySnapshotEdit(e, id, action)
	}

	time := inode.ClampTimestamp(e.Time)
	writer := namespace.Writer{Holder: e.ClientName, Machine: e.ClientMachine}
	switch e.Code {
	case format.OpDelete:
		c.rememberCall(e, op.KindDelete, true)
		c.advanceParentTime(id, time)
		return c.b.Delete(id, time)
	case format.OpRename, format.OpRenameOld:
		return c.replayRename(e, id, time)
	case format.OpConcat:
		sources := make([]uint64, len(e.Sources))
		for i, source := range e.Sources {
			sources[i], err = c.resolve(source)
			if err != nil {
				return err
			}
		}

		c.rememberCall(e, op.KindConcat, &op.BlockChange{File: dfs.InodeID(id)})
		c.advanceParentTime(id, time)
		return c.b.Concat(id, sources, time)
	case format.OpAppend:
		if c.path.Last().UnderConstruction {
			return nil // as in Hadoop
		}
		result, err := c.b.Append(id, writer, e.NewBlock)
		if err == nil {
			c.rememberCall(e, op.KindAppend, result)
		}
		return err
	case format.OpAddBlock:
		return c.b.AddBlock(id, blockFromEnd(e, 2), blockFromEnd(e, 1))
	case format.OpUpdateBlocks:
		change := &op.BlockChange{File: dfs.InodeID(id), Block: blockFromEnd(e, 1)}
		c.rememberCall(e, op.KindUpdateBlocks, change)
		return c.b.SetBlocks(id, e.Blocks)
	case format.OpClose:
		if err := c.b.SetBlocks(id, e.Blocks); err != nil {
			return err
		}
		return c.b.Close(id, time)
	case format.OpTruncate:
		c.warnOfTruncatedSnapshot(e, id)
		return c.b.Truncate(id, e.Length, blockFromEnd(e, 1), writer, time)
	case format.OpReassignLease:
		return c.b.ReassignLease(id, e.NewName)
	}

	// The remaining operations change only the inode's attributes.
	attrs := c.b.Attrs(id)
	if removesNothing(e, &attrs) {
		return nil
	}
	if err := c.changeAttrs(e, id, &attrs); err != nil {
		return err
	}

	c.saveDirAttrs(id)
	c.b.SetAttrs(id, &attrs)
	return nil
}

// warnOfTruncatedSnapshot warns if an edit shortens a block of a snapshot instead of copying it.
// Hadoop does that to some files that were renamed after the snapshot.
func (c *converter) warnOfTruncatedSnapshot(e *format.Edit, id uint64) {
	state := c.b.State()
	block, inPlace := state.Block(blockFromEnd(e, 1).ID)
	if inPlace && block.File == dfs.InodeID(id) && state.TruncateSplitsSnapshotBlock(block.File, e.Length) {
		c.Warnings = append(c.Warnings, fmt.Sprintf("Hadoop truncated %s (inode %d) without keeping "+
			"a copy for its snapshots: the file may be damaged in them", e.Path, id))
	}
}

// removesNothing reports whether an edit removes an ACL or a directory's storage policy that is not
// set. Hadoop logs such an edit, but saves no attributes for snapshots.
func removesNothing(e *format.Edit, attrs *namespace.Attrs) bool {
	if e.Code == format.OpSetStoragePolicy {
		return attrs.Type == dfs.TypeDirectory && attrs.Policy == 0 && e.StoragePolicy == 0
	}
	return e.Code == format.OpSetACL && len(attrs.ACL) == 0 && len(e.ACL) == 0
}

// blockFromEnd returns an edit's nth block from the end, counting from 1, or the zero Block.
func blockFromEnd(e *format.Edit, n int) dfs.Block {
	if n > len(e.Blocks) {
		return dfs.Block{}
	}
	return e.Blocks[len(e.Blocks)-n]
}

func (c *converter) replayRename(e *format.Edit, id uint64, time int64) error {
	c.rememberCall(e, op.KindRename, true)

	dir, name, err := c.resolveParent(e.Dst)
	if err != nil {
		return err
	}
	if e.Code == format.OpRenameOld {
		// The old rename moves the source into a destination that is a directory.
		dst, err := c.resolve(e.Dst)
		if err == nil && dst != id && c.b.Type(dst) == dfs.TypeDirectory {
			dir = dst
			_, name = c.b.Location(id)
		}
	}
	if c.b.Child(dir, name) == id {
		return nil
	}

	c.saveDirAttrs(id)
	c.adoptChildTime(dir, c.b.Attrs(id).ModTime)
	c.advanceParentTime(id, time)
	c.advanceDirTime(dir, time)
	return c.b.Move(id, dir, name, time)
}

func (c *converter) replaySnapshotEdit(e *format.Edit, dir uint64, action uint8) error {
	snapshotOp := &op.DirSnapshot{
		Head:    op.Head{Time: inode.ClampTimestamp(e.Time)},
		Action:  action,
		Dir:     dfs.InodeID(dir),
		Name:    e.Name,
		NewName: e.NewName,
		Flags:   op.SnapshotNested,
	}
	if action == op.SnapshotCreate {
		snapshotOp.Time = c.now // before Hadoop 3.3, the edit has no time of its own
	}
	if c.opt.CaptureOpenFiles {
		snapshotOp.Flags |= op.SnapshotCaptureOpenFiles
	}

	result, err := c.b.ApplySnapshotOp(snapshotOp)
	if err == nil {
		if action == op.SnapshotCreate {
			c.saveDirAttrs(dir)
		}
		c.rememberCall(e, op.KindDirSnapshot, result)
	}

	// With dfs.namenode.snapshot.deletion.ordered, a deletion only renames the snapshot to NAME#ID,
	// and Hadoop deletes that later. Here, the first edit has already deleted it.
	if action == op.SnapshotDelete && dfs.Is(err, dfs.Snapshot) && strings.Contains(e.Name, "#") {
		return nil
	}
	return err
}

// changeAttrs applies an edit to the attributes of an inode.
func (c *converter) changeAttrs(e *format.Edit, id uint64, attrs *namespace.Attrs) error {
	switch e.Code {
	case format.OpSetReplication:
		old := inode.Redundancy(attrs.Layout)
		isStriped := (old|e.Replication)&inode.Striped != 0
		if attrs.Type == dfs.TypeFile && !isStriped {
			attrs.Layout = attrs.Layout&^0xffff | uint64(e.Replication)
		}
	case format.OpSetPermissions:
		attrs.Mode = e.Mode & dfs.ModeMask
	case format.OpSetOwner:
		attrs.Owner, attrs.Group = cmp.Or(e.Owner, attrs.Owner), cmp.Or(e.Group, attrs.Group)
	case format.OpTimes:
		const layoutHadoop33 = -66 // from which on all negative times mean no change
		isSet := func(t int64) bool { return t >= 0 || t != -1 && c.Source.Layout > layoutHadoop33 }
		if isSet(e.Time) {
			attrs.ModTime = c.convertTime(id, e.Time)
		}
		if isSet(e.AccessTime) {
			attrs.AccessTime = c.convertTime(id, e.AccessTime)
		}
	case format.OpSetQuota:
		attrs.Quotas.Names, attrs.Quotas.Space = convertQuota(e.NameQuota), convertQuota(e.SpaceQuota)
	case format.OpSetTypeQuota:
		setTypeQuota(attrs, e.StorageType, e.SpaceQuota)
	case format.OpSetStoragePolicy:
		return c.setStoragePolicy(attrs, id, e.StoragePolicy)
	case format.OpSetACL:
		return setACL(attrs, e.ACL)
	case format.OpSetXAttr, format.OpRemoveXAttr:
		attrs.XAttrs = slices.Clone(attrs.XAttrs)
		for _, xattr := range e.XAttrs {
			attrs.XAttrs = slices.DeleteFunc(attrs.XAttrs, func(old dfs.XAttr) bool {
				return old.Space == xattr.Space && old.Name == xattr.Name
			})
			if e.Code == format.OpSetXAttr {
				attrs.XAttrs = append(attrs.XAttrs, xattr)
			}
		}
		c.rememberCall(e, op.KindSetXAttr, nil)
	default:
		return errors.New("no supported version of Hadoop writes this operation")
	}
	return nil
}
