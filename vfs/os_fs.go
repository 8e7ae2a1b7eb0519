package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// DefaultPerm is the mode of directories that hold durable files, as in HDFS. Block files do not
// carry HDFS permissions, so other local users must not be able to read them.
const DefaultPerm fs.FileMode = 0o700

// OS returns the operating system's file system. New directories have mode 0700, and files 0600.
func OS() FS { return OSPerm(DefaultPerm) }

// OSPerm is like OS, but creates directories with dirMode, and files with the same mode minus the
// execute bits.
func OSPerm(dirMode fs.FileMode) FS { return osFS{perm: dirMode.Perm()} }

type osFS struct {
	perm     fs.FileMode
	volatile bool    // whether to skip syncing new directories; see NoSync
	root     *osRoot // the directory from which names are resolved; nil unless this is a Root
}

type osFile struct{ *os.File }

// osRoot is a directory that OpenRoot has opened.
type osRoot struct {
	dir    string // the clean path by which it was opened
	handle *os.File
}

// osPath is a name in the form that system calls need.
type osPath struct {
	root *osRoot // nil if name is absolute or relative to the working directory
	fd   uintptr // the descriptor of root
	name string
}

// withPath calls do with the resolved name, and wraps its error. A concurrent Close of the root
// takes effect after do has returned.
func (o osFS) withPath(op, name string, do func(osPath) error) (err error) {
	if o.root == nil {
		err = do(osPath{name: name})
	} else {
		err = o.root.withPath(name, do)
	}
	if err != nil {
		return toUnixError(newPathError(op, name, err))
	}
	return nil
}

func (r *osRoot) withPath(name string, do func(osPath) error) error {
	rest, ok := cutDir(cleanName(name), r.dir)
	if !ok {
		return errOutsideRoot
	}

	raw, err := r.handle.SyscallConn()
	if err != nil {
		return err
	}
	closeErr := raw.Control(func(fd uintptr) { err = do(osPath{root: r, fd: fd, name: rest}) })
	if closeErr != nil {
		return fs.ErrClosed
	}
	return err
}

func (o osFS) Open(name string) (File, error) {
	return wrapOSFile(o.openFile("open", name, os.O_RDONLY, 0))
}

func (o osFS) OpenWrite(name string) (File, error) {
	return wrapOSFile(o.openFile("open", name, os.O_RDWR, 0))
}

func (o osFS) Create(name string) (File, error) {
	return wrapOSFile(o.openFile("open", name, os.O_RDWR|os.O_CREATE|os.O_EXCL, o.perm&0o666))
}

func wrapOSFile(f *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// openFile opens name, and fails if its last component is a symbolic link. A Root follows no
// symbolic link in any component.
func (o osFS) openFile(op, name string, flags int, perm fs.FileMode) (f *os.File, err error) {
	err = o.withPath(op, name, func(p osPath) (err error) {
		f, err = p.open(name, flags, perm)
		return mapSymlinkError(err)
	})
	return f, err
}

// waitIfOutOfFDs sleeps briefly and returns true if an open should be retried because the process
// ran out of file descriptors. It allows 20 retries: the shortage should be brief, because excess
// connections are closed immediately.
func waitIfOutOfFDs(err error, attempt int) bool {
	if attempt >= 20 || !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) {
		return false
	}
	time.Sleep(10 * time.Millisecond)
	return true
}

// mapSymlinkError converts the kernel's error for an unfollowed symbolic link to ErrLink.
func mapSymlinkError(err error) error {
	if err == syscall.ELOOP || err == syscall.EMLINK {
		return ErrLink
	}
	return err
}

// MkdirAll creates dir and its missing parents. In a Root they get the FS's own mode. Elsewhere
// they get mode 0755, so that other users can traverse them.
func (o osFS) MkdirAll(dir string) error {
	if o.root == nil {
		return o.mkdirAllOnTrustedPath(filepath.Clean(dir))
	}

	rest, ok := cutDir(cleanName(dir), o.root.dir)
	if !ok {
		return newPathError("mkdir", dir, errOutsideRoot)
	}
	current := o.root.dir
	for part := range strings.SplitSeq(rest, "/") {
		current = filepath.Join(current, part)
		if err := o.mkdir(current, o.perm); err != nil {
			return err
		}
	}
	return nil
}

// mkdir creates dir, unless it exists, and syncs its parent, which must exist.
func (o osFS) mkdir(dir string, perm fs.FileMode) error {
	switch entry, err := o.Stat(dir); {
	case errors.Is(err, ErrLink):
		return newPathError("mkdir", dir, ErrLink)
	case entry.Dir:
		return nil
	case err == nil:
		return newPathError("mkdir", dir, syscall.ENOTDIR)
	}

	err := o.withPath("mkdir", dir, func(p osPath) error { return p.mkdir(perm) })
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	if o.volatile {
		return nil
	}
	return o.SyncDir(filepath.Dir(dir))
}

func (o osFS) Remove(name string) error { return o.withPath("remove", name, osPath.remove) }

func (o osFS) Rename(oldName, newName string) error {
	return o.withPath("rename", oldName, func(from osPath) error {
		return o.withPath("to", newName, from.rename)
	})
}

// openDir opens a directory. A Root follows no symbolic links.
func (o osFS) openDir(op, dir string) (*os.File, error) {
	if o.root != nil {
		return o.openFile(op, dir, os.O_RDONLY, 0)
	}
	return os.Open(dir)
}

func (o osFS) ReadDir(dir string) ([]Entry, error) {
	handle, err := o.openDir("readdir", dir)
	if err != nil {
		return nil, err
	}
	defer handle.Close()

	list, err := handle.ReadDir(-1)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b os.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return statDirEntries(handle, list)
}

func (o osFS) Stat(name string) (e Entry, err error) {
	err = o.withPath("stat", name, func(p osPath) (err error) {
		e, err = p.stat(filepath.Base(name))
		return err
	})
	return e, err
}

func (o osFS) Usage(name string) (u Usage, err error) {
	err = o.withPath("statfs", name, func(p osPath) (err error) {
		u, err = p.usage()
		return err
	})
	return u, err
}

// Lock takes a kernel file lock, which ends with the process, so a crash does not block a restart.
// It writes "pid@host" into the file so that another process can name the holder.
func (o osFS) Lock(name string) (io.Closer, error) {
	file, err := o.openFile("lock", name, os.O_RDWR|os.O_CREATE|nonBlock, o.perm&0o666)
	if err != nil {
		return nil, err
	}

	info, err := file.Stat()
	if err == nil {
		err = checkLockFile(info)
	}
	if err != nil {
		_ = file.Close()
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}

	if err := flock(file); err != nil {
		holder := make([]byte, 256)
		n, _ := file.ReadAt(holder, 0)
		_ = file.Close()
		if err != ErrLocked {
			return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
		}
		if who := strings.TrimSpace(string(holder[:n])); who != "" {
			err = fmt.Errorf("held by process %q: %w", who, err)
		}
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}

	// The holder's name is informational, so errors are ignored.
	host, _ := os.Hostname()
	self := fmt.Sprintf("%d@%s\n", os.Getpid(), host)
	if err := file.Truncate(0); err == nil {
		_, _ = file.WriteAt([]byte(self), 0)
	}
	return lockedFile{file, info}, nil
}

// lockedFile is a file on which this process holds a lock.
type lockedFile struct {
	file *os.File
	info fs.FileInfo
}

// Close releases the lock and closes the file.
func (l lockedFile) Close() error {
	funlock(l.file)
	return l.file.Close()
}

// Size returns the size in bytes.
func (f osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}
