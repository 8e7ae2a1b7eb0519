package inode

// This file holds the state's containers. They address records by number instead of by pointer, so
// the garbage collector sees a few thousand pages rather than a hundred million inodes. PagedArray
// and arena are copied on write, page by page, while a checkpoint view exists.

const (
	pageBits = 10
	PageSize = 1 << pageBits // number of records in each page of a PagedArray
)

// page is a fixed-size array of records. Its size is a multiple of the allocator's page size.
type page[T any] struct {
	rec [PageSize]T
}

// PagedArray is a copy-on-write array of fixed-size records, addressed by slot. Slot 0 is never
// used.
//
// CopyOnWriteView starts a new epoch. A page may be modified in place only if it was created or
// copied in the current epoch, so that no view shares it:
//
//	state      list: [p0] [p1] [p2']      page epochs: 1 1 2      epoch 2
//	                  |    |
//	view       list: [p0] [p1] [p2]       frozen when epoch 2 began
//
// A pointer from At is read-only, and must be fetched again after any MutableAt that may have
// copied its page. Freed slots are reused immediately, which does not affect views.
type PagedArray[T any] struct {
	list []*page[T]
	// pageEpoch holds, for each page, the epoch in which it was created or copied. Each read-only
	// view starts a new epoch, so a page from an earlier one may be shared with a view.
	pageEpoch []uint32
	epoch     uint32
	// views counts the open read-only views. While it is 0, pages are modified without copying.
	views int
	// Next is the lowest slot that was never allocated, and so the upper bound for a scan.
	Next uint32
	// free is a stack of freed slots; the most recent is reused first, as it is likely in cache.
	free []uint32
}

// At returns the record in slot i for reading.
func (p *PagedArray[T]) At(i uint32) *T { return &p.list[i>>pageBits].rec[i&(PageSize-1)] }

// MutableAt returns the record in slot i for writing, copying its page if a view shares it.
func (p *PagedArray[T]) MutableAt(i uint32) *T {
	if p.pageEpoch[i>>pageBits] != p.epoch {
		p.copyPageIfShared(i >> pageBits)
	}
	return &p.list[i>>pageBits].rec[i&(PageSize-1)]
}

// copyPageIfShared copies a page if a checkpoint view may be reading it, so it can be modified.
func (p *PagedArray[T]) copyPageIfShared(pageIndex uint32) {
	if p.views > 0 {
		copied := new(page[T])
		*copied = *p.list[pageIndex]
		p.list[pageIndex] = copied
	}
	p.pageEpoch[pageIndex] = p.epoch
}

// appendPages adds pages to the array, which takes ownership of them.
func (p *PagedArray[T]) appendPages(list ...*page[T]) {
	p.list = append(p.list, list...)
	for range list {
		p.pageEpoch = append(p.pageEpoch, p.epoch)
	}
}

// appendLoadedPages appends pages decoded from an fsimage and returns their first slot. numUsed is
// the number of records in use; the remaining slots go on the free list.
func (p *PagedArray[T]) appendLoadedPages(numUsed uint32, pages []*page[T]) uint32 {
	base := uint32(len(p.list)) << pageBits
	p.appendPages(pages...)
	p.Next = uint32(len(p.list)) << pageBits

	// Push the slots in reverse, so that the lowest is reused first.
	for i := p.Next - 1; i >= base+numUsed; i-- {
		p.free = append(p.free, i)
	}
	return base
}

// Alloc returns the slot of a zeroed record.
func (p *PagedArray[T]) Alloc() uint32 {
	if n := len(p.free); n > 0 {
		i := p.free[n-1]
		p.free = p.free[:n-1]
		return i
	}

	if p.Next == 0 {
		p.Next = 1
	}
	i := p.Next
	if i>>pageBits >= uint32(len(p.list)) {
		p.appendPages(new(page[T]))
	}
	p.Next++
	return i
}

// FreeSlot zeroes a record and makes its slot available again.
func (p *PagedArray[T]) FreeSlot(slot uint32) {
	var zero T
	*p.MutableAt(slot) = zero
	p.free = append(p.free, slot)
}

// CopyOnWriteView returns a read-only view of the array, which shares the array's pages.
func (p *PagedArray[T]) CopyOnWriteView() PagedArray[T] {
	p.epoch++
	p.views++
	return PagedArray[T]{list: append([]*page[T](nil), p.list...), Next: p.Next}
}

// ReleaseView releases a view returned by CopyOnWriteView.
func (p *PagedArray[T]) ReleaseView() { p.views-- }

// Len returns the number of records in use.
func (p *PagedArray[T]) Len() int { return max(int(p.Next)-1, 0) - len(p.free) }

const (
	nameUnitBytes = 2 // file names are stored in multiples of this many bytes
	nameBits      = 15
	nameUnits     = 1 << nameBits // 2-byte units in each 64 KiB page of file names
	MaxName       = 8000          // hard limit on a name's length in bytes
)

// namePage is a 64 KiB buffer in which a nameArena stores file names.
type namePage struct {
	b [nameUnits * nameUnitBytes]byte
}

// nameArena stores the bytes of file names. A name lies within one page and is addressed by its
// offset in 2-byte units. Freed space is reused for names of the same size, which wastes little
// because names in a file system are similar, and needs no compaction.
//
// A 32-bit offset addresses 8 GiB of names. With 1-byte units, a hundred million names might not
// fit.
//
//	offset:  [17 bits: page] [15 bits: unit in the page]
type nameArena struct {
	list      []*namePage
	pageEpoch []uint32 // when each name page was created or copied, for copy-on-write
	epoch     uint32
	views     int
	next      uint32      // offset in the name arena of the first space never used
	free      [][]uint32  // offsets of freed names, indexed by length in allocation units
	tails     []unitRange // free space at the ends of name pages loaded from an fsimage
}

type unitRange struct{ at, n uint32 } // a range of the name arena, in allocation units

// allocationUnitsForName returns the number of 2-byte allocation units that a name of nameLen bytes
// takes.
func allocationUnitsForName(nameLen int) uint32 {
	return uint32(nameLen+nameUnitBytes-1) / nameUnitBytes
}

// nameAt returns the n bytes of the name at ref. The caller must not modify them. The slice's
// capacity ends with the name, so an append cannot overwrite the next one.
func (a *nameArena) nameAt(ref uint32, n int) []byte {
	off := int(ref&(nameUnits-1)) * nameUnitBytes
	return a.list[ref>>nameBits].b[off : off+n : off+n]
}

// allocSpace returns the offset of n free allocation units. It tries a freed range of that size,
// then the unused end of a loaded page, then the end of the arena. A name never spans two pages.
func (a *nameArena) allocSpace(n uint32) uint32 {
	if n < uint32(len(a.free)) && len(a.free[n]) > 0 {
		freed := a.free[n]
		a.free[n] = freed[:len(freed)-1]
		return freed[len(freed)-1]
	}

	if numTails := len(a.tails); numTails > 0 {
		tail := &a.tails[numTails-1]
		if tail.n >= n {
			at := tail.at
			tail.at, tail.n = tail.at+n, tail.n-n
			return at
		}
		a.tails = a.tails[:numTails-1]
	}

	if left := uint32(nameUnits) - a.next&(nameUnits-1); left < n {
		a.next += left
	}
	at := a.next
	a.next += n
	if at>>nameBits >= uint32(len(a.list)) {
		a.list = append(a.list, new(namePage))
		a.pageEpoch = append(a.pageEpoch, a.epoch)
	}
	return at
}

// storeName copies a name into the arena and returns its offset, or 0 for the empty name.
func (a *nameArena) storeName(name string) uint32 {
	if name == "" {
		return 0
	}
	ref := a.allocSpace(allocationUnitsForName(len(name)))
	if pageIndex := ref >> nameBits; a.pageEpoch[pageIndex] != a.epoch {
		if a.views > 0 {
			copied := new(namePage)
			*copied = *a.list[pageIndex]
			a.list[pageIndex] = copied
		}
		a.pageEpoch[pageIndex] = a.epoch
	}

	copy(a.list[ref>>nameBits].b[int(ref&(nameUnits-1))*nameUnitBytes:], name)
	return ref
}

// freeName frees a name's space without clearing its bytes.
func (a *nameArena) freeName(ref uint32, nameLen int) {
	if nameLen > 0 {
		units := allocationUnitsForName(nameLen)
		for uint32(len(a.free)) <= units {
			a.free = append(a.free, nil)
		}
		a.free[units] = append(a.free[units], ref)
	}
}

// appendPages adds pages of file names decoded from an fsimage, and returns the first page's offset
// in the arena. usedUnits is the space that the names occupy, in 2-byte units.
func (a *nameArena) appendPages(usedUnits uint32, pages []*namePage) uint32 {
	base := uint32(len(a.list)) << nameBits
	a.list = append(a.list, pages...)
	a.pageEpoch = append(a.pageEpoch, make([]uint32, len(pages))...)
	a.next = uint32(len(a.list)) << nameBits
	if left := a.next - base - usedUnits; len(pages) > 0 && left > 0 {
		a.tails = append(a.tails, unitRange{base + usedUnits, left})
	}
	return base
}

// copyOnWriteView returns a read-only view of the arena, which releaseView releases.
func (a *nameArena) copyOnWriteView() nameArena {
	a.epoch++
	a.views++
	return nameArena{list: append([]*namePage(nil), a.list...)}
}

func (a *nameArena) releaseView() { a.views-- }

const (
	SegmentBits   = 12
	minSegmentLen = 8
)

// NameTable maps a parent slot and name to an inode slot. It consists of 4096 open-addressing hash
// tables that each grow independently by an eighth, because doubling one big table would pause the
// NameNode for seconds.
//
//	hash (64 bits):  [12: segment] ... [32: tag, stored in the entry]
//	entry:           tag << 32 | inode slot
//
// Names are not stored: LookupChild compares the tag, then the inode's parent and name. Probing is
// linear, and Remove closes gaps, so there are no tombstones.
type NameTable struct {
	segments *[1 << SegmentBits]hashSegment
}

// emptySegments is shared, read-only, by all empty NameTables, so that they take no memory.
var emptySegments [1 << SegmentBits]hashSegment

// NewNameTable returns an empty table.
func NewNameTable() NameTable { return NameTable{&emptySegments} }

// allocSegments allocates a NameTable's own hash tables before its first insert.
func (t *NameTable) allocSegments() {
	if t.segments == &emptySegments {
		t.segments = new([1 << SegmentBits]hashSegment)
	}
}

// hashSegment is one of a NameTable's hash tables, selected by the hash's top bits. It is at most
// 85% full, which keeps probe sequences short.
type hashSegment struct {
	slot []uint64
	used int
}

// firstProbeIndex returns where linear probing starts for a 32-bit hash. It multiplies instead of
// masking, so the table's length need not be a power of two.
func (s *hashSegment) firstProbeIndex(tag uint32) int {
	return int(uint64(tag) * uint64(len(s.slot)) >> 32)
}

// Insert adds an inode to the table. hash is the HashName of its parent and name.
func (t *NameTable) Insert(hash uint64, inodeSlot uint32) {
	t.allocSegments()
	segment := &t.segments[hash>>(64-SegmentBits)]
	if segment.used*20 >= len(segment.slot)*17 { // grow this hash table once it is 85% full
		segment.resize(max(minSegmentLen, len(segment.slot)+len(segment.slot)/8))
	}
	segment.insertEntry(hash<<32 | uint64(inodeSlot))
	segment.used++
}

// Find calls match for each inode slot stored under the hash, and returns the first that matches,
// or 0.
func (t *NameTable) Find(hash uint64, match func(slot uint32) bool) uint32 {
	segment := &t.segments[hash>>(64-SegmentBits)]
	if len(segment.slot) == 0 {
		return 0
	}

	for i := segment.firstProbeIndex(uint32(hash)); segment.slot[i] != 0; {
		entry := segment.slot[i]
		if uint32(entry>>32) == uint32(hash) && match(uint32(entry)) {
			return uint32(entry)
		}
		i++
		if i == len(segment.slot) {
			i = 0
		}
	}
	return 0
}

// insertEntry stores an entry in the hash table, which must not be full.
func (s *hashSegment) insertEntry(entry uint64) {
	i := s.firstProbeIndex(uint32(entry >> 32))
	for s.slot[i] != 0 {
		i++
		if i == len(s.slot) {
			i = 0
		}
	}
	s.slot[i] = entry
}

func (s *hashSegment) resize(n int) {
	old := s.slot
	s.slot = make([]uint64, n)
	for _, entry := range old {
		if entry != 0 {
			s.insertEntry(entry)
		}
	}
}

// reserveCapacity sizes the table for n entries, so that loading an image does not grow it
// repeatedly. It does nothing for a small n.
func (t *NameTable) reserveCapacity(n int) {
	perSegment := n >> SegmentBits
	if perSegment == 0 {
		return
	}

	t.allocSegments()
	perSegment += perSegment/4 + minSegmentLen
	for i := range t.segments {
		if len(t.segments[i].slot) < perSegment {
			t.segments[i].resize(perSegment)
		}
	}
}

// Remove deletes an entry and closes the gap, using Knuth's algorithm R for linear probing.
//
//	the home of b and c is 2, that of d is 5:
//	index      2 3 4 5
//	before     a b c d       remove a
//	after      b c . d       b and c move up; d stays at its home
func (t *NameTable) Remove(hash uint64, inodeSlot uint32) {
	segment := &t.segments[hash>>(64-SegmentBits)]
	n := len(segment.slot)
	want := hash<<32 | uint64(inodeSlot)
	i := segment.firstProbeIndex(uint32(hash))
	for segment.slot[i] != want {
		if segment.slot[i] == 0 {
			return
		}
		i++
		if i == n {
			i = 0
		}
	}

	segment.used--

	// Position i is empty. Move each later entry into it, unless that would put the entry before
	// its first probe position, where a lookup would miss it. The entry's old position is then
	// empty.
	for j := i; ; {
		j++
		if j == n {
			j = 0
		}
		entry := segment.slot[j]
		if entry == 0 {
			break
		}
		home := segment.firstProbeIndex(uint32(entry >> 32))
		// The unsigned distances wrap around, which orders them as distances modulo n would.
		if uint(j-home) >= uint(j-i) {
			segment.slot[i], i = entry, j
		}
	}
	segment.slot[i] = 0
}

// LookupChild returns the slot of the named child of dir, or 0.
//
// Names are compared only if 32 bits of the hash match, so a miss rarely reads an inode and a hit
// reads one.
func (tr *Tree) LookupChild(dir uint32, name string) uint32 {
	hash := HashName(tr.seed, dir, name)
	segment := &tr.names.segments[hash>>(64-SegmentBits)]
	n := len(segment.slot)
	if n == 0 {
		return 0
	}

	tag := uint32(hash)
	for i := segment.firstProbeIndex(tag); ; {
		entry := segment.slot[i]
		if entry == 0 {
			return 0
		}
		if uint32(entry>>32) == tag {
			in := tr.inodes.At(uint32(entry))
			if in.parent == dir && in.nameLen() == len(name) &&
				string(tr.arena.nameAt(in.name, len(name))) == name {
				return uint32(entry)
			}
		}
		i++
		if i == n {
			i = 0
		}
	}
}

// NameBytes returns an inode's name, or nil if it has none. A later op may overwrite the bytes, so
// the caller must copy the name to keep it.
func (tr *Tree) NameBytes(in *Inode) []byte {
	if in.nameLen() == 0 {
		return nil
	}
	return tr.arena.nameAt(in.name, in.nameLen())
}
