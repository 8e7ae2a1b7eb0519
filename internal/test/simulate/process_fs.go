package simulate

import (
	"bytes"
	"cmp"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// sectorSize is the unit that a disk writes atomically.
const sectorSize = 512

// diskRule decides how a fault affects a disk operation. It must not block or call a server.
type diskRule func(d *Disk, op faultfs.Op) diskOutcome

// diskOutcome is what a fault does to one disk operation. The zero value leaves it alone.
type diskOutcome struct {
	delay time.Duration   // extra time that the operation takes
	stall <-chan struct{} // the operation waits until this channel is closed
	err   error           // error to inject, or nil
	drop  bool            // whether a failed sync also keeps the data from ever reaching the disk
	// written is the number of bytes that reach the file before a write fails with err.
	written int
	// divert, if set, receives a write's data, which then never reaches the file. The write still
	// reports success.
	divert func(data []byte)
	// after, if set, is called once the disk operation has run, just before it returns.
	after func()
}

// addDiskRule applies a rule to all disk operations until the returned function is called.
func (c *Cluster) addDiskRule(rule diskRule) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.diskRules = append(slices.Clip(c.diskRules), &rule)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.diskRules = cloneWithout(c.diskRules, &rule)
	}
}

// diskLatency returns a random duration for op on a healthy disk. It is 0 unless
// [deterministic.Enabled], because sleeping with a mutex held could otherwise stall virtual time.
func (c *Cluster) diskLatency(op faultfs.Op) time.Duration {
	if !op.IsMutation() || !deterministic.Enabled() {
		return 0
	}
	limit := 50 * time.Microsecond
	if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
		limit = 2 * time.Millisecond
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.diskDelays.Int64N(int64(limit)))
}

// processFS is the vfs.FS of one simulated process. It routes each operation to a Disk by path,
// notifies observers and applies injected faults. Once the process is dead, every operation fails
// with [vfs.ErrPowerOff].
type processFS struct {
	c       *Cluster
	process *incarnation
	// In a vfs.Root, root is the open directory, and rootDisk the disk's contents when it was opened.
	root, rootDisk *vfs.Mem

	mu    sync.Mutex
	locks []io.Closer
}

// findDisk returns the disk whose directory contains the named file, or else the node's first disk.
func (f *processFS) findDisk(name string) *Disk {
	disks := f.process.node.Disks
	for _, d := range disks[1:] {
		if rest, ok := strings.CutPrefix(name, d.Dir); ok && (rest == "" || rest[0] == '/') {
			return d
		}
	}
	return disks[0]
}

// do runs op on d by calling execute with the disk's file system and the fault to inject, if any.
// It fails without that call if the process has died or the disk is destroyed.
func (f *processFS) do(d *Disk, op faultfs.Op, execute func(*vfs.Mem, diskOutcome) error) error {
	c, l := f.c, f.process
	if l.dead.Load() {
		return vfs.ErrPowerOff
	}
	if op.IsMutation() {
		c.recordDiskWrite(l.node)
		c.countEvent()
	}
	for _, o := range c.currentObservers() {
		if o.BeforeDiskOp != nil && !l.dead.Load() {
			o.BeforeDiskOp(d, op)
		}
	}
	if latency := c.diskLatency(op); latency > 0 {
		time.Sleep(latency)
	}
	outcome := f.applyDiskFaults(d, op)

	d.mu.Lock()
	var err error
	switch {
	case l.dead.Load():
		d.mu.Unlock()
		return vfs.ErrPowerOff
	case d.lost, f.root != nil && f.rootDisk != d.mem:
		err = syscall.EIO
	default:
		err = execute(cmp.Or(f.root, d.mem), outcome)
	}
	// A destroyed disk justifies an exit only for a NameNode that is starting.
	hasFailed := outcome.err != nil || d.lost && c.isNameNode(l.node) && l.nameServer.Load() == nil
	d.mu.Unlock()
	if hasFailed {
		l.recordDiskError(d)
	}

	if errno, ok := err.(syscall.Errno); ok {
		err = &fs.PathError{Op: string(op.Kind), Path: op.Name, Err: errno}
	}
	if outcome.after != nil {
		outcome.after()
	}
	for _, o := range c.currentObservers() {
		if o.AfterDiskOp != nil {
			o.AfterDiskOp(d, op, err)
		}
	}
	return err
}

// applyDiskFaults sleeps for any delays that active faults add to op. It returns the first outcome
// that fails or diverts op, or the zero outcome.
func (f *processFS) applyDiskFaults(d *Disk, op faultfs.Op) diskOutcome {
	f.c.mu.Lock()
	rules := f.c.diskRules
	f.c.mu.Unlock()
	ctx := f.process.ctx
	for _, rule := range rules {
		if f.process.dead.Load() || d.IsLost() {
			break
		}
		outcome, began := (*rule)(d, op), time.Now()
		if outcome.delay > 0 {
			_ = backoff.Sleep(ctx, outcome.delay) // the caller notices if the process has died
		}
		if outcome.stall != nil {
			timeout := time.AfterFunc(f.c.chooseStallTimeout(d), func() { f.c.reportStallTimeout(d) })
			select {
			case <-outcome.stall:
			case <-ctx.Done():
			}
			timeout.Stop()
		}
		if outcome.delay > 0 || outcome.stall != nil {
			d.lastDelay.Store(&period{began, time.Now()})
		}
		if outcome.err != nil || outcome.divert != nil {
			return outcome
		}
	}
	return diskOutcome{}
}

// period is an interval of virtual time.
type period struct{ began, ended time.Time }

// chooseStallTimeout returns how long d must stall before its server may give up on it. Only a
// disk that has a substitute may be given up during a brief delay.
func (c *Cluster) chooseStallTimeout(d *Disk) time.Duration {
	if !c.isRedundantDisk(d) {
		return maxBriefDelay + time.Second
	}

	// A server times a write together with its sync, so a delay that has only just ended counts.
	if last := d.lastDelay.Load(); last != nil && time.Since(last.ended) < 50*time.Millisecond {
		return vfs.DefaultStallTimeout - time.Since(last.began)
	}
	return vfs.DefaultStallTimeout
}

func (c *Cluster) reportStallTimeout(d *Disk) {
	d.hadFault.Store(true)
	for _, o := range c.currentObservers() {
		if o.StallTimeout != nil {
			o.StallTimeout(d)
		}
	}
}

// runPathOp calls execute on the disk that holds the path op.Name, unless a fault injects an error.
func (f *processFS) runPathOp(op faultfs.Op, execute func(*vfs.Mem) error) error {
	return f.do(f.findDisk(op.Name), op, func(mem *vfs.Mem, outcome diskOutcome) error {
		if outcome.err != nil {
			return outcome.err
		}
		return execute(mem)
	})
}

// runPathOpWithResult is like runPathOp, for file system operations that return a value.
func runPathOpWithResult[T any](f *processFS, kind faultfs.Kind, name string,
	execute func(*vfs.Mem, string) (T, error),
) (result T, err error) {
	err = f.runPathOp(faultfs.Op{Kind: kind, Name: name}, func(mem *vfs.Mem) (err error) {
		result, err = execute(mem, name)
		return err
	})
	return result, err
}

func (f *processFS) open(kind faultfs.Kind, name string,
	open func(*vfs.Mem, string) (vfs.File, error),
) (vfs.File, error) {
	return runPathOpWithResult(f, kind, name, func(mem *vfs.Mem, name string) (vfs.File, error) {
		file, err := open(mem, name)
		if err != nil {
			return nil, err
		}
		return &processFile{fs: f, disk: f.findDisk(name), mem: mem, name: name, file: file}, nil
	})
}

func (f *processFS) Open(name string) (vfs.File, error) {
	return f.open(faultfs.Open, name, (*vfs.Mem).Open)
}

func (f *processFS) OpenWrite(name string) (vfs.File, error) {
	return f.open(faultfs.Open, name, (*vfs.Mem).OpenWrite)
}

func (f *processFS) Create(name string) (vfs.File, error) {
	return f.open(faultfs.Create, name, (*vfs.Mem).Create)
}

func (f *processFS) MkdirAll(dir string) error {
	op := faultfs.Op{Kind: faultfs.Mkdir, Name: dir}
	return f.runPathOp(op, func(mem *vfs.Mem) error { return mem.MkdirAll(dir) })
}

func (f *processFS) Remove(name string) error {
	op := faultfs.Op{Kind: faultfs.Remove, Name: name}
	return f.runPathOp(op, func(mem *vfs.Mem) error { return mem.Remove(name) })
}

func (f *processFS) Rename(oldName, newName string) error {
	op := faultfs.Op{Kind: faultfs.Rename, Name: oldName, To: newName}
	return f.runPathOp(op, func(mem *vfs.Mem) error {
		if f.findDisk(oldName) != f.findDisk(newName) {
			return syscall.EXDEV
		}
		return mem.Rename(oldName, newName)
	})
}

func (f *processFS) SyncDir(dir string) error {
	op := faultfs.Op{Kind: faultfs.SyncDir, Name: dir}
	return f.runPathOp(op, func(mem *vfs.Mem) error { return mem.SyncDir(dir) })
}

func (f *processFS) ReadDir(dir string) ([]vfs.Entry, error) {
	return runPathOpWithResult(f, faultfs.ReadDir, dir, (*vfs.Mem).ReadDir)
}

func (f *processFS) Stat(name string) (vfs.Entry, error) {
	return runPathOpWithResult(f, faultfs.Stat, name, (*vfs.Mem).Stat)
}

func (f *processFS) OpenRoot(dir string) (vfs.Root, error) {
	return runPathOpWithResult(f, faultfs.Protect, dir, func(mem *vfs.Mem, dir string) (vfs.Root, error) {
		return vfs.WrapRoot(mem, dir, func(root vfs.FS) vfs.FS {
			return &processFS{c: f.c, process: f.process, root: root.(*vfs.Mem), rootDisk: mem}
		})
	})
}

func (f *processFS) Usage(name string) (vfs.Usage, error) {
	return runPathOpWithResult(f, faultfs.Usage, name, (*vfs.Mem).Usage)
}

func (f *processFS) Publish(name string, write func(w io.Writer) error) error {
	temp := vfs.TempFileName(name, f.process.node.tempFiles.Add(1))
	return vfs.PublishWith(f, name, temp, write)
}

func (f *processFS) Lock(name string) (io.Closer, error) {
	return runPathOpWithResult(f, faultfs.Lock, name, func(mem *vfs.Mem, name string) (io.Closer, error) {
		owner := f.process.fs
		owner.mu.Lock()
		defer owner.mu.Unlock()
		if f.process.dead.Load() { // releaseLocks may have run already
			return nil, vfs.ErrPowerOff
		}
		lock, err := mem.Lock(name)
		if err == nil {
			owner.locks = append(owner.locks, lock)
		}
		return lock, err
	})
}

// releaseLocks releases the file locks of a process that has died.
func (f *processFS) releaseLocks() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, lock := range f.locks {
		_ = lock.Close() // fails only if the process has released the lock itself
	}
}

// processFile is a file that a process has opened.
type processFile struct {
	fs   *processFS
	disk *Disk
	mem  *vfs.Mem // the disk's contents when the file was opened
	name string
	file vfs.File
}

// do runs an operation on the file. It fails if the disk has been replaced.
func (f *processFile) do(op faultfs.Op, execute func(diskOutcome) error) error {
	op.Name = f.name
	return f.fs.do(f.disk, op, func(mem *vfs.Mem, outcome diskOutcome) error {
		if mem != f.mem {
			return syscall.EIO
		}
		return execute(outcome)
	})
}

func (f *processFile) ReadAt(p []byte, off int64) (n int, err error) {
	op := faultfs.Op{Kind: faultfs.Read, Off: off, Len: len(p)}
	err = f.do(op, func(outcome diskOutcome) (err error) {
		if outcome.err != nil {
			return outcome.err
		}
		n, err = f.file.ReadAt(p, off)
		return err
	})
	return n, err
}

func (f *processFile) WriteAt(p []byte, off int64) (n int, err error) {
	var divert func([]byte)
	op := faultfs.Op{Kind: faultfs.Write, Off: off, Len: len(p)}
	err = f.do(op, func(outcome diskOutcome) (err error) {
		switch {
		case outcome.divert != nil:
			divert = outcome.divert
			n = len(p)
			return f.extendTo(off + int64(n))
		case outcome.err != nil:
			if part := p[:f.tornWriteLength(off, outcome.written)]; len(part) > 0 {
				n, _ = f.file.WriteAt(part, off) // the injected error takes precedence
			}
			return outcome.err
		}
		n, err = f.file.WriteAt(p, off)
		return err
	})
	if divert != nil {
		divert(p)
	}
	return n, err
}

// extendTo grows the file to at least size bytes.
func (f *processFile) extendTo(size int64) error {
	current, err := f.file.Size()
	if err != nil || current >= size {
		return err
	}
	return f.file.Truncate(size)
}

// tornWriteLength returns how many bytes reach the file if a write at off is interrupted after n
// bytes. An overwrite stops at a sector boundary; a write to unused space can stop anywhere.
func (f *processFile) tornWriteLength(off int64, n int) int {
	old := make([]byte, n+1)
	_, _ = f.file.ReadAt(old, off) // bytes beyond the end of the file stay zero
	if len(bytes.TrimRight(old, "\x00")) == 0 {
		return n
	}
	return max(0, n-int((off+int64(n))%sectorSize))
}

func (f *processFile) Sync() error {
	return f.do(faultfs.Op{Kind: faultfs.Sync}, func(outcome diskOutcome) error {
		if outcome.err == nil {
			return f.file.Sync()
		}
		if outcome.drop {
			f.file.(interface{ DropUnsynced() }).DropUnsynced()
		}
		return outcome.err
	})
}

func (f *processFile) Truncate(size int64) error {
	return f.do(faultfs.Op{Kind: faultfs.Truncate, Off: size}, func(outcome diskOutcome) error {
		if outcome.err != nil {
			return outcome.err
		}
		return f.file.Truncate(size)
	})
}

func (f *processFile) Size() (size int64, err error) {
	err = f.do(faultfs.Op{Kind: faultfs.Size}, func(outcome diskOutcome) (err error) {
		if outcome.err != nil {
			return outcome.err
		}
		size, err = f.file.Size()
		return err
	})
	return size, err
}

func (f *processFile) Close() error { return f.file.Close() }

// IsLinked reports whether the file's name still refers to it; see [vfs.IsLinked].
func (f *processFile) IsLinked() (bool, error) { return vfs.IsLinked(f.file) }
