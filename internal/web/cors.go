package web

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// CrossOrigin lets web pages of other sites use a server. It is the counterpart of Hadoop's
// CrossOriginFilter. A nil CrossOrigin allows no site.
type CrossOrigin struct {
	Origins []*regexp.Regexp // allowed origins; see ParseOrigins
	Methods []string
	Headers []string // headers that a page may add to its requests
	MaxAge  time.Duration
}

// ParseOrigins compiles a list of origins. An entry is an origin in which * matches any text, or
// "regex:" followed by a regular expression.
func ParseOrigins(entries []string) ([]*regexp.Regexp, error) {
	var patterns []*regexp.Regexp
	for _, entry := range entries {
		expr, isRegexp := strings.CutPrefix(entry, "regex:")
		if !isRegexp {
			expr = strings.ReplaceAll(regexp.QuoteMeta(entry), `\*`, ".*")
		}
		pattern, err := regexp.Compile("^(?:" + expr + ")$")
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry, err)
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// AllowsOrigin reports whether pages of an origin may use the server.
func (c *CrossOrigin) AllowsOrigin(origin string) bool {
	if c == nil || origin == "" {
		return false
	}
	return slices.ContainsFunc(c.Origins, func(p *regexp.Regexp) bool { return p.MatchString(origin) })
}

// allowsRequest reports whether the origin and method of a request are allowed. For a preflight
// request it checks the method and headers that the browser announces.
func (c *CrossOrigin) allowsRequest(r *http.Request) bool {
	if c == nil || !c.AllowsOrigin(r.Header.Get("Origin")) {
		return false
	}
	if !isPreflight(r) {
		return slices.Contains(c.Methods, r.Method)
	}

	for name := range strings.SplitSeq(r.Header.Get("Access-Control-Request-Headers"), ",") {
		name = strings.TrimSpace(name)
		isName := func(allowed string) bool { return strings.EqualFold(allowed, name) }
		if name != "" && !slices.ContainsFunc(c.Headers, isName) {
			return false
		}
	}
	return slices.Contains(c.Methods, r.Header.Get("Access-Control-Request-Method"))
}

// serveWithCORSHeaders handles an allowed request. It answers a preflight request itself, because
// browsers send those without credentials.
func (c *CrossOrigin) serveWithCORSHeaders(w http.ResponseWriter, r *http.Request, next http.Handler) {
	header := w.Header()
	header.Add("Vary", "Origin")
	header.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	header.Set("Access-Control-Allow-Credentials", "true")
	header.Set("Access-Control-Allow-Methods", strings.Join(c.Methods, ","))
	header.Set("Access-Control-Allow-Headers", strings.Join(c.Headers, ","))
	header.Set("Access-Control-Max-Age", strconv.Itoa(int(c.MaxAge.Seconds())))

	if !isPreflight(r) {
		next.ServeHTTP(w, r)
	}
}

func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
}
