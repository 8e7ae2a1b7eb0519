// Package ordered provides sorted maps and sets, backed by copy-on-write B-trees.
//
// Map and Set are interfaces to save compile time. The compiler instantiates all methods of a
// generic struct in every package that can reach it through a field, even an unexported one
// (go.dev/issue/56718). With the B-trees as fields of the namespace, that was 43% of a build.
//
// The price is that a function passed to Scan or Ascend escapes to the heap, together with the
// variables that it assigns. On a hot path, use Ceiling, or check Len in a function that declares
// none of those variables. The other methods allocate only to grow or copy the tree.
package ordered

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map is a map that is sorted by key. Its read methods are safe for concurrent use; Set, Delete and
// Clone need exclusive access.
type Map[K cmp.Ordered, V any] interface {
	// Len returns the number of entries.
	Len() int
	// Get returns the value of key, and whether it is present.
	Get(key K) (value V, ok bool)
	// Set sets the value of key. It returns the previous value, and whether there was one.
	Set(key K, value V) (previous V, ok bool)
	// Delete removes key. It returns the previous value, and whether there was one.
	Delete(key K) (previous V, ok bool)
	// Min returns the first entry; ok is false if the map is empty.
	Min() (key K, value V, ok bool)
	// Max returns the last entry; ok is false if the map is empty.
	Max() (key K, value V, ok bool)
	// Ceiling returns the first entry whose key is at least from; ok is false if there is none.
	Ceiling(from K) (key K, value V, ok bool)
	// Floor returns the last entry whose key is at most from; ok is false if there is none.
	Floor(from K) (key K, value V, ok bool)
	// Keys returns the keys in order, in a new slice.
	Keys() []K
	// Values returns the values in key order, in a new slice.
	Values() []V
	// Scan calls yield for each entry in order, until it returns false. yield must not modify the
	// map.
	Scan(yield func(K, V) bool)
	// Ascend is like Scan, but skips the keys below from.
	Ascend(from K, yield func(K, V) bool)
	// Clone returns a shallow copy in constant time. One of the two maps may be modified while
	// another goroutine reads the other.
	Clone() Map[K, V]
}

// NewMap returns an empty Map.
func NewMap[K cmp.Ordered, V any]() Map[K, V] { return treeMap[K, V]{new(btree.Map[K, V])} }

type treeMap[K cmp.Ordered, V any] struct{ *btree.Map[K, V] }

func (m treeMap[K, V]) Ceiling(from K) (key K, value V, ok bool) {
	m.Ascend(from, func(k K, v V) bool {
		key, value, ok = k, v, true
		return false
	})
	return key, value, ok
}

func (m treeMap[K, V]) Floor(from K) (key K, value V, ok bool) {
	m.Descend(from, func(k K, v V) bool {
		key, value, ok = k, v, true
		return false
	})
	return key, value, ok
}

func (m treeMap[K, V]) Clone() Map[K, V] { return treeMap[K, V]{m.Copy()} }

// Set is a sorted set. Its read methods are safe for concurrent use; Set and Delete need exclusive
// access.
type Set[T any] interface {
	// Len returns the number of items.
	Len() int
	// Get returns the item that equals the given one in the set's order, and whether there is one.
	Get(item T) (found T, ok bool)
	// Set adds item. It returns the equal item that it replaced, and whether there was one.
	Set(item T) (previous T, ok bool)
	// Delete removes the item that equals the given one. It returns it, and whether there was one.
	Delete(item T) (previous T, ok bool)
	// Min returns the first item; ok is false if the set is empty.
	Min() (item T, ok bool)
	// Ceiling returns the first item that is not less than from; ok is false if there is none.
	Ceiling(from T) (item T, ok bool)
	// Floor returns the last item that is not greater than from; ok is false if there is none.
	Floor(from T) (item T, ok bool)
	// Ascend calls yield for each item that is not less than from, in order, until it returns
	// false. yield must not modify the set.
	Ascend(from T, yield func(T) bool)
}

// NewSet returns an empty Set that is sorted by less.
func NewSet[T any](less func(a, b T) bool) Set[T] {
	return treeSet[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

type treeSet[T any] struct{ *btree.BTreeG[T] }

func (s treeSet[T]) Ceiling(from T) (item T, ok bool) {
	s.Ascend(from, func(found T) bool {
		item, ok = found, true
		return false
	})
	return item, ok
}

func (s treeSet[T]) Floor(from T) (item T, ok bool) {
	s.Descend(from, func(found T) bool {
		item, ok = found, true
		return false
	})
	return item, ok
}
