package client

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// AllowSnapshot makes a directory snapshottable. It requires superuser privilege.
func (a Admin) AllowSnapshot(ctx context.Context, path string) error {
	return a.c.names.callClientProtocol(ctx, "allowSnapshot", &hdfspb.PathRequest{Src: &path}, nil)
}

// DisallowSnapshot makes a directory no longer snapshottable. The directory must have no snapshots.
func (a Admin) DisallowSnapshot(ctx context.Context, path string) error {
	return a.c.names.callClientProtocol(ctx, "disallowSnapshot", &hdfspb.PathRequest{Src: &path}, nil)
}

// CreateSnapshot creates a snapshot of a directory and returns its path. If name is empty, the
// snapshot is named after the current time.
func (c *Client) CreateSnapshot(ctx context.Context, path, name string) (string, error) {
	req := &hdfspb.CreateSnapshotRequest{SnapshotRoot: &path}
	if name != "" {
		req.SnapshotName = &name
	}
	var resp hdfspb.CreateSnapshotResponse
	err := c.names.callClientProtocol(ctx, "createSnapshot", req, &resp)
	return resp.GetSnapshotPath(), err
}

// DeleteSnapshot deletes a snapshot of a directory.
func (c *Client) DeleteSnapshot(ctx context.Context, path, name string) error {
	return c.names.callClientProtocol(ctx, "deleteSnapshot", &hdfspb.DeleteSnapshotRequest{SnapshotRoot: &path, SnapshotName: &name}, nil)
}

// RenameSnapshot renames a snapshot of a directory.
func (c *Client) RenameSnapshot(ctx context.Context, path, from, to string) error {
	return c.names.callClientProtocol(
		ctx,
		"renameSnapshot",
		&hdfspb.RenameSnapshotRequest{SnapshotRoot: &path, SnapshotOldName: &from, SnapshotNewName: &to},
		nil,
	)
}

// SnapshottableDirs returns the user's snapshottable directories, or all for the superuser.
func (c *Client) SnapshottableDirs(ctx context.Context) ([]dfs.SnapshottableDir, error) {
	var resp hdfspb.GetSnapshottableDirListingResponse
	err := c.names.callClientProtocol(ctx, "getSnapshottableDirListing", emptyRequest, &resp)
	var list []dfs.SnapshottableDir
	for _, d := range resp.GetSnapshottableDirList().GetSnapshottableDirListing() {
		list = append(list, dfs.SnapshottableDir{Status: *hdfsconv.FileStatusFromProto(d.DirStatus), Parent: string(d.ParentFullpath),
			Snapshots: int(d.GetSnapshotNumber()), Quota: int(d.GetSnapshotQuota())})
	}
	return list, err
}

// Snapshots returns the snapshots of a directory, sorted by name.
func (c *Client) Snapshots(ctx context.Context, path string) ([]dfs.DirSnapshot, error) {
	var resp hdfspb.GetSnapshotListingResponse
	err := c.names.callClientProtocol(ctx, "getSnapshotListing", &hdfspb.PathRequest{Src: &path}, &resp)
	var list []dfs.DirSnapshot
	for _, s := range resp.GetSnapshotList().GetSnapshotListing() {
		list = append(list, dfs.DirSnapshot{Number: uint64(s.GetSnapshotID()), Status: *hdfsconv.FileStatusFromProto(s.DirStatus), Deleted: s.GetIsDeleted()})
	}
	return list, err
}

// SnapshotDiff returns the changes between two snapshots of a directory. An empty snapshot name
// means the directory's current state.
func (c *Client) SnapshotDiff(ctx context.Context, path, fromSnapshot, toSnapshot string) ([]dfs.SnapshotChange, error) {
	var resp hdfspb.GetSnapshotDiffReportResponse
	err := c.names.callClientProtocol(
		ctx,
		"getSnapshotDiffReport",
		&hdfspb.SnapshotDiffRequest{SnapshotRoot: &path, FromSnapshot: &fromSnapshot, ToSnapshot: &toSnapshot},
		&resp,
	)
	var list []dfs.SnapshotChange
	for _, e := range resp.GetDiffReport().GetDiffReportEntries() {
		if kind := e.GetModificationLabel(); kind != "" {
			list = append(list, dfs.SnapshotChange{Kind: kind[0], Path: string(e.Fullpath), Target: string(e.TargetPath)})
		}
	}
	return list, err
}

// SnapshotDiffPage returns one page of a snapshot diff. To continue, pass the previous page's Path
// and Index as the cursor.
func (c *Client) SnapshotDiffPage(ctx context.Context, path, fromSnapshot, toSnapshot, cursorPath string, cursorIndex int) (*dfs.SnapshotDiffPage, error) {
	var resp hdfspb.GetSnapshotDiffReportListingResponse
	err := c.names.callClientProtocol(
		ctx,
		"getSnapshotDiffReportListing",
		&hdfspb.SnapshotDiffRequest{SnapshotRoot: &path, FromSnapshot: &fromSnapshot, ToSnapshot: &toSnapshot,
			Cursor: &hdfspb.SnapshotDiffReportCursor{StartPath: []byte(cursorPath), Index: new(int32(cursorIndex))}},
		&resp,
	)
	l := resp.GetDiffReport()
	return &dfs.SnapshotDiffPage{
		Modified: snapshotDiffEntriesFromProto(l.GetModifiedEntries()),
		Created:  snapshotDiffEntriesFromProto(l.GetCreatedEntries()),
		Deleted:  snapshotDiffEntriesFromProto(l.GetDeletedEntries()),
		Reversed: !l.GetIsFromEarlier(),
		Path:     string(l.GetCursor().GetStartPath()),
		Index:    int(l.GetCursor().GetIndex()),
	}, err
}

func snapshotDiffEntriesFromProto(entries []*hdfspb.SnapshotDiffReportListingEntry) (list []dfs.SnapshotDiffEntry) {
	for _, e := range entries {
		list = append(
			list,
			dfs.SnapshotDiffEntry{
				Path:      string(e.Fullpath),
				Target:    string(e.TargetPath),
				Dir:       dfs.InodeID(e.GetDirId()),
				ID:        dfs.InodeID(e.GetFileId()),
				Reference: e.GetIsReference(),
			},
		)
	}
	return list
}
