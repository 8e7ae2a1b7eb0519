package webhdfs

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"redoubt/internal/web"
)

// CSRF configures the equivalent of HDFS's RestCsrfPreventionFilter, which requires browsers to
// send a header that other sites' pages cannot set. It exists for compatibility: web.OriginCheck
// already rejects cross-site requests if the browser reports their origin.
type CSRF struct {
	Enabled        bool
	Header         string   // name of the required header; empty means web.CSRFHeader
	IgnoredMethods []string // HTTP methods exempt from the CSRF check; nil means read-only ones
	Browsers       []*regexp.Regexp
}

// DefaultBrowserPattern matches the User-Agent of browsers if no pattern is configured.
const DefaultBrowserPattern = "^Mozilla.*,^Opera.*"

// ParseUserAgentPatterns compiles a comma-separated list of browsers' User-Agent patterns.
func ParseUserAgentPatterns(list string) (patterns []*regexp.Regexp, err error) {
	for text := range strings.SplitSeq(list, ",") {
		pattern, err := regexp.Compile(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// shouldReject reports whether r is a browser request that lacks the required header.
func (c *CSRF) shouldReject(r *http.Request) bool {
	if !c.Enabled {
		return false
	}

	ignoredMethods := c.IgnoredMethods
	if ignoredMethods == nil {
		ignoredMethods = []string{"GET", "OPTIONS", "HEAD", "TRACE"}
	}
	_, hasHeader := r.Header[http.CanonicalHeaderKey(cmp.Or(c.Header, web.CSRFHeader))]
	matchesAgent := func(pattern *regexp.Regexp) bool { return pattern.MatchString(r.UserAgent()) }
	return !hasHeader && !slices.Contains(ignoredMethods, r.Method) && slices.ContainsFunc(c.Browsers, matchesAgent)
}
