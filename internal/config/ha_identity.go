package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// DefaultRaftPort is the port for Raft traffic between NameNodes. It is the port of HDFS's
// JournalNodes, which Raft replaces.
const DefaultRaftPort = "8485"

// JournalNodeID is the Raft peer ID of the voting JournalNode.
const JournalNodeID = "journalnode"

// HAIdentity holds the nameservice ID and NameNode ID of the local NameNode.
type HAIdentity struct {
	Service string   // nameservice ID, or "" if there is none
	ID      string   // this NameNode's ID; "" for a single unnamed NameNode
	AllIDs  []string // IDs of all NameNodes of the nameservice
}

// HAIdentity returns the identity of the local NameNode. It is zero unless the configuration was
// loaded for a NameNode alone.
func (c *Conf) HAIdentity() HAIdentity { return c.self }

// IsStandalone reports whether the NameNode is the only one of its nameservice.
func (h HAIdentity) IsStandalone() bool { return len(h.AllIDs) < 2 }

// resolveHAIdentity determines this NameNode's nameservice and ID by HDFS's rules, and applies the
// settings named KEY.NAMESERVICE[.ID].
func (c *Conf) resolveHAIdentity() error {
	self := &c.self
	self.Service = c.DefaultNameservice()
	if self.Service == "" {
		return c.rejectHASettingsIfStandalone()
	}

	self.AllIDs = c.NameNodeIDs(self.Service)
	if err := c.resolveNameNodeID(); err != nil {
		return err
	}

	suffixes := []string{"." + self.Service}
	if self.ID != "" {
		suffixes = []string{"." + self.Service + "." + self.ID, "." + self.Service}
	}
	resolved, err := c.Conf.ResolvePerNodeKeys(suffixes...)
	if err != nil {
		return err
	}
	c.Conf = resolved
	return c.rejectHASettingsIfStandalone()
}

// DefaultNameservice returns the nameservice that this server belongs to, or "" if there is none:
// the one in dfs.nameservice.id, the only one configured, or the one that fs.defaultFS names.
func (c *Conf) DefaultNameservice() string {
	if id := c.String("dfs.nameservice.id"); id != "" {
		return id
	}

	services := c.DataNodeNameservices()
	if len(services) == 1 {
		return services[0]
	}

	_, authority, _ := strings.Cut(c.DefaultFS(), "://")
	authority, _, _ = strings.Cut(authority, "/")
	if c.isNameservice(authority) {
		return authority
	}
	return ""
}

// resolveNameNodeID sets this NameNode's ID from dfs.ha.namenode.id. If that is unset, it picks the
// NameNode whose RPC address is on this machine.
func (c *Conf) resolveNameNodeID() error {
	self := &c.self
	listKey := "dfs.ha.namenodes." + self.Service
	if id := c.String("dfs.ha.namenode.id"); id != "" {
		if id == JournalNodeID && !self.IsStandalone() {
			self.ID = id
			return nil
		}
		if !slices.Contains(self.AllIDs, id) {
			return fmt.Errorf("dfs.ha.namenode.id: %s is not in %s, which has %s",
				id, listKey, cmp.Or(strings.Join(self.AllIDs, ", "), "nothing"))
		}
		self.ID = id
		return nil
	}

	if self.IsStandalone() {
		self.ID = strings.Join(self.AllIDs, "")
		return nil
	}

	var local []string
	for _, id := range self.AllIDs {
		addr, _ := c.Lookup("dfs.namenode.rpc-address." + self.Service + "." + id)
		if IsLocalAddress(addr) {
			local = append(local, id)
		}
	}
	switch len(local) {
	case 0:
		return fmt.Errorf("%s: none of %s has its dfs.namenode.rpc-address on this machine: "+
			"set dfs.ha.namenode.id to select this NameNode", listKey, strings.Join(self.AllIDs, ", "))
	case 1:
		self.ID = local[0]
		return nil
	}
	return fmt.Errorf("%s: %s are all on this machine: set dfs.ha.namenode.id to select this NameNode",
		listKey, strings.Join(local, ", "))
}

// rejectHASettingsIfStandalone returns an error if a standalone NameNode has HA settings.
func (c *Conf) rejectHASettingsIfStandalone() error {
	if !c.self.IsStandalone() {
		return nil
	}

	const reason = "this cluster has only one NameNode: list the others in dfs.ha.namenodes.NAME"
	if c.Bool("dfs.ha.automatic-failover.enabled") {
		return errors.New("dfs.ha.automatic-failover.enabled is true, but " + reason)
	}
	if c.String("dfs.namenode.shared.edits.dir") != "" {
		return errors.New("dfs.namenode.shared.edits.dir is set, but " + reason)
	}
	return nil
}

// DNSTimeout bounds the DNS lookups that a server makes at startup.
const DNSTimeout = 2 * time.Second

// LookupIPs returns the IP addresses of host, or nil if it cannot be resolved.
func LookupIPs(host string) []net.IP {
	if ip := net.ParseIP(host); ip != nil {
		return []net.IP{ip}
	}

	ctx, cancel := context.WithTimeout(context.Background(), DNSTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return nil
	}
	return found
}

// IsLocalAddress reports whether addr, a host with an optional port, refers to this machine.
func IsLocalAddress(addr string) bool {
	host, _, err := net.SplitHostPort(WithDefaultPort(strings.TrimSpace(addr), DefaultRPCPort))
	if err != nil {
		return false
	}
	interfaceAddrs, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}

	return slices.ContainsFunc(LookupIPs(host), func(ip net.IP) bool {
		hasIP := func(a net.Addr) bool {
			network, ok := a.(*net.IPNet)
			return ok && network.IP.Equal(ip)
		}
		return ip.IsLoopback() || ip.IsUnspecified() || slices.ContainsFunc(interfaceAddrs, hasIP)
	})
}
