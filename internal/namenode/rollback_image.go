package namenode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
)

// rollbackImageKeeper keeps the rollback image on disk in step with the namespace. Each NameNode
// takes a view when it applies the edit that starts an upgrade, so all save the same state.
type rollbackImageKeeper struct {
	images journal.RollbackImages
	log    *slog.Logger
	nsMu   sync.Locker // the namespace's write lock
	ns     *namespace.State

	status   atomic.Pointer[upgradeProgress]
	diskSlot chan struct{} // a semaphore, held while the directories are accessed
	workers  sync.WaitGroup

	mu       sync.Mutex
	pending  *pendingRollbackImage
	cluster  dfs.ClusterInfo
	peer     *ha.Node // nil for a standalone NameNode
	isActive bool     // between start and stop
}

// upgradeProgress is what can be read about upgrades without the namespace lock.
type upgradeProgress struct {
	current dfs.TxID // the upgrade in progress, or 0
	ended   ha.EndedUpgrades
}

type pendingRollbackImage struct {
	view    *namespace.CheckpointView
	earlier *pendingRollbackImage // of an upgrade that has ended, as when the log is replayed
	// isOrphaned is set once another image has replaced the namespace, which then no longer counts
	// the view. The namespace lock guards it.
	isOrphaned bool
}

func newRollbackImageKeeper(cfg *Config, ns *namespace.State, nsMu sync.Locker) *rollbackImageKeeper {
	k := &rollbackImageKeeper{images: cfg.rollbackImages(), log: cfg.Log, nsMu: nsMu, ns: ns, diskSlot: make(chan struct{}, 1)}
	k.status.Store(new(upgradeProgress))
	return k
}

func (c *Config) rollbackImages() journal.RollbackImages {
	return journal.RollbackImages{FS: c.FS, Dirs: c.NameDirs, EditsDirs: c.Durable.EditsDirs}
}

// noteUpgradeEditLocked must be called after each step of an upgrade.
func (k *rollbackImageKeeper) noteUpgradeEditLocked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if u := k.ns.Upgrade(); u.InProgress() && u.TxID == k.ns.LastAppliedTxID() && !u.Imported {
		k.pending = &pendingRollbackImage{view: k.ns.NewCheckpointView(), earlier: k.pending}
	}
	k.publishLocked()
}

// noteRestoreLocked must be called after the namespace has loaded an image.
func (k *rollbackImageKeeper) noteRestoreLocked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p := k.pending; p != nil; p = p.earlier {
		p.isOrphaned = true
	}
	k.publishLocked()
}

// publishLocked needs both locks.
func (k *rollbackImageKeeper) publishLocked() {
	next := upgradeProgress{current: k.ns.Upgrade().TxID}
	next.ended.Finalized, next.ended.RolledBack = k.ns.EndedUpgrades()
	if *k.status.Swap(&next) != next && k.isActive {
		k.workers.Go(k.syncOrWarn)
	}
}

// start lets the keeper write, once the journal is open.
func (k *rollbackImageKeeper) start(cluster dfs.ClusterInfo, peer *ha.Node) {
	k.mu.Lock()
	k.cluster, k.peer, k.isActive = cluster, peer, true
	k.mu.Unlock()
	k.syncOrWarn()
}

// stop waits for the running writes.
func (k *rollbackImageKeeper) stop() {
	k.mu.Lock()
	k.isActive = false
	k.mu.Unlock()
	k.workers.Wait()
}

func (k *rollbackImageKeeper) isSaving() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pending != nil
}

func (k *rollbackImageKeeper) syncOrWarn() {
	if err := k.sync(); err != nil {
		k.log.Error("cannot update the rollback image; the next checkpoint tries again", "err", err)
	}
}

// sync saves the pending image, and removes those of upgrades that have ended.
func (k *rollbackImageKeeper) sync() error {
	k.diskSlot <- struct{}{}
	defer func() { <-k.diskSlot }()
	k.mu.Lock()
	pending, cluster, peer, status := k.pending, k.cluster, k.peer, *k.status.Load()
	k.mu.Unlock()
	if cluster.ClusterID == "" || status == (upgradeProgress{}) && pending == nil {
		return nil
	}
	onDisk := k.images.Inspect()
	if ended := max(status.ended.Finalized, status.ended.RolledBack); ended > onDisk.Ended {
		if err := k.images.End(ended); err != nil {
			return err
		}
		onDisk.Ended = ended
	}
	if pending == nil {
		return nil
	}
	// An image that exists must stay, because the previous release may have written it.
	if v := pending.view; v.TxID() > max(onDisk.Upgrade, onDisk.Ended) {
		var state *journal.RaftState
		if peer != nil {
			state = peer.RaftState(v.TxID())
		}
		if err := k.images.Save(fsimage.Info{Cluster: cluster, TxID: v.TxID(), Digest: v.Digest()}, v.Sections(), state); err != nil {
			return err
		}
		k.log.Info("rollback image saved", "txid", v.TxID())
	}
	k.release(pending)
	return nil
}

// release frees a view and the earlier ones.
func (k *rollbackImageKeeper) release(done *pendingRollbackImage) {
	k.nsMu.Lock()
	defer k.nsMu.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	link := &k.pending
	for *link != done {
		link = &(*link).earlier
	}
	*link = nil
	for p := done; p != nil; p = p.earlier {
		if !p.isOrphaned {
			k.ns.ReleaseCheckpointView(p.view)
		}
	}
}

// giveUp removes the image of an upgrade that is about to be finalized. Otherwise a crash could leave
// an image whose blocks the DataNodes have already deleted.
func (k *rollbackImageKeeper) giveUp(upgrade dfs.TxID) error {
	k.diskSlot <- struct{}{}
	defer func() { <-k.diskSlot }()
	return k.images.End(upgrade)
}

// rollBackUpgradeIfRequested runs before the journal is opened. It also completes a rollback that was
// interrupted.
func rollBackUpgradeIfRequested(ctx context.Context, cfg *Config) error {
	images := cfg.rollbackImages()
	found := images.Inspect()
	if !found.Decided && (!cfg.RollBackUpgrade || found.Upgrade == 0) {
		return nil
	}
	if cfg.Group != nil && !found.Decided {
		if err := ha.FindObjectionToRollback(ctx, *cfg.Group, found.Upgrade); err != nil {
			cfg.Log.Error("the upgrade is NOT rolled back", "reason", err)
			return nil
		}
	}
	ns := namespace.New(namespace.Options{Seed: rand.Uint64()})
	cluster, peer, err := images.Load(found.Upgrade, func(src dfs.SectionSource) (dfs.Digest, error) {
		err := ns.Restore(src)
		return ns.Digest(), err
	})
	if err != nil && cfg.Group != nil && !found.Decided {
		cfg.Log.Error("cannot read the rollback image; another NameNode must roll the upgrade back", "err", err)
		return nil
	}
	started := ns.Upgrade().StartTime
	if err == nil {
		err = ns.RollBackUpgrade()
	}
	if err == nil && peer != nil {
		err = ha.AdvanceForRollback(peer, ns.LastAppliedTxID(), images.ReadCurrentHardStates())
	}
	if err == nil {
		v := ns.NewCheckpointView()
		err = images.RollBack(found.Upgrade, fsimage.Info{Cluster: cluster, TxID: v.TxID(), Digest: v.Digest()}, v.Sections(), peer)
	}
	if err != nil {
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	}
	cfg.Log.Warn("rolled the upgrade back; the later images and edits were moved aside",
		"time", time.UnixMilli(started), "dirs", journal.ListDiscarded(cfg.FS, cfg.NameDirs))
	return nil
}

// checkRollbackDone fails if Config.RollBackUpgrade was set, but an upgrade is still in progress. A
// Raft peer only warns, because another peer's rollback replaces its state.
func (n *NameNode) checkRollbackDone() error {
	switch u := n.UpgradeState(); {
	case !n.cfg.RollBackUpgrade || !u.InProgress():
	case u.Imported:
		return dfs.Errorf(dfs.IllegalArgument, "this upgrade began with an import from Hadoop. To roll "+
			"it back, stop Redoubt and start Hadoop on its own name directories; see the migration guide")
	case n.IsStandalone():
		return errors.New("namenode: the upgrade has no rollback image, because prepare or finalize was " +
			"interrupted. Start without the option, and repeat that command")
	default:
		n.log.Warn("this NameNode has not rolled the upgrade back, but follows any other that does")
	}
	return nil
}
