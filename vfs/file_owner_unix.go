//go:build unix

package vfs

import (
	"errors"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

const nonBlock = syscall.O_NONBLOCK

// hasFileModes is true because on Unix a file's mode bits control who may read it.
const hasFileModes = true

// checkLockFile rejects a lock file that is not a regular file or has several hard links. Otherwise
// an attacker could hard-link a victim's file there and have Lock overwrite it.
func checkLockFile(info os.FileInfo) error {
	if !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Nlink > 1 {
		return errors.New("the file has other hard links, and may belong to another user")
	}
	return nil
}

// isTrustedUID reports whether uid is root or the process's user, or ownership checks are off.
func isTrustedUID(uid int) bool { return uid == 0 || uid == os.Geteuid() || skipOwnershipChecks() }

// skipOwnershipChecks reports whether REDOUBT_TRUST_LOCAL_USERS disables the file ownership checks.
// The container image sets it, because the host decides who owns mounted volumes.
func skipOwnershipChecks() bool { return os.Getenv("REDOUBT_TRUST_LOCAL_USERS") == "1" }

func userName(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return "user " + u.Username
	}
	return "user " + id
}
