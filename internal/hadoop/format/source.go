package format

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"

	"redoubt/dfs"
	"redoubt/vfs"
)

// Source is the newest state of a stopped Hadoop NameNode: an image and the edits after it.
type Source struct {
	Cluster             dfs.ClusterInfo
	Layout              int32
	ImagePath           string
	ImageTxID, LastTxID dfs.TxID
	Segments            []Segment // consecutive; the first may start before the image's end
	// JournalNodes is the number of JournalNode directories. Unless they are a majority of the
	// cluster's, acknowledged edits may be missing.
	JournalNodes int
	Warnings     []string

	fsys vfs.FS
	dirs []*storageDir
	// upgradeErr is set if a rolling upgrade is in progress after the edits chosen so far.
	upgradeErr error
	// upgradeEnd is the last transaction after the image that finalized a rolling upgrade, or 0.
	upgradeEnd dfs.TxID
}

// Inspect finds the newest image in nameDirs, and the edits after it in nameDirs and journalDirs.
// journalDirs may belong to JournalNodes, or be a NameNode's separate or shared edits directories.
//
// It verifies all checksums, and uses another directory's copy of a damaged file. It fails if
// Hadoop is running or in the middle of an upgrade, or if a transaction is known to be missing.
func Inspect(fsys vfs.FS, nameDirs, journalDirs []string) (*Source, error) {
	if len(nameDirs) == 0 {
		return nil, errors.New("no Hadoop name directory was given")
	}

	s := &Source{fsys: fsys}
	for _, dir := range nameDirs {
		if err := s.addDir(dir); err != nil {
			return nil, err
		}
	}
	for _, dir := range journalDirs {
		dir, err := findJournal(fsys, dir, s.Cluster)
		if err != nil {
			return nil, err
		}
		if err := s.addDir(dir); err != nil {
			return nil, err
		}
	}

	steps := []func() error{s.chooseImage, s.chooseSegments, s.checkComplete, s.checkNoUpgrade}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Source) warnf(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

func (s *Source) addDir(path string) error {
	dir, err := openStorageDir(s.fsys, path)
	if err != nil {
		return err
	}

	mismatch := func(property string, got, want any) error {
		return dir.errorf(property, "%v differs from %v in %s; use only current directories of one "+
			"namespace", got, want, s.dirs[0].path)
	}
	switch {
	case len(s.dirs) == 0 && dir.journalNode:
		return dir.errorf("storageType", "a JournalNode has no image; start with a name directory")
	case len(s.dirs) == 0:
		s.Cluster, s.Layout = dir.cluster, dir.layout
	case slices.ContainsFunc(s.dirs, func(other *storageDir) bool { return other.current == dir.current }):
		return nil
	case dir.cluster.NamespaceID != s.Cluster.NamespaceID:
		return mismatch("namespaceID", dir.cluster.NamespaceID, s.Cluster.NamespaceID)
	case dir.cluster.ClusterID != s.Cluster.ClusterID:
		return mismatch("clusterID", dir.cluster.ClusterID, s.Cluster.ClusterID)
	case dir.journalNode:
		s.JournalNodes++
	case dir.cluster.PoolID != s.Cluster.PoolID:
		return mismatch("blockpoolID", dir.cluster.PoolID, s.Cluster.PoolID)
	case dir.cluster.CTime != s.Cluster.CTime:
		return mismatch("cTime", dir.cluster.CTime, s.Cluster.CTime)
	}

	s.dirs = append(s.dirs, dir)
	return nil
}

var (
	imageName         = regexp.MustCompile(`^fsimage_(\d+)$`)
	rollbackImageName = regexp.MustCompile(`^fsimage_rollback_(\d+)$`)
	digestLine        = regexp.MustCompile(`^\s*([0-9a-f]{32}) [ *]\S`)
)

// findNewest returns the highest transaction ID in the file names that match, and those files.
func (s *Source) findNewest(name *regexp.Regexp) (newest dfs.TxID, paths []string) {
	for _, dir := range s.dirs {
		for _, file := range dir.files {
			match := name.FindStringSubmatch(file.Name)
			if match == nil {
				continue
			}
			txID := parseTxID(match[1])
			if txID > newest {
				newest, paths = txID, nil
			}
			if txID == newest {
				paths = append(paths, filepath.Join(dir.current, file.Name))
			}
		}
	}
	return newest, paths
}

// chooseImage picks an intact copy of the newest image. Like Hadoop, it never falls back to an
// older image on its own.
func (s *Source) chooseImage() error {
	var copies []string
	s.ImageTxID, copies = s.findNewest(imageName)
	if len(copies) == 0 {
		return fmt.Errorf("%s has no fsimage; use a directory of dfs.namenode.name.dir",
			s.dirs[0].current)
	}

	var errs []error
	for _, path := range copies {
		err := s.checkImage(path)
		if err == nil {
			s.ImagePath = path
			return nil
		}
		s.warnf("skipped a damaged copy: %v", err)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Source) checkImage(path string) error {
	img, err := OpenImage(s.fsys, path)
	if err != nil {
		return err
	}
	defer img.Close()
	if err := img.VerifyDigest(s.fsys); err != nil {
		return err
	}

	errorf := func(format string, args ...any) error {
		return errorAt(path, SectionNameSystem, img.sections[SectionNameSystem].offset, format, args...)
	}
	switch {
	case img.TxID != s.ImageTxID:
		return errorf("the image is of transaction %d; restore its original name", img.TxID)
	case img.NamespaceID != s.Cluster.NamespaceID:
		return errorf("the image is of namespace %d, but %s states %d; use the files of one cluster",
			img.NamespaceID, s.dirs[0].path, s.Cluster.NamespaceID)
	case img.RollingUpgradeStart != 0:
		s.upgradeErr = errorf("%w", errRollingUpgrade)
	}
	return nil
}

// VerifyDigest compares the image with the digest in the .md5 file beside it. If that file is
// missing, the error matches fs.ErrNotExist.
func (img *Image) VerifyDigest(fsys vfs.FS) error {
	const advice = "restore the image and its .md5 file from another name directory"
	path := img.Path + ".md5"
	text, err := vfs.ReadFile(fsys, path, maxSmallFile)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the image's MD5 digest is missing: %w; %s", err, advice)
	}
	if err != nil {
		return err
	}
	match := digestLine.FindSubmatch(text)
	if match == nil {
		return errorAt(path, "digest", 0, "not an MD5 digest and a file name; %s", advice)
	}

	hash := md5.New()
	if _, err := io.Copy(hash, io.NewSectionReader(img.file, 0, img.Size)); err != nil {
		return err
	}
	if got := hex.EncodeToString(hash.Sum(nil)); got != string(match[1]) {
		err := errorAt(path, "digest", 0, "the image's MD5 digest is %s, not %s; %s", got, match[1], advice)
		return errors.Join(err, img.Verify()) // decoding may locate the damage
	}
	return nil
}

// checkComplete checks that the edits reach every transaction that a directory knows of.
func (s *Source) checkComplete() error {
	for _, dir := range s.dirs {
		required, path, err := dir.readRequiredTxID()
		if err != nil {
			return err
		}
		if required > s.LastTxID {
			return errorAt(path, "txid", 0, "%w", s.newGapError(required))
		}
	}

	if s.JournalNodes == 1 {
		s.warnf("only one JournalNode was read; if the cluster has more, acknowledged edits may be " +
			"missing")
	}
	return nil
}

func (s *Source) newGapError(last dfs.TxID) error {
	previous := s.ImagePath
	if n := len(s.Segments); n > 0 {
		previous = s.Segments[n-1].Path
	}
	return fmt.Errorf("gap in the edit log: transactions %d to %d are missing after %s; add the "+
		"edits or JournalNode directories that have them", s.LastTxID+1, last, filepath.Base(previous))
}

var errRollingUpgrade = errors.New(`unfinished Hadoop rolling upgrade; run "hdfs dfsadmin ` +
	`-rollingUpgrade finalize" on Hadoop, or roll it back`)

func (s *Source) checkNoUpgrade() error {
	if s.upgradeErr != nil {
		return s.upgradeErr
	}
	// A standby keeps its rollback image until it has replayed the finalization.
	if tx, paths := s.findNewest(rollbackImageName); len(paths) > 0 && tx >= s.upgradeEnd {
		return fmt.Errorf("%s: %w; if that was done, remove this file", paths[0], errRollingUpgrade)
	}
	return nil
}

// OpenImage opens the source's image.
func (s *Source) OpenImage() (*Image, error) { return OpenImage(s.fsys, s.ImagePath) }

// ReadEdits calls visit for each transaction after the image, in order, like [ReadSegment].
func (s *Source) ReadEdits(visit func(*Edit) error) error {
	for _, segment := range s.Segments {
		end, err := ReadSegment(s.fsys, segment.Path, func(e *Edit) error {
			if e.TxID <= s.ImageTxID {
				return nil
			}
			return visit(e)
		})
		if err != nil {
			return err
		}
		if end.Last != segment.Last {
			return fmt.Errorf("%s changed while it was read; stop Hadoop and try again", segment.Path)
		}
	}
	return nil
}

// CheckUnchanged returns an error if Hadoop has started or written to a directory since Inspect.
func (s *Source) CheckUnchanged() error {
	for _, d := range s.dirs {
		if err := d.checkUnchanged(); err != nil {
			return err
		}
	}
	return nil
}
