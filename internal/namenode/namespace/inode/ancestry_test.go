package inode

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/protocol"
	"redoubt/internal/test/property"
)

var (
	ecXAttr   = dfs.XAttr{Space: dfs.XAttrSystem, Name: ECXAttr, Value: []byte("\x00\x00\x00\x02ec")}
	zoneXAttr = dfs.XAttr{Space: dfs.XAttrRaw, Name: protocol.ZoneXAttr}
)

// ancestryAnswers holds the results of all queries that depend on an inode's ancestors.
type ancestryAnswers struct {
	top, flagged, zone uint32
	youngest           uint64
	depth              int
	policy             uint8
	ec                 string
}

func queryAncestry(tree *Tree, slot uint32) ancestryAnswers {
	a := ancestryAnswers{
		top: tree.FindTop(slot), zone: tree.FindEncryptionZone(slot), depth: tree.Depth(slot),
		policy: tree.InheritedStoragePolicy(slot), ec: string(tree.InheritedECPolicyName(slot)),
	}
	a.flagged, a.youngest = tree.FindSnapshotFlag(slot)
	return a
}

// makeChain creates a chain of directories, and returns their slots from the root down.
func makeChain(tree *Tree, depth int) []uint32 {
	chain := []uint32{RootSlot}
	for range depth {
		chain = append(chain, mkdir(tree, chain[len(chain)-1], "d"))
	}
	return chain
}

// After any change, the cache gives the same answers as a climb, which this shallow tree gets by
// default.
func TestCachedAncestryMatchesClimbing(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		tree := newTestTree(func(uint32, ChangeKind) {})
		tree.MarkECPolicyUsed(rs32)
		makeChain(tree, 8)
		r := &randomEditor{tree: tree}
		edits := r.randomEditsByName()
		edits["flag"] = func() { tree.SetSnapshotFlag(r.pickRandomInode(r.isLiveInode), rapid.Bool().Draw(r.T, "on")) }
		edits["mark"] = func() {
			r.editRandomInode(r.isLiveDir).PutXAttrs([]dfs.XAttr{rapid.SampledFrom([]dfs.XAttr{ecXAttr, zoneXAttr}).Draw(r.T, "xattr")})
		}
		queryAll := func() (answers []ancestryAnswers, isAncestor []bool) {
			for slot := range tree.AllInodeSlots() {
				answers = append(answers, queryAncestry(tree, slot))
				for dir := range tree.AllInodeSlots() {
					isAncestor = append(isAncestor, tree.IsAncestorOrSelf(dir, slot))
				}
			}
			return answers, isAncestor
		}
		steps := map[string]func(*rapid.T){"": func(t *rapid.T) {
			require.NoError(t, tree.CheckInvariants())
			want, wantAncestors := queryAll()
			defer batchsize.Shrink(1)()
			got, gotAncestors := queryAll()
			require.True(t, slices.Equal(want, got), "%v\n%v", want, got)
			require.True(t, slices.Equal(wantAncestors, gotAncestors))
		}}
		for name, edit := range edits {
			steps[name] = func(t *rapid.T) {
				r.T = t
				edit()
			}
		}
		t.Repeat(steps)
	})
}

// No query climbs through a deep tree a second time. The test proves it by cutting the tree behind
// the cache's back.
func TestQueriesDoNotClimbDeepTreeTwice(t *testing.T) {
	tree := newTestTree(func(uint32, ChangeKind) {})
	chain := makeChain(tree, 500)
	top, bottom := tree.EditInode(chain[1], Update), chain[500]
	top.PutXAttrs([]dfs.XAttr{ecXAttr, zoneXAttr})
	m := tree.InodeMetadata(tree.InodeAt(chain[1]))
	m.Policy = policyCold
	top.SetMetadata(m)
	tree.SetSnapshotFlag(chain[1], true)
	want := ancestryAnswers{
		top: RootSlot, flagged: chain[1], zone: chain[1], youngest: tree.InodeAt(bottom).id, depth: 500, policy: policyCold, ec: "ec",
	}
	require.Equal(t, want, queryAncestry(tree, bottom))
	for k, dir := range chain {
		require.True(t, tree.IsAncestorOrSelf(dir, bottom))
		require.Equal(t, k <= 300, tree.IsAncestorOrSelf(dir, chain[300]))
	}

	tree.inodes.mutableInode(chain[200]).parent = 0
	require.Equal(t, want, queryAncestry(tree, bottom))
	require.True(t, tree.IsAncestorOrSelf(chain[1], bottom))
	require.True(t, tree.MayBeInSnapshot(bottom))
	require.ErrorContains(t, (&invariantChecker{tree: tree}).checkAncestries(), "out of date")
	tree.inodes.mutableInode(chain[200]).parent = chain[199]

	// A change keeps what is cached above it, so that a pass from the bottom up is linear too.
	tree.SetSnapshotFlag(chain[400], true)
	require.Len(t, tree.ancestries.bySlot, 400)
}
