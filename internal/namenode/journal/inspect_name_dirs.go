package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// Report is Inspect's diagnosis of the name directories, with the possible repairs.
type Report struct {
	Dirs []DirReport
	// LastDurable is the highest TxID known to have been synced, even if it is no longer readable.
	LastDurable dfs.TxID
	// Recoverable reports whether Open can recover up to LastDurable without a manual repair.
	Recoverable bool
	// Problem explains why Open would fail.
	Problem string
	// Choices lists the possible repairs, smallest loss first. None is ever applied automatically.
	Choices []RecoveryChoice
}

// DirReport describes the contents of one name directory.
type DirReport struct {
	Dir     string
	Cluster dfs.ClusterInfo
	Problem string // why the whole directory is unusable
	Files   []FileReport
	err     error
}

// FileReport describes one image or log segment; an image has First == Last.
type FileReport struct {
	Name        string
	First, Last dfs.TxID // range of readable transactions in the file
	Problem     string   // describes corruption; empty if there is none
	Note        string   // describes a torn tail, which Open truncates automatically
}

// RecoveryChoice is one way to repair the name directories by discarding durable transactions. It
// is never applied automatically: an administrator must accept the loss.
type RecoveryChoice struct {
	ID    string // passed to Recover to select this repair
	What  string
	Loses string
	keep  dfs.TxID
	run   *recovery
}

// Inspect reads every file in the name directories and reports what it finds; editsDirs is
// Options.EditsDirs. It modifies nothing and takes no lock, so the directories should not be in
// use.
//
// It performs a dry run of recovery, so its report matches what startup will do.
func Inspect(fs vfs.FS, dirs []string, editsDirs ...string) (*Report, error) {
	if err := errors.Join(validateDirs(dirs), validateDirList(editsDirs)); err != nil {
		return nil, err
	}
	if err := RejectIncompatibleDirs(fs, dirs, editsDirs); err != nil {
		return nil, err
	}
	rep := new(Report)
	var scans []*dirScan
	var cluster dfs.ClusterInfo
	for _, d := range newNameDirs(dirs, editsDirs) {
		s, err := scanDir(fs, d)
		if err != nil {
			rep.Dirs = append(rep.Dirs, DirReport{Dir: d.path, Problem: err.Error(), err: err})
			continue
		}
		rep.Dirs = append(rep.Dirs, inspectDir(fs, s))
		if s.blank {
			continue
		}
		if cluster.ClusterID != "" && s.cluster != cluster {
			return nil, &ClusterMismatchError{Dir: d.path, Got: s.cluster, Want: cluster}
		}
		cluster = s.cluster
		scans = append(scans, s)
	}
	if len(scans) == 0 {
		rep.Problem = "no name directory is formatted and readable"
		return rep, nil
	}
	unusable := rep.unusableDirsError()
	hist := newLogHistory(scans)
	rep.LastDurable = hist.lastDurable
	newDryRun := func(h *logHistory) *recovery {
		return &recovery{ctx: context.Background(), fs: fs, lock: new(sync.Mutex), cluster: cluster, hist: h, dryRun: true}
	}
	err := hist.checkDivergence()
	if err != nil {
		rep.Choices = listRepairsForDivergedLogs(hist, newDryRun)
	} else if err = newDryRun(hist).run(); err != nil {
		rep.Choices = listRepairsForCorruptLog(hist, newDryRun)
	}
	if err = errors.Join(unusable, err); err != nil {
		rep.Problem = err.Error()
	}
	rep.Recoverable = err == nil
	return rep, nil
}

// unusableDirsError joins the errors of the name directories that could not be scanned. Such a
// directory makes Open fail even if the others are healthy.
func (r *Report) unusableDirsError() error {
	var errs []error
	for _, d := range r.Dirs {
		if d.err != nil && dfs.Is(d.err, dfs.IllegalState) {
			errs = append(errs, d.err)
		} else if d.err != nil {
			errs = append(errs, &MissingDirError{Dir: d.Dir, Err: d.err, Others: slices.ContainsFunc(r.Dirs, func(o DirReport) bool { return o.err == nil })})
		}
	}
	return errors.Join(errs...)
}

// If recovery fails, an administrator can choose a lossy repair. Each choice comes from a dry run,
// so its stated loss is exact. Abandoned files are quarantined, never deleted.

// listRepairsForCorruptLog offers, for every image, to keep the readable part of the log after it.
//
//	image 710 intact, segment 711 - 900 corrupt at 803   keep-802: loses 803 to 900
//	image 710 corrupt, image 400 intact                  the same from 400, if its log exists
func listRepairsForCorruptLog(hist *logHistory, newDryRun func(*logHistory) *recovery) (list []RecoveryChoice) {
	for _, group := range hist.imageCopies() {
		r := newDryRun(hist)
		if r.loadFirstUsableImageCopy(group) != nil {
			continue
		}
		_ = r.replayLog(group[0].TxID) // errors are expected; only the last replayed TxID matters
		keep := r.last
		if r.failedSegment != nil {
			keep = max(keep, r.failedSegment.last)
		}
		if len(list) > 0 && list[0].keep >= keep {
			continue // skip an older fsimage whose replay gets no further
		}
		loses := fmt.Sprintf("any transactions after %d", keep)
		if keep < hist.lastDurable {
			loses = fmt.Sprintf("transactions %d to %d, which were on disk, and all later ones",
				keep+1, hist.lastDurable)
		}
		list = append([]RecoveryChoice{{
			ID:    fmt.Sprintf("keep-%d", keep),
			What:  fmt.Sprintf("continue from transaction %d (image of %d and the edit log after it); quarantine everything later", keep, group[0].TxID),
			Loses: loses, keep: keep, run: r,
		}}, list...)
	}
	return list
}

// listRepairsForDivergedLogs returns the repairs that keep one of the diverged edit logs and
// discard the others. If the kept log is corrupt, only its readable prefix survives.
func listRepairsForDivergedLogs(hist *logHistory, newDryRun func(*logHistory) *recovery) (list []RecoveryChoice) {
	heads := append([]*dirScan{hist.mostCurrent}, hist.diverged...)
	for n := range heads {
		h := newLogHistoryFromDir(heads, n, hist.all)
		name := "take-" + h.mostCurrent.dir.path
		lost := h.describeDivergedTransactions()
		if r := newDryRun(h); r.run() == nil {
			list = append(list, RecoveryChoice{
				ID:    name,
				What:  fmt.Sprintf("continue from transaction %d of %s; quarantine what only the other directories have", r.last, h.mostCurrent.dir.path),
				Loses: lost, keep: r.last, run: r,
			})
			continue
		}
		for _, c := range listRepairsForCorruptLog(h, newDryRun) {
			c.ID = name + "-" + c.ID
			c.Loses += "; " + lost
			list = append(list, c)
		}
	}
	return list
}

// describeDivergedTransactions lists the TxID ranges that only the diverged directories have.
func (h *logHistory) describeDivergedTransactions() string {
	var parts []string
	for _, s := range h.diverged {
		parts = append(
			parts,
			fmt.Sprintf("transactions %d to %d as recorded in %s", lastTxIDBeforeDivergence(h.mostCurrent, s)+1, s.lastAcknowledgedTxID(), s.dir.path),
		)
	}
	return strings.Join(parts, ", ")
}

func inspectDir(fs vfs.FS, s *dirScan) DirReport {
	rep := DirReport{Dir: s.dir.path, Cluster: s.cluster}
	if s.blank {
		rep.Problem = "not formatted; will be filled from another directory"
		return rep
	}
	for _, img := range s.images {
		f := FileReport{Name: img.Name, First: img.TxID, Last: img.TxID}
		if err := verifyImage(fs, s.dir.cur, img.Name, s.cluster); err != nil {
			f.Problem = err.Error()
		}
		rep.Files = append(rep.Files, f)
	}
	for _, c := range s.segments {
		f := FileReport{Name: c.Name, First: c.First, Last: c.last}
		if c.torn != nil {
			f.Note = c.torn.Error()
		}
		bad := c.readErr
		if bad == nil && !c.InProgress {
			bad = verifySegment(fs, c, s.cluster)
		}
		if bad != nil {
			f.Problem = bad.Error()
			var corruptErr *editlog.CorruptError
			if errors.As(bad, &corruptErr) {
				f.Last = corruptErr.TxID - 1
			}
		}
		rep.Files = append(rep.Files, f)
	}
	return rep
}

func verifyImage(fs vfs.FS, dir, name string, cluster dfs.ClusterInfo) error {
	img, err := fsimage.Open(fs, dir, name, &cluster)
	if err != nil {
		return err
	}
	return errors.Join(img.Verify(), img.Close())
}

func verifySegment(fs vfs.FS, c *segmentCopy, cluster dfs.ClusterInfo) error {
	r, err := editlog.OpenReader(fs, c.dir.cur, c.Segment, &cluster)
	if err != nil {
		return err
	}
	defer r.Close()
	for err == nil {
		_, err = r.Next()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// Recover applies the repair that Inspect listed under choiceID, and quarantines the files that the
// repair discards. The directories must not be in use. An interrupted Recover can be run again.
//
// It recomputes the choices, because the directories may have changed since the list was shown.
func Recover(fs vfs.FS, dirs []string, choiceID string, editsDirs ...string) (err error) {
	var locked []*nameDir
	defer func() {
		for _, d := range locked {
			err = errors.Join(err, d.releaseLock())
		}
	}()
	for _, d := range newNameDirs(dirs, editsDirs) {
		var inUse *DirLockedError
		if err := d.acquireLock(fs); errors.As(err, &inUse) {
			return err
		} else if err == nil {
			locked = append(locked, d)
		}
	}
	rep, err := Inspect(fs, dirs, editsDirs...)
	if err != nil {
		return err
	}
	for _, c := range rep.Choices {
		if c.ID == choiceID {
			if err := c.quarantineHardState(fs); err != nil {
				return err
			}
			return c.apply(fs)
		}
	}
	return dfs.Errorf(dfs.IllegalArgument, "journal: the repair %q is not available", choiceID)
}

// quarantineHardState moves a Raft peer's hard state file aside, so that it rejoins as a new peer.
// After a lossy repair, the peer may lack entries that it had acknowledged.
func (c *RecoveryChoice) quarantineHardState(fs vfs.FS) error {
	for _, s := range c.run.hist.all {
		if s.hardState != nil {
			if err := quarantineFile(fs, s.dir.cur, hardStateFile, staleSuffix); err != nil {
				return err
			}
		}
	}
	return nil
}

// apply performs the chosen repair. It first writes the salvaged prefix of the corrupt segment to
// every directory, then quarantines everything beyond it.
//
// It can be repeated after an interruption: after each step, Inspect offers the same choice or one
// with a smaller loss.
func (c *RecoveryChoice) apply(fs vfs.FS) error {
	salvaged := ""
	if st := c.run.failedSegment; st != nil && st.last >= st.first && st.last == c.keep {
		salvaged = editlog.FinalizedSegmentName(st.first, st.last)
		for _, s := range c.run.hist.scans {
			if !s.dir.role.holdsLog() {
				continue
			}
			if err := salvageSegmentPrefix(fs, st, s.dir.cur, salvaged); err != nil {
				return err
			}
		}
	}
	if err := c.quarantineDivergedDirFiles(fs); err != nil {
		return err
	}
	for _, s := range c.run.hist.scans {
		for _, img := range s.images {
			if img.TxID > c.keep {
				if err := quarantineFile(fs, s.dir.cur, img.Name, corruptSuffix); err != nil {
					return err
				}
			}
		}
		for _, seg := range s.segments {
			l := c.run.findReplayedSegment(seg)
			whole := l != nil && seg.readErr == nil && seg.last == l.last
			older := !seg.InProgress && seg.Last <= c.run.image.TxID && seg.readErr == nil
			if whole || older || seg.Name == salvaged {
				continue
			}
			if err := quarantineFile(fs, s.dir.cur, seg.Name, corruptSuffix); err != nil {
				return err
			}
		}
	}
	return c.writeNewEpochToWatermarks(fs)
}

// quarantineDivergedDirFiles quarantines the files of the diverged directories that the
// administrator did not choose: all their segments, and the images saved after the logs diverged.
func (c *RecoveryChoice) quarantineDivergedDirFiles(fs vfs.FS) error {
	h := c.run.hist
	for _, s := range h.all {
		if slices.Contains(h.scans, s) {
			continue
		}
		at := lastTxIDBeforeDivergence(h.mostCurrent, s)
		var names []string
		for _, img := range s.images {
			if img.TxID > at {
				names = append(names, img.Name)
			}
		}
		for _, seg := range s.segments { // quarantine all segments; shared ones are copied back from the chosen log
			names = append(names, seg.Name)
		}
		for _, name := range names {
			if err := quarantineFile(fs, s.dir.cur, name, staleSuffix); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeNewEpochToWatermarks records in every name directory that the repaired log continues in a
// new epoch. If a directory with the discarded transactions is reattached later, it is detected as
// diverged.
//
// This is the repair's last step, so startup never sees a partial repair.
func (c *RecoveryChoice) writeNewEpochToWatermarks(fs vfs.FS) error {
	hist := c.run.hist
	mark := hist.newWatermark(c.keep, epochStart{epoch: NextEpoch(hist.newestEpoch()), first: c.keep + 1})
	for _, s := range hist.all {
		if s.watermarkErr != nil {
			if err := quarantineFile(fs, s.dir.cur, watermarkFile, corruptSuffix); err != nil {
				return err
			}
		}
		mark.logElsewhere = !s.dir.role.holdsLog()
		if err := createLogWatermarkFile(fs, s.dir.cur, c.run.cluster, &mark); err != nil {
			return err
		}
	}
	return nil
}

// salvageSegmentPrefix saves the readable prefix of a corrupt segment as a finalized segment.
func salvageSegmentPrefix(fs vfs.FS, from *replayedSegment, dir, name string) error {
	file, err := fs.Open(path.Join(from.intactCopy.dir.cur, from.intactCopy.Name))
	if err != nil {
		return fmt.Errorf("journal: salvage: %w", err)
	}
	defer file.Close()
	err = fs.Publish(path.Join(dir, name), func(w io.Writer) error {
		_, err := io.Copy(onlyWriter{w}, io.NewSectionReader(file, 0, from.end))
		return err
	})
	if err != nil {
		return fmt.Errorf("journal: salvage: %w", err)
	}
	return nil
}
