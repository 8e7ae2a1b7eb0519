package inode

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/test/property"
)

const (
	testBlockSize = 1 << 20
	rs32          = 2 // ID of the policy RS-3-2-1024k
)

func newTestTree(hook Hook) *Tree {
	tree := NewTree(1, hook)
	tree.Format("hdfs", "supergroup", 0o755, 1)
	return &tree
}

func mkdir(tree *Tree, dir uint32, name string) uint32 {
	return tree.CreateInode(dir, name, &Template{Type: dfs.TypeDirectory, Mode: 0o755, Owner: "ann"}).Slot()
}

func createFile(tree *Tree, dir uint32, name string, r Redundancy) Editor {
	layout := testBlockSize<<16 | uint64(r)
	return tree.CreateInode(dir, name, &Template{Type: dfs.TypeFile, Mode: 0o644, Owner: "bob", Layout: layout})
}

// addBlock appends a block that is under construction to an open file, and returns its reference.
func addBlock(tree *Tree, file Editor) uint32 {
	b := dfs.Block{ID: tree.AllocBlockID(tree.InodeAt(file.Slot())), GenStamp: tree.NewGenStamp()}
	file.AppendBlock(b, protocol.BlockUnderConstruction)
	return tree.LastBlockRef(file.Slot())
}

// A randomEditor calls the mutators of a tree with random, valid arguments.
type randomEditor struct {
	*rapid.T
	tree  *Tree
	names int
}

func (r *randomEditor) nextUniqueName() string {
	r.names++
	return fmt.Sprint("n", r.names)
}

// pickRandomInode returns the slot of a random inode that satisfies the predicate. If there is
// none, it skips the current test action.
func (r *randomEditor) pickRandomInode(match func(slot uint32, in *Inode) bool) uint32 {
	var slots []uint32
	for i := range r.tree.AllInodeSlots() {
		if match(i, r.tree.InodeAt(i)) {
			slots = append(slots, i)
		}
	}
	if len(slots) == 0 {
		r.Skip("no such inode")
	}
	return rapid.SampledFrom(slots).Draw(r.T, "slot")
}

func (r *randomEditor) isLiveInode(_ uint32, in *Inode) bool {
	return r.tree.LookupLiveInode(dfs.InodeID(in.ID())) != 0
}
func (r *randomEditor) isLiveDir(slot uint32, in *Inode) bool {
	return in.IsDir() && r.isLiveInode(slot, in)
}
func (r *randomEditor) isLiveNonRoot(slot uint32, in *Inode) bool {
	return slot != RootSlot && r.isLiveInode(slot, in)
}
func (r *randomEditor) isOpenFile(_ uint32, in *Inode) bool { return in.HasFlag(FlagOpen) }
func (r *randomEditor) isClosedFile(_ uint32, in *Inode) bool {
	return in.IsFile() && !in.HasFlag(FlagOpen)
}

func (r *randomEditor) editRandomInode(match func(uint32, *Inode) bool) Editor {
	return r.tree.EditInode(r.pickRandomInode(match), Update)
}

// completeLastBlock completes the last block of an open file with a random length.
func (r *randomEditor) completeLastBlock(file Editor) {
	last := r.tree.LastBlockRef(file.Slot())
	if last != 0 && r.tree.BlockAt(last).State() != protocol.BlockCompleted {
		size := rapid.Int64Range(1, testBlockSize).Draw(r.T, "size")
		file.UpdateBlock(last, uint64(r.tree.NewGenStamp()), size, protocol.BlockCommitted)
		file.CompleteBlock(last)
	}
}

func (r *randomEditor) freeBlocksAndLease(slot uint32) {
	file := r.tree.EditInode(slot, Unversioned)
	if r.tree.InodeAt(slot).IsFile() && r.tree.LastBlockRef(slot) != 0 {
		file.FreeBlocks(func(*Block) {})
	}
	if r.tree.InodeAt(slot).HasFlag(FlagOpen) {
		file.CloseAndRemoveFromLease()
	}
}

func (r *randomEditor) randomEditsByName() map[string]func() {
	tree := r.tree
	user := rapid.SampledFrom([]string{"ann", "bob", "eve"})
	limit := rapid.Int64Range(-1, 1)
	return map[string]func(){
		"mkdir": func() { mkdir(tree, r.pickRandomInode(r.isLiveDir), r.nextUniqueName()) },
		"create": func() {
			redundancy := rapid.SampledFrom([]Redundancy{1, 3, Striped | rs32}).Draw(r.T, "redundancy")
			file := createFile(tree, r.pickRandomInode(r.isLiveDir), r.nextUniqueName(), redundancy)
			file.OpenForWriting(user.Draw(r.T, "holder"), "host", 0)
			addBlock(tree, file)
		},
		"add block": func() {
			file := r.editRandomInode(r.isOpenFile)
			r.completeLastBlock(file)
			addBlock(tree, file)
		},
		"close": func() {
			file := r.editRandomInode(r.isOpenFile)
			r.completeLastBlock(file)
			file.CloseAndRemoveFromLease()
		},
		"reopen":   func() { r.editRandomInode(r.isClosedFile).OpenForWriting(user.Draw(r.T, "holder"), "other", 7) },
		"reassign": func() { r.editRandomInode(r.isOpenFile).ReassignLease(user.Draw(r.T, "holder")) },
		"recover":  func() { r.editRandomInode(r.isOpenFile).ClearPendingTruncate() },
		"truncate": func() {
			file := r.editRandomInode(func(_ uint32, in *Inode) bool { return in.IsFile() })
			keep := rapid.IntRange(0, int(tree.InodeAt(file.Slot()).BlockOrChildCount())).Draw(r.T, "keep")
			for _, ref := range file.TruncateBlocks(keep) {
				tree.FreeBlock(ref)
			}
			file.InlineSingleBlock()
		},
		"move blocks": func() {
			from := r.editRandomInode(r.isClosedFile)
			striped := tree.InodeAt(from.Slot()).IsStriped()
			to := r.editRandomInode(func(i uint32, in *Inode) bool { return r.isClosedFile(i, in) && in.IsStriped() == striped })
			to.LinkBlocks(from.UnlinkAllBlocks()...)
		},
		"metadata": func() {
			e := r.editRandomInode(r.isLiveInode)
			in := tree.InodeAt(e.Slot())
			m := tree.InodeMetadata(in)
			m.Owner, m.Group = user.Draw(r.T, "owner"), user.Draw(r.T, "group")
			m.Policy = rapid.SampledFrom([]uint8{0, dfs.PolicyHot, policyCold, policyAllSSD}).Draw(r.T, "policy")
			m.AccessTime++
			if in.IsFile() && !in.IsStriped() {
				m.Layout = testBlockSize<<16 | rapid.Uint64Range(1, 4).Draw(r.T, "replication")
			}
			e.SetMetadata(m)
			require.Equal(r, m, tree.InodeMetadata(tree.InodeAt(e.Slot())))
		},
		"features": func() {
			e := r.editRandomInode(r.isLiveInode)
			n := rapid.IntRange(0, 1).Draw(r.T, "entries")
			e.PutACL([]dfs.ACLEntry{{Type: dfs.ACLUser, Scope: dfs.ACLDefault, Name: user.Draw(r.T, "user")}}[:n])
			e.PutXAttrs([]dfs.XAttr{{Name: r.nextUniqueName()}}[:n])
			tree.SetClusterSetting("key", r.nextUniqueName()[:n])
		},
		"quotas": func() {
			e := r.editRandomInode(r.isLiveDir)
			e.SetQuota(limit.Draw(r.T, "inodes"), limit.Draw(r.T, "bytes"))
			e.SetStorageTypeQuotas(dfs.TypeSpace{limit.Draw(r.T, "type"), -1, -1, -1, -1})
		},
		"rename": func() {
			src := r.pickRandomInode(r.isLiveNonRoot)
			dir := r.pickRandomInode(func(i uint32, in *Inode) bool { return r.isLiveDir(i, in) && !tree.IsAncestorOrSelf(src, i) })
			tree.RenameInode(src, dir, r.nextUniqueName())
		},
		"delete": func() {
			slots, _ := tree.ListSubtree(r.pickRandomInode(r.isLiveNonRoot), 1<<20)
			tree.FreeSubtree(slots, r.freeBlocksAndLease)
		},
		"expel": func() {
			tree.QueueSubtreeForDeletion(r.pickRandomInode(func(i uint32, in *Inode) bool { return i != RootSlot && r.isLiveDir(i, in) }))
		},
		"reap": func() {
			dir := r.pickRandomInode(func(i uint32, _ *Inode) bool { return i == tree.NextDeletedSubtree() })
			children, _ := tree.AppendChildPage(nil, dir, "", 1<<20)
			for _, child := range children {
				slots, _ := tree.ListSubtree(child, 1<<20)
				tree.FreeSubtree(slots, r.freeBlocksAndLease)
			}
			tree.FreeInode(dir)
		},
		"retain": func() {
			i := r.pickRandomInode(r.isLiveNonRoot)
			tree.DetachInodeKeepingStoragePolicy(i)
			tree.RetainForSnapshot(i, RootSlot)
		},
		"bring back": func() {
			i := r.pickRandomInode(func(_ uint32, in *Inode) bool { return in.IsDeletedButRetained() })
			dir := r.pickRandomInode(r.isLiveDir)
			tree.StopRetainingForSnapshot(i)
			tree.AttachInode(i, dir, r.nextUniqueName())
		},
	}
}

// After every random change to the tree, the incrementally updated digest, quota usage and indexes
// must equal those recomputed from scratch.
func TestMutatorsKeepInvariants(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		r := &randomEditor{tree: newTestTree(func(uint32, ChangeKind) {})}
		r.tree.MarkECPolicyUsed(rs32)
		steps := map[string]func(*rapid.T){"": func(t *rapid.T) { require.NoError(t, r.tree.CheckInvariants()) }}
		for name, action := range r.randomEditsByName() {
			steps[name] = func(t *rapid.T) {
				r.T = t
				action()
			}
		}
		t.Repeat(steps)
	})
}

func TestCheckInvariantsDetectsCorruptedTree(t *testing.T) {
	for want, corrupt := range map[string]func(tree *Tree, file uint32){
		"digest":             func(tree *Tree, file uint32) { tree.inodes.mutableInode(file).setModTime(9) },
		"subtree":            func(tree *Tree, _ uint32) { tree.inodes.mutableInode(RootSlot).body.low++ },
		"by its id":          func(tree *Tree, file uint32) { tree.byID.Set(tree.InodeAt(file).id, 0) },
		"references, counts": func(tree *Tree, file uint32) { tree.strings.addRef(tree.InodeAt(file).ownerID()) },
	} {
		tree := newTestTree(func(uint32, ChangeKind) {})
		file := createFile(tree, RootSlot, "f", 3).Slot()
		require.NoError(t, tree.CheckInvariants())
		corrupt(tree, file)
		require.ErrorContains(t, tree.CheckInvariants(), want)
	}
}

func TestQuotaChargesFullSizeForOpenBlock(t *testing.T) {
	tree := newTestTree(func(uint32, ChangeKind) {})
	dir := mkdir(tree, RootSlot, "d")
	tree.EditInode(dir, Update).SetQuota(-1, 4*testBlockSize)
	used := func() int64 {
		q, _ := tree.Quota(tree.InodeAt(dir).ID())
		return q.DSUsed
	}
	file := createFile(tree, dir, "f", 3)
	file.OpenForWriting("client", "host", 0)
	ref := addBlock(tree, file)
	require.EqualValues(t, 3*testBlockSize, used())
	require.True(t, dfs.Is(tree.VerifyQuotaForFileGrowth(file.Slot(), testBlockSize), dfs.DSQuotaExceeded))

	file.UpdateBlock(ref, tree.BlockAt(ref).GenStamp(), 10, protocol.BlockCommitted)
	require.EqualValues(t, 30, used())
	require.NoError(t, tree.VerifyQuotaForFileGrowth(file.Slot(), testBlockSize))

	tree.RenameInode(file.Slot(), RootSlot, "f")
	require.Zero(t, used())
}

func TestChangeHookRunsBeforeInodeChanges(t *testing.T) {
	var tree *Tree
	var calls []string
	tree = newTestTree(func(slot uint32, kind ChangeKind) {
		in := tree.InodeAt(slot)
		call := fmt.Sprintf("%s mtime=%d count=%d", tree.FullPath(slot), in.ModTime(), in.BlockOrChildCount())
		if kind == WriterUpdate {
			call += " write"
		}
		calls = append(calls, call)
	})
	from := mkdir(tree, RootSlot, "from")
	to := mkdir(tree, RootSlot, "to")
	file := createFile(tree, from, "f", 3).Slot()

	calls = nil
	tree.RenameInode(file, to, "g")
	tree.AdvanceModTime(to, 5)
	tree.AdvanceModTime(to, 4) // setting an earlier mtime changes nothing, so the hook is not called
	tree.EditInode(file, WriterUpdate).SetModTime(6)
	tree.EditInode(file, Unversioned).SetModTime(7)
	require.Equal(t, []string{
		"/from/f mtime=0 count=0",
		"/from mtime=0 count=1",
		"/to mtime=0 count=0",
		"/to mtime=0 count=1",
		"/to/g mtime=0 count=0 write",
	}, calls)
}

func TestTreeViewIgnoresLaterChanges(t *testing.T) {
	tree := newTestTree(func(uint32, ChangeKind) {})
	file := createFile(tree, RootSlot, "f", 3)
	frozen := tree.CopyOnWriteView()
	defer tree.ReleaseView()
	write := func(view *TreeView) (image []byte) {
		_, err := view.WriteInodes(func(chunk []byte) error {
			image = slices.Concat(image, chunk)
			return nil
		})
		require.NoError(t, err)
		return image
	}
	before := write(frozen)

	file.SetModTime(9)
	tree.RenameInode(file.Slot(), mkdir(tree, RootSlot, "d"), "g")
	require.Equal(t, before, write(frozen))
	require.NotEqual(t, before, write(tree.CopyOnWriteView()))
	tree.ReleaseView()
}

func TestPipelinesShareTheirStrings(t *testing.T) {
	members := []blockrecovery.Member{{Node: "node", Storage: "storage", Addr: "host:9866"}}
	require.Equal(t, members, ClonePipeline(members))
	allocations := testing.AllocsPerRun(1000, func() { ClonePipeline(members) })
	require.Less(t, allocations, 2.0, "only the list is allocated")
}
