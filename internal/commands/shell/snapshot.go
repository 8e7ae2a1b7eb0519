package shell

import (
	"context"
	"errors"
	"fmt"

	"redoubt/internal/commands/cli"
)

// snapshotter is a file system that supports snapshots.
type snapshotter interface {
	createSnapshot(ctx context.Context, dir, name string) (path string, err error)
	deleteSnapshot(ctx context.Context, dir, name string) error
	renameSnapshot(ctx context.Context, dir, from, to string) error
}

var createSnapshotCommand = &command{
	name: "createSnapshot",
	args: "<snapshotDir> [<snapshotName>]",
	help: "Creates a read-only snapshot of a directory at DIR/.snapshot/NAME. An administrator has to " +
		"allow snapshots first: fs dfsadmin -allowSnapshot DIR.",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return sh.runSnapshotCommand(ctx, args, 1, 2, func(fsys snapshotter, dir *pathItem, names []string) error {
			createdPath, err := fsys.createSnapshot(ctx, dir.path, append(names, "")[0])
			if err == nil {
				fmt.Fprintf(sh.out, "Created snapshot %s\n", createdPath)
			}
			return err
		})
	},
}

var deleteSnapshotCommand = &command{
	name: "deleteSnapshot",
	args: "<snapshotDir> <snapshotName>",
	help: "Removes a snapshot of a directory, and frees the blocks that only it references.",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return sh.runSnapshotCommand(ctx, args, 2, 2, func(fsys snapshotter, dir *pathItem, names []string) error {
			err := fsys.deleteSnapshot(ctx, dir.path, names[0])
			if err == nil {
				fmt.Fprintf(sh.out, "Deleted snapshot %s under %s\n", names[0], dir.qualifiedPath())
			}
			return err
		})
	},
}

var renameSnapshotCommand = &command{
	name: "renameSnapshot",
	args: "<snapshotDir> <oldName> <newName>",
	help: "Renames a snapshot of a directory.",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return sh.runSnapshotCommand(ctx, args, 3, 3, func(fsys snapshotter, dir *pathItem, names []string) error {
			err := fsys.renameSnapshot(ctx, dir.path, names[0], names[1])
			if err == nil {
				fmt.Fprintf(sh.out, "Renamed snapshot %s to %s under %s\n",
					names[0], names[1], dir.qualifiedPath())
			}
			return err
		})
	},
}

// runSnapshotCommand checks the argument count, resolves the first argument as a directory, and
// calls action with the remaining arguments.
func (sh *shell) runSnapshotCommand(
	ctx context.Context,
	args []string,
	minArgs, maxArgs int,
	action func(fsys snapshotter, dir *pathItem, names []string) error,
) error {
	switch {
	case minArgs < maxArgs && len(args) < minArgs:
		return cli.Usagef("<snapshotDir> is missing.")
	case minArgs < maxArgs && len(args) > maxArgs:
		return cli.Usagef("Too many arguments.")
	case len(args) < minArgs || len(args) > maxArgs:
		return cli.Usagef("Incorrect number of arguments.")
	}

	items, err := sh.expandArgs(ctx, args[:1], sh.expandGlob)
	if err != nil || len(items) == 0 {
		return err
	}
	dir := items[0]
	switch {
	case len(items) != 1:
		return errors.New("Can only work on one directory at a time")
	case dir.stat == nil:
		return notFoundError(dir.String())
	case !dir.isDir():
		return notDirectoryError(dir.String())
	}

	fsys, err := requireFileSystemFeature[snapshotter](dir, "snapshots")
	if err != nil {
		return err
	}
	return action(fsys, dir, args[1:])
}

func (f *hdfsFS) createSnapshot(ctx context.Context, dir, name string) (string, error) {
	return f.c.CreateSnapshot(ctx, dir, name)
}

func (f *hdfsFS) deleteSnapshot(ctx context.Context, dir, name string) error {
	return f.c.DeleteSnapshot(ctx, dir, name)
}

func (f *hdfsFS) renameSnapshot(ctx context.Context, dir, from, to string) error {
	return f.c.RenameSnapshot(ctx, dir, from, to)
}
