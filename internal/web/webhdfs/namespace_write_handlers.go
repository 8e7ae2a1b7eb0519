package webhdfs

import (
	"cmp"
	"context"
	"crypto/rand"
	"math"
	"net/http"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// permissionParam returns the named permission parameter, or nil if it is missing.
func (re *request) permissionParam(name string) *dfs.Mode {
	if n := re.args.getInt(name); n >= 0 {
		return new(dfs.Mode(n))
	}
	return nil
}

// defaultDirMode is the default permission of MKDIRS and SETPERMISSION.
const defaultDirMode dfs.Mode = 0o755

// newPathOnlyWriteHandler returns the handler for a write operation that takes only a path.
func newPathOnlyWriteHandler(
	change func(Namesystem, context.Context, *protocol.Caller, string) error,
) func(*request) error {
	return func(re *request) error { return re.replyOK(change(re.namesystem, re.ctx, &re.caller, re.path)) }
}

func (re *request) handleMkdirs() error {
	req := &protocol.MkdirsRequest{
		Path:         re.path,
		Mode:         *cmp.Or(re.permissionParam("permission"), new(defaultDirMode)),
		CreateParent: true,
	}
	if unmasked := re.permissionParam("unmaskedpermission"); unmasked != nil {
		req.Unmasked, req.HasUnmasked = *unmasked, true
	}
	return re.replyBool(re.namesystem.Mkdirs(re.ctx, &re.caller, req))
}

func (re *request) handleDelete() error {
	return re.replyBool(re.namesystem.Delete(re.ctx, &re.caller, re.path, re.args.getBool("recursive")))
}

// handleRename renames the path, moving it into the destination if that is a directory. With the
// renameoptions parameter, the destination is always the exact new path.
func (re *request) handleRename() error {
	destination := re.args.getString("destination")
	if !strings.HasPrefix(destination, "/") {
		return illegalArgumentError("Invalid value for webhdfs parameter \"destination\": "+
			"Invalid parameter value: destination = \"%s\" is not an absolute path.", destination)
	}

	options := re.args.getEnumSet("renameoptions")
	if len(options) == 0 {
		return re.replyBool(re.namesystem.Rename(re.ctx, &re.caller, re.path, destination))
	}

	var opt protocol.RenameOptions
	for _, option := range options {
		opt.Overwrite = opt.Overwrite || option == "OVERWRITE"
		opt.ToTrash = opt.ToTrash || option == "TO_TRASH"
	}
	return re.replyOK(re.namesystem.Rename2(re.ctx, &re.caller, re.path, destination, opt))
}

func (re *request) handleSetReplication() error {
	replication := uint16(re.args.getInt("replication"))
	if replication == 0 {
		defaults, err := re.namesystem.Defaults(re.ctx)
		if err != nil {
			return err
		}
		replication = defaults.Replication
	}
	return re.replyBool(re.namesystem.SetReplication(re.ctx, &re.caller, re.path, replication))
}

func (re *request) handleSetOwner() error {
	owner, group := re.args.getString("owner"), re.args.getString("group")
	if owner == "" && group == "" {
		return illegalArgumentError("Both owner and group are empty.")
	}
	return re.replyOK(re.namesystem.SetOwner(re.ctx, &re.caller, re.path, owner, group))
}

func (re *request) handleSetPermission() error {
	mode := *cmp.Or(re.permissionParam("permission"), new(defaultDirMode))
	return re.replyOK(re.namesystem.SetPermission(re.ctx, &re.caller, re.path, mode))
}

func (re *request) handleSetTimes() error {
	modTime, accessTime := re.args.getInt("modificationtime"), re.args.getInt("accesstime")
	return re.replyOK(re.namesystem.SetTimes(re.ctx, &re.caller, re.path, modTime, accessTime))
}

func (re *request) handleSetQuota() error {
	nameQuota, spaceQuota := re.args.getInt("namespacequota"), re.args.getInt("storagespacequota")
	return re.replyOK(re.namesystem.SetQuota(re.ctx, &re.caller, re.path, nameQuota, spaceQuota, 0))
}

func (re *request) handleSetQuotaByStorageType() error {
	typ, ok := dfs.ParseStorageType(re.args.getString("storagetype"))
	if !ok {
		return illegalArgumentError("No enum constant org.apache.hadoop.fs.StorageType.%s",
			strings.ToUpper(re.args.getString("storagetype")))
	}

	spaceQuota := re.args.getInt("storagespacequota")
	return re.replyOK(re.namesystem.SetQuota(re.ctx, &re.caller, re.path, quotaDontSet, spaceQuota, typ))
}

// quotaDontSet leaves a quota unchanged, like HDFS's QUOTA_DONT_SET.
const quotaDontSet = math.MaxInt64

func (re *request) handleConcat() error {
	sources := strings.Split(re.args.getString("sources"), ",")
	for _, source := range sources {
		if !strings.HasPrefix(source, "/") {
			return illegalArgumentError("Invalid value for webhdfs parameter \"sources\": "+
				"Invalid parameter value: \"%s\" is not an absolute path.", source)
		}
	}
	return re.replyOK(re.namesystem.Concat(re.ctx, &re.caller, re.path, sources))
}

// handleTruncate truncates a file. As in HDFS, each request uses a new client name.
func (re *request) handleTruncate() error {
	length := re.args.getInt("newlength")
	clientName := "DFSClient_" + rand.Text()
	return re.replyBool(re.namesystem.Truncate(re.ctx, &re.caller, re.path, length, clientName))
}

func (re *request) handleSetStoragePolicy() error {
	policy := re.args.getString("storagepolicy")
	if policy == "" {
		return illegalArgumentError("Storage policy name is empty.")
	}
	return re.replyOK(re.namesystem.SetStoragePolicy(re.ctx, &re.caller, re.path, policy))
}

func (re *request) handleUnsetStoragePolicy() error {
	return re.replyOK(re.namesystem.SetStoragePolicy(re.ctx, &re.caller, re.path, ""))
}

// newACLChangeHandler returns the handler for an operation that changes an ACL. If withPermissions
// is set, the entries in the request's aclspec parameter include permission bits.
func newACLChangeHandler(
	withPermissions bool,
	change func(Namesystem, context.Context, *protocol.Caller, string, []dfs.ACLEntry) error,
) func(*request) error {
	return func(re *request) error {
		spec, err := dfs.ParseACL(re.args.getString("aclspec"), withPermissions)
		if err != nil {
			return err
		}
		return re.replyOK(change(re.namesystem, re.ctx, &re.caller, re.path, spec))
	}
}

func (re *request) handleCreateSnapshot() error {
	path, err := re.namesystem.CreateSnapshot(re.ctx, &re.caller, re.path, re.args.getString("snapshotname"))
	if err != nil {
		return err
	}
	re.writeJSON(http.StatusOK, map[string]string{"Path": path})
	return nil
}

func (re *request) handleRenameSnapshot() error {
	from, to := re.args.getString("oldsnapshotname"), re.args.getString("snapshotname")
	return re.replyOK(re.namesystem.RenameSnapshot(re.ctx, &re.caller, re.path, from, to))
}

func (re *request) handleDeleteSnapshot() error {
	return re.replyOK(re.namesystem.DeleteSnapshot(re.ctx, &re.caller, re.path, re.args.getString("snapshotname")))
}

func (re *request) handleCreateSymlink() error {
	return dfs.Errorf(dfs.Unsupported, "Symlinks not supported")
}
