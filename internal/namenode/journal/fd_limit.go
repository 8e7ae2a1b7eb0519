package journal

import (
	"errors"
	"fmt"
	"path"
	"syscall"

	"redoubt/vfs"
)

// filesPerRoll is how many files a log roll opens per directory: the segment and the directory.
const filesPerRoll = 2

// FDLimitError reports that a log roll was postponed because the process is out of file
// descriptors. The current segment continues, and the next roll tries again.
type FDLimitError struct{ Err error }

func (e *FDLimitError) Error() string {
	return fmt.Sprintf("journal: cannot roll the edit log, continuing with the current segment: %v", e.Err)
}

func (e *FDLimitError) Unwrap() error { return e.Err }

// checkFreeDescriptors checks that enough file descriptors are free for a log roll, because a roll
// that runs out of them halfway cannot be undone.
//
// It opens and closes as many files as a roll would. Another goroutine can still use up the
// descriptors before the roll, but that is unlikely.
func (w *logWriter) checkFreeDescriptors() error {
	var held []vfs.File
	defer func() {
		for _, f := range held {
			_ = f.Close() // the file was opened read-only, so no data can be lost
		}
	}()

	for _, d := range w.s.dirs {
		if d.log == nil {
			continue
		}
		for range filesPerRoll {
			f, err := w.s.opt.FS.Open(path.Join(d.cur, versionFile))
			switch {
			case err == nil:
				held = append(held, f)
			case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
				return &FDLimitError{Err: err}
			}
			// The roll itself reports any other problem with the directory.
		}
	}
	return nil
}
