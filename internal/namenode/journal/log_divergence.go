package journal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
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
	known := uint64(0)
	if s.mark != nil {
		starts = slices.Clone(s.mark.starts)
		known = s.mark.lastEpoch()
	}

	// Add the later epochs that only the segment headers show.
	for _, c := range s.segments {
		if c.epoch > known {
			starts = append(starts, epochStart{epoch: c.epoch, first: c.First})
			known = c.epoch
		}
	}
	return starts
}

// lastTxIDOfEpoch returns the last transaction that the log with the given epoch starts has kept of
// an epoch. That is noForkPoint for the newest epoch, and 0 for one that the log never had.
func lastTxIDOfEpoch(starts []epochStart, epoch uint64) dfs.TxID {
	last := noForkPoint
	// The list is of limited length, so an epoch from before its first entry counts as known.
	isKnown := len(starts) == 0 || startupCountOfEpoch(epoch) < startupCountOfEpoch(starts[0].epoch)
	for _, start := range starts {
		isKnown = isKnown || start.epoch == epoch
		if start.epoch > epoch {
			last = min(last, start.first-1)
		}
	}

	if !isKnown {
		return 0
	}
	return last
}

// startupCountOfEpoch returns the high 32 bits of an epoch number, which count NameNode startups.
// The low 32 bits are random.
func startupCountOfEpoch(epoch uint64) uint64 { return epoch >> 32 }

// lastAcknowledgedTxID returns the directory's last transaction that a client may have seen.
func (s *dirScan) lastAcknowledgedTxID() (last dfs.TxID) {
	if s.mark != nil {
		last = s.mark.durable
		if len(s.images) > 0 { // without the watermark's epochs, an image may be another directory's
			last = max(last, s.images[0].TxID)
		}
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
	startsA, startsB := a.epochHistory(), b.epochHistory()
	if len(startsA) == 0 || len(startsB) == 0 {
		return noForkPoint
	}

	for i := len(startsA) - 1; i >= 0; i-- {
		for k := len(startsB) - 1; k >= 0; k-- {
			if startsA[i].epoch == startsB[k].epoch {
				common := startsA[i].epoch
				return min(lastTxIDOfEpoch(startsA, common), lastTxIDOfEpoch(startsB, common))
			}
		}
	}

	newestA, newestB := startsA[len(startsA)-1].epoch, startsB[len(startsB)-1].epoch
	historiesOverlap := startupCountOfEpoch(startsA[0].epoch) <= startupCountOfEpoch(newestB) &&
		startupCountOfEpoch(startsB[0].epoch) <= startupCountOfEpoch(newestA)
	if historiesOverlap {
		return min(startsA[0].first, startsB[0].first) - 1
	}
	return noForkPoint // one directory lags so far that the two record no epoch in common
}

// isLogPrefixOf reports whether name directory b has every transaction that s is known to have
// acknowledged. If so, s has not diverged and can catch up by copying b's files.
func isLogPrefixOf(s, b *dirScan) bool {
	last := s.lastAcknowledgedTxID()
	if s.mark == nil && s.newestEpoch() > b.newestEpoch() {
		// Nothing says that the last batch of the later run was not acknowledged.
		last = s.lastDurableTxID()
	}
	return last <= lastTxIDBeforeDivergence(s, b)
}

// mostCurrentDirs returns the directories whose log is not a prefix of another's: one, or several
// if the logs have diverged. Among equal logs, the newest epoch wins.
func mostCurrentDirs(scans []*dirScan) (heads []*dirScan) {
	newestFirst := func(a, b *dirScan) int { return cmp.Compare(b.newestEpoch(), a.newestEpoch()) }
	sorted := slices.SortedStableFunc(slices.Values(scans), newestFirst)

	for i, scan := range sorted {
		isBehind := false
		for k, other := range sorted {
			// Equal logs are prefixes of each other, so the order decides between them.
			if i != k && isLogPrefixOf(scan, other) && (!isLogPrefixOf(other, scan) || k < i) {
				isBehind = true
			}
		}
		if !isBehind {
			heads = append(heads, scan)
		}
	}

	if len(heads) == 0 { // the directories' epoch histories contradict each other
		return sorted[:min(1, len(sorted))]
	}
	return heads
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
	return dfs.Errorf(dfs.Corrupt, "journal: the name directories diverge after transaction %d, "+
		"and each has acknowledged transactions that another one is missing: %s",
		h.lastCommonTxID(), strings.Join(parts, "; "))
}

// checkLogDirsConfigured returns an error if the NameNode last wrote its edit log to separate edits
// directories that are no longer in the configuration.
func (h *logHistory) checkLogDirsConfigured() error {
	for _, scan := range h.scans {
		if scan.mark == nil || !scan.mark.logElsewhere {
			continue
		}

		hasLog := func(other *dirScan) bool {
			holdsLog := other.mark == nil || !other.mark.logElsewhere
			return holdsLog && other.newestEpoch() >= scan.mark.lastEpoch()
		}
		if !slices.ContainsFunc(h.scans, hasLog) {
			return dfs.Errorf(dfs.Corrupt,
				"journal: the previous run stored the edit log separately from the images in %s, "+
					"and none of the directories has it: %s; list its directories in dfs.namenode.edits.dir",
				scan.dir.path, h.dirPaths())
		}
	}
	return nil
}

// checkEndOfLogKnown returns an error unless a directory with every acknowledged transaction also
// records where the log ends. Without that record, the loss of the last segments goes unnoticed.
func (h *logHistory) checkEndOfLogKnown() error {
	var known bool
	var reach dfs.TxID
	for _, scan := range h.scans {
		if scan.recordsEndOfLog() {
			known = true
			reach = max(reach, scan.lastDurableTxID())
		}
	}

	var dirs []string
	var errs []error
	isAhead := func(c *segmentCopy) bool { return c.lastAcked > reach }
	for _, scan := range h.scans {
		if !known || (!scan.recordsEndOfLog() && slices.ContainsFunc(scan.segments, isAhead)) {
			dirs = append(dirs, scan.dir.cur)
			errs = append(errs, scan.watermarkErr)
		}
	}
	if len(dirs) == 0 {
		return nil
	}

	noWatermark := dfs.Errorf(dfs.Corrupt, "journal: the edit log has no usable watermark in %s, "+
		"so edits after transaction %d may be missing", strings.Join(dirs, ", "), h.lastDurable)
	return errors.Join(noWatermark, errors.Join(errs...))
}

// lastCommonTxID returns the last transaction that all diverged name directories share.
func (h *logHistory) lastCommonTxID() dfs.TxID {
	last := noForkPoint
	for _, s := range h.diverged {
		last = min(last, lastTxIDBeforeDivergence(h.mostCurrent, s))
	}
	return last
}
