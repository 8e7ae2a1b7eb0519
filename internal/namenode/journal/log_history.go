package journal

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
)

// Each startup writes its segments in a new, higher epoch. Where segments overlap, the higher epoch
// wins:
//
//	epoch 5:  1 ─────────────── 100 ┄┄ 107    101 to 107 were never acknowledged: the next startup
//	epoch 6:                  101 ────── 180  did not find them and reused their TxIDs
//
// Replay therefore never moves to a lower epoch. A directory that failed in epoch 5 is read only up
// to 100, however long its log is.

// logHistory is the combined edit log of a set of name directories that have not diverged.
type logHistory struct {
	scans       []*dirScan // the most current directory and those that merely lag behind it
	diverged    []*dirScan // directories with diverged logs; if any, startup is refused
	all         []*dirScan
	mostCurrent *dirScan // the directory that has all acknowledged transactions
	epoch       uint64   // newest epoch of the most current directory
	lastDurable dfs.TxID // last transaction proven durable, which recovery must reach
}

// newLogHistory merges the scans of all name directories into one view of the edit log, based on
// the directory that has every acknowledged transaction. If no directory has them all, the result
// lists the diverged ones. Transactions that Raft truncated are ignored.
func newLogHistory(scans []*dirScan) *logHistory {
	applyRaftTruncationsToScans(scans)
	markBadHeaderSegmentsNonEmpty(scans)
	return newLogHistoryFromDir(mostCurrentDirs(scans), 0, scans)
}

// newLogHistoryFromDir builds a view of the edit log from the name directory candidates[chosen] and
// those whose logs are a prefix of its log. The other candidates count as diverged.
func newLogHistoryFromDir(candidates []*dirScan, chosen int, all []*dirScan) *logHistory {
	h := &logHistory{all: all}
	if len(candidates) == 0 {
		return h
	}
	h.mostCurrent = candidates[chosen]
	h.epoch = h.mostCurrent.newestEpoch()
	for i, s := range candidates {
		if i != chosen {
			h.diverged = append(h.diverged, s)
		}
	}
	for _, s := range all {
		if s == h.mostCurrent || isLogPrefixOf(s, h.mostCurrent) {
			h.scans = append(h.scans, s)
			s.markStaleSegments(h.mostCurrent)
		}
	}
	for _, s := range h.scans {
		h.lastDurable = max(h.lastDurable, s.lastDurableTxID(h.epoch))
	}
	return h
}

// lastDurableTxID returns the last transaction that the directory's files show was durable. Its
// segments and watermark count only if the directory was last used in the given epoch; otherwise
// only its images do.
func (s *dirScan) lastDurableTxID(epoch uint64) (last dfs.TxID) {
	if len(s.images) > 0 {
		last = s.images[0].TxID
	}
	if s.newestEpoch() == epoch {
		for _, c := range s.segments {
			last = max(last, c.lastDurable)
		}
		if s.mark != nil {
			last = max(last, s.mark.durable)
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

// markBadHeaderSegmentsNonEmpty treats an in-progress segment as holding an acknowledged
// transaction if its header is corrupt in every copy, unless nothing was ever appended to it.
// Recovery then cannot skip it as empty. A crash cannot tear a header, which is synced before the
// file gets its name.
func markBadHeaderSegmentsNonEmpty(scans []*dirScan) {
	hasReadableCopy := make(map[dfs.TxID]bool)
	for _, s := range scans {
		for _, c := range s.segments {
			hasReadableCopy[c.First] = hasReadableCopy[c.First] || !c.badHeader
		}
	}
	for _, s := range scans {
		for _, c := range s.segments {
			if c.badHeader && c.InProgress && !c.HasOnlyHeader() && !hasReadableCopy[c.First] {
				c.lastDurable, c.lastAcked = c.First, c.First
			}
		}
	}
}

// imageCopy is one directory's copy of an image.
type imageCopy struct {
	fsimage.Image
	dir     *nameDir
	loadErr error // why the copy cannot be loaded
}

// imageCopies returns the copies of each image, newest image first. All copies of an image are
// identical, so any of them can be loaded.
func (h *logHistory) imageCopies() (groups [][]imageCopy) {
	at := make(map[dfs.TxID]int)
	for {
		var next *dfs.TxID
		for _, s := range h.scans {
			for _, img := range s.images {
				if _, done := at[img.TxID]; !done && (next == nil || img.TxID > *next) {
					next = &img.TxID
				}
			}
		}
		if next == nil {
			return groups
		}
		at[*next] = len(groups)
		var group []imageCopy
		for _, s := range h.scans {
			for _, img := range s.images {
				if img.TxID == *next {
					group = append(group, imageCopy{Image: img, dir: s.dir})
				}
			}
		}
		groups = append(groups, group)
	}
}

// segmentToReplay is one segment of the sequence that recovery replays. It holds the segment's
// copies from all directories, best first.
//
//	epoch 5   [1 ........ 230][231 ....... 260]
//	epoch 6                   [231 ... 240][241 ...
//	replayed  [1 ........ 230][231 ... 240][241 ...      241 to 260 of epoch 5 were never acknowledged
type segmentToReplay struct {
	copies      []*segmentCopy
	first       dfs.TxID
	last        dfs.TxID // last TxID that the segment should hold; reading may end earlier
	hasExactEnd bool     // the segment was finalized or truncated, so its last TxID is certain
}

// nextSegmentToReplay returns the segment that holds transaction tx, or nil. minEpoch is the
// previous segment's epoch; epochs never decrease along the log.
//
// Among overlapping segments, the one from the newest epoch is used even if it is empty: any
// further transactions of an older epoch are ones that the later run never had. Copies of one
// segment can differ only in length, and a finalized copy determines where the segment ends.
func (h *logHistory) nextSegmentToReplay(tx dfs.TxID, minEpoch uint64) *segmentToReplay {
	var l *segmentToReplay
	better := func(c *segmentCopy) bool {
		old := l.copies[0]
		switch {
		case c.epoch != old.epoch:
			return c.epoch > old.epoch
		case c.First != old.First:
			return c.First > old.First
		case c.InProgress != old.InProgress:
			return old.InProgress
		case c.lastDurable != old.lastDurable:
			return c.lastDurable > old.lastDurable
		}
		return c.last > old.last
	}
	for _, s := range h.scans {
		for _, c := range s.segments {
			if c.stale || c.First > tx || (c.lastDurable < tx && c.First != tx) || c.epoch < minEpoch {
				continue
			}
			switch {
			case l == nil:
				l = &segmentToReplay{copies: []*segmentCopy{c}}
			case better(c):
				old := l.copies
				l.copies = []*segmentCopy{c}
				if old[0].First == c.First && old[0].epoch == c.epoch {
					l.copies = append(l.copies, old...)
				}
			case l.copies[0].First == c.First && l.copies[0].epoch == c.epoch:
				l.copies = append(l.copies, c)
			}
		}
	}
	if l == nil || l.copies[0].lastDurable < tx {
		return nil
	}
	best := l.copies[0]
	l.first = best.First
	l.last = best.lastDurable
	l.hasExactEnd = !best.InProgress || best.truncated
	return l
}

// lastContiguousTxID returns how far the log continues from tx without a gap, or tx-1 if tx is
// missing.
func (h *logHistory) lastContiguousTxID(tx dfs.TxID) dfs.TxID {
	for epoch := uint64(0); ; {
		l := h.nextSegmentToReplay(tx, epoch)
		if l == nil {
			return tx - 1
		}
		tx, epoch = l.last+1, l.copies[0].epoch
	}
}

// missingTransactionsError returns an error that names the missing transactions, the evidence that
// they existed, and the corrupt files that may have held them.
func (h *logHistory) missingTransactionsError(from, to dfs.TxID) error {
	var errs []error
	for _, s := range h.scans {
		for _, c := range s.segments {
			if c.readErr != nil && c.lastDurable >= from-1 {
				errs = append(errs, c.readErr)
			}
		}
	}
	err := dfs.Errorf(dfs.Corrupt, "journal: transactions %d to %d are in no name directory; %s", from, to, h.describeEvidenceOfTxID(to))
	return errors.Join(append([]error{err}, errs...)...)
}

// describeEvidenceOfTxID says which file shows that tx was once on disk, for an error message.
func (h *logHistory) describeEvidenceOfTxID(tx dfs.TxID) string {
	for _, s := range h.scans {
		if s.mark != nil && s.newestEpoch() == h.epoch && s.mark.durable >= tx {
			return s.describeMissingLogTail()
		}
		for _, c := range s.segments {
			if c.lastDurable >= tx && s.newestEpoch() == h.epoch {
				return fmt.Sprintf("%s continues to transaction %d", c, c.lastDurable)
			}
		}
		if len(s.images) > 0 && s.images[0].TxID >= tx {
			return fmt.Sprintf("%s/%s is an image of transaction %d", s.dir.cur, s.images[0].Name, s.images[0].TxID)
		}
	}
	return "no file shows which one held them"
}

// describeMissingLogTail returns error text that compares the log's recorded end with the segment
// that was actually found in the name directory.
func (s *dirScan) describeMissingLogTail() string {
	m := s.mark
	text := fmt.Sprintf("%s/%s records that transaction %d was durable", s.dir.cur, watermarkFile, m.durable)
	if m.durable < m.segment {
		return fmt.Sprintf("%s, at the end of the segment before transaction %d", text, m.segment)
	}
	text = fmt.Sprintf("%s, in the segment that began with %d and before its offset %d", text, m.segment, m.end)
	for _, c := range s.segments {
		switch {
		case c.First != m.segment:
			continue
		case c.torn != nil:
			return fmt.Sprintf("%s, but %v", text, c.torn)
		case c.InProgress:
			return fmt.Sprintf("%s, but %s ends with transaction %d at offset %d", text, c, c.last, c.end)
		}
		return fmt.Sprintf("%s, which is %s", text, c)
	}
	return fmt.Sprintf("%s, but there is no %s/%s", text, s.dir.cur, editlog.InProgressSegmentName(m.segment))
}
