package namenode

import (
	"context"
	"path"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/inotify"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// This file manages the history window, the period to which the namespace can be rolled back. It
// creates restore points periodically or on demand, and drops those too old or too large.

// RestorePointConfig configures the automatic restore points.
type RestorePointConfig struct {
	Window time.Duration // redoubt.namenode.history.window: how far back rollback reaches; 0 is off
	Step   time.Duration // redoubt.namenode.history.step: the interval between restore points
	Space  int           // redoubt.namenode.history.space: % of capacity for restore points
}

const (
	// fineGrainedRetention is the lifetime of extra restore points between the periodic ones, such
	// as those taken before a directory is deleted.
	fineGrainedRetention = time.Hour
	// minRestorePointGap is the minimum time between restore points. Deleting a directory creates
	// one, so a burst of deletes would otherwise create too many.
	minRestorePointGap = time.Second
	// maxRestorePointSteps limits the periodic restore points in the history window, because
	// restore points and snapshots together are limited to 65533.
	maxRestorePointSteps = 20_000
	// maxTxnsBetweenPoints forces a restore point after this many edits. This limits how many edits
	// must be undone to recover the namespace as of a past transaction.
	maxTxnsBetweenPoints = 50_000
)

// restorePointManager creates and expires the automatic restore points, the snapshots to which the
// whole namespace can be rolled back. It is safe for concurrent use, except for
// restorePeakClusterCapacity and createAndExpireRestorePoints.
type restorePointManager struct {
	sharedState
	host           restorePointHost
	cfg            *RestorePointConfig
	zone           *time.Location // for times that users type or read
	nameDirs       []string
	retainedImages int
	diskSpace      *journal.SpaceReclaimer

	// undoLog records how to undo each transaction. The namespace as of any transaction is obtained
	// by starting at the next restore point and undoing the transactions in between.
	undoLog *inotify.Log
	// windowStart is the oldest transaction of the rollback history, or 0 if that is disabled.
	windowStart dfs.TxID
	rec         []byte
	requested   restorePointLRU

	limits restorePointSpaceLimiter
}

// restorePointHost is what the restorePointManager needs from the NameNode.
type restorePointHost interface {
	editProposer
	JournalStats() journal.Stats
	checkAcceptsMutations() error
	wallTime(now time.Time) time.Time
	medianWallTime(ctx context.Context, now time.Time) time.Time
	updateLeasesAfterRestorePointOp(ctx context.Context, result *op.SnapshotResult)
}

// newRestorePointManager returns a manager that records nothing until it is notified of applied
// transactions. The undo log is kept in the first name directory.
func newRestorePointManager(
	shared sharedState, host restorePointHost, cfg *Config, diskSpace *journal.SpaceReclaimer,
) *restorePointManager {
	dir := cfg.NameDirs[0]
	return &restorePointManager{
		sharedState: shared, host: host, cfg: &cfg.Files.History, zone: cfg.Files.Trash.Zone,
		nameDirs: cfg.NameDirs, retainedImages: cfg.Durable.Retain, diskSpace: diskSpace,
		undoLog: inotify.New(inotify.Options{
			FS: cfg.FS, Dir: path.Join(dir, "past"), Files: maxUndoLogFiles, Log: shared.log,
			HasSpace: func(size int64) bool { return diskSpace.EnsureSpace(dir, size, 1) },
		}),
	}
}

// maxUndoLogFiles limits the undo log, whose files have 1 MiB each.
const maxUndoLogFiles = 8192

// createAndExpireRestorePoints creates a restore point if one is due, and deletes the expired ones.
func (m *restorePointManager) createAndExpireRestorePoints(ctx context.Context) {
	h, now := m.cfg, m.host.NowMillis()
	if m.safeMode.IsOn() {
		return
	}
	m.nsMu.RLock()
	points, rollbacks := m.ns.RestorePoints(), m.ns.RollbacksAfter(0)
	m.nsMu.RUnlock()
	if h.Window > 0 && m.isRestorePointDue(points, now, h.Step) {
		m.createAutomaticRestorePoint(ctx)
		m.persistPeakClusterCapacity(ctx)
	}
	// Check again with the median of the HA NameNodes' clocks, so that one wrong clock cannot
	// expire all restore points.
	if expired := h.expiredRestorePoints(points, rollbacks, now); len(expired) > 0 {
		for _, name := range h.expiredRestorePoints(points, rollbacks, m.host.medianWallTime(ctx, time.Now()).UnixMilli()) {
			m.deleteRestorePoint(ctx, name)
		}
	}
	if h.Window > 0 {
		m.enforceSpaceLimits(ctx, points)
	}
}

// isRestorePointDue reports whether a new automatic restore point is needed: the namespace has
// changed, and enough time or transactions separate now from the last automatic restore point.
func (m *restorePointManager) isRestorePointDue(points []protocol.RestorePoint, nowMillis int64, step time.Duration) bool {
	for _, p := range slices.Backward(points) {
		if p.Auto {
			m.nsMu.RLock()
			defer m.nsMu.RUnlock()
			return (max(nowMillis-p.Time, p.Time-nowMillis) >= step.Milliseconds() || m.ns.LastAppliedTxID() >= p.TxID+maxTxnsBetweenPoints) &&
				m.ns.HasChangedSinceRestorePoint(p.Name)
		}
	}
	return true
}

// expiredRestorePoints returns the automatic restore points to delete: those older than c.Window,
// and any beyond one per c.Step interval. The second rule does not apply to restore points created
// by a rollback, because nothing else records what the rollback restored.
func (c *RestorePointConfig) expiredRestorePoints(points []protocol.RestorePoint, rollbacks []dfs.TxID, nowMillis int64) (names []string) {
	var last protocol.RestorePoint
	for k, p := range points {
		if !p.Auto {
			continue
		}
		// Keep the newest restore point that is older than the retention period, because it is
		// needed to read the namespace as of that period's start.
		next := nowMillis
		for _, q := range points[k+1:] {
			if q.Auto {
				next = q.Time
				break
			}
		}
		switch {
		case c.Window == 0, next < nowMillis-c.Window.Milliseconds(),
			p.Time < nowMillis-fineGrainedRetention.Milliseconds() && last.Time != 0 && p.Time-last.Time < c.Step.Milliseconds() &&
				p.TxID < last.TxID+maxTxnsBetweenPoints/2 && !slices.Contains(rollbacks, p.TxID):
			names = append(names, p.Name)
		default:
			last = p
		}
	}
	return names
}

func (m *restorePointManager) createAutomaticRestorePoint(ctx context.Context) {
	_ = m.proposeRestorePointOp(
		ctx,
		&op.DirSnapshot{Action: op.SnapshotCreate, Flags: op.SnapshotInHistoryWindow},
	) // the error was already logged by proposeRestorePointOp
}

func (m *restorePointManager) deleteRestorePoint(ctx context.Context, name string) {
	_ = m.proposeRestorePointOp(ctx, &op.DirSnapshot{Action: op.SnapshotDelete, Name: name}) // the error was already logged by proposeRestorePointOp
}

// proposeRestorePointOp commits a restore point edit that the NameNode itself initiates, not a
// client.
func (m *restorePointManager) proposeRestorePointOp(ctx context.Context, o *op.DirSnapshot) error {
	o.Head = op.Head{Time: m.host.NowMillis()}
	o.Dir = dfs.RootInodeID
	o.Flags |= op.SnapshotPoint
	m.nsMu.RLock()
	// Check the edit first, so that one that would fail is not written to the edit log on every
	// retry.
	err := m.ns.Precheck(o)
	m.nsMu.RUnlock()
	var result any
	if err == nil {
		result, err = m.host.Propose(ctx, o)
	}
	m.logErrorOnce(err)
	if err != nil {
		return err
	}
	if d, ok := result.(*op.SnapshotResult); ok {
		m.host.updateLeasesAfterRestorePointOp(ctx, d)
	}
	return nil
}

// logErrorOnce logs an error from maintaining restore points, unless it equals the previous one.
func (m *restorePointManager) logErrorOnce(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if old := m.limits.lastError.Swap(&text); err != nil && (old == nil || *old != text) {
		m.log.Warn("cannot create a restore point for the history window", "err", err)
	}
}

// createRestorePointBeforeDelete creates a restore point just before a non-empty directory is
// deleted, since users often want to undo that. It calls hasChildren under the namespace read lock.
func (m *restorePointManager) createRestorePointBeforeDelete(ctx context.Context, hasChildren func() bool) {
	if m.cfg.Window == 0 || m.host.checkAcceptsMutations() != nil || m.safeMode.IsOn() {
		return
	}
	m.nsMu.RLock()
	due := hasChildren()
	points := m.ns.RestorePoints()
	m.nsMu.RUnlock()
	if due && m.isRestorePointDue(points, m.host.NowMillis(), minRestorePointGap) {
		m.createAutomaticRestorePoint(ctx)
	}
}

// restorePointSpaceLimiter holds the state for limiting the space that restore points retain. All
// fields but lastError belong to the goroutine that calls createAndExpireRestorePoints.
type restorePointSpaceLimiter struct {
	capacity      int64     // peak cluster capacity during the restore points' retention period
	capacitySeen  time.Time // when the cluster last had its peak capacity
	lastDrop      time.Time // when a restore point was last dropped for space
	nextDiskCheck uint64    // skip disk space checks until this many checkpoints have been saved
	warnedShort   bool      // a warning that restore points were dropped early has been logged
	lastError     atomic.Pointer[string]
}

// historyCapacityKey is the cluster setting that persists the cluster's peak capacity.
const historyCapacityKey = "redoubt.history.capacity"

// trackPeakCapacity tracks the peak cluster capacity, on which the restore points' space limit is
// based. The peak is lowered only after the capacity has stayed below it for longer than window.
func (r *restorePointSpaceLimiter) trackPeakCapacity(liveCapacity int64, now time.Time, window time.Duration) {
	if liveCapacity >= r.capacity || now.Sub(r.capacitySeen) > window {
		r.capacity, r.capacitySeen = liveCapacity, now
	}
}

// exceedsSpaceLimit reports whether the data kept for restore points exceeds the given percentage
// of the cluster's capacity, or its free space. If over 10 % of the capacity is offline, it must
// exceed both, because deleting a restore point is irreversible.
func (r *restorePointSpaceLimiter) exceedsSpaceLimit(retainedBytes int64, stats *blockmanager.Stats, percent int, now time.Time) bool {
	over, full := retainedBytes > r.capacity/100*int64(percent), retainedBytes > stats.Remaining
	switch {
	case stats.Capacity == 0:
		return false
	case stats.Capacity < r.capacity/10*9:
		return over && full
	}
	return over || (full && now.Sub(r.lastDrop) >= time.Second) // DataNodes get a second to free a dropped restore point's blocks
}

// wouldImagesOverflowNameDir reports whether restore points make the fsimages too large for a name
// directory. After returning true, it returns false until the existing fsimages have been purged,
// because dropping a restore point frees no space before then.
func (m *restorePointManager) wouldImagesOverflowNameDir(retainedInodes int64) bool {
	r, done := &m.limits, m.host.JournalStats().Checkpoints
	m.nsMu.RLock()
	c := m.ns.Counts()
	m.nsMu.RUnlock()
	if done < r.nextDiskCheck || retainedInodes < (c.Files+c.Directories)/8 ||
		!slices.ContainsFunc(m.nameDirs, func(dir string) bool { return !m.diskSpace.EnsureSpace(dir, 0, -1) }) {
		return false
	}
	r.nextDiskCheck = done + uint64(m.retainedImages)
	return true
}

// enforceSpaceLimits drops the oldest automatic restore points while they use too much space. It
// never drops the newest one, because its replacement would be just as large.
func (m *restorePointManager) enforceSpaceLimits(ctx context.Context, points []protocol.RestorePoint) {
	r := &m.limits
	h := m.cfg
	now := time.Now()
	m.nsMu.RLock()
	live := m.blocks.StatsWithoutNodeCounts()
	inodes, retainedBytes := m.ns.RestorePointUsage()
	busy := m.ns.HasPendingDeletes()
	m.nsMu.RUnlock()
	r.trackPeakCapacity(live.Capacity, now, h.Window)
	points = slices.DeleteFunc(points, func(p protocol.RestorePoint) bool { return !p.Auto })
	if len(points) > 0 && points[0].Time <= now.Add(-h.Window).UnixMilli() {
		r.warnedShort = false
	}
	over := 0
	switch {
	case busy || len(points) < 2:
	case r.exceedsSpaceLimit(retainedBytes, &live, h.Space, now):
		over = 1
	case m.wouldImagesOverflowNameDir(inodes):
		over = len(points) / 2
	}
	if over == 0 {
		return
	}
	if !r.warnedShort {
		m.log.Warn("restore points use too much space; deleting the oldest automatic ones. Named restore points are "+
			"kept until they are deleted explicitly",
			"retained", retainedBytes, "capacity", r.capacity, "free", live.Remaining, "redoubt.namenode.history.space", h.Space,
			"inodes", inodes, "first", time.UnixMilli(points[0].Time))
	}
	r.warnedShort, r.lastDrop = true, now
	for _, p := range points[:over] {
		m.deleteRestorePoint(ctx, p.Name)
	}
}

// persistPeakClusterCapacity saves the peak capacity in the edit log if it changed by over 10 %.
func (m *restorePointManager) persistPeakClusterCapacity(ctx context.Context) {
	known, now := m.storedPeakClusterCapacity(), m.limits.capacity
	if now > known/10*11 || now < known/10*9 {
		_, err := m.host.Propose(ctx, &op.Cluster{Head: op.Head{Time: m.host.NowMillis()}, Key: historyCapacityKey, Value: strconv.FormatInt(now, 10)})
		m.logErrorOnce(err)
	}
}

// restorePeakClusterCapacity restores the cluster's peak capacity when this NameNode becomes
// active.
func (m *restorePointManager) restorePeakClusterCapacity(now time.Time) {
	m.limits.capacity, m.limits.capacitySeen = m.storedPeakClusterCapacity(), now
}

func (m *restorePointManager) storedPeakClusterCapacity() int64 {
	m.nsMu.RLock()
	defer m.nsMu.RUnlock()
	text, _ := m.ns.ClusterSetting(historyCapacityKey)
	known, _ := strconv.ParseInt(text, 10, 64) // an invalid stored capacity counts as 0
	return known
}
