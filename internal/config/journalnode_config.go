package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"redoubt/internal/namenode/server"
)

// Most HDFS configurations have two NameNodes and an odd number of JournalNodes that store the edit
// log. In Redoubt the NameNodes replicate the log with Raft. Two NameNodes need a third voter,
// which is the first JournalNode that shares no host with a NameNode.

// journalNodeID is the Raft peer ID of the voting JournalNode.
const journalNodeID = "journalnode"

// JournalNodeSettings returns the key=value overrides for running a JournalNode. A JournalNode is
// run as a NameNode that serves no clients, with the dfs.journalnode.* directory and addresses.
func JournalNodeSettings() []string {
	return []string{
		"dfs.ha.namenode.id=" + journalNodeID,
		"dfs.namenode.name.dir=${dfs.journalnode.edits.dir}", "dfs.namenode.edits.dir=${dfs.journalnode.edits.dir}",
		"dfs.namenode.http-address=${dfs.journalnode.http-address}", "dfs.namenode.http-bind-host=${dfs.journalnode.http-bind-host}",
		"dfs.namenode.https-address=${dfs.journalnode.https-address}", "dfs.namenode.https-bind-host=${dfs.journalnode.https-bind-host}",
		"redoubt.ha.bind-host=${dfs.journalnode.rpc-bind-host}",
		"dfs.namenode.rpc-address=" + loopback + "0", "dfs.namenode.rpc-bind-host=", "dfs.namenode.servicerpc-address=", // a JournalNode serves no clients
		"dfs.namenode.safemode.threshold-pct=0", "dfs.namenode.support.allow.format=true", // a JournalNode skips safe mode, and may always be formatted
	}
}

// journalNodeAddrs returns the addresses in dfs.namenode.shared.edits.dir, which has the form
// qjournal://HOST:PORT;HOST:PORT/NAME. It returns nil for any other scheme.
func (c *Conf) journalNodeAddrs() (list []string) {
	hosts, ok := strings.CutPrefix(strings.TrimSpace(c.String("dfs.namenode.shared.edits.dir")), "qjournal://")
	if !ok {
		return nil
	}
	hosts, _, _ = strings.Cut(hosts, "/")
	for addr := range strings.SplitSeq(hosts, ";") {
		addr = strings.TrimSpace(addr)
		if addr != "" {
			list = append(list, WithDefaultPort(addr, defaultRaftPort))
		}
	}
	return list
}

// nameNodeHosts returns the hosts of the NameNodes' configured RPC addresses.
func (c *Conf) nameNodeHosts() (list []string) {
	for _, id := range c.self.allIDs {
		rpc, _ := c.Lookup("dfs.namenode.rpc-address." + c.self.service + "." + id)
		host, _, _ := net.SplitHostPort(WithDefaultPort(strings.TrimSpace(rpc), DefaultRPCPort))
		list = append(list, host)
	}
	return list
}

// votingJournalNodeAddr returns the address of the JournalNode that joins the Raft group as a
// tie-breaker. It returns "" if the number of NameNodes is odd, so that none is needed.
func (c *Conf) votingJournalNodeAddr() (string, error) {
	n := len(c.self.allIDs)
	if n%2 == 1 {
		return "", nil
	}
	if n == 0 {
		return "", errors.New("the configuration lists no NameNodes in dfs.ha.namenodes.NAME: give the JournalNode the configuration of the two NameNodes in its Raft group")
	}
	names, list := c.nameNodeHosts(), c.journalNodeAddrs()
	for _, addr := range list {
		host, _, _ := net.SplitHostPort(addr)
		if !slices.ContainsFunc(names, func(name string) bool { return isSameHost(name, host) }) {
			return addr, nil
		}
	}
	reason := fmt.Sprintf("dfs.ha.namenodes.%s has %d NameNodes, which tolerate no more failures than %d", c.self.service, n, n-1)
	if n == 2 {
		reason = "a third Raft voter is missing: " + reason
	}
	if len(list) > 0 {
		return "", fmt.Errorf("%s, and all JournalNodes of dfs.namenode.shared.edits.dir are on their machines: run a JournalNode on another machine, and add it there", reason)
	}
	return "", fmt.Errorf("%s: list 3 or 5, or run a JournalNode on another machine and name it in dfs.namenode.shared.edits.dir, as qjournal://HOST:%s/%s", reason, defaultRaftPort, c.self.service)
}

func isSameHost(a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	ipsOfB := lookupIPs(b)
	return slices.ContainsFunc(lookupIPs(a), func(ip net.IP) bool { return slices.ContainsFunc(ipsOfB, ip.Equal) })
}

// derivedRaftSecret returns the default shared secret of the Raft peers, used if JournalNodes are
// configured but no secret file is. It is derived from the nameservice alone, so the JournalNode
// list can change. Anyone who can read the configuration can compute it, but Hadoop's JournalNodes
// are just as unprotected without Kerberos.
func (c *Conf) derivedRaftSecret() []byte {
	if c.journalNodeAddrs() == nil {
		return nil
	}
	sum := sha256.Sum256([]byte(c.self.service))
	return sum[:]
}

// legacyDerivedRaftSecret returns the Raft peers' default secret as earlier releases compute it.
// See derivedRaftSecret.
func (c *Conf) legacyDerivedRaftSecret() []byte {
	list := c.journalNodeAddrs()
	slices.Sort(list)
	sum := sha256.Sum256([]byte(c.self.service + " " + strings.Join(list, " ")))
	return sum[:]
}

// IdleJournalNodeConfig returns nil if the local JournalNode is a Raft voter. Otherwise the
// JournalNode is not needed, and the result configures it to run idle.
func (c *Conf) IdleJournalNodeConfig() (*server.IdleJournalNode, error) {
	voter, err := c.votingJournalNodeAddr()
	if err != nil {
		return nil, err
	}
	_, port, err := net.SplitHostPort(WithDefaultPort(c.String("dfs.journalnode.rpc-address"), defaultRaftPort))
	if err != nil {
		return nil, fmt.Errorf("dfs.journalnode.rpc-address: %w", err)
	}
	isLocal := func(addr string) bool {
		_, p, _ := net.SplitHostPort(addr)
		return p == port && IsLocalAddress(addr)
	}
	if voter != "" && isLocal(voter) {
		return nil, nil
	}
	idle := &server.IdleJournalNode{HTTP: applyBindHost(c.String("dfs.journalnode.http-address"), c.String("dfs.journalnode.http-bind-host"))}
	if idle.Web, err = c.WebServerConfig(applyBindHost(c.String("dfs.journalnode.https-address"), c.String("dfs.journalnode.https-bind-host"))); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(c.journalNodeAddrs(), isLocal); i >= 0 && !slices.ContainsFunc(c.nameNodeHosts(), IsLocalAddress) {
		idle.RPC = applyBindHost(c.journalNodeAddrs()[i], c.String("dfs.journalnode.rpc-bind-host"))
	}
	others := "form the Raft group on their own"
	if voter != "" {
		others = "form a Raft group with the JournalNode at " + voter
	}
	idle.Reason = fmt.Sprintf("the NameNodes %s store the edit log and %s", strings.Join(c.self.allIDs, ", "), others)
	return idle, nil
}
