package blockstore

import "math"

// readOpenFileLimit returns a large number, because Windows has no such limit.
func readOpenFileLimit() int64 { return math.MaxInt32 }
