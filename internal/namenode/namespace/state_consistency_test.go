package namespace

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// Replaying a log yields the same state under every hash seed.
func TestHashSeedDoesNotAffectState(t *testing.T) {
	h := buildNamespaceWithAllSections(t)
	for _, seed := range []uint64{1, 1 << 63, 0x9e3779b97f4a7c15} {
		s := New(Options{Seed: seed})
		for i, rec := range h.recs {
			_, _ = s.Apply(dfs.TxID(i+1), rec)
		}
		require.Equal(t, h.s.Digest(), s.Digest())
		require.NoError(t, s.CheckInvariants())
		require.NotEqual(t, inode.HashName(0, 1, "name"), inode.HashName(seed, 1, "name"))
		want, _ := h.s.ListDir(nil, dfs.RootInodeID, "", 100)
		have, _ := s.ListDir(nil, dfs.RootInodeID, "", 100)
		require.Equal(t, want, have)
	}
}

// A user name is dropped from the table of interned strings once no inode uses it. A checkpoint
// that began earlier must still see the name.
func TestUnusedUserNamesAreFreed(t *testing.T) {
	h := newTestNamespace(t)
	id := h.writeFile("/f", 1)
	h.mustApply(&op.SetAttr{Target: id, Mask: op.AttrOwner, Owner: "first"})
	snap := h.s.NewCheckpointView()
	for i := range 1000 {
		name := fmt.Sprintf("u%d", i)
		h.mustApply(&op.SetAttr{Target: id, Mask: op.AttrOwner | op.AttrGroup, Owner: name, Group: "g" + name})
		h.mustApply(&op.Append{File: id, Holder: "h", Machine: "host" + name})
		h.mustApply(&op.Close{File: id, Holder: "h"})
	}
	require.Less(t, stringTableSize(t, h.s), 12)
	r := New(Options{})
	require.NoError(t, r.Restore(saveToMemImage(t, snap)))
	h.s.ReleaseCheckpointView(snap)
	n, ok := r.Inode(id)
	require.True(t, ok)
	require.Equal(t, "first", n.Owner)
	require.NoError(t, h.s.CheckInvariants())
	require.NoError(t, r.CheckInvariants())
	h.replayAndCompareDigest()
	n, _ = saveAndReloadImage(t, h.s).Inode(id)
	require.Equal(t, []string{"u999", "gu999"}, []string{n.Owner, n.Group})
}

func TestOpenFilesPagination(t *testing.T) {
	h := newTestNamespace(t)
	var want []dfs.InodeID
	for i := range 250 {
		id := h.createOpenFile(fmt.Sprintf("/f%d", i), fmt.Sprintf("h%d", i%7))
		if i%3 == 0 {
			h.mustApply(&op.Close{File: id})
			continue
		}
		want = append(want, id)
	}
	for _, s := range []*State{h.s, saveAndReloadImage(t, h.s)} {
		var have []dfs.InodeID
		for after := dfs.InodeID(0); ; {
			page := s.ListOpenFiles(after, 20)
			if len(page) == 0 {
				break
			}
			require.LessOrEqual(t, len(page), 20)
			for _, f := range page {
				have = append(have, f.ID)
			}
			after = have[len(have)-1]
		}
		require.Equal(t, want, have)
	}
}

// An open file never has more than two incomplete blocks.
func TestBlocksBecomeCompleteInOrder(t *testing.T) {
	h := newTestNamespace(t)
	id := h.createOpenFile("/f", "w")
	var last, before dfs.Block
	for i := range 5 {
		r := h.mustApply(&op.AddBlock{File: id, Holder: "w", Previous: last}).(*op.AddBlockResult)
		require.Equal(t, before.ID, r.Completed.ID, "block %d", i)
		p, ok := h.s.PenultimateBlock(id)
		require.Equal(t, last.ID, p.ID)
		require.Equal(t, last.ID != 0, ok)
		before, last = last, r.Block
		last.Length = 10
		states := map[protocol.BlockState]int{}
		for _, b := range h.s.Blocks(nil, id, 0, 1<<40) {
			states[b.State]++
		}
		require.Equal(t, 1, states[protocol.BlockUnderConstruction])
		require.Equal(t, min(i, 1), states[protocol.BlockCommitted])
		require.NoError(t, h.s.CheckInvariants())
	}
	// After the last block is abandoned, the file continues from the previous one.
	h.mustApply(&op.AbandonBlock{File: id, Holder: "w", Block: last})
	p, _ := h.s.PenultimateBlock(id)
	l, _ := h.s.LastBlock(id)
	require.Less(t, p.ID, l.ID)
	require.NoError(t, h.s.CheckInvariants())
	h.mustApply(&op.Close{File: id, Holder: "w"})
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}

// A subtree changes between the permission check for its deletion and the delete op. The op must
// fail with a conflict if the change could have made that check fail.
func TestDeleteConflictsWithCreateInSubtree(t *testing.T) {
	for _, c := range []struct {
		what  string
		stale bool
		make  func(h *testNamespace)
	}{
		{"nothing", false, func(*testNamespace) {}},
		{"another's empty directory", false, func(h *testNamespace) { h.mkdirAsUser("/top/open/b", "bob") }},
		{"another's directory with a file", true, func(h *testNamespace) {
			h.mkdirAsUser("/top/open/b", "bob")
			h.createOpenFile("/top/open/b/f", "w")
		}},
		{"a file in a directory like its parent", false, func(h *testNamespace) { h.createOpenFile("/top/open/a/f", "w") }},
		{"another's directories in one step", true, func(h *testNamespace) { h.mkdirAsUser("/top/open/b/c", "bob") }},
		{"a file in a directory that was empty and another's", true, func(h *testNamespace) { h.createOpenFile("/top/open/carol/f", "w") }},
		{"a directory moved in", true, func(h *testNamespace) {
			h.mustApply(&op.Rename{SrcParent: dfs.RootInodeID, SrcName: "full", DstParent: h.inodeID("/top/open"), DstName: "full"})
		}},
		{"an unrelated file in a tree of its owner's", false, func(h *testNamespace) { h.createOpenFile("/other/x/f", "w") }},
		{"a directory that goes", false, func(h *testNamespace) {
			h.mustApply(&op.Delete{Parent: h.inodeID("/top/open"), Name: "a", Recursive: true})
		}},
	} {
		h := newTestNamespace(t)
		for path, owner := range map[string]string{"/top": "alice", "/other": "dave"} {
			h.mkdirAsUser(path, owner)
			h.createOpenFile(path+"/.first", "w")
		}
		for _, d := range [][2]string{{"/top/open", "alice"}, {"/top/open/a", "alice"}, {"/top/open/carol", "carol"}, {"/other/x", "dave"}, {"/full", "bob"}} {
			h.mkdirAsUser(d[0], d[1])
		}
		h.createOpenFile("/full/f", "w")
		op := &op.Delete{Parent: dfs.RootInodeID, Name: "top", Target: h.inodeID("/top"), Recursive: true, Epoch: h.s.NextAccessEpoch()}
		c.make(h)
		_, err := h.apply(op)
		require.Equal(t, c.stale, dfs.Is(err, dfs.Conflict), "%s: %v", c.what, err)
		h.replayAndCompareDigest()
	}
}

func (tn *testNamespace) mkdirAsUser(path, owner string) {
	names, _ := dfs.PathComponents(path)
	tn.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: names, Mode: 0o755, Owner: owner, CreateParent: true})
}

// Quotas are set in a tree of many directories and subtrees are moved; CheckInvariants verifies
// every counter.
func TestQuotaCountersSurviveSubtreeMoves(t *testing.T) {
	h := newTestNamespace(t)
	for i := range 300 {
		h.writeFile(fmt.Sprintf("/t/a%d/b%d/f%d", i%10, i%30, i), int64(i))
	}
	want := int64(1 + 10 + 30 + 300)
	h.mustApply(&op.SetAttr{Target: h.inodeID("/t"), Mask: op.AttrNSQuota, NSQuota: 1000})
	q, ok := h.s.Quota(h.inodeID("/t"))
	require.True(t, ok)
	require.Equal(t, want, q.NSUsed)
	require.EqualValues(t, 3*299*300/2, q.DSUsed)
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/t"), SrcName: "a3", DstParent: dfs.RootInodeID, DstName: "out"})
	q, _ = h.s.Quota(h.inodeID("/t"))
	require.Equal(t, want-1-3-30, q.NSUsed)
	h.mustApply(&op.Delete{Parent: h.inodeID("/t"), Name: "a4", Recursive: true})
	q, _ = h.s.Quota(h.inodeID("/t"))
	require.Equal(t, want-2*(1+3+30), q.NSUsed)
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
	saveAndReloadImage(t, h.s)
}
