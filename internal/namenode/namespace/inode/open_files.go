package inode

import (
	"maps"
	"slices"

	"redoubt/dfs"
)

// OpenForWriting opens a file for holder. pendingTruncate is a pending truncate's target length
// plus one, or 0.
//
// The inode stores either the block list's tail or the writer's slot, so the tail moves to the
// writer until CloseAndRemoveFromLease.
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

// addFileToLease adds an open file's writer to holder's lease, creating the lease if necessary. As
// in HDFS, one lease covers all of a client's files.
func (s *Tree) addFileToLease(writerSlot uint32, holder string) {
	l, ok := s.leaseByHolder[holder]
	if !ok {
		holder = string(append([]byte(nil), holder...))
		l = s.leases.Alloc()
		*s.leases.MutableAt(l) = lease{holder: holder, hash: HashString(holder)}
		s.leaseByHolder[holder] = l
	}
	le := s.leases.MutableAt(l)
	le.files++
	w := s.writers.MutableAt(writerSlot)
	w.lease = l
	w.prev = writerSlot
	w.next = writerSlot
	if le.first == 0 {
		le.first = writerSlot
		return
	}
	first := s.writers.MutableAt(le.first)
	w.prev, w.next = first.prev, le.first
	s.writers.MutableAt(first.prev).next = writerSlot
	s.writers.MutableAt(le.first).prev = writerSlot
}

// removeFileFromLease removes an open file's writer from its lease, and drops the lease if it has
// no files left.
func (s *Tree) removeFileFromLease(writerSlot uint32) {
	w := *s.writers.At(writerSlot)
	le := s.leases.MutableAt(w.lease)
	le.files--
	if le.files == 0 {
		delete(s.leaseByHolder, le.holder)
		s.leases.FreeSlot(w.lease)
		return
	}
	s.writers.MutableAt(w.prev).next = w.next
	s.writers.MutableAt(w.next).prev = w.prev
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
func (e Editor) ClearPendingTruncate() {
	s := e.tree
	w := s.writers.MutableAt(s.inodes.At(e.slot).blocksOrChildrenIndex())
	s.sum.Sub(s.hashOpenFileWriter(w))
	w.truncate = 0
	s.sum.Add(s.hashOpenFileWriter(w))
}

// LeaseHolder returns the lease holder of an open file.
func (s *Tree) LeaseHolder(in *Inode) string {
	return s.leases.At(s.writers.At(in.blocksOrChildrenIndex()).lease).holder
}

// ClientMachine returns the host of the client that is writing an open file.
func (s *Tree) ClientMachine(in *Inode) string {
	return s.strings.text[s.writers.At(in.blocksOrChildrenIndex()).machine]
}

// PendingTruncate returns 0 if an open file has no pending truncate, and otherwise the target
// length plus one, possibly with KeepModTimeBit set.
func (s *Tree) PendingTruncate(in *Inode) int64 {
	return s.writers.At(in.blocksOrChildrenIndex()).truncate
}

// NumOpenFiles returns the number of open files, including deleted ones.
func (s *Tree) NumOpenFiles() int { return s.openFileIDs.n }

// NextOpenFile returns the smallest inode ID of an open file above after, or 0 if there is none.
func (s *Tree) NextOpenFile(after uint64) uint64 { return s.openFileIDs.nextAfter(after) }

// NumLeases returns the number of clients that have a file open.
func (s *Tree) NumLeases() int { return len(s.leaseByHolder) }

// LeaseHolders returns the names of the clients that have a file open, sorted.
func (s *Tree) LeaseHolders() []string { return slices.Sorted(maps.Keys(s.leaseByHolder)) }

// NumLeasedFiles returns the number of files that holder has open.
func (s *Tree) NumLeasedFiles(holder string) int {
	l, ok := s.leaseByHolder[holder]
	if !ok {
		return 0
	}
	return int(s.leases.At(l).files)
}

// ForEachLeasedFile calls fn with the ID of each file that holder has open, in no particular order.
func (s *Tree) ForEachLeasedFile(holder string, fn func(dfs.InodeID)) {
	l, ok := s.leaseByHolder[holder]
	if !ok {
		return
	}
	lease := s.leases.At(l)
	i := lease.first
	for range lease.files {
		w := s.writers.At(i)
		fn(dfs.InodeID(s.inodes.At(w.file).id))
		i = w.next
	}
}
