package inode

import (
	"maps"
	"slices"
	"testing"

	"redoubt/internal/test/property"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestIDSetMatchesSortedSlice(t *testing.T) {
	property.Check(t, func(rt *rapid.T) {
		var set idSet
		want := map[uint64]bool{}
		ids := rapid.OneOf(rapid.Uint64Range(1, 200), rapid.Uint64Range(4000, 4200), rapid.Uint64Range(1<<24-70, 1<<24+70), rapid.Just(uint64(1)<<30))
		for range rapid.IntRange(0, 60).Draw(rt, "n") {
			id := ids.Draw(rt, "id")
			if rapid.Bool().Draw(rt, "add") {
				set.add(id)
				want[id] = true
			} else {
				set.remove(id)
				delete(want, id)
			}
			require.Equal(rt, want[id], set.has(id))
		}
		var have []uint64
		for id := set.nextAfter(0); id != 0; id = set.nextAfter(id) {
			have = append(have, id)
		}
		require.Equal(rt, slices.Sorted(maps.Keys(want)), have)
		require.Equal(rt, len(want), set.n)
		require.Zero(rt, set.nextAfter(1<<64-1))
	})
}
