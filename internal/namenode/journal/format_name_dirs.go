package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"runtime"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// formattingFile is a marker file that exists while a format is in progress. A directory with the
// marker holds no usable namespace, so another format is allowed to overwrite it.
const formattingFile = "formatting"

// Format initializes the name directories of a new cluster with an empty image at TxID 0, which
// stands for a newly created state machine. If the initial state is not the same at every startup
// (a root directory with a timestamp, say), use FormatWithInitialState.
//
// A directory that is not empty is rejected unless force is set, in which case its namespace is
// moved aside; see ListDiscarded. All directories are checked before any is written. Repeating an
// interrupted format needs no force.
func Format(fs vfs.FS, dirs []string, cluster dfs.ClusterInfo, force bool) error {
	return FormatWithInitialState(fs, dirs, cluster, nil, force)
}

// FormatWithInitialState is like Format but saves state, if non-nil, as the initial image and
// releases it.
func FormatWithInitialState(
	fs vfs.FS, dirs []string, cluster dfs.ClusterInfo, state Snapshot, force bool,
) error {
	return FormatWithCallback(fs, dirs, nil, cluster, state, force, func() {})
}

// FormatWithCallback is like FormatWithInitialState, but calls onDurable once the files are durable
// and before it marks the format complete. The caller reports success in onDurable, so a format
// that is killed before it has reported success can be repeated without force. editsDirs is
// Options.EditsDirs.
func FormatWithCallback(
	fs vfs.FS, dirs, editsDirs []string, cluster dfs.ClusterInfo, state Snapshot, force bool, onDurable func(),
) error {
	return formatDirs(fs, dirs, editsDirs, cluster, state, 0, force, nil, onDurable)
}

// FormatAtTxID is like FormatWithInitialState without force, for a state that includes the
// transactions up to txid.
func FormatAtTxID(
	fs vfs.FS, dirs, editsDirs []string, cluster dfs.ClusterInfo, state Snapshot, txid dfs.TxID,
) error {
	return formatDirs(fs, dirs, editsDirs, cluster, state, txid, false, nil, func() {})
}

func formatDirs(
	fs vfs.FS,
	dirs, editsDirs []string,
	cluster dfs.ClusterInfo,
	state Snapshot,
	txid dfs.TxID,
	force bool,
	hardState *hardStateRecord,
	onDurable func(),
) (err error) {
	if state != nil {
		defer state.Release()
	}

	if err := errors.Join(validateDirs(dirs), validateDirList(editsDirs)); err != nil {
		return err
	}
	if cluster.ClusterID == "" || strings.ContainsAny(cluster.ClusterID+cluster.PoolID, "\n\r") {
		return dfs.Errorf(dfs.IllegalArgument, "journal: format: cluster id %q, pool id %q",
			cluster.ClusterID, cluster.PoolID)
	}

	f := &formatter{fs: fs, cluster: cluster, vote: hardState}
	if state != nil {
		f.info.Digest, f.sections = state.Digest(), state.Sections()
	}
	f.info.Cluster, f.info.TxID = cluster, txid
	defer func() { err = errors.Join(err, f.releaseLocks()) }()

	f.dirs = newNameDirs(dirs, editsDirs)
	if err := f.lockDirsAndCheckEmpty(force); err != nil {
		return err
	}

	err = f.runFormatSteps(f.markFormatStarted, f.removeRollbackFiles, f.writeInitialFiles, f.writeVersionFile)
	if err != nil {
		return err
	}

	onDurable()
	return f.runFormatSteps(f.markFormatDone)
}

// FormatRaftPeer formats the directories of an HA NameNode that will get its state from the leader.
// hardState is the initial Raft hard state. It is written before the directory counts as formatted,
// so that a half-formatted peer is never mistaken for a standalone NameNode.
func FormatRaftPeer(
	fs vfs.FS, dirs, editsDirs []string, cluster dfs.ClusterInfo, hardState string, force bool,
) error {
	initial := &hardStateRecord{sequence: 1, text: hardState}
	return formatDirs(fs, dirs, editsDirs, cluster, nil, 0, force, initial, func() {})
}

// NeedsFormat reports whether no name directory holds a namespace yet, or a format was interrupted.
// It modifies nothing; Format checks more strictly.
func NeedsFormat(fs vfs.FS, dirs, editsDirs []string) (bool, error) {
	holdsNamespace := false
	for _, d := range newNameDirs(dirs, editsDirs) {
		state, err := d.formatState(fs)
		if errors.Is(err, iofs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, fmt.Errorf("journal: name directory %s: %w", d.path, err)
		}

		if state == formatInterrupted {
			return true, nil
		}
		holdsNamespace = holdsNamespace || state == formatDone
	}
	return !holdsNamespace, nil
}

// runFormatSteps runs each step in all directories before it starts the next step.
func (f *formatter) runFormatSteps(steps ...func(*nameDir) error) error {
	for _, step := range steps {
		for _, d := range f.dirs {
			if err := step(d); err != nil {
				return fmt.Errorf("journal: format name directory %s: %w", d.path, err)
			}
		}
	}
	return nil
}

// formatter holds the state of a format in progress. formattingFile exists throughout, so a killed
// format can be repeated without force while an existing namespace stays protected.
type formatter struct {
	fs       vfs.FS
	cluster  dfs.ClusterInfo
	dirs     []*nameDir
	info     fsimage.Info
	sections []dfs.Section
	used     []*nameDir       // directories whose namespace has been used
	vote     *hardStateRecord // initial hard state; nil for a standalone NameNode
}

// lockDirsAndCheckEmpty locks the directories and, unless force is set, rejects any that holds a
// namespace.
func (f *formatter) lockDirsAndCheckEmpty(force bool) error {
	f.fs = vfs.RouteToRoots(f.fs)

	interrupted := false
	var nonEmpty []*nameDir
	for _, d := range f.dirs {
		if err := f.fs.MkdirAll(d.path); err != nil {
			return fmt.Errorf("journal: format: %w", err)
		}
		if err := d.acquireLock(f.fs); err != nil {
			return err
		}
		if err := f.fs.MkdirAll(d.cur); err != nil {
			return fmt.Errorf("journal: format: %w", err)
		}

		state, err := d.formatState(f.fs)
		if err != nil {
			return fmt.Errorf("journal: format: %w", err)
		}
		interrupted = interrupted || state == formatInterrupted
		if state == formatDone {
			nonEmpty = append(nonEmpty, d)
		}
	}

	for _, d := range nonEmpty {
		// Directories that an interrupted format had finished can be reformatted without force.
		if !force && !(interrupted && f.isFreshlyFormatted(d)) {
			return dfs.Errorf(dfs.AlreadyExists, "journal: name directory %s already holds a namespace", d.path)
		}
		if !f.isFreshlyFormatted(d) {
			f.used = append(f.used, d)
		}
	}
	return nil
}

func (f *formatter) releaseLocks() (err error) {
	for _, d := range f.dirs {
		err = errors.Join(err, d.releaseLock())
	}
	return err
}

// Format states of a directory.
const (
	formatNone        = iota // the directory is empty
	formatInterrupted        // a format started but did not finish
	formatDone               // the directory holds data
)

func (d *nameDir) formatState(fs vfs.FS) (int, error) {
	if begun, err := fileExists(fs, d.cur, formattingFile); begun || err != nil {
		return formatInterrupted, err
	}
	blank, err := d.isBlank(fs)
	if blank || err != nil {
		return formatNone, err
	}
	return formatDone, nil
}

// nonHiddenFiles returns the names of the directory's files, except hidden temporary ones.
func (d *nameDir) nonHiddenFiles(fs vfs.FS) (names []string, err error) {
	entries, err := fs.ReadDir(d.cur)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, ".") {
			names = append(names, e.Name)
		}
	}
	return names, err
}

// isFreshlyFormatted reports whether d holds only what a format writes, so it was never used.
func (f *formatter) isFreshlyFormatted(d *nameDir) bool {
	cluster, err := d.readVersionFile(f.fs)
	if err != nil {
		return false
	}

	wantFiles := 1 // count the expected files, starting with VERSION
	if d.role.holdsLog() {
		mark, err := readLogWatermarkFile(f.fs, d.cur, cluster)
		if err != nil || len(mark.starts) > 0 {
			return false
		}
		wantFiles++
	}
	if d.role.holdsImages() {
		wantFiles++ // an image directory also has fsimage_0
	}
	if f.vote != nil {
		wantFiles++ // a Raft peer also has a hard state file
	}

	names, err := d.nonHiddenFiles(f.fs)
	return err == nil && len(names) == wantFiles
}

// DiscardedName is the name, before a dot and a number, of the subdirectory to which a forced
// format moves a namespace. Renaming that to "current" restores the namespace.
const DiscardedName = "discarded"

// ListDiscarded returns the namespaces that forced formats have moved aside in the given
// directories.
func ListDiscarded(fs vfs.FS, dirs []string) (discarded []string) {
	for _, d := range newNameDirs(dirs, nil) {
		entries, _ := fs.ReadDir(d.path) // a directory that does not exist has none
		for _, e := range entries {
			if strings.HasPrefix(e.Name, DiscardedName+".") {
				discarded = append(discarded, path.Join(d.path, e.Name))
			}
		}
	}
	return discarded
}

// MoveAside durably moves DIR/NAME to DIR/PREFIX.N, with the first free N, and returns that path.
// It removes a "current" that is blank instead, as an interrupted call may leave it, and then
// returns "".
func MoveAside(fs vfs.FS, dir, name, prefix string) (string, error) {
	from := path.Join(dir, name)
	removeOld := func() error { return vfs.RemoveDir(fs, from) }
	if name == currentDir {
		d := newNameDir(dir, roleImagesAndLog)
		if blank, _ := d.isBlank(fs); blank { // an unreadable directory can still be renamed
			return "", d.removeCurrent(fs)
		}
		removeOld = func() error { return d.removeCurrent(fs) }
	}

	for n := 1; ; n++ {
		numbered := fmt.Sprint(prefix, ".", n)
		taken, err := fileExists(fs, dir, numbered)
		if err != nil {
			return "", err
		}
		if taken {
			continue
		}

		to := path.Join(dir, numbered)
		return to, vfs.MoveDir(fs, from, to, removeOld)
	}
}

// removeCurrent durably removes the subdirectory "current", if it exists. It first turns that into
// an unfinished copy, so that a crash leaves it either complete or blank. Without VERSION alone, it
// would pass for a corrupt namespace, and a repair would accept whichever files are left.
func (d *nameDir) removeCurrent(fs vfs.FS) error {
	if exists, err := fileExists(fs, d.path, currentDir); !exists {
		return err
	}

	err := renameTempFileAndSyncDir(fs, d.cur, versionFile, copyingFile)
	if errors.Is(err, iofs.ErrNotExist) {
		err = fs.Publish(path.Join(d.cur, copyingFile), func(io.Writer) error { return nil })
	}
	if err != nil {
		return err
	}

	if err := vfs.EmptyDir(fs, d.cur, copyingFile); err != nil {
		return err
	}
	return vfs.RemoveDir(fs, d.cur)
}

// markFormatStarted moves a used namespace aside, and creates the format marker. If VERSION still
// exists, it is renamed to the marker, which atomically invalidates the old namespace.
func (f *formatter) markFormatStarted(d *nameDir) error {
	if slices.Contains(f.used, d) {
		if _, err := MoveAside(f.fs, d.path, currentDir, DiscardedName); err != nil {
			return err
		}
		if err := f.fs.MkdirAll(d.cur); err != nil {
			return err
		}
	}

	hasVersion, err := fileExists(f.fs, d.cur, versionFile)
	if err != nil {
		return err
	}
	if hasVersion {
		if err := f.fs.Rename(path.Join(d.cur, versionFile), path.Join(d.cur, formattingFile)); err != nil {
			return err
		}
		return f.fs.SyncDir(d.cur)
	}

	return f.fs.Publish(path.Join(d.cur, formattingFile), func(w io.Writer) error {
		_, err := io.WriteString(w, "A format of this directory began and has not ended.\n")
		return err
	})
}

// writeInitialFiles deletes the directory's old contents and writes the files of a new namespace.
func (f *formatter) writeInitialFiles(d *nameDir) error {
	if err := vfs.EmptyDir(f.fs, d.cur, formattingFile); err != nil {
		return err
	}

	if f.vote != nil {
		if err := f.vote.write(f.fs, d.cur); err != nil {
			return err
		}
	}
	if d.role.holdsImages() {
		opt := fsimage.WriteOptions{Parallel: runtime.GOMAXPROCS(0)}
		if _, err := fsimage.Write(f.fs, d.cur, f.info, f.sections, opt); err != nil {
			return err
		}
	}
	if d.role.holdsLog() {
		return createLogWatermarkFile(f.fs, d.cur, f.cluster, new(watermark))
	}
	return nil
}

func (f *formatter) writeVersionFile(d *nameDir) error { return d.writeVersionFile(f.fs, f.cluster) }

func (f *formatter) markFormatDone(d *nameDir) error { return d.removeFormatMarker(f.fs) }

func (d *nameDir) removeFormatMarker(fs vfs.FS) error {
	begun, err := fileExists(fs, d.cur, formattingFile)
	if err != nil || !begun {
		return err
	}
	if err := fs.Remove(path.Join(d.cur, formattingFile)); err != nil {
		return err
	}
	return fs.SyncDir(d.cur)
}

func (d *nameDir) interruptedFormatError() error {
	return newUnformattedError("journal: name directory %s is not formatted: "+
		"a format of it was interrupted", d.path)
}
