package config

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"redoubt/internal/site"
)

// A server listens on loopback by default. Once the configuration names an address that other
// machines can reach, the defaults are Hadoop's, which are all interfaces.

// listensOnNetwork reports whether servers listen on all interfaces by default.
func (c *Conf) listensOnNetwork() bool { return c.isMultihomed() || c.namesNetworkAddress() }

// isMultihomed reports whether $MULTIHOMED_NETWORK is 1. In Hadoop's Docker images, that means that
// clients may connect through addresses other than the one in fs.defaultFS.
func (c *Conf) isMultihomed() bool { return c.env("MULTIHOMED_NETWORK") == "1" }

// namesNetworkAddress reports whether the address of a NameNode or of this DataNode is set to
// anything but loopback.
func (c *Conf) namesNetworkAddress() bool {
	var addrs []string
	if u, err := url.Parse(c.DefaultFS()); err == nil && u.Scheme == "hdfs" && !c.isNameservice(u.Host) {
		addrs = append(addrs, u.Host)
	}

	prefixes := []string{
		"dfs.namenode.rpc-address",
		"dfs.namenode.servicerpc-address",
		"dfs.namenode.rpc-bind-host",
		"dfs.datanode.address",
	}
	for _, prefix := range prefixes {
		for _, name := range c.NamesWithPrefix(prefix) {
			if addr, _ := c.Lookup(name); !strings.Contains(name, "auxiliary-ports") {
				addrs = append(addrs, strings.TrimSpace(addr))
			}
		}
	}

	return slices.ContainsFunc(addrs, func(addr string) bool {
		return addr != "" && !IsLoopbackAddress(addr)
	})
}

// IsLoopbackAddress reports whether the host of addr, which may lack a port, is "localhost" or a
// loopback IP address. It resolves no names.
func IsLoopbackAddress(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
	}
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// makeNetworkTable returns Table with the defaults of a server that other machines can reach.
func (c *Conf) makeNetworkTable() []site.Key {
	table := slices.Clone(Table())
	for i, key := range table {
		isBindHost := strings.HasPrefix(key.Name, "dfs.namenode.") && strings.HasSuffix(key.Name, "-bind-host")
		if port, ok := strings.CutPrefix(key.Default, loopback); ok {
			table[i].Default = "0.0.0.0:" + port
		} else if c.isMultihomed() && isBindHost {
			table[i].Default = "0.0.0.0"
		}
	}
	return table
}
