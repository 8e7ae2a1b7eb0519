package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/manual"
	"redoubt/internal/wire/hadooprpc"
)

// adminTool is a command with subcommands whose options may appear in any order, such as ec, crypto
// or storagepolicies. Usage and help are generated from the commands table.
type adminTool struct {
	name     string
	commands []toolCommand
}

// toolCommand describes one subcommand of an admin command, such as -setPolicy of "fs ec".
type toolCommand struct {
	name, args, help string
	// required lists the mandatory options, each with the error message to print if it is missing.
	required    [][2]string
	optional    []string // options that take a value and may be omitted
	flags       []string // options without a value
	maxOperands int      // maximum number of positional arguments
	rawArgs     bool     // treat every argument as positional
	failureCode int      // exit code if the NameNode returns an error; 0 means exitToolFailed
	run         func(ctx context.Context, a *adminSession, in *subcommandArgs) error
}

// subcommandArgs holds the parsed arguments of a subcommand.
type subcommandArgs struct {
	values   map[string]string
	given    map[string]bool
	operands []string
}

// Exit codes of admin commands such as "fs ec" and "fs crypto". They differ from dfsadmin's.
const (
	exitToolUsage  = 1
	exitToolFailed = 2
)

func (c *toolCommand) synopsis() string { return strings.TrimSpace(c.name + " " + c.args) }

func (t *adminTool) printUsage(w io.Writer) {
	fmt.Fprintf(w, "Usage: fs %s [generic options] COMMAND\n", t.name)
	for _, c := range t.commands {
		fmt.Fprintf(w, "  %s\n%s", c.synopsis(), manual.Wrap("    "+c.help))
	}
}

// run dispatches to the subcommand named in args and returns the exit code.
func (t *adminTool) run(ctx context.Context, e *cli.Env, args []string) int {
	e, args, err := e.ParseGenericOptions(args)
	if err != nil {
		fmt.Fprintf(e.Stderr, "%s: %v\n", t.name, err)
		return exitToolUsage
	}
	if len(args) == 0 {
		t.printUsage(e.Stderr)
		return exitToolUsage
	}
	if args[0] == "-help" || args[0] == "--help" {
		return t.printHelp(e, args[1:])
	}

	i := slices.IndexFunc(t.commands, func(c toolCommand) bool { return c.name == args[0] })
	if i < 0 {
		var names []string
		for _, c := range t.commands {
			names = append(names, c.name)
		}
		e.ReportUsageError(cli.UsageReport{
			Err:         fmt.Errorf("Can't understand command '%s'", args[0]),
			Suggestion:  cli.ClosestMatch(args[0], names),
			HelpCommand: "help " + t.name,
			PrintUsage:  t.printUsage,
		})
		return exitToolUsage
	}

	command := &t.commands[i]
	in, err := command.parseArgs(args[1:])
	if err != nil {
		fmt.Fprintf(e.Stderr, "%v\nUsage: %s\n", err, command.synopsis())
		return exitToolUsage
	}

	a, err := openAdminSession(e, args...)
	if err == nil {
		err = command.run(ctx, a, in)
		a.close()
	}
	if ctx.Err() != nil {
		return cli.ExitInterrupted
	}

	var exitErr *exitError
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errReported):
		return exitToolFailed
	case errors.As(err, &exitErr):
		if exitErr.text != "" {
			fmt.Fprintln(e.Stderr, exitErr.text)
		}
		return exitErr.code
	}

	line, _, _ := strings.Cut(cli.ErrorMessage(err), "\n")
	fmt.Fprintln(e.Stderr, javaExceptionPrefix(err)+line)
	e.PrintHint(err)
	return cmp.Or(command.failureCode, exitToolFailed)
}

// printHelp prints the help of the named subcommand, or of all subcommands.
func (t *adminTool) printHelp(e *cli.Env, names []string) int {
	if isHelpRequest(names) {
		fmt.Fprint(e.Stdout, helpOnHelp)
		return 0
	}

	selected := *t
	if len(names) > 0 {
		selected.commands = slices.DeleteFunc(slices.Clone(t.commands), func(c toolCommand) bool {
			return strings.TrimLeft(c.name, "-") != strings.TrimLeft(names[0], "-")
		})
		if len(selected.commands) == 0 {
			fmt.Fprintf(e.Stderr, "Sorry, unknown command '%s'.\n", names[0])
			return exitToolUsage
		}
	}
	selected.printUsage(e.Stdout)
	return 0
}

// parseArgs splits args into options and positional arguments.
func (c *toolCommand) parseArgs(args []string) (*subcommandArgs, error) {
	in := &subcommandArgs{values: map[string]string{}, given: map[string]bool{}}
	if c.rawArgs {
		in.operands = args
		return in, nil
	}

	for _, required := range c.required {
		option, ifMissing := required[0], required[1]
		rest, value, given, err := cli.ExtractOptionValue(args, option)
		if err != nil || !given {
			return nil, errors.New(ifMissing)
		}
		args = rest
		in.values[option] = value
		in.given[option] = true
	}

	for _, option := range c.optional {
		rest, value, given, err := cli.ExtractOptionValue(args, option)
		if err != nil {
			return nil, err
		}
		args = rest
		in.values[option] = value
		in.given[option] = given
	}

	for _, arg := range args {
		switch {
		case slices.Contains(c.flags, arg):
			in.given[arg] = true
		case len(in.operands) == c.maxOperands || strings.HasPrefix(arg, "-") && len(arg) > 1:
			return nil, fmt.Errorf("%s: Too many arguments", c.name)
		default:
			in.operands = append(in.operands, arg)
		}
	}
	return in, nil
}

// exitError is an error that carries its own exit code.
type exitError struct {
	code int
	text string
}

func (e *exitError) Error() string { return e.text }

// unwrappedExceptions lists the NameNode exceptions that Hadoop's tools print under their own class
// name rather than as RemoteException.
var unwrappedExceptions = []string{"InvalidRequestException", "NoECPolicySetException"}

// javaExceptionPrefix returns the Java class name that Hadoop's tools print before a NameNode
// error.
func javaExceptionPrefix(err error) string {
	switch dfs.ErrorKind(err) {
	case dfs.NotFound:
		return "FileNotFoundException: "
	case dfs.Permission:
		return "AccessControlException: "
	case dfs.IllegalArgument, dfs.SafeMode, dfs.SnapshotAccess:
		return "RemoteException: "
	}

	var remote *hadooprpc.RemoteError
	if !errors.As(err, &remote) {
		return ""
	}
	class := remote.Class[strings.LastIndexByte(remote.Class, '.')+1:]
	if slices.Contains(unwrappedExceptions, class) {
		return class + ": "
	}
	return "RemoteException: "
}
