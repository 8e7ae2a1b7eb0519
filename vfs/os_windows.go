package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// openNoSymlink opens path and rejects a link or junction in its last component. Unlike package os,
// it sets FILE_SHARE_DELETE, so the block store can rename, replace and remove open files.
func openNoSymlink(displayName, path string, flags int, _ fs.FileMode, _ bool) (*os.File, error) {
	access := uint32(windows.GENERIC_READ)
	if flags&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	how := uint32(windows.OPEN_EXISTING)
	switch {
	case flags&os.O_EXCL != 0:
		how = windows.CREATE_NEW
	case flags&os.O_CREATE != 0:
		how = windows.OPEN_ALWAYS
	}
	for try := 0; ; try++ {
		h, err := createFile(path, access, how, windows.FILE_FLAG_OPEN_REPARSE_POINT|windows.FILE_FLAG_BACKUP_SEMANTICS)
		if err == nil {
			if err = rejectReparsePoint(h); err == nil {
				return os.NewFile(uintptr(h), displayName), nil
			}
			_ = windows.CloseHandle(h)
			return nil, err
		}
		if errors.Is(err, windows.ERROR_PATH_NOT_FOUND) && hasFileAncestor(path) {
			return nil, syscall.ENOTDIR
		}
		if err = addUnixErrno(err); !waitIfOutOfFDs(err, try) {
			return nil, err
		}
	}
}

func rejectReparsePoint(h windows.Handle) error {
	var info windows.ByHandleFileInformation
	if err := windows.GetFileInformationByHandle(h, &info); err != nil {
		return err
	}
	if info.FileAttributes&windows.FILE_ATTRIBUTE_REPARSE_POINT != 0 {
		return syscall.ELOOP
	}
	return nil
}

func createFile(name string, access, disposition, attributes uint32) (windows.Handle, error) {
	p, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return windows.InvalidHandle, err
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	return windows.CreateFile(p, access, share, nil, disposition, attributes, 0)
}

// hasFileAncestor reports whether a parent component of name is a file and not a directory. Windows
// reports that case with the same error as a missing directory.
func hasFileAncestor(name string) bool {
	for dir := filepath.Dir(name); ; dir = filepath.Dir(dir) {
		if st, err := os.Stat(dir); err == nil {
			return !st.IsDir()
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// rename renames a file, even if the target is open. If MoveFileEx fails, as it does for an open
// target, rename retries with POSIX semantics (NTFS since Windows 10 1607).
func rename(oldName, newName string) error {
	err := moveFile(oldName, newName)
	if err != nil {
		return toUnixError(&os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err})
	}
	return nil
}

func moveFile(oldName, newName string) error {
	from, err := windows.UTF16PtrFromString(oldName)
	if err != nil {
		return err
	}
	to, err := windows.UTF16FromString(newName)
	if err != nil {
		return err
	}
	err = windows.MoveFileEx(from, &to[0], windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
	if err != windows.ERROR_ACCESS_DENIED && err != windows.ERROR_SHARING_VIOLATION {
		return err
	}
	if st, serr := os.Stat(newName); serr != nil || st.IsDir() {
		return err
	}
	if perr := renameWithPOSIXSemantics(oldName, newName); perr != nil {
		return err // return MoveFileEx's error, which is more informative
	}
	return nil
}

// renameInfo is FILE_RENAME_INFO with space for the longest path.
type renameInfo struct {
	flags  uint32
	root   windows.Handle
	length uint32
	name   [windows.MAX_LONG_PATH]uint16
}

func renameWithPOSIXSemantics(oldName, newName string) error {
	target, err := filepath.Abs(newName)
	if err != nil {
		return err
	}
	to, err := windows.UTF16FromString(target)
	if err != nil {
		return err
	}
	info := renameInfo{flags: windows.FILE_RENAME_REPLACE_IF_EXISTS | windows.FILE_RENAME_POSIX_SEMANTICS}
	if len(to) > len(info.name) {
		return windows.ERROR_FILENAME_EXCED_RANGE
	}
	copy(info.name[:], to)
	info.length = uint32(len(to)-1) * 2
	h, err := createFile(oldName, windows.DELETE|windows.SYNCHRONIZE, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h)
	return windows.SetFileInformationByHandle(h, windows.FileRenameInfoEx, (*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
}

// SyncDir flushes the directory's handle, which on NTFS writes the metadata log. On file systems
// that cannot flush a directory (FAT, network shares) it ignores the error, because they offer no
// other way to sync.
func (osFS) SyncDir(dir string) error {
	fail := func(err error) error { return toUnixError(&fs.PathError{Op: "sync", Path: dir, Err: err}) }
	h, err := createFile(dir, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
	if err != nil {
		return fail(err)
	}
	err = windows.FlushFileBuffers(h)
	if cerr := windows.CloseHandle(h); err == nil {
		err = cerr
	}
	switch err {
	case nil, windows.ERROR_INVALID_FUNCTION, windows.ERROR_NOT_SUPPORTED, windows.ERROR_ACCESS_DENIED:
		return nil
	}
	return fail(err)
}

// flock locks a byte far past the end of the file. Windows locks are mandatory, and a process that
// is refused the lock must still be able to read who holds it.
func flock(f *os.File) error {
	at := windows.Overlapped{OffsetHigh: 1 << 30}
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &at)
	if err == windows.ERROR_LOCK_VIOLATION || err == windows.ERROR_IO_PENDING {
		return ErrLocked
	}
	return err
}

// Usage returns the space of the volume that holds name.
func (osFS) Usage(name string) (Usage, error) {
	fail := func(err error) (Usage, error) {
		return Usage{}, toUnixError(&fs.PathError{Op: "disk space", Path: name, Err: err})
	}
	st, err := os.Stat(name)
	if err != nil {
		return Usage{}, err
	}
	dir := name
	if !st.IsDir() {
		dir = filepath.Dir(name)
	}
	p, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return fail(err)
	}
	var free, total, all uint64
	if err := windows.GetDiskFreeSpaceEx(p, &free, &total, &all); err != nil {
		return fail(err)
	}
	return Usage{Capacity: int64(total), Free: int64(free)}, nil
}

// WriteAt translates Windows errors such as "disk full" to their Unix equivalents.
func (f osFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, toUnixError(err)
}

// Truncate changes the file's size, and translates Windows errors to their Unix equivalents.
func (f osFile) Truncate(size int64) error {
	if size < 0 {
		return &fs.PathError{Op: "truncate", Path: f.Name(), Err: syscall.EINVAL}
	}
	return toUnixError(f.File.Truncate(size))
}

// Sync flushes the file's data, its size and the disk's cache.
func (f osFile) Sync() error { return toUnixError(f.File.Sync()) }

// unixErrors maps Windows errors to the Unix errors that callers check for.
var unixErrors = map[error]syscall.Errno{
	windows.ERROR_DISK_FULL:           syscall.ENOSPC,
	windows.ERROR_HANDLE_DISK_FULL:    syscall.ENOSPC,
	windows.ERROR_DISK_QUOTA_EXCEEDED: syscall.EDQUOT,
	windows.ERROR_DIR_NOT_EMPTY:       syscall.ENOTEMPTY,
	windows.ERROR_DIRECTORY:           syscall.ENOTDIR,
	windows.ERROR_TOO_MANY_OPEN_FILES: syscall.EMFILE,
	windows.ERROR_NO_SYSTEM_RESOURCES: syscall.ENFILE,
}

// addUnixErrno wraps a Windows error so that it also matches its Unix equivalent, if there is one.
func addUnixErrno(err error) error {
	errno, ok := err.(syscall.Errno)
	if !ok {
		return err
	}
	if unix, ok := unixErrors[errno]; ok {
		return errorWithUnixErrno{err, unix}
	}
	return err
}

// toUnixError makes err match its Unix equivalent with errors.Is, and keeps the Windows message.
func toUnixError(err error) error {
	var path *fs.PathError
	var link *os.LinkError
	switch {
	case errors.As(err, &path):
		path.Err = addUnixErrno(path.Err)
	case errors.As(err, &link):
		link.Err = addUnixErrno(link.Err)
	}
	return err
}

// errorWithUnixErrno is a Windows error that also matches a Unix errno.
type errorWithUnixErrno struct {
	error
	unix syscall.Errno
}

func (e errorWithUnixErrno) Unwrap() error        { return e.error }
func (e errorWithUnixErrno) Is(target error) bool { return target == e.unix }

// mkdirAllOnTrustedPath creates a directory and its missing parents, without ownership checks.
func (o osFS) mkdirAllOnTrustedPath(dir string) error {
	if _, err := os.Stat(dir); err != nil && filepath.Dir(dir) != dir {
		if err := o.mkdirAllOnTrustedPath(filepath.Dir(dir)); err != nil {
			return err
		}
	}
	return o.mkdir(dir, 0o755, os.Stat)
}

// CheckTrustedPath returns an error if dir does not exist. Windows has no ownership checks.
func CheckTrustedPath(dir string) error {
	_, err := os.Stat(dir)
	return err
}

// OpenLog opens a file for appending, and creates it and its directory if necessary.
func OpenLog(name string, perm fs.FileMode) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, perm)
}

// secureDir only resolves the symbolic links in dir; on Windows, ACLs control access.
func (osFS) secureDir(dir string) (resolved, warning string, err error) {
	resolved, err = filepath.EvalSymlinks(dir)
	if err == nil {
		resolved, err = filepath.Abs(resolved)
	}
	if err != nil {
		return "", "", err
	}
	info, err := os.Lstat(resolved)
	if err == nil && !info.IsDir() {
		err = &fs.PathError{Op: "protect", Path: dir, Err: syscall.ENOTDIR}
	}
	return resolved, "", err
}

// nonBlock is the open flag O_NONBLOCK, which Windows does not have.
const nonBlock = 0

// hasFileModes is false because Windows files ignore modes and inherit their directory's ACL.
const hasFileModes = false

// checkLockFile rejects anything but a regular file.
func checkLockFile(f *os.File) error {
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	return err
}

// funlock does nothing, because on Windows closing the file releases its lock.
func funlock(*os.File) {}
