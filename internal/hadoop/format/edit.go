package format

import (
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// OpCode is the type of an edit.
type OpCode uint8

// The operations, each with the fields of Edit that it sets.
const (
	// Inode, Path, Replication, Time, AccessTime, BlockSize, Blocks, Owner, Group, Mode, ACL,
	// XAttrs, ClientName, ClientMachine, Overwrite, StoragePolicy, ECPolicyID
	OpAdd OpCode = 0

	OpRenameOld              OpCode = 1  // Path, Dst, Time
	OpDelete                 OpCode = 2  // Path, Time
	OpMkdir                  OpCode = 3  // Inode, Path, Time, Owner, Group, Mode, ACL, XAttrs
	OpSetReplication         OpCode = 4  // Path, Replication
	OpSetPermissions         OpCode = 7  // Path, Mode
	OpSetOwner               OpCode = 8  // Path, Owner, Group ("" means unchanged)
	OpClose                  OpCode = 9  // the fields of OpAdd from Path to Mode
	OpSetGenStampV1          OpCode = 10 // GenStamp
	OpSetNSQuota             OpCode = 11 // Path, NameQuota (obsolete)
	OpClearNSQuota           OpCode = 12 // Path (obsolete)
	OpTimes                  OpCode = 13 // Path, Time, AccessTime (-1 means unchanged)
	OpSetQuota               OpCode = 14 // Path, NameQuota, SpaceQuota
	OpRename                 OpCode = 15 // Path, Dst, Time, RenameOptions, Overwrite
	OpConcat                 OpCode = 16 // Path, Sources, Time
	OpSymlink                OpCode = 17 // Inode, Path, Dst, Time, AccessTime, Owner, Group, Mode
	OpGetDelegationToken     OpCode = 18 // Token
	OpRenewDelegationToken   OpCode = 19 // Token
	OpCancelDelegationToken  OpCode = 20 // Token, without Expiry
	OpUpdateMasterKey        OpCode = 21 // Key
	OpReassignLease          OpCode = 22 // Path, ClientName (old holder), NewName (new holder)
	OpEndSegment             OpCode = 23
	OpStartSegment           OpCode = 24
	OpUpdateBlocks           OpCode = 25 // Path, Blocks (all of them)
	OpCreateSnapshot         OpCode = 26 // Path, Name, Time (0 before layout -66)
	OpDeleteSnapshot         OpCode = 27 // Path, Name, Time (0 before layout -66)
	OpRenameSnapshot         OpCode = 28 // Path, Name, NewName, Time (0 before layout -66)
	OpAllowSnapshot          OpCode = 29 // Path
	OpDisallowSnapshot       OpCode = 30 // Path
	OpSetGenStampV2          OpCode = 31 // GenStamp
	OpAllocateBlockID        OpCode = 32 // BlockID
	OpAddBlock               OpCode = 33 // Path, Blocks (the previous one, if any, and the new one)
	OpAddCacheDirective      OpCode = 34 // Directive
	OpRemoveCacheDirective   OpCode = 35 // Directive.ID
	OpAddCachePool           OpCode = 36 // Pool
	OpModifyCachePool        OpCode = 37 // Pool
	OpRemoveCachePool        OpCode = 38 // Pool.Name
	OpModifyCacheDirective   OpCode = 39 // Directive
	OpSetACL                 OpCode = 40 // Path, ACL
	OpRollingUpgradeStart    OpCode = 41 // Time
	OpRollingUpgradeFinalize OpCode = 42 // Time
	OpSetXAttr               OpCode = 43 // Path, XAttrs
	OpRemoveXAttr            OpCode = 44 // Path, XAttrs
	OpSetStoragePolicy       OpCode = 45 // Path, StoragePolicy
	OpTruncate               OpCode = 46 // Path, ClientName, ClientMachine, Length, Time, Blocks
	OpAppend                 OpCode = 47 // Path, ClientName, ClientMachine, NewBlock
	OpSetTypeQuota           OpCode = 48 // Path, StorageType, SpaceQuota
	OpAddECPolicy            OpCode = 49 // ECPolicy, without ID and State
	OpEnableECPolicy         OpCode = 50 // Name
	OpDisableECPolicy        OpCode = 51 // Name
	OpRemoveECPolicy         OpCode = 52 // Name
)

// NumOpCodes is one more than the highest OpCode.
const NumOpCodes = OpCode(len(opNames))

var opNames = [...]string{
	OpAdd:                    "OP_ADD",
	OpRenameOld:              "OP_RENAME_OLD",
	OpDelete:                 "OP_DELETE",
	OpMkdir:                  "OP_MKDIR",
	OpSetReplication:         "OP_SET_REPLICATION",
	5:                        "OP_DATANODE_ADD", // obsolete, like the next
	6:                        "OP_DATANODE_REMOVE",
	OpSetPermissions:         "OP_SET_PERMISSIONS",
	OpSetOwner:               "OP_SET_OWNER",
	OpClose:                  "OP_CLOSE",
	OpSetGenStampV1:          "OP_SET_GENSTAMP_V1",
	OpSetNSQuota:             "OP_SET_NS_QUOTA",
	OpClearNSQuota:           "OP_CLEAR_NS_QUOTA",
	OpTimes:                  "OP_TIMES",
	OpSetQuota:               "OP_SET_QUOTA",
	OpRename:                 "OP_RENAME",
	OpConcat:                 "OP_CONCAT_DELETE",
	OpSymlink:                "OP_SYMLINK",
	OpGetDelegationToken:     "OP_GET_DELEGATION_TOKEN",
	OpRenewDelegationToken:   "OP_RENEW_DELEGATION_TOKEN",
	OpCancelDelegationToken:  "OP_CANCEL_DELEGATION_TOKEN",
	OpUpdateMasterKey:        "OP_UPDATE_MASTER_KEY",
	OpReassignLease:          "OP_REASSIGN_LEASE",
	OpEndSegment:             "OP_END_LOG_SEGMENT",
	OpStartSegment:           "OP_START_LOG_SEGMENT",
	OpUpdateBlocks:           "OP_UPDATE_BLOCKS",
	OpCreateSnapshot:         "OP_CREATE_SNAPSHOT",
	OpDeleteSnapshot:         "OP_DELETE_SNAPSHOT",
	OpRenameSnapshot:         "OP_RENAME_SNAPSHOT",
	OpAllowSnapshot:          "OP_ALLOW_SNAPSHOT",
	OpDisallowSnapshot:       "OP_DISALLOW_SNAPSHOT",
	OpSetGenStampV2:          "OP_SET_GENSTAMP_V2",
	OpAllocateBlockID:        "OP_ALLOCATE_BLOCK_ID",
	OpAddBlock:               "OP_ADD_BLOCK",
	OpAddCacheDirective:      "OP_ADD_CACHE_DIRECTIVE",
	OpRemoveCacheDirective:   "OP_REMOVE_CACHE_DIRECTIVE",
	OpAddCachePool:           "OP_ADD_CACHE_POOL",
	OpModifyCachePool:        "OP_MODIFY_CACHE_POOL",
	OpRemoveCachePool:        "OP_REMOVE_CACHE_POOL",
	OpModifyCacheDirective:   "OP_MODIFY_CACHE_DIRECTIVE",
	OpSetACL:                 "OP_SET_ACL",
	OpRollingUpgradeStart:    "OP_ROLLING_UPGRADE_START",
	OpRollingUpgradeFinalize: "OP_ROLLING_UPGRADE_FINALIZE",
	OpSetXAttr:               "OP_SET_XATTR",
	OpRemoveXAttr:            "OP_REMOVE_XATTR",
	OpSetStoragePolicy:       "OP_SET_STORAGE_POLICY",
	OpTruncate:               "OP_TRUNCATE",
	OpAppend:                 "OP_APPEND",
	OpSetTypeQuota:           "OP_SET_QUOTA_BY_STORAGETYPE",
	OpAddECPolicy:            "OP_ADD_ERASURE_CODING_POLICY",
	OpEnableECPolicy:         "OP_ENABLE_ERASURE_CODING_POLICY",
	OpDisableECPolicy:        "OP_DISABLE_ERASURE_CODING_POLICY",
	OpRemoveECPolicy:         "OP_REMOVE_ERASURE_CODING_POLICY",
}

// String returns Hadoop's name for the operation, such as OP_ADD.
func (c OpCode) String() string {
	if c < NumOpCodes {
		return opNames[c]
	}
	return fmt.Sprintf("opcode %d", uint8(c))
}

// Edit is one transaction of an edit log (FSEditLogOp in HDFS). Code determines which of the fields
// after Call are set.
type Edit struct {
	Code OpCode
	TxID dfs.TxID
	// HasCall reports whether the operation's format includes Call, its key in the retry cache.
	// Call.Client is zero if the operation was not cached.
	HasCall bool
	Call    protocol.CallID

	Inode                     dfs.InodeID
	Path, Dst                 string
	Sources                   []string
	Name, NewName             string
	Time, AccessTime          int64
	Owner, Group              string
	Mode                      dfs.Mode
	ACL                       []dfs.ACLEntry // unlike Inode.ACL, includes the entries of the mode
	XAttrs                    []dfs.XAttr
	Replication               uint16
	BlockSize, Length         int64
	Blocks                    []dfs.Block
	BlockID                   dfs.BlockID
	GenStamp                  dfs.GenStamp
	ClientName, ClientMachine string
	Overwrite, NewBlock       bool
	RenameOptions             []byte // 0 none, 1 overwrite, 2 to trash
	StoragePolicy, ECPolicyID uint8
	StorageType               dfs.StorageType
	NameQuota, SpaceQuota     int64
	ECPolicy                  ECPolicy
	Token                     DelegationToken
	Key                       DelegationKey
	Pool                      CachePool
	Directive                 CacheDirective
}
