package namespace

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// treeFromInotifyEvents is a copy of the tree that is built only from inotify events.
type treeFromInotifyEvents map[string]*mirrorNode

type mirrorNode struct {
	dir, open bool
	mode      dfs.Mode
	group     string
	size      int64 // file size; -1 if no event reported it
}

// applyEvents updates this copy of the tree with the encoded inotify events of one transaction.
func (m treeFromInotifyEvents) applyEvents(t require.TestingT, rec []byte) {
	list, err := DecodeEvents(rec)
	require.NoError(t, err)
	for _, e := range list {
		n := m[e.Path]
		if e.Kind == protocol.EventCreate {
			m[e.Path] = &mirrorNode{dir: e.Type == dfs.TypeDirectory, open: e.Type == dfs.TypeFile, mode: e.Mode, group: e.Group}
			continue
		}
		require.NotNil(t, n, "%v", e)
		switch e.Kind {
		case protocol.EventClose:
			n.open, n.size = false, e.Size
		case protocol.EventTruncate:
			n.size = e.Size
		case protocol.EventAppend:
			n.open = true
		case protocol.EventUnlink:
			m.renameOrRemoveSubtree(e.Path, "")
		case protocol.EventRename:
			m.renameOrRemoveSubtree(e.Dst, "")
			m.renameOrRemoveSubtree(e.Path, e.Dst)
		case protocol.EventMetadata:
			switch {
			case e.Meta == protocol.MetaPermission:
				n.mode = e.Mode
			case e.Meta == protocol.MetaOwner && e.Group != "":
				n.group = e.Group
			}
		}
	}
}

// renameOrRemoveSubtree renames a subtree, or removes it if to is "".
func (m treeFromInotifyEvents) renameOrRemoveSubtree(from, to string) {
	moved := treeFromInotifyEvents{}
	for p, n := range m {
		if p == from || strings.HasPrefix(p, from+"/") {
			delete(m, p)
			moved[to+p[len(from):]] = n
		}
	}
	if to != "" {
		maps.Copy(m, moved)
	}
}

// compareWithModel asserts that the tree rebuilt from inotify events equals the model's tree.
func (m treeFromInotifyEvents) compareWithModel(x *modelTest) {
	require.Len(x.rt, m, len(x.m))
	for path, n := range x.m {
		have := m[path]
		require.NotNil(x.rt, have, path)
		require.Equal(x.rt, []any{n.dir, n.mode, n.group}, []any{have.dir, have.mode, have.group}, path)
		if n.dir || n.truncateTo >= 0 { // skip files being truncated: events report only the final length
			continue
		}
		require.Equal(x.rt, n.holder != "", have.open, path)
		size := int64(0)
		for _, s := range n.sizes {
			size += s
		}
		if !have.open && have.size >= 0 {
			require.Equal(x.rt, size, have.size, path)
		}
	}
}

// The encoding of inotify events must never change, because they are stored on disk.
func TestEventEncodingIsStable(t *testing.T) {
	all := []protocol.Event{
		{
			Kind:        protocol.EventCreate,
			Path:        "/a",
			Time:        5,
			Type:        dfs.TypeFile,
			Owner:       "o",
			Group:       "g",
			Mode:        0o644,
			Replication: 3,
			BlockSize:   1 << 27,
			Overwrite:   true,
		},
		{Kind: protocol.EventClose, Path: "/a", Size: 9, Time: 6},
		{Kind: protocol.EventAppend, Path: "/a", NewBlock: true},
		{Kind: protocol.EventRename, Path: "/a", Dst: "/b", Time: 7},
		{Kind: protocol.EventMetadata, Path: "/b", Meta: protocol.MetaXAttr, XAttr: dfs.XAttr{Name: "x", Value: []byte{1}}, Removed: true},
		{
			Kind:       protocol.EventMetadata,
			Path:       "/b",
			Meta:       protocol.MetaTimes,
			ModTime:    -1,
			AccessTime: 8,
			ACL:        []dfs.ACLEntry{{Type: dfs.ACLUser, Perm: 7, Name: "bob"}},
		},
		{Kind: protocol.EventUnlink, Path: "/b", Time: 9},
		{Kind: protocol.EventTruncate, Path: "/b", Size: 1, Time: 10},
	}
	c := op.Coder{}
	encodeOrDecodeEvents(&c, &all)
	got, err := DecodeEvents(c.Data)
	require.NoError(t, err)
	require.Equal(t, all, got)
	require.Equal(t, "98"+
		"9a00a22f6105"+"02a16fa167cd01a403ce08000000c3"+
		"9401a22f610906"+
		"9302a22f61c3"+
		"9403a22f61a22f6207"+
		"9c04a22f6205000000a0a0009091"+"9300a178c40101"+"c3"+
		"9c04a22f6200ff0800a0a0009194000007a3626f6290c2"+
		"9305a22f6209"+
		"9406a22f62010a", fmt.Sprintf("%x", c.Data))
	for i := range c.Data {
		_, err := DecodeEvents(c.Data[:i])
		require.Equal(t, i == 0, err == nil, i)
	}
}

func FuzzDecodeEvents(f *testing.F) {
	f.Add([]byte("\x91\x93\x05\xa2/b\x09"))
	f.Fuzz(func(t *testing.T, rec []byte) {
		events, err := DecodeEvents(rec)
		if err != nil || len(events) == 0 {
			return
		}
		c := op.Coder{}
		encodeOrDecodeEvents(&c, &events)
		again, err := DecodeEvents(c.Data)
		require.NoError(t, err)
		require.Equal(t, events, again)
	})
}
