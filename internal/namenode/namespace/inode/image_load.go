package inode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// An empty tree is loaded in this order: LoadIDCounters, LoadInternedString, PutECPolicy,
// DecodeInodeChunk, MergeInodeChunks, LoadFeatureRecord (blocks, writers), ComputeSubtreeCounts,
// LoadFeatureRecord (the rest), LoadTypeQuotas, FinishImageLoad. Each step validates its records;
// an error leaves the tree unusable.

// LoadIDCounters sets the ID counters and the count of permission changes (Counters.AccessEpoch)
// from an fsimage.
func (tr *Tree) LoadIDCounters(nextInode, nextBlock, nextGenStamp, accessEpoch uint64) {
	tr.counters = Counters{
		NextInode:    nextInode,
		NextBlock:    nextBlock,
		NextGenStamp: nextGenStamp,
		AccessEpoch:  accessEpoch,
	}
}

// LoadInternedString loads the next user, group or host name of an fsimage; "" is an unused entry.
func (tr *Tree) LoadInternedString(text string) error {
	nextID := len(tr.strings.text)
	if nextID < StringIDMask && text == "" {
		tr.strings.skipUnusedStringID()
		return nil
	}
	if nextID >= StringIDMask || !tr.strings.loadNextString(text) {
		return CorruptImageError("string %q twice, or too many strings", text)
	}
	return nil
}

// FinishImageLoad is the last step of loading an fsimage. It frees unused user, group and host
// names.
func (tr *Tree) FinishImageLoad() { tr.strings.freeUnreferenced() }

// DecodedChunk is the decoded form of one chunk of SectionTree. Chunks are decoded in parallel into
// private pages, which the state then adopts without copying:
//
//	chunk 0 -> [page][page]          -+
//	chunk 1 -> [page][page][page]    -+-> state: [page][page][page][page][page]
//	           ^ slot 0                                      ^ base of chunk 1
//
// Slots are relative to the chunk until appendDecodedChunk adds its base. Chunks do not refer to
// each other: parents are kept by ID until all chunks are decoded.
type DecodedChunk struct {
	inodes           []*page[Inode]
	blocks           []*page[linkedBlock]
	names            []*namePage
	parents          []uint64 // inode ID of each inode's parent, by slot
	inodeSlots       uint32   // number of inode slots used by this fsimage chunk
	blockSlots       uint32   // number of block slots used by this fsimage chunk
	nameUnits        uint32   // space used by the chunk's file names, in 2-byte units
	sum              SetHash
	inlineBlockCount int64
	files            int64
	dirs             int64
}

// DecodeInodeChunk decodes one chunk of an fsimage's inode section, for MergeInodeChunks. If
// isFirstChunk is set, it skips inode slot 0, which means "no inode".
func (tr *Tree) DecodeInodeChunk(chunk []byte, isFirstChunk bool) (decoded DecodedChunk, err error) {
	codec := inodeDeltaCodec{c: op.Coder{Data: chunk, Decoding: true}}
	c := &codec.c
	var count uint64
	op.EncodeOrDecodeUint(c, &count)

	decoded.blockSlots = 1
	if isFirstChunk {
		decoded.inodeSlots = 1
		decoded.parents = append(decoded.parents, 0)
	}
	if count > inodeSlotsPerChunk || count > uint64(c.Remaining()) {
		return decoded, CorruptImageError("%d inodes in a chunk of %d bytes", count, len(chunk))
	}

	var rec InodeRecord
	for range count {
		codec.encodeOrDecodeInode(&rec)
		if c.Failed {
			return decoded, CorruptImageError("corrupt inode record")
		}
		if err := tr.decodeInode(&decoded, &rec); err != nil {
			return decoded, err
		}
	}

	if c.Remaining() > 0 {
		return decoded, CorruptImageError("%d bytes after the inodes of a chunk", c.Remaining())
	}
	return decoded, nil
}

// decodeInode validates an fsimage inode record and adds the inode and its hash to chunk.
// Parents, names and block IDs are checked later, once all inodes are decoded.
func (tr *Tree) decodeInode(chunk *DecodedChunk, rec *InodeRecord) error {
	if !tr.isValidInodeRecord(rec) {
		return CorruptImageError("inode %d has invalid fields", rec.ID)
	}

	if int(chunk.inodeSlots)>>pageBits >= len(chunk.inodes) {
		chunk.inodes = append(chunk.inodes, new(page[Inode]))
	}
	in := &chunk.inodes[chunk.inodeSlots>>pageBits].rec[chunk.inodeSlots&(PageSize-1)]
	in.id, in.mode = rec.ID, rec.Mode|uint16(rec.Type)<<typeShift
	in.owner, in.group = rec.Owner, rec.Group
	in.setStoragePolicy(rec.Policy)
	in.setFlag(FlagDetached, rec.Detached)
	in.setModTime(rec.ModTime)
	in.setAccessTime(rec.AccessTime)
	in.length = uint16(len(rec.Name))
	if rec.Name != "" {
		in.name = chunk.storeName(rec.Name)
	}

	if dfs.FileType(rec.Type) == dfs.TypeFile {
		chunk.files++
		in.layout = uint64(rec.BlockSize)<<16 | uint64(rec.Replication)
		if err := chunk.storeBlocks(in, chunk.inodeSlots, rec.Blocks); err != nil {
			return err
		}
	} else {
		chunk.dirs++
		in.layout = 1
	}

	chunk.sum.Add(hashInodeAtLocation(in, rec.Parent, rec.Name))
	chunk.sum.Add(tr.hashInodeAttrs(in))
	chunk.parents = append(chunk.parents, rec.Parent)
	chunk.inodeSlots++
	return nil
}

// isValidInodeRecord reports whether each field of an fsimage inode record is in its range.
func (tr *Tree) isValidInodeRecord(rec *InodeRecord) bool {
	typ := dfs.FileType(rec.Type)
	names := tr.strings.text
	switch {
	case rec.ID == 0 || rec.ID >= tr.counters.NextInode,
		len(rec.Name) > MaxName,
		typ != dfs.TypeFile && typ != dfs.TypeDirectory,
		rec.Owner >= uint32(len(names)) || rec.Group >= uint32(len(names)),
		rec.Owner != 0 && names[rec.Owner] == "",
		rec.Group != 0 && names[rec.Group] == "",
		dfs.Mode(rec.Mode)&^dfs.ModeMask != 0,
		rec.ModTime < 0 || rec.ModTime > MaxTime,
		rec.AccessTime < 0 || rec.AccessTime > MaxTime,
		rec.BlockSize < 0 || rec.BlockSize > MaxBlockSize,
		!rec.Detached && (rec.Parent == 0) != (rec.Name == ""),
		rec.Detached && rec.Name != "",
		len(rec.Blocks) > MaxRecordBlocks,
		!tr.ec.isValidRedundancy(rec.Replication):
		return false
	}
	return true
}

// storeName copies a name into the chunk's pages and returns its offset. A name never spans two
// pages.
func (c *DecodedChunk) storeName(name string) uint32 {
	units := allocationUnitsForName(len(name))
	if left := uint32(nameUnits) - c.nameUnits&(nameUnits-1); left < units {
		c.nameUnits += left
	}

	at := c.nameUnits
	c.nameUnits += units
	if int(at>>nameBits) >= len(c.names) {
		c.names = append(c.names, new(namePage))
	}

	copy(c.names[at>>nameBits].b[int(at&(nameUnits-1))*nameUnitBytes:], name)
	return at
}

// storeBlocks stores a file's blocks: in the inode itself if there is one, or else in a circular
// list.
func (c *DecodedChunk) storeBlocks(in *Inode, fileSlot uint32, list []BlockRecord) error {
	if len(list) == 1 {
		if err := list[0].validate(); err != nil {
			return err
		}
		in.body.initID(list[0].ID)
		in.body.setGenStampLengthState(list[0].Stamp, list[0].Size, protocol.BlockState(list[0].State))
		in.setFlag(flagInlineBlock, true)
		c.inlineBlockCount++
		c.sum.Add(hashBlockFields(&in.body, in.id, 0))
		return nil
	}

	first := c.blockSlots
	for i := range list {
		rec := &list[i]
		if err := rec.validate(); err != nil {
			return err
		}

		if int(c.blockSlots)>>pageBits >= len(c.blocks) {
			c.blocks = append(c.blocks, new(page[linkedBlock]))
		}
		block := &c.blocks[c.blockSlots>>pageBits].rec[c.blockSlots&(PageSize-1)]
		block.initID(rec.ID)
		block.file, block.next = fileSlot, c.blockSlots+1
		block.setGenStampLengthState(rec.Stamp, rec.Size, protocol.BlockState(rec.State))
		in.body.low += uint64(rec.Size)
		in.body.high++

		// The inode ends up pointing to the penultimate block. The last block closes the circle.
		nextID := uint64(0)
		if i < len(list)-1 {
			nextID = list[i+1].ID & MaxBlockID
			in.setBlocksOrChildrenIndex(c.blockSlots)
		} else {
			block.next = first
		}

		c.sum.Add(hashBlockFields(&block.Block, in.id, nextID))
		c.blockSlots++
	}
	return nil
}

func (r *BlockRecord) validate() error {
	id := dfs.BlockID(r.ID)
	validID := id.SequenceNumber() != 0 && id.SequenceNumber() <= MaxBlockID && id.Index() == 0
	validSize := r.Size >= 0 && r.Size <= MaxBlockLength
	if !validID || !validSize || r.Stamp > MaxGenStamp || r.State > uint8(protocol.BlockCompleted) {
		return CorruptImageError("block %d has invalid fields", r.ID)
	}
	return nil
}

// MergeInodeChunks moves the inodes decoded from an fsimage into the tree, and builds the indexes
// by ID, name and parent.
func (tr *Tree) MergeInodeChunks(chunks []*DecodedChunk) error {
	total := 0
	bases := make([]uint32, len(chunks))
	for chunkIndex, chunk := range chunks {
		if chunk == nil {
			return CorruptImageError("chunk %d of inodes is missing", chunkIndex)
		}
		if len(chunk.inodes) == 0 {
			continue
		}

		base := tr.appendDecodedChunk(chunk)
		bases[chunkIndex] = base
		total += int(chunk.files + chunk.dirs)

		for i := uint32(0); i < chunk.inodeSlots; i++ {
			in := tr.inodes.At(base + i)
			if in.id == 0 {
				continue
			}
			if tr.byID.Get(in.id) != 0 {
				return CorruptImageError("inode %d twice", in.id)
			}
			// Index the IDs first, because inodes refer to their parents by ID.
			tr.byID.Set(in.id, base+i)
			if in.IsDir() {
				in.setBlocksOrChildrenIndex(tr.dirs.allocChildIndex())
			}
		}

		chunk.inodes = nil
		chunk.names = nil
		chunk.blocks = nil
	}

	if total == 0 || tr.inodes.At(RootSlot).id != uint64(dfs.RootInodeID) || !tr.inodes.At(RootSlot).IsDir() {
		return CorruptImageError("no root directory")
	}
	tr.names.reserveCapacity(total)
	if err := tr.linkInodesToParents(chunks, bases); err != nil {
		return err
	}
	return tr.buildChildIndexes()
}

// appendDecodedChunk moves the inodes, blocks and names of one fsimage chunk into the tree. It
// returns the slot of the chunk's first inode.
func (tr *Tree) appendDecodedChunk(chunk *DecodedChunk) uint32 {
	base := tr.inodes.appendLoadedPages(chunk.inodeSlots, chunk.inodes)
	nameBase := tr.arena.appendPages(chunk.nameUnits, chunk.names)
	blockBase := uint32(0)
	if len(chunk.blocks) > 0 {
		blockBase = tr.linkedBlocks.appendLoadedPages(chunk.blockSlots, chunk.blocks)
		// Every decoded chunk leaves its first block slot unused, because slot 0 means no block.
		// Free that slot in all chunks but the first.
		if blockBase > 0 {
			tr.linkedBlocks.free = append(tr.linkedBlocks.free, blockBase)
		}
	}

	// Convert the references within the chunk to slots and offsets of the tree.
	for i := uint32(0); i < chunk.inodeSlots; i++ {
		in := tr.inodes.At(base + i)
		if in.length > 0 {
			in.name += nameBase
		}
		if in.id != 0 {
			tr.strings.addRef(in.ownerID())
			tr.strings.addRef(in.groupID())
		}
		if in.IsFile() && !in.HasFlag(flagInlineBlock) && in.blocksOrChildrenIndex() != 0 {
			in.setBlocksOrChildrenIndex(in.blocksOrChildrenIndex() + blockBase)
		}
	}

	for i := uint32(0); i < chunk.blockSlots && len(chunk.blocks) > 0; i++ {
		if b := tr.linkedBlocks.At(blockBase + i); b.ID() != 0 {
			b.file += base
			b.next += blockBase
		}
	}

	tr.counters.Files += chunk.files
	tr.counters.DirCount += chunk.dirs
	tr.counters.InlineBlocks += chunk.inlineBlockCount
	tr.sum.Add(chunk.sum)
	return base
}

// linkInodesToParents converts parent IDs to slots and indexes blocks and names. Siblings are
// adjacent in an image, so caching the last parent saves most lookups.
func (tr *Tree) linkInodesToParents(chunks []*DecodedChunk, firstSlots []uint32) error {
	if err := tr.buildBlockIDIndex(); err != nil {
		return err
	}

	var lastParentID uint64
	var parentSlot uint32
	names := nameBatchInserter{table: &tr.names}
	defer names.flush()
	for chunkIndex, chunk := range chunks {
		for i, parentID := range chunk.parents {
			slot := firstSlots[chunkIndex] + uint32(i)
			if parentID == 0 {
				if err := tr.validateParentlessInode(slot); err != nil {
					return err
				}
				continue
			}

			if parentID != lastParentID {
				lastParentID, parentSlot = parentID, tr.byID.Get(parentID)
			}
			if parentSlot == 0 || !tr.inodes.At(parentSlot).IsDir() {
				return CorruptImageError("parent %d is not a directory", parentID)
			}

			in := tr.inodes.At(slot)
			in.parent = parentSlot
			if in.HasFlag(FlagDetached) {
				tr.retained.add(in.id)
				continue // a deleted inode kept for a snapshot is not its parent's child
			}
			tr.inodes.At(parentSlot).body.high++
			names.insert(HashName(tr.seed, parentSlot, tr.NameBytes(in)), slot)
		}
		chunk.parents = nil
	}
	return nil
}

// validateParentlessInode rejects a parentless inode unless it is "/" or the root of a deleted
// subtree.
func (tr *Tree) validateParentlessInode(slot uint32) error {
	if slot == 0 || slot == RootSlot {
		return nil
	}
	in := tr.inodes.At(slot)
	if !in.HasFlag(FlagDetached) || !in.IsDir() {
		return CorruptImageError("inode %d has no parent", in.id)
	}
	tr.detached.Set(in.id, struct{}{})
	return nil
}

// LoadFeatureRecord loads a *BlocksRecord, *WriterRecord, *QuotaRecord, *ACLRecord, *XAttrRecord,
// *SettingRecord or *AccessEpochRecord. The recorded usage of a quota must match the tree.
func (tr *Tree) LoadFeatureRecord(r any) error {
	findInodeWithout := func(id uint64, flag uint32) (uint32, error) {
		slot := tr.byID.Get(id)
		if slot == 0 || tr.inodes.At(slot).HasFlag(flag) {
			return 0, CorruptImageError("feature of inode %d, which does not exist or already has it", id)
		}
		return slot, nil
	}

	switch r := r.(type) {
	case *QuotaRecord:
		slot, err := findInodeWithout(r.Inode, FlagQuota)
		if err != nil || !tr.inodes.At(slot).IsDir() {
			return CorruptImageError("quota of inode %d, which is not a directory or has one", r.Inode)
		}
		if inodes, bytes := tr.QuotaUsage(slot); inodes != r.Quota.NSUsed || bytes != r.Quota.DSUsed {
			return CorruptImageError("quota of inode %d counts %d inodes and %d bytes, there are %d and %d",
				r.Inode, r.Quota.NSUsed, r.Quota.DSUsed, inodes, bytes)
		}

		tr.inodes.mutableInode(slot).setFlag(FlagQuota, true)
		tr.features.quotas.Set(r.Inode, r.Quota)
		tr.sum.Add(hashQuota(r.Inode, r.Quota))
	case *ACLRecord:
		slot, err := findInodeWithout(r.Inode, FlagACL)
		if err != nil {
			return err
		}
		Editor{tr, slot}.PutACL(r.Entries)
	case *XAttrRecord:
		slot, err := findInodeWithout(r.Inode, FlagXAttr)
		if err != nil {
			return err
		}
		Editor{tr, slot}.PutXAttrs(CloneXAttrs(r.Attrs))
	case *SettingRecord:
		tr.SetClusterSetting(r.Key, r.Value)
	case *AccessEpochRecord:
		return tr.loadAccessEpoch(r)
	case *BlocksRecord:
		return tr.loadOverflowBlocks(r)
	case *WriterRecord:
		return tr.loadOpenFile(r)
	}
	return nil
}

// loadOverflowBlocks appends the blocks that did not fit into their files' inode records.
func (tr *Tree) loadOverflowBlocks(rec *BlocksRecord) error {
	file := tr.byID.Get(rec.File)
	if file == 0 || !tr.inodes.At(file).IsFile() {
		return CorruptImageError("blocks of inode %d, which is not a file", rec.File)
	}

	for i := range rec.Blocks {
		b := &rec.Blocks[i]
		if err := b.validate(); err != nil {
			return err
		}
		if serial := b.ID & MaxBlockID; serial >= tr.counters.NextBlock || tr.byBlock.Get(serial) != 0 {
			return CorruptImageError("block %d twice, or never allocated", b.ID)
		}

		block := dfs.Block{ID: dfs.BlockID(b.ID), GenStamp: dfs.GenStamp(b.Stamp), Length: b.Size}
		tr.linkBlock(file, tr.allocBlock(NewBlock(block, protocol.BlockState(b.State))))
	}
	return nil
}

// loadOpenFile marks an already loaded file as open, with the lease holder from the fsimage.
func (tr *Tree) loadOpenFile(rec *WriterRecord) error {
	file := tr.byID.Get(rec.File)
	isClosedFile := file != 0 && tr.inodes.At(file).IsFile() && !tr.inodes.At(file).HasFlag(FlagOpen)
	if !isClosedFile || rec.Truncate < -1 {
		return CorruptImageError("writer of inode %d, which is not a closed file", rec.File)
	}
	if tr.strings.lacksRoomForString(rec.Machine) {
		return CorruptImageError("too many strings")
	}

	editor := Editor{tr, file}
	editor.OpenForWriting(rec.Holder, rec.Machine, rec.Truncate+1)
	editor.SetPipeline(rec.Recovery.Block, rec.Recovery.Pipeline)
	editor.SetClosedLength(rec.Recovery.ClosedLength)
	editor.SetRecoveryID(rec.Recovery.ID)
	return nil
}

// LoadTypeQuotas loads the storage type quotas, after the files. Their usage must match the tree.
func (tr *Tree) LoadTypeQuotas(records []*TypeQuotaRecord) error {
	if len(records) == 0 {
		return nil
	}

	retained := tr.snapshotOnlyStorageTypeUsage()
	for _, rec := range records {
		quota, err := rec.toTypeQuota()
		if err != nil {
			return err
		}

		dir := tr.LookupLiveInode(dfs.InodeID(rec.Inode))
		if dir == 0 || !tr.inodes.At(dir).IsDir() || tr.inodes.At(dir).HasFlag(flagTypeQuota) {
			return CorruptImageError("quota by storage type of inode %d, which is not a directory or has one",
				rec.Inode)
		}
		if use := tr.CurrentStorageTypeUsage(dir).Plus(retained[dir]); use != quota.Used {
			return CorruptImageError("quota by storage type of inode %d counts %v bytes, there are %v",
				rec.Inode, quota.Used, use)
		}
		tr.putStorageTypeQuota(dir, quota)
	}
	return nil
}

func (r *TypeQuotaRecord) toTypeQuota() (TypeQuota, error) {
	quota, last := TypeQuota{Limit: NoTypeLimits}, -1
	for _, entry := range r.Types {
		index := StorageTypeQuotaIndex(dfs.StorageType(entry.Type))
		// An unknown storage type has index -1, so the check of the order rejects it too.
		if index <= last || entry.Limit < -1 || entry.Limit < 0 && entry.Used == 0 {
			return quota, CorruptImageError(
				"quota by storage type of inode %d has an invalid entry for storage type %d", r.Inode, entry.Type)
		}
		quota.Limit[index] = entry.Limit
		quota.Used[index] = entry.Used
		last = index
	}

	if quota.Limit == NoTypeLimits {
		return quota, CorruptImageError("quota by storage type of inode %d limits nothing", r.Inode)
	}
	return quota, nil
}

// buildBlockIDIndex builds the index by block ID after an image is loaded.
func (tr *Tree) buildBlockIDIndex() (err error) {
	tr.ForEachBlockRef(func(ref uint32) bool {
		id := tr.BlockAt(ref).ID()
		if id >= tr.counters.NextBlock || tr.byBlock.Get(id) != 0 {
			err = CorruptImageError("block %d twice, or never allocated", id)
			return false
		}
		tr.byBlock.Set(id, ref)
		return true
	})
	return err
}

// buildChildIndexes builds each directory's list of children after an fsimage is loaded. It fails
// if a directory is its own ancestor.
func (tr *Tree) buildChildIndexes() error {
	reachable := make([]bool, len(tr.dirs.list))
	for i := uint32(1); i < tr.inodes.Next; i++ {
		in := tr.inodes.At(i)
		if in.id == 0 {
			continue
		}
		if in.IsDir() && !tr.markAncestorsReachable(i, reachable) {
			return CorruptImageError("directory %d is its own ancestor", in.id)
		}

		if in.parent == 0 || in.HasFlag(FlagDetached) {
			continue
		}
		parent := tr.inodes.At(in.parent)
		index := &tr.dirs.list[parent.blocksOrChildrenIndex()]
		if index.small == nil {
			index.small = make([]uint32, 0, parent.BlockOrChildCount())
		}
		index.small = append(index.small, i)
		index.unsorted = len(index.small) > 1
	}

	for i := range tr.dirs.list {
		if index := &tr.dirs.list[i]; len(index.small) >= SortedDirThreshold {
			index.splitIntoSortedSlices(tr)
		}
	}
	return nil
}

// markAncestorsReachable walks up from a directory to one that is known to be reachable, and marks
// the path as reachable. It returns false on a cycle, which a corrupt image may contain.
func (tr *Tree) markAncestorsReachable(slot uint32, reachable []bool) bool {
	steps := 0
	for p := slot; p != 0 && !reachable[tr.inodes.At(p).blocksOrChildrenIndex()]; p = tr.inodes.At(p).parent {
		steps++
		if steps > len(reachable) {
			return false
		}
	}

	for p := slot; p != 0 && !reachable[tr.inodes.At(p).blocksOrChildrenIndex()]; p = tr.inodes.At(p).parent {
		reachable[tr.inodes.At(p).blocksOrChildrenIndex()] = true
	}
	return true
}

// ComputeSubtreeCounts computes the inode and byte counters of every directory, and checks the
// block states of every file. A directory is added to its parent once all its subdirectories are
// counted, so each is visited once and there is no recursion.
//
//	pending subdirectories:   /  2      /a  1      /a/b  0      /c  0
//	/a/b is done: add it to /a, which then has 0 pending
//	/a is added next, and the root is done once /c is added too
func (tr *Tree) ComputeSubtreeCounts() error {
	// Add each file to its parent, and count the subdirectories of each directory.
	pendingSubdirs := make([]uint32, len(tr.dirs.list))
	for i := uint32(1); i < tr.inodes.Next; i++ {
		in := tr.inodes.At(i)
		if in.id == 0 {
			continue
		}
		if in.IsFile() {
			if err := tr.checkBlockStates(i, in); err != nil {
				return err
			}
			if in.parent != 0 {
				parent := tr.inodes.At(in.parent)
				parent.layout++
				parent.body.low += uint64(tr.SpaceConsumed(i))
			}
		} else if in.parent != 0 {
			pendingSubdirs[tr.inodes.At(in.parent).blocksOrChildrenIndex()]++
		}
	}

	// From each directory, climb for as long as no subdirectories are pending.
	const counted = 1<<32 - 1
	for i := uint32(1); i < tr.inodes.Next; i++ {
		for slot := i; slot != 0; {
			in := tr.inodes.At(slot)
			if in.id == 0 || !in.IsDir() || pendingSubdirs[in.blocksOrChildrenIndex()] != 0 {
				break
			}
			pendingSubdirs[in.blocksOrChildrenIndex()] = counted
			slot = in.parent
			if slot != 0 {
				parent := tr.inodes.At(slot)
				parent.layout += in.layout
				parent.body.low += in.body.low
				pendingSubdirs[parent.blocksOrChildrenIndex()]--
			}
		}
	}
	return nil
}

// checkBlockStates rejects a striped file with a non-striped block, and vice versa. It also rejects
// uncommitted blocks, except for the last two of an open file.
//
// A committed block may be anywhere. If an append has reopened a block that a concat had taken from
// a file in a restore point, the block returns to that file as the writer has left it.
func (tr *Tree) checkBlockStates(slot uint32, in *Inode) (err error) {
	mayBeUncommitted := uint32(0)
	if in.HasFlag(FlagOpen) {
		mayBeUncommitted = 2
	}

	visited := uint32(0)
	tr.WalkBlocks(slot, func(ref uint32) bool {
		block := tr.BlockAt(ref)
		if block.PublicID().IsStriped() != in.IsStriped() {
			err = CorruptImageError("block %d does not have the layout of inode %d", block.ID(), in.id)
		}

		visited++
		mustBeCommitted := visited+mayBeUncommitted <= in.BlockOrChildCount()
		if mustBeCommitted && block.State() < protocol.BlockCommitted {
			err = CorruptImageError("block %d of inode %d is %s", block.ID(), in.id, block.State())
		}
		return err == nil
	})
	return err
}

// ForEachBlockRef calls fn for every block in the tree, until fn returns false. Blocks that are
// stored inside their inodes come first.
func (tr *Tree) ForEachBlockRef(fn func(ref uint32) bool) {
	for i := uint32(1); i < tr.inodes.Next; i++ {
		if tr.inodes.At(i).HasFlag(flagInlineBlock) && !fn(i|InlineRefBit) {
			return
		}
	}
	for i := uint32(1); i < tr.linkedBlocks.Next; i++ {
		if tr.linkedBlocks.At(i).ID() != 0 && !fn(i) {
			return
		}
	}
}

// nameBatchInserter inserts names into a NameTable in batches. It prefetches the table positions of
// a whole batch first, so that their cache misses overlap.
type nameBatchInserter struct {
	table *NameTable
	n     int
	hash  [128]uint64
	slot  [128]uint32
}

// insert queues a file name's hash and inode slot, and flushes the queue to the NameTable when
// full.
func (n *nameBatchInserter) insert(hash uint64, slot uint32) {
	n.hash[n.n], n.slot[n.n] = hash, slot
	n.n++
	if n.n == len(n.hash) {
		n.flush()
	}
}

func (n *nameBatchInserter) flush() {
	n.table.prefetch(n.hash[:n.n])
	for i, h := range n.hash[:n.n] {
		n.table.Insert(h, n.slot[i])
	}
	n.n = 0
}

// CorruptImageError returns an error of kind dfs.Corrupt for an invalid image.
func CorruptImageError(format string, args ...any) error {
	return dfs.Errorf(dfs.Corrupt, "namespace: image: "+format, args...)
}
