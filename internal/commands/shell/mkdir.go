package shell

import (
	"context"

	"redoubt/internal/commands/cli"
)

var mkdirCommand = &command{
	name: "mkdir",
	args: "[-p] <path> ...",
	help: "Creates directories.\n  -p  also create parents, and don't fail if the directory exists",
	run:  runMkdir,
}

// runMkdir implements -mkdir. Without -p it first checks that the parent exists, because the mkdirs
// RPC would create it.
func runMkdir(ctx context.Context, sh *shell, args []string) error {
	flags := cli.Flags{Min: 1, Max: -1, Names: []string{"p"}}
	args, err := flags.Parse(args)
	if err != nil {
		return err
	}

	parents := flags.Given["p"]
	return sh.forEachPath(ctx, args, func(item *pathItem) error {
		switch {
		case item.stat != nil && !item.isDir():
			return notDirectoryError(item.String())
		case item.stat != nil && !parents:
			return fileExistsError(item.String())
		case item.stat != nil:
			return nil
		}
		if !parents {
			dir := parentPath(item.path)
			_, err := item.fs.stat(ctx, dir)
			if isNotExist(err) {
				return notFoundError(item.fs.uri() + dir)
			}
			if err != nil {
				return err
			}
		}

		ok, err := item.fs.mkdirs(ctx, item.path)
		if err == nil && !ok {
			err = newPathIOError("", item.String())
		}
		return err
	})
}
