package namenode

import (
	"bytes"
	"context"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
)

// XAttrs returns the named extended attributes of path, or all that the caller may see if names is
// empty. It returns each attribute once, and fails if a named one does not exist.
func (n *NameNode) XAttrs(c *protocol.Caller, path string, names []dfs.XAttr) (found []dfs.XAttr, err error) {
	err = n.withVisibleXAttrs(c, "getXAttrs", path, names, func(visible []dfs.XAttr) error {
		if len(names) == 0 {
			found = visible
			return nil
		}

		isFound := make([]bool, len(visible))
		for _, wanted := range names {
			i := slices.IndexFunc(visible, func(x dfs.XAttr) bool {
				return x.Space == wanted.Space && x.Name == wanted.Name
			})
			if i < 0 {
				return dfs.Errorf(dfs.NoXAttr, "At least one of the attributes provided was not found.")
			}
			if !isFound[i] {
				isFound[i] = true
				found = append(found, visible[i])
			}
		}
		return nil
	})
	return found, err
}

// ListXAttrs returns all extended attributes that the caller may see.
func (n *NameNode) ListXAttrs(c *protocol.Caller, path string) (found []dfs.XAttr, err error) {
	err = n.withVisibleXAttrs(c, "listXAttrs", path, nil, func(visible []dfs.XAttr) error {
		found = visible
		return nil
	})
	return found, err
}

// withVisibleXAttrs calls fn with copies of the extended attributes that the caller may see.
func (n *NameNode) withVisibleXAttrs(
	c *protocol.Caller, cmd, path string, names []dfs.XAttr, fn func(visible []dfs.XAttr) error,
) error {
	if err := n.checkXAttrsEnabled(); err != nil {
		return err
	}

	viaReservedRaw := isReservedRawPath(path)
	return n.runAuditedRead(c, cmd, path, func(r *request) error {
		for i := range names {
			if err := r.checkXAttrAccess(&names[i], viaReservedRaw); err != nil {
				return err
			}
		}

		ino, err := r.resolveExistingInodeLocked(path, permission.RequiredAccess{Target: dfs.Read})
		if err != nil {
			return err
		}

		var visible []dfs.XAttr
		for _, x := range n.ns.XAttrs(ino.ID) {
			x.Value = bytes.Clone(x.Value)
			if r.checkXAttrAccess(&dfs.XAttr{Space: x.Space, Name: x.Name}, viaReservedRaw) == nil {
				visible = append(visible, x)
			}
		}
		return fn(visible)
	})
}

func (n *NameNode) checkXAttrsEnabled() error {
	if n.cfg.Attrs.NoXAttrs {
		return dfs.Errorf(dfs.Other, "The XAttr operation has been rejected.  "+
			"Support for XAttrs has been disabled by setting dfs.namenode.xattrs.enabled to false.")
	}
	return nil
}

// checkXAttrAccess checks the caller's access to an xattr namespace: "user" is open to all,
// "trusted" only to superusers, and "raw" only through /.reserved/raw. In other namespaces, only
// the attribute unreadable.by.superuser is allowed.
func (r *request) checkXAttrAccess(attr *dfs.XAttr, viaReservedRaw bool) error {
	switch {
	case attr.Space == dfs.XAttrUser,
		attr.Space == dfs.XAttrTrusted && r.n.isSuperuser(&r.who),
		attr.Space == dfs.XAttrRaw && viaReservedRaw:
		return nil
	case attr.FullName() != protocol.UnreadableBySuperuser:
		return &dfs.Error{
			Kind: dfs.Permission,
			Msg:  "User doesn't have permission for xattr: " + attr.FullName(),
		}
	case attr.Value != nil:
		return &dfs.Error{
			Kind: dfs.Permission,
			Msg: "Attempt to set a value for '" + protocol.UnreadableBySuperuser +
				"'. Values are not allowed for this xattr.",
		}
	}
	return nil
}

// SetXAttr sets an extended attribute. flags specifies whether it may be created, replaced or both.
func (n *NameNode) SetXAttr(
	ctx context.Context, c *protocol.Caller, path string, attr dfs.XAttr, flags uint8,
) error {
	if err := n.checkXAttrsEnabled(); err != nil {
		return err
	}
	if limit, size := n.cfg.Attrs.MaxXAttrSize, len(attr.Name)+len(attr.Value); size > limit {
		return dfs.Errorf(dfs.IllegalArgument,
			"The XAttr is too big. The maximum combined size of the name and value is %d, "+
				"but the total size is %d",
			limit, size)
	}

	return n.mutateXAttr(ctx, c, opSetXAttr, path, &attr, func(ino *namespace.Inode) (*op.SetXAttr, error) {
		if flags&(dfs.XAttrCreate|dfs.XAttrReplace) == 0 {
			return nil, dfs.Errorf(dfs.IllegalArgument, "A flag must be specified.")
		}
		if attr.FullName() == protocol.UnreadableBySuperuser && !ino.IsFile() {
			return nil, dfs.Errorf(dfs.Other, "Can only set '%s' on a file.", protocol.UnreadableBySuperuser)
		}
		edit := &op.SetXAttr{Flags: flags & (dfs.XAttrCreate | dfs.XAttrReplace), Value: attr.Value}
		return edit, n.checkXAttrLimitLocked(ino.ID, &attr)
	})
}

// checkXAttrLimitLocked fails if attr would exceed the limit on an inode's user-visible attributes.
func (n *NameNode) checkXAttrLimitLocked(id dfs.InodeID, attr *dfs.XAttr) error {
	count := 0
	for _, other := range n.ns.XAttrs(id) {
		if other.Space <= dfs.XAttrTrusted && (other.Space != attr.Space || other.Name != attr.Name) {
			count++
		}
	}
	if attr.Space <= dfs.XAttrTrusted {
		count++
	}

	if limit := max(n.cfg.Attrs.MaxXAttrs, 0); count > limit {
		return dfs.Errorf(dfs.Other, "Cannot add additional XAttr to inode, would exceed limit of %d", limit)
	}
	return nil
}

// RemoveXAttr removes an extended attribute. It fails if the attribute does not exist.
func (n *NameNode) RemoveXAttr(ctx context.Context, c *protocol.Caller, path string, attr dfs.XAttr) error {
	if err := n.checkXAttrsEnabled(); err != nil {
		return err
	}

	return n.mutateXAttr(ctx, c, opRemoveXAttr, path, &attr, func(ino *namespace.Inode) (*op.SetXAttr, error) {
		if attr.FullName() == protocol.UnreadableBySuperuser && ino.HasXAttrs {
			return nil, &dfs.Error{
				Kind: dfs.Permission,
				Msg:  "The xattr '" + protocol.UnreadableBySuperuser + "' can not be deleted.",
			}
		}
		hasName := func(other dfs.XAttr) bool { return other.Space == attr.Space && other.Name == attr.Name }
		if !slices.ContainsFunc(n.ns.XAttrs(ino.ID), hasName) {
			return nil, dfs.Errorf(dfs.Other, "No matching attributes found for remove operation")
		}
		return &op.SetXAttr{Flags: op.XAttrRemove}, nil
	})
}

// newXAttrOpFunc returns the edit for an extended attribute of ino, with only its flags and value
// set. It is called under the namespace read lock.
type newXAttrOpFunc func(ino *namespace.Inode) (*op.SetXAttr, error)

// mutateXAttr checks the caller's permissions and applies the edit that newOp returns.
func (n *NameNode) mutateXAttr(
	ctx context.Context, c *protocol.Caller, call operation, path string, attr *dfs.XAttr, newOp newXAttrOpFunc,
) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	_, err = n.mutateNamespace(ctx, r, call, path, func(r *request) (op.Op, error) {
		return r.prepareXAttrChangeLocked(path, attr, newOp)
	})
	r.auditWithStatus(err, call.name, path)
	return err
}

// prepareXAttrChangeLocked authorizes a change of attr, and completes the edit that newOp returns.
// User attributes require write access or, on a sticky directory, ownership.
func (r *request) prepareXAttrChangeLocked(path string, attr *dfs.XAttr, newOp newXAttrOpFunc) (op.Op, error) {
	if err := r.checkXAttrAccess(attr, isReservedRawPath(path)); err != nil {
		return nil, err
	}
	ino, err := r.resolveExistingInodeLocked(path, permission.RequiredAccess{})
	if err != nil {
		return nil, err
	}

	if attr.Space == dfs.XAttrUser {
		access := permission.RequiredAccess{Target: dfs.Write}
		if ino.IsDir() && ino.Mode&dfs.Sticky != 0 {
			access = permission.RequiredAccess{Owner: true}
		}
		if err := r.who.CheckPermission(&r.walk, access); err != nil {
			return nil, err
		}
	}

	edit, err := newOp(ino)
	if err != nil {
		return nil, err
	}
	edit.Head = r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes)))
	edit.Target = ino.ID
	edit.Space, edit.Name = attr.Space, attr.Name
	return edit, zones.CheckXAttrChange(r.n.ns, ino, edit)
}
