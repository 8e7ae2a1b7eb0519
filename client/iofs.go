package client

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
)

// FS returns the tree under root as an io/fs.FS that also implements ReadDir, Stat and ReadFile.
// Canceling ctx cancels all reads through it.
func (c *Client) FS(ctx context.Context, root string) fs.FS { return &fsAdapter{c, ctx, root} }

type fsAdapter struct {
	c    *Client
	ctx  context.Context
	root string
}

var (
	_ fs.ReadDirFS  = (*fsAdapter)(nil)
	_ fs.StatFS     = (*fsAdapter)(nil)
	_ fs.ReadFileFS = (*fsAdapter)(nil)
)

func (fa *fsAdapter) fullPath(op, name string) (string, error) {
	if !fs.ValidPath(name) {
		return "", &fs.PathError{Op: op, Path: name, Err: fs.ErrInvalid}
	}
	return path.Join(fa.root, name), nil
}

func wrapPathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// Open opens a file or directory.
func (fa *fsAdapter) Open(name string) (fs.File, error) {
	fullPath, err := fa.fullPath("open", name)
	if err != nil {
		return nil, err
	}
	status, err := fa.c.Stat(fa.ctx, fullPath)
	if err != nil {
		return nil, wrapPathError("open", name, err)
	}

	info := &fileInfo{path.Base(name), status}
	if status.Type == dfs.TypeDirectory {
		return &fsDir{fsys: fa, name: name, info: info}, nil
	}

	f, err := fa.c.Open(fa.ctx, fullPath)
	if err != nil {
		return nil, wrapPathError("open", name, err)
	}
	return &fsFile{File: f, info: info}, nil
}

// Stat implements fs.StatFS.
func (fa *fsAdapter) Stat(name string) (fs.FileInfo, error) {
	fullPath, err := fa.fullPath("stat", name)
	if err != nil {
		return nil, err
	}
	status, err := fa.c.Stat(fa.ctx, fullPath)
	if err != nil {
		return nil, wrapPathError("stat", name, err)
	}
	return &fileInfo{path.Base(name), status}, nil
}

// ReadDir lists a directory in name order.
func (fa *fsAdapter) ReadDir(name string) ([]fs.DirEntry, error) {
	fullPath, err := fa.fullPath("readdir", name)
	if err != nil {
		return nil, err
	}
	list, err := fa.c.List(fa.ctx, fullPath)
	if err != nil {
		return nil, wrapPathError("readdir", name, err)
	}

	entries := make([]fs.DirEntry, 0, len(list))
	for i := range list {
		if list[i].Name == "" {
			return nil, wrapPathError("readdir", name, errors.New("not a directory"))
		}
		entries = append(entries, fs.FileInfoToDirEntry(&fileInfo{list[i].Name, &list[i]}))
	}

	// Sort again, because io/fs and HDFS order names differently.
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, nil
}

// ReadFile reads a whole file.
func (fa *fsAdapter) ReadFile(name string) ([]byte, error) {
	fullPath, err := fa.fullPath("read", name)
	if err != nil {
		return nil, err
	}
	f, err := fa.c.Open(fa.ctx, fullPath)
	if err != nil {
		return nil, wrapPathError("read", name, err)
	}
	defer f.Close() // closing a file opened for reading never fails

	buf := make([]byte, f.Size())
	if _, err := io.ReadFull(f, buf); err != nil {
		return nil, wrapPathError("read", name, err)
	}
	return buf, nil
}

// fsFile adds Stat to a File, to implement fs.File.
type fsFile struct {
	*File
	info *fileInfo
}

func (f *fsFile) Stat() (fs.FileInfo, error) { return f.info, nil }

// fsDir is an open directory. It implements fs.ReadDirFile.
type fsDir struct {
	fsys   *fsAdapter
	name   string
	info   *fileInfo
	listed bool
	rest   []fs.DirEntry
}

func (d *fsDir) Stat() (fs.FileInfo, error) { return d.info, nil }
func (d *fsDir) Close() error               { return nil }
func (d *fsDir) Read([]byte) (int, error) {
	return 0, &fs.PathError{Op: "read", Path: d.name, Err: errors.New("is a directory")}
}

// ReadDir returns the next n entries, or all remaining ones if n is not positive.
func (d *fsDir) ReadDir(n int) ([]fs.DirEntry, error) {
	if !d.listed {
		list, err := d.fsys.ReadDir(d.name)
		if err != nil {
			return nil, err
		}
		d.rest, d.listed = list, true
	}

	if n <= 0 {
		entries := d.rest
		d.rest = nil
		return entries, nil
	}
	if len(d.rest) == 0 {
		return nil, io.EOF
	}

	n = min(n, len(d.rest))
	entries := d.rest[:n]
	d.rest = d.rest[n:]
	return entries, nil
}

// fileInfo adapts a FileStatus to fs.FileInfo. Sys returns the *dfs.FileStatus.
type fileInfo struct {
	name string
	st   *dfs.FileStatus
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return i.st.Length }
func (i *fileInfo) ModTime() time.Time { return time.UnixMilli(i.st.ModTime) }
func (i *fileInfo) IsDir() bool        { return i.st.Type == dfs.TypeDirectory }
func (i *fileInfo) Sys() any           { return i.st }

func (i *fileInfo) Mode() fs.FileMode {
	mode := fs.FileMode(i.st.Mode & 0o777)
	if i.st.Mode&dfs.Sticky != 0 {
		mode |= fs.ModeSticky
	}
	switch i.st.Type {
	case dfs.TypeDirectory:
		mode |= fs.ModeDir
	case dfs.TypeSymlink:
		mode |= fs.ModeSymlink
	}
	return mode
}
