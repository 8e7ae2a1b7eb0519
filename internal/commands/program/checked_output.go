package program

import (
	"fmt"
	"io"
	"sync/atomic"
)

// CheckedOutput records the first failed write to standard output. Commands can then print without
// checking each write, and still fail if their output was lost, for example on a full disk. It is
// safe for concurrent use if the underlying writer is.
type CheckedOutput struct {
	w   io.Writer
	err atomic.Pointer[error]
}

// NewCheckedOutput returns a CheckedOutput that writes to w.
func NewCheckedOutput(w io.Writer) *CheckedOutput { return &CheckedOutput{w: w} }

// Write writes p to the underlying writer.
func (o *CheckedOutput) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	if err != nil {
		o.err.CompareAndSwap(nil, new(err))
	}
	return n, err
}

// ExitCode returns the given exit code unchanged, unless it is ExitOK and a write has failed. In
// that case it prints the write error to stderr and returns ExitFailed.
func (o *CheckedOutput) ExitCode(code int, name string, stderr io.Writer) int {
	err := o.err.Load()
	if code != ExitOK || err == nil {
		return code
	}
	fmt.Fprintf(stderr, "%s: %v\n", name, *err)
	return ExitFailed
}

// UncheckedOutput returns the underlying writer if w is a CheckedOutput, and w otherwise. Use it
// for a child process's output, so that os/exec passes the file itself instead of a pipe.
func UncheckedOutput(w io.Writer) io.Writer {
	if checked, ok := w.(*CheckedOutput); ok {
		return checked.w
	}
	return w
}
