package web

import (
	"maps"
	"net/http"
	"strings"
)

// Access says who may use a route of a server with Kerberos. Package signin enforces it. The zero
// value is invalid, so that no route is open by omission.
type Access uint8

// The access levels.
const (
	// Public needs no authentication.
	Public Access = iota + 1
	// AnyUser admits every authenticated user. The configuration can make such a route public.
	AnyUser
	// CheckedByHandler admits every authenticated user to a handler that checks the user's
	// permissions, for example on a path. Such a route is never public.
	CheckedByHandler
	// Monitoring is AnyUser or Admin, depending on the configuration.
	Monitoring
	// Admin admits only administrators.
	Admin
	// AdminTicket requires an administrator's own Kerberos login, not a delegation token or
	// impersonation. It protects the fsimage, which contains the keys that sign tokens.
	AdminTicket
)

// Router is a handler whose routes have access levels.
type Router interface {
	http.Handler
	// Route returns the access level that r requires, and the handler to which that level applies.
	Route(r *http.Request) (Access, http.Handler)
}

// Mux is an http.ServeMux in which every route has an access level. The zero value has no routes.
// All routes must be registered before the first request is served.
type Mux struct {
	mux    http.ServeMux
	trees  []tree
	access map[string]Access // by pattern
}

// tree is a route for a path and everything below it.
type tree struct {
	root    string
	handler http.Handler
}

// Handle registers h for a pattern of http.ServeMux. It panics if access is not an access level.
func (m *Mux) Handle(pattern string, access Access, h http.Handler) {
	m.declareAccess(pattern, access)
	m.mux.Handle(pattern, h)
}

// HandleFunc is like Handle, for a function.
func (m *Mux) HandleFunc(pattern string, access Access, h http.HandlerFunc) {
	m.Handle(pattern, access, h)
}

// HandleTree registers h for the path root and all paths below it. Unlike with Handle, paths with
// double slashes or dots are passed to h and not redirected.
func (m *Mux) HandleTree(root string, access Access, h http.Handler) {
	m.declareAccess(root+"/", access)
	m.trees = append(m.trees, tree{root, h})
}

func (m *Mux) declareAccess(pattern string, access Access) {
	if access < Public || access > AdminTicket {
		panic("web: route " + pattern + " has no access level")
	}

	if m.access == nil {
		m.access = map[string]Access{}
	}
	m.access[pattern] = access
}

// Routes returns the access level of every registered pattern.
func (m *Mux) Routes() map[string]Access { return maps.Clone(m.access) }

// Route implements Router. Only an authenticated user may learn that a route does not exist.
func (m *Mux) Route(r *http.Request) (Access, http.Handler) {
	if t := m.findTree(r.URL.Path); t != nil {
		return m.access[t.root+"/"], t.handler
	}

	_, pattern := m.mux.Handler(r)
	if access, ok := m.access[pattern]; ok {
		return access, &m.mux
	}
	return AnyUser, &m.mux
}

// ServeHTTP passes a request to its route without checking the access level.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if t := m.findTree(r.URL.Path); t != nil {
		t.handler.ServeHTTP(w, r)
		return
	}
	m.mux.ServeHTTP(w, r)
}

func (m *Mux) findTree(path string) *tree {
	for i := range m.trees {
		if HasPathPrefix(path, m.trees[i].root) {
			return &m.trees[i]
		}
	}
	return nil
}

// HasPathPrefix reports whether the URL path is dir or lies below it.
func HasPathPrefix(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/')
}
