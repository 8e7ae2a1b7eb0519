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
func (c *Client) ListPage(
	ctx context.Context, path, startAfter string, withLocations bool,
) (*dfs.Listing, error) {
	var resp hdfsconv.ListingResponse
	if err := c.appendListingPage(ctx, &resp, path, startAfter, withLocations); err != nil {
		return nil, err
	}

	listing := &dfs.Listing{Remaining: resp.Remaining, Entries: make([]dfs.ListEntry, len(resp.Entries))}
	for i := range listing.Entries {
		listing.Entries[i].FileStatus, listing.Entries[i].Blocks = resp.Entries[i], resp.Blocks[i]
	}
	return listing, nil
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

func (c *Client) appendListingPage(
	ctx context.Context, resp *hdfsconv.ListingResponse, path, startAfter string, located bool,
) error {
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
func (c *Client) BlockLocations(
	ctx context.Context, path string, offset, length int64,
) (*dfs.LocatedBlocks, error) {
	var resp hdfspb.GetBlockLocationsResponse
	req := &hdfspb.GetBlockLocationsRequest{
		Src:    &path,
		Offset: new(uint64(offset)),
		Length: new(uint64(length)),
	}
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
	req := &hdfspb.PathRequest{Src: &path}
	var resp hdfspb.GetContentSummaryResponse
	if err := c.names.callClientProtocol(ctx, "getContentSummary", req, &resp); err != nil {
		return nil, err
	}

	wire := resp.Summary
	summary := &dfs.ContentSummary{
		Length:      int64(wire.GetLength()),
		Files:       int64(wire.GetFileCount()),
		Directories: int64(wire.GetDirectoryCount()),
		Space:       int64(wire.GetSpaceConsumed()),
		NSQuota:     int64(wire.GetQuota()),
		DSQuota:     int64(wire.GetSpaceQuota()),
		TypeQuota:   dfs.TypeSpace{-1, -1, -1, -1, -1},
		Snapshot: dfs.SnapshotUsage{
			Length:      int64(wire.GetSnapshotLength()),
			Files:       int64(wire.GetSnapshotFileCount()),
			Directories: int64(wire.GetSnapshotDirectoryCount()),
			Space:       int64(wire.GetSnapshotSpaceConsumed()),
		},
	}

	if policy := wire.GetErasureCodingPolicy(); policy != summary.ECPolicyLabel() {
		summary.ECPolicy = policy
	}
	for _, quota := range wire.GetTypeQuotaInfos().GetTypeQuotaInfo() {
		if i := slices.Index(dfs.QuotaTypes[:], dfs.StorageType(quota.GetType())); i >= 0 {
			summary.TypeQuota[i], summary.TypeSpace[i] = int64(quota.GetQuota()), int64(quota.GetConsumed())
		}
	}
	return summary, nil
}

// CheckAccess returns a dfs.Permission error if the user lacks the given access to path.
func (c *Client) CheckAccess(ctx context.Context, path string, want dfs.Access) error {
	req := &hdfspb.CheckAccessRequest{Path: &path, Mode: new(uint32(want))}
	return c.names.callClientProtocol(ctx, "checkAccess", req, nil)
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
		Src:          &path,
		CreateParent: new(!opt.NoParents),
		Masked:       hdfsconv.ModeToProto(*mode),
		Unmasked:     hdfsconv.ModeToProto(*cmp.Or(opt.Unmasked, mode)),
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
		req := &hdfspb.Rename2Request{
			Src:           &src,
			Dst:           &dst,
			OverwriteDest: &opt.Overwrite,
			MoveToTrash:   &opt.ToTrash,
		}
		return c.names.callClientProtocol(ctx, "rename2", req, nil)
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
	req := &hdfspb.SetPermissionRequest{Src: &path, Permission: hdfsconv.ModeToProto(mode)}
	return c.names.callClientProtocol(ctx, "setPermission", req, nil)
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
	req := &hdfspb.SetTimesRequest{Src: &path, Mtime: new(uint64(mtime)), Atime: new(uint64(atime))}
	return c.names.callClientProtocol(ctx, "setTimes", req, nil)
}

// SetReplication sets a file's replication factor. It returns false for a directory.
func (c *Client) SetReplication(ctx context.Context, path string, replication uint16) (bool, error) {
	req := &hdfspb.SetReplicationRequest{Src: &path, Replication: new(uint32(replication))}
	return c.callRPCReturningBool(ctx, "setReplication", req)
}

// SetStoragePolicy sets the storage policy of a file or directory.
func (c *Client) SetStoragePolicy(ctx context.Context, path, policy string) error {
	req := &hdfspb.SetStoragePolicyRequest{Src: &path, PolicyName: &policy}
	return c.names.callClientProtocol(ctx, "setStoragePolicy", req, nil)
}

// Concat appends the blocks of sources to target and deletes the sources.
func (c *Client) Concat(ctx context.Context, target string, sources []string) error {
	return c.names.callClientProtocol(ctx, "concat", &hdfspb.ConcatRequest{Trg: &target, Srcs: sources}, nil)
}

// Truncate truncates a file to length bytes. It returns false if block recovery must finish first;
// poll IsFileClosed to wait for that.
func (c *Client) Truncate(ctx context.Context, path string, length int64) (bool, error) {
	req := &hdfspb.TruncateRequest{Src: &path, NewLength: new(uint64(length)), ClientName: &c.holder}
	return c.callRPCReturningBool(ctx, "truncate", req)
}

// RecoverLease starts lease recovery for an open file, and reports whether the file is closed.
func (c *Client) RecoverLease(ctx context.Context, path string) (bool, error) {
	req := &hdfspb.RecoverLeaseRequest{Src: &path, ClientName: &c.holder}
	return c.callRPCReturningBool(ctx, "recoverLease", req)
}

// Special quota values: KeepQuota leaves a quota unchanged, and ClearQuota removes it.
const (
	KeepQuota  = math.MaxInt64
	ClearQuota = -1
)

// SetQuota sets a directory's name quota and its space quota in bytes.
func (a Admin) SetQuota(ctx context.Context, path string, nameQuota, spaceQuota int64) error {
	req := &hdfspb.SetQuotaRequest{
		Path:              &path,
		NamespaceQuota:    new(uint64(nameQuota)),
		StoragespaceQuota: new(uint64(spaceQuota)),
	}
	return a.c.names.callClientProtocol(ctx, "setQuota", req, nil)
}
