package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// The subdirectory "rollback" of a name directory has all that a rollback of an upgrade needs. An
// upgrade is identified by the transaction that started it, N.
//
//	fsimage_N    the state after that transaction
//	vote         the Raft hard state of that time
//	decided_N    a rollback has begun, and the next start must complete it
//	ended_N      the upgrades up to N can no longer be rolled back
//
// A marker in one directory counts for all, because the others may have been out of service.
const (
	rollbackDir   = "rollback"
	decidedPrefix = "decided_"
	endedPrefix   = "ended_"
)

// RollbackImages manages the rollback images in a NameNode's directories. Its methods must not be
// called concurrently.
type RollbackImages struct {
	FS              vfs.FS
	Dirs, EditsDirs []string
}

// RaftState is a peer's place in its Raft group.
type RaftState struct {
	Position  RaftPosition
	HardState string
}

// RollbackStatus describes the rollback images on disk.
type RollbackStatus struct {
	Upgrade dfs.TxID // the upgrade that can be rolled back, or 0
	Decided bool     // its rollback was interrupted
	Ended   dfs.TxID // the last upgrade that has ended, or 0
}

// Inspect returns the status. It skips the directories that it cannot read.
func (r RollbackImages) Inspect() (s RollbackStatus) {
	var decided dfs.TxID
	for _, dir := range r.Dirs {
		entries, _ := r.FS.ReadDir(path.Join(dir, rollbackDir))
		for _, e := range entries {
			if txid, ok := fsimage.ParseImageFileName(e.Name); ok {
				s.Upgrade = max(s.Upgrade, txid)
			}
			decided, s.Ended = max(decided, parseMarker(e.Name, decidedPrefix)), max(s.Ended, parseMarker(e.Name, endedPrefix))
		}
	}
	if s.Upgrade <= s.Ended {
		s.Upgrade = 0
	}
	s.Decided = s.Upgrade != 0 && s.Upgrade == decided
	return s
}

// parseMarker returns the transaction in the name of a marker file, or 0 for another name.
func parseMarker(name, prefix string) dfs.TxID {
	number, ok := strings.CutPrefix(name, prefix)
	if txid, err := strconv.ParseUint(number, 10, 64); ok && err == nil {
		return dfs.TxID(txid)
	}
	return 0
}

// writeToAllDirs calls write for each rollback directory. It fails only if all calls do.
func (r RollbackImages) writeToAllDirs(write func(dir string) error) error {
	var errs []error
	for _, dir := range r.Dirs {
		_, err := r.FS.Stat(path.Join(dir, "current")) // a disk that is not mounted must stay empty
		if dir = path.Join(dir, rollbackDir); err == nil {
			err = r.FS.MkdirAll(dir)
		}
		if err == nil {
			err = write(dir)
		}
		errs = append(errs, err)
	}
	if slices.Contains(errs, nil) {
		return nil
	}
	return fmt.Errorf("journal: rollback image: %w", errors.Join(errs...))
}

func (r RollbackImages) writeMarker(dir, prefix string, upgrade dfs.TxID) error {
	return r.FS.Publish(path.Join(dir, fmt.Sprint(prefix, uint64(upgrade))), func(io.Writer) error { return nil })
}

// Save writes the state at the start of an upgrade. peer is nil for a standalone NameNode.
func (r RollbackImages) Save(info fsimage.Info, sections []dfs.Section, peer *RaftState) error {
	if peer != nil {
		sections = append(slices.Clip(sections), peer.Position.ImageSection())
	}
	return r.writeToAllDirs(func(dir string) error {
		if peer != nil {
			if err := (&hardStateRecord{sequence: 1, text: peer.HardState}).write(r.FS, dir); err != nil {
				return err
			}
		}
		_, err := fsimage.Write(r.FS, dir, info, sections, fsimage.WriteOptions{Parallel: 1})
		return err
	})
}

// End makes a rollback of the given upgrade and of earlier ones impossible, and frees their space.
func (r RollbackImages) End(upgrade dfs.TxID) error {
	return r.writeToAllDirs(func(dir string) error {
		if err := r.writeMarker(dir, endedPrefix, upgrade); err != nil {
			return err
		}
		entries, _ := r.FS.ReadDir(dir) // what remains is harmless
		for _, e := range entries {
			txid, _ := fsimage.ParseImageFileName(e.Name)
			txid = max(txid, parseMarker(e.Name, decidedPrefix))
			if ended := parseMarker(e.Name, endedPrefix); 0 < txid && txid <= upgrade || 0 < ended && ended < upgrade {
				_ = r.FS.Remove(path.Join(dir, e.Name))
			}
		}
		return nil
	})
}

// Load passes the first intact copy of an upgrade's image to restore, which returns the digest of
// the result. peer is nil if a standalone NameNode has saved the image.
func (r RollbackImages) Load(upgrade dfs.TxID, restore func(dfs.SectionSource) (dfs.Digest, error)) (cluster dfs.ClusterInfo, peer *RaftState, err error) {
	load := func(dir string) error {
		img, err := fsimage.Open(r.FS, dir, fsimage.ImageFileName(upgrade), nil)
		if err != nil {
			return err
		}
		defer img.Close()
		digest, err := restore(img)
		if err == nil && digest != img.Info().Digest {
			err = dfs.Errorf(dfs.Corrupt, "journal: the image in %s loads to another state than was saved", dir)
		}
		at, positionErr := readImageRaftPosition(img)
		if cluster, peer, err = img.Info().Cluster, nil, errors.Join(err, positionErr); err != nil || at.Index == 0 {
			return err
		}
		vote, err := readHardState(r.FS, dir)
		if vote == nil {
			return errors.Join(dfs.Errorf(dfs.Corrupt, "journal: %s lacks the Raft hard state", dir), err)
		}
		peer = &RaftState{Position: at, HardState: vote.text}
		return nil
	}
	var errs []error
	for _, dir := range r.Dirs {
		if err = load(path.Join(dir, rollbackDir)); err == nil {
			return cluster, peer, nil
		}
		errs = append(errs, err)
	}
	return cluster, nil, errors.Join(errs...)
}

// ReadCurrentHardStates returns the Raft hard state of each directory in which it is readable.
func (r RollbackImages) ReadCurrentHardStates() (texts []string) {
	for _, d := range newNameDirs(r.Dirs, r.EditsDirs) {
		if vote, _ := readHardState(r.FS, d.cur); vote != nil {
			texts = append(texts, vote.text)
		}
	}
	return texts
}

// RollBack replaces the namespace of a stopped NameNode with a state that was derived from an
// upgrade's image. It moves the old files aside without reading them. If it is interrupted, Inspect
// says so, and it must be called again before the NameNode starts.
func (r RollbackImages) RollBack(upgrade dfs.TxID, info fsimage.Info, sections []dfs.Section, peer *RaftState) error {
	f := &formatter{fs: r.FS, cluster: info.Cluster, dirs: newNameDirs(r.Dirs, r.EditsDirs), info: info, sections: sections}
	if peer != nil {
		f.sections = append(slices.Clip(sections), peer.Position.ImageSection())
		f.vote = &hardStateRecord{sequence: 1, text: peer.HardState}
	}
	err := f.lockDirsAndCheckEmpty(true)
	if err == nil {
		err = r.writeToAllDirs(func(dir string) error { return r.writeMarker(dir, decidedPrefix, upgrade) })
	}
	if err == nil {
		err = f.runFormatSteps(f.markFormatStarted, f.writeInitialFiles, f.writeVersionFile, f.markFormatDone)
	}
	if err == nil {
		err = r.End(upgrade)
	}
	return errors.Join(err, f.releaseLocks())
}

// removeRollbackFiles deletes the rollback files of the namespace that a format replaces.
func (f *formatter) removeRollbackFiles(d *nameDir) error {
	dir := path.Join(d.path, rollbackDir)
	entries, err := f.fs.ReadDir(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		err = errors.Join(err, f.fs.Remove(path.Join(dir, e.Name)))
	}
	return errors.Join(err, f.fs.SyncDir(dir))
}
