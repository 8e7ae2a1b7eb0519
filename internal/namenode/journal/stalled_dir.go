package journal

import (
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/vfs"
)

// StallWatcher makes the I/O of a stalled name directory fail, so that the journal drops the
// directory and continues with the others. When the directory responds again, a checkpoint restores
// it. A directory that the journal can't do without is waited for. During startup, that is every
// directory, because any one may have edits that the others lack.
//
// To the journal, an interrupted operation is one that failed and may have taken effect. The
// directory stays locked, and refuses new operations, until all those have returned.
type StallWatcher struct {
	fs    vfs.FS
	dirs  []*watchedDir
	store atomic.Pointer[store] // the journal that was opened last; nil during its startup
}

type watchedDir struct {
	path   string // as configured
	prefix string // the cleaned path, which the names of its files begin with
	role   dirRole
	stalls *vfs.StallDetector
	warned atomic.Bool
}

// NewStallWatcher returns a watcher for the directories that Options.Dirs and Options.EditsDirs
// will name. It watches nothing if there is only one directory.
func NewStallWatcher(
	fs vfs.FS, dirs, editsDirs []string, timeout time.Duration, log *slog.Logger,
) *StallWatcher {
	w := &StallWatcher{fs: fs}
	all := newNameDirs(dirs, editsDirs)
	if len(all) < 2 {
		return w
	}

	for _, dir := range all {
		d := &watchedDir{path: dir.path, prefix: path.Clean(dir.path), role: dir.role}
		d.stalls = vfs.NewStallDetector(vfs.StallOptions{
			Timeout: timeout,
			CanBypass: func() bool {
				ok := w.canContinueWithout(d)
				if !ok && !d.warned.Swap(true) {
					log.Error("name directory has stalled, and no other can take over; waiting for it",
						"dir", d.path)
				}
				return ok
			},
			OnRecover: func() {
				d.warned.Store(false)
				d.stalls.Reset()
				log.Info("stalled name directory responds again", "dir", d.path)
				if s := w.store.Load(); s != nil {
					s.triggerCheckpoint()
				}
			},
		})
		d.stalls.SetInterruptible(true)
		w.dirs = append(w.dirs, d)
	}

	// If directories are nested, the innermost one must match first.
	slices.SortStableFunc(w.dirs, func(a, b *watchedDir) int { return len(b.prefix) - len(a.prefix) })
	w.fs = vfs.WatchDisks(fs, w.findDetector)
	return w
}

// FS returns the file system through which the journal, and anything else that keeps files in the
// name directories, must access them.
func (w *StallWatcher) FS() vfs.FS { return w.fs }

// setOpenJournal names the journal that can drop a directory, or nil. w may be nil.
func (w *StallWatcher) setOpenJournal(s *store) {
	if w != nil {
		w.store.Store(s)
	}
}

func (w *StallWatcher) findDetector(name string) *vfs.StallDetector {
	name = path.Clean(name)
	for _, d := range w.dirs {
		if rest, ok := strings.CutPrefix(name, d.prefix); ok && (rest == "" || rest[0] == '/') {
			return d.stalls
		}
	}
	return nil
}

// canContinueWithout reports whether the journal is open, and other directories that are in service
// and respond hold the images and the log.
func (w *StallWatcher) canContinueWithout(stalled *watchedDir) bool {
	s := w.store.Load()
	if s == nil {
		return false
	}

	status := s.stats.copyStats().Dirs
	hasImages := !stalled.role.holdsImages()
	hasLog := !stalled.role.holdsLog()
	for _, d := range w.dirs {
		failed := slices.ContainsFunc(status, func(dir DirStats) bool { return dir.Dir == d.path && !dir.Alive })
		if d != stalled && !failed && d.stalls.Responds(w.fs, d.path) {
			hasImages = hasImages || d.role.holdsImages()
			hasLog = hasLog || d.role.holdsLog()
		}
	}
	return hasImages && hasLog
}
