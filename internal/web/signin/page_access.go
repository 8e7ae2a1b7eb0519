package signin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"redoubt/internal/protocol"
)

// accessLevel is the authorization that a page requires.
type accessLevel uint8

const (
	accessPublic  accessLevel = iota // the page requires no authentication
	accessUser                       // any authenticated user; the page does any further checks
	accessMetrics                    // any user, or only administrators if Options.RestrictMetrics is set
	accessAdmin
	// accessAdminTicket requires an administrator's own Kerberos login, not a delegation token or
	// impersonation. It protects the fsimage, which contains the keys that sign tokens.
	accessAdminTicket
)

// consoleAPIPrefix is the path prefix of the console's JSON endpoints.
const consoleAPIPrefix = "/console/v1"

// defaultAccessLevel returns the authorization that the page at a URL-decoded path requires.
// Comparing paths literally is safe, because a ServeMux serves a page under only one spelling of
// its path.
func defaultAccessLevel(path string) accessLevel {
	switch path {
	case "/healthz":
		return accessPublic
	case "/jmx", "/metrics", "/conf", "/stacks", "/topology",
		consoleAPIPrefix + "/overview", consoleAPIPrefix + "/datanodes", consoleAPIPrefix + "/namenodes", consoleAPIPrefix + "/activity", consoleAPIPrefix + "/settings":
		return accessMetrics
	case consoleAPIPrefix + "/user", consoleAPIPrefix + "/protection":
		return accessUser
	case "/logLevel":
		return accessAdmin
	case "/imagetransfer":
		return accessAdminTicket
	}
	if hasPathPrefix(path, consoleAPIPrefix) || hasPathPrefix(path, "/debug") { // these paths expose logs and file names, so default to admin
		return accessAdmin
	}
	return accessUser
}

func hasPathPrefix(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/')
}

// ValidatePublicPath returns an error if path is not allowed in Options.PublicPaths.
func ValidatePublicPath(path string) error {
	switch {
	case !strings.HasPrefix(path, "/"):
		return fmt.Errorf("%q must begin with /", path)
	case defaultAccessLevel(path) >= accessAdmin:
		return fmt.Errorf("%s is for administrators only", path)
	case hasPathPrefix(path, "/webhdfs") || hasPathPrefix(path, "/console/webhdfs") ||
		slices.Contains([]string{"/fsck", "/changes", consoleAPIPrefix + "/protection"}, path):
		return fmt.Errorf("%s needs a user, whose permissions it checks", path)
	}
	return nil
}

// requiredAccessLevel returns the access level of path, with Options.RestrictMetrics applied.
func (f *Filter) requiredAccessLevel(path string) accessLevel {
	n := defaultAccessLevel(path)
	if n == accessMetrics {
		n = accessUser
		if f.cfg.RestrictMetrics {
			n = accessAdmin
		}
	}
	if n == accessUser && slices.Contains(f.cfg.PublicPaths, path) {
		return accessPublic
	}
	return n
}

// requireAdmin rejects a caller who lacks the administrator access that a page needs.
func (f *Filter) requireAdmin(c *protocol.Caller, required accessLevel, path string) *rejection {
	ok := c.User == f.cfg.Owner
	reason := fmt.Errorf("%s is not in dfs.cluster.administrators", c.User)
	if !ok && f.cfg.IsAdmin != nil {
		var err error
		if ok, err = f.cfg.IsAdmin(c.User, f.cfg.Groups); err != nil {
			ok, reason = false, fmt.Errorf("the groups of %s are not known: %w", c.User, err)
		}
	}
	if ok && required == accessAdminTicket && (c.Auth.Method != protocol.AuthKerberos || c.RealUser != "") {
		ok = false
		reason = fmt.Errorf("%s requires an administrator's own ticket, not a token or doas", path)
	}
	if ok {
		return nil
	}
	return &rejection{
		cause:   "admin",
		reason:  reason,
		status:  http.StatusForbidden,
		message: fmt.Sprintf("User %s is unauthorized to access this page. %v.", c.User, reason),
	}
}
