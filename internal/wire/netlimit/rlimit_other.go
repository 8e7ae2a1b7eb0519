//go:build !unix

package netlimit

// OpenFileLimit returns the number of file descriptors that the process may have open. ok is false
// if that is unknown.
func OpenFileLimit() (n uint64, ok bool) { return 0, false }
