package journal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/editlog"
)

// Each startup writes its segments in a new, higher epoch. Where segments overlap, the higher epoch
// wins:
//
//	epoch 5:  1 ─────────────── 100 ┄┄ 107    101 to 107 were never acknowledged: the next startup
//	epoch 6:                  101 ────── 180  did not find them and reused their TxIDs
//
// The list of epoch starts thus says which epoch wrote each transaction. A directory that failed in
// epoch 5 is read only up to 100, however long its log is. All copies of what remains agree, and
// can differ only in length.

// logHistory is the combined edit log of a set of name directories that have not diverged.
type logHistory struct {
	scans       []*dirScan // the most current directory and those that merely lag behind it
	diverged    []*dirScan // directories with diverged logs; if any, startup is refused
	all         []*dirScan
	mostCurrent *dirScan     // the directory that has all acknowledged transactions
	epoch       uint64       // newest epoch of the most current directory
	starts      []epochStart // the epochs up to that one, oldest first
	lastDurable dfs.TxID     // last transaction proven durable, which recovery must reach
}

// newLogHistory merges copies of the scans into one view of the edit log, based on the directory
// that has every acknowledged transaction. If the logs have diverged, there are several candidates
// for that role; chosen selects one, and the others count as diverged.
func newLogHistory(scans []*dirScan, chosen int) *logHistory {
	hist := new(logHistory)
	for _, scan := range scans {
		hist.all = append(hist.all, scan.clone())
	}
	markBadHeaderSegmentsNonEmpty(hist.all)
	applyRaftTruncationsToScans(hist.all)

	candidates := mostCurrentDirs(hist.all)
	if len(candidates) == 0 {
		return hist
	}
	hist.mostCurrent = candidates[chosen]
	hist.diverged = slices.Delete(candidates, chosen, chosen+1)
	hist.epoch = hist.mostCurrent.newestEpoch()

	for _, scan := range hist.all {
		if !isLogPrefixOf(scan, hist.mostCurrent) {
			continue
		}
		hist.scans = append(hist.scans, scan)
		if starts := scan.epochHistory(); scan.newestEpoch() == hist.epoch && len(starts) > len(hist.starts) {
			hist.starts = starts // a directory without a watermark knows only some of the epochs
		}
	}

	for _, scan := range hist.scans {
		for _, segment := range scan.segments {
			if segment.epoch != 0 {
				segment.invalidateTxnsAfter(lastTxIDOfEpoch(hist.starts, segment.epoch))
			}
		}
		hist.lastDurable = max(hist.lastDurable, scan.lastDurableTxID())
	}
	return hist
}

// lastDurableTxID returns the last transaction that the directory's files show was durable.
func (s *dirScan) lastDurableTxID() dfs.TxID {
	last := s.lastAcknowledgedTxID()
	if len(s.images) > 0 {
		last = max(last, s.images[0].TxID)
	}
	for _, c := range s.segments {
		last = max(last, c.lastDurable)
	}
	return last
}

// lastAppliedTxID returns the last transaction that a watermark shows as committed by Raft.
func (h *logHistory) lastAppliedTxID() (last dfs.TxID) {
	for _, s := range h.scans {
		if s.mark != nil {
			last = max(last, s.mark.applied)
		}
	}
	return last
}

// dirPaths returns the paths of all directories, for messages.
func (h *logHistory) dirPaths() string {
	var dirs []string
	for _, s := range h.all {
		dirs = append(dirs, s.dir.cur)
	}
	return strings.Join(dirs, ", ")
}

func (h *logHistory) newestEpoch() (epoch uint64) {
	for _, s := range h.all {
		epoch = max(epoch, s.newestEpoch())
	}
	return epoch
}

// markBadHeaderSegmentsNonEmpty treats an in-progress segment as holding a durable
// transaction if its header is corrupt in every copy, unless nothing was ever appended to it.
// Recovery then cannot skip it as empty. A crash cannot tear a header, which is synced before the
// file gets its name.
func markBadHeaderSegmentsNonEmpty(scans []*dirScan) {
	hasReadableCopy := func(c *segmentCopy) bool {
		isCopy := func(other *segmentCopy) bool {
			return !other.badHeader && other.First == c.First && (c.epoch == 0 || other.epoch == c.epoch)
		}
		return slices.ContainsFunc(scans, func(s *dirScan) bool {
			return slices.ContainsFunc(s.segments, isCopy)
		})
	}

	for _, s := range scans {
		for _, c := range s.segments {
			mayBeLast := c.InProgress && (c.epoch != 0 || s.mark == nil) // see scanDir
			if c.badHeader && mayBeLast && !c.HasOnlyHeader() && !hasReadableCopy(c) {
				c.lastDurable = c.First
			}
		}
	}
}

// listImages returns all copies of all images, newest first.
func (h *logHistory) listImages() (images []*imageCopy) {
	for _, s := range h.scans {
		images = append(images, s.images...)
	}
	slices.SortStableFunc(images, func(a, b *imageCopy) int { return cmp.Compare(b.TxID, a.TxID) })
	return images
}

// findLogAfter returns the accepted segments that continue from an image without a gap, and the
// last transaction that they reach.
func (h *logHistory) findLogAfter(
	image dfs.TxID, accept func(*segmentCopy) bool,
) (log []*segmentCopy, last dfs.TxID) {
	last = image
	for {
		segment := h.findLongestCopy(last+1, accept)
		if segment == nil {
			return log, last
		}
		log = append(log, segment)
		last = segment.last
	}
}

// findLongestCopy returns the best accepted segment in which transaction tx is readable, or nil.
func (h *logHistory) findLongestCopy(tx dfs.TxID, accept func(*segmentCopy) bool) (best *segmentCopy) {
	for _, s := range h.scans {
		for _, c := range s.segments {
			if c.First <= tx && tx <= c.last && accept(c) && c.isBetterThan(best) {
				best = c
			}
		}
	}
	return best
}

// explainGap returns the reason why the log after an image does not reach transaction tx: the
// faults of the files that hold it, or else the evidence that it existed.
func (h *logHistory) explainGap(image, tx dfs.TxID) error {
	var faults []error
	for _, s := range h.scans {
		for _, c := range s.segments {
			if c.readErr != nil && c.First <= tx && (tx <= c.Last || c.InProgress) {
				faults = append(faults, c.readErr)
			}
		}
	}
	if len(faults) > 0 {
		return errors.Join(faults...)
	}

	if next := h.findSegmentAfter(tx); next != nil {
		return dfs.Errorf(dfs.Corrupt, "journal: the edit log has a gap after the image of transaction %d: "+
			"transactions %d to %d are in no name directory, but the log continues in %s; "+
			"if the missing segment still exists, put it back", image, tx, next.First-1, next)
	}
	return dfs.Errorf(dfs.Corrupt, "journal: the edit log ends too early after the image of transaction %d: "+
		"transactions %d to %d are in no name directory; %s",
		image, tx, h.lastDurable, h.describeEvidenceOfTxID(h.lastDurable))
}

// findSegmentAfter returns the first segment that begins after transaction tx, or nil.
func (h *logHistory) findSegmentAfter(tx dfs.TxID) (next *segmentCopy) {
	for _, s := range h.scans {
		for _, c := range s.segments {
			if !c.stale && c.First > tx && (next == nil || c.First < next.First) {
				next = c
			}
		}
	}
	return next
}

// describeEvidenceOfTxID says which file shows that tx was once on disk, for an error message.
func (h *logHistory) describeEvidenceOfTxID(tx dfs.TxID) string {
	for _, s := range h.scans {
		if s.mark != nil && s.mark.durable >= tx {
			return s.describeMissingLogTail()
		}
		for _, c := range s.segments {
			if c.lastDurable >= tx {
				return fmt.Sprintf("%s continues to transaction %d", c, c.lastDurable)
			}
		}
		if len(s.images) > 0 && s.images[0].TxID >= tx {
			return fmt.Sprintf("%s/%s is an image of transaction %d",
				s.dir.cur, s.images[0].Name, s.images[0].TxID)
		}
	}
	return "no file shows which one held them"
}

// describeMissingLogTail returns error text that compares the log's recorded end with the segment
// that was actually found in the name directory.
func (s *dirScan) describeMissingLogTail() string {
	mark := s.mark
	text := fmt.Sprintf("%s/%s records that transaction %d was durable", s.dir.cur, watermarkFile, mark.durable)
	if mark.durable < mark.segment {
		return fmt.Sprintf("%s, at the end of the segment before transaction %d", text, mark.segment)
	}

	text = fmt.Sprintf("%s, in the segment that began with %d and before its offset %d",
		text, mark.segment, mark.end)
	for _, segment := range s.segments {
		switch {
		case segment.First != mark.segment:
			continue
		case segment.torn != nil:
			return fmt.Sprintf("%s, but %v", text, segment.torn)
		case segment.InProgress:
			return fmt.Sprintf("%s, but %s ends with transaction %d at offset %d",
				text, segment, segment.last, segment.end)
		}
		return fmt.Sprintf("%s, which is %s", text, segment)
	}
	return fmt.Sprintf("%s, but there is no %s/%s", text, s.dir.cur, editlog.InProgressSegmentName(mark.segment))
}
