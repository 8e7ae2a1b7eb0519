package namenode

import (
	"context"
	"math"
	"runtime"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/namespace"
)

// A long read is a call whose work grows with a subtree or a volume: a content summary, a snapshot
// diff, a permission check, fsck, a full block report or a scan of the block manager. It works in
// batches, and holds the namespace lock only during a batch. The batches of all users take turns on
// all processors but one, which is left to short calls, heartbeats and Raft. The first batch needs
// no turn, so a call that turns out to be quick never waits for the long ones.

const (
	// smallSubtreeSize is the number of inodes that a long read visits before its first turn.
	smallSubtreeSize = 256
	// walkBatchSize is the number of inodes that a long read visits per turn.
	walkBatchSize = 4096
	// maxLargeDiffsPerUser limits a user's diffs that are beyond their first batch, and thus their
	// memory.
	maxLargeDiffsPerUser = 4
	// maxLargeWalksPerUser does the same for walks, each of which keeps the directories that it has
	// yet to visit. It does not apply to fsck, which keeps few and may wait for its client.
	maxLargeWalksPerUser = 32
)

// The NameNode's own long reads are charged to these names, which no user can have.
const (
	blockReportUser  = "@block reports"
	blockManagerUser = "@block manager"
)

// longReadQueues schedules the long reads.
type longReadQueues struct{ largeDiffs, largeWalks, longPaths, turns *fairqueue.Queue }

func newLongReadQueues() longReadQueues {
	slots := max(1, runtime.GOMAXPROCS(0)-1)
	return longReadQueues{
		largeDiffs: fairqueue.New(math.MaxInt, func() int { return max(slots, maxLargeDiffsPerUser) }),
		largeWalks: fairqueue.New(math.MaxInt, func() int { return max(slots, maxLargeWalksPerUser) }),
		longPaths:  fairqueue.New(math.MaxInt, func() int { return maxLongPathCallsPerUser }),
		turns:      fairqueue.New(slots, func() int { return slots }),
	}
}

// longRead is a long read in progress.
type longRead struct {
	ctx             context.Context
	lock            *namespaceLock
	queues          *longReadQueues
	user            string
	turn, largeDiff *fairqueue.Request // nil until needed
}

// beginLongRead starts a user's long read. It does not block. The caller must call end.
func (n *NameNode) beginLongRead(ctx context.Context, user string) *longRead {
	return &longRead{ctx: ctx, lock: &n.nsMu, queues: &n.longReads, user: user}
}

func (l *longRead) end() {
	for _, r := range [...]*fairqueue.Request{l.turn, l.largeDiff} {
		if r != nil {
			r.Release()
			r.User.Leave()
		}
	}
}

func (l *longRead) hasYielded() bool { return l.turn != nil }

// yield releases the turn and the slot that the call has on its port, runs work unless it is nil,
// and waits for the next turn. It fails if the caller has gone. The namespace lock must not be held.
func (l *longRead) yield(work func()) error {
	if l.turn == nil {
		l.turn = &fairqueue.Request{Context: l.ctx, User: l.queues.turns.Join(l.user)}
	}

	l.turn.Release()
	fairqueue.StepAside(l.ctx)
	if work != nil {
		work()
		fairqueue.StepAside(l.ctx) // work may have called fairqueue.Continue
	}

	// While a goroutine keeps running, the Go runtime may poll the network only every 10 ms.
	runtime.Gosched()
	if err := l.turn.Acquire(); err != nil {
		return &dfs.Error{Kind: dfs.Canceled, Err: err}
	}
	return nil
}

// yieldLocked is yield for a caller that holds the read lock.
func (l *longRead) yieldLocked(work func()) error {
	l.lock.RUnlock()
	defer l.lock.RLock()
	return l.yield(work)
}

// pauseDiffLocked is the namespace.Pause of a diff, whose result grows with every batch. Before the
// second batch, it waits until the user has fewer than maxLargeDiffsPerUser other large diffs.
func (l *longRead) pauseDiffLocked(work func()) error {
	if work == nil && l.largeDiff == nil {
		l.largeDiff = &fairqueue.Request{Context: l.ctx, User: l.queues.largeDiffs.Join(l.user)}
		work = func() { _ = l.largeDiff.Acquire() } // yield reports that the caller has gone
	}
	return l.yieldLocked(work)
}

// finishWalkLocked calls step with a batch size until it returns true. Before the second batch, it
// waits until the user has fewer than maxLargeWalksPerUser other walks.
func (l *longRead) finishWalkLocked(ns *namespace.State, step func(*namespace.State, int) bool) error {
	if step(ns, batchsize.Limit(smallSubtreeSize)) {
		return nil
	}

	slot := &fairqueue.Request{Context: l.ctx, User: l.queues.largeWalks.Join(l.user)}
	defer slot.User.Leave()
	defer slot.Release()

	err := l.yieldLocked(func() { _ = slot.Acquire() }) // yield reports that the caller has gone
	for err == nil && !step(ns, batchsize.Limit(walkBatchSize)) {
		err = l.yieldLocked(nil)
	}
	return err
}
