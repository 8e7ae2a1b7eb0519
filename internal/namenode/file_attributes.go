package namenode

import (
	"context"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/audit"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// fillAttrsFunc stores the new attributes of ino in edit, and adds each of them to edit.Mask. It is
// called under the namespace read lock.
type fillAttrsFunc func(r *request, ino *namespace.Inode, edit *op.SetAttr) error

// setInodeAttributes commits an attribute change for path, whose new values the fill callback sets.
// The path must exist unless access.Optional is set. It reports whether there was a change.
func (n *NameNode) setInodeAttributes(
	ctx context.Context, c *protocol.Caller, call operation, path string,
	access permission.RequiredAccess, fill fillAttrsFunc,
) (changed bool, _ error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)

	_, err = n.mutateNamespace(ctx, r, call, path, func(r *request) (op.Op, error) {
		edit, err := r.prepareSetAttrLocked(path, access, fill)
		changed = edit != nil
		return edit, err
	})
	r.auditWithStatus(err, call.name, path)
	return err == nil && (changed || r.cached), err
}

// prepareSetAttrLocked checks the caller's access to path, and returns the edit that fill has
// completed. It returns no edit if fill sets no attribute, or if an optional path does not exist.
func (r *request) prepareSetAttrLocked(
	path string, access permission.RequiredAccess, fill fillAttrsFunc,
) (op.Op, error) {
	if err := r.resolveAndCheckAccessLocked(path, access); err != nil {
		return nil, err
	}
	ino := r.walk.Last()
	if ino == nil && access.Optional {
		return nil, nil
	}
	if ino == nil {
		return nil, fileNotFoundError(path)
	}

	edit := &op.SetAttr{Head: r.newAttributeOpHeaderLocked(), Target: ino.ID}
	if err := fill(r, ino, edit); err != nil || edit.Mask == 0 {
		return nil, err
	}

	// The audit log shows the owner, group and mode as the edit leaves them.
	r.resultPerms = audit.Rights{Owner: ino.Owner, Group: ino.Group, Mode: ino.Mode}
	if edit.Mask&op.AttrOwner != 0 {
		r.resultPerms.Owner = edit.Owner
	}
	if edit.Mask&op.AttrGroup != 0 {
		r.resultPerms.Group = edit.Group
	}
	if edit.Mask&op.AttrMode != 0 {
		r.resultPerms.Mode = edit.Mode
	}
	return edit, nil
}

// SetPermission sets the mode of path. Only the owner or a superuser may do so.
func (n *NameNode) SetPermission(ctx context.Context, c *protocol.Caller, path string, mode dfs.Mode) error {
	fill := func(_ *request, _ *namespace.Inode, edit *op.SetAttr) error {
		edit.Mask = op.AttrMode
		edit.Mode = mode & dfs.ModeMask
		return nil
	}
	_, err := n.setInodeAttributes(ctx, c, opSetPermission, path, permission.RequiredAccess{Owner: true}, fill)
	return err
}

// SetOwner sets the owner and group of path; an empty string leaves that value unchanged. An owner
// may only change the group to one that they belong to. Anything else requires a superuser.
func (n *NameNode) SetOwner(ctx context.Context, c *protocol.Caller, path, owner, group string) error {
	fill := func(r *request, _ *namespace.Inode, edit *op.SetAttr) error {
		if err := r.checkOwnerChange(path, owner, group); err != nil {
			return err
		}
		if owner != "" {
			edit.Mask |= op.AttrOwner
			edit.Owner = owner
		}
		if group != "" {
			edit.Mask |= op.AttrGroup
			edit.Group = group
		}
		return nil
	}

	_, err := n.setInodeAttributes(ctx, c, opSetOwner, path, permission.RequiredAccess{Owner: true}, fill)
	return err
}

// checkOwnerChange returns an error unless the caller may give path the new owner and group.
func (r *request) checkOwnerChange(path, owner, group string) error {
	switch {
	case r.who.IsSuperuser:
		return nil
	case owner != "" && owner != r.who.User:
		return &dfs.Error{
			Kind: dfs.Permission,
			Path: path,
			Msg:  "User " + r.who.User + " is not a super user (non-super user cannot change owner).",
		}
	case group != "" && !r.isCallerInGroup(group):
		return &dfs.Error{
			Kind: dfs.Permission,
			Path: path,
			Msg:  "User " + r.who.User + " does not belong to " + group,
		}
	}
	return nil
}

func (r *request) isCallerInGroup(group string) bool {
	return slices.Contains(r.who.Groups, group)
}

// SetTimes sets the modification and access times of path; a negative time is left unchanged.
func (n *NameNode) SetTimes(ctx context.Context, c *protocol.Caller, path string, mtime, atime int64) error {
	fill := func(_ *request, _ *namespace.Inode, edit *op.SetAttr) error {
		if mtime >= 0 {
			edit.Mask |= op.AttrModTime
			edit.ModTime = mtime
		}
		if atime >= 0 {
			edit.Mask |= op.AttrAccessTime
			edit.AccessTime = atime
		}
		return nil
	}

	_, err := n.setInodeAttributes(ctx, c, opSetTimes, path, permission.RequiredAccess{Target: dfs.Write}, fill)
	return err
}

// SetReplication sets a file's replication factor. It returns false if path is a directory, a
// striped file or does not exist.
func (n *NameNode) SetReplication(
	ctx context.Context, c *protocol.Caller, path string, replication uint16,
) (bool, error) {
	if err := n.validateReplicationFactor(path, replication); err != nil {
		return false, err
	}

	fill := func(_ *request, ino *namespace.Inode, edit *op.SetAttr) error {
		if ino.IsFile() && ino.EC == nil {
			edit.Mask = op.AttrReplication
			edit.Replication = replication
		}
		return nil
	}
	access := permission.RequiredAccess{Target: dfs.Write, Optional: true}
	return n.setInodeAttributes(ctx, c, opSetReplication, path, access, fill)
}

// SetStoragePolicy sets the storage policy of path. If policy is "", path inherits its parent's.
func (n *NameNode) SetStoragePolicy(ctx context.Context, c *protocol.Caller, path, policy string) error {
	var newPolicy dfs.Policy // an unset storage policy means: inherit from the parent directory
	call := opSetStoragePolicy.withName("unsetStoragePolicy")
	action := "unset storage policy"
	if policy != "" {
		var ok bool
		newPolicy, ok = dfs.PolicyByName(policy)
		if !ok {
			return &dfs.Error{
				Kind: dfs.IllegalArgument,
				Path: path,
				Msg:  "Cannot find a block policy with the name " + policy,
			}
		}
		call = opSetStoragePolicy
		action = "set storage policy"
		if err := n.checkRAID5PolicyAllowed(newPolicy, path); err != nil {
			return err
		}
	}

	if err := n.checkStoragePolicyAccess(c, call.name, action); err != nil {
		return err
	}

	fill := func(_ *request, ino *namespace.Inode, edit *op.SetAttr) error {
		edit.Mask = op.AttrPolicy
		edit.Policy = newPolicy.ID
		return rejectCreateOnlyPolicyChange(ino, newPolicy)
	}
	_, err := n.setInodeAttributes(ctx, c, call, path, permission.RequiredAccess{Target: dfs.Write}, fill)

	live := n.blocks.ParityCapableNodeCount()
	if err == nil && newPolicy.ParityGroupSize() > 0 && live < minParityNodes {
		n.log.Warn("too few DataNodes for parity groups; blocks keep two replicas until there are more",
			"path", path, "policy", policy, "live", live, "needed", minParityNodes)
	}
	return err
}

// rejectCreateOnlyPolicyChange returns an error if a file's old or new storage policy is one that
// can be chosen only at file creation.
func rejectCreateOnlyPolicyChange(ino *namespace.Inode, policy dfs.Policy) error {
	if ino.IsDir() {
		return nil
	}
	if policy.OnCreate {
		return dfs.Errorf(dfs.IllegalArgument, "Policy %s cannot be set after file creation.", policy)
	}
	if old, ok := dfs.PolicyByID(ino.Policy); ok && old.OnCreate {
		return dfs.Errorf(dfs.IllegalArgument,
			"Existing policy %s cannot be changed after file creation.", old.Name)
	}
	return nil
}

// minParityNodes is the size of the smallest parity group: two data blocks and a parity block.
const minParityNodes = 3

// SatisfyStoragePolicy schedules the blocks at and below path to be moved to the storage types and
// redundancy scheme of their current storage policy. It returns once the request is durable. The
// work runs in the background, at lower priority than re-replication.
func (n *NameNode) SatisfyStoragePolicy(ctx context.Context, c *protocol.Caller, path string) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	err = n.satisfier.submitRequest(ctx, r.now, func() (root dfs.InodeID, err error) {
		_, err = n.mutateNamespace(ctx, r, opSatisfyStoragePolicy, path, func(r *request) (edit op.Op, err error) {
			edit, root, err = r.prepareSatisfyPolicyLocked(path)
			return edit, err
		})
		return root, err
	})
	if err == nil {
		n.wakeStoragePolicySatisfier()
	}
	r.addAuditEntry(err, opSatisfyStoragePolicy.name, path, "", nil)
	return err
}

// prepareSatisfyPolicyLocked validates a satisfyStoragePolicy request, and returns its edit and the
// inode at path. It returns neither for a file without blocks.
func (r *request) prepareSatisfyPolicyLocked(path string) (op.Op, dfs.InodeID, error) {
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
		return nil, 0, err
	}
	ino := r.walk.Last()
	switch {
	case ino == nil:
		return nil, 0, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "File/Directory does not exist: " + path}
	case ino.IsFile() && ino.Blocks == 0:
		return nil, 0, nil
	}

	head := r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes)))
	edit, err := r.n.satisfier.newSatisfierXAttrOpLocked(ino.ID, head)
	return edit, ino.ID, err
}
