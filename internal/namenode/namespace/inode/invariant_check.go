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
	k := invariantChecker{s: tr, refs: make([]uint32, len(tr.strings.text)), charged: map[uint32][2]int64{}}
	for i := range tr.AllInodeSlots() {
		if in := tr.inodes.At(i); in.IsDeletedButRetained() {
			ns, ds := tr.QuotaUsage(i)
			old := k.charged[in.parent]
			k.charged[in.parent] = [2]int64{old[0] + ns, old[1] + ds}
		}
	}
	for i := range tr.AllInodeSlots() {
		if err := k.checkInode(i); err != nil {
			return fmt.Errorf("inode %d: %w", tr.inodes.At(i).id, err)
		}
	}
	for _, check := range []func() error{k.checkCountersMatchRecount, k.checkLeases, k.checkInternedStrings, k.checkStorageTypeQuotas, k.checkAncestries} {
		if err := check(); err != nil {
			return err
		}
	}
	k.addFeaturesToDigest()
	if k.sum != tr.sum {
		return fmt.Errorf("digest of the tree is %x, recomputed %x", tr.sum, k.sum)
	}
	return nil
}

// invariantChecker recomputes the counters and the digest that Tree maintains incrementally.
type invariantChecker struct {
	s                 *Tree
	sum               SetHash
	files, dirs       int64
	blocks, children  int64
	detached, writers int64
	inlineBlocks      int64    // number of blocks stored inline in inodes
	refs              []uint32 // reference count of each interned string
	quotaDirs         int      // directories with a quota
	retained          int64
	// Inodes and bytes that are deleted but kept for snapshots, by directory.
	charged map[uint32][2]int64
}

// checkInode checks that an inode is reachable by ID and name, and is a valid file or directory.
func (c *invariantChecker) checkInode(slot uint32) error {
	s, in := c.s, c.s.inodes.At(slot)
	c.sum.Add(s.hashInodeLocation(in))
	c.sum.Add(s.hashInodeAttrs(in))
	c.refs[in.ownerID()]++
	c.refs[in.groupID()]++
	if s.byID.Get(in.id) != slot {
		return fmt.Errorf("not found by its id")
	}
	if in.id >= s.counters.NextInode {
		return fmt.Errorf("id was never allocated")
	}
	switch {
	case in.IsDeletedButRetained():
		c.retained++
		if !s.retained.has(in.id) {
			return errors.New("retained but not indexed")
		}
	case in.parent != 0:
		if s.LookupChild(in.parent, string(s.NameBytes(in))) != slot {
			return fmt.Errorf("not found by its name %q", s.NameBytes(in))
		}
		if !s.inodes.At(in.parent).IsDir() || s.inodes.At(in.parent).id == 0 {
			return fmt.Errorf("its parent is not a directory")
		}
	case in.HasFlag(FlagDetached):
		c.detached++
		if _, ok := s.detached.Get(in.id); !ok {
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
	s, n := c.s, uint32(0)
	var err error
	ns, ds := 1+c.charged[slot][0], c.charged[slot][1]
	s.dirs.forEachChild(in.blocksOrChildrenIndex(), func(child uint32) bool {
		n++
		cn, cd := s.QuotaUsage(child)
		ns, ds = ns+cn, ds+cd
		if s.inodes.At(child).parent != slot {
			err = fmt.Errorf("lists a child of another directory")
		}
		return err == nil
	})
	if err == nil && n != in.BlockOrChildCount() {
		err = fmt.Errorf("has %d children, counts %d", n, in.BlockOrChildCount())
	}
	if cn, cd := s.QuotaUsage(slot); err == nil && (cn != ns || cd != ds) {
		err = fmt.Errorf("subtree of %d inodes and %d bytes, counts %d and %d", ns, ds, cn, cd)
	}
	c.children += int64(n)
	page, rest := s.dirs.appendChildPage(s, nil, in.blocksOrChildrenIndex(), "", int(in.BlockOrChildCount())+1)
	for j := 1; j < len(page); j++ {
		if compareNames(s.NameBytes(s.inodes.At(page[j-1])), s.NameBytes(s.inodes.At(page[j]))) >= 0 {
			return fmt.Errorf("lists its children out of order")
		}
	}
	if len(page) != int(n) || rest != 0 {
		return fmt.Errorf("lists %d of %d children", len(page), n)
	}
	if q, ok := s.features.quotas.Get(in.id); ok {
		c.quotaDirs++
		if ns, ds := s.QuotaUsage(slot); ns != q.NSUsed || ds != q.DSUsed {
			return fmt.Errorf("quota counts %d inodes and %d bytes, there are %d and %d", q.NSUsed, q.DSUsed, ns, ds)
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
	s := c.s
	n := uint32(0)
	size := int64(0)
	var err error
	last := s.LastBlockRef(slot)
	if in.HasFlag(flagInlineBlock) {
		c.inlineBlocks++
	}
	s.WalkBlocks(slot, func(b uint32) bool {
		bl := s.BlockAt(b)
		n++
		size += bl.Size()
		if s.FileSlotOfBlock(b) != slot || bl.ID() == 0 || bl.PublicID().IsStriped() != in.IsStriped() || s.byBlock.Get(bl.ID()) != b {
			err = fmt.Errorf("block %d belongs to another file or is not indexed", bl.ID())
			return false
		}
		if !in.HasFlag(FlagOpen) && bl.State() != protocol.BlockCompleted {
			err = fmt.Errorf("closed, but block %d is %s", bl.ID(), bl.State())
		}
		if n+2 <= in.BlockOrChildCount() && bl.State() != protocol.BlockCompleted {
			err = fmt.Errorf("block %d before the last two is %s", bl.ID(), bl.State())
		}
		if n+1 == in.BlockOrChildCount() && b != s.PenultimateBlockRef(slot) {
			err = fmt.Errorf("block %d is not found as the penultimate block", bl.ID())
		}
		c.sum.Add(s.hashBlock(b, b == last))
		return n <= in.BlockOrChildCount()
	})
	c.blocks += int64(n)
	if err == nil && (n != in.BlockOrChildCount() || size != in.Size()) {
		err = fmt.Errorf("%d blocks of %d bytes, counts %d of %d", n, size, in.BlockOrChildCount(), in.Size())
	}
	if in.HasFlag(FlagOpen) {
		c.writers++
		w := s.writers.At(in.blocksOrChildrenIndex())
		c.sum.Add(s.hashOpenFileWriter(w))
		c.refs[w.machine]++
		if w.file != slot || !s.openFileIDs.has(in.id) {
			return fmt.Errorf("its writer belongs to another file")
		}
	}
	return err
}

// checkCountersMatchRecount compares the tree's stored counts of files, directories, blocks and so
// on with the counts that c found by visiting every inode.
func (c *invariantChecker) checkCountersMatchRecount() error {
	s := c.s
	switch {
	case c.files != s.counters.Files || c.dirs != s.counters.DirCount:
		return fmt.Errorf("%d files and %d directories, counted %d and %d", c.files, c.dirs, s.counters.Files, s.counters.DirCount)
	case c.blocks != s.NumBlocks() || c.inlineBlocks != s.counters.InlineBlocks:
		return fmt.Errorf("%d blocks in files, %d in use", c.blocks, s.NumBlocks())
	case c.files+c.dirs != int64(s.inodes.Len()):
		return fmt.Errorf("%d inodes, %d in use", c.files+c.dirs, s.inodes.Len())
	case c.detached != int64(s.detached.Len()):
		return fmt.Errorf("%d detached inodes, %d queued", c.detached, s.detached.Len())
	case c.retained != int64(s.retained.n):
		return fmt.Errorf("%d retained inodes, %d indexed", c.retained, s.retained.n)
	case c.children != c.files+c.dirs-c.detached-c.retained-1:
		return fmt.Errorf("%d children of %d inodes", c.children, c.files+c.dirs)
	case c.writers != int64(s.writers.Len()) || c.writers != int64(s.openFileIDs.n):
		return fmt.Errorf("%d open files, %d writers", c.writers, s.writers.Len())
	case c.quotaDirs != s.features.quotas.Len():
		return fmt.Errorf("%d quotas on directories of %d", c.quotaDirs, s.features.quotas.Len())
	}
	return nil
}

// checkLeases checks that every open file belongs to exactly one lease.
func (c *invariantChecker) checkLeases() error {
	s, n := c.s, int64(0)
	for holder, l := range s.leaseByHolder {
		le := s.leases.At(l)
		if le.holder != holder || le.first == 0 {
			return fmt.Errorf("lease of %q is indexed under another holder", holder)
		}
		files := uint32(0)
		for i := le.first; ; {
			w := s.writers.At(i)
			files++
			if w.lease != l || s.writers.At(w.next).prev != i || files > le.files {
				return fmt.Errorf("lease of %q has a broken ring", holder)
			}
			i = w.next
			if i == le.first {
				break
			}
		}
		if files != le.files {
			return fmt.Errorf("lease of %q has %d files, counts %d", holder, files, le.files)
		}
		n += int64(files)
	}
	if n != c.writers {
		return fmt.Errorf("%d open files, %d under leases", c.writers, n)
	}
	return nil
}

// checkInternedStrings compares the stored reference counts with the recounted ones.
func (c *invariantChecker) checkInternedStrings() error {
	n := &c.s.strings
	for id, text := range n.text[1:] {
		if refs := c.refs[id+1]; refs != n.refs[id+1] || refs == 0 && text != "" {
			return fmt.Errorf("string %q has %d references, counts %d", text, refs, n.refs[id+1])
		}
	}
	if len(n.byText)+len(n.free) != len(n.text) {
		return fmt.Errorf("%d strings and %d free numbers of %d", len(n.byText), len(n.free), len(n.text))
	}
	return nil
}

func (c *invariantChecker) addFeaturesToDigest() {
	s := c.s
	for _, row := range s.ec {
		c.sum.Add(row.hash())
	}
	s.features.quotas.Scan(func(id uint64, q Quota) bool {
		c.sum.Add(hashQuota(id, q))
		return true
	})
	s.features.acls.Scan(func(id uint64, acl []dfs.ACLEntry) bool {
		c.sum.Add(hashACLOrXAttrsOfInode(tagACL, id, hashACL(acl)))
		return true
	})
	s.features.xattrs.Scan(func(id uint64, list []dfs.XAttr) bool {
		c.sum.Add(hashACLOrXAttrsOfInode(tagXAttr, id, HashXAttrs(list)))
		return true
	})
	s.features.settings.Scan(func(key, value string) bool {
		c.sum.Add(hashClusterSetting(key, value))
		return true
	})
}

// checkStorageTypeQuotas checks each storage type quota's stored usage by recounting its subtree.
func (c *invariantChecker) checkStorageTypeQuotas() (err error) {
	retained := c.s.snapshotOnlyStorageTypeUsage()
	flags := 0
	for i := uint32(1); i < c.s.inodes.Next; i++ {
		if in := c.s.inodes.At(i); in.id != 0 && in.HasFlag(flagTypeQuota) {
			flags++
		}
	}
	c.s.features.typeQuotas.Scan(func(id uint64, q TypeQuota) bool {
		c.sum.Add(hashStorageTypeQuota(id, q))
		i := c.s.LookupLiveInode(dfs.InodeID(id))
		use := func() dfs.TypeSpace { return c.s.CurrentStorageTypeUsage(i).Plus(retained[i]) }
		switch {
		case i == 0 || !c.s.inodes.At(i).HasFlag(flagTypeQuota) || !c.s.inodes.At(i).IsDir() || q.Limit == NoTypeLimits:
			err = fmt.Errorf("quota by storage type of %d, which is not a live directory that has one", id)
		case use() != q.Used:
			err = fmt.Errorf("quota by storage type of %d counts %v bytes, there are %v", id, q.Used, use())
		}
		return err == nil
	})
	if err == nil && flags != c.s.features.typeQuotas.Len() {
		err = fmt.Errorf("%d quotas by storage type on directories of %d", flags, c.s.features.typeQuotas.Len())
	}
	return err
}
