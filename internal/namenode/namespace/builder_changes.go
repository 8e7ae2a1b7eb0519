package namespace

import (
	"errors"
	"fmt"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// This file holds the methods of Builder that change a loaded tree. They take the IDs of live
// inodes, and times between 0 and inode.MaxTime.

// Create creates a directory, or a file that is open if writer is not nil.
func (b *Builder) Create(dir uint64, name string, id uint64, attrs *Attrs, writer *Writer) error {
	if b.Type(dir) != dfs.TypeDirectory || b.Child(dir, name) != 0 {
		return errors.New("it already exists, or its parent is not a directory")
	}

	editor, err := b.addUnplacedInode(id, name, attrs, writer)
	if err != nil {
		return err
	}

	tree := &b.s.tree
	tree.AttachInode(editor.Slot(), tree.SlotByID(dir), name)
	tree.AdvanceModTime(tree.SlotByID(dir), attrs.ModTime)
	return nil
}

// SetAttrs replaces an inode's attributes. Its type and erasure coding policy must not change.
func (b *Builder) SetAttrs(id uint64, attrs *Attrs) {
	old := b.Attrs(id)
	editor := b.s.tree.EditInode(b.s.tree.SlotByID(id), inode.Update)
	editor.SetMetadata(attrs.Metadata)
	b.putACLAndXAttrs(editor, attrs)
	if old.Type != dfs.TypeDirectory || attrs.Quotas == old.Quotas {
		return
	}

	b.s.history.saveQuotasBeforeChange(id)
	editor.SetQuota(attrs.Quotas.Names, attrs.Quotas.Space)
	if attrs.Quotas.Types != old.Quotas.Types {
		editor.SetStorageTypeQuotas(attrs.Quotas.Types)
	}
}

// LastSnapshot returns the number of the most recently created snapshot, or 0.
func (b *Builder) LastSnapshot() uint64 { return b.s.history.snap.lastNumber }

// AdvanceModTimeRetroactively sets an inode's modification time, unless it is already later. The
// new time also applies to the snapshots after the given one.
func (b *Builder) AdvanceModTimeRetroactively(id uint64, time int64, afterSnapshot uint64) {
	if time <= b.inodeByID(id).ModTime() {
		return
	}

	b.s.tree.AdvanceModTime(b.s.tree.SlotByID(id), time)
	versions, _ := b.s.history.snap.versions.Get(id)
	for i := versionIndexForSnapshot(versions, afterSnapshot+1); i < len(versions); i++ {
		b.s.history.modifyInodeVersion(id, i, func(v *inodeVersion) { v.modTime = time })
	}
}

// Delete deletes a subtree.
func (b *Builder) Delete(id uint64, time int64) error {
	parent, name := b.Location(id)
	if parent == 0 {
		return errors.New("the root can't be deleted")
	}

	edit := op.Delete{Head: op.Head{Time: time}, Parent: dfs.InodeID(parent), Name: name, Recursive: true}
	_, err := b.s.deleteInode(&edit)
	b.finishDeletes()
	return err
}

// Move moves an inode into a directory, replacing a file or empty directory of that name.
func (b *Builder) Move(id, dir uint64, name string, time int64) error {
	tree := &b.s.tree
	edit := op.Rename{Head: op.Head{Time: time}, DstName: name, Overwrite: true}
	plan := renamePlan{src: tree.SlotByID(id), dir: tree.SlotByID(dir)}
	plan.dst = tree.LookupChild(plan.dir, name)

	switch {
	case plan.src == plan.dst:
		return nil
	case b.Type(dir) != dfs.TypeDirectory || tree.IsAncestorOrSelf(plan.src, plan.dir):
		return errors.New("the destination's parent is a file, or lies below the source")
	case plan.dst != 0:
		if err := b.s.checkRenameOverwrite(plan, edit.Overwrite); err != nil {
			return err
		}
		if err := b.s.history.checkNoSnapshotsBelow(plan.dst); err != nil {
			return err
		}
	}
	if err := checkStorableName(name); err != nil {
		return err
	}

	b.s.executeRename(&edit, plan)
	b.finishDeletes()
	return nil
}

// resolveFile returns the slot of a file, which must be open or closed as specified.
func (b *Builder) resolveFile(id uint64, open bool) (uint32, error) {
	switch in := b.inodeByID(id); {
	case !in.IsFile():
		return 0, errors.New("it is not a file")
	case open && !in.HasFlag(inode.FlagOpen):
		return 0, errors.New("the file is not open")
	case !open && in.HasFlag(inode.FlagOpen):
		return 0, errors.New("the file is open")
	}
	return b.s.tree.SlotByID(id), nil
}

// Concat moves the blocks of the sources to the end of the target, and deletes the sources.
func (b *Builder) Concat(target uint64, sources []uint64, time int64) error {
	var slots []uint32
	for _, id := range slices.Concat([]uint64{target}, sources) {
		slot, err := b.resolveFile(id, false)
		if err != nil {
			return err
		}
		if slices.Contains(slots, slot) ||
			!b.inodeByID(target).CouldHaveHadRedundancy(b.inodeByID(id).Redundancy()) {
			return errors.New("a source is listed twice, or has another erasure coding policy")
		}
		slots = append(slots, slot)
	}

	b.s.concatFiles(slots[0], slots[1:], time)
	return nil
}

// Append reopens a file, and also its last block unless that is full or newBlock is set.
func (b *Builder) Append(id uint64, writer Writer, newBlock bool) (*op.AppendResult, error) {
	slot, err := b.resolveFile(id, false)
	if err != nil {
		return nil, err
	}
	edit := &op.Append{Holder: writer.Holder, Machine: writer.Machine, NewBlock: newBlock}
	return b.s.reopenFile(slot, edit), nil
}

// ReassignLease transfers an open file to another lease holder.
func (b *Builder) ReassignLease(id uint64, holder string) error {
	return b.s.reassignLease(&op.ReassignLease{File: dfs.InodeID(id), Holder: holder})
}

// AddBlock completes an open file's last block, which becomes previous unless that is the zero
// Block, and adds a block that is under construction.
func (b *Builder) AddBlock(id uint64, previous, next dfs.Block) error {
	slot, err := b.resolveFile(id, true)
	if err != nil {
		return err
	}

	editor, last := b.s.tree.EditInode(slot, inode.WriterUpdate), b.s.tree.LastBlockRef(slot)
	if previous != (dfs.Block{}) {
		if err := b.updateBlock(editor, last, previous); err != nil {
			return err
		}
	}
	if err := b.admitNewBlock(slot, next); err != nil {
		return err
	}

	editor.CompleteBlock(last)
	editor.AppendBlock(next, protocol.BlockUnderConstruction)
	return nil
}

func (b *Builder) updateBlock(editor inode.Editor, ref uint32, block dfs.Block) error {
	if ref == 0 || b.s.tree.BlockAt(ref).PublicID() != block.ID {
		return fmt.Errorf("the file does not have block %s at that position", block)
	}
	old := b.s.tree.BlockAt(ref)
	if old.ToDFSBlock() == block {
		return nil
	}

	if err := b.admitBlock(block); err != nil {
		return err
	}
	editor.UpdateBlock(ref, uint64(block.GenStamp), block.Length, old.State())
	return nil
}

// SetBlocks updates all blocks of an open file. The list may lack the last block, or have new ones.
func (b *Builder) SetBlocks(id uint64, blocks []dfs.Block) error {
	slot, err := b.resolveFile(id, true)
	if err != nil {
		return err
	}

	tree := &b.s.tree
	editor := tree.EditInode(slot, inode.WriterUpdate)
	switch have := int(tree.InodeAt(slot).BlockOrChildCount()); {
	case have > len(blocks)+1:
		return fmt.Errorf("the file has %d blocks and not %d", have, len(blocks))
	case have > len(blocks):
		b.s.removeEmptyLastBlock(editor)
	}

	// Update the blocks that the file has, and add the rest.
	tree.WalkBlocks(slot, func(ref uint32) bool {
		err = b.updateBlock(editor, ref, blocks[0])
		blocks = blocks[1:]
		return err == nil
	})
	for i := 0; i < len(blocks) && err == nil; i++ {
		err = b.AddBlock(id, dfs.Block{}, blocks[i])
	}
	return err
}

// Close closes a file. As after a restart of HDFS, a snapshot that was taken while the file was
// open shows its final length and modification time, unless it captures open files.
func (b *Builder) Close(id uint64, time int64) error {
	slot, err := b.resolveFile(id, true)
	if err != nil {
		return err
	}
	b.s.completeBlocksAndClose(b.s.tree.EditInode(slot, inode.WriterUpdate), time)
	b.s.finishCopyOnTruncate(id, new(op.BlockChange))
	return nil
}

// Truncate shortens a file. If the new length lies inside a block, the file stays open for writer
// until Close, and last is that block or the new one to which its first bytes are copied.
func (b *Builder) Truncate(id uint64, length int64, last dfs.Block, writer Writer, time int64) error {
	slot, err := b.resolveFile(id, false)
	if err != nil {
		return err
	}

	s, tree := b.s, &b.s.tree
	if length < 0 || length > b.Size(id) || tree.InodeAt(slot).IsStriped() {
		return fmt.Errorf("the file of %d bytes can't be truncated to %d", b.Size(id), length)
	}

	editor := tree.EditInode(slot, inode.Update)
	editor.SetModTime(time)
	s.dropBlocksBeyond(editor, length, new(op.TruncateResult))
	if b.Size(id) == length {
		return nil
	}

	old := tree.BlockAt(tree.LastBlockRef(slot)).ToDFSBlock()
	last.Length = old.Length - (b.Size(id) - length)
	s.history.copyBlockListForSnapshots(slot)
	if last.ID == old.ID {
		editor.OpenForWriting(writer.Holder, writer.Machine, length+1)
		editor.UpdateBlock(tree.LastBlockRef(slot), uint64(old.GenStamp), last.Length,
			protocol.BlockUnderRecovery)
		return b.admitBlock(last)
	}

	// The truncate copies the start of the old block to a new one.
	if err := b.admitNewBlock(slot, last); err != nil {
		return err
	}
	s.history.setCopyOnTruncateSource(id, uint64(old.ID))
	s.dropLastBlock(editor, new(op.DeleteResult))
	editor.OpenForWriting(writer.Holder, writer.Machine, length+1)
	editor.AppendBlock(last, protocol.BlockUnderRecovery)
	return nil
}

// ApplySnapshotOp applies an operation on a directory's snapshots. As in HDFS, the root of a
// created or renamed snapshot gets the op's time, unless that is 0. An error changes nothing.
func (b *Builder) ApplySnapshotOp(edit *op.DirSnapshot) (result any, err error) {
	history, id := &b.s.history, uint64(edit.Dir)
	if result, err = b.s.applySnapshotOp(edit); err != nil {
		return nil, err
	}
	b.finishDeletes()

	var snapshot snapshotEntry
	switch edit.Action {
	case op.SnapshotCreate:
		snapshot = *history.snapshotByName(id, edit.Name)
		snapshot.nextInodeID = b.lastID + 1
		history.putSnapshot(&snapshot)
		history.saveInodeVersion(b.s.tree.SlotByID(id))
	case op.SnapshotRename:
		if edit.NewName == edit.Name {
			return result, nil
		}
		snapshot = *history.snapshotByName(id, edit.NewName)
	default:
		return result, nil
	}

	versions, _ := history.snap.versions.Get(id)
	if i := versionIndexForSnapshot(versions, snapshot.number); i < len(versions) && edit.Time != 0 {
		history.modifyInodeVersion(id, i, func(v *inodeVersion) { v.modTime = edit.Time })
	}
	return result, nil
}

// RememberCall adds a call to the retry cache, under its ImportedRetryKey, with the result that an
// op of that kind would have.
func (b *Builder) RememberCall(head op.Head, kind op.Kind, result any) {
	head.Call = ImportedRetryKey(head.Call)
	if !head.Call.IsZero() && b.s.retry.find(&head.Call) == nil {
		b.s.retry.add(newRetryEntry(&head, kind, result))
	}
}

// Erase removes a live or deleted file from the tree and from all snapshots. No time changes.
func (b *Builder) Erase(id uint64) {
	s, history := b.s, &b.s.history
	slot := s.tree.SlotByID(id)
	if s.tree.InodeAt(slot).IsDeletedButRetained() {
		s.tree.StopRetainingForSnapshot(slot)
	} else {
		s.tree.DetachInode(slot)
	}

	// Subtract the file from the child count of each version of a directory that contained it.
	versions, _ := history.snap.versions.Get(id)
	var previous uint64
	for _, version := range versions {
		parentVersions, _ := history.snap.versions.Get(version.parent)
		for i, parent := range parentVersions {
			snapshot, _ := history.snap.snapshots.Get(parent.until)
			overlaps := max(previous, version.since) < parent.until && parent.until <= version.until
			if overlaps && id < snapshot.nextInodeID {
				history.modifyInodeVersion(version.parent, i, func(dir *inodeVersion) { dir.count-- })
			}
		}
		previous = version.until
	}

	history.setInodeVersions(id, nil)
	s.freeFileBlocksAndLease(slot, new(op.DeleteResult))
	s.freeInode(slot)
}
