package array

import (
	"cmp"
	"maps"
	"slices"
)

// Logged tails are in memory and in every checkpoint, so they have a budget. When half of it is
// spent, a drain moves them to stripes in the background. If all of it is spent, a sync commits
// stripes instead. Nothing else depends on the drain: it has no timer, and Close does not run it.

const (
	// defaultLogBudget is the default of Config.LogBudget.
	defaultLogBudget = 4 << 20
	// logBudgetShare limits the budget on small disks to the capacity divided by this number.
	logBudgetShare = 64

	// maxPermanentTailSize is the size up to which a tail stays in the log, outside the budget. Such
	// a tail, typically the meta file of a small replica, takes no more space than its file's name.
	maxPermanentTailSize = 128
	// minTailCost is what a larger tail costs at least. It limits the number of files to drain.
	minTailCost = 4 << 10

	// drainBatchFiles is the number of files whose stripes share the flushes of the disks.
	drainBatchFiles = 32
)

// computeTailCost returns the part of the budget that a logged tail of the given size takes.
func computeTailCost(size int) int64 {
	if size <= maxPermanentTailSize {
		return 0
	}
	return max(int64(size), minTailCost)
}

// fitLogBudgetToDisks sets the budget for disks of the given capacity in bytes.
func (a *Array) fitLogBudgetToDisks(capacity int64) {
	a.logBudget.Store(min(cmp.Or(a.cfg.LogBudget, defaultLogBudget), capacity/logBudgetShare))
}

// startDrainIfDueLocked starts a drain if half of the budget is spent. The caller must hold
// Array.mu.
func (a *Array) startDrainIfDueLocked() {
	isDue := a.tree.tailCost > a.logBudget.Load()/2
	if isDue && !a.isDraining {
		a.isDraining = true
		a.runInBackgroundLocked(func() {
			_ = a.drainTails() // the tails stay in the log, and a later commit tries again

			a.mu.Lock()
			defer a.mu.Unlock()
			a.isDraining = false
		})
	}
}

// drainTails moves the logged tails of all idle files to stripes. It stops at a full disk. Only one
// call may run at a time, because it holds the locks of several files.
func (a *Array) drainTails() error {
	a.mu.Lock()
	ids := slices.Sorted(maps.Keys(a.tree.drainable))
	a.mu.Unlock()

	for batch := range slices.Chunk(ids, drainBatchFiles) {
		if err := cmp.Or(a.background.ctx.Err(), a.checkAtMostOneDiskLost()); err != nil {
			return err
		}
		if err := a.drainFiles(batch); err != nil {
			return err
		}
	}
	return nil
}

// drainFiles drains the idle ones among the given files, and makes the result durable.
func (a *Array) drainFiles(ids []uint64) error {
	var idle []heldFile
	for _, id := range ids {
		file, state := a.acquireFileReference(id)
		if file == nil {
			continue
		}
		defer func() { _ = a.dropFileReference(file, state) }() // an error is for the file's writer
		if a.tryLockIdleFile(state) {
			idle = append(idle, heldFile{file, state})
		}
	}

	// The locks are held until the commits are queued. Otherwise a commit could include a later
	// write, such as a checksum whose data is not durable yet.
	err := a.commitTailsToStripesLocked(idle)
	for _, held := range idle {
		if held.state.changed {
			a.revertFailedDrainLocked(held.inode, held.state)
		}
		held.state.io.Unlock()
	}
	return cmp.Or(err, a.flushMetadataLog())
}

// tryLockIdleFile locks fileState.io if the file is not in use and all its changes are durable. Only
// then does the logged size show which stripes may be written in place.
func (a *Array) tryLockIdleFile(state *fileState) bool {
	if !state.io.TryLock() {
		return false
	}

	isDurable := !state.changed && state.commitRecord <= a.durable.Load()
	if !isDurable || len(state.tail) == 0 || a.checkWritableLocked(state) != nil {
		state.io.Unlock()
		return false
	}
	return true
}

// commitTailsToStripesLocked writes the files' tails to stripes, syncs them together, and queues their
// commits. A file for which that fails is left with fileState.changed set. The caller must hold
// fileState.io of each.
func (a *Array) commitTailsToStripesLocked(files []heldFile) error {
	var written []heldFile
	for _, held := range files {
		held.state.changed = true
		err := a.spillTailLocked(held.inode, held.state)
		if err == nil {
			err = a.flushAllBufferedStripesLocked(held.inode, held.state)
		}

		switch {
		case isOutOfResources(err):
			return err
		case err == nil: // a corrupt last stripe must not keep the other files in the log
			a.freeStripeGroupsLocked(held.state)
			written = append(written, held)
		}
	}

	if err := a.syncStripeUnitsLocked(written...); err != nil {
		return err
	}
	for _, held := range written {
		if err := a.queueStripeCommitLocked(held.inode, held.state); err != nil {
			return err
		}
	}
	return nil
}

// revertFailedDrainLocked returns a file to its logged state, so that its users never see the errors
// of a drain. No failed sync is retried, because the next attempt writes the stripes again. The
// caller must hold fileState.io.
func (a *Array) revertFailedDrainLocked(file *inode, state *fileState) {
	state.clearWriteErrorLocked()
	state.needTrim = true

	state.mu.Lock()
	defer state.mu.Unlock()
	for _, group := range state.groups {
		a.freeStripeGroup(group)
	}
	state.groups = nil
	state.resetToLoggedLocked(file)
}
