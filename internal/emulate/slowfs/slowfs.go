// Package slowfs emulates disks of a given speed, for measurements that must not depend on the
// machine's real disks. Each disk has a rate in bytes per second and a latency, counts its bytes,
// and can be unplugged while in use.
//
// A disk serves one operation at a time. A read or write takes its size divided by the rate, plus
// the latency (a seek) unless it continues where the previous one in the same file ended. A sync or
// a directory change also takes the latency. Operations that a kernel serves from memory, such as
// open, stat and readdir, take no time.
//
// If the real disk may be slower than the emulated ones, use vfs.NoSync underneath.
package slowfs

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/internal/emulate/pace"
	"redoubt/vfs"
)

// Disk is an emulated disk, safe for concurrent use. The zero value has no latency or rate limit.
type Disk struct {
	line      pace.Line
	latency   atomic.Int64 // seek latency in nanoseconds
	unplugged atomic.Bool

	bytesRead, bytesWritten atomic.Int64
	reads, writes, syncs    atomic.Int64
	seeks                   atomic.Int64
}

// NewDisk returns a disk with the given rate (0 is unlimited) and latency.
func NewDisk(bytesPerSecond int64, latency time.Duration) *Disk {
	d := &Disk{}
	d.SetLimits(bytesPerSecond, latency)
	return d
}

// SetLimits changes the rate and the latency for future operations.
func (d *Disk) SetLimits(bytesPerSecond int64, latency time.Duration) {
	d.line.SetRate(bytesPerSecond)
	d.latency.Store(int64(max(0, latency)))
}

// Unplug makes every operation fail with EIO until Plug is called. The files are preserved.
func (d *Disk) Unplug() { d.unplugged.Store(true) }

// Plug reverses Unplug.
func (d *Disk) Plug() { d.unplugged.Store(false) }

// Counters holds a disk's I/O totals since its creation.
type Counters struct {
	BytesRead    int64 `json:"bytesRead"`
	BytesWritten int64 `json:"bytesWritten"`
	Reads        int64 `json:"reads"`
	Writes       int64 `json:"writes"`
	Syncs        int64 `json:"syncs"`
	Seeks        int64 `json:"seeks"` // operations that incurred the seek latency
}

// Add returns the field-wise sum of two sets of disk counters.
func (c Counters) Add(other Counters) Counters {
	return Counters{
		BytesRead:    c.BytesRead + other.BytesRead,
		BytesWritten: c.BytesWritten + other.BytesWritten,
		Reads:        c.Reads + other.Reads,
		Writes:       c.Writes + other.Writes,
		Syncs:        c.Syncs + other.Syncs,
		Seeks:        c.Seeks + other.Seeks,
	}
}

// Sub returns the field-wise difference of two sets of disk counters.
func (c Counters) Sub(other Counters) Counters {
	return Counters{
		BytesRead:    c.BytesRead - other.BytesRead,
		BytesWritten: c.BytesWritten - other.BytesWritten,
		Reads:        c.Reads - other.Reads,
		Writes:       c.Writes - other.Writes,
		Syncs:        c.Syncs - other.Syncs,
		Seeks:        c.Seeks - other.Seeks,
	}
}

// Counters returns the disk's I/O totals so far.
func (d *Disk) Counters() Counters {
	return Counters{
		BytesRead:    d.bytesRead.Load(),
		BytesWritten: d.bytesWritten.Load(),
		Reads:        d.reads.Load(),
		Writes:       d.writes.Load(),
		Syncs:        d.syncs.Load(),
		Seeks:        d.seeks.Load(),
	}
}

// BusyTime returns the total time that the disk has been busy.
func (d *Disk) BusyTime() time.Duration { return d.line.BusyTime() }

// simulateSeekDelay emulates an operation that transfers no data and costs only the latency.
func (d *Disk) simulateSeekDelay() error {
	if d.unplugged.Load() {
		return syscall.EIO
	}
	d.seeks.Add(1)
	pace.Sleep(d.line.ReserveTransfer(0, time.Duration(d.latency.Load())), nil)
	return d.failIfUnplugged()
}

// failIfUnplugged returns EIO if the disk is unplugged.
func (d *Disk) failIfUnplugged() error {
	if d.unplugged.Load() {
		return syscall.EIO
	}
	return nil
}

// simulateTransferDelay waits for a transfer of n bytes. It fails if the disk is unplugged
// meanwhile.
func (d *Disk) simulateTransferDelay(n int, sequential bool) error {
	extra := time.Duration(0)
	if !sequential {
		d.seeks.Add(1)
		extra = time.Duration(d.latency.Load())
	}
	pace.Sleep(d.line.ReserveTransfer(n, extra), nil)
	return d.failIfUnplugged()
}

// FS is a file system on emulated disks. It is safe for concurrent use.
type FS struct {
	inner vfs.FS
	*mountTable
}

// mountTable is the state that an FS shares with its roots.
type mountTable struct {
	mounts    []mount // mount points, longest directory first
	unlimited Disk    // unthrottled disk for paths outside all mounts
	temp      atomic.Uint64
}

type mount struct {
	dir  string
	disk *Disk
}

// New returns a file system that mounts each disk at its directory on top of inner. A path belongs
// to the longest matching directory. Paths outside all of them are not throttled.
func New(inner vfs.FS, disks map[string]*Disk) *FS {
	f := &FS{inner, &mountTable{}}
	for dir, disk := range disks {
		// Keep the longest directory first, because diskForPath takes the first match.
		m := mount{path.Clean(dir), disk}
		i := 0
		for i < len(f.mounts) && len(f.mounts[i].dir) >= len(m.dir) {
			i++
		}
		f.mounts = append(f.mounts[:i], append([]mount{m}, f.mounts[i:]...)...)
	}
	return f
}

func (f *FS) diskForPath(name string) *Disk {
	name = path.Clean(name)
	for _, m := range f.mounts {
		rest, ok := strings.CutPrefix(name, m.dir)
		if ok && (rest == "" || rest[0] == '/' || m.dir == "/") {
			return m.disk
		}
	}
	return &f.unlimited
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// Open opens a file for reading.
func (f *FS) Open(name string) (vfs.File, error) { return f.open("open", name, f.inner.Open) }

// OpenWrite opens a file for writing.
func (f *FS) OpenWrite(name string) (vfs.File, error) {
	return f.open("open", name, f.inner.OpenWrite)
}

// Create creates a file, which costs one seek.
func (f *FS) Create(name string) (vfs.File, error) {
	if err := f.diskForPath(name).simulateSeekDelay(); err != nil {
		return nil, pathError("create", name, err)
	}
	return f.open("create", name, f.inner.Create)
}

func (f *FS) open(op, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	disk := f.diskForPath(name)
	if err := disk.failIfUnplugged(); err != nil {
		return nil, pathError(op, name, err)
	}

	inner, err := open(name)
	if err != nil {
		return nil, err
	}
	return &file{disk: disk, name: name, inner: inner}, nil
}

// runMetadataOp runs a directory operation after waiting for one seek.
func (f *FS) runMetadataOp(op, name string, do func() error) error {
	if err := f.diskForPath(name).simulateSeekDelay(); err != nil {
		return pathError(op, name, err)
	}
	return do()
}

// MkdirAll creates a directory and its parents.
func (f *FS) MkdirAll(dir string) error {
	return f.runMetadataOp("mkdir", dir, func() error { return f.inner.MkdirAll(dir) })
}

// Remove removes a file or directory.
func (f *FS) Remove(name string) error {
	return f.runMetadataOp("remove", name, func() error { return f.inner.Remove(name) })
}

// Rename renames a file. It fails with EXDEV across disks.
func (f *FS) Rename(oldName, newName string) error {
	if f.diskForPath(oldName) != f.diskForPath(newName) {
		return pathError("rename", oldName, syscall.EXDEV)
	}
	return f.runMetadataOp("rename", oldName, func() error { return f.inner.Rename(oldName, newName) })
}

// SyncDir makes a directory's entries durable.
func (f *FS) SyncDir(dir string) error {
	return f.runMetadataOp("sync", dir, func() error {
		f.diskForPath(dir).syncs.Add(1)
		return f.inner.SyncDir(dir)
	})
}

// ReadDir lists a directory.
func (f *FS) ReadDir(dir string) ([]vfs.Entry, error) {
	if err := f.diskForPath(dir).failIfUnplugged(); err != nil {
		return nil, pathError("readdir", dir, err)
	}
	return f.inner.ReadDir(dir)
}

// Stat returns the entry for name.
func (f *FS) Stat(name string) (vfs.Entry, error) {
	if err := f.diskForPath(name).failIfUnplugged(); err != nil {
		return vfs.Entry{}, pathError("stat", name, err)
	}
	return f.inner.Stat(name)
}

// Publish atomically replaces a file. Each of its steps is a separate disk operation.
func (f *FS) Publish(name string, write func(w io.Writer) error) error {
	return vfs.PublishWith(f, name, vfs.TempFileName(name, f.temp.Add(1)), write)
}

// Lock locks a file.
func (f *FS) Lock(name string) (io.Closer, error) {
	if err := f.diskForPath(name).failIfUnplugged(); err != nil {
		return nil, pathError("lock", name, err)
	}
	return f.inner.Lock(name)
}

// OpenRoot opens a storage directory. It fails if the emulated disk is unplugged.
func (f *FS) OpenRoot(dir string) (vfs.Root, error) {
	if err := f.diskForPath(dir).failIfUnplugged(); err != nil {
		return vfs.Root{}, pathError("protect", dir, err)
	}
	return vfs.WrapRoot(f.inner, dir, func(inner vfs.FS) vfs.FS { return &FS{inner, f.mountTable} })
}

// Usage returns the space usage of the underlying file system.
func (f *FS) Usage(name string) (vfs.Usage, error) {
	if err := f.diskForPath(name).failIfUnplugged(); err != nil {
		return vfs.Usage{}, pathError("usage", name, err)
	}
	return f.inner.Usage(name)
}

var _ vfs.FS = (*FS)(nil)

// file is an open file on a disk.
type file struct {
	disk  *Disk
	name  string
	inner vfs.File
	next  atomic.Int64 // offset where the last transfer ended
}

// SyscallConn returns the underlying descriptor. I/O through it bypasses the emulated disk.
func (f *file) SyscallConn() (syscall.RawConn, error) {
	if inner, ok := f.inner.(syscall.Conn); ok {
		return inner.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if err := f.disk.failIfUnplugged(); err != nil {
		return 0, pathError("read", f.name, err)
	}

	n, err := f.inner.ReadAt(p, off)
	if n > 0 {
		f.disk.reads.Add(1)
		f.disk.bytesRead.Add(int64(n))
		sequential := f.next.Swap(off+int64(n)) == off
		if diskErr := f.disk.simulateTransferDelay(n, sequential); diskErr != nil {
			return 0, pathError("read", f.name, diskErr)
		}
	}
	return n, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if err := f.disk.failIfUnplugged(); err != nil {
		return 0, pathError("write", f.name, err)
	}

	n, err := f.inner.WriteAt(p, off)
	f.disk.writes.Add(1)
	f.disk.bytesWritten.Add(int64(n))

	sequential := f.next.Swap(off+int64(n)) == off
	if diskErr := f.disk.simulateTransferDelay(n, sequential); diskErr != nil {
		return 0, pathError("write", f.name, diskErr)
	}
	return n, err
}

func (f *file) Sync() error {
	if err := f.disk.simulateSeekDelay(); err != nil {
		return pathError("sync", f.name, err)
	}
	f.disk.syncs.Add(1)
	return f.inner.Sync()
}

func (f *file) Truncate(size int64) error {
	if err := f.disk.simulateSeekDelay(); err != nil {
		return pathError("truncate", f.name, err)
	}
	return f.inner.Truncate(size)
}

func (f *file) Size() (int64, error) {
	if err := f.disk.failIfUnplugged(); err != nil {
		return 0, pathError("stat", f.name, err)
	}
	return f.inner.Size()
}

func (f *file) Close() error { return f.inner.Close() }

// DropUnsynced discards the underlying file's unsynced data. faultfs calls it after a failed sync.
func (f *file) DropUnsynced() {
	if d, ok := f.inner.(interface{ DropUnsynced() }); ok {
		d.DropUnsynced()
	}
}

// IsLinked reports whether the file's name still refers to this open file. It fails if the emulated
// disk is unplugged.
func (f *file) IsLinked() (bool, error) {
	if err := f.disk.failIfUnplugged(); err != nil {
		return false, pathError("stat", f.name, err)
	}
	return vfs.IsLinked(f.inner)
}
