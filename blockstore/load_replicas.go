package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"

	"redoubt/dfs"
	"redoubt/vfs"
)

// Startup finds replicas by listing directories and comparing file sizes. It reads no file of a
// finalized replica, so a million replicas load in seconds. Only blocks that a crash left in an
// intermediate state are examined:
//
//	rbw/         ---- every block ------------------------> suspects
//	finalized/   ---- one data and one matching meta file -> shard.final  (addReplicaIfMetaSizeMatches)
//	             ---- anything else ----------------------> suspects
//	suspects     ---- recoverReplicaFromFiles, one at a time ------> one replica or none
//
// Volumes, and the directories of each volume, are listed concurrently, which is faster than
// sequential requests to the disk.

// scanWorkers is the number of goroutines that list the directories of one volume.
const scanWorkers = 4

// blockFiles lists the files that a volume holds for one block. Startup uses it only for blocks
// whose write, append or deletion was interrupted by a crash.
type blockFiles struct {
	id    dfs.BlockID
	data  [2]int64 // size of the data file in rbw/ and in finalized/; -1 if absent
	metas []metaFileInfo
	tail  bool
}

type metaFileInfo struct {
	genStamp dfs.GenStamp
	dir      replicaDir
	size     int64
}

// loadVolumes scans all volumes concurrently and loads their replicas.
func (s *Store) loadVolumes() error {
	var wg sync.WaitGroup
	errs := make([]error, len(s.volumes()))
	for i, v := range s.volumes() {
		if v.failureCause() != nil {
			continue
		}
		wg.Go(func() { errs[i] = s.handleStartupError(v, s.loadVolume(v)) })
	}
	wg.Wait()

	for _, v := range s.volumes() { // only now, so that duplicates are compared in the same state
		if v.failureCause() == nil {
			v.lifecycle.Store(volumeInService)
			s.restoreStoppedReplicas(v)
			s.syncQuarantinedDuplicates(v)
		}
	}
	return errors.Join(errs...)
}

// syncQuarantinedDuplicates makes durable what the loading of volumes has moved to v's quarantine.
func (s *Store) syncQuarantinedDuplicates(v *volume) {
	if err := v.runUnlessStalled(v.syncQuarantine); err != nil {
		_ = s.handleIOError(v, "sync the quarantine", err) // probes the volume
	}
}

// handleStartupError fails a volume that could not be opened or loaded. If err is not the volume's
// fault, it returns the error with which Open fails instead.
func (s *Store) handleStartupError(v *volume, err error) error {
	switch {
	case isConfigError(err):
		return err
	case isOutOfDescriptors(err):
		return fmt.Errorf("blockstore: %s: %w; raise the limit on open files (ulimit -n)", v.name, err)
	case err != nil:
		s.failVolume(v, v.addRemedy(err))
	}
	return nil
}

// loadVolume loads the replicas of one volume. It lists rbw/ first, because a block with files in
// rbw/ needs crash recovery even if it also has files in finalized/.
func (s *Store) loadVolume(v *volume) error {
	defer s.finishLoading(v)

	replayed, replayErr := v.wal.replay()
	// A shortage need not fail the volume, once it is known which replicas the log holds.
	canDeferReplay := replayed.isScanned && isOutOfResources(replayErr)
	if replayErr != nil && !canDeferReplay {
		return fmt.Errorf("replay the write-ahead log: %w", replayErr)
	}

	suspects, err := s.listRBWFilesByBlock(v)
	if err != nil {
		return err
	}
	for _, r := range replayed.unreplayed { // their sizes may match although their bytes are lost
		if suspects[r.id] == nil {
			suspects[r.id] = &blockFiles{id: r.id, data: [2]int64{-1, -1}}
		}
	}

	subdirs, err := v.listFinalizedDirs()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for w := range scanWorkers {
		wg.Go(func() {
			for i := w; i < len(subdirs); i += scanWorkers {
				if err := s.scanFinalizedDir(v, subdirs[i], suspects, &mu); err != nil {
					mu.Lock()
					errs = append(errs, err)
					mu.Unlock()
					return
				}
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	if err := s.recoverSuspects(v, suspects, replayed.unreplayed, replayErr); err != nil {
		return err
	}
	if err := s.loadCorruptionMarkerFiles(v); err != nil {
		return err
	}

	// Remove the log only after the verification, so that a crash repeats it.
	if replayed.wasInUse {
		if err := s.recoverNewestSmallReplicas(v, subdirs); err != nil {
			return err
		}
	}
	if replayErr == nil {
		s.removeReplayedSegments(v, replayed)
	}
	return nil
}

// listFinalizedDirs returns the leaf directories under finalized/.
func (v *volume) listFinalizedDirs() (leaves []string, err error) {
	root := v.pool + "/finalized"
	tops, err := v.fs.ReadDir(root)
	if err != nil {
		return nil, err
	}
	for _, top := range tops {
		if !top.Dir {
			continue
		}
		subs, err := v.fs.ReadDir(path.Join(root, top.Name))
		if err != nil {
			return nil, err
		}
		for _, sub := range subs {
			if sub.Dir {
				leaves = append(leaves, top.Name+"/"+sub.Name)
			}
		}
	}
	return leaves, nil
}

// sweepReplicaDir lists a directory of replicas, and removes the temporary files that an
// interrupted Publish of a meta file has left there.
func (v *volume) sweepReplicaDir(dir string) ([]vfs.Entry, error) {
	entries, err := v.fs.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, ".blk_") && strings.Contains(e.Name, metaSuffix) {
			_ = v.fs.Remove(path.Join(dir, e.Name)) // a failed removal is retried at the next start
		}
	}
	return entries, err
}

// listRBWFilesByBlock returns the files under rbw/, grouped by block.
func (s *Store) listRBWFilesByBlock(v *volume) (map[dfs.BlockID]*blockFiles, error) {
	entries, err := v.sweepReplicaDir(v.pool + "/rbw")
	if err != nil {
		return nil, err
	}
	suspects := map[dfs.BlockID]*blockFiles{}
	for _, e := range entries {
		suspects = indexFileByBlockID(suspects, e, inRBW)
	}
	return suspects, nil
}

// indexFileByBlockID adds a file to its block's entry in blocks, and returns the updated map.
func indexFileByBlockID(blocks map[dfs.BlockID]*blockFiles, e vfs.Entry, dir replicaDir) map[dfs.BlockID]*blockFiles {
	p := parseBlockFileName(e.Name)
	if p.kind == otherFile || e.Dir {
		return blocks
	}
	f := blocks[p.id]
	if f == nil {
		f = &blockFiles{id: p.id, data: [2]int64{-1, -1}}
		blocks[p.id] = f
	}
	switch p.kind {
	case dataFile:
		f.data[dir] = e.Size
	case metaFile:
		f.metas = append(f.metas, metaFileInfo{p.genStamp, dir, e.Size})
	case tailFile:
		f.tail = true
	}
	return blocks
}

// scanFinalizedDir loads the replicas of one directory under finalized/, and collects blocks with
// missing or mismatched files for crash recovery.
//
// It checks only names and sizes, so that a DataNode with millions of replicas starts in seconds.
// The scrub verifies the contents.
func (s *Store) scanFinalizedDir(v *volume, subdir string, suspects map[dfs.BlockID]*blockFiles, suspectsMu *sync.Mutex) error {
	// A killed process may have left names that are not durable, and the NameNode will count them.
	dir := v.pool + "/finalized/" + subdir
	if err := v.fs.SyncDir(dir); err != nil && !isDiskFull(err) {
		return err
	}

	entries, err := v.sweepReplicaDir(dir)
	if err != nil {
		return err
	}
	for i := 0; i < len(entries); {
		p := parseBlockFileName(entries[i].Name)
		if p.kind == otherFile || entries[i].Dir {
			i++
			continue
		}

		// Sorting by name keeps a block's files adjacent: blk_1 and blk_1_5.meta precede blk_10.
		run := i + 1
		for run < len(entries) && isFileOfBlock(entries[run].Name, p.id) {
			run++
		}
		group := entries[i:run]
		i = run

		if v.blockSubdir(p.id) != subdir {
			s.reportCorruptReplica(
				v,
				dfs.Block{ID: p.id},
				fmt.Errorf("blockstore: %s/%s is not in its directory %s", subdir, group[0].Name, v.blockSubdir(p.id)),
			)
			continue
		}
		if s.addReplicaIfMetaSizeMatches(v, group, suspects, suspectsMu) {
			continue
		}
		suspectsMu.Lock()
		for _, e := range group {
			indexFileByBlockID(suspects, e, inFinalized)
		}
		suspectsMu.Unlock()
	}
	return nil
}

func isFileOfBlock(name string, id dfs.BlockID) bool {
	p := parseBlockFileName(name)
	return p.kind != otherFile && p.id == id
}

// addReplicaIfMetaSizeMatches loads a finalized replica if the block has exactly one data file and
// one meta file, and their sizes agree. Otherwise it returns false.
func (s *Store) addReplicaIfMetaSizeMatches(v *volume, filesOfBlock []vfs.Entry, suspects map[dfs.BlockID]*blockFiles, suspectsMu *sync.Mutex) bool {
	if len(filesOfBlock) != 2 {
		return false
	}
	a, b := parseBlockFileName(filesOfBlock[0].Name), parseBlockFileName(filesOfBlock[1].Name)
	if a.kind != dataFile || b.kind != metaFile {
		return false
	}

	suspectsMu.Lock()
	_, known := suspects[a.id]
	suspectsMu.Unlock()
	dataSize, metaSize := filesOfBlock[0].Size, filesOfBlock[1].Size
	if known || metaSize == metaHeaderSize || dataSize+metaSize != dataAndMetaFileSize(dataSize) {
		return false
	}

	s.addFinalizedReplica(v, a.id, b.genStamp, dataSize, false)
	return true
}

// addFinalizedReplica adds a finalized replica to the replica map, unless another volume has a
// replica of the block that takes precedence, such as one with a newer generation stamp.
func (s *Store) addFinalizedReplica(v *volume, id dfs.BlockID, genStamp dfs.GenStamp, length int64, corrupt bool) {
	s.duplicatesMu.Lock()
	defer s.duplicatesMu.Unlock()
	if !s.resolveDuplicateReplicaLocked(v, id, genStamp, dfs.ReplicaFinalized, length) {
		return
	}
	sh := s.shardForBlock(id)
	sh.mu.Lock()
	e := finalizedEntry{genStamp: genStamp, length: length, vol: v.index, corrupt: corrupt}
	s.putFinalizedReplicaLocked(sh, id, e)
	sh.mu.Unlock()
	v.replicas.Add(1)
	v.used.Add(dataAndMetaFileSize(length))
}

// resolveDuplicateReplicaLocked chooses between a replica found on volume v and any replica of the
// same block on another volume. It quarantines the loser and reports whether v's replica won. It
// prefers the newer generation stamp, then a finalized replica, then the longer one, then the one
// likelier to be intact. Volumes are scanned concurrently, so the result must not depend on scan
// order. The caller must hold s.duplicatesMu.
//
// Duplicates arise from a volume that returns, a crash during a move, or files copied by hand
// (TestDuplicateReplicasOnTwoVolumes).
func (s *Store) resolveDuplicateReplicaLocked(v *volume, id dfs.BlockID, genStamp dfs.GenStamp, state dfs.ReplicaState, length int64) bool {
	have, ok := s.getLoadedReplica(id)
	if !ok {
		return true
	}

	wins := genStamp > have.Block.GenStamp
	if genStamp == have.Block.GenStamp {
		wins = state < have.State || (state == have.State && length > have.Block.Length)
		if state == dfs.ReplicaFinalized && have.State == state && length == have.Block.Length {
			wins = s.isDuplicateReplicaBetter(v, have)
		}
		// A volume that is added at run time disturbs no write or recovery of the same replica.
		isIdle := have.State == dfs.ReplicaFinalized || have.State == dfs.ReplicaRWR
		wins = wins && (v.lifecycle.Load() != volumeLoading || isIdle)
	}

	// If a replica cannot be quarantined, RetryDeletions tries again.
	if wins {
		if old, _ := s.lookupAndLockReplicaEvenIfBroken(id); old != nil {
			_ = s.displaceReplica(old)
		}
		if _, remains := s.getLoadedReplica(id); !remains { // its checkpoint may have failed
			return true
		}
	}

	dir := inFinalized
	if state != dfs.ReplicaFinalized {
		dir = inRBW
	}
	_ = v.quarantineReplica(dfs.Block{ID: id, GenStamp: genStamp}, dir)
	return false
}

// isDuplicateReplicaBetter reports whether v's copy of a finalized replica is likelier to be intact
// than the copy already loaded. Comparing checksums would take hours for a whole disk.
//
// A copy that is known to be corrupt loses. Otherwise a copy in service stays, and at startup the
// later copy wins, because it replaced one that was offline or corrupt.
func (s *Store) isDuplicateReplicaBetter(v *volume, loaded Replica) bool {
	duplicate, err := v.fs.Stat(v.dataPath(loaded.Block.ID, inFinalized))
	held := s.findHealthyVolumeOfReplica(loaded)
	switch {
	case err != nil, held == nil, v.hasCorruptionMarker(loaded.Block.ID):
		return false
	case loaded.Corrupt, held.hasCorruptionMarker(loaded.Block.ID):
		return true
	case v.lifecycle.Load() == volumeLoading:
		return false
	}
	other, err := held.fs.Stat(held.dataPath(loaded.Block.ID, inFinalized))
	return err != nil || duplicate.ModTime.After(other.ModTime)
}

// recoverReplicaFromFiles builds at most one replica from the files that a crash left of a block.
//
// Files are synced before they are renamed, and the meta file is renamed first, so all names that
// exist refer to the same contents:
//
//	rbw/ data  meta    finalized/ data  meta    replica state
//	       x     x                               being written
//	       x                               x     being written: finalize had begun
//	             x                   x           being written: append had begun
//	                                 x     x     finalized
//	       x     x                   x     x     finalized: the old names reappeared
//
// The meta file with the highest generation stamp is the current one.
func (s *Store) recoverReplicaFromFiles(v *volume, f *blockFiles) error {
	best := f.indexOfNewestMetaFile()
	hasData := f.data[inFinalized] >= 0 || f.data[inRBW] >= 0
	if best < 0 || !hasData {
		return s.quarantineUnpairedBlockFiles(v, f)
	}

	dir := f.metas[best].dir
	if f.data[dir] < 0 {
		dir = inFinalized + inRBW - dir // the other directory: only one file was moved
	}
	// After any other error, the replica is found to be corrupt below.
	if err := v.addMissingChecksums(f.id, &f.metas[best], dir); isOutOfResources(err) {
		return err
	}

	m := f.metas[best]
	if m.dir == inFinalized && dir == inFinalized {
		size := f.data[inFinalized]
		err := v.validateMetaFileSize(f.id, m, size)
		if isOutOfResources(err) {
			return err
		}
		if err != nil && f.data[inRBW] < 0 {
			s.reportCorruptReplica(v, dfs.Block{ID: f.id, GenStamp: m.genStamp, Length: size}, err)
		}

		if lerr := s.removeOutdatedReplicaFiles(v, f, best, inFinalized, size); lerr != nil {
			return lerr
		}
		s.addFinalizedReplica(v, f.id, m.genStamp, size, err != nil)
		return nil
	}
	return s.recoverRBW(v, f, best, dir)
}

// indexOfNewestMetaFile returns the index of the meta file with the highest generation stamp, or -1
// if there is none. On a tie it prefers the one in finalized/.
func (f *blockFiles) indexOfNewestMetaFile() int {
	best := -1
	for i, m := range f.metas {
		winsTie := m.dir == inFinalized && f.data[inFinalized] >= 0
		if best < 0 || m.genStamp > f.metas[best].genStamp ||
			(m.genStamp == f.metas[best].genStamp && winsTie) {
			best = i
		}
	}
	return best
}

// validateMetaFileSize returns an error if a meta file's size does not fit its data file's size.
func (v *volume) validateMetaFileSize(id dfs.BlockID, m metaFileInfo, dataSize int64) error {
	if m.size == dataAndMetaFileSize(dataSize)-dataSize {
		return nil
	}
	h, err := vfs.ReadFile(v.fs, v.metaPath(id, m.genStamp, m.dir), 1<<40)
	if err != nil {
		return err
	}
	sum, err := parseMetaHeader(h)
	if err == nil && sum.metaFileSize(dataSize) != m.size {
		err = fmt.Errorf("blockstore: %s has %d bytes and checksums of %d chunks of %d bytes", id, dataSize, (m.size-metaHeaderSize)/checksumSize, sum.chunk)
	}
	return err
}

// quarantineUnpairedBlockFiles quarantines a data file without a meta file, or the reverse. The
// usual cause is a crash during creation or deletion, so it is not reported as corruption; the next
// block report omits the replica.
//
// The files are not deleted, because the missing half may have been lost rather than never written.
func (s *Store) quarantineUnpairedBlockFiles(v *volume, f *blockFiles) error {
	for dir, size := range f.data {
		if size < 0 {
			continue
		}
		if err := v.quarantineFile(v.dataPath(f.id, replicaDir(dir))); err != nil {
			return err
		}
	}
	for _, m := range f.metas {
		if err := v.quarantineFile(v.metaPath(f.id, m.genStamp, m.dir)); err != nil {
			return err
		}
	}
	if f.tail && len(v.quarantine.listFiles(f.id)) > 0 {
		return v.quarantineFile(v.partialChunkChecksumFilePath(f.id))
	}
	return v.removePartialChunkChecksumFile(f)
}

func (v *volume) removePartialChunkChecksumFile(f *blockFiles) error {
	if !f.tail {
		return nil
	}
	err := v.fs.Remove(v.partialChunkChecksumFilePath(f.id))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return err
}

// removeOutdatedReplicaFiles deletes the extra copies of a replica's files that a crash left
// behind, after startup has chosen which files to use. A copy that is longer than the replica's
// verified length may hold unique data, so it is quarantined instead. For example, with generation
// stamp 7 and 900 verified bytes in rbw/:
//
//	finalized/ has stamp 6, 800 bytes     deleted: the replica contains them
//	finalized/ has stamp 6, 2000 bytes    quarantined: bytes 900 to 2000 may be unique
func (s *Store) removeOutdatedReplicaFiles(v *volume, f *blockFiles, keepMetaIndex int, dataDir replicaDir, verifiedLen int64) error {
	discard := func(size int64, name string) error {
		if size <= verifiedLen {
			return v.fs.Remove(name)
		}
		return v.quarantineFile(name)
	}

	other := inFinalized + inRBW - dataDir
	size := f.data[other]
	for i, m := range f.metas {
		if i == keepMetaIndex {
			continue
		}
		if err := discard(size, v.metaPath(f.id, m.genStamp, m.dir)); err != nil {
			return err
		}
	}
	if size >= 0 {
		if err := discard(size, v.dataPath(f.id, other)); err != nil {
			return err
		}
	}
	if dataDir == inFinalized {
		return v.removePartialChunkChecksumFile(f)
	}
	return nil
}

// reportUnverifiedTrailingData calls Config.OnTruncated if an unfinalized replica's files end in
// bytes that could not be verified against checksums.
func (s *Store) reportUnverifiedTrailingData(r *replica, dataFileSize, numChecksums int64) {
	r.endFailsChecksum = dataFileSize > r.written || numChecksums > r.sum.chunkCount(r.written)
	if s.cfg.OnTruncated == nil || !r.endFailsChecksum {
		return
	}
	bad := CorruptReplica{
		Block:   dfs.Block{ID: r.id, GenStamp: r.genStamp, Length: r.written},
		Storage: r.vol.storage,
		Err: fmt.Errorf(
			"blockstore: %s: only %d bytes match their checksums; the replica has %d bytes and checksums of %d chunks",
			r.vol.dataPath(r.id, inRBW),
			r.written,
			dataFileSize,
			numChecksums,
		),
	}
	s.notifier.enqueueCallback(func() { s.cfg.OnTruncated(bad) })
}

// recoverRBW loads a replica found in rbw/ at startup as RWR (waiting for recovery), up to its last
// valid checksum. If a crash left one of its files in finalized/, that file is moved back first.
func (s *Store) recoverRBW(v *volume, f *blockFiles, metaIndex int, dataDir replicaDir) error {
	m := f.metas[metaIndex]
	if dataDir == inFinalized {
		if err := v.fs.Rename(v.dataPath(f.id, inFinalized), v.dataPath(f.id, inRBW)); err != nil {
			return err
		}
		f.data[inRBW], f.data[inFinalized] = f.data[inFinalized], -1
	}
	if m.dir == inFinalized {
		if err := v.fs.Rename(v.metaPath(f.id, m.genStamp, inFinalized), v.metaPath(f.id, m.genStamp, inRBW)); err != nil {
			return err
		}
	}
	if dataDir == inFinalized || m.dir == inFinalized {
		if err := v.fs.SyncDir(v.pool + "/rbw"); err != nil {
			return err
		}
	}

	r := &replica{id: f.id, vol: v, onDisk: onDisk{dir: inRBW, mayHaveExcess: true}, status: status{genStamp: m.genStamp, state: dfs.ReplicaRWR}}
	switch err := r.recoverLengthFromChecksums(); {
	case isOutOfResources(err):
		return err
	case errors.As(err, new(*fs.PathError)):
		// Each access tries to read it again. Until that succeeds, recovery proceeds without it.
		s.reportCorruptReplica(v, dfs.Block{ID: f.id, GenStamp: m.genStamp}, err)
		r.broken = &dfs.Error{Kind: dfs.ReplicaNotFound, Op: "load", Path: r.dataPath(), Err: err}
		r.received, r.acked = f.data[inRBW], f.data[inRBW]
	case err != nil:
		return s.quarantineUnpairedBlockFiles(v, f) // the meta file has no valid header, so the replica was never synced
	default:
		s.reportUnverifiedTrailingData(r, f.data[inRBW], (m.size-metaHeaderSize)/checksumSize)
	}

	if err := s.removeOutdatedReplicaFiles(v, f, metaIndex, inRBW, r.written); err != nil {
		return err
	}

	s.duplicatesMu.Lock()
	defer s.duplicatesMu.Unlock()
	if !s.resolveDuplicateReplicaLocked(v, f.id, m.genStamp, dfs.ReplicaRWR, r.written) {
		return nil
	}
	if err := s.insertReplica(r); err != nil {
		return err
	}
	r.updateSpaceUsageLocked(r.written, r.written)
	r.io.Unlock()
	return nil
}
