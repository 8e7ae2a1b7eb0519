package namenode

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
)

// Rename implements HDFS's legacy rename. If dst is a directory, src is moved into it. Rename
// returns false if src cannot be moved.
func (n *NameNode) Rename(ctx context.Context, c *protocol.Caller, src, dst string) (bool, error) {
	return n.rename(ctx, c, src, dst, true, protocol.RenameOptions{})
}

// Rename2 renames src to exactly dst. Unlike Rename, it reports every failure as an error.
func (n *NameNode) Rename2(ctx context.Context, c *protocol.Caller, src, dst string, opt protocol.RenameOptions) error {
	_, err := n.rename(ctx, c, src, dst, false, opt)
	return err
}

func (n *NameNode) rename(ctx context.Context, c *protocol.Caller, src, dst string, legacy bool, opt protocol.RenameOptions) (bool, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	if err := checkPathLength("rename", dst); err != nil {
		return false, err
	}
	result, err := n.mutateNamespace(ctx, r, opRename, src, func(r *request) (op.Op, error) {
		if !r.who.IsSuperuser && isReservedRawPath(dst) {
			return nil, r.reservedRawDeniedError(opRename)
		}
		return r.prepareRenameLocked(ctx, src, dst, legacy, opt)
	})
	cmd := opRename.name
	if !legacy {
		cmd += " (options=" + formatRenameOptions(opt) + ")"
	}
	r.addAuditEntry(err, cmd, src, dst, nil)
	res, _ := result.(*op.RenameResult)
	if err != nil || res == nil {
		return false, err
	}
	n.leases.releaseDeletedFileLeases(ctx, res.Files)
	return res.OK, nil
}

func formatRenameOptions(o protocol.RenameOptions) string {
	switch {
	case o.Overwrite && o.ToTrash:
		return "[OVERWRITE, TO_TRASH]"
	case o.Overwrite:
		return "[OVERWRITE]"
	case o.ToTrash:
		return "[TO_TRASH]"
	}
	return "[NONE]"
}

// prepareRenameLocked validates and authorizes a rename. The caller needs write access to the
// source's parent and to the destination's nearest existing ancestor.
func (r *request) prepareRenameLocked(ctx context.Context, src, dst string, legacy bool, opt protocol.RenameOptions) (op.Op, error) {
	s, d := &r.walk, &r.dstWalk
	if err := r.resolveAndCheckAccessLocked(src, permission.RequiredAccess{}); err != nil {
		return nil, err
	}
	// Allocate a new slice for dst: the request's buffer still holds the source path.
	names, err := dfs.PathComponents(dst)
	if err != nil {
		return nil, err
	}
	if err := r.checkTraverseLocked(d, r.resolvePathComponentsLocked(d, names), true); err != nil {
		return nil, err
	}
	source := s.Last()
	if into := d.Last(); legacy && into != nil && into.IsDir() && len(s.Names) > 0 {
		names = append(names, s.Names[len(s.Names)-1])
		if err := r.n.ns.ResolvePath(d, names); err != nil {
			return nil, err
		}
	}
	if err := r.who.CheckPermission(s, permission.RequiredAccess{Parent: dfs.Write}); err != nil {
		return nil, err
	}
	// Moving to the trash requires permission to delete the whole subtree, because the trash is
	// later emptied with superuser rights.
	var epoch uint64
	if opt.ToTrash && source != nil {
		if epoch, err = r.checkDeletableLocked(ctx, source); err != nil {
			return nil, err
		}
	}
	if err := r.who.CheckPermission(d, permission.RequiredAccess{Ancestor: dfs.Write, Create: true}); err != nil {
		return nil, err
	}
	if err := r.checkProtectedDirsLocked(s); err != nil {
		return nil, err
	}
	if err := r.checkRenamePathsLocked(src, opt.Overwrite); err != nil {
		if legacy && !dfs.Is(err, dfs.Snapshot) {
			return nil, nil // the legacy rename returns false instead of an error
		}
		return nil, err
	}
	if t := d.Last(); t != nil && t.ID != source.ID { // unlike HDFS, respect the sticky bit when overwriting
		if err := r.who.CheckPermission(d, permission.RequiredAccess{Parent: dfs.Write}); err != nil {
			return nil, err
		}
	}
	if err := zones.CheckRename(r.n.ns, s, d); err != nil {
		return nil, err
	}
	if err := r.validateNewPathComponents(d, dst); err != nil {
		return nil, err
	}
	return &op.Rename{
		Head:      r.newAtMostOnceOpHeader(r.pathPermissionsHash(s, len(s.Inodes))),
		SrcParent: s.Parent().ID, SrcName: s.Names[len(s.Names)-1], Source: source.ID,
		DstParent: d.Parent().ID, DstName: d.Names[len(d.Names)-1], DstAuth: r.pathPermissionsHash(d, len(d.Inodes)),
		Legacy: legacy, Overwrite: opt.Overwrite, ToTrash: opt.ToTrash, Epoch: epoch,
	}, nil
}

// checkRenamePathsLocked checks the resolved source and destination of a rename, in HDFS's order.
func (r *request) checkRenamePathsLocked(src string, overwrite bool) error {
	s, d := &r.walk, &r.dstWalk
	fail := func(kind dfs.Kind, msg string) error { return &dfs.Error{Kind: kind, Path: src, Msg: msg} }
	source, target := s.Last(), d.Last()
	switch {
	case source == nil:
		return fail(dfs.NotFound, "rename source "+src+" is not found.")
	case len(s.Names) == 0:
		return fail(dfs.Other, "rename source cannot be the root")
	}
	if err := r.n.ns.CheckNoSnapshotsBelow(source.ID); err != nil {
		return err
	}
	switch {
	case target != nil && target.ID == source.ID:
		return nil // the edit decides, because only the legacy rename allows this
	case len(d.Inodes) >= len(s.Inodes) && d.Inodes[len(s.Inodes)-1].ID == source.ID:
		return fail(dfs.Other, "Rename destination "+dfs.JoinPath(d.Names...)+" is a directory or file under source "+src)
	case len(d.Names) == 0:
		return fail(dfs.Other, "rename destination cannot be the root")
	case d.Parent() == nil:
		return fail(dfs.NotFound, "rename destination parent "+dfs.JoinPath(d.Names...)+" not found.")
	case target != nil:
		if err := zones.CheckRename(r.n.ns, s, d); err != nil {
			return err
		}
		return r.n.ns.CheckRenameOverwrite(source.ID, target.ID, overwrite)
	}
	return nil
}
