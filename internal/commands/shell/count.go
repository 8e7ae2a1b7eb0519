package shell

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var countCommand = &command{
	name: "count", args: "[-q] [-h] [-v] [-t [<storage type>]] [-u] [-x] [-e] [-s] <path> ...",
	help: "Counts directories, files and bytes below each path: DIR_COUNT FILE_COUNT CONTENT_SIZE PATHNAME.\n" +
		"  -q  also show quotas: QUOTA REM_QUOTA SPACE_QUOTA REM_SPACE_QUOTA\n" +
		"  -u  show only quotas\n" +
		"  -h  human-readable sizes\n" +
		"  -v  print a header line\n" +
		"  -x  exclude snapshots\n" +
		"  -t  quotas by storage type\n" +
		"  -e  erasure coding policy\n" +
		"  -s  snapshot counts",
	run: runCount,
}

// countColumn is a group of -count's output columns: a header and a function to format the cells.
type countColumn struct {
	header string
	cells  func(it *pathItem, s *dfs.ContentSummary, human bool) string
}

var (
	quotaColumn = countColumn{"       QUOTA       REM_QUOTA     SPACE_QUOTA REM_SPACE_QUOTA ", formatQuotaCells}
	sizeColumn  = countColumn{"   DIR_COUNT   FILE_COUNT       CONTENT_SIZE ", func(_ *pathItem, s *dfs.ContentSummary, human bool) string {
		return fmt.Sprintf("%12s %12s %18s ", formatCountOrSize(s.Directories, human), formatCountOrSize(s.Files, human), formatCountOrSize(s.Length, human))
	}}
	ecColumn = countColumn{"ERASURECODING_POLICY ", func(it *pathItem, s *dfs.ContentSummary, _ bool) string {
		policy := cmp.Or(s.ECPolicy, ecPolicyName(it.stat))
		if policy != replicatedPolicyName {
			policy = "EC:" + policy
		}
		return fmt.Sprintf("%20s ", policy)
	}}
	snapshotColumn = countColumn{"   SNAPSHOT_LENGTH      SNAPSHOT_FILE_COUNT       SNAPSHOT_DIR_COUNT      SNAPSHOT_SPACE_CONSUMED ",
		func(_ *pathItem, s *dfs.ContentSummary, human bool) string {
			x := &s.Snapshot
			return fmt.Sprintf(
				"%18s %24s %24s %28s ",
				formatCountOrSize(x.Length, human),
				formatCountOrSize(x.Files, human),
				formatCountOrSize(x.Directories, human),
				formatCountOrSize(x.Space, human),
			)
		}}
)

// runCount implements -count. If a quota option (-q or -u) is combined with -t, it prints only the
// storage type quotas.
func runCount(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 1, Max: -1, Names: []string{"q", "h", "v", "x", "u", "e", "s"}, Valued: []string{"t"}}
	given := args
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	quotas := f.Given["q"] || f.Given["u"]
	if list, ok := f.Values["t"]; (ok || slices.Contains(given, "-t")) && quotas {
		types, err := parseStorageTypes(list)
		if err != nil {
			return err
		}
		return sh.printStorageTypeQuotas(ctx, args, types, f.Given["h"], f.Given["v"])
	}
	var columns []countColumn
	if quotas {
		columns = append(columns, quotaColumn)
	}
	if !f.Given["u"] {
		columns = append(columns, sizeColumn)
		if f.Given["e"] {
			columns = append(columns, ecColumn)
		}
		if f.Given["s"] {
			columns = append(columns, snapshotColumn)
		}
	}
	if quotas && f.Given["x"] {
		fmt.Fprintln(sh.out, "q or u option is given, the -x option is ignored.")
	}
	if f.Given["v"] {
		for _, c := range columns {
			fmt.Fprint(sh.out, c.header)
		}
		fmt.Fprintln(sh.out, "PATHNAME")
	}
	return sh.forEachExistingPath(ctx, args, func(it *pathItem) error {
		s, err := it.contentSummary(ctx)
		if err != nil {
			return err
		}
		if f.Given["x"] && !quotas {
			s.ExcludeSnapshots()
		}
		for _, c := range columns {
			fmt.Fprint(sh.out, c.cells(it, s, f.Given["h"]))
		}
		_, err = fmt.Fprintln(sh.out, it)
		return err
	})
}

// formatQuotaCells formats the namespace and space quotas, and how much of each is unused.
func formatQuotaCells(_ *pathItem, s *dfs.ContentSummary, humanReadable bool) string {
	ns := "none"
	nsLeft := "inf"
	ds := "none"
	dsLeft := "inf"
	if s.NSQuota >= 0 {
		ns, nsLeft = formatCountOrSize(s.NSQuota, humanReadable), formatCountOrSize(s.NSQuota-s.Files-s.Directories, humanReadable)
	}
	if s.DSQuota >= 0 {
		ds, dsLeft = formatCountOrSize(s.DSQuota, humanReadable), formatCountOrSize(s.DSQuota-s.Space, humanReadable)
	}
	return fmt.Sprintf("%12s %15s %15s %15s ", ns, nsLeft, ds, dsLeft)
}

// typeQuotaFileSystem is a file system with per-storage-type quotas.
type typeQuotaFileSystem interface {
	storageTypeQuotas(ctx context.Context, path string) (map[dfs.StorageType]client.TypeQuota, error)
}

// printStorageTypeQuotas prints the storage type quotas of each path.
func (sh *shell) printStorageTypeQuotas(ctx context.Context, args []string, types []dfs.StorageType, humanReadable, printHeader bool) error {
	if printHeader {
		for _, t := range types {
			fmt.Fprintf(sh.out, "%14s %18s ", t.String()+"_QUOTA", "REM_"+t.String()+"_QUOTA")
		}
		fmt.Fprintln(sh.out, "PATHNAME")
	}
	return sh.forEachExistingPath(ctx, args, func(it *pathItem) error {
		var quotas map[dfs.StorageType]client.TypeQuota
		if q, ok := it.fs.(typeQuotaFileSystem); ok {
			var err error
			if quotas, err = q.storageTypeQuotas(ctx, it.path); err != nil {
				return err
			}
		}
		for _, t := range types {
			quota, left := "none", "inf"
			if q, ok := quotas[t]; ok && q.Quota >= 0 {
				quota, left = formatCountOrSize(q.Quota, humanReadable), formatCountOrSize(q.Quota-q.Used, humanReadable)
			}
			fmt.Fprintf(sh.out, "%14s %18s ", quota, left)
		}
		_, err := fmt.Fprintln(sh.out, it)
		return err
	})
}

// parseStorageTypes parses a comma-separated list. "" and "all" mean all types that have quotas.
func parseStorageTypes(list string) ([]dfs.StorageType, error) {
	if list == "" || strings.EqualFold(list, "all") {
		return dfs.QuotaTypes[:], nil
	}
	var out []dfs.StorageType
	for _, name := range strings.Split(list, ",") {
		t, ok := dfs.ParseStorageType(name)
		if !ok {
			return nil, cli.Usagef("No enum constant org.apache.hadoop.fs.StorageType.%s", strings.ToUpper(name))
		}
		out = append(out, t)
	}
	return out, nil
}
