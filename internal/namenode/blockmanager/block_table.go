package blockmanager

import (
	"math/bits"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/idtable"
	"redoubt/internal/namenode/planner"
)

// replicaSlot is a block's record of one replica. It packs the number of the replica's storage and
// the replica's flags into one integer. The zero value is an unused slot.
type replicaSlot uint32

const (
	slotStorage  replicaSlot = 1<<22 - 1    // mask of the replica's storage number (its index plus 1)
	slotLink     replicaSlot = 1 << linkBit // not a replica: the other bits number an overflowSlots
	slotCorrupt  replicaSlot = 1 << 23      // the replica is corrupt or stale; details in blocksMap.corrupt
	slotExcess   replicaSlot = 1 << 24      // the replica is excess and chosen for deletion
	slotSent     replicaSlot = 1 << 25      // the command to delete this replica has been sent
	slotVerified replicaSlot = 1 << 26      // the replica was written or verified since its DataNode registered
	slotMoved    replicaSlot = 1 << 27      // the replica is excess because it was moved to another storage

	// slotEpoch masks the bits that record which full block report last listed the replica.
	slotEpoch replicaSlot = (epochs - 1) * epochStep
	epochStep replicaSlot = 1 << 28
	epochs                = 16

	linkBit = 22
)

// maxStorages is the most storages that a replicaSlot can distinguish, about four million.
const maxStorages = int(slotStorage) - 1

// A hundred million blocks take 2 GB of records, which the garbage collector never scans. To keep
// records small, each property is one flag bit, and only rare properties have a map entry.

// blockRecord holds the replicas and flags of one block in 16 bytes, like HDFS's BlockInfo.
// If there are more than three replicas, the last slot links to a chain of overflowSlots.
type blockRecord struct {
	slots [3]replicaSlot
	flags uint32
}

const (
	flagPriority uint32 = 7      // mask for the block's repair priority + 1; 0 if no repair is needed
	flagUsed     uint32 = 1 << 3 // this block record is in use
	flagSafe     uint32 = 1 << 4 // the block counts as safe for leaving safe mode
	// flagOpen is set while the block is under construction, or its pipeline has not reported all
	// replicas.
	flagOpen           uint32 = 1 << 5
	flagRepair         uint32 = 1 << 6 // a repair of the block is pending
	flagCorrupt        uint32 = 1 << 7 // the block has a corrupt or stale replica
	flagMissingReplOne uint32 = 1 << 8 // the block is missing and has replication 1
	// flagQueued is the first of five bits that record which low-redundancy queues list the block.
	flagQueued   uint32 = 1 << 9
	flagInternal uint32 = 1 << 14 // an internal block: its ID has dfs.StripedBit

	flagStuck uint32 = 1 << 15 // no DataNode is eligible to repair this parity-protected block
	flagGroup uint32 = 1 << 16 // the block belongs to a parity group or block group
	// flagNoFile marks a parity block, or a deleted file's block that is still in a parity group.
	flagNoFile   uint32 = 1 << 17
	flagParity   uint32 = 1 << 18 // the block is a parity block
	flagDegraded uint32 = 1 << 19 // the block has no replica but can be reconstructed from parity
	flagLost     uint32 = 1 << 20 // the block has no replica and cannot be reconstructed
	// The parity group or block group with this ID is queued for a redundancy check.
	flagCheckQueued uint32 = 1 << 21

	waitShift        = 22
	flagWait  uint32 = 15 << waitShift // mask for the block's planner.WaitReason
	markShift        = 26              // first of the two flag bits reserved for package raidgroup

	// Health flags of a whole block group, stored in the record of its internal block 0.
	flagLow          uint32 = 1 << 28
	flagHighest      uint32 = 1 << 29
	flagGroupCorrupt uint32 = 1 << 30
	flagMissing      uint32 = 1 << 31

	kindFlags = flagGroup | flagNoFile | flagParity
)

// repairPriority returns the block's low-redundancy queue, or planner.PriorityNone.
func (r *blockRecord) repairPriority() int { return int(r.flags&flagPriority) - 1 }

func (r *blockRecord) waitReason() planner.WaitReason {
	return planner.WaitReason(r.flags & flagWait >> waitShift)
}

// counterDelta returns 1 if on is true, and -1 otherwise.
func counterDelta(on bool) int64 {
	if on {
		return 1
	}
	return -1
}

// overflowSlots holds two to four more replicas of a blockRecord, or three and another link.
type overflowSlots [4]replicaSlot

const (
	pageBits          = 10
	pageSize          = 1 << pageBits
	overflowChunkBits = 10
)

// recordPage is the unit in which records are allocated. It has no pointers, so the garbage
// collector does not scan it.
type recordPage [pageSize]blockRecord

// blockTable maps block IDs to records. It holds only IDs that the namespace knows. Records are
// packed into pages regardless of their IDs, which are sparse in an old cluster, and never move.
type blockTable struct {
	index          idtable.Table // maps an ID without dfs.StripedBit to the 1-based number of its record
	pages          []*recordPage
	recordCount    uint32   // number of records ever allocated from pages
	freeRecords    []uint32 // numbers of the records that can be reused
	freeCount      uint64   // number of records ever freed; a *blockRecord is valid until it changes
	overflow       [][]overflowSlots
	free           replicaSlot // link to the chain of unused overflowSlots; 0 if none
	overflowCount  uint32
	used           int64 // number of records in use
	internalBlocks int64 // number of records for internal blocks
	groups         int64 // number of block groups (records with block index 0)
}

// lookupRecord returns the record of a block, or nil.
func (t *blockTable) lookupRecord(id dfs.BlockID) *blockRecord {
	n := t.index.Get(uint64(id.SequenceNumber()))
	if n == 0 {
		return nil
	}

	r := t.recordAt(n)
	if r.flags&(flagUsed|flagInternal) != flagsForNewBlockRecord(id) {
		return nil
	}
	return r
}

func flagsForNewBlockRecord(id dfs.BlockID) uint32 {
	if id.IsStriped() {
		return flagUsed | flagInternal
	}
	return flagUsed
}

// recordAt returns the record with the 1-based number n.
func (t *blockTable) recordAt(n uint32) *blockRecord {
	n--
	return &t.pages[n>>pageBits][n&(pageSize-1)]
}

// nextRecord returns the first block at or after *cursor, an ID without dfs.StripedBit, and moves
// the cursor past it. At the end of the table it returns 0, nil.
func (t *blockTable) nextRecord(cursor *uint64) (dfs.BlockID, *blockRecord) {
	id, n := t.index.Next(*cursor)
	if n == 0 {
		return 0, nil
	}

	*cursor = id + 1
	r := t.recordAt(n)
	if r.flags&flagInternal != 0 {
		return dfs.BlockID(id) | dfs.StripedBit, r
	}
	return dfs.BlockID(id), r
}

// getOrCreateRecord returns the record of a block.
func (t *blockTable) getOrCreateRecord(id dfs.BlockID) *blockRecord {
	n := t.index.Get(uint64(id.SequenceNumber()))
	if n == 0 {
		n = t.allocRecord()
		*t.recordAt(n) = blockRecord{flags: flagsForNewBlockRecord(id)}
		t.index.Set(uint64(id.SequenceNumber()), n)
		t.adjustInternalBlockCount(id, 1)
		t.used++
	}
	return t.recordAt(n)
}

func (t *blockTable) allocRecord() uint32 {
	if last := len(t.freeRecords) - 1; last >= 0 {
		n := t.freeRecords[last]
		t.freeRecords = t.freeRecords[:last]
		return n
	}

	if int(t.recordCount>>pageBits) == len(t.pages) {
		t.pages = append(t.pages, new(recordPage))
	}
	t.recordCount++
	return t.recordCount
}

func (t *blockTable) adjustInternalBlockCount(id dfs.BlockID, delta int64) {
	if !id.IsStriped() {
		return
	}
	t.internalBlocks += delta
	if id.Index() == 0 {
		t.groups += delta
	}
}

// freeRecord frees a block's record, including the overflow slots that hold its replicas beyond the
// third.
func (t *blockTable) freeRecord(id dfs.BlockID) {
	r := t.lookupRecord(id)
	if r == nil {
		return
	}

	for r.slots[len(r.slots)-1]&slotLink != 0 {
		t.removeReplicaSlot(r, &r.slots[0])
	}
	*r = blockRecord{}
	t.adjustInternalBlockCount(id, -1)
	t.freeRecords = append(t.freeRecords, t.index.Get(uint64(id.SequenceNumber())))
	t.index.Set(uint64(id.SequenceNumber()), 0)
	t.used--
	t.freeCount++
}

// freeRecordIfEmpty frees a block record that has no replicas and no state worth keeping.
func (t *blockTable) freeRecordIfEmpty(id dfs.BlockID, r *blockRecord) {
	if r.slots[0] == 0 && r.flags&^flagInternal == flagUsed {
		t.freeRecord(id)
	}
}

// setFlag sets or clears a flag of a block, creating or freeing its record as needed. It reports
// whether the flag changed.
func (t *blockTable) setFlag(id dfs.BlockID, flag uint32, on bool) bool {
	r := t.lookupRecord(id)
	if r == nil && on {
		r = t.getOrCreateRecord(id)
	}
	if r == nil || (r.flags&flag != 0) == on {
		return false
	}
	r.flags ^= flag
	t.freeRecordIfEmpty(id, r)
	return true
}

// followLink returns the overflowSlots that s links to, or nil if s is not a link.
func (t *blockTable) followLink(s replicaSlot) []replicaSlot {
	if s&slotLink == 0 {
		return nil
	}
	n := bits.RotateLeft32(uint32(s), -linkBit) >> 1
	return t.overflow[n>>overflowChunkBits][n&(1<<overflowChunkBits-1)][:]
}

// allocOverflowSlots returns a link to an unused overflowSlots, whose first slot is undefined.
func (t *blockTable) allocOverflowSlots() replicaSlot {
	if link := t.free; link != 0 {
		t.free = t.followLink(link)[0]
		return link
	}

	n := t.overflowCount
	t.overflowCount++
	if int(n>>overflowChunkBits) == len(t.overflow) {
		t.overflow = append(t.overflow, make([]overflowSlots, 1<<overflowChunkBits))
	}
	return replicaSlot(bits.RotateLeft32(n<<1|1, linkBit))
}

// findChainEnd returns the last slots in the chain of r, and the link to them. The link is nil if
// they are the record's own.
func (t *blockTable) findChainEnd(r *blockRecord) (slots []replicaSlot, link *replicaSlot) {
	for slots = r.slots[:]; slots[len(slots)-1]&slotLink != 0; slots = t.followLink(*link) {
		link = &slots[len(slots)-1]
	}
	return slots, link
}

// findReplicaSlot returns block record r's replica on the storage with the given number, or nil.
// The pointer is valid until a replica is added to r or removed from it.
func (t *blockTable) findReplicaSlot(r *blockRecord, storage replicaSlot) *replicaSlot {
	if r == nil {
		return nil
	}
	for slots := r.slots[:]; slots != nil; slots = t.followLink(slots[len(slots)-1]) {
		for i, s := range slots {
			if s&(slotLink|slotStorage) == storage {
				return &slots[i]
			}
		}
	}
	return nil
}

// addReplicaSlot adds replica s to block record r, which must have none on the same storage.
func (t *blockTable) addReplicaSlot(r *blockRecord, s replicaSlot) {
	slots, _ := t.findChainEnd(r)
	if i := slices.Index(slots, 0); i >= 0 {
		slots[i] = s
		return
	}

	last, link := &slots[len(slots)-1], t.allocOverflowSlots()
	more := t.followLink(link)
	more[0], more[1] = *last, s
	*last = link
}

// removeReplicaSlot removes replica s from block record r, moving the last replica into its slot.
func (t *blockTable) removeReplicaSlot(r *blockRecord, s *replicaSlot) {
	slots, link := t.findChainEnd(r)
	last := len(slots) - 1
	for slots[last] == 0 {
		last--
	}

	*s = slots[last]
	slots[last] = 0

	// If one replica remains in the last overflowSlots, it takes the place of the link, and the
	// overflowSlots join the free list.
	if link != nil && last == 1 {
		freed := *link
		*link = slots[0]
		slots[0] = t.free
		t.free = freed
	}
}

// appendReplicaSlots appends the slot of each replica in block record r to dst.
func (t *blockTable) appendReplicaSlots(dst []replicaSlot, r *blockRecord) []replicaSlot {
	if r == nil {
		return dst
	}
	for slots := r.slots[:]; slots != nil; slots = t.followLink(slots[len(slots)-1]) {
		for _, s := range slots {
			if s != 0 && s&slotLink == 0 {
				dst = append(dst, s)
			}
		}
	}
	return dst
}
