// Package signin authenticates and authorizes HTTP requests in a cluster with Kerberos, like
// Hadoop's AuthenticationFilter. A request is authenticated by a ticket (SPNEGO), by a cookie
// issued for an earlier ticket, or by a delegation token. The parameters user.name and ugi are
// ignored.
//
// Filter.Wrap protects all pages of NameNodes, DataNodes and gateways, which get the user from
// web.CallerFromRequest. A server with its own rules, such as the KMS, calls Filter.Authenticate.
// Credentials implements the client side.
package signin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/web"
)

// DefaultValidity is the default lifetime of a cookie, as in Hadoop.
const DefaultValidity = 10 * time.Hour

// Options holds the authentication settings from the configuration.
type Options struct {
	// Accept verifies an Authorization header; see kerberos.Acceptor.AcceptNegotiate.
	Accept func(authorization string) (principal, reply string, err error)
	// AcceptErr, if not nil, is why Kerberos authentication is unavailable. It is logged at
	// startup.
	AcceptErr error
	// ShortName maps a principal to a user name; see kerberos.Rules.ShortName.
	ShortName func(principal string) (string, error)

	Secret   []byte        // key that signs cookies; if nil, a random one is generated
	Validity time.Duration // cookie lifetime; 0 means DefaultValidity
	Domain   string        // cookie domain; "" means this host only

	// PublicPaths are served without authentication, if their routes admit any user.
	PublicPaths []string
	// RestrictMetrics limits monitoring pages, such as /metrics, /jmx and /conf, to administrators.
	RestrictMetrics bool
	// IsAdmin reports whether a user is an administrator. If nil, only Config.Owner is an admin.
	IsAdmin func(user string, groups func(string) ([]string, error)) (bool, error)
}

// Config combines Options with the server's hooks. Only Options is required.
type Config struct {
	Options
	// Owner is the server's own user, who is always an administrator.
	Owner  string
	Groups func(user string) ([]string, error)
	// Verify checks a delegation token and returns its owner. It is nil if tokens can't be
	// verified.
	Verify func(ctx context.Context, t *dfs.Token) (protocol.Caller, error)
	// RelayPath, if not empty, is the URL prefix of pages whose handlers pass the delegation token
	// on to a NameNode, which verifies it. The filter does not call Verify for these pages.
	RelayPath string
	// AuthorizeProxyUser returns an error unless c.RealUser may impersonate c.User. If it is nil,
	// all impersonation is rejected.
	AuthorizeProxyUser func(c *protocol.Caller) error
	Refusals           *web.RefusalLog
}

// Filter authenticates and authorizes HTTP requests. It is safe for concurrent use.
type Filter struct{ cfg Config }

// New returns a Filter with the given configuration.
func New(cfg Config) *Filter {
	if cfg.Secret == nil {
		cfg.Secret = []byte(rand.Text())
	}
	cfg.Validity = cmp.Or(cfg.Validity, DefaultValidity)
	return &Filter{cfg}
}

// Wrap returns a handler that passes a request to the handler that route returns for it, if the
// caller has the access level that route returns with it. See web.Router. A request is admitted
// (see web.Admit) only after that check.
func (f *Filter) Wrap(route func(*http.Request) (web.Access, http.Handler)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		declared, next := route(r)
		next = web.AdmitCallers(next, f.cfg.RelayPath)
		required := f.applyOptions(declared, r.URL.Path)

		switch {
		case required == web.Public:
			anonymous := &web.AuthenticatedUser{Caller: protocol.Caller{User: web.StaticUser}}
			next.ServeHTTP(w, web.WithAuthenticatedUser(r, anonymous))
			return
		case r.Method == http.MethodPost && (r.URL.Path == signInPath || r.URL.Path == signOutPath):
			f.handleSignInForm(w, r)
			return
		}

		caller, ok := f.Authenticate(w, r)
		if !ok {
			return
		}

		user := &web.AuthenticatedUser{Caller: caller}
		rej := f.impersonateDoAsUser(r, &user.Caller)
		if rej == nil && required != web.AnyUser && required != web.CheckedByHandler {
			rej = f.requireAdmin(&user.Caller, required, r.URL.Path)
			user.Admin = rej == nil
		} else if rej == nil && r.URL.Path == "/jmx" { // /jmx shows file names only to administrators
			user.Admin = f.requireAdmin(&user.Caller, web.Admin, r.URL.Path) == nil
		}

		switch {
		case rej != nil:
			f.reject(w, r, rej)
		case r.Method == http.MethodOptions: // Hadoop's client authenticates with OPTIONS and expects 200
			w.Header().Set("Allow", "GET, HEAD, PUT, POST, DELETE, OPTIONS")
		default:
			next.ServeHTTP(w, web.WithAuthenticatedUser(r, user))
		}
	})
}

// Authenticate returns the user who sent the request, without applying impersonation (the doas
// parameter). If ok is false, it has already written an error response.
func (f *Filter) Authenticate(w http.ResponseWriter, r *http.Request) (c protocol.Caller, ok bool) {
	var rej *rejection
	if text := queryParam(r, "delegation"); text != "" {
		c, rej = f.authenticateDelegationToken(r, text)
	} else if header := r.Header.Get("Authorization"); hasNegotiateScheme(header) {
		c, rej = f.authenticateKerberosTicket(w, r, header)
	} else {
		c, rej = f.authenticateCookie(r)
	}

	if rej != nil {
		f.reject(w, r, rej)
		return protocol.Caller{}, false
	}
	c.Addr = web.RemoteAddr(r)
	return c, true
}

const negotiateScheme = "Negotiate"

func hasNegotiateScheme(header string) bool {
	name, _, _ := strings.Cut(header, " ")
	return strings.EqualFold(name, negotiateScheme)
}

// queryParam returns a query parameter's first value, ignoring the name's case like WebHDFS.
func queryParam(r *http.Request, name string) (value string) {
	foundKey := ""
	for key, values := range r.URL.Query() {
		// If the key occurs in several letter cases, always pick the same one.
		if strings.EqualFold(key, name) && key > foundKey {
			foundKey, value = key, values[0]
		}
	}
	return value
}

func (f *Filter) authenticateKerberosTicket(
	w http.ResponseWriter, r *http.Request, header string,
) (protocol.Caller, *rejection) {
	principal, reply, err := f.cfg.Accept(header)
	if err != nil {
		return protocol.Caller{}, &rejection{
			cause:   "ticket",
			reason:  err,
			status:  http.StatusForbidden,
			message: "GSS initiate failed",
		}
	}
	if reply != "" {
		w.Header().Set("WWW-Authenticate", reply)
	}

	caller, rej := f.kerberosCaller(principal)
	if rej == nil {
		cookie := f.signCookie(caller.User, principal, time.Now().Add(f.cfg.Validity))
		f.setCookie(w, r, cookieName, `"`+cookie+`"`)
	}
	return caller, rej
}

func (f *Filter) kerberosCaller(principal string) (protocol.Caller, *rejection) {
	name, err := f.cfg.ShortName(principal)
	if err != nil {
		return protocol.Caller{}, &rejection{
			cause:   "name",
			reason:  err,
			status:  http.StatusForbidden,
			message: err.Error(),
		}
	}

	auth := &protocol.AuthInfo{Method: protocol.AuthKerberos, Principal: principal}
	return protocol.Caller{User: name, Auth: auth}, nil
}

// authenticateCookie tries the delegation token cookie, then the Kerberos cookie. If neither is
// valid, the rejection asks the client to authenticate again.
func (f *Filter) authenticateCookie(r *http.Request) (protocol.Caller, *rejection) {
	rej := &rejection{status: http.StatusUnauthorized, message: "Authentication required"}
	if cookie, err := r.Cookie(tokenCookieName); err == nil && cookie.Value != "" && f.cfg.Verify != nil {
		caller, tokenRej := f.authenticateDelegationToken(r, cookie.Value)
		if tokenRej == nil || tokenRej.cause == "" {
			return caller, tokenRej
		}
		rej.cause, rej.reason = tokenRej.cause, tokenRej.reason
	}

	// There may be one cookie for the host and one for the domain.
	for _, cookie := range r.CookiesNamed(cookieName) {
		if cookie.Value == "" {
			continue
		}
		principal, err := f.verifyCookie(cookie.Value, time.Now())
		if err == nil {
			return f.kerberosCaller(principal)
		}
		rej.cause, rej.reason = "cookie", err
	}
	return protocol.Caller{}, rej
}

func (f *Filter) authenticateDelegationToken(
	r *http.Request, encodedToken string,
) (caller protocol.Caller, _ *rejection) {
	delegationToken, err := token.ParseURLString(encodedToken)
	switch {
	case err != nil:
	case f.cfg.RelayPath != "" && web.HasPathPrefix(r.URL.Path, f.cfg.RelayPath):
		caller, err = f.unverifiedTokenOwner(delegationToken)
	case f.cfg.Verify == nil:
		err = errors.New("this page does not accept delegation tokens: sign in with Kerberos")
	default:
		caller, err = f.cfg.Verify(r.Context(), delegationToken)
	}

	switch {
	case err == nil:
		return caller, nil
	case dfs.Is(err, dfs.Standby) || dfs.Is(err, dfs.Retriable):
		// The token cannot be verified yet, so make the client retry.
		return caller, &rejection{status: http.StatusForbidden, exception: err}
	}
	return caller, &rejection{
		cause:     "token",
		reason:    err,
		status:    http.StatusForbidden,
		exception: InvalidTokenError(err),
	}
}

// unverifiedTokenOwner returns the owner named in a token, without verifying the token.
func (f *Filter) unverifiedTokenOwner(t *dfs.Token) (protocol.Caller, error) {
	id, err := token.ParseDelegationIdentifier(t.Identifier)
	if err != nil {
		return protocol.Caller{}, err
	}

	name, err := f.cfg.ShortName(id.Owner)
	auth := &protocol.AuthInfo{Method: protocol.AuthToken, Principal: id.Owner, Token: t}
	return protocol.Caller{User: name, Auth: auth}, err
}

// impersonateDoAsUser switches caller to the user in the request's doas parameter, if permitted. A
// caller with a delegation token may never impersonate.
func (f *Filter) impersonateDoAsUser(r *http.Request, caller *protocol.Caller) *rejection {
	doAs := queryParam(r, "doas")
	if doAs == "" || doAs == caller.User {
		return nil
	}

	err := error(dfs.Errorf(dfs.Authorization,
		"User: %s is not allowed to impersonate %s", caller.Auth.Principal, doAs))
	if caller.Auth.Method == protocol.AuthKerberos && f.cfg.AuthorizeProxyUser != nil {
		caller.RealUser = caller.User
		// Map the doas principal to a user name before authorizing it.
		caller.User, err = f.cfg.ShortName(doAs)
		if err == nil {
			err = f.cfg.AuthorizeProxyUser(caller)
		}
	}
	if err != nil {
		return &rejection{cause: "doas", reason: err, status: http.StatusForbidden, exception: err}
	}
	return nil
}
