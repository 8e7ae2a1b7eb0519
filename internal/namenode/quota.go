package namenode

import (
	"context"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// Special quota values for SetQuota: one leaves a quota unchanged, the other clears it.
const (
	quotaKeep  = 1<<63 - 1
	quotaClear = -1
)

// SetQuota sets a directory's namespace and space quotas or, if typ is not zero, its quota for that
// storage type. math.MaxInt64 leaves a quota unchanged and -1 clears it.
func (n *NameNode) SetQuota(
	ctx context.Context, c *protocol.Caller, path string, nsQuota, dsQuota int64, typ dfs.StorageType,
) error {
	if typ != 0 {
		return n.setStorageTypeQuota(ctx, c, path, nsQuota, dsQuota, typ)
	}
	if nsQuota < quotaClear || dsQuota < quotaClear {
		return &dfs.Error{
			Kind: dfs.RuntimeIllegal,
			Path: path,
			Msg: "Invalid values for quota : " + strconv.FormatInt(nsQuota, 10) +
				" and " + strconv.FormatInt(dsQuota, 10),
		}
	}

	call := opSetQuota.withName(auditNameForQuotaChange(nsQuota, dsQuota))
	if err := n.CheckSuperuser(c, call.name); err != nil {
		return err
	}

	prepare := func(_ *request, ino *namespace.Inode, edit *op.SetAttr) error {
		if !ino.IsDir() {
			return &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
		}

		edit.Mask |= op.AttrSaveOldQuota
		if nsQuota != quotaKeep {
			edit.Mask |= op.AttrNSQuota
			edit.NSQuota = nsQuota
		}
		if dsQuota != quotaKeep {
			edit.Mask |= op.AttrDSQuota
			edit.DSQuota = dsQuota
		}
		return nil
	}
	_, err := n.setInodeAttributes(ctx, c, call, path, permission.RequiredAccess{}, prepare)
	return toDirectoryNotFoundError(err, path)
}

// setStorageTypeQuota sets the quota for one storage type. Both -1 and math.MaxInt64 clear it.
func (n *NameNode) setStorageTypeQuota(
	ctx context.Context, c *protocol.Caller, path string, nsQuota, quota int64, typ dfs.StorageType,
) error {
	call := opSetQuota.withName(auditNameForQuotaChange(nsQuota, quota))
	if err := n.CheckSuperuser(c, call.name); err != nil {
		return err
	}

	switch {
	case nsQuota < quotaClear || quota < quotaClear:
		return &dfs.Error{
			Kind: dfs.RuntimeIllegal,
			Path: path,
			Msg: "Illegal value for nsQuota or ssQuota : " + strconv.FormatInt(nsQuota, 10) +
				" and " + strconv.FormatInt(quota, 10),
		}
	case n.cfg.Attrs.NoTypeQuotas || nsQuota != quotaKeep:
		return &dfs.Error{
			Kind: dfs.Unsupported,
			Path: path,
			// HDFS's message also lacks the space after "either".
			Msg: "Failed to set quota by storage type because either" +
				"dfs.quota.by.storage.type.enabled is set to " + strconv.FormatBool(!n.cfg.Attrs.NoTypeQuotas) +
				" or nsQuota value is illegal " + strconv.FormatInt(nsQuota, 10),
		}
	case !typ.SupportsQuota():
		return &dfs.Error{
			Kind: dfs.RuntimeIllegal,
			Path: path,
			Msg:  "Don't support Quota for storage type : " + typ.String(),
		}
	}

	if quota == quotaKeep {
		quota = quotaClear
	}
	prepare := func(_ *request, ino *namespace.Inode, edit *op.SetAttr) error {
		if !ino.IsDir() {
			return &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
		}

		edit.Mask |= op.AttrTypeQuota | op.AttrSaveOldQuota
		edit.DSQuota = quota
		edit.QuotaType = uint8(typ)
		return nil
	}
	_, err := n.setInodeAttributes(ctx, c, call, path, permission.RequiredAccess{}, prepare)
	return toDirectoryNotFoundError(err, path)
}

// auditNameForQuotaChange returns the name of a quota change in HDFS's audit log.
func auditNameForQuotaChange(nsQuota, dsQuota int64) string {
	switch {
	case nsQuota == quotaClear && dsQuota == quotaKeep:
		return "clearQuota"
	case nsQuota == quotaKeep && dsQuota == quotaClear:
		return "clearSpaceQuota"
	case nsQuota == quotaKeep:
		return "setSpaceQuota"
	}
	return opSetQuota.name
}

func toDirectoryNotFoundError(err error, path string) error {
	if dfs.Is(err, dfs.NotFound) {
		return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Directory does not exist: " + path}
	}
	return err
}
