package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// listOpenFiles prints the files that are open for writing, fetching them in pages.
func listOpenFiles(ctx context.Context, a *adminSession, args []string) error {
	path := "/"
	for i, arg := range args {
		if arg != "-path" {
			continue
		}
		if i+1 == len(args) {
			return cli.Usagef("option -path requires 1 argument.")
		}
		var err error
		if path, err = a.resolvePath(cmp.Or(args[i+1], "/")); err != nil {
			return err
		}
	}

	onlyBlocking := slices.Contains(args, "-blockingDecommission")
	fmt.Fprintf(a.out, "%-20s\t%-20s\t%s\n", "Client Host", "Client Name", "Open File Path")
	for after, more := dfs.InodeID(0), true; more; {
		var files []dfs.OpenFile
		var err error
		files, more, err = a.c.Admin().OpenFiles(ctx, after, path, onlyBlocking)
		if err != nil {
			_ = a.out.Flush()
			fmt.Fprintln(a.Stderr, "List open files failed.")
			return err
		}

		for _, file := range files {
			fmt.Fprintf(a.out, "%-20s\t%-20s\t%20s\n", file.Machine, file.Holder, file.Path)
			after = file.ID
		}
		more = more && len(files) > 0
	}
	return nil
}
