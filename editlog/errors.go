package editlog

import (
	"errors"
	"fmt"

	"redoubt/dfs"
)

// ErrNotEditLog indicates that a file does not start with the segment magic number.
var ErrNotEditLog = errors.New("editlog: not an edit log segment (wrong magic)")

// ErrTorn indicates that a segment ends in a partially written batch that was never acknowledged.
// All earlier batches are valid. Readers return a *TornError, which matches ErrTorn with errors.Is.
var ErrTorn = errors.New("editlog: torn tail")

// ErrClosed is returned by a Writer that has been finalized or closed.
var ErrClosed = errors.New("editlog: writer is closed")

// VersionError indicates that a segment has an unsupported format version.
type VersionError struct {
	Segment string
	Version uint32
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("editlog: %s: unsupported version %d (this program reads %d to %d): "+
		"run the newer release that wrote it",
		e.Segment, e.Version, versionStandalone, Version)
}

// ClusterError indicates that a segment belongs to another cluster.
type ClusterError struct {
	Segment   string
	Got, Want dfs.ClusterInfo
}

func (e *ClusterError) Error() string {
	return fmt.Sprintf("editlog: %s belongs to cluster %s pool %s namespace %d, "+
		"not to cluster %s pool %s namespace %d",
		e.Segment, e.Got.ClusterID, e.Got.PoolID, e.Got.NamespaceID,
		e.Want.ClusterID, e.Want.PoolID, e.Want.NamespaceID)
}

// CorruptError indicates that records that were once durable can no longer be read. It wraps a
// *dfs.Error of kind dfs.Corrupt.
type CorruptError struct {
	Segment string   // path of the segment file
	Offset  int64    // offset of the corrupt batch or header
	TxID    dfs.TxID // ID of the first transaction that cannot be read
	Durable dfs.TxID // last transaction known to have been durable; 0 if unknown
	Err     error
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("editlog: %s: corrupt at offset %d, transaction %d: %v",
		e.Segment, e.Offset, e.TxID, e.Err)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// TornError describes a torn tail. It matches ErrTorn with errors.Is.
type TornError struct {
	Segment string
	Offset  int64    // offset at which the segment's valid data ends
	Bytes   int64    // length of the torn write, up to its last non-zero byte
	TxID    dfs.TxID // first transaction of the torn batch
}

func (e *TornError) Error() string {
	return fmt.Sprintf("editlog: %s: torn tail of %d bytes at offset %d, before transaction %d",
		e.Segment, e.Bytes, e.Offset, e.TxID)
}

// Is reports whether target is ErrTorn.
func (e *TornError) Is(target error) bool { return target == ErrTorn }

func corruptionErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Corrupt, format, args...)
}
