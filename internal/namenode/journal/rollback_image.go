package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// The subdirectory "rollback" of a name directory has all that a rollback of an upgrade needs. An
// upgrade is identified by the transaction that started it, N. All files but the image are empty.
//
//	begun_N        the upgrade is in progress, but this peer has joined too late to save an image
//	fsimage_N      the state after that transaction
//	voted_N_G_F    this peer has left Raft group G, and lets NameNode F found the next one
//	decided_N      the image is replacing the namespace, and the next start must complete that
//	ended_N        the upgrades up to N can no longer be rolled back
//	option_used    the rollback option has had its effect, and the NameNode has run with it
//
// A marker in one directory counts for all, because the others may have been out of service.
const (
	rollbackDir    = "rollback"
	begunMarker    = "begun"
	votedMarker    = "voted"
	decidedMarker  = "decided"
	endedMarker    = "ended"
	imageMarker    = "fsimage"
	optionUsedFile = "option_used"
)

// RollbackImages manages the rollback images in a NameNode's directories. Its methods must not be
// called concurrently.
type RollbackImages struct {
	FS              vfs.FS
	Dirs, EditsDirs []string
}

// RollbackVote is a Raft peer's irrevocable choice of the NameNode that rolls an upgrade back.
type RollbackVote struct {
	Group   string // the Raft group that the rollback replaces, if known; it has no underscore
	Founder string // empty if the peer has not voted
}

// RollbackStatus describes the rollback files on disk.
type RollbackStatus struct {
	Upgrade    dfs.TxID // the upgrade in progress, or 0; the next three fields refer to it
	HasImage   bool
	Vote       RollbackVote
	Decided    bool     // its rollback was interrupted
	Ended      dfs.TxID // the last upgrade that has ended, or 0
	OptionUsed bool     // see MarkOptionUsed
}

// rollbackFile is a parsed name of the form KIND_UPGRADE or KIND_UPGRADE_DETAIL. upgrade is 0 for
// any other name, such as that of a temporary file.
type rollbackFile struct {
	name, kind, detail string
	upgrade            dfs.TxID
}

// listFiles returns the files of a rollback directory, or none if it cannot be read.
func (r RollbackImages) listFiles(dir string) (files []rollbackFile) {
	markers := []string{begunMarker, imageMarker, votedMarker, decidedMarker, endedMarker}
	entries, _ := r.FS.ReadDir(dir)
	for _, e := range entries {
		kind, rest, _ := strings.Cut(e.Name, "_")
		number, detail, _ := strings.Cut(rest, "_")

		file := rollbackFile{name: e.Name}
		upgrade, err := strconv.ParseUint(number, 10, 64)
		if err == nil && slices.Contains(markers, kind) {
			file.kind = kind
			file.detail = detail
			file.upgrade = dfs.TxID(upgrade)
		}
		files = append(files, file)
	}
	return files
}

// Inspect returns the status. It skips the directories that it cannot read.
func (r RollbackImages) Inspect() (status RollbackStatus) {
	var files []rollbackFile
	for _, dir := range r.Dirs {
		files = append(files, r.listFiles(path.Join(dir, rollbackDir))...)
	}

	var newest dfs.TxID
	for _, file := range files {
		newest = max(newest, file.upgrade)
		if file.kind == endedMarker {
			status.Ended = max(status.Ended, file.upgrade)
		}
		status.OptionUsed = status.OptionUsed || file.name == optionUsedFile
	}
	if newest == status.Ended {
		return status
	}

	// The newest upgrade is still in progress.
	status.Upgrade = newest
	for _, file := range files {
		switch {
		case file.upgrade != status.Upgrade:
		case file.kind == imageMarker:
			status.HasImage = true
		case file.kind == decidedMarker:
			status.Decided = true
		case file.kind == votedMarker:
			group, founder, _ := strings.Cut(file.detail, "_")
			status.Vote.Group = group
			status.Vote.Founder, _ = url.QueryUnescape(founder) // Vote has escaped it
		}
	}
	return status
}

// writeToAllDirs calls write for each rollback directory. It fails only if all calls do.
func (r RollbackImages) writeToAllDirs(write func(dir string) error) error {
	var errs []error
	for _, dir := range r.Dirs {
		// A disk that is not mounted must stay empty. An interrupted rollback may have left one with
		// only the rollback directory.
		_, err := r.FS.Stat(path.Join(dir, currentDir))
		dir = path.Join(dir, rollbackDir)
		if err != nil {
			_, err = r.FS.Stat(dir)
		}

		if err == nil {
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

func (r RollbackImages) writeMarker(name string) error {
	return r.writeToAllDirs(func(dir string) error {
		return r.FS.Publish(path.Join(dir, name), func(io.Writer) error { return nil })
	})
}

func formatMarker(kind string, upgrade dfs.TxID) string {
	return fmt.Sprint(kind, "_", uint64(upgrade))
}

// removeFiles durably removes the matching files from every directory.
func (r RollbackImages) removeFiles(match func(rollbackFile) bool) (err error) {
	for _, dir := range r.Dirs {
		dir = path.Join(dir, rollbackDir)
		for _, f := range r.listFiles(dir) {
			if match(f) {
				err = errors.Join(err, r.FS.Remove(path.Join(dir, f.name)), r.FS.SyncDir(dir))
			}
		}
	}
	return err
}

// Begin records that an upgrade is in progress.
func (r RollbackImages) Begin(upgrade dfs.TxID) error {
	return r.writeMarker(formatMarker(begunMarker, upgrade))
}

// Save writes the state at the start of an upgrade.
func (r RollbackImages) Save(info fsimage.Info, sections []dfs.Section) error {
	return r.writeToAllDirs(func(dir string) error {
		_, err := fsimage.Write(r.FS, dir, info, sections, fsimage.WriteOptions{Parallel: 1})
		return err
	})
}

// Sync makes an upgrade's existing image durable. The process that saved it may have died before it
// synced the directories.
func (r RollbackImages) Sync(upgrade dfs.TxID) error {
	return r.writeToAllDirs(func(dir string) error {
		if _, err := r.FS.Stat(path.Join(dir, fsimage.ImageFileName(upgrade))); err != nil {
			return err
		}
		return errors.Join(r.FS.SyncDir(dir), r.FS.SyncDir(path.Dir(dir)))
	})
}

// Vote durably records a vote. It lasts until the upgrade ends, or ReplaceHardState is called.
func (r RollbackImages) Vote(upgrade dfs.TxID, v RollbackVote) error {
	return r.writeMarker(formatMarker(votedMarker, upgrade) + "_" + v.Group + "_" + url.QueryEscape(v.Founder))
}

// MarkOptionUsed records that the NameNode runs although it was started with the rollback option.
// If the next start has the option too, it was merely left in a script.
func (r RollbackImages) MarkOptionUsed() error { return r.writeMarker(optionUsedFile) }

// ClearOptionUsed undoes MarkOptionUsed.
func (r RollbackImages) ClearOptionUsed() error {
	return r.removeFiles(func(f rollbackFile) bool { return f.name == optionUsedFile })
}

// End makes a rollback of the given upgrade and of earlier ones impossible, and frees their space.
func (r RollbackImages) End(upgrade dfs.TxID) error {
	marker := formatMarker(endedMarker, upgrade)
	if err := r.writeMarker(marker); err != nil {
		return err
	}

	// Files that cannot be removed are harmless, now that the marker exists.
	_ = r.removeFiles(func(f rollbackFile) bool {
		return 0 < f.upgrade && f.upgrade <= upgrade && f.name != marker
	})
	return nil
}

// RemoveUpgradesAfter removes all files of the upgrades that began after the given transaction.
func (r RollbackImages) RemoveUpgradesAfter(last dfs.TxID) error {
	return r.removeFiles(func(f rollbackFile) bool { return f.upgrade > last })
}

// Load passes the first intact copy of an upgrade's image to restore, which returns the digest of
// the result.
func (r RollbackImages) Load(
	upgrade dfs.TxID, restore func(dfs.SectionSource) (dfs.Digest, error),
) (cluster dfs.ClusterInfo, err error) {
	load := func(dir string) error {
		img, err := fsimage.Open(r.FS, dir, fsimage.ImageFileName(upgrade), nil)
		if err != nil {
			return err
		}
		defer img.Close()

		cluster = img.Info().Cluster
		digest, err := restore(img)
		if err == nil && digest != img.Info().Digest {
			err = dfs.Errorf(dfs.Corrupt, "journal: the image in %s loads to another state than was saved", dir)
		}
		return err
	}

	var errs []error
	for _, dir := range r.Dirs {
		if err = load(path.Join(dir, rollbackDir)); err == nil {
			return cluster, nil
		}
		errs = append(errs, err)
	}
	return dfs.ClusterInfo{}, errors.Join(errs...)
}

// RollBack replaces the namespace of a stopped NameNode with a state that was derived from an
// upgrade's image. It moves the old files aside without reading them. hardState is empty for a
// standalone NameNode. If RollBack is interrupted, Inspect says so, and it must be called again
// before the NameNode starts.
func (r RollbackImages) RollBack(
	upgrade dfs.TxID, info fsimage.Info, sections []dfs.Section, hardState string,
) error {
	decide := func() error { return r.writeMarker(formatMarker(decidedMarker, upgrade)) }
	if err := r.replaceNamespace(info, sections, hardState, decide); err != nil {
		return err
	}
	return r.End(upgrade)
}

// FormatRaftPeer is like the function of that name with force, but keeps the rollback files.
func (r RollbackImages) FormatRaftPeer(cluster dfs.ClusterInfo, hardState string) error {
	return r.replaceNamespace(fsimage.Info{Cluster: cluster}, nil, hardState, func() error { return nil })
}

// replaceNamespace locks the directories, calls onLocked, and formats them with the given state.
func (r RollbackImages) replaceNamespace(
	info fsimage.Info, sections []dfs.Section, hardState string, onLocked func() error,
) error {
	f := &formatter{
		fs:       r.FS,
		cluster:  info.Cluster,
		dirs:     newNameDirs(r.Dirs, r.EditsDirs),
		info:     info,
		sections: sections,
	}
	if hardState != "" {
		f.vote = &hardStateRecord{sequence: 1, text: hardState}
	}

	err := f.lockDirsAndCheckEmpty(true)
	if err == nil {
		err = onLocked()
	}
	if err == nil {
		err = f.runFormatSteps(f.markFormatStarted, f.writeInitialFiles, f.writeVersionFile, f.markFormatDone)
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
