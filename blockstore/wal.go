package blockstore

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

// Making a replica durable takes three syncs: the data file, the meta file and the directory. For
// an hsync or a small replica, the volume's write-ahead log (WAL) replaces them with one, which all
// writers share. The replica's files are written as usual, so readers never use the log.
//
//	commit      copy the new bytes to the log, and sync the log
//	checkpoint  sync the files of the logged replicas, and discard their records
//	replay      after a crash, copy the records to the files
//
// Two rules keep this simple:
//
//  1. While the log holds a record of a replica, the replica changes only through its writer, which
//     adds bytes and finalizes it. Anything else, such as a deletion, an append or a recovery,
//     waits for a checkpoint first (see lookupAndLockReplicaEvenIfBroken). No record is ever out of
//     date, so replaying any of them, any number of times, undoes nothing.
//  2. No writer depends on the log. If it is full or has failed, the writer syncs its own files.
//
// Package editlog does not fit: it must stop at a gap, and does not reuse its files.

const (
	// maxWALSegmentSize is the default and the upper limit for the size of each segment.
	maxWALSegmentSize = 16 << 20
	// maxWALSegmentReplicas limits the duration of a checkpoint, for which a recovery may wait.
	maxWALSegmentReplicas = 512
	// maxWALRecordData is the most bytes of a replica that are written twice to save two syncs.
	maxWALRecordData = 256 << 10
	// maxWALPreallocation is the most bytes that a segment is zero-filled ahead of its records.
	maxWALPreallocation = 256 << 10
	// walOpenRetryInterval is the time between attempts to create the log.
	walOpenRetryInterval = 10 * time.Second
)

// EnableWAL lets each volume use a write-ahead log, whose two files grow to at most segmentSize
// bytes each; 0 means 16 MiB, which is also the maximum. It does no I/O and may be called
// repeatedly.
//
// Open replays any log that it finds, whether or not EnableWAL is called.
func (s *Store) EnableWAL(segmentSize int64) {
	s.walSegmentSize.Store(min(cmp.Or(segmentSize, maxWALSegmentSize), maxWALSegmentSize))
}

// wal is the write-ahead log of a volume. It has two segments, so that one can take records while
// the other is checkpointed. The first commit creates their files.
type wal struct {
	s *Store
	v *volume

	checkpointSlot chan struct{}  // a semaphore, held during a checkpoint
	wake           chan struct{}  // signals the first record of a segment, or that it is half full
	stop           chan struct{}  // closed to end the checkpointer
	users          sync.WaitGroup // the checkpointer and the commits in progress

	mu            sync.Mutex // guards the fields below
	active, spare *walSegment
	segmentSize   int64 // 0 until the files exist
	added         int   // the number of records since startup
	opening       bool
	nextOpen      time.Time // the earliest time at which to create the files
	closed        bool
}

// walSegment is one file of the log.
type walSegment struct {
	syncs vfs.SyncGroup
	// needsRedo is set if a sync of a replica's file has failed since its record was added. The
	// kernel may have dropped the bytes, so the checkpoint must write them again.
	needsRedo atomic.Bool

	// These fields change only in a flush, or in a checkpoint after all commits have ended.
	file      vfs.File
	salt      walSalt
	allocated int64  // the size of the file
	flushed   []byte // the previous batch, whose memory is reused

	walSegmentState // guarded by wal.mu
}

// walSegmentState is the part of a walSegment that a checkpoint resets.
type walSegmentState struct {
	replicas map[dfs.BlockID]*replica // the replicas that may have records in the file
	batch    []byte                   // the records that wait for the next flush
	offset   int64                    // the position of batch in the file
	added    int                      // the number of records
	written  int                      // the number of records before batch
	synced   int                      // the number of records that are known to be durable
	err      error                    // the first failed write or sync
}

func newWAL(s *Store, vol *volume, disabled bool) *wal {
	return &wal{
		s:              s,
		v:              vol,
		active:         &walSegment{},
		spare:          &walSegment{},
		closed:         disabled,
		checkpointSlot: make(chan struct{}, 1),
		wake:           make(chan struct{}, 1),
		stop:           make(chan struct{}),
	}
}

// syncThroughWALLocked makes a replica's bytes durable, through the log if possible and otherwise
// like syncReplicaLocked. It reports whether it has used the log. If finalize is set, replay also
// moves the replica to finalized/.
func (s *Store) syncThroughWALLocked(r *replica, finalize bool) (logged bool, err error) {
	if !finalize && r.logged > 0 && r.logged == r.written {
		return true, nil
	}

	from := r.sum.alignDownToChunk(max(r.synced, r.logged))
	if finalize {
		from = 0 // replay restores a finalized replica from this record alone
	}

	// A replica that was reopened is likely to be reopened again, which would need a checkpoint.
	finalizesSynced := finalize && r.synced != 0
	fitsRecord := from < r.written && r.written-from <= maxWALRecordData
	isSuitable := r.dir == inRBW && !r.awaitsCheckpoint && !finalizesSynced && fitsRecord
	if !isSuitable || !r.vol.wal.commitFromFiles(r, from, finalize) {
		return false, s.syncReplicaLocked(r, !finalize)
	}

	if err := r.commitPartialChunkChecksumLocked(); err != nil {
		return false, s.markReplicaUnusableLocked(r, "write checksums of", err)
	}
	r.logged = r.written
	r.protectSyncedChecksumLocked()
	return true, nil
}

var walRecordBuffers = sync.Pool{New: func() any { return new([]byte) }}

// readWALRecordLocked returns a record of the replica's bytes from a chunk boundary on, in *buf.
// Reading them back from the page cache spares writers that never sync a copy of every packet.
func (r *replica) readWALRecordLocked(offset int64, buf *[]byte) (walRecord, error) {
	dataSize := r.written - offset
	metaOffset, sumsSize := r.sum.checksumRange(offset, r.written)
	*buf = slices.Grow((*buf)[:0], int(dataSize+sumsSize))[:dataSize+sumsSize]
	rec := walRecord{
		id:       r.id,
		genStamp: r.genStamp,
		sum:      r.sum,
		offset:   offset,
		data:     (*buf)[:dataSize],
		sums:     (*buf)[dataSize:],
	}

	if err := vfs.ReadFull(r.data, rec.data, offset); err != nil {
		return rec, err
	}
	if err := vfs.ReadFull(r.meta, rec.sums, metaOffset); err != nil {
		return rec, err
	}
	if r.partialChunk.dirty {
		putChunkChecksum(rec.sums, r.partialChunk.chunk-offset/r.sum.chunk, r.partialChunk.crc)
	}

	// After a failed write-back, the page cache may have lost the bytes. Only a sync reports that.
	if r.sum.firstCorruptChunk(rec.data, rec.sums) >= 0 {
		return rec, dfs.Errorf(dfs.Corrupt, "Checksum error in %s", r.id)
	}
	return rec, nil
}

// commitFromFiles commits a replica's bytes from offset on.
func (l *wal) commitFromFiles(r *replica, offset int64, finalize bool) bool {
	buf := walRecordBuffers.Get().(*[]byte)
	defer walRecordBuffers.Put(buf)
	return l.commit(r, func() (walRecord, error) {
		rec, err := r.readWALRecordLocked(offset, buf)
		rec.finalized = finalize
		return rec, err
	})
}

// commit logs a record, and reports whether it is durable. It calls makeRecord only if the log is
// in use. The caller must hold r.io until the replica's files match the record.
func (l *wal) commit(r *replica, makeRecord func() (walRecord, error)) bool {
	if !l.beginCommit() {
		return false
	}
	defer l.users.Done()

	rec, err := makeRecord()
	if err != nil {
		return false
	}
	seg, shared := l.addRecord(r, &rec)
	return seg != nil && shared.Wait(func() error { return l.flush(seg) }) == nil
}

// beginCommit reports whether the log can be used, and creates it if necessary. If the result is
// true, the caller must call l.users.Done.
func (l *wal) beginCommit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed || l.opening || l.s.walSegmentSize.Load() == 0 || l.v.deferred.Load() != nil {
		return false
	}
	if l.segmentSize > 0 {
		l.users.Add(1)
		return true
	}
	if time.Now().Before(l.nextOpen) {
		return false
	}

	l.users.Add(1)
	l.opening = true
	l.mu.Unlock()
	size, err := l.createFiles()
	l.mu.Lock()
	l.opening = false
	if err != nil {
		l.reportError(err)
		l.nextOpen = time.Now().Add(walOpenRetryInterval)
		l.users.Done()
		return false
	}

	l.segmentSize = size
	l.users.Go(l.runCheckpointer)
	return true
}

// createFiles creates the empty segments and returns the size to which each may grow. Together they
// take less than 1% of the volume.
func (l *wal) createFiles() (segmentSize int64, err error) {
	vol := l.v
	usage, err := vol.diskUsage()
	if err != nil {
		return 0, err
	}
	if err := vol.recordFeatureLevel(feature.WriteAheadLogs); err != nil {
		return 0, err
	}

	for _, seg := range []*walSegment{l.active, l.spare} {
		if seg.file != nil {
			continue // created by an earlier attempt
		}
		seg.salt = newWALSalt()
		if seg.file, err = vol.fs.Create(vol.walPath(seg.salt)); err != nil {
			return 0, err
		}
	}
	return max(1, min(l.s.walSegmentSize.Load(), usage.Capacity/256)), vol.fs.SyncDir(vol.pool)
}

// addRecord adds a record to the next batch. It returns the batch's segment and sync, or nil if the
// active segment is full or has failed.
func (l *wal) addRecord(r *replica, rec *walRecord) (*walSegment, *vfs.SharedSync) {
	l.mu.Lock()
	defer l.mu.Unlock()

	seg := l.active
	end := seg.offset + int64(len(seg.batch)) + rec.encodedSize()
	if seg.err != nil || end > l.segmentSize || len(seg.replicas) >= maxWALSegmentReplicas {
		return nil, nil
	}

	if seg.replicas == nil {
		seg.replicas = map[dfs.BlockID]*replica{}
	}
	seg.replicas[r.id] = r
	seg.batch = rec.appendTo(seg.batch, seg.salt, seg.written)
	seg.added++
	l.added++

	if seg.added == 1 || l.isHalfFullLocked() {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	return seg, seg.syncs.Join()
}

// isHalfFullLocked reports whether the active segment is due for a checkpoint. It requires l.mu.
func (l *wal) isHalfFullLocked() bool {
	seg := l.active
	return seg.offset+int64(len(seg.batch)) > l.segmentSize/2 ||
		len(seg.replicas) >= maxWALSegmentReplicas/2
}

// flush writes and syncs a segment's batch. After a failure, nothing more is written to the segment
// until a checkpoint has emptied it.
func (l *wal) flush(seg *walSegment) error {
	l.mu.Lock()
	if err := seg.err; err != nil || len(seg.batch) == 0 { // the previous flush took the records
		l.mu.Unlock()
		return err
	}

	padding := -len(seg.batch) & (walPageSize - 1) // up to the next page boundary
	batch := append(seg.batch, make([]byte, padding)...)
	offset, limit := seg.offset, l.segmentSize
	seg.offset += int64(len(batch))
	seg.written = seg.added
	seg.batch, seg.flushed = seg.flushed[:0], batch
	l.mu.Unlock()

	err := seg.writeAndSync(batch, offset, limit)

	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		seg.err = err
		l.reportError(err)
		return err
	}
	seg.synced = seg.written
	return nil
}

// writeAndSync makes a batch durable. If a small batch extends the file, zeros are written after
// it, up to limit, so that the next syncs need not update the file's metadata.
func (seg *walSegment) writeAndSync(batch []byte, offset, limit int64) error {
	end := offset + int64(len(batch))
	var zeros int64
	if end > seg.allocated && len(batch) <= maxWALPreallocation/8 {
		zeros = max(0, min(offset, maxWALPreallocation, limit-end))
	}
	seg.allocated = max(seg.allocated, end+zeros)

	if _, err := seg.file.WriteAt(batch, offset); err != nil {
		return err
	}
	if err := vfs.ZeroFill(seg.file, end, zeros); err != nil {
		return err
	}
	return seg.file.Sync()
}

// holds reports whether the log may have a record of the block.
func (l *wal) holds(id dfs.BlockID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active.replicas[id] != nil || l.spare.replicas[id] != nil
}

// hasRecords reports whether any replica awaits a checkpoint.
func (l *wal) hasRecords() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.active.replicas)+len(l.spare.replicas) > 0
}

// recordFailedSync makes checkpoints rewrite the block's logged bytes before they sync its files.
func (l *wal) recordFailedSync(id dfs.BlockID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range []*walSegment{l.active, l.spare} {
		if seg.replicas[id] != nil {
			seg.needsRedo.Store(true)
		}
	}
}

// reportError passes err to Config.OnWALError. The caller may hold any lock.
func (l *wal) reportError(err error) {
	if report := l.s.cfg.OnWALError; report != nil {
		l.s.notifier.enqueueCallback(func() { report(fmt.Errorf("%s: %w", l.v.name, err)) })
	}
}
