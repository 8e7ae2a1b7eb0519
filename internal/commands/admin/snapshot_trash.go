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
	list, err := a.c.SnapshottableDirs(ctx)
	if err != nil {
		return err
	}
	var all []string
	for i := range list {
		all = append(all, list[i].Path())
	}
	if args[0] != "-all" {
		p, err := a.resolvePath(args[0])
		if err == nil && !slices.Contains(all, p) {
			if _, err = a.c.Stat(ctx, p); err == nil {
				err = cli.Usagef("%s is not a snapshottable directory.", args[0])
			}
		}
		if err != nil {
			return err
		}
		all = []string{p}
	}
	var errs []error
	for _, p := range all {
		trash := path.Join(p, ".Trash")
		if err := a.c.Mkdirs(ctx, trash, client.MkdirsOptions{Mode: new(trashMode), NoParents: true}); err != nil {
			errs = append(errs, err)
			continue
		}
		fmt.Fprintf(a.out, "Successfully provisioned snapshot trash at %s\n", trash)
	}
	return errors.Join(errs...)
}
