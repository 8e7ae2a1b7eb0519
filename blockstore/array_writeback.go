package blockstore

import "time"

// arrayWritebackDelay is how long the unsynced bytes of a replica may stay in an array's buffers.
// Unlike the page cache, those do not outlive the process.
const arrayWritebackDelay = 3 * time.Second

// scheduleWritebackLocked arranges for what a client has written to a replica to reach the disks,
// if the volume is an array. It happens even if the writer has gone by then.
func (s *Store) scheduleWritebackLocked(r *replica) {
	if r.vol.redundant != nil && r.dir == inRBW && r.writeback == nil {
		r.writeback = time.AfterFunc(arrayWritebackDelay, func() { s.writeBackReplica(r) })
	}
}

// writeBackReplica syncs the files of a replica that is still unfinished. The data goes first, since
// a checksum that is ahead of its chunk would invalidate the bytes of an earlier write-back.
//
// It stops at the first error. The array remembers a failed sync, and fails the next one too.
func (s *Store) writeBackReplica(r *replica) {
	r.io.Lock()
	defer r.io.Unlock()
	r.writeback = nil
	if _, exists := r.blockReportEntry(); !exists || s.closed.Load() || r.dir != inRBW || !r.dirty {
		return
	}
	names := []string{r.dataPath(), r.metaPath()}
	if r.tail.dirty {
		names = append(names, r.vol.partialChunkChecksumFilePath(r.id))
	}
	for _, name := range names {
		f, err := r.vol.fs.Open(name)
		if err != nil {
			return
		}
		err = f.Sync() // on an array, this also makes the file's name durable
		if f.Close() != nil || err != nil {
			r.syncFailed = true
			return
		}
	}
}
