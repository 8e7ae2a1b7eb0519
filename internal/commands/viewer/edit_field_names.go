package viewer

import (
	"cmp"
	"fmt"
	"reflect"

	"redoubt/internal/namenode/namespace/op"
)

// actionNames holds the names of the values of each edit's Action field.
var actionNames = map[reflect.Type]map[uint8]string{
	reflect.TypeFor[op.UpdateBlocks](): {
		op.BlockLength: "length", op.BlockPipeline: "pipeline", op.BlockCommit: "commit",
		op.BlockComplete: "complete",
	},
	reflect.TypeFor[op.ParityGroup](): {
		op.GroupAllocate: "allocate", op.GroupCommit: "commit", op.GroupDissolve: "dissolve",
	},
	reflect.TypeFor[op.DirSnapshot](): {
		op.SnapshotAllow: "allow", op.SnapshotDisallow: "disallow", op.SnapshotCreate: "create",
		op.SnapshotDelete: "delete", op.SnapshotRename: "rename", op.SnapshotRollback: "rollback",
	},
	reflect.TypeFor[op.Upgrade](): {
		op.UpgradePrepare: "prepare", op.UpgradePrepareImport: "prepareImport",
		op.UpgradeFinalize: "finalize", op.UpgradeRollback: "rollback",
		op.UpgradeNextImportedStamp: "nextImportedGenStamp",
	},
}

var attrNames = map[uint32]string{
	op.AttrMode: "mode", op.AttrOwner: "owner", op.AttrGroup: "group",
	op.AttrModTime: "modificationTime", op.AttrAccessTime: "accessTime",
	op.AttrReplication: "replication", op.AttrPolicy: "storagePolicy", op.AttrNSQuota: "nameQuota",
	op.AttrDSQuota: "spaceQuota", op.AttrTypeQuota: "typeQuota", op.AttrSaveOldQuota: "saveOldQuota",
}

// listAttrNames returns the names of the attributes that the mask of a SetAttr edit selects.
func listAttrNames(mask uint32) (names []string) {
	for bit := uint32(1); bit != 0; bit <<= 1 {
		if mask&bit != 0 {
			names = append(names, cmp.Or(attrNames[bit], fmt.Sprintf("%#x", bit)))
		}
	}
	return names
}
