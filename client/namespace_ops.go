package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// Stat returns the status of a path, or a dfs.NotFound error.
func (c *Client) Stat(ctx context.Context, path string) (*dfs.FileStatus, error) {
	return c.fetchFileStatus(ctx, "getFileInfo", path)
}

// Lstat is like Stat but does not follow a symbolic link in the last component.
func (c *Client) Lstat(ctx context.Context, path string) (*dfs.FileStatus, error) {
	return c.fetchFileStatus(ctx, "getFileLinkInfo", path)
}

func (c *Client) fetchFileStatus(ctx context.Context, method, path string) (*dfs.FileStatus, error) {
	var resp hdfspb.FileStatusResponse
	if err := c.names.callClientProtocol(ctx, method, &hdfspb.PathRequest{Src: &path}, &resp); err != nil {
		return nil, err
	}
	if resp.Fs == nil {
		return nil, pathNotFoundError(method, path)
	}
	return hdfsconv.FileStatusFromProto(resp.Fs), nil
}

// ListPage returns one page of a directory's entries, starting after the given name and optionally
// with block locations. Listing a file returns one entry with an empty name.
func (c *Client) ListPage(ctx context.Context, path, startAfter string, withLocations bool) (*dfs.Listing, error) {
	var resp hdfsconv.ListingResponse
	if err := c.appendListingPage(ctx, &resp, path, startAfter, withLocations); err != nil {
		return nil, err
	}
	out := &dfs.Listing{Remaining: resp.Remaining, Entries: make([]dfs.ListEntry, len(resp.Entries))}
	for i := range out.Entries {
		out.Entries[i].FileStatus, out.Entries[i].Blocks = resp.Entries[i], resp.Blocks[i]
	}
	return out, nil
}

// List returns all entries of a directory, sorted bytewise by name.
func (c *Client) List(ctx context.Context, path string) ([]dfs.FileStatus, error) {
	var resp hdfsconv.ListingResponse
	for after := ""; ; after = resp.Entries[len(resp.Entries)-1].Name {
		before := len(resp.Entries)
		if err := c.appendListingPage(ctx, &resp, path, after, false); err != nil {
			return nil, err
		}
		if resp.Remaining == 0 || len(resp.Entries) == before {
			return resp.Entries, nil
		}
	}
}

func (c *Client) appendListingPage(ctx context.Context, resp *hdfsconv.ListingResponse,
	path, startAfter string, located bool) error {
	req := &hdfspb.GetListingRequest{Src: &path, StartAfter: []byte(startAfter), NeedLocation: &located}
	if err := c.names.callClientProtocol(ctx, "getListing", req, resp); err != nil {
		return err
	}
	if !resp.Exists {
		return pathNotFoundError("getListing", path)
	}
	return nil
}

// BlockLocations returns the locations of the blocks that cover length bytes from offset.
func (c *Client) BlockLocations(ctx context.Context, path string, offset, length int64) (*dfs.LocatedBlocks, error) {
	var resp hdfspb.GetBlockLocationsResponse
	req := &hdfspb.GetBlockLocationsRequest{Src: &path, Offset: new(uint64(offset)), Length: new(uint64(length))}
	if err := c.names.callClientProtocol(ctx, "getBlockLocations", req, &resp); err != nil {
		return nil, err
	}
	if resp.Locations == nil {
		return nil, pathNotFoundError("getBlockLocations", path)
	}
	return hdfsconv.LocatedBlocksFromProto(resp.Locations), nil
}

// ContentSummary returns the file and directory counts, space usage and quotas of a subtree.
func (c *Client) ContentSummary(ctx context.Context, path string) (*dfs.ContentSummary, error) {
	var resp hdfspb.GetContentSummaryResponse
	if err := c.names.callClientProtocol(ctx, "getContentSummary", &hdfspb.PathRequest{Src: &path}, &resp); err != nil {
		return nil, err
	}
	s := resp.Summary
	sum := &dfs.ContentSummary{
		Length: int64(s.GetLength()), Files: int64(s.GetFileCount()), Directories: int64(s.GetDirectoryCount()),
		Space: int64(s.GetSpaceConsumed()), NSQuota: int64(s.GetQuota()), DSQuota: int64(s.GetSpaceQuota()),
		TypeQuota: dfs.TypeSpace{-1, -1, -1, -1, -1},
		Snapshot: dfs.SnapshotUsage{Length: int64(s.GetSnapshotLength()), Files: int64(s.GetSnapshotFileCount()),
			Directories: int64(s.GetSnapshotDirectoryCount()), Space: int64(s.GetSnapshotSpaceConsumed())},
	}
	if policy := s.GetErasureCodingPolicy(); policy != sum.ECPolicyLabel() {
		sum.ECPolicy = policy
	}
	for _, q := range s.GetTypeQuotaInfos().GetTypeQuotaInfo() {
		if k := slices.Index(dfs.QuotaTypes[:], dfs.StorageType(q.GetType())); k >= 0 {
			sum.TypeQuota[k], sum.TypeSpace[k] = int64(q.GetQuota()), int64(q.GetConsumed())
		}
	}
	return sum, nil
}

// CheckAccess returns a dfs.Permission error if the user lacks the given access to path.
func (c *Client) CheckAccess(ctx context.Context, path string, want dfs.Access) error {
	return c.names.callClientProtocol(ctx, "checkAccess", &hdfspb.CheckAccessRequest{Path: &path, Mode: new(uint32(want))}, nil)
}

// IsFileClosed reports whether the file is not open for writing.
func (c *Client) IsFileClosed(ctx context.Context, path string) (bool, error) {
	return c.callRPCReturningBool(ctx, "isFileClosed", &hdfspb.PathRequest{Src: &path})
}

// protoRequest is the marshaling interface of all hdfspb messages.
type protoRequest interface {
	SizeVT() int
	MarshalToSizedBufferVT(b []byte) (int, error)
}

func (c *Client) callRPCReturningBool(ctx context.Context, method string, req protoRequest) (bool, error) {
	var resp hdfspb.BoolResponse
	err := c.names.callClientProtocol(ctx, method, req, &resp)
	return resp.GetResult(), err
}

// MkdirsOptions configures Mkdirs.
type MkdirsOptions struct {
	Mode      *dfs.Mode // directory permissions; nil means 0755
	Unmasked  *dfs.Mode // permissions before the umask, used with default ACLs; nil means Mode
	NoParents bool      // fail instead of creating missing parent directories
}

// Mkdirs creates a directory and its missing parents. It succeeds if the directory exists.
func (c *Client) Mkdirs(ctx context.Context, path string, opt MkdirsOptions) error {
	mode := cmp.Or(opt.Mode, new(dfs.Mode(0o755)))
	created, err := c.callRPCReturningBool(ctx, "mkdirs", &hdfspb.MkdirsRequest{
		Src: &path, CreateParent: new(!opt.NoParents),
		Masked: hdfsconv.ModeToProto(*mode), Unmasked: hdfsconv.ModeToProto(*cmp.Or(opt.Unmasked, mode)),
	})
	if err == nil && !created {
		return &dfs.Error{Op: "mkdirs", Path: path, Kind: dfs.Other, Msg: "Input/output error"}
	}
	return err
}

// Delete deletes a file or directory. It returns false if the path did not exist.
func (c *Client) Delete(ctx context.Context, path string, recursive bool) (bool, error) {
	return c.callRPCReturningBool(ctx, "delete", &hdfspb.DeleteRequest{Src: &path, Recursive: &recursive})
}

// RenameOptions configures Rename.
type RenameOptions struct {
	Overwrite bool // replace a file or an empty directory at the destination
	ToTrash   bool // check the permissions of a deletion too
	// IntoDirectory selects the semantics of Hadoop's FileSystem.rename: if the destination is a
	// directory, the source moves into it. It excludes the other options.
	IntoDirectory bool
}

// ErrRenameRefused is the cause of a failed rename with IntoDirectory if the NameNode states no
// reason, as when the source is missing or the destination exists.
var ErrRenameRefused = errors.New("client: the NameNode refused the rename")

// Rename atomically renames src to dst.
func (c *Client) Rename(ctx context.Context, src, dst string, opt RenameOptions) error {
	if !opt.IntoDirectory {
		return c.names.callClientProtocol(ctx, "rename2", &hdfspb.Rename2Request{
			Src: &src, Dst: &dst, OverwriteDest: &opt.Overwrite, MoveToTrash: &opt.ToTrash,
		}, nil)
	}
	if opt.Overwrite || opt.ToTrash {
		return dfs.Errorf(dfs.IllegalArgument, "client: IntoDirectory excludes the other options")
	}
	renamed, err := c.callRPCReturningBool(ctx, "rename", &hdfspb.RenameRequest{Src: &src, Dst: &dst})
	if err == nil && !renamed {
		return &dfs.Error{Op: "rename", Path: src, Kind: dfs.Other, Err: ErrRenameRefused}
	}
	return err
}

// SetPermission sets the permission bits of a path.
func (c *Client) SetPermission(ctx context.Context, path string, mode dfs.Mode) error {
	return c.names.callClientProtocol(ctx, "setPermission", &hdfspb.SetPermissionRequest{Src: &path, Permission: hdfsconv.ModeToProto(mode)}, nil)
}

// SetOwner sets the owner and group of a path. An empty string leaves that value unchanged.
func (c *Client) SetOwner(ctx context.Context, path, owner, group string) error {
	req := &hdfspb.SetOwnerRequest{Src: &path}
	if owner != "" {
		req.Username = &owner
	}
	if group != "" {
		req.Groupname = &group
	}
	return c.names.callClientProtocol(ctx, "setOwner", req, nil)
}

// SetTimes sets the modification and access times in milliseconds; -1 leaves one unchanged.
func (c *Client) SetTimes(ctx context.Context, path string, mtime, atime int64) error {
	return c.names.callClientProtocol(ctx, "setTimes", &hdfspb.SetTimesRequest{Src: &path, Mtime: new(uint64(mtime)), Atime: new(uint64(atime))}, nil)
}

// SetReplication sets a file's replication factor. It returns false for a directory.
func (c *Client) SetReplication(ctx context.Context, path string, replication uint16) (bool, error) {
	return c.callRPCReturningBool(ctx, "setReplication", &hdfspb.SetReplicationRequest{Src: &path, Replication: new(uint32(replication))})
}

// SetStoragePolicy sets the storage policy of a file or directory.
func (c *Client) SetStoragePolicy(ctx context.Context, path, policy string) error {
	return c.names.callClientProtocol(ctx, "setStoragePolicy", &hdfspb.SetStoragePolicyRequest{Src: &path, PolicyName: &policy}, nil)
}

// Concat appends the blocks of sources to target and deletes the sources.
func (c *Client) Concat(ctx context.Context, target string, sources []string) error {
	return c.names.callClientProtocol(ctx, "concat", &hdfspb.ConcatRequest{Trg: &target, Srcs: sources}, nil)
}

// Truncate truncates a file to length bytes. It returns false if block recovery must finish first;
// poll IsFileClosed to wait for that.
func (c *Client) Truncate(ctx context.Context, path string, length int64) (bool, error) {
	return c.callRPCReturningBool(ctx, "truncate", &hdfspb.TruncateRequest{Src: &path, NewLength: new(uint64(length)), ClientName: &c.holder})
}

// RecoverLease starts lease recovery for an open file, and reports whether the file is closed.
func (c *Client) RecoverLease(ctx context.Context, path string) (bool, error) {
	return c.callRPCReturningBool(ctx, "recoverLease", &hdfspb.RecoverLeaseRequest{Src: &path, ClientName: &c.holder})
}

// Special quota values: KeepQuota leaves a quota unchanged, and ClearQuota removes it.
const (
	KeepQuota  = math.MaxInt64
	ClearQuota = -1
)

// SetQuota sets a directory's name quota and its space quota in bytes.
func (a Admin) SetQuota(ctx context.Context, path string, nameQuota, spaceQuota int64) error {
	return a.c.names.callClientProtocol(
		ctx,
		"setQuota",
		&hdfspb.SetQuotaRequest{Path: &path, NamespaceQuota: new(uint64(nameQuota)), StoragespaceQuota: new(uint64(spaceQuota))},
		nil,
	)
}
