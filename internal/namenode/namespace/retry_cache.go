package namespace

import (
	"encoding/binary"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// The retry cache makes non-idempotent RPCs safe to retry, like HDFS's RetryCache. A client whose
// connection broke resends a rename under the same call ID, perhaps to another NameNode, and must
// get the first result instead of renaming twice. The cache is part of the state, so replay, images
// and all Raft peers agree on it.
//
// Only the IDs in a result are stored. On a retry, which is rare, the other fields are read from
// the state.

// maxRetryEntries limits the retry cache to about 20 MB. Above 437 calls per second, entries are
// evicted before their ten minutes are up, which is harmless because clients retry within seconds.
const maxRetryEntries = 1 << 18

// maxRetryGapMS caps the time that the retry cache counts between two consecutive calls. An entry's
// age is the sum of these intervals. Without the cap, a new leader whose clock is days ahead would
// expire all entries just when clients retry. As a side effect, entries live longer than ten
// minutes if calls are rare.
const maxRetryGapMS = 1000

// retryEntry records a successful call. It holds only the IDs from which the result is rebuilt.
type retryEntry struct {
	client [16]byte
	call   int32
	kind   op.Kind
	ok     bool
	time   int64  // the op's time, in Unix ms
	id     uint64 // inode ID in the cached call's result
	extra  uint64 // block ID or generation stamp in the result
}

// retryCache holds calls in apply order, in a ring of slots 1 to maxRetryEntries. head and tail are
// ever-increasing sequence numbers, and the entries in [head, tail) are valid.
//
//	entries    0 1 2 3 4 5 6 7 8 ...
//	               ^head     ^tail           2 to 6 are valid
//	slot       entry mod maxRetryEntries + 1
//
// The ring is paged, so checkpoint views share it.
type retryCache struct {
	ring       inode.PagedArray[retryEntry]
	head, tail uint64
	// age is the age of the retry cache's oldest entry in ms. It is the sum of the intervals
	// between the cached calls, each capped so that a clock jump cannot expire entries.
	age int64
	// index maps a call's hash to its slot, using the same hash table type as file names.
	index inode.NameTable
	seed  uint64
	sum   inode.SetHash // digest of the retry cache entries
}

func retryCacheSlotForSequence(seq uint64) uint32 { return uint32(seq%maxRetryEntries) + 1 }

func hashCallID(call *dfs.CallID) uint64 {
	a, b := binary.LittleEndian.Uint64(call.Client[:8]), binary.LittleEndian.Uint64(call.Client[8:])
	return inode.MixHashWords(inode.MixHashWords(a^inode.MixA, b^inode.MixB)^inode.MixC, uint64(uint32(call.Call))^inode.MixD)
}

// indexHash returns the hash under which the retry cache indexes a call ID. Runs of 16 consecutive
// calls of a client hash to the same part of the table, which is then likely to be in the CPU
// cache.
func (c *retryCache) indexHash(call *dfs.CallID) uint64 {
	const shift = 64 - inode.SegmentBits
	client, number := inode.HashBytes(c.seed, call.Client[:]), uint64(uint32(call.Call))
	return inode.MixHashWords(client^inode.MixC, number>>4^inode.MixD)>>shift<<shift | inode.MixHashWords(client^inode.MixE, number^inode.MixA)<<inode.SegmentBits>>inode.SegmentBits
}

func (e *retryEntry) callID() dfs.CallID { return dfs.CallID{Client: e.client, Call: e.call} }

func (e *retryEntry) digestHash() inode.SetHash {
	flags := uint64(e.kind) << 8
	if e.ok {
		flags |= 1
	}
	call := e.callID()
	return inode.HashRecordForDigest(inode.TagRetry, hashCallID(&call), uint64(uint32(e.call)), flags, uint64(e.time), e.id, e.extra)
}

func (c *retryCache) find(call *dfs.CallID) *retryEntry {
	slot := c.index.Find(c.indexHash(call), func(slot uint32) bool {
		e := c.ring.At(slot)
		return e.call == call.Call && e.client == call.Client
	})
	if slot == 0 {
		return nil
	}
	return c.ring.At(slot)
}

// timeSincePreviousEntry returns the milliseconds between retry cache entry number seq and its
// predecessor, at most maxRetryGapMS.
func (c *retryCache) timeSincePreviousEntry(seq uint64) int64 {
	if seq == c.head {
		return 0
	}
	return min(max(c.ring.At(retryCacheSlotForSequence(seq)).time-c.ring.At(retryCacheSlotForSequence(seq-1)).time, 0), maxRetryGapMS)
}

func (c *retryCache) evictOldest() {
	slot := retryCacheSlotForSequence(c.head)
	e := c.ring.At(slot)
	call := e.callID()
	c.sum.Sub(e.digestHash())
	c.index.Remove(c.indexHash(&call), slot)
	if c.head+1 < c.tail {
		c.age -= c.timeSincePreviousEntry(c.head + 1)
	}
	c.head++
}

// add caches a successful call and evicts expired entries.
func (c *retryCache) add(e retryEntry) {
	if c.head < c.tail {
		// Concurrent calls reach the edit log out of time order. Keep the retry cache's timestamps
		// monotonic, or the same interval would be counted twice and entries would expire early.
		if last := c.ring.At(retryCacheSlotForSequence(c.tail - 1)).time; e.time < last && last-e.time < dfs.RetryCacheLifetimeMS {
			e.time = last
		}
	}
	c.appendEntry(&e)
	for c.age > dfs.RetryCacheLifetimeMS {
		c.evictOldest()
	}
}

// appendEntry appends e, evicting the oldest entry if the cache is full.
func (c *retryCache) appendEntry(e *retryEntry) {
	if c.tail-c.head >= maxRetryEntries {
		c.evictOldest()
	}
	slot := retryCacheSlotForSequence(c.tail)
	// The retry cache's ring buffer grows on demand up to its full size.
	if c.ring.Next <= slot {
		c.ring.Alloc()
	}
	*c.ring.MutableAt(slot) = *e
	call := e.callID()
	c.index.Insert(c.indexHash(&call), slot)
	c.tail++
	c.age += c.timeSincePreviousEntry(c.tail - 1)
	c.sum.Add(e.digestHash())
}

// RetryCacheResult returns the cached result of a call, with the same type as the op's result.
func (s *State) RetryCacheResult(call dfs.CallID) (result any, ok bool) {
	if call.IsZero() {
		return nil, false
	}
	e := s.retry.find(&call)
	if e == nil {
		return nil, false
	}
	return s.rebuildCachedResult(e), true
}

// rebuildCachedResult rebuilds a cached call's result. The IDs match the original, but times and
// lengths may have changed. Freed blocks are omitted, as the NameNode has already handled them.
func (s *State) rebuildCachedResult(e *retryEntry) any {
	id := dfs.InodeID(e.id)
	status := dfs.FileStatus{Type: dfs.TypeFile, ID: id}
	if i := s.tree.LookupLiveInode(id); i != 0 {
		status = s.fileStatus(i)
	}
	switch e.kind {
	case op.KindMkdirs:
		return e.ok
	case op.KindCreate, op.KindCreateClosed:
		return &op.CreateResult{Status: status, Retried: true}
	case op.KindAppend:
		r := &op.AppendResult{Status: status}
		if b, ok := s.Block(dfs.BlockID(e.extra)); ok && e.extra != 0 {
			if last, ok := s.LastBlock(id); ok && last.ID == b.ID {
				r.Last = &last
			}
		}
		return r
	case op.KindDelete:
		return &op.DeleteResult{OK: e.ok}
	case op.KindDirSnapshot:
		r := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: e.ok}, Number: e.extra}
		if m, ok := s.history.snap.snapshots.Get(e.extra); ok {
			r.Name = m.name
		}
		return r
	case op.KindRename:
		return &op.RenameResult{OK: e.ok}
	case op.KindTruncate:
		return &op.TruncateResult{Done: e.ok, File: id}
	case op.KindSetAttr:
		return &op.SetAttrResult{OK: e.ok}
	case op.KindAddBlock:
		b, _ := s.Block(dfs.BlockID(e.extra))
		return &op.AddBlockResult{Block: b.Block, Retried: true}
	case op.KindConcat, op.KindUpdateBlocks, op.KindClose, op.KindAbandonBlock, op.KindCommitSync:
		b, _ := s.Block(dfs.BlockID(e.extra))
		return &op.BlockChange{File: id, Block: b.Block}
	case op.KindNextStamp:
		return dfs.GenStamp(e.extra)
	case op.KindParityGroup:
		b, _ := s.Block(dfs.BlockID(e.extra))
		b.ID = dfs.BlockID(e.extra)
		return &dfs.GroupChange{Parity: b.Block}
	}
	return nil
}

// newRetryEntry returns the retry cache entry for an op that has just succeeded.
func newRetryEntry(h *op.Head, kind op.Kind, result any) retryEntry {
	e := retryEntry{client: h.Call.Client, call: h.Call.Call, kind: kind, ok: true, time: h.Time}
	switch r := result.(type) {
	case bool:
		e.ok = r
	case *op.CreateResult:
		e.id = uint64(r.Status.ID)
	case *op.AppendResult:
		e.id = uint64(r.Status.ID)
		if r.Last != nil {
			e.extra = uint64(r.Last.ID)
		}
	case *op.DeleteResult:
		e.ok = r.OK
	case *op.SnapshotResult:
		e.ok, e.extra = r.OK, r.Number
	case *op.RenameResult:
		e.ok = r.OK
	case *op.TruncateResult:
		e.ok = r.Done
		e.id = uint64(r.File)
		e.extra = uint64(r.GenStamp)
	case *op.SetAttrResult:
		e.ok = r.OK
	case *op.AddBlockResult:
		e.extra = uint64(r.Block.ID)
	case *op.BlockChange:
		e.id, e.extra = uint64(r.File), uint64(r.Block.ID)
	case *dfs.GroupChange:
		e.extra = uint64(r.Parity.ID)
	case dfs.GenStamp:
		e.extra = uint64(r)
	}
	return e
}
