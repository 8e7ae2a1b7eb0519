package shell

import (
	"context"
	"strings"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/cli/glob"
)

// expandGlob returns the sorted paths that match arg. A glob without matches is an error. A path
// without wildcards is returned even if it does not exist, with a nil file status.
func (sh *shell) expandGlob(ctx context.Context, arg string) ([]*pathItem, error) {
	items, err := sh.matchGlob(ctx, arg)
	if err == nil && len(items) == 0 {
		return nil, notFoundError(arg)
	}
	return items, err
}

// matchGlob is like expandGlob, but a glob without matches is not an error.
func (sh *shell) matchGlob(ctx context.Context, arg string) ([]*pathItem, error) {
	p, err := cli.ParsePath(arg)
	if err != nil {
		return nil, err
	}
	f, err := sh.getFileSystem(p.Scheme, p.Authority)
	if err != nil {
		return nil, err
	}
	matches, wild, err := cli.Glob(ctx, glob.FileSystem{Stat: f.stat, List: f.list}, f.homeDirectory(), p.Path)
	if err != nil {
		return nil, err
	}
	if len(matches) == 0 && !wild {
		it, err := newPathItem(f, glob.Unescape(arg))
		return []*pathItem{it}, err
	}
	items := make([]*pathItem, len(matches))
	for i, m := range matches {
		items[i] = &pathItem{fs: f, path: m.Path, stat: m.Status}
		items[i].typed = formatGlobMatchForDisplay(f, p, items[i])
	}
	sortItemsByPath(items)
	return items, nil
}

// formatGlobMatchForDisplay returns a matched path in the form in which the user typed the glob: as
// a URI, an absolute path or a relative path.
func formatGlobMatchForDisplay(f fileSystem, pattern cli.URI, it *pathItem) cli.URI {
	switch {
	case pattern.Scheme != "":
		u := cli.SplitURI(f.uri() + it.path)
		u.Slashes = true
		if pattern.Authority == "" {
			u.Authority = ""
		}
		if u.Scheme == "file" && pattern.Authority == "" {
			u.Slashes = pattern.Slashes
		}
		return u
	case strings.HasPrefix(pattern.Path, "/"):
		return cli.URI{Path: it.path}
	}
	return cli.URI{Path: relativePath(f.homeDirectory(), it.path, it.isDir())}
}
