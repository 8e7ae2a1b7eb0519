package namespace

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// hadoopNameOrder is the order in which HDFS 3.4.3 listed these names.
var hadoopNameOrder = []string{
	"\u0085x", "\u00a0x", "\u00e9", "\u0439", "\u2028y", "\u3000part", "\ue000", "\uffee", "\U0001f600", "\x1f", "%41", "A", "a", "a b",
	"a!b", "a-b", "a.b", "aZ", "part", "z", "~", "\x7f",
}

func listAllNames(t *testing.T, s *State, dir dfs.InodeID, after string, pageSize int) (names []string) {
	for {
		page, rest := s.ListDir(nil, dir, after, pageSize)
		for i := range page {
			after = page[i].Name
			names = append(names, after)
		}
		if rest == 0 {
			return names
		}
		require.Len(t, page, pageSize)
	}
}

func TestNamesAreListedAsHDFSDoes(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d")
	names := slices.Clone(hadoopNameOrder)
	slices.Sort(names)
	for _, n := range names {
		h.createOpenFile("/d/"+n, "w")
	}
	for _, s := range []*State{h.s, saveAndReloadImage(t, h.s)} {
		for _, size := range []int{1, 3, 100} {
			require.Equal(t, hadoopNameOrder, listAllNames(t, s, h.inodeID("/d"), "", size))
		}
		// Expected listings from HDFS for various startAfter names, both existing and not.
		require.Equal(t, hadoopNameOrder[19:], listAllNames(t, s, h.inodeID("/d"), "part", 2))
		require.Equal(t, hadoopNameOrder[6:], listAllNames(t, s, h.inodeID("/d"), "\u3000part", 2))
		require.Equal(t, hadoopNameOrder[3:], listAllNames(t, s, h.inodeID("/d"), "\u0400", 2))
	}
}

// A very large directory keeps its children in a sorted index, and must still be listed in HDFS's
// order.
func TestHugeDirectorySortsUnicodeNames(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d")
	var names []string
	for i := range 2*inode.SortedDirThreshold + 100 {
		n := fmt.Sprintf("%s%x", hadoopNameOrder[i%len(hadoopNameOrder)], uint32(i*2654435761))
		names = append(names, n)
		h.createOpenFile("/d/"+n, "w")
	}
	slices.SortFunc(names, inode.CompareFileNames)
	for k, n := range names { // removal must find ASCII and non-ASCII names alike
		if k%5 == 0 {
			h.mustApply(&op.Delete{Parent: h.inodeID("/d"), Name: n})
		}
	}
	remaining := names[:0:0]
	for k, n := range names {
		if k%5 != 0 {
			remaining = append(remaining, n)
		}
	}
	require.NoError(t, h.s.CheckInvariants())
	s := saveAndReloadImage(t, h.s)
	require.Equal(t, remaining, listAllNames(t, h.s, h.inodeID("/d"), "", 1000))
	require.Equal(t, remaining, listAllNames(t, s, h.inodeID("/d"), "", 999))

	require.NoError(t, s.CheckInvariants())

	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "d", Recursive: true})
	require.NoError(t, h.s.CheckInvariants())
	require.Equal(t, h.s.Digest(), saveAndReloadImage(t, h.s).Digest())
	require.Positive(t, h.s.Counts().Files, "it is freed in slices")
}
