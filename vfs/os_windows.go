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

// fullPath returns the path of p. That of a Root cannot come to lead elsewhere: it has no links,
// the handle keeps it from being renamed, and Windows mounts disks only on empty directories.
func (p osPath) fullPath() string {
	if p.root == nil {
		return p.name
	}
	return filepath.Join(p.root.handle.Name(), p.name)
}

func (p osPath) mkdir(perm fs.FileMode) error { return errors.Unwrap(os.Mkdir(p.fullPath(), perm)) }

func (p osPath) remove() error { return errors.Unwrap(os.Remove(p.fullPath())) }

// stat returns p's metadata under the name base. In a Root, it rejects a symbolic link.
func (p osPath) stat(base string) (Entry, error) {
	stat := os.Stat
	if p.root != nil && p.name != "." {
		stat = os.Lstat
	}
	info, err := stat(p.fullPath())
	if err != nil {
		return Entry{}, errors.Unwrap(err)
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		return Entry{}, ErrLink
	}

	e := entryFromInfo(info)
	e.Name = base
	return e, nil
}

func entryFromInfo(info os.FileInfo) Entry {
	e := Entry{Name: info.Name(), Dir: info.IsDir(), ModTime: info.ModTime()}
	if !e.Dir {
		e.Size = info.Size()
	}
	return e
}

func statDirEntries(_ *os.File, list []os.DirEntry) ([]Entry, error) {
	entries := make([]Entry, 0, len(list))
	for _, d := range list {
		if d.IsDir() {
			entries = append(entries, Entry{Name: d.Name(), Dir: true})
			continue
		}

		info, err := d.Info()
		if os.IsNotExist(err) {
			continue // the entry was removed after the directory was read
		}
		if err != nil {
			return nil, err
		}
		entries = append(entries, entryFromInfo(info))
	}
	return entries, nil
}

// open opens p and rejects a link or junction in its last component. Unlike package os,
// it sets FILE_SHARE_DELETE, so the block store can rename, replace and remove open files.
func (p osPath) open(displayName string, flags int, _ fs.FileMode) (*os.File, error) {
	path := p.fullPath()
	access := uint32(windows.GENERIC_READ)
	if flags&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	disposition := uint32(windows.OPEN_EXISTING)
	switch {
	case flags&os.O_EXCL != 0:
		disposition = windows.CREATE_NEW
	case flags&os.O_CREATE != 0:
		disposition = windows.OPEN_ALWAYS
	}

	for try := 0; ; try++ {
		const attributes = windows.FILE_FLAG_OPEN_REPARSE_POINT | windows.FILE_FLAG_BACKUP_SEMANTICS
		h, err := createFile(path, access, disposition, attributes)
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
func (p osPath) rename(to osPath) error { return moveFile(p.fullPath(), to.fullPath()) }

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

	h, err := createFile(oldName, windows.DELETE|windows.SYNCHRONIZE,
		windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h)
	return windows.SetFileInformationByHandle(h, windows.FileRenameInfoEx,
		(*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
}

// SyncDir flushes the directory's handle, which on NTFS writes the metadata log. On file systems
// that cannot flush a directory (FAT, network shares) it ignores the error, because they offer no
// other way to sync.
func (o osFS) SyncDir(dir string) error { return o.withPath("sync", dir, osPath.syncDir) }

func (p osPath) syncDir() error {
	h, err := createFile(p.fullPath(), windows.GENERIC_READ|windows.GENERIC_WRITE,
		windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
	if err != nil {
		return err
	}

	err = windows.FlushFileBuffers(h)
	if cerr := windows.CloseHandle(h); err == nil {
		err = cerr
	}

	switch err {
	case nil, windows.ERROR_INVALID_FUNCTION, windows.ERROR_NOT_SUPPORTED, windows.ERROR_ACCESS_DENIED:
		return nil
	}
	return err
}

// flock locks a byte far past the end of the file. Windows locks are mandatory, and a process that
// is refused the lock must still be able to read who holds it.
func flock(f *os.File) error {
	at := windows.Overlapped{OffsetHigh: 1 << 30}
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &at)
	if err == windows.ERROR_LOCK_VIOLATION || err == windows.ERROR_IO_PENDING {
		return ErrLocked
	}
	return err
}

// usage returns the space of the volume that holds p.
func (p osPath) usage() (Usage, error) {
	st, err := p.stat("")
	if err != nil {
		return Usage{}, err
	}
	dir := p.fullPath()
	if !st.Dir {
		dir = filepath.Dir(dir)
	}

	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return Usage{}, err
	}
	var free, total, all uint64
	if err := windows.GetDiskFreeSpaceEx(name, &free, &total, &all); err != nil {
		return Usage{}, err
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
	return o.mkdir(dir, 0o755)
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

// secureDir only resolves the symbolic links in dir and opens it; on Windows, ACLs control access.
// Package os omits FILE_SHARE_DELETE, so neither dir nor its parents can be renamed while it is open.
func (osFS) secureDir(dir string) (handle *os.File, warning string, err error) {
	resolved, err := filepath.EvalSymlinks(dir)
	if err == nil {
		resolved, err = filepath.Abs(resolved)
	}
	if err != nil {
		return nil, "", err
	}

	info, err := os.Lstat(resolved)
	if err != nil {
		return nil, "", err
	}
	if !info.IsDir() {
		return nil, "", &fs.PathError{Op: "protect", Path: dir, Err: syscall.ENOTDIR}
	}
	handle, err = os.Open(resolved)
	return handle, "", err
}

// nonBlock is the open flag O_NONBLOCK, which Windows does not have.
const nonBlock = 0

// hasFileModes is false because Windows files ignore modes and inherit their directory's ACL.
const hasFileModes = false

// checkLockFile rejects anything but a regular file.
func checkLockFile(info os.FileInfo) error {
	if !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	return nil
}

// funlock does nothing, because on Windows closing the file releases its lock.
func funlock(*os.File) {}
