package namenode

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
)

// waitForReplicas waits until ready, called under the namespace read lock, returns true or an
// error. It calls ready again whenever one of the blocks gains a finalized replica, and returns
// false after Files.AddBlockWait.
//
//	writer      complete ---> not ready ---> subscribe, check ......... ready ---> true
//	DataNode                                   report ---> notify -----^
func (n *NameNode) waitForReplicas(
	ctx context.Context, ready func() (bool, error), blocks func() []dfs.Block,
) (bool, error) {
	return n.waitForReplicasAtMost(ctx, n.cfg.Files.AddBlockWait, ready, blocks)
}

// waitForReplicasAtMost is waitForReplicas with another timeout.
func (n *NameNode) waitForReplicasAtMost(
	ctx context.Context, timeout time.Duration, ready func() (bool, error), blocks func() []dfs.Block,
) (bool, error) {
	check := func() (bool, error) {
		n.nsMu.RLock()
		defer n.nsMu.RUnlock()
		return ready()
	}
	ok, err := check()
	if ok || err != nil || timeout < 0 {
		return ok, err
	}

	n.nsMu.RLock()
	awaited := blocks()
	n.nsMu.RUnlock()
	fairqueue.StepAside(ctx)

	arrived := make(chan struct{}, 1)
	n.active.arrivals.Subscribe(arrived, awaited)
	defer n.active.arrivals.Unsubscribe(arrived, awaited)

	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		// Check after subscribing, so that a replica reported in between is not missed.
		if ok, err := check(); ok || err != nil {
			return ok, err
		}

		select {
		case <-arrived:
		case <-timer.C:
			return false, nil
		case <-n.active.becameStandbyChan():
			return false, n.notActiveError()
		case <-ctx.Done():
			return false, &dfs.Error{Kind: dfs.Canceled, Err: ctx.Err()}
		}
	}
}
