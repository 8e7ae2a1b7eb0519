package namenode

import (
	"context"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// ACLStatus returns the owner, group, mode and ACL of path. It requires only traverse permission.
func (n *NameNode) ACLStatus(c *protocol.Caller, path string) (*dfs.ACLStatus, error) {
	if err := n.checkACLsEnabled(); err != nil {
		return nil, err
	}

	status := new(dfs.ACLStatus)
	err := n.runAuditedRead(c, "getAclStatus", path, func(r *request) error {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{}); err != nil {
			return err
		}

		switch ino := r.walk.Last(); {
		case ino == nil:
			return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "cannot find " + path}
		case !r.walk.EndsInDotSnapshot(): // as in HDFS, its status is empty
			*status = dfs.ACLStatus{
				Owner:   ino.Owner,
				Group:   ino.Group,
				Mode:    ino.Mode,
				Entries: slices.Clone(n.ns.ACL(ino.ID)),
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return status, nil
}

// runAuditedRead calls fn under the namespace read lock and records the command cmd in the audit
// log.
func (n *NameNode) runAuditedRead(c *protocol.Caller, cmd, path string, fn func(r *request) error) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	err = fn(r)
	r.addAuditEntry(err, cmd, path, "", nil)
	return err
}

// resolveExistingInodeLocked returns the inode at path after checking the caller's access. It fails
// with NotFound if the path does not exist.
func (r *request) resolveExistingInodeLocked(
	path string, access permission.RequiredAccess,
) (*namespace.Inode, error) {
	if err := r.resolveAndCheckAccessLocked(path, access); err != nil {
		return nil, err
	}
	if ino := r.walk.Last(); ino != nil && !r.walk.EndsInDotSnapshot() {
		return ino, nil
	}

	missing := "cannot find "
	if access.Owner {
		missing = "Directory/File does not exist "
	}
	return nil, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: missing + path}
}

func (n *NameNode) checkACLsEnabled() error {
	if n.cfg.Attrs.NoACLs {
		return dfs.Errorf(dfs.ACL, "The ACL operation has been rejected.  "+
			"Support for ACLs has been disabled by setting dfs.namenode.acls.enabled to false.")
	}
	return nil
}

// chooseModeLocked returns the mode for the edit that creates the resolved path. A client's umask
// clears the sticky bit, but does not apply below a directory with a default ACL.
func (r *request) chooseModeLocked(mode, unmasked dfs.Mode, hasUnmasked bool) dfs.Mode {
	dir := &r.walk.Inodes[min(len(r.walk.Inodes), max(len(r.walk.Names), 1))-1]
	if hasUnmasked && dir.HasACL && !r.n.cfg.Attrs.MaskInherited {
		if _, defaults := protocol.SplitACLByScope(r.n.ns.ACL(dir.ID)); len(defaults) > 0 {
			mode |= unmasked & dfs.Sticky
		}
	}
	return mode & dfs.ModeMask
}

// ModifyACL adds entries to an ACL, replacing those of the same scope, type and name.
func (n *NameNode) ModifyACL(ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry) error {
	return n.changeACL(ctx, c, opModifyACL, path, func(have []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
		return permission.MergeACL(have, spec)
	})
}

// RemoveACLEntries removes the entries, if any, that match spec by scope, type and name.
func (n *NameNode) RemoveACLEntries(
	ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry,
) error {
	return n.changeACL(ctx, c, opRemoveACLEntries, path, func(have []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
		return permission.RemoveACLEntries(have, spec)
	})
}

// RemoveDefaultACL removes all default entries.
func (n *NameNode) RemoveDefaultACL(ctx context.Context, c *protocol.Caller, path string) error {
	return n.changeACL(ctx, c, opRemoveDefaultACL, path, func(have []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
		access, _ := protocol.SplitACLByScope(have)
		return access, nil
	})
}

// RemoveACL removes all but the base entries. The group bits of the mode revert from the mask to
// the group's own permissions.
func (n *NameNode) RemoveACL(ctx context.Context, c *protocol.Caller, path string) error {
	return n.changeACL(ctx, c, opRemoveACL, path, keepBaseACLEntries)
}

// SetACL replaces the ACL entries of each scope that occurs in spec. An empty spec removes the ACL.
func (n *NameNode) SetACL(ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry) error {
	return n.changeACL(ctx, c, opSetACL, path, func(have []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
		if len(spec) == 0 {
			return keepBaseACLEntries(have)
		}
		return permission.ReplaceACL(have, spec)
	})
}

// keepBaseACLEntries returns only the access entries for owner, group and others.
func keepBaseACLEntries(entries []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
	return slices.DeleteFunc(entries, func(e dfs.ACLEntry) bool {
		return e.Scope == dfs.ACLDefault || e.Name != "" || e.Type == dfs.ACLMask
	}), nil
}

// aclTransform computes a new ACL from the current one. Both include the base entries.
type aclTransform func(have []dfs.ACLEntry) ([]dfs.ACLEntry, error)

// changeACL replaces the ACL of path with the result of transform. To avoid lost updates, the
// change applies only if the inode is unchanged since its ACL was read.
func (n *NameNode) changeACL(
	ctx context.Context, c *protocol.Caller, call operation, path string, transform aclTransform,
) error {
	if err := n.checkACLsEnabled(); err != nil {
		return err
	}
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	_, err = n.mutateNamespace(ctx, r, call, path, func(r *request) (op.Op, error) {
		return r.prepareSetACLLocked(path, transform)
	})
	r.auditWithStatus(err, call.name, path)
	return err
}

// prepareSetACLLocked checks that the caller owns path, and returns the edit that sets its
// transformed ACL.
func (r *request) prepareSetACLLocked(path string, transform aclTransform) (op.Op, error) {
	ino, err := r.resolveExistingInodeLocked(path, permission.RequiredAccess{Owner: true})
	if err != nil {
		return nil, err
	}

	acl, err := transform(protocol.ExpandACLWithMode(ino.Mode, r.n.ns.ACL(ino.ID)))
	if err != nil {
		return nil, addPathToACLError(err, path)
	}
	if _, defaults := protocol.SplitACLByScope(acl); len(defaults) > 0 && !ino.IsDir() {
		err := permission.InvalidACLError("only directories may have a default ACL. Path: " + path)
		return nil, addPathToACLError(err, path)
	}

	edit := &op.SetACL{Head: r.newAttributeOpHeaderLocked(), Target: ino.ID}
	edit.Mode, edit.Entries = permission.SplitModeFromACL(ino.Mode, acl)
	return edit, nil
}

// addPathToACLError adds path to an ACL error and returns other errors unchanged.
func addPathToACLError(err error, path string) error {
	if e, ok := err.(*dfs.Error); ok && e.Kind == dfs.ACL {
		return &dfs.Error{Kind: dfs.ACL, Path: path, Msg: e.Msg + " Path: " + path}
	}
	return err
}
