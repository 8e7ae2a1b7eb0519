package op

import "strconv"

// Kind identifies the type of an op in the log. Numbers are never reused.
//
// Dozens of RPCs map to these few kinds. For example, setOwner, setPermission, setTimes,
// setReplication and quotas are all SetAttr, which keeps replay simple.
type Kind uint8

// The op kinds. Some numbers are reserved for future features, and this release rejects them.
const (
	KindMkdirs        Kind = 1
	KindCreate        Kind = 2
	KindAddBlock      Kind = 3
	KindAbandonBlock  Kind = 4
	KindUpdateBlocks  Kind = 5
	KindClose         Kind = 6
	KindAppend        Kind = 7
	KindDelete        Kind = 8
	KindRename        Kind = 9
	KindConcat        Kind = 10
	KindTruncate      Kind = 11
	KindSetAttr       Kind = 12
	KindSetACL        Kind = 13
	KindSetXAttr      Kind = 14
	KindNextStamp     Kind = 15
	KindReassignLease Kind = 16
	KindCommitSync    Kind = 17
	KindDirSnapshot   Kind = 18
	KindSymlink       Kind = 19 // reserved for symbolic links
	KindParityGroup   Kind = 20
	KindECPolicy      Kind = 21
	KindCache         Kind = 22 // reserved for cache directives
	KindEpoch         Kind = 23 // BeginEpoch; 23 once meant secrets, but no log used it for that
	KindCluster       Kind = 24
	KindRecall        Kind = 25
	KindUpgrade       Kind = 26
	KindReserveBlocks Kind = 27
	KindCreateClosed  Kind = 28
	KindBeginRecovery Kind = 29
	KindAcceptLength  Kind = 30
	// KindCount is one more than the highest kind.
	KindCount = 31
)

var kindNames = [KindCount]string{
	KindMkdirs:        "Mkdirs",
	KindCreate:        "Create",
	KindAddBlock:      "AddBlock",
	KindAbandonBlock:  "AbandonBlock",
	KindUpdateBlocks:  "UpdateBlocks",
	KindClose:         "Close",
	KindAppend:        "Append",
	KindDelete:        "Delete",
	KindRename:        "Rename",
	KindConcat:        "Concat",
	KindTruncate:      "Truncate",
	KindSetAttr:       "SetAttr",
	KindSetACL:        "SetACL",
	KindSetXAttr:      "SetXAttr",
	KindNextStamp:     "NextStamp",
	KindReassignLease: "ReassignLease",
	KindCommitSync:    "CommitSync",
	KindDirSnapshot:   "DirSnapshot",
	KindSymlink:       "Symlink",
	KindParityGroup:   "ParityGroup",
	KindECPolicy:      "ECPolicy",
	KindCache:         "Cache",
	KindEpoch:         "BeginEpoch",
	KindCluster:       "Cluster",
	KindRecall:        "Recall",
	KindUpgrade:       "Upgrade",
	KindReserveBlocks: "ReserveBlocks",
	KindCreateClosed:  "CreateClosed",
	KindBeginRecovery: "BeginRecovery",
	KindAcceptLength:  "AcceptLength",
}

// String returns the kind's name as the offline edits viewer (oev) prints it.
func (k Kind) String() string {
	if k < KindCount && kindNames[k] != "" {
		return kindNames[k]
	}
	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// Kind returns KindMkdirs, the op's type in the edit log.
func (*Mkdirs) Kind() Kind { return KindMkdirs }

// Kind returns KindCreate, the op's type in the edit log.
func (*Create) Kind() Kind { return KindCreate }

// Kind returns KindAddBlock, the op's type in the edit log.
func (*AddBlock) Kind() Kind { return KindAddBlock }

// Kind returns KindAbandonBlock, the op's type in the edit log.
func (*AbandonBlock) Kind() Kind { return KindAbandonBlock }

// Kind returns KindUpdateBlocks, the op's type in the edit log.
func (*UpdateBlocks) Kind() Kind { return KindUpdateBlocks }

// Kind returns KindClose, the op's type in the edit log.
func (*Close) Kind() Kind { return KindClose }

// Kind returns KindAppend, the op's type in the edit log.
func (*Append) Kind() Kind { return KindAppend }

// Kind returns KindDelete, the op's type in the edit log.
func (*Delete) Kind() Kind { return KindDelete }

// Kind returns KindRename, the op's type in the edit log.
func (*Rename) Kind() Kind { return KindRename }

// Kind returns KindConcat, the op's type in the edit log.
func (*Concat) Kind() Kind { return KindConcat }

// Kind returns KindTruncate, the op's type in the edit log.
func (*Truncate) Kind() Kind { return KindTruncate }

// Kind returns KindSetAttr, the op's type in the edit log.
func (*SetAttr) Kind() Kind { return KindSetAttr }

// Kind returns KindSetACL, the op's type in the edit log.
func (*SetACL) Kind() Kind { return KindSetACL }

// Kind returns KindSetXAttr, the op's type in the edit log.
func (*SetXAttr) Kind() Kind { return KindSetXAttr }

// Kind returns KindNextStamp, the op's type in the edit log.
func (*NextStamp) Kind() Kind { return KindNextStamp }

// Kind returns KindReassignLease, the op's type in the edit log.
func (*ReassignLease) Kind() Kind { return KindReassignLease }

// Kind returns KindCommitSync, the op's type in the edit log.
func (*CommitSync) Kind() Kind { return KindCommitSync }

// Kind returns KindParityGroup, the op's type in the edit log.
func (*ParityGroup) Kind() Kind { return KindParityGroup }

// Kind returns KindEpoch, the op's type in the edit log.
func (*BeginEpoch) Kind() Kind { return KindEpoch }

// Kind returns KindDirSnapshot, the op's type in the edit log.
func (*DirSnapshot) Kind() Kind { return KindDirSnapshot }

// Kind returns KindCluster, the op's type in the edit log.
func (*Cluster) Kind() Kind { return KindCluster }
