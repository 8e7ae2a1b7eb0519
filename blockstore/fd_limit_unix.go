//go:build unix

package blockstore

import (
	"math"
	"syscall"
)

// readOpenFileLimit returns how many files this process may have open.
func readOpenFileLimit() int64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int64(min(limit.Cur, math.MaxInt32))
}
