// Package faultfs wraps a vfs.FS and injects disk faults into chosen operations: read errors, short
// writes, a full disk, an fsync that fails and drops data, and hangs. It also records every
// operation, so that a test can compare the order of I/O with a golden file.
//
// A Hook sees each operation before it runs and chooses its fault. To fail each operation of a
// program in turn, run it with FailAt(0), FailAt(1) and so on, until it finishes without a fault.
package faultfs

import (
	"bytes"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"redoubt/vfs"
)

// Kind is the type of a file system operation.
type Kind string

// The kinds of file system operations, named as in the output of TraceText.
const (
	Open     Kind = "open"
	Create   Kind = "create"
	Mkdir    Kind = "mkdir"
	Remove   Kind = "remove"
	Rename   Kind = "rename"
	ReadDir  Kind = "readdir"
	Stat     Kind = "stat"
	SyncDir  Kind = "syncdir"
	Lock     Kind = "lock"
	Protect  Kind = "protect"
	Usage    Kind = "usage"
	Read     Kind = "read"
	Write    Kind = "write"
	Sync     Kind = "sync"
	Truncate Kind = "truncate"
	Size     Kind = "size"
	Close    Kind = "close"
)

// Op describes a file system operation that is about to run. An atomic file replacement (Publish)
// appears as separate create, write, sync and rename operations.
type Op struct {
	Index int // sequence number of the operation in this FS, from 0
	Kind  Kind
	Name  string
	To    string // destination of a Rename
	Off   int64  // offset of a Read or Write; size of a Truncate
	Len   int
}

// IsMutation reports whether the operation changes or syncs the disk.
func (o Op) IsMutation() bool {
	switch o.Kind {
	case Create, Mkdir, Remove, Rename, SyncDir, Write, Sync, Truncate:
		return true
	}
	return false
}

// String formats the operation as one line of text, without its sequence number.
func (o Op) String() string {
	switch o.Kind {
	case Rename:
		return fmt.Sprintf("%s %s %s", o.Kind, o.Name, o.To)
	case Read, Write:
		return fmt.Sprintf("%s %s %d+%d", o.Kind, o.Name, o.Off, o.Len)
	case Truncate:
		return fmt.Sprintf("%s %s %d", o.Kind, o.Name, o.Off)
	}
	return fmt.Sprintf("%s %s", o.Kind, o.Name)
}

// Fault is a failure or delay to inject into an operation. The zero value injects nothing.
type Fault struct {
	// Err is the error to inject. A failing write still writes its first ShortWrite bytes.
	Err        error
	ShortWrite int
	// DropData makes a failed Sync discard the unsynced data, as Linux does: the data stays
	// readable but is lost in a crash. It works only on top of a vfs.Mem.
	DropData bool
	// Flip, if positive, is the 1-based position of a byte to invert in a successful read,
	// simulating silent corruption.
	Flip int
	// Stall blocks the operation until the channel is closed.
	Stall <-chan struct{}
}

// Hook chooses the fault to inject into each operation. It must be safe for concurrent use.
type Hook func(op Op) Fault

// FS is a vfs.FS that injects faults. It is safe for concurrent use.
type FS struct {
	inner vfs.FS
	*injector
}

// injector is the state that an FS shares with its roots.
type injector struct {
	mu    sync.Mutex
	next  int
	hook  Hook
	trace []Op
	temp  uint64
}

// New returns an FS that wraps inner. It injects no faults until SetHook is called.
func New(inner vfs.FS) *FS { return &FS{inner, &injector{}} }

// SetHook sets the function that chooses each operation's fault; nil disables fault injection.
func (f *FS) SetHook(h Hook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = h
}

// OpCount returns the number of operations so far.
func (f *FS) OpCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next
}

// Trace returns the file system operations recorded so far.
func (f *FS) Trace() []Op {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]Op(nil), f.trace...)
}

// ResetTrace discards the recorded operations. It does not reset OpCount.
func (f *FS) ResetTrace() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.trace = nil
}

// TraceText returns the mutating operations, one per line, for comparison with golden files.
func (f *FS) TraceText() string {
	var b strings.Builder
	for _, op := range f.Trace() {
		if op.IsMutation() {
			b.WriteString(op.String())
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// FailOn returns a hook that fails every matching operation with err.
func FailOn(err error, match func(Op) bool) Hook {
	return func(op Op) Fault {
		if match(op) {
			return Fault{Err: err}
		}
		return Fault{}
	}
}

// FailAt returns a hook that fails the operation with the given sequence number with EIO. If sticky
// is set, all later operations fail too.
func FailAt(index int, sticky bool) Hook {
	return FailOn(syscall.EIO, func(op Op) bool {
		return op.Index == index || sticky && op.Index > index
	})
}

// MatchOpsUnderDir returns a predicate that matches operations on dir or below it.
func MatchOpsUnderDir(dir string) func(Op) bool {
	dir = strings.TrimSuffix(dir, "/")
	return func(op Op) bool {
		return op.Name == dir || strings.HasPrefix(op.Name, dir+"/") || strings.HasPrefix(op.To, dir+"/")
	}
}

// recordOpAndChooseFault records op and returns the fault to inject. It blocks if Fault.Stall is
// set.
func (f *FS) recordOpAndChooseFault(op Op) Fault {
	f.mu.Lock()
	op.Index = f.next
	f.next++
	f.trace = append(f.trace, op)
	hook := f.hook
	f.mu.Unlock()
	if hook == nil {
		return Fault{}
	}
	fault := hook(op)
	if fault.Stall != nil {
		<-fault.Stall
	}
	if fault.Err != nil {
		fault.Err = &injectedError{op: op, err: fault.Err}
	}
	return fault
}

// injectedError is the error of an injected fault. It is not an fs.PathError, so that tests can
// distinguish it from a real error.
type injectedError struct {
	op  Op
	err error
}

func (e *injectedError) Error() string { return e.op.String() + ": " + e.err.Error() + " (injected)" }
func (e *injectedError) Unwrap() error { return e.err }

// Open opens a file for reading, unless a fault is injected.
func (f *FS) Open(name string) (vfs.File, error) {
	return f.open(Op{Kind: Open, Name: name}, f.inner.Open)
}

// OpenWrite opens an existing file for reading and writing, unless a fault is injected.
func (f *FS) OpenWrite(name string) (vfs.File, error) {
	return f.open(Op{Kind: Open, Name: name}, f.inner.OpenWrite)
}

// Create creates and opens a new file, unless a fault is injected.
func (f *FS) Create(name string) (vfs.File, error) {
	return f.open(Op{Kind: Create, Name: name}, f.inner.Create)
}

func (f *FS) open(op Op, open func(string) (vfs.File, error)) (vfs.File, error) {
	if fault := f.recordOpAndChooseFault(op); fault.Err != nil {
		return nil, fault.Err
	}
	inner, err := open(op.Name)
	if err != nil {
		return nil, err
	}
	return &faultFile{fs: f, name: op.Name, inner: inner}, nil
}

// MkdirAll implements vfs.FS.
func (f *FS) MkdirAll(dir string) error {
	if fault := f.recordOpAndChooseFault(Op{Kind: Mkdir, Name: dir}); fault.Err != nil {
		return fault.Err
	}
	return f.inner.MkdirAll(dir)
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	if fault := f.recordOpAndChooseFault(Op{Kind: Remove, Name: name}); fault.Err != nil {
		return fault.Err
	}
	return f.inner.Remove(name)
}

// Rename implements vfs.FS.
func (f *FS) Rename(oldName, newName string) error {
	if fault := f.recordOpAndChooseFault(Op{Kind: Rename, Name: oldName, To: newName}); fault.Err != nil {
		return fault.Err
	}
	return f.inner.Rename(oldName, newName)
}

// ReadDir implements vfs.FS.
func (f *FS) ReadDir(dir string) ([]vfs.Entry, error) {
	if fault := f.recordOpAndChooseFault(Op{Kind: ReadDir, Name: dir}); fault.Err != nil {
		return nil, fault.Err
	}
	return f.inner.ReadDir(dir)
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (vfs.Entry, error) {
	if fault := f.recordOpAndChooseFault(Op{Kind: Stat, Name: name}); fault.Err != nil {
		return vfs.Entry{}, fault.Err
	}
	return f.inner.Stat(name)
}

// SyncDir makes a directory's entries durable, unless a fault is injected.
func (f *FS) SyncDir(dir string) error {
	if fault := f.recordOpAndChooseFault(Op{Kind: SyncDir, Name: dir}); fault.Err != nil {
		return fault.Err
	}
	return f.inner.SyncDir(dir)
}

// Publish atomically replaces a file. A fault can be injected into each step, such as the rename.
func (f *FS) Publish(name string, write func(w io.Writer) error) error {
	f.mu.Lock()
	f.temp++
	temp := vfs.TempFileName(name, f.temp)
	f.mu.Unlock()
	return vfs.PublishWith(f, name, temp, write)
}

// Lock takes an exclusive lock on a file, unless a fault is injected.
func (f *FS) Lock(name string) (io.Closer, error) {
	if fault := f.recordOpAndChooseFault(Op{Kind: Lock, Name: name}); fault.Err != nil {
		return nil, fault.Err
	}
	return f.inner.Lock(name)
}

// OpenRoot opens a storage directory, unless a fault is injected. The root shares f's hook and trace.
func (f *FS) OpenRoot(dir string) (vfs.Root, error) {
	if fault := f.recordOpAndChooseFault(Op{Kind: Protect, Name: dir}); fault.Err != nil {
		return vfs.Root{}, fault.Err
	}
	return vfs.WrapRoot(f.inner, dir, func(inner vfs.FS) vfs.FS { return &FS{inner, f.injector} })
}

// Usage returns the disk's capacity and free space, unless a fault is injected.
func (f *FS) Usage(name string) (vfs.Usage, error) {
	if fault := f.recordOpAndChooseFault(Op{Kind: Usage, Name: name}); fault.Err != nil {
		return vfs.Usage{}, fault.Err
	}
	return f.inner.Usage(name)
}

// CompareTrace compares recorded file operations (see TraceText) with the contents of a golden
// file. It returns an error that describes the first difference.
func CompareTrace(got string, want []byte) error {
	if got == string(want) {
		return nil
	}
	g, w := strings.Split(got, "\n"), strings.Split(string(bytes.TrimRight(want, "\n"))+"\n", "\n")
	for i := range max(len(g), len(w)) {
		a, b := "(end)", "(end)"
		if i < len(g) {
			a = g[i]
		}
		if i < len(w) {
			b = w[i]
		}
		if a != b {
			return fmt.Errorf("faultfs: trace differs in line %d: got %q, want %q; whole trace:\n%s", i+1, a, b, got)
		}
	}
	return nil
}

var _ vfs.FS = (*FS)(nil)

// StripDirsFromTrace shortens each path in the output of TraceText to its base name, for tests
// whose directories vary.
func StripDirsFromTrace(trace string) string {
	var out []string
	for line := range strings.SplitSeq(trace, "\n") {
		fields := strings.Fields(line)
		for i := range fields {
			if strings.Contains(fields[i], "/") {
				fields[i] = path.Base(fields[i])
			}
		}
		out = append(out, strings.Join(fields, " "))
	}
	return strings.Join(out, "\n")
}

// NewOverlay returns an FS that refuses to rename the given directories, as an overlay file system
// does for those of its lower layer.
func NewOverlay(inner vfs.FS, lowerDirs ...string) *FS {
	f := New(inner)
	f.SetHook(func(op Op) Fault {
		if op.Kind != Rename || !slices.Contains(lowerDirs, op.Name) {
			return Fault{}
		}
		if _, err := inner.Stat(op.Name); err != nil {
			return Fault{} // the rename reports that
		}
		return Fault{Err: syscall.EXDEV}
	})
	return f
}
