package blockstore

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"redoubt/dfs"
	"redoubt/vfs"
)

// A volume uses HDFS's layout version -57, with Redoubt's additions such as aside/:
//
//	in_use.lock
//	current/VERSION
//	current/<pool>/current/VERSION
//	current/<pool>/current/finalized/subdirN/subdirM/blk_<id>, blk_<id>_<stamp>.meta
//	current/<pool>/current/rbw/       being written; for blk_<id>.tail, see partial_chunk_checksum.go
//	current/<pool>/current/aside/     quarantined files, see quarantine.go
//	current/<pool>/current/corrupt/   a marker for each corrupt replica, see corrupt_marker.go
//	current/<pool>/current/scrub      the cursor of the scrub, see scrub.go
//	current/<pool>/current/wal_<salt> a segment of the write-ahead log, see wal.go
//	current/<pool>/tmp/               temporary replicas, removed at startup
//	current/<pool>/namespace*/        copies of the namespace, see guest_volume.go
const (
	lockFile      = "in_use.lock"
	versionFile   = "VERSION"
	layoutVersion = "-57"
	// wideLayoutVersion, of Hadoop 2.6 and 2.7, has 256 x 256 subdirectories instead of 32 x 32. A
	// volume keeps this layout, so that Hadoop can use it again.
	wideLayoutVersion = "-56"
	wideFanOut        = 256
	tailSuffix        = ".tail"
	metaSuffix        = ".meta"
)

// replicaDir identifies the directory that holds a replica's files.
type replicaDir uint8

const (
	inFinalized replicaDir = iota
	inRBW
	inTmp
)

// replicaDirPath returns the directory of a replica's files: rbw/, tmp/ or one under finalized/.
func (v *volume) replicaDirPath(id dfs.BlockID, dir replicaDir) string {
	switch dir {
	case inRBW:
		return v.rbwDirPath()
	case inTmp:
		return v.tmp
	}
	return v.pool + "/finalized/" + v.blockSubdir(id)
}

func (v *volume) rbwDirPath() string { return v.pool + "/rbw" }

// blockSubdir returns a block's subdirectory of finalized/. IDs are sequential, so 256
// consecutive blocks share a directory and a scan in ID order visits one directory at a time.
func (v *volume) blockSubdir(id dfs.BlockID) string {
	outer, inner := v.subdirNumbers(id)
	return "subdir" + strconv.Itoa(outer) + "/subdir" + strconv.Itoa(inner)
}

func (v *volume) subdirNumbers(id dfs.BlockID) (outer, inner int) {
	return int(id>>16) & (v.fanOut - 1), int(id>>8) & (v.fanOut - 1)
}

// setFanOut sets the number of subdirectories on each of the two levels of finalized/.
func (v *volume) setFanOut(n int) {
	v.fanOut = n
	v.finalizedDirs = make([]finalizedDir, n*n)
}

func (v *volume) dataPath(id dfs.BlockID, dir replicaDir) string {
	return v.replicaDirPath(id, dir) + "/" + id.String()
}

func (v *volume) metaPath(id dfs.BlockID, genStamp dfs.GenStamp, dir replicaDir) string {
	return v.replicaDirPath(id, dir) + "/" + metaFileName(id, genStamp)
}

func (v *volume) partialChunkChecksumFilePath(id dfs.BlockID) string {
	return v.replicaDirPath(id, inRBW) + "/" + id.String() + tailSuffix
}

func metaFileName(id dfs.BlockID, genStamp dfs.GenStamp) string {
	return dfs.Block{ID: id, GenStamp: genStamp}.String() + metaSuffix
}

// parsedBlockFileName is the result of parsing a file name such as blk_12_1001.meta.
type parsedBlockFileName struct {
	id       dfs.BlockID
	genStamp dfs.GenStamp // only meta file names contain a generation stamp
	kind     fileKind
}

type fileKind uint8

const (
	otherFile fileKind = iota
	dataFile
	metaFile
	tailFile
)

// parseBlockFileName parses blk_<id>, blk_<id>_<genStamp>.meta or blk_<id>.tail, and returns the
// zero value for any other name. It rejects leading zeros, so each block has one name. The IDs of
// erasure-coded internal blocks are negative.
func parseBlockFileName(name string) parsedBlockFileName {
	rest, ok := strings.CutPrefix(name, "blk_")
	if !ok {
		return parsedBlockFileName{}
	}

	parsed := parsedBlockFileName{kind: dataFile}
	if ids, ok := strings.CutSuffix(rest, metaSuffix); ok {
		i := strings.IndexByte(ids, '_')
		if i < 0 {
			return parsedBlockFileName{}
		}
		genStamp, err := strconv.ParseUint(ids[i+1:], 10, 64)
		if err != nil {
			return parsedBlockFileName{}
		}
		rest = ids[:i]
		parsed.genStamp = dfs.GenStamp(genStamp)
		parsed.kind = metaFile
	} else if ids, ok := strings.CutSuffix(rest, tailSuffix); ok {
		rest, parsed.kind = ids, tailFile
	}

	id, err := strconv.ParseInt(rest, 10, 64)
	if err != nil || rest[0] == '+' || strings.TrimPrefix(rest, "-")[0] == '0' {
		return parsedBlockFileName{}
	}
	parsed.id = dfs.BlockID(id)
	return parsed
}

// javaProperties holds a VERSION file, which uses a subset of the Java properties format.
type javaProperties map[string]string

// readPropertiesFile reads a VERSION file. It rejects unknown layout versions, because writing in
// an old layout could corrupt data written by a newer release.
func readPropertiesFile(fsys vfs.FS, name string) (javaProperties, error) {
	contents, err := vfs.ReadFile(fsys, name, 64<<10)
	if err != nil {
		return nil, err
	}

	props := javaProperties{}
	var corrupt error
	for i, line := range strings.Split(string(contents), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || !isText(line) {
			reason := fmt.Sprintf("line %d is not key=value", i+1)
			corrupt = cmp.Or[error](corrupt, &corruptFileError{name, reason})
			continue
		}
		props[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), `\:`, ":")
	}

	layout := props["layoutVersion"]
	isSupported := layout == layoutVersion || layout == wideLayoutVersion
	_, numberErr := strconv.Atoi(layout)
	mayBeTruncated := bytes.HasSuffix(contents, []byte(layout)) // no line break follows the number
	switch {
	case !isSupported && numberErr == nil && !mayBeTruncated: // its other lines are not ours to judge
		return nil, fmt.Errorf("%s: unsupported layout version %q (this program reads %s and %s); "+
			"use the release that wrote it", name, layout, wideLayoutVersion, layoutVersion)
	case corrupt != nil:
		return nil, corrupt
	case !isSupported:
		return nil, &corruptFileError{name, "it has no valid layoutVersion"}
	}
	return props, nil
}

// isText reports whether line is UTF-8 without control characters other than tabs.
func isText(line string) bool {
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\t' }
	return utf8.ValidString(line) && !strings.ContainsFunc(line, isControl)
}

// requireKeys returns an error if p, which was read from the named file, has no value for a key.
func (p javaProperties) requireKeys(name string, keys ...string) error {
	for _, key := range keys {
		if p[key] == "" {
			return &corruptFileError{name, "it has no " + key}
		}
	}
	return nil
}

func (p javaProperties) encode() []byte {
	keys := slices.Sorted(maps.Keys(p))
	var b strings.Builder
	for _, k := range keys {
		fmt.Fprintf(&b, "%s=%s\n", k, p[k])
	}
	return []byte(b.String())
}

func blockPoolDir(volumeDir, poolID string) string {
	return path.Join(volumeDir, "current", poolID, "current")
}
