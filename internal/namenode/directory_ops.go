package namenode

import (
	"cmp"
	"context"

	"redoubt/dfs"
	"redoubt/internal/namenode/audit"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
)

// Mkdirs creates a directory and, if req.CreateParent is set, its missing ancestors. If the
// directory already exists, it succeeds and needs only traverse permission.
func (n *NameNode) Mkdirs(ctx context.Context, c *protocol.Caller, req *protocol.MkdirsRequest) (bool, error) {
	path := req.Path
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	if err := validateNewInodePath("mkdirs", path); err != nil {
		return false, err
	}
	exists := false
	result, err := n.mutateNamespace(ctx, r, opMkdirs, path, func(r *request) (op.Op, error) {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Create: true}); err != nil {
			return nil, err
		}
		w := &r.walk
		if d := w.Last(); d != nil {
			if !d.IsDir() {
				return nil, &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: "Path is not a directory: " + path}
			}
			exists = true
			return nil, nil
		}
		if err := r.who.CheckPermission(w, permission.RequiredAccess{Ancestor: dfs.Write, Create: true}); err != nil {
			return nil, err
		}
		k := len(w.Inodes)
		if !req.CreateParent && k < len(w.Names) {
			return nil, parentNotFoundError(w)
		}
		if err := cmp.Or(r.checkObjectLimitLocked(), r.validateNewPathComponents(w, path)); err != nil {
			return nil, err
		}
		if above := &w.Inodes[k-1]; !above.HasACL { // with no ACL to inherit, the new directory's mode is known now
			r.resultPerms = audit.Rights{Owner: r.who.User, Group: above.Group, Mode: req.Mode & dfs.ModeMask}
		}
		// Use the retry cache, although HDFS treats mkdirs as idempotent: a retry must not recreate
		// a directory that another client has since deleted or renamed.
		return &op.Mkdirs{Head: r.newAtMostOnceOpHeader(r.pathPermissionsHash(w, k)), Parent: w.Inodes[k-1].ID, Names: w.Names[k-1:],
			Mode: r.chooseModeLocked(req.Mode, req.Unmasked, req.HasUnmasked), Owner: r.who.User, CreateParent: req.CreateParent,
			Unmasked: req.Unmasked & dfs.ModeMask, HasUnmasked: req.HasUnmasked && !n.cfg.Attrs.MaskInherited}, nil
	})
	r.auditWithStatus(err, opMkdirs.name, path)
	if err != nil {
		return false, err
	}
	created, _ := result.(bool)
	return created || exists, nil
}

// Delete deletes a file or directory. It returns false if path does not exist or is the root.
func (n *NameNode) Delete(ctx context.Context, c *protocol.Caller, path string, recursive bool) (bool, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	if recursive {
		n.restorePoints.createRestorePointBeforeDelete(ctx, func() bool {
			err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Parent: dfs.Write})
			dir := r.walk.Last()
			return err == nil && dir != nil && dir.IsDir() && dir.Children > 0 && !dir.ID.InSnapshot()
		})
	}
	result, err := n.mutateNamespace(ctx, r, opDelete, path, func(r *request) (op.Op, error) {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Parent: dfs.Write}); err != nil {
			return nil, err
		}
		w := &r.walk
		ino := w.Last()
		if ino == nil {
			return nil, nil
		}
		epoch, err := r.checkDeletableLocked(ctx, ino)
		if err != nil {
			return nil, err
		}
		if ino.IsDir() && ino.Children > 0 && !recursive {
			return nil, &dfs.Error{Kind: dfs.NotEmpty, Path: path, Msg: path + " is non empty"}
		}
		if err := r.checkProtectedDirsLocked(w); err != nil {
			return nil, err
		}
		if len(w.Names) == 0 {
			return nil, nil
		}
		return &op.Delete{Head: r.newAtMostOnceOpHeader(r.pathPermissionsHash(w, len(w.Inodes))), Parent: w.Parent().ID,
			Name: w.Names[len(w.Names)-1], Target: ino.ID, Recursive: recursive, Epoch: epoch}, nil
	})
	r.addAuditEntry(err, opDelete.name, path, "", nil)
	d, _ := result.(*op.DeleteResult)
	if err != nil || d == nil {
		return false, err
	}
	n.leases.releaseDeletedFileLeases(ctx, d.Files)
	if d.Pending {
		n.wakeDeletedInodeCleanup()
	}
	return d.OK, nil
}

// Concat moves the blocks of sources to the end of target and removes the sources.
func (n *NameNode) Concat(ctx context.Context, c *protocol.Caller, path string, sources []string) error {
	if len(sources) == 0 {
		return &dfs.Error{Kind: dfs.IllegalArgument, Path: path, Msg: "No sources given"}
	}
	// A path with an inode ID can stand for one of any depth, and all are resolved under one lock.
	for _, p := range append([]string{path}, sources...) {
		var buf [16]string
		if names, _ := dfs.AppendPathComponents(buf[:0], p); len(names) > 1 && names[0] == reservedName && names[1] == ".inodes" {
			return &dfs.Error{Kind: dfs.Other, Path: p, Msg: "Concat operation doesn't support .reserved relative path : " + p}
		}
	}
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)
	_, err = n.mutateNamespace(ctx, r, opConcat, path, func(r *request) (op.Op, error) {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
			return nil, err
		}
		target, err := requireFileInode(&r.walk, path)
		switch {
		case err != nil:
			return nil, err
		case zones.FindZone(n.ns, r.walk.Inodes).ID != 0: // encrypted files can't be joined: each has its own key
			return nil, dfs.Errorf(dfs.IllegalArgument, "concat can not be called for files in an encryption zone.")
		case target.UnderConstruction:
			return nil, namespace.OpenConcatTargetError(path)
		}
		o := &op.Concat{Head: r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes))), Target: target.ID}
		for _, src := range sources {
			if err := r.resolveAndCheckAccessLocked(src, permission.RequiredAccess{Target: dfs.Read, Parent: dfs.Write}); err != nil {
				return nil, err
			}
			f, err := requireFileInode(&r.walk, src)
			if err != nil {
				return nil, err
			}
			o.Sources = append(o.Sources, f.ID)
		}
		return o, nil
	})
	r.addAuditEntry(err, opConcat.name, sources[0], path, nil)
	return err
}
