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
	tr, file := e.tree, e.slot
	tr.moveBlockOutOfInode(file)
	in := tr.inodes.mutableInode(file)

	writerSlot := tr.writers.Alloc()
	writer := tr.writers.MutableAt(writerSlot)
	*writer = fileWriter{
		file:     file,
		tail:     in.blocksOrChildrenIndex(),
		machine:  tr.strings.intern(machine),
		truncate: pendingTruncate,
	}
	tr.strings.addRef(writer.machine)

	in.setBlocksOrChildrenIndex(writerSlot)
	in.setFlag(FlagOpen, true)
	tr.openFileIDs.add(in.id)
	tr.addFileToLease(writerSlot, holder)
	tr.sum.Add(tr.hashOpenFileWriter(tr.writers.At(writerSlot)))
}

// addFileToLease adds an open file to holder's lease, creating the lease if necessary. As in HDFS,
// one lease covers all of a client's files.
func (tr *Tree) addFileToLease(writerSlot uint32, holder string) {
	leaseSlot, ok := tr.leaseByHolder[holder]
	if !ok {
		holder = string(append([]byte(nil), holder...))
		leaseSlot = tr.leases.Alloc()
		*tr.leases.MutableAt(leaseSlot) = lease{holder: holder, hash: HashString(holder)}
		tr.leaseByHolder[holder] = leaseSlot
	}

	held := tr.leases.MutableAt(leaseSlot)
	held.files++
	writer := tr.writers.MutableAt(writerSlot)
	writer.lease = leaseSlot
	writer.prev = writerSlot
	writer.next = writerSlot
	if held.first == 0 {
		held.first = writerSlot
		return
	}

	// Insert the writer at the end of the lease's circular list.
	first := tr.writers.MutableAt(held.first)
	writer.prev, writer.next = first.prev, held.first
	tr.writers.MutableAt(first.prev).next = writerSlot
	tr.writers.MutableAt(held.first).prev = writerSlot
}

// removeFileFromLease removes an open file from its lease, and frees the lease if it is then empty.
func (tr *Tree) removeFileFromLease(writerSlot uint32) {
	writer := *tr.writers.At(writerSlot)
	held := tr.leases.MutableAt(writer.lease)
	held.files--
	if held.files == 0 {
		delete(tr.leaseByHolder, held.holder)
		tr.leases.FreeSlot(writer.lease)
		return
	}

	tr.writers.MutableAt(writer.prev).next = writer.next
	tr.writers.MutableAt(writer.next).prev = writer.prev
	if held.first == writerSlot {
		held.first = writer.next
	}
}

// CloseAndRemoveFromLease closes a file and removes it from its holder's lease.
func (e Editor) CloseAndRemoveFromLease() {
	tr, file := e.tree, e.slot
	in := tr.inodes.mutableInode(file)
	writerSlot := in.blocksOrChildrenIndex()
	writer := *tr.writers.At(writerSlot)

	tr.sum.Sub(tr.hashOpenFileWriter(&writer))
	tr.removeFileFromLease(writerSlot)
	tr.strings.dropRef(writer.machine)

	in.setBlocksOrChildrenIndex(writer.tail)
	in.setFlag(FlagOpen, false)
	tr.openFileIDs.remove(in.id)
	tr.writers.FreeSlot(writerSlot)
	e.InlineSingleBlock()
}

// ReassignLease moves an open file to the lease of another holder.
func (e Editor) ReassignLease(holder string) {
	tr := e.tree
	writerSlot := tr.inodes.At(e.slot).blocksOrChildrenIndex()
	tr.sum.Sub(tr.hashOpenFileWriter(tr.writers.At(writerSlot)))
	tr.removeFileFromLease(writerSlot)
	tr.addFileToLease(writerSlot, holder)
	tr.sum.Add(tr.hashOpenFileWriter(tr.writers.At(writerSlot)))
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
		for _, text := range []*string{&m.Node, &m.Storage, &m.Addr, (*string)(&m.Volumes)} {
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
	tr := e.tree
	writer := tr.writers.MutableAt(tr.inodes.At(e.slot).blocksOrChildrenIndex())
	tr.sum.Sub(tr.hashOpenFileWriter(writer))
	change(writer)
	tr.sum.Add(tr.hashOpenFileWriter(writer))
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
	leaseSlot, ok := tr.leaseByHolder[holder]
	if !ok {
		return 0
	}
	return int(tr.leases.At(leaseSlot).files)
}

// ForEachLeasedFile calls fn with the ID of each file that holder has open, in no particular order.
func (tr *Tree) ForEachLeasedFile(holder string, fn func(dfs.InodeID)) {
	leaseSlot, ok := tr.leaseByHolder[holder]
	if !ok {
		return
	}
	held := tr.leases.At(leaseSlot)
	writerSlot := held.first
	for range held.files {
		writer := tr.writers.At(writerSlot)
		fn(dfs.InodeID(tr.inodes.At(writer.file).id))
		writerSlot = writer.next
	}
}
