package fsimage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	namePrefix = "fsimage_"
	txDigits   = 19 // digits of a transaction ID in file names, as in HDFS

	// CorruptSuffix is appended to the name of a corrupt file when it is quarantined.
	CorruptSuffix = ".corrupt"
)

// Image describes an fsimage file in a directory listing.
type Image struct {
	Name string
	TxID dfs.TxID
	Size int64
}

// ImageFileName returns the file name of the image whose last transaction is txid.
func ImageFileName(txid dfs.TxID) string {
	return fmt.Sprintf("%s%0*d", namePrefix, txDigits, uint64(txid))
}

// ParseImageFileName returns the transaction ID in an fsimage file name, or false for other names.
func ParseImageFileName(name string) (txid dfs.TxID, ok bool) {
	s, found := strings.CutPrefix(name, namePrefix)
	if !found || len(s) < txDigits || (len(s) > txDigits && s[0] == '0') {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return dfs.TxID(n), err == nil
}

// ListImages returns a directory's images, newest first. It ignores files with other names.
func ListImages(fs vfs.FS, dir string) ([]Image, error) {
	entries, err := fs.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("fsimage: list: %w", err)
	}

	var images []Image
	for _, entry := range entries {
		if tx, ok := ParseImageFileName(entry.Name); ok && !entry.Dir {
			images = append(images, Image{Name: entry.Name, TxID: tx, Size: entry.Size})
		}
	}
	slices.SortFunc(images, func(a, b Image) int { return cmp.Compare(b.TxID, a.TxID) })
	return images, nil
}

// Quarantine renames a corrupt file so that it is no longer treated as an image. It returns the new
// name: the old one plus CorruptSuffix, plus a number if that name is taken.
func Quarantine(fs vfs.FS, dir, name string) (string, error) {
	newName := name + CorruptSuffix
	for i := 1; ; i++ {
		_, err := fs.Stat(path.Join(dir, newName))
		if errors.Is(err, iofs.ErrNotExist) {
			break
		}
		if err != nil {
			return "", fmt.Errorf("fsimage: quarantine: %w", err)
		}
		newName = fmt.Sprintf("%s%s.%d", name, CorruptSuffix, i)
	}

	err := fs.Rename(path.Join(dir, name), path.Join(dir, newName))
	if err == nil {
		err = fs.SyncDir(dir)
	}
	if err != nil {
		return "", fmt.Errorf("fsimage: quarantine: %w", err)
	}
	return newName, nil
}

// PurgeOldImages removes all but the newest numToKeep images (at least one is kept). It returns the
// retained images, newest first. They are intact even if it returns an error.
func PurgeOldImages(fs vfs.FS, dir string, numToKeep int) (retained []Image, err error) {
	images, err := ListImages(fs, dir)
	if err != nil {
		return nil, err
	}

	numToKeep = max(1, numToKeep)
	retained = images[:min(numToKeep, len(images))]
	var errs []error
	for _, old := range images[len(retained):] {
		if err := fs.Remove(path.Join(dir, old.Name)); err != nil {
			errs = append(errs, fmt.Errorf("fsimage: purge: %w", err))
			retained = append(retained, old)
		}
	}
	return retained, errors.Join(errs...)
}

var _ io.ReaderAt = vfs.File(nil)
var _ dfs.SectionSource = (*Reader)(nil)
