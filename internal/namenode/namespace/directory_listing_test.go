package namespace

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// Reusing a dfs.FileStatus must leave nothing of the previous inode in it. A new field fails this
// test until fillFileStatus sets the field.
func TestFillStatusOverwritesEveryField(t *testing.T) {
	s := New(Options{})
	var old dfs.FileStatus
	for _, f := range reflect.ValueOf(&old).Elem().Fields() {
		switch f.Kind() {
		case reflect.String:
			f.SetString("old")
		case reflect.Int, reflect.Int64:
			f.SetInt(99)
		case reflect.Pointer:
			f.Set(reflect.New(f.Type().Elem()))
		default:
			f.SetUint(99)
		}
	}
	var fresh dfs.FileStatus
	root := s.tree.SlotByID(uint64(dfs.RootInodeID))
	s.fillFileStatus(&fresh, root, 7)
	s.fillFileStatus(&old, root, 7)
	require.Equal(t, fresh, old)
}

// A listing page is the same with and without SortChildren, from any start name, and after children
// were added.
func TestSortChildrenDoesNotChangeListing(t *testing.T) {
	s, n := New(Options{}), uint64(0)
	apply := func(o op.Op) {
		n++
		_, err := s.Apply(dfs.TxID(n), op.Encode(nil, o))
		require.NoError(t, err)
	}
	dir := func(name string) {
		apply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{name}, Mode: 0o755, Owner: "o"})
	}
	for i := range 40 {
		dir(string(rune('a'+i*7%40)) + "x")
	}
	for round := range 3 {
		for _, after := range []string{"", "a", "cx", "m", "~"} {
			var p ListingPage
			s.ReadListingPage(&p, dfs.RootInodeID, after, 10)
			require.False(t, p.NeededSort, "a directory stays sorted when it changes")
			want, rest := s.ListDir(nil, dfs.RootInodeID, after, 10)
			s = saveAndReloadImage(t, s)
			s.ReadListingPage(&p, dfs.RootInodeID, after, 10)
			require.True(t, p.NeededSort)
			loaded, _ := s.ListDir(nil, dfs.RootInodeID, after, 10)
			require.Equal(t, want, loaded)
			before := s.Digest()
			s.SortChildren(dfs.RootInodeID)
			require.Equal(t, before, s.Digest())
			s.ReadListingPage(&p, dfs.RootInodeID, after, 10)
			require.False(t, p.NeededSort)
			got, left := s.ListDir(nil, dfs.RootInodeID, after, 10)
			require.Equal(t, want, got)
			require.Equal(t, rest, left)
			dir("new" + after + string(rune('a'+round)))
		}
	}
}
