package format

import (
	"errors"

	"golang.org/x/sys/windows"

	"redoubt/vfs"
)

// isLocked reports whether another process holds a lock of Java's FileChannel on file. On Windows,
// such a lock makes reads fail.
func isLocked(file vfs.File) (bool, error) {
	_, err := file.ReadAt(make([]byte, 1), 0)
	return errors.Is(err, windows.ERROR_LOCK_VIOLATION), nil
}
