package array

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"

	"redoubt/raid"
)

// Verify reads every stripe and checks its checksums and parity. It repairs stripes with one bad
// unit, and only reports stripes with more. It can run concurrently with reads and writes.
//
// It finds latent corruption in units, such as parity, that are read only after another unit is
// lost.
func (a *Array) Verify(ctx context.Context) (Report, error) {
	var report Report
	if err := a.VerifyMetadata(); err != nil {
		return report, err
	}

	for _, id := range a.listFilesToVerify() {
		file, state := a.acquireFileReference(id)
		if file == nil {
			continue
		}
		err := a.verifyFile(ctx, file, state, &report, nil)
		if dropErr := a.dropFileReference(file, state); err == nil {
			err = dropErr
		}
		if err != nil {
			return report, err
		}
		report.Files++
	}

	return report, a.flushMetadataLog() // persist any disk failures found during verification
}

// listFilesToVerify returns the sorted IDs of the files that are not quarantined.
func (a *Array) listFilesToVerify() (ids []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, file := range a.tree.files {
		if !file.isQuarantined {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (a *Array) isQuarantined(name string) bool {
	return path.Base(path.Dir(name)) == a.cfg.QuarantineDir
}

// VerifyMetadata reads each disk's superblock and metadata log, which are otherwise read only at
// startup. It rewrites those that are corrupt, and reports them to Config.OnEvent.
func (a *Array) VerifyMetadata() error {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	if a.closing {
		return errClosed
	}
	if err := a.forEachWritableDisk(a.verifySuperblock); err != nil {
		return err
	}

	needsNewLogs := false
	for _, disk := range a.memberDisks() {
		if !disk.isWritable() {
			continue
		}
		log, _, err := findNewestMetadataLog(disk.fs, disk.dir, a.id)
		if err == nil && log.seq != a.seq {
			err = fmt.Errorf("array: %s is intact only up to batch %d of %d", log.path, log.seq, a.seq)
		}
		if err == nil {
			continue
		}

		needsNewLogs = true
		if !a.needCheckpoint { // after a failed write, the logs are known to be incomplete
			a.emitEvent(Event{Kind: MetadataCorrupt, Dir: disk.dir, Err: err})
		}
	}
	if !needsNewLogs {
		return nil
	}

	// A checkpoint replaces the logs of all disks.
	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	return a.checkpointMetadataLogLocked()
}

// VerifyFile checks and repairs one file's checksums and parity, and reports its findings to
// Config.OnEvent. After every few stripes it calls throttle, if not nil, with the number of bytes
// read.
func (a *Array) VerifyFile(ctx context.Context, name string, throttle func(context.Context, int) error) error {
	a.mu.Lock()
	entry, err := a.tree.lookup(name)
	var id uint64
	if err == nil && !entry.isDir() {
		id = entry.file.id
	}
	a.mu.Unlock()
	if err != nil {
		return wrapPathError("verify", name, err)
	}

	file, state := a.acquireFileReference(id)
	if file == nil {
		return nil // the file was removed concurrently
	}
	err = a.verifyFile(ctx, file, state, &Report{}, throttle)
	return errors.Join(err, a.dropFileReference(file, state))
}

// CountActiveDisks returns the number of disks that hold all their stripe units. It does no I/O.
func (a *Array) CountActiveDisks() (count int) {
	for _, disk := range a.memberDisks() {
		if disk.hasState(Active) {
			count++
		}
	}
	return count
}

// LacksStripeUnits reports whether an active disk has lost or truncated a file with stripe units of
// the named file. It reads no data, and a concurrent change may mislead it. VerifyFile repairs it.
func (a *Array) LacksStripeUnits(name string) bool {
	a.mu.Lock()
	entry, err := a.tree.lookup(name)
	if err != nil || entry.isDir() {
		a.mu.Unlock()
		return false
	}
	id := entry.file.id
	size, slotMap := entry.file.loggedSize, entry.file.slotMap
	a.mu.Unlock()

	for _, disk := range a.memberDisks() {
		for fileKind, minSize := range a.computeUnitFileSizes(id, size, slotMap, disk.diskIndex) {
			if minSize == 0 || !disk.hasState(Active) {
				continue
			}
			stat, err := disk.fs.Stat(stripeUnitPath(disk.dir, id, fileKind))
			if err != nil || stat.Size < minSize {
				return true
			}
		}
	}
	return false
}

// computeUnitFileSizes returns the least sizes of a file's main and copy-on-write files on one disk.
func (a *Array) computeUnitFileSizes(
	id uint64, size int64, slotMap map[int64]int64, diskIndex int,
) (sizes [2]int64) {
	for stripe := int64(0); stripe*a.geo.StripeBytes() < size; stripe++ {
		dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(id, stripe), diskIndex)
		if length := a.stripeUnitLength(dataIndex, size-stripe*a.geo.StripeBytes()); length > 0 {
			fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
			sizes[fileKind] = max(sizes[fileKind], off+unitHeader+length)
		}
	}
	return sizes
}

func (a *Array) verifyFile(
	ctx context.Context, file *inode, state *fileState, report *Report,
	throttle func(context.Context, int) error,
) error {
	knownCorrupt := len(report.Corrupt)
	for firstStripe := int64(0); ; firstStripe += int64(a.rows) {
		if err := ctx.Err(); err != nil {
			return err
		}

		bytesBefore := report.Bytes
		more, err := a.verifyStripeGroup(file, state, firstStripe, report)
		if err == nil && throttle != nil {
			err = throttle(ctx, int(report.Bytes-bytesBefore))
		}
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}

	if len(report.Corrupt) == knownCorrupt {
		a.corruptFiles.Delete(file.id) // an earlier error was transient
	}
	return nil
}

// recordCorruptStripe counts an unrecoverable stripe of a file.
func (a *Array) recordCorruptStripe(file *inode) {
	count, _ := a.corruptFiles.LoadOrStore(file.id, new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
}

// countCorruptStripesLocked returns how often a stripe was found to be unrecoverable. It forgets
// the files that are removed or quarantined. The caller must hold a.mu.
func (a *Array) countCorruptStripesLocked() (total int64) {
	for id, count := range a.corruptFiles.Range {
		if file := a.tree.files[id.(uint64)]; file == nil || file.isQuarantined {
			a.corruptFiles.Delete(id)
		} else {
			total += count.(*atomic.Int64).Load()
		}
	}
	return total
}

// verifyStripeGroup verifies a group of consecutive stripes and reports whether the file has more.
func (a *Array) verifyStripeGroup(
	file *inode, state *fileState, firstStripe int64, report *Report,
) (more bool, err error) {
	state.io.Lock()
	defer state.io.Unlock()

	view, bytesToVerify := a.writtenStripeLayoutLocked(file, state)
	if a.checkWritableLocked(state) != nil {
		view, bytesToVerify = a.loggedStripeLayoutLocked(file, state)
	}

	group := a.newStripeGroup(firstStripe)
	defer a.freeStripeGroup(group)
	var results [maxRows]stripeReadResult
	isNeeded := func(row, _ int) bool { return bytesToVerify(firstStripe+int64(row)) > 0 }
	a.readStripes(file, state, group, 0, a.rows, view.slotMap, isNeeded, &results)

	for row := range a.rows {
		if length := bytesToVerify(firstStripe + int64(row)); length > 0 {
			report.Stripes++
			if err := a.verifyStripe(file, state, group, row, length, view, &results[row], report); err != nil {
				return false, err
			}
		}
	}
	return (firstStripe+int64(a.rows))*a.geo.StripeBytes() < view.size, nil
}

// verifyStripe checks a stripe that has been read, and repairs a single bad unit in place. The
// overwrite is crash-safe: the unit is already bad, so a torn write makes nothing worse.
func (a *Array) verifyStripe(
	file *inode, state *fileState, group *stripeGroup, row int, minStripeLen int64,
	view fileView, result *stripeReadResult, report *Report,
) error {
	if err := result.checkDescriptors(); err != nil {
		return err
	}

	stripe := group.first + int64(row)
	a.markBadStripeUnits(group, file.id, row, result)
	for diskIndex := range result.units {
		if result.units[diskIndex].state == unitGood {
			dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(file.id, stripe), diskIndex)
			report.Bytes += unitHeader + a.stripeUnitLength(dataIndex, result.fill)
		}
	}

	asRead := result.units
	rebuiltIndex, err := a.reconstructStripeUnit(group, file.id, row, result, minStripeLen)
	if err == nil && rebuiltIndex < 0 && !a.parityChecksumMatchesData(file.id, stripe, result) {
		err = errParityMismatch
	}
	if err != nil {
		a.recordCorruptStripe(file)
		name := a.filePathForMessages(file)
		report.Corrupt = append(report.Corrupt, CorruptStripe{
			File:   name,
			Stripe: stripe,
			Offset: stripe * a.geo.StripeBytes(),
			Err:    err,
		})
		a.emitEvent(Event{Kind: StripeCorrupt, File: name, Err: err})
		return nil
	}

	if rebuiltIndex < 0 {
		return nil
	}
	disk := a.memberDisks()[rebuiltIndex]
	if asRead[rebuiltIndex].state == unitUnread || !disk.hasAllStripeUnitsOfFile(file.id) {
		return nil // the disk is missing or was still being rebuilt, so there is nothing to repair
	}
	a.recordBadUnit(stripeID{file.id, stripe}, result)

	group.fill[row] = result.fill
	var rowsToWrite [maxRows]bool
	rowsToWrite[row] = true
	err = a.writeStripeUnitsToDisk(file, state, group, &rowsToWrite, view.slotMap, disk)
	if err == nil || isOutOfResources(err) {
		// A short write may have fixed the cached unit, which no later scrub would then repair.
		err = cmp.Or(disk.syncStripeUnitsLocked(heldFile{file, state}), err)
	}
	if err != nil {
		return a.markDiskFailed(disk, err)
	}

	report.Repaired++
	a.repaired.Add(1)
	disk.badUnits.markRepaired(stripeID{file.id, stripe})
	a.emitEvent(Event{Kind: UnitRepaired, Dir: disk.dir, File: a.filePathForMessages(file)})
	return nil
}

// parityChecksumMatchesData reports whether a stripe's parity agrees with its data, using only the
// checksums of the stripe units. This works because the CRC of an XOR can be computed from the CRCs
// and lengths of its inputs.
func (a *Array) parityChecksumMatchesData(fileID uint64, stripe int64, result *stripeReadResult) bool {
	rotation := a.stripeIndexForParityRotation(fileID, stripe)
	sums := make([]raid.Sum, 0, raid.MaxData)
	for i := range a.geo.Data {
		if length := a.stripeUnitLength(i, result.fill); length > 0 {
			crc := result.units[a.geo.DataMember(rotation, i)].crc
			sums = append(sums, raid.Sum{CRC: crc, Length: length})
		}
	}
	return raid.ParityCRC(sums...).CRC == result.units[a.geo.ParityMember(rotation)].crc
}
