package vfs

import (
	"errors"
	"os"
	"path/filepath"
)

// OpenRoot restricts dir's mode, and opens it.
func (o osFS) OpenRoot(dir string) (Root, error) {
	if o.root != nil {
		return Root{}, newPathError("open", dir, errors.ErrUnsupported)
	}

	dir = filepath.Clean(dir)
	handle, warning, err := o.secureDir(dir)
	if err != nil {
		return Root{}, err
	}

	if !hasFileModes {
		warning = "access to " + dir + " is governed by its access control list: " +
			"this system has no permission modes"
	} else if warning != "" {
		warning += ", so another directory could be substituted for " + dir
	}

	o.root = &osRoot{dir: cleanName(dir), handle: handle}
	return Root{FS: o, Closer: handle, Warning: warning}, nil
}

// MkdirTemp is like os.MkdirTemp, but rejects a parent directory that an untrusted user could have
// created. See CheckTrustedPath.
func MkdirTemp(parentDir, pattern string) (string, error) {
	if parentDir == "" {
		parentDir = os.TempDir()
	}
	if err := CheckTrustedPath(parentDir); err != nil {
		return "", err
	}
	return os.MkdirTemp(parentDir, pattern)
}
