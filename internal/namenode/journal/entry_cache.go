package journal

import (
	"errors"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
)

// entryCache keeps the newest Raft log entries in memory, by index. The leader replicates from it,
// and unapplied entries are applied from it.
type entryCache struct {
	mu sync.Mutex
	// recent is a contiguous suffix of the log. The last applied entry and all later ones are never
	// evicted, so applying and truncating need no disk reads.
	recent []cachedEntry
	bytes  int
	// inFlight holds the leader's newest entries, which are not yet on its own disk. They can
	// already be replicated, but are not applied until they are durable.
	inFlight      []Entry
	inFlightSince time.Time // when the write of the oldest unsynced entry began
	synced        sync.Cond // signaled when unsynced entries become durable or are dropped
	lastApplied   uint64    // index of the last applied entry
	last          Entry     // index and term of the last log entry, even if it is not cached
	base          Entry     // index and term of the Raft entry that precedes those cached at startup
	generation    int       // incremented when the log on disk is truncated or replaced
}

// cachedEntry is a Raft entry together with its range of TxIDs.
type cachedEntry struct {
	Entry
	first, last dfs.TxID
}

// maxCachedEntryBytes limits the total size of applied Raft entries kept in memory for lagging
// followers.
const maxCachedEntryBytes = 16 << 20

// ErrNoEntry is returned for an entry that the log never had or has purged.
var ErrNoEntry = errors.New("journal: the log has no such entry")

// initFromRecovery fills the cache with the unapplied entries that recovery found.
func (c *entryCache) initFromRecovery(recovered *raftRecovery) {
	c.resetTo(&recovered.pos)
	for _, entry := range recovered.tail {
		c.recent = append(c.recent, entry)
		c.bytes += len(entry.Data)
		c.last = Entry{Entry: entry.Entry.Entry}
	}
}

// resetTo empties the cache for a log that starts after the image at pos.
func (c *entryCache) resetTo(pos *RaftPosition) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.recent = nil
	c.bytes = 0
	c.inFlight = nil
	c.generation++
	c.last = Entry{Entry: editlog.Entry{Index: pos.Index, Term: pos.Term}}
	c.base = c.last
	c.lastApplied = pos.Index
}

func (c *entryCache) lastDurableEntry() (index, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last.Index, c.last.Term
}

func (c *entryCache) add(entry cachedEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.recent = append(c.recent, entry)
	c.bytes += len(entry.Data)
	c.last = Entry{Entry: entry.Entry.Entry}

	if len(c.inFlight) > 0 {
		c.inFlight, c.inFlightSince = c.inFlight[1:], time.Now()
		c.synced.Broadcast()
	}
	c.evictLocked()
}

// addUnsyncedEntries records entries that are about to be written to disk.
func (c *entryCache) addUnsyncedEntries(entries []Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.inFlight) == 0 {
		c.inFlightSince = time.Now()
	}
	c.inFlight = append(c.inFlight, entries...)
}

// unsyncedEntries returns a copy of the entries that are not yet durable.
func (c *entryCache) unsyncedEntries() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.inFlight)
}

// dropUnsyncedEntries discards the Raft entries that are not yet durable and will never be written.
func (c *entryCache) dropUnsyncedEntries() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight = nil
	c.synced.Broadcast()
}

// waitDurable blocks until the entry at index is durable or dropped.
func (c *entryCache) waitDurable(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.inFlight) > 0 && c.inFlight[0].Index <= index {
		c.synced.Wait()
	}
}

// pendingWriteDuration returns how long the oldest unsynced Raft entry has waited for the disk.
func (c *entryCache) pendingWriteDuration() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.inFlight) == 0 {
		return 0
	}
	return time.Since(c.inFlightSince)
}

// evictLocked evicts the oldest entries, but never the last applied one. It frees half the cache's
// byte limit at a time, because each eviction copies the remaining entries.
func (c *entryCache) evictLocked() {
	if c.bytes <= maxCachedEntryBytes {
		return
	}

	evicted := 0
	for c.bytes > maxCachedEntryBytes/2 &&
		evicted < len(c.recent)-1 && c.recent[evicted+1].Index <= c.lastApplied {
		c.bytes -= len(c.recent[evicted].Data)
		evicted++
	}
	if evicted > 0 {
		c.recent = append([]cachedEntry(nil), c.recent[evicted:]...)
	}
}

func (c *entryCache) markApplied(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastApplied = index
}

// unappliedEntries returns the cached entries that are not yet applied.
func (c *entryCache) unappliedEntries() (list []Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.recent {
		if entry.Index > c.lastApplied {
			list = append(list, entry.Entry)
		}
	}
	return list
}

func (c *entryCache) findLocked(index uint64) (entry cachedEntry, ok bool) {
	if n := len(c.recent); n == 0 || index < c.recent[0].Index || index > c.recent[n-1].Index {
		return cachedEntry{}, false
	}
	return c.recent[index-c.recent[0].Index], true
}

func (c *entryCache) txidRange(index uint64) (first, last dfs.TxID, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.findLocked(index)
	return entry.first, entry.last, ok
}

// txidBeforeEntry returns the last TxID before the Raft entry at index, or false if it is not
// cached.
func (c *entryCache) txidBeforeEntry(index uint64) (dfs.TxID, bool) {
	first, _, ok := c.txidRange(index)
	return first - 1, ok
}

// truncateFrom drops the entries from index on.
func (c *entryCache) truncateFrom(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.recent) > 0 && c.recent[len(c.recent)-1].Index >= index {
		c.bytes -= len(c.recent[len(c.recent)-1].Data)
		c.recent = c.recent[:len(c.recent)-1]
	}
	c.generation++

	if n := len(c.recent); n > 0 {
		c.last = Entry{Entry: c.recent[n-1].Entry.Entry}
	} else {
		c.last = c.base
	}
}

// Entry returns the log entry at index. It returns ErrNoEntry if there is none, and another error
// if no directory can be read. For a purged entry at which an image was taken, only the index and
// term are set, and IsTermOnly reports true.
//
// Recent entries come from memory. Old ones are read from disk, which only a lagging follower
// needs.
func (r *ReplicatedLog) Entry(index uint64) (Entry, error) {
	cache := &r.entries
	cache.mu.Lock()
	cached, ok := cache.findLocked(index)
	inFlight := cache.inFlight
	if n := len(inFlight); n > 0 && index >= inFlight[0].Index && index <= inFlight[n-1].Index {
		cached.Entry, ok = inFlight[index-inFlight[0].Index], true
	}
	base := cache.base
	last := cache.last.Index
	generation := cache.generation
	cache.mu.Unlock()

	switch {
	case ok:
		return cached.Entry, nil
	case index == 0, index > last:
		return Entry{}, ErrNoEntry
	}

	entry, err := r.disk.readEntry(r, index, generation)
	if err != ErrNoEntry {
		return entry, err
	}

	// The entry has been purged, but its term may still be known.
	if index == base.Index {
		return base, nil
	}
	return r.termOnlyEntryFromImage(index)
}

// termOnlyEntryFromImage returns the index and term of the Raft entry at which an image was taken.
// Raft needs the term to continue replication to a follower that has exactly that image.
func (r *ReplicatedLog) termOnlyEntryFromImage(index uint64) (Entry, error) {
	for _, d := range r.dirs {
		if !d.role.holdsImages() {
			continue
		}

		// The error is ignored: an unreadable directory just contributes no images.
		images, _ := fsimage.ListImages(r.opt.FS, d.cur)
		for _, image := range images {
			if outgoing, err := r.openOutgoingImage(d.cur, image); err == nil {
				_ = outgoing.Close() // only the fsimage's Raft position is needed
				if outgoing.Position.Index == index {
					return Entry{Entry: editlog.Entry{Index: index, Term: outgoing.Position.Term}}, nil
				}
			}
		}
	}
	return Entry{}, ErrNoEntry
}
