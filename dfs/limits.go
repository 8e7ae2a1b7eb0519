package dfs

// Size limits for requests, names and records. Each is checked where data enters the process, so
// that a malicious length cannot cause unbounded allocation.
const (
	// MaxComponentLength is the maximum number of bytes in a path component. It is the default of
	// dfs.namenode.fs-limits.max-component-length.
	MaxComponentLength = 255
	MaxPathLength      = 8000    // maximum characters in a new path, as in HDFS
	MaxPathDepth       = 1000    // maximum components in a new path, as in HDFS
	MaxComponents      = 1 << 16 // hard limit on path depth, since renames can exceed MaxPathDepth
	MaxDirectoryItems  = 1 << 20 // default of dfs.namenode.fs-limits.max-directory-items
	MaxBlocksPerFile   = 10_000  // default of dfs.namenode.fs-limits.max-blocks-per-file
	MinBlockSize       = 1 << 20 // default of dfs.namenode.fs-limits.min-block-size

	MaxRPCFrame    = 128 << 20 // maximum bytes in an RPC frame; ipc.maximum.data.length
	MaxBuffered    = 512 << 20 // total bytes buffered for incoming requests; redoubt.ipc.maximum.buffered
	MaxReplication = 512       // highest replication factor; dfs.replication.max
	MaxListing     = 1000      // entries per listing page; dfs.ls.limit
	MaxPacket      = 16 << 20  // maximum bytes in one data transfer packet
	MaxRecord      = 64 << 20  // maximum bytes in one edit log record
	MaxNameLength  = 1024      // maximum bytes in the name of a user, a group or a client
	MaxFileLength  = 1 << 62   // exceeds any file's length; use it to request a whole file

	DefaultBlockSize     = 128 << 20
	DefaultReplication   = 3
	BytesPerChecksum     = 512
	DefaultWritePacket   = 64 << 10
	DefaultFileBuffer    = 4096
	DefaultLeaseSoftMS   = 60_000
	DefaultLeaseHardMS   = 20 * 60_000
	RetryCacheLifetimeMS = 10 * 60_000
)
