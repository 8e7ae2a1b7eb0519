// Package trash empties the users' trash periodically, like Hadoop's TrashPolicyDefault.Emptier. It
// works on any file system that implements Tree.
package trash

import (
	"context"
	"log/slog"
	"path"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Directory names in a user's trash, time formats of trash checkpoint names, and the emptier's
// limits.
const (
	trashDirName        = ".Trash"
	currentDirName      = "Current"
	checkpointLayout    = "060102150405"
	oldCheckpointLayout = "0601021504"
	homesPerStep        = 100  // home directories per EmptyNextBatch call
	maxNameAttempts     = 1000 // suffixes tried to make a trash checkpoint's name unique
)

// Config configures the trash emptier.
type Config struct {
	Interval   time.Duration // fs.trash.interval: retention time; 0 disables the trash
	Checkpoint time.Duration // fs.trash.checkpoint.interval; defaults to and is capped at Interval
	Homes      string        // parent of the home directories (dfs.user.home.dir.prefix)
	CleanRoot  bool          // fs.trash.clean.trashroot.enable: also delete stray files in .Trash
	Zone       *time.Location
	// Snapshots gives each snapshottable directory its own trash, as
	// dfs.namenode.snapshot.trashroot.enabled does. namenode.Start sets it.
	Snapshots bool
}

// Tree is the file system whose trash is emptied.
type Tree interface {
	Listing(c *protocol.Caller, path, startAfter string, located bool) (*dfs.Listing, error)
	FileInfo(c *protocol.Caller, path string, followLink bool) (*dfs.FileStatus, error)
	SnapshottableDirs(c *protocol.Caller) ([]dfs.SnapshottableDir, error)
	Delete(ctx context.Context, c *protocol.Caller, path string, recursive bool) (bool, error)
	Rename2(ctx context.Context, c *protocol.Caller, src, dst string, opt protocol.RenameOptions) error
}

// ListZonesFunc returns the next page of encryption zones, each of which has its own trash.
type ListZonesFunc func(c *protocol.Caller, after dfs.InodeID) (list []dfs.EncryptionZone, more bool, err error)

// Emptier deletes expired trash. At every multiple of the checkpoint interval, it deletes each
// user's expired checkpoints and turns the current trash into a new one. Deleted files thus stay
// for Interval, plus at most one checkpoint interval. It is not safe for concurrent use.
//
//	/user/ann/.Trash/Current         what ann has deleted since the last round
//	/user/ann/.Trash/261218160000    a checkpoint, named after the time of its round
type Emptier struct {
	cfg       Config
	tree      Tree
	zones     ListZonesFunc
	caller    *protocol.Caller
	log       *slog.Logger
	nextRound time.Time // when the next pass over all trash directories begins
	roundTime time.Time // start time of the running pass over the trash, or zero
	lastHome  string    // last home directory whose trash this pass has emptied
}

// New returns an Emptier that acts as the given superuser.
func New(
	cfg Config, tree Tree, zones ListZonesFunc, superuser string, log *slog.Logger, now time.Time,
) *Emptier {
	if cfg.Checkpoint <= 0 || cfg.Checkpoint > cfg.Interval {
		cfg.Checkpoint = cfg.Interval
	}

	e := &Emptier{
		cfg:    cfg,
		tree:   tree,
		zones:  zones,
		caller: &protocol.Caller{User: superuser, Context: "trash emptier"},
		log:    log,
	}
	if cfg.Interval > 0 {
		e.nextRound = e.nextCheckpointTime(now)
	}
	return e
}

// nextCheckpointTime returns when the next trash checkpoint is due. As in Hadoop, that is the next
// multiple of the checkpoint interval since the Unix epoch. The result keeps now's monotonic clock
// reading, so later changes to the wall clock do not affect it.
func (e *Emptier) nextCheckpointTime(now time.Time) time.Time {
	return now.Add(e.cfg.Checkpoint - time.Duration(now.UnixNano())%e.cfg.Checkpoint)
}

// EmptyNextBatch empties the trash of the next batch of users, if that is due, and reports whether
// more remain. wallClock is called at the start of each pass over all users, for the time by which
// trash checkpoints are named and expired.
func (e *Emptier) EmptyNextBatch(
	ctx context.Context, now time.Time, wallClock func(context.Context, time.Time) time.Time,
) (more bool) {
	if e.cfg.Interval <= 0 {
		return false
	}

	if e.roundTime.IsZero() {
		if now.Before(e.nextRound) {
			return false
		}
		e.roundTime = wallClock(ctx, now)
		e.lastHome = ""
		e.nextRound = e.nextCheckpointTime(now)
	}

	homes, err := e.tree.Listing(e.caller, e.cfg.Homes, e.lastHome, false)
	if err != nil || homes == nil || len(homes.Entries) == 0 {
		if err != nil {
			e.log.Warn("trash: cannot list home directories", "path", e.cfg.Homes, "err", err)
		}
		e.emptyZoneAndSnapshotTrash(ctx)
		return false
	}

	more = homes.Remaining > 0 || len(homes.Entries) > homesPerStep
	for _, home := range homes.Entries[:min(len(homes.Entries), homesPerStep)] {
		e.lastHome = home.Name
		root := path.Join(e.cfg.Homes, home.Name, trashDirName)
		if err := e.emptyUserTrash(ctx, root); err != nil {
			e.log.Warn("trash: skipped in this round", "path", root, "err", err)
		}
	}

	if !more {
		e.emptyZoneAndSnapshotTrash(ctx)
	}
	return more
}

// emptyZoneAndSnapshotTrash empties the trash of encryption zones and snapshottable directories.
func (e *Emptier) emptyZoneAndSnapshotTrash(ctx context.Context) {
	defer func() { e.roundTime = time.Time{} }()

	for after, more := dfs.InodeID(0), true; more; {
		var zones []dfs.EncryptionZone
		var err error
		zones, more, err = e.zones(e.caller, after)
		if err != nil {
			e.log.Warn("trash: cannot list encryption zones", "err", err)
		}
		for _, zone := range zones {
			after = zone.ID
			e.emptyAllUsersTrashUnder(ctx, zone.Path)
		}
	}

	if !e.cfg.Snapshots {
		return
	}
	dirs, err := e.tree.SnapshottableDirs(e.caller)
	if err != nil {
		e.log.Warn("trash: cannot list snapshottable directories", "err", err)
	}
	for _, dir := range dirs {
		e.emptyAllUsersTrashUnder(ctx, dir.Path())
	}
}

// emptyAllUsersTrashUnder empties the per-user trash directories under dir/.Trash.
func (e *Emptier) emptyAllUsersTrashUnder(ctx context.Context, dir string) {
	root := path.Join(dir, trashDirName)
	for after, more := "", true; more; {
		users, err := e.tree.Listing(e.caller, root, after, false)
		for i := 0; err == nil && users != nil && i < len(users.Entries); i++ {
			after = users.Entries[i].Name
			err = e.emptyUserTrash(ctx, path.Join(root, after))
		}
		if err != nil {
			e.log.Warn("trash: skipped in this round", "path", root, "err", err)
		}
		more = err == nil && users != nil && users.Remaining > 0
	}
}

// emptyUserTrash deletes one user's expired checkpoints and creates a new one.
func (e *Emptier) emptyUserTrash(ctx context.Context, root string) error {
	status, err := e.tree.FileInfo(e.caller, root, false)
	if err != nil || status == nil || status.Type != dfs.TypeDirectory {
		return err
	}

	hasCurrent := false // whether .Trash/Current exists
	for after := ""; ; {
		page, err := e.tree.Listing(e.caller, root, after, false)
		if err != nil || page == nil {
			return err
		}
		for _, entry := range page.Entries {
			after = entry.Name
			if entry.Name == currentDirName {
				hasCurrent = true
			} else if err := e.deleteCheckpointIfExpired(ctx, root, entry.Name); err != nil {
				return err
			}
		}
		if page.Remaining == 0 || len(page.Entries) == 0 {
			break
		}
	}

	if !hasCurrent {
		return nil
	}
	return e.createCheckpoint(ctx, root)
}

// deleteCheckpointIfExpired deletes a checkpoint that is older than the trash interval.
func (e *Emptier) deleteCheckpointIfExpired(ctx context.Context, root, name string) error {
	fullPath := path.Join(root, name)
	createdAt, ok := parseCheckpointTime(name, e.cfg.Zone)
	switch {
	case !ok && !e.cfg.CleanRoot:
		e.log.Warn("trash: not a checkpoint, skipped", "path", fullPath)
		return nil
	case ok && e.roundTime.Sub(createdAt) <= e.cfg.Interval:
		return nil
	}

	_, err := e.tree.Delete(ctx, e.caller, fullPath, true)
	if err == nil {
		e.log.Info("trash: removed", "path", fullPath)
	}
	return err
}

// createCheckpoint renames .Trash/Current to a timestamp: the time at which this pass over the
// trash began.
func (e *Emptier) createCheckpoint(ctx context.Context, root string) error {
	name := e.roundTime.In(e.cfg.Zone).Format(checkpointLayout)
	target := path.Join(root, name)
	for attempt := 1; ; attempt++ {
		err := e.tree.Rename2(ctx, e.caller, path.Join(root, currentDirName), target, protocol.RenameOptions{})
		if err == nil {
			e.log.Info("trash: checkpoint created", "path", target)
			return nil
		}
		if !dfs.Is(err, dfs.AlreadyExists) || attempt > maxNameAttempts {
			return err
		}
		target = path.Join(root, name+"-"+strconv.Itoa(attempt))
	}
}

// parseCheckpointTime parses a trash checkpoint's name: yyMMddHHmmss, or yyMMddHHmm from old
// clients, optionally followed by a suffix that makes it unique.
func parseCheckpointTime(name string, zone *time.Location) (time.Time, bool) {
	digits := name[:len(name)-len(strings.TrimLeft(name, "0123456789"))]
	for _, layout := range []string{checkpointLayout, oldCheckpointLayout} {
		if len(digits) < len(layout) {
			continue
		}
		if t, err := time.ParseInLocation(layout, digits[:len(layout)], zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
