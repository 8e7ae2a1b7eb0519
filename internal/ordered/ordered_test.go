package ordered

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// newEvenNumbers returns a map and a set of the even numbers below 1,000, which need more than one
// B-tree node. Each number maps to its negation.
func newEvenNumbers() (Map[int, int], Set[int]) {
	m := NewMap[int, int]()
	s := NewSet(func(a, b int) bool { return a < b })
	for n := 0; n < 1000; n += 2 {
		m.Set(n, -n)
		s.Set(n)
	}
	return m, s
}

func TestCeilingFindsFirstEntryAtOrAfterKey(t *testing.T) {
	m, s := newEvenNumbers()
	for from := -1; from < 999; from++ {
		want := from + from&1
		key, value, ok := m.Ceiling(from)
		assert.Equal(t, []any{want, -want, true}, []any{key, value, ok})
		item, ok := s.Ceiling(from)
		assert.Equal(t, []any{want, true}, []any{item, ok})
	}
	_, _, ok := m.Ceiling(999)
	assert.False(t, ok)
	_, ok = s.Ceiling(999)
	assert.False(t, ok)
}

func TestFloorFindsLastEntryAtOrBeforeKey(t *testing.T) {
	m, _ := newEvenNumbers()
	for from := range 1000 {
		want := from - from&1
		key, value, ok := m.Floor(from)
		assert.Equal(t, []any{want, -want, true}, []any{key, value, ok})
	}
	_, _, ok := m.Floor(-1)
	assert.False(t, ok)
}

func TestCloneIsIndependent(t *testing.T) {
	m, _ := newEvenNumbers()
	want := m.Values()
	clone := m.Clone()
	m.Set(2, 7)
	m.Delete(500)
	assert.Equal(t, want, clone.Values())
	clone.Set(1, 1)
	assert.NotContains(t, m.Keys(), 1)
}

func TestLookupsDoNotAllocate(t *testing.T) {
	m, s := newEvenNumbers()
	assert.Zero(t, testing.AllocsPerRun(100, func() {
		m.Get(500)
		m.Min()
		m.Max()
		m.Ceiling(501)
		s.Get(500)
		s.Min()
		s.Ceiling(501)
	}))
}
