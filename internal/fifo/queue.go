// Package fifo is a first-in first-out queue on a ring buffer. It is made for queues of block
// ids that grow to millions after a failure and are almost empty otherwise.
package fifo

// Queue is a FIFO ring buffer that releases memory as it shrinks. The zero value is empty.
type Queue[T any] struct {
	buf  []T
	head int
	n    int
}

// Len returns the number of entries.
func (q *Queue[T]) Len() int { return q.n }

// Push appends an entry.
func (q *Queue[T]) Push(v T) {
	if q.n == len(q.buf) {
		q.resize(max(16, 2*q.n))
	}

	i := q.head + q.n
	if i >= len(q.buf) {
		i -= len(q.buf)
	}
	q.buf[i] = v
	q.n++
}

// Pop removes and returns the oldest entry. The queue must not be empty.
func (q *Queue[T]) Pop() T {
	var zero T
	oldest := q.buf[q.head]
	q.buf[q.head] = zero

	q.head++
	if q.head == len(q.buf) {
		q.head = 0
	}
	q.n--

	if len(q.buf) > 1024 && q.n < len(q.buf)/4 {
		q.resize(len(q.buf) / 2)
	}
	return oldest
}

// Peek returns the oldest entry. The queue must not be empty.
func (q *Queue[T]) Peek() T { return q.buf[q.head] }

// At returns the i-th oldest entry, counting from 0.
func (q *Queue[T]) At(i int) T {
	i += q.head
	if i >= len(q.buf) {
		i -= len(q.buf)
	}
	return q.buf[i]
}

func (q *Queue[T]) resize(size int) {
	buf := make([]T, size)
	n := copy(buf, q.buf[q.head:min(len(q.buf), q.head+q.n)])
	copy(buf[n:], q.buf[:q.n-n])
	q.buf, q.head = buf, 0
}
