package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

func allowSnapshot(ctx context.Context, a *adminSession, args []string) error {
	allow := func(path string) error { return a.c.Admin().AllowSnapshot(ctx, path) }
	return a.allowOrDisallowSnapshot(args[0], "Allowing snapshot on %s succeeded\n", allow)
}

func disallowSnapshot(ctx context.Context, a *adminSession, args []string) error {
	disallow := func(path string) error { return a.c.Admin().DisallowSnapshot(ctx, path) }
	return a.allowOrDisallowSnapshot(args[0], "Disallowing snapshot on %s succeeded\n", disallow)
}

func (a *adminSession) allowOrDisallowSnapshot(
	pathArg, successFormat string, do func(path string) error,
) error {
	path, err := a.resolvePath(pathArg)
	if err == nil {
		err = do(path)
	}
	if err == nil {
		fmt.Fprintf(a.out, successFormat, pathArg)
	}
	return err
}

// snapshotTool describes a top-level snapshot command, such as lsSnapshot or snapshotDiff.
type snapshotTool struct {
	name, usage string
	args        int
	run         func(ctx context.Context, a *adminSession, args []string) error
}

// LsSnapshottableDir lists the snapshottable directories.
func LsSnapshottableDir(ctx context.Context, e *cli.Env, args []string) int {
	return snapshotTool{
		name: "lsSnapshottableDir",
		usage: "fs lsSnapshottableDir\n" +
			"Lists snapshottable directories: all for the superuser, their own for others.",
		args: 0,
		run:  listSnapshottableDirs,
	}.execute(ctx, e, args)
}

// LsSnapshot lists the snapshots of a directory.
func LsSnapshot(ctx context.Context, e *cli.Env, args []string) int {
	return snapshotTool{
		name:  "lsSnapshot",
		usage: "fs lsSnapshot <snapshotDir>\nLists the snapshots of a directory.",
		args:  1,
		run:   listSnapshots,
	}.execute(ctx, e, args)
}

// SnapshotDiff prints the differences between two snapshots of a directory.
func SnapshotDiff(ctx context.Context, e *cli.Env, args []string) int {
	return snapshotTool{
		name: "snapshotDiff",
		usage: "fs snapshotDiff <snapshotDir> <from> <to>\n" +
			"Shows the differences between two snapshots of a directory. \".\" is its current state.\n" +
			"M: modified, +: created, -: deleted, R: renamed.",
		args: 3,
		run:  printSnapshotDiff,
	}.execute(ctx, e, args)
}

func (t snapshotTool) execute(ctx context.Context, e *cli.Env, args []string) int {
	e, args, err := e.ParseGenericOptions(args)
	if err == nil && len(args) > 0 && (args[0] == "--help" || args[0] == "-help") {
		fmt.Fprintf(e.Stdout, "Usage: %s\n", t.usage)
		return 0
	}
	if err == nil && len(args) != t.args {
		fmt.Fprintf(e.Stderr, "Usage: %s\n", t.usage)
		return cli.ExitFailed
	}

	var a *adminSession
	if err == nil {
		a, err = openAdminSession(e, args...)
	}
	if err == nil {
		err = t.run(ctx, a, args)
		a.close()
	}

	switch {
	case ctx.Err() != nil:
		return cli.ExitInterrupted
	case err != nil:
		e.PrintError(t.name, err)
		return cli.ExitFailed
	}
	return 0
}

// listSnapshottableDirs prints the snapshottable directories in aligned columns, as Hadoop does.
func listSnapshottableDirs(ctx context.Context, a *adminSession, _ []string) error {
	dirs, err := a.c.SnapshottableDirs(ctx)
	if err != nil {
		return err
	}

	var table textTable
	for i := range dirs {
		dir := &dirs[i]
		table.addRow(a.formatFileStatusColumns(&dir.Status,
			fmt.Sprint(dir.Snapshots), fmt.Sprint(dir.Quota), dir.Path()))
	}
	table.print(a)
	if len(dirs) == 0 {
		fmt.Fprintln(a.out)
	}
	return nil
}

func listSnapshots(ctx context.Context, a *adminSession, args []string) error {
	path, err := a.resolvePath(args[0])
	if err != nil {
		return err
	}
	snapshots, err := a.c.Snapshots(ctx, path)
	if err != nil {
		return err
	}

	var table textTable
	for i := range snapshots {
		snapshot := &snapshots[i]
		state := "ACTIVE"
		if snapshot.Deleted {
			state = "DELETED"
		}
		snapshotPath := dfs.JoinPath(append(splitPathComponents(path), ".snapshot", snapshot.Status.Name)...)
		number := fmt.Sprint(snapshot.Number)
		table.addRow(a.formatFileStatusColumns(&snapshot.Status, number, state, snapshotPath))
	}
	table.print(a)
	return nil
}

func splitPathComponents(path string) []string {
	names, _ := dfs.PathComponents(path) // cannot fail: the path has already been validated
	return names
}

func printSnapshotDiff(ctx context.Context, a *adminSession, args []string) error {
	path, err := a.resolvePath(args[0])
	if err != nil {
		return err
	}

	var names, labels [2]string
	for i, arg := range args[1:] {
		names[i] = strings.TrimPrefix(arg, ".snapshot/")
		labels[i] = "snapshot " + names[i]
		if arg == "." || arg == "" {
			names[i], labels[i] = "", "current directory"
		}
	}
	if strings.Contains(names[0]+names[1], "/") {
		return errors.New("specify a snapshot as NAME or .snapshot/NAME")
	}

	changes, err := a.c.SnapshotDiff(ctx, path, names[0], names[1])
	if err != nil {
		return err
	}

	fmt.Fprintf(a.out, "Difference between %s and %s under directory %s:\n", labels[0], labels[1], path)
	relative := func(path string) string {
		if path == "" {
			return "."
		}
		return "./" + path
	}
	for _, change := range changes {
		fmt.Fprintf(a.out, "%c\t%s", change.Kind, relative(change.Path))
		if change.Kind == dfs.SnapshotRenamed {
			fmt.Fprintf(a.out, " -> %s", relative(change.Target))
		}
		fmt.Fprintln(a.out)
	}
	fmt.Fprintln(a.out)
	return nil
}

// textTable collects rows of cells to print in aligned columns.
type textTable struct{ rows [][]string }

func (t *textTable) addRow(row []string) { t.rows = append(t.rows, row) }

// print writes the table with numbers right-aligned and names left-aligned.
func (t *textTable) print(a *adminSession) {
	width := make([]int, 9)
	for _, row := range t.rows {
		for i, cell := range row {
			width[i] = max(width[i], len(cell))
		}
	}

	for _, row := range t.rows {
		for i, cell := range row {
			switch {
			case i == len(row)-1:
				fmt.Fprintln(a.out, cell)
			case i == 2 || i == 3: // owner and group
				fmt.Fprintf(a.out, "%-*s ", width[i], cell)
			default:
				fmt.Fprintf(a.out, "%*s ", width[i], cell)
			}
		}
	}
}

// formatFileStatusColumns returns the table cells that Hadoop's snapshot commands print for a
// directory (mode, owner and so on), followed by extraColumns.
func (a *adminSession) formatFileStatusColumns(status *dfs.FileStatus, extraColumns ...string) []string {
	mode := []byte(fs.FileMode(status.Mode & 0o777).String())
	mode[0] = 'd'
	if status.Mode&dfs.Sticky != 0 {
		mode[9] = "tT"[1-status.Mode&1]
	}

	cells := []string{
		string(mode),
		fmt.Sprint(status.Replication),
		status.Owner,
		status.Group,
		fmt.Sprint(status.Length),
		time.UnixMilli(status.ModTime).In(a.zone).Format("2006-01-02 15:04"),
	}
	return append(cells, extraColumns...)
}
