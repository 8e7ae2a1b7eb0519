// Package shell implements the file system shell, like Hadoop's FsShell: fs -ls, -put, -chmod and
// the other commands that operate on paths of any file system. Options, output, messages and exit
// codes match Hadoop's. Tests compare them with the tables in testdata/compat.
//
// To add a command, write it in its own file and add it to allCommands:
//
//	var sizeCommand = &command{
//		name: "size",
//		args: "<path> ...",
//		help: "Prints lengths.",
//		run:  runSize,
//	}
//
//	func runSize(ctx context.Context, sh *shell, args []string) error {
//		flags := cli.Flags{Min: 1, Max: -1}
//		args, err := flags.Parse(args)
//		if err != nil {
//			return err
//		}
//		return sh.forEachExistingPath(ctx, args, func(item *pathItem) error {
//			_, err := fmt.Fprintln(sh.out, item.stat.Length, item)
//			return err
//		})
//	}
//
// forEachExistingPath expands globs and calls the function for each path; if a path fails, it
// prints the error and continues. Use forEachPath if a path need not exist, and walkTree to visit a
// directory recursively. Then add cases for the command to a test table and run go test
// ./internal/commands/shell -update to record the expected output.
//
// To add a file system, implement fileSystem and add its scheme to schemes.
package shell
