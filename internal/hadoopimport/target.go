package hadoopimport

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/hadoopfmt"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// If a configured name directory is Hadoop's, Redoubt keeps its state in a subdirectory. The
// configuration can then stay as it is, and Hadoop finds its own files unchanged after a rollback:
//
//	DIR/current/                Hadoop's; may be deleted once the upgrade is finalized
//	DIR/redoubt/hadoop_txid     the highest transaction in a name in DIR/current, at the import
//	DIR/redoubt/current/        Redoubt's
const (
	subdir = "redoubt"
	// MarkerFile is the file that marks a name directory inside one of Hadoop's.
	MarkerFile = "hadoop_txid"
)

// Target lists the directories in which a NameNode keeps its state.
type Target struct {
	NameDirs, EditsDirs []string
	HadoopDirs          []string // the configured directories that hold Hadoop's files
	fs                  vfs.FS
}

// ResolveTarget returns the directories that stand for the configured ones. It writes nothing.
func ResolveTarget(fsys vfs.FS, nameDirs, editsDirs []string) *Target {
	t := &Target{NameDirs: slices.Clone(nameDirs), EditsDirs: slices.Clone(editsDirs), fs: fsys}
	for _, dirs := range [][]string{t.NameDirs, t.EditsDirs} {
		for i, dir := range dirs {
			isHadoop := hadoopfmt.IsNameDir(fsys, dir)
			if isHadoop && !slices.Contains(t.HadoopDirs, dir) {
				t.HadoopDirs = append(t.HadoopDirs, dir)
			}
			if _, err := fsys.Stat(markerPath(dir)); isHadoop || err == nil {
				dirs[i] = path.Join(dir, subdir)
			}
		}
	}
	return t
}

func markerPath(hadoopDir string) string { return path.Join(hadoopDir, subdir, MarkerFile) }

// NeedsImport reports whether the directories hold Hadoop's namespace and none of Redoubt's.
func (t *Target) NeedsImport() (bool, error) {
	if len(t.HadoopDirs) == 0 {
		return false, nil
	}
	return journal.NeedsFormat(t.fs, t.NameDirs, t.EditsDirs)
}

// Prepare creates the subdirectories of Hadoop's directories. Call it before formatting them.
func (t *Target) Prepare() error {
	for _, dir := range t.HadoopDirs {
		txid, err := t.findHighestTxID(dir)
		if err != nil {
			return err
		}
		if err := t.fs.MkdirAll(path.Join(dir, subdir)); err != nil {
			return err
		}
		err = t.fs.Publish(markerPath(dir), func(w io.Writer) error {
			_, err := fmt.Fprintln(w, txid)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// CheckNotRolledBack returns an error if Hadoop's NameNode has run since Prepare. Redoubt's state is
// then out of date.
func (t *Target) CheckNotRolledBack() error {
	for _, dir := range t.HadoopDirs {
		text, err := vfs.ReadFile(t.fs, markerPath(dir), 64)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s holds Hadoop's files, but was not part of the import: "+
				"remove it from the configuration", dir)
		}
		if err != nil {
			return err
		}
		then, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", markerPath(dir), err)
		}
		now, err := t.findHighestTxID(dir)
		if err != nil {
			return err
		}
		if now > then {
			return fmt.Errorf("Hadoop's NameNode has run on %[1]s since the import. "+
				"To continue with Hadoop's state, move %[1]s/%[2]s away and import again. "+
				"To continue with Redoubt's, move %[1]s/current away", dir, subdir)
		}
	}
	return nil
}

// findHighestTxID returns the highest transaction in the names of Hadoop's images and segments. A
// NameNode raises it when it becomes active, by starting a new segment.
func (t *Target) findHighestTxID(dir string) (highest uint64, err error) {
	entries, err := t.fs.ReadDir(path.Join(dir, "current"))
	for _, e := range entries {
		if n, err := strconv.ParseUint(e.Name[strings.LastIndexAny(e.Name, "_-")+1:], 10, 64); err == nil {
			highest = max(highest, n)
		}
	}
	return highest, err
}
