package journal

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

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
	// HasUnreadableFiles reports whether some faulty file may be intact.
	HasUnreadableFiles bool

	err error // the error that Problem describes
}

// DirReport describes the contents of one name directory.
type DirReport struct {
	Dir     string
	Cluster dfs.ClusterInfo
	Problem string // why the whole directory is unusable
	Files   []FileReport
	err     error
}

// FileReport describes an image, a log segment, or another file that has a fault.
type FileReport struct {
	Name string
	// First and Last are the range of readable transactions in the file. They are equal for an
	// image, and 0 for a file that holds no transactions.
	First, Last dfs.TxID
	Fault       error  // why the file cannot be used; nil if it can
	Note        string // describes a torn tail, which Open truncates automatically
}

// RecoveryChoice is one way to repair the name directories. It may discard durable transactions or
// intact files, so an administrator must choose it.
type RecoveryChoice struct {
	ID    string // passed to Recover to select this repair
	What  string
	Loses string
	plan  *recoveryPlan
}

// Inspect reads every file in the name directories and reports what it finds; editsDirs is
// Options.EditsDirs. It modifies nothing and takes no lock, so the directories should not be in
// use.
//
// It asks the same function as startup, so its report matches what startup will do.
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

	// An unusable directory stops the NameNode, whatever is done to the others.
	rep.err = rep.unusableDirsError()
	if len(scans) > 0 {
		rep.LastDurable = newLogHistory(scans, 0).lastDurable
		rep.HasUnreadableFiles = hasFault(scans, mayBeIntact)
		_, refusal := planRecovery(scans, 0)
		if refusal != nil && rep.err == nil {
			rep.Choices = listRepairs(scans, rand.Uint32())
		}
		rep.err = errors.Join(rep.err, refusal)
	} else if rep.err == nil {
		rep.err = errors.New("no name directory is formatted")
	}

	rep.Recoverable = rep.err == nil
	if rep.err != nil {
		rep.Problem = rep.err.Error()
	}
	return rep, nil
}

// unusableDirsError joins the errors of the name directories that could not be scanned. Such a
// directory makes Open fail even if the others are healthy.
func (r *Report) unusableDirsError() error {
	var errs []error
	for _, d := range r.Dirs {
		if dfs.Is(d.err, dfs.IllegalState) || isUnsupportedFormatError(d.err) {
			errs = append(errs, d.err)
		} else if d.err != nil {
			errs = append(errs, &MissingDirError{Dir: d.Dir, Err: d.err, Others: slices.ContainsFunc(r.Dirs, func(o DirReport) bool { return o.err == nil })})
		}
	}
	return errors.Join(errs...)
}

// listRepairs returns the repairs for directories that planRecovery refuses. All their files must
// have been verified. Like planRecovery, it is a pure function. If the logs have diverged, each
// repair keeps one of them. Abandoned files are quarantined, never deleted.
func listRepairs(scans []*dirScan, random uint32) (list []RecoveryChoice) {
	if hasFault(scans, forbidsRepair) {
		return nil
	}

	h := newLogHistory(scans, 0)
	if len(h.diverged) == 0 {
		return listRepairsForCorruptLog(h, random)
	}
	for chosen := range len(h.diverged) + 1 {
		h := newLogHistory(scans, chosen)
		dir, lost := h.mostCurrent.dir.path, h.describeDivergedTransactions()
		for _, c := range listRepairsForCorruptLog(h, random) {
			if c.plan.last < h.lastDurable || h.checkLogDirsConfigured() != nil || h.checkEndOfLogKnown() != nil {
				c.ID, c.Loses = "take-"+dir+"-"+c.ID, c.Loses+"; "+lost
			} else {
				c.ID, c.Loses = "take-"+dir, lost
				c.What = fmt.Sprintf("continue from transaction %d of %s; quarantine what only the other directories have", c.plan.last, dir)
			}
			list = append(list, c)
		}
	}
	return list
}

// listRepairsForCorruptLog offers, for every image, to keep the readable part of the log after it.
//
//	image 710 intact, segment 711 - 900 corrupt at 803   keep-802: loses 803 to 900
//	image 710 corrupt, image 400 intact                  the same from 400, if its log exists
//	no image intact                                      the same from 0, if its log exists
func listRepairsForCorruptLog(h *logHistory, random uint32) (list []RecoveryChoice) {
	for _, image := range h.listImages() {
		if image.readErr != nil {
			continue
		}
		p := planRepair(h, image, random)
		if len(list) > 0 && list[0].plan.last >= p.last {
			continue // skip an older fsimage whose replay gets no further
		}
		list = slices.Insert(list, 0, p.describeRepair())
	}

	if len(list) == 0 && h.canReplayFromStart() {
		first := &imageCopy{Image: fsimage.Image{Name: fsimage.ImageFileName(0)}}
		list = append(list, planRepair(h, first, random).describeRepair())
	}
	return list
}

// canReplayFromStart reports whether the log needs only the image that a format writes. Until the
// first checkpoint, that is the only image. A Raft peer's log continues from its group's first image
// instead, and an imported namespace begins after transaction 0.
func (h *logHistory) canReplayFromStart() bool {
	if slices.ContainsFunc(h.all, (*dirScan).isRaftPeer) {
		return false
	}
	_, last := h.findLogAfter(0, func(*segmentCopy) bool { return true })
	hasFirstImage := slices.ContainsFunc(h.listImages(), func(image *imageCopy) bool { return image.TxID == 0 })
	return last > 0 || hasFirstImage
}

// describeRepair returns the choice that stands for a plan of planRepair.
func (p *recoveryPlan) describeRepair() RecoveryChoice {
	h := p.hist
	var actions []string
	if checkVersionFiles(h.all) != nil {
		actions = append(actions, "write VERSION again, with the cluster's IDs from the other files")
	}
	if p.image.dir == nil {
		actions = append(actions, "write the image of the empty namespace again")
	}
	actions = append(actions, fmt.Sprintf("continue from transaction %d (image of %d and the edit log after it)", p.last, p.image.TxID))

	loses, quarantined := "nothing", "the faulty files"
	if !p.isLossless() {
		loses, quarantined = fmt.Sprintf("any transactions after %d", p.last), "the faulty files and everything later"
	}
	if p.last < h.lastDurable {
		loses = fmt.Sprintf("transactions %d to %d, which were on disk, and all later ones", p.last+1, h.lastDurable)
	}
	actions = append(actions, "quarantine "+quarantined)

	if p.hardState == nil && slices.ContainsFunc(h.all, (*dirScan).isRaftPeer) {
		actions = append(actions, "give up the Raft vote, so that this NameNode votes again only once another one is active")
	}
	return RecoveryChoice{ID: fmt.Sprintf("keep-%d", p.last), What: strings.Join(actions, "; "), Loses: loses, plan: p}
}

// isLossless reports whether a repair provably keeps every transaction.
func (p *recoveryPlan) isLossless() bool {
	h := p.hist
	return len(h.diverged) == 0 && p.last >= h.lastDurable && !h.mayContinueAfter(p.last)
}

// isRaftPeer reports whether the directory has a hard state file, usable or not.
func (s *dirScan) isRaftPeer() bool { return s.hardState != nil || s.hardStateErr != nil }

// mayContinueAfter reports whether a missing or faulty file may hide transactions after last.
func (h *logHistory) mayContinueAfter(last dfs.TxID) bool {
	isFaultyAndLater := func(c *segmentCopy) bool { return c.readErr != nil && (c.InProgress || c.Last > last) }
	hasFaultyTail := slices.ContainsFunc(h.all, func(s *dirScan) bool { return slices.ContainsFunc(s.segments, isFaultyAndLater) })
	return hasFaultyTail || h.checkLogDirsConfigured() != nil || h.checkEndOfLogKnown() != nil
}

// planRepair returns the steps that keep an image and the readable log after it, and quarantine the
// rest. The next startup copies what each directory then lacks. An image without a directory is
// that of transaction 0, which the steps write again.
//
// The new epoch is recorded last, so an interrupted repair is offered again. A directory that is
// reattached later with the discarded transactions counts as diverged.
func planRepair(h *logHistory, image *imageCopy, random uint32) *recoveryPlan {
	log, last := h.findLogAfter(image.TxID, func(*segmentCopy) bool { return true })
	p := newRecoveryPlan(h, image, log, last, random)

	// A faulty hard state file may hold a later vote than the others.
	hasFaultyVote := slices.ContainsFunc(h.all, func(s *dirScan) bool { return s.hardStateErr != nil })
	if p.isLossless() && !hasFaultyVote {
		p.hardState = h.newestHardState()
	}

	var salvaged []string
	for _, c := range log {
		if c.isUsable() {
			continue
		}
		name := editlog.FinalizedSegmentName(c.First, c.last)
		salvaged = append(salvaged, name)
		for _, s := range h.scans {
			if s.dir.role.holdsLog() {
				p.addStep(s, recoveryStep{action: stepSalvage, name: name, segment: c})
			}
		}
	}

	for _, s := range h.all {
		p.planQuarantine(s, salvaged)
		if image.dir == nil && s.dir.role.holdsImages() {
			p.addStep(s, recoveryStep{action: stepWriteFirstImage})
		}
	}

	for _, s := range p.sortDirs() {
		p.planEpochRecord(s)
		if s.versionErr != nil {
			p.addStep(s, recoveryStep{action: stepWriteVersion})
		}
	}
	return p
}

// planQuarantine adds the steps that quarantine what a repair discards in one directory. It spares
// the segments that the repair has salvaged.
func (p *recoveryPlan) planQuarantine(s *dirScan, salvaged []string) {
	isDiverged, suffix := !slices.Contains(p.hist.scans, s), corruptSuffix
	lastKept := p.last
	if isDiverged {
		suffix = staleSuffix
		lastKept = min(lastKept, lastTxIDBeforeDivergence(p.hist.mostCurrent, s))
	}
	quarantine := func(name string) {
		p.addStep(s, recoveryStep{action: stepQuarantine, name: name, suffix: suffix})
	}

	if s.hardStateErr != nil {
		quarantine(hardStateFile)
	}
	for _, image := range s.images {
		if image.readErr != nil || image.TxID > lastKept {
			quarantine(image.Name)
		}
	}
	for _, c := range s.segments {
		isDiscarded := !c.isUsable() || c.First > p.last
		if isDiverged || (isDiscarded && !slices.Contains(salvaged, c.Name)) {
			quarantine(c.Name)
		}
	}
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

// inspectDir reads all files of a directory, and adds their faults to its description.
func inspectDir(fs vfs.FS, s *dirScan) DirReport {
	rep := DirReport{Dir: s.dir.path, Cluster: s.cluster}
	if s.blank {
		rep.Problem = "not formatted; will be filled from another directory"
		return rep
	}

	for _, f := range []FileReport{
		{Name: versionFile, Fault: s.versionErr},
		{Name: watermarkFile, Fault: s.watermarkErr},
		{Name: hardStateFile, Fault: s.hardStateErr},
	} {
		if f.Fault != nil {
			rep.Files = append(rep.Files, f)
		}
	}

	for _, image := range s.images {
		image.readErr = verifyImage(fs, s.dir.cur, image.Name, s.cluster)
		rep.Files = append(rep.Files, FileReport{Name: image.Name, First: image.TxID, Last: image.TxID, Fault: image.readErr})
	}

	for _, c := range s.segments {
		if c.readErr == nil && !c.InProgress {
			c.readErr = c.readToEnd(fs, s.cluster, true)
		}
		if mayBeIntact(c.readErr) && !c.badHeader {
			// Find the last batch before the bad sector. The segment's error is known already.
			_ = c.readToEnd(fs, s.cluster, false)
			c.lastDurable = max(c.lastDurable, c.last)
		}

		f := FileReport{Name: c.Name, First: c.First, Last: c.last, Fault: c.readErr}
		if c.torn != nil {
			f.Note = c.torn.Error()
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

// readToEnd verifies a segment, and records how far it is readable.
func (c *segmentCopy) readToEnd(fs vfs.FS, cluster dfs.ClusterInfo, readAhead bool) error {
	c.last = c.First - 1
	r, err := editlog.OpenReader(fs, c.dir.cur, c.Segment, &cluster)
	if err != nil {
		return err
	}
	defer r.Close()
	if !readAhead {
		r.DisableReadAhead()
	}

	for err == nil {
		_, err = r.Next()
	}
	c.last, c.end = r.NextTx()-1, r.Offset()
	if err == io.EOF {
		return nil
	}
	return err
}

// Recover applies the repair that Inspect listed under choiceID, and quarantines the files that the
// repair discards. The directories must not be in use. An interrupted Recover can be run again.
//
// It recomputes the choices, because the directories may have changed since the list was shown.
func (r Repairer) Recover(choiceID string) (err error) {
	fs := vfs.RouteToRoots(r.FS)
	var locked []*nameDir
	defer func() {
		for _, d := range locked {
			err = errors.Join(err, d.releaseLock())
		}
	}()
	for _, d := range newNameDirs(r.Names, r.Edits) {
		var inUse *DirLockedError
		if err := d.acquireLock(fs); errors.As(err, &inUse) {
			return err
		} else if err == nil {
			locked = append(locked, d)
		}
	}

	rep, err := Inspect(fs, r.Names, r.Edits...)
	if err != nil {
		return err
	}
	for _, c := range rep.Choices {
		if c.ID == choiceID {
			if err := c.quarantineHardState(fs); err != nil {
				return err
			}
			c.plan.initialState = r.InitialState
			return c.apply(fs)
		}
	}
	return dfs.Errorf(dfs.IllegalArgument, "journal: the repair %q is not available", choiceID)
}

// quarantineHardState moves a Raft peer's hard state file aside, so that it rejoins as a new peer.
// After a lossy repair, the peer may lack entries that it had acknowledged. Any other repair keeps
// the vote, which a quorum may need.
func (c *RecoveryChoice) quarantineHardState(fs vfs.FS) error {
	if c.plan.hardState != nil {
		return nil
	}
	for _, s := range c.plan.hist.all {
		if s.hardState != nil {
			if err := quarantineFile(fs, s.dir.cur, hardStateFile, staleSuffix); err != nil {
				return err
			}
		}
	}
	return nil
}

// apply performs the chosen repair.
func (c *RecoveryChoice) apply(fs vfs.FS) error {
	for _, step := range c.plan.steps {
		if err := c.plan.runStep(fs, c.plan.hist.mostCurrent.cluster, step); err != nil {
			return err
		}
	}
	return nil
}
