package namenode

import (
	"fmt"
	"strings"
)

// operation describes a client call that changes the namespace.
type operation struct {
	// name identifies the call in the audit log and in permission errors, as in HDFS.
	name string
	// message follows "Cannot" in the safe mode error. A %s stands for the path or the block.
	message string
	// retryKey is hashed into the call's retry cache key, which the edit log and the fsimage store.
	// It must be unique and never change, or a retry that spans an upgrade would be executed twice.
	retryKey string
}

// Files and directories. As in HDFS, two messages lack the space before the path. Clients match
// that text.
var (
	opMkdirs = operation{
		name:     "mkdirs",
		message:  "create directory %s",
		retryKey: "create directory",
	}
	opCreate = operation{
		name:     "create",
		message:  "create file%s",
		retryKey: "create file",
	}
	opCommitSmallFile = operation{
		name:     "create",
		message:  "commit file %s",
		retryKey: "commit file",
	}
	opAppend = operation{
		name:     "append",
		message:  "append to file%s",
		retryKey: "append to file",
	}
	opTruncate = operation{
		name:     "truncate",
		message:  "truncate for %s",
		retryKey: "truncate for",
	}
	opFsync = operation{
		name:     "fsync",
		message:  "fsync file %s",
		retryKey: "fsync file",
	}
	opConcat = operation{
		name:     "concat",
		message:  "concat %s",
		retryKey: "concat",
	}
	opRename = operation{
		name:     "rename",
		message:  "rename %s",
		retryKey: "rename",
	}
	opDelete = operation{
		name:     "delete",
		message:  "delete %s",
		retryKey: "delete",
	}
	opRecoverLease = operation{
		name:     "recoverLease",
		message:  "recover the lease of %s",
		retryKey: "recover the lease of",
	}
)

// Blocks.
var (
	opAddBlock = operation{
		name:     "addBlock",
		message:  "add block to %s",
		retryKey: "add block to",
	}
	opAbandonBlock = operation{
		name:     "abandonBlock",
		message:  "abandon block of %s",
		retryKey: "abandon block of",
	}
	opUpdateBlock = operation{
		name:     "updateBlockForPipeline",
		message:  "get a new generation stamp for %s",
		retryKey: "get a new generation stamp for",
	}
	opUpdatePipeline = operation{
		name:     "updatePipeline",
		message:  "update pipeline of %s",
		retryKey: "update pipeline of",
	}
	opAcceptBlockLength = operation{
		name:     "acceptBlockLength",
		message:  "accept the length of %s",
		retryKey: "accept the length of",
	}
)

// Attributes.
var (
	opSetPermission = operation{
		name:     "setPermission",
		message:  "set permission for %s",
		retryKey: "set permission for",
	}
	opSetOwner = operation{
		name:     "setOwner",
		message:  "set owner for %s",
		retryKey: "set owner for",
	}
	opSetTimes = operation{
		name:     "setTimes",
		message:  "set times %s",
		retryKey: "set times",
	}
	opSetReplication = operation{
		name:     "setReplication",
		message:  "set replication for %s",
		retryKey: "set replication for",
	}
	opSetStoragePolicy = operation{
		name:     "setStoragePolicy",
		message:  "set storage policy for %s",
		retryKey: "set storage policy for",
	}
	opSatisfyStoragePolicy = operation{
		name:     "satisfyStoragePolicy",
		message:  "satisfy storage policy for %s",
		retryKey: "satisfy storage policy for",
	}
	opSetQuota = operation{
		name:     "setQuota",
		message:  "set quota on %s",
		retryKey: "set quota on",
	}
	opSetXAttr = operation{
		name:     "setXAttr",
		message:  "set XAttr on %s",
		retryKey: "set XAttr on",
	}
	opRemoveXAttr = operation{
		name:     "removeXAttr",
		message:  "remove XAttr entry on %s",
		retryKey: "remove XAttr entry on",
	}
)

// ACLs.
var (
	opModifyACL = operation{
		name:     "modifyAclEntries",
		message:  "modify ACL entries on %s",
		retryKey: "modify ACL entries on",
	}
	opRemoveACLEntries = operation{
		name:     "removeAclEntries",
		message:  "remove ACL entries on %s",
		retryKey: "remove ACL entries on",
	}
	opRemoveDefaultACL = operation{
		name:     "removeDefaultAcl",
		message:  "remove default ACL entries on %s",
		retryKey: "remove default ACL entries on",
	}
	opRemoveACL = operation{
		name:     "removeAcl",
		message:  "remove ACL on %s",
		retryKey: "remove ACL on",
	}
	opSetACL = operation{
		name:     "setAcl",
		message:  "set ACL on %s",
		retryKey: "set ACL on",
	}
)

// Snapshots and restore points.
var (
	opAllowSnapshot = operation{
		name:     "allowSnapshot",
		message:  "allow snapshot for %s",
		retryKey: "allow snapshot for",
	}
	opDisallowSnapshot = operation{
		name:     "disallowSnapshot",
		message:  "disallow snapshot for %s",
		retryKey: "disallow snapshot for",
	}
	opCreateSnapshot = operation{
		name:     "createSnapshot",
		message:  "create snapshot for %s",
		retryKey: "create snapshot for",
	}
	opDeleteSnapshot = operation{
		name:     "deleteSnapshot",
		message:  "delete snapshot for %s",
		retryKey: "delete snapshot for",
	}
	opRenameSnapshot = operation{
		name:     "renameSnapshot",
		message:  "rename snapshot for %s",
		retryKey: "rename snapshot for",
	}
	opCreateRestorePoint = operation{
		name:     "createRestorePoint",
		message:  "create a restore point of %s",
		retryKey: "create a restore point of",
	}
	opDeleteRestorePoint = operation{
		name:     "deleteRestorePoint",
		message:  "delete a restore point of %s",
		retryKey: "delete a restore point of",
	}
	opRollback = operation{
		name:     "rollback",
		message:  "roll back %s",
		retryKey: "roll back",
	}
)

// Erasure coding.
var (
	opSetECPolicy = operation{
		name:     "setErasureCodingPolicy",
		message:  "set erasure coding policy on %s",
		retryKey: "set erasure coding policy on",
	}
	opUnsetECPolicy = operation{
		name:     "unsetErasureCodingPolicy",
		message:  "unset erasure coding policy on %s",
		retryKey: "unset erasure coding policy on",
	}
	opAddECPolicies = operation{
		name:     "addErasureCodingPolicies",
		message:  "add erasure coding policy",
		retryKey: "add erasure coding policy",
	}
	opEnableECPolicy = operation{
		name:     "enableErasureCodingPolicy",
		message:  "enable erasure coding policy",
		retryKey: "enable erasure coding policy",
	}
	opDisableECPolicy = operation{
		name:     "disableErasureCodingPolicy",
		message:  "disable erasure coding policy",
		retryKey: "disable erasure coding policy",
	}
	opRemoveECPolicy = operation{
		name:     "removeErasureCodingPolicy",
		message:  "remove erasure coding policy",
		retryKey: "remove erasure coding policy",
	}
)

// Encryption zones.
var (
	opCreateZone = operation{
		name:     "createEncryptionZone",
		message:  "create encryption zone on %s",
		retryKey: "create encryption zone on",
	}
	opReencryptZone = operation{
		name:     "reencryptEncryptionZone",
		message:  "re-encrypt %s",
		retryKey: "re-encrypt",
	}
)

// withName returns o under the name that HDFS uses for a variant of the call.
func (o operation) withName(name string) operation {
	o.name = name
	return o
}

// onBlock returns o for a call that names a block instead of a path.
func (o operation) onBlock(block fmt.Stringer) operation {
	o.message = o.describe(block.String())
	o.retryKey += " " + block.String()
	return o
}

// describe returns o's message for a path.
func (o operation) describe(path string) string {
	return strings.Replace(o.message, "%s", path, 1)
}
