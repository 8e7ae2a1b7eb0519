package importer

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// If a configured name directory is Hadoop's, Redoubt keeps its state in a subdirectory. The
// configuration can then stay as it is, and Hadoop finds its own files unchanged after a rollback:
//
//	DIR/current/                Hadoop's until the upgrade is finalized, then only a VERSION file
//	DIR/hadoop.1/               Hadoop's former current, after that; may be deleted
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
	nested              []string // the configured directories whose state is in the subdirectory
	fs                  vfs.FS
}

// ResolveTarget returns the directories that stand for the configured ones. It writes nothing.
func ResolveTarget(fsys vfs.FS, nameDirs, editsDirs []string) *Target {
	t := &Target{NameDirs: slices.Clone(nameDirs), EditsDirs: slices.Clone(editsDirs), fs: fsys}
	for _, dirs := range [][]string{t.NameDirs, t.EditsDirs} {
		for i, dir := range dirs {
			isHadoop := format.IsNameDir(fsys, dir)
			if isHadoop && !slices.Contains(t.HadoopDirs, dir) {
				t.HadoopDirs = append(t.HadoopDirs, dir)
			}
			if _, err := fsys.Stat(markerPath(dir)); isHadoop || err == nil {
				dirs[i] = path.Join(dir, subdir)
				t.nested = append(t.nested, dir)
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
		then, err := t.readMarker(dir)
		if err != nil {
			return err
		}
		now, err := t.findHighestTxID(dir)
		if err != nil {
			return err
		}
		if now > then {
			return fmt.Errorf("Hadoop's NameNode has run on %[1]s since the import. "+
				"To continue with Hadoop's state, move %[1]s/%[2]s away and import again. "+
				"To continue with Redoubt's, rename %[1]s/current, and then run namenode run by hand", dir, subdir)
		}
	}
	return nil
}

func (t *Target) readMarker(dir string) (txid uint64, err error) {
	text, err := vfs.ReadFile(t.fs, markerPath(dir), 64)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("%s holds Hadoop's files, but was not part of the import: "+
			"remove it from the configuration", dir)
	}
	if err != nil {
		return 0, err
	}
	if txid, err = strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err != nil {
		return 0, fmt.Errorf("%s: %w", markerPath(dir), err)
	}
	return txid, nil
}

// RetireHadoopFiles moves Hadoop's files aside, so that Hadoop's NameNode cannot start on outdated
// state, and returns where they are. Call it if no upgrade was in progress at the given
// transaction. It does nothing if that is from before the import.
func (t *Target) RetireHadoopFiles(applied dfs.TxID) (moved []string, err error) {
	for len(t.HadoopDirs) > 0 {
		dir := t.HadoopDirs[0]
		if imported, err := t.readMarker(dir); err != nil || uint64(applied) <= imported {
			return moved, err
		}
		aside, err := journal.MoveCurrentAside(t.fs, dir, "hadoop")
		if err != nil {
			return moved, err
		}
		moved, t.HadoopDirs = append(moved, aside), t.HadoopDirs[1:]
		if err := t.MarkFormatted(); err != nil {
			return moved, err
		}
	}
	return moved, nil
}

// MarkFormatted copies Redoubt's VERSION file to DIR/current if there is none. Many start scripts
// format a name directory without it. Hadoop's NameNode rejects its layout version.
func (t *Target) MarkFormatted() error {
	for _, dir := range t.nested {
		name := path.Join(dir, "current", "VERSION")
		if _, err := t.fs.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		version, err := vfs.ReadFile(t.fs, path.Join(dir, subdir, "current", "VERSION"), 64<<10)
		if err == nil {
			err = t.fs.MkdirAll(path.Dir(name))
		}
		if err != nil {
			return err
		}
		err = t.fs.Publish(name, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "# The NameNode's files are in ../%s.\n%s", subdir, version)
			return err
		})
		if err != nil {
			return err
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
