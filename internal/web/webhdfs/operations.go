package webhdfs

import (
	"context"
	"maps"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/clientrpc"
)

// operation describes one WebHDFS operation.
type operation struct {
	name   string
	params string // query parameter names, space-separated; "!" marks required ones
	// needsData is set if the operation accesses file contents, which only DataNodes have.
	needsData bool
	run       func(*request) error
}

var httpMethods = []string{"GET", "PUT", "POST", "DELETE"}

// operations holds every operation, keyed by HTTP method and name. Every operation also accepts
// user.name and doas, and those on file data accept noredirect and excludedatanodes.
var operations = indexOperationsByMethodAndName(map[string][]operation{
	"GET": {
		{name: "OPEN", params: "offset length buffersize", needsData: true, run: (*request).handleOpen},
		{name: "GETFILECHECKSUM", needsData: true, run: (*request).handleGetFileChecksum},
		{name: "GETFILESTATUS", run: (*request).handleGetFileStatus},
		{name: "GETFILELINKSTATUS", run: (*request).handleGetFileLinkStatus},
		{name: "GETLINKTARGET", run: (*request).handleGetLinkTarget},
		{name: "LISTSTATUS", run: (*request).handleListStatus},
		{name: "LISTSTATUS_BATCH", params: "startafter", run: (*request).handleListStatusBatch},
		{name: "GETCONTENTSUMMARY", run: (*request).handleGetContentSummary},
		{name: "GETQUOTAUSAGE", run: (*request).handleGetQuotaUsage},
		{name: "GETFILEBLOCKLOCATIONS", params: "offset length", run: (*request).handleGetFileBlockLocations},
		{name: "GET_BLOCK_LOCATIONS", params: "offset length", run: (*request).handleGetBlockLocations},
		{name: "GETHOMEDIRECTORY", run: (*request).handleGetHomeDirectory},
		{name: "GETTRASHROOT", run: (*request).handleGetTrashRoot},
		{name: "GETTRASHROOTS", params: "allusers", run: (*request).handleGetTrashRoots},
		{name: "CHECKACCESS", params: "fsaction!", run: (*request).handleCheckAccess},
		{name: "GETACLSTATUS", run: (*request).handleGetACLStatus},
		{name: "GETXATTRS", params: "xattr.name encoding!", run: (*request).handleGetXAttrs},
		{name: "LISTXATTRS", run: (*request).handleListXAttrs},
		{name: "GETALLSTORAGEPOLICY", run: (*request).handleGetAllStoragePolicy},
		{name: "GETSTORAGEPOLICY", run: (*request).handleGetStoragePolicy},
		{name: "GETECPOLICY", run: (*request).handleGetECPolicy},
		{name: "GETECPOLICIES", run: (*request).handleGetECPolicies},
		{name: "GETECCODECS", run: (*request).handleGetECCodecs},
		{name: "GETSERVERDEFAULTS", run: (*request).handleGetServerDefaults},
		{name: "GETSTATUS", run: (*request).handleGetStatus},
		{name: "GETSNAPSHOTDIFF", params: "oldsnapshotname snapshotname", run: (*request).handleGetSnapshotDiff},
		{
			name:   "GETSNAPSHOTDIFFLISTING",
			params: "oldsnapshotname snapshotname snapshotdiffstartpath snapshotdiffindex",
			run:    (*request).handleGetSnapshotDiffListing,
		},
		{name: "GETSNAPSHOTTABLEDIRECTORYLIST", run: (*request).handleGetSnapshottableDirectoryList},
		{name: "GETSNAPSHOTLIST", run: (*request).handleGetSnapshotList},
		{
			name:   "GETDELEGATIONTOKEN",
			params: "renewer service kind delegation",
			run:    (*request).handleGetDelegationToken,
		},
	},
	"PUT": {
		{
			name: "CREATE",
			params: "overwrite createparent createflag permission unmaskedpermission " +
				"replication blocksize buffersize data",
			needsData: true,
			run:       (*request).handleCreate,
		},
		{name: "MKDIRS", params: "permission unmaskedpermission", run: (*request).handleMkdirs},
		{name: "CREATESYMLINK", params: "destination! createparent", run: (*request).handleCreateSymlink},
		{name: "RENAME", params: "destination! renameoptions", run: (*request).handleRename},
		{name: "SETREPLICATION", params: "replication", run: (*request).handleSetReplication},
		{name: "SETOWNER", params: "owner group", run: (*request).handleSetOwner},
		{name: "SETPERMISSION", params: "permission", run: (*request).handleSetPermission},
		{name: "SETTIMES", params: "modificationtime accesstime", run: (*request).handleSetTimes},
		{name: "SETQUOTA", params: "namespacequota storagespacequota", run: (*request).handleSetQuota},
		{
			name:   "SETQUOTABYSTORAGETYPE",
			params: "storagetype! storagespacequota!",
			run:    (*request).handleSetQuotaByStorageType,
		},
		{name: "MODIFYACLENTRIES", params: "aclspec!", run: newACLChangeHandler(true, Namesystem.ModifyACL)},
		{name: "REMOVEACLENTRIES", params: "aclspec!", run: newACLChangeHandler(false, Namesystem.RemoveACLEntries)},
		{name: "SETACL", params: "aclspec!", run: newACLChangeHandler(true, Namesystem.SetACL)},
		{name: "REMOVEDEFAULTACL", run: newPathOnlyWriteHandler(Namesystem.RemoveDefaultACL)},
		{name: "REMOVEACL", run: newPathOnlyWriteHandler(Namesystem.RemoveACL)},
		{name: "SETXATTR", params: "xattr.name! xattr.value flag!", run: (*request).handleSetXAttr},
		{name: "REMOVEXATTR", params: "xattr.name!", run: (*request).handleRemoveXAttr},
		{name: "SETSTORAGEPOLICY", params: "storagepolicy", run: (*request).handleSetStoragePolicy},
		{name: "SATISFYSTORAGEPOLICY", run: newPathOnlyWriteHandler(Namesystem.SatisfyStoragePolicy)},
		{name: "ENABLEECPOLICY", params: "ecpolicy!", run: (*request).handleEnableECPolicy},
		{name: "DISABLEECPOLICY", params: "ecpolicy!", run: (*request).handleDisableECPolicy},
		{name: "SETECPOLICY", params: "ecpolicy!", run: (*request).handleSetECPolicy},
		{name: "ALLOWSNAPSHOT", run: newPathOnlyWriteHandler(Namesystem.AllowSnapshot)},
		{name: "DISALLOWSNAPSHOT", run: newPathOnlyWriteHandler(Namesystem.DisallowSnapshot)},
		{name: "CREATESNAPSHOT", params: "snapshotname", run: (*request).handleCreateSnapshot},
		{name: "RENAMESNAPSHOT", params: "oldsnapshotname! snapshotname!", run: (*request).handleRenameSnapshot},
		{name: "RENEWDELEGATIONTOKEN", params: "token!", run: (*request).handleRenewDelegationToken},
		{name: "CANCELDELEGATIONTOKEN", params: "token!", run: (*request).handleCancelDelegationToken},
	},
	"POST": {
		{name: "APPEND", params: "buffersize data", needsData: true, run: (*request).handleAppend},
		{name: "CONCAT", params: "sources!", run: (*request).handleConcat},
		{name: "TRUNCATE", params: "newlength!", run: (*request).handleTruncate},
		{name: "UNSETSTORAGEPOLICY", run: (*request).handleUnsetStoragePolicy},
		{name: "UNSETECPOLICY", run: (*request).handleUnsetECPolicy},
	},
	"DELETE": {
		{name: "DELETE", params: "recursive", run: (*request).handleDelete},
		{name: "DELETESNAPSHOT", params: "snapshotname!", run: (*request).handleDeleteSnapshot},
	},
})

// OperationNames returns the HTTP method and name of every operation, such as "GET OPEN".
func OperationNames() []string { return slices.Sorted(maps.Keys(operations)) }

// OperationParams returns the names of the parameters of an operation that OperationNames lists.
func OperationParams(name string) []string {
	return strings.Fields(strings.ReplaceAll(operations[name].params, "!", ""))
}

func indexOperationsByMethodAndName(byMethod map[string][]operation) map[string]*operation {
	all := map[string]*operation{}
	for method, list := range byMethod {
		for i := range list {
			all[method+" "+list[i].name] = &list[i]
		}
	}
	return all
}

// Namesystem is the NameNode interface that WebHDFS uses. See package clientrpc for its methods.
type Namesystem interface {
	ReadOps
	ClusterInfoOps
	clientrpc.Writer
	clientrpc.Attributes
	clientrpc.Snapshots
	ErasureCodingOps
}

// ClusterInfoOps is the part of Namesystem that reports defaults, statistics, codecs and encryption
// zones.
type ClusterInfoOps interface {
	Defaults(ctx context.Context) (dfs.ServerDefaults, error)
	Stats(ctx context.Context) (dfs.FsStats, error)
	ECCodecs(ctx context.Context) (map[string]string, error)
	ZoneForPath(c *protocol.Caller, cmd, path string) (*dfs.EncryptionZone, error)
	ListZones(c *protocol.Caller, after dfs.InodeID) (list []dfs.EncryptionZone, more bool, err error)
}

// ReadOps is the part of Namesystem that reads the namespace.
type ReadOps interface {
	FileInfo(c *protocol.Caller, path string, followLink bool) (*dfs.FileStatus, error)
	Listing(c *protocol.Caller, path, startAfter string, located bool) (*dfs.Listing, error)
	BlockLocations(c *protocol.Caller, path string, offset, length int64) (*dfs.LocatedBlocks, error)
	ContentSummary(ctx context.Context, c *protocol.Caller, path string) (*dfs.ContentSummary, error)
	CheckAccess(c *protocol.Caller, path string, want dfs.Access) error
	StoragePolicy(c *protocol.Caller, path string) (dfs.Policy, error)
}
