package namespace

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// parityFixture adds parity group helpers to the test namespace.
type parityFixture struct{ *testNamespace }

func (f parityFixture) allocateParityBlock(length int64) dfs.Block {
	b := f.mustApply(&op.ParityGroup{Action: op.GroupAllocate}).(*protocol.GroupChange).Parity
	b.Length = length
	return b
}

// fakeBlockCRC returns a stand-in for the checksum of a block's data.
func fakeBlockCRC(b dfs.Block) uint32 {
	return crc32.Checksum([]byte(b.String()), crc32.MakeTable(crc32.Castagnoli))
}

func newParityDataBlock(b dfs.Block) protocol.ParityMember {
	return protocol.ParityMember{Block: b, CRC: fakeBlockCRC(b), Checksum: dfs.ChecksumCRC32C, BytesPer: 512}
}

// newCommitParityGroupOp returns the op that creates a parity group of the given blocks. k is the
// number of data blocks in a full group.
func (f parityFixture) newCommitParityGroupOp(k int, replaces dfs.BlockID, blocks ...dfs.Block) *op.ParityGroup {
	o := &op.ParityGroup{Action: op.GroupCommit, Data: uint8(k), Replaces: replaces}
	longest := int64(0)
	var sums []raid.Sum
	for _, b := range blocks {
		o.Members = append(o.Members, newParityDataBlock(b))
		longest = max(longest, b.Length)
		sums = append(sums, raid.Sum{CRC: fakeBlockCRC(b), Length: b.Length})
	}
	o.Parity = f.allocateParityBlock(longest)
	sum := raid.ParityCRC(sums...)
	o.CRC = sum.CRC
	return o
}

// createParityGroup creates a parity group of the given blocks, with a newly allocated parity
// block.
func (f parityFixture) createParityGroup(k int, replaces dfs.BlockID, blocks ...dfs.Block) *protocol.GroupChange {
	f.t.Helper()
	return f.mustApply(f.newCommitParityGroupOp(k, replaces, blocks...)).(*protocol.GroupChange)
}

func (f parityFixture) fileBlocks(paths ...string) (list []dfs.Block) {
	for _, p := range paths {
		for _, b := range f.s.Blocks(nil, f.inodeID(p), 0, 1<<40) {
			list = append(list, b.Block)
		}
	}
	return list
}

// buildGoldenParityState builds the namespace for the golden fsimage test of parity groups.
func buildGoldenParityState(t *testing.T) *testNamespace {
	h := parityFixture{newTestNamespace(t)}
	for _, name := range []string{"/a", "/b", "/c", "/d", "/e"} {
		h.writeFile(name, 1<<20+int64(name[1]))
	}
	h.mustApply(&op.SetAttr{Target: h.inodeID("/a"), Mask: op.AttrPolicy, Policy: 36})
	b := h.fileBlocks("/a", "/b", "/c", "/d", "/e")
	require.Len(t, b, 10)
	first := h.createParityGroup(4, 0, b[0], b[2], b[4], b[6])
	second := h.createParityGroup(2, 0, b[1], b[3])
	third := h.newCommitParityGroupOp(16, 0, b[5], b[7], b[8])
	third.Members[1].Checksum, third.Members[1].BytesPer = dfs.ChecksumCRC32, 4096
	h.mustApply(third)
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "b"})
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "d"})
	// Replace the first parity group. Of its two blocks whose files were just deleted, the new
	// parity drops b[6] but still covers b[2].
	h.createParityGroup(4, first.Parity.ID, b[9], b[4], b[0], b[2])
	h.mustApply(
		&op.ParityGroup{Head: op.Head{Call: protocol.CallID{Client: [16]byte{4}, Call: 3}}, Action: op.GroupDissolve, Parity: dfs.Block{ID: second.Parity.ID}},
	)
	h.mustApply(&op.Append{File: h.inodeID("/a"), Holder: "h", Machine: "m"})
	return h.testNamespace
}

// addSampleParityGroup adds a file, and a parity group of two of its blocks and one deleted block.
func addSampleParityGroup(h *testNamespace) {
	g := parityFixture{h}
	h.writeFile("/g/f", 2<<20+1)
	h.writeFile("/gone", 9)
	b := g.fileBlocks("/g/f", "/gone")
	g.createParityGroup(4, 0, b[0], b[2], b[3])
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "gone"})
	g.allocateParityBlock(0)
}

func TestGoldenImageWithParityGroups(t *testing.T) {
	s := checkGoldenImageLoads(t, goldenGroups, buildGoldenParityState(t))
	c := s.Counts()
	require.EqualValues(t, []int64{2, 7, 2}, []int64{c.Groups, c.Members, c.DeletedDataBlocks})
}

func TestParityGroupLifecycle(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a", 3<<20)
	h.writeFile("/b", 77)
	b := h.fileBlocks("/a", "/b")
	before := h.s.Digest()

	parity := h.allocateParityBlock(0)
	require.Equal(t, b[3].ID+1, parity.ID)
	require.Equal(t, b[3].GenStamp+1, parity.GenStamp)
	require.Equal(t, Counts{Groups: 0}.Groups, h.s.Counts().Groups, "allocating a parity block creates no group")
	require.NotEqual(t, before, h.s.Digest(), "the allocation advances the ID counters, which the digest covers")

	r := h.createParityGroup(4, 0, b[0], b[1], b[3])
	require.Empty(t, r.Removed)
	require.Empty(t, r.Left)
	g, ok := h.s.LookupParityGroup(r.Parity.ID)
	require.True(t, ok)
	require.Equal(t, r.Group, g)
	require.Equal(
		t,
		protocol.ParityGroup{
			Parity:  r.Parity,
			CRC:     r.Group.CRC,
			Data:    4,
			Members: []protocol.ParityMember{newParityDataBlock(b[0]), newParityDataBlock(b[1]), newParityDataBlock(b[3])},
		},
		g,
	)
	require.EqualValues(t, 1<<20, r.Parity.Length)
	for i, want := range []dfs.BlockID{r.Parity.ID, r.Parity.ID, 0, r.Parity.ID} {
		require.Equal(t, want, h.s.ParityBlockID(b[i].ID))
		info, ok := h.s.Block(b[i].ID)
		require.True(t, ok)
		require.Equal(t, want, info.Group)
		require.Equal(t, protocol.BlockOfFile, info.Kind)
	}
	require.Equal(t, r.Parity.ID, h.s.ParityBlockID(r.Parity.ID))
	info, ok := h.s.Block(r.Parity.ID)
	require.True(t, ok)
	require.Equal(t, op.BlockInfo{Block: r.Parity, State: protocol.BlockCompleted, Replication: 1, Kind: protocol.BlockOfParity, Group: r.Parity.ID}, info)
	require.EqualValues(t, []int64{4, 1, 3, 0, 1 << 20}, h.blockAndParityGroupCounts())

	// Delete the file of one data block. The block must be kept until its parity group is replaced
	// by one without it.
	d := h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "b"}).(*op.DeleteResult)
	require.Empty(t, d.Blocks)
	require.Equal(t, []dfs.BlockID{r.Parity.ID}, d.Groups)
	info, ok = h.s.Block(b[3].ID)
	require.True(t, ok)
	require.Equal(t, op.BlockInfo{Block: b[3], State: protocol.BlockCompleted, Replication: 1, Kind: protocol.BlockOfDeletedFile, Group: r.Parity.ID}, info)
	require.EqualValues(t, []int64{3, 1, 3, 1, 1 << 20}, h.blockAndParityGroupCounts())
	h.s.ForEachBlock(func(b op.BlockInfo) bool {
		require.Equal(t, protocol.BlockOfFile, b.Kind)
		return true
	})

	// Replace the parity group with one that adds another block and drops the deleted block.
	r2 := h.createParityGroup(4, r.Parity.ID, b[2], b[0])
	require.Equal(t, []dfs.Block{b[3], r.Parity}, r2.Removed)
	require.Equal(t, []dfs.Block{b[1]}, r2.Left)
	_, ok = h.s.LookupParityGroup(r.Parity.ID)
	require.False(t, ok)
	_, ok = h.s.Block(b[3].ID)
	require.False(t, ok)
	require.Zero(t, h.s.ParityBlockID(b[1].ID))

	r3 := h.mustApply(&op.ParityGroup{Action: op.GroupDissolve, Parity: dfs.Block{ID: r2.Parity.ID}}).(*protocol.GroupChange)
	require.Equal(t, r2.Parity, r3.Parity)
	require.Equal(t, []dfs.Block{r2.Parity}, r3.Removed)
	require.Equal(t, []dfs.Block{b[2], b[0]}, r3.Left)
	require.EqualValues(t, []int64{3, 0, 0, 0, 0}, h.blockAndParityGroupCounts())
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}

func (f parityFixture) blockAndParityGroupCounts() []int64 {
	c := f.s.Counts()
	return []int64{c.Blocks, c.Groups, c.Members, c.DeletedDataBlocks, c.ParityBytes}
}

// requireOpRejected applies an op that must fail without changing the state.
func (f parityFixture) requireOpRejected(kind dfs.Kind, op op.Op, reason string) {
	f.t.Helper()
	before := f.s.Digest()
	_, err := f.apply(op)
	require.Error(f.t, err, reason)
	require.Equal(f.t, kind, dfs.ErrorKind(err), "%s: %v", reason, err)
	require.Equal(f.t, before, f.s.Digest(), reason)
	require.NoError(f.t, f.s.CheckInvariants(), reason)
}

func TestParityCommitIsValidated(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a", 6<<20+5)
	b := h.fileBlocks("/a")
	open := h.createOpenFile("/open", "w")
	writing := h.mustApply(&op.AddBlock{File: open, Holder: "w"}).(*op.AddBlockResult).Block
	other := h.createParityGroup(2, 0, b[5], b[6])
	for _, c := range []struct {
		reason string
		kind   dfs.Kind
		with   func(o *op.ParityGroup)
	}{
		{"another stamp", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1].Block.GenStamp++ }},
		{"another length", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1].Block.Length-- }},
		{"an unknown block", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1].Block.ID = 5 }},
		{"a block that is written", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1] = newParityDataBlock(writing) }},
		{"a member of another group", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1] = newParityDataBlock(b[5]) }},
		{"a parity", dfs.Conflict, func(o *op.ParityGroup) { o.Members[1] = newParityDataBlock(other.Parity) }},
		{"a group that is not there", dfs.Conflict, func(o *op.ParityGroup) { o.Replaces = 77 }},
		{"a member in place of a group", dfs.Conflict, func(o *op.ParityGroup) { o.Replaces = b[5].ID }},
		{"a parity that was not handed out", dfs.Conflict, func(o *op.ParityGroup) { o.Parity.ID = 1 << 39 }},
		{"a stamp that was not handed out", dfs.Conflict, func(o *op.ParityGroup) { o.Parity.GenStamp = 1 << 39 }},
		{"no parity", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Parity = dfs.Block{} }},
		{"a file's block as parity", dfs.Conflict, func(o *op.ParityGroup) { o.Parity.ID = b[3].ID }},
		{"another group's parity", dfs.Conflict, func(o *op.ParityGroup) { o.Parity.ID = other.Parity.ID }},
		{"too short a parity", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Parity.Length-- }},
		{"too long a parity", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Parity.Length++ }},
		{"no members", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Members, o.Parity.Length = nil, 0 }},
		{"too many members", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Data = 2 }},
		{"k too small", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Data = 1 }},
		{"k too large", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Data = 17 }},
		{"a member twice", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Members[1] = o.Members[0] }},
		{"its own member", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Parity.ID = b[0].ID }},
		{"a negative length", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Members[1].Block.Length = -1 }},
		{"an unknown checksum", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Members[1].Checksum = 9 }},
		{"bytes per checksum", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Members[1].BytesPer = -1 }},
		{"an unknown action", dfs.IllegalArgument, func(o *op.ParityGroup) { o.Action = 9 }},
		{"a group to dissolve", dfs.Conflict, func(o *op.ParityGroup) { o.Action = op.GroupDissolve }},
		{"a member to dissolve", dfs.Conflict, func(o *op.ParityGroup) { o.Action, o.Parity.ID = op.GroupDissolve, b[5].ID }},
	} {
		o := h.newCommitParityGroupOp(4, 0, b[0], b[1], b[2])
		c.with(o)
		h.requireOpRejected(c.kind, o, c.reason)
	}
	good := h.newCommitParityGroupOp(4, 0, b[0], b[1], b[2])
	h.mustApply(good)
	h.requireOpRejected(dfs.Conflict, good, "the same again")
	corrupt := h.newCommitParityGroupOp(4, good.Parity.ID, b[0], b[1], b[3])
	corrupt.Members[0].CRC++
	h.requireOpRejected(dfs.Conflict, corrupt, "a member with other bytes than the group has recorded")
	h.requireOpRejected(dfs.Conflict, h.newCommitParityGroupOp(4, good.Parity.ID, b[0], b[5]), "taking a member of a third group")
	h.replayAndCompareDigest()
}

// When a parity group is replaced, a deleted data block is kept if the new parity covers it, and
// freed otherwise.
func TestNewParityKeepsOrFreesDeletedBlocks(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	for _, name := range []string{"/a", "/b", "/c", "/d"} {
		h.writeFile(name, 1000)
	}
	b := h.fileBlocks("/a", "/b", "/c", "/d")
	g := h.createParityGroup(4, 0, b[0], b[1], b[2])
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a"})
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "b"})
	// A parity block that was being encoded when file /b was deleted still covers /b's block.
	o := h.newCommitParityGroupOp(4, g.Parity.ID, b[3], b[1], b[2])
	r := h.mustApply(o).(*protocol.GroupChange)
	require.Equal(t, []dfs.Block{b[0], g.Parity}, r.Removed)
	require.Equal(t, []bool{false, true, false}, []bool{r.Group.Members[0].Departed, r.Group.Members[1].Departed, r.Group.Members[2].Departed})
	h.requireOpRejected(dfs.Conflict, h.newCommitParityGroupOp(4, r.Parity.ID, b[1]), "only departed members")
	h.requireOpRejected(dfs.Conflict, h.newCommitParityGroupOp(4, 0, b[1], b[3]), "departed members of a group that is not replaced")
	h.requireOpRejected(dfs.Conflict, h.newCommitParityGroupOp(4, r.Parity.ID, b[0], b[3]), "a block that is freed")
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "c"})
	d := h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "d"}).(*op.DeleteResult)
	require.Equal(t, []dfs.Block{b[3], b[1], b[2], r.Parity}, d.Blocks, "with its last member a group ends")
	require.Equal(t, []dfs.BlockID{r.Parity.ID}, d.Groups)
	_, ok := h.s.LookupParityGroup(r.Parity.ID)
	require.False(t, ok)
	require.EqualValues(t, []int64{0, 0, 0, 0, 0}, h.blockAndParityGroupCounts())
	require.False(t, h.s.groups.hasParityGroups())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}

// Every op that removes blocks from a file marks them as deleted in their parity groups.
func TestEveryBlockRemovalUpdatesParityGroups(t *testing.T) {
	removedBlocks := func(r any) ([]dfs.Block, []dfs.BlockID) {
		switch r := r.(type) {
		case *op.DeleteResult:
			return r.Blocks, r.Groups
		case *op.CreateResult:
			return r.Removed, r.Groups
		case *op.RenameResult:
			return r.Blocks, r.Groups
		case *op.TruncateResult:
			return r.Removed, r.Groups
		}
		return nil, nil
	}
	for name, op := range map[string]func(h parityFixture) op.Op{
		"delete": func(parityFixture) op.Op { return &op.Delete{Parent: dfs.RootInodeID, Name: "f"} },
		"delete of a tree": func(h parityFixture) op.Op {
			h.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"d"}, Owner: "u"})
			h.mustApply(&op.Rename{SrcParent: dfs.RootInodeID, SrcName: "f", DstParent: h.inodeID("/d"), DstName: "g"})
			return &op.Delete{Parent: dfs.RootInodeID, Name: "d", Recursive: true}
		},
		"overwrite": func(parityFixture) op.Op {
			return &op.Create{Parent: dfs.RootInodeID, Names: []string{"f"}, Holder: "h", Flags: protocol.CreateFlagOverwrite, Replication: 1, BlockSize: 1 << 20}
		},
		"rename over": func(h parityFixture) op.Op {
			h.writeFile("/over", 0)
			return &op.Rename{SrcParent: dfs.RootInodeID, SrcName: "over", DstParent: dfs.RootInodeID, DstName: "f", Overwrite: true}
		},
		"truncate to nothing": func(h parityFixture) op.Op { return &op.Truncate{File: h.inodeID("/f"), Holder: "h"} },
		"delete of an open file": func(h parityFixture) op.Op {
			h.mustApply(&op.Append{File: h.inodeID("/f"), Holder: "h", NewBlock: true})
			return &op.Delete{Parent: dfs.RootInodeID, Name: "f"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := parityFixture{newTestNamespace(t)}
			h.writeFile("/f", 2<<20+9)
			h.writeFile("/keep", 1<<20)
			b := h.fileBlocks("/f", "/keep")
			lives := h.createParityGroup(4, 0, b[3], b[0])
			ends := h.createParityGroup(2, 0, b[1])
			blocks, groups := removedBlocks(h.mustApply(op(h)))
			require.ElementsMatch(t, []dfs.Block{b[1], ends.Parity, b[2]}, blocks)
			require.Equal(t, []dfs.BlockID{lives.Parity.ID, ends.Parity.ID}, groups)
			require.EqualValues(t, []int64{1, 1, 2, 1, 1 << 20}, h.blockAndParityGroupCounts())
			info, ok := h.s.Block(b[0].ID)
			require.True(t, ok)
			require.Equal(t, protocol.BlockOfDeletedFile, info.Kind)
			require.NoError(t, h.s.CheckInvariants())
			h.replayAndCompareDigest()
			saveAndReloadImage(t, h.s)
		})
	}
}

func TestTruncateCopiesBlockOfParityGroup(t *testing.T) {
	for _, end := range []string{"recovery", "delete"} {
		h := parityFixture{newTestNamespace(t)}
		id := h.writeFile("/f", 9)
		h.writeFile("/other", 5)
		b := h.fileBlocks("/f", "/other")
		g := h.createParityGroup(4, 0, b...)
		r := h.mustApply(&op.Truncate{File: id, Length: 7, Holder: "h"}).(*op.TruncateResult)
		require.Equal(t, b[0], r.Source)
		require.NoError(t, h.s.CheckInvariants())
		source, _ := saveAndReloadImage(t, h.s).TruncateSourceBlock(id)
		require.Equal(t, b[0], source.Block)
		require.Equal(t, g.Parity.ID, source.Group)

		var changed []dfs.BlockID
		if end == "recovery" {
			commit := &op.CommitSync{Block: r.Last, GenStamp: r.GenStamp, Length: 7, Close: true}
			changed = h.mustApply(commit).(*op.BlockChange).Groups
		} else {
			changed = h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "f"}).(*op.DeleteResult).Groups
		}
		require.Equal(t, []dfs.BlockID{g.Parity.ID}, changed, end)
		group, _ := h.s.LookupParityGroup(g.Parity.ID)
		require.True(t, group.Members[0].Departed, end)
		require.NoError(t, h.s.CheckInvariants())
		h.replayAndCompareDigest()
		saveAndReloadImage(t, h.s)
	}
}

func TestAppendDoesNotModifyBlockOfParityGroup(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	id := h.writeFile("/f", 2<<20+9)
	one := h.writeFile("/one", 5)
	b := h.fileBlocks("/f", "/one")
	g := h.createParityGroup(4, 0, b[0], b[2], b[3])

	// If a file's last block is in a parity group, an append starts a new block instead of
	// reopening it. That holds even if the parity group is dissolved before the writer calls
	// addBlock.
	for _, file := range []struct {
		id   dfs.InodeID
		last dfs.Block
	}{{id, b[2]}, {one, b[3]}} {
		require.Nil(t, h.mustApply(&op.Append{File: file.id, Holder: "h", Machine: "m"}).(*op.AppendResult).Last)
		require.NoError(t, h.s.CheckInvariants())
		last, _ := h.s.LastBlock(file.id)
		require.Equal(t, file.last, last.Block)
		require.Equal(t, protocol.BlockCompleted, last.State)
	}
	b1 := h.mustApply(&op.AddBlock{File: id, Holder: "h"}).(*op.AddBlockResult)
	require.EqualValues(t, 2<<20+9, b1.Offset)
	require.Equal(t, b1.Block, h.mustApply(&op.AddBlock{File: id, Holder: "h"}).(*op.AddBlockResult).Block, "the answer was lost")
	h.mustApply(&op.ParityGroup{Action: op.GroupDissolve, Parity: dfs.Block{ID: g.Parity.ID}})
	b2 := h.mustApply(&op.AddBlock{File: one, Holder: "h"}).(*op.AddBlockResult)
	require.EqualValues(t, 5, b2.Offset)
	b1.Block.Length, b2.Block.Length = 100, 3
	h.mustApply(&op.Close{File: id, Holder: "h", Last: b1.Block})
	h.mustApply(&op.Close{File: one, Holder: "h", Last: b2.Block})
	require.Len(t, h.fileBlocks("/f", "/one"), 6)

	// Once the blocks are in no parity group, append and truncate behave normally.
	require.NotNil(t, h.mustApply(&op.Append{File: one, Holder: "h", Machine: "m"}).(*op.AppendResult).Last)
	h.mustApply(&op.Truncate{File: id, Length: 7, Holder: "h"})
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}

// A parity group is rejected if one of its blocks was reopened for an append or a truncate after
// the parity was computed.
func TestReopenedBlockCannotJoinParityGroup(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a", 9)
	cut := h.writeFile("/b", 9)
	b := h.fileBlocks("/a", "/b")
	o := h.newCommitParityGroupOp(2, 0, b...)
	h.mustApply(&op.Append{File: h.inodeID("/a"), Holder: "h"})
	h.requireOpRejected(dfs.Conflict, o, "appended to")
	h.mustApply(&op.Close{File: h.inodeID("/a"), Holder: "h", Last: b[0]})
	h.mustApply(&op.Truncate{File: cut, Length: 3, Holder: "h"})
	h.requireOpRejected(dfs.Conflict, o, "being truncated")
	h.replayAndCompareDigest()
}

// Parity groups refer only to blocks, so moving blocks between files does not affect them.
func TestMovedBlocksStayInTheirParityGroups(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a", 1<<20)
	h.writeFile("/b", 2<<20)
	h.writeFile("/c", 3)
	b := h.fileBlocks("/a", "/b", "/c")
	g := h.createParityGroup(4, 0, b...)
	h.mustApply(&op.Concat{Target: h.inodeID("/a"), Sources: []dfs.InodeID{h.inodeID("/b"), h.inodeID("/c")}})
	h.mkdir("/d")
	h.mustApply(&op.Rename{SrcParent: dfs.RootInodeID, SrcName: "a", DstParent: h.inodeID("/d"), DstName: "e"})
	require.Equal(t, b, h.fileBlocks("/d/e"))
	for _, m := range b {
		info, _ := h.s.Block(m.ID)
		require.Equal(t, h.inodeID("/d/e"), info.File)
		require.Equal(t, g.Parity.ID, info.Group)
	}
	r := h.mustApply(&op.Truncate{File: h.inodeID("/d/e"), Length: 1 << 20, Holder: "h"}).(*op.TruncateResult)
	require.True(t, r.Done)
	require.Empty(t, r.Removed)
	require.Equal(t, []dfs.BlockID{g.Parity.ID}, r.Groups)
	require.EqualValues(t, []int64{1, 1, 4, 3, 1 << 20}, h.blockAndParityGroupCounts())
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}

// An fsimage is saved while parity groups are created, replaced and dissolved. The race detector
// verifies that these ops do not modify memory that the checkpoint is reading.
func TestCheckpointViewIsStableWhileGroupsChange(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	const files = 400
	var blocks []dfs.Block
	for i := range files {
		h.writeFile(fmt.Sprintf("/f%d", i), 1000)
	}
	h.s.ForEachBlock(func(b op.BlockInfo) bool {
		blocks = append(blocks, b.Block)
		return true
	})
	var groups []dfs.BlockID
	for i := 0; i+4 <= files/2; i += 4 {
		groups = append(groups, h.createParityGroup(4, 0, blocks[i:i+4]...).Parity.ID)
	}
	want := h.s.Digest()
	snap := h.s.NewCheckpointView()
	written := make(chan *memImage)
	go func() { written <- saveToMemImage(t, snap) }()
	for i, g := range groups {
		switch i % 4 {
		case 0:
			h.createParityGroup(4, g, blocks[4*i], blocks[4*i+1], blocks[files/2+i])
		case 1:
			h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: fmt.Sprintf("f%d", 4*i)})
		case 2:
			h.mustApply(&op.ParityGroup{Action: op.GroupDissolve, Parity: dfs.Block{ID: g}})
		case 3:
			for k := range 4 {
				h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: fmt.Sprintf("f%d", 4*i+k)})
			}
		}
	}
	r := New(Options{})
	require.NoError(t, r.Restore(<-written))
	h.s.ReleaseCheckpointView(snap)
	require.Equal(t, want, r.Digest())
	require.NoError(t, r.CheckInvariants())
	require.EqualValues(t, files/8, r.Counts().Groups)
	require.NoError(t, h.s.CheckInvariants())
	require.Less(t, h.s.Counts().Groups, int64(files/8))
	h.replayAndCompareDigest()
}

// Inconsistent parity groups in an image are rejected by validation, not just by the digest.
func TestImageWithInvalidParityGroupIsRejected(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a", 2<<20+1)
	h.writeFile("/b", 2<<20+1)
	h.writeFile("/c", 1)
	b := h.fileBlocks("/a", "/b", "/c")
	h.createParityGroup(4, 0, b[0], b[1], b[6])
	h.createParityGroup(4, 0, b[3], b[4])
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "c"})
	snap := h.s.NewCheckpointView()
	img := saveToMemImage(t, snap)
	h.s.ReleaseCheckpointView(snap)
	var good []ParityGroupRecord
	require.NoError(t, DecodeImageSection(SectionParityGroups, img.chunks[SectionParityGroups][0], func(r any) error {
		good = append(good, *r.(*ParityGroupRecord))
		return nil
	}))
	for reason, change := range map[string]func(g []ParityGroupRecord){
		"a departed member that has a file": func(g []ParityGroupRecord) { g[0].Members[0].Departed = true },
		"a member without a file":           func(g []ParityGroupRecord) { g[0].Members[2].Departed = false },
		"only departed members": func(g []ParityGroupRecord) {
			g[0].Members = g[0].Members[2:]
			g[0].Parity.Length = 1
		},
		"a member of two groups":              func(g []ParityGroupRecord) { g[1].Members[0] = g[0].Members[0] },
		"a departed member of two groups":     func(g []ParityGroupRecord) { g[1].Members = append(g[1].Members, g[0].Members[2]) },
		"a parity twice":                      func(g []ParityGroupRecord) { g[1].Parity = g[0].Parity },
		"a parity that is a file's block":     func(g []ParityGroupRecord) { g[1].Parity = b[5] },
		"a parity that was never handed out":  func(g []ParityGroupRecord) { g[1].Parity.ID = 1 << 39 },
		"a departed block never handed out":   func(g []ParityGroupRecord) { g[0].Members[2].Block.ID = 1 << 39 },
		"more members than k":                 func(g []ParityGroupRecord) { g[0].Data = 2 },
		"a parity that is too short":          func(g []ParityGroupRecord) { g[0].Parity.Length-- },
		"a member with another stamp":         func(g []ParityGroupRecord) { g[0].Members[0].Block.GenStamp++ },
		"a member with another checksum type": func(g []ParityGroupRecord) { g[0].Members[0].Checksum = dfs.ChecksumCRC32 },
		"a group less":                        func(g []ParityGroupRecord) { g[1] = ParityGroupRecord{} },
	} {
		bad := slices.Clone(good)
		for i := range bad {
			bad[i].Members = slices.Clone(bad[i].Members)
		}
		change(bad)
		var c op.Coder
		for i := range bad {
			if bad[i].Data > 0 {
				bad[i].EncodeOrDecode(&c)
			}
		}
		img.chunks[SectionParityGroups] = [][]byte{c.Data}
		err := New(Options{}).Restore(img)
		require.Error(t, err, reason)
		require.True(t, dfs.Is(err, dfs.Corrupt), "%s: %v", reason, err)
	}
}
