package journal

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"path"
	"slices"

	"redoubt/vfs"
)

// Deleting a file needs an edit. If a DataNode fills the disk that it shares with the log, only a
// deletion can make space, so the log keeps some for itself in a ballast file. The space is released
// in small steps, each just before it is needed, because other writers take whatever is free.

const (
	ballastFile = "ballast"
	// maxBallastBytes suffices for tens of thousands of deletions. A small disk spares 1/32.
	maxBallastBytes = 4 << 20
	ballastStep     = 64 << 10
)

// refillBallast brings d's ballast to its full size, if the disk is filling up but has the space.
func (s *store) refillBallast(d *nameDir) {
	usage, err := s.opt.FS.Usage(d.path)
	if err != nil {
		return
	}
	hasAmpleSpace := usage.Free >= min(usage.Capacity/2, minFreeBytes)
	if !d.isFull.Load() && hasAmpleSpace {
		return
	}

	name := path.Join(d.path, ballastFile)
	ballast, _ := s.opt.FS.Stat(name) // a missing file is empty
	missing := min(usage.Capacity/32, maxBallastBytes) - ballast.Size
	if usage.Free < max(0, missing)+2*ballastStep {
		return
	}

	// After an error, the next check tries again.
	if missing <= 0 || writeRandomBytes(s.opt.FS, name, ballast.Size, missing) == nil {
		d.isFull.Store(false)
	}
}

// writeRandomBytes writes bytes that no file system can compress. It creates the file if necessary.
func writeRandomBytes(fsys vfs.FS, name string, offset, count int64) error {
	f, err := fsys.OpenWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = fsys.Create(name)
	}
	if err != nil {
		return err
	}

	data := make([]byte, count)
	_, _ = rand.Read(data) // it never fails
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Sync(), f.Close())
}

// releaseBallast frees a step of d's ballast, and reports whether there was any.
func (s *store) releaseBallast(d *nameDir) bool {
	f, err := s.opt.FS.OpenWrite(path.Join(d.path, ballastFile))
	if err != nil {
		return false
	}
	defer f.Close()

	size, err := f.Size()
	// A journaling file system reuses the space only once the truncation is durable.
	if err != nil || size == 0 || f.Truncate(max(0, size-ballastStep)) != nil || f.Sync() != nil {
		return false
	}

	if !d.isFull.Swap(true) {
		s.opt.Logger.Warn("a name directory's disk is full; the edit log uses its reserved space",
			"dir", d.path)
	}
	return true
}

// makeSpaceForSmallFiles releases ballast if the files that begin a segment or a run might not fit.
func (s *store) makeSpaceForSmallFiles(d *nameDir) {
	if u, err := s.opt.FS.Usage(d.path); err == nil && u.Free < ballastStep/2 {
		s.releaseBallast(d)
	}
}

// FullDirs returns the directories whose log has had to use its reserved space, and whose disks
// have been too full to reserve it again. all reports whether every working log directory is among
// them.
func (s *store) FullDirs() (dirs []string, all bool) {
	if !slices.ContainsFunc(s.dirs, func(d *nameDir) bool { return d.isFull.Load() }) {
		return nil, false
	}

	logDirs := 0
	status := s.Stats().Dirs
	for _, d := range s.dirs {
		isWorking := func(stats DirStats) bool { return stats.Dir == d.path && stats.Alive }
		if !d.role.holdsLog() || !slices.ContainsFunc(status, isWorking) {
			continue
		}
		logDirs++
		if d.isFull.Load() {
			dirs = append(dirs, d.path)
		}
	}
	return dirs, logDirs > 0 && len(dirs) == logDirs
}
