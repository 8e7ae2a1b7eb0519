package reconstruct

import (
	"context"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// Limits for asking the NameNode which blocks can reconstruct a lost block, and for caching its
// responses.
const (
	sourceCacheTTL  = 2 * time.Second
	sourceCacheSize = 4096
	// sourceLookupTimeout is short, because the client can try other DataNodes.
	sourceLookupTimeout = 5 * time.Second
)

// sourceCache briefly caches, for each lost block, the NameNode's list of blocks from which to
// reconstruct it. Hundreds of readers of one block then cause a single RPC.
type sourceCache struct {
	mu      sync.Mutex
	entries map[dfs.BlockID]sourceCacheEntry
	// inFlight holds the NameNode RPCs in progress, by lost block. All readers of a block share one
	// RPC.
	inFlight map[dfs.BlockID]*sourceLookup
}

// sourceCacheEntry is a cached NameNode response. It expires soon, because block locations change.
// An outdated entry causes a read error and then a new lookup.
type sourceCacheEntry struct {
	reply   *control.SourcesReply // nil if the block can't be reconstructed
	expires time.Time
}

// sourceLookup is a pending RPC that asks the NameNode which blocks can reconstruct a lost block.
type sourceLookup struct {
	done  chan struct{} // closed when reply and err are set
	reply *control.SourcesReply
	err   error
}

// lookupSources returns the blocks from which b can be reconstructed, from the cache or the
// NameNode. Concurrent callers share one RPC. It returns dfs.ReplicaNotFound if there are no such
// blocks.
func (re *Reconstructor) lookupSources(
	ctx context.Context, b dfs.Block,
) (reply *control.SourcesReply, cached bool, err error) {
	cache := &re.sourceCache
	cache.mu.Lock()
	entry, ok := cache.entries[b.ID]
	cached = ok && time.Now().Before(entry.expires)
	if cached {
		cache.mu.Unlock()
		reply = entry.reply
	} else {
		lookup, running := cache.inFlight[b.ID]
		if !running {
			lookup = &sourceLookup{done: make(chan struct{})}
			cache.inFlight[b.ID] = lookup
		}
		cache.mu.Unlock()

		if !running {
			lookup.reply, lookup.err = re.fetchSources(b)
			cache.mu.Lock()
			delete(cache.inFlight, b.ID)
			cache.mu.Unlock()
			close(lookup.done)
		}

		select {
		case <-lookup.done:
		case <-ctx.Done():
			return nil, false, &dfs.Error{Kind: dfs.Canceled, Op: "sources", Err: ctx.Err()}
		}
		if lookup.err != nil {
			return nil, false, dfs.Errorf(dfs.ReplicaNotFound,
				"Replica not found for %v, and no NameNode returned sources to reconstruct it from: %v",
				b, lookup.err)
		}
		reply = lookup.reply
	}

	if reply == nil || reply.Block.GenStamp < b.GenStamp {
		return nil, cached, dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %v", b)
	}
	return reply, cached, nil
}

// fetchSources asks the NameNodes for the blocks from which b can be reconstructed, and caches the
// response. A nil response means that there are none.
func (re *Reconstructor) fetchSources(b dfs.Block) (*control.SourcesReply, error) {
	re.counters.SourceLookups.Add(1)
	ctx, cancel := context.WithTimeout(re.ctx, min(re.cfg.DialTimeout, sourceLookupTimeout))
	defer cancel()

	reply, err := re.node.Sources(ctx, b)
	if err == nil {
		re.sourceCache.put(b.ID, reply)
	}
	return reply, err
}

// put caches a response. If the cache is full of fresh entries it is cleared, because refetching
// them costs less than maintaining an eviction order.
func (c *sourceCache) put(id dfs.BlockID, reply *control.SourcesReply) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.entries) >= sourceCacheSize {
		for old, entry := range c.entries {
			if now.After(entry.expires) {
				delete(c.entries, old)
			}
		}
		if len(c.entries) >= sourceCacheSize {
			clear(c.entries)
		}
	}
	c.entries[id] = sourceCacheEntry{reply, now.Add(sourceCacheTTL)}
}

// invalidate drops the cached response for a block, so that the next reader asks the NameNode
// again.
func (c *sourceCache) invalidate(id dfs.BlockID) {
	c.mu.Lock()
	delete(c.entries, id)
	c.mu.Unlock()
}
