package minicluster

import (
	"cmp"
	"fmt"
	"net"
	"strconv"

	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/node"
)

// The settings of the external port. In a minicluster they describe the first NameNode, and the
// others take the following ports.
const (
	externalListenKey = "redoubt.external.address"
	externalPublicKey = "redoubt.external.public.address"
)

// assignExternalPorts chooses the listen address and the public address of each NameNode's external
// port, if the cluster has such ports.
func (c *Cluster) assignExternalPorts() error {
	listen, public := c.externalSetting(externalListenKey), c.externalSetting(externalPublicKey)
	if c.cfg.External || c.cfg.ExternalPort != 0 {
		if listen != "" {
			return fmt.Errorf("minicluster: --external-port and %s are mutually exclusive", externalListenKey)
		}
		listen = net.JoinHostPort(c.addrs.bind, strconv.Itoa(c.cfg.ExternalPort))
	}

	for i, nn := range c.nameNodes {
		var err error
		if nn.external.Listen, err = addToPort(listen, i); err != nil {
			return fmt.Errorf("minicluster: external port: %w", err)
		}
		if nn.external.Public, err = addToPort(public, i); err != nil {
			return fmt.Errorf("minicluster: %s: %w", externalPublicKey, err)
		}
		if listen == "" {
			continue // the NameNode refuses a public address without a port
		}

		host, port, _ := net.SplitHostPort(nn.external.Listen) // addToPort has checked it
		if port == "0" {
			free, err := node.FreeAddr()
			if err != nil {
				return fmt.Errorf("minicluster: %w", err)
			}
			_, port, _ = net.SplitHostPort(free) // a listener's address always has a port
		}
		nn.external.Listen = net.JoinHostPort(host, port)

		if host == loopback || isWildcard(host) {
			host = "localhost"
		}
		defaultPublic := net.JoinHostPort(cmp.Or(c.cfg.Advertise, host), port)
		nn.external.Public = cmp.Or(nn.external.Public, defaultPublic)
	}
	return nil
}

// externalSetting returns the value of a setting of the external port, and warns about its variants
// for single NameNodes.
func (c *Cluster) externalSetting(key string) string {
	if c.cfg.conf == nil {
		return ""
	}
	for _, name := range c.cfg.conf.NamesWithPrefix(key + ".") {
		c.log.Warn("a minicluster ignores this setting: "+
			"set it without a suffix, and the NameNodes take consecutive ports", "name", name)
	}
	return c.cfg.conf.String(key)
}

// addToPort returns addr with a port that is higher by n. An empty address and port 0 stay as they
// are.
func addToPort(addr string, n int) (string, error) {
	if addr == "" {
		return "", nil
	}

	host, text, splitErr := net.SplitHostPort(addr)
	port, err := strconv.Atoi(text)
	if port != 0 {
		port += n
	}
	if splitErr != nil || err != nil || port < 0 || port >= 1<<16 {
		return "", fmt.Errorf("%q: want HOST:PORT, with room for one port for each NameNode below 65536",
			addr)
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}

// ExternalAddrs returns the host:port at which this machine reaches each NameNode's external port, or
// nil if the cluster has no such ports.
func (c *Cluster) ExternalAddrs() (list []string) {
	for _, m := range c.nameNodes {
		if host, port, err := net.SplitHostPort(m.external.Listen); err == nil {
			if isWildcard(host) {
				host = loopback
			}
			list = append(list, net.JoinHostPort(host, port))
		}
	}
	return list
}

// PublicAddrs returns the public host:port of each NameNode's external port, including the changes by
// dfsadmin -setPublicAddress, or nil if the cluster has no such ports.
func (c *Cluster) PublicAddrs() (list []string) {
	for _, m := range c.nameNodes {
		if a := m.publicAddr(); a != "" {
			list = append(list, a)
		}
	}
	return list
}

// publicAddr returns the current public address of the NameNode's external port, or "".
func (n *nameNode) publicAddr() string {
	if s, isRunning := n.runningServer().(*nameserver.Server); isRunning {
		return s.PublicAddress()
	}
	return n.external.Public
}
