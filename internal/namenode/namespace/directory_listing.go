package namespace

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// ListingPage is one page of a directory listing, read directly from the inodes. It is valid until
// the state changes, and can be reused for the next page.
type ListingPage struct {
	Remaining int // number of directory entries after this page
	// NeededSort reports that the directory's children had to be sorted to read this page. The
	// caller can then call State.SortChildren, so that later listings need no sort.
	NeededSort bool

	s               *State
	slots           []uint32
	version         ListingVersion
	inherited       uint8            // the directory's storage policy
	ec              *dfs.ECPolicy    // the directory's erasure coding policy
	snapshotEntries []dfs.FileStatus // the page's entries; set only for a directory in a snapshot
	isPrefetched    bool
	prefetchSink    uint64 // meaningless; keeps the compiler from removing the reads
}

// ReadListingPage fills page with up to limit directory entries whose names sort after the given
// one, in HDFS's order. A file has none. The cost depends on the page's size, not the directory's.
func (s *State) ReadListingPage(page *ListingPage, dir dfs.InodeID, after string, limit int) {
	page.s = s
	page.slots = page.slots[:0]
	page.snapshotEntries = page.snapshotEntries[:0]
	page.Remaining = 0
	page.NeededSort = false
	page.isPrefetched = false
	page.version = ListingVersion{}

	if dir.InSnapshot() {
		page.snapshotEntries, page.Remaining = s.listDirInSnapshot(page.snapshotEntries, dir, after, limit)
		return
	}
	slot := s.tree.LookupLiveInode(dir)
	if slot == 0 || !s.tree.InodeAt(slot).IsDir() {
		return
	}

	page.inherited, page.ec = s.tree.InheritedStoragePolicy(slot), s.tree.EffectiveECPolicy(slot)
	page.version = ListingVersion{
		Dir:       dir,
		After:     after,
		Limit:     limit,
		version:   s.tree.ListingVersion(slot),
		inherited: page.inherited,
		ec:        page.ec,
	}
	page.NeededSort = !s.tree.AreChildrenSorted(slot)
	page.slots, page.Remaining = s.tree.AppendChildPage(page.slots, slot, after, limit)
}

// prefetchEntries loads the page's inodes and names, which are scattered in memory, into the CPU
// cache. In these loops, the cache misses overlap.
func (p *ListingPage) prefetchEntries() {
	p.isPrefetched = true
	for _, slot := range p.slots {
		p.prefetchSink += p.s.tree.InodeAt(slot).ID()
	}
	for _, slot := range p.slots {
		if name := p.s.tree.NameBytes(p.s.tree.InodeAt(slot)); len(name) > 0 {
			p.prefetchSink += uint64(name[0])
		}
	}
}

// SortChildren sorts a directory's children, so that later listings need not sort them.
// It has no visible effect, but the caller must hold the write lock.
func (s *State) SortChildren(dir dfs.InodeID) {
	if d := s.tree.LookupLiveInode(dir); d != 0 && s.tree.InodeAt(d).IsDir() {
		s.tree.SortDirChildren(d)
	}
}

// Len returns the number of entries.
func (p *ListingPage) Len() int { return len(p.slots) + len(p.snapshotEntries) }

// EntryID returns the inode ID of entry i.
func (p *ListingPage) EntryID(i int) dfs.InodeID {
	if len(p.snapshotEntries) > 0 {
		return p.snapshotEntries[i].ID
	}
	return dfs.InodeID(p.s.tree.InodeAt(p.slots[i]).ID())
}

// Entry fills status with that of entry i. The name in status is valid only as long as the page is.
func (p *ListingPage) Entry(status *dfs.FileStatus, i int) {
	if len(p.snapshotEntries) > 0 {
		*status = p.snapshotEntries[i]
		return
	}
	if !p.isPrefetched { // not earlier, because a cached response needs no entries
		p.prefetchEntries()
	}

	slot := p.slots[i]
	p.s.fillFileStatus(status, slot, p.inherited)
	if len(p.s.tree.ECPolicies()) > 0 {
		p.s.tree.AddECPolicyToFileStatus(status, slot, p.ec)
	}
	status.Name = inode.UnsafeString(p.s.tree.NameBytes(p.s.tree.InodeAt(slot)))
}

// ListDir is like ReadListingPage but appends the entries to dst, with copies of their names.
func (s *State) ListDir(
	dst []dfs.FileStatus, dir dfs.InodeID, after string, limit int,
) (page []dfs.FileStatus, remaining int) {
	var listing ListingPage
	s.ReadListingPage(&listing, dir, after, limit)

	start, nameBytes := len(dst), 0
	dst = slices.Grow(dst, listing.Len())[:start+listing.Len()]
	for i := range listing.Len() {
		listing.Entry(&dst[start+i], i)
		nameBytes += len(dst[start+i].Name)
	}

	// The names are valid only as long as the page is. Copy them all into one allocation.
	names := make([]byte, 0, nameBytes)
	for i := range dst[start:] {
		status, from := &dst[start+i], len(names)
		names = append(names, status.Name...)
		status.Name = inode.UnsafeString(names[from:])
	}
	return dst, listing.Remaining
}

// ListingVersion identifies the contents of a page of a directory listing. Pages with equal
// versions have the same entries, so an encoded response can be reused until the version changes.
type ListingVersion struct {
	Dir   dfs.InodeID
	After string // name after which the page starts; shares the caller's memory
	Limit int

	version   inode.ListingVersion
	inherited uint8         // storage policy inherited from the ancestors
	ec        *dfs.ECPolicy // erasure coding policy inherited from the ancestors
}

// ListingVersion returns the key under which this part of a directory listing can be cached. ok is
// false if the listed path is a file or is in a snapshot.
func (p *ListingPage) ListingVersion() (version ListingVersion, ok bool) {
	return p.version, p.version.Dir != 0
}
