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
	req := &hdfspb.DeleteSnapshotRequest{SnapshotRoot: &path, SnapshotName: &name}
	return c.names.callClientProtocol(ctx, "deleteSnapshot", req, nil)
}

// RenameSnapshot renames a snapshot of a directory.
func (c *Client) RenameSnapshot(ctx context.Context, path, from, to string) error {
	req := &hdfspb.RenameSnapshotRequest{SnapshotRoot: &path, SnapshotOldName: &from, SnapshotNewName: &to}
	return c.names.callClientProtocol(ctx, "renameSnapshot", req, nil)
}

// SnapshottableDirs returns the user's snapshottable directories, or all for the superuser.
func (c *Client) SnapshottableDirs(ctx context.Context) ([]dfs.SnapshottableDir, error) {
	var resp hdfspb.GetSnapshottableDirListingResponse
	err := c.names.callClientProtocol(ctx, "getSnapshottableDirListing", emptyRequest, &resp)

	var list []dfs.SnapshottableDir
	for _, dir := range resp.GetSnapshottableDirList().GetSnapshottableDirListing() {
		list = append(list, dfs.SnapshottableDir{
			Status:    *hdfsconv.FileStatusFromProto(dir.DirStatus),
			Parent:    string(dir.ParentFullpath),
			Snapshots: int(dir.GetSnapshotNumber()),
			Quota:     int(dir.GetSnapshotQuota()),
		})
	}
	return list, err
}

// Snapshots returns the snapshots of a directory, sorted by name.
func (c *Client) Snapshots(ctx context.Context, path string) ([]dfs.DirSnapshot, error) {
	var resp hdfspb.GetSnapshotListingResponse
	err := c.names.callClientProtocol(ctx, "getSnapshotListing", &hdfspb.PathRequest{Src: &path}, &resp)

	var list []dfs.DirSnapshot
	for _, snapshot := range resp.GetSnapshotList().GetSnapshotListing() {
		list = append(list, dfs.DirSnapshot{
			Number:  uint64(snapshot.GetSnapshotID()),
			Status:  *hdfsconv.FileStatusFromProto(snapshot.DirStatus),
			Deleted: snapshot.GetIsDeleted(),
		})
	}
	return list, err
}

// SnapshotDiff returns the changes between two snapshots of a directory. An empty snapshot name
// means the directory's current state.
func (c *Client) SnapshotDiff(
	ctx context.Context, path, fromSnapshot, toSnapshot string,
) ([]dfs.SnapshotChange, error) {
	req := &hdfspb.SnapshotDiffRequest{
		SnapshotRoot: &path,
		FromSnapshot: &fromSnapshot,
		ToSnapshot:   &toSnapshot,
	}
	var resp hdfspb.GetSnapshotDiffReportResponse
	err := c.names.callClientProtocol(ctx, "getSnapshotDiffReport", req, &resp)

	var list []dfs.SnapshotChange
	for _, entry := range resp.GetDiffReport().GetDiffReportEntries() {
		if kind := entry.GetModificationLabel(); kind != "" {
			list = append(list, dfs.SnapshotChange{
				Kind:   kind[0],
				Path:   string(entry.Fullpath),
				Target: string(entry.TargetPath),
			})
		}
	}
	return list, err
}

// SnapshotDiffPage returns one page of a snapshot diff. To continue, pass the previous page's Path
// and Index as the cursor.
func (c *Client) SnapshotDiffPage(
	ctx context.Context, path, fromSnapshot, toSnapshot, cursorPath string, cursorIndex int,
) (*dfs.SnapshotDiffPage, error) {
	req := &hdfspb.SnapshotDiffRequest{
		SnapshotRoot: &path,
		FromSnapshot: &fromSnapshot,
		ToSnapshot:   &toSnapshot,
		Cursor: &hdfspb.SnapshotDiffReportCursor{
			StartPath: []byte(cursorPath),
			Index:     new(int32(cursorIndex)),
		},
	}
	var resp hdfspb.GetSnapshotDiffReportListingResponse
	err := c.names.callClientProtocol(ctx, "getSnapshotDiffReportListing", req, &resp)

	report := resp.GetDiffReport()
	return &dfs.SnapshotDiffPage{
		Modified: snapshotDiffEntriesFromProto(report.GetModifiedEntries()),
		Created:  snapshotDiffEntriesFromProto(report.GetCreatedEntries()),
		Deleted:  snapshotDiffEntriesFromProto(report.GetDeletedEntries()),
		Reversed: !report.GetIsFromEarlier(),
		Path:     string(report.GetCursor().GetStartPath()),
		Index:    int(report.GetCursor().GetIndex()),
	}, err
}

func snapshotDiffEntriesFromProto(
	entries []*hdfspb.SnapshotDiffReportListingEntry,
) (list []dfs.SnapshotDiffEntry) {
	for _, entry := range entries {
		list = append(list, dfs.SnapshotDiffEntry{
			Path:      string(entry.Fullpath),
			Target:    string(entry.TargetPath),
			Dir:       dfs.InodeID(entry.GetDirId()),
			ID:        dfs.InodeID(entry.GetFileId()),
			Reference: entry.GetIsReference(),
		})
	}
	return list
}
