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
	return a.allowOrDisallowSnapshot(args[0], "Allowing snapshot on %s succeeded\n", func(path string) error { return a.c.Admin().AllowSnapshot(ctx, path) })
}

func disallowSnapshot(ctx context.Context, a *adminSession, args []string) error {
	return a.allowOrDisallowSnapshot(
		args[0],
		"Disallowing snapshot on %s succeeded\n",
		func(path string) error { return a.c.Admin().DisallowSnapshot(ctx, path) },
	)
}

func (a *adminSession) allowOrDisallowSnapshot(pathArg, successFormat string, do func(path string) error) error {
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
	return snapshotTool{"lsSnapshottableDir", "fs lsSnapshottableDir\n" +
		"Lists snapshottable directories: all for the superuser, their own for others.", 0, listSnapshottableDirs}.execute(ctx, e, args)
}

// LsSnapshot lists the snapshots of a directory.
func LsSnapshot(ctx context.Context, e *cli.Env, args []string) int {
	return snapshotTool{"lsSnapshot", "fs lsSnapshot <snapshotDir>\nLists the snapshots of a directory.", 1, listSnapshots}.execute(ctx, e, args)
}

// SnapshotDiff prints the differences between two snapshots of a directory.
func SnapshotDiff(ctx context.Context, e *cli.Env, args []string) int {
	return snapshotTool{"snapshotDiff", "fs snapshotDiff <snapshotDir> <from> <to>\n" +
		"Shows the differences between two snapshots of a directory. \".\" is its current state.\n" +
		"M: modified, +: created, -: deleted, R: renamed.", 3, printSnapshotDiff}.execute(ctx, e, args)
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
	list, err := a.c.SnapshottableDirs(ctx)
	if err != nil {
		return err
	}
	var t textTable
	for i := range list {
		d := &list[i]
		t.addRow(a.formatFileStatusColumns(&d.Status, fmt.Sprint(d.Snapshots), fmt.Sprint(d.Quota), d.Path()))
	}
	t.print(a)
	if len(list) == 0 {
		fmt.Fprintln(a.out)
	}
	return nil
}

func listSnapshots(ctx context.Context, a *adminSession, args []string) error {
	path, err := a.resolvePath(args[0])
	if err != nil {
		return err
	}
	list, err := a.c.Snapshots(ctx, path)
	if err != nil {
		return err
	}
	var t textTable
	for i := range list {
		s := &list[i]
		state := "ACTIVE"
		if s.Deleted {
			state = "DELETED"
		}
		t.addRow(
			a.formatFileStatusColumns(&s.Status, fmt.Sprint(s.Number), state, dfs.JoinPath(append(splitPathComponents(path), ".snapshot", s.Status.Name)...)),
		)
	}
	t.print(a)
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
	var ends, labels [2]string
	for i, arg := range args[1:] {
		ends[i] = strings.TrimPrefix(arg, ".snapshot/")
		labels[i] = "snapshot " + ends[i]
		if arg == "." || arg == "" {
			ends[i], labels[i] = "", "current directory"
		}
	}
	if strings.Contains(ends[0]+ends[1], "/") {
		return errors.New("specify a snapshot as NAME or .snapshot/NAME")
	}
	list, err := a.c.SnapshotDiff(ctx, path, ends[0], ends[1])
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
	for _, c := range list {
		fmt.Fprintf(a.out, "%c\t%s", c.Kind, relative(c.Path))
		if c.Kind == dfs.SnapshotRenamed {
			fmt.Fprintf(a.out, " -> %s", relative(c.Target))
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
			case i == 2 || i == 3:
				fmt.Fprintf(a.out, "%-*s ", width[i], cell)
			default:
				fmt.Fprintf(a.out, "%*s ", width[i], cell)
			}
		}
	}
}

// formatFileStatusColumns returns the table cells that Hadoop's snapshot commands print for a
// directory (mode, owner and so on), followed by extraColumns.
func (a *adminSession) formatFileStatusColumns(st *dfs.FileStatus, extraColumns ...string) []string {
	mode := []byte(fs.FileMode(st.Mode & 0o777).String())
	mode[0] = 'd'
	if st.Mode&dfs.Sticky != 0 {
		mode[9] = "tT"[1-st.Mode&1]
	}
	cells := []string{string(mode), fmt.Sprint(st.Replication), st.Owner, st.Group, fmt.Sprint(st.Length),
		time.UnixMilli(st.ModTime).In(a.zone).Format("2006-01-02 15:04")}
	return append(cells, extraColumns...)
}
