package journal

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/fsimage"
)

// Two directories can differ after some transaction for two reasons. Either one had failed while
// the other continued: it lags and can catch up. Or each was started alone and acknowledged
// transactions that the other lacks: they have diverged, and only an operator can choose between
// them. The watermark's list of epoch starts tells the cases apart:
//
//	/a:  [5 from 1] [6 from 101] [7 from 181]      /b:  [5 from 1] [6 from 101]      b lags
//	/a:  [5 from 1] [6 from 101]                   /b:  [5 from 1] [9 from 101]      diverged after 100

// epochHistory returns the directory's record of past epochs (runs of the NameNode), each with its
// first TxID, oldest first.
func (s *dirScan) epochHistory() (starts []epochStart) {
	if s.mark != nil {
		starts = slices.Clone(s.mark.starts)
	}
	known := uint64(0)
	if s.mark != nil {
		known = s.mark.lastEpoch()
	}
	for _, c := range s.segments {
		if c.epoch > known && !c.badHeader {
			starts = append(starts, epochStart{epoch: c.epoch, first: c.First})
			known = c.epoch
		}
	}
	return starts
}

// newWatermark returns the initial watermark (the record of how far the log reached) for a new
// epoch, whose log begins after the given TxID.
func (h *logHistory) newWatermark(last dfs.TxID, start epochStart) watermark {
	w := watermark{durable: last, segment: start.first}
	for _, s := range h.all {
		if s.mark != nil {
			w.floors = w.floors.fieldwiseMax(s.mark.floors)
		}
	}
	for _, s := range h.scans {
		if line := s.epochHistory(); s.newestEpoch() == h.epoch && len(line) > len(w.starts) {
			w.starts = line
		}
	}
	w.starts = append(w.starts, start)
	return w
}

// startupCountOfEpoch returns the high 32 bits of an epoch number, which count NameNode startups.
// The low 32 bits are random.
func startupCountOfEpoch(epoch uint64) uint64 { return epoch >> 32 }

// lastAcknowledgedTxID returns the directory's last transaction that a client may have seen.
func (s *dirScan) lastAcknowledgedTxID() (last dfs.TxID) {
	if len(s.images) > 0 {
		last = s.images[0].TxID
	}
	if s.mark != nil {
		last = max(last, s.mark.durable)
	}
	for _, c := range s.segments {
		last = max(last, c.lastAcked)
	}
	return last
}

const noForkPoint = ^dfs.TxID(0)

// lastTxIDBeforeDivergence returns the last transaction that two name directories have in common.
// It returns noForkPoint if their epoch histories show no divergence.
//
//	a:  epoch 3 from 1, epoch 5 from 200, epoch 7 from 310
//	b:  epoch 3 from 1, epoch 5 from 200, epoch 6 from 280
//	    epoch 5 is the newest common one; b left it after 279 and a after 309, so the result is 279
func lastTxIDBeforeDivergence(a, b *dirScan) dfs.TxID {
	la, lb := a.epochHistory(), b.epochHistory()
	if len(la) == 0 || len(lb) == 0 {
		return noForkPoint
	}
	end := func(line []epochStart, i int) dfs.TxID {
		if i+1 < len(line) {
			return line[i+1].first - 1
		}
		return noForkPoint
	}
	for i := len(la) - 1; i >= 0; i-- {
		for k := len(lb) - 1; k >= 0; k-- {
			if la[i].epoch == lb[k].epoch {
				return min(end(la, i), end(lb, k))
			}
		}
	}
	newA, newB := la[len(la)-1].epoch, lb[len(lb)-1].epoch
	if startupCountOfEpoch(la[0].epoch) <= startupCountOfEpoch(newB) && startupCountOfEpoch(lb[0].epoch) <= startupCountOfEpoch(newA) {
		return min(la[0].first, lb[0].first) - 1
	}
	return noForkPoint // one directory lags so far that the two record no epoch in common
}

// isLogPrefixOf reports whether name directory b has every transaction that s is known to have
// acknowledged. If so, s has not diverged and can catch up by copying b's files.
func isLogPrefixOf(s, b *dirScan) bool {
	at := lastTxIDBeforeDivergence(s, b)
	last := s.lastAcknowledgedTxID()
	return at == noForkPoint || last <= at || haveSameImage(s, b, last)
}

// haveSameImage reports whether two name directories have images of the same state at a
// transaction. A lagging directory receives an image before it learns of the epochs that led to it,
// and a crash in between must not look like a divergence.
func haveSameImage(a, b *dirScan, txid dfs.TxID) bool {
	hasTxID := func(image fsimage.Image) bool { return image.TxID == txid }
	if !slices.ContainsFunc(a.images, hasTxID) || !slices.ContainsFunc(b.images, hasTxID) {
		return false
	}
	var digests [2]dfs.Digest
	for i, s := range []*dirScan{a, b} {
		image, err := fsimage.Open(s.fs, s.dir.cur, fsimage.ImageFileName(txid), &s.cluster)
		if err != nil {
			return false // without the proof, an operator must choose
		}
		digests[i] = image.Info().Digest
		_ = image.Close() // the file was only read
	}
	return digests[0] == digests[1]
}

// mostCurrentDirs returns the directories whose log is not a prefix of another's: one, or several
// if the logs have diverged. Among equal logs, the newest epoch wins.
func mostCurrentDirs(scans []*dirScan) (heads []*dirScan) {
	order := slices.Clone(scans)
	slices.SortStableFunc(order, func(a, b *dirScan) int {
		switch ea, eb := a.newestEpoch(), b.newestEpoch(); {
		case ea > eb:
			return -1
		case ea < eb:
			return 1
		}
		return 0
	})
	for i, s := range order {
		follows := false
		for k, other := range order {
			if i != k && isLogPrefixOf(s, other) && (!isLogPrefixOf(other, s) || k < i) {
				follows = true
			}
		}
		if !follows {
			heads = append(heads, s)
		}
	}
	if len(heads) == 0 { // the directories' epoch histories contradict each other
		return order[:min(1, len(order))]
	}
	return heads
}

// markStaleSegments marks a directory's segments as stale if they were written in an epoch (a run
// of the NameNode) that the most up-to-date directory has no record of.
func (s *dirScan) markStaleSegments(mostCurrent *dirScan) {
	line := mostCurrent.epochHistory()
	known := func(epoch uint64) bool {
		return len(line) == 0 || startupCountOfEpoch(epoch) < startupCountOfEpoch(line[0].epoch) ||
			slices.ContainsFunc(line, func(e epochStart) bool { return e.epoch == epoch })
	}
	for _, c := range s.segments {
		c.stale = c.fullyTruncated || s != mostCurrent && !c.badHeader && !known(c.epoch)
	}
}

// checkDivergence returns an error if the name directories hold conflicting acknowledged edits.
func (h *logHistory) checkDivergence() error {
	if len(h.diverged) == 0 {
		return nil
	}
	var parts []string
	for _, s := range append([]*dirScan{h.mostCurrent}, h.diverged...) {
		parts = append(parts, fmt.Sprintf("%s has transactions up to %d", s.dir.path, s.lastAcknowledgedTxID()))
	}
	return dfs.Errorf(
		dfs.Corrupt,
		"journal: the name directories diverge after transaction %d, and each has acknowledged transactions that another one is missing: %s",
		h.lastCommonTxID(),
		strings.Join(parts, "; "),
	)
}

// checkLogDirsConfigured returns an error if the NameNode last wrote its edit log to separate edits
// directories that are no longer in the configuration.
func (h *logHistory) checkLogDirsConfigured() error {
	for _, s := range h.all {
		if s.mark == nil || !s.mark.logElsewhere {
			continue
		}
		found := slices.ContainsFunc(h.all, func(o *dirScan) bool {
			return (o.mark == nil || !o.mark.logElsewhere) && o.newestEpoch() >= s.mark.lastEpoch()
		})
		if !found {
			return dfs.Errorf(
				dfs.Corrupt,
				"journal: the previous run stored the edit log separately from the images in %s, and none of the directories has it: %s; list its directories in dfs.namenode.edits.dir",
				s.dir.path,
				h.dirPaths(),
			)
		}
	}
	return nil
}

// checkEndOfLogKnown returns an error unless a directory with every acknowledged transaction also
// records where the log ends. Without that record, the loss of the last segments goes unnoticed.
func (h *logHistory) checkEndOfLogKnown() error {
	var known bool
	var reach dfs.TxID
	var errs []error
	for _, s := range h.scans {
		if s.recordsEndOfLog() {
			known, reach = true, max(reach, s.lastDurableTxID(s.newestEpoch()))
		}
	}
	var dirs []string
	for _, s := range h.scans {
		isAhead := func(c *segmentCopy) bool { return !c.stale && c.lastAcked > reach }
		if !known || !s.recordsEndOfLog() && slices.ContainsFunc(s.segments, isAhead) {
			dirs, errs = append(dirs, s.dir.cur), append(errs, s.watermarkErr)
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	return errors.Join(dfs.Errorf(dfs.Corrupt, "journal: the edit log has no usable watermark in %s, "+
		"so edits after transaction %d may be missing: restore a complete copy of the name directory",
		strings.Join(dirs, ", "), h.lastDurable), errors.Join(errs...))
}

// lastCommonTxID returns the last transaction that all diverged name directories share.
func (h *logHistory) lastCommonTxID() dfs.TxID {
	at := noForkPoint
	for _, s := range h.diverged {
		at = min(at, lastTxIDBeforeDivergence(h.mostCurrent, s))
	}
	return at
}
