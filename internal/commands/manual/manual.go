// Package manual generates man pages and shell completions from a program's --help output. Each
// command is thus described in only one place.
package manual

import (
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Program describes a command-line program and its subcommands.
type Program struct {
	Name     string
	Summary  string // short description for the NAME section
	About    string // usage and options common to all commands
	Commands []Command
	Settings string // description of the configuration settings
	// Options maps each global option to whether it takes a value.
	Options map[string]bool
	// Path, if set, returns the completions for a remote path that starts with prefix. Its second
	// argument holds the global options typed so far.
	Path func(ctx context.Context, before []string, prefix string) []string
}

// Command is one command of a program.
type Command struct {
	Name    string // command name as typed, such as "-ls" or "fsck"
	Summary string // shown in completions; defaults to the help's first sentence
	Help    string
	Paths   bool // whether arguments complete as remote paths (Program.Path)
	// HasSubcommands marks a prefix command, such as "dfs" in "fs dfs -ls" (same as "fs -ls").
	HasSubcommands bool
}

// usage is the help text of the completion command.
const usage = `Usage: %s completion bash|zsh|fish

Prints a script that completes commands, options and paths. To use it in this shell:
  bash:  source <(%[1]s completion bash)
  zsh:   source <(%[1]s completion zsh)
  fish:  %[1]s completion fish | source
"make install" installs the script for all new shells.
`

// RunCompletion implements the "completion" subcommand. Given a shell's name, it prints a script
// for that shell. Given "words" and a partial command line, it prints the possible completions.
func (p *Program) RunCompletion(ctx context.Context, args []string, out, errOut io.Writer) error {
	switch {
	case len(args) > 1 && args[0] == "words":
		for _, c := range p.Complete(ctx, args[1:]) {
			fmt.Fprintln(out, c)
		}
		return nil
	case len(args) == 1 && completionScripts[args[0]] != "":
		_, err := io.WriteString(out, strings.ReplaceAll(completionScripts[args[0]], "PROGRAM", p.Name))
		return err
	case len(args) == 1 && (args[0] == "--help" || args[0] == "-h"):
		fmt.Fprintf(out, usage, p.Name)
		return nil
	}

	fmt.Fprintf(errOut, usage, p.Name)
	return fmt.Errorf("completion: want one of bash, zsh and fish, got %q", strings.Join(args, " "))
}

// FilesMarker in the result of Complete tells the shell to complete local file names as well.
const FilesMarker = ":files"

// Complete returns the completions for the last word, each followed by a tab and a description if
// there is one. words excludes the program name, and its last element may be empty.
func (p *Program) Complete(ctx context.Context, words []string) (matches []string) {
	prefix := words[len(words)-1]
	words = words[:len(words)-1]

	// Skip the global options, which come before the command.
	optionWords := 0
	for optionWords < len(words) && p.argsConsumedByOption(words[optionWords]) > 0 {
		optionWords += p.argsConsumedByOption(words[optionWords])
	}
	if optionWords > len(words) {
		return []string{FilesMarker} // an option's value is completed as a file name
	}

	typed := words[optionWords:]
	commands := p.Commands
	if len(typed) > 0 && p.hasSubcommands(typed[0]) {
		typed = typed[1:]
		commands = slices.DeleteFunc(slices.Clone(commands), func(c Command) bool {
			return !strings.HasPrefix(c.Name, "-")
		})
	}

	// Without a command so far, the last word is a command or a global option.
	if len(typed) == 0 {
		for _, c := range commands {
			matches = append(matches, c.Name+"\t"+c.shortDescription())
		}
		matches = slices.AppendSeq(matches, maps.Keys(p.Options))
		slices.Sort(matches)
		return filterByPrefix(matches, prefix)
	}

	at := slices.IndexFunc(commands, func(c Command) bool { return c.Name == typed[0] })
	if at < 0 {
		return nil
	}
	command := &commands[at]
	if strings.HasPrefix(prefix, "-") {
		return filterByPrefix(command.optionsFromHelpText(), prefix)
	}
	if command.Paths && p.Path != nil {
		matches = p.Path(ctx, words[:optionWords], prefix)
		if !strings.Contains(command.usageLine(), "local") {
			return matches
		}
	}
	return append(matches, FilesMarker)
}

// argsConsumedByOption returns how many words a global option takes, or 0 if word is not one.
func (p *Program) argsConsumedByOption(word string) int {
	name, _, joined := strings.Cut(word, "=")
	takesValue, known := p.Options[name]
	switch {
	case !known && strings.HasPrefix(word, "-D") && p.Options["-D"]:
		return 1 // -Dkey=value is a single word
	case !known:
		return 0
	case takesValue && !joined:
		return 2
	}
	return 1
}

func (p *Program) hasSubcommands(word string) bool {
	return slices.ContainsFunc(p.Commands, func(c Command) bool { return c.HasSubcommands && c.Name == word })
}

// usageLine returns the first line of the command's help.
func (c *Command) usageLine() string {
	line, _, _ := strings.Cut(c.Help, "\n")
	return line
}

func (c *Command) shortDescription() string {
	if c.Summary != "" {
		return c.Summary
	}

	_, text, _ := strings.Cut(c.Help, "\n")
	text, _, _ = strings.Cut(text, "\n    ") // drop the option list from the help text
	sentence, _, _ := strings.Cut(strings.Join(strings.Fields(text), " "), ". ")
	return strings.TrimSuffix(sentence, ".")
}

// optionsFromHelpText returns the sorted options that the command's help mentions.
func (c *Command) optionsFromHelpText() (list []string) {
	option := regexp.MustCompile(`(?:^|[\s\[{(|,])(--?[A-Za-z][\w-]*)`)
	for _, match := range option.FindAllStringSubmatch(c.Help, -1) {
		if match[1] != c.Name {
			list = append(list, match[1])
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func filterByPrefix(list []string, prefix string) (matches []string) {
	for _, s := range list {
		if strings.HasPrefix(s, prefix) {
			matches = append(matches, s)
		}
	}
	return matches
}
