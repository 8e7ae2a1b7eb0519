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
func (n *NameNode) Listing(c *protocol.Caller, path, startAfter string, needLocations bool) (l *dfs.Listing, err error) {
	err = n.VisitListing(c, path, startAfter, needLocations, func(p protocol.ListingView) {
		l = protocol.CopyListing(p)
		if page, ok := p.(*listingPage); ok {
			page.arena = locationArena{} // the copy keeps the block locations
		}
	})
	return l, err
}

// VisitListing calls its callback with one page of directory entries after startAfter, unless path
// does not exist. Mutations are blocked while the callback runs. The entries and their block
// locations are valid only until it returns.
func (n *NameNode) VisitListing(c *protocol.Caller, path, startAfter string, needLocations bool, visit func(protocol.ListingView)) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)
	r.list.page.NeededSort = false
	if err := r.visitListing(path, startAfter, needLocations, visit); err != nil {
		return err
	}
	if r.list.page.NeededSort {
		n.nsMu.Lock()
		defer n.nsMu.Unlock()
		n.ns.SortChildren(r.list.dir)
	}
	return nil
}

func (r *request) visitListing(path, startAfter string, needLocations bool, visit func(protocol.ListingView)) error {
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

func (r *request) listDirectoryLocked(path, startAfter string, needLocations bool) (protocol.ListingView, error) {
	if err := r.resolvePathLocked(&r.walk, path); err != nil {
		if dfs.Is(err, dfs.NotFound) {
			return nil, nil
		}
		return nil, err
	}
	ino, p := r.walk.Last(), permission.RequiredAccess{}
	if ino != nil && ino.IsDir() {
		p.Target = dfs.Read | dfs.Execute
	}
	if err := r.who.CheckPermission(&r.walk, p); err != nil {
		return nil, err
	}
	if ino == nil {
		if isReservedRoot(r.walk.Names) {
			return r.listReservedDir(startAfter), nil
		}
		if r.walk.EndsInDotSnapshot() {
			dir := r.walk.PathTo(len(r.walk.Names) - 1)
			if r.walk.Parent() == nil {
				return nil, &dfs.Error{Kind: dfs.NotFound, Path: dir, Msg: "Directory does not exist: " + dir}
			}
			return nil, &dfs.Error{Kind: dfs.Snapshot, Path: dir, Msg: "Directory is not a snapshottable directory: " + dir}
		}
		return nil, nil
	}
	zone := zones.FindZone(r.n.ns, r.walk.Inodes)
	if !ino.IsDir() {
		e := dfs.ListEntry{FileStatus: r.n.ns.Status(ino)}
		zone.AddEncryptionInfoToStatus(r.n.ns, &e.FileStatus, isReservedRawPath(path))
		e.ID = e.ID.WithoutSnapshot()
		if needLocations && ino.IsFile() {
			e.Blocks = r.locateBlocksLocked(new(locationArena), ino, 0, dfs.MaxFileLength)
			e.Blocks.Encryption = e.Encryption
		}
		return &dfs.Listing{Entries: []dfs.ListEntry{e}}, r.checkObserverKnowsBlockLocations(path, e.Blocks)
	}
	l := &r.list
	l.dir, l.cache = ino.ID, &r.n.requestPool.listings
	l.tree = r.n.ns
	l.zone = zone
	l.raw = isReservedRawPath(path)
	r.n.ns.ReadListingPage(&l.page, ino.ID, startAfter, r.n.cfg.Files.ListLimit)
	l.length, l.blocks = l.page.Len(), l.blocks[:0]
	if needLocations {
		return l, r.addBlockLocationsLocked(l, path)
	}
	return l, nil
}

// addBlockLocationsLocked adds block locations to a listing page. It ends the page early once it
// holds ListLimit locations.
func (r *request) addBlockLocationsLocked(l *listingPage, path string) error {
	budget := r.n.cfg.Files.ListLimit // maximum locations per response
	l.arena.reset()
	for i := range l.length {
		if budget <= 0 {
			l.length = i
			break
		}
		var blocks *dfs.LocatedBlocks
		if f, ok := r.n.ns.Inode(l.page.EntryID(i)); ok && f.IsFile() {
			blocks = r.locateBlocksLocked(&l.arena, &f, 0, dfs.MaxFileLength)
			budget -= hdfsconv.CountLocations(blocks)
		}
		if err := r.checkObserverKnowsBlockLocations(path, blocks); err != nil {
			return err
		}
		l.blocks = append(l.blocks, blocks)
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
	e, ok := l.page.ListingVersion()
	if !ok || len(l.blocks) > 0 || l.zone.ID != 0 {
		return nil, false
	}
	return l.cache.get(e)
}

func (l *listingPage) CacheResponse(response []byte) {
	if e, ok := l.page.ListingVersion(); ok && l.zone.ID == 0 {
		l.cache.put(e, response)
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
