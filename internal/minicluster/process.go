package minicluster

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"redoubt/internal/emulate/slownet"
	"redoubt/vfs"
)

var (
	errKilled      = errors.New("the node was killed")
	errNotInMemory = errors.New("a cluster with disks in memory cannot use other storage directories")
)

// process is one run of a node's server. Goroutines cannot be killed, so killing a process takes
// away its access to the disks and the network. Its server then shuts down without any effect.
type process struct {
	link   *slownet.Node
	fs     vfs.FS
	locks  sync.Map // the set of each open *processLock
	killed atomic.Bool

	// diskAccess is held for reading during each disk operation, and for writing to freeze the disks.
	diskAccess sync.RWMutex
}

// newProcess returns a process that finds the directories in memory there, and all others on host.
func newProcess(link *slownet.Node, host vfs.FS, memory map[string]*vfs.Mem) *process {
	p := &process{link: link}
	p.fs = &processFS{p, host, memory}
	return p
}

// freeze waits for the running disk operations. It blocks further ones, and all network traffic.
func (p *process) freeze() {
	p.diskAccess.Lock()
	p.link.BlockTraffic()
}

// killFrozen closes the sockets and releases the file locks of a frozen process. All its blocked
// and future disk operations fail.
func (p *process) killFrozen() {
	defer p.diskAccess.Unlock()
	p.killed.Store(true)
	p.link.Kill()
	for lock := range p.locks.Range {
		_ = lock.(*processLock).Close() // a lock has no data to lose
	}
}

// dial opens a connection. A killed process cannot, even if its node's link has been reconnected.
func (p *process) dial(ctx context.Context, addr string) (net.Conn, error) {
	if p.killed.Load() {
		return nil, errKilled
	}
	return p.link.Dial(ctx, addr)
}

// accessDisk runs an operation on the named file, unless p has been killed.
func accessDisk[V any](p *process, name string, op func() (V, error)) (V, error) {
	p.diskAccess.RLock()
	defer p.diskAccess.RUnlock()
	if p.killed.Load() {
		var none V
		return none, &fs.PathError{Op: "access", Path: name, Err: errKilled}
	}
	return op()
}

// changeDisk is accessDisk for an operation that returns only an error.
func changeDisk(p *process, name string, op func() error) error {
	_, err := accessDisk(p, name, func() (struct{}, error) { return struct{}{}, op() })
	return err
}

// processFS is the file system as a process sees it.
type processFS struct {
	p      *process
	base   vfs.FS
	memory map[string]*vfs.Mem // the disks that are mounted over base, by directory; read-only
}

// findDisk returns the file system that holds name.
func (f *processFS) findDisk(name string) vfs.FS {
	const separator = string(filepath.Separator)
	for dir, disk := range f.memory {
		if strings.HasPrefix(filepath.Clean(name)+separator, dir+separator) {
			return disk
		}
	}
	return f.base
}

func accessPath[V any](f *processFS, name string, op func(vfs.FS, string) (V, error)) (V, error) {
	return accessDisk(f.p, name, func() (V, error) {
		return op(f.findDisk(name), filepath.ToSlash(name))
	})
}

func (f *processFS) changePath(name string, op func(vfs.FS, string) error) error {
	return changeDisk(f.p, name, func() error { return op(f.findDisk(name), filepath.ToSlash(name)) })
}

func (f *processFS) open(name string, op func(vfs.FS, string) (vfs.File, error)) (vfs.File, error) {
	file, err := accessPath(f, name, op)
	if err != nil {
		return nil, err
	}
	return &processFile{f.p, name, file}, nil
}

func (f *processFS) Open(name string) (vfs.File, error) { return f.open(name, vfs.FS.Open) }

func (f *processFS) OpenWrite(name string) (vfs.File, error) {
	return f.open(name, vfs.FS.OpenWrite)
}

func (f *processFS) Create(name string) (vfs.File, error) { return f.open(name, vfs.FS.Create) }

func (f *processFS) MkdirAll(dir string) error { return f.changePath(dir, vfs.FS.MkdirAll) }

func (f *processFS) SyncDir(dir string) error { return f.changePath(dir, vfs.FS.SyncDir) }

func (f *processFS) Remove(name string) error {
	return f.changePath(name, func(disk vfs.FS, name string) error {
		if mem, ok := disk.(*vfs.Mem); ok {
			defer mem.ReclaimRemovedFiles()
		}
		return disk.Remove(name)
	})
}

func (f *processFS) Rename(oldName, newName string) error {
	return f.changePath(oldName, func(disk vfs.FS, oldName string) error {
		return disk.Rename(oldName, filepath.ToSlash(newName))
	})
}

func (f *processFS) ReadDir(dir string) ([]vfs.Entry, error) {
	return accessPath(f, dir, vfs.FS.ReadDir)
}

func (f *processFS) Stat(name string) (vfs.Entry, error) { return accessPath(f, name, vfs.FS.Stat) }

func (f *processFS) Usage(name string) (vfs.Usage, error) {
	return accessPath(f, name, vfs.FS.Usage)
}

func (f *processFS) Publish(name string, write func(io.Writer) error) error {
	return vfs.PublishWith(f, name, vfs.TempFileName(name, rand.Uint64()), write)
}

func (f *processFS) OpenRoot(dir string) (vfs.Root, error) {
	return accessPath(f, dir, func(disk vfs.FS, dir string) (vfs.Root, error) {
		// A real directory, such as an array's replacement disk, would survive a power failure intact.
		if _, isInMemory := disk.(*vfs.Mem); !isInMemory && f.memory != nil {
			return vfs.Root{}, &fs.PathError{Op: "open", Path: dir, Err: errNotInMemory}
		}
		return vfs.WrapRoot(disk, dir, func(root vfs.FS) vfs.FS { return &processFS{f.p, root, nil} })
	})
}

func (f *processFS) Lock(name string) (io.Closer, error) {
	return accessPath(f, name, func(disk vfs.FS, name string) (io.Closer, error) {
		inner, err := disk.Lock(name)
		if err != nil {
			return nil, err
		}
		lock := &processLock{f.p, inner, sync.OnceValue(inner.Close)}
		f.p.locks.Store(lock, nil)
		return lock, nil
	})
}

// processLock is a file lock that ends with its process.
type processLock struct {
	p       *process
	inner   io.Closer
	release func() error // closes inner once
}

func (l *processLock) Close() error {
	defer l.p.locks.Delete(l)
	return l.release()
}

func (l *processLock) IsLinked() (bool, error) { return vfs.IsLinked(l.inner) }

// processFile is an open file of a process. vfs.Sendfile does not accept it, so cannot bypass it.
type processFile struct {
	p     *process
	name  string
	inner vfs.File
}

func (f *processFile) ReadAt(b []byte, off int64) (int, error) {
	return accessDisk(f.p, f.name, func() (int, error) { return f.inner.ReadAt(b, off) })
}

func (f *processFile) WriteAt(b []byte, off int64) (int, error) {
	return accessDisk(f.p, f.name, func() (int, error) { return f.inner.WriteAt(b, off) })
}

func (f *processFile) Truncate(size int64) error {
	return changeDisk(f.p, f.name, func() error { return f.inner.Truncate(size) })
}

func (f *processFile) Sync() error { return changeDisk(f.p, f.name, f.inner.Sync) }

func (f *processFile) Size() (int64, error) { return accessDisk(f.p, f.name, f.inner.Size) }

func (f *processFile) Close() error { return f.inner.Close() }

func (f *processFile) IsLinked() (bool, error) { return vfs.IsLinked(f.inner) }

// SyscallConn returns the file's descriptor. Servers ask only for the read-only ones that they pass
// to short-circuit readers, which outlive a real process too.
func (f *processFile) SyscallConn() (syscall.RawConn, error) {
	if inner, ok := f.inner.(syscall.Conn); ok {
		return accessDisk(f.p, f.name, inner.SyscallConn)
	}
	return nil, errors.ErrUnsupported
}
