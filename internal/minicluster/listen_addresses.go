package minicluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
)

const loopback = "127.0.0.1"

// addresses holds the address that the cluster's nodes listen on and the names used to reach them.
type addresses struct {
	bind       string // address that the servers listen on
	local      string // address that this process dials
	advertised string // host name advertised to clients
	ip         string // IP address of the advertised name
}

// resolveAddresses returns a cluster's addresses for the given bind and advertised hosts.
func resolveAddresses(bind, advertise string) (addresses, error) {
	bind = cmp.Or(bind, loopback)
	addrs := addresses{bind: bind, local: bind, advertised: advertise}
	if isWildcard(bind) {
		addrs.local = loopback
	}

	switch {
	case addrs.advertised != "":
	case isWildcard(bind):
		addrs.advertised = externalAddress()
	default:
		addrs.advertised = bind
	}

	if net.ParseIP(addrs.advertised) != nil {
		addrs.ip = addrs.advertised
		return addrs, nil
	}

	// Prefer an IPv4 address.
	found, err := net.LookupIP(addrs.advertised)
	if err != nil {
		return addrs, fmt.Errorf("minicluster: advertised host %q: %w", addrs.advertised, err)
	}
	for _, ip := range found {
		if addrs.ip == "" || ip.To4() != nil {
			addrs.ip = ip.String()
		}
	}
	return addrs, nil
}

// externalAddress returns a global IPv4 address of this machine, or else the loopback address.
func externalAddress() string {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return loopback
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
			return n.IP.String()
		}
	}
	return loopback
}

// isWildcard reports whether a listener on host accepts connections on all interfaces.
func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// hasPort reports whether host has the form host:port.
func hasPort(host string) bool {
	_, _, err := net.SplitHostPort(host)
	return err == nil
}

// advertisedAddr returns the host:port that clients are given for port.
func (a addresses) advertisedAddr(port string) string { return net.JoinHostPort(a.advertised, port) }

// dataNodeHostname returns the host name that DataNodes register with.
func (a addresses) dataNodeHostname() string {
	if a.advertised == loopback {
		return "localhost"
	}
	return a.advertised
}

// dial connects to addr, replacing the advertised host with the local address. The advertised host
// may be unreachable from this process: a container cannot reach its own published ports.
func (a addresses) dial(ctx context.Context, addr string) (net.Conn, error) {
	if host, port, err := net.SplitHostPort(addr); err == nil && (host == a.advertised || host == a.ip) {
		addr = net.JoinHostPort(a.local, port)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

func addrPort(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return strconv.Itoa(tcp.Port)
	}
	_, port, _ := net.SplitHostPort(a.String()) // a listener's address always has a port
	return port
}
