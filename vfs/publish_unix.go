//go:build unix

package vfs

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"github.com/google/renameio/v2"
)

// Publish atomically replaces a file. It uses the renameio library, and adds the directory sync
// that renameio omits. Its steps must match those of PublishWith, which the crash tests cover; see
// TestPublishSyscallsMatchCrashTestedSteps.
func (o osFS) Publish(name string, write func(w io.Writer) error) (err error) {
	dir, err := o.openDir("publish", filepath.Dir(name))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := dir.Close(); err == nil {
			err = cerr
		}
	}()

	// Reuse the open directory, since resolving its path again could follow a symbolic link.
	dirPath := pathOfOpenDir(dir)
	if o.root != nil && dirPath == dir.Name() {
		// The library needs a path, and a mount could redirect this one.
		return publishInSteps(o, name, write)
	}

	temp, err := createTempFileWithRetry(dirPath, filepath.Base(name), o)
	if err != nil {
		return blameFile(name, err)
	}
	// Remove the temporary file unless it was renamed. The error is ignored, so that it cannot look
	// like a failure of Publish; RemoveStaleTempFiles removes any leftover.
	defer func() { _ = temp.Cleanup() }()

	if err := write(tempFileWriter{temp, name}); err != nil {
		return err
	}
	if err := temp.CloseAtomicallyReplace(); err != nil {
		return blameFile(name, err)
	}
	return dir.Sync()
}

// blameFile makes an error of a step of Publish name the file that is being published. The paths
// of the steps come from pathOfOpenDir, and mean nothing to a user.
func blameFile(name string, err error) error {
	switch failed := err.(type) {
	case *os.PathError:
		return &os.PathError{Op: failed.Op, Path: name, Err: failed.Err}
	case *os.LinkError:
		return &os.PathError{Op: failed.Op, Path: name, Err: failed.Err}
	}
	return err
}

// tempFileWriter writes the temporary file that will replace the named one.
type tempFileWriter struct {
	temp *renameio.PendingFile
	name string
}

func (w tempFileWriter) Write(p []byte) (int, error) {
	n, err := w.temp.Write(p)
	return n, blameFile(w.name, err)
}

// pathOfOpenDir returns a path to an open directory. On Linux the path goes through the file
// descriptor, so an attacker cannot redirect it by replacing the directory.
func pathOfOpenDir(dir *os.File) string {
	if runtime.GOOS == "linux" {
		byFD := fmt.Sprintf("/proc/self/fd/%d", dir.Fd())
		if _, err := os.Stat(byFD); err == nil {
			return byFD
		}
	}
	return dir.Name()
}

func createTempFileWithRetry(dir, base string, o osFS) (*renameio.PendingFile, error) {
	for try := 0; ; try++ {
		f, err := renameio.NewPendingFile(filepath.Join(dir, base),
			renameio.WithTempDir(dir), renameio.WithPermissions(o.perm&0o666))
		if err == nil || !waitIfOutOfFDs(err, try) {
			return f, err
		}
	}
}

// Sync lets the writer of a large file limit how much of it waits in the page cache.
func (w tempFileWriter) Sync() error { return blameFile(w.name, w.temp.Sync()) }
