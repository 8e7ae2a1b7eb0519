//go:build !linux

package vfs

// readCached reads nothing, as this system has no read that is sure not to wait for the disk.
func readCached(File, []byte, int64) int { return 0 }
