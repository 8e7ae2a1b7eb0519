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

// setInodeAttributes commits an attribute change for path, whose new values the fill callback sets.
// The path must exist unless access.Optional is set. It reports whether there was a change.
func (n *NameNode) setInodeAttributes(ctx context.Context, c *protocol.Caller, call operation, path string, access permission.RequiredAccess,
	fill func(r *request, ino *namespace.Inode, o *op.SetAttr) error) (changed bool, _ error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	_, err = n.mutateNamespace(ctx, r, call, path, func(r *request) (op.Op, error) {
		changed = false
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
		o := &op.SetAttr{Head: r.newAttributeOpHeaderLocked(), Target: ino.ID}
		if err := fill(r, ino, o); err != nil || o.Mask == 0 {
			return nil, err
		}
		changed = true
		r.resultPerms = audit.Rights{Owner: ino.Owner, Group: ino.Group, Mode: ino.Mode}
		if o.Mask&op.AttrOwner != 0 {
			r.resultPerms.Owner = o.Owner
		}
		if o.Mask&op.AttrGroup != 0 {
			r.resultPerms.Group = o.Group
		}
		if o.Mask&op.AttrMode != 0 {
			r.resultPerms.Mode = o.Mode
		}
		return o, nil
	})
	r.auditWithStatus(err, call.name, path)
	return err == nil && (changed || r.cached), err
}

// SetPermission sets the mode of path. Only the owner or a superuser may do so.
func (n *NameNode) SetPermission(ctx context.Context, c *protocol.Caller, path string, mode dfs.Mode) error {
	_, err := n.setInodeAttributes(
		ctx,
		c,
		opSetPermission,
		path,
		permission.RequiredAccess{Owner: true},
		func(r *request, ino *namespace.Inode, o *op.SetAttr) error {
			o.Mask, o.Mode = op.AttrMode, mode&dfs.ModeMask
			return nil
		},
	)
	return err
}

// SetOwner sets the owner and group of path; an empty string leaves that value unchanged. An owner
// may only change the group to one that they belong to. Anything else requires a superuser.
func (n *NameNode) SetOwner(ctx context.Context, c *protocol.Caller, path, owner, group string) error {
	_, err := n.setInodeAttributes(
		ctx,
		c,
		opSetOwner,
		path,
		permission.RequiredAccess{Owner: true},
		func(r *request, ino *namespace.Inode, o *op.SetAttr) error {
			if !r.who.IsSuperuser {
				if owner != "" && owner != r.who.User {
					return &dfs.Error{
						Kind: dfs.Permission,
						Path: path,
						Msg:  "User " + r.who.User + " is not a super user (non-super user cannot change owner).",
					}
				}
				if group != "" && !r.isCallerInGroup(group) {
					return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: "User " + r.who.User + " does not belong to " + group}
				}
			}
			if owner != "" {
				o.Mask, o.Owner = o.Mask|op.AttrOwner, owner
			}
			if group != "" {
				o.Mask, o.Group = o.Mask|op.AttrGroup, group
			}
			return nil
		},
	)
	return err
}

func (r *request) isCallerInGroup(group string) bool {
	return slices.Contains(r.who.Groups, group)
}

// SetTimes sets the modification and access times of path; a negative time is left unchanged.
func (n *NameNode) SetTimes(ctx context.Context, c *protocol.Caller, path string, mtime, atime int64) error {
	_, err := n.setInodeAttributes(
		ctx,
		c,
		opSetTimes,
		path,
		permission.RequiredAccess{Target: dfs.Write},
		func(r *request, ino *namespace.Inode, o *op.SetAttr) error {
			if mtime >= 0 {
				o.Mask, o.ModTime = o.Mask|op.AttrModTime, mtime
			}
			if atime >= 0 {
				o.Mask, o.AccessTime = o.Mask|op.AttrAccessTime, atime
			}
			return nil
		},
	)
	return err
}

// SetReplication sets a file's replication factor. It returns false if path is a directory, a
// striped file or does not exist.
func (n *NameNode) SetReplication(ctx context.Context, c *protocol.Caller, path string, replication uint16) (bool, error) {
	if err := n.validateReplicationFactor(path, replication); err != nil {
		return false, err
	}
	return n.setInodeAttributes(
		ctx,
		c,
		opSetReplication,
		path,
		permission.RequiredAccess{Target: dfs.Write, Optional: true},
		func(r *request, ino *namespace.Inode, o *op.SetAttr) error {
			if ino.IsFile() && ino.EC == nil {
				o.Mask, o.Replication = op.AttrReplication, replication
			}
			return nil
		},
	)
}

// SetStoragePolicy sets the storage policy of path. If policy is "", path inherits its parent's.
func (n *NameNode) SetStoragePolicy(ctx context.Context, c *protocol.Caller, path, policy string) error {
	var p dfs.Policy // an unset storage policy means: inherit from the parent directory
	call := opSetStoragePolicy.withName("unsetStoragePolicy")
	if policy != "" {
		var ok bool
		p, ok = dfs.PolicyByName(policy)
		if !ok {
			return &dfs.Error{Kind: dfs.IllegalArgument, Path: path, Msg: "Cannot find a block policy with the name " + policy}
		}
		call = opSetStoragePolicy
		if err := n.checkRAID5PolicyAllowed(p, path); err != nil {
			return err
		}
	}
	if err := n.checkStoragePolicyAccess(c, call.name, map[bool]string{true: "set storage policy", false: "unset storage policy"}[policy != ""]); err != nil {
		return err
	}
	_, err := n.setInodeAttributes(
		ctx,
		c,
		call,
		path,
		permission.RequiredAccess{Target: dfs.Write},
		func(r *request, ino *namespace.Inode, o *op.SetAttr) error {
			o.Mask, o.Policy = op.AttrPolicy, p.ID
			return rejectCreateOnlyPolicyChange(ino, p)
		},
	)
	if live := n.blocks.ParityCapableNodeCount(); err == nil && p.ParityGroupSize() > 0 && live < minParityNodes {
		n.log.Warn("too few DataNodes for parity groups; blocks keep two replicas until there are more",
			"path", path, "policy", policy, "live", live, "needed", minParityNodes)
	}
	return err
}

// rejectCreateOnlyPolicyChange returns an error if a file's old or new storage policy is one that
// can be chosen only at file creation.
func rejectCreateOnlyPolicyChange(ino *namespace.Inode, p dfs.Policy) error {
	if ino.IsDir() {
		return nil
	}
	if p.OnCreate {
		return dfs.Errorf(dfs.IllegalArgument, "Policy %s cannot be set after file creation.", p)
	}
	if old, ok := dfs.PolicyByID(ino.Policy); ok && old.OnCreate {
		return dfs.Errorf(dfs.IllegalArgument, "Existing policy %s cannot be changed after file creation.", old.Name)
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
		_, err = n.mutateNamespace(ctx, r, opSatisfyStoragePolicy, path, func(r *request) (o op.Op, err error) {
			root = 0
			if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
				return nil, err
			}
			ino := r.walk.Last()
			switch {
			case ino == nil:
				return nil, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "File/Directory does not exist: " + path}
			case ino.IsFile() && ino.Blocks == 0:
				return nil, nil
			}
			root = ino.ID
			o, err = n.satisfier.newSatisfierXAttrOpLocked(root, r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes))))
			return o, err
		})
		return root, err
	})
	if err == nil {
		n.wakeStoragePolicySatisfier()
	}
	r.addAuditEntry(err, opSatisfyStoragePolicy.name, path, "", nil)
	return err
}
