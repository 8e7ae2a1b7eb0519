package array

import (
	"cmp"
	"context"
	"errors"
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
	var rep Report
	if err := a.VerifyMetadata(); err != nil {
		return rep, err
	}
	for _, id := range a.listFilesToVerify() {
		n, w := a.acquireFileReference(id)
		if n == nil {
			continue
		}
		err := a.verifyFile(ctx, n, w, &rep, nil)
		if rerr := a.dropFileReference(n, w); err == nil {
			err = rerr
		}
		if err != nil {
			return rep, err
		}
		rep.Files++
	}
	return rep, a.flushMetadataLog() // persist any disk failures found during verification
}

// listFilesToVerify returns the sorted IDs of the files that are not quarantined.
func (a *Array) listFilesToVerify() (ids []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, n := range a.tree.files {
		if !n.isQuarantined {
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
// startup, and rewrites those that are corrupt.
func (a *Array) VerifyMetadata() error {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	if a.closing {
		return errClosed
	}
	if err := a.forEachWritableDisk(a.verifySuperblock); err != nil {
		return err
	}
	for _, m := range a.memberDisks() {
		if !m.isWritable() {
			continue
		}
		if log, _, err := findNewestMetadataLog(m.fs, m.dir, a.id); err == nil && log.seq == a.seq {
			continue
		}
		if err := a.persistDiskFailuresLocked(); err != nil {
			return err
		}
		return a.checkpointMetadataLogLocked()
	}
	return nil
}

// VerifyFile checks and repairs one file's checksums and parity, and reports its findings to
// Config.OnEvent. After every few stripes it calls throttle, if not nil, with the number of bytes
// read.
func (a *Array) VerifyFile(ctx context.Context, name string, throttle func(context.Context, int) error) error {
	a.mu.Lock()
	e, err := a.tree.lookup(name)
	var id uint64
	if err == nil && !e.isDir() {
		id = e.file.id
	}
	a.mu.Unlock()
	if err != nil {
		return wrapPathError("verify", name, err)
	}
	n, w := a.acquireFileReference(id)
	if n == nil {
		return nil // the file was removed concurrently
	}
	err = a.verifyFile(ctx, n, w, &Report{}, throttle)
	return errors.Join(err, a.dropFileReference(n, w))
}

// CountActiveDisks returns the number of disks that hold all their stripe units. It does no I/O.
func (a *Array) CountActiveDisks() (count int) {
	for _, m := range a.memberDisks() {
		if m.hasState(Active) {
			count++
		}
	}
	return count
}

// LacksStripeUnits reports whether an active disk has lost or truncated a file with stripe units of
// the named file. It reads no data, and a concurrent change may mislead it. VerifyFile repairs it.
func (a *Array) LacksStripeUnits(name string) bool {
	a.mu.Lock()
	e, err := a.tree.lookup(name)
	if err != nil || e.isDir() {
		a.mu.Unlock()
		return false
	}
	id := e.file.id
	size, slotMap := e.file.loggedSize, e.file.slotMap
	a.mu.Unlock()
	for _, m := range a.memberDisks() {
		for fileKind, want := range a.computeUnitFileSizes(id, size, slotMap, m.diskIndex) {
			if want == 0 || !m.hasState(Active) {
				continue
			}
			if have, err := m.fs.Stat(stripeUnitPath(m.dir, id, fileKind)); err != nil || have.Size < want {
				return true
			}
		}
	}
	return false
}

// computeUnitFileSizes returns the least sizes of a file's main and copy-on-write files on one disk.
func (a *Array) computeUnitFileSizes(id uint64, size int64, slotMap map[int64]int64, diskIndex int) (sizes [2]int64) {
	for stripe := int64(0); stripe*a.geo.StripeBytes() < size; stripe++ {
		dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(id, stripe), diskIndex)
		if length := a.stripeUnitLength(dataIndex, size-stripe*a.geo.StripeBytes()); length > 0 {
			fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
			sizes[fileKind] = max(sizes[fileKind], off+unitHeader+length)
		}
	}
	return sizes
}

func (a *Array) verifyFile(ctx context.Context, n *inode, state *fileState, rep *Report, throttle func(context.Context, int) error) error {
	knownCorrupt := len(rep.Corrupt)
	for first := int64(0); ; first += int64(a.rows) {
		if err := ctx.Err(); err != nil {
			return err
		}
		before := rep.Bytes
		more, err := a.verifyStripeGroup(n, state, first, rep)
		if err == nil && throttle != nil {
			err = throttle(ctx, int(rep.Bytes-before))
		}
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	if len(rep.Corrupt) == knownCorrupt {
		a.corruptFiles.Delete(n.id) // an earlier error was transient
	}
	return nil
}

// recordCorruptStripe counts an unrecoverable stripe of a file.
func (a *Array) recordCorruptStripe(n *inode) {
	count, _ := a.corruptFiles.LoadOrStore(n.id, new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
}

// countCorruptStripesLocked returns how often a stripe was found to be unrecoverable. It forgets
// the files that are removed or quarantined. The caller must hold a.mu.
func (a *Array) countCorruptStripesLocked() (total int64) {
	for id, count := range a.corruptFiles.Range {
		if n := a.tree.files[id.(uint64)]; n == nil || n.isQuarantined {
			a.corruptFiles.Delete(id)
		} else {
			total += count.(*atomic.Int64).Load()
		}
	}
	return total
}

// verifyStripeGroup verifies a group of consecutive stripes and reports whether the file has more.
func (a *Array) verifyStripeGroup(n *inode, state *fileState, firstStripe int64, rep *Report) (more bool, err error) {
	state.io.Lock()
	defer state.io.Unlock()
	v, need := a.writtenStripeLayoutLocked(n, state)
	if a.checkWritableLocked(state) != nil {
		v, need = a.loggedStripeLayoutLocked(n, state)
	}
	g := a.newStripeGroup(firstStripe)
	defer a.freeStripeGroup(g)
	var infos [maxRows]stripeReadResult
	a.readStripes(n, state, g, 0, a.rows, v.slotMap, func(r, _ int) bool { return need(firstStripe+int64(r)) > 0 }, &infos)
	for r := range a.rows {
		if length := need(firstStripe + int64(r)); length > 0 {
			rep.Stripes++
			if err := a.verifyStripe(n, state, g, r, length, v, &infos[r], rep); err != nil {
				return false, err
			}
		}
	}
	return (firstStripe+int64(a.rows))*a.geo.StripeBytes() < v.size, nil
}

// verifyStripe checks a stripe that has been read, and repairs a single bad unit in place. The
// overwrite is crash-safe: the unit is already bad, so a torn write makes nothing worse.
func (a *Array) verifyStripe(n *inode, state *fileState, g *stripeGroup, row int, minStripeLen int64, v fileView, result *stripeReadResult, rep *Report) error {
	if err := result.checkDescriptors(); err != nil {
		return err
	}
	stripe := g.first + int64(row)
	a.markBadStripeUnits(g, n.id, row, result)
	for p := range result.units {
		if result.units[p].state == unitGood {
			rep.Bytes += unitHeader + a.stripeUnitLength(a.geo.DataIndex(a.stripeIndexForParityRotation(n.id, stripe), p), result.fill)
		}
	}
	asRead := result.units
	rebuilt, err := a.reconstructStripeUnit(g, n.id, row, result, minStripeLen)
	if err == nil && rebuilt < 0 && !a.parityChecksumMatchesData(n.id, stripe, result) {
		err = errParityMismatch
	}
	if err != nil {
		a.recordCorruptStripe(n)
		name := a.filePathForMessages(n)
		rep.Corrupt = append(rep.Corrupt, CorruptStripe{File: name, Stripe: stripe, Offset: stripe * a.geo.StripeBytes(), Err: err})
		a.emitEvent(Event{Kind: StripeCorrupt, File: name, Err: err})
		return nil
	}
	if rebuilt < 0 {
		return nil
	}
	m := a.memberDisks()[rebuilt]
	if asRead[rebuilt].state == unitUnread || !m.hasAllStripeUnitsOfFile(n.id) {
		return nil // the disk is missing or was still being rebuilt, so there is nothing to repair
	}
	a.recordBadUnit(stripeID{n.id, stripe}, result)

	g.fill[row] = result.fill
	var rows [maxRows]bool
	rows[row] = true
	err = a.writeStripeUnitsToDisk(n, state, g, &rows, v.slotMap, m)
	if err == nil || isOutOfResources(err) {
		// A short write may have fixed the cached unit, which no later scrub would then repair.
		err = cmp.Or(m.syncStripeUnitsLocked(heldFile{n, state}), err)
	}
	if err != nil {
		return a.markDiskFailed(m, err)
	}
	rep.Repaired++
	a.repaired.Add(1)
	m.badUnits.markRepaired(stripeID{n.id, stripe})
	a.emitEvent(Event{Kind: UnitRepaired, Dir: m.dir, File: a.filePathForMessages(n)})
	return nil
}

// parityChecksumMatchesData reports whether a stripe's parity agrees with its data, using only the
// checksums of the stripe units. This works because the CRC of an XOR can be computed from the CRCs
// and lengths of its inputs.
func (a *Array) parityChecksumMatchesData(fileID uint64, stripe int64, result *stripeReadResult) bool {
	col := a.stripeIndexForParityRotation(fileID, stripe)
	sums := make([]raid.Sum, 0, raid.MaxData)
	for i := range a.geo.Data {
		if length := a.stripeUnitLength(i, result.fill); length > 0 {
			sums = append(sums, raid.Sum{CRC: result.units[a.geo.DataMember(col, i)].crc, Length: length})
		}
	}
	return raid.ParityCRC(sums...).CRC == result.units[a.geo.ParityMember(col)].crc
}
