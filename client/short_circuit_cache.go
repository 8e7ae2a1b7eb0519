package client

import (
	"container/list"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/shortcircuit"
)

// replicaSweepInterval bounds how long the cache keeps a deleted replica's disk space in use.
const replicaSweepInterval = 10 * time.Second

// replicaCache keeps the files of local replicas open, like ShortCircuitCache in HDFS. It is safe
// for concurrent use.
type replicaCache struct {
	cfg *ShortCircuitConfig

	// mu guards the fields below and those of the entries.
	mu      sync.Mutex
	entries map[replicaKey]*cachedReplica
	lru     list.List   // of *cachedReplica, the most recently used first
	sweeper *time.Timer // nil if no sweep is scheduled
	closed  bool
}

// replicaKey includes the generation stamp and length, so a changed block never finds old files.
type replicaKey struct {
	node, pool string
	block      dfs.Block
}

type cachedReplica struct {
	*shortcircuit.Replica
	key      replicaKey
	element  *list.Element // nil after eviction
	refs     int           // one for each reader, and one until eviction
	received time.Time
}

// acquire returns a replica that the caller must release, or nil if none is cached or it is stale.
func (c *replicaCache) acquire(key replicaKey) *cachedReplica {
	c.mu.Lock()
	defer c.mu.Unlock()

	replica := c.entries[key]
	if replica == nil {
		return nil
	}
	if replica.IsStale() {
		c.evictLocked(replica)
		return nil
	}

	replica.refs++
	c.lru.MoveToFront(replica.element)
	return replica
}

// add takes ownership of files, and returns them as if by acquire.
func (c *replicaCache) add(key replicaKey, files *shortcircuit.Replica) *cachedReplica {
	replica := &cachedReplica{Replica: files, key: key, refs: 1, received: time.Now()}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.entries[key] != nil {
		return replica
	}

	if c.entries == nil {
		c.entries = map[replicaKey]*cachedReplica{}
	}
	replica.refs++
	replica.element = c.lru.PushFront(replica)
	c.entries[key] = replica

	if len(c.entries) > c.cfg.CacheSize {
		c.evictLocked(c.lru.Back().Value.(*cachedReplica))
	}
	c.scheduleSweepLocked()
	return replica
}

func (c *replicaCache) release(replica *cachedReplica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.releaseLocked(replica)
}

func (c *replicaCache) releaseLocked(replica *cachedReplica) {
	replica.refs--
	if replica.refs == 0 {
		replica.Close()
	}
}

// evict removes a replica from the cache. Its files stay open until all readers have released it.
func (c *replicaCache) evict(replica *cachedReplica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evictLocked(replica)
}

func (c *replicaCache) evictLocked(replica *cachedReplica) {
	if replica.element == nil {
		return
	}
	c.lru.Remove(replica.element)
	replica.element = nil
	delete(c.entries, replica.key)
	c.releaseLocked(replica)
}

func (c *replicaCache) scheduleSweepLocked() {
	if c.sweeper == nil && len(c.entries) > 0 {
		c.sweeper = time.AfterFunc(min(c.cfg.CacheExpiry, replicaSweepInterval), c.sweep)
	}
}

// sweep evicts the replicas that have expired or are stale. Use does not delay expiry, because
// IsStale misses changes that leave the files alone, such as the removal of their volume.
func (c *replicaCache) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, replica := range c.entries {
		if time.Since(replica.received) >= c.cfg.CacheExpiry || replica.IsStale() {
			c.evictLocked(replica)
		}
	}

	c.sweeper = nil
	c.scheduleSweepLocked()
}

func (c *replicaCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.sweeper != nil {
		c.sweeper.Stop()
	}
	for _, replica := range c.entries {
		c.evictLocked(replica)
	}
}
