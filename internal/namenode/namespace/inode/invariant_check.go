package inode

import (
	"errors"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// CheckInvariants recomputes the digest, counters, quota usage, indexes and reference counts, and
// returns the first inconsistency. It visits the whole tree.
func (tr *Tree) CheckInvariants() error {
	checker := invariantChecker{
		tree:    tr,
		refs:    make([]uint32, len(tr.strings.text)),
		charged: map[uint32][2]int64{},
	}

	// A directory's usage includes the retained inodes that are charged to it, so sum them first.
	for slot := range tr.AllInodeSlots() {
		if in := tr.inodes.At(slot); in.IsDeletedButRetained() {
			inodes, bytes := tr.QuotaUsage(slot)
			old := checker.charged[in.parent]
			checker.charged[in.parent] = [2]int64{old[0] + inodes, old[1] + bytes}
		}
	}

	for slot := range tr.AllInodeSlots() {
		if err := checker.checkInode(slot); err != nil {
			return fmt.Errorf("inode %d: %w", tr.inodes.At(slot).id, err)
		}
	}

	checks := []func() error{
		checker.checkCountersMatchRecount,
		checker.checkLeases,
		checker.checkInternedStrings,
		checker.checkStorageTypeQuotas,
		checker.checkAncestries,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}

	checker.addFeaturesToDigest()
	if checker.sum != tr.sum {
		return fmt.Errorf("digest of the tree is %x, recomputed %x", tr.sum, checker.sum)
	}
	return nil
}

// invariantChecker recomputes the counters and the digest that Tree maintains incrementally.
type invariantChecker struct {
	tree              *Tree
	sum               SetHash
	files, dirs       int64
	blocks, children  int64
	detached, writers int64
	inlineBlocks      int64    // number of blocks stored inline in inodes
	refs              []uint32 // reference count of each interned string
	quotaDirs         int      // directories with a quota
	retained          int64
	// charged holds the inodes and bytes that are deleted but kept for snapshots, by directory.
	charged map[uint32][2]int64
}

// checkInode checks that an inode is reachable by ID and name, and is a valid file or directory.
func (c *invariantChecker) checkInode(slot uint32) error {
	tr, in := c.tree, c.tree.inodes.At(slot)
	c.sum.Add(tr.hashInodeLocation(in))
	c.sum.Add(tr.hashInodeAttrs(in))
	c.refs[in.ownerID()]++
	c.refs[in.groupID()]++

	if tr.byID.Get(in.id) != slot {
		return fmt.Errorf("not found by its id")
	}
	if in.id >= tr.counters.NextInode {
		return fmt.Errorf("id was never allocated")
	}

	switch {
	case in.IsDeletedButRetained():
		c.retained++
		if !tr.retained.has(in.id) {
			return errors.New("retained but not indexed")
		}
	case in.parent != 0:
		if tr.LookupChild(in.parent, string(tr.NameBytes(in))) != slot {
			return fmt.Errorf("not found by its name %q", tr.NameBytes(in))
		}
		if !tr.inodes.At(in.parent).IsDir() || tr.inodes.At(in.parent).id == 0 {
			return fmt.Errorf("its parent is not a directory")
		}
	case in.HasFlag(FlagDetached):
		c.detached++
		if _, ok := tr.detached.Get(in.id); !ok {
			return fmt.Errorf("detached but not queued")
		}
	case slot != RootSlot:
		return fmt.Errorf("no parent")
	}

	if in.IsDir() {
		c.dirs++
		return c.checkDirectory(slot, in)
	}
	c.files++
	return c.checkFile(slot, in)
}

// checkDirectory checks a directory's index, sort order and subtree counters against its children.
func (c *invariantChecker) checkDirectory(slot uint32, in *Inode) error {
	tr := c.tree
	children := uint32(0)
	inodes, bytes := 1+c.charged[slot][0], c.charged[slot][1]
	var err error
	tr.dirs.forEachChild(in.blocksOrChildrenIndex(), func(child uint32) bool {
		children++
		childInodes, childBytes := tr.QuotaUsage(child)
		inodes += childInodes
		bytes += childBytes
		if tr.inodes.At(child).parent != slot {
			err = fmt.Errorf("lists a child of another directory")
		}
		return err == nil
	})

	if err == nil && children != in.BlockOrChildCount() {
		err = fmt.Errorf("has %d children, counts %d", children, in.BlockOrChildCount())
	}
	storedInodes, storedBytes := tr.QuotaUsage(slot)
	if err == nil && (storedInodes != inodes || storedBytes != bytes) {
		err = fmt.Errorf("subtree of %d inodes and %d bytes, counts %d and %d",
			inodes, bytes, storedInodes, storedBytes)
	}
	c.children += int64(children)

	limit := int(in.BlockOrChildCount()) + 1
	page, rest := tr.dirs.appendChildPage(tr, nil, in.blocksOrChildrenIndex(), "", limit)
	for i := 1; i < len(page); i++ {
		if compareNames(tr.NameBytes(tr.inodes.At(page[i-1])), tr.NameBytes(tr.inodes.At(page[i]))) >= 0 {
			return fmt.Errorf("lists its children out of order")
		}
	}
	if len(page) != int(children) || rest != 0 {
		return fmt.Errorf("lists %d of %d children", len(page), children)
	}

	if quota, ok := tr.features.quotas.Get(in.id); ok {
		c.quotaDirs++
		if storedInodes != quota.NSUsed || storedBytes != quota.DSUsed {
			return fmt.Errorf("quota counts %d inodes and %d bytes, there are %d and %d",
				quota.NSUsed, quota.DSUsed, storedInodes, storedBytes)
		}
		if !in.HasFlag(FlagQuota) {
			return fmt.Errorf("quota without its flag")
		}
	}
	return err
}

// checkFile checks a file's circular block list. A broken list may never end, so the walk is
// bounded by the block count.
func (c *invariantChecker) checkFile(slot uint32, in *Inode) error {
	tr := c.tree
	count := uint32(0)
	size := int64(0)
	var err error
	last := tr.LastBlockRef(slot)
	if in.HasFlag(flagInlineBlock) {
		c.inlineBlocks++
	}

	tr.WalkBlocks(slot, func(ref uint32) bool {
		block := tr.BlockAt(ref)
		count++
		size += block.Size()
		belongsToFile := tr.FileSlotOfBlock(ref) == slot && block.PublicID().IsStriped() == in.IsStriped()
		isIndexed := block.ID() != 0 && tr.byBlock.Get(block.ID()) == ref
		if !belongsToFile || !isIndexed {
			err = fmt.Errorf("block %d belongs to another file or is not indexed", block.ID())
			return false
		}

		if !in.HasFlag(FlagOpen) && block.State() != protocol.BlockCompleted {
			err = fmt.Errorf("closed, but block %d is %s", block.ID(), block.State())
		}
		if count+2 <= in.BlockOrChildCount() && block.State() != protocol.BlockCompleted {
			err = fmt.Errorf("block %d before the last two is %s", block.ID(), block.State())
		}
		if count+1 == in.BlockOrChildCount() && ref != tr.PenultimateBlockRef(slot) {
			err = fmt.Errorf("block %d is not found as the penultimate block", block.ID())
		}

		c.sum.Add(tr.hashBlock(ref, ref == last))
		return count <= in.BlockOrChildCount()
	})

	c.blocks += int64(count)
	if err == nil && (count != in.BlockOrChildCount() || size != in.Size()) {
		err = fmt.Errorf("%d blocks of %d bytes, counts %d of %d",
			count, size, in.BlockOrChildCount(), in.Size())
	}

	if in.HasFlag(FlagOpen) {
		c.writers++
		writer := tr.writers.At(in.blocksOrChildrenIndex())
		c.sum.Add(tr.hashOpenFileWriter(writer))
		c.refs[writer.machine]++
		if writer.file != slot || !tr.openFileIDs.has(in.id) {
			return fmt.Errorf("its writer belongs to another file")
		}
	}
	return err
}

// checkCountersMatchRecount compares the tree's stored counts of files, directories, blocks and so
// on with the counts that c found by visiting every inode.
func (c *invariantChecker) checkCountersMatchRecount() error {
	tr := c.tree
	switch {
	case c.files != tr.counters.Files || c.dirs != tr.counters.DirCount:
		return fmt.Errorf("%d files and %d directories, counted %d and %d",
			c.files, c.dirs, tr.counters.Files, tr.counters.DirCount)
	case c.blocks != tr.NumBlocks() || c.inlineBlocks != tr.counters.InlineBlocks:
		return fmt.Errorf("%d blocks in files, %d in use", c.blocks, tr.NumBlocks())
	case c.files+c.dirs != int64(tr.inodes.Len()):
		return fmt.Errorf("%d inodes, %d in use", c.files+c.dirs, tr.inodes.Len())
	case c.detached != int64(tr.detached.Len()):
		return fmt.Errorf("%d detached inodes, %d queued", c.detached, tr.detached.Len())
	case c.retained != int64(tr.retained.n):
		return fmt.Errorf("%d retained inodes, %d indexed", c.retained, tr.retained.n)
	case c.children != c.files+c.dirs-c.detached-c.retained-1:
		return fmt.Errorf("%d children of %d inodes", c.children, c.files+c.dirs)
	case c.writers != int64(tr.writers.Len()) || c.writers != int64(tr.openFileIDs.n):
		return fmt.Errorf("%d open files, %d writers", c.writers, tr.writers.Len())
	case c.quotaDirs != tr.features.quotas.Len():
		return fmt.Errorf("%d quotas on directories of %d", c.quotaDirs, tr.features.quotas.Len())
	}
	return nil
}

// checkLeases checks that every open file belongs to exactly one lease.
func (c *invariantChecker) checkLeases() error {
	tr, leasedFiles := c.tree, int64(0)
	for holder, leaseSlot := range tr.leaseByHolder {
		held := tr.leases.At(leaseSlot)
		if held.holder != holder || held.first == 0 {
			return fmt.Errorf("lease of %q is indexed under another holder", holder)
		}

		files := uint32(0)
		for i := held.first; ; {
			writer := tr.writers.At(i)
			files++
			if writer.lease != leaseSlot || tr.writers.At(writer.next).prev != i || files > held.files {
				return fmt.Errorf("lease of %q has a broken ring", holder)
			}
			i = writer.next
			if i == held.first {
				break
			}
		}

		if files != held.files {
			return fmt.Errorf("lease of %q has %d files, counts %d", holder, files, held.files)
		}
		leasedFiles += int64(files)
	}

	if leasedFiles != c.writers {
		return fmt.Errorf("%d open files, %d under leases", c.writers, leasedFiles)
	}
	return nil
}

// checkInternedStrings compares the stored reference counts with the recounted ones.
func (c *invariantChecker) checkInternedStrings() error {
	table := &c.tree.strings
	for id, text := range table.text[1:] {
		if refs := c.refs[id+1]; refs != table.refs[id+1] || refs == 0 && text != "" {
			return fmt.Errorf("string %q has %d references, counts %d", text, refs, table.refs[id+1])
		}
	}

	if len(table.byText)+len(table.free) != len(table.text) {
		return fmt.Errorf("%d strings and %d free numbers of %d",
			len(table.byText), len(table.free), len(table.text))
	}
	return nil
}

// addFeaturesToDigest adds the erasure coding policies, quotas, ACLs, xattrs and cluster settings
// to the recomputed digest. checkStorageTypeQuotas adds the storage type quotas.
func (c *invariantChecker) addFeaturesToDigest() {
	tr := c.tree
	for _, row := range tr.ec {
		c.sum.Add(row.hash())
	}

	tr.features.quotas.Scan(func(id uint64, q Quota) bool {
		c.sum.Add(hashQuota(id, q))
		return true
	})
	tr.features.acls.Scan(func(id uint64, acl []dfs.ACLEntry) bool {
		c.sum.Add(hashACLOrXAttrsOfInode(tagACL, id, hashACL(acl)))
		return true
	})
	tr.features.xattrs.Scan(func(id uint64, list []dfs.XAttr) bool {
		c.sum.Add(hashACLOrXAttrsOfInode(tagXAttr, id, HashXAttrs(list)))
		return true
	})
	tr.features.settings.Scan(func(key, value string) bool {
		c.sum.Add(hashClusterSetting(key, value))
		return true
	})
}

// checkStorageTypeQuotas checks each storage type quota's stored usage by recounting its subtree.
func (c *invariantChecker) checkStorageTypeQuotas() (err error) {
	retained := c.tree.snapshotOnlyStorageTypeUsage()
	flagged := 0
	for i := uint32(1); i < c.tree.inodes.Next; i++ {
		if in := c.tree.inodes.At(i); in.id != 0 && in.HasFlag(flagTypeQuota) {
			flagged++
		}
	}

	c.tree.features.typeQuotas.Scan(func(id uint64, quota TypeQuota) bool {
		c.sum.Add(hashStorageTypeQuota(id, quota))
		dir := c.tree.LookupLiveInode(dfs.InodeID(id))
		use := func() dfs.TypeSpace { return c.tree.CurrentStorageTypeUsage(dir).Plus(retained[dir]) }
		isFlaggedDir := dir != 0 && c.tree.inodes.At(dir).HasFlag(flagTypeQuota) && c.tree.inodes.At(dir).IsDir()
		switch {
		case !isFlaggedDir || quota.Limit == NoTypeLimits:
			err = fmt.Errorf("quota by storage type of %d, which is not a live directory that has one", id)
		case use() != quota.Used:
			err = fmt.Errorf("quota by storage type of %d counts %v bytes, there are %v", id, quota.Used, use())
		}
		return err == nil
	})

	if err == nil && flagged != c.tree.features.typeQuotas.Len() {
		err = fmt.Errorf("%d quotas by storage type on directories of %d",
			flagged, c.tree.features.typeQuotas.Len())
	}
	return err
}
