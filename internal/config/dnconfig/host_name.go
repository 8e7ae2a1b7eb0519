package dnconfig

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"

	"redoubt/internal/config"
)

// resolver is the part of net.Resolver that canonicalHostname uses.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, addr string) ([]string, error)
}

// systemResolver is the DNS resolver; tests replace it with a fake.
var systemResolver resolver = net.DefaultResolver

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
