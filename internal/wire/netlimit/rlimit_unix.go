//go:build unix

package netlimit

import "syscall"

// OpenFileLimit returns the number of file descriptors that the process may have open. ok is false
// if that is unknown.
func OpenFileLimit() (n uint64, ok bool) {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0, false
	}
	return uint64(l.Cur), true
}
