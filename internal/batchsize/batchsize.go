// Package batchsize lets the simulation shrink the pages and batches in which the servers work. Its
// clusters are tiny, and would otherwise never reach the code that continues after the first batch.
package batchsize

import "sync/atomic"

var ceiling atomic.Int64

// Limit returns the size to use for a batch, which is n unless a test has called Shrink. It is safe
// for concurrent use.
func Limit(n int) int {
	if c := int(ceiling.Load()); c > 0 {
		return min(n, c)
	}
	return n
}

// Shrink limits the batches of the whole process to n elements until restore is called. If n is 0,
// there is no limit. No server may be running during either call.
func Shrink(n int) (restore func()) {
	old := ceiling.Swap(int64(n))
	return func() { ceiling.Store(old) }
}
