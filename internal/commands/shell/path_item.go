package shell

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// pathItem is a path that a command operates on, like Hadoop's PathData: the path as typed, its
// resolved location and its status.
type pathItem struct {
	fs    fileSystem
	typed cli.URI         // the path as typed, for display
	path  string          // absolute, cleaned path
	stat  *dfs.FileStatus // nil if the path does not exist
	// isListed is set if the path was found in a directory instead of being an argument.
	isListed bool
}

// String returns the path for display, based on the argument as the user typed it.
func (item *pathItem) String() string { return item.typed.String() }

// qualifiedPath returns the path with scheme and authority.
func (item *pathItem) qualifiedPath() string {
	if item.fs.uri() == "file:" {
		return "file://" + item.path
	}
	return item.fs.uri() + item.path
}

func (item *pathItem) isDir() bool  { return item.stat != nil && item.stat.Type == dfs.TypeDirectory }
func (item *pathItem) isFile() bool { return item.stat != nil && item.stat.Type == dfs.TypeFile }

// isSpecial reports whether the path is an existing local device, pipe or standard stream.
func (item *pathItem) isSpecial() bool {
	return item.stat != nil && isLocal(item) && isSpecialFile(item.path)
}

// newPathItem returns a pathItem for a path on file system fsys, without fetching its file status.
func newPathItem(fsys fileSystem, pathArg string) (*pathItem, error) {
	typed := cli.SplitURI(pathArg)
	parsed, err := cli.ParsePath(pathArg)
	if err != nil {
		return nil, err
	}
	return &pathItem{fs: fsys, typed: typed, path: cli.JoinPath(fsys.homeDirectory(), parsed.Path)}, nil
}

// refreshStatus fetches the path's file status again.
func (item *pathItem) refreshStatus(ctx context.Context) error {
	stat, err := item.fs.stat(ctx, item.path)
	item.stat = nil
	if errors.Is(err, fs.ErrNotExist) {
		return notFoundError(item.String())
	}
	if err == nil {
		item.stat = stat
	}
	return err
}

// resolvePath finds the file system and file status of a path argument. It does not expand globs.
func (sh *shell) resolvePath(ctx context.Context, pathArg string) (*pathItem, error) {
	parsed, err := cli.ParsePath(pathArg)
	if err != nil {
		return nil, err
	}
	fsys, err := sh.getFileSystem(parsed.Scheme, parsed.Authority)
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, fsys, pathArg)
}

// lookupPathItem fetches the file status of a path on file system fsys. If the path does not exist,
// the result has a nil status and there is no error.
func lookupPathItem(ctx context.Context, fsys fileSystem, pathArg string) (*pathItem, error) {
	item, err := newPathItem(fsys, pathArg)
	if err != nil {
		return nil, err
	}
	if err := item.refreshStatus(ctx); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return item, nil
}

// resolveLocalPath looks up a path on the local file system, ignoring any scheme and authority.
func (sh *shell) resolveLocalPath(ctx context.Context, pathArg string) (*pathItem, error) {
	uri := cli.SplitURI(pathArg)
	if uri.Path == "" {
		return nil, cli.Usagef("Can not create a Path from an empty string")
	}
	fsys, err := sh.getFileSystem("file", "")
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, fsys, uri.Path)
}

// expandLocalPath looks up a local path and returns it as a one-element list. Globs are not
// expanded.
func (sh *shell) expandLocalPath(ctx context.Context, arg string) ([]*pathItem, error) {
	item, err := sh.resolveLocalPath(ctx, arg)
	return []*pathItem{item}, err
}

// childURI returns the path to show the user for the named child of this directory.
func (item *pathItem) childURI(base string) cli.URI {
	uri := item.typed
	if item.String() == "." {
		return cli.URI{Path: base}
	}
	if !strings.HasSuffix(uri.Path, "/") {
		uri.Path += "/"
	}
	uri.Path += base
	return uri
}

// lookupRelativePath looks up a path relative to this directory.
func (item *pathItem) lookupRelativePath(ctx context.Context, rel string) (*pathItem, error) {
	return lookupPathItem(ctx, item.fs, item.childURI(rel).String())
}

// lookupChildWithSameName looks up the child of this directory that has the same base name as the
// other path. For directory /d and path /a/f, that is /d/f.
func (item *pathItem) lookupChildWithSameName(ctx context.Context, other *pathItem) (*pathItem, error) {
	if item.stat == nil {
		return nil, notFoundError(item.String())
	}
	if !item.isDir() {
		return nil, notDirectoryError(item.String())
	}
	child, err := item.newChild(baseName(other.path))
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, item.fs, child.String())
}

// newChildWithSameName returns the path in this directory that has the same base name as the other
// path. It fetches no file status, so use it only if the directory is known to be empty.
func (item *pathItem) newChildWithSameName(_ context.Context, other *pathItem) (*pathItem, error) {
	return item.newChild(baseName(other.path))
}

// staysInLocalDir is a variable so that tests can apply the rules of Windows on any system.
var staysInLocalDir = filepath.IsLocal

// newChild returns the target in this directory for a source with the given name, without looking
// it up. The name is empty for the root directory.
func (item *pathItem) newChild(name string) (*pathItem, error) {
	// HDFS allows names such as ..\..\x and NUL, which on Windows lead out of the directory.
	if isLocal(item) && name != "" && !staysInLocalDir(name) {
		return nil, &pathError{path: name, target: item.String(), reason: "Not a valid local file name"}
	}
	return newPathItem(item.fs, item.childURI(name).String())
}

// listChildren returns a directory's entries. Their display paths start with the directory's path
// as the user typed it.
func (item *pathItem) listChildren(ctx context.Context) ([]*pathItem, error) {
	if item.stat == nil {
		return nil, notFoundError(item.String())
	}
	if !item.isDir() {
		return nil, notDirectoryError(item.String())
	}
	if err := cli.CheckWalkDepth(item.path); err != nil && item.isListed {
		return nil, &pathError{path: item.String(), reason: err.Error()}
	}

	stats, err := item.fs.list(ctx, item.path)
	if err != nil {
		return nil, err
	}
	items := make([]*pathItem, len(stats))
	for i := range stats {
		name := stats[i].Name
		items[i] = &pathItem{
			fs:       item.fs,
			typed:    item.childURI(name),
			path:     cli.JoinPath(item.path, name),
			stat:     &stats[i],
			isListed: true,
		}
	}
	return items, nil
}

// parentExists reports whether the path's parent directory exists. For a path typed with a trailing
// slash or dot, such as "x/", it checks x itself.
func (item *pathItem) parentExists(ctx context.Context) (bool, error) {
	dir := parentPath(item.path)
	if item.endsInSlashOrDot() {
		dir = item.path
	}
	_, err := item.fs.stat(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// requireParent returns an error unless the path's parent directory exists.
func (item *pathItem) requireParent(ctx context.Context) error {
	ok, err := item.parentExists(ctx)
	if err == nil && !ok {
		err = &pathError{
			path:   item.String(),
			reason: "No such file or directory",
			full:   item.qualifiedPath(),
			err:    fs.ErrNotExist,
		}
	}
	return err
}

// endsInSlashOrDot reports whether the user typed the path in a form that must name a directory,
// such as "x/" or "x/.". A copy to such a path fails if x does not exist.
func (item *pathItem) endsInSlashOrDot() bool {
	switch baseName(item.typed.Path) {
	case "", ".", "..":
		return true
	}
	return false
}

func sortItemsByPath(items []*pathItem) {
	slices.SortStableFunc(items, comparePaths)
}

func comparePaths(a, b *pathItem) int {
	return compareUTF16(pathSortKey(a.path), pathSortKey(b.path))
}

// isEmptyFile reports whether a file has no bytes. A listed length of 0 does not prove that,
// because the NameNode does not know how much of an open file's last block has been written.
func (item *pathItem) isEmptyFile(ctx context.Context) (bool, error) {
	if item.stat.Length > 0 || isLocal(item) {
		return item.stat.Length == 0, nil
	}

	in, err := item.fs.open(ctx, item.path, true)
	if err != nil {
		return false, err
	}
	defer in.Close()
	length, err := in.Seek(0, io.SeekEnd)
	return length == 0, err
}
