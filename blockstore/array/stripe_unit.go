package array

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"syscall"

	"redoubt/internal/protocol"
	"redoubt/raid"
)

// Each disk stores its stripe units of an array file in one main file, in stripe order. Stripes
// rewritten by copy-on-write go to a second file. Every unit follows a header, which exposes each
// kind of silent disk corruption: bit rot, misdirected writes and lost writes.
//
//	 0  4  CRC32C of the unit's data
//	 4  4  data bytes in the whole stripe, which determines each unit's length
//	 8  8  write sequence number: equal in all units of one stripe write, higher in the next
//	16  8  file ID
//	24  4  low 32 bits of the stripe number
//	28  4  CRC32C of the array ID, the disk index, and bytes 0 to 27
//	32     unit data
const unitHeader = 32

func stripeUnitSizeWithHeader(unitSize int64) int64 { return unitHeader + unitSize }

// stripeUnitLength returns the length of one unit of a stripe that holds stripeLen bytes of data. A
// dataIndex of -1 selects the parity unit, which is as long as the first data unit.
func (a *Array) stripeUnitLength(dataIndex int, stripeLen int64) int64 {
	return max(0, min(a.geo.Unit, stripeLen-int64(max(0, dataIndex))*a.geo.Unit))
}

func (a *Array) stripeUnitHeaderChecksum(header []byte, diskIndex int) uint32 {
	crc := crc32.Update(0, protocol.Castagnoli, a.id[:])
	crc = crc32.Update(crc, protocol.Castagnoli, []byte{byte(diskIndex)})
	return crc32.Update(crc, protocol.Castagnoli, header[:28])
}

func (a *Array) encodeStripeUnitHeader(
	header []byte, diskIndex int, crc uint32, stripeLen int64, writeSeq, fileID uint64, stripe int64,
) {
	binary.LittleEndian.PutUint32(header, crc)
	binary.LittleEndian.PutUint32(header[4:], uint32(stripeLen))
	binary.LittleEndian.PutUint64(header[8:], writeSeq)
	binary.LittleEndian.PutUint64(header[16:], fileID)
	binary.LittleEndian.PutUint32(header[24:], uint32(stripe))
	binary.LittleEndian.PutUint32(header[28:], a.stripeUnitHeaderChecksum(header, diskIndex))
}

// unitInfo is the decoded header of a stripe unit.
type unitInfo struct {
	crc uint32
	// fill is the number of data bytes in the whole stripe; it determines each unit's length.
	fill int64
	// writeSeq identifies the stripe write that produced this unit. Later writes have higher
	// numbers, even across a crash.
	writeSeq uint64
	state    unitState
	// lacksDescriptor means that the unit is bad only because its file could not be opened for now.
	lacksDescriptor bool
}

type unitState uint8

const (
	unitUnread unitState = iota // the stripe unit was not read, or its disk is missing
	unitGood
	unitBad // the stripe unit is unreadable, corrupt or stale
)

// decodeStripeUnitHeader validates and decodes a stripe unit's header. It detects misdirected
// writes by checking the file, stripe and disk that the header names.
func (a *Array) decodeStripeUnitHeader(
	header []byte, bytesRead int64, diskIndex int, fileID uint64, stripe int64,
) unitInfo {
	if bytesRead < unitHeader {
		return unitInfo{state: unitBad}
	}
	isIntact := binary.LittleEndian.Uint32(header[28:]) == a.stripeUnitHeaderChecksum(header, diskIndex)
	isMisdirected := binary.LittleEndian.Uint64(header[16:]) != fileID ||
		binary.LittleEndian.Uint32(header[24:]) != uint32(stripe)
	if !isIntact || isMisdirected {
		return unitInfo{state: unitBad}
	}

	unit := unitInfo{
		crc:      binary.LittleEndian.Uint32(header),
		fill:     int64(binary.LittleEndian.Uint32(header[4:])),
		writeSeq: binary.LittleEndian.Uint64(header[8:]),
		state:    unitGood,
	}
	if unit.fill > a.geo.StripeBytes() {
		unit.state = unitBad
	}
	return unit
}

// stripeIndexForParityRotation returns the number that determines which disk holds a stripe's
// parity. It is the stripe number offset by the file ID, which spreads small files over all disks.
// Otherwise all of a DataNode's meta files would be on the same two disks.
//
//	file 0:  D0 D1 D2 P      file 1:  D1 D2 P  D0      file 2:  ...
func (a *Array) stripeIndexForParityRotation(fileID uint64, stripe int64) int64 {
	return stripe + int64(fileID%uint64(a.geo.Members()))
}

// maxRows is the maximum number of consecutive stripes that are buffered together in a stripeGroup.
const maxRows = 8

// stripeGroup buffers a few consecutive stripes, called rows. It has the on-disk layout, including
// headers, so that each disk's part can be written with one call:
//
//	buf:   disk 0: row 0, row 1 ...  |  disk 1: row 0, row 1 ...  |  disk 2: ...
type stripeGroup struct {
	first int64 // index in the file of the first stripe in this buffer
	buf   []byte
	fill  [maxRows]int64 // data bytes in each stripe; -1 for a stripe that is not buffered
	dirty [maxRows]bool
	// writeDone is non-nil while the group is being written, and is closed when the write ends.
	writeDone chan struct{}
}

func (a *Array) newStripeGroup(firstStripe int64) *stripeGroup {
	group := a.pool.Get().(*stripeGroup)
	group.first, group.writeDone = firstStripe, nil
	for r := range group.fill {
		group.fill[r], group.dirty[r] = -1, false
	}
	return group
}

func (a *Array) freeStripeGroup(group *stripeGroup) { a.pool.Put(group) }

// stripeUnitBuffer returns the header and data of one disk's unit of a buffered stripe.
func (a *Array) stripeUnitBuffer(group *stripeGroup, row, diskIndex int) []byte {
	stride := int(stripeUnitSizeWithHeader(a.geo.Unit))
	at := (diskIndex*a.rows + row) * stride
	return group.buf[at : at+stride]
}

// dataUnitBuffer returns one data unit of a buffered stripe, without its header.
func (a *Array) dataUnitBuffer(group *stripeGroup, fileID uint64, row, dataIndex int) []byte {
	rotation := a.stripeIndexForParityRotation(fileID, group.first+int64(row))
	return a.stripeUnitBuffer(group, row, a.geo.DataMember(rotation, dataIndex))[unitHeader:]
}

// copyIntoStripe copies p into a buffered stripe at the given offset within the stripe.
func (a *Array) copyIntoStripe(group *stripeGroup, fileID uint64, row int, offInStripe int64, p []byte) {
	for len(p) > 0 {
		unit := a.dataUnitBuffer(group, fileID, row, int(offInStripe/a.geo.Unit))
		n := copy(unit[offInStripe%a.geo.Unit:], p)
		p, offInStripe = p[n:], offInStripe+int64(n)
	}
}

func (a *Array) copyFromStripe(group *stripeGroup, fileID uint64, row int, offInStripe int64, p []byte) {
	for len(p) > 0 {
		unit := a.dataUnitBuffer(group, fileID, row, int(offInStripe/a.geo.Unit))
		n := copy(p, unit[offInStripe%a.geo.Unit:])
		p, offInStripe = p[n:], offInStripe+int64(n)
	}
}

// encodeStripe computes a buffered stripe's parity and unit headers. All headers get the same new
// write sequence number, which lets readers detect a disk that lost its part of the write.
func (a *Array) encodeStripe(group *stripeGroup, fileID uint64, row int) error {
	stripe := group.first + int64(row)
	rotation := a.stripeIndexForParityRotation(fileID, stripe)
	var backing [raid.MaxData][]byte
	dataUnits := backing[:0]
	fill := group.fill[row]
	writeSeq := a.writeSeq.Add(1)

	for i := range a.geo.Data {
		if length := a.stripeUnitLength(i, fill); length > 0 {
			diskIndex := a.geo.DataMember(rotation, i)
			unit := a.stripeUnitBuffer(group, row, diskIndex)
			data := unit[unitHeader : unitHeader+length]
			crc := crc32.Checksum(data, protocol.Castagnoli)
			a.encodeStripeUnitHeader(unit, diskIndex, crc, fill, writeSeq, fileID, stripe)
			dataUnits = append(dataUnits, data)
		}
	}

	diskIndex := a.geo.ParityMember(rotation)
	unit := a.stripeUnitBuffer(group, row, diskIndex)
	parity := unit[unitHeader : unitHeader+a.stripeUnitLength(-1, fill)]
	if err := raid.Encode(parity, dataUnits...); err != nil {
		return err
	}
	crc := crc32.Checksum(parity, protocol.Castagnoli)
	a.encodeStripeUnitHeader(unit, diskIndex, crc, fill, writeSeq, fileID, stripe)
	return nil
}

// stripeReadResult is the result of reading a stripe's units, indexed by disk.
type stripeReadResult struct {
	units    [MaxMembers]unitInfo
	writeSeq uint64 // highest write sequence number among the stripe's units
	fill     int64
	err      error // why the stripe is unreadable
	// faultyDisk is the disk whose bad unit has been reconstructed, until recordBadUnit counts it.
	faultyDisk *memberDisk
}

// checkDescriptors returns an error if a unit was not read for lack of a file descriptor. The stripe
// may then be intact, even if it cannot be reconstructed.
func (r *stripeReadResult) checkDescriptors() error {
	for _, u := range r.units {
		if u.lacksDescriptor {
			return fmt.Errorf("array: cannot open a stripe unit: %w", syscall.EMFILE)
		}
	}
	return nil
}

// markBadStripeUnits marks the units of a stripe that fail their checksum, and the units whose
// write sequence number is outdated because their disk lost a write (TestLostWriteIsDetected).
func (a *Array) markBadStripeUnits(group *stripeGroup, fileID uint64, row int, result *stripeReadResult) {
	result.writeSeq, result.fill = 0, 0
	for diskIndex := range a.geo.Members() {
		if unit := &result.units[diskIndex]; unit.state == unitGood && unit.writeSeq > result.writeSeq {
			result.writeSeq, result.fill = unit.writeSeq, unit.fill
		}
	}

	rotation := a.stripeIndexForParityRotation(fileID, group.first+int64(row))
	for diskIndex := range a.geo.Members() {
		unit := &result.units[diskIndex]
		length := a.stripeUnitLength(a.geo.DataIndex(rotation, diskIndex), result.fill)
		if length == 0 && result.writeSeq > 0 {
			unit.state = unitUnread // the stripe is too short to have a unit on this disk
			continue
		}
		if unit.state != unitGood {
			continue
		}

		isOutdated := unit.writeSeq != result.writeSeq || unit.fill != result.fill
		data := a.stripeUnitBuffer(group, row, diskIndex)[unitHeader : unitHeader+length]
		if isOutdated || crc32.Checksum(data, protocol.Castagnoli) != unit.crc {
			unit.state = unitBad
		}
	}
}

var (
	errTooManyBadUnits = errors.New("more than one stripe unit is lost")
	errParityMismatch  = errors.New("every stripe unit matches its checksum, but the parity does not match the data")
)

// reconstructStripeUnit rebuilds a stripe's one bad or missing unit as the XOR of the other units.
// It returns that unit's disk index, or -1 if all units are good. It fails if more than one unit is
// bad or the stripe is shorter than the required length.
func (a *Array) reconstructStripeUnit(
	group *stripeGroup, fileID uint64, row int, result *stripeReadResult, minStripeLen int64,
) (int, error) {
	stripe := group.first + int64(row)
	if result.writeSeq == 0 || result.fill < minStripeLen {
		return -1, fmt.Errorf("stripe %d has %d of %d bytes: %w",
			stripe, result.fill, minStripeLen, errTooManyBadUnits)
	}

	rotation := a.stripeIndexForParityRotation(fileID, stripe)
	var backing [MaxMembers][]byte
	others := backing[:0]
	missing := -1
	for diskIndex := range a.geo.Members() {
		length := a.stripeUnitLength(a.geo.DataIndex(rotation, diskIndex), result.fill)
		switch {
		case length == 0:
		case result.units[diskIndex].state == unitGood:
			others = append(others, a.stripeUnitBuffer(group, row, diskIndex)[unitHeader:unitHeader+length])
		case missing >= 0:
			return -1, fmt.Errorf("stripe %d: %w", stripe, errTooManyBadUnits)
		default:
			missing = diskIndex
		}
	}
	if missing < 0 {
		return -1, nil
	}

	unit := a.stripeUnitBuffer(group, row, missing)
	rebuilt := unit[unitHeader : unitHeader+a.stripeUnitLength(a.geo.DataIndex(rotation, missing), result.fill)]
	if err := xorStripeUnitsInto(rebuilt, others); err != nil {
		return -1, err
	}
	crc := crc32.Checksum(rebuilt, protocol.Castagnoli)
	a.encodeStripeUnitHeader(unit, missing, crc, result.fill, result.writeSeq, fileID, stripe)

	if asRead := result.units[missing]; asRead.state == unitBad && !asRead.lacksDescriptor {
		result.faultyDisk = a.memberDisks()[missing]
	}
	result.units[missing] = unitInfo{crc: crc, fill: result.fill, writeSeq: result.writeSeq, state: unitGood}
	return missing, nil
}

// xorStripeUnitsInto sets dst to the XOR of the other stripe units, each truncated to the length of
// dst.
func xorStripeUnitsInto(dst []byte, others [][]byte) error {
	for i := range others {
		others[i] = others[i][:min(len(others[i]), len(dst))]
	}

	longest := 0
	for _, unit := range others {
		longest = max(longest, len(unit))
	}
	if longest < len(dst) {
		return errTooManyBadUnits // the other units are too short to reconstruct the lost one
	}
	return raid.Encode(dst, others...)
}

// lookupStripeLocation returns a stripe's slot in the file's copy-on-write area, or homeSlot if the
// stripe is at its normal offset.
func lookupStripeLocation(slotMap map[int64]int64, stripe int64) int64 {
	if slot, ok := slotMap[stripe]; ok {
		return slot
	}
	return homeSlot
}

// stripeUnitFileAndOffset returns where a stripe's unit is stored on a disk: the file (0 for the
// main file, 1 for the copy-on-write file) and the offset in it.
func (a *Array) stripeUnitFileAndOffset(stripe, slot int64) (fileKind int, off int64) {
	if slot == homeSlot {
		return 0, stripe * stripeUnitSizeWithHeader(a.geo.Unit)
	}
	return 1, slot * stripeUnitSizeWithHeader(a.geo.Unit)
}

// readStripes reads into a group the stripe units for which want returns true. It reads all disks
// in parallel, and adjacent units with one call. The outcome for each stripe goes to results, which
// must be zeroed.
func (a *Array) readStripes(
	file *inode, state *fileState, group *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	want func(row, diskIndex int) bool, results *[maxRows]stripeReadResult,
) {
	a.readStripesInDiskOrder(file, state, group, firstRow, endRow, slotMap, want, results, nil, nil)
}

// readStripesInDiskOrder is like readStripes, but on each disk it first waits for the read of the
// preceding stripes, so that the disk reads sequentially.
func (a *Array) readStripesInDiskOrder(
	file *inode, state *fileState, group *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	want func(row, diskIndex int) bool, results *[maxRows]stripeReadResult, prevIO, thisIO diskIOSequencer,
) {
	defer thisIO.unblockNextIOOnAllDisks()

	var wg sync.WaitGroup
	var asked [MaxMembers]*memberDisk
	for i, disk := range a.memberDisks() {
		if !disk.hasAllStripeUnitsOfFile(file.id) {
			continue
		}
		asked[i] = disk

		isWanted := false
		for row := firstRow; row < endRow; row++ {
			isWanted = isWanted || want(row, i)
		}
		if isWanted {
			wg.Go(func() {
				prevIO.waitForPreviousIOOnDisk(i)
				a.readStripeUnitsFromDisk(file, state, group, firstRow, endRow, slotMap, disk, want, results)
				if thisIO != nil {
					close(thisIO[i])
				}
			})
		}
	}
	wg.Wait()

	// If a rebuild has ended meanwhile, another disk may have failed or been replaced since.
	for i, disk := range a.memberDisks() {
		if disk != asked[i] && disk.hasAllStripeUnitsOfFile(file.id) {
			a.readStripeUnitsFromDisk(file, state, group, firstRow, endRow, slotMap, disk, want, results)
		}
	}
}

// readStripeUnitsFromDisk reads one disk's stripe units and validates their headers, but not their
// data.
func (a *Array) readStripeUnitsFromDisk(
	file *inode, state *fileState, group *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	disk *memberDisk, want func(row, diskIndex int) bool, results *[maxRows]stripeReadResult,
) {
	stride := stripeUnitSizeWithHeader(a.geo.Unit)
	locateRow := func(row int) (fileKind int, off int64) {
		stripe := group.first + int64(row)
		return a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
	}

	for runStart := firstRow; runStart < endRow; {
		if !want(runStart, disk.diskIndex) {
			runStart++
			continue
		}

		// Find the run of wanted units that are adjacent on the disk.
		fileKind, off := locateRow(runStart)
		runEnd := runStart + 1
		for ; runEnd < endRow && want(runEnd, disk.diskIndex); runEnd++ {
			nextKind, nextOff := locateRow(runEnd)
			if nextKind != fileKind || nextOff != off+int64(runEnd-runStart)*stride {
				break
			}
		}

		at := (disk.diskIndex*a.rows + runStart) * int(stride)
		buf := group.buf[at : at+(runEnd-runStart)*int(stride)]
		bytesRead, err := state.readStripeUnits(a, file, disk, fileKind, buf, off)
		// A bad sector ends a read, but must not cost the other units their redundancy.
		if errors.Is(err, syscall.EIO) && runEnd-runStart > 1 {
			for ; runStart < runEnd; runStart++ {
				a.readStripeUnitsFromDisk(file, state, group, runStart, runStart+1, slotMap, disk, want, results)
			}
			continue
		}

		for i := runStart; i < runEnd; i++ {
			available := int64(bytesRead) - int64(i-runStart)*stride
			if isOutOfResources(err) {
				results[i].units[disk.diskIndex] = unitInfo{state: unitBad, lacksDescriptor: true}
				continue
			}

			stripe := group.first + int64(i)
			header := buf[int64(i-runStart)*stride:]
			unit := a.decodeStripeUnitHeader(header, available, disk.diskIndex, file.id, stripe)
			dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(file.id, stripe), disk.diskIndex)
			if unit.state == unitGood && available < unitHeader+a.stripeUnitLength(dataIndex, unit.fill) {
				unit.state = unitBad
			}
			results[i].units[disk.diskIndex] = unit
		}
		runStart = runEnd
	}
}

// fileView describes a read of a file: the byte range, and the file's size and stripe locations
// when the read began.
type fileView struct {
	slotMap  map[int64]int64
	size     int64
	off, end int64
	// readParity makes a read include the parity units that lie between the wanted data units. For
	// sequential reads, that is cheaper than seeking past them.
	readParity bool
	// On each disk, the read waits for prevRead and signals thisRead when it is done. That keeps
	// the file's reads in order and avoids seeks.
	prevRead, thisRead diskIOSequencer
}

// stripeLength returns the number of data bytes in a stripe.
func (v *fileView) stripeLength(a *Array, stripe int64) int64 {
	stripeSize := a.geo.StripeBytes()
	return max(0, min(stripeSize, v.size-stripe*stripeSize))
}

func (v *fileView) readOverlapsStripeUnit(a *Array, stripe int64, dataIndex int) bool {
	start := stripe*a.geo.StripeBytes() + int64(dataIndex)*a.geo.Unit
	return dataIndex >= 0 && start < min(v.end, v.size) && start+a.geo.Unit > v.off
}

// needsParityAsWitness reports whether a read must include a stripe's parity to detect a lost
// write. An outdated unit matches its checksum, and only another unit's sequence number exposes it.
// That matters for stripes that get rewritten: those in slots, and the last one of a file.
func (v *fileView) needsParityAsWitness(a *Array, stripe int64) bool {
	units := 0
	for i := range a.geo.Data {
		if v.readOverlapsStripeUnit(a, stripe, i) {
			units++
		}
	}
	isLast := v.stripeLength(a, stripe+1) == 0
	return units == 1 && (isLast || lookupStripeLocation(v.slotMap, stripe) != homeSlot)
}

// readAndVerifyStripes reads and verifies the stripe units that a read needs, and reconstructs lost
// ones. It records unreadable stripes in results, whose entries must start out as zero.
//
// It reads the rest of a stripe only if a needed unit is bad, so a healthy 64 KiB read touches only
// one or two disks.
func (a *Array) readAndVerifyStripes(
	file *inode, state *fileState, group *stripeGroup, firstRow, endRow int,
	view fileView, results *[maxRows]stripeReadResult,
) {
	// With a disk missing, a wanted unit may need reconstruction, which requires all other units.
	isHealthy := true
	for _, disk := range a.memberDisks() {
		isHealthy = isHealthy && disk.hasAllStripeUnitsOfFile(file.id)
	}
	want := func(row, diskIndex int) bool { return view.stripeLength(a, group.first+int64(row)) > 0 }

	// If all disks are present, read only the stripe units in the requested range.
	isPartial := isHealthy && !view.readParity
	if isPartial {
		want = func(row, diskIndex int) bool {
			stripe := group.first + int64(row)
			dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(file.id, stripe), diskIndex)
			if dataIndex < 0 {
				return view.needsParityAsWitness(a, stripe)
			}
			return view.readOverlapsStripeUnit(a, stripe, dataIndex)
		}
	}

	a.readStripesInDiskOrder(file, state, group, firstRow, endRow, view.slotMap, want, results,
		view.prevRead, view.thisRead)
	for row := firstRow; row < endRow; row++ {
		a.reconstructLostStripeUnits(file, state, group, row, &view, isPartial, results)
	}
}

// reconstructLostStripeUnits uses parity to restore a stripe unit that a read needs but that is
// missing or corrupt. If isPartial is set, only some units of the stripe have been read, so it first
// reads the rest.
func (a *Array) reconstructLostStripeUnits(
	file *inode, state *fileState, group *stripeGroup, row int,
	view *fileView, isPartial bool, results *[maxRows]stripeReadResult,
) {
	result, stripe := &results[row], group.first+int64(row)
	stripeLen := view.stripeLength(a, stripe)
	if stripeLen == 0 {
		return
	}

	a.markBadStripeUnits(group, file.id, row, result)
	rotation := a.stripeIndexForParityRotation(file.id, stripe)
	hasNeededUnits := func() bool {
		for i := range a.geo.Data {
			isGood := result.units[a.geo.DataMember(rotation, i)].state == unitGood
			if view.readOverlapsStripeUnit(a, stripe, i) && !isGood {
				return false
			}
		}
		return result.fill >= stripeLen
	}
	if hasNeededUnits() {
		return
	}

	if isPartial {
		*result = stripeReadResult{}
		wantAll := func(int, int) bool { return true }
		a.readStripes(file, state, group, row, row+1, view.slotMap, wantAll, results)
		a.markBadStripeUnits(group, file.id, row, result)
	}
	if hasNeededUnits() {
		return
	}

	_, err := a.reconstructStripeUnit(group, file.id, row, result, stripeLen)
	for _, disk := range a.memberDisks() {
		if err == nil || !disk.hasState(Rebuilding) {
			continue
		}
		// The disk may have returned with the missing unit. A shortage is recorded in result.
		if isCurrent, _ := a.readOldUnit(file, state, disk, group, row, *view, results); isCurrent {
			_, err = a.reconstructStripeUnit(group, file.id, row, result, stripeLen)
		}
	}
	if err == nil {
		return
	}

	result.err = result.checkDescriptors()
	if result.err == nil {
		result.err = fmt.Errorf("array: file %x: %w: %w", file.id, err, syscall.EIO)
		a.recordCorruptStripe(file)
	}
}
