package config

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"redoubt/internal/namenode/ha"
)

// defaultRaftPort is the port for Raft traffic between NameNodes. It is the port of HDFS's
// JournalNodes, which Raft replaces.
const defaultRaftPort = "8485"

// haIdentity holds the nameservice ID and NameNode ID of the local NameNode.
type haIdentity struct {
	service string   // nameservice ID, or "" if there is none
	id      string   // this NameNode's ID; "" for a single unnamed NameNode
	allIDs  []string // IDs of all NameNodes of the nameservice
}

// isStandalone reports whether the NameNode is the only one of its nameservice.
func (h *haIdentity) isStandalone() bool { return len(h.allIDs) < 2 }

// resolveHAIdentity determines this NameNode's nameservice and ID by HDFS's rules, and applies the
// settings named KEY.NAMESERVICE[.ID].
func (c *Conf) resolveHAIdentity() error {
	me := &c.self
	me.service = c.localNameservice()
	if me.service == "" {
		return c.rejectHASettingsIfStandalone()
	}
	me.allIDs = c.nameNodeIDs(me.service)
	if err := c.resolveNameNodeID(); err != nil {
		return err
	}
	suffixes := []string{"." + me.service}
	if me.id != "" {
		suffixes = []string{"." + me.service + "." + me.id, "." + me.service}
	}
	own, err := c.Conf.ResolvePerNodeKeys(suffixes...)
	if err != nil {
		return err
	}
	c.Conf = own
	return c.rejectHASettingsIfStandalone()
}

// localNameservice returns the nameservice that this server belongs to, or "" if there is none.
func (c *Conf) localNameservice() string {
	if id := c.String("dfs.nameservice.id"); id != "" {
		return id
	}
	services := c.dataNodeNameservices()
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
	me := &c.self
	list := "dfs.ha.namenodes." + me.service
	if id := c.String("dfs.ha.namenode.id"); id != "" {
		if id == journalNodeID && !me.isStandalone() {
			me.id = id
			return nil
		}
		if !slices.Contains(me.allIDs, id) {
			return fmt.Errorf("dfs.ha.namenode.id: %s is not in %s, which has %s", id, list, cmp.Or(strings.Join(me.allIDs, ", "), "nothing"))
		}
		me.id = id
		return nil
	}
	if me.isStandalone() {
		me.id = strings.Join(me.allIDs, "")
		return nil
	}
	var local []string
	for _, id := range me.allIDs {
		if addr, _ := c.Lookup("dfs.namenode.rpc-address." + me.service + "." + id); IsLocalAddress(addr) {
			local = append(local, id)
		}
	}
	switch len(local) {
	case 0:
		return fmt.Errorf("%s: none of %s has its dfs.namenode.rpc-address on this machine: set dfs.ha.namenode.id to select this NameNode", list, strings.Join(me.allIDs, ", "))
	case 1:
		me.id = local[0]
		return nil
	}
	return fmt.Errorf("%s: %s are all on this machine: set dfs.ha.namenode.id to select this NameNode", list, strings.Join(local, ", "))
}

// rejectHASettingsIfStandalone returns an error if a standalone NameNode has HA settings.
func (c *Conf) rejectHASettingsIfStandalone() error {
	if !c.self.isStandalone() {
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

// HAOptions returns this NameNode's Raft options, or nil if it is the only NameNode.
func (c *Conf) HAOptions(log *slog.Logger) (*ha.Options, error) {
	me := &c.self
	if me.isStandalone() {
		return nil, nil
	}
	list := "dfs.ha.namenodes." + me.service
	voter, err := c.votingJournalNodeAddr()
	if err != nil {
		return nil, err
	}
	opt := &ha.Options{Name: me.id, First: me.allIDs[0], Peers: map[string]string{}, Logger: log}
	if err := errors.Join(c.FillStruct(opt), c.applyKerberosToRaftPeers(opt)); err != nil {
		return nil, err
	}
	if voter != "" {
		opt.Journal, opt.Peers[journalNodeID] = journalNodeID, voter
	}
	idByAddr := map[string]string{}
	for _, id := range me.allIDs {
		addr, err := c.raftAddress(id)
		if err != nil {
			return nil, err
		}
		if other := idByAddr[addr]; other == id {
			return nil, fmt.Errorf("%s lists %s twice", list, id)
		} else if other != "" {
			return nil, fmt.Errorf("redoubt.ha.address: %s and %s would both be at %s: set redoubt.ha.address.%s.%s to another port", other, id, addr, me.service, id)
		}
		idByAddr[addr], opt.Peers[id] = id, addr
	}
	if opt.Addr, err = c.resolveLocalRaftAddress(opt.Peers); err != nil {
		return nil, fmt.Errorf("redoubt.ha.address.%s.%s: %w", me.service, me.id, err)
	}
	opt.Peers[me.id] = opt.Addr
	opt.Listen = applyBindHost(opt.Addr, c.String("redoubt.ha.bind-host"))
	if host, _, _ := net.SplitHostPort(opt.Addr); len(opt.Secret) == 0 && opt.Authenticate == nil && !net.ParseIP(host).IsLoopback() {
		opt.Secret = c.derivedRaftSecret()
		if opt.Secret != nil {
			opt.OldSecret = c.legacyDerivedRaftSecret()
			log.Warn("redoubt.ha.secret.file is not set: any host that knows the nameservice can join the Raft group, as with Hadoop's JournalNodes", "address", opt.Addr)
			return opt, opt.Validate()
		}
		return nil, fmt.Errorf("redoubt.ha.secret.file is not set: NameNodes need a shared secret, because other machines can reach %s", opt.Addr)
	}
	return opt, opt.Validate()
}

// raftAddress returns the address on which the NameNode with the given ID listens for Raft.
func (c *Conf) raftAddress(id string) (string, error) {
	suffix := "." + c.self.service + "." + id
	if addr, ok := c.Lookup("redoubt.ha.address" + suffix); ok && strings.TrimSpace(addr) != "" {
		return WithDefaultPort(strings.TrimSpace(addr), defaultRaftPort), nil
	}
	rpc, _ := c.Lookup("dfs.namenode.rpc-address" + suffix)
	host, _, err := net.SplitHostPort(WithDefaultPort(strings.TrimSpace(rpc), DefaultRPCPort))
	if err != nil || host == "" {
		return "", fmt.Errorf("dfs.namenode.rpc-address%s: %q is not HOST:PORT", suffix, rpc)
	}
	return net.JoinHostPort(host, defaultRaftPort), nil
}

// minSecretLen is the minimum length of the shared secret in bytes, to resist guessing.
const minSecretLen = 16

// readSecretFile returns the secret shared by an HA cluster's NameNodes, or nil if file is "".
func readSecretFile(file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	text = bytes.TrimSpace(text)
	if len(text) < minSecretLen {
		return nil, fmt.Errorf("the secret has %d bytes: want at least %d, as from: head -c 32 /dev/urandom | base64", len(text), minSecretLen)
	}
	return text, nil
}

// dnsTimeout bounds the DNS lookups that a server makes at startup.
const dnsTimeout = 2 * time.Second

// lookupIPs returns the IP addresses of host, or nil if it cannot be resolved.
func lookupIPs(host string) []net.IP {
	if ip := net.ParseIP(host); ip != nil {
		return []net.IP{ip}
	}
	ctx, cancel := context.WithTimeout(context.Background(), dnsTimeout)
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
	own, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(lookupIPs(host), func(ip net.IP) bool {
		return ip.IsLoopback() || ip.IsUnspecified() ||
			slices.ContainsFunc(own, func(a net.Addr) bool {
				n, ok := a.(*net.IPNet)
				return ok && n.IP.Equal(ip)
			})
	})
}

// resolveLocalRaftAddress returns this NameNode's Raft address with the host name resolved to an IP
// address. Peers are identified by address, and a name might later resolve differently.
func (c *Conf) resolveLocalRaftAddress(peers map[string]string) (string, error) {
	host, port, err := net.SplitHostPort(peers[c.self.id])
	if err != nil {
		return "", err
	}
	found := lookupIPs(host)
	if len(found) == 0 {
		return "", fmt.Errorf("no address is known for %s", host)
	}
	ip := found[max(0, slices.IndexFunc(found, func(ip net.IP) bool { return ip.To4() != nil }))]
	if ip.IsUnspecified() {
		return "", fmt.Errorf("the other NameNodes can't reach %s: use this machine's address", host)
	}
	if ip.IsLoopback() && net.ParseIP(host) == nil && host != "localhost" {
		for id, addr := range peers {
			if other, _, _ := net.SplitHostPort(addr); other != host {
				return "", fmt.Errorf("%s is %s on this machine, where %s at %s can't reach it: correct the hosts file, or set an address", host, ip, id, addr)
			}
		}
	}
	return net.JoinHostPort(ip.String(), port), nil
}
