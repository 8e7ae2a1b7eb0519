package dnconfig

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"

	"redoubt/internal/config"
	"redoubt/internal/datanode/server"
	"redoubt/internal/node"
)

// resolver is the part of net.Resolver that this file uses.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, addr string) ([]string, error)
}

// systemResolver is the DNS resolver; tests replace it with a fake.
var systemResolver resolver = net.DefaultResolver

// chooseAdvertisedHost returns the name that a DataNode registers with if none is configured. That
// is the machine's name, provided that it leads to the DataNode's ports. Debian maps it to 127.0.1.1,
// for example, where a DataNode on 127.0.0.1 does not listen. With the result "", the NameNode uses
// the IP address that the DataNode connects from.
func chooseAdvertisedHost(cfg *server.Config) string {
	name, bound := canonicalHostname(), findBoundHost(cfg)
	switch {
	case bound == "" && slices.ContainsFunc(resolveHost(name), config.IsLocalAddress):
		return name
	case bound != "" && shareAddress(name, bound):
		return name
	case bound == "127.0.0.1":
		return "localhost"
	}
	return bound
}

// findBoundHost returns the one host on which clients can reach a DataNode by its name, or "" if it
// listens on all interfaces. The web ports come first, because WebHDFS always redirects to the name.
func findBoundHost(cfg *server.Config) string {
	var addrs []string
	if cfg.Web.Policy != node.HTTPOnly {
		addrs = append(addrs, cfg.Web.HTTPS)
	}
	if cfg.Web.Policy != node.HTTPSOnly {
		addrs = append(addrs, cfg.HTTP)
	}

	// In a cluster of several machines, a web port on loopback is closed to clients on purpose.
	addrs = slices.DeleteFunc(addrs, func(addr string) bool {
		return config.IsLoopbackAddress(addr) && !config.IsLoopbackAddress(cfg.Transfer) &&
			!slices.ContainsFunc(cfg.DataNode.NameNodes, config.IsLocalAddress)
	})

	for _, addr := range append(addrs, cfg.Transfer) {
		host, _, _ := net.SplitHostPort(addr) // a disabled port has no host
		if host != "" && host != "-" && !net.ParseIP(host).IsUnspecified() {
			return host
		}
	}
	return ""
}

// shareAddress reports whether two hosts resolve to a common IP address.
func shareAddress(a, b string) bool {
	addrs := resolveHost(a)
	return slices.ContainsFunc(resolveHost(b), func(ip string) bool { return slices.Contains(addrs, ip) })
}

// resolveHost returns the IP addresses of host, or nil if it has none.
func resolveHost(host string) []string {
	if ip := net.ParseIP(host); ip != nil {
		return []string{ip.String()}
	}

	ctx, cancel := context.WithTimeout(context.Background(), config.DNSTimeout)
	defer cancel()
	addrs, _ := systemResolver.LookupHost(ctx, host)
	return addrs
}

// canonicalHostname returns this machine's fully qualified name, as used in certificates and
// Kerberos principals. Like Java's getCanonicalHostName, it does a reverse DNS lookup and confirms
// it with a forward lookup. On failure it returns the plain host name.
func canonicalHostname() string {
	host, err := os.Hostname()
	if err != nil {
		return ""
	}

	ctx, cancel := context.WithTimeout(context.Background(), config.DNSTimeout)
	defer cancel()
	addrs, _ := systemResolver.LookupHost(ctx, host) // if the lookup fails, the host name is used
	for _, addr := range addrs {
		names, _ := systemResolver.LookupAddr(ctx, addr)
		if len(names) == 0 {
			continue
		}
		name := strings.TrimSuffix(names[0], ".")
		if !strings.Contains(name, ".") || strings.HasPrefix(name, "localhost") {
			continue
		}

		confirmed, _ := systemResolver.LookupHost(ctx, name)
		if slices.Contains(confirmed, addr) {
			return name
		}
	}
	return host
}
