package webhdfs

import (
	"cmp"
	"context"
	"crypto/rand"
	"math"
	"net/http"
	"strings"

	"redoubt/dfs"
)

// permissionParam returns the named permission parameter, or nil if it is missing.
func (q *request) permissionParam(name string) *dfs.Mode {
	if n := q.args.getInt(name); n >= 0 {
		return new(dfs.Mode(n))
	}
	return nil
}

// defaultDirMode is the default permission of MKDIRS and SETPERMISSION.
const defaultDirMode dfs.Mode = 0o755

// newPathOnlyWriteHandler returns the handler for a write operation that takes only a path.
func newPathOnlyWriteHandler(change func(Namesystem, context.Context, *dfs.Caller, string) error) func(*request) error {
	return func(q *request) error { return q.replyOK(change(q.namesystem, q.ctx, &q.caller, q.path)) }
}

func (q *request) handleMkdirs() error {
	req := &dfs.MkdirsRequest{Path: q.path, Mode: *cmp.Or(q.permissionParam("permission"), new(defaultDirMode)), CreateParent: true}
	if unmasked := q.permissionParam("unmaskedpermission"); unmasked != nil {
		req.Unmasked, req.HasUnmasked = *unmasked, true
	}
	return q.replyBool(q.namesystem.Mkdirs(q.ctx, &q.caller, req))
}

func (q *request) handleDelete() error {
	return q.replyBool(q.namesystem.Delete(q.ctx, &q.caller, q.path, q.args.getBool("recursive")))
}

// handleRename renames the path, moving it into the destination if that is a directory. With the
// renameoptions parameter, the destination is always the exact new path.
func (q *request) handleRename() error {
	to := q.args.getString("destination")
	if !strings.HasPrefix(to, "/") {
		return illegalArgumentError("Invalid value for webhdfs parameter \"destination\": Invalid parameter value: destination = \"%s\" is not an absolute path.", to)
	}
	options := q.args.getEnumSet("renameoptions")
	if len(options) == 0 {
		return q.replyBool(q.namesystem.Rename(q.ctx, &q.caller, q.path, to))
	}
	var opt dfs.RenameOptions
	for _, o := range options {
		opt.Overwrite = opt.Overwrite || o == "OVERWRITE"
		opt.ToTrash = opt.ToTrash || o == "TO_TRASH"
	}
	return q.replyOK(q.namesystem.Rename2(q.ctx, &q.caller, q.path, to, opt))
}

func (q *request) handleSetReplication() error {
	n := uint16(q.args.getInt("replication"))
	if n == 0 {
		d, err := q.namesystem.Defaults(q.ctx)
		if err != nil {
			return err
		}
		n = d.Replication
	}
	return q.replyBool(q.namesystem.SetReplication(q.ctx, &q.caller, q.path, n))
}

func (q *request) handleSetOwner() error {
	owner, group := q.args.getString("owner"), q.args.getString("group")
	if owner == "" && group == "" {
		return illegalArgumentError("Both owner and group are empty.")
	}
	return q.replyOK(q.namesystem.SetOwner(q.ctx, &q.caller, q.path, owner, group))
}

func (q *request) handleSetPermission() error {
	return q.replyOK(q.namesystem.SetPermission(q.ctx, &q.caller, q.path, *cmp.Or(q.permissionParam("permission"), new(defaultDirMode))))
}

func (q *request) handleSetTimes() error {
	return q.replyOK(q.namesystem.SetTimes(q.ctx, &q.caller, q.path, q.args.getInt("modificationtime"), q.args.getInt("accesstime")))
}

func (q *request) handleSetQuota() error {
	return q.replyOK(q.namesystem.SetQuota(q.ctx, &q.caller, q.path, q.args.getInt("namespacequota"), q.args.getInt("storagespacequota"), 0))
}

func (q *request) handleSetQuotaByStorageType() error {
	typ, ok := dfs.ParseStorageType(q.args.getString("storagetype"))
	if !ok {
		return illegalArgumentError("No enum constant org.apache.hadoop.fs.StorageType.%s", strings.ToUpper(q.args.getString("storagetype")))
	}
	return q.replyOK(q.namesystem.SetQuota(q.ctx, &q.caller, q.path, quotaDontSet, q.args.getInt("storagespacequota"), typ))
}

// quotaDontSet leaves a quota unchanged, like HDFS's QUOTA_DONT_SET.
const quotaDontSet = math.MaxInt64

func (q *request) handleConcat() error {
	sources := strings.Split(q.args.getString("sources"), ",")
	for _, s := range sources {
		if !strings.HasPrefix(s, "/") {
			return illegalArgumentError("Invalid value for webhdfs parameter \"sources\": Invalid parameter value: \"%s\" is not an absolute path.", s)
		}
	}
	return q.replyOK(q.namesystem.Concat(q.ctx, &q.caller, q.path, sources))
}

// handleTruncate truncates a file. As in HDFS, each request uses a new client name.
func (q *request) handleTruncate() error {
	return q.replyBool(q.namesystem.Truncate(q.ctx, &q.caller, q.path, q.args.getInt("newlength"), "DFSClient_"+rand.Text()))
}

func (q *request) handleSetStoragePolicy() error {
	policy := q.args.getString("storagepolicy")
	if policy == "" {
		return illegalArgumentError("Storage policy name is empty.")
	}
	return q.replyOK(q.namesystem.SetStoragePolicy(q.ctx, &q.caller, q.path, policy))
}

func (q *request) handleUnsetStoragePolicy() error {
	return q.replyOK(q.namesystem.SetStoragePolicy(q.ctx, &q.caller, q.path, ""))
}

// newACLChangeHandler returns the handler for an operation that changes an ACL. If withPermissions
// is set, the entries in the request's aclspec parameter include permission bits.
func newACLChangeHandler(withPermissions bool, change func(Namesystem, context.Context, *dfs.Caller, string, []dfs.ACLEntry) error) func(*request) error {
	return func(q *request) error {
		spec, err := dfs.ParseACL(q.args.getString("aclspec"), withPermissions)
		if err != nil {
			return err
		}
		return q.replyOK(change(q.namesystem, q.ctx, &q.caller, q.path, spec))
	}
}

func (q *request) handleCreateSnapshot() error {
	path, err := q.namesystem.CreateSnapshot(q.ctx, &q.caller, q.path, q.args.getString("snapshotname"))
	if err != nil {
		return err
	}
	q.writeJSON(http.StatusOK, map[string]string{"Path": path})
	return nil
}

func (q *request) handleRenameSnapshot() error {
	return q.replyOK(q.namesystem.RenameSnapshot(q.ctx, &q.caller, q.path, q.args.getString("oldsnapshotname"), q.args.getString("snapshotname")))
}

func (q *request) handleDeleteSnapshot() error {
	return q.replyOK(q.namesystem.DeleteSnapshot(q.ctx, &q.caller, q.path, q.args.getString("snapshotname")))
}

func (q *request) handleCreateSymlink() error {
	return dfs.Errorf(dfs.Unsupported, "Symlinks not supported")
}
