package namenode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hdfsconv"
)

// Listing returns one page of directory entries after startAfter, or nil if path does not exist.
func (n *NameNode) Listing(
	c *protocol.Caller, path, startAfter string, needLocations bool,
) (listing *dfs.Listing, err error) {
	err = n.VisitListing(c, path, startAfter, needLocations, func(view protocol.ListingView) {
		listing = protocol.CopyListing(view)
		if page, ok := view.(*listingPage); ok {
			page.arena = locationArena{} // the copy keeps the block locations
		}
	})
	return listing, err
}

// VisitListing calls its callback with one page of directory entries after startAfter, unless path
// does not exist. Mutations are blocked while the callback runs. The entries and their block
// locations are valid only until it returns.
func (n *NameNode) VisitListing(
	c *protocol.Caller, path, startAfter string, needLocations bool, visit func(protocol.ListingView),
) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	r.list.page.NeededSort = false
	if err := r.visitListing(path, startAfter, needLocations, visit); err != nil {
		return err
	}

	// Sorting changes the directory, so it needs the write lock, which the listing did not hold.
	if r.list.page.NeededSort {
		n.nsMu.Lock()
		defer n.nsMu.Unlock()
		n.ns.SortChildren(r.list.dir)
	}
	return nil
}

func (r *request) visitListing(
	path, startAfter string, needLocations bool, visit func(protocol.ListingView),
) error {
	r.n.nsMu.RLock()
	defer r.n.nsMu.RUnlock()

	page, err := r.listDirectoryLocked(path, startAfter, needLocations)
	r.addAuditEntry(err, "listStatus", path, "", nil)
	if err == nil && page != nil {
		r.n.listedEntries.Add(int64(page.Len()))
		visit(page)
	}
	return err
}

// ListedEntryCount returns the number of entries that listings have returned since startup.
func (n *NameNode) ListedEntryCount() int64 { return n.listedEntries.Load() }

func (r *request) listDirectoryLocked(
	path, startAfter string, needLocations bool,
) (protocol.ListingView, error) {
	if err := r.resolvePathLocked(&r.walk, path); err != nil {
		if dfs.Is(err, dfs.NotFound) {
			return nil, nil
		}
		return nil, err
	}

	ino := r.walk.Last()
	access := permission.RequiredAccess{}
	if ino != nil && ino.IsDir() {
		access.Target = dfs.Read | dfs.Execute
	}
	if err := r.who.CheckPermission(&r.walk, access); err != nil {
		return nil, err
	}

	if ino == nil {
		return r.listPathWithoutInode(startAfter)
	}

	zone := zones.FindZone(r.n.ns, r.walk.Inodes)
	if !ino.IsDir() { // the listing of a file is the file itself
		entry := dfs.ListEntry{FileStatus: r.n.ns.Status(ino)}
		zone.AddEncryptionInfoToStatus(r.n.ns, &entry.FileStatus, isReservedRawPath(path))
		entry.ID = entry.ID.WithoutSnapshot()
		if needLocations && ino.IsFile() {
			entry.Blocks = r.locateBlocksLocked(new(locationArena), ino, 0, dfs.MaxFileLength)
			entry.Blocks.Encryption = entry.Encryption
		}
		return &dfs.Listing{Entries: []dfs.ListEntry{entry}}, r.checkObserverKnowsBlockLocations(path, entry.Blocks)
	}

	listing := &r.list
	listing.dir = ino.ID
	listing.cache = &r.n.requestPool.listings
	listing.tree = r.n.ns
	listing.zone = zone
	listing.raw = isReservedRawPath(path)
	r.n.ns.ReadListingPage(&listing.page, ino.ID, startAfter, r.n.cfg.Files.ListLimit)
	listing.length = listing.page.Len()
	listing.blocks = listing.blocks[:0]
	if needLocations {
		return listing, r.addBlockLocationsLocked(listing, path)
	}
	return listing, nil
}

// listPathWithoutInode lists the resolved path, which has no inode. That is normal for /.reserved,
// an error for .snapshot, and otherwise yields no listing.
func (r *request) listPathWithoutInode(startAfter string) (protocol.ListingView, error) {
	if isReservedRoot(r.walk.Names) {
		return r.listReservedDir(startAfter), nil
	}
	if !r.walk.EndsInDotSnapshot() {
		return nil, nil
	}

	dir := r.walk.PathTo(len(r.walk.Names) - 1)
	if r.walk.Parent() == nil {
		return nil, &dfs.Error{Kind: dfs.NotFound, Path: dir, Msg: "Directory does not exist: " + dir}
	}
	return nil, &dfs.Error{
		Kind: dfs.Snapshot,
		Path: dir,
		Msg:  "Directory is not a snapshottable directory: " + dir,
	}
}

// addBlockLocationsLocked adds block locations to a listing page. It ends the page early once it
// holds ListLimit locations.
func (r *request) addBlockLocationsLocked(listing *listingPage, path string) error {
	budget := r.n.cfg.Files.ListLimit // maximum locations per response
	listing.arena.reset()
	for i := range listing.length {
		if budget <= 0 {
			listing.length = i
			break
		}

		var blocks *dfs.LocatedBlocks
		if f, ok := r.n.ns.Inode(listing.page.EntryID(i)); ok && f.IsFile() {
			blocks = r.locateBlocksLocked(&listing.arena, &f, 0, dfs.MaxFileLength)
			budget -= hdfsconv.CountLocations(blocks)
		}
		if err := r.checkObserverKnowsBlockLocations(path, blocks); err != nil {
			return err
		}
		listing.blocks = append(listing.blocks, blocks)
	}
	return nil
}

// listingPage is a page of directory entries, read directly from the namespace. It belongs to a
// request, which reuses its memory for the next listing.
type listingPage struct {
	dir    dfs.InodeID
	cache  *listingCache
	page   namespace.ListingPage
	length int // number of directory entries to return from the page
	blocks []*dfs.LocatedBlocks
	arena  locationArena // holds what blocks points to

	tree *namespace.State
	zone zones.ResolvedZone // the directory's encryption zone
	raw  bool               // whether the path is below /.reserved/raw
}

// CachedResponse returns the cached response for this page, if any. Listings with block locations
// are not cached, because locations change without an edit. Neither are listings in an encryption
// zone, where the response depends on the path.
func (l *listingPage) CachedResponse() (response []byte, hot bool) {
	version, ok := l.page.ListingVersion()
	if !ok || len(l.blocks) > 0 || l.zone.ID != 0 {
		return nil, false
	}
	return l.cache.get(version)
}

func (l *listingPage) CacheResponse(response []byte) {
	if version, ok := l.page.ListingVersion(); ok && l.zone.ID == 0 {
		l.cache.put(version, response)
	}
}

func (l *listingPage) Len() int              { return l.length }
func (l *listingPage) RemainingEntries() int { return l.page.Remaining + l.page.Len() - l.length }

func (l *listingPage) Entry(e *dfs.ListEntry, i int) {
	l.page.Entry(&e.FileStatus, i)
	if l.zone.ID != 0 {
		l.zone.AddEncryptionInfoToStatus(l.tree, &e.FileStatus, l.raw)
	}
	e.ID, e.Blocks = e.ID.WithoutSnapshot(), nil
	if i < len(l.blocks) && l.blocks[i] != nil {
		e.Blocks = l.blocks[i]
		e.Blocks.Encryption = e.Encryption
	}
}
