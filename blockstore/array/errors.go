package array

import (
	"errors"

	"redoubt/vfs"
)

// ErrLost indicates that more than one disk is lost, so the array is unusable.
var ErrLost = errors.New("array: more than one disk is lost")

// configError marks an error that is not the fault of a disk.
type configError struct{ error }

func (e configError) Unwrap() error { return e.error }

// IsConfigError reports whether an error of Open indicates a misconfiguration, such as a directory
// that is in use or belongs to another array. After any other error, the array is a failed volume.
func IsConfigError(err error) bool {
	isMisconfigured := errors.As(err, new(configError)) || errors.Is(err, vfs.ErrLocked)
	return isMisconfigured && !errors.Is(err, ErrLost)
}
