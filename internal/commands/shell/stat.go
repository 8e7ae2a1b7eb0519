package shell

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var statCommand = &command{
	name: "stat", args: "[format] <path> ...",
	help: "Prints properties of a path: %a mode in octal, %A mode in letters, %b length, %F type, %g group, %n name, " +
		"%o block size, %r replication, %u owner, %x %X access time, %y %Y modification time; as a date in UTC or in ms. The default is %y.",
	run: runStat,
}

// runStat implements -stat. The first argument is the format if it has a percent sign.
func runStat(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: -1, Names: []string{"R"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	recursive, format := f.Given["R"], "%y"
	if strings.Contains(args[0], "%") {
		format = args[0]
		if args, err = f.Parse(args[1:]); err != nil {
			return err
		}
	}
	show := func(it *pathItem) error {
		_, err := fmt.Fprintln(sh.out, formatStat(format, it))
		return err
	}
	return sh.forEachExistingPath(ctx, args, func(it *pathItem) error { return sh.walkTree(ctx, it, recursive, show) })
}

// formatStat expands the % directives of a -stat format string with a path's file status.
func formatStat(format string, it *pathItem) string {
	st := it.stat
	var b strings.Builder
	for i := 0; i < len(format); i++ {
		if format[i] != '%' {
			b.WriteByte(format[i])
			continue
		}
		i++
		if i == len(format) {
			break
		}
		switch format[i] {
		case 'a':
			fmt.Fprintf(&b, "%o", st.Mode)
		case 'A':
			b.WriteString(cli.FormatMode(st.Mode))
		case 'b':
			fmt.Fprint(&b, st.Length)
		case 'F':
			b.WriteString(fileTypeNameForStat(st.Type))
		case 'g':
			b.WriteString(st.Group)
		case 'n':
			b.WriteString(baseName(it.path))
		case 'o':
			fmt.Fprint(&b, st.BlockSize)
		case 'r':
			fmt.Fprint(&b, st.Replication)
		case 'u':
			b.WriteString(st.Owner)
		case 'x':
			b.WriteString(formatStatTime(st.AccessTime))
		case 'X':
			fmt.Fprint(&b, st.AccessTime)
		case 'y':
			b.WriteString(formatStatTime(st.ModTime))
		case 'Y':
			fmt.Fprint(&b, st.ModTime)
		default:
			b.WriteByte(format[i])
		}
	}
	return b.String()
}

func fileTypeNameForStat(t dfs.FileType) string {
	switch t {
	case dfs.TypeDirectory:
		return "directory"
	case dfs.TypeSymlink:
		return "symlink"
	}
	return "regular file"
}

var testCommand = &command{
	name: "test", args: "-[defswrz] <path>",
	help: "Exits with 0 if the path is: -d a directory, -e present, -f a file, -s not empty, -w " +
		"writable, -r readable, -z of length zero.",
	run: runTest,
}

// runTest implements -test. It prints nothing; the result is the exit code.
func runTest(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: 1, Names: []string{"e", "d", "f", "s", "z", "w", "r"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	given := slices.Collect(maps.Keys(f.Given))
	if len(given) == 0 {
		return cli.Usagef("No test flag given")
	}
	if len(given) > 1 {
		return cli.Usagef("Only one test flag is allowed")
	}
	return sh.forEachPath(ctx, args, func(it *pathItem) error {
		ok, err := it.evalTestFlag(ctx, given[0])
		if !ok {
			sh.exitCode = 1
		}
		return err
	})
}

// evalTestFlag evaluates a condition of the -test command, such as -d, for the path. Every
// condition is false if the path does not exist.
func (it *pathItem) evalTestFlag(ctx context.Context, flag string) (bool, error) {
	if it.stat == nil {
		return false, nil
	}
	switch flag {
	case "d":
		return it.isDir(), nil
	case "f":
		return it.isFile(), nil
	case "s":
		return it.stat.Length > 0, nil
	case "z":
		return it.stat.Length == 0, nil
	case "w":
		return it.canAccess(ctx, dfs.Write)
	case "r":
		return it.canAccess(ctx, dfs.Read)
	}
	return true, nil
}

// accessChecker is a file system that can check whether an access is permitted.
type accessChecker interface {
	checkAccess(ctx context.Context, path string, want dfs.Access) error
}

// canAccess asks the file system whether the user has the wanted access to the path. Checking the
// permission bits locally would overlook ACLs and superusers.
func (it *pathItem) canAccess(ctx context.Context, want dfs.Access) (bool, error) {
	c, ok := it.fs.(accessChecker)
	if !ok {
		return hasLocalAccess(it.path, want), nil
	}
	err := c.checkAccess(ctx, it.path, want)
	if dfs.Is(err, dfs.Permission) || isNotExist(err) {
		return false, nil
	}
	return err == nil, err
}
