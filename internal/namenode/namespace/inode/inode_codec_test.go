package inode

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/property"
)

// Arbitrary inodes survive encoding and decoding, whether or not they resemble their neighbors.
func TestInodeDeltaCodecRoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		blocks := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) BlockRecord {
			id := rapid.Uint64Range(1, 4).Draw(t, "block") | rapid.SampledFrom([]uint64{0, 0, MaxBlockID &^ 7}).Draw(t, "far")
			return BlockRecord{
				ID:    id,
				Stamp: id + rapid.SampledFrom([]uint64{0, 0, 1, MaxGenStamp - id}).Draw(t, "stamp"),
				Size:  rapid.Int64Range(0, MaxBlockLength).Draw(t, "size"),
				State: uint8(rapid.SampledFrom([]protocol.BlockState{protocol.BlockCompleted, protocol.BlockCommitted, 0}).Draw(t, "state")),
			}
		}), 0, 3)
		number := rapid.SampledFrom([]uint64{0, 1, 2, 3, MaxID})
		times := rapid.SampledFrom([]int64{0, 1, 2, MaxTime})
		list := rapid.SliceOf(rapid.Custom(func(t *rapid.T) InodeRecord {
			r := InodeRecord{
				ID: number.Draw(t, "id"), Parent: number.Draw(t, "parent"), Type: uint8(dfs.TypeDirectory),
				Name: rapid.StringOfN(rapid.SampledFrom([]rune("abä")), 0, 5, -1).Draw(t, "name"),
				Mode: uint16(rapid.IntRange(0, 1).Draw(t, "mode")), Owner: uint32(rapid.IntRange(0, 1).Draw(t, "owner")), Group: 1,
				ModTime: times.Draw(t, "modified"), AccessTime: times.Draw(t, "read"), Detached: rapid.Bool().Draw(t, "detached"),
			}
			if rapid.Bool().Draw(t, "file") {
				r.Type = uint8(dfs.TypeFile)
				r.Replication = 3
				r.BlockSize = MaxBlockLength
				r.Blocks = blocks.Draw(t, "blocks")
			}
			return r
		})).Draw(t, "inodes")

		var w inodeDeltaCodec
		for i := range list {
			w.encodeOrDecodeInode(&list[i])
		}
		r := inodeDeltaCodec{c: op.Coder{Data: w.c.Data, Decoding: true}}
		var got InodeRecord
		for _, want := range list {
			r.encodeOrDecodeInode(&got)
			want.Blocks, got.Blocks = append([]BlockRecord{}, want.Blocks...), append([]BlockRecord{}, got.Blocks...)
			require.Equal(t, want, got)
		}
		require.False(t, r.c.Failed)
		require.Zero(t, r.c.Remaining())
	})
}
