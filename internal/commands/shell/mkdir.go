package shell

import (
	"context"

	"redoubt/internal/commands/cli"
)

var mkdirCommand = &command{
	name: "mkdir", args: "[-p] <path> ...",
	help: "Creates directories.\n  -p  also create parents, and don't fail if the directory exists",
	run:  runMkdir,
}

// runMkdir implements -mkdir. Without -p it first checks that the parent exists, because the mkdirs
// RPC would create it.
func runMkdir(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: -1, Names: []string{"p"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	parents := f.Given["p"]
	return sh.forEachPath(ctx, args, func(it *pathItem) error {
		switch {
		case it.stat != nil && !it.isDir():
			return notDirectoryError(it.String())
		case it.stat != nil && !parents:
			return fileExistsError(it.String())
		case it.stat != nil:
			return nil
		}
		if !parents {
			dir := parentPath(it.path)
			if _, err := it.fs.stat(ctx, dir); isNotExist(err) {
				return notFoundError(it.fs.uri() + dir)
			} else if err != nil {
				return err
			}
		}
		ok, err := it.fs.mkdirs(ctx, it.path)
		if err == nil && !ok {
			err = newPathIOError("", it.String())
		}
		return err
	})
}
