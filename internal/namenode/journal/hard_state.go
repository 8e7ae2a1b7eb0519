package journal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"path"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// hardStateFile holds Raft's hard state: the current term and the vote. Every directory has a copy,
// which is replaced atomically.
const (
	hardStateFile    = "vote"
	maxHardStateSize = 64 << 10
)

// hardStateRecord is the content of hardStateFile: opaque key=value lines between a sequence
// number, which identifies the newest copy, and a checksum.
//
// It must be durable before the peer grants a vote. A peer that forgot its vote could vote twice in
// a term and elect two leaders.
type hardStateRecord struct {
	sequence uint64
	text     string
}

func (r *hardStateRecord) write(fs vfs.FS, dir string) error {
	content := fmt.Appendf(nil, "sequence=%d\n%s", r.sequence, r.text)
	content = fmt.Appendf(content, "checksum=%08x\n", crc32.Checksum(content, protocol.Castagnoli))

	err := fs.Publish(path.Join(dir, hardStateFile), func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
	if err != nil {
		return fmt.Errorf("journal: write %s: %w", hardStateFile, err)
	}
	return nil
}

// readHardState reads a directory's hard state. It returns nil if there is none, and an error of
// kind dfs.Corrupt if it is corrupt.
func readHardState(fs vfs.FS, dir string) (*hardStateRecord, error) {
	name := path.Join(dir, hardStateFile)
	entry, err := fs.Stat(name)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	corrupt := func(what string) error { return dfs.Errorf(dfs.Corrupt, "journal: %s: %s", name, what) }
	if entry.Dir || entry.Size > maxHardStateSize {
		return nil, corrupt(fmt.Sprintf("it is a directory, or has the invalid size of %d bytes", entry.Size))
	}

	content, err := vfs.ReadFile(fs, name, maxHardStateSize)
	if err != nil {
		return nil, err
	}

	content = normalizeLineEndings(content)
	text := string(content)
	checksumAt := strings.LastIndex(text, "checksum=")
	if checksumAt < 0 {
		return nil, corrupt("checksum mismatch")
	}
	sum := crc32.Checksum(content[:checksumAt], protocol.Castagnoli)
	if text[checksumAt:] != fmt.Sprintf("checksum=%08x\n", sum) {
		return nil, corrupt("checksum mismatch")
	}

	line, rest, _ := strings.Cut(text[:checksumAt], "\n")
	sequence, err := strconv.ParseUint(strings.TrimPrefix(line, "sequence="), 10, 64)
	if err != nil {
		return nil, corrupt("it has no sequence number")
	}
	return &hardStateRecord{sequence: sequence, text: rest}, nil
}

// newestHardState returns the newest Raft hard state among the directories that were in use during
// the last run. Other directories are ignored, because an outdated vote is less safe than none.
func (h *logHistory) newestHardState() (newest *hardStateRecord) {
	for _, s := range h.scans {
		isCurrent := s.hardState != nil && s.newestEpoch() == h.epoch
		if isCurrent && (newest == nil || s.hardState.sequence > newest.sequence) {
			newest = s.hardState
		}
	}
	return newest
}

// findLastHardState returns the readable hard state with the highest sequence number, or a zero
// record.
func findLastHardState(fs vfs.FS, dirs []*nameDir) (last hardStateRecord) {
	for _, d := range dirs {
		if r, _ := readHardState(fs, d.cur); r != nil && r.sequence > last.sequence {
			last = *r
		}
	}
	return last
}

// PeekHardState returns the Raft hard state of a stopped NameNode, or "" if none is readable. It
// reads no other file, so it cannot tell whether the state is outdated.
func PeekHardState(fs vfs.FS, dirs, editsDirs []string) string {
	return findLastHardState(fs, newNameDirs(dirs, editsDirs)).text
}

// ReplaceHardState gives a stopped NameNode another Raft hard state, whatever it had, and withdraws
// its vote for a rollback. If the call is interrupted, it must be repeated.
func ReplaceHardState(fs vfs.FS, dirs, editsDirs []string, text string) (err error) {
	fs = vfs.RouteToRoots(fs)
	f := &formatter{fs: fs, dirs: newNameDirs(dirs, editsDirs)}
	defer func() { err = errors.Join(err, f.releaseLocks()) }()
	for _, d := range f.dirs {
		if err := d.acquireLock(fs); err != nil {
			return err
		}
	}

	record := &hardStateRecord{sequence: findLastHardState(fs, f.dirs).sequence + 1, text: text}
	for _, d := range f.dirs {
		// An empty directory must stay so until startup fills it.
		blank, err := d.isBlank(fs)
		if err == nil && !blank {
			err = record.write(fs, d.cur)
		}
		if err != nil {
			return err
		}
	}

	isVote := func(file rollbackFile) bool { return file.kind == votedMarker }
	return RollbackImages{FS: fs, Dirs: dirs}.removeFiles(isVote)
}

// HardState returns the Raft hard state last saved by SaveHardState. ok is false if there is none.
func (r *ReplicatedLog) HardState() (text string, ok bool) {
	_ = r.runOnLogWriter(func() error {
		if record := r.log.hardState; record != nil {
			text, ok = record.text, true
		}
		return nil
	})
	return text, ok
}

// SaveHardState durably stores the Raft hard state, given as key=value lines, in every name
// directory. An error stops the log permanently.
func (r *ReplicatedLog) SaveHardState(text string) error {
	return r.runOnLogWriter(func() error {
		if err := r.fatalError(); err != nil {
			return err
		}

		err := r.log.saveHardState(text)
		if err != nil {
			r.stopWithFatalError(err)
		}
		return err
	})
}

func (w *logWriter) saveHardState(text string) error {
	record := &hardStateRecord{sequence: 1, text: text}
	if w.hardState != nil {
		record.sequence = w.hardState.sequence + 1
	}
	w.hardState = record

	logDirsLeft := 0
	for _, d := range w.s.dirs {
		if !d.isActive() {
			continue
		}
		if err := record.write(w.s.opt.FS, d.cur); err != nil {
			w.s.dropDir(d, err)
			continue
		}
		if d.role.holdsLog() {
			logDirsLeft++
		}
	}

	if logDirsLeft == 0 {
		return w.s.allDirsFailedError()
	}
	return nil
}
