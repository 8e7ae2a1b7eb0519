package reconstruct

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// newTestDecoder returns a decoder for one internal block of a full RS-6-3 block group. It is
// offered every internal block, with a stale generation stamp.
func newTestDecoder(t *testing.T, index int) *stripedDecoder {
	group := dfs.Block{ID: dfs.StripedBit | 1<<30, GenStamp: 5, Length: 6 << 20}
	s := &protocol.Stripe{Policy: *dfs.SystemECPolicy(1), Group: group}
	sources := make([]protocol.BlockSource, s.Policy.TotalUnits())
	for i := range sources {
		sources[i].Block, sources[i].Targets = s.Policy.InternalBlock(group, i), []protocol.Target{{}}
		sources[i].Block.GenStamp--
	}
	d, err := newStripedDecoder(s, s.Policy.InternalBlock(group, index), sources)
	require.NoError(t, err)
	return d
}

func TestValidationDetectsAnyWrongOrSwappedSource(t *testing.T) {
	for index := range 9 {
		d := newTestDecoder(t, index)
		sources, factors, err := d.chooseSources()
		require.NoError(t, err)
		seen := []byte{0}
		for _, src := range sources {
			i := src.Block.ID.Index()
			require.NotEqual(t, index, i)
			require.Equal(t, d.target.GenStamp, src.Block.GenStamp)
			require.NotContains(t, seen, factors.First[i]^factors.Second[i])
			seen = append(seen, factors.First[i]^factors.Second[i])
		}
	}
}

func TestInconsistentGroupIsNotDecodedWithoutASpareBlock(t *testing.T) {
	for failed, need := range map[bool]int{false: 6, true: 7} {
		d := newTestDecoder(t, 0)
		for d.validationFailed = failed; len(d.usable) > 0; d.dropSource(d.usable[0].Block.ID) {
			_, _, err := d.chooseSources()
			require.Equal(t, len(d.usable) >= need, err == nil, err)
		}
	}
}
