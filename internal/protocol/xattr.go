package protocol

// UnreadableBySuperuser is the attribute that prevents the superuser from reading a file. It has no
// value, cannot be removed, and may be set by any user who can access the file.
const UnreadableBySuperuser = "security.hdfs.unreadable.by.superuser"

// Extended attributes in the raw namespace that store encryption metadata, as in HDFS.
const (
	ZoneXAttr    = "hdfs.crypto.encryption.zone"      // on the root directory of an encryption zone
	FileKeyXAttr = "hdfs.crypto.file.encryption.info" // on each file in an encryption zone
)
