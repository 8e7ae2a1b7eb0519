package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// Hadoop's client may name a block that it has abandoned when it closes a file. The close must
// succeed and keep the file's earlier blocks.
func TestCloseAcceptsAbandonedLastBlock(t *testing.T) {
	for _, before := range []int{0, 1, 2} {
		s := New(Options{})
		txid := dfs.TxID(0)
		apply := func(o op.Op) any {
			txid++
			result, err := s.Apply(txid, op.Encode(nil, o))
			require.NoError(t, err, "%T after %d blocks", o, before)
			require.NoError(t, s.CheckInvariants())
			return result
		}
		file := apply(&op.Create{Parent: dfs.RootInodeID, Names: []string{"f"}, Mode: 0o644, Owner: "o", Holder: "h",
			Flags: protocol.CreateFlagCreate, Replication: 1, BlockSize: 1 << 20}).(*op.CreateResult).Status.ID
		var last dfs.Block
		for range before + 1 {
			last = apply(&op.AddBlock{File: file, Holder: "h", Previous: last}).(*op.AddBlockResult).Block
			last.Length = 1 << 20
		}
		apply(&op.AbandonBlock{File: file, Holder: "h", Block: last})
		apply(&op.Close{File: file, Holder: "h", Last: last})
		in, ok := s.Inode(file)
		require.True(t, ok)
		require.False(t, in.UnderConstruction)
		require.Equal(t, before, in.Blocks)
		require.EqualValues(t, before<<20, in.Length)
	}
}

// If a writer adds a block after lease recovery has decided to close the file, but before that edit
// is applied, the close must fail.
func TestLeaseRecoveryDoesNotCloseOverNewBlock(t *testing.T) {
	h := newTestNamespace(t)
	file := h.createOpenFile("/f", "writer")
	h.mustApply(&op.AddBlock{File: file, Holder: "writer"})
	_, err := h.apply(&op.Close{File: file})
	require.Equal(t, dfs.Conflict, dfs.ErrorKind(err))
	in, _ := h.s.Inode(file)
	require.True(t, in.UnderConstruction)
}
