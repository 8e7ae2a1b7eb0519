package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	versionFile = "VERSION"
	// maxSmallFile limits VERSION and the other files that are read whole.
	maxSmallFile = 64 << 10
)

// version is the content of a VERSION file.
type version struct {
	cluster     dfs.ClusterInfo
	layout      int32
	journalNode bool

	path    string
	offsets map[string]int64 // of each property's line
}

func (v *version) errorf(property, format string, args ...any) error {
	return errorAt(v.path, property, v.offsets[property], format, args...)
}

var propertyEscape = regexp.MustCompile(`\\(u[0-9a-fA-F]{4}|.)`)

// unescapeProperty decodes a value in a Java properties file.
func unescapeProperty(value string) string {
	return propertyEscape.ReplaceAllStringFunc(value, func(escape string) string {
		if c, _, _, err := strconv.UnquoteChar(escape, 0); err == nil {
			return string(c)
		}
		return escape[1:]
	})
}

func readVersion(fsys vfs.FS, current string) (*version, error) {
	parsed := &version{path: filepath.Join(current, versionFile), offsets: map[string]int64{}}
	text, err := vfs.ReadFile(fsys, parsed.path, maxSmallFile)
	if err != nil {
		return nil, err
	}

	values := map[string]string{}
	var offset int64
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, "=")
		key = strings.TrimSpace(key)
		values[key] = unescapeProperty(strings.TrimSpace(value))
		parsed.offsets[key] = offset
		offset += int64(len(line))
	}

	// require keeps the error for the first invalid property in err.
	require := func(key string, valid bool) {
		if err == nil && !valid {
			err = parsed.errorf(key, "%q is not valid for a Hadoop NameNode or JournalNode; check the "+
				"path, or restore the file from another name directory", values[key])
		}
	}
	parseNumber := func(key string, bits int) int64 {
		n, err := strconv.ParseInt(values[key], 10, bits)
		require(key, err == nil)
		return n
	}

	parsed.journalNode = values["storageType"] == "JOURNAL_NODE"
	require("storageType", parsed.journalNode || values["storageType"] == "NAME_NODE")
	parsed.layout = int32(parseNumber("layoutVersion", 32))
	require("layoutVersion", parsed.layout < 0) // Redoubt's own are positive
	parsed.cluster = dfs.ClusterInfo{
		ClusterID:   values["clusterID"],
		PoolID:      values["blockpoolID"],
		NamespaceID: uint32(parseNumber("namespaceID", 32)),
		CTime:       parseNumber("cTime", 64),
	}
	require("clusterID", parsed.cluster.ClusterID != "")
	require("blockpoolID", parsed.journalNode || parsed.cluster.PoolID != "")
	return parsed, err
}

// IsNameDir reports whether dir is a name directory of any version of Hadoop.
func IsNameDir(fsys vfs.FS, dir string) bool {
	v, err := readVersion(fsys, filepath.Join(dir, "current"))
	return err == nil && !v.journalNode
}

// storageDir is a directory of a NameNode or JournalNode (StorageDirectory in HDFS).
type storageDir struct {
	*version
	fsys          vfs.FS
	root, current string
	files         []vfs.Entry // of current
}

func exists(fsys vfs.FS, elem ...string) bool {
	_, err := fsys.Stat(filepath.Join(elem...))
	return err == nil
}

// openStorageDir opens a directory that is not in use or being upgraded. dir may also be its
// subdirectory "current", or a copy of that.
func openStorageDir(fsys vfs.FS, dir string) (*storageDir, error) {
	storage := &storageDir{fsys: fsys, root: filepath.Clean(dir), current: filepath.Join(dir, "current")}
	if !exists(fsys, storage.current) && exists(fsys, dir, versionFile) {
		storage.current = storage.root
		if abs, err := filepath.Abs(dir); err == nil && filepath.Base(abs) == "current" {
			storage.root = filepath.Join(dir, "..")
		}
	}

	if err := storage.checkNotInUse(); err != nil {
		return nil, err
	}
	if err := storage.checkNoTransition(); err != nil {
		return nil, err
	}

	var err error
	storage.version, err = readVersion(fsys, storage.current)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is not a Hadoop name or journal directory: %w", dir, err)
	}
	if err != nil {
		return nil, err
	}

	// A rolling upgrade leaves the old layout version in a JournalNode's VERSION.
	err = checkLayout(storage.layout)
	if err != nil && (!storage.journalNode || storage.layout < NewestLayout) {
		return nil, storage.errorf("layoutVersion", "%w", err)
	}

	storage.files, err = fsys.ReadDir(storage.current)
	return storage, err
}

// findJournal returns the subdirectory of dir that holds the cluster's journal, if dir is a
// dfs.journalnode.edits.dir, which has one for each nameservice. Otherwise it returns dir.
func findJournal(fsys vfs.FS, dir string, cluster dfs.ClusterInfo) (string, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil || exists(fsys, dir, "current") {
		return dir, err
	}

	found := dir
	for _, entry := range entries {
		journal := filepath.Join(dir, entry.Name)
		parsed, err := readVersion(fsys, filepath.Join(journal, "current"))
		if err != nil || !parsed.journalNode || parsed.cluster.NamespaceID != cluster.NamespaceID {
			continue
		}
		if found != dir {
			return "", fmt.Errorf("both %s and %s are journals of this namespace; name the "+
				"journal's own directory", found, journal)
		}
		found = journal
	}
	return found, nil
}

func (d *storageDir) checkNotInUse() error {
	path := filepath.Join(d.root, "in_use.lock")
	file, err := d.fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()

	locked, err := isLocked(file)
	if err != nil {
		return fmt.Errorf("%s: cannot tell whether Hadoop is still running: %w; stop it and remove "+
			"the file", path, err)
	}
	if !locked {
		return nil // left behind by a process that was killed
	}

	holder, _ := vfs.ReadFile(d.fsys, path, maxSmallFile) // PID@HOST; only for the message
	return fmt.Errorf("%s is locked by %q: a Hadoop NameNode or JournalNode is still running on "+
		"this directory; stop it first", path, holder)
}

func (d *storageDir) checkNoTransition() error {
	const restart = "start Hadoop once to recover the directory"
	transitions := []struct{ dir, problem string }{
		{"previous", `upgrade; run "hdfs dfsadmin -finalizeUpgrade" on Hadoop, or roll it back`},
		{"previous.tmp", "upgrade; " + restart},
		{"removed.tmp", "rollback of an upgrade; " + restart},
		{"finalized.tmp", "finalization of an upgrade; " + restart},
		{"lastcheckpoint.tmp", "checkpoint; " + restart},
	}

	for _, t := range transitions {
		if path := filepath.Join(d.root, t.dir); exists(d.fsys, path) {
			return fmt.Errorf("%s: unfinished Hadoop %s", path, t.problem)
		}
	}
	return nil
}

func (d *storageDir) checkUnchanged() error {
	if err := d.checkNotInUse(); err != nil {
		return err
	}

	files, err := d.fsys.ReadDir(d.current)
	if err != nil {
		return err
	}

	isSameEntry := func(a, b vfs.Entry) bool {
		return a.Name == b.Name && a.Size == b.Size && a.ModTime.Equal(b.ModTime)
	}
	if !slices.EqualFunc(files, d.files, isSameEntry) {
		return fmt.Errorf("%s changed while it was read; stop Hadoop and try again", d.current)
	}
	return nil
}

// readNumber returns the decimal number in a file, or 0 if the file does not exist.
func (d *storageDir) readNumber(path string) (uint64, error) {
	text, err := vfs.ReadFile(d.fsys, path, maxSmallFile)
	if err != nil {
		return 0, ignoreNotExist(err)
	}

	n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63)
	if err != nil {
		return 0, fmt.Errorf("%s: %.40q is not a number; restore the file, or leave out this "+
			"directory if there are others", path, text)
	}
	return n, nil
}

// readRequiredTxID returns a transaction that is known to be committed, and the file that says so.
func (d *storageDir) readRequiredTxID() (txID dfs.TxID, path string, err error) {
	if !d.journalNode {
		path = filepath.Join(d.current, "seen_txid")
		n, err := d.readNumber(path)
		return dfs.TxID(n), path, err
	}

	path = filepath.Join(d.current, "committed-txid")
	data, err := vfs.ReadFile(d.fsys, path, maxSmallFile)
	if err != nil || len(data) != 8 { // the file is never synced, so it may be empty
		return 0, path, ignoreNotExist(err)
	}
	return dfs.TxID(max(int64(binary.BigEndian.Uint64(data)), 0)), path, nil
}

// readAcceptedEpoch returns the epoch in which a JournalNode accepted a recovery of the segment
// that starts at first, or 0.
func (d *storageDir) readAcceptedEpoch(first dfs.TxID) (uint64, error) {
	path := filepath.Join(d.current, "paxos", strconv.FormatUint(uint64(first), 10))
	data, err := vfs.ReadFile(d.fsys, path, maxSmallFile)
	if err != nil {
		return 0, ignoreNotExist(err)
	}

	r := writableReader{rest: data}
	f := collectFields(r.readMessage())
	if r.err != nil {
		return 0, errorAt(path, "PersistedRecoveryPaxosData", 0, "%w", r.err)
	}
	return f.value[2], nil
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
