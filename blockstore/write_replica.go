package blockstore

import (
	"encoding/binary"
	"slices"
)

// WriteReplica stores data as a new, finalized and durable replica, and computes its checksums. It
// is equivalent to Create, Write and Finalize, so an error may leave an unfinalized replica.
//
// A small replica is committed to the write-ahead log first. Its files can then be created directly
// in finalized/, because replay completes them after a crash. That saves two renames.
func (s *Store) WriteReplica(o CreateOptions, data []byte) (Replica, error) {
	o.Expected = int64(len(data))
	r, err := s.insertNewReplica(o)
	if err != nil {
		return Replica{}, err
	}
	r.updateSpaceUsageLocked(0, o.Expected)
	rec := walRecord{id: r.id, genStamp: r.genStamp, finalized: true, sum: r.sum, data: data}
	rec.sums = make([]byte, 0, checksumSize*r.sum.chunkCount(rec.end()))
	for chunk := range slices.Chunk(data, int(r.sum.chunk)) {
		rec.sums = binary.BigEndian.AppendUint32(rec.sums, r.sum.computeCRC(chunk))
	}
	isSuitable := r.dir == inRBW && len(data) > 0 && len(data) <= maxWALRecordData
	if isSuitable && r.vol.wal.commit(r, func() (walRecord, error) { return rec, nil }) {
		return s.createLoggedReplicaFiles(r, &rec)
	}
	w, err := s.startNewReplica(r, o)
	if err != nil {
		return Replica{}, err
	}
	defer w.Close()
	if err := w.Write(0, data, rec.sums, true); err != nil {
		return Replica{}, err
	}
	return w.Finalize()
}

// createLoggedReplicaFiles completes a new replica whose record is durable, and unlocks r.io.
func (s *Store) createLoggedReplicaFiles(r *replica, rec *walRecord) (Replica, error) {
	r.dir = inFinalized
	err := r.vol.createFinalizedDirIfMissing(r.id)
	if err == nil {
		err = r.createFiles(rec.data, rec.sums)
	}
	if err != nil {
		return Replica{}, s.discardNewReplica(r, err)
	}
	defer s.unlockReplica(r)
	r.written = rec.end()
	r.mu.Lock()
	r.received = r.written
	err = r.broken // set if the volume has failed or was removed meanwhile
	r.mu.Unlock()
	if err != nil {
		return Replica{}, err
	}
	return r.markFinalizedLocked(), nil
}
