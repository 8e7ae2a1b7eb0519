package shell

import (
	"context"
	"io/fs"
	"syscall"
	"time"

	"golang.org/x/sys/windows"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// errNotEmpty is the error from removing a nonempty directory.
const errNotEmpty = windows.ERROR_DIR_NOT_EMPTY

// fillOwnerAndAtime sets the owner, group and access time in stat. Owner and group stay empty if
// the security descriptor is unreadable.
func (l *localFS) fillOwnerAndAtime(name string, info fs.FileInfo, stat *dfs.FileStatus) {
	if sys, ok := info.Sys().(*syscall.Win32FileAttributeData); ok {
		stat.AccessTime = time.Unix(0, sys.LastAccessTime.Nanoseconds()).UnixMilli()
	}

	const wanted = windows.OWNER_SECURITY_INFORMATION | windows.GROUP_SECURITY_INFORMATION
	descriptor, err := windows.GetNamedSecurityInfo(name, windows.SE_FILE_OBJECT, wanted)
	if err != nil {
		return
	}
	if sid, _, err := descriptor.Owner(); err == nil {
		stat.Owner = l.accountName(sid)
	}
	if sid, _, err := descriptor.Group(); err == nil {
		stat.Group = l.accountName(sid)
	}
}

// accountName returns the name of a user or group without its domain, as Java does.
func (l *localFS) accountName(sid *windows.SID) string {
	if sid == nil {
		return ""
	}
	id := sid.String()

	l.mu.Lock()
	defer l.mu.Unlock()
	if cached, ok := l.accounts[id]; ok {
		return cached
	}

	name, _, _, err := sid.LookupAccount("")
	if err != nil {
		name = id
	}
	if l.accounts == nil {
		l.accounts = map[string]string{}
	}
	l.accounts[id] = name
	return name
}

func (l *localFS) diskUsage(_ context.Context, path string) (dfs.FsStats, error) {
	fail := func(err error) (dfs.FsStats, error) {
		return dfs.FsStats{}, &fs.PathError{Op: "disk space", Path: path, Err: err}
	}
	widePath, err := windows.UTF16PtrFromString(cli.ToOSPath(path))
	if err != nil {
		return fail(err)
	}

	var available, total, free uint64
	if err := windows.GetDiskFreeSpaceEx(widePath, &available, &total, &free); err != nil {
		return fail(err)
	}
	return dfs.FsStats{Capacity: int64(total), Used: int64(total - free), Remaining: int64(available)}, nil
}

// hasLocalAccess reports whether this process has the wanted access to path. On a directory,
// FILE_READ_DATA means listing it and FILE_WRITE_DATA means adding a file.
func hasLocalAccess(path string, want dfs.Access) bool {
	widePath, err := windows.UTF16PtrFromString(cli.ToOSPath(path))
	if err != nil {
		return false
	}

	var access uint32
	if want&dfs.Read != 0 {
		access |= windows.FILE_READ_DATA
	}
	if want&dfs.Write != 0 {
		access |= windows.FILE_WRITE_DATA
	}

	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	handle, err := windows.CreateFile(widePath, access, share, nil,
		windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return false
	}
	return windows.CloseHandle(handle) == nil
}
