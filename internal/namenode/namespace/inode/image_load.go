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
	tr.counters = Counters{NextInode: nextInode, NextBlock: nextBlock, NextGenStamp: nextGenStamp, AccessEpoch: accessEpoch}
}

// LoadInternedString loads the next user, group or host name of an fsimage; "" is an unused entry.
func (tr *Tree) LoadInternedString(text string) error {
	n := len(tr.strings.text)
	if n < StringIDMask && text == "" {
		tr.strings.skipUnusedStringID()
		return nil
	}
	if n >= StringIDMask || !tr.strings.loadNextString(text) {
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
func (tr *Tree) DecodeInodeChunk(chunk []byte, isFirstChunk bool) (p DecodedChunk, err error) {
	packed := inodeDeltaCodec{c: op.Coder{Data: chunk, Decoding: true}}
	c := &packed.c
	var count uint64
	op.EncodeOrDecodeUint(c, &count)
	p.blockSlots = 1
	if isFirstChunk {
		p.inodeSlots = 1
		p.parents = append(p.parents, 0)
	}
	if count > inodeSlotsPerChunk || count > uint64(c.Remaining()) {
		return p, CorruptImageError("%d inodes in a chunk of %d bytes", count, len(chunk))
	}
	var rec InodeRecord
	for range count {
		packed.encodeOrDecodeInode(&rec)
		if c.Failed {
			return p, CorruptImageError("corrupt inode record")
		}
		if err := tr.decodeInode(&p, &rec); err != nil {
			return p, err
		}
	}
	if c.Remaining() > 0 {
		return p, CorruptImageError("%d bytes after the inodes of a chunk", c.Remaining())
	}
	return p, nil
}

// decodeInode validates an fsimage inode record and adds the inode and its hash to p. Parents,
// names and block IDs are checked later, once all inodes are decoded.
func (tr *Tree) decodeInode(p *DecodedChunk, r *InodeRecord) error {
	typ := dfs.FileType(r.Type)
	switch n := uint32(len(tr.strings.text)); {
	case r.ID == 0 || r.ID >= tr.counters.NextInode || len(r.Name) > MaxName || typ != dfs.TypeFile && typ != dfs.TypeDirectory,
		r.Owner >= n || r.Group >= n || r.Owner != 0 && tr.strings.text[r.Owner] == "" || r.Group != 0 && tr.strings.text[r.Group] == "",
		dfs.Mode(r.Mode)&^dfs.ModeMask != 0,
		r.ModTime < 0 || r.ModTime > MaxTime || r.AccessTime < 0 || r.AccessTime > MaxTime,
		r.BlockSize < 0 || r.BlockSize > MaxBlockSize, (r.Parent == 0) != (r.Name == "") && !r.Detached, r.Detached && r.Name != "", len(r.Blocks) > MaxRecordBlocks,
		!tr.ec.isValidRedundancy(r.Replication):
		return CorruptImageError("inode %d has invalid fields", r.ID)
	}
	if int(p.inodeSlots)>>pageBits >= len(p.inodes) {
		p.inodes = append(p.inodes, new(page[Inode]))
	}
	in := &p.inodes[p.inodeSlots>>pageBits].rec[p.inodeSlots&(PageSize-1)]
	in.id, in.mode = r.ID, r.Mode|uint16(r.Type)<<typeShift
	in.owner, in.group = r.Owner, r.Group
	in.setStoragePolicy(r.Policy)
	in.setFlag(FlagDetached, r.Detached)
	in.setModTime(r.ModTime)
	in.setAccessTime(r.AccessTime)
	in.length = uint16(len(r.Name))
	if r.Name != "" {
		in.name = p.storeName(r.Name)
	}
	if typ == dfs.TypeFile {
		p.files++
		in.layout = uint64(r.BlockSize)<<16 | uint64(r.Replication)
		if err := p.storeBlocks(in, p.inodeSlots, r.Blocks); err != nil {
			return err
		}
	} else {
		p.dirs++
		in.layout = 1
	}
	p.sum.Add(hashInodeAtLocation(in, r.Parent, r.Name))
	p.sum.Add(tr.hashInodeAttrs(in))
	p.parents = append(p.parents, r.Parent)
	p.inodeSlots++
	return nil
}

func (c *DecodedChunk) storeName(name string) uint32 {
	n := allocationUnitsForName(len(name))
	if left := uint32(nameUnits) - c.nameUnits&(nameUnits-1); left < n {
		c.nameUnits += left
	}
	at := c.nameUnits
	c.nameUnits += n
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
	for k := range list {
		r := &list[k]
		if err := r.validate(); err != nil {
			return err
		}
		if int(c.blockSlots)>>pageBits >= len(c.blocks) {
			c.blocks = append(c.blocks, new(page[linkedBlock]))
		}
		b := &c.blocks[c.blockSlots>>pageBits].rec[c.blockSlots&(PageSize-1)]
		b.initID(r.ID)
		b.file, b.next = fileSlot, c.blockSlots+1
		b.setGenStampLengthState(r.Stamp, r.Size, protocol.BlockState(r.State))
		in.body.low += uint64(r.Size)
		in.body.high++
		next := uint64(0)
		if k < len(list)-1 {
			next = list[k+1].ID & MaxBlockID
			in.setBlocksOrChildrenIndex(c.blockSlots)
		} else {
			b.next = first
		}
		c.sum.Add(hashBlockFields(&b.Block, in.id, next))
		c.blockSlots++
	}
	return nil
}

func (r *BlockRecord) validate() error {
	id := dfs.BlockID(r.ID)
	if id.SequenceNumber() == 0 || id.SequenceNumber() > MaxBlockID || id.Index() != 0 ||
		r.Stamp > MaxGenStamp || r.Size < 0 || r.Size > MaxBlockLength || r.State > uint8(protocol.BlockCompleted) {
		return CorruptImageError("block %d has invalid fields", r.ID)
	}
	return nil
}

// MergeInodeChunks moves the inodes decoded from an fsimage into the tree, and builds the indexes
// by ID, name and parent.
func (tr *Tree) MergeInodeChunks(chunks []*DecodedChunk) error {
	total := 0
	bases := make([]uint32, len(chunks))
	for k, p := range chunks {
		if p == nil {
			return CorruptImageError("chunk %d of inodes is missing", k)
		}
		if len(p.inodes) == 0 {
			continue
		}
		base := tr.appendDecodedChunk(p)
		bases[k] = base
		total += int(p.files + p.dirs)
		for i := uint32(0); i < p.inodeSlots; i++ {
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
		p.inodes = nil
		p.names = nil
		p.blocks = nil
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
func (tr *Tree) appendDecodedChunk(p *DecodedChunk) uint32 {
	base := tr.inodes.appendLoadedPages(p.inodeSlots, p.inodes)
	baseN := tr.arena.appendPages(p.nameUnits, p.names)
	baseB := uint32(0)
	if len(p.blocks) > 0 {
		baseB = tr.linkedBlocks.appendLoadedPages(p.blockSlots, p.blocks)
		// Every decoded chunk leaves its first block slot unused, because slot 0 means no block.
		// Free that slot in all chunks but the first.
		if baseB > 0 {
			tr.linkedBlocks.free = append(tr.linkedBlocks.free, baseB)
		}
	}
	for i := uint32(0); i < p.inodeSlots; i++ {
		in := tr.inodes.At(base + i)
		if in.length > 0 {
			in.name += baseN
		}
		if in.id != 0 {
			tr.strings.addRef(in.ownerID())
			tr.strings.addRef(in.groupID())
		}
		if in.IsFile() && !in.HasFlag(flagInlineBlock) && in.blocksOrChildrenIndex() != 0 {
			in.setBlocksOrChildrenIndex(in.blocksOrChildrenIndex() + baseB)
		}
	}
	for i := uint32(0); i < p.blockSlots && len(p.blocks) > 0; i++ {
		if b := tr.linkedBlocks.At(baseB + i); b.ID() != 0 {
			b.file += base
			b.next += baseB
		}
	}
	tr.counters.Files += p.files
	tr.counters.DirCount += p.dirs
	tr.counters.InlineBlocks += p.inlineBlockCount
	tr.sum.Add(p.sum)
	return base
}

// linkInodesToParents converts parent IDs to slots and indexes blocks and names. Siblings are
// adjacent in an image, so caching the last parent saves most lookups.
func (tr *Tree) linkInodesToParents(chunks []*DecodedChunk, firstSlots []uint32) error {
	if err := tr.buildBlockIDIndex(); err != nil {
		return err
	}
	var lastID uint64
	var last uint32
	names := nameBatchInserter{table: &tr.names}
	defer names.flush()
	for k, p := range chunks {
		for i, parent := range p.parents {
			slot := firstSlots[k] + uint32(i)
			if parent == 0 {
				if err := tr.validateParentlessInode(slot); err != nil {
					return err
				}
				continue
			}
			if parent != lastID {
				lastID, last = parent, tr.byID.Get(parent)
			}
			if last == 0 || !tr.inodes.At(last).IsDir() {
				return CorruptImageError("parent %d is not a directory", parent)
			}
			in := tr.inodes.At(slot)
			in.parent = last
			if in.HasFlag(FlagDetached) {
				tr.retained.add(in.id)
				continue // a deleted inode kept for a snapshot is not its parent's child
			}
			tr.inodes.At(last).body.high++
			names.insert(HashName(tr.seed, last, tr.NameBytes(in)), slot)
		}
		p.parents = nil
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

// LoadFeatureRecord loads a *BlocksRecord, *WriterRecord, *QuotaRecord, *ACLRecord, *XAttrRecord or
// *SettingRecord. The recorded usage of a quota must match the tree.
func (tr *Tree) LoadFeatureRecord(r any) error {
	owner := func(id uint64, flag uint32) (uint32, error) {
		i := tr.byID.Get(id)
		if i == 0 || tr.inodes.At(i).HasFlag(flag) {
			return 0, CorruptImageError("feature of inode %d, which does not exist or already has it", id)
		}
		return i, nil
	}
	switch r := r.(type) {
	case *QuotaRecord:
		i, err := owner(r.Inode, FlagQuota)
		if err != nil || !tr.inodes.At(i).IsDir() {
			return CorruptImageError("quota of inode %d, which is not a directory or has one", r.Inode)
		}
		if ns, ds := tr.QuotaUsage(i); ns != r.Quota.NSUsed || ds != r.Quota.DSUsed {
			return CorruptImageError("quota of inode %d counts %d inodes and %d bytes, there are %d and %d", r.Inode, r.Quota.NSUsed, r.Quota.DSUsed, ns, ds)
		}
		tr.inodes.mutableInode(i).setFlag(FlagQuota, true)
		tr.features.quotas.Set(r.Inode, r.Quota)
		tr.sum.Add(hashQuota(r.Inode, r.Quota))
	case *ACLRecord:
		i, err := owner(r.Inode, FlagACL)
		if err != nil {
			return err
		}
		Editor{tr, i}.PutACL(r.Entries)
	case *XAttrRecord:
		i, err := owner(r.Inode, FlagXAttr)
		if err != nil {
			return err
		}
		Editor{tr, i}.PutXAttrs(CloneXAttrs(r.Attrs))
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
	for k := range rec.Blocks {
		b := &rec.Blocks[k]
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
	if file == 0 || !tr.inodes.At(file).IsFile() || tr.inodes.At(file).HasFlag(FlagOpen) || rec.Truncate < -1 {
		return CorruptImageError("writer of inode %d, which is not a closed file", rec.File)
	}
	if tr.strings.lacksRoomForString(rec.Machine) {
		return CorruptImageError("too many strings")
	}
	e := Editor{tr, file}
	e.OpenForWriting(rec.Holder, rec.Machine, rec.Truncate+1)
	e.SetPipeline(rec.Recovery.Block, rec.Recovery.Pipeline)
	e.SetClosedLength(rec.Recovery.ClosedLength)
	e.SetRecoveryID(rec.Recovery.ID)
	return nil
}

// LoadTypeQuotas loads the storage type quotas, after the files. Their usage must match the tree.
func (tr *Tree) LoadTypeQuotas(records []*TypeQuotaRecord) error {
	if len(records) == 0 {
		return nil
	}
	retained := tr.snapshotOnlyStorageTypeUsage()
	for _, rec := range records {
		q, err := rec.toTypeQuota()
		if err != nil {
			return err
		}
		i := tr.LookupLiveInode(dfs.InodeID(rec.Inode))
		if i == 0 || !tr.inodes.At(i).IsDir() || tr.inodes.At(i).HasFlag(flagTypeQuota) {
			return CorruptImageError("quota by storage type of inode %d, which is not a directory or has one", rec.Inode)
		}
		if use := tr.CurrentStorageTypeUsage(i).Plus(retained[i]); use != q.Used {
			return CorruptImageError("quota by storage type of inode %d counts %v bytes, there are %v", rec.Inode, q.Used, use)
		}
		tr.putStorageTypeQuota(i, q)
	}
	return nil
}

func (r *TypeQuotaRecord) toTypeQuota() (TypeQuota, error) {
	q, last := TypeQuota{Limit: NoTypeLimits}, -1
	for _, e := range r.Types {
		k := StorageTypeQuotaIndex(dfs.StorageType(e.Type))
		if k <= last || e.Limit < -1 || e.Limit < 0 && e.Used == 0 {
			return q, CorruptImageError("quota by storage type of inode %d has an invalid entry for storage type %d", r.Inode, e.Type)
		}
		q.Limit[k] = e.Limit
		q.Used[k] = e.Used
		last = k
	}
	if q.Limit == NoTypeLimits {
		return q, CorruptImageError("quota by storage type of inode %d limits nothing", r.Inode)
	}
	return q, nil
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
		if in.IsDir() {
			if !tr.markAncestorsReachable(i, reachable) {
				return CorruptImageError("directory %d is its own ancestor", in.id)
			}
		}
		if in.parent == 0 || in.HasFlag(FlagDetached) {
			continue
		}
		d := tr.inodes.At(in.parent)
		x := &tr.dirs.list[d.blocksOrChildrenIndex()]
		if x.small == nil {
			x.small = make([]uint32, 0, d.BlockOrChildCount())
		}
		x.small = append(x.small, i)
		x.unsorted = len(x.small) > 1
	}
	for i := range tr.dirs.list {
		if x := &tr.dirs.list[i]; len(x.small) >= SortedDirThreshold {
			x.splitIntoSortedSlices(tr)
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
	pendingSubdirs := make([]uint32, len(tr.dirs.list)) // each directory's number of subdirectories not yet counted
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
				d := tr.inodes.At(in.parent)
				d.layout++
				d.body.low += uint64(tr.SpaceConsumed(i))
			}
		} else if in.parent != 0 {
			pendingSubdirs[tr.inodes.At(in.parent).blocksOrChildrenIndex()]++
		}
	}
	const counted = 1<<32 - 1
	for i := uint32(1); i < tr.inodes.Next; i++ {
		for p := i; p != 0; {
			in := tr.inodes.At(p)
			if in.id == 0 || !in.IsDir() || pendingSubdirs[in.blocksOrChildrenIndex()] != 0 {
				break
			}
			pendingSubdirs[in.blocksOrChildrenIndex()] = counted
			p = in.parent
			if p != 0 {
				d := tr.inodes.At(p)
				d.layout += in.layout
				d.body.low += in.body.low
				pendingSubdirs[d.blocksOrChildrenIndex()]--
			}
		}
	}
	return nil
}

// checkBlockStates rejects a striped file with a non-striped block, and vice versa. It also rejects
// incomplete blocks, except for the last two of an open file.
func (tr *Tree) checkBlockStates(slot uint32, in *Inode) (err error) {
	mayBeIncomplete := uint32(0)
	if in.HasFlag(FlagOpen) {
		mayBeIncomplete = 2
	}
	at := uint32(0)
	tr.WalkBlocks(slot, func(ref uint32) bool {
		if tr.BlockAt(ref).PublicID().IsStriped() != in.IsStriped() {
			err = CorruptImageError("block %d does not have the layout of inode %d", tr.BlockAt(ref).ID(), in.id)
		}
		at++
		if at+mayBeIncomplete <= in.BlockOrChildCount() && tr.BlockAt(ref).State() != protocol.BlockCompleted {
			err = CorruptImageError("block %d of inode %d is %s", tr.BlockAt(ref).ID(), in.id, tr.BlockAt(ref).State())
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
