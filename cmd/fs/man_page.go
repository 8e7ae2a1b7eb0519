package main

import (
	"bytes"
	"context"
	"strings"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/manual"
	"redoubt/internal/commands/shell"
)

// collectCommandHelp gathers the help text of every fs command. The man page and tab completion are
// generated from it.
func collectCommandHelp(ctx context.Context, e *cli.Env) *manual.Program {
	helpText := func(name string) string {
		var b bytes.Buffer
		quiet := *e
		quiet.Stdout, quiet.Stderr = &b, &b
		runHelp(ctx, &quiet, []string{name})
		return b.String()
	}

	prog := &manual.Program{
		Name:    "fs",
		Summary: "file system shell and administration of HDFS",
		Options: map[string]bool{"-fs": true, "-D": true, "-conf": true, "--conf": true},
		Path:    e.CompletePath,
	}
	prog.About = usageLine + "\n\n" + genericOptionsHelp
	prog.Settings = helpText("settings")

	for _, c := range allSubcommands() {
		if c.Summary == "" {
			continue
		}
		about := manual.Command{Name: c.Name, Summary: c.Summary}
		switch c.Name {
		case "dfs": // "fs dfs" has the file system shell's commands as its subcommands
			about.HasSubcommands, about.Help = true, c.Summary+"\n"
		case "completion", "version":
			about.Help = c.Summary + "\n"
		default:
			about.Help = helpText(c.Name)
			about.Paths = strings.Contains(about.Help, "<path>")
		}
		prog.Commands = append(prog.Commands, about)
	}
	prog.Commands = append(prog.Commands, shell.ManPageCommands()...)
	return prog
}

func runShellCompletion(ctx context.Context, e *cli.Env, args []string) int {
	return e.RunManOrCompletion(ctx, collectCommandHelp(ctx, e), args)
}
