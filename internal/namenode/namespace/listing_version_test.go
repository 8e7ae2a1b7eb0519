package namespace

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// recordedListing is the listing page last seen for a directory, with its version.
type recordedListing struct {
	state   *State // the namespace listed; listing versions are comparable only within one
	version ListingVersion
	entries []dfs.FileStatus
}

// checkListingVersions asserts that a directory's entries never change without its listing version
// changing. It runs after every op, to catch inode changes that bypass Tree.EditInode.
func (tn *testNamespace) checkListingVersions() {
	if tn.s.tree.NumInodes() >= 64 {
		return // skip this expensive check in tests with large trees
	}
	for i := range tn.s.tree.AllInodeSlots() {
		in := tn.s.tree.InodeAt(i)
		if !in.IsDir() || tn.s.tree.LookupLiveInode(dfs.InodeID(in.ID())) == 0 {
			continue
		}
		var p ListingPage
		tn.s.ReadListingPage(&p, dfs.InodeID(in.ID()), "", 1000)
		version, ok := p.ListingVersion()
		require.True(tn.t, ok)
		now := []dfs.FileStatus{{ID: dfs.InodeID(p.Remaining)}}
		for j := range p.Len() {
			var st dfs.FileStatus
			p.Entry(&st, j)
			st.Name = strings.Clone(st.Name)
			now = append(now, st)
		}
		if was := tn.listings[i]; was.state == tn.s && was.version == version && !slices.Equal(was.entries, now) {
			require.Equal(tn.t, was.entries, now)
		}
		tn.listings[i] = recordedListing{tn.s, version, now}
	}
}

func TestListingVersionChangesWithEntries(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d")
	h.mkdir("/other")
	h.writeFile("/d/a", 5)
	version := func(after string, limit int) ListingVersion {
		var p ListingPage
		h.s.ReadListingPage(&p, h.inodeID("/d"), after, limit)
		e, ok := p.ListingVersion()
		require.True(t, ok)
		return e
	}
	first := version("", 9)
	h.writeFile("/other/b", 5)
	require.Equal(t, first, version("", 9), "another directory has changed")
	require.NotEqual(t, first, version("a", 9))
	require.NotEqual(t, first, version("", 2))

	h.mustApply(&op.SetAttr{Target: dfs.RootInodeID, Mask: op.AttrPolicy, Policy: 12})
	second := version("", 9)
	require.NotEqual(t, first, second, "entries inherit the policy of a directory far above")
	frozen := h.s.NewCheckpointView()
	image := saveToMemImage(t, frozen)
	h.s.ReleaseCheckpointView(frozen)
	require.NoError(t, h.s.Restore(image))
	require.NotEqual(t, second, version("", 9), "Restore must invalidate cached listings")

	var p ListingPage
	h.s.ReadListingPage(&p, h.inodeID("/d/a"), "", 9)
	_, ok := p.ListingVersion()
	require.False(t, ok, "a file has no listing")
}
