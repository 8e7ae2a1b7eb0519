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
func (it *pathItem) String() string { return it.typed.String() }

// qualifiedPath returns the path with scheme and authority.
func (it *pathItem) qualifiedPath() string {
	if it.fs.uri() == "file:" {
		return "file://" + it.path
	}
	return it.fs.uri() + it.path
}

func (it *pathItem) isDir() bool  { return it.stat != nil && it.stat.Type == dfs.TypeDirectory }
func (it *pathItem) isFile() bool { return it.stat != nil && it.stat.Type == dfs.TypeFile }

// isSpecial reports whether the path is an existing local device, pipe or standard stream.
func (it *pathItem) isSpecial() bool { return it.stat != nil && isLocal(it) && isSpecialFile(it.path) }

// newPathItem returns a pathItem for a path on file system f, without fetching its file status.
func newPathItem(f fileSystem, pathArg string) (*pathItem, error) {
	u := cli.SplitURI(pathArg)
	p, err := cli.ParsePath(pathArg)
	if err != nil {
		return nil, err
	}
	return &pathItem{fs: f, typed: u, path: cli.JoinPath(f.homeDirectory(), p.Path)}, nil
}

// refreshStatus fetches the path's file status again.
func (it *pathItem) refreshStatus(ctx context.Context) error {
	stat, err := it.fs.stat(ctx, it.path)
	it.stat = nil
	if errors.Is(err, fs.ErrNotExist) {
		return notFoundError(it.String())
	}
	if err == nil {
		it.stat = stat
	}
	return err
}

// resolvePath finds the file system and file status of a path argument. It does not expand globs.
func (sh *shell) resolvePath(ctx context.Context, pathArg string) (*pathItem, error) {
	p, err := cli.ParsePath(pathArg)
	if err != nil {
		return nil, err
	}
	f, err := sh.getFileSystem(p.Scheme, p.Authority)
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, f, pathArg)
}

// lookupPathItem fetches the file status of a path on file system f. If the path does not exist,
// the result has a nil status and there is no error.
func lookupPathItem(ctx context.Context, f fileSystem, pathArg string) (*pathItem, error) {
	it, err := newPathItem(f, pathArg)
	if err != nil {
		return nil, err
	}
	if err := it.refreshStatus(ctx); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return it, nil
}

// resolveLocalPath looks up a path on the local file system, ignoring any scheme and authority.
func (sh *shell) resolveLocalPath(ctx context.Context, pathArg string) (*pathItem, error) {
	u := cli.SplitURI(pathArg)
	if u.Path == "" {
		return nil, cli.Usagef("Can not create a Path from an empty string")
	}
	f, err := sh.getFileSystem("file", "")
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, f, u.Path)
}

// expandLocalPath looks up a local path and returns it as a one-element list. Globs are not
// expanded.
func (sh *shell) expandLocalPath(ctx context.Context, arg string) ([]*pathItem, error) {
	it, err := sh.resolveLocalPath(ctx, arg)
	return []*pathItem{it}, err
}

// childURI returns the path to show the user for the named child of this directory.
func (it *pathItem) childURI(base string) cli.URI {
	u := it.typed
	if it.String() == "." {
		return cli.URI{Path: base}
	}
	if !strings.HasSuffix(u.Path, "/") {
		u.Path += "/"
	}
	u.Path += base
	return u
}

// lookupRelativePath looks up a path relative to this directory.
func (it *pathItem) lookupRelativePath(ctx context.Context, rel string) (*pathItem, error) {
	return lookupPathItem(ctx, it.fs, it.childURI(rel).String())
}

// lookupChildWithSameName looks up the child of this directory that has the same base name as the
// other path. For directory /d and path /a/f, that is /d/f.
func (it *pathItem) lookupChildWithSameName(ctx context.Context, other *pathItem) (*pathItem, error) {
	if it.stat == nil {
		return nil, notFoundError(it.String())
	}
	if !it.isDir() {
		return nil, notDirectoryError(it.String())
	}
	child, err := it.newChild(baseName(other.path))
	if err != nil {
		return nil, err
	}
	return lookupPathItem(ctx, it.fs, child.String())
}

// newChildWithSameName returns the path in this directory that has the same base name as the other
// path. It fetches no file status, so use it only if the directory is known to be empty.
func (it *pathItem) newChildWithSameName(_ context.Context, other *pathItem) (*pathItem, error) {
	return it.newChild(baseName(other.path))
}

// staysInLocalDir is a variable so that tests can apply the rules of Windows on any system.
var staysInLocalDir = filepath.IsLocal

// newChild returns the target in this directory for a source with the given name, without looking
// it up. The name is empty for the root directory.
func (it *pathItem) newChild(name string) (*pathItem, error) {
	// HDFS allows names such as ..\..\x and NUL, which on Windows lead out of the directory.
	if isLocal(it) && name != "" && !staysInLocalDir(name) {
		return nil, &pathError{path: name, target: it.String(), reason: "Not a valid local file name"}
	}
	return newPathItem(it.fs, it.childURI(name).String())
}

// listChildren returns a directory's entries. Their display paths start with the directory's path
// as the user typed it.
func (it *pathItem) listChildren(ctx context.Context) ([]*pathItem, error) {
	if it.stat == nil {
		return nil, notFoundError(it.String())
	}
	if !it.isDir() {
		return nil, notDirectoryError(it.String())
	}
	if err := cli.CheckWalkDepth(it.path); err != nil && it.isListed {
		return nil, &pathError{path: it.String(), reason: err.Error()}
	}
	stats, err := it.fs.list(ctx, it.path)
	if err != nil {
		return nil, err
	}
	items := make([]*pathItem, len(stats))
	for i := range stats {
		name := stats[i].Name
		items[i] = &pathItem{fs: it.fs, typed: it.childURI(name), path: cli.JoinPath(it.path, name), stat: &stats[i], isListed: true}
	}
	return items, nil
}

// parentExists reports whether the path's parent directory exists. For a path typed with a trailing
// slash or dot, such as "x/", it checks x itself.
func (it *pathItem) parentExists(ctx context.Context) (bool, error) {
	dir := parentPath(it.path)
	if it.endsInSlashOrDot() {
		dir = it.path
	}
	_, err := it.fs.stat(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// requireParent returns an error unless the path's parent directory exists.
func (it *pathItem) requireParent(ctx context.Context) error {
	ok, err := it.parentExists(ctx)
	if err == nil && !ok {
		err = &pathError{path: it.String(), reason: "No such file or directory", full: it.qualifiedPath(), err: fs.ErrNotExist}
	}
	return err
}

// endsInSlashOrDot reports whether the user typed the path in a form that must name a directory,
// such as "x/" or "x/.". A copy to such a path fails if x does not exist.
func (it *pathItem) endsInSlashOrDot() bool {
	switch baseName(it.typed.Path) {
	case "", ".", "..":
		return true
	}
	return false
}

func sortItemsByPath(items []*pathItem) {
	slices.SortStableFunc(items, comparePaths)
}

func comparePaths(a, b *pathItem) int { return compareUTF16(pathSortKey(a.path), pathSortKey(b.path)) }

// isEmptyFile reports whether a file has no bytes. A listed length of 0 does not prove that,
// because the NameNode does not know how much of an open file's last block has been written.
func (it *pathItem) isEmptyFile(ctx context.Context) (bool, error) {
	if it.stat.Length > 0 || isLocal(it) {
		return it.stat.Length == 0, nil
	}

	in, err := it.fs.open(ctx, it.path, true)
	if err != nil {
		return false, err
	}
	defer in.Close()
	length, err := in.Seek(0, io.SeekEnd)
	return length == 0, err
}
