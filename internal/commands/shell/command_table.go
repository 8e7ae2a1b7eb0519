package shell

import (
	"context"
	"fmt"
	"io"
	"strings"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/manual"
)

// allCommands returns the shell's commands in the order of the usage message.
func allCommands() []*command {
	return []*command{
		appendCommand, catCommand, checksumCommand, chgrpCommand, chmodCommand, chownCommand, concatCommand,
		copyFromLocalCommand, copyToLocalCommand, countCommand, cpCommand,
		createSnapshotCommand, deleteSnapshotCommand,
		dfCommand, duCommand, dusCommand,
		expungeCommand, findCommand, getCommand, getfaclCommand, getfattrCommand, getmergeCommand, headCommand,
		{name: "help", args: "[cmd ...]", help: "Explains the named commands, or all.", run: runHelp},
		lsCommand, lsrCommand, mkdirCommand, moveFromLocalCommand, moveToLocalCommand, mvCommand,
		putCommand, renameSnapshotCommand,
		rmCommand, rmrCommand, rmdirCommand, setfaclCommand, setfattrCommand, setrepCommand,
		statCommand, tailCommand,
		testCommand, textCommand, touchCommand, touchzCommand, truncateCommand,
		{name: "usage", args: "[cmd ...]", help: "Shows the usage of the named commands, or of all.", run: runUsage},
	}
}

// lookupCommand returns the command with the given name (without the dash), or nil.
func lookupCommand(name string) *command {
	for _, c := range allCommands() {
		if c.name == name {
			return c
		}
	}
	return nil
}

// IsCommand reports whether name, without its dash, is a shell command.
func IsCommand(name string) bool { return lookupCommand(name) != nil }

// CommandNames returns the names of the shell's commands without dashes, omitting deprecated ones.
func CommandNames() []string {
	var names []string
	for _, c := range allCommands() {
		if c.replacedBy == "" {
			names = append(names, c.name)
		}
	}
	return names
}

// synopsis returns the command's name and arguments for usage messages.
func (c *command) synopsis() string { return strings.TrimSpace("-" + c.name + " " + c.args) }

// writeUsage prints the synopsis of each command and the generic options.
func writeUsage(w io.Writer) {
	var b strings.Builder
	b.WriteString("Usage: fs [generic options]\n")
	for _, c := range allCommands() {
		if c.replacedBy == "" {
			fmt.Fprintf(&b, "\t[%s]\n", c.synopsis())
		}
	}

	b.WriteString("\nGeneric options:\n" +
		"-fs <uri>            the file system, instead of fs.defaultFS\n" +
		"-D <key=value>       a configuration property\n" +
		"-conf <file>         a configuration file\n\n" +
		"A command line is: fs [generic options] -command [options] [paths]\n\n")
	_, _ = io.WriteString(w, b.String()) // a write error cannot be reported
}

func runHelp(_ context.Context, sh *shell, names []string) error {
	explain := func(c *command) { fmt.Fprintf(sh.out, "%s :\n%s\n", c.synopsis(), manual.Wrap(c.help)) }
	if len(names) == 0 {
		writeUsage(sh.out)
		for _, c := range allCommands() {
			if c.replacedBy == "" {
				explain(c)
			}
		}
	}
	return forEachNamedCommand(names, explain)
}

func runUsage(_ context.Context, sh *shell, names []string) error {
	if len(names) == 0 {
		writeUsage(sh.out)
	}
	return forEachNamedCommand(names, func(c *command) {
		fmt.Fprintf(sh.out, "Usage: fs [generic options] %s\n", c.synopsis())
	})
}

// forEachNamedCommand calls show for each named command, and fails at the first unknown name.
func forEachNamedCommand(names []string, show func(*command)) error {
	for _, name := range names {
		c := lookupCommand(strings.TrimPrefix(name, "-"))
		if c == nil {
			return cli.Usagef("`%s': Unknown command", name)
		}
		show(c)
	}
	return nil
}
