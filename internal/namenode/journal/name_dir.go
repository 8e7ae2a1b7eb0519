package journal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

// LayoutVersion is the version of the name directory layout that this package reads and writes.
const LayoutVersion = 1

// editsVersion, in a VERSION file, says that this program can replay the edit log. Releases before
// 0.3.0 did not write it, and applied some edits differently.
const editsVersion = 2

const (
	currentDir         = "current"
	versionFile        = "VERSION"
	copyingFile        = "copying" // the future VERSION file of a directory that is being filled
	lockFile           = "in_use.lock"
	maxVersionFileSize = 64 << 10 // size limit of a VERSION file, in bytes
)

// The subdirectories of the first name directory in which the NameNode keeps records that it derives
// from transactions. Their files name the cluster and the transactions, but not the history.
const (
	EventDir = "changes" // inotify events
	UndoDir  = "past"    // undo records of the history window
)

// nameDir is a name directory of an open journal, like HDFS's StorageDirectory. Its mutable fields
// are owned first by Open's goroutine, then by the committer's.
//
// An active log directory has its log and watermark open and receives every batch. A failed
// directory has err set and is not written until a checkpoint restores it.
type nameDir struct {
	path string
	cur  string // path of the "current" subdirectory
	lock io.Closer
	warn string           // warning about the name directory's file permissions, if any
	log  *editlog.Writer  // edit log writer; nil while the directory is failed
	mark *watermarkWriter // records how far the log has reached; open whenever log is
	err  error            // why the directory failed; it is not written until restored
	role dirRole
	// imageOnlyActive is set while a directory that holds only fsimages, and no log, is in service.
	imageOnlyActive bool
	// isFull is set from a release of ballast until the refill. Any goroutine may read it.
	isFull atomic.Bool
}

// dirRole says whether a name directory holds images, the edit log, or both.
type dirRole uint8

const (
	roleImagesAndLog dirRole = iota
	roleImages
	roleLog
)

func (r dirRole) holdsImages() bool { return r != roleLog }
func (r dirRole) holdsLog() bool    { return r != roleImages }

func newNameDir(dir string, role dirRole) *nameDir {
	return &nameDir{path: dir, cur: path.Join(dir, currentDir), role: role}
}

// newNameDirs returns a journal's directories with their roles. The image directories also hold the
// log unless editsDirs is non-empty. A directory in both lists holds both.
//
//	Dirs       /a /b      EditsDirs  (none)      /a both      /b both
//	Dirs       /a /b      EditsDirs  /b /c       /a images    /b both    /c log
func newNameDirs(imageDirs, editsDirs []string) (dirs []*nameDir) {
	for _, dir := range imageDirs {
		role := roleImagesAndLog
		if len(editsDirs) > 0 && !slices.Contains(editsDirs, dir) {
			role = roleImages
		}
		dirs = append(dirs, newNameDir(dir, role))
	}

	for _, dir := range editsDirs {
		if !slices.Contains(imageDirs, dir) {
			dirs = append(dirs, newNameDir(dir, roleLog))
		}
	}
	return dirs
}

// isActive reports whether the directory is in service.
func (d *nameDir) isActive() bool { return d.log != nil || d.imageOnlyActive }

// acquireLock locks the directory against a second NameNode, which would assign the same TxIDs. The
// lock is released when the process exits, although the lock file remains. fs must come from
// vfs.RouteToRoots, so that later I/O reaches the directory that was locked.
func (d *nameDir) acquireLock(fs vfs.FS) error {
	if d.lock != nil {
		if ok, err := vfs.IsLinked(d.lock); ok && err == nil {
			return nil
		}
		_ = d.releaseLock() // drop the old lock, whose file was on a replaced disk
	}

	root, err := fs.OpenRoot(d.path)
	if err != nil {
		return fmt.Errorf("journal: lock name directory %s: %w", d.path, err)
	}
	d.warn = root.Warning

	lock, err := vfs.LockRoot(root, path.Join(d.path, lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return &DirLockedError{Dir: d.path, Err: err}
	}
	if err != nil {
		return fmt.Errorf("journal: lock name directory %s: %w", d.path, err)
	}

	d.lock = lock
	return nil
}

func (d *nameDir) releaseLock() error {
	if d.lock == nil {
		return nil
	}
	lock := d.lock
	d.lock = nil
	return lock.Close()
}

// DirLockedError reports that another process is using a name directory.
type DirLockedError struct {
	Dir string
	Err error
}

func (e *DirLockedError) Error() string {
	return fmt.Sprintf("journal: name directory %s is in use by another NameNode: %v", e.Dir, e.Err)
}

func (e *DirLockedError) Unwrap() error { return e.Err }

// ClusterMismatchError reports that a name directory belongs to a different cluster than expected.
type ClusterMismatchError struct {
	Dir       string
	Got, Want dfs.ClusterInfo
}

func (e *ClusterMismatchError) Error() string {
	return fmt.Sprintf("journal: name directory %s belongs to cluster %s pool %s namespace %d, "+
		"not to cluster %s pool %s namespace %d",
		e.Dir,
		e.Got.ClusterID, e.Got.PoolID, e.Got.NamespaceID,
		e.Want.ClusterID, e.Want.PoolID, e.Want.NamespaceID)
}

// encodeVersionFile returns the contents of a VERSION file: key=value lines, the last of which
// holds the CRC32C of the preceding ones.
func encodeVersionFile(c dfs.ClusterInfo) []byte {
	b := fmt.Appendf(nil, "namespaceID=%d\nclusterID=%s\ncTime=%d\n"+
		"storageType=NAME_NODE\nblockpoolID=%s\nlayoutVersion=%d\n",
		c.NamespaceID, c.ClusterID, c.CTime, c.PoolID, LayoutVersion)
	b = fmt.Appendf(b, "editsVersion=%d\n", editsVersion)
	return fmt.Appendf(b, "checksum=%08x\n", crc32.Checksum(b, protocol.Castagnoli))
}

// normalizeLineEndings undoes the conversion of a text file to Windows line endings, which Git
// performs there by default.
func normalizeLineEndings(b []byte) []byte {
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
}

// decodeVersionFile parses a VERSION file. Another layout may have other keys, but if it has a
// checksum, that must match: a corrupt digit must not pass for a later layout.
func decodeVersionFile(content []byte) (cluster dfs.ClusterInfo, err error) {
	content = normalizeLineEndings(content)
	values := make(map[string]string)
	for line := range strings.Lines(string(content)) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\n"), "="); ok {
			values[key] = value
		}
	}

	layout, err := strconv.Atoi(values["layoutVersion"])
	if err != nil {
		return cluster, dfs.Errorf(dfs.Corrupt, "the file is corrupt: it holds no layoutVersion")
	}
	if layout < 0 { // Hadoop's layout versions are negative
		return cluster, dfs.Errorf(dfs.IncorrectVersion, "%s",
			describeHadoopOrDataNodeDir(values["storageType"], layout))
	}

	body := content
	checksumAt := strings.LastIndex(string(content), "checksum=")
	if checksumAt >= 0 {
		body = content[:checksumAt]
	}
	sum := fmt.Sprintf("%08x", crc32.Checksum(body, protocol.Castagnoli))
	needsChecksum := checksumAt >= 0 || layout == LayoutVersion
	if needsChecksum && values["checksum"] != sum {
		return cluster, dfs.Errorf(dfs.Corrupt, "the file is corrupt: its checksum does not match")
	}
	if layout != LayoutVersion {
		return cluster, dfs.Errorf(dfs.IncorrectVersion, "unsupported layout version %d (this program reads %d): "+
			"run the newer release that wrote it", layout, LayoutVersion)
	}

	namespaceID, idErr := strconv.ParseUint(values["namespaceID"], 10, 32)
	ctime, timeErr := strconv.ParseInt(values["cTime"], 10, 64)
	cluster = dfs.ClusterInfo{
		ClusterID:   values["clusterID"],
		PoolID:      values["blockpoolID"],
		NamespaceID: uint32(namespaceID),
		CTime:       ctime,
	}
	if idErr != nil || timeErr != nil || cluster.ClusterID == "" || values["storageType"] != "NAME_NODE" {
		return cluster, dfs.Errorf(dfs.Corrupt, "VERSION does not belong to a name directory")
	}
	if values["editsVersion"] == "" {
		return cluster, feature.TooOldError("the name directory")
	}
	return cluster, nil
}

func describeHadoopOrDataNodeDir(storageType string, layout int) string {
	if storageType == "DATA_NODE" {
		return "it belongs to a DataNode and was left unchanged: " +
			"give the NameNode its own directory (dfs.namenode.name.dir)"
	}
	return fmt.Sprintf("it was written by a Hadoop NameNode (layout version %d) and was left unchanged: "+
		"see docs/guides/migration.md to import it", layout)
}

// RejectIncompatibleDirs returns an error if a Hadoop NameNode, a DataNode or an unsupported
// release wrote one of the directories. It only reads, so it can run before locking, which would
// modify the directories.
func RejectIncompatibleDirs(fs vfs.FS, dirs, editsDirs []string) error {
	for _, d := range newNameDirs(dirs, editsDirs) {
		if _, err := d.readVersionFile(fs); dfs.Is(err, dfs.IncorrectVersion) {
			return err
		}
	}
	return nil
}

func (d *nameDir) readVersionFile(fs vfs.FS) (dfs.ClusterInfo, error) {
	name := path.Join(d.cur, versionFile)
	b, err := vfs.ReadFile(fs, name, maxVersionFileSize)
	if err != nil {
		return dfs.ClusterInfo{}, err
	}
	c, err := decodeVersionFile(b)
	if err != nil {
		return c, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

func (d *nameDir) writeVersionFile(fs vfs.FS, c dfs.ClusterInfo) error {
	return d.writeClusterInfo(fs, versionFile, c)
}

func (d *nameDir) writeClusterInfo(fs vfs.FS, name string, c dfs.ClusterInfo) error {
	return fs.Publish(path.Join(d.cur, name), func(w io.Writer) error {
		_, err := w.Write(encodeVersionFile(c))
		return err
	})
}

// beginCopy prepares a blank directory for copies of another's files, and removes those of an
// interrupted attempt. The directory counts as blank until finishCopy.
func (d *nameDir) beginCopy(fs vfs.FS, c dfs.ClusterInfo) error {
	if err := fs.MkdirAll(d.cur); err != nil {
		return err
	}

	entries, err := fs.ReadDir(d.cur)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name == copyingFile || strings.HasPrefix(e.Name, ".") {
			continue
		}
		if err := fs.Remove(path.Join(d.cur, e.Name)); err != nil {
			return err
		}
	}

	return d.writeClusterInfo(fs, copyingFile, c)
}

// finishCopy gives a directory its VERSION file, after beginCopy.
func (d *nameDir) finishCopy(fs vfs.FS) error {
	return renameTempFileAndSyncDir(fs, d.cur, copyingFile, versionFile)
}

// MissingDirError reports that a name directory cannot be read at startup. That directory may hold
// transactions that the readable directories lack.
//
// For example, /b fails and /a continues alone. After a reboot, /a is not mounted. /b looks clean
// but is missing all later transactions, so startup without /a is refused.
type MissingDirError struct {
	Dir    string
	Err    error
	Others bool // whether another name directory exists and is not empty
}

func (e *MissingDirError) Error() string {
	if !e.Others && errors.Is(e.Err, iofs.ErrNotExist) {
		return fmt.Sprintf("NameNode is not formatted: name directory %s does not exist", e.Dir)
	}

	text := fmt.Sprintf("journal: name directory %s can't be used: %v", e.Dir, e.Err)
	if e.Others {
		text += "; it may hold edits that the others are missing: " +
			"restore it, or remove it from the configuration to continue without it"
	}
	return text
}

func (e *MissingDirError) Unwrap() error { return e.Err }

// hasOtherNonEmptyDir reports whether a directory other than d exists and is not empty.
func (s *store) hasOtherNonEmptyDir(d *nameDir) bool {
	return slices.ContainsFunc(s.dirs, func(other *nameDir) bool {
		blank, err := other.isBlank(s.opt.FS)
		return other != d && !blank && !errors.Is(err, iofs.ErrNotExist)
	})
}

// isBlank reports whether the directory exists and holds no trace of a namespace, or only an
// unfinished copy of another directory.
func (d *nameDir) isBlank(fs vfs.FS) (bool, error) {
	if _, err := fs.Stat(d.path); err != nil {
		return false, err
	}

	entries, err := fs.ReadDir(d.cur)
	isCopying := func(e vfs.Entry) bool { return e.Name == copyingFile }
	if errors.Is(err, iofs.ErrNotExist) || slices.ContainsFunc(entries, isCopying) {
		return true, nil
	}

	for _, e := range entries {
		if !strings.HasPrefix(e.Name, ".") { // hidden files are leftovers of interrupted writes
			return false, err
		}
	}
	return err == nil, err
}

// ReadClusterInfo returns the identity of the cluster that the name directories belong to, without
// locking them. If none is formatted, the error wraps fs.ErrNotExist.
func ReadClusterInfo(fs vfs.FS, dirs []string) (dfs.ClusterInfo, error) {
	var errs []error
	for _, dir := range dirs {
		cluster, err := newNameDir(dir, roleImagesAndLog).readVersionFile(fs)
		if err == nil {
			return cluster, nil
		}
		errs = append(errs, err)
	}

	for _, err := range errs {
		if !errors.Is(err, iofs.ErrNotExist) {
			return dfs.ClusterInfo{}, err
		}
	}
	return dfs.ClusterInfo{}, fmt.Errorf("journal: no name directory of %s is formatted: %w",
		strings.Join(dirs, ", "), iofs.ErrNotExist)
}
