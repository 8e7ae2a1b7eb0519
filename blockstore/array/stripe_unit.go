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

func (a *Array) encodeStripeUnitHeader(header []byte, diskIndex int, crc uint32, stripeLen int64, writeSeq, fileID uint64, stripe int64) {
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
func (a *Array) decodeStripeUnitHeader(header []byte, bytesRead int64, diskIndex int, fileID uint64, stripe int64) unitInfo {
	if bytesRead < unitHeader {
		return unitInfo{state: unitBad}
	}
	isIntact := binary.LittleEndian.Uint32(header[28:]) == a.stripeUnitHeaderChecksum(header, diskIndex)
	isMisdirected := binary.LittleEndian.Uint64(header[16:]) != fileID ||
		binary.LittleEndian.Uint32(header[24:]) != uint32(stripe)
	if !isIntact || isMisdirected {
		return unitInfo{state: unitBad}
	}

	u := unitInfo{crc: binary.LittleEndian.Uint32(header), fill: int64(binary.LittleEndian.Uint32(header[4:])),
		writeSeq: binary.LittleEndian.Uint64(header[8:]), state: unitGood}
	if u.fill > a.geo.StripeBytes() {
		u.state = unitBad
	}
	return u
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
	g := a.pool.Get().(*stripeGroup)
	g.first, g.writeDone = firstStripe, nil
	for r := range g.fill {
		g.fill[r], g.dirty[r] = -1, false
	}
	return g
}

func (a *Array) freeStripeGroup(g *stripeGroup) { a.pool.Put(g) }

// stripeUnitBuffer returns the header and data of one disk's unit of a buffered stripe.
func (a *Array) stripeUnitBuffer(g *stripeGroup, row, diskIndex int) []byte {
	stride := int(stripeUnitSizeWithHeader(a.geo.Unit))
	at := (diskIndex*a.rows + row) * stride
	return g.buf[at : at+stride]
}

// dataUnitBuffer returns one data unit of a buffered stripe, without its header.
func (a *Array) dataUnitBuffer(g *stripeGroup, fileID uint64, row, dataIndex int) []byte {
	return a.stripeUnitBuffer(g, row, a.geo.DataMember(a.stripeIndexForParityRotation(fileID, g.first+int64(row)), dataIndex))[unitHeader:]
}

// copyIntoStripe copies p into a buffered stripe at the given offset within the stripe.
func (a *Array) copyIntoStripe(g *stripeGroup, fileID uint64, row int, offInStripe int64, p []byte) {
	for len(p) > 0 {
		n := copy(a.dataUnitBuffer(g, fileID, row, int(offInStripe/a.geo.Unit))[offInStripe%a.geo.Unit:], p)
		p, offInStripe = p[n:], offInStripe+int64(n)
	}
}

func (a *Array) copyFromStripe(g *stripeGroup, fileID uint64, row int, offInStripe int64, p []byte) {
	for len(p) > 0 {
		n := copy(p, a.dataUnitBuffer(g, fileID, row, int(offInStripe/a.geo.Unit))[offInStripe%a.geo.Unit:])
		p, offInStripe = p[n:], offInStripe+int64(n)
	}
}

// encodeStripe computes a buffered stripe's parity and unit headers. All headers get the same new
// write sequence number, which lets readers detect a disk that lost its part of the write.
func (a *Array) encodeStripe(g *stripeGroup, fileID uint64, row int) error {
	stripe := g.first + int64(row)
	col := a.stripeIndexForParityRotation(fileID, stripe)
	var list [raid.MaxData][]byte
	members := list[:0]
	fill := g.fill[row]
	writeSeq := a.writeSeq.Add(1)

	for i := range a.geo.Data {
		if n := a.stripeUnitLength(i, fill); n > 0 {
			diskIndex := a.geo.DataMember(col, i)
			u := a.stripeUnitBuffer(g, row, diskIndex)
			data := u[unitHeader : unitHeader+n]
			a.encodeStripeUnitHeader(u, diskIndex, crc32.Checksum(data, protocol.Castagnoli), fill, writeSeq, fileID, stripe)
			members = append(members, data)
		}
	}

	diskIndex := a.geo.ParityMember(col)
	u := a.stripeUnitBuffer(g, row, diskIndex)
	parity := u[unitHeader : unitHeader+a.stripeUnitLength(-1, fill)]
	if err := raid.Encode(parity, members...); err != nil {
		return err
	}
	a.encodeStripeUnitHeader(u, diskIndex, crc32.Checksum(parity, protocol.Castagnoli), fill, writeSeq, fileID, stripe)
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
func (a *Array) markBadStripeUnits(g *stripeGroup, fileID uint64, row int, result *stripeReadResult) {
	result.writeSeq, result.fill = 0, 0
	for p := range a.geo.Members() {
		if u := &result.units[p]; u.state == unitGood && u.writeSeq > result.writeSeq {
			result.writeSeq, result.fill = u.writeSeq, u.fill
		}
	}

	col := a.stripeIndexForParityRotation(fileID, g.first+int64(row))
	for p := range a.geo.Members() {
		u := &result.units[p]
		n := a.stripeUnitLength(a.geo.DataIndex(col, p), result.fill)
		if n == 0 && result.writeSeq > 0 {
			u.state = unitUnread // the stripe is too short to have a unit on this disk
			continue
		}
		if u.state != unitGood {
			continue
		}

		isOutdated := u.writeSeq != result.writeSeq || u.fill != result.fill
		data := a.stripeUnitBuffer(g, row, p)[unitHeader : unitHeader+n]
		if isOutdated || crc32.Checksum(data, protocol.Castagnoli) != u.crc {
			u.state = unitBad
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
func (a *Array) reconstructStripeUnit(g *stripeGroup, fileID uint64, row int, result *stripeReadResult, minStripeLen int64) (int, error) {
	stripe := g.first + int64(row)
	if result.writeSeq == 0 || result.fill < minStripeLen {
		return -1, fmt.Errorf("stripe %d has %d of %d bytes: %w", stripe, result.fill, minStripeLen, errTooManyBadUnits)
	}

	col := a.stripeIndexForParityRotation(fileID, stripe)
	var list [MaxMembers][]byte
	others := list[:0]
	missing := -1
	for p := range a.geo.Members() {
		n := a.stripeUnitLength(a.geo.DataIndex(col, p), result.fill)
		switch {
		case n == 0:
		case result.units[p].state == unitGood:
			others = append(others, a.stripeUnitBuffer(g, row, p)[unitHeader:unitHeader+n])
		case missing >= 0:
			return -1, fmt.Errorf("stripe %d: %w", stripe, errTooManyBadUnits)
		default:
			missing = p
		}
	}
	if missing < 0 {
		return -1, nil
	}

	u := a.stripeUnitBuffer(g, row, missing)
	rebuilt := u[unitHeader : unitHeader+a.stripeUnitLength(a.geo.DataIndex(col, missing), result.fill)]
	if err := xorStripeUnitsInto(rebuilt, others); err != nil {
		return -1, err
	}
	crc := crc32.Checksum(rebuilt, protocol.Castagnoli)
	a.encodeStripeUnitHeader(u, missing, crc, result.fill, result.writeSeq, fileID, stripe)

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
	for _, o := range others {
		longest = max(longest, len(o))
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

// readStripes reads into g the stripe units for which want returns true. It reads all disks in
// parallel, and adjacent units with one call. The per-stripe results go to infos, which must be
// zeroed.
func (a *Array) readStripes(n *inode, state *fileState, g *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	want func(r, diskIndex int) bool, infos *[maxRows]stripeReadResult) {
	a.readStripesInDiskOrder(n, state, g, firstRow, endRow, slotMap, want, infos, nil, nil)
}

// readStripesInDiskOrder is like readStripes, but on each disk it first waits for the read of the
// preceding stripes, so that the disk reads sequentially.
func (a *Array) readStripesInDiskOrder(n *inode, state *fileState, g *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	want func(r, diskIndex int) bool, infos *[maxRows]stripeReadResult, prevIO, thisIO diskIOSequencer) {
	defer thisIO.unblockNextIOOnAllDisks()
	var wg sync.WaitGroup
	var asked [MaxMembers]*memberDisk
	for p, m := range a.memberDisks() {
		if !m.hasAllStripeUnitsOfFile(n.id) {
			continue
		}
		asked[p] = m
		some := false
		for r := firstRow; r < endRow; r++ {
			some = some || want(r, p)
		}
		if some {
			wg.Go(func() {
				prevIO.waitForPreviousIOOnDisk(p)
				a.readStripeUnitsFromDisk(n, state, g, firstRow, endRow, slotMap, m, want, infos)
				if thisIO != nil {
					close(thisIO[p])
				}
			})
		}
	}
	wg.Wait()

	// If a rebuild has ended meanwhile, another disk may have failed or been replaced since.
	for p, m := range a.memberDisks() {
		if m != asked[p] && m.hasAllStripeUnitsOfFile(n.id) {
			a.readStripeUnitsFromDisk(n, state, g, firstRow, endRow, slotMap, m, want, infos)
		}
	}
}

// readStripeUnitsFromDisk reads one disk's stripe units and validates their headers, but not their
// data.
func (a *Array) readStripeUnitsFromDisk(n *inode, state *fileState, g *stripeGroup, firstRow, endRow int, slotMap map[int64]int64,
	m *memberDisk, want func(r, diskIndex int) bool, infos *[maxRows]stripeReadResult) {
	stride := stripeUnitSizeWithHeader(a.geo.Unit)
	locateRow := func(row int) (fileKind int, off int64) {
		stripe := g.first + int64(row)
		return a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
	}

	for r := firstRow; r < endRow; {
		if !want(r, m.diskIndex) {
			r++
			continue
		}

		slots, off := locateRow(r)
		to := r + 1
		for ; to < endRow && want(to, m.diskIndex); to++ {
			s, o := locateRow(to)
			if s != slots || o != off+int64(to-r)*stride {
				break
			}
		}

		at := (m.diskIndex*a.rows + r) * int(stride)
		p := g.buf[at : at+(to-r)*int(stride)]
		got, err := state.readStripeUnits(a, n, m, slots, p, off)
		// A bad sector ends a read, but must not cost the other units their redundancy.
		if errors.Is(err, syscall.EIO) && to-r > 1 {
			for ; r < to; r++ {
				a.readStripeUnitsFromDisk(n, state, g, r, r+1, slotMap, m, want, infos)
			}
			continue
		}

		for i := r; i < to; i++ {
			have := int64(got) - int64(i-r)*stride
			if isOutOfResources(err) {
				infos[i].units[m.diskIndex] = unitInfo{state: unitBad, lacksDescriptor: true}
				continue
			}
			u := a.decodeStripeUnitHeader(p[int64(i-r)*stride:], have, m.diskIndex, n.id, g.first+int64(i))
			col := a.stripeIndexForParityRotation(n.id, g.first+int64(i))
			if u.state == unitGood && have < unitHeader+a.stripeUnitLength(a.geo.DataIndex(col, m.diskIndex), u.fill) {
				u.state = unitBad
			}
			infos[i].units[m.diskIndex] = u
		}
		r = to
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
	sb := a.geo.StripeBytes()
	return max(0, min(sb, v.size-stripe*sb))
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
// ones. It records unreadable stripes in infos, whose entries must start out as zero.
//
// It reads the rest of a stripe only if a needed unit is bad, so a healthy 64 KiB read touches only
// one or two disks.
func (a *Array) readAndVerifyStripes(n *inode, state *fileState, g *stripeGroup, firstRow, endRow int, v fileView, infos *[maxRows]stripeReadResult) {
	// With a disk missing, a wanted unit may need reconstruction, which requires all other units.
	healthy := true
	for _, m := range a.memberDisks() {
		healthy = healthy && m.hasAllStripeUnitsOfFile(n.id)
	}
	want := func(r, diskIndex int) bool { return v.stripeLength(a, g.first+int64(r)) > 0 }
	// All disks are present, so read only the stripe units in the requested range.
	isPartial := healthy && !v.readParity
	if isPartial {
		want = func(r, diskIndex int) bool {
			stripe := g.first + int64(r)
			index := a.geo.DataIndex(a.stripeIndexForParityRotation(n.id, stripe), diskIndex)
			if index < 0 {
				return v.needsParityAsWitness(a, stripe)
			}
			return v.readOverlapsStripeUnit(a, stripe, index)
		}
	}

	a.readStripesInDiskOrder(n, state, g, firstRow, endRow, v.slotMap, want, infos, v.prevRead, v.thisRead)
	for r := firstRow; r < endRow; r++ {
		a.reconstructLostStripeUnits(n, state, g, r, &v, isPartial, infos)
	}
}

// reconstructLostStripeUnits uses parity to restore a stripe unit that a read needs but that is
// missing or corrupt. If partial is set, only some units of the stripe have been read, so it first
// reads the rest.
func (a *Array) reconstructLostStripeUnits(n *inode, state *fileState, g *stripeGroup, row int, v *fileView, partial bool, infos *[maxRows]stripeReadResult) {
	x, stripe := &infos[row], g.first+int64(row)
	need := v.stripeLength(a, stripe)
	if need == 0 {
		return
	}

	a.markBadStripeUnits(g, n.id, row, x)
	col := a.stripeIndexForParityRotation(n.id, stripe)
	complete := func() bool {
		for i := range a.geo.Data {
			if v.readOverlapsStripeUnit(a, stripe, i) && x.units[a.geo.DataMember(col, i)].state != unitGood {
				return false
			}
		}
		return x.fill >= need
	}
	if complete() {
		return
	}

	if partial {
		*x = stripeReadResult{}
		a.readStripes(n, state, g, row, row+1, v.slotMap, func(int, int) bool { return true }, infos)
		a.markBadStripeUnits(g, n.id, row, x)
	}
	if complete() {
		return
	}

	_, err := a.reconstructStripeUnit(g, n.id, row, x, need)
	for _, m := range a.memberDisks() {
		if err == nil || !m.hasState(Rebuilding) {
			continue
		}
		// The disk may have returned with the missing unit. A shortage is recorded in x.
		if isCurrent, _ := a.readOldUnit(n, state, m, g, row, *v, infos); isCurrent {
			_, err = a.reconstructStripeUnit(g, n.id, row, x, need)
		}
	}
	if err == nil {
		return
	}

	x.err = x.checkDescriptors()
	if x.err == nil {
		x.err = fmt.Errorf("array: file %x: %w: %w", n.id, err, syscall.EIO)
		a.recordCorruptStripe(n)
	}
}
