package signin

import (
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/security/token"
)

// Credentials authenticate an HTTP client. With nil Credentials, requests are sent unauthenticated.
type Credentials struct {
	// Token is a delegation token of the target cluster. It takes precedence over Negotiate.
	Token *dfs.Token
	// Negotiate returns the SPNEGO Authorization header for a host.
	Negotiate func(host string) (string, error)

	challenged atomic.Bool // whether a server has requested a Kerberos ticket
}

// Send sends req with the credentials. It follows no redirects, so the caller controls which
// servers receive them. A Kerberos ticket is sent only after a server has asked for one. The first
// request may therefore be repeated, and must have no body.
func (c *Credentials) Send(transport http.RoundTripper, req *http.Request) (*http.Response, error) {
	if c == nil {
		return transport.RoundTrip(req)
	}
	if c.Token != nil {
		return transport.RoundTrip(withDelegationToken(req, c.Token))
	}

	if !c.challenged.Load() || c.Negotiate == nil {
		reply, err := transport.RoundTrip(req)
		if err != nil || !demandsKerberosTicket(reply) || c.Negotiate == nil || req.Body != nil {
			return reply, err
		}
		_ = reply.Body.Close()
		c.challenged.Store(true)
	}

	header, err := c.Negotiate(req.URL.Hostname())
	if err != nil {
		return nil, fmt.Errorf("%s requires a Kerberos ticket: %w", req.URL.Host, err)
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", header)
	return transport.RoundTrip(req)
}

// demandsKerberosTicket reports whether a response is a SPNEGO challenge.
func demandsKerberosTicket(reply *http.Response) bool {
	return reply.StatusCode == http.StatusUnauthorized && hasNegotiateScheme(reply.Header.Get("WWW-Authenticate"))
}

// HintIfKerberosRequired returns advice to append to the error for a response that demands a
// Kerberos ticket, and "" for other responses.
func HintIfKerberosRequired(reply *http.Response) string {
	if !demandsKerberosTicket(reply) {
		return ""
	}
	return ": the server requires Kerberos. Set hadoop.security.authentication to kerberos, and run kinit"
}

// withDelegationToken returns a copy of req with a delegation token in place of the user.name
// parameter. Hadoop's servers reject requests with both.
func withDelegationToken(req *http.Request, t *dfs.Token) *http.Request {
	req = req.Clone(req.Context())
	query, _ := url.ParseQuery(req.URL.RawQuery) // this program built the query, so it always parses
	query.Del("user.name")
	query.Set("delegation", token.EncodeURLString(t))
	req.URL.RawQuery = query.Encode()
	return req
}
