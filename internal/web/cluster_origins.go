package web

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// isFromClusterWebPage reports whether a request comes from a web page of another cluster server.
func (c OriginCheck) isFromClusterWebPage(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || len(c.ClusterOrigins) == 0 {
		return false
	}

	u, err := url.Parse(origin)
	if err != nil || u.Scheme != RequestScheme(r) {
		return false
	}
	return slices.ContainsFunc(c.ClusterOrigins, func(configured string) bool {
		return strings.EqualFold(u.Host, configured) || originMatchesServerAddr(r.Context(), u, configured)
	})
}

// originMatchesServerAddr reports whether a request's Origin refers to serverAddr (host:port). It
// never looks up the origin's host name, because an attacker may control its DNS records.
func originMatchesServerAddr(ctx context.Context, origin *url.URL, serverAddr string) bool {
	host, port, err := net.SplitHostPort(serverAddr)
	if err != nil || origin.Port() != port {
		return false
	}

	isLoopback := func(host string) bool {
		ip := net.ParseIP(host)
		return strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
	}
	if isLoopback(host) && isLoopback(origin.Hostname()) {
		return true
	}

	// An origin with an IP address matches a server whose configured name resolves to that address.
	ip := net.ParseIP(origin.Hostname())
	if ip == nil || net.ParseIP(host) != nil {
		return false
	}
	addrs, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	return err == nil && slices.ContainsFunc(addrs, func(a net.IPAddr) bool { return a.IP.Equal(ip) })
}

// setClusterOriginCORSHeaders lets a cluster server's web page read the response. It returns true
// if the request was a CORS preflight, which needs no further response.
func setClusterOriginCORSHeaders(w http.ResponseWriter, r *http.Request) (handled bool) {
	header := w.Header()
	header.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	header.Add("Vary", "Origin")
	if !isPreflight(r) {
		return false
	}

	header.Set("Access-Control-Allow-Methods", "GET, PUT, POST")
	header.Set("Access-Control-Allow-Headers", "Content-Type, "+CSRFHeader)
	header.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
