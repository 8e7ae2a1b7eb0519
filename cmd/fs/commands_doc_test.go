package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/datanodecmd"
	"redoubt/internal/commands/manual"
	"redoubt/internal/commands/namenodecmd"
	"redoubt/internal/commands/program"
	"redoubt/internal/commands/shell"
	"redoubt/internal/test/golden"
)

// commandsDocIntro is the introduction of docs/reference/commands.md. Two apostrophes stand for a
// backtick, which a raw string cannot contain.
const commandsDocIntro = `# Command reference

<!-- Generated from the help texts by "make docs-generate". Do not edit. -->

This page lists the commands and options of Redoubt's three programs. ''fs'' is the client and
administration tool, and combines Hadoop's ''hadoop fs'' and ''hdfs'' commands. ''namenode'' and
''datanode'' run the servers. To read the same text in a terminal, run ''fs help COMMAND'',
''namenode help COMMAND'' or ''datanode help COMMAND''.

`

// commandsDocOptions describes the options that all fs commands accept.
const commandsDocOptions = `
## Generic options

These options apply to ''fs''. They always work before the command name. The commands that come from
Hadoop also accept ''-fs'', ''-D'' and ''-conf'' after the name.

| Option | Description |
| --- | --- |
| ''-fs URI'' | Use this file system instead of ''fs.defaultFS'' |
| ''-D KEY=VALUE'' | Override a [configuration property](configuration.md) |
| ''-conf FILE'' | Read an additional configuration file |
| ''--conf DIR'' | Use this directory instead of ''HADOOP_CONF_DIR''; must be the first option |

The commands of ''namenode'' and ''datanode'' that have flags also accept ''--conf DIR'' and ''-D''
(or ''--define''). [File system shell](shell.md) describes paths, users and exit codes.
`

// serverOptions matches the help for --conf and -D, which the page gives once for both servers.
var serverOptions = regexp.MustCompile(`(?m)^ +--conf DIR .*\n.*\n +-D, --define .*\n?`)

// docSection is one section of the generated command reference. It covers related commands of one
// program.
type docSection struct {
	title    string
	program  string
	commands []manual.Command
}

// collectDocSections returns the commands of the fs, namenode and datanode programs, grouped as in
// their help.
func collectDocSections(t *testing.T) []docSection {
	all := collectCommandHelp(t.Context(), &cli.Env{User: "alice"}).Commands
	sections := []docSection{{"Shell commands", "fs", shell.ManPageCommands()}}
	for _, group := range subcommandsByCategory() {
		section := docSection{title: group.title, program: "fs"}
		for _, c := range all {
			sameName := func(member cli.Command) bool { return member.Name == c.Name }
			if slices.ContainsFunc(group.commands, sameName) {
				section.commands = append(section.commands, c)
				section.commands = append(section.commands, nestedCommands(t, c)...)
			}
		}
		sections = append(sections, section)
	}
	for _, app := range []*program.App{namenodecmd.New(nil), datanodecmd.New(nil)} {
		title := string(app.Reads) + " commands"
		sections = append(sections, docSection{title, app.Name, app.Manual(t.Context()).Commands})
	}
	return sections
}

// nestedCommands returns a command's subcommands, such as "bench io" for "bench". It includes those
// that appear in the parent's help and have their own help text.
func nestedCommands(t *testing.T, parent manual.Command) (nested []manual.Command) {
	seen := map[string]bool{parent.Help: true}
	mention := regexp.MustCompile(`fs (` + parent.Name + `) ([a-z]+)`)
	for _, m := range mention.FindAllStringSubmatch(parent.Help, -1) {
		code, help, _ := runFS(t, m[1], m[2], "--help")
		if code == 0 && help != "" && !seen[help] {
			seen[help] = true
			nested = append(nested, manual.Command{Name: m[1] + " " + m[2], Help: help})
		}
	}
	return nested
}

// renderCommandsDoc generates docs/reference/commands.md.
func renderCommandsDoc(sections []docSection) string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(commandsDocIntro, "''", "`"))
	for _, s := range sections {
		anchor := strings.ReplaceAll(strings.ToLower(s.title), " ", "-")
		fmt.Fprintf(&b, "- [%s](#%s)\n", s.title, anchor)
	}
	b.WriteString(strings.ReplaceAll(commandsDocOptions, "''", "`"))
	for _, s := range sections {
		fmt.Fprintf(&b, "\n## %s\n", s.title)
		for _, c := range s.commands {
			fmt.Fprintf(&b, "\n### %s %s\n", s.program, c.Name)
			if c.Summary != "" {
				fmt.Fprintf(&b, "\n%s%s.\n", strings.ToUpper(c.Summary[:1]), c.Summary[1:])
			}
			if s.program != "fs" {
				c.Help = serverOptions.ReplaceAllString(c.Help, "")
			}
			if help := strings.TrimSpace(c.Help); help != c.Summary {
				fmt.Fprintf(&b, "\n```text\n%s\n```\n", strings.ReplaceAll(help, "\t", "    "))
			}
		}
	}
	return b.String()
}

func TestCommandsDocIsUpToDate(t *testing.T) {
	t.Setenv("HADOOP_CONF_DIR", "")
	page := renderCommandsDoc(collectDocSections(t))
	require.Contains(t, page, "\n### fs bench io\n")
	require.NotContains(t, page, os.Args[0], "a help text depends on the program's path")
	stored := golden.ReadOrUpdateFile(t, "../../docs/reference/commands.md", []byte(page))
	require.Equal(t, page, string(stored), "run make docs-generate")
}
