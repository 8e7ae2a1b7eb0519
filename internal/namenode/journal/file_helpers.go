package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"path"
	"strings"

	"redoubt/vfs"
)

// Suffixes of quarantined files, which are never read again but are kept until the disk fills up.
const (
	corruptSuffix = ".corrupt" // suffix of a quarantined corrupt file
	staleSuffix   = ".stale"   // suffix of an intact file that a newer log has superseded
)

// chooseQuarantineName returns name+suffix. If that exists in dir, it appends a number, so that
// evidence is never overwritten.
func chooseQuarantineName(fs vfs.FS, dir, name, suffix string) (string, error) {
	to := name + suffix
	for i := 1; ; i++ {
		if exists, err := fileExists(fs, dir, to); !exists {
			return to, err
		}
		to = fmt.Sprintf("%s%s.%d", name, suffix, i)
	}
}

// quarantineFile renames name in dir as chooseQuarantineName says.
func quarantineFile(fs vfs.FS, dir, name, suffix string) error {
	to, err := chooseQuarantineName(fs, dir, name, suffix)
	if err == nil {
		err = fs.Rename(path.Join(dir, name), path.Join(dir, to))
	}
	if err == nil {
		err = fs.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("journal: quarantine: %w", err)
	}
	return nil
}

// copyFile atomically copies an immutable file to another directory.
func copyFile(fs vfs.FS, fromDir, toDir, name string) error {
	return copyFilePrefix(fs, path.Join(fromDir, name), path.Join(toDir, name), math.MaxInt64)
}

// copyFilePrefix atomically replaces the file named to with at most limit bytes of another file.
func copyFilePrefix(fs vfs.FS, from, to string, limit int64) error {
	file, err := fs.Open(from)
	if err != nil {
		return fmt.Errorf("journal: copy: %w", err)
	}
	defer file.Close()

	size, err := file.Size()
	if err == nil {
		err = fs.Publish(to, func(w io.Writer) error {
			prefix := io.NewSectionReader(file, 0, min(size, limit))
			_, err := io.CopyBuffer(onlyWriter{w}, prefix, make([]byte, min(size+1, 1<<20)))
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("journal: copy %s to %s: %w", from, to, err)
	}
	return nil
}

// onlyWriter hides a writer's other methods, so that io.CopyBuffer uses the given buffer.
type onlyWriter struct{ io.Writer }

// removeTempFiles removes the temporary files (.NAMEnnn) that a crash left during an atomic write.
// None is in use, because this process now holds the directory lock.
func removeTempFiles(fs vfs.FS, dir string) error {
	entries, err := fs.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}

	bases := []string{
		versionFile, watermarkFile, watermarkFile + corruptSuffix, hardStateFile,
		formattingFile, copyingFile, "fsimage_", "edits_inprogress_",
	}
	const finalizedPrefixLen = len("edits_0000000000000000001-")
	for _, e := range entries {
		// Temporary copies of finalized segments are named .edits_FIRST-LASTnnn, with numeric LAST.
		if strings.HasPrefix(e.Name, ".edits_") && len(e.Name) > 1+finalizedPrefixLen {
			bases = append(bases, e.Name[1:1+finalizedPrefixLen])
		}
	}

	if err := vfs.RemoveStaleTempFiles(fs, dir, bases...); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}

func fileExists(fs vfs.FS, dir, name string) (bool, error) {
	_, err := fs.Stat(path.Join(dir, name))
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// renameTempFileAndSyncDir gives a synced temporary file its final name, durably.
func renameTempFileAndSyncDir(fs vfs.FS, dir, tempName, finalName string) error {
	err := fs.Rename(path.Join(dir, tempName), path.Join(dir, finalName))
	if err == nil {
		err = fs.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}
