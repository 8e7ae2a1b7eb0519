package webhdfs

import (
	"context"
	"errors"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// remoteNamesystem implements Namesystem with an HDFS client, for one request. It ignores the
// Caller arguments, since the client already acts as that user.
type remoteNamesystem struct {
	ctx context.Context
	c   *client.Client
}

// nilIfNotFound converts a dfs.NotFound error to a nil result.
func nilIfNotFound[T any](v *T, err error) (*T, error) {
	if dfs.Is(err, dfs.NotFound) {
		return nil, nil
	}
	return v, err
}

func (r remoteNamesystem) FileInfo(_ *protocol.Caller, path string, followLink bool) (*dfs.FileStatus, error) {
	if followLink {
		return nilIfNotFound(r.c.Stat(r.ctx, path))
	}
	return nilIfNotFound(r.c.Lstat(r.ctx, path))
}

func (r remoteNamesystem) Listing(
	_ *protocol.Caller, path, after string, withLocations bool,
) (*dfs.Listing, error) {
	return nilIfNotFound(r.c.ListPage(r.ctx, path, after, withLocations))
}

func (r remoteNamesystem) BlockLocations(
	_ *protocol.Caller, path string, offset, length int64,
) (*dfs.LocatedBlocks, error) {
	return r.c.BlockLocations(r.ctx, path, offset, length)
}

func (r remoteNamesystem) ContentSummary(
	ctx context.Context, _ *protocol.Caller, path string,
) (*dfs.ContentSummary, error) {
	summary, err := r.c.ContentSummary(ctx, path)
	if err == nil {
		summary.TypeUsed = summary.TypeSpace
	}
	return summary, err
}

func (r remoteNamesystem) CheckAccess(_ *protocol.Caller, path string, want dfs.Access) error {
	return r.c.CheckAccess(r.ctx, path, want)
}

func (r remoteNamesystem) StoragePolicy(_ *protocol.Caller, path string) (dfs.Policy, error) {
	return r.c.StoragePolicy(r.ctx, path)
}

func (r remoteNamesystem) Defaults(ctx context.Context) (dfs.ServerDefaults, error) {
	return r.c.ServerDefaults(ctx)
}

func (r remoteNamesystem) ListZones(*protocol.Caller, dfs.InodeID) ([]dfs.EncryptionZone, bool, error) {
	all, err := r.c.Admin().EncryptionZones(r.ctx)
	return all, false, err
}

func (r remoteNamesystem) ZoneForPath(_ *protocol.Caller, _, path string) (*dfs.EncryptionZone, error) {
	return r.c.EncryptionZoneForPath(r.ctx, path)
}

func (r remoteNamesystem) Stats(ctx context.Context) (dfs.FsStats, error) { return r.c.FsStats(ctx) }

func (r remoteNamesystem) Mkdirs(ctx context.Context, _ *protocol.Caller, req *protocol.MkdirsRequest) (bool, error) {
	opt := client.MkdirsOptions{Mode: &req.Mode, NoParents: !req.CreateParent}
	if req.HasUnmasked {
		opt.Unmasked = &req.Unmasked
	}
	err := r.c.Mkdirs(ctx, req.Path, opt)
	return err == nil, err
}

func (r remoteNamesystem) Delete(ctx context.Context, _ *protocol.Caller, path string, recursive bool) (bool, error) {
	return r.c.Delete(ctx, path, recursive)
}

func (r remoteNamesystem) Rename(ctx context.Context, _ *protocol.Caller, src, dst string) (bool, error) {
	err := r.c.Rename(ctx, src, dst, client.RenameOptions{IntoDirectory: true})
	if errors.Is(err, client.ErrRenameRefused) {
		return false, nil
	}
	return err == nil, err
}

func (r remoteNamesystem) Rename2(
	ctx context.Context, _ *protocol.Caller, src, dst string, opt protocol.RenameOptions,
) error {
	return r.c.Rename(ctx, src, dst, client.RenameOptions{Overwrite: opt.Overwrite, ToTrash: opt.ToTrash})
}

func (r remoteNamesystem) SetPermission(ctx context.Context, _ *protocol.Caller, path string, mode dfs.Mode) error {
	return r.c.SetPermission(ctx, path, mode)
}

func (r remoteNamesystem) SetOwner(ctx context.Context, _ *protocol.Caller, path, owner, group string) error {
	return r.c.SetOwner(ctx, path, owner, group)
}

func (r remoteNamesystem) SetTimes(ctx context.Context, _ *protocol.Caller, path string, mtime, atime int64) error {
	return r.c.SetTimes(ctx, path, mtime, atime)
}

func (r remoteNamesystem) SetReplication(
	ctx context.Context, _ *protocol.Caller, path string, replication uint16,
) (bool, error) {
	return r.c.SetReplication(ctx, path, replication)
}

func (r remoteNamesystem) Concat(ctx context.Context, _ *protocol.Caller, target string, sources []string) error {
	return r.c.Concat(ctx, target, sources)
}

func (r remoteNamesystem) Truncate(
	ctx context.Context, _ *protocol.Caller, path string, length int64, _ string,
) (bool, error) {
	return r.c.Truncate(ctx, path, length)
}

func (r remoteNamesystem) SetQuota(
	ctx context.Context, _ *protocol.Caller, path string, nameQuota, spaceQuota int64, typ dfs.StorageType,
) error {
	if typ != 0 {
		return r.c.Admin().SetTypeQuota(ctx, path, spaceQuota, typ)
	}
	return r.c.Admin().SetQuota(ctx, path, nameQuota, spaceQuota)
}

func (r remoteNamesystem) SetStoragePolicy(ctx context.Context, _ *protocol.Caller, path, policy string) error {
	if policy == "" {
		return r.c.UnsetStoragePolicy(ctx, path)
	}
	return r.c.SetStoragePolicy(ctx, path, policy)
}

func (r remoteNamesystem) SatisfyStoragePolicy(ctx context.Context, _ *protocol.Caller, path string) error {
	return r.c.SatisfyStoragePolicy(ctx, path)
}

func (r remoteNamesystem) ACLStatus(_ *protocol.Caller, path string) (*dfs.ACLStatus, error) {
	return r.c.ACLStatus(r.ctx, path)
}

func (r remoteNamesystem) ModifyACL(ctx context.Context, _ *protocol.Caller, path string, spec []dfs.ACLEntry) error {
	return r.c.ModifyACL(ctx, path, spec)
}

func (r remoteNamesystem) RemoveACLEntries(
	ctx context.Context, _ *protocol.Caller, path string, spec []dfs.ACLEntry,
) error {
	return r.c.RemoveACLEntries(ctx, path, spec)
}

func (r remoteNamesystem) RemoveDefaultACL(ctx context.Context, _ *protocol.Caller, path string) error {
	return r.c.RemoveDefaultACL(ctx, path)
}

func (r remoteNamesystem) RemoveACL(ctx context.Context, _ *protocol.Caller, path string) error {
	return r.c.RemoveACL(ctx, path)
}

func (r remoteNamesystem) SetACL(ctx context.Context, _ *protocol.Caller, path string, spec []dfs.ACLEntry) error {
	return r.c.SetACL(ctx, path, spec)
}

func (r remoteNamesystem) XAttrs(_ *protocol.Caller, path string, names []dfs.XAttr) ([]dfs.XAttr, error) {
	list := make([]string, len(names))
	for i := range names {
		list[i] = names[i].FullName()
	}
	return r.c.XAttrs(r.ctx, path, list...)
}

func (r remoteNamesystem) ListXAttrs(_ *protocol.Caller, path string) ([]dfs.XAttr, error) {
	return r.c.ListXAttrs(r.ctx, path)
}

func (r remoteNamesystem) SetXAttr(
	ctx context.Context, _ *protocol.Caller, path string, attr dfs.XAttr, flags uint8,
) error {
	return r.c.SetXAttr(ctx, path, attr.FullName(), attr.Value, flags)
}

func (r remoteNamesystem) RemoveXAttr(ctx context.Context, _ *protocol.Caller, path string, attr dfs.XAttr) error {
	return r.c.RemoveXAttr(ctx, path, attr.FullName())
}

func (r remoteNamesystem) AllowSnapshot(ctx context.Context, _ *protocol.Caller, path string) error {
	return r.c.Admin().AllowSnapshot(ctx, path)
}

func (r remoteNamesystem) DisallowSnapshot(ctx context.Context, _ *protocol.Caller, path string) error {
	return r.c.Admin().DisallowSnapshot(ctx, path)
}

func (r remoteNamesystem) CreateSnapshot(ctx context.Context, _ *protocol.Caller, path, name string) (string, error) {
	return r.c.CreateSnapshot(ctx, path, name)
}

func (r remoteNamesystem) DeleteSnapshot(ctx context.Context, _ *protocol.Caller, path, name string) error {
	return r.c.DeleteSnapshot(ctx, path, name)
}

func (r remoteNamesystem) RenameSnapshot(ctx context.Context, _ *protocol.Caller, path, from, to string) error {
	return r.c.RenameSnapshot(ctx, path, from, to)
}

func (r remoteNamesystem) SnapshottableDirs(*protocol.Caller) ([]dfs.SnapshottableDir, error) {
	return r.c.SnapshottableDirs(r.ctx)
}

func (r remoteNamesystem) SnapshotListing(_ *protocol.Caller, path string) ([]dfs.DirSnapshot, error) {
	list, err := r.c.Snapshots(r.ctx, path)
	for i := range list {
		list[i].Number++ // snapshot IDs start at 0 on the wire, but at 1 in a Namesystem
	}
	return list, err
}

func (r remoteNamesystem) SnapshotDiffPage(
	ctx context.Context,
	_ *protocol.Caller,
	path, fromSnapshot, toSnapshot, startPath string,
	startIndex int,
) (*dfs.SnapshotDiffPage, error) {
	return r.c.SnapshotDiffPage(ctx, path, fromSnapshot, toSnapshot, startPath, startIndex)
}

func (r remoteNamesystem) SnapshotDiff(
	ctx context.Context, _ *protocol.Caller, path, from, to string,
) (*protocol.SnapshotDiff, error) {
	list, err := r.c.SnapshotDiff(ctx, path, from, to)
	return &protocol.SnapshotDiff{Root: path, From: from, To: to, Changes: list}, err
}
