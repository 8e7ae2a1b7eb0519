package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/manual"
	"redoubt/internal/version"
)

// RunManOrCompletion writes the program's man page if args is just --man, and otherwise runs its
// shell completion command.
func (e *Env) RunManOrCompletion(ctx context.Context, p *manual.Program, args []string) int {
	var err error
	if len(args) == 1 && args[0] == "--man" {
		err = p.WriteManPage(e.Stdout, version.String(), version.BuildDate())
	} else {
		err = p.RunCompletion(ctx, args, e.Stdout, e.Stderr)
	}
	if err != nil {
		fmt.Fprintf(e.Stderr, "%s: %v\n", p.Name, err)
		return ExitUsage
	}
	return 0
}

// completionTimeout is how long tab completion waits for a NameNode.
const completionTimeout = 2 * time.Second

// CompletePath returns the HDFS paths that start with prefix, or nil if no NameNode responds in
// time. Directories end in a slash. It honors the generic options and --conf typed so far.
func (e *Env) CompletePath(ctx context.Context, precedingArgs []string, prefix string) (matches []string) {
	quiet := *e
	quiet.Stderr = io.Discard
	for len(precedingArgs) > 1 && precedingArgs[0] == "--conf" {
		quiet.Sources.Dirs = []string{precedingArgs[1]}
		quiet.Config = nil
		precedingArgs = precedingArgs[2:]
	}
	own, _, err := quiet.ParseGenericOptions(precedingArgs)
	if err != nil {
		return nil
	}
	u := SplitURI(prefix)
	if u.Scheme == "" {
		if u.Authority, err = own.DefaultHDFSAuthority(); err != nil {
			return nil
		}
	} else if u.CheckHDFSScheme() != nil {
		return nil
	}
	c, err := own.OpenClient(u.Authority)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	cut := strings.LastIndexByte(u.Path, '/') + 1
	page, err := c.ListPage(ctx, JoinPath(own.HomeDir(), u.Path[:cut]), "", false)
	if err != nil {
		return nil
	}
	stem := strings.TrimSuffix(prefix, u.Path[cut:])
	for _, s := range page.Entries {
		if s.Name == "" || !strings.HasPrefix(s.Name, u.Path[cut:]) {
			continue
		}
		name := stem + s.Name
		if s.Type == dfs.TypeDirectory {
			name += "/"
		}
		matches = append(matches, name)
	}
	slices.Sort(matches)
	return matches
}
