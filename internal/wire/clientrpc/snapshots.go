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
	SnapshotDiffPage(ctx context.Context, c *protocol.Caller, path, from, to, startPath string, index int) (*dfs.SnapshotDiffPage, error)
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

		"getSnapshotDiffReportListing": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getSnapshotDiffReportListing),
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
	path, err := s.nn.CreateSnapshot(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetSnapshotName())
	return &hdfspb.CreateSnapshotResponse{SnapshotPath: &path}, err
}

func (s *server) deleteSnapshot(c *hadooprpc.Call, r *hdfspb.DeleteSnapshotRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.DeleteSnapshot(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetSnapshotName())
}

func (s *server) renameSnapshot(c *hadooprpc.Call, r *hdfspb.RenameSnapshotRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RenameSnapshot(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetSnapshotOldName(), r.GetSnapshotNewName())
}

// dirStatusToProto converts a directory's status for a snapshot listing.
func dirStatusToProto(st *dfs.FileStatus) *hdfspb.HdfsFileStatus {
	typ, folder := hdfspb.HdfsFileStatus_FileType(st.Type), uint32(0)
	return &hdfspb.HdfsFileStatus{
		FileType: &typ, Path: []byte(st.Name), Length: new(uint64(st.Length)), Permission: &hdfspb.FsPermission{Perm: new(uint32(st.Mode))},
		Owner: &st.Owner, Group: &st.Group, ModificationTime: new(uint64(st.ModTime)), AccessTime: new(uint64(st.AccessTime)),
		FileId: new(uint64(st.ID)), ChildrenNum: new(int32(st.Children)), BlockReplication: &folder, Flags: new(st.Flags),
	}
}

func (s *server) getSnapshotListing(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	list, err := s.nn.SnapshotListing(&c.Caller, r.GetSrc())
	if err != nil {
		return nil, err
	}
	l, dir := new(hdfspb.SnapshotListing), []byte(path.Clean(r.GetSrc()))
	for i := range list {
		l.SnapshotListing = append(l.SnapshotListing, &hdfspb.SnapshotStatus{DirStatus: dirStatusToProto(&list[i].Status),
			SnapshotID: new(uint32(list[i].Number - 1)), ParentFullpath: dir, IsDeleted: new(false)})
	}
	return &hdfspb.GetSnapshotListingResponse{SnapshotList: l}, nil
}

// getSnapshottableDirs lists the snapshottable directories. As in HDFS, the response is empty if
// there are none, which clients turn into null.
func (s *server) getSnapshottableDirs(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	list, err := s.nn.SnapshottableDirs(&c.Caller)
	if err != nil || list == nil {
		return hdfsrpc.Empty, err
	}
	l := new(hdfspb.SnapshottableDirectoryListing)
	for i := range list {
		d := &list[i]
		l.SnapshottableDirListing = append(l.SnapshottableDirListing, &hdfspb.SnapshottableDirectoryStatus{DirStatus: dirStatusToProto(&d.Status),
			SnapshotQuota: new(uint32(d.Quota)), SnapshotNumber: new(uint32(d.Snapshots)), ParentFullpath: []byte(d.Parent)})
	}
	return &hdfspb.GetSnapshottableDirListingResponse{SnapshottableDirList: l}, nil
}

func (s *server) getSnapshotDiffReport(c *hadooprpc.Call, r *hdfspb.SnapshotDiffRequest) (hadooprpc.Marshaler, error) {
	d, err := s.nn.SnapshotDiff(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetFromSnapshot(), r.GetToSnapshot())
	if err != nil {
		return nil, err
	}
	report := &hdfspb.SnapshotDiffReport{SnapshotRoot: &d.Root, FromSnapshot: &d.From, ToSnapshot: &d.To}
	for _, x := range d.Report() {
		e := &hdfspb.SnapshotDiffReportEntry{Fullpath: []byte(x.Path), ModificationLabel: new(string(rune(x.Kind)))}
		if x.Kind == dfs.SnapshotRenamed {
			e.TargetPath = []byte(x.Target)
		}
		report.DiffReportEntries = append(report.DiffReportEntries, e)
	}
	return &hdfspb.GetSnapshotDiffReportResponse{DiffReport: report}, nil
}

// getSnapshotDiffReportListing returns one page of a snapshot diff and the cursor for the next. The
// client assembles the report.
func (s *server) getSnapshotDiffReportListing(c *hadooprpc.Call, r *hdfspb.SnapshotDiffRequest) (hadooprpc.Marshaler, error) {
	p, err := s.nn.SnapshotDiffPage(c.Context(), &c.Caller, r.GetSnapshotRoot(), r.GetFromSnapshot(), r.GetToSnapshot(),
		string(r.GetCursor().GetStartPath()), int(r.GetCursor().GetIndex()))
	if err != nil {
		return nil, err
	}
	return &hdfspb.GetSnapshotDiffReportListingResponse{DiffReport: &hdfspb.SnapshotDiffReportListing{
		IsFromEarlier:   new(!p.Reversed),
		Cursor:          &hdfspb.SnapshotDiffReportCursor{StartPath: []byte(p.Path), Index: new(int32(p.Index))},
		ModifiedEntries: snapshotDiffEntriesToProto(p.Modified),
		CreatedEntries:  snapshotDiffEntriesToProto(p.Created),
		DeletedEntries:  snapshotDiffEntriesToProto(p.Deleted),
	}}, nil
}

func snapshotDiffEntriesToProto(changes []dfs.SnapshotDiffEntry) (list []*hdfspb.SnapshotDiffReportListingEntry) {
	for _, x := range changes {
		e := &hdfspb.SnapshotDiffReportListingEntry{
			Fullpath:    []byte(x.Path),
			DirId:       new(uint64(x.Dir)),
			FileId:      new(uint64(x.ID)),
			IsReference: new(x.Reference),
		}
		if x.Target != "" {
			e.TargetPath = []byte(x.Target)
		}
		list = append(list, e)
	}
	return list
}
