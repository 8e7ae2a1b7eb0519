package journal

import (
	"cmp"
	"errors"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"redoubt/fsimage"
	"redoubt/vfs"
)

// SpaceReclaimer deletes expendable files to keep disk space free for the log and the images, since
// an unwritable log stops the NameNode. It is safe for concurrent use.
type SpaceReclaimer struct {
	fs     vfs.FS
	log    *slog.Logger
	kinds  []string
	warned atomic.Bool

	mu sync.Mutex // held while files are removed
}

// minFreeBytes is the disk space to keep free, or a sixteenth of the disk if that is less.
const minFreeBytes = 1 << 30

// NewSpaceReclaimer returns a reclaimer that deletes the files matching the patterns, in pattern
// order, and then stale journal files. Patterns are relative to a name directory.
func NewSpaceReclaimer(fs vfs.FS, log *slog.Logger, expendable ...string) *SpaceReclaimer {
	return &SpaceReclaimer{fs: fs, log: log, kinds: append(expendable, currentDir+"/*"+staleSuffix+"*")}
}

// EnsureSpace frees space in dir for a file of size bytes, plus headroom for the log and two
// checkpoints, and reports whether it succeeded. It deletes expendable files, oldest first.
// numPatterns limits how many of the reclaimer's file patterns are used; -1 means all.
func (r *SpaceReclaimer) EnsureSpace(dir string, size int64, numPatterns int) bool {
	if r == nil {
		return true
	}

	usage, err := r.fs.Usage(dir)
	// Nothing needs deleting if the disk stays half empty, which is room for any checkpoint.
	if err != nil || usage.Free-size >= usage.Capacity-usage.Free {
		r.warned.Store(false)
		return true
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	shortfall := size + max(r.logAndImageBytes(dir), min(usage.Capacity/16, minFreeBytes)) - usage.Free
	if numPatterns < 0 {
		numPatterns = len(r.kinds)
	}

	for _, pattern := range r.kinds[:numPatterns] {
		if shortfall <= 0 {
			break
		}
		shortfall = r.removeOldestFiles(dir, pattern, shortfall)
	}
	return shortfall <= 0
}

// logAndImageBytes returns the current size of the log and the images. A checkpoint temporarily
// needs the same amount again, until it purges the oldest image and log.
func (r *SpaceReclaimer) logAndImageBytes(dir string) (bytes int64) {
	// An unreadable directory is reported by the next log write.
	entries, _ := r.fs.ReadDir(path.Join(dir, currentDir))
	for _, e := range entries {
		if !strings.Contains(e.Name, staleSuffix) && !strings.Contains(e.Name, corruptSuffix) {
			bytes += e.Size
		}
	}
	return bytes
}

// removeOldestFiles deletes files that match pattern, oldest first, until shortfall bytes are
// freed. It returns the remaining shortfall.
func (r *SpaceReclaimer) removeOldestFiles(dir, pattern string, shortfall int64) int64 {
	subdir, namePattern := path.Split(pattern)
	entries, _ := r.fs.ReadDir(path.Join(dir, subdir)) // the directory may not exist
	slices.SortStableFunc(entries, func(a, b vfs.Entry) int {
		return cmp.Compare(a.ModTime.UnixNano(), b.ModTime.UnixNano())
	})

	for _, entry := range entries {
		if ok, _ := path.Match(namePattern, entry.Name); !ok || entry.Dir || shortfall <= 0 {
			continue
		}

		if r.warned.CompareAndSwap(false, true) {
			r.log.Warn("a name directory's disk is nearly full; removing optional files, oldest history first",
				"dir", dir, "bytes_needed", shortfall)
		}
		if err := r.fs.Remove(path.Join(dir, subdir, entry.Name)); err == nil {
			shortfall -= entry.Size
		}
	}
	return shortfall
}

func (s *store) reclaimSpaceInActiveDirs() {
	for _, d := range s.dirs {
		if d.err == nil {
			s.opt.SpaceReclaimer.EnsureSpace(d.path, 0, -1)
		}
		if d.log != nil && s.opt.SpaceReclaimer != nil {
			s.refillBallast(d)
		}
	}
}

// purgeImagesIfDiskFull deletes older images and their log from directories where the next image
// would not fit. It first verifies the newest image, which will have no fallback afterwards.
func (s *store) purgeImagesIfDiskFull() {
	active, _ := s.activeAndFailedDirs()
	for _, d := range active {
		images, err := fsimage.ListImages(s.opt.FS, d.cur)
		if s.opt.SpaceReclaimer == nil || err != nil || len(images) < 2 {
			continue
		}
		usage, err := s.opt.FS.Usage(d.cur)
		if err != nil || usage.Free > images[0].Size/4*5 {
			continue
		}

		newest, err := fsimage.Open(s.opt.FS, d.cur, images[0].Name, &s.cluster)
		if err == nil {
			err = errors.Join(newest.Verify(), newest.Close())
		}
		if err == nil {
			s.opt.Logger.Warn("a name directory's disk is full; "+
				"deleting older images to free space for the next one",
				"dir", d.path, "free", usage.Free)
			err = s.purgeOldImagesAndSegments(d, active, 1)
		}
		if err != nil {
			s.opt.Logger.Warn("older images can't be deleted", "dir", d.path, "err", err)
		}
	}
}
