package namespace

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// The retry cache makes non-idempotent RPCs safe to retry, like HDFS's RetryCache. A client whose
// connection broke resends a rename under the same call ID, perhaps to another NameNode, and must
// get the first result instead of renaming twice. The cache is part of the state, so replay, images
// and all Raft peers agree on it.
//
// Only the IDs in a result are stored. On a retry, which is rare, the other fields are read from
// the state.

// retryLevel says how much an entry of the retry cache remembers.
//
// A full cache evicts a result before it has expired, and a retry of that call must then fail
// instead of running again. So an eviction leaves a less precise entry on the next level:
//
//	levelCall    one call's result                    a retry gets the result
//	levelClient  a client's newest evicted call       that call and its earlier ones are refused
//	levelUser    some client entry has been evicted   all retries of the user are refused
//
// On each level, a user who has a large share of the entries loses them first. A flood of calls
// therefore affects no other user, and no new call of the same client.
type retryLevel uint8

const (
	levelCall retryLevel = iota
	levelClient
	levelUser
	// levelClock entries stand for no call. They keep the intervals in the list short; see drop.
	levelClock
)

// A key in the retry cache starts with RetryKeyUserBytes that depend only on the user. Its first
// RetryKeyClientBytes depend only on the user and the client.
const (
	RetryKeyUserBytes   = 2
	RetryKeyClientBytes = 8
)

// ImportedRetryKey returns the key of a call that Hadoop has executed. Its edit log records neither
// the user nor the path as the client wrote it, so the key depends on the call ID alone. It is a
// digest, so that no client can choose an ID that leads to the result of any other call.
func ImportedRetryKey(id protocol.CallID) protocol.CallID {
	if !id.IsZero() {
		sum := sha256.Sum256(append([]byte("imported"), id.Client[:]...))
		copy(id.Client[:], sum[:])
	}
	return id
}

// RetryCacheLimits are the bounds of the retry cache. They are logged, so that all NameNodes evict
// the same entries.
type RetryCacheLimits struct {
	Capacity int   // the number of results, and also the number of client entries
	ExpiryMS int64 // the age at which an entry expires
}

// DefaultRetryCacheLimits returns limits under which the results take about 20 MB, and none is
// evicted below 437 calls per second.
func DefaultRetryCacheLimits() RetryCacheLimits {
	return RetryCacheLimits{Capacity: 1 << 18, ExpiryMS: dfs.RetryCacheLifetimeMS}
}

// retryLimitsKey is the cluster setting that holds the RetryCacheLimits, unless they are the default.
const retryLimitsKey = "redoubt.retrycache"

// NewOp returns the edit that puts the limits into effect.
func (l RetryCacheLimits) NewOp(timeMillis int64) op.Op {
	value := fmt.Sprint(l.Capacity, l.ExpiryMS)
	return &op.Cluster{Head: op.Head{Time: timeMillis}, Key: retryLimitsKey, Value: value}
}

// RetryCacheLimits returns the limits in effect.
func (s *State) RetryCacheLimits() RetryCacheLimits { return s.retry.limits }

// loadRetryCacheLimits reads the limits from the cluster settings. They apply from the next call.
func (s *State) loadRetryCacheLimits() {
	value, _ := s.tree.ClusterSetting(retryLimitsKey)
	limits := &s.retry.limits
	_, err := fmt.Sscan(value, &limits.Capacity, &limits.ExpiryMS)
	if err != nil || limits.Capacity < 1 || limits.ExpiryMS < 1 {
		*limits = DefaultRetryCacheLimits()
	}
}

// maxRetryGapMS caps the time that the retry cache counts between two consecutive calls. An entry's
// age is the sum of these intervals. Without the cap, a new leader whose clock is days ahead would
// expire all entries just when clients retry. As a side effect, entries live longer than ten
// minutes if calls are rare.
const maxRetryGapMS = 1000

// retryEntry records a successful call. It holds only the IDs from which the result is rebuilt.
// Above levelCall, kind is 0, call is the negated level, and client holds only a prefix of a key.
type retryEntry struct {
	client [16]byte
	call   int32
	kind   op.Kind
	ok     bool
	time   int64  // the op's time, in Unix ms
	id     uint64 // inode ID in the cached call's result
	extra  uint64 // block ID or generation stamp in the result; on levelClient, the call number
	links  [listCount]struct{ prev, next uint32 }
}

// retryCache holds its entries in a paged array, which checkpoint views share. All other fields
// follow from the sequence of entries in the list all, which is what an image stores.
type retryCache struct {
	entries inode.PagedArray[retryEntry]
	all     retryList
	levels  [levelClock]userQueues
	limits  RetryCacheLimits
	added   int64 // the number of results cached or loaded; only for metrics
	// age is the age of the retry cache's oldest entry in ms. It is the sum of the intervals
	// between the cached calls, each capped so that a clock jump cannot expire entries.
	age int64
	// index maps a call's hash to its slot, using the same hash table type as file names.
	index inode.NameTable
	seed  uint64
	sum   inode.SetHash // digest of the retry cache entries
}

func hashCallID(call *protocol.CallID) uint64 {
	a, b := binary.LittleEndian.Uint64(call.Client[:8]), binary.LittleEndian.Uint64(call.Client[8:])
	client := inode.MixHashWords(a^inode.MixA, b^inode.MixB)
	return inode.MixHashWords(client^inode.MixC, uint64(uint32(call.Call))^inode.MixD)
}

// indexHash returns the hash under which the retry cache indexes a call ID. Runs of 16 consecutive
// calls of a client hash to the same part of the table, which is then likely to be in the CPU
// cache.
func (c *retryCache) indexHash(call *protocol.CallID) uint64 {
	const shift = 64 - inode.SegmentBits
	number := uint64(uint32(call.Call))
	client := inode.HashBytes(c.seed, call.Client[:RetryKeyClientBytes])
	digest := binary.LittleEndian.Uint64(call.Client[RetryKeyClientBytes:]) // differs for each path
	segment := inode.MixHashWords(client^inode.MixC, number>>4^inode.MixD)
	position := inode.MixHashWords(client^digest^inode.MixE, number^inode.MixA)
	return segment>>shift<<shift | position<<inode.SegmentBits>>inode.SegmentBits
}

func (e *retryEntry) callID() protocol.CallID { return protocol.CallID{Client: e.client, Call: e.call} }

func (e *retryEntry) digestHash() inode.SetHash {
	flags := uint64(e.kind) << 8
	if e.ok {
		flags |= 1
	}
	call := e.callID()
	return inode.HashRecordForDigest(
		inode.TagRetry,
		hashCallID(&call),
		uint64(uint32(e.call)),
		flags,
		uint64(e.time),
		e.id,
		e.extra,
	)
}

func (e *retryEntry) level() retryLevel {
	if e.kind != 0 {
		return levelCall
	}
	return retryLevel(-e.call)
}

// user returns the prefix of the entry's user, in a type for which Go's maps have a fast path.
func (e *retryEntry) user() uint32 {
	return uint32(binary.BigEndian.Uint16(e.client[:RetryKeyUserBytes]))
}

// keyOnLevel returns the key of the entry that stands for a call on a level above levelCall.
func keyOnLevel(call *protocol.CallID, level retryLevel) protocol.CallID {
	key := protocol.CallID{Call: -int32(level)}
	key.Client[len(key.Client)-1] = 1 // an image cannot store the call number of a zero ID
	switch level {
	case levelClient:
		copy(key.Client[:RetryKeyClientBytes], call.Client[:])
	case levelUser:
		copy(key.Client[:RetryKeyUserBytes], call.Client[:])
	}
	return key
}

// isCallAfter reports whether a client made call a after call b. Call numbers wrap around at 2^31.
func isCallAfter(a, b int32) bool { return (a-b)<<1 > 0 }

// findSlot returns the slot of the entry with a key, or 0.
func (c *retryCache) findSlot(key *protocol.CallID, level retryLevel) uint32 {
	return c.index.Find(c.indexHash(key), func(slot uint32) bool {
		e := c.entries.At(slot)
		return e.call == key.Call && e.client == key.Client && e.level() == level
	})
}

// find returns the entry with a call's result, or nil.
func (c *retryCache) find(call *protocol.CallID) *retryEntry {
	if slot := c.findSlot(call, levelCall); slot != 0 {
		return c.entries.At(slot)
	}
	return nil
}

// mayHaveEvicted reports whether an entry on levelClient or levelUser stands for a call.
func (c *retryCache) mayHaveEvicted(call *protocol.CallID, level retryLevel) bool {
	if c.levels[level].entries == 0 {
		return false
	}

	key := keyOnLevel(call, level)
	slot := c.findSlot(&key, level)
	return slot != 0 && (level == levelUser || !isCallAfter(call.Call, int32(c.entries.At(slot).extra)))
}

// interval returns the milliseconds between two entries, at most maxRetryGapMS. It is 0 if either
// slot is 0.
func (c *retryCache) interval(from, to uint32) int64 {
	if from == 0 || to == 0 {
		return 0
	}
	return min(max(c.entries.At(to).time-c.entries.At(from).time, 0), maxRetryGapMS)
}

// add caches a successful call, drops the expired entries, and evicts those that do not fit.
func (c *retryCache) add(entry retryEntry) {
	if c.all.last != 0 {
		// Concurrent calls reach the edit log out of time order. Keep the retry cache's timestamps
		// monotonic, or the same interval would be counted twice and entries would expire early.
		last := c.entries.At(c.all.last).time
		if entry.time < last && last-entry.time < dfs.RetryCacheLifetimeMS {
			entry.time = last
		}
	}
	c.appendEntry(&entry)

	for c.age > c.limits.ExpiryMS {
		c.drop(c.all.first)
	}
	for level := range levelUser {
		for c.levels[level].entries > c.limits.Capacity {
			c.evict(c.levels[level].nextVictim(), entry.time)
		}
	}
}

// evict replaces an entry that has not expired with one on the next level, whose age starts at 0.
func (c *retryCache) evict(slot uint32, now int64) {
	victim := c.entries.At(slot)
	call, level := victim.callID(), victim.level()+1
	c.drop(slot)

	key := keyOnLevel(&call, level)
	entry := retryEntry{client: key.Client, call: key.Call, time: now}
	old := c.findSlot(&key, level)
	// A client's entry holds the newest of its evicted calls.
	if level == levelClient {
		entry.extra = uint64(uint32(call.Call))
		if old != 0 && isCallAfter(int32(c.entries.At(old).extra), call.Call) {
			entry.extra = c.entries.At(old).extra
		}
	}

	c.appendEntry(&entry)
	if old != 0 {
		c.drop(old)
	}
}

// appendEntry adds an entry as the newest one.
func (c *retryCache) appendEntry(entry *retryEntry) {
	slot := c.entries.Alloc()
	*c.entries.MutableAt(slot) = *entry
	c.age += c.interval(c.all.last, slot)
	c.pushBack(&c.all, listAll, slot)
	c.sum.Add(entry.digestHash())

	if entry.level() != levelClock {
		key := entry.callID()
		c.index.Insert(c.indexHash(&key), slot)
		c.enqueue(slot)
	}
	if entry.level() == levelCall {
		c.added++
	}
}

// drop removes an entry. If the interval between its neighbors would then exceed the cap, an entry
// of levelClock takes its place, since the older entries would otherwise become younger.
func (c *retryCache) drop(slot uint32) {
	entry := *c.entries.At(slot)
	c.sum.Sub(entry.digestHash())
	if entry.level() != levelClock {
		key := entry.callID()
		c.index.Remove(c.indexHash(&key), slot)
		c.dequeue(slot)
	}

	prev, next := entry.links[listAll].prev, entry.links[listAll].next
	lostAge := c.interval(prev, slot) + c.interval(slot, next) - c.interval(prev, next)
	if prev != 0 && lostAge > 0 {
		key := keyOnLevel(nil, levelClock)
		clock := retryEntry{client: key.Client, call: key.Call, time: entry.time, links: entry.links}
		*c.entries.MutableAt(slot) = clock
		c.sum.Add(clock.digestHash())
		return
	}

	c.age -= lostAge
	c.unlink(&c.all, listAll, slot)
	c.entries.FreeSlot(slot)
}

// loadEntry appends an entry of an image.
func (c *retryCache) loadEntry(rec *RetryRecord) error {
	entry := retryEntry{
		client: rec.Call.Client,
		call:   rec.Call.Call,
		kind:   rec.Kind,
		ok:     rec.OK,
		time:   rec.Time,
		id:     rec.ID,
		extra:  rec.Extra,
	}
	hasLevel := entry.kind != 0 || entry.call < 0 && entry.call >= -int32(levelClock)
	if !hasLevel || rec.Call.IsZero() || c.findSlot(&rec.Call, entry.level()) != 0 {
		return inode.CorruptImageError("invalid or duplicate retry cache entry")
	}

	c.appendEntry(&entry)
	return nil
}

// CheckCallNotEvicted returns an error if a call that has no cached result may have been executed
// before. isFirstAttempt means that the client has not sent the call earlier. That alone proves
// nothing, because a later attempt can overtake it.
func (s *State) CheckCallNotEvicted(call protocol.CallID, isFirstAttempt bool) error {
	if call.IsZero() {
		return nil
	}

	cache := &s.retry
	mayBeEvicted := cache.mayHaveEvicted(&call, levelClient) ||
		!isFirstAttempt && cache.mayHaveEvicted(&call, levelUser)
	if !mayBeEvicted {
		return nil
	}
	return dfs.Errorf(dfs.Other, "The call may already have been executed, but its user has made too "+
		"many calls since for the retry cache to keep the result. Check the outcome before you repeat "+
		"the operation. To keep more results, raise redoubt.namenode.retrycache.capacity.")
}

// RetryCacheResult returns the cached result of a call, with the same type as the op's result.
func (s *State) RetryCacheResult(call protocol.CallID) (result any, ok bool) {
	if call.IsZero() {
		return nil, false
	}
	e := s.retry.find(&call)
	if e == nil {
		return nil, false
	}
	return s.rebuildCachedResult(e), true
}

// FindAppendCall returns the key of the latest call in the retry cache that has reopened a block for
// an append. It may have to search the whole cache.
func (s *State) FindAppendCall(block dfs.BlockID) (key protocol.CallID, ok bool) {
	for slot := s.retry.all.last; slot != 0; {
		e := s.retry.entries.At(slot)
		if e.kind == op.KindAppend && dfs.BlockID(e.extra) == block {
			return e.callID(), true
		}
		slot = e.links[listAll].prev
	}
	return protocol.CallID{}, false
}

// RetryKeyPrecedes is like protocol.CallID.Precedes for the keys of two calls in the retry cache.
func RetryKeyPrecedes(key, later protocol.CallID) bool {
	clear(key.Client[RetryKeyClientBytes:])
	clear(later.Client[RetryKeyClientBytes:])
	return key.Precedes(later)
}

// rebuildCachedResult rebuilds a cached call's result. The IDs match the original, but times and
// lengths may have changed. Freed blocks are omitted, as the NameNode has already handled them.
func (s *State) rebuildCachedResult(entry *retryEntry) any {
	id := dfs.InodeID(entry.id)
	status := dfs.FileStatus{Type: dfs.TypeFile, ID: id}
	if slot := s.tree.LookupLiveInode(id); slot != 0 {
		status = s.fileStatus(slot)
	}

	switch entry.kind {
	case op.KindMkdirs:
		return entry.ok
	case op.KindCreate, op.KindCreateClosed:
		return &op.CreateResult{Status: status, Retried: true}
	case op.KindAppend:
		result := &op.AppendResult{Status: status}
		if block, ok := s.Block(dfs.BlockID(entry.extra)); ok && entry.extra != 0 {
			if last, ok := s.LastBlock(id); ok && last.ID == block.ID {
				result.Last = &last
			}
		}
		return result
	case op.KindDelete:
		return &op.DeleteResult{OK: entry.ok}
	case op.KindDirSnapshot:
		result := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: entry.ok}, Number: entry.extra}
		if snapshot, ok := s.history.snap.snapshots.Get(entry.extra); ok {
			result.Name = snapshot.name
		}
		return result
	case op.KindRename:
		return &op.RenameResult{OK: entry.ok}
	case op.KindTruncate:
		return &op.TruncateResult{Done: entry.ok, File: id}
	case op.KindSetAttr:
		return &op.SetAttrResult{OK: entry.ok}
	case op.KindAddBlock:
		block, _ := s.Block(dfs.BlockID(entry.extra))
		return &op.AddBlockResult{Block: block.Block, Retried: true}
	case op.KindConcat, op.KindUpdateBlocks, op.KindClose, op.KindAbandonBlock, op.KindCommitSync:
		block, _ := s.Block(dfs.BlockID(entry.extra))
		return &op.BlockChange{File: id, Block: block.Block}
	case op.KindNextStamp:
		return dfs.GenStamp(entry.extra)
	case op.KindParityGroup:
		block, _ := s.Block(dfs.BlockID(entry.extra))
		block.ID = dfs.BlockID(entry.extra)
		return &protocol.GroupChange{Parity: block.Block}
	}
	return nil
}

// newRetryEntry returns the retry cache entry for an op that has just succeeded.
func newRetryEntry(head *op.Head, kind op.Kind, result any) retryEntry {
	entry := retryEntry{client: head.Call.Client, call: head.Call.Call, kind: kind, ok: true, time: head.Time}
	switch r := result.(type) {
	case bool:
		entry.ok = r
	case *op.CreateResult:
		entry.id = uint64(r.Status.ID)
	case *op.AppendResult:
		entry.id = uint64(r.Status.ID)
		if r.Last != nil {
			entry.extra = uint64(r.Last.ID)
		}
	case *op.DeleteResult:
		entry.ok = r.OK
	case *op.SnapshotResult:
		entry.ok, entry.extra = r.OK, r.Number
	case *op.RenameResult:
		entry.ok = r.OK
	case *op.TruncateResult:
		entry.ok = r.Done
		entry.id = uint64(r.File)
		entry.extra = uint64(r.GenStamp)
	case *op.SetAttrResult:
		entry.ok = r.OK
	case *op.AddBlockResult:
		entry.extra = uint64(r.Block.ID)
	case *op.BlockChange:
		entry.id, entry.extra = uint64(r.File), uint64(r.Block.ID)
	case *protocol.GroupChange:
		entry.extra = uint64(r.Parity.ID)
	case dfs.GenStamp:
		entry.extra = uint64(r)
	}
	return entry
}
