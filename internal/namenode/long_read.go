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
// diff, a permission check, fsck, a full block report or a scan of the block manager. It works in batches, and holds the
// namespace lock only during a batch. The batches of all users take turns on all processors but
// one, which is left to short calls, heartbeats and Raft.

const (
	// walkBatchSize is the number of inodes that a long read visits per turn.
	walkBatchSize = 4096
	// maxLongReadsPerUser limits a user's long reads in progress, and thus their memory.
	maxLongReadsPerUser = 4
)

// The NameNode's own long reads are charged to these names, which no user can have.
const (
	blockReportUser  = "@block reports"
	blockManagerUser = "@block manager"
)

// longReadQueues admits and schedules the long reads.
type longReadQueues struct{ admission, turns *fairqueue.Queue }

func newLongReadQueues() longReadQueues {
	slots := max(1, runtime.GOMAXPROCS(0)-1)
	return longReadQueues{
		admission: fairqueue.New(math.MaxInt, func() int { return max(slots, maxLongReadsPerUser) }),
		turns:     fairqueue.New(slots, func() int { return slots }),
	}
}

// longRead is a long read in progress.
type longRead struct {
	ctx             context.Context
	lock            *namespaceLock
	admission, user *fairqueue.User
	admitted, turn  fairqueue.Turn
}

// beginLongRead waits for a user's turn. The caller must not hold the namespace lock, and must call
// end.
func (n *NameNode) beginLongRead(ctx context.Context, user string) *longRead {
	l := &longRead{ctx: ctx, lock: &n.nsMu, admission: n.longReads.admission.Join(user), user: n.longReads.turns.Join(user)}
	l.admitted = l.admission.Acquire(nil)
	l.turn = l.user.Acquire(nil)
	return l
}

func (l *longRead) end() {
	l.user.Release(l.turn)
	l.user.Leave()
	l.admission.Release(l.admitted)
	l.admission.Leave()
}

// yield gives up the turn, runs work unless it is nil, and waits for the next turn. It fails if the
// caller has gone. The namespace lock must not be held.
func (l *longRead) yield(work func()) error {
	l.user.Release(l.turn)
	if work != nil {
		work()
	}
	// While a goroutine keeps running, the Go runtime may poll the network only every 10 ms.
	runtime.Gosched()
	l.turn = l.user.Acquire(nil)
	if err := l.ctx.Err(); err != nil {
		return &dfs.Error{Kind: dfs.Canceled, Err: err}
	}
	return nil
}

// yieldLocked is yield for a caller that holds the read lock. It is a namespace.Pause.
func (l *longRead) yieldLocked(work func()) error {
	l.lock.RUnlock()
	defer l.lock.RLock()
	return l.yield(work)
}

// finishWalkLocked calls step with a batch size until it returns true.
func (l *longRead) finishWalkLocked(ns *namespace.State, step func(*namespace.State, int) bool) error {
	for !step(ns, batchsize.Limit(walkBatchSize)) {
		if err := l.yieldLocked(nil); err != nil {
			return err
		}
	}
	return nil
}
