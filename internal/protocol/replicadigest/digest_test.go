package replicadigest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestEncodingIsStable(t *testing.T) {
	var d Digest
	seed := uint64(0x9e3779b97f4a7c15) // SplitMix64 maps it to 0xe220a8397b1dcdaf
	d.Toggle(dfs.BlockID(seed))
	want := make([]byte, 64)
	copy(want[4*8:], "\xaf\xcd\x1d\x7b\x39\xa8\x20\xe2")
	require.Equal(t, want, d.Append(nil))
	require.Equal(t, d, Decode(want))
}

func TestIsSubsetSumAcceptsExactlyTheSubsets(t *testing.T) {
	ids := []dfs.BlockID{1, 2, 3, 4, 5, 6, 7, 8}
	for subset := range 1 << len(ids) {
		var d Digest
		for i, id := range ids {
			if subset>>i&1 != 0 {
				d.Toggle(id)
			}
		}
		require.Equal(t, subset < 1<<6, IsSubsetSum(d[0], ids[:6]), "subset %b", subset)
	}
}
