package minicluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/vfs"
)

// CorruptBlock changes a byte on disk in the given zero-based block of a file, on the given
// DataNodes. If none are given, it corrupts every replica, or every internal block of a group.
func (c *Cluster) CorruptBlock(ctx context.Context, path string, blockIndex int, datanodes ...int) error {
	if c.cfg.Array {
		return errors.New("minicluster: cannot corrupt a replica on a RAID-5 array: unplug its disks instead")
	}

	active, err := c.waitForQuorum(ctx)
	if err != nil {
		return err
	}
	located, err := active.BlockLocations(c.superuser(), path, 0, 1<<62)
	if err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	if located == nil || blockIndex < 0 || blockIndex >= len(located.Blocks) {
		return fmt.Errorf("minicluster: %s has no block %d", path, blockIndex)
	}

	block := &located.Blocks[blockIndex]
	corrupted := 0
	for i := range c.listDataNodes() {
		if len(datanodes) > 0 && !slices.Contains(datanodes, i) {
			continue
		}
		for _, dir := range c.DataNodeHandle(i).dirs {
			found, err := corruptBlockFiles(c.DataNodeHandle(i).directFS(), dir, block.Block.ID)
			if err != nil {
				return fmt.Errorf("minicluster: %w", err)
			}
			if found {
				corrupted++
			}
		}
	}

	if want := max(1, len(datanodes)); corrupted < want {
		return fmt.Errorf("minicluster: cannot corrupt %d replicas of block %d of %s: it has %d",
			want, blockIndex, path, corrupted)
	}
	return ctx.Err()
}

// corruptBlockFiles corrupts the nonempty data files of a block or block group below dir. It reports
// whether it found any, and skips what is deleted concurrently.
func corruptBlockFiles(disk vfs.FS, dir string, id dfs.BlockID) (found bool, err error) {
	entries, err := disk.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}

	for _, e := range entries {
		name := filepath.Join(dir, e.Name)
		var corrupted bool
		switch {
		case e.Dir:
			corrupted, err = corruptBlockFiles(disk, name, id)
		case e.Size > 0 && isDataFileOf(e.Name, id):
			err = corruptByte(disk, name, e.Size/2)
			corrupted = err == nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		found = found || corrupted
	}
	return found, nil
}

func isDataFileOf(name string, id dfs.BlockID) bool {
	digits, isBlock := strings.CutPrefix(name, "blk_")
	number, err := strconv.ParseInt(digits, 10, 64)
	return isBlock && err == nil && dfs.BlockID(number).Group() == id
}

// corruptByte durably changes the byte at offset.
func corruptByte(disk vfs.FS, name string, offset int64) error {
	f, err := disk.OpenWrite(name)
	if err != nil {
		return err
	}
	defer f.Close()

	b := make([]byte, 1)
	if _, err := f.ReadAt(b, offset); err != nil {
		return err
	}
	b[0]++ // if it were inverted, a second call would repair it
	if _, err := f.WriteAt(b, offset); err != nil {
		return err
	}
	return f.Sync()
}
