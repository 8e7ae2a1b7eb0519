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
	if step := int64(now.Sub(t.start) / topBucketWidth); step > t.bucket.Load() {
		t.advanceToBucket(step)
	}
	c := (*t.counts.Load())[opUserKey{op, user}]
	if c == nil {
		c = t.addCounterForUserAndOp(opUserKey{op, user})
	}
	c.current.Add(1)
}

func (t *TopCounter) addCounterForUserAndOp(key opUserKey) *rollingCounter {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.counts.Load()
	if len(old) >= maxTopCounters {
		key.user = "(others)"
	}
	if c := old[key]; c != nil {
		return c
	}
	next, c := maps.Clone(old), new(rollingCounter)
	next[opUserKey{key.op, strings.Clone(key.user)}] = c
	t.counts.Store(&next)
	return c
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
	for key, c := range *t.counts.Load() {
		for s := from; s < min(index, from+int64(len(c.buckets))+1); s++ {
			at := &c.buckets[s%int64(len(c.buckets))]
			c.sum -= uint64(*at)
			*at = c.current.Swap(0)
			c.sum += uint64(*at)
		}
		if c.sum > 0 || c.current.Load() > 0 {
			next[key] = c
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
	if step := int64(now.Sub(t.start) / topBucketWidth); step > t.bucket.Load() {
		t.advanceToBucket(step)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]TopWindow, len(topWindowLengths))
	for i, length := range topWindowLengths {
		ops, users := map[string]*OpCount{}, map[string]int64{}
		for key, c := range *t.counts.Load() {
			k := int64(c.current.Load()) + c.sumRecentBuckets(t.bucket.Load(), int64(length/topBucketWidth))
			if k == 0 {
				continue
			}
			op := ops[key.op]
			if op == nil {
				op = &OpCount{Op: key.op}
				ops[key.op] = op
			}
			op.addUserCount(key.user, k)
			users[key.user] += k
		}
		if len(ops) > 0 {
			ops[AllOps] = &OpCount{Op: AllOps}
		}
		for user, k := range users {
			ops[AllOps].addUserCount(user, k)
		}
		out[i] = TopWindow{LengthMs: length.Milliseconds(), Ops: []OpCount{}}
		for _, op := range ops {
			slices.SortFunc(op.Users, func(a, b UserCount) int {
				return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.User, b.User))
			})
			op.Users = op.Users[:min(len(op.Users), maxTopUsers)]
			out[i].Ops = append(out[i].Ops, *op)
		}
		slices.SortFunc(
			out[i].Ops,
			func(a, b OpCount) int { return cmp.Or(cmp.Compare(b.Total, a.Total), strings.Compare(a.Op, b.Op)) },
		) // on a tie, the total of all operations ("*") sorts first
	}
	return out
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
