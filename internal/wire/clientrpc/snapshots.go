package clientrpc

import (
	"context"
	"path"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Snapshots manages directory snapshots.
type Snapshots interface {
	// AllowSnapshot makes a directory snapshottable, and DisallowSnapshot reverts that.
	AllowSnapshot(ctx context.Context, c *protocol.Caller, path string) error
	DisallowSnapshot(ctx context.Context, c *protocol.Caller, path string) error
	// CreateSnapshot creates a snapshot and returns its path. If name is empty, one is generated.
	CreateSnapshot(ctx context.Context, c *protocol.Caller, path, name string) (string, error)
	DeleteSnapshot(ctx context.Context, c *protocol.Caller, path, name string) error
	RenameSnapshot(ctx context.Context, c *protocol.Caller, path, from, to string) error
	// SnapshottableDirs lists the snapshottable directories that the caller owns (superuser: all).
	SnapshottableDirs(c *protocol.Caller) ([]dfs.SnapshottableDir, error)
	SnapshotListing(c *protocol.Caller, path string) ([]dfs.DirSnapshot, error)
	// SnapshotDiff compares two snapshots. An empty snapshot name means the current directory tree.
	SnapshotDiff(ctx context.Context, c *protocol.Caller, path, from, to string) (*protocol.SnapshotDiff, error)
	SnapshotDiffPage(
		ctx context.Context, c *protocol.Caller, path, from, to, startPath string, index int,
	) (*dfs.SnapshotDiffPage, error)
}

func (s *server) snapshotMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"allowSnapshot":              hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.allowSnapshot),
		"disallowSnapshot":           hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.disallowSnapshot),
		"createSnapshot":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.createSnapshot),
		"deleteSnapshot":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.deleteSnapshot),
		"renameSnapshot":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.renameSnapshot),
		"getSnapshotListing":         hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getSnapshotListing),
		"getSnapshottableDirListing": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getSnapshottableDirs),
		"getSnapshotDiffReport":      hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getSnapshotDiffReport),

		"getSnapshotDiffReportListing": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler,
			s.getSnapshotDiffReportListing),
	}
}

// createSymlink always fails, as in HDFS. Inside a snapshot, the error says that it is read-only.
func (s *server) createSymlink(_ *hadooprpc.Call, r *hdfspb.CreateSymlinkRequest) (hadooprpc.Marshaler, error) {
	if strings.Contains(r.GetLink()+"/", "/.snapshot/") {
		return nil, dfs.Errorf(dfs.SnapshotAccess, "Modification on a read-only snapshot is disallowed")
	}
	return nil, unsupportedErrorf("Symlinks not supported")
}

func (s *server) allowSnapshot(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.AllowSnapshot(c.Context(), &c.Caller, r.GetSrc())
}

func (s *server) disallowSnapshot(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.DisallowSnapshot(c.Context(), &c.Caller, r.GetSrc())
}

func (s *server) createSnapshot(c *hadooprpc.Call, r *hdfspb.CreateSnapshotRequest) (hadooprpc.Marshaler, error) {
	snapshotPath, err := s.nn.CreateSnapshot(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetSnapshotName())
	return &hdfspb.CreateSnapshotResponse{SnapshotPath: &snapshotPath}, err
}

func (s *server) deleteSnapshot(c *hadooprpc.Call, r *hdfspb.DeleteSnapshotRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.DeleteSnapshot(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetSnapshotName())
}

func (s *server) renameSnapshot(c *hadooprpc.Call, r *hdfspb.RenameSnapshotRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RenameSnapshot(c.Context(), &c.Caller,
		r.GetSnapshotRoot(), r.GetSnapshotOldName(), r.GetSnapshotNewName())
}

// dirStatusToProto converts a directory's status for a snapshot listing.
func dirStatusToProto(status *dfs.FileStatus) *hdfspb.HdfsFileStatus {
	fileType, replication := hdfspb.HdfsFileStatus_FileType(status.Type), uint32(0)
	return &hdfspb.HdfsFileStatus{
		FileType:         &fileType,
		Path:             []byte(status.Name),
		Length:           new(uint64(status.Length)),
		Permission:       &hdfspb.FsPermission{Perm: new(uint32(status.Mode))},
		Owner:            &status.Owner,
		Group:            &status.Group,
		ModificationTime: new(uint64(status.ModTime)),
		AccessTime:       new(uint64(status.AccessTime)),
		FileId:           new(uint64(status.ID)),
		ChildrenNum:      new(int32(status.Children)),
		BlockReplication: &replication,
		Flags:            new(status.Flags),
	}
}

func (s *server) getSnapshotListing(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	list, err := s.nn.SnapshotListing(&c.Caller, r.GetSrc())
	if err != nil {
		return nil, err
	}

	listing, dir := new(hdfspb.SnapshotListing), []byte(path.Clean(r.GetSrc()))
	for i := range list {
		listing.SnapshotListing = append(listing.SnapshotListing, &hdfspb.SnapshotStatus{
			DirStatus:      dirStatusToProto(&list[i].Status),
			SnapshotID:     new(uint32(list[i].Number - 1)),
			ParentFullpath: dir,
			IsDeleted:      new(false),
		})
	}
	return &hdfspb.GetSnapshotListingResponse{SnapshotList: listing}, nil
}

// getSnapshottableDirs lists the snapshottable directories. As in HDFS, the response is empty if
// there are none, which clients turn into null.
func (s *server) getSnapshottableDirs(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	list, err := s.nn.SnapshottableDirs(&c.Caller)
	if err != nil || list == nil {
		return hdfsrpc.Empty, err
	}

	listing := new(hdfspb.SnapshottableDirectoryListing)
	for i := range list {
		dir := &list[i]
		status := &hdfspb.SnapshottableDirectoryStatus{
			DirStatus:      dirStatusToProto(&dir.Status),
			SnapshotQuota:  new(uint32(dir.Quota)),
			SnapshotNumber: new(uint32(dir.Snapshots)),
			ParentFullpath: []byte(dir.Parent),
		}
		listing.SnapshottableDirListing = append(listing.SnapshottableDirListing, status)
	}
	return &hdfspb.GetSnapshottableDirListingResponse{SnapshottableDirList: listing}, nil
}

func (s *server) getSnapshotDiffReport(c *hadooprpc.Call, r *hdfspb.SnapshotDiffRequest) (hadooprpc.Marshaler, error) {
	diff, err := s.nn.SnapshotDiff(c.Context(), &c.Caller,
		r.GetSnapshotRoot(), r.GetFromSnapshot(), r.GetToSnapshot())
	if err != nil {
		return nil, err
	}

	report := &hdfspb.SnapshotDiffReport{SnapshotRoot: &diff.Root, FromSnapshot: &diff.From, ToSnapshot: &diff.To}
	for _, change := range diff.Report() {
		entry := &hdfspb.SnapshotDiffReportEntry{
			Fullpath:          []byte(change.Path),
			ModificationLabel: new(string(rune(change.Kind))),
		}
		if change.Kind == dfs.SnapshotRenamed {
			entry.TargetPath = []byte(change.Target)
		}
		report.DiffReportEntries = append(report.DiffReportEntries, entry)
	}
	return &hdfspb.GetSnapshotDiffReportResponse{DiffReport: report}, nil
}

// getSnapshotDiffReportListing returns one page of a snapshot diff and the cursor for the next. The
// client assembles the report.
func (s *server) getSnapshotDiffReportListing(
	c *hadooprpc.Call, r *hdfspb.SnapshotDiffRequest,
) (hadooprpc.Marshaler, error) {
	page, err := s.nn.SnapshotDiffPage(c.Context(), &c.Caller,
		r.GetSnapshotRoot(), r.GetFromSnapshot(), r.GetToSnapshot(),
		string(r.GetCursor().GetStartPath()), int(r.GetCursor().GetIndex()))
	if err != nil {
		return nil, err
	}

	return &hdfspb.GetSnapshotDiffReportListingResponse{DiffReport: &hdfspb.SnapshotDiffReportListing{
		IsFromEarlier:   new(!page.Reversed),
		Cursor:          &hdfspb.SnapshotDiffReportCursor{StartPath: []byte(page.Path), Index: new(int32(page.Index))},
		ModifiedEntries: snapshotDiffEntriesToProto(page.Modified),
		CreatedEntries:  snapshotDiffEntriesToProto(page.Created),
		DeletedEntries:  snapshotDiffEntriesToProto(page.Deleted),
	}}, nil
}

func snapshotDiffEntriesToProto(changes []dfs.SnapshotDiffEntry) (list []*hdfspb.SnapshotDiffReportListingEntry) {
	for _, change := range changes {
		entry := &hdfspb.SnapshotDiffReportListingEntry{
			Fullpath:    []byte(change.Path),
			DirId:       new(uint64(change.Dir)),
			FileId:      new(uint64(change.ID)),
			IsReference: new(change.Reference),
		}
		if change.Target != "" {
			entry.TargetPath = []byte(change.Target)
		}
		list = append(list, entry)
	}
	return list
}
