package journal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"redoubt/dfs"
)

// Every decision of startup recovery is made by planRecovery, without I/O. Its cases are listed in
// docs/contributing/formats/namedir.md, and recovery_model_test.go checks them exhaustively.
//
// A plan fills every directory before it seals any. Three rules make it safe to interrupt:
//
//  1. A lagging directory learns the epochs before it gets their files. Otherwise those would look
//     like edits of its own, and thus like a divergence.
//  2. The directory that supplies the newest file is filled last. The others have their copies
//     before a faulty write can damage the original.
//  3. No segment is finalized until all directories have synced it. The next startup insists on the
//     last batch of a finalized segment, even if that batch was never acknowledged.

// recoveryPlan says which files hold the state, and how to make each directory a complete copy.
type recoveryPlan struct {
	hist      *logHistory
	image     *imageCopy
	log       []*segmentCopy   // the segments to replay after the image, in order
	last      dfs.TxID         // the last transaction of image and log
	mark      watermark        // the watermark that begins the new epoch
	hardState *hardStateRecord // nil if there is none
	steps     []recoveryStep

	// initialState supplies the image for stepWriteFirstImage; see Repairer.InitialState.
	initialState func(dfs.ClusterInfo) Snapshot
}

// recoveryStep is one change to one directory. runStep performs it.
type recoveryStep struct {
	action  stepAction
	dir     *nameDir
	name    string       // the file to copy or quarantine
	from    *nameDir     // the source of a copy
	segment *segmentCopy // the segment to sync, finalize or salvage
	suffix  string       // what a quarantine appends to the name
	warning string       // what to log afterwards, if anything
}

type stepAction uint8

const (
	stepBeginCopy       stepAction = iota // empty a blank directory, which stays blank until stepFinishCopy
	stepRemoveLeftovers                   // remove temporary files and the marker of a completed format
	stepRecordEpoch                       // write the plan's hard state and watermark
	stepQuarantine                        // rename a file
	stepCopy                              // atomically copy a file from another directory
	stepSync                              // make the tail of an in-progress segment durable
	stepFinishCopy                        // give a blank directory its VERSION file
	stepFinalize                          // give a segment its final length and name

	// Only "namenode recover" takes the remaining steps.

	stepSalvage         // save the readable part of a segment
	stepWriteVersion    // write the VERSION file again
	stepWriteFirstImage // write the image of transaction 0 again
)

// planRecovery returns the plan for the described directories, or the reason why the NameNode must
// not start from them. It is a pure function, and does not modify scans. random becomes the low
// half of the new epoch.
func planRecovery(scans []*dirScan, random uint32) (*recoveryPlan, error) {
	p, err := planWithoutFaultyFiles(scans, random)

	// A file that may be intact comes first, because its absence may be what err complains about.
	if err := cmp.Or(checkVersionFiles(scans), checkUnreadableFiles(scans, p), err); err != nil {
		return nil, err
	}
	return p, nil
}

// planWithoutFaultyFiles is like planRecovery, but takes every faulty file for a corrupt one.
func planWithoutFaultyFiles(scans []*dirScan, random uint32) (*recoveryPlan, error) {
	h := newLogHistory(scans, 0)
	if err := h.checkDivergence(); err != nil {
		return nil, err
	}
	if err := errors.Join(h.checkLogDirsConfigured(), h.checkEndOfLogKnown()); err != nil {
		return nil, err
	}

	image, skipped := h.chooseImage()
	if image == nil {
		return nil, skipped
	}
	if image.supersedesLog {
		h.invalidateTxnsAfter(image.TxID)
	}

	log, last := h.findLogAfter(image.TxID, (*segmentCopy).isUsable)
	if last < h.lastDurable {
		return nil, errors.Join(skipped, h.explainGap(image.TxID, last+1))
	}

	p := newRecoveryPlan(h, image, log, last, random)
	p.hardState = h.newestHardState()
	p.mark.applied = h.lastAppliedTxID()

	isLagging := func(s *dirScan) bool { return s.mark == nil || s.mark.lastEpoch() != h.epoch }
	recordsEpoch := image.supersedesLog || slices.ContainsFunc(h.scans, isLagging)
	var sealSteps []recoveryStep
	for _, s := range p.sortDirs() {
		p.planCleanup(s, recordsEpoch)
		sealSteps = append(sealSteps, p.planFiles(s)...)
	}
	p.steps = append(p.steps, sealSteps...)
	return p, nil
}

// newRecoveryPlan returns a plan without steps for a new epoch that begins after transaction last.
// Its watermark promises only acknowledged transactions, since not every directory has the others.
func newRecoveryPlan(h *logHistory, image *imageCopy, log []*segmentCopy, last dfs.TxID, random uint32) *recoveryPlan {
	epoch := computeNextEpoch(max(h.newestEpoch(), computeEpochFloor(last)), random)
	p := &recoveryPlan{hist: h, image: image, log: log, last: last}
	p.mark = watermark{segment: last + 1, starts: append(slices.Clip(h.starts), epochStart{epoch, last + 1, image.supersedesLog})}
	for _, s := range h.all {
		p.mark.durable = max(p.mark.durable, min(last, s.lastAcknowledgedTxID()))
		if s.mark != nil {
			p.mark.floors = p.mark.floors.fieldwiseMax(s.mark.floors)
		}
	}
	return p
}

// chooseImage returns the newest usable image, or nil, and the errors of the copies that it
// skipped.
func (h *logHistory) chooseImage() (chosen *imageCopy, skipped error) {
	for _, image := range h.listImages() {
		if image.readErr == nil {
			return image, skipped
		}
		skipped = errors.Join(skipped, image.readErr)
	}
	return nil, cmp.Or(skipped, error(dfs.Errorf(dfs.Corrupt, "journal: no name directory holds an image: there is none in %s", h.dirPaths())))
}

// sortDirs returns the directories in the order in which they are changed; see rule 2. Those
// without the log come at the very end, because startup insists on a log that has reached their
// epoch.
func (p *recoveryPlan) sortDirs() []*dirScan {
	source := p.image.dir
	if len(p.log) > 0 {
		source = p.log[len(p.log)-1].dir
	}
	rank := func(s *dirScan) int {
		switch {
		case !s.dir.role.holdsLog():
			return 2
		case s.dir == source:
			return 1
		}
		return 0
	}
	return slices.SortedStableFunc(slices.Values(p.hist.all), func(a, b *dirScan) int { return rank(a) - rank(b) })
}

func (p *recoveryPlan) addStep(s *dirScan, step recoveryStep) {
	step.dir = s.dir
	p.steps = append(p.steps, step)
}

// planCleanup adds the steps that record the new epoch in a directory, if recordsEpoch is set, and
// remove its useless files. The epoch comes first, so that their absence does not look like a loss.
func (p *recoveryPlan) planCleanup(s *dirScan, recordsEpoch bool) {
	// A file that may be intact is renamed only to make way for an intact copy.
	quarantineIfFaulty := func(kind, name string, err error, isReplaced bool) {
		state := "corrupt"
		if mayBeIntact(err) {
			state = "unreadable"
		}
		if IsCorruptionError(err) || (err != nil && isReplaced) {
			warning := fmt.Sprintf("%s %s quarantined: %v", state, kind, err)
			p.addStep(s, recoveryStep{action: stepQuarantine, name: name, suffix: corruptSuffix, warning: warning})
		}
	}

	if s.blank {
		p.addStep(s, recoveryStep{action: stepBeginCopy})
	}
	p.addStep(s, recoveryStep{action: stepRemoveLeftovers})
	quarantineIfFaulty("Raft hard state", hardStateFile, s.hardStateErr, false)
	if recordsEpoch {
		p.planEpochRecord(s)
	}

	for _, image := range s.images {
		quarantineIfFaulty("image", image.Name, image.readErr, image.TxID == p.image.TxID)
	}
	for _, c := range s.segments {
		quarantineIfFaulty("segment", c.Name, c.readErr, c.Last > p.image.TxID)
		if c.stale {
			p.addStep(s, newSupersededStep(c))
		}
	}
}

func (p *recoveryPlan) planEpochRecord(s *dirScan) {
	step := recoveryStep{action: stepRecordEpoch}
	if s.watermarkErr != nil {
		step.suffix, step.warning = corruptSuffix, "corrupt watermark quarantined and recreated: "+s.watermarkErr.Error()
	}
	p.addStep(s, step)
}

func newSupersededStep(c *segmentCopy) recoveryStep {
	warning := "segment " + c.Name + " quarantined: the edit log continued without it"
	return recoveryStep{action: stepQuarantine, dir: c.dir, name: c.Name, suffix: staleSuffix, warning: warning}
}

// planFiles adds the steps that give a directory durable copies of the image and the log. It
// returns the steps that seal the directory, which must wait until all directories are filled.
func (p *recoveryPlan) planFiles(s *dirScan) (sealSteps []recoveryStep) {
	copyFrom := func(from *nameDir, name string) {
		p.addStep(s, recoveryStep{action: stepCopy, from: from, name: name, warning: "copied " + name + " from " + from.path})
	}

	hasImage := slices.ContainsFunc(s.images, func(image *imageCopy) bool { return image.TxID == p.image.TxID && image.readErr == nil })
	if s.dir.role.holdsImages() && !hasImage {
		copyFrom(p.image.dir, p.image.Name)
	}

	var needed []string
	for _, source := range p.log {
		c := s.findCompleteCopy(source)
		switch {
		case c == nil && !s.dir.role.holdsLog():
			continue
		case c == nil:
			c = source
			copyFrom(c.dir, c.Name) // this may replace a shorter copy
		case c.InProgress:
			p.addStep(s, recoveryStep{action: stepSync, segment: c})
		}
		needed = append(needed, c.Name)
		if !c.isFinal() {
			sealSteps = append(sealSteps, recoveryStep{action: stepFinalize, dir: s.dir, segment: c, warning: c.describeDiscardedTail()})
		}
	}

	if s.blank {
		p.addStep(s, recoveryStep{action: stepFinishCopy})
	}

	for _, c := range s.segments {
		isNext := c.First == p.last+1                  // it is empty, and the new epoch's segment replaces it
		isOld := c.isFinal() && c.last <= p.image.TxID // an older image may need it
		if c.isUsable() && !slices.Contains(needed, c.Name) && !isNext && !isOld {
			sealSteps = append(sealSteps, newSupersededStep(c))
		}
	}
	return sealSteps
}

// findCompleteCopy returns the directory's own usable copy of all that source holds, or nil.
func (s *dirScan) findCompleteCopy(source *segmentCopy) (best *segmentCopy) {
	for _, c := range s.segments {
		if c.isUsable() && c.First == source.First && c.last == source.last && c.isBetterThan(best) {
			best = c
		}
	}
	return best
}
