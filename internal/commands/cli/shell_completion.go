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
	env, _, err := quiet.ParseGenericOptions(precedingArgs)
	if err != nil {
		return nil
	}

	uri := SplitURI(prefix)
	if uri.Scheme == "" {
		if uri.Authority, err = env.DefaultHDFSAuthority(); err != nil {
			return nil
		}
	} else if uri.CheckHDFSScheme() != nil {
		return nil
	}

	c, err := env.OpenClient(uri.Authority)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()

	// List the directory that has been typed so far, and keep the names that match the rest.
	nameStart := strings.LastIndexByte(uri.Path, '/') + 1
	page, err := c.ListPage(ctx, JoinPath(env.HomeDir(), uri.Path[:nameStart]), "", false)
	if err != nil {
		return nil
	}
	stem := strings.TrimSuffix(prefix, uri.Path[nameStart:])
	for _, entry := range page.Entries {
		if entry.Name == "" || !strings.HasPrefix(entry.Name, uri.Path[nameStart:]) {
			continue
		}
		name := stem + entry.Name
		if entry.Type == dfs.TypeDirectory {
			name += "/"
		}
		matches = append(matches, name)
	}
	slices.Sort(matches)
	return matches
}
