package shell

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// trashFileSystem is a file system that has a trash, as HDFS does.
type trashFileSystem interface {
	// trashInterval returns how long the trash retains files; 0 means that the trash is disabled.
	trashInterval(ctx context.Context) (time.Duration, error)
	// trashRoot returns the user's trash directory for path. It is in the home directory, unless
	// path is in an encryption zone or, if so configured, in a snapshottable directory.
	trashRoot(ctx context.Context, path string) (string, error)
	// encryptionZoneTrashRoots returns the user's trash directory in each encryption zone.
	encryptionZoneTrashRoots(ctx context.Context) ([]string, error)
	mkdirsWithMode(ctx context.Context, path string, mode dfs.Mode) (bool, error)
	renameToTrash(ctx context.Context, src, dst string) error
}

// Assert trash support at compile time: without it, -rm would silently delete files permanently.
var _, _ trashFileSystem = (*hdfsFS)(nil), (*webHDFSFileSystem)(nil)

// moveToTrash moves a path into the user's trash: /a/b becomes .Trash/Current/a/b, with a timestamp
// appended if that name is taken. It returns false if the trash is disabled or the path is already
// in the trash; the caller then deletes the path permanently.
func (sh *shell) moveToTrash(ctx context.Context, it *pathItem) (bool, error) {
	t, ok := it.fs.(trashFileSystem)
	if !ok {
		return false, nil
	}
	interval, err := sh.effectiveTrashInterval(ctx, t)
	if err != nil || interval <= 0 {
		return false, err
	}
	root, err := t.trashRoot(ctx, it.path)
	if err != nil {
		return false, err
	}
	if strings.HasPrefix(it.path, root+"/") {
		return false, nil
	}
	if strings.HasPrefix(root+"/", strings.TrimSuffix(it.path, "/")+"/") {
		return false, fmt.Errorf("Cannot move %q to the trash, as it contains the trash. Consider using -skipTrash option", it.qualifiedPath())
	}
	dir := root + "/Current" + parentPath(it.path)
	target := path.Join(dir, baseName(it.path))
	// Retry once, in case a file in the trash has the name of a directory that must be created.
	for range 2 {
		made, err := t.mkdirsWithMode(ctx, dir, 0o700)
		if dfs.Is(err, dfs.AlreadyExists) || dfs.Is(err, dfs.ParentNotDirectory) {
			// A file in the trash has the name of a needed directory, so use another name.
			dir, target = avoidTrashPathConflict(ctx, it.fs, dir, target)
			continue
		}
		if err != nil || !made {
			return false, fmt.Errorf("Failed to move to trash: %s: %w", it.qualifiedPath(), err)
		}
		break
	}
	base := target
	for {
		if _, err := it.fs.stat(ctx, target); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return false, err
		}
		target = fmt.Sprintf("%s%d", base, time.Now().UnixMilli())
	}
	if err := t.renameToTrash(ctx, it.path, target); err != nil {
		return false, err
	}
	return true, nil
}

// effectiveTrashInterval returns the NameNode's trash interval or, if that is 0, the client's.
func (sh *shell) effectiveTrashInterval(ctx context.Context, t trashFileSystem) (time.Duration, error) {
	d, err := t.trashInterval(ctx)
	if err != nil || d > 0 {
		return d, err
	}
	settings, err := sh.Config.DeleteSettings()
	if err != nil {
		return 0, cli.AsUsageError(err)
	}
	return settings.Trash, nil
}

// avoidTrashPathConflict handles the case that the trash subdirectory dir cannot be created because
// one of its path components is a file. It returns dir and target with a timestamp appended to that
// component.
func avoidTrashPathConflict(ctx context.Context, f fileSystem, dir, target string) (string, string) {
	for p := dir; p != "/"; p = path.Dir(p) {
		if st, err := f.stat(ctx, p); err == nil && st.Type != dfs.TypeDirectory {
			fresh := fmt.Sprintf("%s%d", p, time.Now().UnixMilli())
			return fresh + dir[len(p):], fresh + target[len(p):]
		}
	}
	return dir, target
}

var expungeCommand = &command{
	name: "expunge", args: "[-immediate] [-fs <path>]",
	help: "Removes old checkpoints of the trash, and creates a new one from its current contents.\n" +
		"  -immediate  remove all trash now\n" +
		"  -fs  the file system of the trash",
	run: runExpunge,
}

// trashCheckpointTimeFormat is the time format of the names of trash checkpoints.
const trashCheckpointTimeFormat = "060102150405"

// runExpunge implements -expunge. It deletes the trash checkpoints older than the trash interval
// and turns .Trash/Current into a new checkpoint, as the NameNode also does periodically.
func runExpunge(ctx context.Context, sh *shell, args []string) error {
	flags := cli.Flags{Max: 1, Names: []string{"immediate"}, Valued: []string{"fs"}}
	if _, err := flags.Parse(args); err != nil {
		return err
	}
	immediate := flags.Given["immediate"]
	u := cli.SplitURI(flags.Values["fs"])
	f, err := sh.getFileSystem(u.Scheme, u.Authority)
	if err != nil {
		return err
	}
	t, ok := f.(trashFileSystem)
	if !ok {
		return nil
	}
	interval, err := sh.effectiveTrashInterval(ctx, t)
	if err != nil {
		return err
	}
	roots, err := t.encryptionZoneTrashRoots(ctx)
	for _, root := range append(roots, sh.HomeDir()+"/.Trash") {
		err = errors.Join(err, sh.expungeTrashRoot(ctx, f, root, interval, immediate))
	}
	return err
}

func (sh *shell) expungeTrashRoot(ctx context.Context, f fileSystem, root string, interval time.Duration, immediate bool) error {
	entries, err := f.list(ctx, root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	now := time.Now()
	for _, e := range entries {
		made, err := time.ParseInLocation(trashCheckpointTimeFormat, e.Name[:min(12, len(e.Name))], sh.zone)
		if e.Name == "Current" && !immediate || e.Name != "Current" && err != nil {
			continue
		}
		if immediate || now.Sub(made) > interval {
			if _, err := f.remove(ctx, root+"/"+e.Name, true); err != nil {
				return err
			}
		}
	}
	if immediate || interval <= 0 {
		return nil
	}
	_, err = f.stat(ctx, root+"/Current")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		_, err = f.rename(ctx, root+"/Current", root+"/"+now.In(sh.zone).Format(trashCheckpointTimeFormat))
	}
	return err
}
