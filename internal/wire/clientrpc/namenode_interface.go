// Package clientrpc is the NameNode's side of HDFS's ClientProtocol and related protocols. It
// translates protobuf messages into calls of the NameNode interface, and errors into Java
// exceptions. Package namenode implements the interface.
package clientrpc

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/hadooprpc"
)

// NameNode is the service behind the RPC handlers. It covers the whole protocol, and no method is
// optional, because an access check has no safe default.
//
// Its methods must be safe for concurrent use. Results belong to the caller. Errors are of type
// *dfs.Error wherever a client can distinguish them. The *protocol.Caller is valid only during the
// call; its strings may be retained.
//
// A method with a context may wait for a disk or other nodes, and returns only when its change is
// durable. Most methods without one run on the goroutine that reads the client's connection. If one
// of those blocks, later calls proceed after a few milliseconds (see hadooprpc.Method).
type NameNode interface {
	Reader
	Writer
	FileWriter
	Attributes
	Snapshots
	Zones
	Erasure
	Cluster
	Admin
}

// Reader is the read-only part of the namespace API.
type Reader interface {
	// FileInfo returns a path's status. FileInfo, LocatedFileInfo and Listing all return nil if the
	// path does not exist.
	FileInfo(c *protocol.Caller, path string, followLink bool) (*dfs.FileStatus, error)
	// LocatedFileInfo adds the block locations. With open, they are those of BlockLocations.
	LocatedFileInfo(c *protocol.Caller, path string, open bool) (*dfs.ListEntry, error)
	// Listing returns one page of a directory's entries, following the name startAfter. For a file,
	// it returns a single entry with an empty name.
	Listing(c *protocol.Caller, path, startAfter string, located bool) (*dfs.Listing, error)
	// VisitListing is like Listing, but passes the page to visit, which must not retain it. visit
	// is not called if the path does not exist.
	VisitListing(c *protocol.Caller, path, startAfter string, located bool, visit func(protocol.ListingView)) error
	// BlockLocations returns the blocks that cover length bytes starting at offset. The caller
	// ensures that offset and length are non-negative and that their sum does not overflow.
	BlockLocations(c *protocol.Caller, path string, offset, length int64) (*dfs.LocatedBlocks, error)
	ContentSummary(ctx context.Context, c *protocol.Caller, path string) (*dfs.ContentSummary, error)
	IsFileClosed(c *protocol.Caller, path string) (bool, error)
	// CheckAccess fails with dfs.Permission unless the caller has all of the requested permissions.
	CheckAccess(c *protocol.Caller, path string, want dfs.Access) error
	LinkTarget(c *protocol.Caller, path string) (string, error)
	PreferredBlockSize(c *protocol.Caller, path string) (int64, error)
	// StoragePolicy returns a path's effective storage policy, which can be inherited.
	StoragePolicy(c *protocol.Caller, path string) (dfs.Policy, error)
}

// Writer modifies the namespace and file attributes. A retry of a non-idempotent call, recognized
// by its call ID, is served from the retry cache.
type Writer interface {
	// Mkdirs creates a directory. It also returns true if the directory already exists.
	Mkdirs(ctx context.Context, c *protocol.Caller, req *protocol.MkdirsRequest) (bool, error)
	// Delete removes a path. It returns false if the path does not exist.
	Delete(ctx context.Context, c *protocol.Caller, path string, recursive bool) (bool, error)
	// Rename moves src into dst if dst is a directory, and returns false on failure. Rename2 moves
	// src to exactly dst, and returns an error on failure.
	Rename(ctx context.Context, c *protocol.Caller, src, dst string) (bool, error)
	Rename2(ctx context.Context, c *protocol.Caller, src, dst string, opt protocol.RenameOptions) error
	SetPermission(ctx context.Context, c *protocol.Caller, path string, mode dfs.Mode) error
	// SetOwner changes a path's owner and group. An empty string keeps the current one.
	SetOwner(ctx context.Context, c *protocol.Caller, path, owner, group string) error
	// SetTimes sets the modification and access times, in Unix ms. A time of -1 is left unchanged.
	SetTimes(ctx context.Context, c *protocol.Caller, path string, mtime, atime int64) error
	// SetReplication changes a file's replication factor. It returns false for a directory.
	SetReplication(ctx context.Context, c *protocol.Caller, path string, replication uint16) (bool, error)
	Concat(ctx context.Context, c *protocol.Caller, target string, sources []string) error
	// Truncate shortens a file. It returns false if the last block still awaits block recovery.
	Truncate(ctx context.Context, c *protocol.Caller, path string, length int64, holder string) (bool, error)
	// SetQuota changes a directory's quotas. A value of 2^63-1 leaves that quota unchanged, and -1
	// clears it. A typ of 0 means all storage types.
	SetQuota(ctx context.Context, c *protocol.Caller, path string, nsQuota, dsQuota int64, typ dfs.StorageType) error
}

// FileWriter covers the life cycle of a file that is open for writing:
//
//	Create or Append
//	AddBlock                  for each block; reports the previous block's length
//	AbandonBlock              pipeline setup failed; AddBlock follows, excluding the bad DataNode
//	UpdateBlockForPipeline    the pipeline broke: gets a new generation stamp
//	UpdatePipeline            records the new stamp and the remaining DataNodes
//	Fsync                     makes the data written so far visible to readers
//	Complete                  repeated until it returns true
//
// The calls for one file are sequential, but a client that lost a response retries, possibly on
// another NameNode.
type FileWriter interface {
	Create(ctx context.Context, c *protocol.Caller, req *protocol.CreateRequest) (*dfs.FileStatus, error)
	// ReserveSmallFile and CommitSmallFile write a whole file with one edit. They return nil and
	// false if the client must use Create instead.
	ReserveSmallFile(context.Context, *protocol.Caller, *protocol.SmallFileRequest) (*dfs.LocatedBlock, error)
	CommitSmallFile(context.Context, *protocol.Caller, *protocol.SmallFileRequest) (bool, error)
	// Append reopens a file and returns its last block, or nil if that block is full or absent. If
	// the client requests a new block, the last block is returned without locations.
	Append(
		ctx context.Context, c *protocol.Caller, path, holder string, flags uint32,
	) (*dfs.LocatedBlock, *dfs.FileStatus, error)
	AddBlock(ctx context.Context, c *protocol.Caller, req *protocol.AddBlockRequest) (*dfs.LocatedBlock, error)
	// AbandonBlock removes a block whose pipeline could not be set up.
	AbandonBlock(ctx context.Context, c *protocol.Caller, b dfs.Block, path, holder string, file dfs.InodeID) error
	AdditionalDatanode(
		ctx context.Context, c *protocol.Caller, req *protocol.AdditionalDatanodeRequest,
	) (*dfs.LocatedBlock, error)
	// UpdateBlockForPipeline returns the block with a new generation stamp for UpdatePipeline.
	UpdateBlockForPipeline(
		ctx context.Context, c *protocol.Caller, b dfs.Block, holder string,
	) (*dfs.LocatedBlock, error)
	UpdatePipeline(ctx context.Context, c *protocol.Caller, req *protocol.UpdatePipelineRequest) error
	// Complete closes the file. It returns false while the last block has too few replicas.
	Complete(
		ctx context.Context, c *protocol.Caller, path, holder string, last *dfs.Block, file dfs.InodeID,
	) (bool, error)
	// Fsync persists the length of an open file's last block. A length of -1 is not recorded.
	Fsync(ctx context.Context, c *protocol.Caller, path, holder string, length int64, file dfs.InodeID) error
	RenewLease(c *protocol.Caller, holder string) error
	// RecoverLease starts lease recovery and reports whether the file is closed.
	RecoverLease(ctx context.Context, c *protocol.Caller, path, holder string) (bool, error)
	ReportBadBlocks(ctx context.Context, c *protocol.Caller, blocks []protocol.BadBlock) error
}

// Attributes manages storage policies, access control lists and extended attributes.
type Attributes interface {
	// SetStoragePolicy sets a path's storage policy, or unsets it if the policy name is empty.
	SetStoragePolicy(ctx context.Context, c *protocol.Caller, path, policy string) error
	// SatisfyStoragePolicy schedules the blocks at and below a path to be moved according to their
	// policy. It returns once the request is recorded.
	SatisfyStoragePolicy(ctx context.Context, c *protocol.Caller, path string) error

	// ACLStatus returns a path's ACL entries, other than the three implied by its mode.
	ACLStatus(c *protocol.Caller, path string) (*dfs.ACLStatus, error)
	ModifyACL(ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry) error
	// RemoveACLEntries removes the entries in spec, ignoring their permissions.
	RemoveACLEntries(ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry) error
	RemoveDefaultACL(ctx context.Context, c *protocol.Caller, path string) error
	RemoveACL(ctx context.Context, c *protocol.Caller, path string) error
	SetACL(ctx context.Context, c *protocol.Caller, path string, spec []dfs.ACLEntry) error

	// XAttrs returns the named extended attributes, or all visible ones if names is empty.
	XAttrs(c *protocol.Caller, path string, names []dfs.XAttr) ([]dfs.XAttr, error)
	ListXAttrs(c *protocol.Caller, path string) ([]dfs.XAttr, error)
	SetXAttr(ctx context.Context, c *protocol.Caller, path string, x dfs.XAttr, flags uint8) error
	RemoveXAttr(ctx context.Context, c *protocol.Caller, path string, x dfs.XAttr) error
}

// Cluster provides cluster-wide information.
type Cluster interface {
	ClusterInfo() dfs.ClusterInfo
	ServerDefaults() dfs.ServerDefaults
	FsStats() dfs.FsStats
	DatanodeReport(c *protocol.Caller, typ dfs.DataNodeReportType) ([]dfs.DataNodeInfo, error)
	// SlowDatanodes returns the DataNodes that peers report as slow or that have a slow disk.
	SlowDatanodes() []dfs.DataNodeInfo
	DatanodeStorageReport(c *protocol.Caller, typ dfs.DataNodeReportType) ([]dfs.DataNodeStorageReport, error)
	// OpenFiles returns a page of open files, optionally only those that block decommissioning.
	OpenFiles(
		c *protocol.Caller, after dfs.InodeID, path string, blocking bool,
	) (files []dfs.OpenFile, more bool, err error)
	CorruptFiles(c *protocol.Caller, path, cookie string) (paths []string, next string, err error)
	// Groups returns a user's groups. It fails with dfs.NotFound for an unknown user.
	Groups(user string) ([]string, error)
}

// Admin contains the administrative operations and the superuser check.
type Admin interface {
	// CheckSuperuser fails with dfs.Permission unless the caller is a superuser. It guards the
	// admin calls whose audit record depends on the request. op names the operation.
	CheckSuperuser(c *protocol.Caller, op string) error
	// SetSafeMode performs a safe mode action and reports whether safe mode is on afterwards.
	SetSafeMode(ctx context.Context, c *protocol.Caller, action dfs.SafeModeAction) (bool, error)
	// SaveNamespace writes a checkpoint. It skips that and returns false if the last checkpoint is
	// less than timeWindow seconds old and at most txGap transactions behind.
	SaveNamespace(ctx context.Context, c *protocol.Caller, timeWindow, txGap int64) (bool, error)
	RollEdits(ctx context.Context, c *protocol.Caller) (dfs.TxID, error)
	// UpgradeStartTime returns when the rolling upgrade began, in Unix ms, or 0 if there is none.
	UpgradeStartTime() int64
	IsSavingRollbackImage() bool
	// PrepareUpgrade starts a rolling upgrade unless one is in progress, and returns its start
	// time.
	PrepareUpgrade(ctx context.Context, c *protocol.Caller) (startTime int64, err error)
	// FinalizeUpgrade ends the rolling upgrade and returns its times, or zeros if there is none.
	FinalizeUpgrade(ctx context.Context, c *protocol.Caller) (start, end int64, err error)
	// CurrentEditLogTxID returns the last applied transaction ID. It also makes the NameNode start
	// recording inotify events, if it has not already.
	CurrentEditLogTxID(c *protocol.Caller) (dfs.TxID, error)
	// EditsFromTxID returns a possibly empty page of inotify events, starting at a transaction ID.
	EditsFromTxID(c *protocol.Caller, from dfs.TxID) (*protocol.EventList, error)
	// RefreshNodes reloads the include and exclude lists of DataNodes.
	RefreshNodes(ctx context.Context, c *protocol.Caller) error
	// RefreshGroups clears the cache of user-to-group mappings.
	RefreshGroups(c *protocol.Caller) error
	// MetaSave writes a report on blocks and DataNodes to the named file in a fixed directory.
	MetaSave(c *protocol.Caller, name string) error
	// SetBalancerBandwidth sets the balancer bandwidth on all DataNodes.
	SetBalancerBandwidth(c *protocol.Caller, bytesPerSecond int64) error
	// DatanodeBlocks returns a DataNode's blocks that a balancer could move, with all locations.
	DatanodeBlocks(
		ctx context.Context, c *protocol.Caller, req *dfs.GetBlocksRequest,
	) ([]dfs.BlockWithLocations, error)
}

// Options configures the NameNode's RPC handlers. The zero value is valid.
type Options struct {
	// SoftwareVersion is returned by versionRequest. It defaults to protocol.SoftwareVersion.
	SoftwareVersion string
	// Access is the authorization policy that the refresh RPCs reload. It can be nil.
	Access Access
	// Reconfiguration, if not nil, handles ReconfigurationProtocol.
	Reconfiguration hadooprpc.Methods
	// BlockTokens supplies block keys to balancers and data encryption keys to clients, if enabled.
	BlockTokens *token.BlockTokenIssuer
	// Delegation issues delegation tokens. It is nil if they are disabled.
	Delegation Delegation
	// Group is the HA service, which decides whether this NameNode is active; nil without HA.
	Group HAService
	// Startup, if not nil, delays the calls that startup safe mode would fail.
	Startup Startup
}

// Access is the reloadable authorization policy for connections.
type Access interface {
	// RefreshServiceACLs reloads the service ACLs. It fails if service authorization is disabled.
	RefreshServiceACLs() error
	// RefreshProxyUsers reloads the proxy user configuration.
	RefreshProxyUsers() error
}
