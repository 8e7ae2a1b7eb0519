package protocol

import "redoubt/dfs"

// ChangeKind is the type of an inotify Event. The values are HDFS's wire values.
type ChangeKind uint8

// Inotify event types. String returns their HDFS names.
const (
	EventCreate   ChangeKind = 0 // a file or directory was created, replacing any existing file
	EventClose    ChangeKind = 1
	EventAppend   ChangeKind = 2
	EventRename   ChangeKind = 3 // a path was renamed or moved to the trash, replacing any destination
	EventMetadata ChangeKind = 4
	EventUnlink   ChangeKind = 5 // a file or subtree was deleted
	EventTruncate ChangeKind = 6
)

var changeKinds = [...]string{"CREATE", "CLOSE", "APPEND", "RENAME", "METADATA", "UNLINK", "TRUNCATE"}

// String returns the HDFS name of the event type.
func (k ChangeKind) String() string {
	if int(k) < len(changeKinds) {
		return changeKinds[k]
	}
	return "UNKNOWN"
}

// MetadataKind says which file attribute changed in an inotify metadata event. The values are
// HDFS's wire values.
type MetadataKind uint8

// Attributes reported by inotify. As in HDFS, quotas and storage policies are not reported.
const (
	MetaTimes       MetadataKind = 0
	MetaReplication MetadataKind = 1
	MetaOwner       MetadataKind = 2
	MetaPermission  MetadataKind = 3
	MetaACL         MetadataKind = 4
	MetaXAttr       MetadataKind = 5
)

var metadataKinds = [...]string{"TIMES", "REPLICATION", "OWNER", "PERMS", "ACLS", "XATTRS"}

// String returns the HDFS name of the attribute.
func (k MetadataKind) String() string {
	if int(k) < len(metadataKinds) {
		return metadataKinds[k]
	}
	return "UNKNOWN"
}

// Event is an inotify event describing one namespace change. Kind determines which fields are set.
type Event struct {
	Kind ChangeKind
	Path string
	// Time is when the change happened, in Unix milliseconds. It is unset for EventAppend and
	// EventMetadata.
	Time int64

	Dst  string // destination path of an EventRename
	Size int64  // file length for EventClose and EventTruncate; -1 after a concat

	// The following fields are set for EventCreate. EventMetadata also uses Owner, Group, Mode and
	// Replication; an empty owner or group means unchanged.
	Type         dfs.FileType
	Owner, Group string
	Mode         dfs.Mode
	Replication  uint16
	BlockSize    int64
	ErasureCoded bool // the file is striped
	Overwrite    bool // overwrite was requested, whether or not the file existed

	NewBlock bool // set in an EventAppend if the append starts a new block

	// The following fields are set for EventMetadata.
	Meta                MetadataKind
	ModTime, AccessTime int64 // new modification and access times; -1 means unchanged
	ACL                 []dfs.ACLEntry
	XAttr               dfs.XAttr
	Removed             bool // the extended attribute was removed
}

// EventBatch holds the events of one transaction.
type EventBatch struct {
	TxID   dfs.TxID
	Events []Event
}

// EventList is the response to an inotify poll. It covers the transactions First through Last; both
// are 0 if there are none. If First is above the requested transaction ID, the client has missed
// events.
type EventList struct {
	First, Last dfs.TxID
	Newest      dfs.TxID // last transaction applied by the NameNode
	Batches     []EventBatch
}
