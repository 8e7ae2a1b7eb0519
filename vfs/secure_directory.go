package vfs

import (
	"os"
	"path/filepath"
)

// SecureDataDir restricts dir's mode and forbids symbolic links below dir. Otherwise a local
// attacker's link could make a server running as root overwrite any file.
func (o osFS) SecureDataDir(dir string) (warning string, err error) {
	dir = filepath.Clean(dir)
	resolved, weakness, err := o.secureDir(dir)
	if err != nil {
		return "", err
	}
	securedDataDirs.Lock()
	if securedDataDirs.resolved == nil {
		securedDataDirs.resolved = map[string]string{}
	}
	securedDataDirs.resolved[dir] = resolved
	securedDataDirs.Unlock()
	if !hasFileModes {
		return "access to " + dir + " is governed by its access control list: this system has no permission modes", nil
	}
	if weakness != "" {
		weakness += ", so another directory could be substituted for " + dir
	}
	return weakness, nil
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
