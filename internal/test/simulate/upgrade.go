package simulate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/lab/workload"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol/feature"
)

// UpgradeAction is a step that the operator takes in a rolling upgrade.
type UpgradeAction string

const (
	upgradePrepare   UpgradeAction = "prepare"
	upgradeRestart   UpgradeAction = "restart"   // a rolling restart, NameNodes first
	upgradeDowngrade UpgradeAction = "downgrade" // a rolling restart, DataNodes first
	upgradeFinalize  UpgradeAction = "finalize"
	upgradeRollback  UpgradeAction = "rollback" // stops the clients and the cluster
)

var upgradeActions = []UpgradeAction{
	upgradePrepare, upgradeRestart, upgradeDowngrade, upgradeFinalize, upgradeRollback,
}

// upgradeProcedures lists the sequences of actions that a round may have.
var upgradeProcedures = [][]UpgradeAction{
	{upgradePrepare, upgradeRestart, upgradeFinalize},
	{upgradePrepare, upgradeRestart, upgradeDowngrade, upgradeFinalize},
	{upgradePrepare, upgradeRestart, upgradeRollback},
	{upgradePrepare, upgradeRollback},
}

// validateUpgrade returns an error if the round has upgrade steps that follow no procedure.
func (round Round) validateUpgrade() error {
	var actions []UpgradeAction
	for _, step := range round {
		if step.isOp() && slices.Contains(actions, upgradeRollback) {
			return errors.New("only faults may follow a rollback")
		}
		if step.Upgrade != "" {
			actions = append(actions, step.Upgrade)
		}
	}
	matches := func(procedure []UpgradeAction) bool { return slices.Equal(procedure, actions) }
	if len(actions) > 0 && !slices.ContainsFunc(upgradeProcedures, matches) {
		return fmt.Errorf("the upgrade steps %v must be one of %v", actions, upgradeProcedures)
	}
	return nil
}

// upgradeRun is the state of a round's upgrade. Its other fields belong to the running action until
// done is closed.
type upgradeRun struct {
	done       chan struct{} // closed when the latest action has ended
	prepared   *workload.RestorePoint
	rolledBack bool
	err        error
}

// startUpgradeAction runs an action in the background, after the round's earlier ones.
func (r *runner) startUpgradeAction(ctx context.Context, action UpgradeAction) {
	var awaited []chan struct{}
	if action == upgradePrepare {
		r.upgrade = &upgradeRun{}
	} else {
		r.damage.Wait() // see damageBudget
		awaited = append(awaited, r.upgrade.done)
	}
	if action == upgradeRollback {
		awaited = append(awaited, r.lastOp...)
	}
	u := r.upgrade
	begun, done := make(chan struct{}), make(chan struct{})
	u.done = done
	go func() {
		defer close(done)
		for _, ch := range awaited {
			<-ch
		}
		close(begun)
		if u.err != nil {
			return
		}
		r.log.Info("PLAN: upgrade " + string(action))
		if err := r.runUpgradeAction(ctx, u, action); err != nil {
			u.err = fmt.Errorf("%s: %w", action, err)
			return
		}
		r.log.Info("PLAN: upgrade step ends", "action", action)
		r.counter.countUpgradeAction(action)
	}()
	waitForClose(begun, upgradeWait)
}

// upgradeWait is how long a plan pauses for an action to begin, so that the next faults strike it.
const upgradeWait = 10 * time.Second

func (r *runner) runUpgradeAction(
	ctx context.Context, u *upgradeRun, action UpgradeAction,
) (err error) {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()
	c := r.cluster
	switch action {
	case upgradePrepare:
		u.prepared, err = r.workload.RecordRestorePoint(func() error {
			return c.retryOnLeader(ctx, prepareUpgrade)
		})
	case upgradeRestart:
		c.installRelease(slices.Concat(c.listStandbysThenLeader(), c.DataNodes), true)
	case upgradeDowngrade:
		c.installRelease(slices.Concat(c.DataNodes, c.listStandbysThenLeader()), false)
	case upgradeFinalize:
		err = c.retryOnLeader(ctx, finalizeUpgrade)
	case upgradeRollback:
		r.workload.AbandonWriters()
		u.rolledBack = true
		err = c.rollBackUpgrade(ctx, r.inspector.forgetDiscardedState)
	}
	return err
}

// finishUpgrade waits until the round's upgrade has ended, if there is one, and checks its result.
// It deletes all restore points. The faults and operations must have ended.
func (r *runner) finishUpgrade(ctx context.Context) error {
	u := r.upgrade
	if u == nil {
		return r.cluster.retryOnLeader(ctx, deleteRestorePoints)
	}
	r.upgrade = nil
	<-u.done
	if err := errors.Join(u.err, r.cluster.Heal(ctx)); err != nil {
		return err
	}
	// Without restore points, every replica that no file needs is an orphan.
	if err := r.cluster.retryOnLeader(ctx, deleteRestorePoints); err != nil || !u.rolledBack {
		return err
	}
	if err := r.waitForRepairs(ctx); err != nil {
		return err
	}
	r.workload.VerifyRollback(ctx, u.prepared) // collectViolations picks up the result
	return nil
}

func prepareUpgrade(ctx context.Context, nn *namenode.NameNode) error {
	_, err := nn.PrepareUpgrade(ctx, fsckCaller)
	return err
}

func finalizeUpgrade(ctx context.Context, nn *namenode.NameNode) error {
	_, _, err := nn.FinalizeUpgrade(ctx, fsckCaller)
	return err
}

// maxFeatureLevel returns the highest level that the software installed on n supports.
func (c *Cluster) maxFeatureLevel(n *Node) feature.Level {
	if c.cfg.OldRelease && !n.upgraded.Load() {
		return feature.Base
	}
	return feature.Latest
}

// installRelease restarts the nodes one at a time, with the new release or the original one.
func (c *Cluster) installRelease(nodes []*Node, upgraded bool) {
	for _, n := range nodes {
		n.upgraded.Store(upgraded)
		c.restartGracefully(n, c.stopForUpgrade)
	}
}

// stopForUpgrade is like stopGracefully, but lets a DataNode announce its restart to writers.
func (c *Cluster) stopForUpgrade(proc *incarnation) {
	if dn := openedDataNode(proc.node); dn != nil {
		proc.stopping.Store(true)
		dn.ShutdownForUpgrade()
		waitForClose(dn.Done(), adminTimeout)
	}
	c.stopGracefully(proc)
}

// rollBackUpgrade stops all nodes, starts them with the original release and the rollback option,
// and waits until the upgrade has ended. It calls onStopped in between. Finally, it restarts the
// NameNodes without the option, which would otherwise not act on the next upgrade.
func (c *Cluster) rollBackUpgrade(ctx context.Context, onStopped func()) error {
	var releases []func()
	for _, n := range slices.Concat(c.NameNodes, c.DataNodes) {
		releases = append(releases, c.preventRestart(n))
		if n.IsAlive() {
			c.stopGracefully(n.currentIncarnation())
		}
		n.upgraded.Store(false)
	}
	onStopped()
	c.mu.Lock()
	clear(c.leaderByTerm) // the new Raft group has its own terms
	clear(c.lastLeaderTerm)
	c.mu.Unlock()
	c.rollingBack.Store(true)
	for _, release := range releases {
		release()
	}
	err := c.retryOnLeader(ctx, func(_ context.Context, nn *namenode.NameNode) error {
		if u := nn.UpgradeState(); u.InProgress() {
			return fmt.Errorf("the upgrade is not rolled back: %+v", u)
		}
		if len(c.NameNodes) > 1 && !c.allNameNodesAreVoters(ctx) {
			return errors.New("a NameNode has not joined the new Raft group")
		}
		return nil
	})
	c.rollingBack.Store(false)
	c.installRelease(c.listStandbysThenLeader(), false)
	return err
}

// retryOnLeader repeats a command on the active NameNode until it succeeds.
func (c *Cluster) retryOnLeader(
	ctx context.Context, command func(context.Context, *namenode.NameNode) error,
) error {
	return c.retryUntilSuccess(ctx, func(context.Context) error { return c.runOnLeader(command) })
}

// deleteRestorePoints deletes all restore points. It fails while an upgrade is in progress.
func deleteRestorePoints(ctx context.Context, nn *namenode.NameNode) error {
	points, err := nn.ListRestorePoints(fsckCaller)
	for _, p := range points {
		err = errors.Join(err, nn.DeleteRestorePoint(ctx, fsckCaller, p.Name))
	}
	return err
}

// forgetDiscardedState drops what a rollback undoes. Parity groups may become replicas again, and a
// new Raft group replaces the old one.
func (in *Inspector) forgetDiscardedState() {
	in.withLock(func() {
		clear(in.protections)
		in.raft, in.activeTerm = newRaftHistory(), 0
	})
}
