package array

import (
	"errors"
	"fmt"
	"slices"

	"redoubt/vfs"
)

// attachFileSystem sets the file system of a new memberDisk. If the disk stalls, its blocked
// operations fail, and so does the disk. They may still complete later, which is harmless: nothing
// on a failed disk is read, and it rejoins only after they have returned.
func (a *Array) attachFileSystem(disk *memberDisk, dir *dirInfo) {
	disk.stalls = vfs.NewStallDetector(vfs.StallOptions{
		Timeout:   a.cfg.StallTimeout,
		CanBypass: func() bool { return a.canContinueWithout(disk) },
		OnStall: func(err error) {
			if a.memberDisks()[disk.diskIndex] == disk {
				_ = a.markDiskFailed(disk, err) // fails only for a shortage of resources
			}
		},
		OnRecover: func() {
			if disk.hasState(Rebuilding) { // it stalled before it became a member, or it would have failed
				a.restoreSpare(disk.dir)
			}
			a.rejoinStalledDisk(disk.diskIndex)
		},
	})
	disk.stalls.SetInterruptible(true)

	disk.baseFS = dir.fs
	disk.fs = vfs.RouteToRoots(disk.stalls.Watch(dir.fs))
	disk.inspected, disk.super = dir, dir.super
}

// canContinueWithout reports whether the other disks hold all data and respond. If they don't, a
// timeout would lose the array, or blame one disk for their common controller.
func (a *Array) canContinueWithout(disk *memberDisk) bool {
	disks := a.memberDisks()
	if disks[disk.diskIndex] != disk || !disk.hasState(Active) {
		return true
	}

	isSilent := func(other *memberDisk) bool {
		return other != disk && (!other.hasState(Active) || !other.stalls.Responds(other.fs, other.dir))
	}
	return !slices.ContainsFunc(disks, isSilent) && a.countMembers(Active) == len(disks)
}

// restoreSpare makes dir available again, if it is a configured spare. It is for a spare that could
// not join the array only because of a delay.
func (a *Array) restoreSpare(dir string) {
	i := slices.IndexFunc(a.cfg.Spares, func(s Member) bool { return s.Dir == dir })
	if i < 0 {
		return
	}

	spare := a.cfg.Spares[i]
	a.mu.Lock()
	a.spares = append(a.spares, &dirInfo{
		Member: spare,
		fs:     a.cfg.memberDiskFileSystem(spare),
		spare:  true,
		empty:  true,
	})
	a.mu.Unlock()
	a.rebuild.scheduleSpareActivation()
}

// rejoinStalledDisk rebuilds a stalled disk that responds again, unless a spare has replaced it.
func (a *Array) rejoinStalledDisk(diskIndex int) {
	a.mu.Lock()
	isOpen := a.isOpenLocked()
	if isOpen {
		a.background.wg.Add(1)
	}
	a.mu.Unlock()
	if !isOpen {
		return
	}
	defer a.background.wg.Done()

	old := a.memberDisks()[diskIndex]
	if old.stalls.Err() == nil || old.stalls.IsBlocked() || a.countMembers(Active) < a.geo.Members()-1 {
		return
	}

	dir := inspectDiskDir(old.baseFS, Member{Dir: old.dir}, false)
	err := errors.Join(fmt.Errorf("array: %s no longer holds disk %d", old.dir, diskIndex), dir.err)
	if a.canRejoinAs(dir, old) {
		err = a.rejoinDisk(old, dir)
	}
	if err != nil {
		a.emitEvent(Event{Kind: RebuildStopped, Dir: old.dir, Err: err})
	}
}
