package web

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"

	"redoubt/internal/protocol"
)

// StaticUser is the default of hadoop.http.staticuser.user, the user for anonymous requests.
const StaticUser = "dr.who"

type staticUserKey struct{}

// WithStaticUser returns a context in which anonymous HTTP requests run as the given user.
func WithStaticUser(ctx context.Context, user string) context.Context {
	return context.WithValue(ctx, staticUserKey{}, user)
}

// DefaultUserForRequest returns the user for a request that has no user name. It must be used only
// with simple authentication.
func DefaultUserForRequest(r *http.Request) string {
	user, _ := r.Context().Value(staticUserKey{}).(string)
	return cmp.Or(user, StaticUser)
}

// AuthenticatedUser is the user of a request to a server with Kerberos. For a page that needs no
// authentication, the user is StaticUser.
type AuthenticatedUser struct {
	protocol.Caller
	Admin bool // whether the user was authorized as an administrator for the page
}

type authenticatedUserKey struct{}

// WithAuthenticatedUser returns a copy of r whose context carries the authenticated user.
func WithAuthenticatedUser(r *http.Request, user *AuthenticatedUser) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), authenticatedUserKey{}, user))
}

// AuthenticatedUserFromRequest returns the request's user, or nil with simple authentication.
func AuthenticatedUserFromRequest(r *http.Request) *AuthenticatedUser {
	user, _ := r.Context().Value(authenticatedUserKey{}).(*AuthenticatedUser)
	return user
}

// CallerFromRequest returns the user and address behind r. With simple authentication, the user
// comes unverified from the ugi or user.name query parameter.
func CallerFromRequest(r *http.Request) protocol.Caller {
	if user := AuthenticatedUserFromRequest(r); user != nil {
		caller := user.Caller
		caller.Addr, caller.Protocol = RemoteAddr(r), "http"
		return caller
	}

	caller := protocol.Caller{User: DefaultUserForRequest(r), Addr: RemoteAddr(r), Protocol: "http"}
	query := r.URL.Query()
	// The ugi parameter takes precedence over user.name.
	for _, key := range []string{"ugi", "user.name"} {
		if name := query.Get(key); name != "" {
			caller.User = name
			break
		}
	}
	return caller
}

// RequestScheme returns "https" if the request arrived over TLS, and otherwise "http".
func RequestScheme(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	return "http"
}

// RemoteAddr returns the client's IP address, or the zero Addr if it is unknown.
func RemoteAddr(r *http.Request) netip.Addr {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	addr, _ := netip.ParseAddr(host) // zero if host is not an IP address
	return addr.Unmap()
}
