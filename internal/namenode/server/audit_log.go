package server

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"redoubt/internal/namenode"
	"redoubt/vfs"
)

// The audit log is rotated at maxAuditLogBytes, to hdfs-audit.log.1 and so on. The oldest backup is
// deleted, so an unattended log never fills a disk. On a small disk, each file is limited to
// 1/auditDiskFraction of the capacity.
const (
	maxAuditLogBytes  = 128 << 20
	maxAuditBackups   = 8 // rotated audit files to retain besides the current one
	auditDiskFraction = 64
)

// DefaultAuditLog returns a writer for hdfs-audit.log. The file is in hadoop.log.dir if that is
// set, and otherwise in the "logs" subdirectory of the first name directory. It is not created
// until the first write, because a name directory must be empty to be formatted.
func DefaultAuditLog(cfg *namenode.Config) io.WriteCloser {
	dir := cfg.LogDir
	if dir == "" {
		dir = filepath.Join(cfg.NameDirs[0], "logs")
	}
	return &rotatingAuditFile{name: filepath.Join(dir, "hdfs-audit.log"), limit: maxAuditLogBytes}
}

// OpenAuditLog opens the audit log named on the command line: a file to append to, or "-" for
// standard error. For "" and "none" it returns nil.
func OpenAuditLog(name string, stderr io.Writer) (io.WriteCloser, error) {
	switch name {
	case "", "none":
		return nil, nil
	case "-":
		return nopCloser{stderr}, nil
	}

	log := &rotatingAuditFile{name: name, limit: maxAuditLogBytes}
	if _, err := log.Write(nil); err != nil {
		return nil, err
	}
	return log, nil
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// rotatingAuditFile is a log file that is rotated by size. It is not safe for concurrent use.
//
// A regular file is open only during a write, which carries a whole batch of lines. Its disk can
// therefore be unmounted and replaced, and the next write finds the new one.
type rotatingAuditFile struct {
	name  string
	limit int64
	pipe  *os.File // the target, if it is a pipe or terminal, which stays open and is never rotated
	// wasOpened is set once the log's directory has existed.
	wasOpened bool
	// postponed is the size of the file when it last could not be rotated.
	postponed int64
}

// open opens the file for appending. It returns the size of a regular file, and -1 otherwise.
func (a *rotatingAuditFile) open() (file *os.File, size int64, err error) {
	if a.wasOpened {
		// Do not create a name directory on the mount point of its missing disk.
		if _, err := os.Stat(filepath.Dir(filepath.Dir(a.name))); err != nil {
			return nil, 0, fmt.Errorf("audit log: %w", err)
		}
	}

	if file, err = vfs.OpenLog(a.name, 0o640); err != nil {
		return nil, 0, fmt.Errorf("audit log: %w", err)
	}
	info, err := file.Stat()
	if err != nil {
		_ = file.Close() // nothing was written, so a close error is harmless
		return nil, 0, fmt.Errorf("audit log: %w", err)
	}
	if !info.Mode().IsRegular() {
		return file, -1, nil
	}

	if !a.wasOpened {
		if usage, err := vfs.OS().Usage(a.name); err == nil {
			a.limit = min(a.limit, usage.Capacity/auditDiskFraction)
		}
	}
	a.wasOpened = true
	return file, info.Size(), nil
}

// Write appends p, which must consist of whole lines.
func (a *rotatingAuditFile) Write(p []byte) (int, error) {
	if a.pipe != nil {
		return a.pipe.Write(p)
	}

	file, size, err := a.open()
	if err != nil {
		return 0, err
	}
	if size < 0 {
		a.pipe = file
		return file.Write(p)
	}

	// After a failed rotation, only the growth since then counts towards the limit.
	grown := size - min(size, a.postponed)
	if a.limit > 0 && grown > 0 && grown+int64(len(p)) > a.limit {
		_ = file.Close() // nothing was written; Windows cannot rename an open file
		a.postponed = 0
		if a.rotate() != nil {
			a.postponed = size // logging continues in the same file, so that no lines are lost
		}
		if file, _, err = a.open(); err != nil {
			return 0, err
		}
	}

	n, err := file.Write(p)
	return n, errors.Join(err, file.Close())
}

// rotate renames the full file and its backups.
func (a *rotatingAuditFile) rotate() error {
	backupName := func(i int) string { return fmt.Sprintf("%s.%d", a.name, i) }
	for i := maxAuditBackups - 1; i > 0; i-- {
		if err := os.Rename(backupName(i), backupName(i+1)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Rename(a.name, backupName(1))
}

func (a *rotatingAuditFile) Close() error {
	if a.pipe == nil {
		return nil
	}
	return a.pipe.Close()
}
