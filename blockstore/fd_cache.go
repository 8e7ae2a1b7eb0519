package blockstore

import (
	"errors"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/vfs"
)

// Workloads such as HBase repeatedly read a few KiB from the same blocks. Opening and closing the
// data and meta files then costs a fifth of the CPU time. So a reader of a finalized replica leaves
// its files open in a cache, and the next reader takes them for its exclusive use. Each shard of
// the replica map has its own cache. Cached files are closed on eviction, when the replica is
// locked for a change, and when its volume fails.

// cachedFilesPerShard is how many replicas can keep their files open in each shard of the replica
// map.
const cachedFilesPerShard = 2

// cacheBudget limits how many shards may cache files. All together would hold 256 descriptors,
// so four DataNodes would reach the common limit of 1,024. It is safe for concurrent use.
type cacheBudget struct{ shardsLeft atomic.Int64 }

// setLimit allows a sixteenth of openFileLimit, because a minicluster's stores share one process.
func (b *cacheBudget) setLimit(openFileLimit int64) {
	const descriptorsPerShard = 2 * cachedFilesPerShard
	b.shardsLeft.Store(openFileLimit / 16 / descriptorsPerShard)
}

// admitShard reports whether one more shard may cache files, for as long as its store is open.
func (b *cacheBudget) admitShard() bool { return b.shardsLeft.Add(-1) >= 0 }

// cachedFiles holds the open files of a finalized replica.
type cachedFiles struct {
	id         dfs.BlockID
	version    finalizedEntry
	sum        chunkChecksummer
	data, meta vfs.File // both files are nil in an empty cache slot
}

func (f *cachedFiles) close() error {
	if f.data == nil {
		return nil
	}
	return errors.Join(f.data.Close(), f.meta.Close())
}

// takeCachedFiles removes a replica's open data and meta files from the file descriptor cache and
// returns them, if they are cached.
func (sh *shard) takeCachedFiles(id dfs.BlockID, entry finalizedEntry) (files cachedFiles, ok bool) {
	sh.mu.Lock()
	defer sh.mu.Unlock()

	for i := range sh.fileCache {
		if slot := &sh.fileCache[i]; slot.data != nil && slot.id == id && slot.version == entry {
			files, *slot = *slot, cachedFiles{}
			return files, true
		}
	}
	return files, false
}

// cacheFiles adds a replica's open files to the descriptor cache. It returns the files that the
// caller must close: an evicted entry, or the given files if they can no longer be cached.
func (sh *shard) cacheFiles(files cachedFiles, budget *cacheBudget) (old cachedFiles) {
	sh.mu.Lock()
	defer sh.mu.Unlock()

	if current, ok := sh.final[files.id]; !ok || current != files.version || sh.closed {
		return files
	}

	sh.mayCache = sh.mayCache || budget.admitShard()
	if !sh.mayCache {
		return files
	}

	sh.lastCacheSlot = (sh.lastCacheSlot + 1) % cachedFilesPerShard
	old, sh.fileCache[sh.lastCacheSlot] = sh.fileCache[sh.lastCacheSlot], files
	return old
}

// removeFinalizedReplicaLocked removes a finalized replica from the map and returns its cached
// files. Closing them can block, so the caller does that after unlocking the shard.
func (s *Store) removeFinalizedReplicaLocked(sh *shard, id dfs.BlockID) (files []cachedFiles) {
	s.toggleInDigest(id, sh.final[id])
	delete(sh.final, id)
	s.revokeSharedFiles(id)

	for i := range sh.fileCache {
		if slot := &sh.fileCache[i]; slot.data != nil && slot.id == id {
			files = append(files, *slot)
			*slot = cachedFiles{}
		}
	}
	return files
}

func closeCachedFiles(files []cachedFiles) {
	for i := range files {
		_ = files[i].close() // closing read-only files cannot lose data
	}
}

// closeFileCache closes the replica files that the shard keeps open for readers, and stops caching
// files.
func (sh *shard) closeFileCache() {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.closed = true
	for i := range sh.fileCache {
		_ = sh.fileCache[i].close() // closing read-only files cannot lose data
		sh.fileCache[i] = cachedFiles{}
	}
}
