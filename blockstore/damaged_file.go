package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"syscall"
)

// Startup can do without any one file of a volume: it recreates a VERSION file, and loads what is
// left of the replicas and the write-ahead log. So every file that keeps a volume from opening has
// the same remedy, which is to move it aside. Only the operator does that, because an I/O error may
// pass.

// corruptFileError indicates that a file was read, but that no release writes such contents.
type corruptFileError struct{ name, reason string }

func (e *corruptFileError) Error() string { return e.name + " is corrupt: " + e.reason }

// addRemedy adds the remedy to an error of opening or loading the volume, if one corrupt or
// unreadable file has caused it.
func (v *volume) addRemedy(err error) error {
	var corrupt *corruptFileError
	if errors.As(err, &corrupt) {
		return fmt.Errorf("%w%s", err, v.adviseMovingAside("To repair the volume", corrupt.name))
	}

	failed, ok := errors.AsType[*fs.PathError](err)
	switch {
	case !ok:
	case errors.Is(failed, syscall.EIO):
		const condition = "Check the disk and its cable. If the error persists"
		return fmt.Errorf("%w%s", err, v.adviseMovingAside(condition, failed.Path))
	case errors.Is(failed, syscall.EISDIR): // Docker creates a directory for a missing file to mount
		return fmt.Errorf("%w. To repair the volume, "+
			"remove that directory if it is empty, and restart the DataNode", err)
	case errors.Is(failed, fs.ErrPermission):
		return fmt.Errorf("%w. The files of a volume must belong to the DataNode's user, "+
			"and be readable and writable by it: correct that with chown -R or chmod -R u+rwX, "+
			"and restart the DataNode", err)
	}
	return err
}

// adviseMovingAside returns sentences to append to an error, which tell the operator to move the
// named file aside under the given condition. It returns "" if that is impossible: the name is in
// an array, is that of a directory, or is on a disk that fails altogether.
func (v *volume) adviseMovingAside(condition, name string) string {
	if entry, err := v.fs.Stat(name); err != nil || entry.Dir || v.redundant != nil {
		return ""
	}

	target := name + ".corrupt"
	for n := 2; ; n++ {
		if _, err := v.fs.Stat(target); err != nil {
			break
		}
		target = name + ".corrupt" + strconv.Itoa(n)
	}

	loss := "No block is lost"
	base := path.Base(name)
	if _, isLog := parseWALFileName(base); isLog {
		loss = "This may lose the volume's last writes before the DataNode stopped"
	} else if file := parseBlockFileName(base); file.kind != otherFile {
		loss = "This may lose the volume's replica of " + file.id.String()
	}
	return fmt.Sprintf(". %s, move %s to %s and restart the DataNode. %s", condition, name, target, loss)
}

// versionMismatchError returns the error for a VERSION file that contradicts the NameNode, although
// the volume has the NameNode's block pool. The file has no checksum, so it may just be corrupt.
func (v *volume) versionMismatchError(name, format string, args ...any) error {
	const condition = "If this is the right NameNode"
	return volumeIdentityErrorf("%s%s", fmt.Sprintf(format, args...), v.adviseMovingAside(condition, name))
}

// inferFanOut finds the layout of a block pool that has lost its VERSION file. If no directory is
// outside the narrow layout, both layouts put the pool's blocks in the same places.
func (v *volume) inferFanOut() error {
	leaves, err := v.listFinalizedDirs()
	for _, leaf := range leaves {
		for subdir := range strings.SplitSeq(leaf, "/") {
			number, err := strconv.Atoi(strings.TrimPrefix(subdir, "subdir"))
			if err == nil && number >= v.fanOut {
				v.setFanOut(wideFanOut)
				return nil
			}
		}
	}
	return err
}
