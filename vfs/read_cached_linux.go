package vfs

import "golang.org/x/sys/unix"

// readCached reads the bytes at off that are in the page cache, without waiting for the disk, and
// returns their number. After a short read, ReadAt must read the rest or report the error.
func readCached(f File, p []byte, off int64) (n int) {
	if own, ok := f.(osFile); ok && off >= 0 {
		_ = own.withFD(func(fd int) (err error) { // not every file system supports the flag
			n, err = unix.Preadv2(fd, [][]byte{p}, off, unix.RWF_NOWAIT)
			return err
		})
	}
	return max(0, n)
}
