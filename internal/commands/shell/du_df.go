package shell

import (
	"context"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// usageReporter is a file system that can report content summaries and capacity.
type usageReporter interface {
	contentSummary(ctx context.Context, path string) (*dfs.ContentSummary, error)
	diskUsage(ctx context.Context, path string) (dfs.FsStats, error)
}

// contentSummary returns the file and directory counts and the total size of the path's subtree.
func (it *pathItem) contentSummary(ctx context.Context) (*dfs.ContentSummary, error) {
	m, err := requireFileSystemFeature[usageReporter](it, "content summaries")
	if err != nil {
		return nil, err
	}
	return m.contentSummary(ctx, it.path)
}

var duCommand = &command{
	name: "du", args: "[-s] [-h] [-v] [-x] <path> ...",
	help: "Shows the size of files and the space that their replicas consume, for each entry of a directory.\n" +
		"  -s  one line for each path\n" +
		"  -h  human-readable sizes\n" +
		"  -v  print a header line\n" +
		"  -x  exclude snapshots",
	run: runDu,
}

var dusCommand = &command{
	name: "dus", args: duCommand.args, help: "Deprecated: use du -s.", replacedBy: "du -s",
	run: func(ctx context.Context, sh *shell, args []string) error {
		return runDu(ctx, sh, append([]string{"-s"}, args...))
	},
}

// runDu implements -du. It prints only at the end, because column widths depend on all rows.
func runDu(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Max: -1, Names: []string{"h", "s", "v", "x"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		args = []string{"."}
	}
	t := textTable{rightAlign: []bool{false, false, false}}
	if f.Given["v"] {
		t.addRow("SIZE", "DISK_SPACE_CONSUMED_WITH_ALL_REPLICAS", "FULL_PATH_NAME")
	}
	header := len(t.rows)
	measure := func(it *pathItem) error {
		s, err := it.contentSummary(ctx)
		if err == nil {
			if f.Given["x"] {
				s.ExcludeSnapshots()
			}
			t.addRow(formatCountOrSize(s.Length, f.Given["h"]), formatCountOrSize(s.Space, f.Given["h"]), it)
		}
		return err
	}
	err = sh.forEachExistingPath(ctx, args, func(it *pathItem) error {
		if it.isDir() && !f.Given["s"] {
			return sh.forEachChild(ctx, it, measure)
		}
		return measure(it)
	})
	if len(t.rows) > header {
		fmt.Fprint(sh.out, t.String())
	}
	return err
}

var dfCommand = &command{
	name: "df", args: "[-h] [<path> ...]",
	help: "Shows capacity, used and free space of file systems.\n  -h  human-readable sizes",
	run:  runDf,
}

func runDf(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Max: -1, Names: []string{"h"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		args = []string{"/"}
	}
	human := f.Given["h"]
	t := textTable{rightAlign: []bool{false, true, true, true, true}}
	t.addRow("Filesystem", "Size", "Used", "Available", "Use%")
	err = sh.forEachExistingPath(ctx, args, func(it *pathItem) error {
		m, err := requireFileSystemFeature[usageReporter](it, "capacities")
		if err != nil {
			return err
		}
		s, err := m.diskUsage(ctx, it.path)
		if err != nil {
			return err
		}
		percent := 0.0
		if s.Capacity > 0 {
			percent = float64(s.Used) / float64(s.Capacity) * 100
		}
		name := it.fs.uri()
		if name == "file:" {
			name = "file:///"
		}
		t.addRow(
			name,
			formatCountOrSize(s.Capacity, human),
			formatCountOrSize(s.Used, human),
			formatCountOrSize(s.Remaining, human),
			fmt.Sprintf("%.0f%%", percent),
		)
		return nil
	})
	if len(t.rows) > 1 {
		fmt.Fprint(sh.out, t.String())
	}
	return err
}
