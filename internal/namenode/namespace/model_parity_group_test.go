package namespace

import (
	"maps"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// parityGroupModel is the reference model of parity groups: their data blocks, and which of those
// are deleted.
type parityGroupModel struct {
	byParity      map[dfs.BlockID]*protocol.ParityGroup
	parityByBlock map[dfs.BlockID]dfs.BlockID // maps a data block to its group's parity block
	deleted       map[dfs.BlockID]bool        // data blocks whose file is deleted
}

func newParityGroupModel() parityGroupModel {
	return parityGroupModel{byParity: map[dfs.BlockID]*protocol.ParityGroup{}, parityByBlock: map[dfs.BlockID]dfs.BlockID{}, deleted: map[dfs.BlockID]bool{}}
}

// maybeCreateInitialParityGroup, in half of the test runs, writes two files of two blocks each and
// puts three of those blocks into a parity group.
func (mt *modelTest) maybeCreateInitialParityGroup() {
	if !rapid.Bool().Draw(mt.rt, "start") {
		return
	}
	var blocks []dfs.Block
	for _, path := range []string{"/f", "/g"} {
		id := mt.mustApply(&op.Create{Parent: dfs.RootInodeID, Names: []string{path[1:]}, Mode: 0o640, Owner: "u", Holder: "h1", Machine: "m",
			Flags: protocol.CreateFlagCreate, Replication: modelRepl, BlockSize: modelBlock}).(*op.CreateResult).Status.ID
		n := &modelNode{mode: 0o640, group: "supergroup", sizes: []int64{modelBlock, 33}, ns: -1, ds: -1, truncateTo: -1}
		var last dfs.Block
		for _, size := range n.sizes {
			last = mt.mustApply(&op.AddBlock{File: id, Holder: "h1", Previous: last}).(*op.AddBlockResult).Block
			last.Length = size
			n.ids, blocks = append(n.ids, last.ID), append(blocks, last)
		}
		mt.m.advanceModTime("/", mt.time-int64(len(n.sizes)))
		mt.mustApply(&op.Close{File: id, Holder: "h1", Last: last})
		n.mtime = mt.time
		mt.m[path] = n
	}
	o := parityFixture{mt.testNamespace}.newCommitParityGroupOp(3, 0, blocks[0], blocks[2], blocks[3])
	mt.mustApply(o)
	mt.g.byParity[o.Parity.ID] = &protocol.ParityGroup{Parity: o.Parity, CRC: o.CRC, Data: int(o.Data), Members: o.Members}
	for _, m := range o.Members {
		mt.g.parityByBlock[m.Block.ID] = o.Parity.ID
	}
}

// removeGroup removes a parity group from the model and returns its data blocks.
func (g *parityGroupModel) removeGroup(parity dfs.BlockID) []protocol.ParityMember {
	members := g.byParity[parity].Members
	for _, m := range members {
		delete(g.parityByBlock, m.Block.ID)
	}
	delete(g.byParity, parity)
	return members
}

// wouldTruncateParityGroupBlock reports whether truncating file n to the given length would shorten
// a block that is in a parity group.
func (g *parityGroupModel) wouldTruncateParityGroupBlock(n *modelNode, newLength int64) bool {
	start := int64(0)
	for i, s := range n.sizes {
		if start < newLength && newLength < start+s && g.parityByBlock[n.ids[i]] != 0 {
			return true
		}
		start += s
	}
	return false
}

func blockIDs(blocks []dfs.Block) []dfs.BlockID {
	ids := []dfs.BlockID{}
	for _, b := range blocks {
		ids = append(ids, b.ID)
	}
	return ids
}

// removeBlocksAndCheckResult deletes the given blocks in the reference model. It asserts that the
// real op freed the same blocks (gotFreed) and affected the same parity groups (gotGroups).
func (mt *modelTest) removeBlocksAndCheckResult(ids []dfs.BlockID, gotFreed []dfs.Block, gotGroups []dfs.BlockID) {
	free, touched := []dfs.BlockID{}, map[dfs.BlockID]bool{}
	for _, id := range ids {
		parity := mt.g.parityByBlock[id]
		if parity == 0 {
			free = append(free, id)
			continue
		}
		touched[parity] = true
		mt.g.deleted[id] = true
		if !slices.ContainsFunc(mt.g.byParity[parity].Members, func(m protocol.ParityMember) bool { return !mt.g.deleted[m.Block.ID] }) {
			for _, m := range mt.g.removeGroup(parity) {
				free = append(free, m.Block.ID)
				delete(mt.g.deleted, m.Block.ID)
			}
			free = append(free, parity)
		}
	}
	require.ElementsMatch(mt.rt, free, blockIDs(gotFreed))
	require.True(mt.rt, slices.Equal(slices.Sorted(maps.Keys(touched)), gotGroups), "groups %v, reported %v", touched, gotGroups)
}

// listBlocksEligibleForParity returns the blocks that the test may put into a parity group: those
// of replicated files, and those of deleted files that a parity group still keeps.
func (mt *modelTest) listBlocksEligibleForParity() (list []dfs.Block) {
	for _, path := range slices.Sorted(maps.Keys(mt.m)) {
		for _, id := range mt.m[path].ids {
			if b, _ := mt.s.Block(id); !id.IsStriped() {
				list = append(list, b.Block)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(mt.g.deleted)) {
		b, _ := mt.s.Block(id)
		list = append(list, b.Block)
	}
	return list
}

// drawRandomParityGroup returns the parity block ID of a random parity group, or 0 for none.
func (mt *modelTest) drawRandomParityGroup() dfs.BlockID {
	return rapid.SampledFrom(append(slices.Sorted(maps.Keys(mt.g.byParity)), 0)).Draw(mt.rt, "group")
}

// createRandomParityGroup tries to create or replace a parity group with random blocks, some of
// which may be ineligible.
func (mt *modelTest) createRandomParityGroup() {
	replaces := mt.drawRandomParityGroup()
	known := mt.listBlocksEligibleForParity()
	if rapid.IntRange(0, 3).Draw(mt.rt, "any") > 0 { // in 3 of 4 cases, leave out blocks of other parity groups
		known = slices.DeleteFunc(known, func(b dfs.Block) bool { return mt.g.parityByBlock[b.ID] != 0 && mt.g.parityByBlock[b.ID] != replaces })
	}
	if len(known) == 0 {
		return
	}
	members := rapid.SliceOfNDistinct(rapid.SampledFrom(known), 1, 4, func(b dfs.Block) dfs.BlockID { return b.ID }).Draw(mt.rt, "members")
	o := parityFixture{mt.testNamespace}.newCommitParityGroupOp(rapid.IntRange(2, 5).Draw(mt.rt, "k"), replaces, members...)
	r, err := mt.apply(o)
	ok, living := len(members) <= int(o.Data), 0
	for _, b := range members {
		in := mt.g.parityByBlock[b.ID]
		if info, _ := mt.s.Block(b.ID); info.State != protocol.BlockCompleted {
			ok = false
		}
		ok = ok && (in == 0 || in == replaces)
		if !mt.g.deleted[b.ID] {
			living++
		}
	}
	ok = ok && living > 0
	mt.requireSuccessMatchesModel(err, ok, "group %v for %d", members, replaces)
	if !ok {
		return
	}
	var freed, left []dfs.BlockID
	if replaces != 0 {
		old := mt.g.removeGroup(replaces)
		freed, left = mt.expectedBlocksAfterGroupRemoval(old, members)
		freed = append(freed, replaces)
	}
	mt.checkParityGroupChange(r.(*protocol.GroupChange), freed, left)
	mt.g.byParity[o.Parity.ID] = &protocol.ParityGroup{Parity: o.Parity, CRC: o.CRC, Data: int(o.Data), Members: o.Members}
	for _, b := range members {
		mt.g.parityByBlock[b.ID] = o.Parity.ID
	}
}

// expectedBlocksAfterGroupRemoval predicts what happens to the data blocks of a removed parity
// group: those of deleted files are freed, and the others become ungrouped. It skips the blocks
// listed in the stay argument, which join the replacement group.
func (mt *modelTest) expectedBlocksAfterGroupRemoval(old []protocol.ParityMember, stay []dfs.Block) (freed, ungrouped []dfs.BlockID) {
	for _, m := range old {
		switch id := m.Block.ID; {
		case slices.Contains(stay, m.Block):
		case mt.g.deleted[id]:
			freed = append(freed, id)
			delete(mt.g.deleted, id)
		default:
			ungrouped = append(ungrouped, id)
		}
	}
	return freed, ungrouped
}

func (mt *modelTest) checkParityGroupChange(r *protocol.GroupChange, wantFreed, wantUngrouped []dfs.BlockID) {
	require.ElementsMatch(mt.rt, wantFreed, blockIDs(r.Removed))
	require.ElementsMatch(mt.rt, wantUngrouped, blockIDs(r.Left))
}

func (mt *modelTest) dissolveRandomParityGroup() {
	parity := mt.drawRandomParityGroup()
	r, err := mt.apply(&op.ParityGroup{Action: op.GroupDissolve, Parity: dfs.Block{ID: parity}})
	mt.requireSuccessMatchesModel(err, parity != 0, "dissolve %d", parity)
	if parity != 0 {
		freed, left := mt.expectedBlocksAfterGroupRemoval(mt.g.removeGroup(parity), nil)
		mt.checkParityGroupChange(r.(*protocol.GroupChange), append(freed, parity), left)
	}
}

// compareParityGroups asserts that every query for parity groups agrees with the reference model.
func (mt *modelTest) compareParityGroups() {
	seen := 0
	mt.s.ForEachParityGroup(func(g protocol.ParityGroup) bool {
		want := mt.g.byParity[g.Parity.ID]
		require.NotNil(mt.rt, want)
		seen++
		require.Equal(mt.rt, []any{want.Parity, want.CRC, want.Data, len(want.Members)}, []any{g.Parity, g.CRC, g.Data, len(g.Members)})
		for i, m := range want.Members {
			m.Departed = mt.g.deleted[m.Block.ID]
			require.Equal(mt.rt, m, g.Members[i])
			require.Equal(mt.rt, g.Parity.ID, mt.s.ParityBlockID(m.Block.ID))
		}
		have, ok := mt.s.LookupParityGroup(g.Parity.ID)
		require.True(mt.rt, ok)
		require.Equal(mt.rt, g, have)
		return true
	})
	require.Len(mt.rt, mt.g.byParity, seen)
	var page []protocol.ParityGroup
	for next := uint32(0); ; {
		page, next = mt.s.AppendParityGroupPage(page, next, 2)
		if next == 0 {
			break
		}
	}
	require.Len(mt.rt, page, seen)
	c := mt.s.Counts()
	require.EqualValues(mt.rt, []int{seen, len(mt.g.parityByBlock), len(mt.g.deleted)}, []int{int(c.Groups), int(c.Members), int(c.DeletedDataBlocks)})
}
