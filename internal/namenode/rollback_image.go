package namenode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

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
	// hasOption is Config.RollBackUpgrade.
	hasOption bool

	lacking  atomic.Uint64 // the upgrade whose image the last sync found to be missing, or 0
	status   atomic.Pointer[upgradeProgress]
	diskSlot chan struct{} // a semaphore, held while the directories are accessed
	workers  sync.WaitGroup

	mu       sync.Mutex
	pending  *pendingRollbackImage
	cluster  dfs.ClusterInfo
	isActive bool // between start and stop
}

// upgradeProgress is what can be read about upgrades without the namespace lock.
type upgradeProgress struct {
	current dfs.TxID // the upgrade in progress, or 0 if there is none or an import began it
	ended   ha.EndedUpgrades
}

type pendingRollbackImage struct {
	view    *namespace.CheckpointView
	earlier *pendingRollbackImage // of an upgrade that has ended, as when the log is replayed
}

func newRollbackImageKeeper(cfg *Config, ns *namespace.State, nsMu sync.Locker) *rollbackImageKeeper {
	keeper := &rollbackImageKeeper{
		images:   cfg.rollbackImages(),
		log:      cfg.Log,
		nsMu:     nsMu,
		ns:       ns,
		diskSlot: make(chan struct{}, 1),
	}
	keeper.hasOption = cfg.RollBackUpgrade
	keeper.status.Store(new(upgradeProgress))
	return keeper
}

func (c *Config) rollbackImages() journal.RollbackImages {
	return journal.RollbackImages{FS: c.FS, Dirs: c.NameDirs, EditsDirs: c.Durable.EditsDirs}
}

// noteUpgradeEditLocked must be called after each step of an upgrade.
func (k *rollbackImageKeeper) noteUpgradeEditLocked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	upgrade := k.ns.Upgrade()
	if upgrade.InProgress() && upgrade.TxID == k.ns.LastAppliedTxID() && !upgrade.Imported {
		k.pending = &pendingRollbackImage{view: k.ns.NewCheckpointView(), earlier: k.pending}
	}
	k.publishLocked()
}

// noteRestoreLocked must be called after the namespace has loaded an image.
func (k *rollbackImageKeeper) noteRestoreLocked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.publishLocked()
}

// publishLocked updates status from the namespace, and starts a sync if it has changed while the
// keeper is active. The caller must hold the namespace lock and mu.
func (k *rollbackImageKeeper) publishLocked() {
	var next upgradeProgress
	if u := k.ns.Upgrade(); !u.Imported {
		next.current = u.TxID
	}
	next.ended.Finalized, next.ended.RolledBack = k.ns.EndedUpgrades()

	if *k.status.Swap(&next) != next && k.isActive {
		k.workers.Go(k.syncOrWarn)
	}
}

// start lets the keeper write, once the journal is open.
func (k *rollbackImageKeeper) start(cluster dfs.ClusterInfo) {
	k.mu.Lock()
	k.cluster, k.isActive = cluster, true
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

// lacksImage reports whether this NameNode could not roll back the upgrade in progress.
func (k *rollbackImageKeeper) lacksImage() bool {
	current := k.status.Load().current
	return current != 0 && uint64(current) == k.lacking.Load()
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
	pending, cluster, status := k.pending, k.cluster, *k.status.Load()
	k.mu.Unlock()
	if cluster.ClusterID == "" {
		return nil
	}

	// Mark the option as used first, so that it cannot undo an upgrade that begins in this run.
	if k.hasOption {
		if err := k.images.MarkOptionUsed(); err != nil {
			return err
		}
	}
	if status == (upgradeProgress{}) {
		return nil
	}

	// A marker that exists may be unsynced, or missing from a directory that would then roll back.
	if ended := max(status.ended.Finalized, status.ended.RolledBack); ended != 0 {
		if err := k.images.End(ended); err != nil {
			return err
		}
	}

	// An image that exists must stay, because the previous release may have written it.
	onDisk := k.images.Inspect()
	hasImage := onDisk.Upgrade == status.current && onDisk.HasImage
	switch {
	case status.current == 0:
	case hasImage:
		if err := k.images.Sync(status.current); err != nil {
			return err
		}
	case status.current <= onDisk.Ended: // finalize was interrupted
		k.lacking.Store(uint64(status.current))
	case pending != nil && pending.view.TxID() == status.current:
		view := pending.view
		info := fsimage.Info{Cluster: cluster, TxID: view.TxID(), Digest: view.Digest()}
		if err := k.images.Save(info, view.Sections()); err != nil {
			k.lacking.Store(uint64(status.current))
			return err
		}
		k.lacking.Store(0)
		k.log.Info("rollback image saved", "txid", view.TxID())
	default: // this peer has received the namespace during the upgrade
		k.lacking.Store(uint64(status.current))
		if err := k.images.Begin(status.current); err != nil {
			return err
		}
	}

	if pending != nil {
		k.release(pending)
	}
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
		k.ns.ReleaseCheckpointView(p.view)
	}
}

// giveUp removes the image of an upgrade that is about to be finalized. Otherwise a crash could
// leave an image whose blocks the DataNodes have already deleted.
func (k *rollbackImageKeeper) giveUp(upgrade dfs.TxID) error {
	k.diskSlot <- struct{}{}
	defer func() { <-k.diskSlot }()
	return k.images.End(upgrade)
}

// forgetLostUpgrades removes the files of upgrades that began after the namespace's last
// transaction, which remain if only "current" was restored from a backup. They would keep the next
// upgrade from saving its image. Only an active NameNode may call it, because a standby may merely
// lag behind.
func (k *rollbackImageKeeper) forgetLostUpgrades() error {
	k.diskSlot <- struct{}{}
	defer func() { <-k.diskSlot }()

	k.nsMu.Lock()
	last := k.ns.LastAppliedTxID()
	k.nsMu.Unlock()
	return k.images.RemoveUpgradesAfter(last)
}

// rollBackUpgradeIfRequested rolls the upgrade back if Config.RollBackUpgrade is set, or completes
// a rollback that was interrupted. It runs before the journal is opened.
//
// The option acts only at the first start that has it. If it is left in a script, it therefore
// cannot undo a later upgrade.
func rollBackUpgradeIfRequested(ctx context.Context, cfg *Config) error {
	images := cfg.rollbackImages()
	if !cfg.RollBackUpgrade && !cfg.Durable.Offline {
		if err := images.ClearOptionUsed(); err != nil {
			cfg.Log.Warn("the next start may ignore the rollback option", "err", err)
		}
	}

	found := images.Inspect()
	isRequested := cfg.RollBackUpgrade && !found.OptionUsed
	switch {
	case found.Decided, cfg.Group == nil && isRequested && found.HasImage:
		return RollBackAlone(cfg)
	case cfg.Group == nil, found.Upgrade == 0, !isRequested && found.Vote.Founder == "":
		return nil
	case ha.HasJoinedAfterRollback(images, found.Upgrade):
		return nil
	}

	// With HA, the peers elect one NameNode, which founds a new Raft group from its image.
	ns, cluster, err := loadRolledBackNamespace(images, found.Upgrade)
	if dfs.Is(err, dfs.IncorrectVersion) { // no peer of this release could use its image either
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	}
	if err != nil {
		cfg.Log.Warn("this NameNode cannot use a rollback image; "+
			"another one must roll the upgrade back", "err", err)
	}

	isElected, err := ha.ElectRollbackFounder(ctx, images, *cfg.Group, err == nil)
	switch {
	case errors.Is(err, ha.ErrRollbackRefused):
		cfg.Log.Error(err.Error())
		return nil
	case err != nil:
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	case isElected:
		return installRolledBackNamespace(cfg, ns, cluster)
	}
	cfg.Log.Warn("another NameNode has rolled the upgrade back; this one's images and edits were moved aside",
		"dirs", journal.ListDiscarded(cfg.FS, cfg.NameDirs))
	return nil
}

// IsRollingBack reports whether a stopped NameNode has begun a rollback, or has voted for one. Its
// directories may then look unformatted, but Start completes the rollback.
func IsRollingBack(cfg *Config) bool {
	found := cfg.rollbackImages().Inspect()
	return found.Decided || found.Vote.Founder != ""
}

// RollBackAlone returns a stopped NameNode to its rollback image, without asking its peers. With
// HA, it founds a new Raft group at its next start.
func RollBackAlone(cfg *Config) error {
	images := cfg.rollbackImages()
	found := images.Inspect()
	if !found.HasImage {
		return dfs.Errorf(dfs.IllegalState, "namenode: %s has no rollback image",
			strings.Join(cfg.NameDirs, ", "))
	}

	ns, cluster, err := loadRolledBackNamespace(images, found.Upgrade)
	isDamaged := journal.IsCorruptionError(err) || errors.Is(err, syscall.EIO)
	if isDamaged && cfg.RollBackUpgrade && !found.Decided {
		// The cause is not wrapped, because it would ask for a repair that the namespace does not need.
		return fmt.Errorf("namenode: the upgrade cannot be rolled back, because its rollback image is "+
			"damaged: %s\nNothing was changed. Without the rollback option, "+
			"the NameNode starts with its current namespace", err.Error())
	}
	if err != nil {
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	}
	return installRolledBackNamespace(cfg, ns, cluster)
}

// JoinRollback lets a stopped NameNode take part in a rollback for which another one is waiting,
// and prepares it for joining the new Raft group. It reports whether there was such a rollback.
func JoinRollback(ctx context.Context, cfg *Config) (bool, error) {
	images := cfg.rollbackImages()
	found := images.Inspect()
	if found.Upgrade == 0 || found.Decided {
		return false, nil
	}

	if isRequested, err := ha.IsRollbackRequested(ctx, *cfg.Group, found.Upgrade); !isRequested {
		return false, err
	}
	_, err := ha.ElectRollbackFounder(ctx, images, *cfg.Group, false)
	return true, err
}

func loadRolledBackNamespace(
	images journal.RollbackImages, upgrade dfs.TxID,
) (*namespace.State, dfs.ClusterInfo, error) {
	ns := namespace.New(namespace.Options{Seed: rand.Uint64()})
	cluster, err := images.Load(upgrade, func(src dfs.SectionSource) (dfs.Digest, error) {
		err := ns.Restore(src)
		return ns.Digest(), err
	})

	if err == nil {
		err = ns.FeatureLevel().CheckNotTooOld()
	}
	if err == nil {
		err = ns.RollBackUpgrade()
	}
	return ns, cluster, err
}

func installRolledBackNamespace(cfg *Config, ns *namespace.State, cluster dfs.ClusterInfo) error {
	images := cfg.rollbackImages()
	found, hardState := images.Inspect(), ""
	if cfg.Group != nil {
		hardState = ha.NewRollbackFounderState(cfg.Group.Name, found)
	}

	view := ns.NewCheckpointView()
	info := fsimage.Info{Cluster: cluster, TxID: view.TxID(), Digest: view.Digest()}
	if err := images.RollBack(found.Upgrade, info, view.Sections(), hardState); err != nil {
		return fmt.Errorf("namenode: roll back the upgrade: %w", err)
	}

	cfg.Log.Warn("rolled the upgrade back; the later images and edits were moved aside",
		"txid", found.Upgrade, "dirs", journal.ListDiscarded(cfg.FS, cfg.NameDirs))
	return nil
}

// checkRollbackDone explains why an upgrade is still in progress despite Config.RollBackUpgrade. It
// must run before the keeper starts. A Raft peer and a forgotten option cause no error, so that the
// cluster stays available.
func (n *NameNode) checkRollbackDone() error {
	switch upgrade := n.UpgradeState(); {
	case !n.cfg.RollBackUpgrade || !upgrade.InProgress():
	case upgrade.Imported:
		return dfs.Errorf(dfs.IllegalArgument, "this upgrade began with an import from Hadoop. To roll "+
			"it back, stop Redoubt and start Hadoop on its own name directories; see the migration guide")
	case n.IsStandalone() && !n.cfg.rollbackImages().Inspect().OptionUsed:
		return errors.New("namenode: the upgrade has no rollback image, because prepare or finalize was " +
			"interrupted. Start without the option, and repeat that command")
	default:
		n.log.Error("the upgrade is NOT rolled back. The option acts only at the first start that has it: " +
			"start this NameNode once without it, stop all NameNodes, and start each with the option")
	}
	return nil
}
