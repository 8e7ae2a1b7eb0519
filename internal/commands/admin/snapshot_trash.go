package admin

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// trashMode is the mode of a shared .Trash directory: writable by all, with the sticky bit.
const trashMode = 0o777 | dfs.Sticky

// provisionSnapshotTrash creates a .Trash directory inside one or all snapshottable directories.
// Files deleted in such a directory can then go there instead of to the trash in the user's home.
func provisionSnapshotTrash(ctx context.Context, a *adminSession, args []string) error {
	snapshottable, err := a.c.SnapshottableDirs(ctx)
	if err != nil {
		return err
	}
	var dirs []string
	for i := range snapshottable {
		dirs = append(dirs, snapshottable[i].Path())
	}

	if args[0] != "-all" {
		dir, err := a.resolvePath(args[0])
		if err == nil && !slices.Contains(dirs, dir) {
			if _, err = a.c.Stat(ctx, dir); err == nil {
				err = cli.Usagef("%s is not a snapshottable directory.", args[0])
			}
		}
		if err != nil {
			return err
		}
		dirs = []string{dir}
	}

	var errs []error
	for _, dir := range dirs {
		trash := path.Join(dir, ".Trash")
		opt := client.MkdirsOptions{Mode: new(trashMode), NoParents: true}
		if err := a.c.Mkdirs(ctx, trash, opt); err != nil {
			errs = append(errs, err)
			continue
		}
		fmt.Fprintf(a.out, "Successfully provisioned snapshot trash at %s\n", trash)
	}
	return errors.Join(errs...)
}
