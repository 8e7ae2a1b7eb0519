package config

import (
	"errors"
	"io/fs"
	"strconv"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"
)

// This file converts the values of settings for the fields of more than one program.

// ChecksumTypes are the allowed values of dfs.checksum.type. Checksums cannot be disabled.
var ChecksumTypes = map[string]dfs.ChecksumType{
	"CRC32":  dfs.ChecksumCRC32,
	"CRC32C": dfs.ChecksumCRC32C,
	"NULL":   dfs.ChecksumCRC32C,
}

// NewOSFileSystem returns a local file system that creates directories with the given octal mode.
func NewOSFileSystem(mode string) (vfs.FS, error) {
	perm, err := strconv.ParseUint(mode, 8, 32)
	if err != nil || perm > 0o777 || perm&0o700 != 0o700 {
		return nil, errors.New("want an octal mode from 700 to 777 that gives the owner full access")
	}
	return vfs.OSPerm(fs.FileMode(perm)), nil
}

// InfiniteTimeout stands for "no timeout". It is small enough that sums of it do not overflow.
const InfiniteTimeout = 10 * 365 * 24 * time.Hour

// HostsFormats lists HDFS's hosts file provider classes. The value is true if the class reads JSON.
var HostsFormats = map[string]bool{
	"org.apache.hadoop.hdfs.server.blockmanagement.HostFileManager":         false,
	"org.apache.hadoop.hdfs.server.blockmanagement.CombinedHostFileManager": true,
}
