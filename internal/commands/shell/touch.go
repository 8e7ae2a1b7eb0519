package shell

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var touchzCommand = &command{
	name: "touchz", args: "<path> ...", help: "Creates empty files. It fails if a file exists and is not empty.",
	run: runTouchz,
}

// runTouchz implements -touchz. It recreates an existing empty file, which updates its mtime.
func runTouchz(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: -1}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	return sh.forEachPath(ctx, args, func(it *pathItem) error {
		switch {
		case it.stat == nil:
			if err := it.requireParent(ctx); err != nil {
				return err
			}
		case it.isDir():
			return newIsDirectoryError(it.String())
		default:
			// Replacing a file needs no permission to read it.
			isEmpty, err := it.isEmptyFile(ctx)
			if err != nil && !dfs.Is(err, dfs.Permission) {
				return err
			}
			if err == nil && !isEmpty {
				return &pathError{path: it.String(), reason: "Not a zero-length file"}
			}
		}
		return createEmptyFile(ctx, it)
	})
}

func createEmptyFile(ctx context.Context, it *pathItem) error {
	w, err := it.fs.create(ctx, it.path, createOptions{overwrite: true})
	if err != nil {
		return err
	}
	return w.Close()
}

var touchCommand = &command{
	name: "touch", args: "[-a] [-m] [-t TIMESTAMP (yyyyMMdd:HHmmss) ] [-c] <path> ...",
	help: "Sets access and modification times to now and creates missing files.\n" +
		"  -a  access time only\n" +
		"  -m  modification time only\n" +
		"  -t  use this time\n" +
		"  -c  do not create files",
	run: runTouch,
}

func runTouch(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: -1, Names: []string{"a", "m", "c"}, Valued: []string{"t"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	return sh.forEachPath(ctx, args, func(it *pathItem) error {
		if it.stat == nil {
			if err := it.requireParent(ctx); err != nil || f.Given["c"] {
				return err
			}
			if err := createEmptyFile(ctx, it); err != nil {
				return err
			}
		}
		at := time.Now()
		if s := f.Values["t"]; s != "" {
			if at, err = time.ParseInLocation("20060102:150405", s, sh.zone); err != nil {
				return cli.Usagef("Unable to parse the specified timestamp %s. The expected format is yyyyMMdd:HHmmss", s)
			}
		}
		mtime, atime := at.UnixMilli(), at.UnixMilli()
		switch { // pass -1 for the timestamp that must stay unchanged
		case f.Given["a"] && !f.Given["m"]:
			mtime = -1
		case f.Given["m"] && !f.Given["a"]:
			atime = -1
		}
		return it.fs.setTimes(ctx, it.path, mtime, atime)
	})
}
