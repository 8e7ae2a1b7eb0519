package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

const builtRoot = uint64(dfs.RootInodeID)

func newBuiltFile(r inode.Redundancy) *Attrs {
	return &Attrs{Type: dfs.TypeFile, Metadata: inode.Metadata{Layout: 1<<20<<16 | uint64(r)}}
}

func TestBuilderErasesFilesFromAllSnapshots(t *testing.T) {
	b := NewBuilder()
	require.NoError(t, b.AddInode(5, "unreachable", newBuiltFile(3), nil, nil))
	require.NoError(t, b.FinishTree())
	freed, err := b.FinishSnapshots()
	require.NoError(t, err)
	require.Equal(t, 1, freed)
	snapshot := func(action uint8, name string) {
		_, err := b.ApplySnapshotOp(&op.DirSnapshot{Action: action, Dir: dfs.RootInodeID, Name: name})
		require.NoError(t, err)
	}
	const kept, renamed, deleted = builtRoot + 1, builtRoot + 2, builtRoot + 3
	snapshot(op.SnapshotAllow, "")
	require.NoError(t, b.Create(builtRoot, "kept", kept, newBuiltFile(3), nil))
	snapshot(op.SnapshotCreate, "s1")
	require.NoError(t, b.Create(builtRoot, "old", renamed, newBuiltFile(3), nil))
	require.NoError(t, b.Create(builtRoot, "deleted", deleted, newBuiltFile(3), nil))
	snapshot(op.SnapshotCreate, "s2")
	require.NoError(t, b.Move(renamed, builtRoot, "new", 1))
	require.NoError(t, b.Delete(deleted, 1))
	snapshot(op.SnapshotCreate, "s3")
	require.Equal(t, "/.snapshot/s2/deleted", b.Path(deleted))

	b.Erase(renamed)
	b.Erase(deleted)
	s, err := b.Finish(1)
	require.NoError(t, err)
	require.NoError(t, s.CheckInvariants())
	for _, name := range []string{"s1", "s2", "s3"} {
		var p ResolvedPath
		require.NoError(t, s.ResolvePath(&p, []string{".snapshot", name}))
		children, _ := s.ListDir(nil, p.Last().ID, "", 10)
		require.Len(t, children, 1, name)
		require.Equal(t, 1, p.Last().Children, name)
	}
}

func TestBuilderRejectsBlockInTheRangeOfABlockGroup(t *testing.T) {
	add := func(b *Builder, id uint64, striped bool) error {
		if striped {
			return b.AddInode(id, "f", newBuiltFile(inode.Striped|1), []dfs.Block{{ID: dfs.StripedBit | 1<<30}}, nil)
		}
		return b.AddInode(id, "f", newBuiltFile(3), []dfs.Block{{ID: 1<<30 + 5}}, nil)
	}
	for _, groupFirst := range []bool{true, false} {
		b := NewBuilder()
		require.NoError(t, add(b, builtRoot+1, groupFirst))
		require.ErrorContains(t, add(b, builtRoot+2, !groupFirst), "collides")
	}
}

func TestNextBlockInUseIncludesInternalBlocks(t *testing.T) {
	b := NewBuilder()
	require.NoError(t, b.AddInode(builtRoot+1, "f", newBuiltFile(inode.Striped|1), []dfs.Block{{ID: dfs.StripedBit | 32}}, nil))
	require.NoError(t, b.AddInode(builtRoot+2, "g", newBuiltFile(3), []dfs.Block{{ID: 1 << 35}}, nil))
	for from, want := range map[dfs.BlockID]dfs.BlockID{0: 32, 33: 33, 48: 1 << 35, 1<<35 + 1: 0} {
		require.Equal(t, want, b.State().NextBlockInUse(from))
	}
}
