package shell

import (
	"context"

	"redoubt/internal/commands/cli"
)

var mvCommand = &command{
	name: "mv",
	args: "<src> ... <dst>",
	help: "Moves files and directories within one file system.",
	run:  runMv,
}

func runMv(ctx context.Context, sh *shell, args []string) error {
	flags := cli.Flags{Min: 2, Max: -1}
	args, err := flags.Parse(args)
	if err != nil {
		return err
	}

	sources, dst, err := sh.resolveCopyArgs(ctx, args, sh.expandGlob)
	if err != nil {
		return err
	}
	if err := validateCopyDestination(ctx, sources, dst, false); err != nil {
		return err
	}

	return sh.forEachPathItem(ctx, sources, withPathExistsCheck(func(src *pathItem) error {
		target, err := resolveCopyTarget(ctx, src, dst)
		if err != nil {
			return err
		}

		// Check for common errors first, because a failed HDFS rename does not say why it failed.
		if src.fs != target.fs {
			return &pathError{path: src.String(), reason: "Does not match target filesystem"}
		}
		if target.stat != nil {
			return fileExistsError(target.String())
		}

		ok, err := target.fs.rename(ctx, src.path, target.path)
		if err == nil && !ok {
			err = newPathIOError("", src.String())
		}
		return err
	}))
}
