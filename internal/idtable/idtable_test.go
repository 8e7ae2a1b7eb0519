package idtable

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

func TestTableAgreesWithMap(t *testing.T) {
	for _, span := range []uint64{3000, 100_000, 1 << 27} {
		rng := rand.New(rand.NewPCG(1, span))
		var table Table
		model := map[uint64]uint32{}
		check := func() []uint64 {
			ids := slices.Sorted(maps.Keys(model))
			require.Equal(t, len(ids), table.Len())
			from := uint64(0)
			for _, want := range ids {
				id, slot := table.Next(from)
				if id != want || slot != model[want] ||
					table.Get(want) != slot || table.Get(want+1) != model[want+1] {
					t.Fatalf("span %d: the table differs from the map at ID %d", span, want)
				}
				from = id + 1
			}
			_, slot := table.Next(from)
			require.Zero(t, slot)
			return ids
		}
		for _, keepPercent := range []int{50, 20, 2, 0} {
			for range 5000 {
				id := 1<<30 - 1500 + rng.Uint64N(span)
				model[id] = 1 + rng.Uint32N(1<<32-1)
				table.Set(id, model[id])
			}
			for _, id := range check() {
				if rng.IntN(100) >= keepPercent {
					delete(model, id)
					table.Set(id, 0)
					table.Set(id, 0)
				}
			}
			check()
		}
	}
}

func (n *node) countBytes() int {
	if n == nil {
		return 0
	}
	bytes := int(unsafe.Sizeof(*n)) + 8*cap(n.list)
	if n.array != nil {
		bytes += int(unsafe.Sizeof(*n.array))
	}
	for i := 0; n.children != nil && i < len(n.children); i++ {
		bytes += n.children[i].countBytes()
	}
	return bytes
}

func bytesPerEntry(t *Table) float64 {
	bytes := 8 * cap(t.roots)
	for _, n := range t.roots {
		bytes += n.countBytes()
	}
	return float64(bytes) / float64(t.Len())
}

func newTableWithGaps(count, step uint64) *Table {
	t := new(Table)
	for i := range count {
		t.Set(1<<30+i*step, 1)
	}
	return t
}

func TestSizeDoesNotGrowWithGapsBetweenIDs(t *testing.T) {
	require.Less(t, bytesPerEntry(newTableWithGaps(100_000, 1)), 4.2)
	for _, step := range []uint64{2, 3, 16, 60, 300, 2000, 5000, 60_000, 1_000_000} {
		require.Less(t, bytesPerEntry(newTableWithGaps(20_000, step)), 14.0, "step %d", step)
	}
}

func TestRemovalsFreeMemory(t *testing.T) {
	const count = 200_000
	table := newTableWithGaps(count, 1)
	for i := range uint64(count) {
		if i%100 != 0 {
			table.Set(1<<30+i, 0)
		}
	}
	require.Less(t, bytesPerEntry(table), 25.0)
}

func TestShortLivedIDsLeaveNothingBehind(t *testing.T) {
	table := newTableWithGaps(10_000, 1)
	for id := uint64(1<<30 + 10_000); id < 1<<30+5_000_000; id += 100 {
		table.Set(id, 1)
		table.Set(id, 0)
	}
	require.Less(t, bytesPerEntry(table), 5.0)
}

func BenchmarkGet(b *testing.B) {
	const count = 1 << 22
	for _, step := range []uint64{1, 10, 1000, 100_000} {
		b.Run(fmt.Sprint("step=", step), func(b *testing.B) {
			table := newTableWithGaps(count, step)
			for b.Loop() {
				table.Get(1<<30 + rand.Uint64N(count)*step)
			}
			b.ReportMetric(bytesPerEntry(table), "B/entry")
		})
	}
}
