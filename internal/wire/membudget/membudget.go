// Package membudget limits the total memory for the large messages of all connections. A request
// that needs more than is left is rejected immediately. It must not wait, because requests that
// each held part of their memory could deadlock.
package membudget

import (
	"errors"
	"sync"
	"sync/atomic"
)

// ErrExhausted means that the budget has too few bytes left.
var ErrExhausted = errors.New("the memory for incoming requests is exhausted: try again later")

// Budget is a limit on allocated bytes. A nil Budget is unlimited. It is safe for concurrent use.
type Budget struct {
	max, normalMax int64
	used           atomic.Int64

	mu     sync.Mutex
	byUser map[string]int64 // the bytes charged through each Share that has any
}

// New returns a budget of max bytes.
func New(max int64) *Budget { return &Budget{max: max, normalMax: max} }

// NewWithReserve returns a budget of max bytes, a quarter of which is reserved for AcquirePriority.
func NewWithReserve(max int64) *Budget { return &Budget{max: max, normalMax: max - max/4} }

// Acquire charges n bytes to the budget, or returns ErrExhausted if fewer are left.
func (b *Budget) Acquire(n int) error {
	if b == nil {
		return nil
	}
	return b.acquireWithinLimit(n, b.normalMax)
}

// AcquirePriority charges n bytes to the budget, including its reserved part if needed. It is for
// requests that client traffic must not crowd out, such as block reports.
func (b *Budget) AcquirePriority(n int) error {
	if b == nil {
		return nil
	}
	return b.acquireWithinLimit(n, b.max)
}

func (b *Budget) acquireWithinLimit(n int, limit int64) error {
	if n <= 0 {
		return nil
	}
	if b.used.Add(int64(n)) > limit {
		b.used.Add(-int64(n))
		return ErrExhausted
	}
	return nil
}

// ForceAcquire charges n bytes even beyond the limit, for memory that is already allocated.
func (b *Budget) ForceAcquire(n int) {
	if b != nil {
		b.used.Add(int64(n))
	}
}

// Release returns n bytes to the budget.
func (b *Budget) Release(n int) {
	if b != nil && n != 0 { // most calls have charged nothing, and should not contend for the counter
		b.used.Add(-int64(n))
	}
}

// IsOverHalfUsed reports whether more than half of the budget is in use. If so, callers should free
// the buffers that they keep only for reuse.
func (b *Budget) IsOverHalfUsed() bool { return b != nil && b.used.Load() > b.max/2 }

// Used returns the number of bytes in use.
func (b *Budget) Used() int64 {
	if b == nil {
		return 0
	}
	return b.used.Load()
}

// Share is one user's access to a Budget, for memory that the user can keep for long by not reading
// a response. The zero value is unlimited. It is safe for concurrent use.
type Share struct {
	Budget *Budget
	User   string
}

// Acquire is Budget.Acquire, but also fails if the user would have more than half of the budget. A
// user who has nothing yet is exempt from that, so that the largest response can be sent.
func (s Share) Acquire(n int) error { return s.acquire(n, false) }

// AcquirePriority is Budget.AcquirePriority. It does not limit the user.
func (s Share) AcquirePriority(n int) error { return s.acquire(n, true) }

func (s Share) acquire(n int, hasPriority bool) error {
	budget := s.Budget
	if budget == nil || n <= 0 {
		return nil
	}

	budget.mu.Lock()
	defer budget.mu.Unlock()
	limit, held := budget.normalMax, budget.byUser[s.User]
	if hasPriority {
		limit = budget.max
	} else if held > 0 && held+int64(n) > limit/2 {
		return ErrExhausted
	}
	if err := budget.acquireWithinLimit(n, limit); err != nil {
		return err
	}

	if budget.byUser == nil {
		budget.byUser = map[string]int64{}
	}
	budget.byUser[s.User] += int64(n)
	return nil
}

// Release returns n bytes that were acquired through the same user's Share.
func (s Share) Release(n int) {
	budget := s.Budget
	if budget == nil || n == 0 {
		return
	}
	budget.Release(n)

	budget.mu.Lock()
	defer budget.mu.Unlock()
	budget.byUser[s.User] -= int64(n)
	if budget.byUser[s.User] == 0 {
		delete(budget.byUser, s.User)
	}
}
