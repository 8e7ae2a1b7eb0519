package datanode

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
)

// inventory is what a follower knows of the copies on its volumes. Its directories change only
// through the follower, so it is read again only after a change of the volumes, or an error.
type inventory struct {
	volumes []blockstore.GuestVolume // those that worked at the last scan
	copies  []*localCopy             // including the open one, and those set aside
	// nextScanAt is zero unless the inventory may be incomplete.
	nextScanAt time.Time
	// hasScanFailed keeps a lasting error from being logged every minute.
	hasScanFailed bool
}

// findNewestCopy returns the copy that heartbeats report, or nil.
func (inv *inventory) findNewestCopy() (newest *localCopy) {
	for _, c := range inv.copies {
		if !c.isSetAside() && c.isNewerThan(newest) {
			newest = c
		}
	}
	return newest
}

// forgetCopy removes the entry of a directory.
func (inv *inventory) forgetCopy(gone *localCopy) {
	inv.copies = slices.DeleteFunc(inv.copies, func(c *localCopy) bool { return c.id() == gone.id() })
}

func (inv *inventory) summarizeSetAsideCopies() (summaries []protocol.SetAsideNameCopy) {
	for _, c := range inv.copies {
		if !c.isSetAside() {
			continue
		}

		summary := protocol.SetAsideNameCopy{SetAsideAt: c.dir.SetAsideAt()}
		if c.described != nil {
			summary.TxID, summary.EditedAt = c.described.TxID, c.described.EditedAt
			summary.Bytes = namecopy.CountBytes(c.described)
		}
		summaries = append(summaries, summary)
	}
	return summaries
}

// scanVolumesIfDue reads the inventory, if it may be out of date.
func (f *follower) scanVolumesIfDue() {
	hasFailed := func(v blockstore.GuestVolume) bool { return v.Err() != nil }
	volumes := slices.DeleteFunc(f.dn.state.store.ListGuestVolumes(), hasFailed)
	isRetryDue := !f.nextScanAt.IsZero() && !time.Now().Before(f.nextScanAt)
	if slices.Equal(volumes, f.volumes) && !isRetryDue {
		return
	}

	previous := f.copies
	f.volumes, f.copies, f.nextScanAt = volumes, nil, time.Time{}
	var errs []error
	for _, volume := range volumes {
		if !volume.IsSuspect() {
			errs = append(errs, f.scanVolume(volume))
			continue
		}

		// A stalling volume must not hold up the copy on another.
		f.nextScanAt = time.Now().Add(copyFailurePause)
		for _, c := range previous {
			if c.volume == volume {
				f.copies = append(f.copies, c)
			}
		}
	}
	if f.open != nil {
		f.forgetCopy(&f.open.localCopy)
		f.copies = append(f.copies, &f.open.localCopy)
	}

	err := errors.Join(errs...)
	if err != nil {
		f.nextScanAt = time.Now().Add(copyFailurePause)
	}
	if err != nil && !f.hasScanFailed && f.dn.ctx.Err() == nil {
		f.dn.cfg.Log.Warn("cannot read a copy of the namespace", "err", err)
	}
	f.hasScanFailed = err != nil
}

// scanVolume adds a volume's copies to the inventory. It omits one whose manifest it cannot read,
// because nothing may be decided about that copy.
func (f *follower) scanVolume(volume blockstore.GuestVolume) error {
	place := f.dn.newLocalCopy(volume).dir
	dirs, listErr := namecopy.ListDirs(place.FS, path.Dir(place.Path))
	errs := []error{listErr}
	for _, dir := range dirs {
		found := &localCopy{volume: volume, dir: dir}
		if f.open != nil && f.open.id() == found.id() {
			continue
		}

		var err error
		found.described, err = dir.Describe()
		switch {
		case err == nil, errors.Is(err, fs.ErrNotExist), found.isSetAside():
			f.copies = append(f.copies, found)
		case dfs.Is(err, dfs.Corrupt):
			errs = append(errs, f.setAside(found, err.Error()))
		default:
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// retireCopyOnCommand sets the newest copy aside or deletes it, unless it has changed since the
// report to which the command responds.
func (f *follower) retireCopyOnCommand(command receivedCommand) {
	newest := f.findNewestCopy()
	if newest == nil || !command.reported.HasCopy || newest.described.Position() != command.reported.Position {
		return
	}

	var err error
	switch command.Action {
	case protocol.NameCopySetAside:
		err = f.setAside(newest, "the NameNode does not continue it")
	case protocol.NameCopyDelete:
		err = f.remove(newest, "other DataNodes keep the copies")
	}

	// The command recurs with every heartbeat. If it prolonged the pause, the scan that ends a
	// stall would never be due.
	if err != nil && !f.isPaused() {
		f.fail(newest, err)
	}
}

// expireCopiesIfAllowed deletes the copies that were set aside long ago, and unfinished ones that no
// pass will continue.
func (f *follower) expireCopiesIfAllowed(command receivedCommand) {
	if !command.MayExpire || f.nextScanAt.After(time.Now()) { // an error is not retried at every heartbeat
		return
	}

	for _, c := range slices.Clone(f.copies) {
		var err error
		switch {
		case c.hasExpired():
			err = f.remove(c, "it was set aside more than seven days ago")
		case !c.isSetAside() && c.described == nil && command.Action != protocol.NameCopyFollow:
			err = f.remove(c, "it is unfinished")
		}
		f.handleCleanupError(c, err)
	}
}

// removeDuplicates retires the copies on other volumes than that of the open one, which must be
// current and intact. They remain from a move, or have returned with their volumes.
func (f *follower) removeDuplicates() {
	if f.nextScanAt.After(time.Now()) { // an error is not retried at every pass
		return
	}

	current := &f.open.localCopy
	for _, c := range slices.Clone(f.copies) {
		switch {
		case c == current, c.isSetAside():
		case c.described == nil, current.described.Continues(c.described):
			f.handleCleanupError(c, f.remove(c, current.id()+" has all of its edits"))
		default:
			f.handleCleanupError(c, f.setAside(c, current.id()+" does not continue it"))
		}
	}
}

// handleCleanupError handles a failure to retire a copy that is not in use. The copy in use is none
// the worse for it.
func (f *follower) handleCleanupError(c *localCopy, err error) {
	if err == nil || f.dn.ctx.Err() != nil {
		return
	}
	f.dn.cfg.Log.Warn("cannot retire a copy of the namespace; retrying in an hour", "dir", c.id(), "err", err)
	f.nextScanAt = time.Now().Add(time.Hour)
}

// setAside renames a copy, so that it is no longer updated but can still be restored.
func (f *follower) setAside(c *localCopy, reason string) error {
	f.closeIfOpen(c)
	dir, err := c.dir.SetAside(time.Now())
	if err != nil {
		return err
	}

	aside := &localCopy{volume: c.volume, dir: dir, described: c.described}
	f.forgetCopy(c)
	f.copies = append(f.copies, aside)
	f.dn.cfg.Log.Warn("set a copy of the namespace aside, for at least seven days",
		"dir", aside.id(), "reason", reason)
	return nil
}

// remove deletes a copy.
func (f *follower) remove(c *localCopy, reason string) error {
	f.closeIfOpen(c)
	if err := c.dir.Remove(); err != nil {
		return err
	}

	f.forgetCopy(c)
	f.dn.cfg.Log.Info("deleted a copy of the namespace", "dir", c.id(), "reason", reason)
	return nil
}

func (f *follower) closeIfOpen(c *localCopy) {
	if f.open != nil && c == &f.open.localCopy {
		f.closeCopy()
	}
}
