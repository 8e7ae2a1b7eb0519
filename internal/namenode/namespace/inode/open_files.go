package inode

import (
	"maps"
	"slices"
	"unique"

	"redoubt/dfs"
	"redoubt/internal/protocol/blockrecovery"
)

// OpenForWriting marks the file as under construction and adds it to holder's lease.
// pendingTruncate is the target length plus one if the file is opened for a truncate, and otherwise
// 0.
func (e Editor) OpenForWriting(holder, machine string, pendingTruncate int64) {
	s, file := e.tree, e.slot
	s.moveBlockOutOfInode(file)
	in := s.inodes.mutableInode(file)
	i := s.writers.Alloc()
	w := s.writers.MutableAt(i)
	*w = fileWriter{file: file, tail: in.blocksOrChildrenIndex(), machine: s.strings.intern(machine), truncate: pendingTruncate}
	s.strings.addRef(w.machine)
	in.setBlocksOrChildrenIndex(i)
	in.setFlag(FlagOpen, true)
	s.openFileIDs.add(in.id)
	s.addFileToLease(i, holder)
	s.sum.Add(s.hashOpenFileWriter(s.writers.At(i)))
}

// addFileToLease adds an open file to holder's lease, creating the lease if necessary. As in HDFS,
// one lease covers all of a client's files.
func (tr *Tree) addFileToLease(writerSlot uint32, holder string) {
	l, ok := tr.leaseByHolder[holder]
	if !ok {
		holder = string(append([]byte(nil), holder...))
		l = tr.leases.Alloc()
		*tr.leases.MutableAt(l) = lease{holder: holder, hash: HashString(holder)}
		tr.leaseByHolder[holder] = l
	}
	le := tr.leases.MutableAt(l)
	le.files++
	w := tr.writers.MutableAt(writerSlot)
	w.lease = l
	w.prev = writerSlot
	w.next = writerSlot
	if le.first == 0 {
		le.first = writerSlot
		return
	}
	first := tr.writers.MutableAt(le.first)
	w.prev, w.next = first.prev, le.first
	tr.writers.MutableAt(first.prev).next = writerSlot
	tr.writers.MutableAt(le.first).prev = writerSlot
}

// removeFileFromLease removes an open file from its lease, and frees the lease if it is then empty.
func (tr *Tree) removeFileFromLease(writerSlot uint32) {
	w := *tr.writers.At(writerSlot)
	le := tr.leases.MutableAt(w.lease)
	le.files--
	if le.files == 0 {
		delete(tr.leaseByHolder, le.holder)
		tr.leases.FreeSlot(w.lease)
		return
	}
	tr.writers.MutableAt(w.prev).next = w.next
	tr.writers.MutableAt(w.next).prev = w.prev
	if le.first == writerSlot {
		le.first = w.next
	}
}

// CloseAndRemoveFromLease closes a file and removes it from its holder's lease.
func (e Editor) CloseAndRemoveFromLease() {
	s, file := e.tree, e.slot
	in := s.inodes.mutableInode(file)
	i := in.blocksOrChildrenIndex()
	w := *s.writers.At(i)
	s.sum.Sub(s.hashOpenFileWriter(&w))
	s.removeFileFromLease(i)
	s.strings.dropRef(w.machine)
	in.setBlocksOrChildrenIndex(w.tail)
	in.setFlag(FlagOpen, false)
	s.openFileIDs.remove(in.id)
	s.writers.FreeSlot(i)
	e.InlineSingleBlock()
}

// ReassignLease moves an open file to the lease of another holder.
func (e Editor) ReassignLease(holder string) {
	s := e.tree
	w := s.inodes.At(e.slot).blocksOrChildrenIndex()
	s.sum.Sub(s.hashOpenFileWriter(s.writers.At(w)))
	s.removeFileFromLease(w)
	s.addFileToLease(w, holder)
	s.sum.Add(s.hashOpenFileWriter(s.writers.At(w)))
}

// ClearPendingTruncate records that an open file no longer waits for the recovery of a truncated
// block.
func (e Editor) ClearPendingTruncate() { e.updateWriter(func(w *fileWriter) { w.truncate = 0 }) }

// SetPipeline records the DataNodes that an open file's block is being written to.
func (e Editor) SetPipeline(block dfs.BlockID, members []blockrecovery.Member) {
	if len(members) == 0 {
		block = 0
	}
	e.updateWriter(func(w *fileWriter) {
		if block != w.pipelineBlock {
			w.closedLength = 0
		}
		w.pipelineBlock, w.pipeline = block, ClonePipeline(members)
	})
}

// SetClosedLength records the length that the pipeline's block had when an append reopened it. It
// does nothing if the file has no pipeline.
func (e Editor) SetClosedLength(length int64) {
	e.updateWriter(func(w *fileWriter) {
		if w.pipelineBlock != 0 {
			w.closedLength = length
		}
	})
}

// ClonePipeline returns a deep copy of members, whose strings may point into a record. The copies
// share their strings, since many open files have the same few DataNodes.
func ClonePipeline(members []blockrecovery.Member) []blockrecovery.Member {
	if len(members) == 0 {
		return nil
	}
	pipeline := make([]blockrecovery.Member, len(members))
	for i, m := range members {
		for _, text := range []*string{&m.Node, &m.Storage, &m.Addr} {
			*text = unique.Make(*text).Value()
		}
		pipeline[i] = m
	}
	return pipeline
}

// SetRecoveryID records the ID of an open file's latest lease recovery, or 0 once it has ended.
func (e Editor) SetRecoveryID(id dfs.GenStamp) {
	e.updateWriter(func(w *fileWriter) { w.recoveryID = id })
}

// updateWriter changes the state of an open file, and keeps the digest current.
func (e Editor) updateWriter(change func(*fileWriter)) {
	s := e.tree
	w := s.writers.MutableAt(s.inodes.At(e.slot).blocksOrChildrenIndex())
	s.sum.Sub(s.hashOpenFileWriter(w))
	change(w)
	s.sum.Add(s.hashOpenFileWriter(w))
}

// Pipeline returns the DataNodes that a block of an open file is being written to, or nil if they
// are unknown. The result must not be modified.
func (tr *Tree) Pipeline(in *Inode, block dfs.BlockID) []blockrecovery.Member {
	if w := tr.writers.At(in.blocksOrChildrenIndex()); w.pipelineBlock == block {
		return w.pipeline
	}
	return nil
}

// ClosedLength returns the length that a block of an open file had when an append reopened it, or 0
// if none is recorded.
func (tr *Tree) ClosedLength(in *Inode, block dfs.BlockID) int64 {
	if w := tr.writers.At(in.blocksOrChildrenIndex()); w.pipelineBlock == block {
		return w.closedLength
	}
	return 0
}

// RecoveryID returns the ID of an open file's latest lease recovery, or 0.
func (tr *Tree) RecoveryID(in *Inode) dfs.GenStamp {
	return tr.writers.At(in.blocksOrChildrenIndex()).recoveryID
}

// LeaseHolder returns the lease holder of an open file.
func (tr *Tree) LeaseHolder(in *Inode) string {
	return tr.leases.At(tr.writers.At(in.blocksOrChildrenIndex()).lease).holder
}

// ClientMachine returns the host of the client that is writing an open file.
func (tr *Tree) ClientMachine(in *Inode) string {
	return tr.strings.text[tr.writers.At(in.blocksOrChildrenIndex()).machine]
}

// PendingTruncate returns 0 if an open file has no pending truncate, and otherwise the target
// length plus one, possibly with KeepModTimeBit set.
func (tr *Tree) PendingTruncate(in *Inode) int64 {
	return tr.writers.At(in.blocksOrChildrenIndex()).truncate
}

// NumOpenFiles returns the number of open files, including deleted ones.
func (tr *Tree) NumOpenFiles() int { return tr.openFileIDs.n }

// NextOpenFile returns the smallest ID of an open file that exceeds the given inode ID, or 0 if
// none.
func (tr *Tree) NextOpenFile(after uint64) uint64 { return tr.openFileIDs.nextAfter(after) }

// NumLeases returns the number of clients that have a file open.
func (tr *Tree) NumLeases() int { return len(tr.leaseByHolder) }

// LeaseHolders returns the names of the clients that have a file open, sorted.
func (tr *Tree) LeaseHolders() []string { return slices.Sorted(maps.Keys(tr.leaseByHolder)) }

// NumLeasedFiles returns the number of files that holder has open.
func (tr *Tree) NumLeasedFiles(holder string) int {
	l, ok := tr.leaseByHolder[holder]
	if !ok {
		return 0
	}
	return int(tr.leases.At(l).files)
}

// ForEachLeasedFile calls fn with the ID of each file that holder has open, in no particular order.
func (tr *Tree) ForEachLeasedFile(holder string, fn func(dfs.InodeID)) {
	l, ok := tr.leaseByHolder[holder]
	if !ok {
		return
	}
	lease := tr.leases.At(l)
	i := lease.first
	for range lease.files {
		w := tr.writers.At(i)
		fn(dfs.InodeID(tr.inodes.At(w.file).id))
		i = w.next
	}
}
