package namespace

import (
	"cmp"
	"container/heap"
)

// Each entry of the retry cache is in two lists, both oldest first.
const (
	listAll  = iota // all entries; determines their expiry
	listUser        // one user's entries on one level; determines their eviction
	listCount
)

// retryList is a doubly linked list of retry cache entries. Slot 0 marks its ends.
type retryList struct{ first, last uint32 }

func (c *retryCache) pushBack(l *retryList, list int, slot uint32) {
	c.entries.MutableAt(slot).links[list].prev = l.last
	if l.last == 0 {
		l.first = slot
	} else {
		c.entries.MutableAt(l.last).links[list].next = slot
	}
	l.last = slot
}

func (c *retryCache) unlink(l *retryList, list int, slot uint32) {
	link := c.entries.At(slot).links[list]
	if link.prev == 0 {
		l.first = link.next
	} else {
		c.entries.MutableAt(link.prev).links[list].next = link.next
	}
	if link.next == 0 {
		l.last = link.prev
	} else {
		c.entries.MutableAt(link.next).links[list].prev = link.prev
	}
}

// heavyUserEntries is the number of entries on a level from which a user loses them before the
// others do. Without this floor, thousands of idle users could leave a busy one no room at all.
const heavyUserEntries = 4096

// userQueue holds one user's entries on one level.
type userQueue struct {
	retryList
	user      uint32
	entries   int
	firstTime int64 // the time of the first entry
	heapIndex int
}

// userQueues holds the entries of one level, by user.
type userQueues struct {
	byUser  map[uint32]*userQueue
	order   evictionOrder
	entries int
}

// nextVictim returns the slot of the entry to evict.
func (u *userQueues) nextVictim() uint32 { return u.order[0].first }

// enqueue adds a new entry to its user's queue.
func (c *retryCache) enqueue(slot uint32) {
	entry := c.entries.At(slot)
	queues := &c.levels[entry.level()]
	queue := queues.byUser[entry.user()]
	if queue == nil {
		if queues.byUser == nil {
			queues.byUser = map[uint32]*userQueue{}
		}
		queue = &userQueue{user: entry.user(), firstTime: entry.time}
		queues.byUser[queue.user] = queue
		heap.Push(&queues.order, queue)
	}

	c.pushBack(&queue.retryList, listUser, slot)
	queue.entries++
	queues.entries++
	heap.Fix(&queues.order, queue.heapIndex)
}

// dequeue removes an entry from its user's queue.
func (c *retryCache) dequeue(slot uint32) {
	entry := c.entries.At(slot)
	queues := &c.levels[entry.level()]
	queue := queues.byUser[entry.user()]

	c.unlink(&queue.retryList, listUser, slot)
	queue.entries--
	queues.entries--

	if queue.entries == 0 {
		delete(queues.byUser, queue.user)
		heap.Remove(&queues.order, queue.heapIndex)
		return
	}
	queue.firstTime = c.entries.At(queue.first).time
	heap.Fix(&queues.order, queue.heapIndex)
}

// evictionOrder is a heap whose top is the heaviest user, or else the one with the oldest entry.
// The order is total, so the top does not depend on how the heap was built.
type evictionOrder []*userQueue

func (o evictionOrder) Len() int { return len(o) }

func (o evictionOrder) Less(i, j int) bool {
	a, b := o[i], o[j]
	if a.entries != b.entries && max(a.entries, b.entries) >= heavyUserEntries {
		return a.entries > b.entries
	}
	return cmp.Or(cmp.Compare(a.firstTime, b.firstTime), cmp.Compare(a.user, b.user)) < 0
}

func (o evictionOrder) Swap(i, j int) {
	o[i], o[j] = o[j], o[i]
	o[i].heapIndex, o[j].heapIndex = i, j
}

func (o *evictionOrder) Push(x any) {
	q := x.(*userQueue)
	q.heapIndex = len(*o)
	*o = append(*o, q)
}

func (o *evictionOrder) Pop() any {
	last := len(*o) - 1
	q := (*o)[last]
	(*o)[last] = nil
	*o = (*o)[:last]
	return q
}
