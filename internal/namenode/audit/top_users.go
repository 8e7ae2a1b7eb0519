package audit

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file counts each user's recent operations by type, like HDFS's nntop. Every call is
// counted, so counting takes no lock.

const (
	topBucketWidth   = 10 * time.Second
	longestTopWindow = 25 * time.Minute
	// maxTopCounters limits the number of per-user operation counters, which take 0.6 KB each. Once
	// it is reached, all further users share one counter per operation.
	maxTopCounters = 4000
	// maxTopUsers is the number of users reported for each operation.
	maxTopUsers = 10
)

// topWindowLengths are the defaults of HDFS's dfs.namenode.top.windows.minutes.
var topWindowLengths = []time.Duration{time.Minute, 5 * time.Minute, longestTopWindow}

type opUserKey struct{ op, user string }

// rollingCounter counts one user's operations of one type in a ring of time buckets.
type rollingCounter struct {
	current atomic.Uint32
	buckets [longestTopWindow / topBucketWidth]uint32 // guarded by TopCounter.mu
	sum     uint64
}

// TopCounter counts operations by type and user, without locks: its map is copied on write.
type TopCounter struct {
	start  time.Time
	bucket atomic.Int64 // index of the current time bucket, counted from the start time

	mu     sync.Mutex // held while replacing the counter map or starting a new time bucket
	counts atomic.Pointer[map[opUserKey]*rollingCounter]
}

// Init initializes the counter, with its first time bucket starting at now.
func (t *TopCounter) Init(now time.Time) {
	t.start = now
	t.counts.Store(&map[opUserKey]*rollingCounter{})
}

// RecordOperation counts one operation of type op by the given user.
func (t *TopCounter) RecordOperation(now time.Time, op, user string) {
	if index := int64(now.Sub(t.start) / topBucketWidth); index > t.bucket.Load() {
		t.advanceToBucket(index)
	}

	counter := (*t.counts.Load())[opUserKey{op, user}]
	if counter == nil {
		counter = t.addCounterForUserAndOp(opUserKey{op, user})
	}
	counter.current.Add(1)
}

func (t *TopCounter) addCounterForUserAndOp(key opUserKey) *rollingCounter {
	t.mu.Lock()
	defer t.mu.Unlock()

	old := *t.counts.Load()
	if len(old) >= maxTopCounters {
		key.user = "(others)"
	}
	if counter := old[key]; counter != nil {
		return counter
	}

	counter := new(rollingCounter)
	next := maps.Clone(old)
	next[opUserKey{key.op, strings.Clone(key.user)}] = counter
	t.counts.Store(&next)
	return counter
}

// advanceToBucket starts the time bucket with the given index, and drops idle counters.
func (t *TopCounter) advanceToBucket(index int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	from := t.bucket.Load()
	if index <= from {
		return
	}

	next := map[opUserKey]*rollingCounter{}
	for key, counter := range *t.counts.Load() {
		for i := from; i < min(index, from+int64(len(counter.buckets))+1); i++ {
			bucket := &counter.buckets[i%int64(len(counter.buckets))]
			counter.sum -= uint64(*bucket)
			*bucket = counter.current.Swap(0)
			counter.sum += uint64(*bucket)
		}
		if counter.sum > 0 || counter.current.Load() > 0 {
			next[key] = counter
		}
	}

	t.counts.Store(&next)
	t.bucket.Store(index)
}

// UserCount is the number of operations by one user.
type UserCount struct {
	User  string `json:"user"`
	Count int64  `json:"count"`
}

// OpCount is the total count of one operation type, and its top users.
type OpCount struct {
	Op    string      `json:"opType"`
	Users []UserCount `json:"topUsers"`
	Total int64       `json:"totalCount"`
}

// AllOps denotes the total of all operations, as in HDFS.
const AllOps = "*"

// TopWindow holds the operation counts of one time window. The total comes first, followed by each
// operation type from most to least frequent.
type TopWindow struct {
	LengthMs int64     `json:"windowLenMs"`
	Ops      []OpCount `json:"ops"`
}

// CountsByTimeWindow returns the operation counts and top users of the last 1, 5 and 25 minutes.
func (t *TopCounter) CountsByTimeWindow(now time.Time) []TopWindow {
	if index := int64(now.Sub(t.start) / topBucketWidth); index > t.bucket.Load() {
		t.advanceToBucket(index)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	out := make([]TopWindow, len(topWindowLengths))
	for i, length := range topWindowLengths {
		out[i] = t.summarizeWindowLocked(length)
	}
	return out
}

// summarizeWindowLocked returns the counts of the time window of the given length that ends now.
func (t *TopCounter) summarizeWindowLocked(length time.Duration) TopWindow {
	ops, users := map[string]*OpCount{}, map[string]int64{}
	numBuckets := int64(length / topBucketWidth)
	for key, counter := range *t.counts.Load() {
		count := int64(counter.current.Load()) + counter.sumRecentBuckets(t.bucket.Load(), numBuckets)
		if count == 0 {
			continue
		}
		op := ops[key.op]
		if op == nil {
			op = &OpCount{Op: key.op}
			ops[key.op] = op
		}
		op.addUserCount(key.user, count)
		users[key.user] += count
	}

	if len(ops) > 0 {
		ops[AllOps] = &OpCount{Op: AllOps}
	}
	for user, count := range users {
		ops[AllOps].addUserCount(user, count)
	}

	window := TopWindow{LengthMs: length.Milliseconds(), Ops: []OpCount{}}
	for _, op := range ops {
		slices.SortFunc(op.Users, func(a, b UserCount) int {
			return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.User, b.User))
		})
		op.Users = op.Users[:min(len(op.Users), maxTopUsers)]
		window.Ops = append(window.Ops, *op)
	}

	// On a tie, the total of all operations ("*") sorts first.
	slices.SortFunc(window.Ops, func(a, b OpCount) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), strings.Compare(a.Op, b.Op))
	})
	return window
}

func (o *OpCount) addUserCount(user string, count int64) {
	o.Total += count
	o.Users = append(o.Users, UserCount{user, count})
}

// sumRecentBuckets returns the number of operations counted in the numBuckets time buckets before
// the one at endIndex.
func (c *rollingCounter) sumRecentBuckets(endIndex, numBuckets int64) (sum int64) {
	for s := max(0, endIndex-numBuckets); s < endIndex; s++ {
		sum += int64(c.buckets[s%int64(len(c.buckets))])
	}
	return sum
}
