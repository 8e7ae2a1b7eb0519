package shell

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/shell/text"
	"redoubt/internal/site/number"
)

var catCommand = &command{
	name: "cat", rawOutput: true, args: "[-ignoreCrc] <src> ...",
	help: "Writes files to standard output.\n  -ignoreCrc  accept corrupt data if there is no intact copy",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return sh.printFileContents(ctx, args, func(r io.Reader, _ string) (io.Reader, error) { return r, nil })
	},
}

var textCommand = &command{
	name: "text", rawOutput: true, args: "[-ignoreCrc] <src> ...",
	help: "Writes files to standard output as text: compressed files (gzip, bzip2, deflate, zstandard, snappy, lz4), " +
		"sequence files and Avro files are decoded, everything else is written as it is.\n  -ignoreCrc  accept corrupt data if there is no intact copy",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return sh.printFileContents(ctx, args, text.Decode)
	},
}

// printFileContents implements -cat and -text. It prints each file through the decode function.
func (sh *shell) printFileContents(ctx context.Context, args []string, decode func(r io.Reader, name string) (io.Reader, error)) error {
	f := cli.Flags{Min: 1, Max: -1, Names: []string{"ignoreCrc"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	return sh.forEachExistingPath(ctx, args, func(it *pathItem) (err error) {
		if it.isDir() {
			return newIsDirectoryError(it.String())
		}
		in, err := it.fs.open(ctx, it.path, !f.Given["ignoreCrc"])
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, in.Close()) }()
		r, err := decode(in, it.path)
		if err != nil {
			return err
		}
		return sh.copyToStdout(r)
	})
}

// copyToStdout flushes the shell's output buffer and copies r directly to standard output.
func (sh *shell) copyToStdout(r io.Reader) error {
	if err := sh.out.Flush(); err != nil {
		return err
	}
	_, err := io.CopyBuffer(struct{ io.Writer }{cli.UnfilteredWriter(sh.Stdout)}, r, make([]byte, 256<<10))
	return err
}

// headTailBytes is how much of a file -head and -tail print.
const headTailBytes = 1024

var headCommand = &command{
	name: "head", rawOutput: true, args: "<file>", help: "Writes the first kilobyte of a file to standard output.",
	run: runHead,
}

// runHead implements -head. Like -tail, it does not expand globs.
func runHead(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: 1}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	it, err := sh.lookupFile(ctx, args[0])
	if err != nil {
		return err
	}
	in, err := it.fs.open(ctx, it.path, true)
	if err != nil {
		return err
	}
	return errors.Join(sh.copyToStdout(io.LimitReader(in, headTailBytes)), in.Close())
}

// lookupFile returns the existing file that arg names, without glob expansion.
func (sh *shell) lookupFile(ctx context.Context, arg string) (*pathItem, error) {
	it, err := sh.resolvePath(ctx, arg)
	switch {
	case err != nil:
		return nil, err
	case it.stat == nil:
		return nil, notFoundError(it.String())
	case it.isDir():
		return nil, newIsDirectoryError(it.String())
	}
	return it, nil
}

var tailCommand = &command{
	name: "tail", rawOutput: true, args: "[-f] [-s <sleep interval>] <file>",
	help: "Writes the last kilobyte of a file to standard output.\n" +
		"  -f  then prints appended data until interrupted\n" +
		"  -s  polling interval in milliseconds (default 5000)",
	run: runTail,
}

// runTail implements -tail. With -f it keeps printing appended data until it is interrupted.
func runTail(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: 1, Names: []string{"f"}, Valued: []string{"s"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	delay := 5 * time.Second
	if s := f.Values["s"]; s != "" && f.Given["f"] {
		ms, err := number.ParseInt(s, 64)
		if err != nil {
			return cli.AsUsageError(err)
		}
		if ms > 0 {
			delay = time.Duration(min(ms, int64(math.MaxInt64/time.Millisecond))) * time.Millisecond
		}
	}
	it, err := sh.lookupFile(ctx, args[0])
	if err != nil {
		return err
	}
	at, err := sh.printFileFromOffset(ctx, it, -headTailBytes)
	for f.Given["f"] && err == nil {
		if err = backoff.Sleep(ctx, delay); err == nil {
			at, err = sh.printFileFromOffset(ctx, it, at)
		}
	}
	return err
}

// printFileFromOffset prints a file from an offset (from the end, if negative) and returns the end
// offset. It reopens the file, since an open file does not see appended data.
func (sh *shell) printFileFromOffset(ctx context.Context, it *pathItem, from int64) (end int64, err error) {
	f, err := it.fs.open(ctx, it.path, true)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	if from < 0 {
		from = max(0, size+from)
	}
	if from >= size {
		return max(from, size), nil
	}
	if _, err := f.Seek(from, io.SeekStart); err != nil {
		return 0, err
	}
	return size, sh.copyToStdout(io.LimitReader(f, size-from))
}
