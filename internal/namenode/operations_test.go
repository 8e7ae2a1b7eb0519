package namenode

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The edit log and the fsimage store these keys since release 0.3.0. Never change one.
func TestRetryCacheKeysAreFrozen(t *testing.T) {
	b := dfs.Block{ID: 7, GenStamp: 8}
	for key, o := range map[string]operation{
		"create directory":                       opMkdirs,
		"create file":                            opCreate,
		"commit file":                            opCommitSmallFile,
		"append to file":                         opAppend,
		"truncate for":                           opTruncate,
		"fsync file":                             opFsync,
		"concat":                                 opConcat,
		"rename":                                 opRename,
		"delete":                                 opDelete,
		"recover the lease of":                   opRecoverLease,
		"add block to":                           opAddBlock,
		"abandon block of":                       opAbandonBlock,
		"get a new generation stamp for blk_7_8": opUpdateBlock.onBlock(b),
		"update pipeline of blk_7_8":             opUpdatePipeline.onBlock(b),
		"accept the length of blk_7":             opAcceptBlockLength.onBlock(b.ID),
		"set permission for":                     opSetPermission,
		"set owner for":                          opSetOwner,
		"set times":                              opSetTimes,
		"set replication for":                    opSetReplication,
		"set storage policy for":                 opSetStoragePolicy,
		"satisfy storage policy for":             opSatisfyStoragePolicy,
		"set quota on":                           opSetQuota,
		"set XAttr on":                           opSetXAttr,
		"remove XAttr entry on":                  opRemoveXAttr,
		"modify ACL entries on":                  opModifyACL,
		"remove ACL entries on":                  opRemoveACLEntries,
		"remove default ACL entries on":          opRemoveDefaultACL,
		"remove ACL on":                          opRemoveACL,
		"set ACL on":                             opSetACL,
		"allow snapshot for":                     opAllowSnapshot,
		"disallow snapshot for":                  opDisallowSnapshot,
		"create snapshot for":                    opCreateSnapshot,
		"delete snapshot for":                    opDeleteSnapshot,
		"rename snapshot for":                    opRenameSnapshot,
		"create a restore point of":              opCreateRestorePoint,
		"delete a restore point of":              opDeleteRestorePoint,
		"roll back":                              opRollback,
		"set erasure coding policy on":           opSetECPolicy,
		"unset erasure coding policy on":         opUnsetECPolicy,
		"add erasure coding policy":              opAddECPolicies,
		"enable erasure coding policy":           opEnableECPolicy,
		"disable erasure coding policy":          opDisableECPolicy,
		"remove erasure coding policy":           opRemoveECPolicy,
		"create encryption zone on":              opCreateZone,
		"re-encrypt":                             opReencryptZone,
	} {
		require.Equal(t, key, o.retryKey, o.name)
	}

	id := protocol.CallID{Client: [16]byte{1, 15: 2}, Call: 3}
	reworded := opTruncate.withName("shorten")
	reworded.message = "shorten %s"
	for _, o := range []operation{opTruncate, reworded} {
		key := retryCacheKey(id, "alice", o, "/f")
		require.Equal(t, "46ea1080d2e120729757ed990fc9e1bc", hex.EncodeToString(key.Client[:]))
		require.Equal(t, id.Call, key.Call)
	}
}

func TestOperationMessages(t *testing.T) {
	require.Equal(t, "create file/f", opCreate.describe("/f"))
	require.Equal(t, "delete /100%s", opDelete.describe("/100%s"))
	require.Equal(t, "add erasure coding policy", opAddECPolicies.describe(""))
	require.Equal(t, "update pipeline of blk_7_8", opUpdatePipeline.onBlock(dfs.Block{ID: 7, GenStamp: 8}).describe(""))
}
