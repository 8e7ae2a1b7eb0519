package vfs

import (
	"io"
	"sync"
	"sync/atomic"
)

// RouteToRoots returns a file system for code that works on several storage directories. It is like
// f, but once OpenRoot has opened a directory, all names in it are resolved by that Root. After the
// Root is closed, the directory can be read by its path, but not changed until it is opened again.
func RouteToRoots(f FS) FS { return &rootRouter{base: f, roots: map[string]*routedRoot{}} }

// RouteToOpenRoots is like RouteToRoots, but a closed directory can also be changed by its path. It
// is for files that are written both while their directory is in service and while it is not.
func RouteToOpenRoots(f FS) FS {
	return &rootRouter{base: f, writesClosed: true, roots: map[string]*routedRoot{}}
}

type rootRouter struct {
	base         FS
	writesClosed bool

	mu    sync.RWMutex
	roots map[string]*routedRoot // by clean path
}

type routedRoot struct {
	Root
	closed atomic.Bool
}

func (r *routedRoot) Close() error {
	r.closed.Store(true)
	return r.Root.Close()
}

func (r *rootRouter) OpenRoot(dir string) (Root, error) {
	root, err := r.base.OpenRoot(dir)
	if err != nil {
		return Root{}, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	dir = cleanName(dir)
	// A second opener will find the directory locked, and must not take the route from the first.
	if old := r.roots[dir]; old == nil || old.closed.Load() {
		r.roots[dir] = &routedRoot{Root: root}
		root.Closer = r.roots[dir]
	}
	return root, nil
}

// findRoot returns the innermost root that contains name, or nil.
func (r *rootRouter) findRoot(name string) (found *routedRoot) {
	name = cleanName(name)
	r.mu.RLock()
	defer r.mu.RUnlock()

	longest := 0
	for dir, root := range r.roots {
		if _, ok := cutDir(name, dir); ok && len(dir) > longest {
			found, longest = root, len(dir)
		}
	}
	return found
}

func (r *rootRouter) routeRead(name string) FS {
	if root := r.findRoot(name); root != nil && !root.closed.Load() {
		return root.FS
	}
	return r.base
}

func (r *rootRouter) routeWrite(name string) FS {
	if root := r.findRoot(name); root != nil && !r.writesClosed {
		return root.FS
	}
	return r.routeRead(name)
}

// MkdirAll accepts a closed directory itself, because it is called before OpenRoot.
func (r *rootRouter) MkdirAll(dir string) error {
	r.mu.RLock()
	_, isRoot := r.roots[cleanName(dir)]
	r.mu.RUnlock()
	if isRoot {
		return r.routeRead(dir).MkdirAll(dir)
	}
	return r.routeWrite(dir).MkdirAll(dir)
}

func (r *rootRouter) Rename(oldName, newName string) error {
	return r.routeWrite(newName).Rename(oldName, newName)
}

func (r *rootRouter) Publish(name string, write func(io.Writer) error) error {
	return r.routeWrite(name).Publish(name, write)
}

func (r *rootRouter) Open(name string) (File, error) { return r.routeRead(name).Open(name) }

func (r *rootRouter) OpenWrite(name string) (File, error) { return r.routeWrite(name).OpenWrite(name) }

func (r *rootRouter) Create(name string) (File, error) { return r.routeWrite(name).Create(name) }

func (r *rootRouter) Remove(name string) error { return r.routeWrite(name).Remove(name) }

func (r *rootRouter) ReadDir(name string) ([]Entry, error) { return r.routeRead(name).ReadDir(name) }

func (r *rootRouter) Stat(name string) (Entry, error) { return r.routeRead(name).Stat(name) }

func (r *rootRouter) SyncDir(name string) error { return r.routeWrite(name).SyncDir(name) }

func (r *rootRouter) Lock(name string) (io.Closer, error) { return r.routeWrite(name).Lock(name) }

func (r *rootRouter) Usage(name string) (Usage, error) { return r.routeRead(name).Usage(name) }
